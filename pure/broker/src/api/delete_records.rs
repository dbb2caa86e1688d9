//! DeleteRecords 0 to 2: moves the start of a partition's log (KIP-107).
//!
//! 2 is flexible.

use super::authorization::Caller;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step};
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::config::{Overrides, Resource, TopicConfig};
use ::metadata::names::is_internal;
use types::{ErrorCode, Offset, PartitionIndex, Text, Uuid};
use wire::delete_records_request::DeleteRecordsPartition;
use wire::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use wire::{DeleteRecordsRequest, DeleteRecordsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DeleteRecordsRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let shard_op = |topic: &Text, part: &DeleteRecordsPartition| {
        let may = caller.may(shard, Operation::Delete, ResourceType::Topic, topic);
        let resolved = may.and_then(|()| shard.resolve(Uuid::ZERO, topic, PartitionIndex(part.partition_index)));
        let resolved = resolved.and_then(|partition| allowed(shard, topic).map(|()| partition));
        ShardOp::of_partition(resolved, PartitionOp::DeleteRecords { before: Offset(part.offset) })
    };
    let shard_ops =
        body.topics.iter().flat_map(|topic| topic.partitions.iter().map(|part| shard_op(&topic.name, part)));
    Step::all(shard_ops.collect(), move |shard, outcomes| {
        if !outcomes.iter().any(|outcome| matches!(outcome, Outcome::Deleted { .. })) {
            return respond(shard, &request, body, outcomes);
        }
        // Until the log start offsets are durable, a crash would bring the records back.
        Step::one(ShardOp::AwaitCheckpoint, move |shard, checkpointed| {
            let is_durable = matches!(checkpointed, Outcome::Changed);
            let confirm = |outcome| match outcome {
                Outcome::Deleted { .. } if !is_durable => Outcome::refused(ErrorCode::KAFKA_STORAGE_ERROR, ""),
                other => other,
            };
            respond(shard, &request, body, outcomes.into_iter().map(confirm).collect())
        })
    })
}

fn respond(shard: &mut Shard, request: &Request, body: DeleteRecordsRequest, outcomes: Vec<Outcome>) -> Step {
    let mut outcomes = outcomes.into_iter();
    let mut topics = Vec::new();
    for topic in body.topics {
        let partitions: Vec<_> = topic.partitions.iter().zip(outcomes.by_ref()).map(partition_result).collect();
        partitions.iter().for_each(|result| shard.context.metrics.error(request.key, result.error_code));
        topics.push(DeleteRecordsTopicResult { name: topic.name, partitions, ..Default::default() });
    }
    request.reply(&DeleteRecordsResponse { topics, ..Default::default() })
}

fn partition_result((requested, outcome): (&DeleteRecordsPartition, Outcome)) -> DeleteRecordsPartitionResult {
    let (error_code, low_watermark) = match outcome {
        Outcome::Deleted { log_start_offset } => (ErrorCode::NONE, log_start_offset.0),
        other => (other.into_failure().0, -1),
    };
    let partition_index = requested.partition_index;
    DeleteRecordsPartitionResult { partition_index, low_watermark, error_code, ..Default::default() }
}

/// Records may be deleted by offset only if the cleanup policy includes `delete`.
fn allowed(shard: &Shard, topic: &Text) -> Result<(), ErrorCode> {
    if is_internal(topic) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    let set = shard.context.image.overrides(&Resource::topic(topic.clone()));
    let config = TopicConfig::effective(&shard.context.settings.values, set.unwrap_or(&Overrides::new()));
    if config.cleanup_policy.delete { Ok(()) } else { Err(ErrorCode::POLICY_VIOLATION) }
}
