//! The parameters and the results of a read, for local segments and remote chunks alike.

use crate::disk::dyn_disk::DynFile;
use crate::epochs::KnownEpochs;
use std::sync::Arc;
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
    /// Set if the bytes may have come from the disk. They must pass [`FileRange::load`] or the reader's own verification.
    pub unverified: Option<Arc<Expected>>,
}

impl FileRange {
    /// Whether it can be sent without [`FileRange::load`].
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.cached && self.unverified.is_none()
    }
}

/// What the log knew of a range's batches when it was read.
#[derive(Debug)]
pub struct Expected {
    /// The offset that was read.
    pub(crate) from: Offset,
    /// No batch lies outside these.
    pub(crate) offsets: std::ops::Range<Offset>,
    /// The position at which the file's run of batches ends.
    pub(crate) end: u32,
    pub(crate) epochs: KnownEpochs,
}

/// A record that was found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dated {
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub leader_epoch: LeaderEpoch,
}
