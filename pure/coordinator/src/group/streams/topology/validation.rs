//! Checks of a topology that do not depend on the cluster's topics.

use super::{inputs, internal_topics, topics_of};
use crate::generated::StreamsGroupTopologyValue;
use crate::generated::streams_group_topology_value::Subtopology;
use crate::group::streams::limits::{
    SUBTOPOLOGIES_MAX, SUBTOPOLOGY_ID_BYTES_MAX, TOPOLOGY_BYTES_MAX, TOPOLOGY_TOPICS_MAX,
};
use std::collections::BTreeSet;

/// The error is the message for `STREAMS_INVALID_TOPOLOGY`.
pub fn validate(topology: &StreamsGroupTopologyValue) -> Result<(), String> {
    let sizes = [
        (topology.size(0), TOPOLOGY_BYTES_MAX, "bytes"),
        (topology.subtopologies.len(), SUBTOPOLOGIES_MAX, "subtopologies"),
        (topics_of(topology).count(), TOPOLOGY_TOPICS_MAX, "topics"),
    ];
    if let Some((size, max, unit)) = sizes.into_iter().find(|(size, max, _)| size > max) {
        return Err(format!("The topology has {size} {unit}, but the limit is {max}. Split the application."));
    }
    if topology.epoch < 0 {
        return Err("Topology epoch must be non-negative.".to_owned());
    }
    if let Some(id) = first_repeat(topology.subtopologies.iter().map(|subtopology| &subtopology.subtopology_id)) {
        return Err(format!("Subtopology {id} is defined more than once."));
    }
    topology.subtopologies.iter().try_for_each(validate_subtopology)
}

fn validate_subtopology(subtopology: &Subtopology) -> Result<(), String> {
    let id = &subtopology.subtopology_id;
    if id.len() > SUBTOPOLOGY_ID_BYTES_MAX {
        return Err(format!("A subtopology id has {} bytes, but the limit is {SUBTOPOLOGY_ID_BYTES_MAX}.", id.len()));
    }
    if let Some(topic) = subtopology.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
        let (name, partitions) = (&topic.name, topic.partitions);
        return Err(format!(
            "Changelog topic {name} specifies {partitions} partitions, but the coordinator derives that count."
        ));
    }
    if inputs(subtopology).next().is_none() {
        return Err(format!("No source topics found for subtopology {id}"));
    }
    // Kafka cannot configure a stored topology with any of the following, so it would not survive a rollback.
    for topics in [&subtopology.repartition_source_topics, &subtopology.state_changelog_topics] {
        if let Some(name) = first_repeat(topics.iter().map(|topic| &topic.name)) {
            return Err(format!("Subtopology {id} defines topic {name} more than once."));
        }
    }
    for topic in internal_topics(subtopology) {
        if topic.partitions < 0 {
            return Err(format!("Topic {} has a negative partition count.", topic.name));
        }
        if let Some(key) = first_repeat(topic.topic_configs.iter().map(|config| &config.key)) {
            return Err(format!("Topic {} sets {key} more than once.", topic.name));
        }
    }
    let is_within = |indexes: &[i16], length| indexes.iter().all(|at| usize::try_from(*at).is_ok_and(|at| at < length));
    let has_valid_indexes = subtopology.copartition_groups.iter().all(|group| {
        is_within(&group.source_topics, subtopology.source_topics.len())
            && is_within(&group.repartition_source_topics, subtopology.repartition_source_topics.len())
    });
    if !has_valid_indexes {
        return Err(format!("A copartition group of subtopology {id} refers to a topic that it does not read."));
    }
    Ok(())
}

fn first_repeat<T: Ord + Copy>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let mut seen = BTreeSet::new();
    items.find(|item| !seen.insert(*item))
}
