//! Restores ZooKeeper from a backup under load. No broker may append to the older log, and one repair must recover it.

use super::{Cluster, node};
use crate::node::Crash;
use crate::scenario::{Kind, Sim};
use broker::takeover::repair::{LOCAL_COPY, Source, decode_local_copy, plan};
use broker::zookeeper_log::repair::LogState;
use log::Disk;

/// Long enough for every broker to notice, and for restored sessions to expire.
const DETECTION_MS: u64 = 9_000;

impl Cluster {
    pub(super) fn restore_zookeeper(&mut self, world: &mut Sim, seed: u64) {
        if self.scenario.kind != Kind::ZooKeeper || seed % 3 != 1 {
            return;
        }
        world.run(world.now().at.plus_ms(1_000 + self.scenario.rng.below(2_000)));
        let backup = world.back_up_zookeeper();
        // A restart changes leaders, ISRs and a registration.
        self.restart_one(world);
        world.run(world.now().at.plus_ms(5_000));
        if self.scenario.rng.one_in(3) {
            (0..self.count()).for_each(|process| self.crash_one(world, process, Crash::Kill));
        }
        world.restore_zookeeper(backup, self.scenario.rng.one_in(2));
        let restored = LogState::of(&world.zookeeper_tree()).end_offset;
        self.restart_one(world);
        world.run(world.now().at.plus_ms(DETECTION_MS));
        let log = LogState::of(&world.zookeeper_tree());
        assert_eq!((log.gap, log.end_offset), (None, restored), "a broker has appended to the restored log");
        self.repair_zookeeper(world);
    }

    fn restart_one(&mut self, world: &mut Sim) {
        let victim = usize::try_from(self.scenario.rng.below(self.count() as u64)).expect("few");
        self.crash_one(world, victim, Crash::Kill);
        self.boot_all(world);
    }

    /// As an operator would, tries each broker until one has the newest copy.
    fn repair_zookeeper(&self, world: &mut Sim) {
        let tree = world.zookeeper_tree_with_sessions();
        let plan_on = |process: usize| {
            let file = world.processes[process].program.disks[0].read_small(LOCAL_COPY, usize::MAX);
            let copy = decode_local_copy(file.map_err(|error| error.to_string())?, LOCAL_COPY)?;
            plan(&tree, &Source { node: node(process), cluster_id: String::new(), copy: Some(copy) })
        };
        let plans: Vec<_> = (0..self.count()).map(plan_on).collect();
        let plan = plans.iter().flatten().flatten().next().unwrap_or_else(|| panic!("no broker can repair: {plans:?}"));
        // Clients may have deleted topics since the backup.
        assert_eq!(plan.risks.len(), usize::from(!plan.removed_topics.is_empty()), "{:?}", plan.risks);
        world.rewrite_zookeeper(&plan.rewrite);
    }
}
