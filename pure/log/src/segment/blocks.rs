//! Divides a segment's digest into blocks of about 256 KiB, so that damage leaves the digests of the other blocks comparable.
//!
//! A block is described by the value that the segment's [`Digest`] had at its end. The segment list has the last value, which is all
//! that a segment of one block needs. A larger one appends the others to `OFFSET.vltava_blocks`, 12 bytes each:
//!
//! | Field | Content |
//! |---|---|
//! | Position | Where the block ends |
//! | Digest | Of all batch headers before that position, with their offsets |
//! | Checksum | Of the segment's base offset, this entry and the previous one |
//!
//! The checksums chain the entries, so those that a reader accepts describe one version of one segment. That may be an earlier
//! version, because Kafka and earlier releases change segments without updating this file. `block_check` decides whether it applies.
//!
//! The file is never synced, and a failed write is ignored. A scrub replaces a file that is incomplete or stale.

use crate::digest::hash;
use crate::disk::{Disk, DiskFile, DiskResult, Open};
use crate::names;
use crate::segment::list::Digest;
use crate::segment::{PartitionDir, Segment};
use types::Offset;

/// A block ends with the batch that reaches this size. Sealing a segment or closing its log ends one earlier.
pub(crate) const BLOCK_BYTES: u32 = 256 << 10;

const ENTRY_BYTES: usize = 12;
/// Ten times what the largest segment needs.
const FILE_BYTES_MAX: usize = 1 << 20;

/// The end of a segment's chain of blocks. It is allocated with the first block, because most segments of an idle log have none.
#[derive(Debug, Default)]
pub(crate) struct Blocks(Option<Box<Chain>>);

#[derive(Debug, Default)]
struct Chain {
    /// The entry with which the file should end.
    written: Digest,
    unwritten: Vec<Digest>,
}

impl Blocks {
    /// For a segment that has got its digest other than by appends.
    pub(crate) fn ending_at(digest: Digest) -> Blocks {
        Blocks((digest.bytes >= BLOCK_BYTES).then(|| Box::new(Chain { written: digest, unwritten: Vec::new() })))
    }

    /// A new file has taken the place of the old one, and ends with `written`.
    pub(crate) fn continue_from(&mut self, written: Digest) {
        let chain = self.0.get_or_insert_default();
        chain.written = written;
        chain.unwritten.retain(|end| end.bytes > written.bytes);
    }

    pub(crate) fn written(&self) -> Digest {
        self.0.as_ref().map(|chain| chain.written).unwrap_or_default()
    }

    /// Takes the segment's digest after each batch.
    pub(crate) fn note(&mut self, digest: Digest) {
        if ends_block(self.last(), digest) {
            self.0.get_or_insert_default().unwritten.push(digest);
        }
    }

    fn last(&self) -> Digest {
        self.0.as_ref().map(|chain| *chain.unwritten.last().unwrap_or(&chain.written)).unwrap_or_default()
    }
}

impl Segment {
    /// Writes the blocks that are only in memory.
    pub(crate) fn write_blocks(&mut self, dir: PartitionDir<'_>) {
        let Some(chain) = &mut self.blocks.0 else { return };
        let ends = std::mem::take(&mut chain.unwritten);
        let Some(last) = ends.last() else { return };
        drop(BlockFile::of(dir, self.base).append(chain.written, &ends));
        chain.written = *last;
    }

    /// Also ends the current block, so that the file has the digest that the segment list gets.
    pub(crate) fn close_blocks(&mut self, dir: PartitionDir<'_>) {
        let is_open = self.blocks.last().bytes < self.digest.bytes;
        if let Some(chain) = self.blocks.0.as_mut().filter(|_| is_open) {
            chain.unwritten.push(self.digest);
        }
        self.write_blocks(dir);
    }
}

/// Whether the block that begins at `start` is full once the segment has this `digest`.
pub(crate) fn ends_block(start: Digest, digest: Digest) -> bool {
    digest.bytes.saturating_sub(start.bytes) >= BLOCK_BYTES
}

/// A file with the blocks of the segment at `base`.
pub(crate) struct BlockFile<'a> {
    dir: PartitionDir<'a>,
    base: Offset,
    path: String,
}

impl<'a> BlockFile<'a> {
    pub(crate) fn of(dir: PartitionDir<'a>, base: Offset) -> BlockFile<'a> {
        BlockFile { dir, base, path: names::path(dir.path, base, names::BLOCKS) }
    }

    /// Where a scrub collects them. They must not vouch for any batch until the whole segment has matched its digest.
    pub(crate) fn staged(dir: PartitionDir<'a>, base: Offset) -> BlockFile<'a> {
        BlockFile { dir, base, path: format!("{}/{}", dir.path, names::STAGED_BLOCKS) }
    }

    /// Makes a staged file that of its segment.
    pub(crate) fn install(&self) -> DiskResult<()> {
        self.dir.disk.rename(&self.path, &BlockFile::of(self.dir, self.base).path)
    }

    /// The ends of the blocks, in ascending order. Empty if the file is missing or unreadable.
    pub(crate) fn read(&self) -> Vec<Digest> {
        decode(self.base, &self.dir.disk.read_small(&self.path, FILE_BYTES_MAX).unwrap_or_default())
    }

    /// Adds the blocks that follow `previous`. The first block of a segment replaces the contents.
    pub(crate) fn append(&self, previous: Digest, ends: &[Digest]) -> DiskResult<()> {
        let file = self.dir.disk.open(&self.path, Open::Create)?;
        let length = file.length()?;
        let position = if previous.bytes == 0 { 0 } else { length - length % ENTRY_BYTES as u64 };
        if position < length {
            file.truncate(position)?;
        }
        file.write_at(position, &[&encode(self.base, previous, ends)])
    }
}

fn encode(base: Offset, previous: Digest, ends: &[Digest]) -> Vec<u8> {
    let starts = [previous].into_iter().chain(ends.iter().copied());
    let fields = starts.zip(ends).flat_map(|(start, end)| [end.bytes, end.value, checksum(base, start, *end)]);
    fields.flat_map(u32::to_be_bytes).collect()
}

/// Skips the entries that do not continue the chain.
fn decode(base: Offset, bytes: &[u8]) -> Vec<Digest> {
    let mut ends = Vec::new();
    for entry in bytes.as_chunks::<4>().0.as_chunks::<3>().0 {
        let [bytes, value, stored] = entry.map(u32::from_be_bytes);
        let (start, end): (Digest, _) = (ends.last().copied().unwrap_or_default(), Digest { bytes, value });
        if start.bytes < end.bytes && stored == checksum(base, start, end) {
            ends.push(end);
        }
    }
    ends
}

fn checksum(base: Offset, start: Digest, end: Digest) -> u32 {
    let fields = [base.0, start.bytes.into(), start.value.into(), end.bytes.into(), end.value.into()];
    u32::try_from(hash(&fields) >> 32).expect("32 bits remain")
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    fn random(rng: &mut Rng) -> Vec<Digest> {
        let (count, mut bytes) = (1 + rng.below(20), 0);
        let mut below = |bound: u64| u32::try_from(rng.below(bound)).unwrap();
        Vec::from_iter((0..count).map(|_| {
            bytes += 1 + below(1 << 20);
            Digest { bytes, value: below(1 << 32) }
        }))
    }

    #[test]
    fn a_file_yields_only_the_blocks_before_its_damage() {
        for seed in 0..500 {
            let mut rng = Rng::new(seed);
            let (base, ends) = (Offset(rng.below(1 << 62).cast_signed()), random(&mut rng));
            let mut bytes = encode(base, Digest::default(), &ends);
            assert_eq!(decode(base, &bytes), ends);
            assert_eq!(decode(base.next(), &bytes), []);
            let at = usize::try_from(rng.below(bytes.len() as u64)).unwrap();
            let before = &ends[..at / ENTRY_BYTES];
            assert_eq!(decode(base, &bytes[..at]), before);
            bytes[at] ^= 1 << rng.below(8);
            assert_eq!(decode(base, &bytes), before);
        }
    }

    #[test]
    fn the_blocks_of_another_version_do_not_continue_a_file() {
        for seed in 0..500 {
            let mut rng = Rng::new(seed);
            let (old, new, base) = (random(&mut rng), random(&mut rng), Offset(7));
            let parts = [(Digest::default(), &old[..1]), (new[0], &new[1..]), (old[0], &old[1..])];
            assert_eq!(decode(base, &parts.map(|(previous, ends)| encode(base, previous, ends)).concat()), old);
        }
    }

    #[test]
    fn the_format_is_stable() {
        let entry = encode(Offset(1), Digest::default(), &[Digest { bytes: 2, value: 3 }]);
        assert_eq!(entry, [0, 0, 0, 2, 0, 0, 0, 3, 240, 188, 55, 128]);
    }
}
