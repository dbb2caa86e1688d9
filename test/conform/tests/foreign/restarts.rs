//! Checks that data survives clean and unclean broker restarts.

use conform_suite::broker::Broker;
use conform_suite::case::check_on;
use conform_suite::chaos::power_cuts::{self, FileSystem};
use conform_suite::{crash, roundtrip};
use std::process::Command;

#[test]
#[ignore = "needs third-party clients"]
fn data_survives_a_clean_stop() {
    let mut broker = Broker::start(&[]);
    check_on(&broker, "librdkafka/restart.py", &["before"]);
    broker.stop();
    broker.again();
    check_on(&broker, "librdkafka/restart.py", &["after"]);
}

#[test]
#[ignore = "needs third-party clients"]
fn data_survives_a_kill() {
    let mut broker = Broker::start(&[]);
    check_on(&broker, "librdkafka/restart.py", &["before"]);
    broker.kill();
    broker.again();
    check_on(&broker, "librdkafka/restart.py", &["after"]);
}

#[test]
#[ignore = "needs third-party clients"]
fn data_survives_a_kill_under_group_commit() {
    let mut broker = Broker::start(&["log.flush.interval.messages=1"]);
    check_on(&broker, "librdkafka/restart.py", &["before"]);
    broker.kill();
    broker.again();
    check_on(&broker, "librdkafka/restart.py", &["after"]);
}

/// A short crash loop; `cargo xtask crash` runs the long one.
#[test]
#[ignore = "needs third-party clients"]
fn a_few_crashes_lose_nothing() {
    conform_suite::foreign::install().expect("the clients can be installed");
    crash::run(5, 1).expect("nothing is lost");
}

/// A few power cuts of one node; `cargo xtask power-cuts` runs the long suite.
#[test]
#[ignore = "needs root, loop devices and xfsprogs"]
fn a_few_power_cuts_lose_nothing() {
    if let Err(reason) = power_cuts::check_machine(FileSystem::Ext4) {
        return vltava_process::skip(&reason);
    }
    let mut suite = Command::new(env!("CARGO_BIN_EXE_vltava-conform"));
    suite.args(["power-cuts", "--modes", "single", "--rounds", "5", "--seed", "1", "--bin"]);
    let output = suite.arg(vltava_process::binary()).output().expect("the suite starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

/// A short round trip; `cargo xtask roundtrip` runs the long one.
#[test]
#[ignore = "needs third-party clients"]
fn generated_lines_round_trip() {
    conform_suite::foreign::install().expect("the clients can be installed");
    roundtrip::run(50_000, 1).expect("the lines come back");
}

/// Kafka's own tool reads our segments, indexes and group offsets.
#[test]
#[ignore = "needs third-party clients"]
fn kafka_reads_the_files() {
    let mut broker = Broker::start(&[]);
    check_on(&broker, "librdkafka/restart.py", &["before"]);
    broker.stop();
    check_on(&broker, "java/files.sh", &[&broker.data().display().to_string()]);
}
