//! When records with old timestamps arrived. Retention counts from the later of timestamp and arrival.
//!
//! # Problem
//!
//! A batch has only its producer's timestamps, so a backfill would expire as soon as it is written. The time at which a replica
//! wrote its segment cannot stand in: every move, repair, restore or copy of the directory would start retention again.
//!
//! # Mechanism
//!
//! A record is *late* if its timestamp is older than the leader's clock by more than the *precision*. For the first one, the
//! leader adds a step to [`Arrivals`] whose time lies one precision ahead. That covers all late records until then, so their
//! appends only compare timestamps. A log without late records has no steps.
//!
//! Only the leader that takes a record from its producer makes a step for it. Every copy takes the steps with the records: a
//! follower or a mirror from the Fetch response, a move between directories from the original log, and the bucket in its
//! manifest. Records without a step, such as those that Kafka or an earlier release has stored, age by their timestamps.
//!
//! # Limits
//!
//! A record that is older than its arrival by less than the precision expires that much earlier. A late one expires up to one
//! precision later, but never counts from after the last write to its segment, so that a shorter retention applies at once.

pub(crate) mod file;

use crate::config::Config;
use crate::log::{Incoming, Log};
use crate::state::arrivals::{Arrival, ArrivalState, Arrivals};
use std::ops::Range;
use types::{Offset, Timestamp};

/// The precision is this fraction of the retention, within the bounds below. Each step costs a write and two syncs.
const STEPS_PER_RETENTION: u64 = 32;
const PRECISION_MS_MIN: u64 = 1_000;
const PRECISION_MS_MAX: u64 = 600_000;
/// Local retention loses no record, so it is not worth frequent steps.
const LOCAL_PRECISION_MS_MIN: u64 = 10_000;

fn precision_ms(config: &Config) -> i64 {
    let share = |ms: Option<u64>| ms.map_or(u64::MAX, |ms| ms / STEPS_PER_RETENTION);
    let local = share(config.remote.local_retention_ms.filter(|_| config.remote.is_tiered)).max(LOCAL_PRECISION_MS_MIN);
    share(config.retention_ms).min(local).clamp(PRECISION_MS_MIN, PRECISION_MS_MAX).cast_signed()
}

impl Log {
    #[must_use]
    pub fn arrivals(&self) -> &Arrivals {
        &self.arrival_state().table
    }

    fn arrival_state(&self) -> &ArrivalState {
        static EMPTY: ArrivalState = ArrivalState::EMPTY;
        self.arrivals.as_deref().unwrap_or(&EMPTY)
    }

    fn arrival_state_mut(&mut self) -> &mut ArrivalState {
        self.arrivals.get_or_insert_default()
    }

    /// The steps that a copy needs with the records of a read at `from`. After compaction, those may be in any later segment.
    #[must_use]
    pub fn arrivals_from(&self, from: Offset) -> &[Arrival] {
        self.arrivals().within(from..self.end)
    }

    /// Takes what the bucket or another log knows of this log's records.
    pub fn adopt_arrivals(&mut self, other: &Arrivals) {
        if !other.steps().is_empty() && self.arrivals.get_or_insert_default().table.include(other, self.start..self.end)
        {
            self.arrivals_changed();
        }
    }

    /// Call it before a leader writes a producer's records, of which the oldest has this timestamp.
    pub(crate) fn note_arrival(&mut self, now: Timestamp, oldest: Timestamp, offsets: Range<Offset>) {
        let precision_ms = precision_ms(&self.config);
        if now.0.saturating_sub(oldest.0) > precision_ms {
            let current = self.arrivals().steps().last().map(|(_, time)| *time).filter(|time| *time >= now);
            let time = current.unwrap_or(Timestamp(now.0.saturating_add(precision_ms)));
            self.raise_arrivals(&[(offsets.start, time)], offsets);
        }
    }

    /// Call it before writing records that were copied together with `steps`.
    pub(crate) fn note_copied(&mut self, now: Timestamp, steps: &[Arrival], incoming: Incoming) {
        self.raise_arrivals(steps, self.end..incoming.next);
        let precision_ms = precision_ms(&self.config);
        let is_old = now.0.saturating_sub(incoming.newest.0) > precision_ms;
        if is_old && now > self.arrival_state().known_until() && self.expires_by_time() {
            // Otherwise recovery would take the time of this write for their arrival.
            self.arrival_state_mut().copied_until = Timestamp(now.0.saturating_add(precision_ms));
            self.arrivals_changed();
        }
    }

    fn raise_arrivals(&mut self, steps: &[Arrival], offsets: Range<Offset>) {
        if !steps.is_empty() && self.arrival_state_mut().table.raise(steps, offsets) {
            self.arrivals_changed();
        }
    }

    fn arrivals_changed(&mut self) {
        let state = self.arrival_state_mut();
        state.version = state.version.wrapping_add(1);
        self.durability.sealed_changed();
    }

    fn expires_by_time(&self) -> bool {
        self.config.cleanup.delete && self.config.retention_ms.is_some()
    }

    /// The file may keep them, because they do not affect other records.
    pub(crate) fn forget_deleted_arrivals(&mut self) {
        if let Some(state) = &mut self.arrivals {
            state.table.truncate_start(self.start);
        }
    }

    pub(crate) fn forget_arrivals_from(&mut self, end: Offset) {
        if self.arrivals.as_mut().is_some_and(|state| state.table.truncate_end(end)) {
            self.arrivals_changed();
        }
    }

    /// The time from which the retention of segment `at` counts.
    pub(crate) fn retained_since(&self, at: usize) -> Timestamp {
        let segment = &self.segments[at];
        let arrived = self.arrivals().latest(segment.base..self.segment_end(at));
        arrived.map_or(Timestamp::NONE, |time| time.min(segment.changed)).max(segment.newest_time())
    }

    /// If the incoming records are late, how long after those of the active segment they arrive. By their timestamps, a backfill
    /// would get a segment for every `segment.ms` of its history, and a producer with a stuck clock would never get a new one.
    pub(crate) fn wait_of_late_records(&self, now: Timestamp, incoming: Incoming) -> Option<i64> {
        let is_late = |time: &Timestamp| time.0.saturating_sub(incoming.newest.0) > precision_ms(&self.config);
        let arrived = self.arrivals().latest(self.end..incoming.next).filter(is_late)?;
        let active = self.active_ref();
        let first = self.arrivals().latest(active.base..active.base.next()).unwrap_or(Timestamp::NONE);
        let by_steps = arrived.0.saturating_sub(first.max(active.first_timestamp).0);
        Some(by_steps.max(now.0.saturating_sub(active.created.0)))
    }
}
