//! Inbound and outbound request state: connections, authentication, authorization, quotas, pending calls, fetch
//! sessions and links to other nodes.
//!
//! Contains no request handlers. Continuations are closures over a type `S`, so that this module does not depend on the
//! shard.

pub(crate) mod authorizer;
mod cache;
pub(crate) mod calls;
pub(crate) mod client_metrics;
mod client_networks;
pub(crate) mod connections;
pub(crate) mod fetch_session;
pub(crate) mod forward_attempts;
pub(crate) mod forwarding;
pub(crate) mod listener_policies;
pub(crate) mod peer_auth;
mod peer_versions;
pub(crate) mod peers;
pub(crate) mod quotas;
pub(crate) mod sasl_authentication;
pub(crate) mod throttle_time;
pub(crate) mod unsupported;
pub(crate) mod usage;

use crate::interface::ConnId;
use crate::requests::authorizer::Requester;
use bytes::Bytes;
use std::sync::Arc;
use types::Text;
use types::codec::Reader;
use wire::ApiKey;

/// A request's position in its connection's response order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlotId {
    pub connection: ConnId,
    pub number: u64,
}

/// The header and origin of a request, as passed to its handler.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub slot: SlotId,
    pub key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<Text>,
    pub bytes: usize,
    /// Set for a forwarded request, whose response is wrapped too.
    pub envelope: Option<Envelope>,
}

impl Request {
    /// Whether Kafka 4 has removed this version (KIP-896).
    pub fn is_legacy(&self) -> bool {
        self.version < *self.key.versions().start()
    }
}

/// The Envelope request that carried a forwarded request.
#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    /// The client that sent the request to the forwarding node.
    pub requester: Arc<Requester>,
    pub correlation_id: i32,
    pub version: i16,
}

/// Why a request does not start.
pub(crate) enum Refused {
    Close(String),
    /// The connection is closed, and the client reported.
    Unsupported(unsupported::Unsupported),
    /// The response is sent without decoding the request.
    Respond {
        key: ApiKey,
        frame: Bytes,
    },
}

/// Decodes a request header and leaves the reader at the body.
pub(crate) type ReadHeader = fn(SlotId, Bytes) -> Result<(Request, Reader), Refused>;

/// Makes a frame of a message by prefixing its length.
pub(crate) fn with_length(message: &[u8]) -> Bytes {
    let length = i32::try_from(message.len()).expect("a frame's length is an i32");
    [&length.to_be_bytes()[..], message].concat().into()
}
