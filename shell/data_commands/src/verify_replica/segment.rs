//! Reads the intact batches of a segment file, and resumes at the next one after damage.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;
use vltava_client::Offset;
use vltava_client::batches::{HEADER_BYTES, Header, crc_matches};

const READ_BYTES: usize = 1 << 20;

pub enum Entry<'a> {
    /// A batch with a valid checksum.
    Batch(Header, &'a [u8]),
    /// This many bytes belong to no such batch.
    Damage(u64),
}

pub struct SegmentReader {
    file: File,
    offsets: Range<Offset>,
    buffer: Vec<u8>,
    /// The position in the buffer.
    position: usize,
    /// The bytes from the position to the end of the file.
    remaining: usize,
}

impl SegmentReader {
    pub fn open(path: &Path, offsets: Range<Offset>) -> io::Result<SegmentReader> {
        let file = File::open(path)?;
        let remaining = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
        Ok(SegmentReader { file, offsets, buffer: Vec::new(), position: 0, remaining })
    }

    pub fn next_entry(&mut self) -> io::Result<Option<Entry<'_>>> {
        let mut skipped = 0;
        while self.remaining > 0 {
            match self.intact_batch()? {
                Some(_) if skipped > 0 => break,
                Some(header) => return Ok(Some(Entry::Batch(header, self.take(header.size_bytes())))),
                None => skipped += self.take(1).len() as u64,
            }
        }
        Ok((skipped > 0).then_some(Entry::Damage(skipped)))
    }

    /// The header of the batch at the position, if there is one.
    fn intact_batch(&mut self) -> io::Result<Option<Header>> {
        let Ok(header) = Header::parse(self.peek(HEADER_BYTES.min(self.remaining))?) else { return Ok(None) };
        // The checksum does not cover the base offset.
        let is_in_segment = (0..=i64::from(i32::MAX)).contains(&header.base_offset.minus(self.offsets.start))
            && self.offsets.contains(&header.base_offset);
        let fits = is_in_segment && header.last_offset().0 < i64::MAX && header.size_bytes() <= self.remaining;
        Ok((fits && crc_matches(self.peek(header.size_bytes())?)).then_some(header))
    }

    fn peek(&mut self, bytes: usize) -> io::Result<&[u8]> {
        let buffered = self.buffer.len() - self.position;
        if buffered < bytes {
            self.buffer.drain(..std::mem::take(&mut self.position));
            let wanted = bytes.max(READ_BYTES).min(self.remaining) - buffered;
            if (&self.file).take(wanted as u64).read_to_end(&mut self.buffer)? < wanted {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(&self.buffer[self.position..][..bytes])
    }

    /// Consumes bytes that `peek` has buffered.
    fn take(&mut self, bytes: usize) -> &[u8] {
        self.position += bytes;
        self.remaining -= bytes;
        &self.buffer[self.position - bytes..self.position]
    }
}
