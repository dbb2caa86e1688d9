//! OffsetForLeaderEpoch 0 to 4: the end offset of a leader epoch (KIP-279, KIP-320).
//!
//! 3 names the replica, 4 is flexible.

use super::authorization::Caller;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step, of_each};
use ::metadata::acl::{Operation, ResourceType};
use types::{ErrorCode, LeaderEpoch, PartitionIndex, Text, Uuid};
use wire::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use wire::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use wire::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: OffsetForLeaderEpochRequest) -> Step {
    let topics = body.topics.into_iter().map(|topic| (topic.topic, topic.partitions)).collect();
    // Both replicas and consumers send this request.
    let caller = Caller::of(shard, &request);
    let is_node = caller.runs(shard, Operation::ClusterAction);
    let shard_op = |topic: &Text, part: &OffsetForLeaderPartition| -> Result<ShardOp, ErrorCode> {
        let epoch = LeaderEpoch(part.leader_epoch);
        let current_leader_epoch = LeaderEpoch(part.current_leader_epoch);
        if !is_node {
            caller.may(shard, Operation::Describe, ResourceType::Topic, topic)?;
        }
        let partition = shard.resolve(Uuid::ZERO, topic, PartitionIndex(part.partition))?;
        Ok(ShardOp::Partition { partition, op: PartitionOp::EpochEnd { epoch, current_leader_epoch } })
    };
    of_each(request, topics, shard_op, partition_result, |topics| {
        let topic = |(topic, partitions)| OffsetForLeaderTopicResult { topic, partitions, ..Default::default() };
        OffsetForLeaderEpochResponse { topics: topics.into_iter().map(topic).collect(), ..Default::default() }
    })
}

fn partition_result(requested: OffsetForLeaderPartition, outcome: Outcome) -> (ErrorCode, EpochEndOffset) {
    let (error_code, leader_epoch, end_offset) = match outcome {
        Outcome::EpochEnd { epoch, end_offset } => (ErrorCode::NONE, epoch.0, end_offset.0),
        other => (other.into_failure().0, -1, -1),
    };
    let partition = requested.partition;
    (error_code, EpochEndOffset { partition, leader_epoch, end_offset, error_code, ..Default::default() })
}
