//! Requests for partition offsets and for the committed offsets of groups.

use super::request::{AdminRequest, ApiError, PartitionResults, by_topic, each, to_topic_partition};
use crate::{TopicPartition, consumer};
use std::collections::BTreeMap;
use types::{ErrorCode, Offset, Text, Timestamp, TopicId};
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use wire::offset_fetch_request::OffsetFetchRequestGroup;
use wire::{
    ListOffsetsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, OffsetFetchResponse, Request,
    Response,
};

/// The offset to look up in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The first record with a timestamp at or after this one.
    Time(Timestamp),
    /// The record with the latest timestamp.
    MaxTimestamp,
    /// The first offset in the broker's local storage (KIP-405).
    EarliestLocal,
    /// The last record in tiered storage (KIP-1005).
    LatestTiered,
}

/// Looks up offsets. Sent to the leader of these partitions.
#[derive(Clone, Debug)]
pub struct ListOffsets {
    /// The topic partitions.
    pub partitions: Vec<TopicPartition>,
    pub at: OffsetSpec,
    /// The end of the log is the last stable offset.
    pub read_committed: bool,
    /// The timeout on the broker.
    pub timeout_ms: i32,
}

impl AdminRequest for ListOffsets {
    /// An offset is `None` if there is no such record.
    type Answer = PartitionResults<Option<Offset>>;

    fn request(&self) -> Request {
        let timestamp = match self.at {
            OffsetSpec::Earliest => -2,
            OffsetSpec::Latest => -1,
            OffsetSpec::MaxTimestamp => -3,
            OffsetSpec::EarliestLocal => -4,
            OffsetSpec::LatestTiered => -5,
            OffsetSpec::Time(time) => time.0.max(0),
        };
        let partitions = self.partitions.iter().map(|(name, index)| {
            let rest = ListOffsetsPartition::default();
            (name, ListOffsetsPartition { partition_index: index.0, current_leader_epoch: -1, timestamp, ..rest })
        });
        let topic = |(name, partitions)| ListOffsetsTopic { name, partitions, ..Default::default() };
        let topics = by_topic(partitions).map(topic).collect();
        let (isolation_level, timeout_ms) = (i8::from(self.read_committed), self.timeout_ms);
        ListOffsetsRequest { replica_id: -1, isolation_level, topics, timeout_ms, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::ListOffsets(response) = response else { return Err(ApiError::foreign()) };
        Ok(each!(response.topics, name, partitions, partition_index, |known| {
            let offset = Some(Offset(known.offset)).filter(|offset| offset.0 >= 0);
            ApiError::check(known.error_code, None).map(|()| offset)
        }))
    }
}

/// Fetches all committed offsets of a group. Sent to its coordinator.
#[derive(Clone, Debug)]
pub struct CommittedOffsets {
    pub group: Text,
    /// Requires stable offsets: waits until no open transaction has pending commits for them.
    pub is_stable: bool,
    /// Topic names by id, since newer brokers respond with ids. Offsets of unknown topics are omitted.
    pub topics: BTreeMap<TopicId, Text>,
}

impl AdminRequest for CommittedOffsets {
    type Answer = BTreeMap<TopicPartition, Offset>;

    fn request(&self) -> Request {
        offset_fetch(std::slice::from_ref(&self.group), self.is_stable)
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::OffsetFetch(response) = response else { return Err(ApiError::foreign()) };
        let (found, last) = consumer::read_committed_offsets(&response, |id| self.topics.get(&id).cloned());
        if last == ErrorCode::UNSTABLE_OFFSET_COMMIT {
            ApiError::check(last, None)?;
        }
        // Other partition-level errors do not fail the group.
        let of_group = response.groups.iter().map(|group| group.error_code).find(|code| !code.is_ok());
        ApiError::check(of_group.unwrap_or(response.error_code), None)?;
        Ok(found.into_iter().filter(|(_, at)| at.offset.0 >= 0).map(|(partition, at)| (partition, at.offset)).collect())
    }
}

/// Requests all offsets of these groups. Older versions have only `group_id`.
fn offset_fetch(groups: &[Text], require_stable: bool) -> Request {
    let group = |id: &Text| OffsetFetchRequestGroup { group_id: id.clone(), topics: None, ..Default::default() };
    let group_id = groups.first().cloned().unwrap_or_default();
    let groups = groups.iter().map(group).collect();
    OffsetFetchRequest { group_id, topics: None, groups, require_stable, ..Default::default() }.into()
}

/// The committed offsets of several groups with the same coordinator. Brokers before Kafka 3.0 answer only for the first.
/// Needs `Options::fetch_offsets_with_names`.
#[derive(Clone, Debug)]
pub struct CommittedOffsetsOfGroups<'a> {
    pub groups: &'a [Text],
    /// Leaves out the offsets in other topics.
    pub topic: Option<&'a Text>,
}

impl CommittedOffsetsOfGroups<'_> {
    fn is_wanted(&self, topic: &Text) -> bool {
        self.topic.is_none_or(|wanted| wanted == topic)
    }
}

impl AdminRequest for CommittedOffsetsOfGroups<'_> {
    type Answer = Vec<(Text, Result<BTreeMap<TopicPartition, Offset>, ApiError>)>;

    fn request(&self) -> Request {
        offset_fetch(self.groups, false)
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::OffsetFetch(response) = response else { return Err(ApiError::foreign()) };
        let offsets = |code, response: &OffsetFetchResponse| {
            ApiError::check(code, None)?;
            let (found, _) = consumer::read_committed_offsets(response, |_| None);
            let found = found.into_iter().filter(|(partition, at)| at.offset.0 >= 0 && self.is_wanted(&partition.0));
            Ok(found.map(|(partition, at)| (partition, at.offset)).collect())
        };
        if response.groups.is_empty() {
            let only = self.groups.first().map(|id| (id.clone(), offsets(response.error_code, &response)));
            return Ok(Vec::from_iter(only));
        }
        let each = response.groups.into_iter().map(|group| {
            let (id, code) = (group.group_id.clone(), group.error_code);
            if code.is_ok() && !group.topics.iter().any(|topic| self.is_wanted(&topic.name)) {
                return (id, Ok(BTreeMap::new()));
            }
            (id, offsets(code, &OffsetFetchResponse { groups: vec![group], ..Default::default() }))
        });
        Ok(each.collect())
    }
}

/// Sets a group's offsets while it has no members.
#[derive(Clone, Debug)]
pub struct AlterOffsets {
    pub group: Text,
    pub offsets: BTreeMap<TopicPartition, Offset>,
    /// Topic ids, which newer brokers require.
    pub topics: BTreeMap<Text, TopicId>,
}

impl AdminRequest for AlterOffsets {
    type Answer = ();

    fn request(&self) -> Request {
        let partitions = self.offsets.iter().map(|((name, index), offset)| {
            let partition = OffsetCommitRequestPartition {
                partition_index: index.0,
                committed_offset: offset.0,
                committed_leader_epoch: -1,
                ..Default::default()
            };
            (name, partition)
        });
        let topic = |(name, partitions)| OffsetCommitRequestTopic {
            topic_id: self.topics.get(&name).copied().unwrap_or_default(),
            name,
            partitions,
            ..Default::default()
        };
        let topics = by_topic(partitions).map(topic).collect();
        let (group_id, generation_id_or_member_epoch) = (self.group.clone(), -1);
        OffsetCommitRequest { group_id, generation_id_or_member_epoch, topics, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<(), ApiError> {
        let Response::OffsetCommit(response) = response else { return Err(ApiError::foreign()) };
        let mut codes =
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        codes.try_for_each(|code| ApiError::check(code, None))
    }
}

/// Deletes a group's offsets of topics that none of its members subscribes to.
#[derive(Clone, Debug)]
pub struct DeleteOffsets {
    pub group: Text,
    /// The topic partitions.
    pub partitions: Vec<TopicPartition>,
}

impl AdminRequest for DeleteOffsets {
    type Answer = PartitionResults<()>;

    fn request(&self) -> Request {
        let partition = |partition_index| OffsetDeleteRequestPartition { partition_index };
        let partitions = self.partitions.iter().map(|(name, index)| (name, partition(index.0)));
        let topics = by_topic(partitions).map(|(name, partitions)| OffsetDeleteRequestTopic { name, partitions });
        OffsetDeleteRequest { group_id: self.group.clone(), topics: topics.collect() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::OffsetDelete(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        Ok(each!(response.topics, name, partitions, partition_index, |known| ApiError::check(known.error_code, None)))
    }
}
