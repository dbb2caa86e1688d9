//! The gzip codec. Like Java, it reads concatenated members and ignores trailing bytes.

use crate::codec::MEMORY;
use crate::decompress::{Chunk, Scratch};
use crc_fast::{CrcAlgorithm, Digest, checksum};
use flate2::write::GzEncoder;
use flate2::{Compression, Decompress, FlushDecompress, Status};
use std::io::Write;

const PIECE_BYTES: usize = 64 << 10;

/// The codec state that is reused between batches.
pub(crate) type State = Option<Decompress>;

pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    /// The checksum and size of the current member's decompressed bytes.
    member: Option<(Digest, u32)>,
    is_first: bool,
}

impl<'a> Reader<'a> {
    pub fn new(body: &'a [u8], _: &mut Scratch) -> Option<Reader<'a>> {
        Some(Reader { rest: body, member: None, is_first: true })
    }

    /// `None` if the bytes are malformed.
    pub fn next(&mut self, scratch: &mut Scratch) -> Option<Chunk<'a>> {
        scratch.plain(PIECE_BYTES);
        let inflate = scratch.gzip.get_or_insert_with(|| Decompress::new(false));
        let (digest, count) = match &mut self.member {
            Some(member) => member,
            None => match skip_header(self.rest) {
                Some(rest) => {
                    inflate.reset(false);
                    (self.rest, self.is_first) = (rest, false);
                    self.member.insert((Digest::new(CrcAlgorithm::Crc32IsoHdlc), 0))
                }
                None => return (!self.is_first).then_some(Chunk::End),
            },
        };
        let before = (inflate.total_in(), inflate.total_out());
        let status = inflate.decompress(self.rest, &mut scratch.plain[..PIECE_BYTES], FlushDecompress::None).ok()?;
        let read = usize::try_from(inflate.total_in() - before.0).ok()?;
        let written = usize::try_from(inflate.total_out() - before.1).ok()?;
        self.rest = &self.rest[read..];
        digest.update(&scratch.plain[..written]);
        *count = count.wrapping_add(u32::try_from(written).ok()?);
        if status == Status::StreamEnd {
            let (trailer, rest) = self.rest.split_first_chunk::<8>()?;
            let (digest, count) = self.member.take()?;
            let expected = digest.finalize() | u64::from(count) << 32;
            if u64::from_le_bytes(*trailer) != expected {
                return None;
            }
            self.rest = rest;
        } else if read == 0 && written == 0 {
            return None;
        }
        Some(Chunk::Written(written))
    }
}

pub(crate) struct Writer(GzEncoder<Vec<u8>>);

impl Writer {
    pub fn new(level: i32, _: Option<u64>, out: Vec<u8>) -> Writer {
        let level = u32::try_from(level).map_or(Compression::default(), |level| Compression::new(level.min(9)));
        Writer(GzEncoder::new(out, level))
    }

    pub fn write(&mut self, plain: &[u8]) {
        self.0.write_all(plain).expect(MEMORY);
    }

    pub fn written_bytes(&self) -> usize {
        self.0.get_ref().len()
    }

    pub fn finish(self) -> Vec<u8> {
        self.0.finish().expect(MEMORY)
    }
}

/// The bytes after a member's header.
fn skip_header(bytes: &[u8]) -> Option<&[u8]> {
    const DEFLATE: u8 = 8;
    const HEADER_CRC: u8 = 1 << 1;
    const EXTRA: u8 = 1 << 2;
    const NAME: u8 = 1 << 3;
    const COMMENT: u8 = 1 << 4;
    let (fixed, mut rest) = bytes.split_first_chunk::<10>()?;
    let [0x1f, 0x8b, DEFLATE, flags, ..] = *fixed else {
        return None;
    };
    if flags & EXTRA != 0 {
        let (length, extra) = rest.split_first_chunk::<2>()?;
        rest = extra.get(usize::from(u16::from_le_bytes(*length))..)?;
    }
    for text in [NAME, COMMENT] {
        if flags & text != 0 {
            let end = rest.iter().position(|byte| *byte == 0)?;
            rest = &rest[end + 1..];
        }
    }
    if flags & HEADER_CRC != 0 {
        let computed = checksum(CrcAlgorithm::Crc32IsoHdlc, &bytes[..bytes.len() - rest.len()]) & 0xffff;
        let (stored, after) = rest.split_first_chunk::<2>()?;
        if u64::from(u16::from_le_bytes(*stored)) != computed {
            return None;
        }
        rest = after;
    }
    Some(rest)
}
