//! The parameters and the results of a read, for local segments and remote chunks alike.

use crate::disk::dyn_disk::DynFile;
use types::{LeaderEpoch, Offset, Timestamp};

/// The parameters of a read.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    /// The first batch is the one that contains this offset, or the next one if the offset was removed.
    pub from: Offset,
    /// No batch at or above this offset.
    pub upper: Offset,
    pub max_bytes: u32,
    /// Return the first batch even if it exceeds `max_bytes`.
    pub min_one_batch: bool,
}

/// Consecutive batches in a file.
#[derive(Clone, Debug)]
pub struct FileRange {
    pub file: DynFile,
    pub position: u64,
    pub length: u32,
    /// The length of the first batch. A shorter response is useless to the reader.
    pub first_length: u32,
    /// The exact number of bytes available, up to `max_bytes`. Unlike `length`, it includes a partial last batch.
    pub ready_length: u32,
    /// The segment is sealed and entirely visible to the reader.
    pub is_sealed: bool,
    /// The range can probably be sent without blocking on the disk.
    pub cached: bool,
}

/// A record that was found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dated {
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub leader_epoch: LeaderEpoch,
}
