//! Healing and balancing run under all faults. Afterwards a lost broker must be replaced without an operator. Under
//! constant load the moves must end with even brokers, and a rolling restart must not cause any.

use super::disks::VOTE_RESTORED_MS;
use super::{Cluster, RECOVERY_MS, STOP_MS, failover, node, session_ms};
use crate::actors::decommissioner::{self, Decommissioner};
use crate::actors::{Phase, SteadyLoad, SteadyWriter};
use crate::mix::Part;
use crate::node::Crash;
use crate::scenario::{Kind, Scenario, Sim};
use broker::setting;
use std::cell::RefCell;
use std::rc::Rc;
use types::{Instant, NodeId, Rng};

/// Part of the line that the controller logs for each move.
const MOVE_LOGGED: &str = "; reason: ";
/// Longer than a calm restart, and shorter than many faults.
const HEALING_DELAY_MS: u64 = 3_000;
/// Several plans.
const QUIET_MS: u64 = 5_000;
/// Once writes have ended, the reported load is constant only when the averages have decayed.
const RATES_DECAY_MS: u64 = 100_000;
/// The same for offset commits. It takes up to 70 reports, and a broker may report only at every other tick.
const COMMITS_DECAY_MS: u64 = 140_000;
const MOVES_END_MS: u64 = 90_000;
/// A record of the constant load, on its three replicas.
const STEADY_BYTES_PER_RECORD: u64 = 3 * 16_000;
const SALT: u64 = 0x6261_6c14;

/// It has its own random stream, so that the other seeds do not change. The monitor of the groups needs three brokers.
pub(super) fn is_drawn(scenario: &Scenario, seed: u64) -> bool {
    scenario.kind == Kind::Combined && !scenario.mix.has(Part::Groups) && Rng::new(seed ^ SALT).one_in(8)
}

/// The last broker does not vote, so that the other faults can count on the voters.
pub(super) fn decommissions(scenario: &Scenario, seed: u64, voters: usize) -> bool {
    scenario.kind.is_combined()
        && scenario.hosts.len() > voters
        && ![Part::Balancing, Part::Upgrade].into_iter().any(|part| scenario.mix.has(part))
        && Rng::new(!seed ^ SALT).one_in(2)
}

impl Cluster {
    pub(super) fn decommission_broker(&mut self, world: &mut Sim) {
        if self.has(Part::Decommission) {
            let actor = Decommissioner::new(self.client_options(), self.scenario.oracle.clone(), self.nodes());
            world.add_actor(Box::new(actor));
            self.scenario.oracle.borrow_mut().subjects.push(decommissioner::SUBJECT);
        }
    }

    pub(super) fn balancer_settings(&mut self) -> Vec<(String, String)> {
        if !self.has(Part::Balancing) {
            let interval = ("vltava.balancing.interval.ms".to_owned(), "1000".to_owned());
            return Vec::from_iter(self.has(Part::Decommission).then_some(interval));
        }
        let settings = [
            ("vltava.healing.mode", "on".to_owned()),
            ("vltava.balancing.mode", "on".to_owned()),
            ("vltava.balancing.interval.ms", "1000".to_owned()),
            ("vltava.balancing.tolerance.bytes", (1 + self.scenario.rng.below(20_000)).to_string()),
            ("vltava.balancing.bytes.per.second", (50_000 + self.scenario.rng.below(1_000_000)).to_string()),
            ("vltava.healing.delay.ms", HEALING_DELAY_MS.to_string()),
        ];
        settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    pub(super) fn check_balancer(&mut self, world: &mut Sim) {
        if !self.has(Part::Balancing) {
            return;
        }
        let (pace, load) = (self.calm(world), Rc::<RefCell<SteadyLoad>>::default());
        world.count_logs_with(MOVE_LOGGED);
        world.add_actor(Box::new(SteadyWriter::new(self.client_options(), load.clone())));
        await_phase(world, &load, Phase::Writing);
        // A quorum that is still adding a voter tolerates no failure.
        world.run(world.now().at.plus_ms(VOTE_RESTORED_MS));
        self.lose_broker(world);
        let decayed_at = world.now().at.plus_ms(RATES_DECAY_MS);
        self.wait_until_even(world, &load);
        self.wait_until_quiet(world, &load);
        let acknowledged = load.borrow().acknowledged;
        self.check_rolling_restart(world, &load);
        assert!(load.borrow().acknowledged > acknowledged + 100, "the load has stopped");
        // Without the constant load to outweigh them, offset commits alone would justify moves.
        self.scenario.oracle.borrow_mut().pauses_commits = true;
        load.borrow_mut().phase = Phase::Deleting;
        await_phase(world, &load, Phase::Deleted);
        // Again with the irregular sizes of the other topics.
        world.run(decayed_at.max(world.now().at.plus_ms(COMMITS_DECAY_MS)));
        self.wait_until_quiet(world, &load);
        self.check_rolling_restart(world, &load);
        self.scenario.oracle.borrow_mut().pauses_commits = false;
        world.run(world.now().at.plus_ms(QUIET_MS));
        self.wait_until_healthy(world);
        world.pace = pace;
    }

    /// At first the other topics' bytes can outweigh the constant load, until its partitions have grown.
    fn wait_until_even(&self, world: &mut Sim, load: &RefCell<SteadyLoad>) {
        // The broker that has returned must copy its share, and gains on the writes at least at the configured rate.
        let share = load.borrow().acknowledged * STEADY_BYTES_PER_RECORD / self.count() as u64;
        let rate =
            world.processes[0].program.settings.get(setting!("vltava.balancing.bytes.per.second")).unsigned_abs();
        let limit_ms = MOVES_END_MS + share * 1000 / rate;
        let until = world.now().at.plus_ms(limit_ms);
        loop {
            let replicas = load.borrow().replicas.clone();
            let count = |broker: &NodeId| replicas.iter().filter(|id| **id == broker.0).count();
            if self.nodes().iter().all(|broker| count(broker) > 0 && count(broker) * self.count() == replicas.len()) {
                return;
            }
            assert!(world.now().at < until, "the load is uneven after {limit_ms} ms: {replicas:?}");
            world.run(world.now().at.plus_ms(1000));
        }
    }

    fn check_rolling_restart(&mut self, world: &mut Sim, load: &RefCell<SteadyLoad>) {
        let moves = world.counted_logs();
        for process in 0..self.count() {
            world.stop(process);
            let until = world.now().at.plus_ms(STOP_MS);
            while world.processes[process].is_up() && world.now().at < until {
                world.run(world.now().at.plus_ms(100));
            }
            self.scenario.oracle.borrow_mut().views.clear();
            self.wait_until_healthy(world);
        }
        await_plans(world, load);
        assert_eq!(world.counted_logs(), moves, "a rolling restart caused moves");
    }

    /// Under load. It returns once all partitions are fully replicated without it.
    fn lose_broker(&mut self, world: &mut Sim) {
        let victim = usize::try_from(self.scenario.rng.below(self.count() as u64)).expect("few");
        self.probe(world, failover::PROBE, 400);
        self.crash_one(world, victim, Crash::Kill);
        self.scenario.oracle.borrow_mut().lost_broker = Some(node(victim));
        self.scenario.oracle.borrow_mut().views.clear();
        let others: Vec<_> = self.nodes().into_iter().filter(|it| *it != node(victim)).collect();
        let until = world.now().at.plus_ms(session_ms(world) + HEALING_DELAY_MS + RECOVERY_MS);
        world.run(world.now().at.plus_ms(HEALING_DELAY_MS));
        loop {
            world.run(world.now().at.plus_ms(200));
            let recently = Instant(world.now().at.0.saturating_sub(1_500_000));
            let mut problems = self.scenario.oracle.borrow().problems(&others, recently);
            problems.retain(|problem| !problem.ends_with(&format!("broker {} is missing", node(victim))));
            if problems.is_empty() {
                break;
            }
            assert!(world.now().at < until, "broker {} was not replaced: {problems:?}", node(victim));
        }
        self.scenario.oracle.borrow_mut().is_probing = false;
        self.scenario.oracle.borrow_mut().lost_broker = None;
        self.boot_all(world);
        self.scenario.oracle.borrow_mut().views.clear();
        self.wait_until_healthy(world);
    }

    fn wait_until_quiet(&mut self, world: &mut Sim, load: &RefCell<SteadyLoad>) {
        let until = world.now().at.plus_ms(MOVES_END_MS);
        loop {
            let before = world.counted_logs();
            await_plans(world, load);
            if world.counted_logs() == before {
                return self.wait_until_healthy(world);
            }
            assert!(world.now().at < until, "replicas still move {MOVES_END_MS} ms after the last fault");
        }
    }
}

/// Returns once the balancer has been free to move replicas for `QUIET_MS`, or has moved one.
fn await_plans(world: &mut Sim, load: &RefCell<SteadyLoad>) {
    let (moves, until, mut free_since) = (world.counted_logs(), world.now().at.plus_ms(MOVES_END_MS), world.now().at);
    while world.counted_logs() == moves && world.now().at < free_since.plus_ms(QUIET_MS) {
        assert!(world.now().at < until, "the balancer still waits after {MOVES_END_MS} ms: {:?}", load.borrow().waits);
        load.borrow_mut().waits = None;
        world.run(world.now().at.plus_ms(1000));
        if load.borrow().waits.as_ref().is_none_or(|notes| !notes.is_empty()) {
            free_since = world.now().at;
        }
    }
}

fn await_phase(world: &mut Sim, load: &RefCell<SteadyLoad>, phase: Phase) {
    let until = world.now().at.plus_ms(RECOVERY_MS);
    while load.borrow().phase != phase {
        assert!(world.now().at < until, "the constant load is not in the phase {phase:?}");
        world.run(world.now().at.plus_ms(200));
    }
}
