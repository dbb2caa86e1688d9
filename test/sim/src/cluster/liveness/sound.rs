//! Trials without a sick node, in which health must raise no alarm.

use super::Liveness;
use super::health::Tolerance;
use super::plan::{TRIPLE, pick};
use client::admin::{AlterReassignments, ElectLeaders, ListReassignments};
use std::collections::BTreeMap;
use types::{NodeId, PartitionIndex};

const SLOW_MS: u64 = 20_000;
const TIMEOUT_MS: i32 = 5000;

impl Liveness {
    /// Slows all nodes down alike: their network, their disks, or the machine that they share.
    pub(super) fn slow_down_all(&mut self) {
        let (pace, end) = (self.world.pace, self.world.now().at.plus_ms(SLOW_MS));
        self.tolerance = Tolerance::Slowness;
        let mut pause_ms = 0;
        match self.cluster.scenario.rng.below(3) {
            0 => (self.world.pace.network_us, self.world.pace.slow_one_in) = ((50_000, 150_000), u64::MAX),
            1 => self.world.pace.job_us = (300_000, 700_000),
            _ => pause_ms = *pick(&mut self.cluster.scenario.rng, &[800, 2000, 4000]),
        }
        self.phase = format!("with {:?} and pauses of {pause_ms} ms", self.world.pace);
        while self.world.now().at < end {
            (0..self.plan.nodes).filter(|_| pause_ms > 0).for_each(|it| self.world.pause(it, 1000 * pause_ms));
            self.run_for(pause_ms + 500);
        }
        self.world.pace = pace;
        self.settle();
    }

    pub(super) fn operate(&mut self) {
        self.tolerance = Tolerance::Planned { restarting: None };
        self.reassign();
        self.elect_preferred_leaders();
        self.maintain_one();
        self.require_service();
    }

    /// Gives each partition another preferred leader and, with enough nodes, other replicas.
    fn reassign(&mut self) {
        "during a reassignment".clone_into(&mut self.phase);
        let nodes = self.cluster.nodes();
        let mut targets = BTreeMap::new();
        for index in (0..).take(nodes.len()) {
            let first = *pick(&mut self.cluster.scenario.rng, &nodes);
            let replicas: Vec<NodeId> = nodes.iter().copied().cycle().skip_while(|it| *it != first).take(3).collect();
            targets.insert((TRIPLE, PartitionIndex(index)), Some(replicas));
        }
        let refused = self.request(&AlterReassignments {
            targets,
            allow_replication_factor_change: true,
            timeout_ms: TIMEOUT_MS,
        });
        assert!(refused.is_empty(), "{}: {refused:?}", self.situation());
        let deadline = self.world.now().at.plus_ms(super::SETTLE_MS);
        while !self.request(&ListReassignments { timeout_ms: TIMEOUT_MS }).is_empty() {
            assert!(self.world.now().at < deadline, "{}: it does not end", self.situation());
            self.run_for(500);
        }
        self.settle();
    }

    fn elect_preferred_leaders(&mut self) {
        "during a preferred election".clone_into(&mut self.phase);
        self.request(&ElectLeaders { unclean: false, partitions: None, timeout_ms: TIMEOUT_MS });
        self.settle();
    }
}
