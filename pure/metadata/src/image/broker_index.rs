//! Finds the topics that a broker has replicas of, so that fencing it does not visit the whole cluster.

use super::Partition;
use imbl::{OrdMap, OrdSet};
use types::{NodeId, TopicId};

/// A topic stays listed after its replicas have moved to other brokers.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokerIndex(OrdMap<NodeId, OrdSet<TopicId>>);

/// It depends on an image's history, and does not make two images differ.
impl PartialEq for BrokerIndex {
    fn eq(&self, _: &BrokerIndex) -> bool {
        true
    }
}

impl BrokerIndex {
    pub fn add(&mut self, topic: TopicId, partition: &Partition) {
        for broker in partition.replicas.iter().chain(&partition.last_known_elr) {
            if !self.contains(*broker, topic) {
                self.0.entry(*broker).or_default().insert(topic);
            }
        }
    }

    pub fn remove(&mut self, topic: TopicId) {
        let brokers: Vec<NodeId> = self.0.keys().copied().filter(|broker| self.contains(*broker, topic)).collect();
        for broker in brokers {
            self.0.entry(broker).or_default().remove(&topic);
        }
    }

    pub fn topics_of(&self, broker: NodeId) -> impl Iterator<Item = TopicId> {
        self.0.get(&broker).into_iter().flatten().copied()
    }

    fn contains(&self, broker: NodeId, topic: TopicId) -> bool {
        self.0.get(&broker).is_some_and(|topics| topics.contains(&topic))
    }
}
