//! The events that the consumer engine reports: rebalances, commit results and errors.

use super::TopicPartition;
use crate::cluster::Failure;
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, Offset, PartitionIndex, Text};

/// Why offsets were not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitError {
    Refused(ErrorCode),
    /// No response. The offsets may have been committed.
    Failed(Failure),
    /// The consumer has no group, or is not currently a member.
    NoMember,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerEvent {
    /// These partitions were added. `all` is the member's whole assignment in this generation.
    Assigned { generation: i32, added: Vec<TopicPartition>, all: Vec<TopicPartition> },
    /// These partitions are being revoked. The member owns them, and may commit their offsets, until `release` is
    /// called.
    Revoked { partitions: Vec<TopicPartition> },
    /// The member lost its membership, and with it these partitions, without revoking them.
    Lost { partitions: Vec<TopicPartition> },
    /// The member left its group: it was not polled for longer than `max.poll.interval.ms`.
    PollOverdue { interval_ms: u64 },
    /// The result of a commit, with the number that `commit` returned, or `None` for an automatic commit.
    Committed { number: Option<u64>, offsets: BTreeMap<TopicPartition, Offset>, result: Result<(), CommitError> },
    /// The group's committed offset for a partition, and when it was requested.
    Found { partition: TopicPartition, committed: Option<Offset>, asked_at: Instant },
    /// The position is out of range and `auto.offset.reset` is `none`, the topic is not authorized, or a batch is
    /// corrupt. `UNSUPPORTED_FOR_MESSAGE_FORMAT` means a message in format v0 or v1. Other errors that do not pass by
    /// themselves are reported likewise. Except for an out-of-range position, the consumer keeps trying.
    ///
    /// Like `NoOffset` and `Truncated`, it repeats every ten seconds of polling unless the partition is paused.
    Stuck { partition: TopicPartition, position: Offset, code: ErrorCode },
    /// The partition has no committed offset, and `auto.offset.reset` is `none`.
    NoOffset { partition: TopicPartition },
    /// The log was truncated to `diverged_at`, below `position`, and `auto.offset.reset` is `none`.
    Truncated { partition: TopicPartition, position: Offset, diverged_at: Option<Offset> },
    /// A subscribed or assigned topic is not authorized or has an invalid name. Consumption starts once that changes.
    TopicRefused { topic: Text, code: ErrorCode },
    /// A subscribed or assigned topic or partition does not exist. The consumer waits for it.
    Missing { topic: Text, partition: Option<PartitionIndex> },
    /// The coordinator rejected the member, with its message if there is one. Unless the consumer `is_closed` now, it tries
    /// again and reports each further rejection, at most one per poll.
    Refused { code: ErrorCode, message: Option<Text> },
}
