//! Offset gaps between segments.
//!
//! Kafka's cleaner drops the last batches of a segment, or all of them, so a segment can end below the base offset of the
//! next. After a power loss that looks exactly like a segment whose unsynced tail was lost. Checkpoints can tell the two
//! apart, but a power loss can take them too. So every gap that is known to be harmless gets a durable marker file.

use crate::segment::PartitionDir;
use crate::{Disk, DiskFile, Error, Log, Open, names};
use types::{Offset, Timestamp};

/// Records that `segment` is complete although it ends below `next`, the base offset of the following segment.
pub(crate) fn mark<D: Disk>(dir: PartitionDir<'_, D>, segment: &D::File, next: Offset) -> Result<(), Error> {
    segment.sync().map_err(Error::Failed)?;
    dir.disk.open(&names::path(dir.path, next, names::GAP), Open::Create)?;
    Ok(dir.disk.sync_folder(dir.path)?)
}

impl<D: Disk> Log<D> {
    /// Rolls a segment at `base`, above the log end offset, for a gap too wide for the 31-bit offsets of an index.
    pub(crate) fn roll_across_gap(&mut self, now: Timestamp, base: Offset) -> Result<(), Error> {
        let dir = Self::partition_dir(&self.disk, &self.identity);
        let active = self.segments.last_mut().expect("a log always has an active segment");
        mark(dir, active.open(dir, Open::Create)?, base)?;
        let end = std::mem::replace(&mut self.end, base);
        self.roll(now).inspect_err(|_| self.end = end)
    }
}
