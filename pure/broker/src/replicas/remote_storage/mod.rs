//! Connects the replicas to `remote::Manager`: drives it with their logs and roles, and runs its jobs and timer.

mod elections;
mod health;
mod progress;
mod reads;

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::backup::ShardUploads;
use crate::interface::job::{Job, JobFor};
use crate::replicas::{Event, Replicas};
use log::Log;
use remote::{Manager, Needs, Role};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Offset, TopicPartition};

/// The most partitions that are driven before other inputs get a turn.
const DUE_PER_TURN: usize = 256;
const TURN_MS: u64 = 1;

pub(super) struct RemoteStorage {
    manager: Manager,
    /// No broker runs Kafka.
    is_active: bool,
    /// The partitions that this broker is elected for, but does not lead yet.
    elected: BTreeSet<TopicPartition>,
    wake_at: Option<Instant>,
    /// The offsets that a shutdown waits for.
    flush_targets: Option<BTreeMap<TopicPartition, Offset>>,
}

impl RemoteStorage {
    pub fn new(context: &Context, storage: Arc<remote::Storage>) -> RemoteStorage {
        let mut manager = Manager::new(storage, context.node.cluster_id.clone(), context.me, context.now);
        manager.set_memory(&context.node.memory, context.node.data_shard_count());
        RemoteStorage { manager, is_active: false, elected: BTreeSet::new(), wake_at: None, flush_targets: None }
    }

    /// `None` while the bucket may not be used.
    pub fn manager(&self) -> Option<&Manager> {
        self.is_active.then_some(&self.manager)
    }
}

impl Replicas {
    /// Called with each image, before its partitions are updated.
    pub(super) fn configure_remote(&mut self, context: &mut Context) {
        let Some(remote) = &mut self.remote else { return };
        let tuning = context.remote_tuning();
        let has_switched = tuning != remote::Tuning { backup_offset: tuning.backup_offset, ..*remote.manager.tuning() };
        remote.manager.configure(tuning, context.image.offset.max(0).unsigned_abs());
        let is_active = context.image.allows_remote_storage();
        if std::mem::replace(&mut remote.is_active, is_active) != is_active || has_switched {
            let open: Vec<TopicPartition> = self.table.replicas().map(|(partition, _)| partition).collect();
            open.into_iter().for_each(|partition| self.touch(partition));
        }
    }

    pub(super) fn forget_remote(&mut self, partition: TopicPartition) {
        if let Some(remote) = &mut self.remote {
            remote.manager.remove(partition);
            remote.elected.remove(&partition);
        }
    }

    /// Does whatever is due in the bucket for a partition.
    pub(super) fn drive_remote(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some(role) = self.remote_role(context, partition) else { return };
        let may_recall = !self.table.is_moving(partition);
        let (Some(remote), Some(replica)) = (&mut self.remote, self.table.replica(partition)) else { return };
        let (now, start) = (context.now, replica.log().map(Log::start_offset));
        let cut = context.image.mirror_cut(partition);
        let rewind = cut.map(|(epoch, cut)| remote::Rewind { epoch, end: cut.stable, cut: cut.offset });
        let is_mirror = rewind.is_some() && context.image.read_only_mirror(partition.topic).is_some();
        remote.manager.set_rewind(now, partition, rewind, is_mirror);
        let needs = replica
            .with_log(now, |log| remote.manager.drive(now, partition, log, role, may_recall))
            .unwrap_or_default();
        if needs.sync {
            replica.request_sync();
        }
        if let Some(path) = replica.log().filter(|_| needs.has_diverged).map(Log::describe) {
            replica.go_offline(format!(
                "{path}: refusing to truncate, because remote storage lacks its committed records. Keep this directory, \
                 which may be their only copy, and see \"Recover from an incomplete leader\" in docs/disks.md"
            ));
        }
        if needs.has_restarted || needs.has_diverged || replica.log().map(Log::start_offset) != start {
            context.checkpoint_soon();
            self.touch(partition);
        }
        self.satisfy(context, partition, needs);
        self.note_offline(context, partition);
        self.advance_phase(context);
    }

    /// `None` if nothing may be done for the partition at the moment.
    fn remote_role(&mut self, context: &mut Context, partition: TopicPartition) -> Option<Role> {
        let remote = self.remote.as_ref().filter(|_| !context.stopping && !self.table.is_held(partition))?;
        if remote.elected.contains(&partition)
            && !remote.must_catch_up(context, &self.directories, &self.table, partition)
        {
            self.take_role(context, partition);
        }
        let (remote, replica) = (self.remote.as_ref()?, self.table.peek(partition)?);
        let Some((log, state)) = replica.log().zip(context.image.partition(partition)).filter(|_| remote.is_active)
        else {
            self.forget_remote(partition);
            return None;
        };
        let epoch = replica.leader_epoch();
        Some(if remote.elected.contains(&partition) {
            Role::Elected {
                epoch: state.leader_epoch,
                needs_local_records: elections::needs_local_records(context, partition, log),
            }
        } else if replica.is_leader() {
            let (high_watermark, last_stable_offset) = (replica.high_watermark(), replica.last_stable_offset());
            Role::Leader { epoch, high_watermark, last_stable_offset }
        } else {
            Role::Follower { epoch, is_in_sync: state.isr.contains(&context.node.id) }
        })
    }

    fn satisfy(&mut self, context: &mut Context, partition: TopicPartition, needs: Needs) {
        if needs.sync {
            self.touch(partition);
        }
        if let Some(log) = self.table.log(partition).filter(|_| needs.has_restarted) {
            let (title, start, local_start) = (context.title(partition), log.start_offset(), log.local_start_offset());
            let is_elected = self.remote.as_ref().is_some_and(|remote| remote.elected.contains(&partition));
            let role = if is_elected { " as the elected leader" } else { "" };
            let text = format!(
                "{title}: continuing at offset {local_start}{role}; the records from offset {start} on are in remote storage"
            );
            context.log_partition(partition, Level::Info, text);
            self.events.push(Event::MayFetch(partition));
        }
        if needs.leadership && self.remote.as_mut().is_some_and(|remote| remote.elected.remove(&partition)) {
            self.assume_role(context, partition, false);
        }
    }

    /// A follower's leader has the offsets `remote_offsets` only in the bucket, and the follower's log ends before the local ones.
    pub(crate) fn restart_behind_remote(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        remote_offsets: Range<Offset>,
    ) {
        if let Some((remote, log)) = self.remote.as_mut().zip(self.table.log(partition)) {
            remote.manager.restart_follower(context.now, partition, log, epoch, remote_offsets);
        }
    }

    /// The records that a leader has now do not wait for the upload interval.
    pub(crate) fn upload_soon(&mut self, context: &Context, partition: TopicPartition) {
        let log = self.table.log(partition).filter(|log| log.config().remote.uploads);
        if let Some((remote, log)) = self.remote.as_mut().filter(|remote| remote.is_active).zip(log) {
            remote.manager.upload_soon(context.now, partition, log.end_offset());
        }
    }

    pub(crate) fn uploads(&mut self, context: &Context, flushes: bool) -> ShardUploads {
        let remote = self.remote.as_mut().filter(|remote| remote.is_active);
        remote.map(|remote| remote.uploads(context, &self.table, flushes)).unwrap_or_default()
    }

    pub(crate) fn remote_job_done(&mut self, context: &mut Context, done: remote::Done) {
        // A deposed leader must drop its writer first. It may have truncated the segment under a scan, which looks like corruption.
        self.drive_remote(context, done.partition);
        let (Some(remote), partition, now) = (&mut self.remote, done.partition, context.now) else { return };
        match self.table.replica(partition).filter(|replica| replica.log().is_some()) {
            // A fatal error has taken the replica offline, and `remote` has reported any other.
            Some(replica) => drop(replica.with_log(now, |log| remote.manager.job_done(now, done, Some(log)))),
            None => drop(remote.manager.job_done(now, done, None)),
        }
        self.note_offline(context, partition);
        self.drive_remote(context, partition);
        self.retry_remote_reads(context, partition);
    }

    pub(crate) fn drive_due_remote(&mut self, context: &mut Context) {
        self.remote.iter_mut().for_each(|remote| remote.wake_at = None);
        for _ in 0..DUE_PER_TURN {
            let Some(partition) = self.remote.as_mut().and_then(|remote| remote.manager.take_due(context.now.at))
            else {
                return;
            };
            self.drive_remote(context, partition);
            self.retry_remote_reads(context, partition);
        }
    }

    /// Evicts chunks, starts the jobs and sets the timer. Called after each input, when the reads that waited have their chunks.
    pub(crate) fn flush_remote(&mut self, context: &mut Context) {
        let Some(remote) = &mut self.remote else { return };
        let now = context.now;
        while let Some((partition, base)) = remote.manager.take_evicted(now.at) {
            let evicted = self
                .table
                .replica(partition)
                .and_then(|replica| replica.with_log(now, |log| Ok(log.evict_chunk(base))).ok());
            evicted.flatten().into_iter().for_each(|chunk| remote.manager.release(partition, chunk));
        }
        for job in remote.manager.take_jobs() {
            context.start_job(JobFor::Remote { writes_to: job.writes_to }, Job::Remote(job));
        }
        for (kind, partition, message) in remote.manager.take_new_problems() {
            health::log_problem(context, kind, partition, &message);
        }
        let next = remote.manager.next_wake(now.at).map(|at| at.max(now.at.plus_ms(TURN_MS)));
        context.set_timer_by(&mut remote.wake_at, next, Deadline::Remote);
    }
}
