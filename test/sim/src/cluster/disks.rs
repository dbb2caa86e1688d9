//! Voters lose their disks under load: all of them in turn, or a majority at once. No acknowledged record may be lost.

use super::Cluster;
use crate::mix::Part;
use crate::node::Crash;
use crate::scenario::Sim;
use broker::{PartitionFate, Recovery};
use log::{DynDisk, MemoryDisk};

/// A voter that has caught up on an empty disk can vote again within this time.
pub(super) const VOTE_RESTORED_MS: u64 = 6_000;

impl Cluster {
    pub(super) fn lose_disks(&mut self, world: &mut Sim) {
        if !self.wipes || self.count() != 3 || self.directories.is_lost || self.has(Part::ZooKeeper) {
            return;
        }
        let pace = self.calm(world);
        let first = usize::try_from(self.scenario.rng.below(3)).expect("few");
        if self.scenario.rng.one_in(2) {
            // Unless each gets its vote back, the second loses the quorum and the cluster never becomes healthy.
            for turn in 0..3 {
                self.settle(world);
                self.replace_disk(world, (first + turn) % 3);
                self.boot_all(world);
            }
        } else {
            self.settle(world);
            self.recover_from(world, first);
        }
        self.settle(world);
        self.scenario.oracle.borrow_mut().is_probing = false;
        world.pace = pace;
        self.wait_until_healthy(world);
    }

    /// Ends with writes in flight.
    fn settle(&mut self, world: &mut Sim) {
        types::mark!("healthy-by-reports-before-disk-loss", self.problems(world).is_empty());
        // Reports from just before a disk was replaced would pass for the new node having caught up.
        self.scenario.oracle.borrow_mut().views.clear();
        self.wait_until_healthy(world);
        self.scenario.oracle.borrow_mut().is_probing = false;
        world.run(world.now().at.plus_ms(VOTE_RESTORED_MS));
        self.wait_until_healthy(world);
        self.probe(world, super::failover::PROBE, 40);
        world.run(world.now().at.plus_ms(300));
    }

    pub(super) fn replace_disk(&mut self, world: &mut Sim, victim: usize) {
        self.crash_one(world, victim, Crash::PowerLoss);
        world.trace.say(world.now().at, format_args!("the disk of process {victim} is lost"));
        self.flips.iter_mut().for_each(|flips| flips.forget(None));
        if !self.scenario.oracle.borrow().is_healing {
            self.overlaps.add(self.in_effect(world).with(Part::LostDisk, true));
        }
        let first_disk = MemoryDisk::new(self.scenario.rng.next_u64());
        world.processes[victim].program.disks = self.directories.of(victim, first_disk);
    }

    fn recover_from(&mut self, world: &mut Sim, survivor: usize) {
        (1..3).for_each(|next| self.replace_disk(world, (survivor + next) % 3));
        world.run(world.now().at.plus_ms(self.scenario.rng.below(4_000)));
        self.crash_one(world, survivor, Crash::Kill);
        let plan = Recovery::plan(&DynDisk::all(&world.processes[survivor].program.disks), None, None)
            .expect("the survivor has a log");
        assert!(plan.partitions.iter().all(|(_, fate)| *fate != PartitionFate::Behind), "{:?}", plan.partitions);
        plan.apply().expect("the disk has space");
        world.trace.say(world.now().at, format_args!("the quorum is recovered from process {survivor}"));
        world.boot(survivor);
        // The replacements start without `--join`, and stay observers.
        self.only_voter = Some(survivor);
    }
}
