//! UnregisterController 0: removes the registration of a controller that has left the cluster.

use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::controller::{Command, Reply};
use types::NodeId;
use wire::{UnregisterControllerRequest, UnregisterControllerResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: UnregisterControllerRequest) -> Step {
    let command = Command::UnregisterController { controller: NodeId(body.controller_id) };
    Step::one(ShardOp::controller(command), move |shard, outcome| {
        let (error_code, error_message) = match outcome {
            Outcome::Controller(Reply::UnregisterController(result)) => super::error_fields(result),
            other => other.into_response_error(),
        };
        shard.context.metrics.error(request.key, error_code);
        request.reply(&UnregisterControllerResponse { error_code, error_message, ..Default::default() })
    })
}
