//! The job that finds where the log of a stray replica ends, without opening it as a log.

use crate::interface::strays::{LogEnd, ReadEnd};
use log::{Disk, DiskFile, DynFile, Open};
use record::{HEADER_BYTES, Header};
use types::{LeaderEpoch, Offset};

/// Headers are read in pieces of this size.
const PIECE_BYTES: usize = 64 << 10;

impl ReadEnd {
    pub(crate) fn run(self) -> Result<LogEnd, String> {
        let (mut end, files) = (LogEnd::default(), self.disk.list(&self.name).map_err(|error| error.message)?);
        if let Some(name) = files.iter().find(|name| name.ends_with(".quarantined")) {
            return Err(format!("{name} may have records that no log has"));
        }
        for name in files.iter().rev().filter(|name| name.rsplit('.').next() == Some("log")) {
            let file = self.disk.open(&format!("{}/{name}", self.name), Open::Read).map_err(|error| error.message)?;
            let length = file.length().map_err(|error| error.message)?;
            end.bytes = end.bytes.saturating_add(length);
            if end.last.is_none() {
                end.last = last_batch(&file, length).map_err(|error| format!("{name}: {error}"))?;
            }
        }
        Ok(end)
    }
}

/// A batch that the file cuts off was never acknowledged. Any other damage may hide later batches, and is an error.
fn last_batch(file: &DynFile, length: u64) -> Result<Option<(LeaderEpoch, Offset)>, String> {
    let (mut piece, mut position, mut last) = (vec![0; PIECE_BYTES], 0, None);
    loop {
        let read = file.read_at(position, &mut piece).map_err(|error| error.message)?;
        let mut at = 0;
        while let Some(bytes) = piece[..read].get(at..at + HEADER_BYTES) {
            let start = position + at as u64;
            let Ok(header) = Header::parse(bytes) else {
                return is_zero_from(file, start)?.then_some(last).ok_or(format!("no batch at position {start}"));
            };
            if start + header.size_bytes() as u64 > length {
                // Its length may be damaged instead, so a segment never counts as empty because of it.
                return Ok(last.or(Some((header.leader_epoch, header.next_offset()))));
            }
            last = Some((header.leader_epoch, header.next_offset()));
            at += header.size_bytes();
        }
        if at == 0 {
            return Ok(last);
        }
        position += at as u64;
    }
}

/// A preallocated segment ends with zeros.
fn is_zero_from(file: &DynFile, mut position: u64) -> Result<bool, String> {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let read = file.read_at(position, &mut piece).map_err(|error| error.message)?;
        if read == 0 || piece[..read].iter().any(|byte| *byte != 0) {
            return Ok(read == 0);
        }
        position += read as u64;
    }
}
