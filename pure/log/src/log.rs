//! The state of one partition's log: segments, start and end offsets, producers and leader epochs. The replica calls it
//! on the shard's thread; blocking work is returned as a `Job`.

use crate::epochs::Epochs;
use crate::producers::{Admission, Producers};
use crate::remote::RemoteState;
use crate::retention::PendingDeletion;
use crate::segment::{PartitionDir, Segment};
use crate::{Config, Disk, Error, Open, checkpoint, names, producer_snapshot};
use std::collections::VecDeque;
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, Offset, Timestamp, Uuid};

/// How many of the newest batches have their position cached, so that a fetch at the tail needs no disk read.
const TAIL_BATCHES: usize = 256;
/// The maximum number of sealed segments with an open file.
const OPEN_SEALED_MAX: usize = 4;

/// Where a partition's files are, and which topic they belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Relative to the log directory: the topic's name, a dash and the partition's number.
    pub folder: Arc<str>,
    pub topic: Uuid,
}

/// A batch at the end of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tail {
    pub last: Offset,
    pub position: u32,
}

pub struct Log<D: Disk = crate::DynDisk> {
    pub(crate) disk: D,
    pub(crate) identity: Identity,
    pub(crate) config: Arc<Config>,
    /// Ascending by base offset, never empty; the last is the active one, which is written to.
    pub(crate) segments: Vec<Segment<D::File>>,
    /// Below the first segment if the oldest records are only in remote storage.
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    /// Everything below is durable.
    pub(crate) synced: Offset,
    pub(crate) tail: VecDeque<Tail>,
    pub(crate) epochs: Epochs,
    pub(crate) producers: Producers,
    /// The log was restarted at an offset that is not persisted yet, so recovery would start it at 0.
    pub(crate) start_unwritten: bool,
    /// The directory and its `partition.metadata` exist.
    pub(crate) is_created_on_disk: bool,
    /// Sealed segments whose file is open, by base offset.
    pub(crate) open_sealed: VecDeque<Offset>,
    /// The partition directory's entry in the log directory is durable.
    pub(crate) directory_synced: bool,
    /// `leader-epoch-checkpoint` has changed since its last sync.
    pub(crate) epochs_unsynced: bool,
    /// The checkpoint lists epochs whose records are not in the log. They would be applied to the next records, so it
    /// is rewritten durably before those are appended.
    pub(crate) epochs_stale: bool,
    /// The number of truncations. A sync that started before one does not cover later appends.
    pub(crate) truncations: u32,
    /// The offset of the newest producer snapshot.
    pub(crate) snapshot_at: Offset,
    /// Bytes appended since that snapshot.
    pub(crate) unsnapshotted_bytes: u64,
    /// The range that the previous run left unsynced, still to be verified in the background.
    pub(crate) unverified: Option<(Offset, Offset)>,
    /// Verification is running, so no segment may be replaced.
    pub(crate) verifying: bool,
    /// The log is compacted below this offset.
    pub(crate) cleaned_to: Offset,
    /// The cleaned segments are durable up to here. Recovery must not treat segments that a power loss restored as
    /// clean.
    pub(crate) cleaned_synced: Offset,
    pub(crate) high_watermark: Offset,
    /// Files that are removed later.
    pub(crate) deletions: VecDeque<PendingDeletion>,
    /// Files that are removed at the next tick.
    pub(crate) obsolete: Vec<String>,
    /// A sealed segment or a segment deletion is not durable yet.
    pub(crate) sealed_unsynced: bool,
    /// The log end offset at the last tick, and the time of the last append or read.
    pub(crate) ticked_end: Offset,
    pub(crate) used_at: Instant,
    /// The time of the last check for expired producers.
    pub(crate) expired_at: Instant,
    /// A compaction is running.
    pub(crate) cleaning: bool,
    pub(crate) is_cleaning_paused: bool,
    /// The earliest time for the next compaction.
    pub(crate) clean_after: Instant,
    /// The files are to be closed as soon as the log is fully synced.
    pub(crate) resting: bool,
    pub(crate) discards: Vec<crate::Discard>,
    /// Allocated on first use, because most logs never need it.
    pub(crate) remote: Option<Box<RemoteState<D::File>>>,
}

impl<D: Disk> Log<D> {
    /// A new, empty log. Nothing is written before its first append.
    pub fn create(disk: D, identity: Identity, config: Arc<Config>, now: Now) -> Log<D> {
        Log {
            disk,
            identity,
            config,
            segments: vec![Segment::new(Offset::ZERO, now.wall)],
            start: Offset::ZERO,
            end: Offset::ZERO,
            synced: Offset::ZERO,
            tail: VecDeque::new(),
            epochs: Epochs::default(),
            producers: Producers::default(),
            start_unwritten: false,
            is_created_on_disk: false,
            open_sealed: VecDeque::new(),
            directory_synced: false,
            epochs_unsynced: false,
            epochs_stale: false,
            truncations: 0,
            snapshot_at: Offset::ZERO,
            unsnapshotted_bytes: 0,
            unverified: None,
            verifying: false,
            cleaned_to: Offset::ZERO,
            cleaned_synced: Offset::ZERO,
            high_watermark: Offset::ZERO,
            deletions: VecDeque::new(),
            obsolete: Vec::new(),
            sealed_unsynced: false,
            ticked_end: Offset::ZERO,
            used_at: now.at,
            expired_at: now.at,
            cleaning: false,
            is_cleaning_paused: false,
            clean_after: now.at,
            resting: false,
            discards: Vec::new(),
            remote: None,
        }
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
        !self.start_unwritten
    }

    /// The offset of the next record.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// Everything below this offset is durable.
    #[must_use]
    pub fn synced_offset(&self) -> Offset {
        self.synced
    }

    /// Raises the log start offset; it never decreases.
    pub fn set_start_offset(&mut self, start: Offset) {
        self.start = self.start.max(start.min(self.end));
    }

    /// Bytes of all `.log` files.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.bytes)).sum()
    }

    /// The full path of the partition directory, for messages.
    #[must_use]
    pub fn describe(&self) -> String {
        self.disk.describe(&self.identity.folder)
    }

    /// The epoch of the newest record.
    #[must_use]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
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
    pub fn producers(&self) -> impl Iterator<Item = (types::ProducerId, &crate::Producer)> {
        self.producers.iter()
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
    pub fn withdraw_question(&mut self, id: types::ProducerId, epoch: types::ProducerEpoch) {
        self.producers.remove_guards(id, epoch);
    }

    /// Invalidates all verification guards, because any transaction may have ended under another leader.
    pub fn withdraw_questions(&mut self) {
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
        self.cleaned_synced
    }

    /// The high watermark bounds retention and compaction, and determines which transactions are stable.
    pub fn set_high_watermark(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark;
        self.producers.set_high_watermark(high_watermark);
    }

    pub(crate) fn active(&mut self) -> &mut Segment<D::File> {
        self.segments.last_mut().expect("a log always has an active segment")
    }

    pub(crate) fn active_ref(&self) -> &Segment<D::File> {
        self.segments.last().expect("a log always has an active segment")
    }

    /// The segment that holds `offset`, or would.
    pub(crate) fn segment_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    pub(crate) fn partition_dir<'a>(disk: &'a D, identity: &'a Identity) -> PartitionDir<'a, D> {
        PartitionDir { disk, path: &identity.folder }
    }

    /// Creates the directory and its `partition.metadata`, unless that is done.
    pub(crate) fn create_directory(&mut self) -> Result<(), Error> {
        if self.is_created_on_disk {
            return Ok(());
        }
        self.disk.create_folder(&self.identity.folder)?;
        let path = format!("{}/{}", self.identity.folder, names::PARTITION_METADATA);
        self.disk.write_small(&path, &checkpoint::encode_partition_metadata(self.identity.topic), false)?;
        self.is_created_on_disk = true;
        Ok(())
    }

    /// The `.log` file of segment `at`, opened if necessary. Only a few sealed segments stay open.
    pub(crate) fn file(&mut self, at: usize) -> Result<D::File, Error> {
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
        self.open_sealed.push_back(base);
        let waits = |base: &Offset| {
            let segment = &self.segments[self.segment_of(*base)];
            segment.base == *base && !segment.sealed_synced && segment.base >= self.synced
        };
        if self.open_sealed.len() > OPEN_SEALED_MAX
            && let Some(at) = self.open_sealed.iter().position(|base| !waits(base))
            && let Some(first) = self.open_sealed.remove(at)
        {
            self.close(first);
        }
    }

    fn close(&mut self, base: Offset) {
        let at = self.segment_of(base);
        if self.segments[at].base == base && at + 1 < self.segments.len() {
            self.segments[at].file = None;
        }
    }

    pub(crate) fn cache_tail_position(&mut self, last: Offset, position: u32) {
        if self.tail.len() == TAIL_BATCHES {
            self.tail.pop_front();
        }
        self.tail.push_back(Tail { last, position });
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
        self.sealed_unsynced = true;
        self.segments.push(Segment::new(self.end, now));
        self.tail.clear();
    }

    /// Writes a producer snapshot, so that recovery replays only later batches. Deletes the previous one, unless it is
    /// at a segment's base offset.
    pub(crate) fn take_snapshot(&mut self) -> Result<(), Error> {
        let directory = &self.identity.folder;
        let path = names::path(directory, self.end, names::SNAPSHOT);
        self.disk.write_small(&path, &producer_snapshot::encode(&self.producers), false)?;
        let before = std::mem::replace(&mut self.snapshot_at, self.end);
        self.unsnapshotted_bytes = 0;
        if before < self.end && !self.segments.iter().any(|segment| segment.base == before) {
            // After a truncation the name may be used again.
            let path = names::path(directory, before, names::SNAPSHOT);
            if let Some(deleted) = self.mark_deleted(&path)? {
                self.remove_later(deleted);
            }
        }
        Ok(())
    }

    /// Resets to an empty log at `start`. The directory must hold no segment.
    pub(crate) fn restart_at(&mut self, start: Offset, now: Timestamp) {
        self.segments = vec![Segment::new(start, now)];
        self.start = start;
        self.end = start;
        self.synced = start;
        self.cleaned_to = start;
        self.cleaned_synced = start;
        self.snapshot_at = start;
        self.unsnapshotted_bytes = 0;
        self.tail.clear();
        self.open_sealed.clear();
        self.producers = Producers::default();
        self.epochs.clear();
    }
}
