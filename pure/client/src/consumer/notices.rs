//! Warnings about what the consumer handles by itself: moved positions, and requests that keep failing.

use super::TopicPartition;
use crate::cluster::Failure;
use std::collections::VecDeque;
use std::fmt;
use types::{ErrorCode, Instant, Offset, Text};
use wire::ApiKey;

/// Beyond this the oldest notices are dropped, because a driver need not take them.
const NOTICES_MAX: usize = 1024;
/// Shorter failures are routine, as during a leader election.
const FAILING_MS_MIN: u64 = 10_000;
/// A cause is reported once in this time, however many partitions it affects.
const REPEAT_MS: u64 = 30_000;
/// Failures that are further apart are unrelated.
const STREAK_GAP_MS_MAX: u64 = 120_000;

/// A warning that needs no action from the application. `Display` gives a complete log message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsumerNotice {
    /// The position was not in the log, and `auto.offset.reset` moved it.
    OffsetReset { partition: TopicPartition, from: Offset, to: Offset },
    /// The log was truncated below the position, which moved back to where the logs diverge.
    Truncated { partition: TopicPartition, from: Offset, to: Offset },
    /// The topic was deleted and created again, so the position moved to its start.
    Recreated { partition: TopicPartition },
    /// Separately read partitions have dropped fetched records to stay within their memory.
    BuffersFull,
    /// A partition keeps failing. `cause` is the broker's error code, or the reason for having no response.
    PartitionFailing { partition: TopicPartition, cause: Result<ErrorCode, Failure>, for_ms: u64 },
    /// A request of the group keeps failing.
    GroupFailing { group: Text, request: ApiKey, cause: Result<ErrorCode, Failure>, for_ms: u64 },
    /// No heartbeat has succeeded for the session timeout, so the member has given up its partitions.
    SessionExpired { group: Text, timeout_ms: u64 },
}

impl fmt::Display for ConsumerNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConsumerNotice::OffsetReset { partition: (topic, index), from, to } => write!(
                f,
                "offset {from} of {topic}-{index} is out of range, so auto.offset.reset moved the position to {to}: \
                 {} offsets {}",
                to.0.abs_diff(from.0),
                if to >= from { "are skipped" } else { "repeat" }
            ),
            ConsumerNotice::Truncated { partition: (topic, index), from, to } => write!(
                f,
                "the log of {topic}-{index} was truncated, so the position moved from {from} back to {to}: \
                 {} offsets repeat with other records",
                to.0.abs_diff(from.0)
            ),
            ConsumerNotice::Recreated { partition: (topic, index) } => {
                write!(f, "topic `{topic}` was deleted and created again, so partition {index} is read from its start")
            }
            ConsumerNotice::BuffersFull => f.write_str(
                "fetch.max.bytes cannot hold one batch of each partition, so they take turns and slow ones fetch their \
                 batches repeatedly; increase it",
            ),
            ConsumerNotice::PartitionFailing { partition: (topic, index), cause, for_ms } => {
                write!(f, "failed to fetch {topic}-{index} for {} s: {}; retrying", for_ms / 1000, describe(*cause))
            }
            ConsumerNotice::GroupFailing { group, request, cause, for_ms } => {
                let (seconds, cause) = (for_ms / 1000, describe(*cause));
                write!(f, "{request} requests of group `{group}` have failed for {seconds} s: {cause}; retrying")
            }
            ConsumerNotice::SessionExpired { group, timeout_ms } => write!(
                f,
                "lost the partitions of group `{group}`: no heartbeat succeeded within the session timeout \
                 ({timeout_ms} ms); rejoining"
            ),
        }
    }
}

fn describe(cause: Cause) -> String {
    let text = match cause {
        Ok(code) => return code.to_string(),
        Err(Failure::NotSent) => "the broker is unreachable",
        Err(Failure::Disconnected) => "the connection was closed",
        Err(Failure::TimedOut | Failure::Unanswered) => "the broker does not respond",
        Err(Failure::Unsupported) => "the broker does not support the request",
        Err(Failure::Denied) => "authentication failed",
    };
    text.to_owned()
}

/// A response's error code, or the reason for having no response.
pub type Cause = Result<ErrorCode, Failure>;

/// The times of the first and the last of consecutive failures.
#[derive(Clone, Copy, Debug, Default)]
pub struct Streak(Option<(Instant, Instant)>);

impl Streak {
    /// Adds a failure. Returns the streak's milliseconds once it is no longer routine.
    pub fn extend(&mut self, now: Instant) -> Option<u64> {
        let first = self.0.filter(|(_, last)| now < last.plus_ms(STREAK_GAP_MS_MAX)).map_or(now, |(first, _)| first);
        self.0 = Some((first, now));
        Some(now.0.saturating_sub(first.0) / 1000).filter(|ms| *ms >= FAILING_MS_MIN)
    }

    pub fn end(&mut self) {
        self.0 = None;
    }
}

#[derive(Debug, Default)]
pub struct Notices {
    queue: VecDeque<ConsumerNotice>,
    /// The recently reported causes, and when each may be reported again.
    muted: Vec<(Cause, Instant)>,
}

impl Notices {
    pub fn push(&mut self, notice: ConsumerNotice) {
        if self.queue.len() == NOTICES_MAX {
            self.queue.pop_front();
        }
        self.queue.push_back(notice);
    }

    pub fn pop(&mut self) -> Option<ConsumerNotice> {
        self.queue.pop_front()
    }

    pub fn partition_failed(&mut self, now: Instant, partition: &TopicPartition, streak: &mut Streak, cause: Cause) {
        if let Some(for_ms) = streak.extend(now) {
            self.push_limited(
                now,
                cause,
                ConsumerNotice::PartitionFailing { partition: partition.clone(), cause, for_ms },
            );
        }
    }

    /// As `push`, unless the cause was reported recently.
    pub fn push_limited(&mut self, now: Instant, cause: Cause, notice: ConsumerNotice) {
        self.muted.retain(|(_, until)| now < *until);
        if self.muted.len() < NOTICES_MAX && self.muted.iter().all(|(muted, _)| *muted != cause) {
            self.muted.push((cause, now.plus_ms(REPEAT_MS)));
            self.push(notice);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_that_nobody_takes_are_bounded() {
        let mut notices = Notices::default();
        let partition = ("a".into(), types::PartitionIndex(0));
        let notice = ConsumerNotice::Truncated { partition, from: Offset(1), to: Offset(0) };
        (0..2 * NOTICES_MAX).for_each(|_| notices.push(notice.clone()));
        assert_eq!(std::iter::from_fn(|| notices.pop()).count(), NOTICES_MAX);
    }
}
