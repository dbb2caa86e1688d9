//! The quorum's RPCs, which the broker converts to and from Kafka's messages: Vote, BeginQuorumEpoch, EndQuorumEpoch,
//! Fetch, FetchSnapshot, AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter.

use bytes::Bytes;
use types::{ErrorCode, LeaderEpoch, NodeId, Offset, Text, Uuid};

/// A node's network address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub host: Text,
    pub port: u16,
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// A node and its log directory id. With another directory it is another replica, which must not vote as the first
/// (KIP-853). A zero directory id is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    pub id: NodeId,
    pub directory: Uuid,
}

/// Identifies a snapshot: it covers everything below `end_offset`, and its last record has `epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    pub end_offset: Offset,
    pub epoch: LeaderEpoch,
}

impl SnapshotId {
    /// The end of an empty log.
    pub(crate) const START: SnapshotId = SnapshotId { end_offset: Offset::ZERO, epoch: LeaderEpoch(0) };
}

/// A node's view of the leader, included in every response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderView {
    pub leader: Option<NodeId>,
    pub epoch: LeaderEpoch,
    pub endpoint: Option<Endpoint>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Vltava always sends it; other tools may omit it.
    pub cluster_id: Option<Text>,
    pub call: Call,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    Vote(Vote),
    BeginQuorumEpoch(BeginQuorumEpoch),
    EndQuorumEpoch(EndQuorumEpoch),
    Fetch(Fetch),
    FetchSnapshot(FetchSnapshot),
    AddVoter(AddVoter),
    RemoveVoter(RemoveVoter),
    UpdateVoter(UpdateVoter),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Vote(VoteResponse),
    BeginQuorumEpoch(EpochResponse),
    EndQuorumEpoch(EpochResponse),
    Fetch(FetchResponse),
    FetchSnapshot(FetchSnapshotResponse),
    AddVoter(ChangeResponse),
    RemoveVoter(ChangeResponse),
    UpdateVoter(ChangeResponse),
}

impl Response {
    pub(crate) fn error(&self) -> ErrorCode {
        match self {
            Response::Vote(response) => response.error,
            Response::BeginQuorumEpoch(response) | Response::EndQuorumEpoch(response) => response.error,
            Response::Fetch(response) => response.error,
            Response::FetchSnapshot(response) => response.error,
            Response::AddVoter(response) | Response::RemoveVoter(response) | Response::UpdateVoter(response) => {
                response.error
            }
        }
    }

    pub(crate) fn leader_mut(&mut self) -> &mut LeaderView {
        match self {
            Response::Vote(response) => &mut response.leader,
            Response::BeginQuorumEpoch(response) | Response::EndQuorumEpoch(response) => &mut response.leader,
            Response::Fetch(response) => &mut response.leader,
            Response::FetchSnapshot(response) => &mut response.leader,
            Response::AddVoter(response) | Response::RemoveVoter(response) | Response::UpdateVoter(response) => {
                &mut response.leader
            }
        }
    }
}

/// A vote request, or with `pre_vote` a pre-vote request (KIP-996).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The intended receiver. A zero directory id matches any.
    pub voter: ReplicaKey,
    pub candidate: ReplicaKey,
    /// The epoch that the candidate wants to lead; in a pre-vote, its current epoch.
    pub epoch: LeaderEpoch,
    /// The epoch of the candidate's last record, and the offset after it.
    pub last_epoch: LeaderEpoch,
    pub last_offset: Offset,
    pub pre_vote: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoteResponse {
    pub error: ErrorCode,
    pub leader: LeaderView,
    pub granted: bool,
}

/// The sender leads `epoch` now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeginQuorumEpoch {
    pub voter: ReplicaKey,
    pub leader: NodeId,
    pub epoch: LeaderEpoch,
    pub endpoint: Option<Endpoint>,
}

/// The sender stops leading `epoch`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndQuorumEpoch {
    pub leader: NodeId,
    pub epoch: LeaderEpoch,
    /// The preferred successors, best first.
    pub preferred: Vec<ReplicaKey>,
    pub endpoint: Option<Endpoint>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochResponse {
    pub error: ErrorCode,
    pub leader: LeaderView,
}

/// Requests the records from `offset` on. The sender has synced everything below it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    pub replica: ReplicaKey,
    pub current_epoch: LeaderEpoch,
    pub offset: Offset,
    /// The epoch of the record before `offset`.
    pub last_epoch: LeaderEpoch,
    pub high_watermark: Offset,
    pub max_wait_ms: u64,
    pub max_bytes: u32,
}

/// Where an epoch ends in the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: LeaderEpoch,
    pub end_offset: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchResponse {
    pub error: ErrorCode,
    pub leader: LeaderView,
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
    /// The logs have diverged, and the fetcher must truncate to here.
    pub diverging: Option<EpochEnd>,
    /// The requested offset is no longer in the log, and the fetcher must download this snapshot first.
    pub snapshot: Option<SnapshotId>,
    /// Batches; the last may be partial.
    pub records: Bytes,
}

impl FetchResponse {
    /// A response without offsets or records.
    #[must_use]
    pub fn empty(error: ErrorCode, leader: LeaderView) -> FetchResponse {
        let (high_watermark, log_start_offset, records) = (Offset::NONE, Offset::NONE, Bytes::new());
        FetchResponse { error, leader, high_watermark, log_start_offset, diverging: None, snapshot: None, records }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchSnapshot {
    pub replica: ReplicaKey,
    pub current_epoch: LeaderEpoch,
    pub snapshot: SnapshotId,
    pub position: u64,
    pub max_bytes: u32,
}

impl FetchSnapshot {
    pub(crate) fn empty_response(&self, error: ErrorCode, leader: LeaderView) -> FetchSnapshotResponse {
        let FetchSnapshot { snapshot, position, .. } = *self;
        FetchSnapshotResponse { error, leader, snapshot, size: 0, position, bytes: Bytes::new() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchSnapshotResponse {
    pub error: ErrorCode,
    pub leader: LeaderView,
    pub snapshot: SnapshotId,
    /// Bytes of the whole snapshot.
    pub size: u64,
    pub position: u64,
    pub bytes: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddVoter {
    pub voter: ReplicaKey,
    pub endpoint: Endpoint,
    pub timeout_ms: u64,
    /// Respond after the commit. Otherwise the response is sent once the change is in the leader's log.
    pub when_committed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveVoter {
    pub voter: ReplicaKey,
}

/// Reports a voter's new endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateVoter {
    pub current_epoch: LeaderEpoch,
    pub voter: ReplicaKey,
    pub endpoint: Endpoint,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeResponse {
    pub error: ErrorCode,
    pub message: String,
    pub leader: LeaderView,
}
