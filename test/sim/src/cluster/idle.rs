//! Lets every partition become quiescent, injects a fault, and writes again while the fault lasts.

use super::Cluster;
use crate::node::Crash;
use crate::scenario::Sim;
use types::Instant;

/// Longer than most of the values that are drawn for `replica.lag.time.max.ms`.
const IDLE_MS: u64 = 4_000;
/// The number of the sender that wakes the partitions.
const WAKER: usize = 1002;

impl Cluster {
    /// Afterwards every partition must have a leader and a full ISR, and the final audit covers the new records.
    pub(super) fn wake_during_fault(&mut self, world: &mut Sim) {
        if self.count() < 3 || self.wipes || !self.scenario.rng.one_in(3) {
            return;
        }
        world.run(world.now().at.plus_ms(IDLE_MS));
        let victim = usize::try_from(self.scenario.rng.below(self.count() as u64)).expect("few");
        let cut_off = match self.scenario.rng.below(3) {
            // A killed broker catches up before it serves.
            0 => {
                self.crash_one(world, victim, Crash::Kill);
                Vec::new()
            }
            1 => self.cut(world, victim),
            _ => {
                world.pause(victim, 1000 * self.scenario.rng.below(2 * IDLE_MS));
                vec![victim]
            }
        };
        self.block_metadata(cut_off.iter().copied(), Instant(u64::MAX));
        world.run(world.now().at.plus_ms(self.scenario.rng.below(IDLE_MS)));
        // Without a write, only metadata changes and fetch sessions can restore the ISRs.
        if self.scenario.rng.below(4) > 0 {
            self.probe(world, WAKER, 120);
        }
        world.run(world.now().at.plus_ms(self.scenario.rng.below(2_000)));
        self.scenario.oracle.borrow_mut().is_probing = false;
        world.run(world.awake_at());
        world.heal_all();
        self.block_metadata(cut_off, world.now().at.max(world.zookeeper_outage_end()));
        self.boot_all(world);
        // Reports from before the fault would pass for a recovery.
        self.scenario.oracle.borrow_mut().views.clear();
        self.wait_until_healthy(world);
    }
}
