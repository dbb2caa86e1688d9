//! Forwards requests to the active controller in an Envelope (KIP-590), and relays its responses. After a controller
//! failover, a request is sent to the successor.

use crate::interface::Frame;
use crate::interface::rpc::{ATTEMPT_TAG, Attempt, Rpc, RpcChannel, RpcError, tagged_fields};
use crate::requests::connections::RetainedRequest;
use crate::requests::forwarding::{CONTROLLER_WAIT_MS, Forwarding, Remainder, Route, is_premature, required_by};
use crate::requests::{SlotId, with_length};
use crate::shard::Shard;
use bytes::Bytes;
use metadata::capability::Capability;
use types::ErrorCode;
use wire::{ApiKey, EnvelopeRequest, EnvelopeResponse};

/// The timeout of a forwarded request.
const TIMEOUT_MS: u64 = 30_000;
const VERSION: i16 = 0;

impl Shard {
    /// Forwards a request to the controller, now or as soon as there is one.
    pub(crate) fn forward(&mut self, slot: SlotId, frame: Bytes, remainder: Option<Remainder>) {
        let until = self.context.now.at.plus_ms(CONTROLLER_WAIT_MS);
        let remainder = remainder.or_else(|| {
            let (request, body) = (self.api.open)(slot, frame.clone()).ok()?;
            Remainder::of_legacy(&request, body)
        });
        let attempt = Attempt::first(self.context.node.id, slot.connection.0, self.context.now.wall);
        self.try_forward(Forwarding { slot, frame, until, attempt, remainder });
    }

    fn try_forward(&mut self, mut forwarding: Forwarding) {
        // A Kafka controller may not serve these requests at all, so this node refuses them itself.
        let image = &self.context.image;
        let has_kafka_controller = || self.membership.controller().is_some_and(|id| image.is_kafka_controller(id));
        let is_gated = required_by(&forwarding.frame).is_some_and(|needed| {
            image.require(needed).is_err() || matches!(needed, Capability::Native(_)) && has_kafka_controller()
        });
        if is_gated || self.context.now.at >= forwarding.until {
            return self.handle_locally(forwarding);
        }
        if is_premature(&self.context, &forwarding.frame) {
            return self.forwardings.try_later(&mut self.context, forwarding);
        }
        if self.membership.is_active_controller(&self.context) {
            return self.handle_locally(forwarding);
        }
        let Some(to) = self.membership.controller_address() else {
            return self.forwardings.try_later(&mut self.context, forwarding);
        };
        let request = EnvelopeRequest {
            request_data: forwarding.remainder.as_ref().map_or(&forwarding.frame, |it| &it.frame).clone(),
            request_principal: self.connections.client_principal(forwarding.slot.connection),
            client_host_address: self.connections.client_address(forwarding.slot.connection),
            unknown_tagged_fields: tagged_fields([(ATTEMPT_TAG, forwarding.attempt.0.to_be_bytes())]),
        };
        forwarding.attempt = forwarding.attempt.next();
        let rpc =
            Rpc { to: &to, channel: RpcChannel::Forward, version: VERSION, request: &request, timeout_ms: TIMEOUT_MS };
        self.send_rpc(&rpc, move |shard, result| shard.forwarded(forwarding, result));
    }

    /// Redirects a request that was pending when this node lost controller leadership. Returns false if it is not a
    /// controller request, or has timed out.
    pub(crate) fn redirect_to_new_controller(&mut self, slot: SlotId) -> bool {
        let Some(RetainedRequest { key, frame, started }) = self.connections.kept(slot) else { return false };
        if self.context.now.at >= started.plus_ms(CONTROLLER_WAIT_MS) {
            return false;
        }
        let Ok((request, body)) = (self.api.open)(slot, frame.clone()) else { return false };
        if key == ApiKey::Envelope {
            self.run(slot, (self.api.refuse_envelope)(&request));
        } else {
            let Route::Controller(remainder) = (self.api.route)(self, &request, &body) else { return false };
            self.forward(slot, frame, remainder);
        }
        true
    }

    fn forwarded(&mut self, forwarding: Forwarding, result: Result<EnvelopeResponse, RpcError>) {
        match result {
            Ok(EnvelopeResponse { error_code: ErrorCode::NONE, response_data: Some(data), .. }) => {
                let frame = match forwarding.remainder {
                    Some(remainder) => (remainder.merge)(data),
                    None => Ok(with_length(&data)),
                };
                match frame {
                    Ok(frame) => self.respond(forwarding.slot, Some(Frame::of(frame))),
                    Err(error) => self.drop_client(
                        forwarding.slot,
                        format!("malformed response from the active controller: {error}"),
                    ),
                }
            }
            // A client negotiates versions once per connection, and the controller may have changed since.
            Ok(EnvelopeResponse { error_code: ErrorCode::UNSUPPORTED_VERSION, .. }) => {
                let reason = "the active controller does not support the version of a forwarded request";
                self.drop_client(forwarding.slot, reason.to_owned());
            }
            // The request was not executed, or its fate is unknown. Retry, as the client would.
            Ok(_) | Err(RpcError::Closed(_)) => self.forwardings.try_later(&mut self.context, forwarding),
            Err(RpcError::TimedOut | RpcError::Malformed(_) | RpcError::Unsupported(_)) => {
                self.handle_locally(forwarding)
            }
        }
    }

    fn drop_client(&mut self, slot: SlotId, reason: String) {
        if self.connections.is_open(slot.connection) {
            self.drop_connection(slot.connection, Some(reason));
        }
    }

    /// Retries the requests that wait for a controller.
    pub(crate) fn retry_forwarding(&mut self) {
        for forwarding in self.forwardings.take() {
            self.try_forward(forwarding);
        }
    }

    /// Handles the request on this node: as the controller, or to return NOT_CONTROLLER in the request's own response
    /// format.
    fn handle_locally(&mut self, forwarding: Forwarding) {
        if !self.connections.is_open(forwarding.slot.connection) {
            return;
        }
        let started = (self.api.open)(forwarding.slot, forwarding.frame)
            .ok()
            .and_then(|(request, body)| (self.api.start)(self, request, body).ok());
        match started {
            Some(step) => self.run(forwarding.slot, step),
            None => self.drop_connection(forwarding.slot.connection, Some("malformed request".to_owned())),
        }
    }
}
