//! Keeps valid batches that recovery has to take out of a log, in files that neither Vltava nor Kafka loads.

use crate::segment::{PartitionDir, log_path};
use crate::{Disk, DiskFile, Error, Open, names, tail};
use types::Offset;

/// Takes whole segments out of the log. Only those without a valid batch are deleted.
pub(crate) fn segments<D: Disk>(
    dir: PartitionDir<'_, D>,
    bases: &[Offset],
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    for base in bases {
        let path = names::path(dir.path, *base, names::LOG);
        let file = dir.disk.open(&path, Open::Read)?;
        let length = u32::try_from(file.length()?).unwrap_or(u32::MAX);
        if tail::batch_follows(&file, 0, length, *base)? {
            let to = unused_path(dir, *base);
            dir.disk.rename(&path, &to)?;
            notes.push(format!("quarantined a segment that no longer fits the log as {}", dir.disk.describe(&to)));
        } else {
            notes.push(format!("removed {}, which holds no valid batch", log_path(dir, *base)));
        }
        for suffix in names::SEGMENT_SUFFIXES {
            dir.disk.remove(&names::path(dir.path, *base, suffix))?;
        }
    }
    // Their replacements could otherwise become durable before the old names are gone.
    if bases.is_empty() { Ok(()) } else { Ok(dir.disk.sync_folder(dir.path)?) }
}

/// Copies the unsynced end of a segment, which starts at offset `from`, before it is truncated. Returns a note for the
/// operator. A full disk does not keep the partition offline for records that were never durable.
pub(crate) fn copy_tail<D: Disk>(
    dir: PartitionDir<'_, D>,
    file: &D::File,
    bytes: std::ops::Range<u32>,
    from: Offset,
) -> Result<String, Error> {
    let path = unused_path(dir, from);
    let copy = || {
        let to = dir.disk.open(&path, Open::Create)?;
        tail::copy(file, bytes.start, bytes.end, &to)?;
        to.sync()?;
        Ok(dir.disk.sync_folder(dir.path)?)
    };
    match copy() {
        Ok(()) => Ok(format!("quarantined the tail, which holds valid batches, as {}", dir.disk.describe(&path))),
        Err(Error::Full(error)) => {
            dir.disk.remove(&path)?;
            Ok(format!("failed to quarantine the unsynced tail: {error}"))
        }
        Err(error) => Err(error),
    }
}

fn unused_path<D: Disk>(dir: PartitionDir<'_, D>, base: Offset) -> String {
    let log = names::path(dir.path, base, names::LOG);
    let mut paths = (1..u64::MAX).map(|number| format!("{log}.{number}{}", names::QUARANTINED));
    paths.find(|path| !dir.disk.exists(path)).expect("a directory has fewer than 2^64 files")
}
