//! Divides `fetch.max.bytes` among partitions that are read separately.
//!
//! A common limit would let slow partitions starve the others, so each has its own. A partition whose batches exceed it
//! is left to `oversized`.

use super::{BUFFERS_MAX, Fetcher, InFlightFetch, Mode, PartitionState};

/// A partition holds up to two responses, and the frame that one of them is copied from.
pub(super) const RESPONSES_HELD: usize = 3;

/// The size of a partition's fetch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    pub(super) guaranteed_bytes: usize,
    /// For a partition with a backlog, which also gets a part of the memory that idle ones leave unused.
    backlog_bytes: usize,
}

impl Budget {
    fn bytes_of(self, partition_state: &PartitionState) -> usize {
        if partition_state.has_more() { self.backlog_bytes } else { self.guaranteed_bytes }
    }

    pub(super) fn is_spent_by(self, partition_state: &PartitionState) -> bool {
        partition_state.queue.len() >= BUFFERS_MAX
            || partition_state.is_trimmed()
            || partition_state.held_bytes() > self.bytes_of(partition_state)
    }
}

impl Fetcher {
    pub(super) fn guaranteed_bytes(&self) -> usize {
        let total_bytes = usize::try_from(self.options.fetch_bytes_max).unwrap_or(0) / RESPONSES_HELD;
        (total_bytes / self.states.len().max(1))
            .min(usize::try_from(self.options.partition_bytes_max).unwrap_or(0))
            .max(1)
    }

    /// `None` unless the partitions are read separately.
    pub(super) fn budget(&self) -> Option<Budget> {
        if self.mode != Mode::Split {
            return None;
        }
        let total_bytes = usize::try_from(self.options.fetch_bytes_max).unwrap_or(0) / RESPONSES_HELD;
        let bytes_max = usize::try_from(self.options.partition_bytes_max).unwrap_or(0).max(1);
        let guaranteed_bytes = self.guaranteed_bytes();
        let free_bytes = total_bytes.saturating_sub(self.states.values().map(PartitionState::held_bytes).sum());
        let behind = self.states.values().filter(|it| !it.is_paused && it.has_more()).count();
        Some(Budget {
            guaranteed_bytes,
            backlog_bytes: (free_bytes / behind.max(1)).clamp(guaranteed_bytes, bytes_max),
        })
    }

    /// Sets the sizes for a fetch that is about to be sent.
    pub(super) fn size_fetch(&mut self, fetch: &InFlightFetch) {
        let Some(budget) = self.budget() else { return };
        for partition in fetch.offsets.keys() {
            let Some(partition_state) = self.states.get_mut(partition) else { continue };
            let bytes = budget.bytes_of(partition_state).max(partition_state.batch_bytes);
            let sized = (fetch.node, i32::try_from(bytes).unwrap_or(i32::MAX).min(self.options.partition_bytes_max));
            if partition_state.sized.replace(sized) != Some(sized)
                && let Some(session) = self.sessions.get_mut(&fetch.node)
            {
                session.relist(partition);
            }
        }
    }

    /// A broker exceeds the size only for the first partition with records. Those that a response with records has passed
    /// over request more next time, or they might never be first.
    pub(super) fn enlarge_unserved(&mut self, fetch: &InFlightFetch, response_bytes: u64) {
        // Without room for them, a response says nothing about their batches.
        let room = i64::from(self.options.fetch_bytes_max).saturating_sub_unsigned(response_bytes);
        for (partition, target) in &fetch.offsets {
            let is_unserved = |it: &&mut PartitionState| {
                it.failed == 0 && it.next().offset == target.offset && it.end.is_none_or(|end| end > target.offset)
            };
            if let Some(partition_state) = self.states.get_mut(partition).filter(is_unserved)
                && let Some((_, bytes)) = partition_state.sized
                && i64::from(bytes) <= room
            {
                partition_state.batch_bytes = usize::try_from(bytes).unwrap_or(0).saturating_mul(2);
            }
        }
    }
}
