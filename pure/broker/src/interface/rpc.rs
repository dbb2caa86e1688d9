//! RPCs to other nodes: addresses, channels, encoding and errors.

use crate::interface::security::PeerListener;
use bytes::{Bytes, BytesMut};
use std::fmt;
use types::Text;
use types::codec::{DecodeError, Reader, TaggedFields};
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::{ApiKey, ApiVersionsRequest, Call, ListOffsetsRequest, RequestHeader, ResponseHeader};

/// The address of a node.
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

/// The first version of ApiVersions with tagged fields and the metadata offset.
const API_VERSIONS_TAGGED: i16 = 3;

/// An ApiVersions request that names its software, as it must from that version on.
pub(crate) fn software_request(unknown_tagged_fields: TaggedFields) -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: Text::from_static("vltava"),
        client_software_version: Text::from_static(env!("CARGO_PKG_VERSION")),
        unknown_tagged_fields,
        ..Default::default()
    }
}

/// A consumer's ListOffsets request for the high watermarks of partitions, given by topic name and index.
pub(crate) fn latest_offsets_request(partitions: &[(Text, i32)]) -> ListOffsetsRequest {
    const LATEST: i64 = -1;
    let partition = |(_, partition_index): &(Text, i32)| ListOffsetsPartition {
        partition_index: *partition_index,
        timestamp: LATEST,
        ..Default::default()
    };
    let topic = |partitions: &[(Text, i32)]| ListOffsetsTopic {
        name: partitions[0].0.clone(),
        partitions: partitions.iter().map(partition).collect(),
        ..Default::default()
    };
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(topic).collect();
    ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }
}

/// The tagged field of a Fetch partition with which a follower reports a full disk. Apache Kafka ignores it.
pub(crate) const FULL_TAG: u32 = 10_000;
/// The tagged field of a fetched partition with the leader's purged offset. Apache Kafka ignores it.
pub(crate) const PURGED_TAG: u32 = 10_001;
/// The tagged field of a marker in WriteTxnMarkers with the time of the coordinator's decision. Apache Kafka ignores it.
pub(crate) const DECIDED_AT_TAG: u32 = 10_002;
/// The tagged field of ApiVersions with the sender's clocks. Apache Kafka ignores it.
pub(crate) const CLOCK_TAG: u32 = 10_003;
/// The tagged field of a BrokerHeartbeat response with the sender's metadata offset. Apache Kafka ignores it.
pub(crate) const METADATA_OFFSET_TAG: u32 = 10_004;
/// The empty tagged field of a Fetch partition with which a follower says that consumers read from it. Apache Kafka ignores it.
pub(crate) const CONSUMERS_TAG: u32 = 10_005;
/// The tagged field of Envelope or a marker with its [`Attempt`]. Apache Kafka ignores it.
pub(crate) const ATTEMPT_TAG: u32 = 10_006;
/// The tagged field of a marker with its `txn_markers::leader_epochs`. Apache Kafka ignores it.
pub(crate) const LEADER_EPOCHS_TAG: u32 = 10_007;
/// The tagged field of a DeleteShareGroupState partition with the group's epoch. Apache Kafka and older releases ignore it.
pub(crate) const GROUP_EPOCH_TAG: u32 = 10_008;
/// In a ShareGroupDescribe request, a broker asks only which groups have Kafka's defaults. The response marks those.
pub(crate) const KAFKA_DEFAULTS_TAG: u32 = 10_009;
/// The empty tagged field of ListOffsets with which a broker asks a leader to upload its records first. Older releases ignore it.
pub(crate) const UPLOAD_TAG: u32 = 10_010;
/// The tagged field of ApiVersions that the response repeats. Apache Kafka and older releases ignore it.
pub(crate) const ECHO_TAG: u32 = 10_100;

/// The id of a request, and in the low bits how often it was sent before. With it, the receiver recognizes a copy that
/// arrives after a retry. If two requests share an id by chance, one of them needs more attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Attempt(pub u64);

impl Attempt {
    const COUNT_BITS: u32 = 16;

    /// `source` is a connection or shard of the node. The wall clock distinguishes the node's restarts.
    pub fn first(node: types::NodeId, source: u64, now: types::Timestamp) -> Attempt {
        let time = now.0.cast_unsigned().rotate_left(10);
        Attempt((source.rotate_left(30) ^ time ^ u64::from(node.0.cast_unsigned())) << Attempt::COUNT_BITS)
    }

    pub fn from_fields(fields: &TaggedFields) -> Option<Attempt> {
        tagged(fields, ATTEMPT_TAG).map(u64::from_be_bytes).map(Attempt)
    }

    pub fn next(self) -> Attempt {
        Attempt(self.0 + 1)
    }

    pub fn request_id(self) -> u64 {
        self.0 >> Attempt::COUNT_BITS
    }

    pub fn is_retry(self) -> bool {
        self.0.trailing_zeros() < Attempt::COUNT_BITS
    }
}

/// Encodes fields whose tags ascend.
pub(crate) fn tagged_fields<const N: usize>(values: impl IntoIterator<Item = (u32, [u8; N])>) -> TaggedFields {
    let mut fields = TaggedFields::default();
    values.into_iter().for_each(|(tag, value)| fields.push(tag, Bytes::copy_from_slice(&value)));
    fields
}

/// The value of a tagged field, if it has the expected size.
pub(crate) fn tagged<const N: usize>(fields: &TaggedFields, tag: u32) -> Option<[u8; N]> {
    fields.get(tag)?[..].try_into().ok()
}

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
    /// This broker's own requests to the controller.
    Controller,
    /// Registration as a controller.
    ControllerRegistration,
    /// Client requests that are forwarded to the controller.
    Forward,
    /// Fetches of partitions.
    Replica,
    /// Fetches of the old records that new replicas lack.
    Copy,
    /// Reads and scrubs of other replicas.
    Repair,
    /// Transaction verification.
    Transactions,
    /// Transaction markers, which wait for replication.
    Markers,
    /// Liveness probes of suspected nodes.
    Probe,
    /// Load reports, which may be large, and descriptions of the quorum.
    Reports,
    /// Reports of delays, which a failover waits for.
    Conditions,
    /// The stop check's probes of other brokers.
    StopCheck,
    /// Probes of the other brokers' metadata offsets.
    Staleness,
    /// Clock readings, which any delay would distort.
    Clock,
    /// Waits for the uploads before a topic's deletion.
    Uploads,
    /// The diagnostics of another node, which are large.
    Diagnostics,
    /// Probes of other brokers' listeners.
    Listeners,
    /// Probes of other nodes' releases.
    Release,
    /// The log start offsets of added partitions, which consumers wait for.
    LogStarts,
    /// The defaults of share groups, which DescribeConfigs waits for.
    GroupDefaults,
}

/// Why an RPC has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RpcError {
    /// The connection failed or was lost.
    Closed(String),
    /// The request timed out. A late response is discarded.
    TimedOut,
    /// The response cannot be decoded.
    Malformed(String),
    /// The other node supports no version that can carry the request, which was not sent.
    Unsupported(String),
}

impl fmt::Display for RpcError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RpcError::Closed(reason) | RpcError::Unsupported(reason) => f.write_str(reason),
            RpcError::TimedOut => f.write_str("request timed out"),
            RpcError::Malformed(reason) => write!(f, "malformed response: {reason}"),
        }
    }
}

/// An undecoded response, and the version in which its request was sent.
pub(crate) struct RawResponse {
    pub frame: Bytes,
    pub version: i16,
}

pub(crate) type RpcResult = Result<RawResponse, RpcError>;

/// The oldest version that can carry this broker's requests, for the APIs of which a supported Kafka release lacks the
/// preferred version. The others are sent without negotiation. What the older version drops is in the comments.
fn oldest_version(key: ApiKey) -> Option<i16> {
    match key {
        // The follower's high watermark, which only ends a long poll sooner.
        ApiKey::Fetch => Some(17),
        // The pre-vote flag; see `EncodedRpc::exact`.
        ApiKey::Vote => Some(1),
        // The transaction version, with which the leader checks the epoch more strictly.
        ApiKey::WriteTxnMarkers => Some(1),
        // The option to respond before the change is committed.
        ApiKey::AddRaftVoter => Some(0),
        // The count of completed deliveries, from which the lag is computed.
        ApiKey::WriteShareGroupState | ApiKey::ReadShareGroupStateSummary => Some(0),
        _ => None,
    }
}

/// A request to another node.
pub(crate) struct Rpc<'a, C> {
    pub to: &'a Address,
    pub channel: RpcChannel,
    /// The preferred version.
    pub version: i16,
    pub request: &'a C,
    pub timeout_ms: u64,
}

/// An encoded request that has no correlation id yet.
pub(crate) struct EncodedRpc {
    pub to: Address,
    pub channel: RpcChannel,
    pub timeout_ms: u64,
    pub key: ApiKey,
    pub version: i16,
    /// None if the version is not negotiated.
    pub oldest_version: Option<i16>,
    frame: BytesMut,
    transcode: fn(Bytes, i16) -> BytesMut,
}

impl<'a, C: Call> Rpc<'a, C> {
    pub fn to_controller(to: &'a Address, version: i16, request: &'a C, timeout_ms: u64) -> Self {
        Rpc { to, channel: RpcChannel::Controller, version, request, timeout_ms }
    }

    /// `sender` is the client id that the other node sees.
    pub fn encode(&self, sender: &Text) -> EncodedRpc {
        let frame = wire::encode_request_around(0, Some(sender), self.version, self.request).buffer;
        let Rpc { to, channel, version, timeout_ms, .. } = *self;
        let (key, oldest_version) = (C::KEY, oldest_version(C::KEY));
        EncodedRpc {
            to: to.clone(),
            channel,
            timeout_ms,
            key,
            version,
            oldest_version,
            frame,
            transcode: transcode::<C>,
        }
    }
}

impl<'a> Rpc<'a, ApiVersionsRequest> {
    /// For a `software_request`, in the first version that carries its fields.
    pub fn probe(to: &'a Address, channel: RpcChannel, request: &'a ApiVersionsRequest, timeout_ms: u64) -> Self {
        Rpc { to, channel, version: API_VERSIONS_TAGGED, request, timeout_ms }
    }
}

/// Encodes a request again in an older version. Only requests to older Kafka releases pay for this.
fn transcode<C: Call>(frame: Bytes, version: i16) -> BytesMut {
    let mut reader = Reader::new(frame.slice(size_of::<i32>()..));
    let (_, header) = RequestHeader::read(&mut reader).expect("this node encoded the header");
    let request = C::decode(&mut reader, header.request_api_version).expect("this node encoded the request");
    wire::encode_request_around(0, header.client_id.as_ref(), version, &request).buffer
}

impl EncodedRpc {
    /// For a request that would mean something else in an older version.
    pub fn exact(self) -> EncodedRpc {
        EncodedRpc { oldest_version: Some(self.version), ..self }
    }

    pub fn downgraded(self, version: i16) -> EncodedRpc {
        EncodedRpc { version, frame: (self.transcode)(self.frame.freeze(), version), ..self }
    }

    pub fn numbered(mut self, correlation_id: i32) -> Bytes {
        wire::number_request(&mut self.frame, correlation_id);
        self.frame.freeze()
    }
}

/// Decodes the result of an RPC of type `C`, in the version that was negotiated.
pub(crate) fn decode_result<C: Call>(result: RpcResult) -> Result<C::Response, RpcError> {
    result.and_then(|RawResponse { frame, version }| decode_response::<C>(frame, version))
}

/// Decodes the response to a request of type `C`.
pub(crate) fn decode_response<C: Call>(frame: Bytes, version: i16) -> Result<C::Response, RpcError> {
    read_response::<C>(frame, version).map_err(|error| RpcError::Malformed(error.to_string()))
}

pub(crate) fn read_response<C: Call>(frame: Bytes, version: i16) -> Result<C::Response, DecodeError> {
    let mut reader = Reader::new(frame);
    ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version))?;
    C::decode_response(&mut reader, version)
}
