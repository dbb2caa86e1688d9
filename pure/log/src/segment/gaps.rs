//! Offset gaps between segments.
//!
//! Kafka's cleaner drops the last batches of a segment, or all of them, so a segment can end below the base offset of the
//! next. After a power loss that looks exactly like a segment whose unsynced tail was lost. Checkpoints can tell the two
//! apart, but a power loss can take them too. So every gap that is known to be harmless gets a durable marker file.
//! It holds the offset at which the gap begins, so that it cannot hide the loss of the records before it.

use crate::recovery::leftovers::Contents;
use crate::segment::PartitionDir;
use crate::{Disk, DiskFile, DynFile, Error, Log, Open, names};
use std::ops::Range;
use types::{Offset, Timestamp};

const MARKER_BYTES_MAX: usize = 4096;

/// Records that `segment` is complete although it ends below the base offset of the following segment, where `gap` ends.
pub(crate) fn mark(dir: PartitionDir<'_>, segment: &DynFile, gap: Range<Offset>) -> Result<(), Error> {
    segment.sync().map_err(Error::Failed)?;
    let path = names::path(dir.path, gap.end, names::GAP);
    dir.disk.write_small(&path, format!("{}\n", gap.start).as_bytes(), true)?;
    Ok(dir.disk.sync_folder(dir.path)?)
}

/// Where the marked gap below the segment at `next` begins; 0 if the marker does not say, as those of earlier releases.
pub(crate) fn marked_start(dir: PartitionDir<'_>, contents: &Contents, next: Offset) -> Result<Option<Offset>, Error> {
    if !contents.gaps.contains(&next) {
        return Ok(None);
    }
    let text = dir.disk.read_small(&names::path(dir.path, next, names::GAP), MARKER_BYTES_MAX)?;
    let start = str::from_utf8(&text).ok().and_then(|text| text.trim_end().parse().ok());
    Ok(Some(start.map_or(Offset::ZERO, Offset)))
}

impl Log {
    /// Rolls a segment at `base`, above the log end offset, for a gap too wide for the 31-bit offsets of an index.
    pub(crate) fn roll_across_gap(&mut self, now: Timestamp, base: Offset) -> Result<(), Error> {
        let dir = Self::partition_dir(&self.disk, &self.identity);
        let active = self.segments.last_mut().expect("a log always has an active segment");
        // Compaction may merge an empty segment into one that ends earlier.
        let start = if active.bytes == 0 { Offset::ZERO } else { self.end };
        mark(dir, active.open(dir, Open::Create)?, start..base)?;
        let end = std::mem::replace(&mut self.end, base);
        self.roll(now).inspect_err(|_| self.end = end)
    }
}
