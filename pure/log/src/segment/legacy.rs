//! Recognizes message formats 0 and 1, which Kafka wrote before 0.11.

use crate::disk::dyn_disk::DynFile;
use crate::disk::{DiskFile, DiskResult};
use record::Crc32;
use std::ops::Range;

/// A message begins with its offset, its size, the checksum of the rest, and the magic byte.
const SIZE_AT: usize = 8;
const CRC_AT: usize = 12;
const MAGIC_AT: usize = 16;
/// The size field of the smallest message in format 0.
const SIZE_MIN: u32 = 14;
const WINDOW_BYTES: usize = 64 << 10;

/// Whether messages in format 0 or 1 begin at `position`, of which at least one is intact.
///
/// The magic byte alone proves nothing: a power loss can zero it in a current batch.
pub fn has_legacy_messages(file: &DynFile, mut position: u64) -> DiskResult<bool> {
    let length = file.length()?;
    let mut head = [0; MAGIC_AT + 1];
    while file.read_at(position, &mut head)? == head.len() {
        let field = |at: usize| u32::from_be_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        let end = position + CRC_AT as u64 + u64::from(field(SIZE_AT));
        types::mark!("segment-begins-with-zeros", position == 0 && field(SIZE_AT) == 0);
        if head[MAGIC_AT] > 1 || field(SIZE_AT) < SIZE_MIN || end > length {
            break;
        }
        if checksum(file, position + MAGIC_AT as u64..end)? == field(CRC_AT) {
            return Ok(true);
        }
        types::mark!("legacy-magic-without-checksum");
        position = end;
    }
    Ok(false)
}

fn checksum(file: &DynFile, range: Range<u64>) -> DiskResult<u32> {
    let (mut crc, mut buffer) = (Crc32::default(), Vec::new());
    for at in range.clone().step_by(WINDOW_BYTES) {
        buffer.resize(usize::try_from(range.end - at).map_or(WINDOW_BYTES, |left| left.min(WINDOW_BYTES)), 0);
        let read = file.read_at(at, &mut buffer)?;
        crc.update(&buffer[..read]);
    }
    Ok(crc.finish())
}
