//! Adds and removes replicas, and replaces or cancels reassignments in progress. At the end, every partition has at least three.

use super::SharedOracle;
use crate::host::Host;
use client::{Admin, Options, Target};
use types::{Instant, NodeId, Now, PartitionIndex, Rng, Text};
use wire::AlterPartitionReassignmentsRequest;
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};

const TIMEOUT_MS: u64 = 1000;
const REPLICAS: usize = 3;

pub struct Reassigner {
    host: Host<Admin>,
    oracle: SharedOracle,
    rng: Rng,
    nodes: Vec<NodeId>,
    topics: Vec<Text>,
    next_act: Instant,
}

impl Reassigner {
    #[must_use]
    pub fn new(options: Options, oracle: SharedOracle, nodes: Vec<NodeId>, topics: Vec<Text>) -> Reassigner {
        let (rng, host) =
            (Rng::new(!options.seed), Host::new(Admin::new(Options { metadata_max_age_ms: 300, ..options })));
        Reassigner { host, oracle, rng, nodes, topics, next_act: Instant(0) }
    }

    fn act(&mut self, now: Now) {
        self.next_act = now.at.plus_ms(100 + self.rng.below(700));
        self.host.engine.cluster.want_all(now.at, true);
        let topics = self.host.engine.cluster.topics().filter(|topic| self.topics.contains(&topic.name));
        let partitions = topics
            .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.index, it.replicas.len())));
        let mut partitions: Vec<(Text, PartitionIndex, usize)> = partitions.collect();
        let is_healing = self.oracle.borrow().is_healing;
        partitions.retain(|(.., replicas)| if is_healing { *replicas < REPLICAS } else { self.rng.one_in(4) });
        let problems: Vec<String> =
            partitions.iter().map(|(topic, index, _)| format!("{topic}-{index} is being reassigned")).collect();
        for node in &self.nodes {
            // Other faults wait for a healthy cluster too.
            let problems = if is_healing { problems.clone() } else { Vec::new() };
            self.oracle.borrow_mut().views.insert((*node, "assignments"), (now.at, problems));
        }
        for (name, index, _) in partitions {
            let replicas = (is_healing || !self.rng.one_in(8)).then(|| self.draw_replicas(is_healing));
            self.oracle.borrow_mut().cancelled.extend(replicas.is_none().then(|| (name.clone(), index.0)));
            let partitions = vec![ReassignablePartition { partition_index: index.0, replicas, ..Default::default() }];
            let topics = vec![ReassignableTopic { name, partitions, ..Default::default() }];
            let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
            self.host.engine.send_once(now.at, Target::Controller, request, TIMEOUT_MS);
        }
    }

    fn draw_replicas(&mut self, is_healing: bool) -> Vec<i32> {
        let count = if is_healing || !self.rng.one_in(3) { REPLICAS } else { REPLICAS - 1 };
        let mut nodes: Vec<i32> = self.nodes.iter().map(|node| node.0).collect();
        (0..count)
            .map(|_| nodes.swap_remove(usize::try_from(self.rng.below(nodes.len() as u64)).expect("few")))
            .collect()
    }

    fn handle_responses(&mut self) {
        while self.host.engine.poll().is_some() {}
    }
}

admin_actor!(Reassigner);
