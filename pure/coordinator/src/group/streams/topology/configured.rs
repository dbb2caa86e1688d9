//! A topology resolved against the cluster's topics: its tasks, or the reason why it has none yet.

use super::partitions::{Existing, PartitionCounts};
use super::{Topology, internal_topics};
use crate::generated::streams_group_topology_value::{Subtopology, TopicInfo};
use crate::group::streams::assignor::TaskRange;
use crate::group::streams::limits::TASKS_MAX;
use crate::group::streams::messages::{InternalTopic, Status, StatusCode};
use std::collections::{BTreeMap, BTreeSet};
use types::Text;

/// Topics that a status names before it only counts the rest.
const TOPICS_NAMED_MAX: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group::streams) enum Configured {
    Ready { tasks: BTreeMap<Text, TaskRange>, internal_partitions: BTreeMap<Text, i32> },
    NotReady { status: Status, to_create: Vec<InternalTopic> },
}

pub(super) enum Problem {
    IncorrectlyPartitioned(String),
    Invalid(String),
}

impl Configured {
    /// The error is the message for `STREAMS_INVALID_TOPOLOGY`.
    pub fn new(topology: &Topology, existing: Existing) -> Result<Configured, String> {
        let subtopologies = &topology.value.subtopologies;
        let sources = subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics);
        let missing: BTreeSet<&Text> = sources.filter(|topic| existing(topic).is_none()).collect();
        if !missing.is_empty() {
            let detail = format!("Source topics {} are missing.", summary(missing.into_iter()));
            return Ok(not_ready(StatusCode::MissingSourceTopics, detail, Vec::new()));
        }
        match resolve(subtopologies, existing) {
            Ok(configured) => Ok(configured),
            Err(Problem::IncorrectlyPartitioned(detail)) => {
                Ok(not_ready(StatusCode::IncorrectlyPartitionedTopics, detail, Vec::new()))
            }
            Err(Problem::Invalid(message)) => Err(message),
        }
    }

    pub fn tasks(&self) -> Option<&BTreeMap<Text, TaskRange>> {
        match self {
            Configured::Ready { tasks, .. } => Some(tasks),
            Configured::NotReady { .. } => None,
        }
    }
}

fn resolve(subtopologies: &[Subtopology], existing: Existing) -> Result<Configured, Problem> {
    let counts = PartitionCounts::derive(subtopologies, existing)?;
    let range = |subtopology: &Subtopology| TaskRange {
        count: counts.tasks(subtopology),
        is_stateful: !subtopology.state_changelog_topics.is_empty(),
    };
    let tasks: BTreeMap<_, _> = subtopologies.iter().map(|it| (it.subtopology_id.clone(), range(it))).collect();
    let total: u64 = tasks.values().map(|range| u64::from(range.count.unsigned_abs())).sum();
    if total > TASKS_MAX as u64 {
        return Err(Problem::Invalid(format!(
            "The topology has {total} tasks, but the limit is {TASKS_MAX}. Use fewer partitions or split the application."
        )));
    }
    let internal: BTreeMap<&Text, &TopicInfo> =
        subtopologies.iter().flat_map(internal_topics).map(|topic| (&topic.name, topic)).collect();
    let (mut internal_partitions, mut to_create) = (BTreeMap::new(), Vec::new());
    for (name, topic) in internal {
        let expected = counts.derived(name).filter(|_| topic.partitions == 0).unwrap_or(topic.partitions);
        match existing(name) {
            None => to_create.push(internal_topic(topic, expected)),
            Some(found) if found != expected => {
                return Err(Problem::IncorrectlyPartitioned(format!(
                    "Topic {name} exists with {found} partitions, but the topology needs {expected}"
                )));
            }
            Some(_) => drop(internal_partitions.insert(name.clone(), expected)),
        }
    }
    if to_create.is_empty() {
        return Ok(Configured::Ready { tasks, internal_partitions });
    }
    let detail = format!("Internal topics are missing: {}", summary(to_create.iter().map(|topic| &topic.name)));
    Ok(not_ready(StatusCode::MissingInternalTopics, detail, to_create))
}

fn internal_topic(topic: &TopicInfo, partitions: i32) -> InternalTopic {
    InternalTopic {
        name: topic.name.clone(),
        partitions,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        configs: topic.topic_configs.iter().map(|config| (config.key.clone(), config.value.clone())).collect(),
    }
}

fn not_ready(code: StatusCode, detail: String, to_create: Vec<InternalTopic>) -> Configured {
    Configured::NotReady { status: Status { code, detail }, to_create }
}

fn summary<'a>(topics: impl ExactSizeIterator<Item = &'a Text>) -> String {
    let more = topics.len().saturating_sub(TOPICS_NAMED_MAX);
    let named = topics.take(TOPICS_NAMED_MAX).map(Text::as_str).collect::<Vec<_>>().join(", ");
    if more == 0 { named } else { format!("{named} and {more} additional topics") }
}
