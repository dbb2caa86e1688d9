//! Builds OffsetCommit and OffsetFetch requests and reads committed offsets from responses.

use super::buffer::Position;
use super::{CommitError, ConsumerEvent, TopicPartition};
use crate::admin::{by_topic, indexes_by_topic, to_topic_partition};
use crate::cluster::Cluster;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::{ErrorCode, Instant, LeaderEpoch, Offset, Text, TopicId, Uuid};
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics};
use wire::{OffsetFetchRequest, OffsetFetchResponse};

/// An offset to commit or seek to. A plain [`Offset`] converts into it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    /// The offset of the next record to consume.
    pub offset: Offset,
    /// The leader epoch of the previous record. A commit defaults to the current leader's.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Application-defined text that is stored with the commit.
    pub metadata: Text,
}

impl OffsetAndMetadata {
    /// The leader epoch to commit, or -1 if unknown. The next consumer must not fetch from earlier leaders, which may
    /// lack the committed offset.
    pub(crate) fn epoch_of(&self, partition: &TopicPartition, cluster: &Cluster) -> i32 {
        let present = || Some(cluster.partition(&partition.0, partition.1)?.leader_epoch);
        self.leader_epoch.or_else(present).map_or(-1, |epoch| epoch.0)
    }
}

impl From<Offset> for OffsetAndMetadata {
    fn from(offset: Offset) -> OffsetAndMetadata {
        OffsetAndMetadata { offset, leader_epoch: None, metadata: Text::default() }
    }
}

impl From<Offset> for Position {
    fn from(offset: Offset) -> Position {
        Position { offset, epoch: LeaderEpoch::NONE }
    }
}

impl From<&OffsetAndMetadata> for Position {
    fn from(commit: &OffsetAndMetadata) -> Position {
        Position { offset: commit.offset, epoch: commit.leader_epoch.unwrap_or(LeaderEpoch::NONE) }
    }
}

#[derive(Debug)]
pub struct Commit {
    /// `None` for an automatic commit.
    pub number: Option<u64>,
    pub offsets: BTreeMap<TopicPartition, OffsetAndMetadata>,
    /// When its first attempt ended. That may have succeeded without a response.
    pub retried_since: Option<Instant>,
    /// Partitions with a newer commit, for which this one must not be retried.
    pub overtaken: BTreeSet<TopicPartition>,
}

impl Commit {
    pub fn offsets(&self) -> BTreeMap<TopicPartition, Offset> {
        self.offsets.iter().map(|(partition, committed)| (partition.clone(), committed.offset)).collect()
    }

    /// Drops superseded offsets. An explicit commit is kept even if it is empty, because its caller waits for a result.
    pub fn rest(mut self) -> Option<Commit> {
        let overtaken = std::mem::take(&mut self.overtaken);
        self.offsets.retain(|partition, _| !overtaken.contains(partition));
        (self.number.is_some() || !self.offsets.is_empty()).then_some(self)
    }

    pub fn done(self, events: &mut VecDeque<ConsumerEvent>, result: Result<(), CommitError>) {
        events.push_back(ConsumerEvent::Committed { number: self.number, offsets: self.offsets(), result });
    }
}

/// The topics of an OffsetCommit request.
pub fn topics(
    cluster: &Cluster,
    offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
) -> Vec<OffsetCommitRequestTopic> {
    let partitions = offsets.iter().map(|(topic_partition, committed)| {
        let partition = OffsetCommitRequestPartition {
            partition_index: topic_partition.1.0,
            committed_offset: committed.offset.0,
            committed_leader_epoch: committed.epoch_of(topic_partition, cluster),
            committed_metadata: Some(committed.metadata.clone()),
            ..Default::default()
        };
        (&topic_partition.0, partition)
    });
    let topic = |(name, partitions): (Text, Vec<_>)| OffsetCommitRequestTopic {
        topic_id: cluster.topic(&name).map_or(Uuid::ZERO, |topic| topic.id),
        name,
        partitions,
        ..Default::default()
    };
    by_topic(partitions).map(topic).collect()
}

/// Builds an OffsetFetch request with the fields of both old and new versions. `member` is the id and epoch, for a
/// group that validates them.
pub fn fetch_request(
    cluster: &Cluster,
    group_id: &Text,
    member: Option<(Text, i32)>,
    partitions: &BTreeSet<TopicPartition>,
) -> OffsetFetchRequest {
    let old = |(name, partition_indexes)| OffsetFetchRequestTopic { name, partition_indexes, ..Default::default() };
    let new = |(name, partition_indexes): (Text, Vec<i32>)| OffsetFetchRequestTopics {
        topic_id: cluster.topic(&name).map_or(Uuid::ZERO, |topic| topic.id),
        name,
        partition_indexes,
        ..Default::default()
    };
    let (member_id, member_epoch) = member.map_or((None, -1), |(id, epoch)| (Some(id), epoch));
    let group = OffsetFetchRequestGroup {
        group_id: group_id.clone(),
        member_id,
        member_epoch,
        topics: Some(indexes_by_topic(partitions).map(new).collect()),
        ..Default::default()
    };
    OffsetFetchRequest {
        group_id: group_id.clone(),
        topics: Some(indexes_by_topic(partitions).map(old).collect()),
        groups: vec![group],
        require_stable: true,
        ..Default::default()
    }
}

/// Returns the commit of each partition, and the last error. Newer brokers identify topics by id.
pub fn read_committed_offsets(
    response: &OffsetFetchResponse,
    by_id: impl Fn(TopicId) -> Option<Text>,
) -> (Vec<(TopicPartition, OffsetAndMetadata)>, ErrorCode) {
    let (mut found, mut code) = (Vec::new(), response.error_code);
    let commit = |offset: i64, epoch: i32, metadata: &Option<Text>| OffsetAndMetadata {
        offset: Offset(offset),
        leader_epoch: (epoch >= 0).then_some(LeaderEpoch(epoch)),
        metadata: metadata.as_ref().map(Text::detached).unwrap_or_default(),
    };
    let mut add = |name: &Text, index: i32, commit: OffsetAndMetadata, error: ErrorCode| {
        if error.is_ok() { found.push((to_topic_partition(name, index), commit)) } else { code = error }
    };
    for topic in &response.topics {
        for one in &topic.partitions {
            let commit = commit(one.committed_offset, one.committed_leader_epoch, &one.metadata);
            add(&topic.name, one.partition_index, commit, one.error_code);
        }
    }
    for topic in response.groups.iter().flat_map(|group| &group.topics) {
        let name = if topic.name.is_empty() { by_id(topic.topic_id) } else { Some(topic.name.clone()) };
        for (one, name) in topic.partitions.iter().zip(std::iter::repeat(name).map_while(|name| name)) {
            let commit = commit(one.committed_offset, one.committed_leader_epoch, &one.metadata);
            add(&name, one.partition_index, commit, one.error_code);
        }
    }
    let of_group = response.groups.iter().map(|group| group.error_code).find(|code| !code.is_ok());
    (found, of_group.unwrap_or(code))
}
