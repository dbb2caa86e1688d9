//! A short in-place migration from Kafka, with a rollback. `cargo xtask takeover` runs the long version.

use conform_suite::foreign;
use conform_suite::takeover::{Options, migrate_and_roll_back, migrate_live_groups};

fn check(nodes: usize) {
    migrate_and_roll_back(&Options { nodes, records: 20_000, seconds: 5, kafka: None });
}

#[test]
#[ignore = "needs Apache Kafka"]
fn one_node_migrates_and_rolls_back() {
    check(1);
}

#[test]
#[ignore = "needs Apache Kafka"]
fn three_nodes_migrate_and_roll_back() {
    check(3);
}

#[test]
#[ignore = "needs Apache Kafka"]
fn live_groups_of_kafka_4_3_survive() {
    migrate_live_groups("4.3", None);
}

#[test]
#[ignore = "needs Apache Kafka"]
fn live_groups_of_kafka_4_4_survive() {
    migrate_live_groups("4.4", Some(&foreign::install_kafka44().expect("Kafka 4.4 can be installed")));
}
