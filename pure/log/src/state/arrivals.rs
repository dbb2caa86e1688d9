//! The arrival times of late records, as a bounded step function of the offset, and whether they are persisted.

use std::ops::Range;
use types::{Offset, Timestamp};

/// The records from this offset up to the next step's count as having arrived at this time.
pub type Arrival = (Offset, Timestamp);

/// When the records of a partition arrived, where their timestamps do not tell. A time is never too early for a late record.
/// A step may also cover records that were not late, which is harmless, because they arrived after the step began.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Arrivals {
    /// Both the offsets and the times ascend.
    steps: Vec<Arrival>,
    /// No record from here on is late.
    end: Offset,
}

impl Arrivals {
    pub(crate) const EMPTY: Arrivals = Arrivals { steps: Vec::new(), end: Offset::ZERO };
    /// Beyond it, steps are merged. Under a steady flow of late records, that retains them up to about 2% longer.
    pub const STEPS_MAX: usize = 128;

    #[must_use]
    pub fn steps(&self) -> &[Arrival] {
        &self.steps
    }

    /// The offset after the last record that may be late.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The steps that cover any of `offsets`.
    #[must_use]
    pub fn within(&self, offsets: Range<Offset>) -> &[Arrival] {
        if offsets.start >= offsets.end.min(self.end) {
            return &[];
        }
        let first = self.steps.partition_point(|(offset, _)| *offset <= offsets.start).saturating_sub(1);
        &self.steps[first..self.steps.partition_point(|(offset, _)| *offset < offsets.end)]
    }

    /// The latest arrival among `offsets`.
    #[must_use]
    pub fn latest(&self, offsets: Range<Offset>) -> Option<Timestamp> {
        self.within(offsets).last().map(|(_, time)| *time)
    }

    /// Takes the times that `steps`, in any order, give to `offsets`, where they are later. Returns whether a step has changed.
    pub fn raise(&mut self, steps: &[Arrival], offsets: Range<Offset>) -> bool {
        let mut has_changed = false;
        for (offset, time) in steps.iter().filter(|(offset, _)| offsets.start.max(*offset) < offsets.end) {
            has_changed |= self.insert(offsets.start.max(*offset), *time);
            self.end = self.end.max(offsets.end);
        }
        has_changed
    }

    /// As `raise`, with all that `other` knows of `offsets`.
    pub fn include(&mut self, other: &Arrivals, offsets: Range<Offset>) -> bool {
        self.raise(other.within(offsets.clone()), offsets.start..offsets.end.min(other.end))
    }

    fn insert(&mut self, offset: Offset, time: Timestamp) -> bool {
        let covering = self.steps[..self.steps.partition_point(|(other, _)| *other <= offset)].last();
        if covering.is_some_and(|(_, known)| *known >= time) {
            return false;
        }
        let first = self.steps.partition_point(|(other, _)| *other < offset);
        self.steps.drain(first..self.steps.partition_point(|(_, other)| *other <= time));
        if self.steps.len() == Arrivals::STEPS_MAX {
            self.merge_closest();
            self.insert(offset, time);
        } else {
            self.steps.insert(first, (offset, time));
        }
        true
    }

    /// Gives a step the time of the next. The first is spared, because it is about to expire, and its span is unknown.
    fn merge_closest(&mut self) {
        let span = |at: &usize| self.steps[at + 1].1.0.abs_diff(self.steps[at - 1].1.0);
        let at = (1..self.steps.len() - 1).min_by_key(span).expect("the table is full");
        self.steps[at].1 = self.steps.remove(at + 1).1;
    }

    /// Forgets the records below `start`.
    pub fn truncate_start(&mut self, start: Offset) {
        if start >= self.end {
            *self = Arrivals::default();
        } else {
            self.steps.drain(..self.steps.partition_point(|(offset, _)| *offset <= start).saturating_sub(1));
        }
    }

    /// Forgets the records from `end` on. Returns whether a step was removed.
    pub fn truncate_end(&mut self, end: Offset) -> bool {
        let count = self.steps.len();
        self.steps.truncate(self.steps.partition_point(|(offset, _)| *offset < end));
        self.end = if self.steps.is_empty() { Offset::ZERO } else { self.end.min(end) };
        self.steps.len() < count
    }
}

#[derive(Debug)]
pub(crate) struct ArrivalState {
    pub table: Arrivals,
    /// Up to this time, old records without a step were copied from another log, and did not arrive here.
    pub copied_until: Timestamp,
    /// Changes with whatever the file must have.
    pub version: u32,
    pub written: Option<u32>,
    /// The last write of the file has failed.
    pub has_failed: bool,
}

impl Default for ArrivalState {
    fn default() -> ArrivalState {
        ArrivalState::EMPTY
    }
}

impl ArrivalState {
    pub(crate) const EMPTY: ArrivalState = ArrivalState {
        table: Arrivals::EMPTY,
        copied_until: Timestamp::NONE,
        version: 0,
        written: Some(0),
        has_failed: false,
    };

    /// Writes of old records up to this time are accounted for.
    pub(crate) fn known_until(&self) -> Timestamp {
        self.table.steps().last().map_or(self.copied_until, |(_, time)| self.copied_until.max(*time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    fn at(arrivals: &Arrivals, offset: i64) -> Option<Timestamp> {
        arrivals.latest(Offset(offset)..Offset(offset + 1))
    }

    #[test]
    fn no_time_is_ever_lowered_whatever_the_steps() {
        let (mut rng, mut arrivals, mut raised) = (Rng::new(1), Arrivals::default(), Vec::new());
        for _ in 0..3000 {
            let offset = rng.below(5000).cast_signed();
            let time = Timestamp(offset + rng.below(20).cast_signed());
            arrivals.raise(&[(Offset(offset), time)], Offset::ZERO..Offset(offset + 1));
            raised.push((offset, time));
            assert!(arrivals.steps.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1));
            assert!(arrivals.steps.len() <= Arrivals::STEPS_MAX);
        }
        assert!(raised.into_iter().all(|(offset, time)| at(&arrivals, offset) >= Some(time)));
    }

    #[test]
    fn a_steady_flow_expires_at_most_two_percent_late() {
        let (mut arrivals, retention) = (Arrivals::default(), 1000);
        for now in 0..20 * retention {
            arrivals.raise(&[(Offset(now), Timestamp(now))], Offset(now)..Offset(now + 1));
            let expired = arrivals.steps.iter().find(|(_, time)| time.0 >= now - retention).expect("the last is new");
            let start = expired.0;
            assert!((now - retention * 102 / 100..=(now - retention).max(0)).contains(&start.0), "{start} at {now}");
            arrivals.truncate_start(start);
        }
    }

    #[test]
    fn only_the_given_offsets_are_covered() {
        let mut arrivals = Arrivals::default();
        let steps = [(0, 10), (5, 20), (9, 30)].map(|(offset, time)| (Offset(offset), Timestamp(time)));
        assert!(arrivals.raise(&steps, Offset(3)..Offset(7)) && !arrivals.raise(&steps, Offset(3)..Offset(8)));
        let times = [2, 3, 5, 7, 8].map(|offset| at(&arrivals, offset).map(|time| time.0));
        assert_eq!(times, [None, Some(10), Some(20), Some(20), None]);
        assert!(arrivals.truncate_end(Offset(5)) && at(&arrivals, 5).is_none());
        arrivals.truncate_start(Offset(5));
        assert_eq!(arrivals, Arrivals::default());
    }
}
