//! Turns the batches of a fetch response into the continuation of a mirror's log.
//!
//! A copied batch differs only in its leader epoch and producer id. Each gap becomes a filler, an empty batch without a
//! producer, so that replication, recovery and repair never see a jump in the offsets.
//!
//! The leader epoch is this cluster's. The producer id gets bit 62, so that no new producer collides with it.

use super::halt::Halt;
use record::{Attributes, Batches, EndTransaction, HEADER_BYTES, Header, Invalid, Template};
use types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// Each spans up to 2^31 offsets, and then takes a segment. A wider gap needs several appends.
const FILLERS_MAX: usize = 64;

/// Batches that begin at a log's end.
pub(crate) struct Continuation {
    pub bytes: Vec<u8>,
    pub end: Offset,
    leader_epoch: LeaderEpoch,
    /// The last batch that is from the source, with the source's leader epoch.
    pub last: Option<Header>,
    /// The source has removed records within these offsets.
    pub lacks_records: bool,
    /// This cluster's own producers whose transactions a failback has reopened. The source has the rest of each under the copied id.
    pub reopened: Vec<ProducerId>,
}

impl Continuation {
    pub fn new(end: Offset, leader_epoch: LeaderEpoch) -> Continuation {
        Continuation { bytes: Vec::new(), end, leader_epoch, last: None, lacks_records: false, reopened: Vec::new() }
    }

    /// Adds a batch whose checksum was verified. Returns false if the gap before it needs another append.
    pub(super) fn add(&mut self, header: &Header, batch: &[u8]) -> Result<bool, Halt> {
        if is_filler(header) || header.next_offset() <= self.end {
            return Ok(self.fill_to(header.next_offset(), header.max_timestamp));
        }
        if header.base_offset < self.end {
            return Err(Halt::Diverged(header.base_offset));
        }
        if !self.fill_to(header.base_offset, header.max_timestamp) {
            return Ok(false);
        }
        let copy = record::copied_header(header, batch, self.leader_epoch);
        match self.reopened.iter().copied().find(|own| record::copied_producer(*own) == header.producer_id) {
            Some(own) => {
                self.reopened.retain(|other| *other != own || !header.attributes.is_control());
                self.bytes.extend_from_slice(&record::header_with_producer(&copy, batch, own).encode());
            }
            None => self.bytes.extend_from_slice(&copy.encode()),
        }
        self.bytes.extend_from_slice(&batch[HEADER_BYTES..]);
        self.lacks_records |= header.lacks_records();
        (self.end, self.last) = (header.next_offset(), Some(Header { leader_epoch: header.leader_epoch, ..copy }));
        Ok(true)
    }

    /// Returns whether it has reached the offset. The timestamp is that of a neighbor, because segments are rolled and deleted by it.
    pub fn fill_to(&mut self, offset: Offset, timestamp: Timestamp) -> bool {
        for _ in 0..FILLERS_MAX {
            if self.end >= offset {
                break;
            }
            let header = Header {
                base_offset: self.end,
                batch_length: 0,
                leader_epoch: self.leader_epoch,
                magic: 2,
                crc: 0,
                attributes: Attributes::default(),
                last_offset_delta: i32::try_from(offset.minus(self.end)).unwrap_or(i32::MAX) - 1,
                base_timestamp: timestamp,
                max_timestamp: timestamp,
                producer_id: ProducerId::NONE,
                producer_epoch: ProducerEpoch::NONE,
                base_sequence: Sequence::NONE,
                record_count: 0,
            };
            self.bytes.extend_from_slice(&record::empty_batch(&header));
            (self.end, self.lacks_records) = (header.next_offset(), true);
        }
        self.end >= offset
    }

    pub fn abort(&mut self, transactions: &[(ProducerId, ProducerEpoch)], now: Timestamp) {
        for (producer_id, producer_epoch) in transactions.iter().copied() {
            let (base_offset, leader_epoch) = (self.end, self.leader_epoch);
            let template = Template { base_offset, leader_epoch, producer_id, producer_epoch, ..Template::default() };
            self.bytes.extend_from_slice(&EndTransaction { commit: false, coordinator_epoch: 0 }.batch(template, now));
            self.reopened.retain(|own| *own != producer_id);
            self.end = self.end.next();
        }
    }
}

pub(crate) fn is_filler(header: &Header) -> bool {
    header.record_count == 0 && !header.has_producer()
}

/// The complete and intact batches at the start of a response to a fetch at `offset`. A bad batch fails it only if it is the first.
pub(super) fn intact(records: &[u8], offset: Offset, high_watermark: Offset) -> Result<Vec<(Header, &[u8])>, Halt> {
    let mut batches = Vec::new();
    for batch in Batches::new(records) {
        let corrupt =
            |why: &str| Halt::Failed(format!("the source's batch at offset {offset} is corrupt: {why}").into());
        let halt = match batch {
            Err(Invalid::Truncated { .. }) => break,
            Err(Invalid::BadMagic { magic: magic @ (0 | 1) }) => Halt::OldFormat { magic, offset },
            Err(invalid) => corrupt(&invalid.to_string()),
            Ok((_, batch)) if !record::crc_matches(batch) => corrupt("checksum mismatch"),
            // The checksum does not cover the base offset.
            Ok((header, _)) if header.last_offset() >= high_watermark => corrupt("it ends beyond the high watermark"),
            Ok(batch) => {
                batches.push(batch);
                continue;
            }
        };
        return if batches.is_empty() { Err(halt) } else { Ok(batches) };
    }
    Ok(batches)
}

/// Whether two headers from `record::copied_header` can be of the same batch. Either side may have compacted it.
pub(crate) fn is_same_batch(one: &Header, other: &Header) -> bool {
    let is_rewritten = |it: &Header| it.lacks_records() || it.attributes.has_delete_horizon();
    let identity =
        |it: &Header| (it.base_offset, it.last_offset_delta, it.producer_id, it.producer_epoch, it.base_sequence);
    identity(one) == identity(other) && (one.crc == other.crc || is_rewritten(one) || is_rewritten(other))
}
