//! Encodes and splits uncompressed record batches.

use crate::Result;
use crate::wire::{Reader, Writer};
use std::time::SystemTime;

pub const VALUE_BYTES: usize = 100;

const LENGTH_END: usize = 12;
const CRC_START: usize = 17;
const CRC_END: usize = 21;
const COUNT_START: usize = 57;
const HEADER_BYTES: usize = 61;
/// The length, attributes, two deltas, the null key and the value's length.
const RECORD_PREFIX_BYTES: usize = 8;

#[derive(Clone, Copy)]
pub struct ProducerId {
    pub id: i64,
    pub epoch: i16,
}

pub struct NewBatch {
    pub producer: ProducerId,
    pub sequence: i32,
    pub records: u8,
    /// Starts every value, so that a consumer can tell which batch it received.
    pub number: u64,
}

impl NewBatch {
    /// Replaces the content of `bytes`.
    pub fn encode(&self, bytes: &mut Vec<u8>) -> Result<()> {
        let now_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis().try_into()?;
        let record_bytes = RECORD_PREFIX_BYTES + VALUE_BYTES + 1;
        bytes.clear();
        let mut writer = Writer(bytes);
        writer.i64(0).index(HEADER_BYTES - LENGTH_END + usize::from(self.records) * record_bytes).i32(-1).i8(2).i32(0);
        writer.i16(0).i32(i32::from(self.records) - 1).i64(now_ms).i64(now_ms);
        writer.i64(self.producer.id).i16(self.producer.epoch).i32(self.sequence).i32(self.records.into());
        for delta in 0..usize::from(self.records) {
            // These varints are zigzag-encoded: n becomes 2n, and -1 becomes 1.
            writer.varint(2 * (record_bytes - 2)).i8(0).varint(0).varint(2 * delta).varint(1).varint(2 * VALUE_BYTES);
            writer.raw(&self.number.to_be_bytes()).raw(&[b'x'; VALUE_BYTES - 8]).varint(0);
        }
        let crc = crc32c::crc32c(&bytes[CRC_END..]);
        bytes[CRC_START..CRC_END].copy_from_slice(&crc.to_be_bytes());
        Ok(())
    }
}

#[derive(Clone, Copy)]
pub struct Batch<'a>(pub &'a [u8]);

impl<'a> Batch<'a> {
    /// Takes the next batch. A fetch response may end with a partial one, which is ignored.
    pub fn split_off(records: &mut &'a [u8]) -> Option<Batch<'a>> {
        let length = usize::try_from(Reader(records.get(8..)?).i32().ok()?).ok()?;
        records.split_off(..LENGTH_END + length).map(Batch)
    }

    pub fn base_offset(self) -> Result<i64> {
        Reader(self.0).i64()
    }

    pub fn records(self) -> Result<i64> {
        Ok(Reader(self.0).skip(COUNT_START)?.i32()?.into())
    }

    /// The checksum of everything that the producer controls, computed from the bytes.
    pub fn checksum(self) -> Result<u32> {
        Ok(crc32c::crc32c(Reader(self.0).skip(CRC_END)?.0))
    }

    pub fn number(self) -> Result<u64> {
        Reader(self.0).skip(HEADER_BYTES + RECORD_PREFIX_BYTES)?.array().map(u64::from_be_bytes)
    }
}
