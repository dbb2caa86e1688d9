//! Observes which workloads and faults are in effect at one moment.

use super::bucket::bucket;
use super::{Cluster, Part};
use crate::mix::Mix;
use crate::node::Crash;
use crate::scenario::Sim;
use log::Disk;

/// They last for as long as the faults do.
const CONTINUOUS: [Part; 8] = {
    use Part::*;
    [Records, Transactions, CompactedTransactions, Groups, Security, Tiering, Upgrade, ZooKeeper]
};
/// A smaller skew belongs to the drift.
const STEP_MS_MIN: u64 = 10_000;

impl Cluster {
    pub(super) fn note_overlaps(&mut self, world: &Sim) {
        let in_effect = self.in_effect(world);
        self.overlaps.add(in_effect);
    }

    pub(super) fn in_effect(&self, world: &Sim) -> Mix {
        let (oracle, processes) = (self.scenario.oracle.borrow(), &world.processes);
        let is_down = |crash| processes.iter().any(|it| !it.is_up() && it.ended_by == Some(crash));
        let disks = || processes.iter().flat_map(|it| &it.program.disks);
        // A replica that is being added does not show its cause, so it counts only in a run with one possible cause.
        let causes = [Part::Reassignments, Part::Balancing, Part::Decommission].map(|part| usize::from(self.has(part)));
        let is_adding_replicas =
            causes.iter().sum::<usize>() == 1 && oracle.replica_counts.values().any(|count| *count > 3);
        let is_moving = || disks().flat_map(|disk| disk.list("").unwrap_or_default()).any(|it| it.ends_with("-future"));
        let parts = [
            (Part::Reassignments, is_adding_replicas),
            (Part::Balancing, is_adding_replicas),
            (Part::Decommission, is_adding_replicas),
            (Part::Undelete, self.undelete.is_running()),
            (Part::Moves, self.has(Part::Moves) && is_moving()),
            (Part::Kills, is_down(Crash::Kill)),
            (Part::Stops, is_down(Crash::Stopped) || processes.iter().any(|it| it.is_stopping())),
            (Part::PowerLoss, is_down(Crash::PowerLoss)),
            (Part::NetworkPartitions, world.has_cuts()),
            (Part::ClockDrift, processes.iter().any(|it| it.clock().drifts())),
            (Part::ClockSteps, processes.iter().any(|it| it.clock().wall_skew_ms.unsigned_abs() >= STEP_MS_MIN)),
            (Part::Pauses, world.awake_at() > world.now().at),
            (Part::FullDisk, disks().any(super::is_limited)),
            (Part::FailedDirectory, self.directories.fails()),
            (Part::Congestion, disks().any(Disk::is_congested)),
            (Part::Damage, self.flips.as_ref().is_some_and(|flips| flips.remaining().is_some())),
            (Part::ObjectDamage, bucket(world).is_some_and(|it| it.has_damage_now())),
        ];
        let all = parts.into_iter().fold(Mix::of(&CONTINUOUS), |mix, (part, is_on)| mix.with(part, is_on));
        all.and(self.scenario.mix)
    }
}
