//! Bounds the memory of separately read partitions whose batches exceed their [part of the budget](super::budget).
//!
//! A broker returns whole batches, so 300 partitions with batches of 1 MiB would hold 300 MiB. Instead they take turns
//! in another `fetch.max.bytes`: 50 at a time by default. While that is full, a partition that is read too slowly keeps
//! only its next few records, and fetches the batch again after those.

use super::budget::{Budget, RESPONSES_HELD};
use super::{Fetcher, PartitionState, State};
use crate::consumer::fetch_session::FetchTarget;
use crate::consumer::{ConsumerNotice, TopicPartition};
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, Offset};

/// A turn ends after this long without a record being read.
const STALL_MS: u64 = 500;
/// The longest turn. Slow readers discard up to `fetch.max.bytes` in this time, and stalled ones in each `STALL_MS`.
const TURN_MS_MAX: u64 = 5000;
/// A partition's place in the queue moves back by this multiple of its last turn, so fast readers do not wait for slow ones.
const SLOWNESS_WEIGHT: u64 = 100;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Turn {
    pub(super) began: Instant,
    lasted_ms: u64,
    /// The position, and when it was first seen.
    progress: (Offset, Instant),
}

impl PartitionState {
    /// A trimmed partition has none, even with one huge record, so trimming always makes room.
    fn oversized_bytes(&self, guaranteed_bytes: usize) -> usize {
        Some(self.held_bytes()).filter(|held| *held > 2 * guaranteed_bytes && !self.is_trimmed()).unwrap_or(0)
    }

    fn needs_turn(&self, budget: Budget) -> bool {
        self.batch_bytes > 2 * budget.guaranteed_bytes && self.has_more()
    }

    pub(super) fn is_trimmed(&self) -> bool {
        self.queue.back().is_some_and(|buffer| buffer.is_trimmed())
    }
}

impl Fetcher {
    pub fn is_oversized(&self, partition: &TopicPartition) -> bool {
        self.states.get(partition).is_some_and(|it| it.oversized_bytes(self.guaranteed_bytes()) > 0)
    }

    fn free_bytes(&self, budget: Budget) -> usize {
        let held = self.states.values().map(|it| it.oversized_bytes(budget.guaranteed_bytes)).sum();
        usize::try_from(self.options.fetch_bytes_max).unwrap_or(0).max(1).saturating_sub(held)
    }

    /// Ends the turns that have expired, if there is no room for others.
    pub(super) fn trim_oversized(&mut self, now: Instant, budget: Budget) {
        self.trim_at = None;
        let has_room = self.free_bytes(budget) > 0;
        for holder in self.states.values_mut().filter(|it| it.oversized_bytes(budget.guaranteed_bytes) > 0) {
            let turn = &mut holder.turn;
            turn.lasted_ms = now.ms_since(turn.began);
            if turn.progress.0 != holder.position.offset {
                turn.progress = (holder.position.offset, now);
            }
            if has_room {
                continue;
            }
            let until = turn.progress.1.max(turn.began).plus_ms(STALL_MS).min(turn.began.plus_ms(TURN_MS_MAX));
            if now < until {
                self.trim_at = Some(self.trim_at.map_or(until, |at| at.min(until)));
                continue;
            }
            self.notices.push_limited(now, Ok(ErrorCode::NONE), ConsumerNotice::BuffersFull);
            holder.queue.truncate(1);
            let is_stuck = holder.state == State::Stuck;
            holder.queue.retain_mut(|buffer| !is_stuck && buffer.trim(holder.position, budget.guaranteed_bytes));
        }
    }

    /// Removes the partitions that must wait for their turn from a fetch. Returns whether there were any.
    pub(super) fn defer_oversized(&self, wanted: &mut BTreeMap<TopicPartition, FetchTarget>, budget: Budget) -> bool {
        let waiting = wanted.keys().filter_map(|partition| self.states.get_key_value(partition));
        let mut waiting = Vec::from_iter(waiting.filter(|(_, it)| it.needs_turn(budget)));
        if waiting.is_empty() {
            return false;
        }
        waiting.sort_by_key(|(_, it)| it.turn.began.plus_ms(it.turn.lasted_ms.min(TURN_MS_MAX) * SLOWNESS_WEIGHT));
        // Each broker may have a response on its way.
        let mut room = self.free_bytes(budget).div_ceil(self.sessions.len().max(RESPONSES_HELD));
        let count = wanted.len();
        for (partition, partition_state) in waiting {
            if room == 0 {
                wanted.remove(partition);
            }
            room = room.saturating_sub(partition_state.batch_bytes);
        }
        wanted.len() < count
    }
}
