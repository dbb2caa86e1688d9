//! A topic with a leader rack is led from there once any faults have ended, and from elsewhere while that rack is down.
//! No record is lost on the way.

use super::{Cluster, RECOVERY_MS, node};
use crate::node::Crash;
use crate::scenario::{Kind, Sim};
use types::NodeId;

#[test]
fn leaders_return_to_their_rack() {
    // `RACK_SEEDS=100 cargo test -p vltava-sim --lib racks` runs more.
    let seeds = std::env::var("RACK_SEEDS").map_or(2, |count| count.parse().expect("a number of seeds"));
    (0..seeds).for_each(run);
}

fn run(seed: u64) {
    println!("seed {seed}");
    let preferred = usize::try_from(seed % 3).expect("few");
    let mut cluster = super::upgrade::cluster(seed, Kind::Cluster);
    cluster.scenario.topics[0].configs.push(("vltava.leader.rack".to_owned(), rack(preferred)));
    let world =
        &mut cluster.world_with(false, &[("leader.imbalance.check.interval.seconds".to_owned(), "1".to_owned())]);
    (0..cluster.count()).for_each(|process| super::rolling::set(world, process, "broker.rack", rack(process)));
    cluster.boot_all(world);
    cluster.scenario.administrate(world);
    cluster.scenario.people(world);
    cluster.inspect(world);
    cluster.faults_for(world, 6_000, None);
    cluster.heal(world);
    cluster.calm(world);
    await_leaders(&cluster, world, |leader| leader == node(preferred));

    // A restart that the faults have scheduled would end the outage.
    world.run(world.now().at.plus_ms(4_000));
    world.crash(preferred, Crash::Kill);
    await_leaders(&cluster, world, |leader| leader != node(preferred));

    cluster.scenario.oracle.borrow_mut().views.clear();
    cluster.wait_until_healthy(world);
    await_leaders(&cluster, world, |leader| leader == node(preferred));
    cluster.prove(world);
    cluster.scenario.audit(world);
    cluster.wait_until_healthy(world);
    cluster.compare(world, &[]);
}

fn rack(process: usize) -> String {
    format!("rack-{process}")
}

#[track_caller]
fn await_leaders(cluster: &Cluster, world: &mut Sim, is_expected: impl Fn(NodeId) -> bool) {
    let deadline = world.now().at.plus_ms(RECOVERY_MS);
    loop {
        let mut leaders = cluster.scenario.oracle.borrow().led_by.clone();
        leaders.retain(|(topic, _), _| *topic == cluster.scenario.topics[0].name);
        if !leaders.is_empty() && leaders.values().all(|(_, leader)| is_expected(*leader)) {
            return;
        }
        assert!(world.now().at < deadline, "unexpected leaders after {RECOVERY_MS} ms: {leaders:?}");
        world.run(world.now().at.plus_ms(200));
    }
}
