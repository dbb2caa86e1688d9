//! A cluster that grows, loses a node, fills a disk and balances itself, with no command but those that start the nodes.

use super::cluster::{Deployment, voter_command};
use super::manual::port;
use super::{Drill, Outcome, ensure};

pub const DRILLS: &[Drill] = &[Drill {
    name: "self-healing",
    covers: &[("scaling.md", "See what moves"), ("scaling.md", "Balancing")],
    is_quick: true,
    run: self_healing,
}];

/// The defaults, scaled down to a few megabytes and seconds.
const SETTINGS: &str = "--set vltava.healing.delay.ms=10000 --set vltava.balancing.interval.ms=1000 \
    --set vltava.balancing.tolerance.bytes=200000 --set log.segment.delete.delay.ms=1000";
const DISK_MIB: u64 = 160;

fn self_healing(cluster: &mut Deployment) -> Outcome {
    let enter = mount_disks(cluster)?;
    (1..=3).for_each(|id| cluster.define(id, &format!("{enter} {} {SETTINGS}", voter_command(id))));
    cluster.start_all()?;
    cluster.populate()?;
    cluster.admin("vltava topic create seas --partitions 40 --replication-factor 3")?;
    cluster.admin("seq -f %01000g 40000 | vltava produce seas -X partitioner.class=RoundRobinPartitioner")?;
    cluster.step("vltava.balancing.mode=on")?;
    cluster.accept_changes(&["seas", "vltava.balancing.mode"])?;
    for id in [4, 5] {
        let place = format!("--data-dir data/{id} --node-id {id} --listen :{} --join localhost:9092", port(id));
        cluster.serve(id, &format!("{enter} vltava serve {place} {SETTINGS}"))?;
    }
    wait_even(cluster, &[1, 2, 3, 4, 5])?;

    cluster.kill(3)?;
    cluster.nodes.remove(&3);
    cluster.wait_output(&cluster.documented("cluster plan")?, "broker 3 is down")?;
    cluster.progress()?;
    cluster.wait_voters(&[1, 2, 4])?;
    wait_even(cluster, &[1, 2, 4, 5])?;

    // Another program takes the disk past its limit of 85 %, and later frees the space.
    let filler_mib = DISK_MIB * 90 / 100 - used_mib(cluster, &enter)?;
    cluster.run(&format!("{enter} dd if=/dev/zero of=data/5/filler bs=1M count={filler_mib}"))?;
    cluster.wait("the disk to shed replicas", |cluster| {
        let used = used_mib(cluster, &enter)?;
        ensure(used < DISK_MIB * 85 / 100, format!("{used} of {DISK_MIB} MiB are used"))
    })?;
    cluster.progress()?;
    wait_even(cluster, &[1, 2, 4])?;
    cluster.run(&format!("{enter} rm data/5/filler"))?;
    wait_even(cluster, &[1, 2, 4, 5])?;
    cluster.wait_output(&cluster.documented("cluster plan")?, "no moves")?;

    // Only to end its warning, and so that the final check's kill is not healed.
    cluster.admin("vltava broker decommission 3")?;
    cluster.admin("vltava config alter --broker default vltava.balancing.mode=off vltava.healing.mode=off")?;
    cluster.accept_changes(&["vltava.balancing.mode", "vltava.healing.mode"])
}

/// Gives each node a tmpfs. Returns the command that enters their mount namespace.
fn mount_disks(cluster: &mut Deployment) -> Outcome<String> {
    let mount = |id| format!("mkdir -p data/{id} && mount -t tmpfs -o size={DISK_MIB}m tmpfs data/{id} && ");
    let mounts: String = (1..=5).map(mount).collect();
    let holder = cluster
        .spawn(&format!("exec unshare --map-root-user --mount sh -c '{mounts}touch mounted && exec sleep 3600'"))?;
    let enter = format!("nsenter --target {} --user --mount --preserve-credentials --wd", holder.id());
    cluster.services.push(holder);
    cluster.wait_path("mounted")?;
    Ok(enter)
}

/// Of the disk of node 5.
fn used_mib(cluster: &Deployment, enter: &str) -> Outcome<u64> {
    Ok(cluster.run(&format!("{enter} df -BM --output=used data/5 | tr -dc 0-9"))?.trim().parse()?)
}

/// Waits until these brokers are within 10 % of their mean size, and no broker that is down has a replica.
fn wait_even(cluster: &mut Deployment, ids: &[u64]) -> Outcome {
    cluster.wait("even brokers", |cluster| {
        let brokers: Vec<serde_json::Value> = serde_json::from_str(&cluster.admin("vltava broker list --json")?)?;
        let is_running = |broker: &serde_json::Value| cluster.running().iter().any(|id| broker["broker"] == *id);
        ensure(brokers.iter().all(|it| is_running(it) || it["replicas"] == 0), "a lost broker has replicas")?;
        let size = |id: &u64| brokers.iter().find(|broker| broker["broker"] == *id)?["size_bytes"].as_u64();
        let sizes: Vec<u64> = ids.iter().map(|id| size(id).unwrap_or(0)).collect();
        let mean = sizes.iter().sum::<u64>() / ids.len() as u64;
        ensure(
            mean > 0 && sizes.iter().all(|size| size.abs_diff(mean) <= mean / 10),
            format!("the sizes are {sizes:?}"),
        )
    })
}
