//! The configuration, inputs and outputs of `ZooKeeperLog`.

use crate::operation::{Failure, Operation, Response};
use bytes::Bytes;
use quorum::{Endpoint, Entry, LeaderView, SnapshotId, Voter};
use types::{LeaderEpoch, NodeId, Offset, Uuid};

#[derive(Clone, Debug)]
pub struct Config {
    pub node: NodeId,
    /// The directory id that it would have as a KRaft voter.
    pub directory: Uuid,
    /// This node's controller endpoint.
    pub endpoint: Endpoint,
    /// The broker registration that Kafka's tools read.
    pub registration: Bytes,
    /// The incarnation id of the process.
    pub run: Uuid,
    /// The maximum size of a znode. Larger data is split into parts.
    pub node_bytes: usize,
}

/// An event for the log.
#[derive(Debug)]
pub enum Input {
    /// A ZooKeeper session has started. Session numbers increase.
    Session(u32),
    /// The session expired: pending requests, watches and ephemeral znodes are gone.
    Expired,
    /// The response to the request with this token.
    Done { token: u64, result: Result<Response, Failure> },
    /// The znode of an `Operation::Watch` has changed.
    Changed { token: u64 },
    /// The time of `next_wake` has come.
    Wake,
}

/// The session of a request. It must not be sent in any other.
#[must_use]
pub fn session_of(token: u64) -> u32 {
    u32::try_from(token >> 32).expect("32 bits are left")
}

/// An action or notification for the caller.
#[derive(Debug)]
pub enum Output {
    /// Send this request, preserving order. `Input::Done` follows.
    Ask { token: u64, operation: Operation },
    /// Replaces all previously delivered state.
    LoadSnapshot { id: SnapshotId, records: Vec<Bytes> },
    /// These records are committed: in order, each once.
    Committed { entries: Vec<Entry>, end_offset: Offset },
    /// Another node is the controller, or there is none.
    Leader(LeaderView),
    /// This node is the controller and has applied all earlier records, so it may append.
    BecameLeader { epoch: LeaderEpoch },
    /// This node is no longer the controller. Its uncommitted records may be lost.
    Resigned { epoch: LeaderEpoch },
    /// The log ends here and continues in a KRaft quorum with these voters. After a migration back, `LoadSnapshot`
    /// follows.
    Moved { id: SnapshotId, voters: Vec<Voter> },
    /// A message for the operator.
    Note(String),
    /// The log can no longer be used.
    Fatal { reason: String },
}
