//! Building a batch record by record.

use crate::varint::{length, write, write_nullable};
use crate::{Attributes, Codec, HEADER_BYTES, Header, Invalid, Record, TimestampType, codec, records};
use bytes::Bytes;
use types::codec::size;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, with_defaults};

with_defaults! {
    /// The header fields of a batch to build.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Template {
        pub base_offset: Offset = Offset::ZERO,
        pub leader_epoch: LeaderEpoch = LeaderEpoch::NONE,
        pub codec: Codec = Codec::None,
        /// The codec's own scale; see `Codec::default_level`.
        pub level: i32 = 0,
        /// Set for `LogAppendTime`: one timestamp for all records.
        pub append_time: Option<Timestamp> = None,
        /// The time from which the batch's tombstones may be removed; set by compaction.
        pub delete_horizon: Option<Timestamp> = None,
        pub producer_id: ProducerId = ProducerId::NONE,
        pub producer_epoch: ProducerEpoch = ProducerEpoch::NONE,
        pub base_sequence: Sequence = Sequence::NONE,
        pub transactional: bool = false,
        pub control: bool = false,
    }
}

impl Template {
    /// The template of an existing batch. A batch built from it differs only in its records.
    #[must_use]
    pub fn of(header: &Header, codec: Codec) -> Template {
        Template {
            base_offset: header.base_offset,
            leader_epoch: header.leader_epoch,
            codec,
            level: codec.default_level(),
            append_time: header.append_time(),
            delete_horizon: header.delete_horizon(),
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            transactional: header.attributes.is_transactional(),
            control: header.attributes.is_control(),
        }
    }

    fn attributes(&self) -> Attributes {
        let kind = if self.append_time.is_some() { TimestampType::LogAppendTime } else { TimestampType::CreateTime };
        Attributes::default()
            .with_codec(self.codec)
            .with_timestamp_type(kind)
            .with_transactional(self.transactional)
            .with_control(self.control)
            .with_delete_horizon(self.delete_horizon.is_some())
    }
}

/// The same batch under another producer, epoch and sequence.
pub fn with_producer(
    batch: &[u8],
    id: ProducerId,
    epoch: ProducerEpoch,
    base_sequence: Sequence,
) -> Result<Bytes, Invalid> {
    let (mut header, body) = Header::split(batch)?;
    header.producer_id = id;
    header.producer_epoch = epoch;
    header.base_sequence = base_sequence;
    let mut whole = header.seal(body).to_vec();
    whole.extend_from_slice(body);
    Ok(Bytes::from(whole))
}

/// Splits a batch in two, preserving order and sequences, for a broker that rejects it as too large. It must hold at
/// least two records.
pub fn halve(batch: &[u8], level: i32) -> Result<[Bytes; 2], Invalid> {
    let header = Header::parse(batch)?;
    let first = header.record_count / 2;
    let template = Template { level, ..Template::of(&header, header.attributes.codec()?) };
    let follows = |sequence: Sequence| if header.has_producer() { sequence.plus(first) } else { sequence };
    let base_offset = template.base_offset.plus(first.into());
    let second = Template { base_sequence: follows(template.base_sequence), base_offset, ..template };
    let mut halves = [template, second].map(Builder::new);
    let mut records = records(batch, DECOMPRESSED_BATCH_BYTES_MAX)?;
    while let Some(record) = records.next_record()? {
        halves[usize::from(record.offset >= base_offset)].append_record(&record);
    }
    Ok(halves.map(|mut half| {
        half.template.base_offset = template.base_offset;
        half.finish()
    }))
}

/// The maximum uncompressed size of a batch: half the range of its length field, in case a codec expands the data.
const PLAIN_BYTES_MAX: usize = 1 << 30;

/// Builds one batch.
#[derive(Clone, Debug)]
pub struct Builder {
    template: Template,
    /// Space for the header, then the records.
    buffer: Vec<u8>,
    base_timestamp: Timestamp,
    max_timestamp: Timestamp,
    last_offset_delta: i32,
    count: i32,
}

impl Builder {
    #[must_use]
    pub fn new(template: Template) -> Builder {
        Builder {
            template,
            buffer: vec![0; HEADER_BYTES],
            base_timestamp: template.delete_horizon.unwrap_or(Timestamp::NONE),
            max_timestamp: Timestamp::NONE,
            last_offset_delta: -1,
            count: 0,
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Records so far.
    #[must_use]
    pub fn count(&self) -> i32 {
        self.count
    }

    /// The current size of the batch, before compression.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Sets the producer and the base sequence, which a producer knows only when it sends the batch.
    pub fn set_producer(&mut self, id: ProducerId, epoch: ProducerEpoch, base_sequence: Sequence) {
        self.template.producer_id = id;
        self.template.producer_epoch = epoch;
        self.template.base_sequence = base_sequence;
    }

    /// Appends a record at the next offset.
    pub fn append<'r>(
        &mut self,
        timestamp: Timestamp,
        key: Option<&'r [u8]>,
        value: Option<&'r [u8]>,
        headers: &[(&'r [u8], Option<&'r [u8]>)],
    ) {
        let mut encoded = Vec::new();
        for (name, value) in headers {
            write_nullable(&mut encoded, Some(name));
            write_nullable(&mut encoded, *value);
        }
        let count = i32::try_from(headers.len()).expect("no record has so many headers");
        self.push(self.last_offset_delta + 1, timestamp, key, value, count, &encoded);
    }

    /// Appends a record unchanged at its own offset, which must be above all others in the batch.
    pub fn append_record(&mut self, record: &Record<'_>) {
        let (count, headers) = record.headers.encoded();
        self.push(self.offset_delta(record), record.timestamp, record.key, record.value, count, headers);
    }

    /// Appends a record up to its key. The caller must put the other `rest_bytes` of it behind what `drain` returns next.
    pub(crate) fn append_start(&mut self, record: &Record<'_>, rest_bytes: usize) {
        self.push_start(self.offset_delta(record), record.timestamp, record.key, rest_bytes);
    }

    /// Moves the records so far into an encoder, for a batch that is too large to hold uncompressed.
    pub(crate) fn drain(&mut self, encoder: &mut codec::Encoder) {
        encoder.write(&self.buffer[HEADER_BYTES..]);
        self.buffer.truncate(HEADER_BYTES);
    }

    fn offset_delta(&self, record: &Record<'_>) -> i32 {
        let delta = record.offset.minus(self.template.base_offset);
        let delta = i32::try_from(delta).expect("a batch spans less than 2^31 offsets");
        assert!(delta > self.last_offset_delta, "offset {} goes back in its batch", record.offset);
        delta
    }

    fn push(
        &mut self,
        offset_delta: i32,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        header_count: i32,
        headers: &[u8],
    ) {
        let rest_bytes = nullable_size(value) + size::varlong(header_count.into()) + headers.len();
        self.push_start(offset_delta, timestamp, key, rest_bytes);
        let start = self.buffer.len();
        write_nullable(&mut self.buffer, value);
        write(&mut self.buffer, header_count.into());
        self.buffer.extend_from_slice(headers);
        debug_assert_eq!(self.buffer.len() - start, rest_bytes);
        assert!(self.buffer.len() <= PLAIN_BYTES_MAX, "a batch is ended before it holds 1 GiB");
    }

    #[inline(always)]
    fn push_start(&mut self, offset_delta: i32, timestamp: Timestamp, key: Option<&[u8]>, rest_bytes: usize) {
        if self.count == 0 && self.template.delete_horizon.is_none() {
            self.base_timestamp = timestamp;
        }
        let timestamp_delta = timestamp.0.wrapping_sub(self.base_timestamp.0);
        let numbers = size::varlong(timestamp_delta) + size::varlong(offset_delta.into());
        let buffer = &mut self.buffer;
        write(buffer, length(1 + numbers + nullable_size(key) + rest_bytes));
        buffer.push(0);
        write(buffer, timestamp_delta);
        write(buffer, offset_delta.into());
        write_nullable(buffer, key);
        self.last_offset_delta = offset_delta;
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.count += 1;
    }

    /// The finished batch, which must hold a record. Only `clean` creates empty batches.
    #[must_use]
    pub fn finish(self) -> Bytes {
        let last = self.last_offset_delta;
        self.finish_at(last)
    }

    /// The finished batch with the given last offset delta, whether or not a record has that offset.
    pub(crate) fn finish_at(mut self, last_offset_delta: i32) -> Bytes {
        let mut buffer = std::mem::take(&mut self.buffer);
        if self.template.codec != Codec::None {
            let plain = std::mem::replace(&mut buffer, vec![0; HEADER_BYTES]);
            codec::compress(self.template.codec, self.template.level, &plain[HEADER_BYTES..], &mut buffer);
        }
        self.seal(buffer, last_offset_delta)
    }

    /// Writes the header into the space that `buffer` has for it before the encoded records.
    pub(crate) fn seal(&self, mut buffer: Vec<u8>, last_offset_delta: i32) -> Bytes {
        assert!(self.count > 0, "a batch holds at least one record");
        let head = self.header(last_offset_delta).seal(&buffer[HEADER_BYTES..]);
        buffer[..HEADER_BYTES].copy_from_slice(&head);
        Bytes::from(buffer)
    }

    fn header(&self, last_offset_delta: i32) -> Header {
        let template = &self.template;
        Header {
            base_offset: template.base_offset,
            batch_length: 0,
            leader_epoch: template.leader_epoch,
            magic: 2,
            crc: 0,
            attributes: template.attributes(),
            last_offset_delta,
            base_timestamp: self.base_timestamp,
            max_timestamp: template.append_time.unwrap_or(self.max_timestamp),
            producer_id: template.producer_id,
            producer_epoch: template.producer_epoch,
            base_sequence: template.base_sequence,
            record_count: self.count,
        }
    }
}

/// The size of a length-prefixed field.
fn nullable_size(value: Option<&[u8]>) -> usize {
    value.map_or(1, |bytes| size::varlong(length(bytes.len())) + bytes.len())
}
