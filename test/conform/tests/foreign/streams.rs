//! Runs a Kafka Streams application with `group.protocol=streams` on three nodes.

use conform_suite::nodes::{Nodes, ctl};
use conform_suite::{case, foreign};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

/// Short timeouts, so that killed instances and their open transactions are noticed soon.
const SETTINGS: &[&str] = &[
    "group.streams.min.session.timeout.ms=5000",
    "group.streams.session.timeout.ms=5000",
    "group.streams.min.heartbeat.interval.ms=500",
    "group.streams.heartbeat.interval.ms=500",
    "group.streams.initial.rebalance.delay.ms=500",
    "group.streams.num.standby.replicas=1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
];

#[test]
#[ignore = "needs third-party clients"]
fn a_streams_group_counts_exactly_once_through_kills() {
    foreign::install().expect("the clients can be installed");
    let nodes = Nodes::start(SETTINGS).expect("the nodes start");
    let mut command = case::command("java/StreamsGroup.java");
    command.env("BOOTSTRAP", nodes.bootstrap()).current_dir(nodes.directory());
    let mut driver = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Java starts");
    let mut input = driver.stdin.take().expect("its input is piped");
    let mut restarts = 0;
    for line in BufReader::new(driver.stdout.take().expect("its output is piped")).lines().map_while(Result::ok) {
        println!("{line}");
        if let Some(id) = line.strip_prefix("restart ").and_then(|id| id.parse().ok()) {
            let restarted = ctl(nodes.directory(), "kill", id).and_then(|()| ctl(nodes.directory(), "start", id));
            // Anything but an empty line makes the driver fail.
            writeln!(input, "{}", restarted.err().unwrap_or_default()).expect("the driver is waiting");
            restarts += 1;
        }
    }
    let status = driver.wait().expect("the driver was started");
    assert!(status.success(), "{status}; the nodes' logs are in {}", nodes.directory().display());
    assert_eq!(restarts, 2);
}
