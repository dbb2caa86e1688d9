//! Examines the bytes of a segment that follow its last valid batch.

use crate::disk::DiskFile;
use crate::disk::dyn_disk::DynFile;
use crate::error::Error;
use crate::segment::batches::read_batch;
use crate::segment::scan::{Scan, Stop};
use record::{HEADER_BYTES, Header};
use types::Offset;

const WINDOW_BYTES: usize = 1 << 20;

/// Whether a complete batch that continues the log starts at or after `position`.
pub(crate) fn batch_follows(file: &DynFile, position: u32, length: u32, end: Offset) -> Result<bool, Error> {
    let mut at = position;
    let mut buffer = window(position, length);
    while (at as usize) + HEADER_BYTES <= length as usize {
        let read = file.read_at(u64::from(at), &mut buffer)?;
        if read < HEADER_BYTES {
            break;
        }
        // A preallocated segment ends in up to a gigabyte of zeros.
        let searched = if all_zero(&buffer[..read]) { 0 } else { read };
        for (start, window) in buffer[..searched].windows(HEADER_BYTES).enumerate() {
            let Ok(header) = Header::parse(window) else { continue };
            let position = at + u32::try_from(start).expect("a window is 1 MiB");
            let left = (length - position) as usize;
            if header.base_offset < end
                || header.base_offset.minus(end) > i64::from(i32::MAX)
                || header.size_bytes() > left
            {
                continue;
            }
            if record::crc_matches(&read_batch(file, position, &header)?) {
                return Ok(true);
            }
        }
        at += u32::try_from(read - HEADER_BYTES + 1).expect("a window is 1 MiB");
    }
    Ok(false)
}

/// The header of a complete batch at `position`, whatever its offsets and checksum.
pub(crate) fn header_at(file: &DynFile, position: u32, length: u32) -> Result<Option<Header>, Error> {
    match Scan::new(file, position, length).next() {
        Ok(found) => Ok(found.map(|it| it.header)),
        Err(Stop::Bad { .. }) => Ok(None),
        Err(Stop::Disk(error)) => Err(error.into()),
    }
}

/// Whether the file holds only zeros from `position` to `length`.
pub(crate) fn is_padding(file: &DynFile, position: u32, length: u32) -> Result<bool, Error> {
    let mut buffer = window(position, length);
    for at in (position..length).step_by(WINDOW_BYTES) {
        let read = file.read_at(u64::from(at), &mut buffer)?;
        if !all_zero(&buffer[..read]) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Copies the bytes at `positions` to `start` in `to`.
pub(crate) fn copy(file: &DynFile, positions: std::ops::Range<u32>, to: &DynFile, start: u32) -> Result<(), Error> {
    let (position, length) = (positions.start, positions.end);
    let mut buffer = window(position, length);
    for at in (position..length).step_by(WINDOW_BYTES) {
        let read = file.read_at(u64::from(at), &mut buffer)?;
        to.write_at(u64::from(at - position + start), &[&buffer[..read]])?;
    }
    Ok(())
}

fn window(position: u32, length: u32) -> Vec<u8> {
    vec![0; WINDOW_BYTES.min(length.saturating_sub(position) as usize)]
}

fn all_zero(bytes: &[u8]) -> bool {
    const ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()])
}
