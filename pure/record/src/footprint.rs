//! Estimates the memory that decompressing a batch takes, from its frame and block headers alone.

use crate::{Codec, HEADER_BYTES, Header, snappy};

const ZSTD_MAGIC: u32 = 0xfd2f_b528;
/// The magic of a skippable frame, without its lowest four bits.
const SKIPPABLE_MAGIC: u32 = 0x184d_2a50;
/// The most that one zstd block yields.
const ZSTD_BLOCK_BYTES: u64 = 128 << 10;
/// The decoder rejects a larger window.
const ZSTD_WINDOW_BYTES_MAX: u64 = 128 << 20;

/// An upper bound of the history or block that decompressing the batch holds at once. Gzip and LZ4 count as nothing, because
/// their formats limit it to a few MiB. For a malformed batch, it covers the part before the error.
#[must_use]
pub fn decompression_bytes(batch: &[u8]) -> usize {
    let (Ok(header), Some(body)) = (Header::parse(batch), batch.get(HEADER_BYTES..)) else { return 0 };
    match header.attributes.codec() {
        Ok(Codec::Zstd) => usize::try_from(zstd_history_bytes(body)).unwrap_or(usize::MAX),
        Ok(Codec::Snappy) => snappy::largest_block_bytes(body),
        Ok(Codec::None | Codec::Gzip | Codec::Lz4) | Err(_) => 0,
    }
}

fn zstd_history_bytes(mut rest: &[u8]) -> u64 {
    let mut most = 0;
    while let Some(magic) = take(&mut rest, 4) {
        if magic & !0xf == u64::from(SKIPPABLE_MAGIC) {
            let length = take(&mut rest, 4).unwrap_or(0);
            skip(&mut rest, length);
        } else if let Some(bytes) = (magic == u64::from(ZSTD_MAGIC)).then(|| zstd_frame(&mut rest)).flatten() {
            most = most.max(bytes);
        } else {
            break;
        }
    }
    most.min(ZSTD_WINDOW_BYTES_MAX)
}

/// Skips a frame after its magic (RFC 8878). A frame touches no more of its window than its blocks yield.
fn zstd_frame(rest: &mut &[u8]) -> Option<u64> {
    let descriptor = take(rest, 1)?;
    let (is_single_segment, has_checksum) = (descriptor & 0x20 != 0, descriptor & 0x04 != 0);
    let window = match is_single_segment {
        true => u64::MAX,
        false => take(rest, 1).map(|byte| (1024_u64 << (byte >> 3)) / 8 * (8 + (byte & 7)))?,
    };
    let dictionary_id_bytes = (1 << (descriptor & 3)) / 2;
    let content_size_bytes = if descriptor >> 6 == 0 { u64::from(is_single_segment) } else { 1 << (descriptor >> 6) };
    skip(rest, dictionary_id_bytes + content_size_bytes);
    let mut yielded = 0;
    while let Some(block) = take(rest, 3) {
        let (is_last, is_run, length) = (block & 1 != 0, (block >> 1) & 3 == 1, block >> 3);
        yielded += ZSTD_BLOCK_BYTES;
        skip(rest, if is_run { 1 } else { length });
        if is_last {
            break;
        }
    }
    skip(rest, if has_checksum { 4 } else { 0 });
    Some(window.min(yielded))
}

/// Reads a little-endian number.
fn take(rest: &mut &[u8], bytes: usize) -> Option<u64> {
    Some(rest.split_off(..bytes)?.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn skip(rest: &mut &[u8], bytes: u64) {
    *rest = usize::try_from(bytes).ok().and_then(|bytes| rest.get(bytes..)).unwrap_or_default();
}

#[cfg(test)]
#[cfg(feature = "zstd")]
mod tests {
    use super::*;
    use std::io::Write;
    use types::Rng;

    /// A frame without a content size, as Java writes it.
    fn frame(window_log: u32, has_checksum: bool, plain: &[u8]) -> Vec<u8> {
        let mut encoder = ::zstd::stream::Encoder::new(Vec::new(), 1).unwrap();
        encoder.window_log(window_log).unwrap();
        encoder.include_checksum(has_checksum).unwrap();
        encoder.write_all(plain).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn a_frame_takes_its_window_or_what_it_yields() {
        let plain = vec![0; 6 << 20];
        assert_eq!(zstd_history_bytes(&frame(21, false, &plain)), 2 << 20);
        assert!((6 << 20..7 << 20).contains(&zstd_history_bytes(&frame(27, false, &plain))));
        assert!(zstd_history_bytes(&frame(27, false, b"small")) <= 2 * ZSTD_BLOCK_BYTES);
    }

    #[test]
    fn no_frame_hides_behind_others() {
        let large = frame(22, false, &vec![0; 5 << 20]);
        for seed in 0..100 {
            let (mut rng, mut body) = (Rng::new(seed), Vec::new());
            for _ in 0..rng.below(4) {
                let plain = Vec::from_iter((0..rng.below(70_000)).map(|at| (at * rng.below(2)).to_le_bytes()[0]));
                body.extend(match rng.below(3) {
                    0 => frame(17, rng.one_in(2), &plain),
                    1 => ::zstd::bulk::compress(&plain, 1).unwrap(),
                    _ => [&(SKIPPABLE_MAGIC + 3).to_le_bytes()[..], &[2, 0, 0, 0, 7, 7]].concat(),
                });
            }
            body.extend(&large);
            assert_eq!(zstd_history_bytes(&body), 4 << 20, "seed {seed}");
        }
    }
}
