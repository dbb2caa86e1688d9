//! Remembers the topics that span fewer racks only because one was unavailable. Healing restores those, and leaves alone the
//! replicas that an operator has put into one rack, or that were placed before the brokers had racks.

use super::Planned;
use crate::cordon::is_cordoned;
use crate::{Image, Record, Topic, cluster_state};
use std::collections::{BTreeMap, BTreeSet};
use types::{NodeId, TopicId, Uuid};

/// Followed by a topic id. Releases that do not know such a key ignore it.
const PREFIX: &str = "vltava.balancer.racks.";

/// The number of racks that healing is to restore for the topic's partitions, or 0.
pub(super) fn wanted(image: &Image, topic: TopicId) -> usize {
    cluster_state::get_long(image, &format!("{PREFIX}{topic}")).and_then(|it| it.try_into().ok()).unwrap_or(0)
}

/// Notes the racks that these moves give up.
pub(crate) fn on_moves<'a>(image: &Image, moves: impl Iterator<Item = &'a Planned>) -> Vec<Record> {
    let mut lost = BTreeMap::<TopicId, usize>::new();
    for planned in moves {
        let before = count(image, &planned.replicas);
        if count(image, &planned.target()) < before {
            let most = lost.entry(planned.step.partition.topic).or_default();
            *most = before.max(*most);
        }
    }
    lost.into_iter().filter_map(|(topic, racks)| raise(image, topic, racks)).collect()
}

/// Notes the racks that a topic's new partitions, from index `first` on, could not use.
pub(crate) fn on_placement(image: &Image, topic: &Topic, first: usize) -> Option<Record> {
    let open: Vec<NodeId> = image.brokers().filter(|it| !is_cordoned(image, it)).map(|it| it.id).collect();
    let racks = count(image, &open);
    let mut added = topic.partitions.iter().skip(first);
    let lacking = added.find(|it| count(image, &it.replicas) < racks.min(it.replicas.len()))?;
    raise(image, topic.id, racks.min(lacking.replicas.len()))
}

/// Forgets the topic if an operator chooses replicas in fewer racks than the running brokers allow.
pub(crate) fn on_reassignment(image: &Image, topic: TopicId, target: &[NodeId]) -> Option<Record> {
    let wanted = wanted(image, topic).min(target.len());
    let running = || count(image, &Vec::from_iter(image.alive_brokers().map(|it| it.id)));
    (wanted > 0 && count(image, target) < wanted.min(running())).then(|| record(topic, None))
}

/// Forgets the topics that have their racks again, or were deleted.
pub(crate) fn sweep(image: &Image) -> Vec<Record> {
    let is_restored = |id: &TopicId| {
        let (wanted, mut partitions) = (wanted(image, *id), image.topic(*id).into_iter().flat_map(|it| &it.partitions));
        partitions.all(|it| !it.is_reassigning() && count(image, &it.replicas) >= wanted.min(it.replicas.len()))
    };
    let topics = cluster_state::keys_after(image, PREFIX).filter_map(Uuid::parse);
    topics.filter(is_restored).map(|topic| record(topic, None)).collect()
}

fn raise(image: &Image, topic: TopicId, racks: usize) -> Option<Record> {
    (racks > wanted(image, topic).max(1)).then(|| record(topic, racks.try_into().ok()))
}

fn record(topic: TopicId, racks: Option<i64>) -> Record {
    cluster_state::long_record(&format!("{PREFIX}{topic}"), racks)
}

fn count(image: &Image, nodes: &[NodeId]) -> usize {
    BTreeSet::from_iter(nodes.iter().filter_map(|node| image.broker(*node)?.rack.as_ref())).len()
}
