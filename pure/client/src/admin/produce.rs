//! A Produce request with one batch that the caller has built, so that it chooses the producer id and the sequence.

use super::request::{AdminRequest, ApiError};
use crate::TopicPartition;
use bytes::Bytes;
use types::TopicId;
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{ProduceRequest, Records, Request, Response};

/// Appends with `acks=all`.
#[derive(Clone, Debug)]
pub struct ProduceBatch {
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub batch: Bytes,
    pub timeout_ms: i32,
}

impl AdminRequest for ProduceBatch {
    type Answer = ();

    fn request(&self) -> Request {
        let (name, index) = self.partition.clone();
        let records = Some(Records::Bytes(self.batch.clone()));
        let partition_data = vec![PartitionProduceData { index: index.0, records, ..Default::default() }];
        let topic_data = vec![TopicProduceData { name, topic_id: self.topic_id, partition_data, ..Default::default() }];
        ProduceRequest { acks: -1, timeout_ms: self.timeout_ms, topic_data, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<(), ApiError> {
        let Response::Produce(response) = response else { return Err(ApiError::foreign()) };
        let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partition_responses);
        let partition = partitions.next().ok_or_else(ApiError::foreign)?;
        ApiError::check(partition.error_code, partition.error_message.as_ref())
    }
}
