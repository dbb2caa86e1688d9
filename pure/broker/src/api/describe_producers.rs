//! DescribeProducers 0: the idempotent and transactional producers that a partition remembers (KIP-664).

use super::authorization::Caller;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step, of_each};
use ::metadata::acl::{Operation, ResourceType};
use log::Producer;
use types::{ErrorCode, Offset, PartitionIndex, ProducerId, Text, Uuid};
use wire::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use wire::{DescribeProducersRequest, DescribeProducersResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeProducersRequest) -> Step {
    let topics = body.topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect();
    let caller = Caller::of(shard, &request);
    let shard_op = |topic: &Text, index: &i32| -> Result<ShardOp, ErrorCode> {
        caller.may(shard, Operation::Read, ResourceType::Topic, topic)?;
        let partition = shard.resolve(Uuid::ZERO, topic, PartitionIndex(*index))?;
        Ok(ShardOp::Partition { partition, op: PartitionOp::Producers })
    };
    of_each(request, topics, shard_op, partition_result, |topics| {
        let topic = |(name, partitions)| TopicResponse { name, partitions, ..Default::default() };
        DescribeProducersResponse { topics: topics.into_iter().map(topic).collect(), ..Default::default() }
    })
}

fn partition_result(partition_index: i32, outcome: Outcome) -> (ErrorCode, PartitionResponse) {
    let mut result = PartitionResponse { partition_index, ..Default::default() };
    match outcome {
        Outcome::Producers(producers) => result.active_producers = producers.iter().map(producer_state).collect(),
        other => {
            let (code, message) = other.into_failure();
            result.error_code = code;
            result.error_message = Some(Text::from(if message.is_empty() { code.to_string() } else { message }));
        }
    }
    (result.error_code, result)
}

fn producer_state((id, producer): &(ProducerId, Producer)) -> ProducerState {
    ProducerState {
        producer_id: id.0,
        producer_epoch: i32::from(producer.epoch.0),
        last_sequence: producer.last_sequence().0,
        last_timestamp: producer.last_timestamp.0,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.transaction_start.unwrap_or(Offset::NONE).0,
        ..Default::default()
    }
}
