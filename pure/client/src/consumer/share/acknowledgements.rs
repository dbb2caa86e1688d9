//! Acknowledgements on their way to a broker, and how they are combined into requests.

use super::Source;
use crate::consumer::TopicPartition;
use std::collections::{BTreeMap, VecDeque};
use types::{Instant, Offset};

/// The outcome of processing a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The record was processed, and is not delivered again.
    Accept,
    /// The record is delivered again, unless it has reached the group's delivery count limit.
    Release,
    /// The record cannot be processed. It is not delivered again, and goes to the group's dead-letter topic if there
    /// is one.
    Reject,
    /// The record is still being processed, and its lock starts again (KIP-1222).
    Renew,
}

/// Consecutive offsets with one acknowledgement. A `kind` of `None` marks a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetRange {
    pub first: Offset,
    pub last: Offset,
    pub kind: Option<AcknowledgeType>,
}

impl OffsetRange {
    pub fn wire_type(self) -> i8 {
        match self.kind {
            None => 0,
            Some(AcknowledgeType::Accept) => 1,
            Some(AcknowledgeType::Release) => 2,
            Some(AcknowledgeType::Reject) => 3,
            Some(AcknowledgeType::Renew) => 4,
        }
    }

    /// Appends this range to an ascending list, extending the last entry if possible.
    pub fn append_to(self, ranges: &mut Vec<OffsetRange>) {
        match ranges.last_mut() {
            Some(previous) if previous.kind == self.kind && previous.last.next() == self.first => {
                previous.last = self.last;
            }
            Some(_) | None => ranges.push(self),
        }
    }
}

/// Why acknowledgements are sent. A broker applies a partition's acknowledgements atomically, so different purposes
/// never share a request: a failed renewal must not undo an accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The application accepts, releases or rejects records.
    Settle,
    /// The application renews records.
    Renew,
    /// The engine acknowledges gaps, or releases records that it will not deliver.
    Skip,
    /// The engine renews prefetched records.
    RenewPrefetched,
}

impl Purpose {
    pub fn is_renewal(self) -> bool {
        matches!(self, Purpose::Renew | Purpose::RenewPrefetched)
    }
}

/// Acknowledgements for one partition that succeed or fail together.
#[derive(Debug)]
pub struct Submission {
    pub source: Source,
    pub partition: TopicPartition,
    pub purpose: Purpose,
    /// Ascending and disjoint.
    pub ranges: Vec<OffsetRange>,
    /// The commit that waits for the result.
    pub commit: Option<u64>,
    pub submitted_at: Instant,
}

/// Removes as many submissions from the front of a queue as one request can carry.
pub fn take_request(queue: &mut VecDeque<Submission>) -> Vec<Submission> {
    let mut taken: Vec<Submission> = Vec::new();
    // The last offset of each range, by partition and first offset.
    let mut covered = BTreeMap::new();
    while let Some(next) = queue.front() {
        let id = next.source.partition;
        let overlaps = |range: &OffsetRange| {
            let before = covered.range((id, Offset::ZERO)..=(id, range.last)).next_back();
            before.is_some_and(|(_, last)| *last >= range.first)
        };
        if taken.first().is_some_and(|first| first.purpose != next.purpose) || next.ranges.iter().any(overlaps) {
            break;
        }
        covered.extend(next.ranges.iter().map(|range| ((id, range.first), range.last)));
        taken.extend(queue.pop_front());
    }
    taken
}
