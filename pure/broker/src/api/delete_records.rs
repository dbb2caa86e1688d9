//! DeleteRecords 0 to 2: moves the start of a partition's log (KIP-107).
//!
//! 2 is flexible.

use super::authorization::Caller;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step};
use crate::interface::operation::UPLOAD_WAIT_MAX_MS;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::config::TopicConfig;
use ::metadata::names::is_internal;
use types::{ErrorCode, Offset, PartitionIndex, Text, Uuid};
use wire::delete_records_request::DeleteRecordsPartition;
use wire::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use wire::{DeleteRecordsRequest, DeleteRecordsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DeleteRecordsRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let is_from_link = super::alter_mirror::is_from_link(shard, &body.unknown_tagged_fields);
    let resolve = |topic: &Text, part: &DeleteRecordsPartition| {
        let may = caller.may(shard, Operation::Delete, ResourceType::Topic, topic);
        let resolved = may.and_then(|()| shard.resolve(Uuid::ZERO, topic, PartitionIndex(part.partition_index)));
        (resolved.and_then(|partition| allowed(shard, topic, is_from_link?).map(|()| partition)), Offset(part.offset))
    };
    let targets: Vec<_> =
        body.topics.iter().flat_map(|topic| topic.partitions.iter().map(|part| resolve(&topic.name, part))).collect();
    let timeout_ms = u64::from(body.timeout_ms.max(0).unsigned_abs());
    let upload_until = shard.context.now.at.plus_ms((timeout_ms / 2).min(UPLOAD_WAIT_MAX_MS));
    let delete = |(resolved, before): &(_, Offset)| {
        ShardOp::of_partition(*resolved, PartitionOp::DeleteRecords { before: *before, upload_until })
    };
    let until = shard.context.now.at.plus_ms(timeout_ms);
    Step::all(targets.iter().map(delete).collect(), move |shard, mut outcomes| {
        // A crash would bring the records back until the log start offsets are durable, and an election until the
        // followers have them.
        let mut deleted = Vec::new();
        let mut waits = vec![ShardOp::AwaitPacedCheckpoint];
        for (at, (outcome, (resolved, _))) in outcomes.iter().zip(targets).enumerate() {
            if let Outcome::Deleted { log_start_offset: offset } = *outcome {
                deleted.push(at);
                waits.push(ShardOp::of_partition(resolved, PartitionOp::AwaitLogStart { offset, until }));
            }
        }
        if deleted.is_empty() {
            return respond(shard, &request, body, outcomes);
        }
        Step::all(waits, move |shard, waited| {
            let mut waited = waited.into_iter();
            let is_durable = matches!(waited.next(), Some(Outcome::Changed));
            for (at, replicated) in deleted.into_iter().zip(waited) {
                outcomes[at] =
                    if is_durable { replicated } else { Outcome::refused(ErrorCode::KAFKA_STORAGE_ERROR, "") };
            }
            respond(shard, &request, body, outcomes)
        })
    })
}

fn respond(shard: &mut Shard, request: &Request, body: DeleteRecordsRequest, outcomes: Vec<Outcome>) -> Step {
    let mut outcomes = outcomes.into_iter();
    let mut topics = Vec::new();
    for topic in body.topics {
        let partitions: Vec<_> = topic.partitions.iter().zip(outcomes.by_ref()).map(partition_result).collect();
        request.count_errors(shard, partitions.iter().map(|result| result.error_code));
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

/// Records may be deleted by offset only if the cleanup policy includes `delete`. A mirror starts where its source does.
fn allowed(shard: &Shard, topic: &Text, is_from_link: bool) -> Result<(), ErrorCode> {
    let image = &shard.context.image;
    if image.topic_by_name(topic).is_some_and(|topic| image.read_only_mirror(topic.id).is_some()) {
        return if is_from_link { Ok(()) } else { Err(ErrorCode::POLICY_VIOLATION) };
    }
    if is_internal(topic) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    let config = TopicConfig::effective(&shard.context.settings.values, image.topic_overrides(topic));
    if config.cleanup_policy.delete { Ok(()) } else { Err(ErrorCode::POLICY_VIOLATION) }
}
