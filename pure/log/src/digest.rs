//! Hashes that identify batches and summarize the contents of a log. They are part of the stored format.

use record::Header;

/// A batch's checksum, unless compaction has rewritten it. Every replica that has the batch intact gets the same value.
#[must_use]
pub fn fingerprint(header: &Header) -> Option<u32> {
    (!header.lacks_records() && header.delete_horizon().is_none()).then_some(header.crc)
}

/// Adds an item to the digest of a set. The digests of disjoint sets add up, and that of an empty set is 0.
pub(crate) fn add_to_digest(digest: u32, fields: &[i64]) -> u32 {
    digest.wrapping_add(u32::try_from(hash(fields) >> 32).expect("32 bits remain"))
}

/// Uses the mixing steps of SplitMix64.
pub(crate) fn hash(fields: &[i64]) -> u64 {
    fields.iter().fold(0, |state: u64, field| {
        let mixed = (state ^ field.cast_unsigned()).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    })
}
