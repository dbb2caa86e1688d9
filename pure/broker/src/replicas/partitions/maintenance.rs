//! Schedules background work on logs: flushing, retention, compaction, and closing idle files.

use super::retention_slices::SEGMENTS_PER_SLICE;
use crate::context::{Context, Deadline};
use crate::interface::job::{Job, JobFor};
use crate::replicas::{Event, Replicas};
use log::{CleanProgress, Disk};
use types::{Offset, TopicPartition};

/// The longest interval between two maintenance runs of an active partition.
const FLUSH_AFTER_MS: u64 = 1000;
/// The most quiescent partitions that are maintained before other inputs get a turn.
const DUE_PER_TURN: usize = 256;
const TURN_MS: u64 = 1;

impl Replicas {
    /// Starts a sync or queues a commit if the partition needs one, and schedules its maintenance.
    pub(super) fn schedule_flush(&mut self, context: &mut Context, partition: TopicPartition) {
        let now = context.now.at;
        if self.table.is_held(partition) {
            return;
        }
        let Some((replica, directory)) = self.table.replica_with_directory(partition) else {
            return;
        };
        let flush_ms = replica.log().map_or(u64::MAX, |log| log.config().flush_ms);
        if replica.needs_sync(now)
            && let Some(job) = replica.start_sync(now, self.directories[directory].journal.as_ref())
        {
            context.start_job(JobFor::Partition(partition), Job::Log(log::Job::Sync(job)));
        }
        if replica.queue_for_journal() {
            self.work.commits.queue(directory, partition);
        }
        self.flush_within(context, flush_ms.clamp(1, FLUSH_AFTER_MS));
    }

    /// Syncs everything appended so far, after any sync that is running.
    pub(in crate::replicas) fn sync_now(&mut self, context: &mut Context, partition: TopicPartition) {
        self.table.replica(partition).into_iter().for_each(replica::Replica::request_sync);
        self.schedule_flush(context, partition);
    }

    fn flush_within(&mut self, context: &mut Context, ms: u64) {
        let at = if ms < FLUSH_AFTER_MS { context.now.at.plus_ms(ms) } else { context.next_period(ms) };
        self.work.next_round_at = Some(self.work.next_round_at.map_or(at, |earlier| earlier.min(at)));
        context.set_timer_by(&mut self.work.flush_at, at, Deadline::Flush);
    }

    /// Sets the maintenance timers. Called after each input.
    pub(crate) fn schedule_maintenance(&mut self, context: &mut Context) {
        if !self.table.schedule.active().is_empty() {
            self.flush_within(context, FLUSH_AFTER_MS);
        }
        let next = self.table.schedule.next_deadline().map(|at| at.max(context.now.at.plus_ms(TURN_MS)));
        context.set_timer_by(&mut self.work.quiescent_at, next, Deadline::Quiescent);
    }

    pub(crate) fn maintain_active(&mut self, context: &mut Context) {
        self.work.flush_at = None;
        if !self.table.schedule.is_in_round() {
            self.work.next_round_at = None;
        }
        let active = self.table.schedule.take_active();
        self.maintain(context, &active);
        let soonest = context.now.at.plus_ms(TURN_MS);
        let next = self.table.schedule.is_in_round().then_some(soonest).or(self.work.next_round_at);
        context.set_timer_by(&mut self.work.flush_at, next.map(|at| at.max(soonest)), Deadline::Flush);
    }

    pub(crate) fn maintain_due(&mut self, context: &mut Context) {
        self.work.quiescent_at = None;
        let due = self.table.take_due(context.now, DUE_PER_TURN);
        self.maintain(context, &due);
    }

    fn maintain(&mut self, context: &mut Context, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|partition| self.tick_partition(context, *partition));
        // Firing accesses the partitions, which would make them active again afterwards.
        self.fire_waiters(context);
        let checks_isrs = self.table.schedule.round_does_checks();
        for &partition in partitions {
            self.degraded.refresh(context, partition, self.table.peek(partition));
            self.producer_memory.refresh(partition, self.table.peek(partition));
            if self.table.plan(context.now, partition) && checks_isrs {
                self.work.followed.insert(partition);
            }
        }
    }

    /// The periodic checks that concern the whole shard.
    pub(crate) fn check_shard(&mut self, context: &mut Context) {
        self.reopen_partitions(context);
        self.space.check_recovery(context, &self.directories, &self.table);
        self.verifications.expire(context);
        self.table.schedule.check_clock(context.now);
        // The interval may be set below the usual one of active partitions.
        self.flush_within(context, 0);
        context.set_timer_in(context.settings.maintenance_ms(), Deadline::Maintenance);
    }

    pub(super) fn tick_partition(&mut self, context: &mut Context, partition: TopicPartition) {
        let now = context.now;
        let mut jobs = Vec::new();
        if self.table.is_held(partition) {
            return;
        }
        let is_moving = self.table.is_moving(partition);
        let Some((replica, directory)) = self.table.replica_with_directory(partition) else {
            return;
        };
        replica.set_cleaning_paused(is_moving);
        if replica.log().is_some_and(|log| log.config().cleanup.compact) {
            replica.set_replicas_behind(
                context.image.partition(partition).is_none_or(|it| it.isr.len() < it.replicas.len()),
            );
        }
        replica.tick(now, &mut jobs, self.work.retention.segments_left(now.at));
        if self.work.retention.is_used_up() && replica.log().is_some_and(|log| log.is_retention_due(now)) {
            self.work.retention.wait(context, partition);
        }
        let journal = self.directories[directory].journal.as_ref();
        let sync = if replica.needs_sync(now.at) { replica.start_sync(now.at, journal) } else { None };
        jobs.extend(sync.map(log::Job::Sync));
        let start = replica.request_start_checkpoint();
        if replica.take_new_evidence() {
            context.checkpoint_soon();
        }
        start.into_iter().for_each(|start| self.await_start_checkpoint(partition, start));
        self.note_offline(context, partition);
        self.drive_remote(context, partition);
        self.work.touched.push(partition);
        for job in jobs {
            match job {
                log::Job::Clean(job) => self.work.cleaner.queue(context, &mut self.table, partition, job.memory()),
                log::Job::Sync(_) | log::Job::Remove(_) | log::Job::Verify(_) => {
                    context.start_job(JobFor::Partition(partition), Job::Log(job));
                }
            }
        }
    }

    pub(crate) fn continue_retention(&mut self, context: &mut Context) {
        for _ in 0..SEGMENTS_PER_SLICE {
            let Some(partition) = self.work.retention.take_waiting(context) else { break };
            self.tick_partition(context, partition);
        }
        self.work.retention.plan_next(context);
    }

    pub(crate) fn compaction_step_done(&mut self, context: &mut Context, progress: CleanProgress, bytes: u64) {
        if let Some((partition, done)) = self.work.cleaner.end_step(context, &mut self.table, progress, bytes) {
            self.partition_job_done(context, partition, done);
        }
        self.continue_compactions(context);
    }

    pub(crate) fn compaction_step_due(&mut self, context: &mut Context) {
        self.work.cleaner.on_timer(context, &mut self.table);
    }

    pub(crate) fn continue_compactions(&mut self, context: &mut Context) {
        self.work.cleaner.advance(context, &mut self.table);
    }

    /// Closes the files of the least recently used partitions when file descriptors run short. Files with unsynced
    /// writes are closed after a sync.
    pub(crate) fn close_files(&mut self, context: &mut Context) {
        let directory = self.directories.online().next();
        let too_many = directory.map_or(0, |directory| self.directories.disk(directory).files_too_many());
        if too_many == 0 {
            return;
        }
        let logs = self.table.replicas().filter_map(|(partition, replica)| Some((partition, replica.log()?)));
        let (resting, used): (Vec<_>, Vec<_>) = logs
            .filter(|(_, log)| log.has_open_files())
            .map(|(partition, log)| (log.is_closing_files(), log.used_at(), partition))
            .partition(|(resting, ..)| *resting);
        // Every shard has its share of the files.
        let count = too_many.div_ceil(usize::from(context.node.data_shard_count())).saturating_sub(resting.len());
        let mut used: Vec<_> = used.into_iter().map(|(_, at, partition)| (at, partition)).collect();
        used.sort_unstable();
        for (_, partition) in used.into_iter().take(count) {
            if let Some(replica) = self.table.replica(partition) {
                replica.close_files();
                self.schedule_flush(context, partition);
            }
        }
    }

    pub(crate) fn partition_job_done(&mut self, context: &mut Context, partition: TopicPartition, done: log::JobDone) {
        // A move discards the result of a compaction.
        let is_moving = self.table.is_moving(partition);
        let Some(replica) = self.table.replica(partition) else { return };
        match if is_moving { Some(done) } else { replica.postpone_purge(done) } {
            Some(done) => self.apply_job_result(context, partition, done),
            None => self.events.push(Event::AwaitsPurgeCheckpoint(partition)),
        }
    }

    /// Continues after `Event::AwaitsStartCheckpoint`.
    pub(crate) fn start_checkpointed(&mut self, context: &mut Context, partition: TopicPartition, start: Offset) {
        self.events.push(Event::MayFetch(partition));
        let Some(replica) = self.table.replica(partition) else { return };
        let has_deletions = replica.log().is_some_and(|log| log.outdated_start_checkpoint().is_some());
        if let Some(later) = replica.start_checkpointed(start) {
            self.await_start_checkpoint(partition, later);
        }
        self.touch(partition);
        if has_deletions && !context.stopping {
            self.tick_partition(context, partition);
        }
    }

    /// Continues after `Event::AwaitsPurgeCheckpoint`.
    pub(crate) fn purge_checkpointed(&mut self, context: &mut Context, partition: TopicPartition) {
        if let Some(done) = self.table.replica(partition).and_then(replica::Replica::resume_purge) {
            self.apply_job_result(context, partition, done);
        }
    }

    fn apply_job_result(&mut self, context: &mut Context, partition: TopicPartition, done: log::JobDone) {
        let now = context.now;
        let (mut jobs, is_moving) = (Vec::new(), self.table.is_moving(partition));
        if let Some(replica) = self.table.replica(partition) {
            let synced = matches!(done, log::JobDone::Synced(_));
            replica.set_cleaning_paused(is_moving);
            replica.job_done(now, done, &mut jobs);
            if replica.take_new_evidence() {
                context.checkpoint_soon();
            }
            self.note_offline(context, partition);
            self.touch(partition);
            if synced {
                self.events.push(Event::MayFetch(partition));
            }
        }
        for job in jobs {
            context.start_job(JobFor::Partition(partition), Job::Log(job));
        }
    }
}
