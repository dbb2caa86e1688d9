//! Chooses the records of one fetch and locks them.
//!
//! From half of the delivery count limit on, each delivery has half as many records as the one before, and the last has
//! a single record. A record that crashes its consumer therefore does not exhaust the deliveries of its neighbours.
//! This needs a limit of at least 3. Unlike in Kafka, such a response has no records of other partitions, although a
//! client can still merge the responses of several brokers into one poll.
//!
//! `share.partition.max.record.locks` counts from the oldest record that is not acknowledged or archived. With a
//! back-off, a run of such completed records counts as one, so that other records keep flowing. So does a run that waits
//! for the default dead-letter topic.

use super::SharePartition;
use super::ranges::{State, Storage};
use crate::interface::share::{Acquired, FetchLimits};
use std::ops::Range as Span;
use types::{Instant, Offset, Text};

/// The most records beyond its limits that a fetch acquires in order to end at a batch boundary.
const OVERSHOOT_RECORDS_MAX: i64 = 16_384;

/// The records that one fetch has chosen in one partition. The batches of the log are offered to it in order.
pub(in crate::share) struct Acquisition {
    now: Instant,
    is_strict: bool,
    /// The response has no records of other partitions.
    is_first: bool,
    batch_size: i64,
    records_left: i64,
    /// How many more offsets the record lock limit admits.
    room: i64,
    /// Set when the first record was delivered so often that it gets fewer neighbours.
    reduced: Option<Reduced>,
    is_full: bool,
    chosen: Vec<Acquired>,
}

#[derive(Clone, Copy)]
struct Reduced {
    deliveries: i16,
    records_left: i64,
}

/// Consecutive available offsets with the same history.
struct Run {
    offsets: Span<Offset>,
    deliveries: i16,
    batch_records: i64,
    /// They are not in flight yet.
    is_new: bool,
}

impl SharePartition {
    /// Without `admits_new` it chooses only records that are already in flight.
    pub fn begin_acquisition(&self, now: Instant, limits: &FetchLimits, admits_new: bool) -> Acquisition {
        Acquisition {
            now,
            is_strict: limits.is_strict,
            is_first: limits.min_one_batch,
            batch_size: i64::from(limits.batch_size),
            records_left: i64::from(limits.records),
            room: if admits_new { self.room() } else { 0 },
            reduced: None,
            is_full: limits.records == 0 || !self.is_start_stored,
            chosen: Vec::new(),
        }
    }

    /// The first offset that a fetch would acquire, if the log has it.
    pub fn first_available(&self, now: Instant, admits_new: bool) -> Option<Offset> {
        let limits = FetchLimits { records: 1, ..FetchLimits::default() };
        self.next_available(&self.begin_acquisition(now, &limits, admits_new), self.ranges.start())
    }

    /// The first offset from `from` on that the acquisition would take, if the log has it.
    pub fn next_available(&self, acquisition: &Acquisition, from: Offset) -> Option<Offset> {
        if acquisition.is_full {
            return None;
        }
        let run = self.next_run(acquisition.now, from..Offset(i64::MAX))?;
        (!run.is_new || acquisition.room > 0).then_some(run.offsets.start)
    }

    /// Chooses among the offsets of one batch of the log, and returns whether it took any.
    pub fn offer(&mut self, acquisition: &mut Acquisition, batch: Span<Offset>) -> bool {
        let before = acquisition.records_left;
        let mut from = batch.start;
        while !acquisition.is_full
            && let Some(run) = self.next_run(acquisition.now, from..batch.end)
        {
            from = run.offsets.end;
            acquisition.choose(&run, batch.start, self.config.delivery_count_limit);
        }
        acquisition.is_full |= acquisition.records_left <= 0;
        let has_taken = acquisition.records_left < before;
        if has_taken {
            self.batch_end = self.batch_end.max(batch.end);
        }
        has_taken
    }

    /// Archives the available offsets among those that hold nothing to deliver: compacted, markers, or aborted.
    /// New ones count towards the record lock limit, which bounds the work of one fetch.
    pub fn skip_unread(&mut self, acquisition: &mut Acquisition, offsets: Span<Offset>) {
        acquisition.room -= offsets.end.minus(offsets.start.max(self.ranges.end())).max(0);
        self.ranges.update(offsets, |range| {
            if matches!(range.state, State::Available { .. }) {
                range.set(State::Archived);
            }
        });
    }

    /// Locks the chosen records.
    pub fn acquire(&mut self, acquisition: Acquisition, member: &Text) -> Vec<Acquired> {
        for chosen in &acquisition.chosen {
            let until = self.begin_lock(acquisition.now);
            self.ranges.update(chosen.offsets.clone(), |range| {
                range.state = State::Acquired { member: member.clone(), until };
                range.deliveries = chosen.delivery_count;
                if range.batch_records == 0 {
                    range.batch_records = chosen.records();
                }
            });
        }
        acquisition.chosen
    }

    /// Whether the record lock limit admits no new record, and mostly because of ranges that no member can finish.
    pub fn is_clogged(&self) -> bool {
        let is_open = |state: &State| matches!(state, State::Available { .. } | State::Acquired { .. });
        let settled = self.ranges.iter().filter(|(_, range)| !is_open(&range.state)).count();
        self.room() <= 0 && 2 * settled >= self.config.record_locks_max as usize
    }

    /// Kafka counts every offset from the start offset on as in flight. A record that waits for its back-off, or for the lock of an
    /// unassigned member, would stall the partition. Completed offsets then do not count, and the number of ranges bounds the state.
    fn room(&self) -> i64 {
        let limit = i64::from(self.config.record_locks_max);
        let is_set_aside =
            |state: &State| self.config.is_dead_letter_topic_default && matches!(state, State::Archiving(_));
        if self.config.retry_backoff_ms == 0
            && self.unassigned_end <= self.ranges.start()
            && !self.ranges.iter().any(|(_, range)| is_set_aside(&range.state))
        {
            return limit - self.ranges.end().minus(self.ranges.start());
        }
        let weights = self.ranges.iter().map(|(first, range)| match range.storage {
            Storage::Stored if range.state.is_complete() || is_set_aside(&range.state) => 1,
            Storage::Stored | Storage::Writing | Storage::Unwritten => range.end.minus(first),
        });
        limit - weights.sum::<i64>()
    }

    fn next_run(&self, now: Instant, within: Span<Offset>) -> Option<Run> {
        let mut candidates = self.ranges.iter_from(within.start).take_while(|(first, _)| *first < within.end);
        let run = match candidates.find(|(_, range)| range.is_available(now)) {
            Some((first, range)) => Run {
                offsets: first.max(within.start)..range.end.min(within.end),
                deliveries: range.deliveries,
                batch_records: range.batch_records,
                is_new: false,
            },
            None => {
                let offsets = self.ranges.end().max(within.start)..within.end;
                Run { offsets, deliveries: 0, batch_records: 0, is_new: true }
            }
        };
        (!run.offsets.is_empty()).then_some(run)
    }
}

impl Acquisition {
    /// Whether the response must have no other records. A consumer may fail all records of a poll because of one.
    pub fn is_isolated(&self) -> bool {
        self.reduced.is_some()
    }

    fn choose(&mut self, run: &Run, batch_start: Offset, delivery_count_limit: i16) {
        if self.is_first && self.chosen.is_empty() {
            self.reduced = reduced(run, delivery_count_limit);
        }
        let length = run.offsets.end.minus(run.offsets.start);
        let count = length.min(self.allowance(run, delivery_count_limit));
        self.is_full |= count < length;
        if count <= 0 {
            return;
        }
        self.records_left -= count;
        self.room -= if run.is_new { count } else { 0 };
        if let Some(reduced) = &mut self.reduced {
            reduced.records_left -= count;
        }
        let offsets = run.offsets.start..run.offsets.start.plus(count);
        let delivery_count = run.deliveries.saturating_add(1);
        let may_split = !self.is_strict && run.is_new && offsets.start == batch_start;
        match self.chosen.last_mut() {
            Some(last)
                if (last.offsets.end, last.delivery_count) == (offsets.start, delivery_count)
                    && !(may_split && last.records() >= self.batch_size) =>
            {
                last.offsets.end = offsets.end;
            }
            _ => self.chosen.push(Acquired { offsets, delivery_count }),
        }
    }

    /// The most offsets of the run that may be taken.
    fn allowance(&self, run: &Run, delivery_count_limit: i16) -> i64 {
        let overshoot = if self.is_strict { 0 } else { OVERSHOOT_RECORDS_MAX };
        let by_history = match self.reduced {
            Some(reduced) if reduced.deliveries == run.deliveries => reduced.records_left,
            None if reduced(run, delivery_count_limit).is_none() => i64::MAX,
            Some(_) | None => 0,
        };
        let by_room = match run.is_new {
            true if self.room > 0 => self.room + overshoot,
            true => 0,
            false => i64::MAX,
        };
        by_history.min(by_room).min(self.records_left + overshoot)
    }
}

/// From half of the limit on, each delivery has half as many records, and the last has one. A record that crashes its
/// consumer then does not use up the deliveries of its neighbours.
fn reduced(run: &Run, delivery_count_limit: i16) -> Option<Reduced> {
    let threshold = (delivery_count_limit - delivery_count_limit / 2).max(2);
    if run.deliveries < threshold {
        return None;
    }
    let is_last = run.deliveries >= delivery_count_limit - 1;
    let records_left = if is_last { 1 } else { (run.batch_records >> (run.deliveries - threshold + 1).min(62)).max(1) };
    Some(Reduced { deliveries: run.deliveries, records_left })
}
