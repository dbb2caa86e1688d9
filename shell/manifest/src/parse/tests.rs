//! Tests of the format, and that it reads back what `render` writes.

use crate::model::{Manifest, Registration, SchemaVersion, Secret, Subject, Topic, User};
use crate::{Options, Section, Selector, render};
use expect_test::expect;
use operations::schemas::{Definition, Format, Reference};
use std::path::Path;
use types::Rng;
use vltava_client::{Acl, AclOperation, AclPattern, AclPermission, AclResource, Text};

fn parse(text: &str) -> Result<Manifest, String> {
    super::parse(Path::new("a.yaml"), text)
}

#[test]
fn names_stay_text_and_anchors_are_merged() {
    let text = "x-base: &base {partitions: 3, replication_factor: 2}
topics:
  no: *base
  1e3: {<<: *base, partitions: 1}
  010: {config: {retention.ms: 48 h, cleanup.policy: [compact, delete], segment.bytes: 1048576}}
  null: {}
---
acls: [{principal: 007, allow: [Read, describe-configs], topic: [1.10, 'on*']}]";
    expect![[r#"
        topics:
          "010":
            config:
              cleanup.policy: "compact,delete"
              retention.ms: 2d
              segment.bytes: 1MiB
          "1e3":
            partitions: 1
            replication_factor: 2
          "no":
            partitions: 3
            replication_factor: 2
          "null": {}
        acls:
          - principal: User:007
            allow: [read, describe_configs]
            topic: "1.10"
          - principal: User:007
            allow: [read, describe_configs]
            topic: on*
        ...
    "#]]
    .assert_eq(&render(&parse(text).expect("it is valid")));
}

#[test]
fn mistakes_are_reported_with_their_line() {
    let texts = [
        "# nothing",
        "topic: {}",
        "topics:\n\n\nacls: []",
        "topics:\n  a: {}\n  'a': {}",
        "topics: {a: {}}\n---\ntopics: {a: {}}",
        "topics:\n  a:\n  partitions: 3",
        "topics:\n  a:\n    partitons: 3",
        "topics: {a: {partitions: 010}}",
        "topics: {a: {partitions: -1}}",
        "topics: {a b: {}}",
        "topics: {a: {config: {retention.ms: 1e3}}}",
        "topics: {a: {config: {retention.ms: 6m}}}",
        "topics: {a: {config: {retention.ms: 86,400}}}",
        "topics: {a: {config: {retention.ms: 999999999999999d}}}",
        "topics: {a: {config: {retention_ms: 1}}}",
        "topics: {a: {config: {preallocate: no}}}",
        "defaults: {retention.ms: 1}",
        "defaults: {log.retention.hours: 1}",
        "defaults: {ssl.key.password: hunter2}",
        "defaults: {vltava.decommissioned.brokers: 1}",
        "users: {a: {password: hunter2}}",
        "users: {a: {password: !env A}}",
        "acls:\n- principal: a\n  deny: read\n  topic: *",
        "acls:\n- principal: a\n  deny: read\n  topic: a, b",
        "acls:\n- principal: a\n  deny: read\n  group:\n  - a\n    - b",
        "acls: [{principal: \u{201c}a\u{201d}, deny: read, topic: a}]",
        "acls: [{principal: a, allow: read, deny: write, topic: a}]",
        "acls: [{principal: a, allow: all, cluster: false}]",
        "quotas: [{user: a, producer_byte_rate: 1.000}]",
        "quotas:\n- {user: a, producer_byte_rate: 1}\n- {user: a, consumer_byte_rate: 1}",
        "schemas: {a: {versions: [{format: avro, schema: '{'}]}}",
        "topics: &a {a: *a}",
        "topics: {}\n\0\0\0\n...",
    ];
    expect![[r#"
        a.yaml:1: the file declares nothing: write `{}` if that is intended
        a.yaml:1: unknown key `topic`: did you mean `topics`?
        a.yaml:1: expected a mapping (`key: value`, or `{}`), found nothing or null
        a.yaml:3: duplicate key `a`: it is also on line 2
        a.yaml:3: topic a is already declared at a.yaml:1
        a.yaml:2: expected a mapping (`key: value`, or `{}`), found nothing or null
        a.yaml:3: unknown key `partitons`: did you mean `partitions`?
        a.yaml:1: invalid number `010`: expected an integer without separators or leading zeros
        a.yaml:1: -1 is not positive, or too large
        a.yaml:1: invalid topic name `a b`: use up to 249 ASCII letters, digits, `.`, `_` and `-`
        a.yaml:1: invalid number `1e3`: expected an integer without separators or leading zeros, optionally with a unit (ms, s, min, h, d)
        a.yaml:1: invalid number `6m`: expected an integer without separators or leading zeros, optionally with a unit (ms, s, min, h, d)
        a.yaml:1: expected a single value, found nothing or null
        a.yaml:1: invalid number `999999999999999d`: expected an integer without separators or leading zeros, optionally with a unit (ms, s, min, h, d)
        a.yaml:1: unknown setting `retention_ms`: did you mean `retention.ms`?
        a.yaml:1: Invalid value no for configuration preallocate: expected true or false
        a.yaml:1: unknown setting `retention.ms`: did you mean `log.retention.ms`?
        a.yaml:1: log.retention.hours cannot be a cluster default: set it in each broker's configuration
        a.yaml:1: ssl.key.password is a secret, which does not belong in a manifest: use `vltava config alter`
        a.yaml:1: vltava.decommissioned.brokers is the state of an operation: change it with `vltava config alter`
        a.yaml:1: a manifest holds no password, only a reference: write `{env: VARIABLE}` or `{file: PATH}`
        a.yaml:1: tags are not supported: quote a value that starts with `!`
        a.yaml:4: invalid YAML: while scanning an anchor or alias, did not find expected alphabetic or numeric character; quote a value that starts with `*`
        a.yaml:4: no topic can be named `a, b`: write a list as `[a, b]`, and a prefix as `a*`
        a.yaml:5: the value continues on the next line: fix the indentation, or quote it
        a.yaml:1: found U+201C, which YAML does not treat as a space or a quote
        a.yaml:1: expected exactly one of allow, deny
        a.yaml:1: expected `cluster: kafka-cluster`
        a.yaml:1: invalid number `1.000`: expected an integer without separators or leading zeros, optionally with a unit (KB, KiB, MB, MiB, GB, GiB, TB, TiB)
        a.yaml:3: quota user=a is already declared at a.yaml:2
        a.yaml:1: invalid schema: invalid JSON at line 1, column 2: expected a key in double quotes
        a.yaml:1: the alias refers to itself
        a.yaml:2: found a control character
    "#]].assert_eq(&texts.map(|text| parse(text).expect_err(text) + "\n").concat());
}

#[test]
fn nesting_and_aliases_are_bounded() {
    let levels = Vec::from_iter((0..40).map(|it| format!("x-{0}: &a{0} [*a{it}, *a{it}]\n", it + 1)));
    for text in [format!("x-0: &a0 a\n{}", levels.concat()), "- ".repeat(100_000)] {
        assert!(parse(&text).expect_err("it is too large").contains("nested too deeply, or too large"));
    }
}

#[test]
fn no_truncated_file_can_prune() {
    let text = "topics:\n  a: {}\n  # ...\n  b...: {}\n...";
    let options = Options { prune: vec![Selector::all(Section::Topics)], ..Options::default() };
    let can_prune = |text: &str| parse(text).is_ok_and(|it| options.check(&it).is_ok());
    assert_eq!((0..=text.len()).find(|end| can_prune(&text[..*end])), Some(text.len()));
    assert!(!can_prune("acls: []\n..."));
}

fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    items[usize::try_from(rng.below(items.len() as u64)).expect("it is an index")]
}

fn word(rng: &mut Rng) -> Text {
    let pieces = Vec::from_iter(
        "a|no|null|~|010|1e3|*|<<|:| |#|-|,|'|\"|\\|\n|\r|\t|\0|ž|🌊|\u{a0}|\u{85}|{|]|&|!|%|---".split('|'),
    );
    (0..=rng.below(4)).map(|_| pick(rng, &pieces)).collect::<String>().into()
}

#[test]
fn any_names_survive_rendering() {
    for seed in 0..500 {
        let (rng, mut manifest) = (&mut Rng::new(seed), Manifest::default());
        manifest.sections.extend([Section::Topics, Section::Users, Section::Acls, Section::Quotas, Section::Schemas]);
        let config =
            ["retention.ms", "retention.bytes"].map(|it| (it.into(), (rng.below(99) * 14_400_000).to_string().into()));
        let name = pick(rng, &["no", "010", "1e3", "-", "...", "null", ".inf"]);
        manifest.topics.insert(name.into(), Topic { config: config.into(), ..Topic::default() });
        let user = User {
            password: Secret::Variable(word(rng)),
            mechanisms: ["SCRAM-SHA-256".into()].into(),
            iterations: None,
        };
        manifest.users.insert(word(rng), user);
        manifest.acls.insert(Acl {
            resource: pick(rng, &[AclResource::Topic, AclResource::TransactionalId]),
            name: word(rng),
            pattern: pick(rng, AclPattern::EACH),
            principal: format!("User:{}", word(rng)).into(),
            host: word(rng),
            operation: pick(rng, AclOperation::EACH),
            permission: pick(rng, AclPermission::EACH),
        });
        let limits =
            [("request_percentage".into(), 0.5), ("producer_byte_rate".into(), pick(rng, &[7.0, 1e7, 9.3e18]))];
        manifest.quotas.insert([("user".into(), Some(word(rng))), ("client-id".into(), None)].into(), limits.into());
        let references = vec![Reference { name: word(rng).to_string(), subject: word(rng).to_string(), version: 1 }];
        let definition = Definition { format: Format::Json, text: format!("{}\n{}", word(rng), word(rng)), references };
        let versions = vec![SchemaVersion { definition, pinned: Some(Registration { id: 7, version: 2 }) }];
        manifest.schemas.insert(word(rng), Subject { versions, ..Subject::default() });
        let text = render(&manifest);
        assert_eq!(parse(&text), Ok(manifest), "seed {seed}:\n{text}");
    }
}
