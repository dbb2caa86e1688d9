//! Offset gaps between segments.
//!
//! Kafka's cleaner drops the last batches of a segment, or all of them, so a segment can end below the base offset of the
//! next. After a power loss that looks exactly like a segment whose unsynced tail was lost. Checkpoints can tell the two
//! apart, but a power loss can take them too. So every gap that is known to be harmless gets a durable marker file.
//! It holds the offset at which the gap begins, so that it cannot hide the loss of the records before it.

use crate::disk::dyn_disk::DynFile;
use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::names;
use crate::segment::PartitionDir;
use crate::segment::leftovers::Contents;
use std::ops::Range;
use types::Offset;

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
