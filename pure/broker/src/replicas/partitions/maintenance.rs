//! Schedules background work on logs: flushing, retention, compaction, closing idle files and shutdown.

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::replicas::partitions::State;
use crate::replicas::{Event, Replicas};
use log::Disk;
use types::TopicPartition;

/// The longest interval between two maintenance runs of an active partition.
const FLUSH_AFTER_MS: u64 = 1000;
/// The most quiescent partitions that are maintained before other inputs get a turn.
const DUE_PER_TURN: usize = 256;
/// The same for active ones.
const ACTIVE_PER_TURN: usize = 1024;
const TURN_MS: u64 = 1;

impl Replicas {
    /// Starts a sync if the partition needs one, and schedules its maintenance.
    pub(super) fn schedule_flush(&mut self, context: &mut Context, partition: TopicPartition) {
        let now = context.now.at;
        if self.is_held(partition) {
            return;
        }
        let Some(replica) = self.partitions.replica(partition) else {
            return;
        };
        let flush_ms = replica.log().map_or(u64::MAX, |log| log.config().flush_ms);
        if replica.needs_sync(now)
            && let Some(job) = replica.start_sync(now)
        {
            context.start_job(JobFor::Partition(partition), Job::Log(log::Job::Sync(job)));
        }
        self.flush_within(context, flush_ms.clamp(1, FLUSH_AFTER_MS));
    }

    fn flush_within(&mut self, context: &mut Context, ms: u64) {
        let at = context.now.at.plus_ms(ms);
        if self.partitions.flush_at.is_none_or(|earlier| at < earlier) {
            context.reset_timer(&mut self.partitions.flush_at, at, Deadline::Flush);
        }
    }

    /// Sets the maintenance timers. Called after each input.
    pub(crate) fn schedule_maintenance(&mut self, context: &mut Context) {
        if !self.partitions.schedule.active().is_empty() {
            self.flush_within(context, FLUSH_AFTER_MS);
        }
        let next = self.partitions.schedule.next_deadline().map(|at| at.max(context.now.at.plus_ms(TURN_MS)));
        if let Some(at) = next.filter(|at| self.partitions.quiescent_at.is_none_or(|planned| *at < planned)) {
            context.reset_timer(&mut self.partitions.quiescent_at, at, Deadline::Quiescent);
        }
    }

    pub(crate) fn maintain_active(&mut self, context: &mut Context) {
        self.partitions.flush_at = None;
        let active = self.partitions.schedule.take_active(ACTIVE_PER_TURN);
        self.maintain(context, &active);
        if self.partitions.schedule.is_in_round() {
            self.flush_within(context, TURN_MS);
        }
    }

    pub(crate) fn maintain_due(&mut self, context: &mut Context) {
        let partitions = &mut self.partitions;
        partitions.quiescent_at = None;
        let due = std::iter::from_fn(|| partitions.schedule.pop_due(context.now.at)).take(DUE_PER_TURN);
        let claim = |partition: &TopicPartition| {
            partitions.hosted.get_mut(partition).is_some_and(|hosted| hosted.activity.claim())
        };
        let due: Vec<TopicPartition> = due.filter(claim).collect();
        self.maintain(context, &due);
    }

    fn maintain(&mut self, context: &mut Context, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|partition| self.tick_partition(context, *partition));
        // Firing accesses the partitions, which would make them active again afterwards.
        self.fire_waiters(context);
        let checks_isrs = self.partitions.schedule.round_does_checks();
        for &partition in partitions {
            self.refresh_health(context, partition);
            let Some(hosted) = self.partitions.hosted.get_mut(&partition) else { continue };
            let next = match &hosted.state {
                State::Open(_) if self.moves.contains_key(&partition) => Some(context.now.at),
                State::Open(replica) => replica.next_tick(context.now),
                State::Opening { .. } => None,
            };
            self.partitions.schedule.plan(context.now, partition, &mut hosted.activity, next);
            if checks_isrs && hosted.activity.is_active() {
                self.followed.insert(partition);
            }
        }
    }

    /// The periodic checks that concern the whole shard.
    pub(crate) fn check_shard(&mut self, context: &mut Context) {
        self.reopen_partitions(context);
        self.check_free_space(context);
        self.changes.tick(context.now.at);
        self.expire_verifications(context);
        self.partitions.schedule.check_clock(context.now);
        // The interval may be set below the usual one of active partitions.
        self.flush_within(context, 0);
        let at = context.now.at.plus_ms(context.settings.maintenance_ms());
        context.set_timer(at, Deadline::Maintenance);
    }

    fn tick_partition(&mut self, context: &mut Context, partition: TopicPartition) {
        let now = context.now;
        let mut jobs = Vec::new();
        if self.is_held(partition) {
            return;
        }
        let Some(replica) = self.partitions.replica(partition) else {
            return;
        };
        replica.set_cleaning_paused(self.moves.contains_key(&partition));
        replica.tick(now, &mut jobs);
        let sync = if replica.needs_sync(now.at) { replica.start_sync(now.at) } else { None };
        jobs.extend(sync.map(log::Job::Sync));
        self.note_offline(context, partition);
        self.drive_remote(context, partition);
        self.partitions.touched.push(partition);
        for job in jobs {
            context.start_job(JobFor::Partition(partition), Job::Log(job));
        }
    }

    /// Closes the files of the least recently used partitions when file descriptors run short. Files with unsynced
    /// writes are closed after a sync.
    pub(crate) fn close_files(&mut self, context: &mut Context) {
        let directory = self.online_directories().next();
        let too_many = directory.map_or(0, |directory| self.disk(directory).files_too_many());
        if too_many == 0 {
            return;
        }
        let logs = self.partitions.open_replicas().filter_map(|(partition, replica)| Some((partition, replica.log()?)));
        let (resting, used): (Vec<_>, Vec<_>) = logs
            .filter(|(_, log)| log.has_open_files())
            .map(|(partition, log)| (log.is_resting(), log.used_at(), partition))
            .partition(|(resting, ..)| *resting);
        // Every shard has its share of the files.
        let count = too_many.div_ceil(usize::from(context.node.data_shard_count())).saturating_sub(resting.len());
        let mut used: Vec<_> = used.into_iter().map(|(_, at, partition)| (at, partition)).collect();
        used.sort_unstable();
        for (_, partition) in used.into_iter().take(count) {
            if let Some(replica) = self.partitions.replica(partition) {
                replica.rest();
                self.schedule_flush(context, partition);
            }
        }
    }

    pub(crate) fn partition_job_done(&mut self, context: &mut Context, partition: TopicPartition, done: log::JobDone) {
        let now = context.now;
        let mut jobs = Vec::new();
        if let Some(replica) = self.partitions.replica(partition) {
            let synced = matches!(done, log::JobDone::Synced(_));
            replica.set_cleaning_paused(self.moves.contains_key(&partition));
            replica.job_done(now, done, &mut jobs);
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

    /// Persists the state that lets the next start skip recovery.
    pub(crate) fn close_partitions(&mut self, context: &mut Context) {
        for hosted in self.partitions.hosted.values_mut() {
            if let State::Open(replica) = &mut hosted.state {
                replica.stop();
            }
        }
        let mut failures = Vec::new();
        for (directory, log) in self.future_logs() {
            failures.extend(log.stop().err().map(|error| (directory, error)));
        }
        for (directory, error) in failures {
            let path = self.directories[directory].path.clone();
            context.log(
                Level::Warn,
                format!("failed to close a future replica in {path}, so it will be copied again: {error}"),
            );
        }
    }
}
