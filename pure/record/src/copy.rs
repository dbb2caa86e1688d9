//! Batches that are copied into another topic or cluster.

use crate::{HEADER_BYTES, Header};
use types::{LeaderEpoch, ProducerId};

/// No cluster hands out an id with this bit.
const COPIED_PRODUCER_BIT: i64 = 1 << 62;

/// The id of a producer in a copy. Under the original id, the records of a new producer would be taken for duplicates.
#[must_use]
pub fn copied_producer(id: ProducerId) -> ProducerId {
    ProducerId(id.0 | COPIED_PRODUCER_BIT)
}

#[must_use]
pub fn is_copied_producer(id: ProducerId) -> bool {
    id > ProducerId::NONE && copied_producer(id) == id
}

/// The header of a complete batch in a copy. Verify the checksum first, because this may compute a new one.
#[must_use]
pub fn copied_header(header: &Header, batch: &[u8], leader_epoch: LeaderEpoch) -> Header {
    let copy = Header { leader_epoch, ..*header };
    match header.has_producer() && !is_copied_producer(header.producer_id) {
        true => header_with_producer(&copy, batch, copied_producer(header.producer_id)),
        false => copy,
    }
}

/// The header of a complete batch under another producer id. Verify the checksum first, because this computes a new one.
#[must_use]
pub fn header_with_producer(header: &Header, batch: &[u8], producer_id: ProducerId) -> Header {
    let mut changed = Header { producer_id, ..*header };
    changed.seal(&batch[HEADER_BYTES..]);
    changed
}
