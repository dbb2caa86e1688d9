//! A group's topology: its subtopologies with their topics, and what those need from the cluster.

mod configured;
mod partitions;
#[cfg(test)]
pub(super) mod tests;
mod validation;

pub(super) use configured::Configured;
pub(super) use validation::validate;

use crate::generated::StreamsGroupTopologyValue;
use crate::generated::streams_group_topology_value::{Subtopology, TopicInfo};
use std::collections::{BTreeMap, BTreeSet};
use types::Text;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Topology {
    pub value: StreamsGroupTopologyValue,
    /// The id of the subtopology that reads each source or repartition topic.
    readers: BTreeMap<Text, Text>,
}

impl Topology {
    pub fn new(value: StreamsGroupTopologyValue) -> Topology {
        let readers = value.subtopologies.iter().flat_map(|subtopology| {
            inputs(subtopology).map(|topic| (topic.clone(), subtopology.subtopology_id.clone()))
        });
        Topology { readers: readers.collect(), value }
    }

    pub fn epoch(&self) -> i32 {
        self.value.epoch
    }

    pub fn reader_of(&self, topic: &str) -> Option<&Text> {
        self.readers.get(topic)
    }

    pub fn input_topics(&self) -> impl Iterator<Item = &Text> {
        self.readers.keys()
    }

    /// The topics that must exist before tasks are assigned.
    pub fn required_topics(&self) -> BTreeSet<&Text> {
        let changelogs = self.value.subtopologies.iter().flat_map(|subtopology| &subtopology.state_changelog_topics);
        self.readers.keys().chain(changelogs.map(|topic| &topic.name)).collect()
    }

    /// Compares regardless of the order of subtopologies.
    pub fn is_same(&self, other: &StreamsGroupTopologyValue) -> bool {
        self.value.epoch == other.epoch && by_id(&self.value) == by_id(other)
    }
}

fn by_id(topology: &StreamsGroupTopologyValue) -> BTreeMap<&Text, &Subtopology> {
    topology.subtopologies.iter().map(|subtopology| (&subtopology.subtopology_id, subtopology)).collect()
}

/// The topics that a subtopology's tasks consume.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Text> {
    subtopology.source_topics.iter().chain(subtopology.repartition_source_topics.iter().map(|topic| &topic.name))
}

fn internal_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

/// Every topic that a topology names, with repeats. A client needs `Describe` on all of them.
pub fn topics_of(topology: &StreamsGroupTopologyValue) -> impl Iterator<Item = &Text> {
    topology.subtopologies.iter().flat_map(|subtopology| {
        let external = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
        external.chain(internal_topics(subtopology).map(|topic| &topic.name))
    })
}
