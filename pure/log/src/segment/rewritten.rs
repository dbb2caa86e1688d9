//! Keeps an old segment list from condemning a segment that was rewritten without its damaged records.
//!
//! The next checkpoint lists the new file, but a crash can come first, and the checkpoint can fail on a full disk. So the rewrite
//! leaves `OFFSET.vltava_rewritten`, which names the list that it has outdated. Recovery removes it once it gets a newer list.

use super::PartitionDir;
use super::list::Listed;
use crate::recovery::leftovers::{self, Contents};
use crate::{Disk, Error, Evidence, SegmentList, names};
use types::Offset;

/// The log end offset and the CRC of a list. The offset is big-endian, so its bytes sort like it.
fn version(evidence: Evidence, list: &SegmentList) -> Vec<u8> {
    let end = evidence.summary.map_or(Offset::ZERO, |summary| summary.end);
    [&end.0.to_be_bytes()[..], &record::crc32c(list.encode().as_bytes()).to_be_bytes()].concat()
}

/// Call it while the new file has its temporary name. If a crash leaves that, recovery removes both.
pub(crate) fn mark<D: Disk>(
    dir: PartitionDir<'_, D>,
    base: Offset,
    (evidence, list): (Evidence, &SegmentList),
) -> Result<(), Error> {
    dir.disk.sync_folder(dir.path)?;
    dir.disk.write_small(&names::path(dir.path, base, names::REWRITTEN), &version(evidence, list), true)?;
    Ok(dir.disk.sync_folder(dir.path)?)
}

/// Removes the markers that `list` is newer than: records were appended since, or the log was closed cleanly.
pub(crate) fn expire<D: Disk>(
    dir: PartitionDir<'_, D>,
    contents: &mut Contents,
    (evidence, list): (Evidence, &SegmentList),
) -> Result<(), Error> {
    for base in contents.rewritten.clone() {
        let path = names::path(dir.path, base, names::REWRITTEN);
        let (marked, current) = (dir.disk.read_small(&path, 4096)?, version(evidence, list));
        let was_closed = evidence.is_final && evidence.summary.is_some_and(|summary| !summary.is_interrupted);
        if current.get(..8) > marked.get(..8) || was_closed && current != marked {
            dir.disk.remove(&path)?;
            contents.rewritten.remove(&base);
        }
    }
    Ok(())
}

/// Forgets what `list` says about the rewritten segments, and about the missing ones whose offsets they have taken over.
pub(crate) fn amend<D: Disk>(dir: PartitionDir<'_, D>, contents: &Contents, list: &mut SegmentList) {
    for base in contents.rewritten.iter().filter(|base| contents.segments.binary_search(base).is_ok()) {
        let end = leftovers::end_offset(dir, *base, names::LOG).unwrap_or(*base);
        let own =
            list.0.partition_point(|it| it.base < *base)..list.0.partition_point(|it| it.base < end.max(base.next()));
        if let Some((first, last)) = list.get(*base).zip(list.0[own.clone()].last()) {
            list.0.splice(own, [Listed { is_suspect: first.is_suspect, ..Listed::unknown(*base, last.end) }]);
        }
    }
}
