//! The snappy codec. Reads and writes Java's xerial framing, and also reads the raw blocks that librdkafka writes.

use crate::Invalid;
use crate::decompress::{Chunk, Scratch};

/// The start of xerial's framing: its magic, then two version numbers.
const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const HEADER: [u8; 16] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
/// The uncompressed size of one framed block, as in Kafka's clients.
pub(crate) const BLOCK_BYTES: usize = 32 << 10;
/// The maximum expansion of snappy: a copy element yields 64 bytes from 3.
const RATIO_MAX: usize = 22;

pub(crate) fn write_header(out: &mut Vec<u8>) {
    out.extend_from_slice(&HEADER);
}

/// Compresses one block of at most `BLOCK_BYTES`.
pub(crate) fn write_block(encoder: &mut snap::raw::Encoder, plain: &[u8], out: &mut Vec<u8>) {
    let block = encoder.compress_vec(plain).expect("a block of 32 KiB is below snappy's bound");
    let length = u32::try_from(block.len()).expect("a block of 32 KiB stays small");
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(&block);
}

pub(crate) struct Snappy<'a> {
    rest: &'a [u8],
    framed: bool,
    limit_bytes: usize,
}

impl<'a> Snappy<'a> {
    pub fn new(body: &'a [u8], limit_bytes: usize) -> Snappy<'a> {
        let framed = body.starts_with(&MAGIC) && body.len() >= HEADER.len();
        Snappy { rest: body, framed, limit_bytes }
    }

    /// `None` if the bytes are malformed.
    pub fn next(&mut self, scratch: &mut Scratch) -> Result<Option<Chunk<'a>>, Invalid> {
        // Framed streams may follow each other.
        while self.framed && self.rest.starts_with(&MAGIC) {
            let Some(rest) = self.rest.get(HEADER.len()..) else { return Ok(None) };
            self.rest = rest;
        }
        if self.rest.is_empty() {
            return Ok(Some(Chunk::End));
        }
        let Some(block) = self.next_block() else { return Ok(None) };
        let Ok(length) = snap::raw::decompress_len(block) else { return Ok(None) };
        // A block's output is allocated at once, so first reject a length that its input cannot produce.
        if length > block.len().saturating_mul(RATIO_MAX) {
            return Ok(None);
        }
        if length > self.limit_bytes {
            return Err(Invalid::TooLarge { limit_bytes: self.limit_bytes });
        }
        let written = snap::raw::Decoder::new().decompress(block, scratch.plain(length));
        Ok(written.ok().map(Chunk::Written))
    }

    /// Splits off the next compressed block.
    fn next_block(&mut self) -> Option<&'a [u8]> {
        if !self.framed {
            return Some(std::mem::take(&mut self.rest));
        }
        let (length, rest) = self.rest.split_first_chunk::<4>()?;
        let (block, rest) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
        self.rest = rest;
        Some(block)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Codec;
    use crate::codec::decompress;

    #[test]
    fn hostile_lengths_are_rejected_before_allocating() {
        let bad = Err(Invalid::BadCompression { codec: Codec::Snappy });
        let claims_four_gib = [0xff, 0xff, 0xff, 0xff, 0x0f, 0];
        assert_eq!(decompress(Codec::Snappy, &claims_four_gib, usize::MAX >> 1), bad);
        let mut framed = HEADER.to_vec();
        framed.extend([0xff, 0xff, 0xff, 0xff, 1, 2, 3]);
        assert_eq!(decompress(Codec::Snappy, &framed, 1 << 20), bad);
    }
}
