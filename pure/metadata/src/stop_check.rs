//! Finds the partitions that would suffer if a broker stopped now.

use crate::config::{Overrides, Resource, Settings, TopicConfig};
use crate::{Image, Partition};
use std::collections::BTreeMap;
use types::{NodeId, PartitionIndex, TopicPartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    /// Its election may need this replica.
    Leaderless,
    /// It is being reassigned.
    Moving,
    /// This replica is in sync, and another is not.
    UnderReplicated,
    /// This replica is online, and not in sync yet.
    CatchingUp,
    /// It has no more replicas than `min.insync.replicas`, so waiting does not help.
    TooFewReplicas,
}

/// Empty for a broker that is down. `is_running` may know of a failure before the image does.
#[must_use]
pub fn risks(
    image: &Image,
    settings: &Settings,
    node: NodeId,
    is_running: &dyn Fn(NodeId) -> bool,
) -> BTreeMap<Risk, Vec<TopicPartition>> {
    let (mut found, empty) = (BTreeMap::<Risk, Vec<TopicPartition>>::new(), Overrides::new());
    if image.broker(node).is_none_or(|broker| broker.fenced) {
        return found;
    }
    for topic in image.topics_of(node) {
        let set = image.overrides(&Resource::topic(topic.name.clone())).unwrap_or(&empty);
        let min_isr = usize::try_from(TopicConfig::min_insync_replicas(settings, set)).unwrap_or(1);
        for (partition, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
            if let Some(risk) = risk(image, state, (node, is_running), min_isr) {
                found.entry(risk).or_default().push(TopicPartition { topic: topic.id, partition });
            }
        }
    }
    found
}

fn risk(
    image: &Image,
    state: &Partition,
    (node, is_running): (NodeId, &dyn Fn(NodeId) -> bool),
    min_isr: usize,
) -> Option<Risk> {
    let is_in_sync =
        |id: &NodeId| state.isr.contains(id) && is_running(*id) && image.broker(*id).is_some_and(|it| it.is_alive());
    if !state.replicas.contains(&node) || image.offline_replicas(state).contains(&node) {
        None
    } else if state.leader.is_none() {
        Some(Risk::Leaderless)
    } else if state.is_reassigning() {
        Some(Risk::Moving)
    } else if !state.isr.contains(&node) {
        Some(Risk::CatchingUp)
    } else if !state.replicas.iter().filter(|id| **id != node).all(is_in_sync) {
        Some(Risk::UnderReplicated)
    } else {
        (state.replicas.len() <= min_isr).then_some(Risk::TooFewReplicas)
    }
}
