//! The log cleaner job, which retains the latest record of each key.
//!
//! Compaction must shrink a log without changing what a reader of the whole log ends up with, and with less memory than
//! all keys would take. It works on closed segments, and records keep their offsets and their order. The first pass
//! maps each key of the *dirty* range, which was not compacted yet, to its latest offset. The second rewrites the
//! segments from the log's start, without the records that the map supersedes and those of aborted transactions. If the
//! keys do not fit, the map ends early and another compaction continues from there. The output is synced and read back
//! before it replaces its input.
//!
//! Some things stay although they hold no current value:
//!
//! - A tombstone stays for `delete.retention.ms` after its first compaction, so that a reader which has seen the old
//!   value also sees the deletion. So does a transaction marker, from when no record of its transaction is left.
//! - Both also stay while an out-of-sync replica or the bucket may lack them.
//! - A batch stays, without records, if it is needed to rebuild the producer state, ends a segment, or borders on the
//!   start of a leader epoch in an uploaded log.
//!
//! # Example
//!
//! ```text
//! offset     0      1      2      3        4 (active segment)
//! before     a=1    b=1    a=2    b=null   a=3
//! after                    a=2    b=null   a=3
//! ```
//!
//! The map is `{a: 2, b: 3}`. Offset 2 stays, because the active segment is not mapped. A compaction after
//! `delete.retention.ms` removes offset 3 too, and raises the log's *purged offset* to 4. A leader sends that offset to
//! its followers. One whose log ends below it, and that did not know it, may still have `b=1` and would never see the
//! tombstone, so it copies the log again.

mod key_map;
pub(crate) mod memory;
pub(crate) mod passes;

use crate::config::Config;
use crate::disk::dyn_disk::{DynDisk, DynFile};
use crate::disk::{Disk, DiskFile, Open};
use crate::epochs::KnownEpochs;
use crate::error::Error;
use crate::log::Identity;
use crate::names;
use crate::producers::producer_table::ProducerTable;
use crate::producers::read_marker;
use crate::segment::batches::BatchReader;
use crate::segment::list::Digest;
use crate::segment::txn_index::{self, Aborted};
use crate::segment::{PartitionDir, Segment, log_path, order, walk};
use crate::state::cleaning::Group;
use key_map::KeyMap;
use record::{Cleaning, Header};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{ErrorCode, Offset, ProducerId, Timestamp};

/// Output is written in pieces of about this size.
const WRITE_BYTES: usize = 256 << 10;
/// The indexes of the output are written when this many entries are buffered.
const UNWRITTEN_ENTRIES_MAX: u32 = 4096;

/// An input segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source {
    pub base: Offset,
    pub bytes: u32,
    pub digest: Digest,
    /// The size of its larger index.
    pub index_bytes: u64,
    pub changed: Timestamp,
}

/// Compacts one log.
pub struct CleanJob {
    pub(crate) disk: DynDisk,
    pub(crate) identity: Identity,
    pub(crate) config: Arc<Config>,
    pub(crate) now: Timestamp,
    pub(crate) sources: Vec<Source>,
    /// The log is already compacted below this offset.
    pub(crate) first_dirty: Offset,
    /// The base offset of the first uncleanable segment.
    pub(crate) end: Offset,
    /// The batches needed to detect each producer's duplicates. They must be retained, even if empty, because recovery
    /// may rebuild the producer state from the log. A client retries up to five after a crash.
    pub(crate) producers: Box<ProducerTable>,
    /// The segments with a transaction index and its digest, including those from `end` on, whose transactions may have begun earlier.
    pub(crate) aborted: Vec<(Offset, u32)>,
    /// Tombstones and markers from here on stay, because the bucket or a replica may lack them.
    pub(crate) tombstones_from: Option<Offset>,
    /// Ascending. The batches on both sides of each are retained, even if empty. They show every replica that copies the log exactly
    /// where a leader epoch begins, which is the only evidence that the bucket has other records at the same offsets.
    pub(crate) epoch_starts: Vec<Offset>,
    pub(crate) epochs: KnownEpochs,
}

/// The latest offset of each key from `first_dirty` up to `end`.
struct Map {
    latest: KeyMap,
    end: Offset,
}

/// The transaction state at the cleaner's position, and what it has skipped and purged.
#[derive(Default)]
struct Transactions {
    /// A batch could not be cleaned, and may hold a key that a later tombstone deletes.
    skipped_batch: bool,
    /// The offset after the last batch that has lost a tombstone or a marker.
    purged_to: Offset,
    /// Aborted transactions that are not reached yet, by first offset.
    ahead: BTreeMap<(Offset, ProducerId), Aborted>,
    /// Ongoing transactions that will abort, and whether one of their records was seen.
    aborted: BTreeMap<ProducerId, (Aborted, bool)>,
    /// Ongoing transactions that will commit.
    committed: BTreeSet<ProducerId>,
}

impl Transactions {
    fn advance(&mut self, offset: Offset) {
        // Damage may have taken a marker, and its producer's later transactions must not pass for aborted.
        self.aborted.retain(|_, (entry, _)| entry.last_offset >= offset);
        while let Some(first) = self.ahead.first_entry()
            && first.key().0 <= offset
        {
            let entry = first.remove();
            if entry.last_offset >= offset {
                self.aborted.entry(entry.producer_id).or_insert((entry, false));
            }
        }
    }

    /// Returns whether the batch's records were aborted.
    fn data(&mut self, header: &Header) -> bool {
        self.advance(header.last_offset());
        if !header.attributes.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some((_, seen)) => {
                *seen = true;
                true
            }
            None => {
                self.committed.insert(header.producer_id);
                false
            }
        }
    }

    /// Returns whether the marker can be discarded because no record of its transaction remains, and the aborted
    /// transaction to keep in the index.
    fn marker(&mut self, header: &Header, batch: &[u8]) -> (bool, Option<Aborted>) {
        self.advance(header.last_offset());
        if header.record_count == 0 {
            return (true, None);
        }
        match read_marker(batch) {
            Some(marker) if marker.commit => (!self.committed.remove(&header.producer_id), None),
            Some(_) => match self.aborted.remove(&header.producer_id) {
                Some((entry, true)) => (false, Some(entry)),
                Some((_, false)) | None => (true, None),
            },
            None => (false, None),
        }
    }
}

impl CleanJob {
    /// Deletes the output of a failed compaction. Files that cannot be deleted are removed at the next startup.
    fn remove_output(&self) {
        for source in &self.sources {
            for suffix in [names::LOG, names::INDEX, names::TIMEINDEX, names::TXNINDEX] {
                drop(self.disk.remove(&Output::path(self, source.base, suffix)));
            }
        }
    }

    fn partition_dir(&self) -> PartitionDir<'_> {
        PartitionDir { disk: &self.disk, path: &self.identity.folder }
    }

    /// Collects the transactions whose abort marker is at or after `from`, in these segments or later ones: a
    /// transaction is indexed in its marker's segment. One with an earlier marker would never appear to end, and would
    /// hide its producer's later commits.
    fn transactions(&self, from: Offset) -> Result<Transactions, Error> {
        let mut transactions = Transactions::default();
        for (base, digest) in &self.aborted {
            for entry in txn_index::read_verified(self.partition_dir(), *base, *digest)? {
                if entry.first_offset < self.end && entry.last_offset >= from {
                    transactions.ahead.insert((entry.first_offset, entry.producer_id), entry);
                }
            }
        }
        Ok(transactions)
    }

    fn open(&self, base: Offset) -> Result<DynFile, Error> {
        self.partition_dir().open(base, names::LOG, Open::Read)
    }

    /// The index of the source with the first dirty offset.
    fn first_dirty_source(&self) -> usize {
        self.sources.partition_point(|source| source.base <= self.first_dirty).saturating_sub(1)
    }

    /// Adds a batch's keys to the map. Returns false, and adds none, if they do not fit. The first batch always fits, so that
    /// every compaction makes progress.
    fn map_keys(&self, map: &mut KeyMap, header: &Header, batch: &[u8]) -> Result<bool, Error> {
        if header.last_offset() < self.first_dirty {
            return Ok(true);
        }
        // An unreadable record must not supersede another.
        let Some(mut key_bytes) = cleanable_bytes(batch) else { return Ok(true) };
        let mut keys = usize::try_from(header.record_count).unwrap_or(0);
        if !map.has_room(keys, key_bytes) {
            (keys, key_bytes) = (0, 0);
            self.visit_dirty_keys(header, batch, |key, _| {
                if map.get(key).is_none() {
                    (keys, key_bytes) = (keys + 1, key_bytes + key.len());
                }
            })?;
            if keys > 0 && !map.has_room(keys, key_bytes) && !map.is_empty() {
                return Ok(false);
            }
        }
        map.reserve(keys, key_bytes);
        self.visit_dirty_keys(header, batch, |key, offset| map.insert(key, offset))?;
        Ok(true)
    }

    fn visit_dirty_keys(
        &self,
        header: &Header,
        batch: &[u8],
        mut visit: impl FnMut(&[u8], Offset),
    ) -> Result<(), Error> {
        let mut records =
            record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(|why| self.corrupt(header, why))?;
        while let Some((record, _)) = records.next_abridged().map_err(|why| self.corrupt(header, why))? {
            if let Some(key) = record.key.filter(|_| record.offset >= self.first_dirty) {
                visit(key, record.offset);
            }
        }
        Ok(())
    }

    fn corrupt(&self, header: &Header, why: record::Invalid) -> Error {
        Error::Corrupt {
            path: self.disk.describe(&self.identity.folder).into(),
            position: 0,
            why: format!("the batch at offset {}: {why}", header.base_offset),
        }
    }

    /// `left` is the rest of the segment's offsets, and `digest` covers the batches before. No checksum covers a base offset, and
    /// a wrong one would make the newest record of a key look superseded.
    fn next<'r>(
        &self,
        reader: &'r mut BatchReader<'_>,
        source: &Source,
        left: &mut Range<Offset>,
        digest: &mut Digest,
    ) -> Result<Option<(Header, &'r [u8])>, Error> {
        let (path, position) = (|| log_path(self.partition_dir(), source.base), reader.position());
        let Some((header, batch)) = reader.next().map_err(|stop| stop.into_error(path))? else { return Ok(None) };
        let checked = order::check_offsets(&header, left.clone()).and_then(|()| self.epochs.check(&header));
        let checked = checked.and_then(|()| digest.extend_to(source.digest, position, &header));
        checked.map_err(|why| self.partition_dir().corrupt(source.base, position, why))?;
        left.start = header.next_offset();
        Ok(Some((header, batch)))
    }

    /// Writes the retained part of a batch. Returns its header if it was dropped.
    fn clean_batch(
        &self,
        header: &Header,
        batch: &[u8],
        map: &Map,
        transactions: &mut Transactions,
        output: &mut Output,
    ) -> Result<Option<Header>, Error> {
        let control = header.attributes.is_control();
        let awaits_upload = self.tombstones_from.is_some_and(|from| header.last_offset() >= from);
        let discard = match control {
            true => {
                let (discard, kept) = transactions.marker(header, batch);
                output.aborted.extend(kept);
                discard && !awaits_upload
            }
            false => transactions.data(header),
        };
        if header.base_offset >= map.end && !control && !discard {
            // Its keys are not in the map, and even an expired tombstone may still be needed for earlier records.
            output.append(self, batch, header)?;
            return Ok(None);
        }
        // A delete horizon is set by the latest possible time, and passed by the earliest.
        let now = if header.delete_horizon().is_some() { self.config.expiry_time(self.now) } else { self.now };
        let cleaning = Cleaning {
            now,
            delete_retention_ms: i64::try_from(self.config.delete_retention_ms).unwrap_or(i64::MAX),
            discard,
            keep_tombstones: transactions.skipped_batch || awaits_upload,
            retain_empty: self.is_needed_for_producer_state(header) || self.borders_on_epoch_start(header),
            limit_bytes: DECOMPRESSED_BATCH_BYTES_MAX,
        };
        let is_latest = |record: &record::Record<'_>| {
            record.key.is_some_and(|key| map.latest.get(key).is_none_or(|latest| record.offset >= latest))
        };
        let cleaned = record::clean(batch, &cleaning, is_latest);
        let has_expired = !awaits_upload && header.delete_horizon().is_some_and(|horizon| now >= horizon);
        if has_expired && !matches!(cleaned, Ok(record::Cleaned::Kept) | Err(_)) {
            transactions.purged_to = header.next_offset();
        }
        types::mark!(
            "emptied-batch-kept-for-producer",
            matches!(cleaned, Ok(record::Cleaned::Emptied(_))) && self.is_needed_for_producer_state(header)
        );
        match cleaned {
            Ok(record::Cleaned::Kept) => output.append(self, batch, header)?,
            Ok(record::Cleaned::Rewritten(bytes) | record::Cleaned::Emptied(bytes)) => {
                output.append(self, &bytes, header)?
            }
            Ok(record::Cleaned::Dropped) => return Ok(Some(*header)),
            // Keep an unreadable batch unchanged: it is no reason to stop serving the rest.
            Err(_) => {
                transactions.skipped_batch = true;
                output.append(self, batch, header)?;
            }
        }
        Ok(None)
    }

    fn borders_on_epoch_start(&self, header: &Header) -> bool {
        let next = self.epoch_starts.get(self.epoch_starts.partition_point(|start| *start < header.base_offset));
        next.is_some_and(|start| *start <= header.next_offset())
    }

    fn is_needed_for_producer_state(&self, header: &Header) -> bool {
        self.producers.get(header.producer_id).is_some_and(|producer| producer.depends_on(header))
    }
}

/// The decompressed size of a batch that is small enough. That bounds its keys, which compaction holds in memory.
fn cleanable_bytes(batch: &[u8]) -> Option<usize> {
    usize::try_from(record::plain_bytes(batch).ok()?).ok().filter(|bytes| *bytes <= DECOMPRESSED_BATCH_BYTES_MAX)
}

/// The `.cleaned` files of one new segment.
struct Output {
    sources: Vec<Source>,
    /// What the sources so far count towards `segment.bytes` and `segment.index.bytes`.
    counted_bytes: (u64, u64),
    /// The last batch, if it was dropped.
    dropped: Option<Header>,
    segment: Segment,
    file: DynFile,
    buffer: Vec<u8>,
    written: u64,
    has_records: bool,
    aborted: Vec<Aborted>,
}

impl Output {
    fn create(job: &CleanJob, base: Offset) -> Result<Output, Error> {
        let file = job.disk.open(&Self::path(job, base, names::LOG), Open::Create)?;
        file.truncate(0)?;
        Ok(Output {
            sources: Vec::new(),
            counted_bytes: (0, 0),
            dropped: None,
            segment: Segment::new(base, job.now),
            file,
            buffer: Vec::new(),
            written: 0,
            has_records: false,
            aborted: Vec::new(),
        })
    }

    /// Whether one more source, which ends at `end`, fits `segment.bytes` and an index.
    fn fits(&self, job: &CleanJob, source: &Source, end: Offset) -> bool {
        let (bytes, index_bytes) = self.counted_bytes_with(source);
        let is_within_config =
            bytes <= u64::from(job.config.segment_bytes) && index_bytes <= u64::from(job.config.segment_index_bytes);
        let is_addressable = i32::try_from(bytes).is_ok() && end.minus(self.segment.base) <= i64::from(i32::MAX);
        is_addressable && (is_within_config || self.is_nearly_empty(job))
    }

    fn add_source(&mut self, source: &Source) {
        self.counted_bytes = self.counted_bytes_with(source);
        self.sources.push(*source);
    }

    /// Leading segments of which no record stays count only with their output. Each would otherwise become a segment of empty
    /// batches, and librdkafka fails with `MSG_SIZE_TOO_LARGE` after about ten responses without a record.
    fn counted_bytes_with(&self, source: &Source) -> (u64, u64) {
        let (bytes, index_bytes) = match self.has_records {
            true => self.counted_bytes,
            false => (self.segment.bytes.into(), self.segment.offsets.bytes().max(self.segment.times.bytes())),
        };
        (bytes + u64::from(source.bytes), index_bytes + source.index_bytes)
    }

    /// The empty batches of idempotent producers must not keep a full segment out.
    fn is_nearly_empty(&self, job: &CleanJob) -> bool {
        !self.has_records && self.segment.bytes <= job.config.segment_bytes / 2
    }

    fn path(job: &CleanJob, base: Offset, suffix: &str) -> String {
        format!("{}{}", names::path(&job.identity.folder, base, suffix), names::CLEANED)
    }

    /// Appends a batch; `source` is its header before cleaning.
    fn append(&mut self, job: &CleanJob, batch: &[u8], source: &Header) -> Result<(), Error> {
        let header = Header::parse(batch).map_err(|why| job.corrupt(source, why))?;
        self.segment.note(&header, job.config.index_interval_bytes, job.now);
        self.has_records |= header.record_count > 0;
        if self.segment.offsets.unwritten_entries() >= UNWRITTEN_ENTRIES_MAX {
            self.write_indexes(job)?;
        }
        if self.buffer.len() + batch.len() >= WRITE_BYTES {
            return self.flush_with(batch);
        }
        self.buffer.extend_from_slice(batch);
        Ok(())
    }

    /// Writes the buffer, and `batch` behind it.
    fn flush_with(&mut self, batch: &[u8]) -> Result<(), Error> {
        let bytes = self.buffer.len() + batch.len();
        if bytes > 0 {
            self.file.write_at(self.written, &[&self.buffer, batch])?;
            self.written += bytes as u64;
            self.buffer.clear();
        }
        Ok(())
    }

    fn write_indexes(&mut self, job: &CleanJob) -> Result<(), Error> {
        self.write_part(job, names::INDEX, self.segment.offsets.unwritten())?;
        self.segment.offsets.set_written();
        self.write_part(job, names::TIMEINDEX, self.segment.times.unwritten())?;
        self.segment.times.set_written();
        Ok(())
    }

    /// Syncs all files and reads the records back, because the segments that they replace will be deleted.
    fn finish(mut self, job: &CleanJob) -> Result<Group, Error> {
        // The last batch is retained to preserve the segment's last offset.
        if let Some(header) = self.dropped.take() {
            self.append(job, &record::empty_batch(&header), &header)?;
        }
        self.flush_with(&[])?;
        self.file.sync()?;
        self.segment.note_time();
        let base = self.segment.base;
        if !walk::holds(&self.file, self.segment.bytes, base..job.end, self.segment.digest) {
            let path = job.disk.describe(&Self::path(job, base, names::LOG));
            let message =
                format!("discarded a compaction, because {path} differs from what was written; check the disk");
            return Err(Error::refused(ErrorCode::CORRUPT_MESSAGE, message));
        }
        self.write_indexes(job)?;
        self.segment.offsets.release();
        self.segment.times.release();
        if !self.aborted.is_empty() {
            let bytes: Vec<u8> = self.aborted.iter().flat_map(Aborted::encode).collect();
            self.write_part(job, names::TXNINDEX, (0, bytes))?;
        }
        let segment = Segment {
            changed: self.sources.last().map_or(job.now, |source| source.changed),
            has_aborted: !self.aborted.is_empty(),
            aborted_digest: txn_index::digest(&self.aborted),
            ..self.segment
        };
        Ok(Group { sources: self.sources.iter().map(|source| source.base).collect(), segment })
    }

    /// Makes an index end with these bytes, and syncs it.
    fn write_part(&self, job: &CleanJob, suffix: &str, (position, bytes): (u64, Vec<u8>)) -> Result<(), Error> {
        let path = Self::path(job, self.segment.base, suffix);
        let file = job.disk.open(&path, Open::Create)?;
        file.truncate(position)?;
        if !bytes.is_empty() {
            file.write_at(position, &[&bytes])?;
        }
        Ok(file.sync()?)
    }
}
