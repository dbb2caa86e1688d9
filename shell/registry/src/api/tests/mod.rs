//! Requests against a catalog that replays the records of each decision.

mod migration;
mod mirroring;

use super::*;
use crate::records::CHECKPOINT_KEY;
use axum::http;
use expect_test::{Expect, expect};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::fmt::Write;

/// It may do everything, except with subjects that contain `secret`. An ACL denies those that also contain `top`.
/// It cannot read those that contain `blind`.
struct Restricted;

impl Caller for Restricted {
    fn is_allowed(&self, action: Action, resource: Resource<'_>) -> bool {
        let Resource::Subject(name) = resource else { return true };
        !(name.contains("secret") || action == Action::Read && name.contains("blind"))
    }

    fn is_forbidden(&self, subject: &str) -> bool {
        subject.contains("top")
    }

    fn audit(&self, _event: AuditEvent<'_>) {}
}

#[derive(Default)]
struct Topic {
    records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    catalog: Catalog,
    history: History,
}

impl Topic {
    fn append(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        self.records.push((key.to_vec(), value.map(<[u8]>::to_vec)));
        self.catalog.replay(key, value, 0)
    }

    fn conditions(&self) -> Conditions {
        Conditions {
            default_compatibility: Compatibility::from_name("backward").expect("it is a level"),
            version: "1.2.3",
            now_ms: 0,
            history: self.history.clone(),
            cluster_id: None,
            is_read_only: false,
        }
    }

    fn call(&mut self, method: &str, uri: &str, body: &str) -> Result<Value, ApiError> {
        let request =
            http::Request::builder().method(method).uri(uri).body(Bytes::from(body.to_owned())).expect("it is valid");
        let decision = decide(&self.catalog, &Request::parse(request)?, &Restricted, &self.conditions());
        for (key, value) in decision.records(&self.catalog.clone()).iter().filter(|_| !decision.changes.is_empty()) {
            self.append(key, value.as_deref().map(str::as_bytes)).expect("the registry reads its own records");
        }
        decision.result.map(|text| serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    /// Keeps the last record of each key, drops tombstones, and reads the topic again.
    fn compact(&mut self) {
        let records = std::mem::take(&mut self.records);
        let last = BTreeMap::from_iter(records.iter().enumerate().map(|(offset, (key, _))| (key, offset)));
        self.catalog = Catalog::default();
        for (_, (key, value)) in
            records.iter().enumerate().filter(|(offset, (key, value))| last[key] == *offset && value.is_some())
        {
            let _ = self.append(key, value.as_deref());
        }
    }
}

/// `@a,b?` is an Avro record with the fields `a` and, with a default, `b`.
fn expand(body: &str) -> String {
    let word = |word: &str| {
        let Some(names) = word.strip_prefix('@') else { return word.to_owned() };
        let field = |name: &str| match name.strip_suffix('?') {
            Some(name) => json!({ "name": name, "type": "int", "default": 0 }),
            None => json!({ "name": name, "type": "int" }),
        };
        json!(
            json!({ "type": "record", "name": "R", "fields": Vec::from_iter(names.split(',').map(field)) }).to_string()
        )
        .to_string()
    };
    let expanded = Vec::from_iter(body.split(' ').map(word)).join(" ");
    if body.starts_with('@') { format!(r#"{{"schema":{expanded}}}"#) } else { expanded }
}

/// A line is a request, a record of another registry, or a command. `| a b` after a request shows only these fields.
#[track_caller]
fn check(script: &str, expected: &Expect) {
    let (mut topic, mut output) = (Topic::default(), String::new());
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (line, shown) = line.split_once(" | ").unwrap_or((line, "subject version id"));
        let mut words = line.splitn(3, ' ');
        let [command, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        let result = match command {
            "compact" => {
                topic.compact();
                continue;
            }
            "restore" => {
                topic.history.restored_at_ms = target.parse().ok();
                continue;
            }
            "record" => topic
                .append(target.as_bytes(), Some(expand(body).as_bytes()))
                .err()
                .unwrap_or_else(|| "applied".to_owned()),
            "topic" => {
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let records = topic.records.iter().filter(|(key, _)| key != CHECKPOINT_KEY);
                Vec::from_iter(
                    records.map(|(key, value)| format!("{} {}", text(key), text(value.as_deref().unwrap_or(b"null")))),
                )
                .join("\n")
            }
            method => match topic.call(method, target, &expand(body)) {
                Ok(Value::Object(fields)) if fields.contains_key("guid") => Vec::from_iter(
                    shown.split(' ').map(|name| format!("{name}={}", fields.get(name).unwrap_or(&Value::Null))),
                )
                .join(" "),
                Ok(value) => value.to_string(),
                Err(error) => format!("{} {}", error.code, error.message),
            },
        };
        writeln!(output, "{result}").expect("it is a string");
    }
    expected.assert_eq(&output);
}

#[test]
fn a_registration_in_base64_is_confirmed_in_base64() {
    let mut topic = Topic::default();
    let mut schema = |method, uri, text: &Value| {
        let body = json!({ "schemaType": "PROTOBUF", "schema": text }).to_string();
        topic.call(method, uri, &body).expect("it succeeds")["schema"].clone()
    };
    let text = schema("POST", "/subjects/a/versions", &json!("syntax = 'proto3'; message A { int32 n = 1; }"));
    let serialized = schema("GET", "/schemas/ids/1?format=serialized", &Value::Null);
    assert_ne!(serialized, text);
    for _ in 0..2 {
        assert_eq!(schema("POST", "/subjects/b/versions", &serialized), serialized);
    }
    assert_eq!(schema("GET", "/subjects/b/versions/1", &Value::Null), text);
}

#[test]
fn a_schema_has_one_id_and_a_version_in_each_subject() {
    let script = r#"
        POST /subjects/a/versions @x
        POST /subjects/a/versions?normalize=False @x
        POST /subjects/a/versions @x,y?
        POST /subjects/b%2Fc/versions @x
        POST /subjects/d/versions {"schema":"{\"type\": \"string\"}"} | id schema schemaType
        POST /subjects/a @x
        POST /subjects/a @z
        POST /subjects/none @x
        GET /subjects
        GET /subjects?offset=1&limit=1
        GET /subjects/a/versions
        GET /subjects/a/versions/latest
        GET /subjects/a/versions/3
        GET /subjects/a/versions/0
        GET /schemas/ids/1?subject=
        GET /schemas/ids/1/versions
        GET /schemas/ids/3/schema
        GET /schemas/ids/9
        GET /associations/resources/-/a
        POST /subjects/a/versions {"schema":"{"}
        POST /subjects/a/versions {"schema":{}}
        POST /subjects/a/versions {"schema":"1","schemaType":"XML"}
        GET /schemas?ruleType=CEL"#;
    check(
        script,
        &expect![[r#"
        subject="a" version=1 id=1
        subject="a" version=1 id=1
        subject="a" version=2 id=2
        subject="b/c" version=1 id=1
        id=3 schema="\"string\"" schemaType="AVRO"
        subject="a" version=1 id=1
        40403 Schema not found
        40401 Subject 'none' not found.
        ["a","b/c","d"]
        ["b/c"]
        [1,2]
        subject="a" version=2 id=2
        40402 Version 3 not found.
        42202 '0' is not a version: use a positive integer or `latest`
        subject="a" version=1 id=1
        [{"subject":"a","version":1},{"subject":"b/c","version":1}]
        "string"
        40403 Schema 9 not found
        40410 No association for 'a'
        42201 Invalid schema: invalid JSON at line 1, column 2: expected a key in double quotes
        422 the request's body is invalid: invalid type: map, expected a string at line 1 column 10
        42201 Invalid schema: `schemaType` is XML, but must be AVRO, PROTOBUF or JSON
        42205 the parameter `ruleType` is not supported
    "#]],
    );
}

#[test]
fn each_level_checks_its_directions_and_versions() {
    // The first adds a field without a default, the second removes one, and the third breaks only version 1.
    for (level, expected) in [
        ("NONE", [true, true, true]),
        ("BACKWARD", [false, true, true]),
        ("FORWARD", [true, false, true]),
        ("FULL", [false, false, true]),
        ("BACKWARD_TRANSITIVE", [false, true, false]),
        ("FORWARD_TRANSITIVE", [true, false, true]),
        ("FULL_TRANSITIVE", [false, false, false]),
    ] {
        let verdicts = ["@x,y?,z", "@y?", "@x,y"].map(|schema| {
            let mut topic = Topic::default();
            topic.call("PUT", "/config", &json!({ "compatibility": level }).to_string()).expect("it is a level");
            ["@x", "@x,y?"].iter().for_each(|it| drop(topic.call("POST", "/subjects/s/versions", &expand(it))));
            let checked =
                topic.call("POST", "/compatibility/subjects/s/versions", &expand(schema)).expect("it is valid");
            let is_registered = topic.call("POST", "/subjects/s/versions", &expand(schema)).is_ok();
            assert_eq!(checked["is_compatible"], is_registered, "{level} {schema}");
            is_registered
        });
        assert_eq!(verdicts, expected, "{level}");
    }
}

#[test]
fn an_incompatibility_names_the_field_and_the_configuration_is_inherited() {
    let script = r#"
        POST /subjects/a/versions @x
        POST /subjects/a/versions @x,total
        POST /compatibility/subjects/new/versions/latest @x
        POST /compatibility/subjects/a/versions/7 @x
        GET /config/a
        GET /config/a?defaultToGlobal=true
        PUT /config/a {"compatibility":"none"}
        PUT /config/a {"normalize":true}
        GET /config/a
        POST /subjects/a/versions @x,total
        DELETE /config/a
        PUT /config {"compatibility":"SIDEWAYS"}
        PUT /config {"validateFields":true}
        PUT /config/other {"alias":"a"}
        GET /subjects/other/versions/1"#;
    check(
        script,
        &expect![[r#"
        subject="a" version=1 id=1
        409 Schema being registered is incompatible with an earlier schema for subject "a", details: [{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'total' at path '/fields/1' has no default in the reader and is missing in the writer', additionalInfo:'the new schema is the reader, and the old one the writer'}, {oldSchemaVersion: 1}, {compatibility: 'BACKWARD'}]
        {"is_compatible":true}
        40402 Version 7 not found.
        40408 Subject 'a' does not have subject-level compatibility configured
        {"compatibilityLevel":"BACKWARD"}
        {"compatibility":"none"}
        {"normalize":true}
        {"compatibilityLevel":"NONE","normalize":true}
        subject="a" version=2 id=2
        {"compatibilityLevel":"NONE","normalize":true}
        42203 Invalid compatibility level: use one of NONE, BACKWARD, FORWARD, FULL, BACKWARD_TRANSITIVE, FORWARD_TRANSITIVE, FULL_TRANSITIVE
        42205 `validateFields` with this value is not supported
        {"alias":"a"}
        subject="a" version=1 id=1
    "#]],
    );
}

#[test]
fn a_soft_deletion_keeps_the_id_and_a_permanent_one_never_frees_it() {
    let script = r#"
        POST /subjects/a/versions @x
        POST /subjects/a/versions @x,y?
        DELETE /subjects/a/versions/2?permanent=true
        DELETE /subjects/a/versions/latest
        DELETE /subjects/a/versions/2
        GET /subjects/a/versions?deletedAsNegative=true
        GET /schemas/ids/2 | id deleted
        POST /subjects/a/versions @x,y?
        DELETE /subjects/a?permanent=true
        DELETE /subjects/a
        compact
        DELETE /subjects/a
        GET /subjects
        GET /subjects?deleted=true
        DELETE /subjects/a?permanent=true
        compact
        GET /schemas/ids/2
        POST /subjects/a/versions @z"#;
    check(
        script,
        &expect![[r#"
        subject="a" version=1 id=1
        subject="a" version=2 id=2
        40407 Subject 'a' Version 2 was not deleted first before being permanently deleted
        2
        40406 Subject 'a' Version 2 was soft deleted. Set permanent=true to delete permanently
        [1,-2]
        id=2 deleted=true
        subject="a" version=3 id=2
        40405 Subject 'a' was not deleted first before being permanently deleted
        [1,3]
        40404 Subject 'a' was soft deleted. Set permanent=true to delete permanently
        []
        ["a"]
        [1,3]
        40403 Schema 2 not found
        subject="a" version=1 id=3
    "#]],
    );
}

#[test]
fn a_referenced_version_cannot_be_deleted() {
    let user = r#"{"schema":"[\"null\",\"R\"]","references":[{"name":"R","subject":"base","version":-1}]}"#;
    let script = format!(
        "POST /subjects/user/versions {user}
        POST /subjects/base/versions @x
        POST /subjects/user/versions {user} | id references
        GET /subjects/base/versions/1/referencedby
        DELETE /subjects/base
        DELETE /subjects/user
        DELETE /subjects/base
        DELETE /subjects/base?permanent=true
        DELETE /subjects/user?permanent=true
        DELETE /subjects/base?permanent=true"
    );
    check(
        &script,
        &expect![[r#"
        42201 Invalid schema: the referenced version -1 of 'base' does not exist
        subject="base" version=1 id=1
        id=2 references=[{"name":"R","subject":"base","version":1}]
        [2]
        42206 The schema with id 2 refers to version 1 of 'base'
        [1]
        [1]
        42206 The schema with id 2 refers to version 1 of 'base'
        [1]
        [1]
    "#]],
    );
}

#[test]
fn an_import_keeps_its_id_and_never_replaces_another_schema() {
    let script = r#"
        POST /subjects/a/versions @x
        POST /subjects/b/versions {"id":50,"schema": @y }
        PUT /mode {"mode":"IMPORT"}
        PUT /mode/b {"mode":"import"}
        POST /subjects/b/versions {"id":50,"version":4,"schema": @y }
        POST /subjects/b/versions {"id":50,"version":4,"schema": @y }
        POST /subjects/b/versions {"id":51,"version":4,"schema": @z }
        POST /subjects/b/versions {"id":1,"version":5,"schema": @z }
        POST /subjects/b/versions @z
        DELETE /mode/b
        POST /subjects/b @y
        POST /subjects/c/versions @z
        PUT /mode {"mode":"READONLY"}
        POST /subjects/a/versions @x
        POST /subjects/a/versions @x,y?
        DELETE /subjects/a
        GET /mode/a?defaultToGlobal=true"#;
    check(
        script,
        &expect![[r#"
        subject="a" version=1 id=1
        42205 Subject b is not in import mode
        42205 Cannot import since found existing subjects: set force=true
        {"mode":"IMPORT"}
        subject="b" version=4 id=50
        subject="b" version=4 id=50
        42205 Version 4 of 'b' has the id 50: delete it permanently first
        42205 Overwrite new schema with id 1 is not permitted.
        42205 Subject b is not in read-write mode
        {"mode":"IMPORT"}
        subject="b" version=4 id=50
        subject="c" version=1 id=51
        {"mode":"READONLY"}
        subject="a" version=1 id=1
        42205 Subject a is in read-only mode
        42205 Subject a is in read-only mode
        {"mode":"READONLY"}
    "#]],
    );
}

#[test]
fn contexts_have_their_own_subjects_and_settings() {
    let script = r#"
        POST /subjects/:.test:a/versions @x
        POST /subjects/a/versions @x
        GET /contexts
        GET /subjects
        GET /contexts/.test/subjects
        GET /schemas/ids/1
        GET /schemas/ids/1?subject=:.test:
        GET /contexts/test/schemas/ids/1
        PUT /contexts/.test/config {"compatibility":"NONE"}
        POST /contexts/.test/subjects/a/versions @y
        POST /subjects/:.:a/versions @y | id
        DELETE /contexts/.test"#;
    check(
        script,
        &expect![[r#"
            subject=":.test:a" version=1 id=1
            subject="a" version=1 id=2
            [".",".test"]
            [":.test:a","a"]
            [":.test:a"]
            subject=":.test:a" version=1 id=1
            subject=":.test:a" version=1 id=1
            subject=":.test:a" version=1 id=1
            {"compatibility":"NONE"}
            subject=":.test:a" version=2 id=3
            409 Schema being registered is incompatible with an earlier schema for subject "a", details: [{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'y' at path '/fields/0' has no default in the reader and is missing in the writer', additionalInfo:'the new schema is the reader, and the old one the writer'}, {oldSchemaVersion: 1}, {compatibility: 'BACKWARD'}]
            42211 The context '.test' is the default one, or is not empty
        "#]],
    );
}

#[test]
fn metadata_and_rules_are_stored_and_inherited() {
    let script = r#"
        POST /subjects/a/versions {"metadata":{"properties":{"owner":"x"}},"ruleSet":{"domainRules":[{"name":"r","expr":"1"}]},"schema": @x }
        POST /subjects/a/versions @x,y? | version metadata ruleSet
        POST /subjects/a @x
        GET /subjects/a/metadata?key=owner&value=x
        PUT /config/a {"overrideRuleSet":{"domainRules":[{"name":"encrypt"}]}}
        POST /subjects/a/versions @x,y? | version ruleSet
        POST /subjects/a/versions @x,y? | version
        POST /subjects/b/versions {"metadata":{"sensitive":["key"]},"schema": @x }"#;
    check(
        script,
        &expect![[r#"
        subject="a" version=1 id=1
        version=2 metadata={"properties":{"owner":"x"}} ruleSet={"domainRules":[{"expr":"1","name":"r"}]}
        subject="a" version=1 id=1
        subject="a" version=2 id=2
        {"overrideRuleSet":{"domainRules":[{"name":"encrypt"}]}}
        version=3 ruleSet={"domainRules":[{"expr":"1","name":"r"},{"name":"encrypt"}]}
        version=3
        42205 `sensitive` metadata, which would be stored unencrypted, is not supported
    "#]],
    );
}

#[test]
fn a_caller_sees_only_its_subjects() {
    let script = r#"
        record {"keytype":"SCHEMA","subject":"secret","version":1,"magic":1} {"id":1,"schema":"\"int\""}
        GET /subjects
        GET /schemas
        GET /schemas/ids/1
        GET /subjects/secret/versions/1
        PUT /config/door {"alias":"secret"}
        GET /subjects/door/versions/1
        POST /subjects/a/versions {"schema":"\"R\"","references":[{"name":"R","subject":"secret","version":1}]}
        POST /subjects/a/versions {"schema":"\"int\""}
        GET /schemas/ids/1/subjects"#;
    check(
        script,
        &expect![[r#"
            applied
            []
            []
            40301 User is denied operation Read on every subject with the schema 1
            40301 User is denied operation Read on the subject 'secret'
            {"alias":"secret"}
            40301 User is denied operation Read on the subject 'secret'
            40301 User is denied operation Read on the subject 'secret'
            subject="a" version=1 id=1
            ["a"]
        "#]],
    );
}

#[test]
fn a_caller_reads_the_versions_that_its_schemas_refer_to() {
    let script = r#"
        record {"keytype":"SCHEMA","subject":"secret-a","version":1,"magic":1} {"id":1,"schema":"1"}
        record {"keytype":"SCHEMA","subject":"secret-a","version":2,"magic":1} {"id":2,"schema":"2"}
        record {"keytype":"SCHEMA","subject":"top-secret","version":1,"magic":1} {"id":3,"schema":"3"}
        record {"keytype":"SCHEMA","subject":"secret-b","version":1,"magic":1} {"id":4,"schema":"4","references":[{"name":"A","subject":"secret-a","version":1},{"name":"T","subject":"top-secret","version":1}]}
        GET /subjects/secret-a/versions/1
        record {"keytype":"SCHEMA","subject":"open","version":1,"magic":1} {"id":5,"schema":"5","references":[{"name":"B","subject":"secret-b","version":1}]}
        GET /subjects/secret-b/versions/1
        GET /subjects/secret-a/versions/1
        GET /subjects/secret-a/versions/2
        GET /subjects/secret-b/versions/latest
        GET /subjects/top-secret/versions/1
        GET /subjects"#;
    check(
        script,
        &expect![[r#"
        applied
        applied
        applied
        applied
        40301 User is denied operation Read on the subject 'secret-a'
        applied
        subject="secret-b" version=1 id=4
        subject="secret-a" version=1 id=1
        40301 User is denied operation Read on the subject 'secret-a'
        40301 User is denied operation Read on the subject 'secret-b'
        40301 User is denied operation Read on the subject 'top-secret'
        ["open"]
    "#]],
    );
}

#[test]
fn no_response_shows_what_an_acl_denies() {
    let script = r#"
        record {"keytype":"SCHEMA","subject":"top-secret","version":1,"magic":1} {"id":1,"schema": @hidden }
        record {"keytype":"SCHEMA","subject":"open","version":1,"magic":1} {"id":2,"schema":"[\"R\"]","references":[{"name":"R","subject":"top-secret","version":1}]}
        GET /subjects/open/versions/1
        GET /subjects/open/versions/1?format=resolved
        GET /schemas?format=resolved
        POST /subjects/other/versions?format=resolved {"schema":"\"R\"","references":[{"name":"O","subject":"open","version":1}]}
        POST /compatibility/subjects/open/versions?verbose=true @other
        record {"keytype":"SCHEMA","subject":"blind","version":1,"magic":1} {"id":3,"schema": @a ,"metadata":{"properties":{"k":"v"}}}
        POST /subjects/blind/versions @a,b? | id version metadata"#;
    check(
        script,
        &expect![[r#"
        applied
        applied
        subject="open" version=1 id=2
        40301 User is denied operation Read on the subject 'top-secret'
        40301 User is denied operation Read on the subject 'top-secret'
        40301 User is denied operation Read on the subject 'top-secret'
        40301 User is denied operation Read on the subject 'top-secret'
        applied
        id=4 version=2 metadata=null
    "#]],
    );
}

#[test]
fn an_alias_does_not_replace_a_referenced_version() {
    let script = r#"
        POST /subjects/a/versions @a
        POST /subjects/b/versions @b
        POST /subjects/user/versions {"schema":"[\"R\"]","references":[{"name":"R","subject":"a","version":1}]}
        PUT /config/a {"alias":"b"}
        GET /subjects/a/versions/1
        GET /subjects/a/versions/latest"#;
    check(
        script,
        &expect![[r#"
        subject="a" version=1 id=1
        subject="b" version=1 id=2
        subject="user" version=1 id=3
        {"alias":"b"}
        subject="a" version=1 id=1
        subject="b" version=1 id=2
    "#]],
    );
}

#[test]
fn the_values_of_a_body_and_the_bytes_of_a_list_are_limited() {
    let (mut topic, padding) = (Topic::default(), vec![json!({ "": 0 }); 3000]);
    let rules = json!({ "schema": "\"int\"", "ruleSet": { "domainRules": padding } });
    let config = json!({ "defaultMetadata": { "x": padding } });
    for (method, uri, body) in [("POST", "/subjects/a/versions", rules), ("PUT", "/config/a", config)] {
        assert_eq!(topic.call(method, uri, &body.to_string()).map_err(|it| it.code), Err(error::TOO_LARGE));
    }
    // Punctuation in a string does not count.
    let large = json!({ "type": "record", "name": "R", "doc": "\\\",[{".repeat(120_000), "fields": [] }).to_string();
    topic.call("POST", "/subjects/large/versions", &json!({ "schema": large }).to_string()).expect("it is valid");
    let small = r#"{"schema":"[\"R\"]","references":[{"name":"R","subject":"large","version":1}]}"#;
    for number in 0..30 {
        topic.call("POST", &format!("/subjects/{number}/versions"), small).expect("it is valid");
    }
    let count = |list: Value| list.as_array().map(Vec::len);
    assert_eq!(topic.call("GET", "/schemas", "").map(count).ok(), Some(Some(31)));
    let resolved = topic.call("GET", "/schemas?format=resolved", "").map(count);
    assert_eq!(resolved.map_err(|it| it.code), Err(error::INVALID_REQUEST));
}

#[test]
fn records_are_in_confluents_format() {
    let script = r#"
        POST /subjects/:.c:a/versions {"schema":"\"int\""} | id guid
        PUT /config {"compatibility":"FULL"}
        PUT /mode/b {"mode":"READONLY"}
        DELETE /subjects/:.c:a
        DELETE /subjects/:.c:a?permanent=true
        topic"#;
    check(
        script,
        &expect![[r#"
        id=1 guid="ef524ea1-b91e-7317-3d93-8ade36c1db32"
        {"compatibility":"FULL"}
        {"mode":"READONLY"}
        [1]
        [1]
        {"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"context":".c","tenant":"default"}
        {"keytype":"SCHEMA","subject":":.c:a","version":1,"magic":1} {"deleted":false,"id":1,"schema":"\"int\"","subject":":.c:a","version":1}
        {"keytype":"CONFIG","magic":0} {"compatibilityLevel":"FULL"}
        {"keytype":"MODE","subject":"b","magic":0} {"mode":"READONLY","subject":"b"}
        {"keytype":"DELETE_SUBJECT","subject":":.c:a","magic":0} {"subject":":.c:a","version":1}
        {"keytype":"SCHEMA","subject":":.c:a","version":1,"magic":1} null
    "#]],
    );
}

#[test]
fn the_records_of_other_registries_keep_their_ids() {
    let script = r#"
        record {"subject":"a","version":1,"magic":1,"keytype":"SCHEMA"} {"id":7,"schema":"{\"type\":\"long\"}","deleted":false}
        record {"keytype":"SCHEMA","subject":"b","version":1,"magic":1,"seq":4,"node":0} {"id":7,"schema":"\"int\""}
        record {"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}
        record {"keytype":"FUTURE","magic":0} {}
        record junk {}
        POST /subjects/a/versions {"schema":"\"long\""}
        GET /config
        DELETE /config
        DELETE /subjects/a
        DELETE /subjects/a?permanent=true
        compact
        GET /subjects?deleted=true
        GET /config
        POST /subjects/c/versions @x"#;
    check(
        script,
        &expect![[r#"
            applied
            id 7 already has another schema, in the subject 'a'
            applied
            applied
            its key is not a registry's: expected value at line 1 column 1
            subject="a" version=1 id=7
            {"compatibilityLevel":"FULL"}
            {"compatibilityLevel":"FULL"}
            [1]
            [1]
            []
            {"compatibilityLevel":"BACKWARD"}
            subject="c" version=1 id=8
        "#]],
    );
}

#[test]
fn an_unreadable_value_is_damage_until_it_is_replaced() {
    let (mut topic, key) = (Topic::default(), br#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#);
    assert!(topic.append(key, Some(b"{\"id\":")).is_err() && topic.catalog.damage().is_some());
    assert!(topic.append(key, None).is_ok() && topic.catalog.damage().is_none());
}

#[test]
fn each_restore_skips_ids_once() {
    let script = "
        POST /subjects/a/versions @x
        restore 1767225700000
        POST /subjects/b/versions @y
        compact
        POST /subjects/c/versions @z
        restore 1767225800000
        POST /subjects/d/versions @w";
    check(
        script,
        &expect![[r#"
        subject="a" version=1 id=1
        subject="b" version=1 id=1000102
        subject="c" version=1 id=1000103
        subject="d" version=1 id=2000304
    "#]],
    );
}

#[test]
fn each_replacement_of_the_topic_skips_ids_once() {
    let mut topic = Topic::default();
    let ids =
        [(0, "a", "v"), (2, "b", "w"), (2, "b", "x"), (2, "c", "y"), (2, "c", "z")].map(|(replacements, id, name)| {
            topic.history = History { replacements, topic_id: Some(id.to_owned()), ..History::default() };
            topic.compact();
            topic
                .call("POST", &format!("/subjects/{name}/versions"), &expand(&format!("@{name}")))
                .expect("it is valid")["id"]
                .take()
        });
    assert_eq!(ids, [1, 2_000_002, 2_000_003, 3_000_004, 3_000_005]);
}

#[test]
fn a_repeated_context_prefix_names_the_same_subject() {
    let mut topic = Topic::default();
    let mut register =
        |subject: &str, schema| topic.call("POST", &format!("/subjects/{subject}/versions"), &expand(schema));
    assert_eq!(register("a", "@x").map(|it| it["version"].clone()).ok(), Some(json!(1)));
    assert_eq!(register(":.::.:a", "@x,y?").map(|it| it["version"].clone()).ok(), Some(json!(2)));
}

#[test]
fn what_another_registry_could_not_read_or_continue_is_refused() {
    let mut topic = Topic::default();
    topic.call("PUT", "/mode", r#"{"mode":"IMPORT"}"#).expect("it is a mode");
    for (fields, code) in [
        (r#""id":1,"ruleSet":{"domainRules":[{"kind":"condition"}]}"#, error::INVALID_RULE_SET),
        (r#""id":1,"ruleSet":{"enableAt":"x"}"#, error::INVALID_RULE_SET),
        (r#""id":2147483647"#, error::NOT_PERMITTED),
    ] {
        let result = topic.call("POST", "/subjects/a/versions", &expand(&format!(r#"{{{fields},"schema": @x }}"#)));
        assert_eq!(result.err().map(|error| error.code), Some(code), "{fields}");
    }
}

#[test]
fn a_stored_hash_is_the_guid_and_survives_a_deletion() {
    let (mut topic, key) = (Topic::default(), br#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#);
    topic.append(key, Some(br#"{"id":1,"schema":"\"int\"","md5":"AAAAAAAAAAAAAAAAAAAAAQ=="}"#)).expect("it is valid");
    topic.call("DELETE", "/subjects/a/versions/1", "").expect("it exists");
    topic.compact();
    assert!(topic.call("GET", "/schemas/guids/00000000-0000-0000-0000-000000000001", "").is_ok());
}

fn request() -> impl Strategy<Value = (&'static str, String, String)> {
    (0..8, "[ab]|:\\.c:a", 1..4, "@x(,y\\?)?(,z\\?)?").prop_map(|(kind, subject, version, schema)| match kind {
        0 => ("DELETE", format!("/subjects/{subject}"), String::new()),
        1 => ("DELETE", format!("/subjects/{subject}?permanent=true"), String::new()),
        2 => ("DELETE", format!("/subjects/{subject}/versions/{version}"), String::new()),
        3 => ("DELETE", format!("/subjects/{subject}/versions/{version}?permanent=true"), String::new()),
        _ => ("POST", format!("/subjects/{subject}/versions"), expand(&schema)),
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, rng_seed: proptest::test_runner::RngSeed::Fixed(58), ..ProptestConfig::default() })]

    #[test]
    fn compaction_changes_no_response_and_no_id_gets_a_second_schema(requests in prop::collection::vec(request(), 1..60)) {
        let (mut whole, mut compacted, mut schemas) = (Topic::default(), Topic::default(), BTreeMap::new());
        for (method, uri, body) in requests {
            for (method, uri) in [(method, uri.as_str()), ("GET", "/schemas?deleted=true&subjectPrefix=:*:")] {
                let [first, second] = [&mut whole, &mut compacted].map(|topic| topic.call(method, uri, &body).map_err(|error| error.code));
                prop_assert_eq!(&first, &second);
                if let Some(response) = first.ok().filter(|_| method == "POST") {
                    prop_assert_eq!(&*schemas.entry(response["id"].to_string()).or_insert(response["schema"].clone()), &response["schema"]);
                }
                compacted.compact();
            }
        }
    }

    #[test]
    fn a_stored_subject_parses_to_itself(text in "(:|\\.|:\\.:|a){0,8}") {
        prop_assert_eq!(Subject::new(Subject::new(&text).as_str()), Subject::new(&text));
    }

    #[test]
    fn arbitrary_requests_and_records_do_not_panic(path in "(/(subjects|versions|contexts|config|ids|schemas|[:.*%a0-9-]{0,6})){1,6}", body in ".{0,20}") {
        let mut topic = Topic::default();
        let key = json!({ "keytype": "SCHEMA", "subject": path, "version": 1 }).to_string();
        prop_assert_eq!(topic.append(key.as_bytes(), Some(body.as_bytes())).is_ok(), body.is_empty());
        for method in ["GET", "POST", "PUT", "DELETE"] {
            prop_assert!(topic.call(method, &path, &body).err().is_none_or(|error| error.response().status().is_client_error()));
        }
    }
}
