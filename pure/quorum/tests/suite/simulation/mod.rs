//! Seeded simulation of a quorum with power losses, replaced disks, voter changes and a network that drops, delays,
//! duplicates and partitions in one direction. `checker` verifies the outputs without knowledge of Raft.
//!
//! To run other seeds: `VLTAVA_QUORUM_SEEDS=from..to cargo test -p vltava-quorum simulation`.

mod chaos;
mod checker;
mod network;
mod node;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use world::World;

/// The number of seeds in a default test run.
const SEEDS: u64 = 60;

#[expect(clippy::disallowed_methods, reason = "which seeds run is for the one who runs the tests")]
fn seeds() -> std::ops::Range<u64> {
    let Ok(text) = std::env::var("VLTAVA_QUORUM_SEEDS") else { return 0..SEEDS };
    let (from, to) = text.split_once("..").expect("VLTAVA_QUORUM_SEEDS=from..to");
    from.parse().expect("a number")..to.parse().expect("a number")
}

#[test]
fn nothing_committed_is_lost() {
    run_seeds(World::new);
}

/// Faults also interrupt the founding, and all initial voters but one may lose their disks.
#[test]
fn nothing_committed_is_lost_without_formatting() {
    run_seeds(|seed| {
        let mut world = World::new(seed);
        world.setting.is_formatted = false;
        world
    });
}

#[test]
fn nothing_committed_is_lost_beside_kafka() {
    run_seeds(|seed| {
        let mut world = World::new(seed);
        world.kafka.nodes = (1..=2).take(1 + usize::from(seed % 2 == 1)).map(types::NodeId).collect();
        world.kafka.lack_pre_vote = seed % 4 > 1;
        world
    });
}

fn run_seeds(world: impl Fn(u64) -> World) {
    let mut failed = Vec::new();
    let mut totals = world::Totals::default();
    for seed in seeds() {
        match catch_unwind(AssertUnwindSafe(|| world(seed).run())) {
            Ok(run) => totals.add(&run),
            Err(_) => {
                eprintln!(
                    "VLTAVA_QUORUM_SEEDS={seed}..{} cargo test -p vltava-quorum --test suite simulation::",
                    seed + 1
                );
                failed.push(seed);
            }
        }
    }
    eprintln!("{totals:?}");
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

#[test]
fn a_seed_repeats() {
    let run = |seed| format!("{:?}", World::new(seed).run());
    assert_eq!(run(7), run(7));
}
