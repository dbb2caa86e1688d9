//! A cached chunk of remote records: whole batches in a temporary file.

use crate::disk::dyn_disk::DynFile;
use crate::disk::{DiskFile, DiskResult};
use crate::epochs::KnownEpochs;
use crate::error::{Error, FilePath};
use crate::range::{Dated, Expected, FileRange, Range};
use crate::segment::batches::read_batch;
use crate::segment::scan::{Found, Scan, Stop};
use crate::segment::txn_index::AbortedRange;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use types::{Offset, ProducerId, Timestamp};

/// The distance between the entries of a chunk's index.
const INDEX_INTERVAL_BYTES: u32 = 16 << 10;
/// A batch begins with its base offset and its length.
const PREFIX_BYTES: usize = 12;

#[derive(Debug)]
pub struct Chunk {
    file: DynFile,
    bytes: u32,
    /// Its first batch may begin earlier or later. Its last batch ends exactly here.
    offsets: std::ops::Range<Offset>,
    /// The base offset and position of the first batch and of some others.
    index: Vec<(Offset, u32)>,
    aborted: Vec<AbortedRange>,
    /// A part of the file was found missing from the page cache, so any part may have come from the disk since.
    is_evicted: AtomicBool,
}

/// Writes a chunk to an empty file as its bytes arrive, so that a download needs no buffer of its size.
pub struct ChunkWriter {
    file: DynFile,
    bytes: u32,
    index: Vec<(Offset, u32)>,
    /// The position of the next batch, and as much of its base offset and length as has arrived.
    batch: u32,
    prefix: Vec<u8>,
}

impl ChunkWriter {
    pub fn new(file: DynFile) -> ChunkWriter {
        ChunkWriter { file, bytes: 0, index: Vec::new(), batch: 0, prefix: Vec::new() }
    }

    /// The bytes may be garbage, because their checksum is known only at the end.
    pub fn append(&mut self, piece: &[u8]) -> DiskResult<()> {
        self.file.write_at(self.bytes.into(), &[piece])?;
        let start = self.bytes as usize;
        self.bytes = u32::try_from(start + piece.len()).expect("a chunk is below 4 GiB");
        while let Some(rest) = piece.get(self.batch as usize + self.prefix.len() - start..) {
            self.prefix.extend(rest.iter().take(PREFIX_BYTES - self.prefix.len()));
            let Some((base, length)) = parse_prefix(&self.prefix) else { break };
            if self.index.last().is_none_or(|(_, position)| self.batch - position >= INDEX_INTERVAL_BYTES) {
                self.index.push((base, self.batch));
            }
            self.batch = self.batch.saturating_add(length);
            self.prefix.clear();
        }
        Ok(())
    }

    /// The caller has verified the checksum of all bytes.
    pub fn finish(self, offsets: std::ops::Range<Offset>, aborted: Vec<AbortedRange>) -> Chunk {
        let ChunkWriter { file, bytes, index, .. } = self;
        Chunk { file, bytes, offsets, index, aborted, is_evicted: AtomicBool::new(false) }
    }
}

/// The base offset and the whole length of a batch.
fn parse_prefix(prefix: &[u8]) -> Option<(Offset, u32)> {
    let (base, length) = prefix.split_first_chunk()?;
    let length = u32::from_be_bytes(length.try_into().ok()?);
    Some((Offset(i64::from_be_bytes(*base)), length.saturating_add(u32::try_from(PREFIX_BYTES).ok()?)))
}

impl Chunk {
    #[must_use]
    pub fn offsets(&self) -> std::ops::Range<Offset> {
        self.offsets.clone()
    }

    #[must_use]
    pub fn size_bytes(&self) -> u32 {
        self.bytes
    }

    pub(crate) fn read(&self, range: &Range) -> Result<Option<FileRange>, Error> {
        let Some(first) = self.find(range.from)? else { return Ok(None) };
        let limit = self.find(range.upper)?.map_or(self.bytes, |found| found.position);
        let (available, first_length) = (limit.saturating_sub(first.position), first.end() - first.position);
        if available == 0 || first_length > range.max_bytes && !range.min_one_batch {
            return Ok(None);
        }
        let ready_length = available.min(range.max_bytes).max(first_length);
        let end = self.first_beyond(first.position + ready_length)?.map_or(self.bytes, |found| found.position);
        let (position, length) = (u64::from(first.position), end - first.position);
        let cached = self.is_cached(position, length);
        Ok(Some(FileRange {
            file: self.file.clone(),
            position,
            length,
            first_length,
            ready_length,
            is_sealed: true,
            cached,
            unverified: self.is_evicted.load(Relaxed).then(|| Arc::new(self.expected(range.from, first.position))),
        }))
    }

    fn expected(&self, from: Offset, position: u32) -> Expected {
        let indexed = self.index.iter().rfind(|(_, indexed)| *indexed <= position);
        let offsets = indexed.map_or(Offset::ZERO, |(base, _)| *base)..self.offsets.end;
        Expected { from, offsets, end: self.bytes, epochs: KnownEpochs::default() }
    }

    fn is_cached(&self, position: u64, length: u32) -> bool {
        let is_cached = self.file.is_cached(position, length.into());
        self.is_evicted.fetch_or(!is_cached, Relaxed);
        is_cached
    }

    pub(crate) fn holds(&self, piece: &FileRange) -> bool {
        self.file.is_same(&piece.file)
    }

    /// For messages. The file has no name.
    pub(crate) fn path(&self) -> FilePath {
        format!("the cached chunk of offset {}", self.offsets.start).into()
    }

    pub(crate) fn aborted_in(&self, from: Offset, piece: &FileRange) -> Result<Vec<(ProducerId, Offset)>, Error> {
        if self.aborted.is_empty() {
            return Ok(Vec::new());
        }
        let end = u32::try_from(piece.position).expect("a chunk is below 4 GiB") + piece.length;
        let upper = self.first_beyond(end)?.map_or(self.offsets.end, |found| found.header.base_offset);
        let overlapping = self.aborted.iter().filter(|range| range.overlaps(from, upper));
        Ok(overlapping.map(|range| (range.producer_id, range.first_offset)).collect())
    }

    pub(crate) fn first_at(&self, from: Offset, timestamp: Timestamp) -> Result<Option<Dated>, Error> {
        let mut position = self.find(from)?.map_or(self.bytes, |found| found.position);
        while let Some(found) = self.scan(position, |found| found.header.max_timestamp >= timestamp)? {
            let unreadable = |why| Error::Unreadable { offset: found.header.base_offset, why };
            let batch = read_batch(&self.file, found.position, &found.header)?;
            record::check_crc(&batch)
                .map_err(|why| Stop::Bad { position: found.position, why }.into_error(|| self.path()))?;
            if let Some((offset, timestamp)) = record::first_at(&batch, timestamp, from).map_err(unreadable)? {
                return Ok(Some(Dated { offset, timestamp, leader_epoch: found.header.leader_epoch }));
            }
            position = found.end();
        }
        Ok(None)
    }

    /// The first batch that ends at or after `offset`.
    fn find(&self, offset: Offset) -> Result<Option<Found>, Error> {
        if offset >= self.offsets.end {
            return Ok(None);
        }
        self.scan(self.floor(|(base, _)| *base <= offset), |found| found.header.last_offset() >= offset)
    }

    /// The first batch that ends beyond `position`.
    fn first_beyond(&self, position: u32) -> Result<Option<Found>, Error> {
        if position >= self.bytes {
            return Ok(None);
        }
        self.scan(self.floor(|(_, indexed)| *indexed <= position), |found| found.end() > position)
    }

    fn floor(&self, holds: impl Fn(&(Offset, u32)) -> bool) -> u32 {
        self.index.partition_point(holds).checked_sub(1).map_or(0, |at| self.index[at].1)
    }

    fn scan(&self, from: u32, is_wanted: impl Fn(&Found) -> bool) -> Result<Option<Found>, Error> {
        // The scan would hide an eviction.
        self.is_cached(from.into(), 1);
        let mut scan = Scan::new(&self.file, from, self.bytes);
        while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| self.path()))? {
            if is_wanted(&found) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::ChunkWriter;
    use crate::{Disk, MemoryDisk};
    use record::{Builder, Template};
    use types::{Offset, Rng, Timestamp};

    fn index_of(bytes: &[u8], piece_bytes: usize) -> Vec<(Offset, u32)> {
        let mut writer = ChunkWriter::new(
            crate::DynDisk::new(&MemoryDisk::new(1)).temporary_file("chunk").expect("the disk has space"),
        );
        bytes.chunks(piece_bytes).for_each(|piece| writer.append(piece).expect("the disk has space"));
        writer.index
    }

    #[test]
    fn the_index_does_not_depend_on_the_size_of_the_pieces() {
        let batch = |base: i64| {
            let mut builder = Builder::new(Template::default());
            builder.append(Timestamp(0), None, Some(&[0; 9000]), &[]);
            [&base.to_be_bytes(), &builder.finish()[8..]].concat()
        };
        let (bytes, length) = (Vec::from_iter((0..5).flat_map(batch)), u32::try_from(batch(0).len()).unwrap());
        for piece_bytes in [1, 5, 12, 13, length as usize, length as usize + 7, bytes.len()] {
            let expected = [(Offset(0), 0), (Offset(2), 2 * length), (Offset(4), 4 * length)];
            assert_eq!(index_of(&bytes, piece_bytes), expected, "{piece_bytes}");
        }
    }

    #[test]
    fn garbage_gives_a_bounded_index() {
        for seed in 0..200 {
            let mut rng = Rng::new(seed);
            let bytes = Vec::from_iter((0..400).map(|_| if rng.one_in(40) { 0xff } else { 0 }));
            assert_eq!(index_of(&bytes, 7).len(), 1, "seed {seed}");
        }
    }
}
