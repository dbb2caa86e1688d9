//! A segment's transaction index (`.txnindex`) in Kafka's format, and the lookup of aborted transactions for
//! `read_committed` fetches.

use crate::digest::add_to_digest;
use crate::disk::dyn_disk::DynFile;
use crate::disk::{Disk, DiskFile, Open, if_exists};
use crate::error::Error;
use crate::names;
use crate::producers::{Completed, Producers};
use crate::segment::PartitionDir;
use crate::segment::walk::reach;
use types::{Offset, ProducerId};

const VERSION: i16 = 0;
const ENTRY_BYTES: usize = 34;
const BLOCK_BYTES: usize = 120 * ENTRY_BYTES;
const BYTES_MAX: usize = 256 << 20;
/// One aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Aborted {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of the marker.
    pub last_offset: Offset,
    /// The last stable offset when the transaction ended. No transaction that is aborted later starts below it.
    pub last_stable_offset: Offset,
}

/// The offsets from an aborted transaction's first record to its marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedRange {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    pub last_offset: Offset,
}

impl AbortedRange {
    #[must_use]
    pub fn overlaps(&self, from: Offset, upper: Offset) -> bool {
        self.last_offset >= from && self.first_offset < upper
    }
}

impl Aborted {
    pub(crate) fn encode(&self) -> [u8; ENTRY_BYTES] {
        let mut out = [0; ENTRY_BYTES];
        out[..2].copy_from_slice(&VERSION.to_be_bytes());
        let fields = [self.producer_id.0, self.first_offset.0, self.last_offset.0, self.last_stable_offset.0];
        for (at, field) in fields.into_iter().enumerate() {
            out[2 + 8 * at..10 + 8 * at].copy_from_slice(&field.to_be_bytes());
        }
        out
    }

    fn decode(bytes: &[u8]) -> Option<Aborted> {
        let field = |at: usize| Some(i64::from_be_bytes(bytes.get(2 + 8 * at..10 + 8 * at)?.try_into().ok()?));
        bytes.starts_with(&VERSION.to_be_bytes()).then_some(())?;
        Some(Aborted {
            producer_id: ProducerId(field(0)?),
            first_offset: Offset(field(1)?),
            last_offset: Offset(field(2)?),
            last_stable_offset: Offset(field(3)?),
        })
    }
}

/// The digests of disjoint sets of entries add up.
pub(crate) fn digest<'a>(entries: impl IntoIterator<Item = &'a Aborted>) -> u32 {
    entries.into_iter().fold(0, |digest, it| {
        add_to_digest(digest, &[it.producer_id.0, it.first_offset.0, it.last_offset.0, it.last_stable_offset.0])
    })
}

/// Whether `expected` is the digest of the first entries.
pub(crate) fn begins_with(entries: &[Aborted], expected: u32) -> bool {
    let mut digests = entries.iter().scan(0, |sum: &mut u32, entry| {
        *sum = sum.wrapping_add(digest([entry]));
        Some(*sum)
    });
    expected == 0 || digests.any(|sum| sum == expected)
}

/// The entries of a segment's `.txnindex` up to the first invalid one, and whether there is such an entry.
pub(crate) fn read_all(dir: PartitionDir<'_>, base: Offset) -> Result<(Vec<Aborted>, bool), Error> {
    let path = names::path(dir.path, base, names::TXNINDEX);
    let bytes = if_exists(dir.disk.read_small(&path, BYTES_MAX))?.unwrap_or_default();
    let mut entries: Vec<Aborted> =
        bytes.as_chunks::<ENTRY_BYTES>().0.iter().map_while(|it| Aborted::decode(it)).collect();
    // A power loss leaves zeros, which decode. Lookups need the markers' offsets to ascend.
    let mut previous = Offset::ZERO;
    entries.retain(|entry| {
        let ascends = entry.last_offset > previous;
        previous = previous.max(entry.last_offset);
        ascends
    });
    let torn = entries.len() * ENTRY_BYTES != bytes.len();
    Ok((entries, torn))
}

/// The offset after a segment's last abort marker whose transaction began below `offset`; at least `offset`.
pub(crate) fn end_of_aborts(dir: PartitionDir<'_>, base: Offset, offset: Offset) -> Result<Offset, Error> {
    let (entries, _) = read_all(dir, base)?;
    let begun = entries.iter().filter(|it| it.first_offset < offset && it.last_offset < reach(base));
    Ok(begun.map(|it| it.last_offset.next()).fold(offset, Offset::max))
}

/// The entries of a segment's `.txnindex`, without those that a power loss has zeroed; empty if the segment has been removed.
fn read(dir: PartitionDir<'_>, base: Offset) -> Result<Vec<Aborted>, Error> {
    let index = match IndexFile::open(dir, base) {
        Err(Error::Corrupt { .. }) if !dir.disk.exists(&names::path(dir.path, base, names::LOG)) => {
            return Ok(Vec::new());
        }
        opened => opened?,
    };
    let mut entries = Vec::new();
    for block in 0..index.blocks() {
        entries.extend(index.block(block)?.into_iter().filter(|entry| entry.last_offset > Offset::ZERO));
    }
    Ok(entries)
}

/// As `read`, for a use that cannot be undone. `expected` is the digest of the entries that the log has written; later ones may follow.
pub(crate) fn read_verified(dir: PartitionDir<'_>, base: Offset, expected: u32) -> Result<Vec<Aborted>, Error> {
    let entries = read(dir, base)?;
    if begins_with(&entries, expected) || !dir.disk.exists(&names::path(dir.path, base, names::LOG)) {
        return Ok(entries);
    }
    let path = dir.describe(base, names::TXNINDEX);
    Err(Error::Corrupt { path, position: 0, why: "its entries have changed".to_owned() })
}

/// Replaces a segment's `.txnindex`; without entries there is none.
pub(crate) fn write(dir: PartitionDir<'_>, base: Offset, entries: &[Aborted]) -> Result<(), Error> {
    let path = names::path(dir.path, base, names::TXNINDEX);
    if entries.is_empty() {
        return Ok(dir.disk.remove(&path)?);
    }
    let bytes: Vec<u8> = entries.iter().flat_map(Aborted::encode).collect();
    Ok(dir.disk.write_small(&path, &bytes, false)?)
}

impl Completed {
    /// Its index entry, if it was aborted. Its marker must already be applied to `producers`.
    pub(crate) fn aborted(&self, producers: &Producers) -> Option<Aborted> {
        self.aborted.then(|| Aborted {
            producer_id: self.producer_id,
            first_offset: self.first_offset,
            last_offset: self.last_offset,
            last_stable_offset: producers.first_open().unwrap_or(self.last_offset.next()),
        })
    }
}

/// A `.txnindex` that is read in blocks, so that a fetch does not pay for the whole file.
pub(crate) struct IndexFile<'a> {
    dir: PartitionDir<'a>,
    base: Offset,
    file: DynFile,
    bytes: u64,
}

impl<'a> IndexFile<'a> {
    pub(crate) fn open(dir: PartitionDir<'a>, base: Offset) -> Result<IndexFile<'a>, Error> {
        let file = dir.open(base, names::TXNINDEX, Open::Read)?;
        let bytes = file.length()?;
        if bytes > BYTES_MAX as u64 {
            let why = "the file exceeds the maximum transaction index size".to_owned();
            return Err(Error::Corrupt { path: dir.describe(base, names::TXNINDEX), position: BYTES_MAX as u64, why });
        }
        Ok(IndexFile { dir, base, file, bytes })
    }

    pub(crate) fn blocks(&self) -> u64 {
        self.bytes.div_ceil(BLOCK_BYTES as u64)
    }

    pub(crate) fn block(&self, number: u64) -> Result<Vec<Aborted>, Error> {
        let mut buffer = [0; BLOCK_BYTES];
        let start = number * BLOCK_BYTES as u64;
        let read = self.file.read_at(start, &mut buffer)?;
        let decode = |(at, entry): (usize, &[u8])| {
            Aborted::decode(entry).ok_or_else(|| Error::Corrupt {
                path: self.dir.describe(self.base, names::TXNINDEX),
                position: start + (at * ENTRY_BYTES) as u64,
                why: "invalid transaction index entry".to_owned(),
            })
        };
        buffer[..read].chunks(ENTRY_BYTES).enumerate().map(decode).collect()
    }

    /// The first block that can list a marker at or after `from`.
    pub(crate) fn first_block(&self, from: Offset) -> Result<u64, Error> {
        let (mut low, mut high) = (0, self.blocks().saturating_sub(1));
        while low < high {
            let middle = low + (high - low) / 2;
            // Earlier releases kept entries that a power loss had zeroed. They say nothing about their neighbors.
            let below = |entry: &Aborted| entry.last_offset > Offset::ZERO && entry.last_offset < from;
            if self.block(middle)?.iter().all(below) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_use_kafkas_format() {
        let entry = Aborted {
            producer_id: ProducerId(1),
            first_offset: Offset(2),
            last_offset: Offset(3),
            last_stable_offset: Offset(4),
        };
        let mut expected = vec![0, 0];
        for field in 1_i64..=4 {
            expected.extend(field.to_be_bytes());
        }
        assert_eq!(entry.encode().to_vec(), expected);
        assert_eq!(Aborted::decode(&expected), Some(entry));
    }
}
