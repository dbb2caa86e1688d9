//! Large steps of the wall clocks.

use super::{Cluster, node};
use crate::mix::Part;
use crate::node::Crash;
use crate::scenario::Sim;

/// Below `message.timestamp.after.max.ms`, so that brokers accept the clients' timestamps.
const STEP_MS: u64 = 1_800_000;
/// Beyond the default retention.
const AHEAD_MS: i64 = 8 * 86_400_000;

impl Cluster {
    pub(super) fn step_clock(&mut self, world: &mut Sim) {
        if self.has(Part::ClockSteps) && self.scenario.rng.one_in(10) {
            let rng = &mut self.scenario.rng;
            let victim = usize::try_from(rng.below(world.processes.len() as u64)).expect("few");
            let skew_ms = rng.below(2 * STEP_MS).cast_signed() - STEP_MS.cast_signed();
            world.trace.say(world.now().at, format_args!("the clock of process {victim} is {skew_ms} ms ahead"));
            world.set_wall_skew(victim, skew_ms);
        }
    }

    /// A broker that leads nothing is days ahead for a while, and then leads. A leader would expire the records (F8).
    pub(super) fn set_follower_ahead(&mut self, world: &mut Sim) {
        if !self.has(Part::ClockSteps) || self.count() < 3 {
            return;
        }
        let victim = usize::try_from(self.scenario.rng.below(self.count() as u64)).expect("few");
        self.restart_and_wait(world, victim);
        if self.scenario.oracle.borrow().led_by.values().any(|(_, leader)| *leader == node(victim)) {
            return;
        }
        world.trace.say(world.now().at, format_args!("the clock of process {victim} is days ahead"));
        let pace = self.calm(world);
        world.set_wall_skew(victim, AHEAD_MS);
        world.run(world.now().at.plus_ms(3_000));
        world.set_wall_skew(victim, 0);
        world.pace = pace;
        self.restart_and_wait(world, (victim + 1) % self.count());
    }

    pub(super) fn restart_and_wait(&mut self, world: &mut Sim, process: usize) {
        self.crash_one(world, process, Crash::Kill);
        world.run(world.now().at.plus_ms(500));
        self.scenario.oracle.borrow_mut().views.clear();
        self.wait_until_healthy(world);
    }
}
