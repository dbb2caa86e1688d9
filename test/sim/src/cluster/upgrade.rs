//! Mixed releases: nodes are upgraded and rolled back under load and faults, while an operator keeps trying to finalize.
//!
//! An old node is this build with `vltava.version.max`. It would exit if the cluster left the previous format.

use super::rolling::{LATEST, PREVIOUS};
use super::{Cluster, Directories, Faults, Power};
use crate::actors::{Finalizer, NewTopic};
use crate::oracle::{Nature, Oracle, Promise};
use crate::scenario::{Kind, Scenario, Sim};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use types::{Rng, Text};

const NODES: usize = 3;

#[test]
fn mixed_versions_can_roll_back_until_finalized() {
    // `UPGRADE_SEEDS=1000 cargo test -p vltava-sim --lib mixed_versions` runs more.
    let seeds = std::env::var("UPGRADE_SEEDS").map_or(3, |count| count.parse().expect("a number of seeds"));
    (0..seeds).for_each(run);
}

fn run(seed: u64) {
    let kind = if seed.is_multiple_of(2) { Kind::Cluster } else { Kind::ZooKeeper };
    println!("seed {seed}: {kind:?}");
    let mut cluster = cluster(seed, kind);
    let world = &mut cluster.world_with(false, &[]);
    (0..NODES).for_each(|process| cluster.install(world, process, PREVIOUS));
    cluster.scenario.administrate(world);
    cluster.scenario.people(world);
    cluster.inspect(world);
    cluster.run_for(world, 5_000);

    // A complete roll does not finalize by itself: one node goes back, and stays old while the others change at random.
    (0..NODES).for_each(|process| cluster.install(world, process, LATEST));
    cluster.run_for(world, 3_000);
    cluster.install(world, 0, PREVIOUS);
    cluster.run_for(world, 12_000);
    let is_finalized = Rc::<Cell<bool>>::default();
    world.add_actor(Box::new(Finalizer::new(cluster.client_options(), LATEST, is_finalized.clone())));
    for process in [1, 2, 1] {
        let format = if cluster.scenario.rng.one_in(3) { PREVIOUS } else { LATEST };
        cluster.install(world, process, format);
        cluster.faults_for(world, 12_000, None);
    }
    assert!(!is_finalized.get(), "finalized while a node was old");

    (0..NODES).for_each(|process| cluster.install(world, process, LATEST));
    cluster.heal(world);
    cluster.prove(world);
    cluster.run_for(world, 10_000);
    assert!(is_finalized.get());
    cluster.scenario.audit(world);
    cluster.wait_until_healthy(world);
    cluster.compare(world, &[]);
}

pub(super) fn cluster(seed: u64, kind: Kind) -> Cluster {
    let mut oracle = Oracle::new(Promise {
        leader_acks_last: false,
        high_watermark_lasts: false,
        log_start_lasts: false,
        producers_last: false,
    });
    let topic = NewTopic { name: Text::from_static("t0"), partitions: 3, replicas: 3, configs: Vec::new() };
    oracle.natures.insert(topic.name.clone(), Nature::default());
    let scenario = Scenario {
        sets_flush_messages: false,
        kind,
        mix: kind.mix(&mut Rng::new(seed)),
        rng: Rng::new(seed),
        oracle: Rc::new(RefCell::new(oracle)),
        topics: vec![topic],
        fleeting: Vec::new(),
        hosts: (0..NODES).map(Sim::host).collect(),
    };
    let mut faults = Faults {
        kills: true,
        stops: true,
        power: Power::Stays,
        cuts: true,
        clocks: false,
        pauses: true,
        full: None,
        wipe: None,
    };
    let directories = Directories::draw(seed, NODES, &mut faults, true);
    Cluster::new(scenario, faults, directories)
}

impl Cluster {
    fn run_for(&self, world: &mut Sim, ms: u64) {
        self.boot_all(world);
        world.run(world.now().at.plus_ms(ms));
    }
}
