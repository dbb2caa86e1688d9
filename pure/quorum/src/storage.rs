//! The quorum's storage: the metadata log, its latest snapshot and the voter sets in both. Independent of leadership.

use crate::committed::{self, Checkpoint};
use crate::config::Config;
use crate::control;
use crate::damage;
use crate::lineage::BatchId;
use crate::message::{EpochEnd, SnapshotId};
use crate::offline::{IMPORTED, Stored};
use crate::reserved_space::Reserve;
use crate::snapshot::{self, SnapshotWriter, WrittenSnapshot};
use crate::voters::{History, VoterSet};
use bytes::Bytes;
use log::{
    Disk, DiskFile, DynDisk, Evidence, Identity, Job, JobDone, Log, Open, Origin, Range, Reason, Recovery, SegmentList,
    Span, Trust,
};
use record::{Batches, Header, Rules};
use std::sync::Arc;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{LeaderEpoch, Now, Offset, Text, Uuid};

/// The directory of the metadata topic's only partition.
pub(crate) const PARTITION_DIRECTORY: &str = "__cluster_metadata-0";
/// Kafka's fixed id of the metadata topic.
const TOPIC: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
/// The maximum size of one read.
const READ_BYTES: u32 = 4 << 20;

/// A failed storage operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StorageError {
    /// The log must not be used any more.
    Fatal(String),
    /// It may succeed later: the disk is full, or a fetched batch is invalid or does not continue the log.
    Retriable(String),
}

impl From<log::Error> for StorageError {
    fn from(error: log::Error) -> StorageError {
        if error.is_fatal() {
            StorageError::Fatal(error.to_string())
        } else {
            StorageError::Retriable(error.to_string())
        }
    }
}

impl From<log::DiskError> for StorageError {
    fn from(error: log::DiskError) -> StorageError {
        log::Error::from(error).into()
    }
}

/// A record of the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub offset: Offset,
    pub epoch: LeaderEpoch,
    pub value: Bytes,
}

/// The result of validating a fetch offset and epoch against this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    /// The other log is a prefix of this one.
    Valid,
    /// The other log has diverged.
    Diverging(EpochEnd),
    /// The records that follow it are only in the snapshot.
    Snapshot(SnapshotId),
}

pub(crate) struct Storage {
    disk: DynDisk,
    log: Log,
    snapshot: Option<SnapshotId>,
    voters: History,
    /// The snapshot has a voter set. One from a static Kafka quorum or from ZooKeeper does not.
    names_voters: bool,
    listener: Option<Text>,
    checkpoint: Checkpoint,
    syncing: bool,
    /// A file was found damaged while it was in use, and a snapshot at this offset or later replaces it.
    repair_at: Option<Offset>,
    /// Space for the writes that must succeed on a full disk.
    pub reserve: Reserve,
}

/// Why the log cannot be loaded.
enum Unloaded {
    Damaged(String),
    Failed(String),
}

impl Unloaded {
    fn into_reason(self) -> String {
        let (Unloaded::Damaged(reason) | Unloaded::Failed(reason)) = self;
        reason
    }
}

impl From<String> for Unloaded {
    fn from(reason: String) -> Unloaded {
        Unloaded::Failed(reason)
    }
}

pub(crate) struct Opened {
    pub storage: Storage,
    pub snapshot: Option<Stored>,
    /// Messages for the operator.
    pub notes: Vec<String>,
}

impl Storage {
    /// Opens or creates the log. The configured voters apply if neither the log nor the snapshot has any. Everything
    /// found is durable afterwards.
    pub fn open(disk: DynDisk, given: &Config, now: Now, trust: Trust) -> Result<Opened, String> {
        if !disk.exists(PARTITION_DIRECTORY) {
            disk.create_folder(PARTITION_DIRECTORY).map_err(|error| error.to_string())?;
            disk.sync_folder("").map_err(|error| error.to_string())?;
        }
        let can_repair = disk.exists(damage::REPAIRING) || damage::has_other_voters(&disk, given);
        let found = if can_repair { damage::find(&disk, trust)? } else { None };
        let why = match found
            .map_or_else(|| Storage::load(disk.clone(), given, now, trust), |why| Err(Unloaded::Damaged(why)))
        {
            Err(Unloaded::Damaged(why)) if can_repair => why,
            loaded => return loaded.map_err(Unloaded::into_reason),
        };
        damage::set_aside(&disk).map_err(|error| format!("{why}, and cannot be set aside: {error}"))?;
        let kept = disk.describe(damage::REPAIRING);
        let mut opened = Storage::load(disk, given, now, trust).map_err(Unloaded::into_reason)?;
        opened.notes.push(format!("{why}; moved the log to {kept}, and fetching it from the other voters"));
        Ok(opened)
    }

    fn load(disk: DynDisk, given: &Config, now: Now, trust: Trust) -> Result<Opened, Unloaded> {
        let listener = given.listener.clone();
        let voters = VoterSet::new(given.voters.iter().cloned()).named(listener.as_ref());
        let newest = snapshot::list(&disk)?.pop();
        let content = newest.map(|id| snapshot::load(&disk, id, listener.as_ref())).transpose()?;
        let config = Arc::new(log::Config {
            segment_bytes: given.segment_bytes,
            flush_messages: Some(1),
            retention_ms: None,
            retention_bytes: None,
            ..log::Config::default()
        });
        let identity = Identity { folder: PARTITION_DIRECTORY.into(), topic: TOPIC };
        let zero = Offset::ZERO;
        let recovery = || Recovery {
            disk: disk.clone(),
            identity: identity.clone(),
            config: config.clone(),
            now,
            trust,
            recovery_point: zero,
            start_offset: zero,
            cleaned_to: zero,
        };
        let recover = || recovery().run(Evidence::default(), &SegmentList::default(), None);
        let mut reserve = Reserve::find(disk.clone());
        let (log, report) = reserve.retry_when_full(recover).map_err(|error| match error {
            log::Error::Corrupt { .. } => Unloaded::Damaged(error.to_string()),
            other => Unloaded::Failed(other.to_string()),
        })?;
        reserve.fill();
        let names_voters = content.as_ref().is_some_and(|content| content.voters.is_some());
        let base = content.as_ref().and_then(|content| content.voters.clone()).unwrap_or(voters);
        let checkpointed = Checkpoint::load(&disk);
        let checkpoint = Checkpoint { committed: checkpointed.committed.min(log.end_offset()), ..checkpointed };
        let mut storage = Storage {
            disk,
            log,
            snapshot: newest,
            voters: History::new(base),
            names_voters,
            listener,
            checkpoint,
            syncing: false,
            repair_at: None,
            reserve,
        };
        if newest.is_some_and(|id| id.end_offset > storage.end()) {
            // Settling would replace the segment that the error must name.
            storage.refuse_lost_records(given, checkpointed)?;
        }
        storage.settle(now)?;
        let wrong_epoch_at = storage.find_voters().map_err(|failure| match failure {
            StorageError::Fatal(why) | StorageError::Retriable(why) => why,
        })?;
        // Elections go by the checkpoint, so a wrong epoch in it would win.
        if let Some(offset) = wrong_epoch_at.filter(|_| damage::has_other_voters(&storage.disk, given)) {
            let directory = storage.log.describe();
            return Err(Unloaded::Damaged(format!(
                "the leader epoch checkpoint of {directory} is wrong at offset {offset}"
            )));
        }
        storage.refuse_lost_records(given, checkpointed)?;
        Ok(Opened { storage, snapshot: content, notes: report.notes })
    }

    /// Recovery cuts the log at a damaged batch, even one that the snapshot covers. The only voter cannot fetch committed records
    /// again; without them, topics would vanish or lose their settings.
    fn refuse_lost_records(
        &self,
        config: &Config,
        Checkpoint { committed, synced }: Checkpoint,
    ) -> Result<(), Unloaded> {
        let (voters, end) = (self.voters.latest(), self.log.end_offset());
        let held = self.snapshot.map_or(end, |id| id.end_offset.max(end));
        if held < synced && damage::has_other_voters(&self.disk, config) {
            return Err(Unloaded::Damaged(format!(
                "{} ends at offset {end}, but was synced up to {synced}",
                self.log.describe()
            )));
        }
        if committed <= held || voters.len() != 1 || voters.get(config.node).is_none() {
            return Ok(());
        }
        Err(Unloaded::Failed(format!(
            "{} ends at offset {end}, but the records below {committed} were committed, and there is no other voter. Restore \
             the metadata log, or delete {} to accept the loss",
            self.log.describe_segment(end),
            self.disk.describe(&committed::path())
        )))
    }

    /// Reconciles the log with the snapshot: a crash may have happened between installing a snapshot and truncating the
    /// log.
    fn settle(&mut self, now: Now) -> Result<(), String> {
        let Some(id) = self.snapshot else {
            let start = self.log.start_offset();
            let missing =
                format!("{} starts at offset {start}, but has no snapshot of the earlier records", self.log.describe());
            return if start == Offset::ZERO { Ok(()) } else { Err(missing) };
        };
        // With older epochs, it is the remainder of a log that the snapshot replaces.
        let stale = self.log.start_offset() > id.end_offset && self.last_epoch() < id.epoch;
        if self.log.start_offset() > id.end_offset && !stale {
            let (start, end) = (self.log.start_offset(), id.end_offset);
            let directory = self.log.describe();
            return Err(format!("{directory} starts at offset {start}, but its latest snapshot ends at {end}"));
        }
        let last = id.end_offset.plus(-1);
        let other = self.log.epoch_at(last).is_some_and(|epoch| epoch != id.epoch);
        if self.log.end_offset() < id.end_offset || other || stale {
            let all = Span::All { restart_at: id.end_offset };
            self.log.discard(now, all, Reason::Snapshot).map_err(|error| error.to_string())?;
        }
        self.log.discard(now, Span::Before(id.end_offset), Reason::Snapshot).map_err(|error| error.to_string())?;
        self.log.set_high_watermark(id.end_offset);
        Ok(())
    }

    /// Reads the log once for the voter sets in it. Returns an offset at which the batch and the checkpoint disagree on the epoch.
    fn find_voters(&mut self) -> Result<Option<Offset>, StorageError> {
        let (mut at, mut wrong_epoch_at) = (self.start(), None::<Offset>);
        while at < self.end() {
            let bytes = self.read(at, self.end(), READ_BYTES)?;
            let before = at;
            for (header, batch) in complete_batches(&bytes) {
                at = header.next_offset();
                if self.log.epoch_at(header.last_offset()) != Some(header.leader_epoch) {
                    wrong_epoch_at.get_or_insert(header.last_offset());
                }
                self.note_voters(&header, batch)?;
            }
            if at == before {
                return Err(StorageError::Fatal(format!("{}: no complete batch at offset {at}", self.log.describe())));
            }
        }
        let is_ahead = at == self.start() && self.snapshot.is_some_and(|id| self.last_epoch() > id.epoch);
        Ok(wrong_epoch_at.or(is_ahead.then_some(at)))
    }

    pub fn start(&self) -> Offset {
        self.log.start_offset()
    }

    pub fn end(&self) -> Offset {
        self.log.end_offset()
    }

    /// Everything below is durable, in the log or in the snapshot.
    pub fn synced(&self) -> Offset {
        self.log.synced_offset().max(self.start())
    }

    pub fn is_synced(&self) -> bool {
        self.synced() >= self.end()
    }

    pub fn snapshot(&self) -> Option<SnapshotId> {
        self.snapshot
    }

    pub fn voters(&self) -> &VoterSet {
        self.voters.latest()
    }

    /// The offset of the newest voter set.
    pub fn voters_offset(&self) -> Option<Offset> {
        self.voters.latest_offset()
    }

    /// The voter set before the newest one in the log.
    pub fn voters_before(&self) -> Option<&VoterSet> {
        self.voters.latest_offset().map(|offset| self.voters.below(offset))
    }

    /// Whether neither the log nor a snapshot that other nodes can fetch has a voter set.
    pub fn voters_unwritten(&self) -> bool {
        let is_named = self.names_voters && self.snapshot.is_some_and(|id| id.end_offset > Offset::ZERO);
        self.voters.latest_offset().is_none() && !is_named
    }

    /// Whether the voters come from the configuration alone (`kraft.version` 0).
    pub fn is_static(&self) -> bool {
        self.voters.latest_offset().is_none() && !self.names_voters
    }

    /// Whether no leader has written to this log yet.
    pub fn is_new(&self) -> bool {
        self.end() == Offset::ZERO || self.snapshot == Some(IMPORTED) && self.end() == IMPORTED.end_offset
    }

    /// A lower bound of the committed offset that survives restarts.
    pub fn committed(&self) -> Offset {
        self.checkpoint.committed
    }

    /// The last batch that is known to be committed, if the log still has it.
    pub fn last_committed(&mut self) -> Option<BatchId> {
        let last = Some(self.committed().plus(-1)).filter(|last| *last >= self.start())?;
        BatchId::of_first(&self.read(last, self.end(), 1).ok()?)
    }

    /// A failed write leaves an older bound, which is still true, and is retried at the next call.
    pub fn checkpoint(&mut self, high_watermark: Offset) {
        let committed = high_watermark.min(self.synced()).max(self.committed());
        drop(self.checkpoint.update(&self.disk, Checkpoint { committed, synced: self.synced() }));
    }

    /// Precedes a removal from the end of the log, which would look like damage otherwise.
    fn lower_checkpoint(&mut self) -> Result<(), StorageError> {
        Ok(self.checkpoint.update(&self.disk, Checkpoint { synced: self.committed(), ..self.checkpoint })?)
    }

    /// The epoch of the last record, or 0.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.log.latest_epoch().unwrap_or(self.snapshot.map_or(LeaderEpoch(0), |id| id.epoch))
    }

    /// The largest epoch at or below `requested`, and its end offset.
    pub fn epoch_end(&self, requested: LeaderEpoch) -> EpochEnd {
        let last = EpochEnd { epoch: self.last_epoch(), end_offset: self.end() };
        if requested >= last.epoch {
            return last;
        }
        self.log.epoch_end_offset(requested).map_or(last, |(epoch, end_offset)| EpochEnd { epoch, end_offset })
    }

    /// Validates a log that ends at `offset` with a record of `epoch` against this one.
    pub fn fit(&self, offset: Offset, epoch: LeaderEpoch) -> Fit {
        if self.start() == Offset::ZERO && offset == Offset::ZERO {
            return Fit::Valid;
        }
        if let Some(id) = self.snapshot
            && (offset < self.start() || offset == self.start() && epoch != id.epoch || epoch < id.epoch)
        {
            return Fit::Snapshot(id);
        }
        let own = self.epoch_end(epoch);
        if own.epoch != epoch || own.end_offset < offset { Fit::Diverging(own) } else { Fit::Valid }
    }

    /// The offset to truncate to, given the leader's diverging epoch.
    pub fn common_end(&self, theirs: EpochEnd) -> Offset {
        let own = self.epoch_end(theirs.epoch);
        if own.epoch == theirs.epoch { own.end_offset.min(theirs.end_offset) } else { own.end_offset }
    }

    /// The batches from `from`, which must start a batch, up to `upper`. The last may be partial.
    pub fn read(&mut self, from: Offset, upper: Offset, max_bytes: u32) -> Result<Bytes, StorageError> {
        let range = Range { from, upper, max_bytes, min_one_batch: true };
        let Some(found) = self.log.read(&range)? else { return Ok(Bytes::new()) };
        let mut bytes = vec![0; found.length as usize];
        let count = found.file.read_at(found.position, &mut bytes)?;
        bytes.truncate(count);
        Ok(Bytes::from(bytes))
    }

    /// As `read`, for another node. Returns also whether this has revealed damage for the first time.
    pub fn serve(&mut self, from: Offset, max_bytes: u32) -> Result<(Bytes, bool), StorageError> {
        let bytes = self.read(from, self.end(), max_bytes)?;
        let (mut next, log) = (from, &self.log);
        let is_intact = Batches::new(&bytes).enumerate().all(|(number, batch)| match batch {
            Ok((header, batch)) => {
                let is_next = std::mem::replace(&mut next, header.next_offset()) == header.base_offset;
                let has_epoch = log.epoch_at(header.base_offset).is_none_or(|epoch| epoch == header.leader_epoch);
                (is_next || number == 0 && header.base_offset < from) && has_epoch && record::crc_matches(batch)
            }
            Err(error) => number > 0 && matches!(error, record::Invalid::Truncated { .. }),
        });
        Ok((bytes, !is_intact && self.note_damage()))
    }

    /// Returns whether this has revealed damage for the first time.
    pub fn verify_snapshot(&mut self) -> bool {
        let read = |id| self.disk.read_small(&snapshot::path(id), snapshot::BYTES_MAX).ok();
        let is_corrupt = self.snapshot.and_then(read).is_some_and(|bytes| !snapshot::is_intact(&bytes));
        is_corrupt && self.note_damage()
    }

    /// Returns false if damage was known already.
    pub fn note_damage(&mut self) -> bool {
        self.repair_at.replace(self.start().max(Offset(1))).is_none()
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    pub fn repair_at(&self) -> Option<Offset> {
        self.repair_at.map(|offset| offset.max(self.start()))
    }

    /// The controller's records from `from` up to at most `upper`, and their end offset.
    pub fn entries(&mut self, from: Offset, upper: Offset) -> Result<(Vec<Entry>, Offset), StorageError> {
        let bytes = self.read(from, upper, READ_BYTES)?;
        let mut entries = Vec::new();
        let mut next = from;
        for (header, batch) in complete_batches(&bytes) {
            if header.base_offset != next {
                break;
            }
            next = header.next_offset();
            if !record::crc_matches(batch) {
                let (path, offset) = (self.log.describe_segment(header.base_offset), header.base_offset);
                return Err(StorageError::Fatal(format!("the batch at offset {offset} of {path} has a wrong CRC")));
            }
            if !header.attributes.is_control() {
                let bad = |error: record::Invalid| unreadable(&header, &error);
                let mut records = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(bad)?;
                while let Some(record) = records.next_record().map_err(bad)? {
                    let value = Bytes::copy_from_slice(record.value.unwrap_or_default());
                    entries.push(Entry { offset: record.offset, epoch: header.leader_epoch, value });
                }
            }
        }
        if next == from {
            return Err(StorageError::Fatal(format!("{}: no complete batch at offset {from}", self.log.describe())));
        }
        Ok((entries, next))
    }

    /// Appends one batch as the leader of `epoch`.
    pub fn append(&mut self, now: Now, batch: Bytes, epoch: LeaderEpoch) -> Result<(), StorageError> {
        let mut batches =
            record::validate(batch.clone(), &Rules::default()).map_err(|bad| StorageError::Retriable(bad.message))?;
        let log = &mut self.log;
        self.reserve.retry_when_full(|| log.append(now, &mut batches, epoch, Origin::Controller))?;
        self.note_voters(&batches[0].header, &batch)
    }

    /// Appends the batches from the leader of `epoch`. Ignores a partial batch, and fails at one that does not continue
    /// the log. Returns the number of records.
    pub fn append_fetched(&mut self, now: Now, bytes: &Bytes, epoch: LeaderEpoch) -> Result<u64, StorageError> {
        let (mut at, start) = (0, self.end());
        for (header, batch) in complete_batches(bytes) {
            let batch = bytes.slice(at..at + batch.len());
            at += batch.len();
            let (sent, end) = (header.base_offset, self.end());
            if sent != end {
                return Err(StorageError::Retriable(format!(
                    "the quorum leader sent a batch at offset {sent}, expected {end}"
                )));
            }
            if header.leader_epoch < self.last_epoch() || header.leader_epoch > epoch {
                let sent = header.leader_epoch;
                return Err(StorageError::Retriable(format!(
                    "the leader of epoch {epoch} sent a batch of epoch {sent}"
                )));
            }
            self.append(now, batch, header.leader_epoch)?;
        }
        Ok(self.end().minus(start).unsigned_abs())
    }

    fn note_voters(&mut self, header: &Header, batch: &[u8]) -> Result<(), StorageError> {
        if !header.attributes.is_control() {
            return Ok(());
        }
        let bad = |error: record::Invalid| unreadable(header, &error);
        let mut records = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(bad)?;
        let mut offset = header.base_offset;
        while let Some(record) = records.next_record().map_err(bad)? {
            let voters = control::voters(&record, self.listener.as_ref()).map_err(|error| {
                StorageError::Fatal(format!(
                    "failed to decode the voter set at offset {offset} of the metadata log: {error}"
                ))
            })?;
            if let Some(voters) = voters {
                self.voters.push(offset, voters);
            }
            offset = offset.next();
        }
        Ok(())
    }

    /// Removes everything from `end` on.
    pub fn truncate(&mut self, now: Now, end: Offset) -> Result<(), StorageError> {
        self.lower_checkpoint()?;
        self.log.discard(now, Span::From(end), Reason::QuorumDiverged)?;
        self.voters.truncate(self.log.end_offset());
        Ok(())
    }

    pub fn set_high_watermark(&mut self, high_watermark: Offset) {
        self.log.set_high_watermark(high_watermark);
    }

    /// Creates a sync job if one is needed and none is running.
    pub fn start_sync(&mut self) -> Option<Job> {
        if self.syncing || self.is_synced() && !self.log.has_sealed_unsynced() {
            return None;
        }
        self.syncing = true;
        Some(Job::Sync(self.log.start_sync()))
    }

    pub fn job_done(&mut self, now: Now, done: JobDone, jobs: &mut Vec<Job>) -> Result<(), StorageError> {
        match &done {
            JobDone::Synced(_) => self.syncing = false,
            JobDone::Removed(_) | JobDone::Verified(_) | JobDone::Cleaned(_) => {}
        }
        // A failed sync may have lost data, whatever the cause.
        self.log.job_done(now, done, jobs).map_err(|error| StorageError::Fatal(error.to_string()))?;
        // Before the records are acknowledged.
        self.checkpoint(Offset::ZERO);
        Ok(())
    }

    pub fn tick(&mut self, now: Now, jobs: &mut Vec<Job>) -> Result<(), StorageError> {
        self.reserve.fill();
        Ok(self.log.tick(now, jobs)?)
    }

    /// The log lines of the removals since the last call, other than of records that a snapshot of this node covers.
    pub fn take_discards(&mut self) -> impl Iterator<Item = String> + use<> {
        let discards = self.log.take_discards().into_iter().filter(|discard| !discard.is_routine());
        discards.map(|discard| format!("metadata log: {discard}"))
    }

    pub fn stop(&mut self) -> Result<(), StorageError> {
        Ok(self.log.stop()?)
    }

    /// Prepares a snapshot of everything below `end`.
    pub fn start_snapshot(&mut self, now: Now, end: Offset) -> Result<SnapshotWriter, StorageError> {
        // After a failure, the next scrub or reader finds the damage again.
        if self.repair_at.take_if(|offset| *offset <= end).is_some_and(|offset| offset <= self.start().max(Offset(1))) {
            // Recovery reads a segment even below the snapshot, so the repair ends only when all of it is below one.
            self.log.seal(now)?;
            self.repair_at = Some(self.end()).filter(|sealed| *sealed > end);
        }
        let begins_batch = end == self.end()
            || complete_batches(&self.read(end, self.end(), 1)?).any(|(header, _)| header.base_offset == end);
        let replaced = self.snapshot.filter(|id| id.end_offset == end);
        let epoch = replaced.map(|id| id.epoch).or(self.log.epoch_at(end.plus(-1))).filter(|_| begins_batch);
        let Some(epoch) = epoch else {
            return Err(StorageError::Retriable(format!("offset {end} is not the end of a batch of the metadata log")));
        };
        let id = SnapshotId { end_offset: end, epoch };
        // Voters in a snapshot would raise a static quorum to `kraft.version` 1.
        let is_dynamic = self.names_voters || self.voters.changed_below(end);
        let voters = if is_dynamic { self.voters.below(end).clone() } else { VoterSet::default() };
        Ok(SnapshotWriter { disk: self.disk.clone(), id, voters, timestamp: now.wall })
    }

    /// Deletes the log below a written snapshot, unless a newer one arrived from the leader meanwhile.
    pub fn finish_snapshot(&mut self, written: WrittenSnapshot) -> Result<SnapshotId, StorageError> {
        written.result?;
        if written.id.end_offset > self.start() {
            self.adopt(written.id)?;
            self.names_voters = written.names_voters;
        }
        Ok(written.id)
    }

    /// As `remove_older_snapshots`, in a job.
    pub fn remove_older_snapshots_later(&mut self) {
        for id in snapshot::list(&self.disk).unwrap_or_default() {
            if self.snapshot.is_some_and(|newest| id < newest) {
                self.log.remove_later(snapshot::path(id));
            }
        }
    }

    pub fn remove_older_snapshots(&self) {
        let Some(kept) = self.snapshot else { return };
        let mut others = snapshot::list(&self.disk).unwrap_or_default().into_iter().filter(|id| *id != kept);
        // One that cannot be removed now is removed after the next snapshot.
        drop(others.try_for_each(|id| self.disk.remove(&snapshot::path(id))));
    }

    /// Replaces the whole log with the leader's snapshot.
    pub fn install(&mut self, now: Now, content: &Stored, bytes: &[u8]) -> Result<(), StorageError> {
        let id = content.end;
        self.lower_checkpoint()?;
        self.disk.write_small(&snapshot::path(id), bytes, true)?;
        self.log.discard(now, Span::All { restart_at: id.end_offset }, Reason::Snapshot)?;
        let base = content.voters.clone().unwrap_or_else(|| self.voters.below(Offset::ZERO).clone());
        self.voters = History::new(base);
        self.adopt(id)?;
        self.remove_older_snapshots();
        self.names_voters = content.voters.is_some();
        Ok(())
    }

    fn adopt(&mut self, id: SnapshotId) -> Result<(), StorageError> {
        self.snapshot = Some(id);
        self.voters.fold(id.end_offset);
        // Only retention and compaction can be paused, so the time does not matter.
        Ok(self.log.discard(Now::default(), Span::Before(id.end_offset), Reason::Snapshot)?)
    }

    /// The snapshot's total size and one chunk of it; `None` if it is no longer the latest snapshot.
    pub fn snapshot_chunk(
        &self,
        id: SnapshotId,
        position: u64,
        max_bytes: u32,
    ) -> Result<Option<(u64, Bytes)>, StorageError> {
        if self.snapshot != Some(id) {
            return Ok(None);
        }
        let file = self.disk.open(&snapshot::path(id), Open::Read)?;
        let size = file.length()?;
        let count = size.saturating_sub(position).min(u64::from(max_bytes));
        let mut bytes = vec![0; usize::try_from(count).expect("it is at most a u32")];
        let read = file.read_at(position, &mut bytes)?;
        bytes.truncate(read);
        Ok(Some((size, Bytes::from(bytes))))
    }
}

/// The complete batches at the start of `bytes`.
fn complete_batches(bytes: &[u8]) -> impl Iterator<Item = (Header, &[u8])> {
    Batches::new(bytes).map_while(Result::ok)
}

fn unreadable(header: &Header, error: &record::Invalid) -> StorageError {
    StorageError::Fatal(format!(
        "failed to decode the batch at offset {} of the metadata log: {error}",
        header.base_offset
    ))
}
