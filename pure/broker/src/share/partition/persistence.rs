//! Converts a share partition from and to the state that the share coordinator stores.
//!
//! For each offset the coordinator keeps the highest delivery count and, among those, the highest state. Every
//! transition moves up in that order, so a write may be repeated, or arrive late, without undoing anything.

use super::ranges::{Range, State, Storage};
use super::{Cause, SharePartition, available};
use coordinator::share_state::StateBatch;
use metadata::config::ShareDelivery;
use types::{Instant, Offset};

/// All changes since the last write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::share) struct Changes {
    pub start_offset: Offset,
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

impl SharePartition {
    /// Locks are not stored. Nor is the time of a release, so each back-off counts from `since`, nor the cause
    /// of a dead letter, which is inferred from the delivery count.
    pub fn load(config: ShareDelivery, since: Instant, start_offset: Offset, batches: &[StateBatch]) -> SharePartition {
        let mut partition = SharePartition { is_start_stored: true, ..SharePartition::new(config, start_offset) };
        for batch in batches {
            let offsets = batch.first_offset..Offset(batch.last_offset.0.saturating_add(1));
            let deliveries = batch.delivery_count.max(0);
            let state = match batch.delivery_state {
                StateBatch::ACKNOWLEDGED => State::Acknowledged,
                StateBatch::ARCHIVING if deliveries >= partition.config.delivery_count_limit => {
                    State::Archiving(Cause::Exhausted)
                }
                StateBatch::ARCHIVING => State::Archiving(Cause::Rejected),
                StateBatch::ARCHIVED => State::Archived,
                _ => available(&partition.config, since, deliveries),
            };
            let batch_records = if state.is_complete() { 0 } else { offsets.end.minus(offsets.start) };
            partition.ranges.update(offsets, |range| {
                (range.state, range.deliveries, range.batch_records) = (state.clone(), deliveries, batch_records);
            });
        }
        partition
    }

    /// The loaded state differs from the stored one. Nothing is delivered until the next write has succeeded.
    pub fn require_write(&mut self) {
        self.is_start_stored = false;
    }

    /// Continues the back-offs of an earlier load, for the records that have not been reset since.
    pub fn resume_back_offs(&mut self, earlier: &SharePartition) {
        for (first, delayed) in
            earlier.ranges.iter().filter(|(_, range)| matches!(range.state, State::Available { .. }))
        {
            self.ranges.update(first..delayed.end.min(self.ranges.end()), |range| {
                if matches!(range.state, State::Available { .. }) && range.deliveries == delayed.deliveries {
                    range.state = delayed.state.clone();
                }
            });
        }
    }

    /// Returns the changes to write, unless there are none or a write is in flight.
    pub fn begin_write(&mut self) -> Option<Changes> {
        if self.writing.is_some() {
            return None;
        }
        let incomplete = self.ranges.iter().find(|(_, range)| !range.state.is_complete());
        let start_offset = incomplete.map_or(self.ranges.end(), |(first, _)| first);
        let has_changes = self.ranges.iter().any(|(_, range)| range.storage == Storage::Unwritten);
        if !has_changes && self.is_start_stored && start_offset == self.ranges.start() {
            return None;
        }
        let (mut batches, mut complete, stores_archiving) = (Vec::new(), 0, self.config.stores_archiving);
        self.ranges.update_all(|first, range| {
            if first >= start_offset && range.state.is_complete() {
                complete += range.end.minus(first);
            }
            if range.storage == Storage::Unwritten {
                range.storage = Storage::Writing;
                if first >= start_offset {
                    push(&mut batches, state_batch(first, range, stores_archiving));
                }
            }
        });
        self.writing = Some(start_offset);
        Some(Changes { start_offset, delivery_complete_count: i32::try_from(complete).unwrap_or(i32::MAX), batches })
    }

    /// After a failure, the changes are part of the next write.
    pub fn end_write(&mut self, is_stored: bool) {
        let start_offset = self.writing.take().expect("a write is in flight");
        if is_stored {
            self.is_start_stored = true;
            self.ranges.advance_start(start_offset);
        }
        self.ranges.update_all(|_, range| {
            if range.storage == Storage::Writing {
                range.storage = if is_stored { Storage::Stored } else { Storage::Unwritten };
            }
        });
    }

    pub fn is_start_stored(&self) -> bool {
        self.is_start_stored
    }
}

fn state_batch(first_offset: Offset, range: &Range, stores_archiving: bool) -> StateBatch {
    let (delivery_state, delivery_count) = match range.state {
        State::Available { .. } => (StateBatch::AVAILABLE, range.deliveries),
        // Released, and acquired again before the release was written.
        State::Acquired { .. } => (StateBatch::AVAILABLE, range.deliveries - 1),
        State::Acknowledged => (StateBatch::ACKNOWLEDGED, range.deliveries),
        State::Archiving(_) if stores_archiving => (StateBatch::ARCHIVING, range.deliveries),
        // If the leader changes before the dead letter is committed, the record is delivered again rather than lost.
        State::Archiving(_) => (StateBatch::AVAILABLE, range.deliveries),
        State::Archived => (StateBatch::ARCHIVED, range.deliveries),
    };
    StateBatch { first_offset, last_offset: range.end.plus(-1), delivery_state, delivery_count }
}

fn push(batches: &mut Vec<StateBatch>, batch: StateBatch) {
    match batches.last_mut() {
        Some(last)
            if last.last_offset.next() == batch.first_offset
                && (last.delivery_state, last.delivery_count) == (batch.delivery_state, batch.delivery_count) =>
        {
            last.last_offset = batch.last_offset;
        }
        _ => batches.push(batch),
    }
}
