//! The DeleteRecords and DescribeProducers requests, which go to partition leaders.

use super::request::{AdminRequest, ApiError, PartitionResults, by_topic, each, indexes_by_topic, to_topic_partition};
use crate::TopicPartition;
use std::collections::BTreeMap;
use types::{Offset, Timestamp};
use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::describe_producers_request::TopicRequest;
use wire::{DeleteRecordsRequest, DescribeProducersRequest, Request, Response};

/// Deletes each partition's records before an offset, or before the high watermark for `None`.
#[derive(Clone, Debug)]
pub struct DeleteRecords {
    pub before: BTreeMap<TopicPartition, Option<Offset>>,
    /// The timeout on the broker.
    pub timeout_ms: i32,
}

impl AdminRequest for DeleteRecords {
    /// The new log start offset of each partition.
    type Answer = PartitionResults<Offset>;

    fn request(&self) -> Request {
        let partitions = self.before.iter().map(|((name, index), before)| {
            let offset = before.map_or(-1, |offset| offset.0);
            (name, DeleteRecordsPartition { partition_index: index.0, offset, ..Default::default() })
        });
        let topic = |(name, partitions)| DeleteRecordsTopic { name, partitions, ..Default::default() };
        let topics = by_topic(partitions).map(topic).collect();
        DeleteRecordsRequest { topics, timeout_ms: self.timeout_ms, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DeleteRecords(response) = response else { return Err(ApiError::foreign()) };
        Ok(each!(response.topics, name, partitions, partition_index, |known| {
            ApiError::check(known.error_code, None).map(|()| Offset(known.low_watermark))
        }))
    }
}

/// Describes the active producers of these partitions.
#[derive(Clone, Debug)]
pub struct DescribeProducers(pub Vec<TopicPartition>);

/// A producer's state in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer id.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i32,
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// The timestamp of its last write.
    pub last_timestamp: Timestamp,
    /// The coordinator epoch of its last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction, if any.
    pub transaction_start: Option<Offset>,
}

impl AdminRequest for DescribeProducers {
    type Answer = PartitionResults<Vec<ActiveProducer>>;

    fn request(&self) -> Request {
        let topic = |(name, partition_indexes)| TopicRequest { name, partition_indexes, ..Default::default() };
        let topics = indexes_by_topic(&self.0).map(topic).collect();
        DescribeProducersRequest { topics, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DescribeProducers(response) = response else { return Err(ApiError::foreign()) };
        let producer = |known: &wire::describe_producers_response::ProducerState| ActiveProducer {
            id: known.producer_id,
            epoch: known.producer_epoch,
            last_sequence: known.last_sequence,
            last_timestamp: Timestamp(known.last_timestamp),
            coordinator_epoch: known.coordinator_epoch,
            transaction_start: Some(Offset(known.current_txn_start_offset)).filter(|offset| offset.0 >= 0),
        };
        Ok(each!(response.topics, name, partitions, partition_index, |known| {
            let result = ApiError::check(known.error_code, known.error_message.as_ref());
            result.map(|()| known.active_producers.iter().map(producer).collect())
        }))
    }
}
