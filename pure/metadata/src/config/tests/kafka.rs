//! Validation of dynamic config changes, compared with Apache Kafka.

use crate::config::*;
use std::collections::BTreeSet;
use types::Text;

const KAFKA: &str = include_str!("../kafka_changes.txt");

/// Where we differ on purpose: how the change begins that it is about, and why.
const OURS: &[(&str, &str)] = &[
    ("own cordoned.log.dirs=x", "the directories of these settings are not known here"),
    ("own config.providers=", "Kafka refuses it at the next start"),
    ("all config.providers=", "Kafka refuses it at the next start"),
];

/// Kafka resizes its pools of threads by a factor of two at the most; there are none here.
const POOLS: &[&str] = &[
    "background.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

/// Classes of Java are not looked for, and what is no number is no setting.
fn is_of_java(name: &str, value: &str) -> bool {
    name.ends_with(".class") || name == "metric.reporters" || value == "NaN" || POOLS.contains(&name)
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
fn a_change_that_kafka_refuses_is_refused() {
    let (mut differ, mut used) = (Vec::new(), BTreeSet::new());
    for line in KAFKA.lines().filter(|line| line.starts_with(['+', '-'])) {
        let words: Vec<&str> = line.split('\t').collect();
        let [takes, kind, name, ..] = words[..] else { panic!("{line}") };
        for value in words[3..].iter().map(|value| if *value == "\"\"" { "" } else { value }) {
            let (ours, change) = (refusal(kind, name, value), format!("{kind} {name}={value}"));
            if ours.is_none() == (takes == "+") || is_of_java(name, value) {
                continue;
            }
            match OURS.iter().find(|(begin, _)| change.starts_with(begin)) {
                Some((begin, _)) => drop(used.insert(*begin)),
                None => differ.push(format!("{change}: Kafka says {takes}, but {ours:?}")),
            }
        }
    }
    assert!(differ.is_empty(), "{}", differ.join("\n"));
    let stale: Vec<_> = OURS.iter().filter(|(begin, _)| !used.contains(begin)).collect();
    assert!(stale.is_empty(), "these are no differences any more: {stale:?}");
}
