//! Registers this node as a controller (KIP-919). Kafka checks feature updates against these registrations, and both brokers
//! tell from them which controllers run Kafka.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::rpc::{Rpc, RpcChannel};
use crate::membership::Membership;
use crate::membership::auto_join::is_broker_only;
use metadata::controller::Command;
use metadata::register_controller_record::{ControllerEndpoint, ControllerFeature};
use metadata::{Endpoint, RegisterControllerRecord};
use types::{ErrorCode, Instant, Uuid};
use wire::ControllerRegistrationRequest;
use wire::controller_registration_request::{Feature, Listener};

const TIMEOUT_MS: u64 = 5_000;
const BACKOFF_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct ControllerRegistration {
    incarnation: Option<Uuid>,
    not_before: Option<Instant>,
}

impl Membership {
    /// Registers unless the metadata shows this process's registration. Called periodically.
    pub(super) fn register_controller(&mut self, context: &mut Context) {
        let (id, now) = (context.node.id, context.now.at);
        let is_due = self.controller_registration.not_before.is_none_or(|at| at <= now);
        let is_controller = !is_broker_only(context) && self.quorum().is_some();
        let is_supported = context.image.supports_controller_registration();
        let endpoint = context.node.controller_endpoint.clone();
        let Some(endpoint) = endpoint.filter(|_| is_due && is_controller && is_supported) else {
            return;
        };
        let incarnation =
            *self.controller_registration.incarnation.get_or_insert_with(|| Uuid::random(&mut context.rng));
        if context.image.controller(id).is_some_and(|registered| registered.incarnation_id == incarnation) {
            return;
        }
        let request = &request(context, incarnation, endpoint);
        if self.is_active_controller(context) {
            self.decide(context, &command(request));
            return self.drive_quorum(context);
        }
        let Some(to) = &self.controller_address() else { return };
        self.controller_registration.not_before = Some(now.plus_ms(BACKOFF_MS));
        let rpc = Rpc { to, channel: RpcChannel::ControllerRegistration, version: 0, request, timeout_ms: TIMEOUT_MS };
        self.send_rpc(context, &rpc, |membership, context, response| {
            match response.map(|response| (response.error_code, response.error_message.unwrap_or_default())) {
                Ok((ErrorCode::NONE | ErrorCode::NOT_CONTROLLER, _)) => {
                    membership.controller_registration.not_before = None
                }
                Ok((code, message)) => {
                    context.log(Level::Warn, format!("controller registration failed, retrying: {code}: {message}"))
                }
                Err(error) => context.log(Level::Debug, format!("controller registration failed, retrying: {error}")),
            }
        });
    }
}

fn request(context: &Context, incarnation_id: Uuid, endpoint: Endpoint) -> ControllerRegistrationRequest {
    let Endpoint { name, host, port, security_protocol } = endpoint;
    let feature = |(name, min_supported_version, max_supported_version)| Feature {
        name,
        min_supported_version,
        max_supported_version,
        ..Default::default()
    };
    ControllerRegistrationRequest {
        controller_id: context.node.id.0,
        incarnation_id,
        listeners: vec![Listener { name, host, port, security_protocol, ..Default::default() }],
        features: context.node.features(&context.given).into_iter().map(feature).collect(),
        ..Default::default()
    }
}

/// The command that records a registration, this node's or another's.
pub(crate) fn command(request: &ControllerRegistrationRequest) -> Command {
    Command::RegisterController(Box::new(RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        end_points: request.listeners.iter().map(endpoint).collect(),
        features: request.features.iter().map(feature).collect(),
        ..Default::default()
    }))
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
