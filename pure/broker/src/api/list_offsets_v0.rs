//! ListOffsets 0, which lists the boundaries of segments. Clients use it for the start and the end of a partition.

use super::authorization::Caller;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step, list_offsets, of_each};
use ::metadata::acl::{Operation, ResourceType};
use replica::Isolation;
use types::{ErrorCode, PartitionIndex, Text, Uuid};
use wire::legacy_list_offsets_request::LegacyPartition;
use wire::legacy_list_offsets_response::{LegacyPartitionResponse, LegacyTopicResponse};
use wire::{LegacyListOffsetsRequest, LegacyListOffsetsResponse};

/// The offsets in one response, which its partitions share evenly.
const OFFSETS_MAX: usize = 1 << 20;

pub(crate) fn start(shard: &mut Shard, request: Request, body: LegacyListOffsetsRequest) -> Step {
    let isolation = if body.replica_id >= 0 { Isolation::LogEnd } else { Isolation::HighWatermark };
    let caller = Caller::of(shard, &request);
    let partitions: usize = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    let share = OFFSETS_MAX.div_ceil(partitions.max(1));
    let shard_op = |topic: &Text, part: &LegacyPartition| -> Result<ShardOp, ErrorCode> {
        caller.may(shard, Operation::Describe, ResourceType::Topic, topic)?;
        let spec = list_offsets::query(part.timestamp, 0)?;
        let partition = shard.resolve(Uuid::ZERO, topic, PartitionIndex(part.partition_index))?;
        let count_max = usize::try_from(part.max_num_offsets).map_err(|_| ErrorCode::INVALID_REQUEST)?.min(share);
        Ok(ShardOp::Partition { partition, op: PartitionOp::ListSegmentOffsets { spec, isolation, count_max } })
    };
    let topics = body.topics.into_iter().map(|topic| (topic.name, topic.partitions)).collect();
    of_each(request, topics, shard_op, partition_result, |topics| LegacyListOffsetsResponse {
        topics: topics.into_iter().map(|(name, partitions)| LegacyTopicResponse { name, partitions }).collect(),
    })
}

fn partition_result(requested: LegacyPartition, outcome: Outcome) -> (ErrorCode, LegacyPartitionResponse) {
    let (error_code, offsets) = match outcome {
        Outcome::SegmentOffsets(offsets) => (ErrorCode::NONE, offsets.into_iter().map(|offset| offset.0).collect()),
        other => (list_offsets::error_before_v5(other.into_failure().0), Vec::new()),
    };
    (error_code, LegacyPartitionResponse { partition_index: requested.partition_index, error_code, offsets })
}
