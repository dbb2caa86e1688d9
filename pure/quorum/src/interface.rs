//! The inputs and outputs of `Quorum`.

use crate::message::{Endpoint, LeaderView, Request, Response, SnapshotId};
use crate::storage::Entry;
use bytes::Bytes;
use log::{Job, JobDone};
use types::{LeaderEpoch, NodeId, Offset};

/// An event for the quorum.
#[derive(Debug)]
pub enum Input {
    /// A request from a node or a tool. The reply carries the token.
    Request { token: u64, request: Request },
    /// The response to the request that was sent with the token.
    Response { token: u64, response: Response },
    /// The request with the token will get no response: the connection failed or closed.
    Failed { token: u64 },
    /// The request with the token was not sent, because the other node's release lacks it.
    Unsupported { token: u64 },
    /// The connection to a node closed. This detects a killed leader at once.
    LinkClosed { node: NodeId },
    /// A job is done.
    JobDone(JobDone),
    /// The time of `next_wake` has come.
    Wake,
}

/// The destination of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// `None` if only the address is known.
    pub node: Option<NodeId>,
    pub endpoint: Endpoint,
}

/// An action or notification for the caller.
pub enum Output {
    /// Send the request; `Response` or `Failed` follows.
    Send { to: Peer, request: Request, token: u64 },
    /// Send the response to the request with the token.
    Reply { token: u64, response: Response },
    /// Run the job on another thread; `JobDone` follows.
    Job(Job),
    /// Replace all applied state with the snapshot's.
    LoadSnapshot { id: SnapshotId, records: Vec<Bytes> },
    /// Committed records, in order and exactly once, from the snapshot or the log start on. Control records are
    /// omitted, so `entries` may be empty; `end_offset` is the end of the range.
    Committed { entries: Vec<Entry>, end_offset: Offset },
    /// The leader or the epoch has changed.
    Leader(LeaderView),
    /// This node is the leader and has delivered all earlier commits, so it may append now.
    BecameLeader { epoch: LeaderEpoch },
    /// This node no longer leads the epoch. Its uncommitted records may or may not be lost.
    Resigned { epoch: LeaderEpoch },
    /// A message for the operator.
    Note(String),
    /// A message that needs the operator's attention.
    Warning(String),
    /// The log can no longer be used.
    Fatal { reason: String },
}

/// Why nothing was appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppendError {
    NotLeader,
    /// It may succeed later, or in smaller pieces.
    Refused(String),
}
