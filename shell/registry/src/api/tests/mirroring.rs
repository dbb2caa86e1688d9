//! Imports by a mirror link, and registrations during and after it.

use super::*;
use crate::import::{self, Import, SourceConfig, SourceVersion};

fn linked() -> Topic {
    Topic { history: History { link: Some("east".to_owned()), ..History::default() }, ..Topic::default() }
}

/// Each line is `SUBJECT VERSION ID TYPE`, and optionally `deleted` or a subject whose version 1 it refers to.
fn source(lines: &[&str]) -> Import {
    let version = |line: &&str| {
        let words = Vec::from_iter(line.split(' '));
        let number = |at: usize| words[at].parse::<i32>().expect("a number");
        let targets = words[4..].iter().filter(|word| **word != "deleted");
        let fields = json!({
            "subject": words[0], "version": number(1), "id": number(2), "schema": json!(words[3]).to_string(),
            "deleted": words.contains(&"deleted"),
            "references": Vec::from_iter(targets.map(|it| json!({ "name": it, "subject": it, "version": 1 }))),
        });
        SourceVersion::parse(&fields.to_string()).expect("it is valid")
    };
    Import { versions: lines.iter().map(version).collect(), configs: Vec::new(), is_dry_run: false, is_reverse: false }
}

impl Topic {
    /// Returns the number of batches.
    fn import(&mut self, import: &Import) -> Result<usize, String> {
        for batches in 0..10 {
            let decision = import::decide(&self.catalog, import, &self.conditions());
            if decision.changes.is_empty() {
                return decision.result.map(|_| batches).map_err(|error| error.message);
            }
            for (key, value) in decision.records(&self.catalog) {
                self.append(&key, value.as_deref().map(str::as_bytes))?;
                let mut targets = self.catalog.all_versions().flat_map(|(_, version)| version.stored.targets());
                assert!(targets.all(|target| self.catalog.version(&target).is_some()), "references come first");
            }
        }
        panic!("the import does not end");
    }

    fn listing(&self) -> String {
        let versions = self.catalog.all_versions().map(|((subject, number), version)| {
            format!("{subject}/{number}={}{}", version.id, if version.is_deleted { " deleted" } else { "" })
        });
        Vec::from_iter(versions).join(", ")
    }

    fn id_of(&mut self, subject: &str, kind: &str) -> Result<Value, String> {
        let body = json!({ "schema": json!(kind).to_string() }).to_string();
        let result = self.call("POST", &format!("/subjects/{subject}/versions"), &body);
        result.map(|fields| fields["id"].clone()).map_err(|error| error.message)
    }
}

#[test]
fn an_import_keeps_ids_and_deletes_only_softly() {
    let mut topic = linked();
    let import = source(&["a 1 3 int z", "z 1 9 long", "z 4 10 bytes deleted", "z 5 11 float", ":.test:a 2 3 string"]);
    assert_eq!(topic.import(&import), Ok(1));
    topic.compact();
    assert_eq!(topic.import(&import), Ok(0));
    assert_eq!(topic.import(&source(&["a 1 3 int z deleted", "z 1 9 long"])), Ok(1));
    assert_eq!(topic.listing(), ":.test:a/2=3, a/1=3 deleted, z/1=9, z/4=10 deleted, z/5=11 deleted");
}

#[test]
fn a_large_import_takes_several_batches() {
    let lines = [1, 2, 3].map(|id| format!("a {id} {id} {}{id}", "x".repeat(200_000)));
    assert_eq!(linked().import(&source(&lines.each_ref().map(String::as_str))), Ok(2));
}

#[test]
fn a_conflict_is_named_and_holds_back_only_its_referrers() {
    for (line, expected) in [
        ("b 1 1 long", "version 1 of 'b': its id 1 has another schema here, in version 1 of 'a'"),
        ("a 1 2 long", "version 1 of 'a': it has id 2 in the source and id 1 here"),
        ("b 1 2 long gone", "version 1 of 'b': it refers to version 1 of 'gone'"),
        ("b 1 2 long c", "version 1 of 'b': it refers to a version that cannot be copied"),
    ] {
        let mut topic = linked();
        assert_eq!(topic.import(&source(&["a 1 1 int"])), Ok(1));
        for (is_dry_run, listing) in [(true, "a/1=1"), (false, "a/1=1, d/1=6")] {
            let import =
                Import { is_dry_run, ..source(&[line, &format!("c 1 5 bytes {}", &line[..1]), "d 1 6 float"]) };
            let error = topic.import(&import).expect_err(line);
            assert!(error.starts_with(expected) && error.ends_with("(and 1 more)"), "{error}");
            assert_eq!(topic.listing(), listing);
        }
    }
}

#[test]
fn a_failback_keeps_the_id_of_a_version_that_was_never_copied() {
    let mut topic = linked();
    assert_eq!(topic.import(&source(&["a 1 1 int", "a 2 2 long"])), Ok(1));
    let import = Import { is_reverse: true, ..source(&["a 1 1 int", "a 2 1000002 float"]) };
    assert_eq!(topic.import(&import), Ok(1));
    topic.compact();
    assert_eq!(topic.import(&import), Ok(0));
    assert_eq!(topic.listing(), "a/1=1, a/2=1000002, a.set-aside-2/1=2");
}

#[test]
fn ids_are_issued_only_after_the_link_and_a_failover_skips_some() {
    for (replacements, next_id) in [(0, 8), (1, 1_000_008)] {
        let mut topic = linked();
        assert_eq!(topic.import(&source(&["a 1 7 int"])), Ok(1));
        assert_eq!(topic.id_of("a", "int"), Ok(json!(7)));
        for (subject, kind) in [("a", "long"), ("b", "int")] {
            assert!(topic.id_of(subject, kind).is_err_and(|error| error.contains("mirror link east")));
        }
        topic.history = History { replacements, ..History::default() };
        assert!(topic.import(&source(&["late 1 8 float"])).is_err());
        assert_eq!(topic.id_of("a", "long"), Ok(json!(next_id)));
    }
}

#[test]
fn configs_are_stored_only_when_they_differ() {
    let mut topic = linked();
    for (scope, fields, batches) in [
        ("", json!({ "compatibilityLevel": "BACKWARD" }), 0),
        ("", json!({ "compatibilityLevel": "FULL" }), 1),
        ("a", json!({ "compatibility": "NONE", "validateFields": true }), 1),
        ("a", json!({ "compatibilityLevel": "NONE" }), 0),
        ("a", Value::Null, 1),
        ("a", Value::Null, 0),
    ] {
        let configs = vec![SourceConfig { scope: scope.to_owned(), fields: fields.as_object().cloned() }];
        assert_eq!(topic.import(&Import { configs, ..source(&[]) }), Ok(batches), "{scope} {fields}");
    }
}
