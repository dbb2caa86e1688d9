//! Three brokers in three racks: how many bytes cross racks, and clients that outlive the broker of their rack.
//!
//! Every client has the address 127.0.0.1, so `vltava.rack.networks` puts that into one rack after the other.

use super::Quorum;
use std::io::Write;
use std::process::Stdio;
use vltava_process::Process;

const RECORD_BYTES: usize = 1000;
const UNCOMPRESSED: &str = "-X compression.type=none";

#[test]
fn clients_stay_in_their_rack_and_survive_its_failure() {
    let mut cluster = Quorum::new();
    (1..=3).for_each(|node| start(&mut cluster, node));
    cluster.await_health();
    for topic in ["rivers", "lakes", "seas --config vltava.leader.rack=zone-3", "typo --config vltava.leader.rack=x"] {
        cluster.ok(1, &format!("topic create {topic} --partitions 3 --replication-factor 3"));
    }
    await_leader(&cluster, "seas", 3);
    stay_in_racks(&cluster);
    cross_racks(&cluster);
    lose_rack(&mut cluster);
}

fn stay_in_racks(cluster: &Quorum) {
    std::fs::write(cluster.root.join("input"), records(1000)).unwrap();
    for rack in 1..=3 {
        set_networks(cluster, &format!("127.0.0.1/32:zone-{rack},127.0.0.0/8:other"));
        cluster.ok(1, &format!("produce rivers --file input {}", rack_aware(rack)));
        let read = cluster.ok(1, &format!("consume rivers --from-beginning --exit-at-end -X client.rack=zone-{rack}"));
        assert_eq!(read.lines().count(), 1000 * rack);
    }
    for (flow, records) in [("produce", 3000), ("consume", 6000)] {
        let [same, cross, unknown] = bytes(cluster, flow);
        assert!(same > records * RECORD_BYTES && (cross + unknown) * 100 < same);
    }
    let [same, cross, unknown] = bytes(cluster, "replicate");
    assert!(cross > 2 * 3000 * RECORD_BYTES && same + unknown == 0);
    assert!(!doctor(cluster).contains("of their bytes"));
}

/// Clients without a rack, from a known address and then from an unknown one.
fn cross_racks(cluster: &Quorum) {
    std::fs::write(cluster.root.join("input"), records(9000)).unwrap();
    cluster.ok(1, &format!("produce lakes --file input {UNCOMPRESSED} -X partitioner.class=RoundRobinPartitioner"));
    assert!(bytes(cluster, "produce")[1] > 6000 * RECORD_BYTES);
    set_networks(cluster, "10.0.0.0/8:zone-1");
    cluster.ok(1, "consume lakes --from-beginning --exit-at-end");
    cluster.ok(1, "consume rivers --from-beginning --exit-at-end -X client.rack=elsewhere");
    let [_, cross, unknown] = bytes(cluster, "consume");
    assert!(cross > 3000 * RECORD_BYTES && unknown > 9000 * RECORD_BYTES);
    let report = doctor(cluster);
    assert!(
        ["partitioner.rack.aware", "vltava.rack.networks", "typo (x)"].iter().all(|it| report.contains(it)),
        "{report}"
    );
    let console = cluster.get(1, "/api/v1/usage?long=true");
    assert_eq!(console.matches("cross_rack_bytes_per_second").count(), 3, "{console}");
}

fn lose_rack(cluster: &mut Quorum) {
    let client = |line: &str| cluster.command(&format!("{line} --bootstrap {}", cluster.address(1)));
    let consume = "consume rivers --from-beginning -X client.rack=zone-3";
    let consumer = Process::spawn(&mut client(consume), cluster.root.join("consumed")).unwrap();
    let mut child = client(&format!("produce rivers {}", rack_aware(3))).stdin(Stdio::piped()).spawn().unwrap();
    let (mut input, mut producer) = (child.stdin.take().unwrap(), Process::adopt(child));
    let mut written = 3000;
    let mut pass_records = |cluster: &Quorum| {
        input.write_all(records(200).as_bytes()).unwrap();
        written += 200;
        cluster.until(|| consumer.output().lines().filter(|line| line.len() == RECORD_BYTES).count() == written);
    };
    pass_records(cluster);
    cluster.kill(3);
    // The second round has the new leaders from its start.
    (0..2).for_each(|_| pass_records(cluster));
    std::fs::write(cluster.root.join("input"), records(200)).unwrap();
    cluster.ok(1, "produce seas --file input");

    start(cluster, 3);
    await_leader(cluster, "seas", 3);
    set_networks(cluster, "127.0.0.1/32:zone-3");
    cluster.until(|| leaders(cluster, "rivers").contains(&3));
    let has_returned = (0..100).any(|_| {
        pass_records(cluster);
        broker_bytes(cluster, 3, "produce", "same_rack") > 0
    });
    assert!(has_returned, "the producer does not return to its rack");
    drop(input);
    assert!(producer.wait().unwrap().success());
}

fn start(cluster: &mut Quorum, node: usize) {
    let settings = format!("--set broker.rack=zone-{node} --set leader.imbalance.check.interval.seconds=1");
    cluster.start(node, &format!("{} {settings}", cluster.voters()));
}

fn rack_aware(rack: usize) -> String {
    format!("{UNCOMPRESSED} -X batch.size=16384 -X client.rack=zone-{rack} -X partitioner.rack.aware=true")
}

fn records(count: usize) -> String {
    format!("{}\n", "x".repeat(RECORD_BYTES)).repeat(count)
}

fn set_networks(cluster: &Quorum, networks: &str) {
    cluster.ok(1, &format!("config alter --broker default vltava.rack.networks={networks}"));
    let described = |node| cluster.ok(node, &format!("config describe --broker {node} vltava.rack.networks"));
    cluster.until(|| (1..=3).all(|node| described(node).contains(networks)));
}

fn leaders(cluster: &Quorum, topic: &str) -> Vec<i64> {
    let output = cluster.run(1, &format!("topic describe {topic} --json")).unwrap_or_default();
    let described: serde_json::Value = serde_json::from_str(&output).unwrap_or_default();
    described["partitions"].as_array().into_iter().flatten().filter_map(|it| it["leader"].as_i64()).collect()
}

#[track_caller]
fn await_leader(cluster: &Quorum, topic: &str, node: i64) {
    cluster.until(|| leaders(cluster, topic) == [node; 3]);
}

/// Its output, also if it finds a problem with this machine.
fn doctor(cluster: &Quorum) -> String {
    let output = cluster.command(&format!("doctor --bootstrap {}", cluster.address(1))).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// The cluster's bytes within a rack, across racks and of unknown peers.
fn bytes(cluster: &Quorum, flow: &str) -> [usize; 3] {
    let sum = |locality| (1..=3).map(|node| broker_bytes(cluster, node, flow, locality)).sum();
    let bytes = ["same_rack", "cross_rack", "unknown"].map(sum);
    println!("{flow}: {bytes:?}");
    bytes
}

fn broker_bytes(cluster: &Quorum, node: usize, flow: &str, locality: &str) -> usize {
    let series = format!("vltava_rack_bytes_total{{flow=\"{flow}\",locality=\"{locality}\"}} ");
    cluster.get(node, "/metrics").lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse().unwrap()
}
