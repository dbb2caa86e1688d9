//! Reads complete batches from a segment file and verifies their checksums.

use crate::disk::DiskFile;
use crate::disk::dyn_disk::DynFile;
use crate::error::Error;
use crate::segment::scan::Stop;
use record::{Header, Invalid};
use std::ops::Range;

const BUFFER_BYTES: usize = 1 << 20;
/// For a reader that may stop after any batch.
const PART_BUFFER_BYTES: usize = 16 << 10;

/// Iterates over the complete batches of a file and verifies each checksum.
pub(crate) struct BatchReader<'a> {
    file: &'a DynFile,
    at: u32,
    end: u32,
    buffer: Vec<u8>,
    buffer_bytes: usize,
    /// The file position of the start of the buffer.
    from: u32,
}

impl<'a> BatchReader<'a> {
    pub(crate) fn new(file: &'a DynFile, end: u32) -> BatchReader<'a> {
        BatchReader { file, at: 0, end, buffer: Vec::new(), buffer_bytes: BUFFER_BYTES, from: 0 }
    }

    pub(crate) fn of_part(file: &'a DynFile, at: u32, end: u32) -> BatchReader<'a> {
        BatchReader { file, at, end, buffer: Vec::new(), buffer_bytes: PART_BUFFER_BYTES, from: at }
    }

    /// For a reader that stops after about `expected_bytes`.
    pub(crate) fn resume(file: &'a DynFile, positions: Range<u32>, expected_bytes: u64) -> BatchReader<'a> {
        let buffer_bytes = usize::try_from(expected_bytes).unwrap_or(usize::MAX).clamp(PART_BUFFER_BYTES, BUFFER_BYTES);
        BatchReader { buffer_bytes, ..BatchReader::of_part(file, positions.start, positions.end) }
    }

    pub(crate) fn position(&self) -> u32 {
        self.at
    }

    /// The header of the next batch, which is not verified.
    pub(crate) fn peek(&mut self) -> Result<Option<Header>, Stop> {
        if self.at >= self.end {
            return Ok(None);
        }
        self.hold(record::HEADER_BYTES)?;
        Header::parse(self.held()).map(Some).map_err(|why| Stop::Bad { position: self.at, why })
    }

    /// The next batch, with its header.
    pub(crate) fn next(&mut self) -> Result<Option<(Header, &[u8])>, Stop> {
        let Some(header) = self.peek()? else { return Ok(None) };
        let position = self.at;
        let bad = |why| Stop::Bad { position, why };
        let bytes = header.size_bytes();
        let left = (self.end - position) as usize;
        if bytes > left {
            return Err(bad(Invalid::Truncated { needed: bytes, found: left }));
        }
        self.hold(bytes)?;
        self.at += u32::try_from(bytes).expect("a batch within a segment is below 2 GiB");
        let start = (position - self.from) as usize;
        let batch = &self.buffer[start..start + bytes];
        record::check_crc(batch).map_err(bad)?;
        Ok(Some((header, batch)))
    }

    fn held(&self) -> &[u8] {
        &self.buffer[(self.at - self.from) as usize..]
    }

    /// Reads until the buffer holds `bytes` bytes from the current position, or the file ends.
    fn hold(&mut self, bytes: usize) -> Result<(), Stop> {
        if self.buffer.len() >= (self.at - self.from) as usize + bytes {
            return Ok(());
        }
        let (start, kept) = ((self.at - self.from) as usize, self.held().len());
        self.buffer.copy_within(start.., 0);
        self.from = self.at;
        self.buffer.resize(bytes.max(self.buffer_bytes).min((self.end - self.at) as usize), 0);
        let added = self.file.read_at(u64::from(self.at) + kept as u64, &mut self.buffer[kept..]);
        let read = kept + added.as_ref().map_or(0, |added| *added);
        self.buffer.truncate(read);
        added.map_err(Stop::Disk)?;
        match read >= bytes.min((self.end - self.at) as usize) {
            true => Ok(()),
            false => Err(Stop::Bad { position: self.at, why: Invalid::Truncated { needed: bytes, found: read } }),
        }
    }
}

/// All bytes of the batch at `position`.
pub(crate) fn read_batch(file: &DynFile, position: u32, header: &Header) -> Result<Vec<u8>, Error> {
    let mut bytes = vec![0; header.size_bytes()];
    let read = file.read_at(u64::from(position), &mut bytes)?;
    bytes.truncate(read);
    Ok(bytes)
}
