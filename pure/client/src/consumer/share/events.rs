//! The results and errors that the share consumer engine reports.

use crate::admin::ApiError;
use crate::cluster::Failure;
use crate::consumer::TopicPartition;
use std::collections::BTreeMap;
use types::{ErrorCode, Offset, Text};

/// Why the broker did not confirm an acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AcknowledgeError {
    Rejected(ApiError),
    /// The request had no response, and may have taken effect.
    Failed(Failure),
    /// The share session that acquired the records has ended, which released them.
    SessionLost,
    /// The broker does not support renewal (KIP-1222).
    RenewUnsupported,
}

/// A call that the acknowledgement mode or the consumer's state does not allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsageError {
    NotSubscribed,
    /// In explicit mode, this many records of the previous poll are unacknowledged.
    Unacknowledged(usize),
    /// Records cannot be acknowledged individually in implicit mode.
    ImplicitMode,
    /// The record's acknowledgement was already sent, or its renewal failed.
    NotHeld,
}

/// The outcome of the application's acknowledgements for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledged {
    pub partition: TopicPartition,
    pub offsets: Vec<Offset>,
    pub result: Result<(), AcknowledgeError>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareEvent {
    /// Acknowledgements completed. `commit` is the number of the commit that sent them, if one did.
    Acknowledged { outcome: Acknowledged, commit: Option<u64> },
    /// All acknowledgements of a commit completed.
    Committed { number: u64, results: BTreeMap<TopicPartition, Result<(), AcknowledgeError>> },
    /// Prefetched records lost their locks before a poll returned them, and were discarded.
    LocksLost { partition: TopicPartition, records: u64 },
    /// A batch could not be decoded, and its records were released.
    Unreadable { partition: TopicPartition, offset: Offset, code: ErrorCode },
    /// The member left its group, because it was not polled for `max.poll.interval.ms`.
    PollOverdue { interval_ms: u64 },
    /// No heartbeat has succeeded for the session timeout. The member has released its prefetched records, and rejoins.
    SessionExpired { timeout_ms: u64 },
    /// The coordinator rejected the member. The next poll tries to join again.
    JoinFailed(ApiError),
    /// A broker rejected a fetch with an error that retrying is unlikely to fix.
    FetchFailed(ApiError),
    /// A subscribed topic is invalid, or the client is not authorized to read it.
    TopicFailed { topic: Text, code: ErrorCode },
    /// A subscribed topic does not exist yet.
    TopicMissing { topic: Text },
}
