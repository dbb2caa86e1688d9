//! The messages that other threads send to a shard.

use crate::network::listener::AcceptedConnection;
use broker::acl::AclIndex;
use broker::types::ShardId;
use broker::{AccessState, JobDone, MetricsSnapshot, Ticket};
use std::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

/// A message from another thread. The mailbox needs no limit of its own: connections and jobs are limited.
pub enum Mail {
    Accepted {
        arrival: Box<AcceptedConnection>,
        socket: TcpStream,
    },
    /// The shard has messages from other shards, or a thread that has borrowed it has left outputs.
    Messages,
    /// These shards have periodic work, or messages that wait for a borrower.
    Tick(Vec<ShardId>),
    JobDone {
        ticket: Ticket,
        done: JobDone,
        memory: Option<crate::runtime::shard::JobMemory>,
    },
    /// The node cannot continue. The sender has logged why, or a job has panicked.
    Fatal,
    ZooKeeper(broker::zookeeper_log::Input),
    Observe {
        reply: oneshot::Sender<Box<MetricsSnapshot>>,
        with_metrics: bool,
    },
    CheckStop {
        reply: oneshot::Sender<Box<MetricsSnapshot>>,
    },
    Diagnosed {
        ticket: Ticket,
        diagnostics: Box<broker::Diagnostics>,
    },
    MirrorReport {
        ticket: Ticket,
        report: Result<bytes::Bytes, String>,
    },
    Acls {
        reply: oneshot::Sender<Option<AclIndex>>,
    },
    Access {
        listener: String,
        reply: oneshot::Sender<Option<AccessState>>,
    },
    Time {
        reply: oneshot::Sender<i64>,
    },
    Stop,
    /// Memory is short: close the connections that hold it without progress.
    Relieve(crate::network::memory::Pools),
}

pub type Mailbox = mpsc::UnboundedSender<Mail>;
