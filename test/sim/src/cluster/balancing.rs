//! Healing and balancing run under all faults. Afterwards a lost broker must be replaced without an operator, the moves must
//! end, and a rolling restart must not cause any.

use super::{Cluster, RECOVERY_MS, STOP_MS, failover, node, session_ms};
use crate::mix::Part;
use crate::node::Crash;
use crate::scenario::Sim;
use types::Instant;

/// Part of the line that the controller logs for each move.
const MOVE_LOGGED: &str = "; reason: ";
/// Longer than a calm restart, and shorter than many faults.
const HEALING_DELAY_MS: u64 = 3_000;
/// Several times what the balancer waits after a move.
const QUIET_MS: u64 = 10_000;
/// The writes have ended, but the load that the brokers report is constant only once their averages have decayed.
const RATES_SETTLE_MS: u64 = 100_000;
const MOVES_END_MS: u64 = 90_000;

impl Cluster {
    pub(super) fn balancer_settings(&mut self) -> Vec<(String, String)> {
        if !self.has(Part::Balancing) {
            return Vec::new();
        }
        let settings = [
            ("vltava.balancing.mode", "on".to_owned()),
            ("vltava.balancing.interval.ms", "1000".to_owned()),
            ("vltava.balancing.tolerance.bytes", (1 + self.scenario.rng.below(20_000)).to_string()),
            ("vltava.balancing.bytes.per.second", (50_000 + self.scenario.rng.below(1_000_000)).to_string()),
            ("vltava.healing.delay.ms", HEALING_DELAY_MS.to_string()),
        ];
        settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    pub(super) fn check_balancer(&mut self, world: &mut Sim) {
        let pace = self.calm(world);
        world.count_logs_with(MOVE_LOGGED);
        self.lose_broker(world);
        world.run(world.now().at.plus_ms(RATES_SETTLE_MS));
        self.wait_until_quiet(world);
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
        world.run(world.now().at.plus_ms(QUIET_MS));
        assert_eq!(world.counted_logs(), moves, "a rolling restart caused moves");
        world.pace = pace;
    }

    /// Under load. It returns once all partitions are fully replicated without it.
    fn lose_broker(&mut self, world: &mut Sim) {
        let victim = usize::try_from(self.scenario.rng.below(self.count() as u64)).expect("few");
        self.probe(world, failover::PROBE, 400);
        self.crash_one(world, victim, Crash::Kill);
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
        self.boot_all(world);
        self.scenario.oracle.borrow_mut().views.clear();
        self.wait_until_healthy(world);
    }

    fn wait_until_quiet(&mut self, world: &mut Sim) {
        let until = world.now().at.plus_ms(MOVES_END_MS);
        loop {
            let before = world.counted_logs();
            world.run(world.now().at.plus_ms(QUIET_MS));
            if world.counted_logs() == before {
                return self.wait_until_healthy(world);
            }
            assert!(world.now().at < until, "replicas still move {MOVES_END_MS} ms after the last write");
        }
    }
}
