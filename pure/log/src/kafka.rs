//! Recognizes partition directories that Apache Kafka wrote.

use crate::checkpoint::{Offsets, decode_offsets, decode_partition_metadata};
use crate::{Disk, DiskFile, DiskResult, ErrorKind, Open, names};
use types::{Offset, PartitionIndex, Text};

/// Exists in the root of a log directory from the first start after Kafka until all of its logs are recovered. Recovered
/// partitions are served meanwhile, so it is a checkpoint file with the base offset of each partition's last segment from Kafka.
pub const TAKEOVER_MARKER: &str = ".vltava_takeover";

/// A power loss can zero the end of our own indexes, and two small ones can have the same size by chance.
const PADDED_BYTES_MIN: u64 = 64 << 10;
const TIME_ENTRY_BYTES: usize = 12;
const MARKER_BYTES_MAX: usize = 512 << 20;

/// The content of the takeover marker. `None` if it is missing, or empty because the disk was full.
pub fn read_marker<D: Disk>(disk: &D) -> DiskResult<Option<Offsets>> {
    Ok(read_optional(disk, TAKEOVER_MARKER, MARKER_BYTES_MAX)?.and_then(|bytes| decode_offsets(&bytes)))
}

/// Whether the content of a `partition.metadata` file is Kafka's. Vltava ends it with a newline, Kafka does not.
#[must_use]
pub fn is_created_by_kafka(metadata: &[u8]) -> bool {
    decode_partition_metadata(metadata).is_some() && !metadata.ends_with(b"\n")
}

/// The offset up to which a partition's segments may be Kafka's, and not yet recovered by Vltava.
pub(crate) fn inherited_to<D: Disk>(disk: &D, folder: &str) -> DiskResult<Offset> {
    const ALL: Offset = Offset(i64::MAX);
    if has_padded_indexes(disk, folder)? {
        return Ok(ALL);
    }
    if !disk.exists(TAKEOVER_MARKER) {
        return Ok(Offset::ZERO);
    }
    let Some(bases) = read_marker(disk)? else { return Ok(ALL) };
    let listed = |(topic, index): (&str, &str)| bases.get(&(Text::from(topic), PartitionIndex(index.parse().ok()?)));
    if let Some(base) = folder.rsplit_once('-').and_then(listed) {
        return Ok(*base);
    }
    // The partition is newer than the marker, or had another name, as a future replica has.
    let path = format!("{folder}/{}", names::PARTITION_METADATA);
    let metadata = read_optional(disk, &path, crate::recover::METADATA_BYTES_MAX)?;
    Ok(if metadata.is_some_and(|metadata| is_created_by_kafka(&metadata)) { ALL } else { Offset::ZERO })
}

/// The base offset of a partition's last segment.
pub fn active_base<D: Disk>(disk: &D, folder: &str) -> DiskResult<Option<Offset>> {
    let list = disk.list(folder)?;
    let active = list.iter().rev().filter_map(|name| names::parse(name)).find(|(_, suffix)| *suffix == names::LOG);
    Ok(active.map(|(base, _)| base))
}

/// Whether Kafka had this partition open when it died. It extends both indexes of the active segment with zeros to
/// `segment.index.bytes`, and trims them when it closes the segment.
pub fn has_padded_indexes<D: Disk>(disk: &D, folder: &str) -> DiskResult<bool> {
    let Some(base) = active_base(disk, folder)? else { return Ok(false) };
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

fn read_optional<D: Disk>(disk: &D, path: &str, bytes_max: usize) -> DiskResult<Option<Vec<u8>>> {
    disk.exists(path).then(|| disk.read_small(path, bytes_max)).transpose()
}
