//! RPCs to other nodes: addresses, channels, encoding and errors.

use crate::interface::security::PeerListener;
use bytes::{Bytes, BytesMut};
use std::fmt;
use types::Text;
use types::codec::Reader;
use wire::{Call, ResponseHeader};

/// Where a node is reached.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub host: Text,
    pub port: u16,
    pub side: PeerListener,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// The tagged field of a partition in Fetch by which a follower says that its disk takes no more. Apache Kafka passes it over.
pub(crate) const FULL_TAG: u32 = 10_000;

/// Selects the connection to a node, so that slow requests do not delay urgent ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RpcChannel {
    /// Reads and writes of share state.
    ShareState,
    /// Writes to dead-letter topics.
    DeadLetters,
    /// Fetches of the metadata log.
    Metadata,
    /// Votes and leader announcements.
    Election,
    /// Broker heartbeats. The controller suspects the broker when this connection closes.
    Heartbeat,
    /// What this broker asks of the controller.
    Controller,
    /// Clients' requests that only the controller answers.
    Forward,
    /// Fetches of partitions.
    Replica,
    /// Whether partitions are in a transaction.
    Transactions,
    /// Ends of transactions, which wait for followers.
    Markers,
    /// Whether a node that may be dead is.
    Probe,
}

/// Why an RPC has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RpcError {
    /// The connection could not be made, or it broke.
    Closed(String),
    /// The time is up; an answer that comes now is thrown away.
    TimedOut,
    /// The answer makes no sense.
    Malformed(String),
}

impl fmt::Display for RpcError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RpcError::Closed(reason) => f.write_str(reason),
            RpcError::TimedOut => f.write_str("request timed out"),
            RpcError::Malformed(reason) => write!(f, "malformed response: {reason}"),
        }
    }
}

/// A request to another node.
pub(crate) struct Rpc<'a, C> {
    pub to: &'a Address,
    pub channel: RpcChannel,
    pub version: i16,
    pub request: &'a C,
    pub timeout_ms: u64,
}

/// An encoded request that has no correlation id yet.
pub(crate) struct EncodedRpc {
    pub to: Address,
    pub channel: RpcChannel,
    pub timeout_ms: u64,
    frame: BytesMut,
}

impl<C: Call> Rpc<'_, C> {
    /// `sender` is the client id that the other node sees.
    pub fn encode(&self, sender: &Text) -> EncodedRpc {
        let frame = wire::encode_request_around(0, Some(sender), self.version, self.request).buffer;
        EncodedRpc { to: self.to.clone(), channel: self.channel, timeout_ms: self.timeout_ms, frame }
    }
}

impl EncodedRpc {
    pub fn numbered(mut self, correlation_id: i32) -> Bytes {
        wire::number_request(&mut self.frame, correlation_id);
        self.frame.freeze()
    }
}

/// Decodes the response to a request of type `C`.
pub(crate) fn decode_response<C: Call>(answer: Result<Bytes, RpcError>, version: i16) -> Result<C::Response, RpcError> {
    let mut reader = Reader::new(answer?);
    let header = ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version));
    let response = header.and_then(|_| C::decode_response(&mut reader, version));
    response.map_err(|error| RpcError::Malformed(error.to_string()))
}
