//! Raises the replication factor of internal topics that were created while the cluster had too few brokers.
//!
//! A factor that the operator chose, by creating or reassigning the topic, is recorded in `cluster_state` and left alone.
//!
//! Replicas are added once three brokers run, or two if the setting is 2. They are not added while a node runs Kafka,
//! or if the active controller is a controller-only node whose own configuration lacks the setting. Cancelling the
//! increase counts as choosing a factor.

use super::Reassignment;
use crate::config::{Setting, Settings};
use crate::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use crate::placement::takes_replicas;
use crate::{Broker, Image, Record, Topic, cluster_state};
use std::collections::BTreeMap;
use types::{NodeId, PartitionIndex, TopicId};

/// Internal topics, and the settings that hold their replication factors.
const TOPICS: [(&str, Setting<i64>); 3] = [
    (CONSUMER_OFFSETS, setting!("offsets.topic.replication.factor")),
    (TRANSACTION_STATE, setting!("transaction.state.log.replication.factor")),
    (SHARE_GROUP_STATE, setting!("share.coordinator.state.topic.replication.factor")),
];

/// With two replicas and `min.insync.replicas=2` the loss of either broker stops writes, so a third broker is awaited.
const FAULT_TOLERANT: usize = 3;

/// The reassignments that bring internal topics to their configured replication factor.
pub(super) fn plan(image: &Image, settings: &Settings) -> Vec<Reassignment> {
    let brokers: Vec<&Broker> = image.brokers().filter(|broker| takes_replicas(image, broker)).collect();
    let mut planned = Vec::new();
    for (name, setting) in TOPICS {
        let Some(topic) = image.topic_by_name(name) else { continue };
        // The default of a controller-only node says nothing about what the brokers were configured with.
        let is_known = settings.has(setting) || image.broker(settings.node_id()).is_some();
        let wanted = configured(settings, setting);
        if is_known && brokers.len() >= wanted.min(FAULT_TOLERANT) && chosen(image, topic.id).is_none() {
            let mut load = BTreeMap::new();
            for replica in topic.partitions.iter().flat_map(|partition| &partition.replicas) {
                *load.entry(*replica).or_default() += 1;
            }
            planned.extend(raise(image, topic, &brokers, wanted.min(brokers.len()), &mut load));
        }
    }
    planned
}

/// Adds replicas in the racks that have the fewest, and then on the brokers with the least `load`. Leaders stay where they are.
pub(super) fn raise(
    image: &Image,
    topic: &Topic,
    brokers: &[&Broker],
    factor: usize,
    load: &mut BTreeMap<NodeId, usize>,
) -> impl Iterator<Item = Reassignment> {
    let partitions = (0..).map(PartitionIndex).zip(&topic.partitions);
    let lacking =
        partitions.filter(move |(_, it)| it.replicas.len() < factor && !it.is_reassigning() && it.leader.is_some());
    lacking.map(move |(index, partition)| {
        let mut replicas = partition.replicas.clone();
        while replicas.len() < factor {
            let cost = |broker: &&&Broker| {
                let in_rack = replicas.iter().filter_map(|id| image.broker(*id)).filter(|it| it.rack == broker.rack);
                (in_rack.count(), load.get(&broker.id).copied())
            };
            let Some(best) = brokers.iter().filter(|it| !replicas.contains(&it.id)).min_by_key(cost) else { break };
            *load.entry(best.id).or_default() += 1;
            replicas.push(best.id);
        }
        Reassignment { topic: topic.name.clone(), partition: index, replicas: Some(replicas) }
    })
}

/// Records the operator's choice if an internal topic is created with fewer replicas than the cluster could hold.
pub(super) fn on_create(image: &Image, settings: &Settings, name: &str, id: TopicId, factor: usize) -> Option<Record> {
    let (_, setting) = TOPICS.iter().find(|(internal, _)| *internal == name)?;
    (factor < configured(settings, *setting).min(image.alive_brokers().count())).then(|| choice(id, factor))
}

/// Records the operator's choice if a reassignment, or its cancellation, changes the replication factor.
pub(super) fn on_reassign(before: &Image, after: &Image) -> Vec<Record> {
    let factors =
        |topic: &Topic| -> Vec<usize> { topic.partitions.iter().map(|it| it.target_replicas().count()).collect() };
    let changed = |(name, _): &(&str, Setting<i64>)| {
        let (old, new) = (before.topic_by_name(name)?, after.topic_by_name(name)?);
        let (_, factor) = factors(old).into_iter().zip(factors(new)).find(|(old, new)| old != new)?;
        Some(choice(new.id, factor))
    };
    TOPICS.iter().filter_map(changed).collect()
}

/// Forgets a factor that was lowered only to fit a shrinking cluster, so that it rises when the cluster grows again.
pub(super) fn on_unregister(image: &Image) -> impl Iterator<Item = Record> {
    let remaining = image.brokers().count().saturating_sub(1);
    let topics = TOPICS.iter().filter_map(|(name, _)| image.topic_by_name(name));
    let forced = topics.filter(move |topic| chosen(image, topic.id).is_some_and(|factor| factor >= remaining));
    forced.map(|topic| cluster_state::record(&key(topic.id), None))
}

fn configured(settings: &Settings, setting: Setting<i64>) -> usize {
    usize::try_from(settings.get(setting)).unwrap_or(1)
}

fn chosen(image: &Image, topic: TopicId) -> Option<usize> {
    usize::try_from(cluster_state::get(image, &key(topic))?).ok()
}

fn choice(topic: TopicId, factor: usize) -> Record {
    cluster_state::record(&key(topic), Some(i16::try_from(factor).unwrap_or(i16::MAX)))
}

fn key(topic: TopicId) -> String {
    format!("vltava.replication.factor.{topic}")
}
