//! AlterPartitionReassignments 0 and 1 (KIP-455): starts or cancels partition reassignments.
//!
//! 1 can forbid changing the replication factor (KIP-860).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step, error_fields};
use ::metadata::Refused;
use ::metadata::acl::Operation;
use ::metadata::controller::{Command, Reassignment, Reply};
use types::{NodeId, PartitionIndex, Text, group_by};
use wire::alter_partition_reassignments_response::{ReassignablePartitionResponse, ReassignableTopicResponse};
use wire::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: AlterPartitionReassignmentsRequest) -> Step {
    if let Err(error_code) = Caller::of(shard, &request).may_on_cluster(shard, Operation::Alter) {
        shard.context.metrics.error(request.key, error_code);
        let refused = Refused::new(error_code, error_code.to_string());
        let named = body.topics.iter().flat_map(|topic| topic.partitions.iter().map(|part| (&topic.name, part)));
        let each = named.map(|(name, part)| (name.clone(), PartitionIndex(part.partition_index), Err(refused.clone())));
        let responses = by_topic(each.collect());
        return request.reply(&AlterPartitionReassignmentsResponse { error_code, responses, ..Default::default() });
    }
    let partitions = body.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|part| Reassignment {
            topic: topic.name.detached(),
            partition: PartitionIndex(part.partition_index),
            replicas: part.replicas.as_ref().map(|ids| ids.iter().copied().map(NodeId).collect()),
        })
    });
    let allow_replication_factor_change = request.version == 0 || body.allow_replication_factor_change;
    let command =
        Command::AlterPartitionReassignments { partitions: partitions.collect(), allow_replication_factor_change };
    Step::one(ShardOp::controller(command), move |shard, outcome| {
        let mut response = AlterPartitionReassignmentsResponse {
            allow_replication_factor_change,
            error_message: None,
            ..Default::default()
        };
        match outcome {
            Outcome::Controller(Reply::AlterPartitionReassignments(results)) => response.responses = by_topic(results),
            other => (response.error_code, response.error_message) = other.into_response_error(),
        }
        request.reply_counted(shard, response.error_code, &response)
    })
}

fn by_topic(results: Vec<(Text, PartitionIndex, Result<(), Refused>)>) -> Vec<ReassignableTopicResponse> {
    let partitions = results.into_iter().map(|(topic, PartitionIndex(partition_index), result)| {
        let (error_code, error_message) = error_fields(result);
        (topic, ReassignablePartitionResponse { partition_index, error_code, error_message, ..Default::default() })
    });
    let topic = |(name, partitions)| ReassignableTopicResponse { name, partitions, ..Default::default() };
    group_by(partitions).into_iter().map(topic).collect()
}
