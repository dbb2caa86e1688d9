//! A cached chunk of remote records: whole batches in a temporary file.

use crate::scan::{Found, Scan};
use crate::timestamps::read_batch;
use crate::{AbortedRange, Dated, DiskFile, DiskResult, Error, FileRange, Range};
use record::Batches;
use types::{Offset, ProducerId, Timestamp};

/// The distance between the entries of a chunk's index.
const INDEX_INTERVAL_BYTES: u32 = 16 << 10;

#[derive(Debug)]
pub struct Chunk<F> {
    file: F,
    bytes: u32,
    /// Its first batch may begin earlier or later. Its last batch ends exactly here.
    offsets: std::ops::Range<Offset>,
    /// The base offset and position of the first batch and of some others.
    index: Vec<(Offset, u32)>,
    aborted: Vec<AbortedRange>,
}

impl<F: DiskFile> Chunk<F> {
    /// Writes `batches`, whose checksum the caller has verified, to an empty file.
    pub fn write(
        file: F,
        batches: &[u8],
        offsets: std::ops::Range<Offset>,
        aborted: Vec<AbortedRange>,
    ) -> DiskResult<Chunk<F>> {
        file.write_at(0, &[batches])?;
        let (mut index, mut bytes) = (Vec::<(Offset, u32)>::new(), 0);
        for (header, batch) in Batches::new(batches).map_while(Result::ok) {
            if index.last().is_none_or(|(_, position)| bytes - position >= INDEX_INTERVAL_BYTES) {
                index.push((header.base_offset, bytes));
            }
            bytes += u32::try_from(batch.len()).expect("a batch is below 2 GiB");
        }
        Ok(Chunk { file, bytes, offsets, index, aborted })
    }

    #[must_use]
    pub fn offsets(&self) -> std::ops::Range<Offset> {
        self.offsets.clone()
    }

    #[must_use]
    pub fn size_bytes(&self) -> u32 {
        self.bytes
    }

    pub(crate) fn read(&self, range: &Range) -> Result<Option<FileRange<F>>, Error> {
        let Some(first) = self.find(range.from)? else { return Ok(None) };
        let limit = self.find(range.upper)?.map_or(self.bytes, |found| found.position);
        let (available, first_length) = (limit.saturating_sub(first.position), first.end() - first.position);
        if available == 0 || first_length > range.max_bytes && !range.min_one_batch {
            return Ok(None);
        }
        let ready_length = available.min(range.max_bytes).max(first_length);
        let end = self.first_beyond(first.position + ready_length)?.map_or(self.bytes, |found| found.position);
        let (position, length) = (u64::from(first.position), end - first.position);
        let cached = self.file.is_cached(position, u64::from(length));
        Ok(Some(FileRange {
            file: self.file.clone(),
            position,
            length,
            first_length,
            ready_length,
            is_sealed: true,
            cached,
        }))
    }

    pub(crate) fn aborted_in(&self, from: Offset, piece: &FileRange<F>) -> Result<Vec<(ProducerId, Offset)>, Error> {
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
        let mut scan = Scan::new(&self.file, from, self.bytes);
        let name = || format!("the cached chunk of offset {}", self.offsets.start);
        while let Some(found) = scan.next().map_err(|stop| stop.into_error(name))? {
            if is_wanted(&found) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}
