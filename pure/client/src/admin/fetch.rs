//! A Fetch request that returns one partition's batches unparsed, including the control batches that a consumer hides.

use super::request::{AdminRequest, ApiError};
use crate::TopicPartition;
use bytes::Bytes;
use types::{LeaderEpoch, Offset, TopicId};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::fetch_response::PartitionData;
use wire::{FetchRequest, Records, Request, Response};

const FETCH_BYTES_MAX: i32 = 1 << 20;
const WAIT_MS: i32 = 500;

/// Reads from `offset`, up to the high watermark. The broker refuses it in any other leader epoch.
#[derive(Clone, Debug)]
pub struct FetchBatches {
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
}

impl AdminRequest for FetchBatches {
    /// The first batch may begin below the offset, and the last one may be truncated.
    type Answer = Bytes;

    fn request(&self) -> Request {
        let (topic, index) = self.partition.clone();
        let partitions = vec![FetchPartition {
            partition: index.0,
            current_leader_epoch: self.leader_epoch.0,
            fetch_offset: self.offset.0,
            partition_max_bytes: FETCH_BYTES_MAX,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic, topic_id: self.topic_id, partitions, ..Default::default() }];
        FetchRequest { max_wait_ms: WAIT_MS, min_bytes: 1, topics, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Bytes, ApiError> {
        match only_partition(response)?.records {
            Some(Records::Bytes(bytes)) => Ok(bytes),
            Some(Records::External { .. }) | None => Ok(Bytes::new()),
        }
    }
}

/// The data of the one partition that was fetched.
pub(super) fn only_partition(response: Response) -> Result<PartitionData, ApiError> {
    let Response::Fetch(response) = response else { return Err(ApiError::foreign()) };
    ApiError::check(response.error_code, None)?;
    // A throttled response has no partitions.
    let partition = response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
    ApiError::check(partition.error_code, None)?;
    Ok(partition)
}
