//! Tracks the latest time up to which a leader's transactions are uploaded with their markers.

use crate::Uploaded;
use std::collections::VecDeque;
use types::{Instant, Offset};

const SAMPLES_MAX: usize = 32;

/// What a leader reports to the controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// What the bucket must hold: the manifest that it has confirmed, or a later one than it finds if that lacks remote records.
    pub uploaded: Option<Uploaded>,
    /// The bucket has every record that the log had this long ago, and the markers of their transactions.
    pub age_ms: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Samples {
    /// A time and its log end offset, below which a transaction is still open.
    undecided: Option<(Instant, Offset)>,
    /// Each time, with the offset that the uploads must reach for it.
    decided: VecDeque<(Instant, Offset)>,
    complete_at: Option<Instant>,
}

impl Samples {
    /// `unstable` runs from the last stable offset to the log end offset.
    pub fn add(&mut self, now: Instant, unstable: std::ops::Range<Offset>) {
        let decided = self.undecided.take_if(|(_, end)| *end <= unstable.start).map(|(at, _)| at);
        if let Some(at) = if unstable.is_empty() { Some(now) } else { decided } {
            self.decided.retain(|(_, end)| *end != unstable.end);
            self.decided.push_back((at, unstable.end));
        }
        self.undecided = self.undecided.or((!unstable.is_empty()).then_some((now, unstable.end)));
        if self.decided.len() > SAMPLES_MAX {
            self.decided = self.decided.iter().copied().step_by(2).collect();
        }
    }

    /// The offset that the uploads must reach before any time is complete. Takes a sample if none is decided.
    pub fn first_goal(&mut self, now: Instant, unstable: std::ops::Range<Offset>) -> Option<Offset> {
        if self.complete_at.is_some() {
            return None;
        }
        if self.decided.is_empty() {
            self.add(now, unstable);
        }
        self.decided.front().map(|(_, end)| *end)
    }

    /// The time of a sample whose transactions are not all decided yet.
    pub fn undecided_since(&self) -> Option<Instant> {
        self.undecided.map(|(at, _)| at)
    }

    pub fn complete_at(&mut self, uploaded: Offset) -> Option<Instant> {
        let count = self.decided.partition_point(|(_, end)| *end <= uploaded);
        self.complete_at = self.decided.drain(..count).next_back().map(|(at, _)| at).or(self.complete_at);
        self.complete_at
    }
}

#[cfg(test)]
mod tests {
    use super::{Instant, Offset, Samples};

    #[test]
    fn a_time_is_complete_once_the_markers_of_its_transactions_are_uploaded() {
        let mut samples = Samples::default();
        for (at, stable, end) in [(1, 2, 2), (2, 3, 5), (3, 4, 7), (4, 6, 9), (5, 12, 12)] {
            samples.add(Instant(at), Offset(stable)..Offset(end));
        }
        let complete = [1, 2, 8, 9, 12].map(|uploaded| samples.complete_at(Offset(uploaded)).map(|at| at.0));
        assert_eq!(complete, [None, Some(1), Some(1), Some(2), Some(5)]);
    }
}
