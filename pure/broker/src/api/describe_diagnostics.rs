//! DescribeDiagnostics 0, Vltava's own: a node's version, settings, health, metrics and recent log lines.
//!
//! A request for another node is relayed, because clients usually cannot reach a dedicated controller.

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::acl::Operation;
use types::NodeId;
use wire::{DescribeDiagnosticsRequest, DescribeDiagnosticsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeDiagnosticsRequest) -> Step {
    // The log names principals, addresses, topics and groups, whatever their ACLs.
    let allowed = Caller::of(shard, &request).may_on_cluster_or(shard, Operation::Alter, Operation::ClusterAction);
    let node = if body.node_id < 0 { shard.context.node.id } else { NodeId(body.node_id) };
    Step::one(ShardOp::Diagnose { node }.where_allowed(allowed), move |shard, outcome| {
        let response = match outcome {
            Outcome::Diagnosed(response) => *response,
            other => {
                let (error_code, error_message) = other.into_response_error();
                DescribeDiagnosticsResponse { error_code, error_message, ..Default::default() }
            }
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}
