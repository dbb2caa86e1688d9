//! Envelope 0 (KIP-590): a client request that another broker forwarded to the active controller.

use super::{Refused, Request, Shard, Step};
use crate::requests::Envelope;
use crate::requests::authorizer::Requester;
use crate::requests::forwarding::is_for_controller;
use bytes::Bytes;
use std::sync::Arc;
use types::ErrorCode;
use types::codec::{DecodeError, Reader, Writer};
use wire::{EnvelopeRequest, EnvelopeResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: Reader) -> Result<Step, DecodeError> {
    let forwarded: EnvelopeRequest = request.decode(body)?;
    // A controller that has not loaded the ACLs would deny requests that they allow.
    let has_acls = shard.membership.knows_image() || shard.authorization.authorizer().is_none();
    if !shard.membership.is_active_controller(&shard.context) || !has_acls {
        return Ok(refuse(shard, &request, ErrorCode::NOT_CONTROLLER));
    }
    if !shard.repeated_attempts.admit(&forwarded.unknown_tagged_fields) {
        types::mark!("overtaken-envelope-refused");
        return Ok(refuse(shard, &request, ErrorCode::NOT_CONTROLLER));
    }
    let requester = forwarded
        .request_principal
        .and_then(|principal| Requester::from_envelope(principal, &forwarded.client_host_address));
    if requester.is_none() && shard.authorization.authorizer().is_some() {
        return Ok(refuse(shard, &request, ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE));
    }
    match super::open(request.slot, forwarded.request_data) {
        Ok((inner, body)) if is_for_controller(inner.key) => {
            let requester = Arc::new(requester.unwrap_or_default());
            let envelope = Envelope { requester, correlation_id: request.correlation_id, version: request.version };
            super::start(shard, Request { envelope: Some(envelope), ..inner }, body)
        }
        Ok(_) | Err(Refused::Respond { .. }) => Ok(refuse(shard, &request, ErrorCode::INVALID_REQUEST)),
        // The forwarding broker then closes the client's connection, which makes the client negotiate versions again.
        Err(Refused::Close(_) | Refused::Unsupported(_)) => Ok(refuse(shard, &request, ErrorCode::UNSUPPORTED_VERSION)),
    }
}

/// The controller lost its leadership, so the forwarding broker must retry with the next one.
pub(crate) fn refuse_envelope(request: &Request) -> Step {
    request.reply(&EnvelopeResponse { error_code: ErrorCode::NOT_CONTROLLER, ..Default::default() })
}

fn refuse(shard: &mut Shard, request: &Request, error_code: ErrorCode) -> Step {
    request.reply_counted(shard, error_code, &EnvelopeResponse { error_code, ..Default::default() })
}

/// Wraps a response in an Envelope response.
pub(super) fn wrap(envelope: &Envelope, inner: Writer) -> Bytes {
    assert!(inner.splices.is_empty(), "the controller's response has no splices");
    let response_data = Some(inner.buffer.freeze().slice(wire::LENGTH_BYTES..));
    let response = EnvelopeResponse { response_data, ..Default::default() };
    wire::encode_response(envelope.correlation_id, envelope.version, &response).buffer.freeze()
}
