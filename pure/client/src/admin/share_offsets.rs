//! Requests that list, alter and delete the start offsets of a share group. Its group coordinator serves them.

use super::request::{AdminRequest, ApiError, PartitionResults, by_topic, each, to_topic_partition};
use crate::TopicPartition;
use std::collections::BTreeMap;
use types::{LeaderEpoch, Offset, Text};
use wire::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use wire::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use wire::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use wire::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, Request, Response,
};

/// A share group's progress in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOffset {
    /// The share-partition start offset: delivery of all earlier records is complete. `None` until the first fetch
    /// applies `share.auto.offset.reset`.
    pub start_offset: Option<Offset>,
    /// The leader epoch with which the state was last written.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The records from the start offset on whose delivery is not complete. Kafka reports it since 4.2.
    pub lag: Option<i64>,
}

/// Lists all partitions for which a share group has state.
#[derive(Clone, Debug)]
pub struct ListShareOffsets(pub Text);

impl AdminRequest for ListShareOffsets {
    type Answer = PartitionResults<ShareOffset>;

    fn request(&self) -> Request {
        let group =
            DescribeShareGroupOffsetsRequestGroup { group_id: self.0.clone(), topics: None, ..Default::default() };
        DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DescribeShareGroupOffsets(response) = response else { return Err(ApiError::foreign()) };
        let group = response.groups.first().ok_or_else(ApiError::foreign)?;
        ApiError::check(group.error_code, group.error_message.as_ref())?;
        let mut offsets = each!(group.topics, topic_name, partitions, partition_index, |partition| {
            ApiError::check(partition.error_code, partition.error_message.as_ref()).map(|()| ShareOffset {
                start_offset: (partition.start_offset >= 0).then_some(Offset(partition.start_offset)),
                leader_epoch: (partition.leader_epoch >= 0).then_some(LeaderEpoch(partition.leader_epoch)),
                lag: (partition.lag >= 0).then_some(partition.lag),
            })
        });
        offsets.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(offsets)
    }
}

/// Sets the start offsets of an empty share group, and discards the delivery state of those partitions.
#[derive(Clone, Debug)]
pub struct AlterShareOffsets {
    pub group: Text,
    pub offsets: BTreeMap<TopicPartition, Offset>,
}

impl AdminRequest for AlterShareOffsets {
    type Answer = PartitionResults<()>;

    fn request(&self) -> Request {
        let partitions = self.offsets.iter().map(|((name, index), offset)| {
            let rest = AlterShareGroupOffsetsRequestPartition::default();
            (name, AlterShareGroupOffsetsRequestPartition { partition_index: index.0, start_offset: offset.0, ..rest })
        });
        let topic = |(topic_name, partitions)| AlterShareGroupOffsetsRequestTopic {
            topic_name,
            partitions,
            ..Default::default()
        };
        let topics = by_topic(partitions).map(topic).collect();
        AlterShareGroupOffsetsRequest { group_id: self.group.clone(), topics, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::AlterShareGroupOffsets(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let results = each!(response.responses, topic_name, partitions, partition_index, |partition| {
            ApiError::check(partition.error_code, partition.error_message.as_ref())
        });
        // Setting the same offsets again is harmless, so one retriable failure repeats the whole request.
        match results.iter().find_map(|(_, result)| result.as_ref().err().filter(|error| error.is_retriable())) {
            Some(error) => Err(error.clone()),
            None => Ok(results),
        }
    }
}

/// Deletes an empty share group's state for whole topics.
#[derive(Clone, Debug)]
pub struct DeleteShareOffsets {
    pub group: Text,
    pub topics: Vec<Text>,
}

impl AdminRequest for DeleteShareOffsets {
    type Answer = BTreeMap<Text, Result<(), ApiError>>;

    fn request(&self) -> Request {
        let topic =
            |name: &Text| DeleteShareGroupOffsetsRequestTopic { topic_name: name.clone(), ..Default::default() };
        let topics = self.topics.iter().map(topic).collect();
        DeleteShareGroupOffsetsRequest { group_id: self.group.clone(), topics, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DeleteShareGroupOffsets(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let results = response.responses.iter().map(|topic| {
            (topic.topic_name.detached(), ApiError::check(topic.error_code, topic.error_message.as_ref()))
        });
        Ok(results.collect())
    }
}
