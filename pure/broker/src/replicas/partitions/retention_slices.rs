//! Limits the segments that retention deletes in one turn of a shard, because each is renamed on the shard's thread.

use crate::context::{Context, Deadline};
use crate::replicas::Replicas;
use std::collections::{BTreeSet, VecDeque};
use types::{Instant, TopicPartition};

/// The segments of one slice, for all partitions together, and the least time from one slice to the next.
const SEGMENTS_PER_SLICE: usize = 32;
const SLICE_MS: u64 = 5;

#[derive(Default)]
pub(super) struct RetentionSlices {
    segments_left: usize,
    next_at: Instant,
    /// The partitions that wait for a slice, in order and as a set.
    queue: VecDeque<TopicPartition>,
    queued: BTreeSet<TopicPartition>,
}

impl RetentionSlices {
    /// What is left of the current slice.
    pub fn segments_left(&mut self, now: Instant) -> &mut usize {
        if now >= self.next_at {
            (self.segments_left, self.next_at) = (SEGMENTS_PER_SLICE, now.plus_ms(SLICE_MS));
        }
        &mut self.segments_left
    }

    pub fn is_used_up(&self) -> bool {
        self.segments_left == 0
    }

    pub fn wait(&mut self, context: &mut Context, partition: TopicPartition) {
        self.queue.extend(self.queued.insert(partition).then_some(partition));
        context.set_timer(self.next_at, Deadline::Retention);
    }
}

impl Replicas {
    pub(crate) fn continue_retention(&mut self, context: &mut Context) {
        for _ in 0..SEGMENTS_PER_SLICE {
            let slices = &mut self.work.retention;
            if context.stopping || *slices.segments_left(context.now.at) == 0 {
                break;
            }
            let Some(partition) = slices.queue.pop_front() else { return };
            slices.queued.remove(&partition);
            self.tick_partition(context, partition);
        }
        if !context.stopping && !self.work.retention.queue.is_empty() {
            context.set_timer(self.work.retention.next_at, Deadline::Retention);
        }
    }
}
