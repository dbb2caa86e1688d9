//! The Raft roles and the state of each.

use crate::message::{ChangeResponse, Fetch, ReplicaKey, Response, SnapshotId};
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, NodeId, Offset, Timestamp};

pub(crate) enum Role {
    /// Knows no leader of its epoch. It may have voted.
    Unattached(Waiting),
    /// Requests pre-votes before it disrupts the quorum with a new epoch (KIP-996).
    Prospective(Ballot),
    /// Requests votes in an epoch that it started.
    Candidate(Ballot),
    Follower(FollowerState),
    Leader(Box<LeaderState>),
    /// Was the leader of its epoch, and must not lead it again.
    Resigned(Waiting),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Waiting {
    /// When a voter starts an election.
    pub deadline: Instant,
    /// When the next probe for the leader is sent.
    pub probe_at: Instant,
}

/// The tally of a vote or pre-vote.
#[derive(Debug, Default)]
pub(crate) struct Ballot {
    pub granted: BTreeSet<NodeId>,
    pub rejected: BTreeSet<NodeId>,
    /// Those of `rejected` that have lost their logs.
    pub abstained: BTreeSet<NodeId>,
    /// The voters whose last request failed.
    pub unreachable: BTreeSet<NodeId>,
    /// When to send each outstanding request. A voter with a request in flight is not in it, nor granted or rejected.
    pub due: BTreeMap<NodeId, Instant>,
    /// When the ballot times out.
    pub deadline: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct FollowerState {
    pub leader: NodeId,
    /// When the leader last responded; `None` if it has not, or if the connection has closed since.
    pub last_response_at: Option<Instant>,
    /// When the fetch timeout expires.
    pub deadline: Instant,
    /// When the next fetch may be sent.
    pub fetch_at: Instant,
    /// The token of the fetch in flight.
    pub fetching: Option<u64>,
    /// The last fetch, and when it is repeated if its records are not durable by then.
    pub keepalive: Option<(Instant, Fetch)>,
    /// A snapshot that is being fetched.
    pub download: Option<Download>,
    /// When the next UpdateRaftVoter may be sent.
    pub update_at: Instant,
}

#[derive(Debug)]
pub(crate) struct Download {
    pub id: SnapshotId,
    pub bytes: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct LeaderState {
    /// The start offset of its epoch. Only committing a record of this epoch proves that earlier records are committed.
    pub epoch_start: Offset,
    pub since: Instant,
    /// The record at `epoch_start` is committed, and `BecameLeader` was emitted.
    pub confirmed: bool,
    pub progress: BTreeMap<ReplicaKey, Progress>,
    /// Fetches that wait for new data.
    pub parked: Vec<Parked>,
    /// When to send the next BeginQuorumEpoch to each voter that is not fetching.
    pub begin_at: BTreeMap<NodeId, Instant>,
    pub change: Option<Change>,
}

/// A replica's replication progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    /// It has synced everything below.
    pub offset: Offset,
    pub fetched_at: Instant,
    pub fetched_wall: Timestamp,
    /// When it was last caught up.
    pub caught_up_at: Option<Instant>,
    pub caught_up_wall: Timestamp,
    /// Where the leader's log ended at its last fetch.
    pub leader_end: Offset,
    /// The high watermark in the last response.
    pub sent_high_watermark: Offset,
}

#[derive(Debug)]
pub(crate) struct Parked {
    pub token: u64,
    pub fetch: Fetch,
    pub until: Instant,
}

/// A voter change whose response awaits the commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    /// The offset of its record, which is committed once the high watermark is above it.
    pub offset: Offset,
    pub token: u64,
    pub respond: Respond,
    pub until: Instant,
}

/// The variant of `Response` that a kind of change gets.
pub(crate) type Respond = fn(ChangeResponse) -> Response;

impl Ballot {
    /// Whether a pre-vote for an empty log shows that no voter holds a cluster. An unreachable one may, unless an operator
    /// has declared the cluster new.
    pub fn may_found(&self, voters: usize, is_formatted: bool) -> bool {
        self.granted.len() + if is_formatted { self.unreachable.len() } else { 0 } >= voters
    }

    /// Whether too few voters remain for a majority. After any rejection, unreachable voters count as rejections:
    /// waiting for them in a split vote would take the whole election timeout.
    pub fn is_lost(&self, voters: usize, majority: usize) -> bool {
        let silent = if self.rejected.is_empty() { 0 } else { self.unreachable.len() };
        types::mark!("split-vote-with-unreachable-voter", silent > 0 && self.rejected.len() + majority <= voters);
        voters - (self.rejected.len() + silent).min(voters) < majority
    }
}

impl FollowerState {
    pub fn new(leader: NodeId, now: Instant, fetch_timeout_ms: u64) -> FollowerState {
        let deadline = now.plus_ms(fetch_timeout_ms);
        FollowerState { leader, deadline, fetch_at: now, update_at: now, ..FollowerState::default() }
    }
}

impl Role {
    pub fn name(&self) -> &'static str {
        match self {
            Role::Unattached(_) => "unattached",
            Role::Prospective(_) => "prospective",
            Role::Candidate(_) => "candidate",
            Role::Follower(_) => "follower",
            Role::Leader(_) => "leader",
            Role::Resigned(_) => "resigned",
        }
    }
}
