//! The quorum's storage: the metadata log, its latest snapshot and the voter sets in both. Independent of leadership.

use crate::committed;
use crate::config::Config;
use crate::control;
use crate::lineage::BatchId;
use crate::message::{EpochEnd, SnapshotId};
use crate::offline::IMPORTED;
use crate::reserved_space::Reserve;
use crate::snapshot::{self, Content, SnapshotWriter, WrittenSnapshot};
use crate::voters::{History, VoterSet};
use bytes::Bytes;
use log::{Disk, DiskFile, Identity, Job, JobDone, Log, Open, Origin, Range, Recovery, Trust};
use record::{Batches, Header, Rules};
use std::sync::Arc;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{LeaderEpoch, Now, Offset, Text, Uuid};

/// The folder of the one partition of the metadata topic.
pub(crate) const FOLDER: &str = "__cluster_metadata-0";
/// Kafka's fixed id of the metadata topic.
const TOPIC: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
/// At most so many bytes of the log are read at once.
const READ_BYTES: u32 = 4 << 20;

/// Why the disk did not do what it was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StorageError {
    /// The log must not be used any more.
    Fatal(String),
    /// It may succeed later: the disk is full, or what was sent is no batch that belongs here.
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

/// How a place in another log fits this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    /// The other log is a beginning of this one.
    Valid,
    /// It went another way.
    Diverging(EpochEnd),
    /// What follows it is only in the snapshot.
    Snapshot(SnapshotId),
}

pub(crate) struct Storage<D: Disk> {
    disk: D,
    log: Log<D>,
    snapshot: Option<SnapshotId>,
    voters: History,
    /// The snapshot says who votes. That of a cluster of Kafka's that had no such records, or was in ZooKeeper, does not.
    names_voters: bool,
    listener: Option<Text>,
    /// The committed offset as last checkpointed.
    committed: Offset,
    syncing: bool,
    /// For what must be written on a full disk, too.
    pub reserve: Reserve<D>,
}

pub(crate) struct Opened<D: Disk> {
    pub storage: Storage<D>,
    pub snapshot: Option<Content>,
    /// For the operator.
    pub notes: Vec<String>,
}

impl<D: Disk> Storage<D> {
    /// Opens the log, or begins it. The configured voters count where neither log nor snapshot name any. Everything found is durable
    /// afterwards.
    pub fn open(disk: D, given: &Config, now: Now, trust: Trust) -> Result<Opened<D>, String> {
        let listener = given.listener.clone();
        let voters = VoterSet::new(given.voters.iter().cloned()).named(listener.as_ref());
        if !disk.exists(FOLDER) {
            disk.create_folder(FOLDER).map_err(|error| error.to_string())?;
            disk.sync_folder("").map_err(|error| error.to_string())?;
        }
        let newest = snapshot::list(&disk, FOLDER)?.pop();
        let content = newest.map(|id| snapshot::load(&disk, FOLDER, id, listener.as_ref())).transpose()?;
        let config = Arc::new(log::Config {
            segment_bytes: given.segment_bytes,
            flush_messages: 1,
            retention_ms: None,
            retention_bytes: None,
            ..log::Config::default()
        });
        let identity = Identity { folder: FOLDER.into(), topic: TOPIC };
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
        let mut reserve = Reserve::find(disk.clone());
        let (log, report) = reserve.retry_when_full(|| recovery().run()).map_err(|error| error.to_string())?;
        reserve.fill();
        let names_voters = content.as_ref().is_some_and(|content| content.voters.is_some());
        let base = content.as_ref().and_then(|content| content.voters.clone()).unwrap_or(voters);
        let committed = committed::load(&disk).min(log.end_offset());
        let mut storage = Storage {
            disk,
            log,
            snapshot: newest,
            voters: History::new(base),
            names_voters,
            listener,
            committed,
            syncing: false,
            reserve,
        };
        storage.settle(now)?;
        storage.find_voters().map_err(|failure| match failure {
            StorageError::Fatal(why) | StorageError::Retriable(why) => why,
        })?;
        Ok(Opened { storage, snapshot: content, notes: report.notes })
    }

    /// Makes log and snapshot fit: a crash may have come between the arrival of a snapshot and the end of the log that it
    /// replaces.
    fn settle(&mut self, now: Now) -> Result<(), String> {
        let Some(id) = self.snapshot else {
            let start = self.log.start_offset();
            let missing =
                format!("{} starts at offset {start}, but has no snapshot of the earlier records", self.log.describe());
            return if start == Offset::ZERO { Ok(()) } else { Err(missing) };
        };
        // Where it is of older epochs it is what was left of a log that the snapshot replaces.
        let stale = self.log.start_offset() > id.end_offset && self.last_epoch() < id.epoch;
        if self.log.start_offset() > id.end_offset && !stale {
            let (start, end) = (self.log.start_offset(), id.end_offset);
            let folder = self.log.describe();
            return Err(format!("{folder} starts at offset {start}, but its latest snapshot ends at {end}"));
        }
        let last = id.end_offset.plus(-1);
        let other = self.log.epoch_at(last).is_some_and(|epoch| epoch != id.epoch);
        if self.log.end_offset() < id.end_offset || other || stale {
            self.log.truncate_fully_and_start_at(now, id.end_offset).map_err(|error| error.to_string())?;
        }
        self.log.set_start_offset(id.end_offset);
        self.log.set_high_watermark(id.end_offset);
        Ok(())
    }

    /// Reads the log once for the voter sets in it.
    fn find_voters(&mut self) -> Result<(), StorageError> {
        let mut at = self.start();
        while at < self.end() {
            let bytes = self.read(at, self.end(), READ_BYTES)?;
            let before = at;
            for batch in whole(&bytes) {
                at = batch.0.next_offset();
                self.note_voters(&batch.0, batch.1)?;
            }
            if at == before {
                return Err(StorageError::Fatal(format!("{}: no complete batch at offset {at}", self.log.describe())));
            }
        }
        Ok(())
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

    pub fn snapshot(&self) -> Option<SnapshotId> {
        self.snapshot
    }

    pub fn voters(&self) -> &VoterSet {
        self.voters.latest()
    }

    /// Where in the log the newest voter set is.
    pub fn voters_offset(&self) -> Option<Offset> {
        self.voters.latest_offset()
    }

    /// The voter set before the newest one in the log.
    pub fn voters_before(&self) -> Option<&VoterSet> {
        self.voters.latest_offset().map(|offset| self.voters.below(offset))
    }

    /// True where neither the log nor a snapshot that other nodes can get names the voters.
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
        self.committed
    }

    /// The last batch that is known to be committed, if the log still has it.
    pub fn last_committed(&mut self) -> Option<BatchId> {
        let last = Some(self.committed.plus(-1)).filter(|last| *last >= self.start())?;
        BatchId::of_first(&self.read(last, self.end(), 1).ok()?)
    }

    /// A failed write leaves an older bound, which is still true, and is retried at the next call.
    pub fn checkpoint(&mut self, high_watermark: Offset) {
        let durable = high_watermark.min(self.synced());
        if durable > self.committed && committed::store(&self.disk, durable).is_ok() {
            self.committed = durable;
        }
    }

    /// The epoch of the last record; 0 where there is none.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.log.latest_epoch().unwrap_or(self.snapshot.map_or(LeaderEpoch(0), |id| id.epoch))
    }

    /// The largest epoch at or below `asked`, with the offset after its last record.
    pub fn epoch_end(&self, asked: LeaderEpoch) -> EpochEnd {
        let last = EpochEnd { epoch: self.last_epoch(), end_offset: self.end() };
        if asked >= last.epoch {
            return last;
        }
        self.log.epoch_end_offset(asked).map_or(last, |(epoch, end_offset)| EpochEnd { epoch, end_offset })
    }

    /// How a log that ends at `offset` with a record of `epoch` fits this one.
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

    /// Where this log must end so that it can follow one in which the epoch ends so.
    pub fn common_end(&self, theirs: EpochEnd) -> Offset {
        let own = self.epoch_end(theirs.epoch);
        if own.epoch == theirs.epoch { own.end_offset.min(theirs.end_offset) } else { own.end_offset }
    }

    /// Batches from `from` on, which begins one, and below `upper`; the last one may be cut off.
    pub fn read(&mut self, from: Offset, upper: Offset, max_bytes: u32) -> Result<Bytes, StorageError> {
        let range = Range { from, upper, max_bytes, min_one_batch: true };
        let Some(found) = self.log.read(&range)? else { return Ok(Bytes::new()) };
        let mut bytes = vec![0; found.length as usize];
        let count = found.file.read_at(found.position, &mut bytes)?;
        bytes.truncate(count);
        Ok(Bytes::from(bytes))
    }

    /// The controller's records from `from` up to `upper` or before, and where they end.
    pub fn entries(&mut self, from: Offset, upper: Offset) -> Result<(Vec<Entry>, Offset), StorageError> {
        let bytes = self.read(from, upper, READ_BYTES)?;
        let mut entries = Vec::new();
        let mut next = from;
        for (header, batch) in whole(&bytes) {
            if header.base_offset != next {
                break;
            }
            next = header.next_offset();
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

    /// Appends what a leader of `epoch` sent; what is cut off or does not follow is left out.
    pub fn append_fetched(&mut self, now: Now, bytes: &Bytes, epoch: LeaderEpoch) -> Result<(), StorageError> {
        let mut at = 0;
        for (header, batch) in whole(bytes) {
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
        Ok(())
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

    /// Takes back everything from `end` on.
    pub fn truncate(&mut self, now: Now, end: Offset) -> Result<(), StorageError> {
        self.log.truncate_to(now, end)?;
        self.voters.truncate(self.log.end_offset());
        Ok(())
    }

    pub fn set_high_watermark(&mut self, high_watermark: Offset) {
        self.log.set_high_watermark(high_watermark);
    }

    /// A sync where something waits for one and none is under way.
    pub fn start_sync(&mut self) -> Option<Job<D>> {
        if self.syncing || self.synced() >= self.end() && !self.log.has_sealed_unsynced() {
            return None;
        }
        self.syncing = true;
        Some(Job::Sync(self.log.start_sync()))
    }

    pub fn job_done(&mut self, now: Now, done: JobDone, jobs: &mut Vec<Job<D>>) -> Result<(), StorageError> {
        match &done {
            JobDone::Synced(_) => self.syncing = false,
            JobDone::Removed(_) | JobDone::Verified(_) | JobDone::Cleaned(_) => {}
        }
        // A sync that fails may have lost what it should have kept, whatever the reason.
        self.log.job_done(now, done, jobs).map_err(|error| StorageError::Fatal(error.to_string()))
    }

    pub fn tick(&mut self, now: Now, jobs: &mut Vec<Job<D>>) -> Result<(), StorageError> {
        self.reserve.fill();
        Ok(self.log.tick(now, jobs)?)
    }

    pub fn stop(&mut self) -> Result<(), StorageError> {
        Ok(self.log.stop()?)
    }

    /// Prepares a snapshot of everything below `end`.
    pub fn start_snapshot(&mut self, now: Now, end: Offset) -> Result<SnapshotWriter<D>, StorageError> {
        let begins_batch =
            end == self.end() || whole(&self.read(end, self.end(), 1)?).any(|(header, _)| header.base_offset == end);
        let epoch = self.log.epoch_at(end.plus(-1)).filter(|_| begins_batch);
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
            self.adopt(written.id);
            self.names_voters = written.names_voters;
        }
        Ok(written.id)
    }

    /// As `remove_older_snapshots`, in a job.
    pub fn remove_older_snapshots_later(&mut self) {
        for id in snapshot::list(&self.disk, FOLDER).unwrap_or_default() {
            if self.snapshot.is_some_and(|newest| id < newest) {
                self.log.remove_later(snapshot::path(FOLDER, id));
            }
        }
    }

    pub fn remove_older_snapshots(&self) {
        if let Some(id) = self.snapshot {
            // One that cannot be removed now is at the next snapshot.
            drop(snapshot::remove_others(&self.disk, FOLDER, id));
        }
    }

    /// Takes a snapshot of the leader in place of the whole log.
    pub fn install(&mut self, now: Now, content: &Content, bytes: &[u8]) -> Result<(), StorageError> {
        let id = content.id;
        self.disk.write_small(&snapshot::path(FOLDER, id), bytes, true)?;
        self.log.truncate_fully_and_start_at(now, id.end_offset)?;
        let base = content.voters.clone().unwrap_or_else(|| self.voters.below(Offset::ZERO).clone());
        self.voters = History::new(base);
        self.adopt(id);
        self.remove_older_snapshots();
        self.names_voters = content.voters.is_some();
        Ok(())
    }

    fn adopt(&mut self, id: SnapshotId) {
        self.snapshot = Some(id);
        self.voters.fold(id.end_offset);
        self.log.set_start_offset(id.end_offset);
    }

    /// A piece of the snapshot with its whole size; none where this is not the snapshot any more.
    pub fn snapshot_chunk(
        &self,
        id: SnapshotId,
        position: u64,
        max_bytes: u32,
    ) -> Result<Option<(u64, Bytes)>, StorageError> {
        if self.snapshot != Some(id) {
            return Ok(None);
        }
        let file = self.disk.open(&snapshot::path(FOLDER, id), Open::Read)?;
        let size = file.length()?;
        let count = size.saturating_sub(position).min(u64::from(max_bytes));
        let mut bytes = vec![0; usize::try_from(count).expect("it is at most a u32")];
        let read = file.read_at(position, &mut bytes)?;
        bytes.truncate(read);
        Ok(Some((size, Bytes::from(bytes))))
    }
}

/// The whole batches at the front of some bytes.
fn whole(bytes: &[u8]) -> impl Iterator<Item = (Header, &[u8])> {
    Batches::new(bytes).map_while(Result::ok)
}

fn unreadable(header: &Header, error: &record::Invalid) -> StorageError {
    StorageError::Fatal(format!(
        "failed to decode the batch at offset {} of the metadata log: {error}",
        header.base_offset
    ))
}
