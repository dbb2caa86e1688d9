//! The offsets in flight, as consecutive ranges of equal state.

use super::Cause;
use std::collections::BTreeMap;
use std::ops::Range as Span;
use types::{Instant, Offset, Text};

/// Covers every offset from `start` to `end`. Later offsets are available and have never been delivered.
pub(super) struct Ranges {
    start: Offset,
    end: Offset,
    by_first: BTreeMap<Offset, Range>,
}

#[derive(Clone, Debug)]
pub(super) struct Range {
    /// Exclusive.
    pub end: Offset,
    pub state: State,
    pub deliveries: i16,
    /// The number of records that were first delivered together with these. Reduced deliveries are fractions of it.
    pub batch_records: i64,
    pub storage: Storage,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available {
        from: Instant,
    },
    Acquired {
        member: Text,
        until: Instant,
    },
    Acknowledged,
    /// Waits for its dead letter.
    Archiving(Cause),
    Archived,
}

/// Whether the share coordinator has the last change of a range. Acquiring is not such a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    Unwritten,
    Writing,
    Stored,
}

impl State {
    pub const AVAILABLE: State = State::Available { from: Instant(0) };

    pub fn is_complete(&self) -> bool {
        matches!(self, State::Acknowledged | State::Archived)
    }
}

impl Range {
    /// Changes the state in a way that must be stored.
    pub fn set(&mut self, state: State) {
        if state.is_complete() {
            self.batch_records = 0;
        }
        (self.state, self.storage) = (state, Storage::Unwritten);
    }

    pub fn is_available(&self, now: Instant) -> bool {
        matches!(self.state, State::Available { from } if from <= now)
    }

    fn is_like(&self, other: &Range) -> bool {
        (self.deliveries, self.batch_records, self.storage) == (other.deliveries, other.batch_records, other.storage)
            && self.state == other.state
    }
}

impl Ranges {
    pub fn new(start: Offset) -> Ranges {
        Ranges { start, end: start, by_first: BTreeMap::new() }
    }

    pub fn start(&self) -> Offset {
        self.start
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    pub fn len(&self) -> usize {
        self.by_first.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = (Offset, &Range)> {
        self.by_first.iter().map(|(first, range)| (*first, range))
    }

    /// The range that holds `offset`, and all later ones.
    pub fn iter_from(&self, offset: Offset) -> impl Iterator<Item = (Offset, &Range)> {
        let first = self.holder(offset).unwrap_or(offset);
        self.by_first.range(first..).map(|(first, range)| (*first, range))
    }

    /// Whether changing the state up to or from this offset adds no range.
    pub fn is_boundary(&self, offset: Offset) -> bool {
        self.holder(offset).is_none_or(|first| first == offset)
    }

    /// Applies `change` to exactly these offsets, as far as they are not before the start.
    pub fn update(&mut self, offsets: Span<Offset>, mut change: impl FnMut(&mut Range)) {
        let offsets = offsets.start.max(self.start)..offsets.end;
        if offsets.is_empty() {
            return;
        }
        if offsets.end > self.end {
            let (state, storage) = (State::AVAILABLE, Storage::Stored);
            self.by_first.insert(self.end, Range { end: offsets.end, state, deliveries: 0, batch_records: 0, storage });
            self.end = offsets.end;
        }
        self.split(offsets.start);
        self.split(offsets.end);
        self.by_first.range_mut(offsets.clone()).for_each(|(_, range)| change(range));
        self.merge(offsets);
    }

    pub fn update_all(&mut self, mut change: impl FnMut(Offset, &mut Range)) {
        self.by_first.iter_mut().for_each(|(first, range)| change(*first, range));
        self.merge(self.start..self.end);
    }

    pub fn advance_start(&mut self, start: Offset) {
        assert!((self.start..=self.end).contains(&start), "the start offset stays within the offsets in flight");
        self.split(start);
        while self.by_first.first_key_value().is_some_and(|(first, _)| *first < start) {
            self.by_first.pop_first();
        }
        self.start = start;
    }

    /// The first offset of the range that holds `offset`.
    fn holder(&self, offset: Offset) -> Option<Offset> {
        self.by_first.range(..=offset).next_back().filter(|(_, range)| offset < range.end).map(|(first, _)| *first)
    }

    fn split(&mut self, at: Offset) {
        if let Some((_, range)) = self.by_first.range_mut(..at).next_back().filter(|(_, range)| at < range.end) {
            let rest = range.clone();
            range.end = at;
            self.by_first.insert(at, rest);
        }
    }

    /// Joins equal neighbours within these offsets and at both of their ends.
    fn merge(&mut self, offsets: Span<Offset>) {
        let from = self.by_first.range(..offsets.start).next_back().map_or(offsets.start, |(first, _)| *first);
        let mut absorbed = Vec::new();
        let mut previous: Option<&mut Range> = None;
        for (first, range) in self.by_first.range_mut(from..=offsets.end) {
            match &mut previous {
                Some(previous) if previous.is_like(range) => {
                    previous.end = range.end;
                    absorbed.push(*first);
                }
                _ => previous = Some(range),
            }
        }
        for first in absorbed {
            self.by_first.remove(&first);
        }
    }
}
