//! Producer state snapshots (`.snapshot` files) in Kafka's format. Recovery replays only the batches after the offset
//! in the file name.
//!
//! The format holds one batch per entry, so a producer's earlier batches are written as extra entries before its last.
//! Kafka keeps the last entry of each producer id; Vltava keeps them all.

use crate::producers::{BATCHES_KEPT, BatchMetadata, Producer, Producers};
use record::{Crc32c, crc32c};
use types::codec::{DecodeError, Reader, Writer};
use types::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

const VERSION: i16 = 1;
/// Version and checksum; the checksum covers what follows them.
const HEAD_BYTES: usize = 6;
const ENTRY_BYTES: usize = 46;
/// A larger snapshot is invalid.
pub(crate) const BYTES_MAX: usize = 256 << 20;
/// A snapshot is encoded in pieces of about this size.
const PIECE_BYTES: usize = 256 << 10;

pub(crate) fn size_bytes(producers: &Producers) -> usize {
    HEAD_BYTES + 4 + producers.table().totals().entries * ENTRY_BYTES
}

pub(crate) fn encode(producers: &Producers) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(size_bytes(producers));
    bytes.resize(HEAD_BYTES, 0);
    body(producers).for_each(|piece| bytes.extend_from_slice(&piece));
    let head = head(crc32c(&bytes[HEAD_BYTES..]));
    bytes[..HEAD_BYTES].copy_from_slice(&head);
    bytes
}

pub(crate) fn checksum(producers: &Producers) -> u32 {
    let mut crc = Crc32c::default();
    body(producers).for_each(|piece| crc.update(&piece));
    crc.finish()
}

/// The bytes of `encode`, without holding them all in memory.
pub(crate) fn pieces(producers: &Producers, checksum: u32) -> impl Iterator<Item = Vec<u8>> {
    std::iter::once(head(checksum)).chain(body(producers))
}

fn head(checksum: u32) -> Vec<u8> {
    [&VERSION.to_be_bytes()[..], &checksum.to_be_bytes()].concat()
}

fn body(producers: &Producers) -> impl Iterator<Item = Vec<u8>> {
    let (mut count, mut rest) = (Some(producers.table().totals().entries), producers.iter());
    std::iter::from_fn(move || {
        let mut out = Writer::with_capacity(size_bytes(producers).min(PIECE_BYTES + BATCHES_KEPT * ENTRY_BYTES));
        if count.is_some() {
            out.length(false, count.take());
        }
        while out.buffer.len() < PIECE_BYTES
            && let Some((id, producer)) = rest.next()
        {
            encode_producer(&mut out, id, producer);
        }
        (!out.buffer.is_empty()).then(|| out.buffer.into())
    })
}

fn encode_producer(out: &mut Writer, id: ProducerId, producer: &Producer) {
    let timestamp = producer.last_timestamp;
    let none = BatchMetadata { last_sequence: Sequence::NONE, last_offset: Offset::NONE, offset_delta: 0, timestamp };
    let (last, earlier) = producer.batches.split_last().unwrap_or((&none, &[]));
    earlier.iter().for_each(|kept| encode_entry(out, id, producer, kept));
    // A transaction marker may be newer than the last batch, and the producer expires by the newer one.
    encode_entry(out, id, producer, &BatchMetadata { timestamp, ..*last });
}

fn encode_entry(out: &mut Writer, id: ProducerId, producer: &Producer, kept: &BatchMetadata) {
    out.i64(id.0);
    out.i16(producer.epoch.0);
    out.i32(kept.last_sequence.0);
    out.i64(kept.last_offset.0);
    out.i32(kept.offset_delta);
    out.i64(kept.timestamp.0);
    out.i32(producer.coordinator_epoch);
    out.i64(producer.transaction_start.unwrap_or(Offset::NONE).0);
}

/// `None` if the bytes are not a complete snapshot.
pub(crate) fn decode(bytes: Vec<u8>) -> Option<Producers> {
    let stored = u32::from_be_bytes(bytes.get(2..HEAD_BYTES)?.try_into().ok()?);
    if bytes[..2] != VERSION.to_be_bytes() || crc32c(&bytes[HEAD_BYTES..]) != stored {
        return None;
    }
    let mut reader = Reader::new(bytes.into());
    reader.take(HEAD_BYTES).ok()?;
    let count = reader.array(false).ok()?;
    let mut producers = Producers::default();
    for _ in 0..count {
        let (id, producer) = decode_entry(&mut reader).ok()?;
        producers.load(id, producer);
    }
    Some(producers)
}

fn decode_entry(reader: &mut Reader) -> Result<(ProducerId, Producer), DecodeError> {
    let id = ProducerId(reader.i64()?);
    let mut producer = Producer::new(ProducerEpoch(reader.i16()?));
    let kept = BatchMetadata {
        last_sequence: Sequence(reader.i32()?),
        last_offset: Offset(reader.i64()?),
        offset_delta: reader.i32()?,
        timestamp: Timestamp(reader.i64()?),
    };
    if kept.last_offset >= Offset::ZERO {
        producer.batches.push(kept);
    }
    producer.last_timestamp = kept.timestamp;
    producer.coordinator_epoch = reader.i32()?;
    producer.transaction_start = Some(Offset(reader.i64()?)).filter(|start| *start >= Offset::ZERO);
    Ok((id, producer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_use_kafkas_format() {
        let mut producers = Producers::default();
        let mut producer = Producer::new(ProducerEpoch(2));
        producer.batches.push(BatchMetadata {
            last_sequence: Sequence(9),
            last_offset: Offset(41),
            offset_delta: 4,
            timestamp: Timestamp(1000),
        });
        producer.last_timestamp = Timestamp(1000);
        producer.transaction_start = Some(Offset(37));
        producers.load(ProducerId(7), producer);
        let bytes = encode(&producers);
        let mut expected = vec![0, 1];
        let body = [
            &1_i32.to_be_bytes()[..],
            &7_i64.to_be_bytes(),
            &2_i16.to_be_bytes(),
            &9_i32.to_be_bytes(),
            &41_i64.to_be_bytes(),
            &4_i32.to_be_bytes(),
            &1000_i64.to_be_bytes(),
            &(-1_i32).to_be_bytes(),
            &37_i64.to_be_bytes(),
        ]
        .concat();
        expected.extend(crc32c(&body).to_be_bytes());
        expected.extend(&body);
        assert_eq!(bytes, expected);
        let again = decode(bytes.clone()).expect("it was just written");
        assert_eq!(encode(&again), bytes);
        assert_eq!(again.first_open(), Some(Offset(37)));
        for at in 0..bytes.len() {
            let mut torn = bytes.clone();
            torn[at] ^= 4;
            assert!(decode(torn).is_none(), "{at}");
            assert!(decode(bytes[..at].to_vec()).is_none(), "{at}");
        }
    }
}
