//! Finds the topics that a broker has replicas of, so that fencing it does not visit the whole cluster, and counts its
//! replicas and preferred leaderships.

use super::{Image, Partition};
use imbl::{OrdMap, OrdSet};
use types::{NodeId, TopicId};

#[derive(Clone, Debug, Default)]
pub(super) struct BrokerIndex {
    /// A topic stays listed after its replicas have moved to other brokers.
    topics: OrdMap<NodeId, OrdSet<TopicId>>,
    preferred: OrdMap<NodeId, usize>,
    replicas: OrdMap<NodeId, usize>,
}

/// It depends on an image's history, and does not make two images differ.
impl PartialEq for BrokerIndex {
    fn eq(&self, _: &BrokerIndex) -> bool {
        true
    }
}

impl Image {
    /// How many partitions have this node as their first replica. Unlike its leaderships, a restart does not change that.
    #[must_use]
    pub fn preferred_leaderships(&self, node: NodeId) -> usize {
        self.by_broker.preferred.get(&node).copied().unwrap_or(0)
    }

    #[must_use]
    pub fn replica_count(&self, node: NodeId) -> usize {
        self.by_broker.replicas.get(&node).copied().unwrap_or(0)
    }
}

impl BrokerIndex {
    /// Counts a change of a partition's replicas.
    pub fn count(&mut self, before: &[NodeId], after: &[NodeId]) {
        for (counts, counted) in [(&mut self.preferred, 1), (&mut self.replicas, usize::MAX)] {
            for node in before.iter().take(counted) {
                counts.get_mut(node).into_iter().for_each(|count| *count = count.saturating_sub(1));
            }
            after.iter().take(counted).for_each(|node| *counts.entry(*node).or_default() += 1);
        }
    }

    pub fn add(&mut self, topic: TopicId, partition: &Partition) {
        for broker in partition.replicas.iter().chain(&partition.last_known_elr) {
            if !self.contains(*broker, topic) {
                self.topics.entry(*broker).or_default().insert(topic);
            }
        }
    }

    pub fn remove(&mut self, topic: TopicId) {
        let brokers: Vec<NodeId> = self.topics.keys().copied().filter(|broker| self.contains(*broker, topic)).collect();
        for broker in brokers {
            self.topics.entry(broker).or_default().remove(&topic);
        }
    }

    pub fn topics_of(&self, broker: NodeId) -> impl Iterator<Item = TopicId> {
        self.topics.get(&broker).into_iter().flatten().copied()
    }

    fn contains(&self, broker: NodeId, topic: TopicId) -> bool {
        self.topics.get(&broker).is_some_and(|topics| topics.contains(&topic))
    }
}
