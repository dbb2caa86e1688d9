//! Keeps an old segment list from condemning a segment whose size a repair has changed: it has given up damaged records, or
//! replaced them with ones that another replica has compacted differently.
//!
//! The next checkpoint lists the new file, but a crash can come first, and the checkpoint can fail on a full disk. So the rewrite
//! leaves `OFFSET.vltava_rewritten`, and recovery removes that once it gets a list that describes the new file.

use crate::disk::{Disk, DiskFile, Open};
use crate::error::Error;
use crate::names;
use crate::segment::PartitionDir;
use crate::segment::fingerprints::Head;
use crate::segment::leftovers::{self, Contents};
use crate::segment::list::{Digest, Listed, SegmentList};
use types::Offset;

/// A marker has the log end offset and the segment's digest from the old list, and the new size.
fn fields(list: &SegmentList, base: Offset, bytes: u32) -> [u64; 3] {
    let end = list.0.last().map_or(0, |last| last.end.0.cast_unsigned());
    [end, list.get(base).map_or(0, |it| it.digest.value.into()), bytes.into()]
}

/// Call it after a change in place, or while a new file has its temporary name. If a crash leaves that, recovery removes both.
pub(crate) fn mark(dir: PartitionDir<'_>, list: &SegmentList, base: Offset, bytes: u32) -> Result<(), Error> {
    let content = fields(list, base, bytes).map(u64::to_be_bytes);
    dir.disk.sync_folder(dir.path)?;
    dir.disk.write_small(&names::path(dir.path, base, names::REWRITTEN), content.as_flattened(), true)?;
    Ok(dir.disk.sync_folder(dir.path)?)
}

/// Removes the markers that `list` is newer than.
pub(crate) fn expire(dir: PartitionDir<'_>, contents: &mut Contents, list: &SegmentList) -> Result<(), Error> {
    // No list is stored before the loss has been accepted.
    if contents.accepts_loss || list.0.is_empty() {
        return Ok(());
    }
    for base in contents.rewritten.clone() {
        let path = names::path(dir.path, base, names::REWRITTEN);
        let marked = <[[u8; 8]; 3]>::try_from(dir.disk.read_small(&path, 4096)?.as_chunks().0).unwrap_or_default();
        if is_newer(dir, list, base, marked.map(u64::from_be_bytes))? {
            dir.disk.remove(&path)?;
            contents.rewritten.remove(&base);
        }
    }
    Ok(())
}

fn is_newer(dir: PartitionDir<'_>, list: &SegmentList, base: Offset, marked: [u64; 3]) -> Result<bool, Error> {
    let path = names::path(dir.path, base, names::LOG);
    let Some(listed) = list.get(base).filter(|_| dir.disk.exists(&path)) else { return Ok(true) };
    let ([old_end, old_digest, new_bytes], [end, digest, bytes]) =
        (marked, fields(list, base, listed.bytes.unwrap_or(0)));
    let file = dir.disk.open(&path, Open::Read)?;
    // Compaction or further damage may have changed the size again.
    let has_size = [new_bytes, file.length()?].contains(&bytes);
    let has_old_digest = digest == old_digest && listed.digest != Digest::default();
    Ok(end > old_end || has_size && !has_old_digest && !listed.head.contradicts(&Head::read(base, &file, u32::MAX)?))
}

/// Forgets what `list` says about the rewritten segments, and about the missing ones whose offsets they have taken over.
pub(crate) fn amend(dir: PartitionDir<'_>, contents: &Contents, list: &mut SegmentList) {
    for base in contents.rewritten.iter().filter(|base| contents.segments.binary_search(base).is_ok()) {
        let end = leftovers::end_offset(dir, *base, names::LOG).unwrap_or(*base);
        let own =
            list.0.partition_point(|it| it.base < *base)..list.0.partition_point(|it| it.base < end.max(base.next()));
        if let Some((first, last)) = list.get(*base).zip(list.0[own.clone()].last()) {
            list.0.splice(own, [Listed { is_suspect: first.is_suspect, ..Listed::unknown(*base, last.end) }]);
        }
    }
}
