//! The interface between the core and the shell: a shard's inputs and outputs.
//!
//! The shell or the simulator calls `Shard::handle` with one input at a time and executes the outputs in order. Nothing
//! here blocks, sleeps or reads the clock.

pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod balancer;
pub(crate) mod clock;
pub(crate) mod condition;
pub(crate) mod diagnostics;
pub(crate) mod fetchers;
pub(crate) mod job;
pub(crate) mod loggers;
pub(crate) mod metrics;
pub(crate) mod node;
pub(crate) mod operation;
pub(crate) mod rack_traffic;
pub(crate) mod repair;
pub(crate) mod rpc;
pub mod schemas;
pub(crate) mod security;
pub(crate) mod share;
pub(crate) mod share_state;
pub(crate) mod strays;
pub(crate) mod usage;

use crate::interface::audit::AuditEvent;
pub use crate::interface::job::{Job, JobDone};
use crate::interface::metrics::MetricsSnapshot;
use crate::interface::operation::{CallId, Outcome, PartitionChange, ShardOp};
use crate::interface::rpc::Address;
use crate::interface::security::{ConnectionSecurity, PeerListener};
use crate::log_dir::CheckpointRow;
use crate::shard_map::ShardMap;
use bytes::Bytes;
use core::net::SocketAddr;
use log::{DiskFile, DynFile};
use metadata::config::Settings;
use metadata::{Delta, Image};
use std::sync::Arc;
use types::{NodeId, PartitionIndex, ShardId, Text};

/// Shards set the timers of their periodic work to multiples of this, so that one thread can wake for all of them.
pub const TICK_US: u64 = TICK_MS * 1000;
pub(crate) const TICK_MS: u64 = 250;

/// Identifies a connection. Unique within the process, and higher for one that was accepted later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

/// Identifies a connection that a shard opens to another node. Unique within the shard, which assigns it in
/// `Output::Dial`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// Identifies a running job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// An event for a shard to handle.
pub enum Input {
    /// The first input of a shard: it may start its jobs.
    Started,
    /// A connection from `peer` was accepted at `local`, which is advertised to the client unless
    /// `advertised.listeners` is set.
    Opened {
        connection: ConnId,
        peer: SocketAddr,
        local: SocketAddr,
        entrance: ConnectionSecurity,
    },
    /// One whole request, without its length prefix.
    Received {
        connection: ConnId,
        frame: Bytes,
    },
    /// The connection closed. Its pending operations are dropped.
    Closed {
        connection: ConnId,
    },
    /// The shell is about to close the connection, because it holds memory that others need.
    Evicted {
        connection: ConnId,
    },
    /// For GSSAPI, just before `LinkOpened`: the ticket for the other node, or why there is none.
    LinkCredentials {
        link: LinkId,
        credentials: Result<sasl::Credentials, String>,
    },
    /// A link is established, and `local` is this end of it. `is_open`: the other node turned out to require no
    /// authentication.
    LinkOpened {
        link: LinkId,
        local: SocketAddr,
        is_open: bool,
    },
    /// One whole response from the other end of a link, without its length prefix.
    LinkReceived {
        link: LinkId,
        frame: Bytes,
    },
    /// The link failed to connect or has closed. No further input for it follows.
    LinkClosed {
        link: LinkId,
        reason: String,
    },
    /// For shard 0, if the cluster's metadata is in ZooKeeper.
    ZooKeeper(zookeeper_log::Input),
    /// The time that `next_wake` returned has come.
    Wake,
    /// A job has ended.
    JobDone {
        ticket: Ticket,
        done: JobDone,
    },
    FromShard {
        from: ShardId,
        message: Message,
    },
    /// Requests metrics, which `Output::Observed` returns with the same ticket.
    Observe {
        ticket: Ticket,
    },
    /// As `Observe`, for the health issues alone. Its cost does not depend on the number of partitions.
    ObserveHealth {
        ticket: Ticket,
    },
    /// Asks whether this node may stop. `Output::Observed` returns the reasons against it as health issues, within seconds.
    CheckStop {
        ticket: Ticket,
    },
    /// The response to `Output::Diagnose`.
    Diagnosed {
        ticket: Ticket,
        diagnostics: Box<diagnostics::Diagnostics>,
    },
    /// The response to `Output::QueryMirror`, or why there is none.
    MirrorReport {
        ticket: Ticket,
        report: Result<bytes::Bytes, String>,
    },
    /// Shut down cleanly: persist the state that lets the next start skip recovery, then output `Output::Stopped`.
    Stop,
}

/// An action for the shell to execute.
pub enum Output {
    /// Send a response. The frames of one connection are sent in order.
    Send {
        connection: ConnId,
        frame: Frame,
    },
    /// Close the connection after flushing earlier frames. The reason is for a rate-limited log line, and is `None` if
    /// the client did nothing wrong.
    Close {
        connection: ConnId,
        reason: Option<String>,
    },
    /// Read no further requests from this connection until `Resume`.
    Pause {
        connection: ConnId,
    },
    Resume {
        connection: ConnId,
    },
    /// Connect to another node: `Input::LinkOpened` or `Input::LinkClosed` follows, never before this input is done.
    Dial {
        link: LinkId,
        host: Text,
        port: u16,
        /// The kind of listener at that address, which determines the security protocol.
        side: PeerListener,
    },
    /// Send a whole request with its length prefix. The requests of one link are sent in order, and are queued until it
    /// is established.
    SendLink {
        link: LinkId,
        frame: Bytes,
    },
    /// Close the link and drop its unsent requests. No input for it follows.
    Hangup {
        link: LinkId,
    },
    /// Run the job elsewhere (`job.run()`) and hand its result back as `Input::JobDone`.
    Job {
        ticket: Ticket,
        job: Job,
    },
    ToShard {
        to: ShardId,
        message: Message,
    },
    /// Maintain a session with the ZooKeeper that holds or held the cluster's metadata, reconnecting whenever it ends,
    /// or close it permanently.
    ZooKeeperSession {
        is_wanted: bool,
    },
    /// Send an operation to that ZooKeeper. The result arrives as `Input::ZooKeeper`.
    ZooKeeper {
        token: u64,
        operation: zookeeper_log::Operation,
    },
    /// A line for the operator.
    Log {
        level: Level,
        text: String,
        about: Box<LogFields>,
    },
    /// An event for the audit log.
    Audit(Box<AuditEvent>),
    Observed {
        ticket: Ticket,
        observation: Box<MetricsSnapshot>,
    },
    /// Gather the shell's part of a bug report, and hand it back as `Input::Diagnosed`.
    Diagnose {
        ticket: Ticket,
    },
    /// Pass a query to the mirror worker, and hand its result back to shard 0 as `Input::MirrorReport`.
    QueryMirror {
        ticket: Ticket,
        query: bytes::Bytes,
        /// The client may make this broker connect to a source.
        may_alter: bool,
    },
    /// The effective settings, from shard 0: at startup and after each change.
    Configured {
        settings: Box<Settings>,
    },
    /// The broker cannot continue without risking its guarantees: exit the process with this reason.
    Fatal {
        reason: String,
    },
    /// After `Input::Stop`: nothing more will come from this shard.
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Debug,
    Info,
    Warn,
    Error,
}

/// The structured fields of a log line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogFields {
    pub topic: Option<Text>,
    pub partition: Option<PartitionIndex>,
    /// Another broker, or this one if the line is about its cluster membership.
    pub broker: Option<NodeId>,
    /// A client's id.
    pub client: Option<Text>,
}

impl LogFields {
    pub(crate) fn partition(topic: impl Into<Text>, partition: PartitionIndex) -> LogFields {
        LogFields { topic: Some(topic.into()), partition: Some(partition), ..LogFields::default() }
    }
}

/// The outputs of one input, in order.
#[derive(Default)]
pub struct Outbox {
    pub outputs: Vec<Output>,
}

impl Outbox {
    pub fn push(&mut self, output: Output) {
        self.outputs.push(output);
    }

    pub fn log(&mut self, level: Level, text: String) {
        self.log_about(LogFields::default(), level, text);
    }

    pub fn log_about(&mut self, about: LogFields, level: Level, text: String) {
        self.push(Output::Log { level, text, about: Box::new(about) });
    }
}

/// A response with its length prefix: bytes, and ranges of segment files that are never copied into memory.
#[derive(Clone)]
pub struct Frame {
    pub head: Bytes,
    pub rest: Vec<Part>,
}

#[derive(Clone)]
pub enum Part {
    Bytes(Bytes),
    File { file: DynFile, position: u64, length: u32 },
}

impl Frame {
    #[must_use]
    pub fn of(head: Bytes) -> Frame {
        Frame { head, rest: Vec::new() }
    }

    #[must_use]
    pub fn length(&self) -> u64 {
        let part = |part: &Part| match part {
            Part::Bytes(bytes) => bytes.len() as u64,
            Part::File { length, .. } => u64::from(*length),
        };
        self.head.len() as u64 + self.rest.iter().map(part).sum::<u64>()
    }

    /// The whole frame in one buffer. For the simulator and for links that must encrypt.
    pub fn read_whole(&self) -> Result<Bytes, log::DiskError> {
        let mut whole = Vec::from(&self.head[..]);
        for part in &self.rest {
            match part {
                Part::Bytes(bytes) => whole.extend_from_slice(bytes),
                Part::File { file, position, length } => {
                    let start = whole.len();
                    whole.resize(start + *length as usize, 0);
                    let read = file.read_at(*position, &mut whole[start..]).inspect_err(|_| file.doubt())?;
                    whole.truncate(start + read);
                }
            }
        }
        Ok(Bytes::from(whole))
    }
}

/// A message between shards. The outcomes of a `Call` come back in one `Return`, except that each delayed outcome has
/// its own.
pub enum Message {
    Call {
        call: CallId,
        works: Vec<(u32, ShardOp)>,
    },
    Return {
        call: CallId,
        outcomes: Vec<(u32, Outcome)>,
    },
    /// The caller no longer waits.
    Cancel {
        call: CallId,
    },
    /// For the receiver's fetch sessions.
    PartitionsChanged(Vec<PartitionChange>),
    /// To the sender itself: resume the fetches that changes have woken. It is best delivered after the other shards have handled
    /// their messages, so that one response has all partitions of a produce request.
    WakeFetches,
    CloseFetchSession(i32),
    Fetcher(fetchers::FetcherMessage),
    /// The control shard checks that the receiver is not stuck.
    Ping,
    Pong,
    /// For shard 0, which reports them to the controller.
    Findings(Box<condition::Findings>),
    /// A start offset has moved: write checkpoints soon.
    CheckpointSoon,
    /// As `CheckpointSoon`, for a change that clients can cause at any rate.
    CheckpointPaced,
    /// The receiver is first in the queue for compaction memory, and some may be free.
    CleanerTurn,
    /// The sender's partitions may have changed since the last checkpoint.
    CheckpointOutdated,
    /// To the sender itself: apply the next slice of a metadata change.
    ApplySlice,
    /// Every partition that the sender found at its start has been recovered.
    Recovered,
    /// The sender has stopped. `rows` are the checkpoint entries of its partitions.
    Closed {
        rows: Option<Vec<CheckpointRow>>,
        recovered: bool,
    },
    /// The cluster's metadata has changed.
    Image {
        image: Arc<Image>,
        delta: Arc<Delta>,
        shard_map: Arc<ShardMap>,
        /// The image's sequence number, which the receiver acknowledges with `ImageSeen`.
        number: u64,
    },
    ImageSeen {
        number: u64,
    },
    /// The active controller changed.
    ActiveController(Option<ActiveController>),
    /// The quorum has `kraft.version` 1.
    DynamicQuorum,
    /// The result of a comparison of the nodes' clocks.
    Time(clock::ClusterTime),
    /// Shard 0 has found the metadata outdated, or current again.
    Staleness(Option<condition::Staleness>),
    /// Another node may disagree about the time.
    CompareClocks,
    /// The connection that carried a broker's heartbeats is closed.
    Suspect {
        broker: NodeId,
        epoch: i64,
    },
    /// A broker may be down, and is briefly not reported as a leader.
    Doubt {
        broker: NodeId,
    },
    /// If the receiver gets this replica, it belongs in that log directory.
    PreferDirectory {
        partition: types::TopicPartition,
        directory: usize,
    },
    /// The disk of a log directory has failed.
    DirectoryFailed {
        directory: usize,
        reason: String,
    },
    /// The broker stops now.
    Stop,
}

/// The active controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveController {
    pub holder: NodeId,
    pub epoch: i32,
    /// `None` if it is this node.
    pub address: Option<Address>,
}
