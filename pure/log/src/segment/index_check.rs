//! Loads a segment's index files for recovery and checks that they fit the segment.

use crate::disk::dyn_disk::{DynDisk, DynFile};
use crate::disk::{Disk, DiskFile, DiskResult, Open, if_exists};
use crate::error::Error;
use crate::names;
use crate::segment::index::{Entry, Index, OffsetEntry, TimeEntry};
use crate::segment::{PartitionDir, Segment};
use record::HEADER_BYTES;
use types::{Offset, Timestamp};

/// Larger indexes are also probed in the middle: earlier releases appended entries behind Kafka's padding.
const PROBED_ENTRIES_MIN: u32 = 1 << 16;

/// Both index files of a segment, as found.
pub(crate) struct StoredIndexes {
    offsets: Stored<OffsetEntry>,
    times: Stored<TimeEntry>,
}

struct Stored<E> {
    path: String,
    bytes: u64,
    entries: u32,
    last: Option<E>,
    middle: Option<E>,
    /// The last entry before Kafka's padding, which a power loss can bring back in a sealed segment.
    last_used: Option<E>,
}

impl StoredIndexes {
    /// Changes nothing: the files are evidence until the segment has been checked.
    pub(crate) fn read(dir: PartitionDir<'_>, base: Offset) -> Result<StoredIndexes, Error> {
        Ok(StoredIndexes {
            offsets: Stored::read(dir.disk, names::path(dir.path, base, names::INDEX))?,
            times: Stored::read(dir.disk, names::path(dir.path, base, names::TIMEINDEX))?,
        })
    }

    /// Gives `segment`, whose file has `length` bytes, these indexes, unless they have to be rebuilt.
    pub(crate) fn attach(&self, segment: &mut Segment, length: u32) {
        let (offsets, times) = (&self.offsets, &self.times);
        let zero = TimeEntry { timestamp: Timestamp(0), relative: 0 };
        let unusable = offsets.probes().any(|entry| entry.position == 0 || entry.position >= length)
            || (times.entries > 1 && times.probes().any(|entry| entry == zero))
            || offsets.entries.max(times.entries) as usize > length as usize / HEADER_BYTES
            || (times.entries == 0 && segment.first_timestamp > Timestamp::NONE);
        if unusable {
            return;
        }
        segment.offsets = Index::in_file(offsets.entries, offsets.last);
        segment.times = Index::in_file(times.entries, times.last);
        if let Some(last) = times.last {
            segment.max_timestamp = last.timestamp;
            segment.max_timestamp_offset = segment.base.plus(i64::from(last.relative));
        }
    }

    /// Whether an entry names a record at or above `end`, which proves that the segment was longer once.
    pub(crate) fn reach(&self, base: Offset, end: Offset) -> bool {
        let offset = self.offsets.last_used.filter(|entry| entry.position > 0).map(|entry| entry.relative);
        let time = self.times.last_used.filter(|entry| entry.timestamp > Timestamp(0)).map(|entry| entry.relative);
        offset.max(time).is_some_and(|relative| base.plus(i64::from(relative)) >= end)
    }

    /// Truncates the files to the entries that `segment` kept. Returns whether either differs from the segment's index.
    pub(crate) fn truncate(&self, disk: &DynDisk, segment: &Segment) -> Result<bool, Error> {
        let offsets = self.offsets.truncate(disk, &segment.offsets)?;
        Ok(self.times.truncate(disk, &segment.times)? || offsets)
    }
}

impl<E: Entry> Stored<E> {
    fn read(disk: &DynDisk, path: String) -> Result<Stored<E>, Error> {
        let Some(file) = if_exists(disk.open(&path, Open::Read))? else {
            return Ok(Stored { path, bytes: 0, entries: 0, last: None, middle: None, last_used: None });
        };
        let bytes = file.length()?;
        let entries = u32::try_from(bytes / E::BYTES as u64).unwrap_or(u32::MAX);
        let index = Index::in_file(entries, None);
        let last = index.get(Some(&file), entries.saturating_sub(1))?;
        let middle = if entries < PROBED_ENTRIES_MIN { None } else { index.get(Some(&file), entries / 2)? };
        let used = unpadded_entries(&file, E::BYTES)?;
        let last_used = if used == entries { last } else { index.get(Some(&file), used.saturating_sub(1))? };
        Ok(Stored { path, bytes, entries, last, middle, last_used })
    }

    fn probes(&self) -> impl Iterator<Item = E> {
        self.last.into_iter().chain(self.middle)
    }

    fn truncate(&self, disk: &DynDisk, index: &Index<E>) -> Result<bool, Error> {
        let kept = u64::from(index.written()) * E::BYTES as u64;
        if kept < self.bytes {
            disk.open(&self.path, Open::Write)?.truncate(kept)?;
        }
        Ok(kept < self.bytes || !index.is_written())
    }
}

/// The number of entries before the zeros with which Kafka pads an index.
pub(crate) fn unpadded_entries(file: &DynFile, entry_bytes: usize) -> DiskResult<u32> {
    let mut entry = vec![0; entry_bytes];
    let (mut low, mut high) = (0, u32::try_from(file.length()? / entry_bytes as u64).unwrap_or(u32::MAX));
    // Most indexes have no padding, so the binary search begins at the end.
    let mut probe = high.saturating_sub(1);
    while low < high {
        file.read_at(u64::from(probe) * entry_bytes as u64, &mut entry)?;
        if entry.iter().all(|byte| *byte == 0) {
            high = probe;
        } else {
            low = probe + 1;
        }
        probe = low.midpoint(high);
    }
    Ok(low)
}
