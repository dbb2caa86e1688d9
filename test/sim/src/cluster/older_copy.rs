//! A voter returns to a snapshot, and meets one that is behind while the only intact voter is down. They must not elect a controller.
//! No ordinary fault makes a node pass for an older copy.

use crate::node::Crash;
use crate::scenario::{Kind, Sim};
use log::MemoryDisk;

const DETECTED: &str = "this node runs on an older copy";
const ELECTED: &str = "this node is the active controller";

#[test]
fn a_voter_from_a_snapshot_does_not_outvote_the_only_intact_one() {
    // `OLDER_COPY_SEEDS=100 cargo test -p vltava-sim --lib older_copy` runs more.
    let seeds = std::env::var("OLDER_COPY_SEEDS").map_or(2, |count| count.parse().expect("a number of seeds"));
    (0..seeds).for_each(run);
}

fn run(seed: u64) {
    println!("seed {seed}");
    let [restored, behind, intact] = [0, 1, 2].map(|role| usize::try_from((seed + role) % 3).expect("few"));
    let run_for = |world: &mut Sim, ms| world.run(world.now().at.plus_ms(ms));
    let mut cluster = super::upgrade::cluster(seed, Kind::Cluster);
    let world = &mut cluster.world_with(false, &[]);
    world.count_logs_with(DETECTED);
    cluster.boot_all(world);
    cluster.scenario.administrate(world);
    cluster.scenario.people(world);
    cluster.inspect(world);
    cluster.faults_for(world, 3_000, None);
    cluster.heal(world);
    cluster.calm(world);
    let disks: Vec<MemoryDisk> = world.processes[restored].program.disks.iter().map(|disk| disk.deep_copy(1)).collect();
    disks.iter().for_each(MemoryDisk::lose_power);
    cluster.restart_and_wait(world, restored);
    cluster.prove(world);
    run_for(world, 2_000);
    world.crash(behind, Crash::Kill);
    run_for(world, 10_000);
    [intact, restored].into_iter().for_each(|process| world.crash(process, Crash::Kill));
    assert_eq!(world.counted_logs(), 0);

    world.count_logs_with(ELECTED);
    world.processes[restored].program.disks = disks;
    [restored, behind].into_iter().for_each(|process| world.boot_later(process, 0));
    run_for(world, 10_000);
    assert_eq!(world.counted_logs(), 0);
    cluster.scenario.oracle.borrow_mut().views.clear();
    cluster.wait_until_healthy(world);
    cluster.prove(world);
    cluster.scenario.audit(world);
    cluster.wait_until_healthy(world);
    cluster.compare(world, &[]);
}
