//! The index of a small segment, stored after the records in its only data object, which saves a write.
//!
//! A segment of up to 4 MiB gets a trailer, at the position `BYTES` of its entry in the
//! manifest. Its index still has an object of its own if it is above 1 MiB, or if the segment has transaction markers,
//! whose outcomes must survive the loss of one object. A manifest does not say where an index is, so a reader tries the
//! trailer first. Empty lines pad a trailer to a multiple of 509 bytes, so that a listing still shows a truncation.

use crate::document::Decoded;
use crate::{Bucket, Error, Extent, Index, PartitionKeys, Result};
use bytes::Bytes;
use record::Batches;

/// A larger segment always has an index object.
const RECORD_BYTES_MAX: u64 = 4 << 20;
const BYTES_MAX: u64 = 1 << 20;
pub(crate) const OBJECT_BYTES_MAX: u64 = RECORD_BYTES_MAX + BYTES_MAX;
/// A prime, so that losing whole sectors does not leave whole blocks.
const BLOCK_BYTES: usize = 509;

pub(crate) fn is_possible(segment: &Extent) -> bool {
    segment.parts == 1 && (1..=RECORD_BYTES_MAX).contains(&segment.bytes)
}

/// Whether a data object of this size has the segment's records and a trailer.
pub(crate) fn fits(segment: &Extent, object_bytes: u64) -> bool {
    let bytes = object_bytes.saturating_sub(segment.bytes);
    is_possible(segment) && (1..=BYTES_MAX).contains(&bytes) && bytes.is_multiple_of(BLOCK_BYTES as u64)
}

/// `None` if the segment or its index is too large.
pub(crate) fn encode(segment: &Extent, index: &Index) -> Option<Bytes> {
    let is_small = is_possible(segment) && index.memory_bytes() as u64 <= BYTES_MAX;
    is_small.then(|| index.lines().finish_padded("index", BLOCK_BYTES)).filter(|it| it.len() as u64 <= BYTES_MAX)
}

/// `None` if the segment has no trailer.
pub(crate) fn read(bucket: &dyn Bucket, keys: &PartitionKeys, segment: &Extent) -> Result<Option<Index>> {
    if !is_possible(segment) {
        return Ok(None);
    }
    let (key, mut bytes) = (keys.part(segment, 0), Vec::new());
    // The last byte of the records tells an object without a trailer from a truncated one.
    bucket.get_range(&key, segment.bytes - 1..segment.bytes + BYTES_MAX, &mut |piece| {
        bytes.extend_from_slice(piece);
        Ok(())
    })?;
    match &bytes[..] {
        [] => Err("it is truncated".to_owned()),
        [_] => Ok(None),
        [_, trailer @ ..] => Index::decode(trailer).and_then(|index| index.matching(segment)).map(Some),
    }
    .map_err(|why| Error::corrupt(bucket, &key, why))
}

/// The index in a whole data object that no manifest describes.
pub(crate) fn find(object: &[u8]) -> Decoded<Index> {
    // A record may look like a trailer, and the length of a damaged batch may be wrong.
    let batches = Batches::new(object).map_while(std::result::Result::ok).map(|(_, batch)| batch);
    let intact: usize = batches.take_while(|batch| record::crc_matches(batch)).map(<[u8]>::len).sum();
    let mut starts = (intact..=object.len()).rev().step_by(BLOCK_BYTES);
    let start = starts.find(|at| object[*at..].starts_with(b"vltava-index ")).ok_or("it has no index")?;
    Index::decode(&object[start..])
}
