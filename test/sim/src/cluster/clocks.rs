//! Large steps of the wall clocks.

use super::Cluster;
use crate::mix::Part;
use crate::node::Crash;
use crate::scenario::Sim;

/// Below `message.timestamp.after.max.ms`, so that brokers accept the clients' timestamps.
const STEP_MS: u64 = 1_800_000;
/// Beyond the default retention.
const WRONG_MS: i64 = 8 * 86_400_000;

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

    /// Any one node is days ahead or behind for a while. Nothing may expire by its clock or by the timestamps that it writes.
    pub(super) fn set_one_clock_wrong(&mut self, world: &mut Sim) {
        // Nothing contradicts a single node (F8).
        if !self.has(Part::ClockSteps) || self.count() < 2 {
            return;
        }
        let (count, pace) = (self.count(), self.calm(world));
        let victim = usize::try_from(self.scenario.rng.below(count as u64)).expect("few");
        let skew_ms = if self.scenario.rng.one_in(4) { -WRONG_MS } else { WRONG_MS };
        if skew_ms < 0 {
            // Only a majority can correct a clock that is behind (F8).
            (0..count).for_each(|process| world.set_wall_skew(process, 0));
            world.run(world.now().at.plus_ms(5_000));
        }
        world.trace.say(world.now().at, format_args!("the clock of process {victim} is {skew_ms} ms ahead"));
        world.set_wall_skew(victim, skew_ms);
        if self.scenario.rng.one_in(2) {
            // It starts with that clock, and then takes over from the others.
            (0..count).for_each(|next| self.restart_and_wait(world, (victim + next) % count));
        }
        world.run(world.now().at.plus_ms(3_000));
        world.set_wall_skew(victim, 0);
        world.pace = pace;
        self.restart_and_wait(world, (victim + 1) % count);
    }

    pub(super) fn restart_and_wait(&mut self, world: &mut Sim, process: usize) {
        self.crash_one(world, process, Crash::Kill);
        world.run(world.now().at.plus_ms(500));
        self.scenario.oracle.borrow_mut().views.clear();
        self.wait_until_healthy(world);
    }
}
