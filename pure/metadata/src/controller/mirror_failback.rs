//! Removes the diverged records of a topic that a reversed link has adopted, so that its copy can begin.

use super::partition_change::{Election, Rules};
use super::{NewTopic, TopicName, delete, topics};
use crate::api_error::refuse;
use crate::config::Settings;
use crate::mirror::{Cut, Link, MirroredTopic, cut_record, stop_record, topic_record};
use crate::{Image, Record, Refused, Topic};
use types::{LeaderEpoch, PartitionIndex, Rng, Timestamp, TopicId, TopicPartition};

/// Each cut is an unclean election of the partition's leader, after which replicas may truncate committed records.
pub(super) fn rewind(
    image: &Image,
    settings: &Settings,
    link: &Link,
    id: TopicId,
    cuts: &[(PartitionIndex, Cut)],
) -> Result<Vec<Record>, Refused> {
    let ((topic, _), rules) = (find(image, link, id)?, Rules::new(image, settings));
    let mut records = Vec::new();
    for (index, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
        let partition = TopicPartition { topic: id, partition: index };
        if let Some((_, cut)) = cuts.iter().find(|(of, _)| *of == index) {
            let Some(node) = state.leader.filter(|node| rules.may_lead(state, *node) && !state.is_reassigning()) else {
                return refuse!(
                    INVALID_REQUEST,
                    "{}-{index} has no leader or is being reassigned: try again.",
                    topic.name
                );
            };
            let mut change = rules.change(topic, state);
            (change.election, change.new_epoch) = (Election::Winner { node, is_unclean: true }, true);
            records.push(cut_record(partition, Some((LeaderEpoch(state.leader_epoch.0.saturating_add(1)), *cut))));
            records.extend(change.record(index.0));
        }
        records.extend(image.mirror_stop(partition).map(|_| stop_record(partition, None)));
    }
    Ok(records)
}

/// Replaces the topic by an empty one with the same replicas and settings.
pub(super) fn recreate(
    image: &Image,
    settings: &Settings,
    link: &Link,
    id: TopicId,
    now: Timestamp,
    rng: &mut Rng,
) -> Result<Vec<Record>, Refused> {
    let (topic, entry) = find(image, link, id)?;
    let configs = image.explicit_overrides(topic);
    let replicas = topic.partitions.iter().map(|partition| partition.target_replicas().collect());
    let new = NewTopic {
        name: topic.name.clone(),
        partitions: -1,
        replication_factor: -1,
        assignments: (0..).map(PartitionIndex).zip(replicas).collect(),
        configs: configs.into_iter().map(|(name, value)| (name, Some(value))).collect(),
        living_only: false,
    };
    let (mut records, mut deleted) = delete::delete(image, settings, &[TopicName { name: None, id }]);
    deleted.remove(0).1?;
    let unreserved = super::after(&super::after(image, &records), &[topic_record(&topic.name, None)]);
    let (creation, mut created) = topics::create(&unreserved, settings, None, &[new], rng);
    let entry = MirroredTopic { id: created.remove(0).1?.id, since: now, ..entry.clone() };
    // First, so that the topic is never writable.
    records.push(topic_record(&topic.name, Some(&entry)));
    records.extend(creation);
    Ok(records)
}

/// A repeated request finds nothing, and so cannot remove what was copied since.
fn find<'a>(image: &'a Image, link: &Link, id: TopicId) -> Result<(&'a Topic, &'a MirroredTopic), Refused> {
    match image.mirror_of(id).filter(|(_, it)| it.link == link.name && image.is_diverged(it)) {
        Some((topic, entry)) => Ok((topic, entry)),
        None => refuse!(INVALID_REQUEST, "The topic has no diverged records to set aside."),
    }
}
