//! Counts the records that leave a share partition without having been accepted.

use std::ops::Range as Span;
use types::Offset;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::share) struct Losses {
    pub rejected: Tally,
    pub exhausted: Tally,
    /// Rejected or exhausted, and archived without a dead letter, or without its copy in the default topic.
    pub discarded: Tally,
    /// Deleted from the log. Offsets of markers and of compacted records count too, because nothing tells them apart any more.
    pub removed: Tally,
}

/// A number of offsets, with the lowest and the highest of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::share) struct Tally {
    pub records: u64,
    pub first: Offset,
    pub last: Offset,
}

impl Losses {
    pub fn is_empty(&self) -> bool {
        *self == Losses::default()
    }

    pub fn merge(&mut self, other: Losses) {
        self.rejected.merge(other.rejected);
        self.exhausted.merge(other.exhausted);
        self.discarded.merge(other.discarded);
        self.removed.merge(other.removed);
    }
}

impl Tally {
    pub fn add(&mut self, offsets: Span<Offset>) {
        if !offsets.is_empty() {
            let records = offsets.end.minus(offsets.start).unsigned_abs();
            self.merge(Tally { records, first: offsets.start, last: offsets.end.plus(-1) });
        }
    }

    pub fn merge(&mut self, other: Tally) {
        if self.records == 0 {
            *self = other;
        } else if other.records > 0 {
            self.records = self.records.saturating_add(other.records);
            (self.first, self.last) = (self.first.min(other.first), self.last.max(other.last));
        }
    }
}
