//! Compression with gzip, snappy, lz4 and zstd, and size-limited decompression of a whole batch.

use crate::decompress::Decompressor;
use crate::{Codec, Invalid, gzip, lz4, snappy, zstd};

/// Kafka's default levels, for those codecs that have levels.
pub const GZIP_LEVEL_DEFAULT: i32 = -1;
pub const LZ4_LEVEL_DEFAULT: i32 = 9;
pub const ZSTD_LEVEL_DEFAULT: i32 = 3;

impl Codec {
    /// Kafka's default compression level, or 0 if the codec has no levels.
    #[must_use]
    pub fn default_level(self) -> i32 {
        match self {
            Codec::None | Codec::Snappy => 0,
            Codec::Gzip => GZIP_LEVEL_DEFAULT,
            Codec::Lz4 => LZ4_LEVEL_DEFAULT,
            Codec::Zstd => ZSTD_LEVEL_DEFAULT,
        }
    }

    /// Whether the codec is enabled in this build. gzip, lz4 and zstd are Cargo features.
    #[must_use]
    pub const fn is_enabled(self) -> bool {
        match self {
            Codec::None | Codec::Snappy => true,
            Codec::Gzip => cfg!(feature = "gzip"),
            Codec::Lz4 => cfg!(feature = "lz4"),
            Codec::Zstd => cfg!(feature = "zstd"),
        }
    }
}

pub(crate) const MEMORY: &str = "writing to memory does not fail";

/// A streaming compressor.
pub(crate) enum Encoder {
    None(Vec<u8>),
    Gzip(gzip::Writer),
    /// With the uncompressed bytes that do not fill a block yet.
    Snappy(Box<snap::raw::Encoder>, Vec<u8>, Vec<u8>),
    Lz4(lz4::Writer),
    Zstd(zstd::Writer),
}

impl Encoder {
    /// Appends to `out`. `level` is clamped to the codec's range. `plain_bytes` is the uncompressed size, if known.
    pub fn new(codec: Codec, level: i32, plain_bytes: Option<u64>, mut out: Vec<u8>) -> Encoder {
        match codec {
            Codec::None => Encoder::None(out),
            Codec::Gzip => Encoder::Gzip(gzip::Writer::new(level, plain_bytes, out)),
            Codec::Snappy => {
                snappy::write_header(&mut out);
                Encoder::Snappy(Box::new(snap::raw::Encoder::new()), Vec::new(), out)
            }
            Codec::Lz4 => Encoder::Lz4(lz4::Writer::new(level, plain_bytes, out)),
            Codec::Zstd => Encoder::Zstd(zstd::Writer::new(level, plain_bytes, out)),
        }
    }

    pub fn write(&mut self, plain: &[u8]) {
        match self {
            Encoder::None(out) => out.extend_from_slice(plain),
            Encoder::Gzip(writer) => writer.write(plain),
            Encoder::Snappy(encoder, waiting, out) => write_snappy(encoder, waiting, plain, out),
            Encoder::Lz4(writer) => writer.write(plain),
            Encoder::Zstd(writer) => writer.write(plain),
        }
    }

    /// The size of the output so far. A codec may still buffer more.
    pub fn written_bytes(&self) -> usize {
        match self {
            Encoder::None(out) | Encoder::Snappy(_, _, out) => out.len(),
            Encoder::Gzip(writer) => writer.written_bytes(),
            Encoder::Lz4(writer) => writer.written_bytes(),
            Encoder::Zstd(writer) => writer.written_bytes(),
        }
    }

    pub fn finish(self) -> Vec<u8> {
        match self {
            Encoder::None(out) => out,
            Encoder::Gzip(writer) => writer.finish(),
            Encoder::Snappy(mut encoder, waiting, mut out) => {
                if !waiting.is_empty() {
                    snappy::write_block(&mut encoder, &waiting, &mut out);
                }
                out
            }
            Encoder::Lz4(writer) => writer.finish(),
            Encoder::Zstd(writer) => writer.finish(),
        }
    }
}

fn write_snappy(encoder: &mut snap::raw::Encoder, waiting: &mut Vec<u8>, mut plain: &[u8], out: &mut Vec<u8>) {
    if !waiting.is_empty() {
        let (first, rest) = plain.split_at(plain.len().min(snappy::BLOCK_BYTES - waiting.len()));
        waiting.extend_from_slice(first);
        plain = rest;
        if waiting.len() < snappy::BLOCK_BYTES {
            return;
        }
        snappy::write_block(encoder, waiting, out);
        waiting.clear();
    }
    let (blocks, rest) = plain.as_chunks::<{ snappy::BLOCK_BYTES }>();
    waiting.extend_from_slice(rest);
    blocks.iter().for_each(|block| snappy::write_block(encoder, block, out));
}

/// Appends the compressed form of `plain` to `out`.
pub fn compress(codec: Codec, level: i32, plain: &[u8], out: &mut Vec<u8>) {
    let size = u64::try_from(plain.len()).expect("sizes fit 64 bits");
    let mut encoder = Encoder::new(codec, level, Some(size), std::mem::take(out));
    encoder.write(plain);
    *out = encoder.finish();
}

/// Decompresses all of `body`, which must give at most `limit_bytes`.
pub fn decompress(codec: Codec, body: &[u8], limit_bytes: usize) -> Result<Vec<u8>, Invalid> {
    let mut pieces = Decompressor::new(codec, body, limit_bytes)?;
    let mut plain = Vec::new();
    while pieces.refill()? {
        if pieces.held().len() > limit_bytes - plain.len() {
            return Err(Invalid::TooLarge { limit_bytes });
        }
        plain.extend_from_slice(pieces.held());
    }
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lz4_flex::frame::{FrameEncoder, FrameInfo};
    use std::io::Write;

    fn text(bytes: usize) -> Vec<u8> {
        b"the river of Prague ".iter().copied().cycle().take(bytes).collect()
    }

    fn check(codec: Codec, body: &[u8], plain: &[u8]) {
        assert_eq!(decompress(codec, body, plain.len()).as_deref(), Ok(plain), "{codec}");
        if !plain.is_empty() {
            let limit_bytes = plain.len() - 1;
            assert_eq!(decompress(codec, body, limit_bytes), Err(Invalid::TooLarge { limit_bytes }), "{codec}");
        }
    }

    #[test]
    fn every_size_and_level_round_trips() {
        for codec in Codec::ALL {
            for bytes in [0, 1, 32 << 10, (32 << 10) + 1, 300_000] {
                for level in [i32::MIN, -1, 0, 1, 9, 17, 19] {
                    let (plain, mut body) = (text(bytes), Vec::new());
                    compress(codec, level, &plain, &mut body);
                    check(codec, &body, &plain);
                }
            }
        }
    }

    #[test]
    fn reads_the_framing_variants_of_other_producers() {
        let plain = text(200_000);
        check(Codec::Snappy, &snap::raw::Encoder::new().compress_vec(&plain).unwrap(), &plain);

        let info = FrameInfo::new()
            .block_mode(lz4_flex::frame::BlockMode::Linked)
            .block_size(lz4_flex::frame::BlockSize::Max1MB)
            .block_checksums(true)
            .content_checksum(true)
            .content_size(Some(200_000));
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&plain).unwrap();
        check(Codec::Lz4, &encoder.finish().unwrap(), &plain);

        let (mut two_members, mut whole_window) = (Vec::new(), Vec::new());
        compress(Codec::Gzip, 1, &plain[..100], &mut two_members);
        compress(Codec::Gzip, 9, &plain[100..], &mut two_members);
        check(Codec::Gzip, &two_members, &plain);

        // Unknown size at the highest level: the largest window that a producer can request.
        ::zstd::stream::copy_encode(&plain[..], &mut whole_window, 22).unwrap();
        check(Codec::Zstd, &whole_window, &plain);
    }

    #[test]
    fn a_higher_lz4_level_compresses_better() {
        let mut rng = types::Rng::new(5);
        let words = ["river ", "bridge ", "castle ", "letter ", "trial ", "door ", "clerk ", "law "];
        let plain: Vec<u8> = (0..20_000).flat_map(|_| words[usize::try_from(rng.below(8)).unwrap()].bytes()).collect();
        let size = |level| {
            let mut out = Vec::new();
            compress(Codec::Lz4, level, &plain, &mut out);
            check(Codec::Lz4, &out, &plain);
            out.len()
        };
        assert!(size(12) <= size(9) && size(9) < size(1));
    }

    #[test]
    fn garbage_fails_to_decompress() {
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            assert!(decompress(codec, &[0x80; 40], 1 << 20).is_err(), "{codec}");
        }
    }
}
