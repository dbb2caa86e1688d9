//! Holds a replica's first appends in a leader epoch until its [epoch history](log::epoch_history) is durable, so that the shard does
//! not block for that.
//!
//! A shard has one such job at a time in each directory, for all replicas that wait. A leader's operations wait here. A follower drops
//! its response, and fetches it again afterwards.

use crate::context::Context;
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::{PartitionOp, ReplyTo};
use crate::replicas::{Event, Replicas};
use log::DiskResult;
use log::epoch_history::{SyncHistories, Unsynced};
use replica::Replica;
use std::collections::{BTreeMap, BTreeSet};
use types::TopicPartition;

/// So that the first partitions of a large failover need not wait for the last.
const HISTORIES_PER_JOB_MAX: usize = 256;

#[derive(Default)]
pub(super) struct EpochWaits {
    /// By the index of the log directory. A queue is removed when it is idle.
    queues: BTreeMap<usize, Queue>,
    /// Their requests are charged to the memory budget, which bounds them.
    held: BTreeMap<TopicPartition, Vec<(PartitionOp, ReplyTo)>>,
}

#[derive(Default)]
struct Queue {
    waiting: BTreeSet<TopicPartition>,
    running: Vec<(TopicPartition, Unsynced)>,
}

impl Replicas {
    /// Whether a leader can append without blocking. Otherwise `Event::MayAppend` follows.
    pub(crate) fn prepare_append(&mut self, context: &Context, partition: TopicPartition) -> bool {
        context.stopping || self.table.is_held(partition) || self.prepare(partition, Replica::prepare_append)
    }

    /// Whether a follower can append these records without blocking. Otherwise `Event::MayFetch` follows.
    pub(crate) fn prepare_fetched(&mut self, partition: TopicPartition, records: &[u8]) -> bool {
        self.prepare(partition, |replica| replica.prepare_fetched(records))
    }

    fn prepare(&mut self, partition: TopicPartition, is_ready: impl FnOnce(&mut Replica) -> bool) -> bool {
        let Some((replica, directory)) = self.table.replica_with_directory(partition) else { return true };
        if is_ready(replica) {
            return true;
        }
        self.work.epoch_waits.queues.entry(directory).or_default().waiting.insert(partition);
        false
    }

    /// Returns the operation if it can run now.
    pub(super) fn hold_for_epoch(
        &mut self,
        context: &Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Option<PartitionOp> {
        let appends = matches!(op, PartitionOp::Produce { .. } | PartitionOp::Mark { .. } | PartitionOp::Mirror(_));
        if !appends || !self.work.epoch_waits.held.contains_key(&partition) && self.prepare_append(context, partition) {
            return Some(op);
        }
        types::mark!("append-waits-for-epoch-history");
        self.work.epoch_waits.held.entry(partition).or_default().push((op, to));
        None
    }

    /// Performs a partition's held operations, unless it still leads and waits.
    pub(super) fn release_for_epoch(&mut self, context: &mut Context, partition: TopicPartition) {
        if self.work.epoch_waits.held.contains_key(&partition)
            && (context.stopping
                || !self.table.leader(partition).and_then(|it| it.log()).is_some_and(log::Log::awaits_history))
            && let Some(held) = self.work.epoch_waits.held.remove(&partition)
        {
            self.perform_parked(context, partition, held);
        }
    }

    /// At a shutdown, before the logs are synced.
    pub(crate) fn release_all_for_epochs(&mut self, context: &mut Context) {
        for partition in Vec::from_iter(self.work.epoch_waits.held.keys().copied()) {
            self.release_for_epoch(context, partition);
        }
    }

    /// Starts a job in each directory that needs one and has none.
    pub(crate) fn start_history_syncs(&mut self, context: &mut Context) {
        if self.work.epoch_waits.queues.is_empty() {
            return;
        }
        let mut queues = std::mem::take(&mut self.work.epoch_waits.queues);
        for (&directory, queue) in queues.iter_mut().filter(|(_, queue)| queue.running.is_empty()) {
            self.start_history_sync(context, directory, queue);
        }
        queues.retain(|_, queue| !queue.running.is_empty());
        self.work.epoch_waits.queues = queues;
    }

    fn start_history_sync(&mut self, context: &mut Context, directory: usize, Queue { waiting, running }: &mut Queue) {
        while running.len() < HISTORIES_PER_JOB_MAX
            && let Some(partition) = waiting.pop_first()
        {
            match self.replica_in(directory, partition).and_then(Replica::take_unsynced_history) {
                Some(history) => running.push((partition, history)),
                None => self.end_epoch_wait(partition),
            }
        }
        if !running.is_empty() {
            let histories = running.iter().map(|(_, history)| history.clone()).collect();
            let job = SyncHistories { disk: self.directories.disk(directory).clone(), histories };
            context.start_job(JobFor::Histories { directory }, Job::SyncHistories(job));
        }
    }

    pub(crate) fn histories_synced(&mut self, directory: usize, results: &[DiskResult<()>]) {
        let running = self.work.epoch_waits.queues.get_mut(&directory).map(|it| std::mem::take(&mut it.running));
        for ((partition, history), result) in running.into_iter().flatten().zip(results) {
            self.replica_in(directory, partition).into_iter().for_each(|it| it.history_synced(&history, result));
            self.end_epoch_wait(partition);
        }
    }

    fn end_epoch_wait(&mut self, partition: TopicPartition) {
        self.touch(partition);
        self.events.extend([Event::MayFetch(partition), Event::MayAppend(partition)]);
    }

    /// `None` if it has moved.
    fn replica_in(&mut self, directory: usize, partition: TopicPartition) -> Option<&mut Replica> {
        self.table.replica_with_directory(partition).filter(|(_, at)| *at == directory).map(|(replica, _)| replica)
    }
}
