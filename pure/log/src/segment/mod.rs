//! A log segment: its data file, indexes and timestamps.

pub(crate) mod batches;
pub(crate) mod block_check;
pub(crate) mod blocks;
pub(crate) mod damage;
pub(crate) mod fingerprints;
pub(crate) mod gaps;
pub(crate) mod index;
pub(crate) mod index_check;
pub(crate) mod leftovers;
pub(crate) mod legacy;
pub(crate) mod list;
pub(crate) mod order;
pub(crate) mod recent;
pub(crate) mod rewritten;
pub(crate) mod scan;
pub(crate) mod tail;
pub(crate) mod txn_index;
pub(crate) mod walk;

use crate::disk::dyn_disk::{DynDisk, DynFile};
use crate::disk::{Disk, DiskFile, ErrorKind, Open};
use crate::error::{Error, FilePath};
use crate::names;
use blocks::Blocks;
use damage::Damage;
use fingerprints::Head;
use index::{Entry, Index, OffsetEntry, TimeEntry};
use list::Digest;
use recent::RecentWrites;
use record::Header;
use scan::{Found, Scan, Stop};
use types::{Instant, Offset, Timestamp};

#[derive(Debug)]
pub(crate) struct Segment {
    pub base: Offset,
    /// Length of the `.log` file as far as it holds whole batches.
    pub bytes: u32,
    /// The `.log` file while it is open.
    pub file: Option<DynFile>,
    pub offsets: Index<OffsetEntry>,
    pub times: Index<TimeEntry>,
    /// Bytes appended since the last index entry.
    pub unindexed_bytes: u32,
    /// The largest timestamp of the first batch, or -1. Determines time-based rolling.
    pub first_timestamp: Timestamp,
    /// Outdated while the segment is empty; see `head()`.
    pub head: Head,
    pub digest: Digest,
    pub blocks: Blocks,
    /// Only a sealed segment has any.
    pub damage: Option<Box<Damage>>,
    pub max_timestamp: Timestamp,
    /// The last offset of the batch that has `max_timestamp`.
    pub max_timestamp_offset: Offset,
    /// The wall-clock time of its creation.
    pub created: Timestamp,
    /// The wall-clock time of its last write.
    pub changed: Timestamp,
    /// It has a `.txnindex`.
    pub has_aborted: bool,
    /// The digest of that file's entries.
    pub aborted_digest: u32,
    /// When a fetch last compared the transaction index with its digest.
    pub aborted_verified_at: Option<Instant>,
    /// The directory entry of its `.log` file is durable.
    pub names_synced: bool,
    /// All its files were synced since it was sealed.
    pub sealed_synced: bool,
    /// Batches were removed from its end since it was opened.
    pub is_truncated: bool,
    pub recent: RecentWrites,
}

/// A partition directory and its disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionDir<'a> {
    pub disk: &'a DynDisk,
    pub path: &'a str,
}

impl PartitionDir<'_> {
    /// The full path of a file of the segment at `base`.
    pub(crate) fn describe(self, base: Offset, suffix: &str) -> FilePath {
        FilePath::of_segment(base, self.disk.describe(&names::path(self.path, base, suffix)))
    }

    /// The error for damage at `position` in the `.log` file of the segment at `base`.
    pub(crate) fn corrupt(self, base: Offset, position: u32, why: String) -> Error {
        Error::Corrupt { path: log_path(self, base), position: position.into(), why }
    }

    /// Opens a file that the segment at `base` must have, so that its absence is damage to that segment.
    pub(crate) fn open(self, base: Offset, suffix: &str, how: Open) -> Result<DynFile, Error> {
        self.disk.open(&names::path(self.path, base, suffix), how).map_err(|error| match error.kind {
            ErrorKind::NotFound => {
                Error::Corrupt { path: self.describe(base, suffix), position: 0, why: "the file is missing".to_owned() }
            }
            ErrorKind::Full | ErrorKind::AlreadyExists | ErrorKind::TooManyFiles | ErrorKind::Failed => error.into(),
        })
    }
}

impl Segment {
    pub(crate) fn new(base: Offset, now: Timestamp) -> Segment {
        Segment {
            base,
            bytes: 0,
            file: None,
            offsets: Index::new(),
            times: Index::new(),
            unindexed_bytes: 0,
            first_timestamp: Timestamp::NONE,
            head: Head::empty(base),
            digest: Digest::default(),
            blocks: Blocks::default(),
            damage: None,
            max_timestamp: Timestamp::NONE,
            max_timestamp_offset: Offset::NONE,
            created: now,
            changed: now,
            has_aborted: false,
            aborted_digest: 0,
            aborted_verified_at: None,
            names_synced: false,
            sealed_synced: false,
            is_truncated: false,
            recent: RecentWrites::default(),
        }
    }

    pub(crate) fn head(&self) -> Head {
        if self.bytes > 0 { self.head } else { Head::empty(self.base) }
    }

    pub(crate) fn relative(&self, offset: Offset) -> Option<u32> {
        u32::try_from(offset.minus(self.base)).ok().filter(|relative| i32::try_from(*relative).is_ok())
    }

    /// Updates the index entries, timestamps and size for an appended batch. `interval` is `index.interval.bytes`.
    pub(crate) fn note(&mut self, header: &Header, interval: u32, now: Timestamp) {
        let bytes = u32::try_from(header.size_bytes()).expect("a batch fits a segment");
        if self.bytes == 0 {
            (self.first_timestamp, self.head) = (header.max_timestamp, Head::empty(self.base));
        }
        self.head.note(self.bytes, header);
        self.digest.extend(self.bytes, header);
        self.blocks.note(self.digest);
        if header.max_timestamp > self.max_timestamp {
            self.max_timestamp = header.max_timestamp;
            self.max_timestamp_offset = header.last_offset();
        }
        if self.unindexed_bytes > interval {
            let relative =
                self.relative(header.last_offset()).expect("rolling keeps offsets within the segment's reach");
            self.offsets.push(OffsetEntry { relative, position: self.bytes });
            self.note_time();
            self.unindexed_bytes = 0;
        }
        self.unindexed_bytes += bytes;
        self.bytes += bytes;
        self.changed = now;
    }

    /// Replaces the digest, and forgets the blocks that were noted with the previous one.
    pub(crate) fn set_digest(&mut self, digest: Digest) {
        (self.digest, self.blocks) = (digest, Blocks::ending_at(digest));
    }

    /// Adds the largest timestamp so far to the time index, if it exceeds the last entry's.
    pub(crate) fn note_time(&mut self) {
        let Some(relative) = self.relative(self.max_timestamp_offset) else { return };
        if self.max_timestamp > self.times.newest().map_or(Timestamp::NONE, |entry| entry.timestamp) {
            self.times.push(TimeEntry { timestamp: self.max_timestamp, relative });
        }
    }

    /// The time from which the segment's age counts: its largest timestamp, or without one its last change.
    pub(crate) fn newest_time(&self) -> Timestamp {
        if self.max_timestamp >= Timestamp(0) { self.max_timestamp } else { self.changed }
    }

    /// Opens the `.log` file unless it is open. `Open::Create` creates it if it does not exist.
    pub(crate) fn open(&mut self, dir: PartitionDir<'_>, how: Open) -> Result<&DynFile, Error> {
        if self.file.is_none() {
            self.file = Some(dir.open(self.base, names::LOG, how)?);
        }
        Ok(self.file.as_ref().expect("it was just opened"))
    }

    /// Takes what the start of the file tells. Returns false if no batch begins there.
    pub(crate) fn read_head(&mut self, file: &DynFile, length: u32) -> bool {
        let Ok(Some(first)) = Scan::new(file, 0, length).next() else { return false };
        self.first_timestamp = first.header.max_timestamp;
        self.head.note(0, &first.header);
        if first.header.attributes.is_control()
            && let Ok(head) = Head::read(self.base, file, length)
        {
            self.head = head;
        }
        true
    }

    /// Writes the index entries that are only in memory.
    pub(crate) fn write_indexes(&mut self, dir: PartitionDir<'_>) -> Result<(), Error> {
        if self.times.written() == 0 && !self.times.is_written() && self.offsets.is_written() {
            // Kafka's tools read both indexes together, so a time index needs an offset index, even an empty one.
            dir.disk.open(&names::path(dir.path, self.base, names::INDEX), Open::Create)?;
        }
        // Time index first: after a crash in between, it has too many entries rather than too few.
        write_index(&mut self.times, dir, self.base, names::TIMEINDEX)?;
        write_index(&mut self.offsets, dir, self.base, names::INDEX)
    }

    /// Removes the index entries at or above `end`, after the file was truncated to that offset.
    pub(crate) fn trim(&mut self, dir: PartitionDir<'_>, end: Offset) -> Result<(), Error> {
        self.head.truncate(end);
        let (base, bytes) = (self.base, self.bytes);
        let below = |relative: u32| base.plus(i64::from(relative)) < end;
        // Kafka 3 indexes an append of several batches by its first position and its last offset.
        trim_index(&mut self.offsets, dir, base, names::INDEX, |entry| {
            entry.position < bytes && below(entry.relative)
        })?;
        trim_index(&mut self.times, dir, base, names::TIMEINDEX, |entry| below(entry.relative))?;
        if self.max_timestamp_offset >= end {
            let newest = self.times.newest();
            self.max_timestamp = newest.map_or(Timestamp::NONE, |entry| entry.timestamp);
            self.max_timestamp_offset = newest.map_or(Offset::NONE, |entry| base.plus(i64::from(entry.relative)));
        }
        Ok(())
    }

    /// The first batch that ends at or after `offset`.
    pub(crate) fn find(&mut self, dir: PartitionDir<'_>, offset: Offset) -> Result<Option<Found>, Error> {
        Ok(self.find_with_predecessor(dir, offset)?.map(|(found, _)| found))
    }

    /// Also returns where the previous batch or the segment's base offset says that the batch begins, unless the index names it.
    pub(crate) fn find_with_predecessor(
        &mut self,
        dir: PartitionDir<'_>,
        offset: Offset,
    ) -> Result<Option<(Found, Option<Offset>)>, Error> {
        if self.bytes == 0 {
            return Ok(None);
        }
        let base = self.base;
        let below = |entry: &OffsetEntry| base.plus(i64::from(entry.relative)) <= offset;
        let entry = self.floor_offset(dir, below)?;
        self.open(dir, Open::Read)?;
        let file = self.file.as_ref().expect("it was just opened");
        let position = entry.map_or(0, |entry| entry.position);
        self.recent.probe(file, position, self.bytes);
        let mut scan = self.scan(file, position);
        let mut next = first_batch(dir, base, &mut scan, entry)?;
        let mut after = entry.is_none().then_some(base);
        while let Some(found) = next.filter(|found| found.header.last_offset() < offset) {
            after = Some(found.header.next_offset());
            next = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, base)))?;
        }
        Ok(next.map(|found| (found, after)))
    }

    /// The last entry of the offset index that satisfies `holds`.
    pub(crate) fn floor_offset(
        &self,
        dir: PartitionDir<'_>,
        holds: impl Fn(&OffsetEntry) -> bool,
    ) -> Result<Option<OffsetEntry>, Error> {
        floor(&self.offsets, dir, self.base, names::INDEX, holds)
    }

    /// The last entry of the time index that satisfies `holds`.
    pub(crate) fn floor_time(
        &self,
        dir: PartitionDir<'_>,
        holds: impl Fn(&TimeEntry) -> bool,
    ) -> Result<Option<TimeEntry>, Error> {
        floor(&self.times, dir, self.base, names::TIMEINDEX, holds)
    }
}

pub(crate) fn log_path(dir: PartitionDir<'_>, base: Offset) -> FilePath {
    dir.describe(base, names::LOG)
}

/// The first batch of a scan that begins at an index entry, if there is one. A damaged entry could skip records.
pub(crate) fn first_batch(
    dir: PartitionDir<'_>,
    base: Offset,
    scan: &mut Scan<'_>,
    entry: Option<OffsetEntry>,
) -> Result<Option<Found>, Error> {
    let Some(entry) = entry else { return scan.next().map_err(|stop| stop.into_error(|| log_path(dir, base))) };
    let offset = base.plus(i64::from(entry.relative));
    let found = match scan.next() {
        // Kafka 3 indexes an append of several batches by its first position and its last offset.
        Ok(Some(found)) if (base..=offset).contains(&found.header.base_offset) => return Ok(Some(found)),
        Ok(Some(found)) => format!("the batch there begins at offset {}", found.header.base_offset),
        Ok(None) => "the file ends before that position".to_owned(),
        Err(Stop::Bad { why, .. }) => why.to_string(),
        Err(Stop::Disk(error)) => return Err(error.into()),
    };
    let index = dir.describe(base, names::INDEX);
    let why = format!(
        "{found}, but {index} expects offset {offset} there. If the index is the damaged file, delete it and restart the \
         node to rebuild it"
    );
    Err(dir.corrupt(base, entry.position, why))
}

fn floor<E: Entry>(
    index: &Index<E>,
    dir: PartitionDir<'_>,
    base: Offset,
    suffix: &str,
    holds: impl Fn(&E) -> bool,
) -> Result<Option<E>, Error> {
    let file = match index.needs_file(&holds) {
        true => Some(dir.open(base, suffix, Open::Read)?),
        false => None,
    };
    Ok(index.count_while(file.as_ref(), holds)?.1)
}

fn trim_index<E: Entry>(
    index: &mut Index<E>,
    dir: PartitionDir<'_>,
    base: Offset,
    suffix: &str,
    holds: impl Fn(&E) -> bool,
) -> Result<(), Error> {
    let file = if index.written() > 0 { Some(dir.open(base, suffix, Open::Write)?) } else { None };
    let (kept, newest) = index.count_while(file.as_ref(), holds)?;
    if index.truncate(kept, newest)
        && let Some(file) = file
    {
        file.truncate(index.bytes())?;
    }
    Ok(())
}

fn write_index<E: Entry>(index: &mut Index<E>, dir: PartitionDir<'_>, base: Offset, suffix: &str) -> Result<(), Error> {
    if index.is_written() {
        return Ok(());
    }
    let (position, bytes) = index.unwritten();
    dir.disk.open(&names::path(dir.path, base, suffix), Open::Create)?.write_at(position, &[&bytes])?;
    index.set_written();
    Ok(())
}
