//! Validation of dynamic config changes, compared with Apache Kafka.

use crate::config::*;
use std::collections::BTreeSet;
use types::Text;

const KAFKA: &str = include_str!("../kafka_changes.txt");

/// Intentional differences: a prefix of the change, and the reason.
const OURS: &[(&str, &str)] = &[
    ("own cordoned.log.dirs=x", "the directories of these settings are not known here"),
    ("own config.providers=", "Kafka refuses it at the next start"),
    ("all config.providers=", "Kafka refuses it at the next start"),
];

/// Java-specific cases: Vltava does not load classes, rejects NaN, and has no thread pools to resize.
fn is_java_specific(name: &str, value: &str) -> bool {
    name.ends_with(".class") || name == "metric.reporters" || value == "NaN" || is_pool(name)
}

/// The cleaner's threads share a buffer, so their number is validated here too.
fn is_pool(name: &str) -> bool {
    kafka_reconfiguration::THREAD_POOLS.iter().any(|pool| pool.name == name) && name != "log.cleaner.threads"
}

fn refusal(kind: &str, name: &str, value: &str) -> Option<String> {
    let resource = match kind {
        "topic" => Resource::topic("t"),
        "group" => Resource::new(ResourceKind::Group, "g"),
        "own" => Resource::new(ResourceKind::Broker, "1"),
        _ => Resource::new(ResourceKind::Broker, ""),
    };
    let set = [(Text::from(name), Operation::Set(Text::from(value)))];
    alter(&Settings::default(), &resource, &Overrides::new(), &set).err().map(|refused| refused.message)
}

#[test]
fn changes_are_validated_as_in_kafka() {
    let (mut differ, mut used) = (Vec::new(), BTreeSet::new());
    for line in KAFKA.lines().filter(|line| line.starts_with(['+', '-'])) {
        let words: Vec<&str> = line.split('\t').collect();
        let [takes, kind, name, ..] = words[..] else { panic!("{line}") };
        for value in words[3..].iter().map(|value| if *value == "\"\"" { "" } else { value }) {
            let (ours, change) = (refusal(kind, name, value), format!("{kind} {name}={value}"));
            if ours.is_none() == (takes == "+") || is_java_specific(name, value) {
                continue;
            }
            match OURS.iter().find(|(prefix, _)| change.starts_with(prefix)) {
                Some((prefix, _)) => drop(used.insert(*prefix)),
                None => differ.push(format!("{change}: Kafka says {takes}, but {ours:?}")),
            }
        }
    }
    assert!(differ.is_empty(), "{}", differ.join("\n"));
    let stale: Vec<_> = OURS.iter().filter(|(prefix, _)| !used.contains(prefix)).collect();
    assert!(stale.is_empty(), "these are no differences any more: {stale:?}");
}
