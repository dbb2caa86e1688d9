//! A stream for each assigned partition. It takes records straight from the fetch buffers.

use super::Consumer;
use super::state::ConsumerState;
use crate::driver::Owner;
use crate::error::Error;
use client::{ConsumedRecord, Instant, Now, TopicPartition};
use futures_core::Stream;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};

/// The records of one partition, from [`Consumer::next_partition`]. It ends when the partition is revoked or lost, or the
/// consumer is closed.
///
/// A record counts as processed when the next one is requested, unless offsets are
/// [stored manually](crate::ConsumerConfig::store_offsets_manually).
#[derive(Debug)]
pub struct PartitionStream {
    shared: Weak<Owner<ConsumerState>>,
    partition: TopicPartition,
    assignment: u64,
    generation: u64,
    stores_offsets: bool,
}

/// Streams are identified by the numbers of their assignments.
#[derive(Default)]
pub(super) struct Streams {
    /// Counts the calls of `process`, after each of which the same assignments get new streams.
    generation: u64,
    last_opened: u64,
    /// The streams up to this one have ended, even if their partitions are still assigned.
    last_ended: u64,
    waiting: BTreeMap<u64, (TopicPartition, Waker)>,
    /// Nobody reads these any more.
    dropped: Vec<(u64, TopicPartition)>,
}

impl Consumer {
    /// Waits for a newly assigned partition, and returns its stream. Keep calling this as you would
    /// [`poll`](Consumer::poll), which it replaces: it performs the rebalances. Cancelling the future loses nothing.
    ///
    /// Offsets are committed in the background. If a stream is dropped before its end, its partition is returned again, from
    /// the first record that was not processed. To stop reading a partition, [`pause`](Consumer::pause) it instead.
    ///
    /// Delivery is at least once: after a revocation, the new owner may begin a record that the old task is still
    /// processing. Store offsets manually if a task reads ahead, as `buffered` and `chunks` do.
    ///
    /// A slow partition does not count towards `max.poll.interval.ms`. It delays no other if `fetch.max.bytes` holds
    /// one batch of each partition with a backlog. Otherwise the partitions take turns of up to 5 s, slow ones fetch a
    /// batch repeatedly, and a warning says so. Together, the streams buffer up to about twice that limit.
    ///
    /// `examples/concurrent.rs` runs a task for each partition.
    ///
    /// # Errors
    /// The same as [`Consumer::poll`].
    pub async fn next_partition(&self) -> Result<PartitionStream, Error> {
        self.act(|state, _| state.check_not_processing().map(|()| state.engine.split()))??;
        let opened = self.run_steps(|state, now| state.poll(now, 0, |state, _| state.open_stream()));
        let (generation, assignment, partition) = opened.await?;
        let (shared, stores_offsets) = (Arc::downgrade(&self.shared), !self.stores_offsets_manually);
        Ok(PartitionStream { shared, partition, assignment, generation, stores_offsets })
    }
}

impl ConsumerState {
    fn is_current(&self, assignment: u64, partition: &TopicPartition) -> bool {
        assignment > self.streams.last_ended && self.engine.assignment_of(partition) == Some(assignment)
    }

    /// The earliest assignment that has no stream.
    fn unread(&self) -> Option<(u64, TopicPartition)> {
        let all = self.engine.assigned().filter_map(|(it, _)| Some((self.engine.assignment_of(it)?, it)));
        let new = all.filter(|(assignment, _)| *assignment > self.streams.last_opened).min();
        let dropped = || self.streams.dropped.iter().find(|(assignment, it)| self.is_current(*assignment, it)).cloned();
        new.map(|(assignment, partition)| (assignment, partition.clone())).or_else(dropped)
    }

    /// Moves partitions back to their first unprocessed record, because their reader is gone.
    pub(super) fn take_back(&mut self, now: Now, is_selected: impl Fn(&TopicPartition) -> bool) {
        for (partition, offset) in self.engine.processed() {
            if is_selected(&partition) && self.engine.position(&partition) != Some(offset) {
                self.on_seek(&partition);
                let metadata = self.engine.commit_metadata(&partition);
                self.engine.seek(now, &partition, Ok(offset.into()));
                // Unlike the application's seek, this one does not mean to repeat what the metadata describes.
                if let Some((offset, metadata)) = metadata {
                    self.engine.store_metadata(&partition, offset, metadata);
                }
            }
        }
    }

    fn open_stream(&mut self) -> Option<(u64, u64, TopicPartition)> {
        let (assignment, partition) = self.unread()?;
        self.streams.dropped.retain(|(_, dropped)| *dropped != partition);
        self.streams.last_opened = self.streams.last_opened.max(assignment);
        Some((self.streams.generation, assignment, partition))
    }

    pub(super) fn wake_streams(&mut self) {
        let mut waiting = std::mem::take(&mut self.streams.waiting);
        let is_due = |assignment: &u64, (partition, _): &mut (TopicPartition, Waker)| {
            !self.is_current(*assignment, partition) || self.engine.has_records_of(partition)
        };
        waiting.extract_if(.., is_due).for_each(|(_, (_, waker))| waker.wake());
        self.streams.waiting = waiting;
    }

    pub(super) fn end_streams(&mut self) {
        self.streams.last_ended = self.streams.last_opened;
        self.wake_streams();
    }

    /// Ends the streams, but lets `next_partition` return their partitions again.
    pub(super) fn reset_streams(&mut self) {
        let Streams { generation, last_ended, waiting, .. } = std::mem::take(&mut self.streams);
        self.streams =
            Streams { generation: generation + 1, last_opened: last_ended, last_ended, ..Streams::default() };
        waiting.into_values().for_each(|(_, waker)| waker.wake());
    }
}

impl PartitionStream {
    /// The topic and partition.
    #[must_use]
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// Returns the next record, or `None` at the end. Cancelling the future loses no record.
    pub async fn recv(&mut self) -> Option<ConsumedRecord> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn is_open(&self, state: &ConsumerState) -> bool {
        self.generation == state.streams.generation && state.is_current(self.assignment, &self.partition)
    }

    fn take(
        &self,
        state: &mut ConsumerState,
        now: Now,
        waker: &Waker,
    ) -> (Poll<Option<ConsumedRecord>>, Option<Instant>) {
        if !self.is_open(state) {
            return (Poll::Ready(None), None);
        }
        let (record, needs_wake) = state.engine.next_record_of(now, &self.partition);
        let processed = record.as_ref().map_or_else(|| state.engine.position(&self.partition), |it| Some(it.offset));
        if let Some(offset) = processed.filter(|_| self.stores_offsets) {
            state.engine.store_offset(&self.partition, offset);
        }
        if record.is_none() {
            state.streams.waiting.insert(self.assignment, (self.partition.clone(), waker.clone()));
        }
        let wake_at = needs_wake.then(|| state.engine.next_wake()).flatten();
        (record.map_or(Poll::Pending, |record| Poll::Ready(Some(record))), wake_at)
    }
}

impl Stream for PartitionStream {
    type Item = ConsumedRecord;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<ConsumedRecord>> {
        // Buffered records must not keep the thread from other partitions.
        ready!(tokio::task::coop::poll_proceed(context)).made_progress();
        let take = |state: &mut ConsumerState, now| self.take(state, now, context.waker());
        self.shared.upgrade().and_then(|shared| shared.apply(take).ok()).unwrap_or(Poll::Ready(None))
    }
}

impl Drop for PartitionStream {
    fn drop(&mut self) {
        let Some(shared) = self.shared.upgrade() else { return };
        // This fails only if the engine has already stopped.
        let _ = shared.with(|state, now| {
            if self.is_open(state) {
                state.take_back(now, |partition| *partition == self.partition);
                state.streams.dropped.push((self.assignment, self.partition.clone()));
                state.wakeup.notify_waiters();
            }
        });
    }
}
