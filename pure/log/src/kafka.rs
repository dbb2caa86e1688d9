//! Recognizes partition directories that Apache Kafka wrote.

use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, DiskFile, DiskResult, Open, if_exists};
use crate::names;
use crate::segment::index_check::unpadded_entries;
use types::Offset;

/// A power loss can zero the end of our own indexes, and two small ones can have the same size by chance.
const PADDED_BYTES_MIN: u64 = 64 << 10;
const TIME_ENTRY_BYTES: usize = 12;

/// Whether Kafka had this partition open when it died. It extends both indexes of the active segment with zeros to
/// `segment.index.bytes`, and trims them when it closes the segment.
pub fn has_padded_indexes(disk: &DynDisk, directory: &str) -> DiskResult<bool> {
    let Some(base) = segments(disk, directory)?.pop() else { return Ok(false) };
    let Some(offsets) = padded_length(disk, &names::path(directory, base, names::INDEX))? else { return Ok(false) };
    let times = padded_length(disk, &names::path(directory, base, names::TIMEINDEX))?;
    Ok(times.is_some_and(|times| times.abs_diff(offsets) < TIME_ENTRY_BYTES as u64))
}

/// Records durably that Kafka wrote a partition last.
///
/// The state of the log directory cannot tell this: one offline partition keeps its takeover open while Vltava writes to the others.
pub fn mark_inherited(disk: &DynDisk, directory: &str) -> DiskResult<()> {
    // Only a gap between segments needs the marker. Recovery turns `.swap` files into segments.
    if segments(disk, directory)?.len() > 1 || disk.list(directory)?.iter().any(|name| name.ends_with(names::SWAP)) {
        disk.open(&format!("{directory}/{}", names::INHERITED), Open::Create)?;
        disk.sync_folder(directory)?;
    }
    Ok(())
}

/// Makes [`has_padded_indexes`] false until Kafka runs again, even if the partition cannot be recovered.
pub fn trim_time_index(disk: &DynDisk, directory: &str) -> DiskResult<()> {
    if let Some(active) = segments(disk, directory)?.pop()
        && has_padded_indexes(disk, directory)?
    {
        let times = disk.open(&names::path(directory, active, names::TIMEINDEX), Open::Write)?;
        times.truncate(u64::from(unpadded_entries(&times, TIME_ENTRY_BYTES)?) * TIME_ENTRY_BYTES as u64)?;
        times.sync()?;
    }
    Ok(())
}

fn segments(disk: &DynDisk, directory: &str) -> DiskResult<Vec<Offset>> {
    let list = disk.list(directory)?;
    let files = list.iter().filter_map(|name| names::parse(name));
    Ok(files.filter(|(_, suffix)| *suffix == names::LOG).map(|(base, _)| base).collect())
}

fn padded_length(disk: &DynDisk, path: &str) -> DiskResult<Option<u64>> {
    let Some(file) = if_exists(disk.open(path, Open::Read))? else { return Ok(None) };
    let length = file.length()?;
    if length < PADDED_BYTES_MIN {
        return Ok(None);
    }
    let mut last = [0; TIME_ENTRY_BYTES];
    file.read_at(length - TIME_ENTRY_BYTES as u64, &mut last)?;
    Ok((last == [0; TIME_ENTRY_BYTES]).then_some(length))
}
