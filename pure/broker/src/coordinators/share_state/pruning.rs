//! Moves the log start offset of `__share_group_state` past redundant records.
//!
//! The snapshots that replace those records are flushed first. Otherwise a power failure could lose the snapshots and
//! keep the new start offset, and with that all state instead of the last few writes.

use crate::context::{Context, Deadline};
use crate::interface::share_state::Timer;
use crate::replicas::Replicas;
use std::collections::BTreeMap;
use types::{Offset, TopicPartition};

const FLUSH_POLL_MS: u64 = 100;

#[derive(Default)]
pub(crate) struct Pruning {
    waiting: BTreeMap<TopicPartition, Waiting>,
}

struct Waiting {
    before: Offset,
    /// The log must be flushed up to here.
    end: Offset,
}

impl Pruning {
    pub(super) fn start(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: TopicPartition,
        before: Offset,
    ) {
        let Some(replica) = replicas.leader(partition) else { return };
        let Some(end) = replica.log().filter(|log| log.start_offset() < before).map(log::Log::end_offset) else {
            return;
        };
        if self.waiting.is_empty() {
            context.set_timer_in(FLUSH_POLL_MS, Deadline::ShareState(Timer::Prune));
        }
        self.waiting.entry(partition).or_insert(Waiting { before, end });
        replica.request_sync();
        replicas.touch(partition);
    }

    pub(super) fn cancel(&mut self, partition: TopicPartition) {
        self.waiting.remove(&partition);
    }

    /// Returns the logs that are flushed by now, each with its new start offset.
    pub(crate) fn take_flushed(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
    ) -> Vec<(TopicPartition, Offset)> {
        let mut flushed = Vec::new();
        self.waiting.retain(|partition, waiting| {
            let Some(log) = replicas.leader(*partition).and_then(|replica| replica.log()) else { return false };
            let is_flushed = log.synced_offset() >= waiting.end;
            flushed.extend(is_flushed.then_some((*partition, waiting.before)));
            !is_flushed
        });
        if !self.waiting.is_empty() {
            context.set_timer_in(FLUSH_POLL_MS, Deadline::ShareState(Timer::Prune));
        }
        flushed
    }
}
