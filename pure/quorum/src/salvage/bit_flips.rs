//! Reads a batch in which one bit may have flipped. Its checksum locates the bit, and confirms its length.
//!
//! Random damage to a batch of N bits passes for one flipped bit with a probability of N / 2³², and must then still decode and replay.

use record::{HEADER_BYTES, Header};
use std::borrow::Cow;

const LENGTH_AT: usize = 8;
const LENGTH_END: usize = 12;
const MAGIC_AT: usize = 16;
const MAGIC: u8 = 2;
const CRC_AT: usize = 17;
const CRC_END: usize = 21;
/// Of CRC-32C, reflected.
const POLYNOMIAL: u32 = 0x82F6_3B78;

/// The batch at the start of `bytes`, which is owned if it was corrected. Its base offset and leader epoch are not verified.
pub(super) fn first_batch(bytes: &[u8]) -> Option<(Header, Cow<'_, [u8]>)> {
    let length = u32::from_be_bytes(*bytes.get(LENGTH_AT..)?.first_chunk()?);
    let of_length =
        |length: u32| bytes.get(..LENGTH_END.checked_add(length as usize)?).filter(|batch| batch.len() >= HEADER_BYTES);
    let mut lengths = [length].into_iter().chain((0..u32::BITS).map(|bit| length ^ (1 << bit)));
    let mut batch = match lengths.find(|length| of_length(*length).is_some_and(record::crc_matches)) {
        Some(confirmed) if confirmed == length => Cow::Borrowed(of_length(length)?),
        Some(confirmed) => {
            let mut batch = of_length(confirmed)?.to_vec();
            batch[LENGTH_AT..LENGTH_END].copy_from_slice(&confirmed.to_be_bytes());
            Cow::Owned(batch)
        }
        None => Cow::Owned(with_matching_crc(of_length(length)?)?),
    };
    if batch[MAGIC_AT] != MAGIC {
        batch.to_mut()[MAGIC_AT] = MAGIC;
    }
    // A negative base offset.
    if batch[0] >= 0x80 {
        batch.to_mut()[0] ^= 0x80;
    }
    Some((Header::parse(&batch).ok().filter(|header| header.last_offset().0 < i64::MAX)?, batch))
}

/// A CRC is linear, so a flipped bit changes it by a value that depends only on the bit's distance from the end. In CRC-32C,
/// no other bit or pair of bits within 256 MiB changes it by the same value.
fn with_matching_crc(batch: &[u8]) -> Option<Vec<u8>> {
    let computed = record::crc32c(&batch[CRC_END..]);
    let syndrome = computed ^ u32::from_be_bytes(*batch[CRC_AT..].first_chunk()?);
    let mut batch = batch.to_vec();
    if syndrome.is_power_of_two() {
        batch[CRC_AT..CRC_END].copy_from_slice(&computed.to_be_bytes());
    } else {
        let syndromes = std::iter::successors(Some(POLYNOMIAL), |it| Some((it >> 1) ^ ((it & 1) * POLYNOMIAL)));
        let (bit, _) = (8 * CRC_END..8 * batch.len()).rev().zip(syndromes).find(|(_, it)| *it == syndrome)?;
        batch[bit / 8] ^= 1 << (bit % 8);
    }
    Some(batch)
}
