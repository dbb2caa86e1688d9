//! The inputs and outputs of `Quorum`.

use crate::message::{Endpoint, LeaderView, Request, Response, SnapshotId};
use crate::storage::Entry;
use bytes::Bytes;
use log::{Disk, Job, JobDone};
use types::{LeaderEpoch, NodeId, Offset};

/// An event for the quorum.
#[derive(Debug)]
pub enum Input {
    /// A node or a tool asks; the answer carries the token.
    Request { token: u64, request: Request },
    /// The answer to a request that went out with the token.
    Response { token: u64, response: Response },
    /// The request with the token will not be answered: nobody listens, or the connection closed.
    Failed { token: u64 },
    /// The request with the token was not sent, because the other node's release lacks it.
    Unsupported { token: u64 },
    /// The connection to a node closed. A leader that is killed is noticed so at once.
    LinkClosed { node: NodeId },
    /// A job is done.
    JobDone(JobDone),
    /// It is `next_wake`.
    Wake,
}

/// The destination of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Not known where only an address is.
    pub node: Option<NodeId>,
    pub endpoint: Endpoint,
}

/// An action or notification for the caller.
pub enum Output<D: Disk = log::DynDisk> {
    /// Send it; `Response` or `Failed` follows.
    Send { to: Peer, request: Request, token: u64 },
    /// Answer the request that came with the token.
    Reply { token: u64, response: Response },
    /// Run it elsewhere; `JobDone` follows.
    Job(Job<D>),
    /// What the snapshot holds is the state, in place of all that was applied.
    LoadSnapshot { id: SnapshotId, records: Vec<Bytes> },
    /// These records are committed: in order, each once, from the snapshot or the log's start on. Between them are
    /// records of the quorum itself, so that there may be none, and `end_offset` says where they end.
    Committed { entries: Vec<Entry>, end_offset: Offset },
    /// Who leads has changed.
    Leader(LeaderView),
    /// This node leads, and all that was committed before was applied; it may append now.
    BecameLeader { epoch: LeaderEpoch },
    /// It does not lead this epoch any more: what it appended and what is not committed may be lost or not.
    Resigned { epoch: LeaderEpoch },
    /// For the operator.
    Note(String),
    /// Nothing more can be done with this log.
    Fatal { reason: String },
}

/// Why nothing was appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppendError {
    NotLeader,
    /// It may succeed later, or in smaller pieces.
    Refused(String),
}
