//! Streaming decompression. Only one chunk is held at a time, so a batch may expand beyond the available memory.
//! Buffers and codec contexts are reused between batches.

use crate::snappy::Snappy;
use crate::{Codec, Invalid, gzip, lz4, zstd};
use std::cell::Cell;
use types::limits::PLAIN_BATCH_BYTES_MAX;

/// The next chunk of decompressed data.
pub(crate) enum Chunk<'a> {
    /// Bytes that the batch stores uncompressed.
    Given(&'a [u8]),
    /// This many bytes at the start of the scratch buffer.
    Written(usize),
    End,
}

/// A reusable output buffer and codec contexts.
#[derive(Default)]
pub(crate) struct Scratch {
    pub plain: Vec<u8>,
    pub gzip: gzip::State,
    pub zstd: zstd::State,
}

impl Scratch {
    /// A buffer of `bytes` bytes to write to. Its content is unspecified.
    pub fn plain(&mut self, bytes: usize) -> &mut [u8] {
        if self.plain.len() < bytes {
            // Unlike `resize`, this touches no page, so the part that small batches never reach takes no memory.
            self.plain = Vec::new();
            self.plain = vec![0; bytes];
        }
        &mut self.plain[..bytes]
    }

    fn size_bytes(&self) -> usize {
        self.plain.capacity() + zstd::state_bytes(&self.zstd)
    }
}

/// The maximum size of the scratch state that a thread caches.
const SPARE_BYTES_MAX: usize = 5 << 20;

thread_local! {
    /// Cached between batches to avoid allocation. It does not affect results.
    static SPARE: Cell<Option<Box<Scratch>>> = const { Cell::new(None) };
}

/// Frees the buffers and codec contexts that this thread has cached, for a thread that may not decompress again soon.
pub fn release_buffers() {
    drop(SPARE.take());
}

enum Stream<'a> {
    Plain(&'a [u8]),
    Gzip(Box<gzip::Reader<'a>>),
    Snappy(Snappy<'a>),
    Lz4(lz4::Reader<'a>),
    Zstd(zstd::Reader<'a>),
}

pub(crate) struct Decompressor<'a> {
    codec: Codec,
    stream: Stream<'a>,
    scratch: Option<Box<Scratch>>,
    given: Option<&'a [u8]>,
    /// The unread range of the scratch buffer, if `given` is `None`.
    start: usize,
    end: usize,
    read_bytes: u64,
}

impl<'a> Decompressor<'a> {
    /// Starts decompressing a batch's records. `limit_bytes` bounds a block that its codec must decompress at once.
    pub fn new(codec: Codec, body: &'a [u8], limit_bytes: usize) -> Result<Decompressor<'a>, Invalid> {
        if !codec.is_enabled() {
            return Err(Invalid::MissingCodec { codec });
        }
        let bad = Invalid::BadCompression { codec };
        let mut scratch = match codec {
            Codec::None => None,
            _ => Some(SPARE.take().unwrap_or_default()),
        };
        let stream = match (codec, &mut scratch) {
            (Codec::Gzip, Some(scratch)) => Stream::Gzip(Box::new(gzip::Reader::new(body, scratch).ok_or(bad)?)),
            (Codec::Snappy, _) => Stream::Snappy(Snappy::new(body, limit_bytes)),
            (Codec::Lz4, Some(scratch)) => Stream::Lz4(lz4::Reader::new(body, scratch).ok_or(bad)?),
            (Codec::Zstd, Some(scratch)) => Stream::Zstd(zstd::Reader::new(body, scratch).ok_or(bad)?),
            (Codec::None, _) | (_, None) => Stream::Plain(body),
        };
        Ok(Decompressor { codec, stream, scratch, given: None, start: 0, end: 0, read_bytes: 0 })
    }

    /// The unread part of the current chunk.
    #[inline(always)]
    pub fn held(&self) -> &[u8] {
        match (self.given, &self.scratch) {
            (Some(given), _) => given,
            (None, Some(scratch)) => &scratch.plain[self.start..self.end],
            (None, None) => &[],
        }
    }

    /// Skips `count` bytes, which the current chunk must hold.
    #[inline(always)]
    pub fn consume(&mut self, count: usize) {
        match &mut self.given {
            Some(given) => *given = &given[count..],
            None => self.start += count,
        }
    }

    /// The number of bytes decompressed so far.
    pub fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Replaces the current chunk with the next. Returns false at the end.
    pub fn refill(&mut self) -> Result<bool, Invalid> {
        (self.given, self.start, self.end) = (None, 0, 0);
        loop {
            if self.read_bytes > PLAIN_BATCH_BYTES_MAX {
                let limit_bytes = usize::try_from(PLAIN_BATCH_BYTES_MAX).unwrap_or(usize::MAX);
                return Err(Invalid::TooLarge { limit_bytes });
            }
            let next = match (&mut self.stream, &mut self.scratch) {
                (Stream::Plain(body), _) => match std::mem::take(body) {
                    [] => Some(Chunk::End),
                    body => Some(Chunk::Given(body)),
                },
                (Stream::Gzip(stream), Some(scratch)) => stream.next(scratch),
                (Stream::Snappy(stream), Some(scratch)) => stream.next(scratch)?,
                (Stream::Lz4(stream), Some(scratch)) => stream.next(scratch),
                (Stream::Zstd(stream), Some(scratch)) => stream.next(scratch),
                (_, None) => None,
            };
            match next.ok_or(Invalid::BadCompression { codec: self.codec })? {
                Chunk::Given([]) | Chunk::Written(0) => {}
                Chunk::Given(piece) => {
                    self.given = Some(piece);
                    self.read_bytes += piece.len() as u64;
                    return Ok(true);
                }
                Chunk::Written(count) => {
                    self.end = count;
                    self.read_bytes += count as u64;
                    return Ok(true);
                }
                Chunk::End => return Ok(false),
            }
        }
    }
}

impl Drop for Decompressor<'_> {
    fn drop(&mut self) {
        if let Some(scratch) = self.scratch.take().filter(|scratch| scratch.size_bytes() <= SPARE_BYTES_MAX) {
            // Fails only if the thread is exiting, and then it is not needed.
            let _ = SPARE.try_with(|spare| spare.set(Some(scratch)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decompression_stops_at_the_size_limit() {
        let zeros = std::io::Read::take(std::io::repeat(0), PLAIN_BATCH_BYTES_MAX + (1 << 20));
        let body = ::zstd::stream::encode_all(zeros, 1).expect("writing to memory does not fail");
        assert!(body.len() < 1 << 20, "an ordinary producer may send as much");
        let mut pieces = Decompressor::new(Codec::Zstd, &body, usize::MAX).expect("a frame");
        let end = loop {
            match pieces.refill() {
                Ok(true) => {}
                other => break other,
            }
        };
        assert!(matches!(end, Err(Invalid::TooLarge { .. })), "{end:?}");
    }
}
