//! ControllerRegistration 0 (KIP-919): records a controller's listeners and supported features.

use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::RegisterControllerRecord;
use ::metadata::controller::{Command, Reply};
use ::metadata::register_controller_record::{ControllerEndpoint, ControllerFeature};
use types::ErrorCode;
use wire::controller_registration_request::{Feature, Listener};
use wire::{ControllerRegistrationRequest, ControllerRegistrationResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ControllerRegistrationRequest) -> Step {
    if !shard.membership.is_active_controller(&shard.context) {
        return respond(shard, &request, Outcome::refused(ErrorCode::NOT_CONTROLLER, ""));
    }
    let registration = RegisterControllerRecord {
        controller_id: body.controller_id,
        incarnation_id: body.incarnation_id,
        end_points: body.listeners.iter().map(endpoint).collect(),
        features: body.features.iter().map(feature).collect(),
        ..Default::default()
    };
    let operation = ShardOp::controller(Command::RegisterController(Box::new(registration)));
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

fn endpoint(listener: &Listener) -> ControllerEndpoint {
    ControllerEndpoint {
        name: listener.name.detached(),
        host: listener.host.detached(),
        port: listener.port,
        security_protocol: listener.security_protocol,
        ..Default::default()
    }
}

fn feature(feature: &Feature) -> ControllerFeature {
    ControllerFeature {
        name: feature.name.detached(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
        ..Default::default()
    }
}
