//! Builds valid and invalid record batches as different clients would, and describes fetched ones. They are encoded
//! field by field, because the product's builder cannot produce invalid batches.

use crate::random::Dice;
use bytes::{BufMut, Bytes, BytesMut};
use flate2::write::GzEncoder;
use record::{Batches, Codec, Header, Invalid};
use std::fmt::Write as _;
use std::io::Write;
use types::codec::Writer;
use wire::{Records, Response};

const HEADER_BYTES: usize = 61;
/// The largest decompressed size of a fetched batch.
const PLAIN_BYTES_MAX: usize = 64 << 20;
const SNAPPY_BLOCK_BYTES: usize = 32 << 10;

#[derive(Clone, Debug)]
pub struct Record {
    pub offset_delta: i32,
    pub timestamp_delta: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

#[derive(Clone, Debug)]
pub struct Batch {
    pub base_offset: i64,
    pub magic: u8,
    pub codec: Codec,
    /// The attribute bits other than the codec.
    pub flags: i16,
    pub base_timestamp: i64,
    pub max_timestamp: i64,
    pub producer: (i64, i16, i32),
    pub last_offset_delta: i32,
    pub count: i32,
    pub records: Vec<Record>,
    /// Corruption of the encoded bytes.
    pub damage: Damage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    None,
    /// The checksum is wrong.
    Checksum,
    /// The payload is not records.
    Garbage,
    /// The payload is compressed twice.
    Twice,
    /// The payload is uncompressed, whatever the codec says.
    Plain,
    /// Bytes follow the last record.
    Trailing,
    /// The last record is truncated.
    Cut,
}

impl Batch {
    /// A valid batch, whose header matches its consecutive records.
    #[must_use]
    pub fn of(codec: Codec, base_timestamp: i64, records: Vec<Record>) -> Batch {
        let count = i32::try_from(records.len()).expect("few records");
        let latest = records.iter().map(|record| base_timestamp + record.timestamp_delta).max().unwrap_or(-1);
        Batch {
            base_offset: 0,
            magic: 2,
            codec,
            flags: 0,
            base_timestamp,
            max_timestamp: latest,
            producer: (-1, -1, -1),
            last_offset_delta: count - 1,
            count,
            records,
            damage: Damage::None,
        }
    }

    /// A random valid batch, as some client would build it.
    #[must_use]
    pub fn sound(dice: &mut Dice, timestamp: i64) -> Batch {
        let count = dice.pick(&[1, 1, 2, 3, 10, 40]);
        let records = (0..count).map(|delta| Record::any(dice, delta)).collect();
        let codec = dice.pick(&Codec::ALL);
        let mut batch = Batch::of(codec, timestamp, records);
        match dice.range(0, 7) {
            // sarama and older librdkafka leave the maximum timestamp at its initial value.
            0 => batch.max_timestamp = batch.base_timestamp,
            1 => batch.max_timestamp = -1,
            2 => batch.max_timestamp = 0,
            _ => {}
        }
        batch
    }

    /// A random batch with a defect.
    #[must_use]
    pub fn unsound(dice: &mut Dice, timestamp: i64, recompressed: bool) -> Batch {
        let mut batch = Batch::sound(dice, timestamp);
        let fault = dice.range(0, 17);
        // When Kafka recompresses records it also rewrites their offsets and timestamps, and fails on an epoch of -1.
        // Vltava's validation does not depend on the topic's compression.
        if recompressed && matches!(fault, 8 | 10 | 14 | 15) {
            return batch;
        }
        // Vltava rejects wrong offsets in uncompressed batches too, but Kafka only when it decompresses.
        if batch.codec == Codec::None && matches!(fault, 6..=8 | 15) {
            batch.codec = Codec::Gzip;
        }
        match fault {
            0 => batch.damage = Damage::Checksum,
            1 => batch.damage = Damage::Garbage,
            2 => batch.damage = Damage::Twice,
            3 => batch.damage = Damage::Plain,
            4 => batch.damage = Damage::Trailing,
            5 => batch.damage = Damage::Cut,
            6 => batch.count += dice.pick(&[-1, 1, 100]),
            7 => batch.last_offset_delta += dice.pick(&[-1, 1, 100]),
            8 => batch.records.iter_mut().for_each(|record| record.offset_delta = 0),
            9 => batch.magic = dice.pick(&[0, 1, 3]),
            // The LogAppendTime flag. If the header's maximum timestamp is then wrong, Vltava finds the latest record
            // by time and Kafka does not.
            10 => {
                batch.flags = 1 << 3;
                if batch.max_timestamp != -1 {
                    let deltas = batch.records.iter().map(|record| record.timestamp_delta);
                    batch.max_timestamp = batch.base_timestamp + deltas.max().unwrap_or_default();
                }
            }
            11 => batch.flags = 1 << 5,
            12 => batch.flags = 1 << 4,
            13 => batch.base_offset = dice.pick(&[-1, 1, 1000]),
            14 => batch.producer = dice.pick(&[(5, 0, -1), (5, -1, 0), (-1, 0, 0), (-1, -1, 0), (123_456, 0, 0)]),
            15 => batch.records.reverse(),
            16 => {
                // Kafka fails to recompress records with timestamps before 1970.
                batch.base_timestamp = dice.pick(&[-1, 0, 5]);
                batch.records.iter_mut().for_each(|record| record.timestamp_delta = record.timestamp_delta.abs());
            }
            _ => batch.flags = 1 << 6,
        }
        batch
    }

    /// A summary of the batch for reports.
    #[must_use]
    pub fn description(&self) -> String {
        let Batch { base_offset, magic, codec, flags, base_timestamp, max_timestamp, producer, .. } = self;
        let (last, count, records, damage) = (self.last_offset_delta, self.count, self.records.len(), self.damage);
        let (id, epoch, sequence) = producer;
        let in_order = self.records.iter().zip(0..).all(|(record, delta)| record.offset_delta == delta);
        let order = if in_order { "" } else { " out of order" };
        format!(
            "[{codec:?} magic {magic} flags {flags} offset {base_offset}+{last} times {base_timestamp} to {max_timestamp} \
             producer {id} {epoch} {sequence} count {count} of {records}{order} damage {damage:?}]"
        )
    }

    #[must_use]
    pub fn bytes(&self) -> Bytes {
        let mut plain = Vec::new();
        for record in &self.records {
            record.write(&mut plain);
        }
        match self.damage {
            Damage::Garbage => plain = b"this is no record at all, but a line of text".to_vec(),
            Damage::Trailing => plain.extend([7, 7, 7]),
            Damage::Cut => plain.truncate(plain.len() - 2),
            Damage::None | Damage::Checksum | Damage::Twice | Damage::Plain => {}
        }
        if self.damage == Damage::Twice {
            plain = compressed(self.codec, &plain);
        }
        let body = if self.damage == Damage::Plain { plain } else { compressed(self.codec, &plain) };
        let mut tail = BytesMut::with_capacity(HEADER_BYTES + body.len());
        tail.put_i16(self.codec.id() | self.flags);
        tail.put_i32(self.last_offset_delta);
        tail.put_i64(self.base_timestamp);
        tail.put_i64(self.max_timestamp);
        tail.put_i64(self.producer.0);
        tail.put_i16(self.producer.1);
        tail.put_i32(self.producer.2);
        tail.put_i32(self.count);
        tail.extend_from_slice(&body);
        let checksum = record::crc32c(&tail) ^ u32::from(self.damage == Damage::Checksum);
        let mut batch = BytesMut::with_capacity(HEADER_BYTES + body.len());
        batch.put_i64(self.base_offset);
        batch.put_i32(i32::try_from(tail.len() + 9).expect("small batches"));
        batch.put_i32(-1);
        batch.put_u8(self.magic);
        batch.put_u32(checksum);
        batch.extend_from_slice(&tail);
        batch.freeze()
    }
}

impl Record {
    #[must_use]
    pub fn any(dice: &mut Dice, offset_delta: i32) -> Record {
        let key = dice.pick(&[None, Some(b"".to_vec()), Some(b"a".to_vec()), Some(b"b".to_vec()), Some(b"c".to_vec())]);
        let length = dice.pick(&[0, 1, 20, 200, 2000]);
        let value = (!dice.one_in(6)).then(|| text(dice, length));
        let headers = match dice.range(0, 6) {
            0 => vec![(b"h".to_vec(), None)],
            1 => vec![(b"h".to_vec(), Some(b"1".to_vec())), (b"h".to_vec(), Some(Vec::new()))],
            _ => Vec::new(),
        };
        let timestamp_delta = dice.pick(&[0, 0, 1, 1000, -1000, 60_000]);
        Record { offset_delta, timestamp_delta, key, value, headers }
    }

    fn write(&self, out: &mut Vec<u8>) {
        let mut w = Writer::with_capacity(64);
        let number = |length: usize| i32::try_from(length).expect("small records");
        let put = |w: &mut Writer, bytes: Option<&Vec<u8>>| {
            w.varint(bytes.map_or(-1, |bytes| number(bytes.len())));
            w.slice(bytes.map_or(&[], Vec::as_slice));
        };
        w.i8(0);
        w.varlong(self.timestamp_delta);
        w.varint(self.offset_delta);
        put(&mut w, self.key.as_ref());
        put(&mut w, self.value.as_ref());
        w.varint(number(self.headers.len()));
        for (name, value) in &self.headers {
            put(&mut w, Some(name));
            put(&mut w, value.as_ref());
        }
        let mut length = Writer::with_capacity(5);
        length.varint(number(w.buffer.len()));
        out.extend_from_slice(&length.buffer);
        out.extend_from_slice(&w.buffer);
    }
}

/// Text that compresses a little.
fn text(dice: &mut Dice, length: usize) -> Vec<u8> {
    let words = ["river ", "bridge ", "castle ", "trial ", "clerk ", "0815 "];
    let mut text = String::new();
    while text.len() < length {
        text += dice.pick(&words);
    }
    text.truncate(length);
    text.into_bytes()
}

fn compressed(codec: Codec, plain: &[u8]) -> Vec<u8> {
    const MEMORY: &str = "writing to memory does not fail";
    match codec {
        Codec::None => plain.to_vec(),
        Codec::Gzip => {
            let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
            encoder.write_all(plain).expect(MEMORY);
            encoder.finish().expect(MEMORY)
        }
        Codec::Snappy => {
            // Framed as Java's clients do; librdkafka sends one plain block.
            let mut out = vec![0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
            let block = |chunk| snap::raw::Encoder::new().compress_vec(chunk).expect("small blocks");
            if plain.len().is_multiple_of(2) {
                return block(plain);
            }
            for chunk in plain.chunks(SNAPPY_BLOCK_BYTES) {
                let block = block(chunk);
                out.extend_from_slice(&u32::try_from(block.len()).expect("small blocks").to_be_bytes());
                out.extend_from_slice(&block);
            }
            out
        }
        Codec::Lz4 => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(plain).expect(MEMORY);
            encoder.finish().expect(MEMORY)
        }
        Codec::Zstd => zstd::stream::encode_all(plain, 3).expect(MEMORY),
    }
}

/// Replaces the batches of a Fetch response with a description of their headers and contents.
#[must_use]
pub fn described(mut response: Response) -> Response {
    if let Response::Fetch(fetch) = &mut response {
        for partition in fetch.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
            if let Some(Records::Bytes(bytes)) = &partition.records {
                partition.records = Some(Records::Bytes(Bytes::from(describe(bytes))));
            }
        }
    }
    response
}

fn describe(bytes: &Bytes) -> String {
    let mut text = String::new();
    let mut batches = Batches::new(bytes);
    for batch in batches.by_ref() {
        match batch {
            Ok((header, batch)) => text += &describe_batch(&header, batch),
            // A partial batch after complete ones is irrelevant.
            Err(Invalid::Truncated { .. }) if !text.is_empty() => {}
            Err(Invalid::Truncated { .. }) => text += "the beginning of a batch",
            Err(other) => write!(text, "and no batch: {other}").expect("writing to a string does not fail"),
        }
    }
    text
}

fn describe_batch(header: &Header, batch: &[u8]) -> String {
    let mut text = format!(
        "[{}..={} {} records, attributes {}, until {}, producer {} {} {}, ",
        header.base_offset,
        header.last_offset(),
        header.record_count,
        header.attributes.0,
        moment(header.max_timestamp.0),
        header.producer_id,
        header.producer_epoch,
        header.base_sequence,
    );
    // Compressed bytes differ between codec versions, so compare the records.
    match content(batch, header.attributes.is_control()) {
        Ok(content) => write!(text, "crc {:x}, content {content:x}]", u8::from(record::crc_matches(batch))),
        Err(why) => write!(text, "unreadable: {why}]"),
    }
    .expect("writing to a string does not fail");
    text
}

/// A checksum of the decoded records.
fn content(batch: &[u8], is_control: bool) -> Result<u32, Invalid> {
    let mut records = record::records(batch, PLAIN_BYTES_MAX)?;
    let mut all = Vec::new();
    while let Some(record) = records.next_record()? {
        let timestamp = moment(record.timestamp.0);
        if is_control {
            // A marker's value has the coordinator epoch, which differs between clusters.
            write!(all, "{} {timestamp} {:?};", record.offset, record.key).expect("writing to memory does not fail");
            continue;
        }
        write!(all, "{} {timestamp} {:?} {:?} ", record.offset, record.key, record.value)
            .expect("writing to memory does not fail");
        write!(all, "{:?};", record.headers).expect("writing to memory does not fail");
    }
    Ok(record::crc32c(&all))
}

/// The timestamp, or "now" if it is close to the current time.
fn moment(timestamp: i64) -> String {
    let now = crate::side::now_ms();
    if (timestamp - now).abs() < crate::side::NOW_MS { "now".to_owned() } else { timestamp.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_batches_are_accepted() {
        for seed in 0..2000 {
            let batch = Batch::sound(&mut Dice::new(seed), 1_600_000_000_000);
            let rules = record::Rules { client: true, ..record::Rules::default() };
            let taken = record::validate(batch.bytes(), &rules);
            assert!(taken.is_ok(), "seed {seed}: {} {:?}", batch.description(), taken.err());
        }
    }
}
