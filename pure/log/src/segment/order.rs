//! Checks the two fields of a batch that its CRC omits and that only its surroundings confirm: the base offset and the leader epoch.

use crate::epochs::Epochs;
use record::Header;
use std::ops::Range;
use types::{LeaderEpoch, Offset};

/// `left` reaches from the end of the previous batch to the end of the segment.
pub(crate) fn check_offsets(header: &Header, left: Range<Offset>) -> Result<(), String> {
    if header.base_offset >= left.start && header.next_offset() <= left.end { Ok(()) } else { Err(misplaced(header)) }
}

/// Whether a neighbor contradicts `epochs` with the same `epoch`. The checkpoint is then more likely wrong than both batches.
pub(crate) fn confirms_epoch(neighbor: &Header, epoch: LeaderEpoch, epochs: &Epochs) -> bool {
    neighbor.leader_epoch == epoch && epochs.contradicts(neighbor.base_offset, epoch)
}

pub(crate) fn misplaced(header: &Header) -> String {
    format!("the base offset {} of a batch is out of order", header.base_offset)
}
