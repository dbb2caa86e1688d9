//! Remote storage for the partitions of one shard. The caller passes in each log, runs the jobs and keeps the timer.

use crate::context::{Context, Problem, ProblemKind, Shared};
use crate::job::{Done, Job, JobClass, Outcome};
use crate::partition::{Needs, Partition, Restart, Role};
use crate::{PartitionKeys, Progress, Rewind, Storage, Tuning, Wait};
use log::{Chunk, Dated, Error, Log};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, Offset, ShardId, Text, Timestamp, TopicPartition};

/// A failed read is reported for this long after its last attempt.
const READ_PROBLEM_MS: u64 = 300_000;
/// How long a transaction may hold the restore point back without a warning, unless the upload interval is longer.
const OPEN_TRANSACTION_MIN_MS: u64 = 10_000;
/// It bounds the requests that short-lived groups cause.
const EARLY_UPLOAD_PAUSE_MS: u64 = 5000;

pub struct Manager {
    cluster_id: Text,
    shared: Shared,
    partitions: BTreeMap<TopicPartition, Partition>,
}

/// A replica's view of its uploaded records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionStatus {
    /// The offset after the last uploaded record.
    pub end: Offset,
    pub bytes: u64,
}

impl Manager {
    /// The job that reads records for a damaged replica.
    #[must_use]
    pub fn salvage(&self, partition: TopicPartition, wanted: log::repair::Wanted) -> crate::Salvage {
        let keys = crate::PartitionKeys::new(&self.cluster_id, partition);
        crate::Salvage { storage: self.shared.storage.clone(), keys, wanted }
    }

    #[must_use]
    pub fn new(storage: Arc<Storage>, cluster_id: Text, shard: ShardId, now: Now) -> Manager {
        let shared = Shared {
            storage,
            tuning: Tuning::default(),
            now,
            is_flushing: false,
            started_at: now.at,
            metadata_offset: 0,
            file_prefix: format!(".vltava_download_{shard}_"),
            documents: Default::default(),
            chunks: Default::default(),
            uploads: Default::default(),
            downloads: Default::default(),
            jobs: Vec::new(),
            timers: Default::default(),
            problems: BTreeMap::new(),
            new_problems: Vec::new(),
            last_token: 0,
        };
        Manager { cluster_id, shared, partitions: BTreeMap::new() }
    }

    /// Makes the cache of pages and indexes draw on the budget, which this many managers share. Call it before any other method.
    pub fn set_memory(&mut self, budget: &Arc<types::memory::Budget>, managers: u16) {
        self.shared.documents = crate::cache::DocumentCache::within(budget, managers);
    }

    /// `metadata_offset` is that of an image with every topic that is driven from now on.
    pub fn configure(&mut self, tuning: Tuning, metadata_offset: u64) {
        (self.shared.tuning, self.shared.metadata_offset) = (tuning, metadata_offset);
    }

    #[must_use]
    pub fn tuning(&self) -> &Tuning {
        &self.shared.tuning
    }

    /// Does whatever is due for a replica. Call it after any change of its log or role, and when `take_due` returns it.
    pub fn drive(
        &mut self,
        now: Now,
        partition: TopicPartition,
        log: &mut Log,
        role: Role,
        may_recall: bool,
    ) -> Result<Needs, Error> {
        let lag_ms = self.shared.tuning.restore_lag_ms();
        log.delay_compaction_of_transactions(if log.config().cleanup.compact && log.config().remote.uploads {
            lag_ms
        } else {
            0
        });
        let has_work = match role {
            Role::Follower { .. } => log.awaits_upload(now.wall) || log.has_remote_records(),
            Role::Elected { .. } => true,
            // Even an empty partition may have objects of an earlier leader to delete.
            Role::Leader { epoch, .. } => log.end_offset() > Offset::ZERO || epoch > LeaderEpoch(0),
        };
        if !has_work && !self.partitions.contains_key(&partition) {
            return Ok(Needs::default());
        }
        let (state, mut context) = self.open(now, partition);
        state.drive(&mut context, log, role, may_recall)
    }

    /// Succeeds if the log can serve a remote offset now. Otherwise its download is in progress.
    pub fn read(&mut self, now: Now, partition: TopicPartition, log: &Log, offset: Offset) -> Result<(), Wait> {
        let (state, mut context) = self.open(now, partition);
        state.reader.read(&mut context, log, offset)
    }

    /// The first remote record whose timestamp is `timestamp` or later.
    pub fn offset_for_timestamp(
        &mut self,
        now: Now,
        partition: TopicPartition,
        log: &Log,
        timestamp: Timestamp,
    ) -> Result<Option<Dated>, Wait> {
        let (state, mut context) = self.open(now, partition);
        state.reader.offset_for_timestamp(&mut context, log, timestamp)
    }

    /// Restarts a follower's log after `remote`, the offsets that its leader has only in the bucket.
    pub fn restart_follower(
        &mut self,
        now: Now,
        partition: TopicPartition,
        log: &Log,
        epoch: LeaderEpoch,
        remote: Range<Offset>,
    ) {
        let (state, mut context) = self.open(now, partition);
        let restart =
            Restart { epoch, position: log.end_offset(), leader_start: remote.start, leader_local_start: remote.end };
        if state.restart.replace(restart).is_none() {
            state.reader.loader.invalidate();
            context.wake_at(now.at);
        }
    }

    /// `log` is `None` if the replica is gone or offline. Drive the partition afterwards.
    pub fn job_done(&mut self, now: Now, done: Done, log: Option<&mut Log>) -> Result<(), Error> {
        if let Outcome::Downloaded(request, _) = &done.outcome {
            self.shared.downloads.retain(|slot| Some(*slot) != request.slot);
        }
        let is_current = self.partitions.get(&done.partition).is_some_and(|state| state.token == done.token);
        let Some(log) = log.filter(|_| is_current) else { return Ok(()) };
        let (state, mut context) = self.open(now, done.partition);
        state.job_done(&mut context, log, done.outcome)
    }

    /// Until the topic is promoted, an elected replica removes those records from the manifest, instead of adopting them.
    pub fn set_rewind(&mut self, now: Now, partition: TopicPartition, rewind: Option<Rewind>, is_mirror: bool) {
        if rewind.is_some() || self.partitions.contains_key(&partition) {
            let state = self.open(now, partition).0;
            (state.rewind, state.is_mirror) = (rewind, is_mirror);
        }
    }

    /// Makes `take_due` return the partition at once.
    pub fn wake(&mut self, now: Now, partition: TopicPartition) {
        self.open(now, partition).1.wake_at(now.at);
    }

    /// From now on, records do not wait for the upload interval.
    pub fn flush(&mut self, now: Now, pending: impl Iterator<Item = TopicPartition>) {
        self.shared.is_flushing = true;
        pending.for_each(|partition| self.wake(now, partition));
    }

    /// Uploads a leader's records below `end` at once, or `EARLY_UPLOAD_PAUSE_MS` after the last such upload.
    pub fn upload_soon(&mut self, now: Now, partition: TopicPartition, end: Offset) {
        let (state, mut context) = self.open(now, partition);
        let at = match state.early_upload {
            Some((_, planned)) if planned >= now.at => planned,
            Some((_, last)) => last.plus_ms(EARLY_UPLOAD_PAUSE_MS).max(now.at),
            None => now.at,
        };
        state.early_upload = Some((end, at));
        context.wake_at(at);
    }

    /// As `expedite`, unless the partition's requests are failing.
    pub fn upload_before_deletion(&mut self, now: Now, partition: TopicPartition, log: &Log, end: Offset) -> bool {
        !self.is_failing(partition) && self.expedite(now, partition, log, end)
    }

    /// The first offset below `end` that is not uploaded, if its object would outlive a deletion.
    #[must_use]
    pub fn first_pending(&self, partition: TopicPartition, log: &Log, end: Offset) -> Option<Offset> {
        let tuning = &self.shared.tuning;
        let writer = self.partitions.get(&partition).and_then(|state| state.writer.as_ref());
        let grace_ms =
            writer.map_or_else(|| tuning.grace_ms_of(log, &Default::default()), |it| it.grace_ms(tuning, log));
        let is_wanted = log.config().remote.uploads && !tuning.is_read_only && grace_ms > 0;
        let uploaded = self.status(partition).map_or(Offset::ZERO, |status| status.end).max(log.start_offset());
        (is_wanted && uploaded < end).then_some(uploaded)
    }

    /// Uploads a leader's records from `first_pending` to `end` at once. Returns whether there are any.
    pub fn expedite(&mut self, now: Now, partition: TopicPartition, log: &Log, end: Offset) -> bool {
        if self.first_pending(partition, log, end).is_none() {
            return false;
        }
        let (state, mut context) = self.open(now, partition);
        if state.writer.as_mut().is_none_or(|writer| writer.expedite(end)) {
            context.wake_at(now.at);
        }
        true
    }

    /// DeleteRecords has raised a leader's log start offset, which the manifest follows at once.
    pub fn note_deletion(&mut self, now: Now, partition: TopicPartition, start: Offset) {
        let (state, mut context) = self.open(now, partition);
        state.writer.iter_mut().for_each(|writer| writer.deletion = start);
        context.wake_at(now.at);
    }

    /// Removes a replica. The results of its jobs are ignored.
    pub fn remove(&mut self, partition: TopicPartition) {
        if self.partitions.remove(&partition).is_some() {
            self.shared.timers.cancel(partition);
            self.shared.problems.retain(|(_, of), _| *of != partition);
        }
    }

    pub fn take_jobs(&mut self) -> Vec<Job> {
        std::mem::take(&mut self.shared.jobs)
    }

    #[must_use]
    pub fn next_wake(&self, now: Instant) -> Option<Instant> {
        let Shared { uploads, timers, chunks, .. } = &self.shared;
        [uploads.can_dequeue().then_some(now), timers.first().map(|(at, _)| at), chunks.next_expiry()]
            .into_iter()
            .flatten()
            .min()
    }

    /// The next partition to drive.
    pub fn take_due(&mut self, now: Instant) -> Option<TopicPartition> {
        let Some((_, partition)) = self.shared.timers.first().filter(|(at, _)| *at <= now) else {
            return self.shared.uploads.dequeue();
        };
        self.shared.timers.cancel(partition);
        Some(partition)
    }

    /// The next chunk to evict from its log, by base offset. Pass it to `release`.
    pub fn take_evicted(&mut self, now: Instant) -> Option<(TopicPartition, Offset)> {
        self.shared.chunks.evict(&self.shared.storage, now, self.shared.tuning.cache_bytes)
    }

    /// Closes a chunk's file in a job, because freeing its blocks may wait for the disk.
    pub fn release(&mut self, partition: TopicPartition, chunk: Chunk) {
        let work = Box::new(move || {
            drop(chunk);
            Done { partition, token: 0, outcome: Outcome::Nothing }
        });
        self.shared.jobs.push(Job { class: JobClass::Control, writes_to: None, memory_bytes: 0, work });
    }

    /// The problems that have begun since the last call.
    pub fn take_new_problems(&mut self) -> Vec<(ProblemKind, TopicPartition, String)> {
        std::mem::take(&mut self.shared.new_problems)
    }

    /// By kind, then by partition.
    pub fn problems(&mut self, now: Instant) -> impl Iterator<Item = (&(ProblemKind, TopicPartition), &Problem)> {
        let is_of_read = |kind| matches!(kind, ProblemKind::Manifest | ProblemKind::Download | ProblemKind::Damage);
        self.shared
            .problems
            .retain(|(kind, _), problem| !is_of_read(*kind) || now.ms_since(problem.at) < READ_PROBLEM_MS);
        self.shared.problems.iter()
    }

    #[must_use]
    pub fn status(&self, partition: TopicPartition) -> Option<PartitionStatus> {
        let manifest = &self.partitions.get(&partition)?.reader.loader.view.as_ref()?.manifest;
        Some(PartitionStatus { end: manifest.end, bytes: manifest.bytes() })
    }

    /// Samples a leader's log, and returns how far the bucket has followed it.
    pub fn progress(
        &mut self,
        now: Instant,
        partition: TopicPartition,
        log: &Log,
        epoch: LeaderEpoch,
        stable: Offset,
    ) -> Progress {
        let writer = self.partitions.get_mut(&partition).and_then(|state| state.writer.as_mut());
        let progress = writer
            .filter(|writer| writer.epoch == epoch)
            .map(|writer| writer.progress(now, log, stable))
            .unwrap_or_default();
        Progress { age_ms: if log.end_offset() == Offset::ZERO { Some(0) } else { progress.age_ms }, ..progress }
    }

    /// After `progress`, reports or clears `ProblemKind::OpenTransaction`. Returns whether the partition has that problem.
    pub fn check_open_transaction(&mut self, now: Now, partition: TopicPartition, log: &Log) -> bool {
        let since = self.partitions.get(&partition).and_then(|it| it.writer.as_ref()?.samples.undecided_since());
        let limit_ms = self.shared.tuning.upload_interval_ms.max(OPEN_TRANSACTION_MIN_MS);
        let open_ms = since.map(|at| now.at.ms_since(at)).filter(|ms| *ms >= limit_ms && log.config().remote.uploads);
        let Some((ms, (first, producer))) = open_ms.and_then(|ms| Some((ms, log.oldest_transaction()?))) else {
            self.shared.problems.remove(&(ProblemKind::OpenTransaction, partition));
            return false;
        };
        let message = format!(
            "in {}, that of producer {producer} has been open for at least {} s, so the {} records from offset {first} on \
             are not uploaded; `vltava transaction list` shows it, and `vltava transaction abort` ends it",
            log.identity().folder,
            ms / 1000,
            log.end_offset().minus(first)
        );
        self.open(now, partition).1.report(ProblemKind::OpenTransaction, message);
        true
    }

    /// Whether waiting for the partition's uploads is pointless at the moment.
    #[must_use]
    pub fn is_failing(&self, partition: TopicPartition) -> bool {
        let kinds = [ProblemKind::Manifest, ProblemKind::Upload, ProblemKind::Download, ProblemKind::Conflict];
        kinds.iter().any(|kind| self.shared.problems.contains_key(&(*kind, partition)))
    }

    #[must_use]
    pub fn cached_bytes(&self) -> u64 {
        self.shared.chunks.bytes()
    }

    fn open(&mut self, now: Now, partition: TopicPartition) -> (&mut Partition, Context<'_>) {
        let shared = &mut self.shared;
        shared.now = now;
        let new = || Partition::new(shared.next_token(), PartitionKeys::new(&self.cluster_id, partition));
        let state = self.partitions.entry(partition).or_insert_with(new);
        let context = Context { shared, partition, token: state.token, keys: state.keys.clone() };
        (state, context)
    }
}
