//! Finds the time of the first record from an offset on, for consumer lag, in the files of a partition directory.
//!
//! It needs no `Log`, so it runs on any thread while the log is in use. A file that changes under it only makes it fail.

use crate::names;
use record::{HEADER_BYTES, Header};
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use types::{Offset, Timestamp};

/// The most batch headers that a search reads, and the most segments that it opens.
const HEADERS_MAX: usize = 8192;
const SEGMENTS_MAX: usize = 4;
/// A larger batch is not read, and its newest timestamp stands for its records.
const BATCH_BYTES_MAX: usize = 2 << 20;
const INDEX_ENTRY_BYTES: u64 = 8;

/// What a consumer has yet to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    /// The timestamp of the first record.
    Since(Timestamp),
    /// Only transaction markers, or offsets that were compacted away.
    Nothing,
}

/// `files` are the names in the directory, and `open` opens one. The first local record stands for those that are only in
/// remote storage. `None` if the files do not tell, or the record has no timestamp.
pub fn first_unread<F: Read + Seek>(
    files: &[String],
    open: impl Fn(&str) -> Option<F>,
    offsets: &Range<Offset>,
) -> Option<Unread> {
    let segments = files.iter().filter_map(|name| names::parse(name)).filter(|(_, suffix)| *suffix == names::LOG);
    let mut bases = Vec::from_iter(segments.map(|(base, _)| base));
    bases.sort_unstable();
    let rest = &bases[bases.partition_point(|base| *base <= offsets.start).saturating_sub(1)..];
    let mut headers = 0..HEADERS_MAX;
    for base in rest.iter().take(SEGMENTS_MAX) {
        let open = |suffix: &str| open(&format!("{:020}.{suffix}", base.0));
        let indexed = open(names::INDEX).and_then(|mut index| indexed_position(&mut index, offsets.start.minus(*base)));
        let (mut file, mut position) = (open(names::LOG)?, indexed.unwrap_or(0));
        while let Some(bytes) = read(&mut file, position, HEADER_BYTES) {
            let header = headers.next().and(Header::parse(&bytes).ok())?;
            if header.base_offset >= offsets.end {
                return Some(Unread::Nothing);
            }
            if header.last_offset() >= offsets.start && !header.attributes.is_control() {
                let time = match header.size_bytes() <= BATCH_BYTES_MAX {
                    true => {
                        let batch =
                            read(&mut file, position, header.size_bytes()).filter(|it| record::crc_matches(it))?;
                        record::first_at(&batch, Timestamp(i64::MIN), offsets.start).ok()?.map(|(_, time)| time)
                    }
                    false => {
                        // No checksum is verified, so at least a damaged length must not pass for a large batch.
                        read(&mut file, position + header.size_bytes() as u64 - 1, 1)?;
                        Some(header.max_timestamp)
                    }
                };
                if let Some(time) = time {
                    return (time.0 >= 0).then_some(Unread::Since(time));
                }
            }
            if header.next_offset() >= offsets.end {
                return Some(Unread::Nothing);
            }
            position += header.size_bytes() as u64;
        }
    }
    None
}

/// The position in the last entry whose relative offset is below `relative`. Kafka's preallocated entries are zero.
fn indexed_position(index: &mut (impl Read + Seek), relative: i64) -> Option<u64> {
    let (mut low, mut high, mut found) = (0, index.seek(SeekFrom::End(0)).ok()? / INDEX_ENTRY_BYTES, None);
    while low < high {
        let middle = low.midpoint(high);
        let entry = u64::from_be_bytes(read(index, middle * INDEX_ENTRY_BYTES, size_of::<u64>())?.try_into().ok()?);
        if entry != 0 && i64::try_from(entry >> 32).ok()? < relative {
            (low, found) = (middle + 1, Some(entry & u64::from(u32::MAX)));
        } else {
            high = middle;
        }
    }
    found
}

fn read(file: &mut (impl Read + Seek), position: u64, length: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; length];
    file.seek(SeekFrom::Start(position)).and_then(|_| file.read_exact(&mut bytes)).ok()?;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Disk, DynDisk, Identity, Log, MemoryDisk, Origin};
    use record::{Builder, EndTransaction, Rules, Template};
    use std::io::Cursor;
    use std::sync::Arc;
    use types::{LeaderEpoch, Now, ProducerEpoch, ProducerId, Rng, Uuid};

    /// 300 records whose timestamps are 1000 plus their offsets, and a marker.
    fn stored() -> MemoryDisk {
        let (disk, identity) = (MemoryDisk::new(1), Identity { folder: "t-0".into(), topic: Uuid([1; 16]) });
        let config = Config { segment_bytes: 2000, index_interval_bytes: 300, ..Config::default() };
        let mut log = Log::create(DynDisk::new(&disk), identity, Arc::new(config), Now::default());
        let data = (0..100).map(|batch| {
            let mut builder = Builder::new(Template::default());
            (0..3).for_each(|record| builder.append(Timestamp(1000 + 3 * batch + record), None, Some(b"v"), &[]));
            builder.finish()
        });
        let template = Template { producer_id: ProducerId(1), producer_epoch: ProducerEpoch(0), ..Template::default() };
        for batch in
            data.chain([EndTransaction { commit: true, coordinator_epoch: 0 }.batch(template, Timestamp(1300))])
        {
            let mut batches = record::validate(batch, &Rules::default()).expect("it is valid");
            log.append(Now::default(), &mut batches, LeaderEpoch(0), Origin::Coordinator).expect("the disk works");
        }
        disk
    }

    fn find(disk: &MemoryDisk, from: i64, change: impl Fn(&mut Vec<u8>)) -> Option<Unread> {
        let open = |name: &str| {
            let mut bytes = disk.read_small(&format!("t-0/{name}"), usize::MAX).ok()?;
            change(&mut bytes);
            Some(Cursor::new(bytes))
        };
        first_unread(&disk.list("t-0").expect("it exists"), open, &(Offset(from)..Offset(301)))
    }

    #[test]
    fn each_offset_has_the_time_of_its_record_and_a_marker_is_no_lag() {
        let disk = stored();
        for offset in 0..300 {
            assert_eq!(find(&disk, offset, |_| ()), Some(Unread::Since(Timestamp(1000 + offset))));
        }
        assert_eq!(find(&disk, 300, |_| ()), Some(Unread::Nothing));
    }

    #[test]
    fn damaged_files_never_give_a_time_that_no_record_has() {
        let disk = stored();
        for seed in 0..2000 {
            let damage = |bytes: &mut Vec<u8>| {
                let mut rng = Rng::new(seed);
                let at =
                    usize::from(rng.next_u64().to_be_bytes()[0]) * 8 + usize::from(rng.next_u64().to_be_bytes()[0]);
                let at = at % bytes.len().max(1);
                bytes.get_mut(at).into_iter().for_each(|byte| *byte ^= rng.next_u64().to_be_bytes()[0]);
            };
            if let Some(Unread::Since(time)) = find(&disk, i64::try_from(seed % 300).expect("it is small"), damage) {
                assert!((1000..1300).contains(&time.0), "seed {seed}");
            }
        }
    }
}
