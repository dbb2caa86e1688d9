//! End-of-partition events.

use super::Consumer;
use super::state::{ConsumerState, PollStep};
use crate::error::Error;
use client::{Offset, TopicPartition};

const RECHECK_MS: u64 = 20;

impl Consumer {
    /// Waits until all records of a partition have been returned, as of the last fetch response, and returns the
    /// partition with its position. It is reported again after further records or a seek.
    ///
    /// Use this beside a stream, because it does not poll. Cancelling the future loses nothing. A poll loop can use
    /// [`ConsumerRecords::partition_ends`](crate::ConsumerRecords::partition_ends) instead.
    pub async fn next_partition_end(&self) -> Result<(TopicPartition, Offset), Error> {
        self.run_steps(|state, now| {
            // Taking a buffered record wakes no other call.
            if state.engine.assigned().any(|(partition, _)| state.engine.has_records_of(partition)) {
                state.keep_waiting(now, Some(now.at.plus_ms(RECHECK_MS)));
            }
            state.take_ends(1).pop().map_or(PollStep::Wait, PollStep::Ready)
        })
        .await
    }
}

impl ConsumerState {
    /// Takes the partition ends that were reached since they were last reported.
    pub(super) fn take_ends(&mut self, count_max: usize) -> Vec<(TopicPartition, Offset)> {
        if !self.is_settled() {
            return Vec::new();
        }
        let engine = &self.engine;
        let place = |partition: &TopicPartition| Some((engine.assignment_of(partition)?, engine.position(partition)?));
        self.reported_ends.retain(|partition, reported| place(partition) == Some(*reported));
        let is_new = |it: &&TopicPartition| engine.current_lag(it) == Some(0) && !self.reported_ends.contains_key(*it);
        let new = engine.assigned().map(|(partition, _)| partition).filter(is_new);
        let new = Vec::from_iter(new.filter_map(|it| Some((it.clone(), place(it)?))).take(count_max));
        self.reported_ends.extend(new.iter().cloned());
        new.into_iter().map(|(partition, (_, position))| (partition, position)).collect()
    }
}
