//! The interface between a coordinator state machine and the broker that hosts it.
//!
//! The broker calls it on one thread, in this order:
//!
//! 1. On becoming the partition's leader: `replay` for each record in the log, then `loaded`.
//! 2. `decide` for each request, and `tick` when `next_wake` is due. The broker appends the decision's records, in one
//!    batch if they fit or belong to a transaction. It then calls `replay` for each, or `failed` with only the
//!    records that were not appended. No other decision may come in between. The records of `follow_up` are next.
//! 3. `now_replies` and `wishes` are sent immediately. `replies` are sent once everything appended so far is committed,
//!    followed by `go_on` for each entry of `next`. If the commit fails, the partition is unloaded and `refused`
//!    converts the replies to errors.
//! 4. On losing leadership: `unloaded`.

use crate::holdings::{Growth, Holdings};
use bytes::Bytes;
use std::fmt;
use types::codec::{DecodeError, Reader};
use types::{ErrorCode, Instant, LeaderEpoch, Now, Offset, ProducerEpoch, ProducerId, Text};

/// Identifies a request that awaits its reply. Chosen by the broker.
pub type Token = u64;

pub trait Machine: Sized {
    /// What this coordinator manages, for log messages.
    const KIND: &'static str;

    type Command;
    type Reply;
    /// An in-memory change to revert if the decision's records cannot be appended.
    type Undo;
    /// A continuation that runs once a decision is committed.
    type Next;
    /// An effect for the broker to perform, such as writing transaction markers.
    type Wish;

    /// When `tick` is next due.
    fn next_wake(&self) -> Option<Instant>;

    /// The records that are replayed next belong to the batch at this offset.
    fn begin_batch(&mut self, _base_offset: Offset) {}

    /// Applies a record: while loading each one in the log, afterwards those that this coordinator produced. A
    /// transactional record takes effect when its transaction commits.
    fn replay(&mut self, of: Option<ProducerId>, key: &Bytes, value: Option<&Bytes>) -> Result<(), Corrupt>;

    /// Counts the replayed records that give a group its first position in a partition. A restore that lacks such a record
    /// cannot tell that the group has read there.
    fn first_positions(&self) -> u64 {
        0
    }

    /// The memory of its state.
    fn holdings(&self) -> Option<&Holdings> {
        None
    }

    /// The new state that the command would create. The broker may refuse such a command for lack of memory.
    fn growth<'a>(&self, _command: &'a Self::Command) -> Option<Growth<'a>> {
        None
    }

    /// Applies a transaction marker of this producer.
    fn end_transaction(&mut self, producer: ProducerId, commit: bool);

    /// Called once all records are replayed. `epoch` is the partition's leader epoch.
    fn loaded(&mut self, now: Now, epoch: LeaderEpoch) -> Decision<Self>;

    fn unloaded(&mut self) -> Vec<(Token, Self::Reply)>;

    fn decide(&mut self, now: Now, token: Token, command: Self::Command) -> Decision<Self>;

    fn tick(&mut self, now: Now) -> Decision<Self>;

    /// The records that the replayed ones call for, if any. The replies of the last decision wait for them too. It has none
    /// of its own.
    fn follow_up(&mut self, _now: Now) -> Option<Decision<Self>> {
        None
    }

    /// Runs a continuation, once the decision that returned it is committed.
    fn go_on(&mut self, now: Now, next: Self::Next) -> Decision<Self>;

    /// Handles a failed append: reverts the decision's changes and converts its replies to errors.
    fn failed(&mut self, now: Now, decision: Decision<Self>, append: ErrorCode) -> Decision<Self>;

    /// Converts the reply to an error, because its records could not be stored.
    fn refused(reply: Self::Reply, append: ErrorCode) -> Self::Reply;
}

types::with_defaults! {
    /// The result of a command or timeout.
    pub struct Decision<M: Machine> {
        /// To be appended, then replayed.
        pub records: Vec<Record> = Vec::new(),
        /// The producer whose open transaction the records belong to.
        pub producer: Option<Producer> = None,
        /// Sent once everything appended so far is committed, even if this decision has no records.
        pub replies: Vec<(Token, M::Reply)> = Vec::new(),
        /// Sent immediately, because they reveal no state that could be lost.
        pub now_replies: Vec<(Token, M::Reply)> = Vec::new(),
        /// Passed to `go_on` once everything appended so far is committed.
        pub next: Vec<M::Next> = Vec::new(),
        /// Effects for the broker to perform.
        pub wishes: Vec<M::Wish> = Vec::new(),
        /// Log messages.
        pub notes: Vec<Note> = Vec::new(),
        pub undo: Vec<M::Undo> = Vec::new(),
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
    /// A group id or a transactional id.
    pub of: Text,
    pub what: String,
    /// Whether to log it at a level that operators see by default.
    pub is_news: bool,
}

/// A record to append. Without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// An upper bound on a record's overhead in a batch: lengths, deltas and attributes.
const RECORD_OVERHEAD_BYTES: usize = 32;

impl Record {
    /// An upper bound on its size in a batch.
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

/// Maps an append error to one that clients handle, such as a coordinator that has moved or is unavailable.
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

/// Encodes a message prefixed with its record type or version, as in the keys and values of coordinator records.
macro_rules! encode {
    ($prefix:expr, $message:expr, $version:expr) => {{
        let mut writer = types::codec::Writer::with_capacity(2 + $message.size($version));
        writer.i16($prefix);
        $message.encode(&mut writer, $version);
        writer.buffer.freeze()
    }};
}
pub(crate) use encode;

/// The `decode` function of a generated message, which takes the version.
pub(crate) type Decoder<T> = fn(&mut Reader, i16) -> Result<T, DecodeError>;

/// Decodes a value that starts with its version.
pub(crate) fn decode<T>(value: &Bytes, decoder: Decoder<T>) -> Result<T, DecodeError> {
    let mut reader = Reader::new(value.clone());
    let version = reader.i16()?;
    decoder(&mut reader, version)
}
