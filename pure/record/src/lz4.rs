//! The lz4 codec. Like Kafka, it reads one complete frame and ignores trailing bytes.
//!
//! It can read linked blocks, but Kafka's clients cannot: see `validate`.

use crate::codec::MEMORY;
use crate::decompress::{Chunk, Scratch};
use lz4::{BlockMode, BlockSize, ContentChecksum, EncoderBuilder};
use lz4_flex::block::decompress_into_with_dict;
use std::io::Write;
use twox_hash::XxHash32;

const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();
/// The maximum match distance.
const WINDOW_BYTES: usize = 64 << 10;
/// The library's highest level. Kafka's levels, up to 17, only make its own library search longer.
const LEVEL_MAX: u32 = 12;

const VERSION: u8 = 0b01 << 6;
const VERSION_MASK: u8 = 0b11 << 6;
const INDEPENDENT: u8 = 1 << 5;
const BLOCK_CHECKSUMS: u8 = 1 << 4;
const CONTENT_SIZE: u8 = 1 << 3;
const CONTENT_CHECKSUM: u8 = 1 << 2;
/// The reserved bit and the dictionary bit, which no batch uses.
const UNKNOWN: u8 = 0b11;

pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    flags: u8,
    block_bytes_max: usize,
    /// The preceding decompressed bytes, if the blocks are linked.
    window: Vec<u8>,
    ended: bool,
}

/// Whether each block of the frame depends on the previous ones.
pub(crate) fn has_linked_blocks(body: &[u8]) -> bool {
    body.get(4).is_some_and(|flags| flags & INDEPENDENT == 0)
}

impl<'a> Reader<'a> {
    /// `None` if the frame header is invalid.
    pub fn new(body: &'a [u8], _: &mut Scratch) -> Option<Reader<'a>> {
        let frame = body.strip_prefix(&MAGIC)?;
        let [flags, sizes, ..] = *frame else { return None };
        if flags & VERSION_MASK != VERSION || flags & UNKNOWN != 0 || sizes & 0x8f != 0 {
            return None;
        }
        let block_bytes_max = match sizes >> 4 {
            step @ 4..=7 => 1 << (2 * step + 8),
            _ => return None,
        };
        let length = if flags & CONTENT_SIZE == 0 { 2 } else { 10 };
        let (descriptor, rest) = frame.split_at_checked(length)?;
        let (checksum, rest) = rest.split_first()?;
        let [_, computed, ..] = XxHash32::oneshot(0, descriptor).to_le_bytes();
        (*checksum == computed).then_some(Reader { rest, flags, block_bytes_max, window: Vec::new(), ended: false })
    }

    /// `None` if the bytes are malformed.
    pub fn next(&mut self, scratch: &mut Scratch) -> Option<Chunk<'a>> {
        const UNCOMPRESSED: u32 = 1 << 31;
        if self.ended {
            return Some(Chunk::End);
        }
        let size = self.number()?;
        let bytes = usize::try_from(size & !UNCOMPRESSED).ok()?;
        if bytes == 0 {
            // Kafka does not verify the content checksum: the batch's checksum covers it.
            if self.flags & CONTENT_CHECKSUM != 0 {
                self.number()?;
            }
            self.ended = true;
            return Some(Chunk::End);
        }
        if bytes > self.block_bytes_max {
            return None;
        }
        let (block, rest) = self.rest.split_at_checked(bytes)?;
        self.rest = rest;
        if self.flags & BLOCK_CHECKSUMS != 0 && self.number()? != XxHash32::oneshot(0, block) {
            return None;
        }
        let linked = self.flags & INDEPENDENT == 0;
        if size & UNCOMPRESSED != 0 {
            if linked {
                self.extend_window(block);
            }
            return Some(Chunk::Given(block));
        }
        let plain = scratch.plain(self.block_bytes_max);
        let written = match linked {
            false => {
                let capacity = i32::try_from(plain.len()).ok()?;
                lz4::block::decompress_to_buffer(block, Some(capacity), plain).ok()?
            }
            true => {
                let written = decompress_into_with_dict(block, plain, &self.window).ok()?;
                self.extend_window(&plain[..written]);
                written
            }
        };
        Some(Chunk::Written(written))
    }

    fn number(&mut self) -> Option<u32> {
        let (number, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(u32::from_le_bytes(*number))
    }

    fn extend_window(&mut self, plain: &[u8]) {
        let new = &plain[plain.len().saturating_sub(WINDOW_BYTES)..];
        let stale = (self.window.len() + new.len()).saturating_sub(WINDOW_BYTES);
        self.window.drain(..stale);
        self.window.extend_from_slice(new);
    }
}

pub(crate) struct Writer(lz4::Encoder<Vec<u8>>);

impl Writer {
    /// Kafka reads only independent blocks.
    pub fn new(level: i32, _: Option<u64>, out: Vec<u8>) -> Writer {
        let encoder = EncoderBuilder::new()
            .level(u32::try_from(level).unwrap_or(0).min(LEVEL_MAX))
            .block_mode(BlockMode::Independent)
            .block_size(BlockSize::Max64KB)
            .checksum(ContentChecksum::NoChecksum)
            .build(out);
        Writer(encoder.expect("lz4 finds the memory it needs"))
    }

    pub fn write(&mut self, plain: &[u8]) {
        self.0.write_all(plain).expect(MEMORY);
    }

    pub fn written_bytes(&self) -> usize {
        self.0.writer().len()
    }

    pub fn finish(self) -> Vec<u8> {
        let (out, result) = self.0.finish();
        result.expect(MEMORY);
        out
    }
}
