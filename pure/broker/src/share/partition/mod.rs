//! The delivery state of one share partition (KIP-932): a state machine without I/O.
//!
//! The members of a share group read the same partition and finish its records in any order, so one committed offset
//! cannot describe their progress. Instead, all records below the *start offset* are finished, and each later one has a
//! state and a delivery count. Neighbors with equal values are kept as one range.
//!
//! ```text
//! Available --fetch--> Acquired --accept--> Acknowledged
//!     ^                 |    |
//!     +--release or ----+    +--reject, or last delivery--> Archiving --dead letter committed--> Archived
//!        lock expiry                                        (skipped without a dead-letter topic)
//! ```
//!
//! A record is locked by one member at a time. Changes apply at once, and reach the share coordinator with the next
//! write. An acknowledgement is confirmed, and the start offset moves, only when that write has succeeded. So nothing
//! before the start offset can be delivered again, and unwritten state is bounded by the record lock limit. Locks are
//! not stored, and a deposed leader can deliver an accepted record from stale state, so delivery is at least once.
//!
//! # Example
//!
//! Member A acquires offsets 0 to 4, and B acquires 5 to 9. B accepts its records first. That is stored, but the start
//! offset stays 0. A accepts 0 to 2 and then hangs, so the start offset becomes 3. When A's locks expire, B acquires 3
//! and 4 with a delivery count of 2. Once it has accepted them, the start offset jumps to 10.

mod acknowledgement;
mod acquisition;
mod losses;
mod persistence;
mod ranges;
#[cfg(test)]
mod tests;

pub(super) use acquisition::Acquisition;
pub(super) use losses::{Losses, Tally};

use metadata::config::ShareDelivery;
use ranges::{Range, Ranges, State, Storage};
use std::ops::Range as Span;
use types::{Instant, Offset, Text};

pub(super) struct SharePartition {
    config: ShareDelivery,
    ranges: Ranges,
    /// The end of the last batch that records were acquired from. It is beyond the ranges after a strict fetch.
    batch_end: Offset,
    /// The end of the last lock that a member held when it stopped fetching from the partition.
    unassigned_end: Offset,
    /// The log start offset, as far as it has been seen.
    deleted_before: Offset,
    /// False until the start offset that `share.auto.offset.reset` or a rewind chose has been stored.
    is_start_stored: bool,
    /// The start offset of the write in flight.
    writing: Option<Offset>,
    /// No lock expires before this.
    next_expiry: Option<Instant>,
    /// Since the last `take_losses`.
    losses: Losses,
}

/// Records that wait for their dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Undeliverable {
    pub offsets: Span<Offset>,
    pub deliveries: i16,
    pub cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Rejected,
    /// The delivery count limit is reached.
    Exhausted,
}

/// The number of offsets in each state, from the start offset on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub acquired: i64,
    pub archiving: i64,
    pub complete: i64,
}

impl SharePartition {
    /// A partition that the group has not read yet.
    pub fn new(config: ShareDelivery, start_offset: Offset) -> SharePartition {
        SharePartition {
            config,
            ranges: Ranges::new(start_offset),
            batch_end: start_offset,
            unassigned_end: start_offset,
            deleted_before: Offset::ZERO,
            is_start_stored: false,
            writing: None,
            next_expiry: None,
            losses: Losses::default(),
        }
    }

    pub fn config(&self) -> &ShareDelivery {
        &self.config
    }

    /// Locks and delays that have begun keep their durations.
    pub fn configure(&mut self, config: ShareDelivery) {
        self.config = config;
    }

    pub fn start_offset(&self) -> Offset {
        self.ranges.start()
    }

    /// No record from here on has been delivered, as far as this leader knows.
    pub fn in_flight_end(&self) -> Offset {
        self.ranges.end()
    }

    pub fn range_count(&self) -> usize {
        self.ranges.len()
    }

    pub fn take_losses(&mut self) -> Losses {
        std::mem::take(&mut self.losses)
    }

    /// Counts records whose dead letters lack their content.
    pub fn count_discarded(&mut self, records: Tally) {
        self.losses.discarded.merge(records);
    }

    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for (first, range) in self.ranges.iter() {
            match range.state {
                State::Available { .. } => {}
                State::Acquired { .. } => counts.acquired += range.end.minus(first),
                State::Archiving(_) => counts.archiving += range.end.minus(first),
                State::Acknowledged | State::Archived => counts.complete += range.end.minus(first),
            }
        }
        counts
    }

    /// Whether it could be loaded again without loss, except for the times of its back-offs.
    pub fn is_idle(&self) -> bool {
        let is_busy = |range: &Range| matches!(range.state, State::Acquired { .. } | State::Archiving(_));
        self.writing.is_none()
            && self.is_start_stored
            && self.ranges.iter().all(|(_, range)| range.storage == Storage::Stored && !is_busy(range))
    }

    /// The earliest time at which a lock may expire or a back-off ends.
    pub fn next_deadline(&self, now: Instant) -> Option<Instant> {
        self.next_retry(now).into_iter().chain(self.next_expiry).min()
    }

    /// The earliest time at which a back-off ends.
    pub fn next_retry(&self, now: Instant) -> Option<Instant> {
        let retries = self.ranges.iter().filter_map(|(_, range)| match range.state {
            State::Available { from } if from > now => Some(from),
            _ => None,
        });
        retries.min()
    }

    /// Releases the records whose locks have expired, and returns their number.
    pub fn expire_locks(&mut self, now: Instant) -> u64 {
        if self.next_expiry.is_none_or(|at| at > now) {
            return 0;
        }
        let expired = self.release_where(now, |_, until| until <= now);
        let expiries = self.ranges.iter().filter_map(|(_, range)| match range.state {
            State::Acquired { until, .. } => Some(until),
            _ => None,
        });
        self.next_expiry = expiries.min();
        expired
    }

    /// Releases all records that a member holds.
    pub fn release_member(&mut self, now: Instant, member: &Text) {
        self.release_where(now, |owner, _| owner == member);
    }

    /// The member has stopped fetching from the partition. It may still acknowledge its records, but the Java client can also drop
    /// those acknowledgements, so later records must not wait for its locks.
    pub fn note_unassigned(&mut self, member: &Text) {
        let is_held = |range: &Range| matches!(&range.state, State::Acquired { member: owner, .. } if owner == member);
        let ends = self.ranges.iter().filter(|(_, range)| is_held(range)).map(|(_, range)| range.end);
        self.unassigned_end = ends.fold(self.unassigned_end, Offset::max);
    }

    fn release_where(&mut self, now: Instant, matches: impl Fn(&Text, Instant) -> bool) -> u64 {
        let mut released = 0;
        self.ranges.update_all(|first, range| {
            if matches!(&range.state, State::Acquired { member, until } if matches(member, *until)) {
                released += range.end.minus(first).unsigned_abs();
                if range.deliveries >= self.config.delivery_count_limit {
                    count_given_up(&mut self.losses, &self.config, first..range.end, Cause::Exhausted);
                }
                range.set(after_release(&self.config, now, range.deliveries));
            }
        });
        released
    }

    /// Archives the records that retention or DeleteRecords has removed. Those that wait for a dead letter still get it.
    pub fn set_log_start_offset(&mut self, offset: Offset) {
        if offset <= self.deleted_before {
            return;
        }
        self.deleted_before = offset;
        for (first, range) in self.ranges.iter().take_while(|(first, _)| *first < offset) {
            if matches!(range.state, State::Available { .. } | State::Acquired { .. }) {
                self.losses.removed.add(first..range.end.min(offset));
            }
        }
        self.losses.removed.add(self.ranges.end()..offset);
        self.ranges.update(self.ranges.start()..offset, |range| {
            if matches!(range.state, State::Available { .. } | State::Acquired { .. }) {
                range.set(State::Archived);
            }
        });
    }

    /// The records whose dead letters may be written. Their state is stored, so no later leader delivers them again.
    pub fn undeliverable(&self) -> impl Iterator<Item = Undeliverable> {
        self.ranges.iter().filter_map(|(first, range)| match range.state {
            State::Archiving(cause) if range.storage == Storage::Stored => {
                Some(Undeliverable { offsets: first..range.end, deliveries: range.deliveries, cause })
            }
            _ => None,
        })
    }

    /// The dead letters of these offsets are committed.
    pub fn finish_archiving(&mut self, offsets: Span<Offset>) {
        self.ranges.update(offsets, |range| {
            if matches!(range.state, State::Archiving(_)) {
                range.set(State::Archived);
            }
        });
    }

    /// Archives the records that wait for their dead letters, without them.
    pub fn discard_undeliverable(&mut self) {
        for records in self.undeliverable().collect::<Vec<_>>() {
            self.losses.discarded.add(records.offsets.clone());
            self.finish_archiving(records.offsets);
        }
    }

    /// Returns the expiry of a lock that begins now.
    fn begin_lock(&mut self, now: Instant) -> Instant {
        let until = now.plus_ms(u64::from(self.config.record_lock_duration_ms));
        self.next_expiry = Some(self.next_expiry.map_or(until, |at| at.min(until)));
        until
    }
}

fn after_release(config: &ShareDelivery, now: Instant, deliveries: i16) -> State {
    if deliveries >= config.delivery_count_limit {
        give_up(config, Cause::Exhausted)
    } else {
        available(config, now, deliveries)
    }
}

fn give_up(config: &ShareDelivery, cause: Cause) -> State {
    if config.dead_letter_topic.is_some() { State::Archiving(cause) } else { State::Archived }
}

fn count_given_up(losses: &mut Losses, config: &ShareDelivery, offsets: Span<Offset>, cause: Cause) {
    if config.dead_letter_topic.is_none() {
        losses.discarded.add(offsets.clone());
    }
    match cause {
        Cause::Rejected => losses.rejected.add(offsets),
        Cause::Exhausted => losses.exhausted.add(offsets),
    }
}

/// Available once the back-off after so many deliveries has passed.
fn available(config: &ShareDelivery, now: Instant, deliveries: i16) -> State {
    if config.retry_backoff_ms == 0 || deliveries < 1 {
        return State::AVAILABLE;
    }
    let doubled = u64::from(config.retry_backoff_ms) << (deliveries - 1).min(31);
    State::Available { from: now.plus_ms(doubled.min(u64::from(config.retry_backoff_max_ms))) }
}
