//! DeleteRecords 0 to 2: moves the start of a partition's log (KIP-107).
//!
//! 2 is flexible.

use super::authorization::Caller;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step, of_each};
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::config::{Overrides, Resource, TopicConfig};
use ::metadata::names::is_internal;
use types::{ErrorCode, Offset, PartitionIndex, Text, Uuid};
use wire::delete_records_request::DeleteRecordsPartition;
use wire::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use wire::{DeleteRecordsRequest, DeleteRecordsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DeleteRecordsRequest) -> Step {
    let topics = body.topics.into_iter().map(|topic| (topic.name, topic.partitions)).collect();
    let caller = Caller::of(shard, &request);
    let shard_op = |topic: &Text, part: &DeleteRecordsPartition| {
        let may = caller.may(shard, Operation::Delete, ResourceType::Topic, topic);
        let resolved = may.and_then(|()| shard.resolve(Uuid::ZERO, topic, PartitionIndex(part.partition_index)));
        let resolved = resolved.and_then(|partition| allowed(shard, topic).map(|()| partition));
        ShardOp::of_partition(resolved, PartitionOp::DeleteRecords { before: Offset(part.offset) })
    };
    of_each(request, topics, shard_op, partition_result, |topics| {
        let topic = |(name, partitions)| DeleteRecordsTopicResult { name, partitions, ..Default::default() };
        DeleteRecordsResponse { topics: topics.into_iter().map(topic).collect(), ..Default::default() }
    })
}

fn partition_result(requested: DeleteRecordsPartition, outcome: Outcome) -> (ErrorCode, DeleteRecordsPartitionResult) {
    let (error_code, low_watermark) = match outcome {
        Outcome::Deleted { log_start_offset } => (ErrorCode::NONE, log_start_offset.0),
        other => (other.into_failure().0, -1),
    };
    let partition_index = requested.partition_index;
    (error_code, DeleteRecordsPartitionResult { partition_index, low_watermark, error_code, ..Default::default() })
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
