//! The interface between a coordinator state machine and the broker that hosts it.
//!
//! The broker calls it on one thread, in this order:
//!
//! 1. On becoming the partition's leader: `replay` for each record in the log, then `loaded`.
//! 2. `decide` for each request, and `tick` when `next_wake` is due. The broker appends the decision's records, in one
//!    batch if they fit or belong to a transaction. It then calls `replay` for each, or `failed` with only the
//!    records that were not appended. No other decision may come in between.
//! 3. `now_replies` and `wishes` are sent immediately. `replies` are sent once everything appended so far is committed,
//!    followed by `go_on` for each entry of `next`. If the commit fails, the partition is unloaded and `refused`
//!    converts the replies to errors.
//! 4. On losing leadership: `unloaded`.

use bytes::Bytes;
use std::fmt;
use types::codec::DecodeError;
use types::{ErrorCode, Instant, LeaderEpoch, Now, Offset, ProducerEpoch, ProducerId, Text};

/// Names a request that waits for its answer; chosen by the broker.
pub type Token = u64;

pub trait Machine: Sized {
    /// What it is called where people are told of it.
    const KIND: &'static str;

    type Command;
    type Reply;
    /// What a decision changed before its records were stored.
    type Undo;
    /// A continuation that runs once a decision is committed.
    type Next;
    /// An action for the broker, such as writing transaction markers.
    type Wish;

    /// The next moment at which `tick` has something to do.
    fn next_wake(&self) -> Option<Instant>;

    /// The records that are replayed next belong to the batch at this offset.
    fn begin_batch(&mut self, _base_offset: Offset) {}

    /// Applies a record of the log: at start each of it, later what was decided here. One of a transaction counts when
    /// that is committed.
    fn replay(&mut self, of: Option<ProducerId>, key: &Bytes, value: Option<&Bytes>) -> Result<(), Corrupt>;

    /// A marker in the log ends the transaction of this producer.
    fn end_transaction(&mut self, producer: ProducerId, commit: bool);

    /// All records are replayed. The epoch is that of the partition's leadership.
    fn loaded(&mut self, now: Now, epoch: LeaderEpoch) -> Decision<Self>;

    fn unloaded(&mut self) -> Vec<(Token, Self::Reply)>;

    fn decide(&mut self, now: Now, token: Token, command: Self::Command) -> Decision<Self>;

    fn tick(&mut self, now: Now) -> Decision<Self>;

    fn go_on(&mut self, now: Now, next: Self::Next) -> Decision<Self>;

    /// The records of a decision could not be appended: what it changed is undone and its replies become refusals.
    fn failed(&mut self, now: Now, decision: Decision<Self>, append: ErrorCode) -> Decision<Self>;

    /// The same answer as a refusal, where its records could not be stored.
    fn refused(reply: Self::Reply, append: ErrorCode) -> Self::Reply;
}

/// The result of a command or timeout.
pub struct Decision<M: Machine> {
    /// To be appended, then replayed.
    pub records: Vec<Record>,
    /// Whose open transaction the records belong to.
    pub producer: Option<Producer>,
    /// To be sent when everything appended so far is committed, also where this decision has no records.
    pub replies: Vec<(Token, M::Reply)>,
    /// To be sent at once: they tell nothing that could be lost.
    pub now_replies: Vec<(Token, M::Reply)>,
    /// What `go_on` gets when everything appended so far is committed.
    pub next: Vec<M::Next>,
    pub wishes: Vec<M::Wish>,
    /// For the log.
    pub notes: Vec<Note>,
    pub undo: Vec<M::Undo>,
}

impl<M: Machine> Default for Decision<M> {
    fn default() -> Self {
        Decision {
            records: Vec::new(),
            producer: None,
            replies: Vec::new(),
            now_replies: Vec::new(),
            next: Vec::new(),
            wishes: Vec::new(),
            notes: Vec::new(),
            undo: Vec::new(),
        }
    }
}

/// A producer in its current epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// A log message about a group or transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// A group's or a transactional id.
    pub of: Text,
    pub what: String,
    /// Operators should see it without asking.
    pub is_news: bool,
}

/// A record to be appended; without a value it deletes its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// Bytes that a batch adds to a record at most: lengths, deltas and attributes.
const RECORD_OVERHEAD_BYTES: usize = 32;

impl Record {
    /// What it takes in a batch, at most.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + RECORD_OVERHEAD_BYTES
    }
}

/// An undecodable record. The partition cannot be loaded until it is repaired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corrupt(pub(crate) String);

impl fmt::Display for Corrupt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Corrupt {}

impl From<DecodeError> for Corrupt {
    fn from(error: DecodeError) -> Corrupt {
        Corrupt(error.to_string())
    }
}

/// Clients know what to do about a coordinator that moved or is away, not about an append that failed.
pub(crate) fn as_coordinator_error(append: ErrorCode) -> ErrorCode {
    match append {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::NOT_ENOUGH_REPLICAS
        | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
        | ErrorCode::REQUEST_TIMED_OUT => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => ErrorCode::NOT_COORDINATOR,
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE | ErrorCode::INVALID_FETCH_SIZE => {
            ErrorCode::UNKNOWN_SERVER_ERROR
        }
        other => other,
    }
}

/// A message behind the number of its kind or version, as records of coordinators have it.
macro_rules! encode {
    ($prefix:expr, $message:expr, $version:expr) => {{
        let mut writer = types::codec::Writer::with_capacity(2 + $message.size($version));
        writer.i16($prefix);
        $message.encode(&mut writer, $version);
        writer.buffer.freeze()
    }};
}
pub(crate) use encode;
