//! Plans between two manifests, of which the first stands for the cluster.

use super::{Action, Options, Plan};
use crate::model::{Manifest, SchemaVersion};
use crate::snapshot::{Caller, Snapshot, SubjectState, TopicState};
use expect_test::{Expect, expect};
use std::path::Path;

/// `words` are selectors to prune, allowances, and `partial`, `open` or `unknown`. The caller is `ci` unless it is unknown.
fn plan(actual: &str, desired: &str, words: &str) -> Plan {
    let [actual, desired] = [actual, desired].map(|it| crate::parse(Path::new("a"), &format!("{{{it}}}")).expect(it));
    let mut snapshot = snapshot(actual, &desired);
    (snapshot.is_partial, snapshot.authorizer.allows_unnamed) = (words.contains("partial"), words.contains("open"));
    snapshot.authorizer.super_users.insert("User:node".into());
    snapshot.caller = if words.contains("unknown") { Caller::Unknown } else { Caller::Principal("User:ci".into()) };
    let prune = words.split(' ').filter_map(|it| it.parse().ok()).collect();
    let allow = words.split(' ').filter_map(|it| it.parse().ok()).collect();
    Plan::new(&desired, &snapshot, &Options { prune, allow, resets_passwords: false })
}

fn snapshot(actual: Manifest, desired: &Manifest) -> Snapshot {
    let Manifest { defaults, topics, users, acls, quotas, mut schemas, .. } = actual;
    let mut snapshot = Snapshot { defaults, acls, quotas, ..Snapshot::default() };
    for (name, topic) in topics {
        let inherited = [("retention.ms", "604800000"), ("retention.bytes", "-1"), ("cleanup.policy", "delete")];
        let inherited = inherited.map(|(key, value)| (key.into(), value.into())).into();
        snapshot
            .topics
            .insert(name, TopicState { partitions: 2, replication_factor: 3, overrides: topic.config, inherited });
    }
    for (name, user) in users {
        snapshot.users.insert(name, user.mechanisms.into_iter().map(|it| (it, 4096)).collect());
    }
    for (name, declared) in &desired.schemas {
        let stored = schemas.remove(name).unwrap_or_default();
        let find =
            |wanted: &SchemaVersion| stored.versions.iter().find(|it| it.definition == wanted.definition)?.pinned;
        let matches = declared.versions.iter().map(find).collect();
        let versions = Vec::from_iter(stored.versions.iter().filter_map(|it| Some(it.pinned?.version)));
        let last_version = versions.last().copied().unwrap_or(0);
        snapshot.subjects.insert(
            name.clone(),
            SubjectState { compatibility: None, mode: stored.mode, versions, last_version, matches },
        );
    }
    snapshot
}

/// Each line of `cases` is `DESIRED | WORDS`.
fn check(actual: &str, cases: &str, expected: Expect) {
    let plans = cases.lines().map(|case| {
        let (desired, words) = case.split_once('|').unwrap_or((case, ""));
        plan(actual, desired, words).to_string()
    });
    expected.assert_eq(&Vec::from_iter(plans).join("--\n"));
}

#[test]
fn topic_changes_that_cost_data_are_refused() {
    check(
        "topics: {a: {}, b: {config: {retention.ms: -1}}, c: {config: {cleanup.policy: compact}}, _schemas: {},
          __consumer_offsets: {}, p: {config: {vltava.deletion.protection: true, min.insync.replicas: 2}}}",
        "topics: {a: {config: {retention.ms: 8d}}, b: {}, c: {config: {cleanup.policy: compact, retention.ms: 1}}}
        topics: {a: {config: {retention.bytes: 1TB}}, b: {config: {retention.ms: 999d}}} | data-loss:b
        topics: {a: {config: {cleanup.policy: compact}}, b: {}, c: {}} | config
        topics: {a: {partitions: 3}, b: {partitions: 1, replication_factor: 1}, _schemas: {}} | data-loss
        topics: {p: {config: {vltava.deletion.protection: false, min.insync.replicas: 1}}}
        topics: {p: {config: {min.insync.replicas: 2}}} | config
        topics: {a: {}} | topics delete delete:b
        topics: {} | topics:c*",
        expect![[r#"
            ~ topic a (retention.ms: 7d (inherited) -> 8d)
            ~ topic c (retention.ms: 7d (inherited) -> 1)
            note: undeclared settings stay without `--prune config`: retention.ms of b
            --
            ~ topic a (retention.bytes: -1 (inherited) -> 1TB)
                refused: the change of retention.bytes can delete records; needs --allow data-loss:a
            ~ topic b (retention.ms: -1 -> 999d)
                allowed: the change of retention.ms can delete records
            --
            ~ topic a (cleanup.policy: delete (inherited) -> compact)
                refused: the change of cleanup.policy can delete records; needs --allow data-loss:a
            ~ topic b (retention.ms: -1 -> (not set))
                refused: the change of retention.ms can delete records; needs --allow data-loss:b
            ~ topic c (cleanup.policy: compact -> (not set))
                refused: the change of cleanup.policy can delete records; needs --allow data-loss:c
            --
            ! topic _schemas
                refused: it is an internal topic: remove it from the manifest
            ~ topic a (partitions: 2 -> 3)
                refused: keys move to other partitions, and this cannot be undone; needs --allow repartition:a
            ! topic b
                refused: it has 2 partitions, which cannot be reduced to 1
            ! topic b
                refused: its replication factor is 3: move the data with `vltava topic set-replication-factor b 1`
            note: undeclared settings stay without `--prune config`: retention.ms of b
            --
            ~ topic p (min.insync.replicas: 2 -> 1, vltava.deletion.protection: true -> false)
                refused: the change of min.insync.replicas can weaken the protection of records; needs --allow durability:p
                refused: the change of vltava.deletion.protection can weaken the protection of records; needs --allow unprotect:p
            --
            ~ topic p (vltava.deletion.protection: true -> (not set))
                refused: the change of vltava.deletion.protection can weaken the protection of records; needs --allow unprotect:p
            --
            - topic b
                allowed: all its records are deleted
            - topic c
                refused: all its records are deleted; needs --allow delete:c
            ! topic p
                refused: it cannot be deleted while vltava.deletion.protection is true
            --
            - topic c
                refused: all its records are deleted; needs --allow delete:c
        "#]],
    );
}

#[test]
fn a_default_is_judged_by_the_topics_that_inherit_it() {
    let actual = "defaults: {log.retention.ms: 7d}, topics: {a: {}, c: {config: {cleanup.policy: compact}}}";
    check(
        actual,
        "defaults: {log.retention.ms: 1d, log.cleanup.policy: compact}
        defaults: {log.retention.ms: 1d}, topics: {a: {config: {retention.ms: 7d}}}
        defaults: {log.retention.ms: 1d}, topics: {a: {config: {retention.ms: 7d}}} | partial
        defaults: {log.retention.ms: 8d} | partial
        defaults: {} | defaults:log.retention.ms",
        expect![[r#"
            ~ default log.cleanup.policy (value: (not set) -> compact)
                refused: the change can delete records of a; needs --allow data-loss:log.cleanup.policy
            ~ default log.retention.ms (value: 7d -> 1d)
                refused: the change can delete records of a; needs --allow data-loss:log.retention.ms
            --
            ~ default log.retention.ms (value: 7d -> 1d)
            ~ topic a (retention.ms: 7d (inherited) -> 7d)
            --
            ~ default log.retention.ms (value: 7d -> 1d)
                refused: the change can delete records of topics that this principal may not describe; needs --allow data-loss:log.retention.ms
            ~ topic a (retention.ms: 7d (inherited) -> 7d)
            --
            ~ default log.retention.ms (value: 7d -> 8d)
            --
            - default log.retention.ms (value: 7d -> (not set))
                refused: the change can delete records of a; needs --allow data-loss:log.retention.ms
        "#]],
    );
    let mut plan =
        plan(actual, "defaults: {log.retention.ms: 1d}, topics: {a: {config: {retention.ms: 6d}}, n: {}}", "");
    assert_eq!(plan.skip_refused().len(), 1);
    let has_override = |it: &Action| matches!(it, Action::CreateTopic(it) if it.config["retention.ms"] == "86400000");
    assert!(plan.len() == 1 && has_override(&plan.changes[0].action), "{plan}");
}

#[test]
fn slips_are_refused_in_a_cluster_without_topics() {
    let actual = "defaults: {min.insync.replicas: 2, vltava.internal.topics.deletion.protection: true},
        acls: [{principal: eve, deny: read, topic: a}]";
    for (desired, words, reason) in [
        ("defaults: {min.insync.replicas: 1}", "", "--allow durability"),
        ("defaults: {}", "defaults", "--allow unprotect"),
        ("acls: []", "acls:eve", "it lifts a denial"),
        ("acls: [{principal: 'user:bob', deny: read, topic: a}]", "", "would match nothing"),
        ("acls: [{principal: 'User: bob', deny: read, topic: a}]", "", "would match nothing"),
        ("acls: [{principal: 'User:a, User:b', deny: read, topic: a}]", "", "would match nothing"),
        ("acls: [{principal: bob, deny: read, topic: '*pay*'}]", "", "would match nothing"),
        ("acls: [{principal: bob, deny: read, group: 'a, b'}]", "", "would match nothing"),
    ] {
        let refusals = plan(actual, desired, words).refusals().concat();
        assert!(refusals.contains(reason), "{desired}: {refusals}");
    }
    let refusals = plan("defaults: {}", "defaults: {min.insync.replicas: 1}", "").refusals().concat();
    assert!(refusals.contains("--allow durability"), "{refusals}");
}

#[test]
fn lockouts_and_exposure_are_refused() {
    check(
        "acls: [{principal: ci, allow: all, cluster: kafka-cluster, host: 10.0.0.0/8}, {principal: al, allow: read, topic: a*},
          {principal: eve, deny: all, group: g}, {principal: op, allow: alter, cluster: kafka-cluster}],
          users: {ci: {password: {env: A}}, node: {password: {env: A}}}",
        "acls: [] | acls
        acls: [] | acls:User:op unknown
        acls: [{principal: al, allow: read, topic: a}] | acls:User:al open
        acls: [{principal: '*', allow: read, topic: b}, {principal: '*', deny: alter, cluster: kafka-cluster}]
        acls: [{principal: al, allow: read, topic: b}], topics: {b: {}} | open
        users: {} | users delete:*",
        expect![[r#"
            - ACL of User:al (allow read on topic a*)
            - ACL of User:eve (deny all on group g)
                refused: it lifts a denial; needs --allow exposure:User:eve
            - ACL of User:ci (allow all on the cluster from 10.0.0.0/8)
                refused: User:ci loses ALTER on kafka-cluster, unless it is a super user; needs --allow lockout:User:ci
            - ACL of User:op (allow alter on the cluster)
                refused: User:ci loses ALTER on kafka-cluster, unless it is a super user; needs --allow lockout:User:op
            --
            - ACL of User:op (allow alter on the cluster)
                refused: User:op loses ALTER on kafka-cluster, unless it is a super user; needs --allow lockout:User:op
            note: undeclared ACLs stay without `--prune acls`: 3
            --
            + ACL of User:al (allow read on topic a)
            - ACL of User:al (allow read on topic a*)
                refused: no ACL remains for the resource, which allow.everyone.if.no.acl.found opens to everyone; needs --allow exposure:User:al
            note: undeclared ACLs stay without `--prune acls`: 3
            --
            + ACL of User:* (allow read on topic b)
                refused: it applies to every principal; needs --allow 'exposure:User:*'
            + ACL of User:* (deny alter on the cluster)
                refused: User:ci loses ALTER on kafka-cluster, unless it is a super user; needs --allow 'lockout:User:*'
            note: undeclared ACLs stay without `--prune acls`: 4
            --
            + topic b
            + ACL of User:al (allow read on topic b)
                refused: User:ci loses DESCRIBE on b, unless it is a super user; needs --allow lockout:User:al
            note: undeclared ACLs stay without `--prune acls`: 4
            --
            - user ci (SCRAM-SHA-256, SCRAM-SHA-512)
                allowed: the credentials cannot be recovered
                refused: this command authenticates as that user; needs --allow lockout:ci
            - user node (SCRAM-SHA-256, SCRAM-SHA-512)
                allowed: the credentials cannot be recovered
                refused: it is a super user, whose credentials the nodes may use; needs --allow lockout:node
            note: undeclared ACLs stay without `--prune acls`: 4
        "#]],
    );
}

#[test]
fn schemas_keep_their_ids_and_follow_their_references() {
    let expand = |text: &str| {
        text.replace("INT", r#"format: avro, schema: '"int"'"#).replace("LONG", r#"format: avro, schema: '"long"'"#)
    };
    check(
        &expand("schemas: {s: {versions: [{id: 5, version: 1, INT}]}, half: {mode: IMPORT, versions: [{id: 5, version: 1, INT}]}}"),
        &expand(
            "schemas: {a: {versions: [{INT, references: [{name: n, subject: s, version: 2}]}]}, s: {versions: [{LONG}]}}
            schemas: {a: {versions: [{INT}]}, z: {mode: READONLY, compatibility: FULL, versions: [{id: 6, version: 3, LONG}]}}
            schemas: {half: {versions: [{id: 5, version: 1, INT}, {id: 6, version: 2, LONG}]}}
            schemas: {s: {versions: [{id: 6, version: 2, LONG}]}}
            schemas: {s: {versions: [{id: 6, version: 1, INT}]}}
            schemas: {s: {versions: [{id: 5, version: 1, LONG}]}}
            schemas: {s: {versions: [{LONG}, {INT}]}}
            schemas: {a: {versions: [{INT, references: [{name: n, subject: a, version: 1}]}]}}",
        ),
        expect![[r#"
            + subject s (version: 2)
            + subject a (version: 1)
            --
            ~ subject z (mode: (not set) -> IMPORT)
            + subject z (version: 3, id: 6)
            ~ subject z (mode: IMPORT -> (not set))
            ~ subject z (compatibility: (not set) -> FULL)
            + subject a (version: 1)
            ~ subject z (mode: (not set) -> READONLY)
            --
            + subject half (version: 2, id: 6)
            ~ subject half (mode: IMPORT -> (not set))
            --
            ~ subject s (mode: (not set) -> IMPORT)
            + subject s (version: 2, id: 6)
                refused: a version with an `id` is not checked for compatibility with the existing ones; needs --allow import:s
            ~ subject s (mode: IMPORT -> (not set))
            --
            ! subject s
                refused: the schema of version 1 with id 6 is registered as version 1 with id 5
            --
            ! subject s
                refused: version 1 has another schema: add a new version, without `id` and `version`
            --
            ! subject s
                refused: a new schema is listed before version 1, but would become the latest
            --
            ! subject a
                refused: its references form a cycle, or a version with an `id` refers to a new one without
        "#]],
    );
}
