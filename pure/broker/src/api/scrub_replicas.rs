//! ScrubReplicas 0, Vltava's own: starts scrubs of this broker's replicas, or returns their state.

use super::authorization::Caller;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step, of_each};
use crate::interface::repair::ScrubRequest;
use ::metadata::acl::Operation;
use types::{ErrorCode, Offset, PartitionIndex, Text, Uuid};
use wire::scrub_replicas_response::{ScrubbedPartitionResult, ScrubbedTopicResult};
use wire::{ScrubReplicasRequest, ScrubReplicasResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ScrubReplicasRequest) -> Step {
    let allowed = Caller::of(shard, &request).may_on_cluster_or(shard, Operation::Alter, Operation::ClusterAction);
    let scrub = ScrubRequest {
        max_age_ms: u64::try_from(body.max_age_ms).unwrap_or(0),
        from: Offset(body.start_offset.max(0)),
    };
    let topics = body.topics.into_iter().map(|topic| (topic.name.detached(), topic.partitions)).collect();
    let shard_op = |name: &Text, index: &i32| -> Result<ShardOp, ErrorCode> {
        let partition = allowed.and(shard.resolve(Uuid::ZERO, name, PartitionIndex(*index)))?;
        Ok(ShardOp::Partition { partition, op: PartitionOp::Scrub(scrub) })
    };
    of_each(request, topics, shard_op, result, |topics| {
        let topic = |(name, partitions)| ScrubbedTopicResult { name, partitions, ..Default::default() };
        ScrubReplicasResponse { topics: topics.into_iter().map(topic).collect(), ..Default::default() }
    })
}

fn result(partition_index: i32, outcome: Outcome) -> (ErrorCode, ScrubbedPartitionResult) {
    let (state, (error_code, error_message)) = match outcome {
        Outcome::Scrub(state) => (state as i8, (ErrorCode::NONE, None)),
        other => (0, other.into_response_error()),
    };
    (error_code, ScrubbedPartitionResult { partition_index, error_code, error_message, state, ..Default::default() })
}
