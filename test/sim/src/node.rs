//! The interface of a simulated server process: shards that handle one input at a time, and a disk that survives
//! restarts.

use crate::actor::LinkId;
use broker::zookeeper_log;
use bytes::Bytes;
#[cfg(test)]
use std::collections::VecDeque;
use std::fmt::Debug;
use std::net::Ipv4Addr;
use types::{Instant, Now, Rng, ShardId};

pub use broker::{ConnId, Ticket};

#[derive(Debug)]
pub enum Input<Done, Message> {
    Started,
    Opened {
        connection: ConnId,
        peer: Ipv4Addr,
    },
    Received {
        connection: ConnId,
        frame: Bytes,
    },
    Closed {
        connection: ConnId,
    },
    /// A link that this shard dialed is connected.
    LinkOpened {
        link: LinkId,
    },
    LinkReceived {
        link: LinkId,
        frame: Bytes,
    },
    LinkClosed {
        link: LinkId,
        reason: &'static str,
    },
    Wake,
    JobDone {
        ticket: Ticket,
        done: Done,
    },
    FromShard {
        from: ShardId,
        message: Message,
    },
    /// An event from ZooKeeper.
    ZooKeeper(zookeeper_log::Input),
    Stop,
}

#[derive(Debug)]
pub enum Output<Frame, Job, Message> {
    Send {
        connection: ConnId,
        frame: Frame,
    },
    Close {
        connection: ConnId,
        reason: String,
    },
    Pause {
        connection: ConnId,
    },
    Resume {
        connection: ConnId,
    },
    /// Connect to a process, named by its host.
    Dial {
        link: LinkId,
        host: String,
    },
    /// A complete request with its length prefix.
    SendLink {
        link: LinkId,
        frame: Bytes,
    },
    Hangup {
        link: LinkId,
    },
    Job {
        ticket: Ticket,
        job: Job,
    },
    ToShard {
        to: ShardId,
        message: Message,
    },
    /// Starts or stops keeping a ZooKeeper session.
    ZooKeeperSession {
        is_wanted: bool,
    },
    /// A ZooKeeper request.
    ZooKeeper {
        token: u64,
        operation: zookeeper_log::Operation,
    },
    Log {
        text: String,
    },
    /// The process exits rather than risk acknowledged data.
    Fatal {
        reason: String,
    },
    Stopped,
}

pub type InputOf<N> = Input<<N as Node>::Done, <N as Node>::Message>;
pub type OutputOf<N> = Output<<N as Node>::Frame, <N as Node>::Job, <N as Node>::Message>;

/// One shard of a process.
pub trait Node {
    type Job: Debug;
    type Done: Debug;
    type Message: Debug;
    type Inbox: MessageQueue<Self::Message>;
    type Frame: Debug;

    fn handle(&mut self, now: Now, input: InputOf<Self>, out: &mut Vec<OutputOf<Self>>);
    fn next_wake(&self) -> Option<Instant>;
    /// Runs a job, without access to the shard.
    fn run(job: Self::Job) -> Self::Done;
    /// Whether a job waits for a bucket or a schema registry.
    fn is_remote(_: &Self::Job) -> bool {
        false
    }
    /// Describes a request for the trace.
    fn describe(frame: &Bytes) -> String {
        format!("{frame:?}")
    }
    /// The bytes of a response with its length prefix, read when the network can take them; `None` if the read fails.
    fn read(frame: &Self::Frame) -> Option<Bytes>;
}

/// Holds the messages from other shards until a shard handles them, and decides their order.
pub trait MessageQueue<Message>: Default {
    fn push(&mut self, from: ShardId, message: Message);
    fn pop(&mut self) -> Option<(ShardId, Message)>;
    fn is_empty(&self) -> bool;
}

/// For the nodes that test the simulator itself.
#[cfg(test)]
impl<Message> MessageQueue<Message> for VecDeque<(ShardId, Message)> {
    fn push(&mut self, from: ShardId, message: Message) {
        self.push_back((from, message));
    }

    fn pop(&mut self) -> Option<(ShardId, Message)> {
        self.pop_front()
    }

    fn is_empty(&self) -> bool {
        VecDeque::is_empty(self)
    }
}

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// A clean shutdown. All writes are kept.
    Stopped,
    /// The process was killed. Completed writes are kept, and it may stop at any write call.
    Kill,
    /// The machine lost power; what was not synced may be gone or torn.
    PowerLoss,
}

/// The configuration and disks of a process, which survive its restarts.
pub trait Program {
    type Shard: Node;

    /// The shards, or why the process cannot start.
    fn boot(&mut self, now: Now, seed: u64) -> Result<Vec<Self::Shard>, String>;
    /// Applies the effect of this kind of exit to the disk, after the shards are dropped.
    fn ended(&mut self, crash: Crash, rng: &mut Rng);
    /// Tells the disks the time of the next input.
    fn set_time(&self, _: Now) {}
    /// Whether a job waits for a frozen disk.
    fn is_frozen_for(&self, _: &<Self::Shard as Node>::Job) -> bool {
        false
    }
    /// Whether a shard has made a call that blocks on a frozen disk, since this was last checked.
    fn has_blocked(&mut self) -> bool {
        false
    }
}
