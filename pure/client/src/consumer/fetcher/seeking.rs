//! Moves a partition's position, within the fetched records where that is possible.
//!
//! Skipping a bad record seeks back into the last poll and then past that record. Fetching again each time would wait
//! behind the long poll that is in flight.

use super::{AutoOffsetReset, Fetcher, Mode, NO_POSITION, PartitionState, State};
use crate::consumer::TopicPartition;
use crate::consumer::buffer::Position;
use types::{LeaderEpoch, Offset};

impl Fetcher {
    /// Moves the position. Returns false if the partition is not assigned.
    pub fn seek(&mut self, partition: &TopicPartition, to: Result<Position, AutoOffsetReset>) -> bool {
        let Some(state) = self.states.get_mut(partition) else { return false };
        let PartitionState { is_paused, assignment, stored, polled_after, position, .. } = *state;
        // Only unprocessed records keep the commit behind the new position.
        let stored = stored.filter(|stored| *stored < position.offset);
        // A position with an epoch is validated by the leader.
        if to.is_ok_and(|to| to.epoch == LeaderEpoch::NONE && state.move_within_buffers(to.offset)) {
            (state.stored, state.metadata) = (stored, None);
            if self.mode != Mode::Split && state.has_records() && !self.turn.contains(partition) {
                self.turn.push_back(partition.clone());
            }
        } else {
            let new = PartitionState::new(to.map_or_else(State::Unknown, |_| State::At), to.unwrap_or(NO_POSITION));
            *state = PartitionState { is_paused, assignment, stored, polled_after, ..new };
        }
        true
    }

    /// Frees the buffers that the last poll has finished.
    pub(super) fn drop_spent(&mut self) {
        for partition in self.with_spent.drain(..) {
            if let Some(state) = self.states.get_mut(&partition) {
                state.spent.clear();
            }
        }
    }
}

impl PartitionState {
    /// Returns false if the buffers cannot serve `to`, and must then be discarded.
    fn move_within_buffers(&mut self, to: Offset) -> bool {
        if self.state != State::At || to < Offset::ZERO || to > self.next().offset {
            return false;
        }
        if to < self.position.offset && !self.restart_buffers(to) {
            return false;
        }
        if to != self.position.offset {
            self.position = to.into();
        }
        while let Some(buffer) = self.queue.front_mut() {
            match buffer.skip_to(to) {
                Ok(true) => drop(self.queue.pop_front()),
                Ok(false) => break,
                // The application may be seeking past it.
                Err(_) => return false,
            }
        }
        true
    }

    /// Makes the queue begin at or before `to` again. Returns false if those records are gone.
    fn restart_buffers(&mut self, to: Offset) -> bool {
        if self.is_paused {
            return false;
        }
        let mut start = self.queue.front_mut().map_or(Some(self.position.offset), |buffer| buffer.restart());
        while let Some(gap_end) = start.filter(|start| *start > to) {
            let Some(mut buffer) = self.spent.pop_if(|buffer| buffer.next.offset == gap_end) else { return false };
            start = buffer.restart();
            self.queue.push_front(buffer);
        }
        start.is_some()
    }
}
