//! The state of one partition's log: segments, start and end offsets, producers and leader epochs. The replica calls it
//! on the shard's thread; blocking work is returned as a `Job`.

mod aborted;
mod segments;
pub(crate) mod snapshot_files;

use crate::config::Config;
use crate::disk::dyn_disk::{DynDisk, DynFile};
use crate::disk::{Disk, Open};
use crate::epoch_history::History;
use crate::epochs::{Epochs, KnownEpochs};
use crate::error::{Error, FilePath};
use crate::producers::{Admission, Producer, Producers};
use crate::segment::{PartitionDir, Segment};
use crate::state::arrivals::ArrivalState;
use crate::state::cleaning::Cleaning;
use crate::state::deletions::Deletions;
use crate::state::durability::Durability;
use crate::state::gate::Gate;
use crate::state::open_files::OpenFiles;
use crate::state::producer_schedule::ProducerSchedule;
use crate::state::remote::RemoteState;
use crate::state::tail_cache::TailCache;
use crate::state::verification::Verification;
use crate::{checkpoint, names};
use std::sync::Arc;
use types::{LeaderEpoch, Now, Offset, Timestamp, Uuid};

/// Where a partition's files are, and which topic they belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Relative to the log directory: the topic's name, a dash and the partition's number.
    pub folder: Arc<str>,
    pub topic: Uuid,
}

/// The properties of a pending write that determine whether to roll the segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incoming {
    /// The largest timestamp.
    pub newest: Timestamp,
    pub bytes: u32,
    /// The offset after the last record.
    pub next: Offset,
}

/// The findings of recovery, for the broker's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub segments: usize,
    pub scanned_bytes: u64,
    /// Bytes of a torn or corrupt tail that were cut off.
    pub cut_bytes: u64,
    /// Messages for the operator, one line each.
    pub notes: Vec<String>,
}

pub struct Log {
    pub(crate) disk: DynDisk,
    pub(crate) identity: Identity,
    pub(crate) config: Arc<Config>,
    /// Ascending by base offset, never empty; the last is the active one, which is written to.
    pub(crate) segments: Vec<Segment>,
    /// Below the first segment if the oldest records are only in remote storage.
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) appended_bytes: u64,
    pub(crate) tail: TailCache,
    pub(crate) epochs: Epochs,
    /// From here on, `epochs` was built from the batches. Before, it may be from a checkpoint that nothing has verified.
    pub(crate) own_epochs_from: Offset,
    pub(crate) history: Option<Box<History>>,
    /// Allocated on first use, because most logs have no late records.
    pub(crate) arrivals: Option<Box<ArrivalState>>,
    pub(crate) producers: Producers,
    pub(crate) producer_schedule: ProducerSchedule,
    pub(crate) durability: Durability,
    pub(crate) verification: Verification,
    pub(crate) cleaning: Cleaning,
    /// If the log was emptied to be copied again: the offset below which it had committed records, and the leader epoch then.
    pub(crate) rebuilt: Option<Box<(Offset, types::LeaderEpoch)>>,
    pub(crate) deletions: Deletions,
    pub(crate) open_files: OpenFiles,
    pub(crate) gate: Gate,
    /// Allocated on first use, because most logs never need it.
    pub(crate) remote: Option<Box<RemoteState>>,
}

impl Log {
    /// A new, empty log. Nothing is written before its first append.
    pub fn create(disk: DynDisk, identity: Identity, config: Arc<Config>, now: Now) -> Log {
        Log {
            disk,
            identity,
            config,
            segments: vec![Segment::new(Offset::ZERO, now.wall)],
            start: Offset::ZERO,
            end: Offset::ZERO,
            high_watermark: Offset::ZERO,
            appended_bytes: 0,
            tail: TailCache::default(),
            epochs: Epochs::default(),
            own_epochs_from: Offset::ZERO,
            history: None,
            arrivals: None,
            producers: Producers::default(),
            producer_schedule: ProducerSchedule::new(now.at),
            durability: Durability::default(),
            verification: Verification::default(),
            cleaning: Cleaning::new(now.at),
            rebuilt: None,
            deletions: Deletions::default(),
            open_files: OpenFiles::new(now.at),
            gate: Gate::default(),
            remote: None,
        }
    }

    #[must_use]
    pub fn known_epochs(&self) -> KnownEpochs {
        KnownEpochs { all: self.epochs.clone(), offsets: self.own_epochs_from..self.end }
    }

    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    #[must_use]
    pub fn config(&self) -> &Arc<Config> {
        &self.config
    }

    pub fn set_config(&mut self, config: Arc<Config>) {
        self.config = config;
    }

    #[must_use]
    pub fn start_offset(&self) -> Offset {
        self.start
    }

    /// Whether the log start offset would survive a crash.
    #[must_use]
    pub fn is_start_written(&self) -> bool {
        !self.durability.is_start_pending()
    }

    /// The offset of the next record.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// Everything below this offset is durable in the log's own files. It is the recovery point.
    #[must_use]
    pub fn synced_offset(&self) -> Offset {
        self.durability.synced()
    }

    /// The records below this offset survive a power loss, because they are synced or in the journal.
    #[must_use]
    pub fn durable_offset(&self) -> Offset {
        self.durability.durable()
    }

    /// Bytes of all `.log` files.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.bytes)).sum()
    }

    /// The bytes that were appended or recovered since the log was opened. Retention and compaction do not lower it.
    #[must_use]
    pub fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    /// The full path of the partition directory, for messages.
    #[must_use]
    pub fn describe(&self) -> String {
        self.disk.describe(&self.identity.folder)
    }

    /// The full path of the segment that holds `offset`, or would.
    #[must_use]
    pub fn describe_segment(&self, offset: Offset) -> String {
        self.segment_path(offset).to_string()
    }

    pub(crate) fn segment_path(&self, offset: Offset) -> FilePath {
        let base = self.segments[self.segment_of(offset)].base;
        crate::segment::log_path(Self::partition_dir(&self.disk, &self.identity), base)
    }

    /// The epoch of the newest record.
    #[must_use]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// The first offset of each leader epoch, in ascending order.
    #[must_use]
    pub fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        self.epochs.entries()
    }

    /// The epoch of the record at `offset`.
    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.at(offset)
    }

    /// The largest epoch at or below `requested` and its end offset, or the first retained offset if that is higher.
    #[must_use]
    pub fn epoch_end_offset(&self, requested: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset(requested, self.end).map(|(epoch, end)| (epoch, end.max(self.first_retained())))
    }

    /// The first offset that any segment or remote storage may hold. Leader epochs are kept from here on.
    pub(crate) fn first_retained(&self) -> Offset {
        self.start.min(self.segments[0].base)
    }

    /// The producer state, for DescribeProducers.
    pub fn producers(&self) -> impl Iterator<Item = (types::ProducerId, &Producer)> {
        self.producers.iter()
    }

    #[must_use]
    pub fn producer(&self, id: types::ProducerId) -> Option<&Producer> {
        self.producers.table().get(id)
    }

    #[must_use]
    pub fn producer_count(&self) -> usize {
        self.producers.table().totals().producers
    }

    /// The memory of the producer state.
    #[must_use]
    pub fn producer_bytes(&self) -> usize {
        self.producers.table().memory_bytes()
    }

    /// The first offset and the producer of the oldest open transaction.
    #[must_use]
    pub fn oldest_transaction(&self) -> Option<(Offset, types::ProducerId)> {
        self.producers.open().next()
    }

    /// Checks whether a client's batch may be appended to its producer's transaction: see [`Admission`].
    pub fn admit(&mut self, header: &record::Header, verified: Option<u64>, guard: u64) -> Admission {
        if self.producers.is_duplicate(header) {
            return Admission::Granted;
        }
        let admission = self.producers.admit(header.producer_id, header.producer_epoch, verified, guard);
        if let Admission::Ask(_) = admission {
            // The producer's later in-flight batches must not be accepted as its first.
            self.producers.refuse(header);
        }
        admission
    }

    /// Like `admit`, for records that a coordinator writes in a producer's transaction.
    pub fn admit_producer(
        &mut self,
        id: types::ProducerId,
        epoch: types::ProducerEpoch,
        verified: Option<u64>,
        guard: u64,
    ) -> Admission {
        self.producers.admit(id, epoch, verified, guard)
    }

    /// Invalidates the verification guards up to this epoch, because the transaction has ended and the next needs its
    /// own.
    pub fn cancel_verification(&mut self, id: types::ProducerId, epoch: types::ProducerEpoch) {
        self.producers.remove_guards(id, epoch);
    }

    /// Invalidates all verification guards, because any transaction may have ended under another leader.
    pub fn cancel_verifications(&mut self) {
        self.producers.clear_guards();
    }

    /// Whether a transaction of this producer's epoch is open here.
    #[must_use]
    pub fn is_open(&self, id: types::ProducerId, epoch: types::ProducerEpoch) -> bool {
        self.producers.is_open(id, epoch)
    }

    /// The first offset of a transaction without a marker below the high watermark; `None` if there is none.
    #[must_use]
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.producers.first_unstable().map(|first| first.max(self.start))
    }

    /// The offset below which the log is durably compacted, for `cleaner-offset-checkpoint`.
    #[must_use]
    pub fn cleaned_synced(&self) -> Offset {
        self.cleaning.synced_offset()
    }

    /// The high watermark bounds retention and compaction, and determines which transactions are stable.
    pub fn set_high_watermark(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark;
        self.producers.set_high_watermark(high_watermark);
    }

    /// Starts a new segment, unless the active one is empty.
    pub fn seal(&mut self, now: Now) -> Result<(), Error> {
        if self.active_ref().bytes > 0 { self.roll(now.wall) } else { Ok(()) }
    }

    pub(crate) fn active(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a log always has an active segment")
    }

    pub(crate) fn active_ref(&self) -> &Segment {
        self.segments.last().expect("a log always has an active segment")
    }

    /// The segment that holds `offset`, or would.
    pub(crate) fn segment_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    /// The offset that no batch of segment `at` reaches.
    pub(crate) fn segment_end(&self, at: usize) -> Offset {
        self.segments.get(at + 1).map_or(self.end, |next| next.base)
    }

    pub(crate) fn partition_dir<'a>(disk: &'a DynDisk, identity: &'a Identity) -> PartitionDir<'a> {
        PartitionDir { disk, path: &identity.folder }
    }

    /// The path of a file in the partition directory.
    pub(crate) fn path_of(&self, name: &str) -> String {
        format!("{}/{name}", self.identity.folder)
    }

    /// Creates the directory and its `partition.metadata`, unless that is done.
    pub(crate) fn create_directory(&mut self) -> Result<(), Error> {
        if self.durability.has_directory() {
            return Ok(());
        }
        self.disk.create_folder(&self.identity.folder)?;
        let path = format!("{}/{}", self.identity.folder, names::PARTITION_METADATA);
        self.disk.write_small(&path, &checkpoint::encode_partition_metadata(self.identity.topic), false)?;
        self.durability.directory_created();
        Ok(())
    }

    /// The `.log` file of segment `at`, opened if necessary. Only a few sealed segments stay open.
    pub(crate) fn file(&mut self, at: usize) -> Result<DynFile, Error> {
        let sealed = at + 1 < self.segments.len();
        let how = if sealed { Open::Read } else { Open::Write };
        let segment = &mut self.segments[at];
        let (base, was_open) = (segment.base, segment.file.is_some());
        let file = segment.open(PartitionDir { disk: &self.disk, path: &self.identity.folder }, how)?.clone();
        if sealed && !was_open {
            self.note_open(base);
        }
        Ok(file)
    }

    /// Tracks a sealed segment's open file. Above the limit, closes the oldest one that does not await a sync, which
    /// must report any failed write.
    fn note_open(&mut self, base: Offset) {
        let (segments, synced) = (&self.segments, self.durability.synced());
        let may_close = |base: Offset| {
            let segment = segments.binary_search_by_key(&base, |segment| segment.base).map(|at| &segments[at]);
            !segment.is_ok_and(|segment| !segment.sealed_synced && base >= synced)
        };
        if let Some(first) = self.open_files.opened(base, may_close) {
            self.close(first);
        }
    }

    fn close(&mut self, base: Offset) {
        let at = self.segment_of(base);
        if self.segments[at].base == base && at + 1 < self.segments.len() {
            self.segments[at].file = None;
        }
    }

    /// Starts a new segment at the log end offset.
    pub(crate) fn roll(&mut self, now: Timestamp) -> Result<(), Error> {
        let dir = Self::partition_dir(&self.disk, &self.identity);
        let active = self.segments.last_mut().expect("a log always has an active segment");
        active.note_time();
        active.write_indexes(dir)?;
        active.offsets.release();
        active.times.release();
        self.take_snapshot()?;
        self.save_blocks();
        self.begin_segment(now);
        Ok(())
    }

    pub(crate) fn begin_segment(&mut self, now: Timestamp) {
        let active = self.active();
        active.sealed_synced = false;
        let base = active.base;
        if active.file.is_some() {
            self.note_open(base);
        }
        self.durability.sealed_changed();
        self.segments.push(Segment::new(self.end, now));
        self.tail.clear();
    }

    /// Resets to an empty log at `start`. The directory must hold no segment.
    pub(crate) fn restart_at(&mut self, start: Offset, now: Timestamp) {
        self.segments = vec![Segment::new(start, now)];
        self.start = start;
        self.end = start;
        self.durability.reset(start);
        self.cleaning.reset(start);
        self.producer_schedule.restart_at(start);
        self.tail.clear();
        self.open_files.forget_all();
        self.producers = Producers::default();
        self.epochs.clear();
        self.forget_arrivals_from(Offset::ZERO);
    }
}
