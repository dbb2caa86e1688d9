//! Compares configuration validation at startup with results recorded from Apache Kafka.

use server::config::{Config, Options};
use std::collections::BTreeSet;
use std::path::PathBuf;

const KAFKA: &str = include_str!("kafka_starts.txt");
const BASE: &[&str] = &[
    "process.roles=broker,controller",
    "node.id=1",
    "controller.listener.names=CONTROLLER",
    "listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
    "controller.quorum.voters=1@localhost:9093",
];

/// Intentional differences from Kafka's startup validation: the prefix of the settings, and the reason.
const INTENDED_DIFFERENCES: &[(&str, &str)] = &[
    ("alter.log.dirs.replication.quota.window.num=2147483647", "samples have a bound"),
    ("replication.quota.window.num=2147483647", "samples have a bound"),
    ("broker.id=-", "that is the value of one that is not set"),
    ("controller.listener.names=CONTROLLER,OTHER", "a node needs no listener of its own for other nodes"),
    ("listeners=PLAINTEXT://:9092", "a node needs no listener of its own for other nodes"),
    ("controller.quorum.voters=1@localhost:9093,1@localhost:9094", "a node has one address"),
    ("controller.quorum.voters=", "a node begins a cluster alone"),
    ("process.roles=", "a node is a broker and a controller where nothing else is said"),
    ("group.max.session.timeout.ms=", "no member could join"),
    ("group.min.session.timeout.ms=", "no member could join"),
    ("log.cleaner.min.compaction.lag.ms=2", "Kafka refuses it as soon as somebody creates a topic"),
    ("max.connections.per.ip.overrides=x:-1", "a count is not negative"),
    ("advertised.listeners=PLAINTEXT://h:-1", "nobody can connect to it"),
    ("advertised.listeners=EXTRA://h:9094", "brokers tell each other where they are by themselves"),
    ("listeners=PLAINTEXT://127.0.0.1:9092,EXTRA://127.0.0.2:9092", "two addresses are two places"),
    ("listeners=PLAINTEXT://0.0.0.0:9092", "clients come back to where they came"),
    ("listener.security.protocol.map=", "where it leaves one out, that is PLAINTEXT, as all are"),
    ("security.inter.broker.protocol=S", "it is said that every listener is PLAINTEXT"),
    ("cordoned.log.dirs=/tmp/kafka-logs", "data is never kept under /tmp by itself"),
    ("unknown.setting=", "most likely it is misspelt"),
];

/// Intentional differences for whole kinds of values: Java classes are not looked up, and NaN is rejected.
fn is_java_specific(given: &str) -> bool {
    let (name, value) = given.split_once('=').unwrap_or_default();
    name.ends_with(".class") || name.ends_with(".class.name") || name.ends_with(".assignors") || value == "NaN"
}

fn refusal(given: &str) -> Option<String> {
    let mut set: Vec<String> = BASE.iter().map(|&line| line.to_owned()).collect();
    for setting in given.split(';') {
        match setting.strip_prefix('-') {
            Some(left_out) => set.retain(|known| known.split('=').next() != Some(left_out)),
            None => set.push(setting.to_owned()),
        }
    }
    let options = Options { data_dir: Some(PathBuf::from("data")), set, ..Options::default() };
    Config::read(&options, &[]).err().map(|problems| problems.join("; "))
}

#[test]
fn what_kafka_refuses_is_refused() {
    let (mut differ, mut used) = (Vec::new(), BTreeSet::new());
    for line in KAFKA.lines().filter(|line| line.starts_with(['+', '-'])) {
        let mut words = line.split('\t');
        let takes = words.next() == Some("+");
        let first = words.next().expect("a setting");
        let cases: Vec<String> = if first.contains('=') {
            vec![first.to_owned()]
        } else {
            words.map(|value| format!("{first}={}", if value == "\"\"" { "" } else { value })).collect()
        };
        for given in cases {
            let ours = refusal(&given);
            if ours.is_none() == takes || is_java_specific(&given) {
                continue;
            }
            match INTENDED_DIFFERENCES.iter().find(|(begin, _)| given.starts_with(begin)) {
                Some((begin, _)) => drop(used.insert(*begin)),
                None => {
                    differ.push(format!("{given}: Kafka {}, but {ours:?}", if takes { "takes it" } else { "refuses" }))
                }
            }
        }
    }
    assert!(differ.is_empty(), "{}", differ.join("\n"));
    let stale: Vec<_> = INTENDED_DIFFERENCES.iter().filter(|(begin, _)| !used.contains(begin)).collect();
    assert!(stale.is_empty(), "these are no differences any more: {stale:?}");
}

#[test]
fn an_error_names_the_setting_its_value_and_the_fix() {
    for (given, problem) in [
        (
            "log.retention.hours=0",
            "log.retention.hours=0 would delete all records; set a positive retention time, or -1",
        ),
        ("log.retention.ms=0", "Invalid value 0 for configuration log.retention.ms: Value must be at least 1, or -1"),
        ("max.connections.per.ip=0", "raise it, or list the allowed addresses in max.connections.per.ip.overrides"),
        (
            "replica.lag.time.max.ms=5",
            "replica.fetch.wait.max.ms (500) must not be greater than replica.lag.time.max.ms (5)",
        ),
        ("advertised.listeners=PLAINTEXT://0.0.0.0:9", "PLAINTEXT://0.0.0.0:9 is not routable; use a host name"),
        (
            "advertised.listeners=SSL://h:9",
            "advertised.listeners contains SSL, but listeners defines only PLAINTEXT, CONTROLLER",
        ),
        ("log.cleaner.threads=0", "Invalid value 0 for configuration log.cleaner.threads: Value must be at least 1"),
    ] {
        let refused = refusal(given).expect("Kafka refuses it");
        assert!(refused.contains(problem), "{problem}\nis missing in\n{refused}");
    }
}
