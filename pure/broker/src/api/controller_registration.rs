//! ControllerRegistration 0 (KIP-919): records a controller's listeners and supported features.

use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::membership::controller_registration;
use ::metadata::controller::Reply;
use types::ErrorCode;
use wire::{ControllerRegistrationRequest, ControllerRegistrationResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ControllerRegistrationRequest) -> Step {
    if !shard.membership.is_active_controller(&shard.context) {
        return respond(shard, &request, Outcome::refused(ErrorCode::NOT_CONTROLLER, ""));
    }
    let operation = ShardOp::controller(controller_registration::command(&body));
    Step::one(operation, move |shard, outcome| respond(shard, &request, outcome))
}

fn respond(shard: &mut Shard, request: &Request, outcome: Outcome) -> Step {
    let (error_code, error_message) = match outcome {
        Outcome::Controller(Reply::RegisterController(Ok(()))) => (ErrorCode::NONE, None),
        failure => failure.into_response_error(),
    };
    shard.context.metrics.error(request.key, error_code);
    request.reply(&ControllerRegistrationResponse { error_code, error_message, ..Default::default() })
}
