//! A cluster that grows, loses a node and balances itself, with no command but those that start the nodes.

use super::cluster::{Cluster, voter_command};
use super::manual::port;
use super::{Drill, Outcome, ensure};

pub const DRILLS: &[Drill] = &[Drill {
    name: "self-healing",
    covers: &[("healing.md", "See what moves"), ("healing.md", "Balancing")],
    is_quick: false,
    run: self_healing,
}];

/// The defaults, scaled down to a few megabytes and seconds. All nodes share one disk, which may be nearly full.
const SETTINGS: &str = "--set vltava.healing.delay.ms=10000 --set vltava.balancing.interval.ms=1000 \
    --set vltava.balancing.tolerance.bytes=200000 --set log.segment.delete.delay.ms=1000 \
    --set vltava.balancing.disk.percent.max=100";

fn self_healing(cluster: &mut Cluster) -> Outcome {
    (1..=3).for_each(|id| cluster.define(id, &format!("{} {SETTINGS}", voter_command(id))));
    cluster.start_all()?;
    cluster.populate()?;
    cluster.admin("vltava topic create seas --partitions 40 --replication-factor 3")?;
    cluster.admin("seq -f %01000g 40000 | vltava produce seas -X partitioner.class=RoundRobinPartitioner")?;
    cluster.step("vltava.balancing.mode=on")?;
    cluster.accept_changes(&["seas", "vltava.balancing.mode"])?;
    for id in [4, 5] {
        let place = format!("--data-dir data/{id} --node-id {id} --listen :{} --join localhost:9092", port(id));
        cluster.serve(id, &format!("vltava serve {place} {SETTINGS}"))?;
    }
    wait_even(cluster, 5)?;
    cluster.kill(3)?;
    cluster.nodes.remove(&3);
    cluster.wait_output(&cluster.documented("cluster plan")?, "broker 3 is down")?;
    cluster.progress()?;
    cluster.wait_voters(&[1, 2, 4])?;
    wait_even(cluster, 4)?;
    cluster.wait_output(&cluster.documented("cluster plan")?, "no moves")?;
    // Only to end its warning, and so that the final check's kill is not healed.
    cluster.admin("vltava broker decommission 3")?;
    cluster.admin("vltava config alter --broker default vltava.balancing.mode=off vltava.healing.mode=off")?;
    cluster.accept_changes(&["vltava.balancing.mode", "vltava.healing.mode"])
}

/// Waits until `count` brokers have all replicas, and are within 10 % of their mean size.
fn wait_even(cluster: &mut Cluster, count: u64) -> Outcome {
    cluster.wait("even brokers", |cluster| {
        let brokers: Vec<serde_json::Value> = serde_json::from_str(&cluster.admin("vltava broker list --json")?)?;
        let used = brokers.iter().filter(|broker| broker["replicas"] != 0);
        let sizes: Vec<u64> = used.map(|broker| broker["size_bytes"].as_u64().unwrap_or(0)).collect();
        let mean = sizes.iter().sum::<u64>() / count;
        ensure(sizes.iter().all(|size| size.abs_diff(mean) <= mean / 10), format!("the sizes are {sizes:?}"))
    })
}
