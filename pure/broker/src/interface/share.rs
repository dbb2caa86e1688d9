//! The operations, outcomes and timers of share partitions and share sessions.

use log::FileRange;
use metadata::Refused;
use std::ops::Range;
use types::{Offset, ShardId, Text, TopicPartition};

/// An operation on behalf of one member of a share group.
#[derive(Debug)]
pub struct Op {
    pub shard: ShardId,
    pub member: Member,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub group: Text,
    pub id: Text,
}

/// Distinguishes the successive sessions of a member on this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionId {
    pub shard: ShardId,
    pub number: u64,
}

#[derive(Debug)]
pub enum Action {
    /// The member has opened this session, which replaces any other and inherits its locks.
    Opened(SessionId),
    /// A request for a session that another connection may have opened on this shard.
    Continue(SessionUpdate),
    /// The session has ended: its records are released.
    Closed(SessionId),
    /// The member has removed a partition from its session. It keeps its locks there.
    Forgotten(TopicPartition),
    /// Completes when the new state is stored.
    Acknowledge { partition: TopicPartition, acknowledgements: Vec<Acknowledgement> },
    /// Locks records of the partitions, in their order. It never waits, so its caller always learns what was locked.
    Acquire { session: SessionId, partitions: Vec<TopicPartition>, limits: FetchLimits },
    /// Counts the bytes that `Acquire` could return, up to `enough_bytes` per partition.
    Measure { session: SessionId, partitions: Vec<TopicPartition>, enough_bytes: u32 },
    /// Waits until `Acquire` is worth trying again.
    Watch { session: SessionId, partitions: Vec<TopicPartition>, until: Wakeup },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wakeup {
    /// A partition has records or an error.
    Records,
    /// A partition no longer waits for the share coordinator or the disk.
    Loaded,
}

#[derive(Clone, Debug, Default)]
pub struct SessionUpdate {
    pub epoch: i32,
    pub added: Vec<TopicPartition>,
    pub forgotten: Vec<TopicPartition>,
    /// Whether the caller needs the session's partitions.
    pub is_fetch: bool,
}

impl SessionUpdate {
    pub const INITIAL_EPOCH: i32 = 0;
    pub const FINAL_EPOCH: i32 = -1;
}

#[derive(Clone, Debug)]
pub struct SessionView {
    pub id: SessionId,
    /// In the order in which a fetch tries them.
    pub partitions: Vec<TopicPartition>,
}

/// What a fetch may still acquire.
#[derive(Clone, Copy, Debug, Default)]
pub struct FetchLimits {
    pub records: u32,
    pub bytes: u32,
    /// The response has no records yet, so the first batch may exceed `bytes`.
    pub min_one_batch: bool,
    /// The preferred number of records in one `Acquired`.
    pub batch_size: u32,
    /// `records` also applies within a batch (KIP-1206).
    pub is_strict: bool,
}

impl FetchLimits {
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.records == 0 || self.bytes == 0
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub offsets: Range<Offset>,
    pub kind: AcknowledgeType,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap,
    Accept,
    Release,
    Reject,
    /// Extends the lock (KIP-1222).
    Renew,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquired {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
}

impl Acquired {
    #[must_use]
    pub fn records(&self) -> i64 {
        self.offsets.end.minus(self.offsets.start)
    }
}

/// Locked records, and the whole batches that hold them.
#[derive(Debug)]
pub struct Delivery {
    pub acquired: Vec<Acquired>,
    pub pieces: Vec<FileRange>,
}

#[derive(Debug)]
pub struct Fetched {
    /// Only partitions with records or an error.
    pub partitions: Vec<(TopicPartition, Result<Delivery, Refused>)>,
    pub left: FetchLimits,
    /// A partition waits for the share coordinator or the disk.
    pub is_loading: bool,
}

/// Operations without a result complete with `Outcome::Changed`.
#[derive(Debug)]
pub enum Reply {
    /// The number of sessions on the shard.
    Sessions(usize),
    /// `None` if the shard does not have the session.
    Session(Option<SessionView>),
    Fetched(Fetched),
    Bytes(u64),
}

/// The next deadline of the share partition with this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timer(pub u64);
