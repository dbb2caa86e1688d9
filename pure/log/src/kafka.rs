//! Recognizes partition directories that Apache Kafka wrote.

use crate::{Disk, DiskFile, DiskResult, ErrorKind, Open, names};

/// Exists in the root of a log directory from the first start after Kafka until all of its logs are recovered.
pub const TAKEOVER_MARKER: &str = ".vltava_takeover";

/// A power loss can zero the end of our own indexes, and two small ones can have the same size by chance.
const PADDED_BYTES_MIN: u64 = 64 << 10;
const TIME_ENTRY_BYTES: usize = 12;

/// Whether Kafka had this partition open when it died. It extends both indexes of the active segment with zeros to
/// `segment.index.bytes`, and trims them when it closes the segment.
pub fn has_padded_indexes<D: Disk>(disk: &D, folder: &str) -> DiskResult<bool> {
    let list = disk.list(folder)?;
    let active = list.iter().rev().filter_map(|name| names::parse(name)).find(|(_, suffix)| *suffix == names::LOG);
    let Some((base, _)) = active else { return Ok(false) };
    let Some(offsets) = padded_length(disk, &names::path(folder, base, names::INDEX))? else { return Ok(false) };
    let times = padded_length(disk, &names::path(folder, base, names::TIMEINDEX))?;
    Ok(times.is_some_and(|times| times.abs_diff(offsets) < TIME_ENTRY_BYTES as u64))
}

fn padded_length<D: Disk>(disk: &D, path: &str) -> DiskResult<Option<u64>> {
    let file = match disk.open(path, Open::Read) {
        Err(error) if error.kind == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let length = file.length()?;
    if length < PADDED_BYTES_MIN {
        return Ok(None);
    }
    let mut last = [0; TIME_ENTRY_BYTES];
    file.read_at(length - TIME_ENTRY_BYTES as u64, &mut last)?;
    Ok((last == [0; TIME_ENTRY_BYTES]).then_some(length))
}
