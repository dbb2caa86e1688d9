//! Validates a batch before a leader appends it, and applies the topic's timestamp type and codec.
//!
//! Records stay in the request buffer unless they are recompressed. All other changes are made to a copy of the header.

use crate::codec::Encoder;
use crate::decompress::Decompressor;
use crate::header::{at, check_crc, put};
use crate::scan::{scan, scan_checked};
use crate::{Codec, HEADER_BYTES, Header, Invalid, Record, Rejected, TimestampType, lz4, records};
use bytes::Bytes;
use std::ops::ControlFlow;
use types::{ErrorCode, LeaderEpoch, Offset, Timestamp, with_defaults};

/// A validated batch: its final header and its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    pub header: Header,
    /// The header's bytes.
    pub head: [u8; HEADER_BYTES],
    /// What follows the header.
    pub body: Bytes,
    /// The smallest timestamp of its records, or -1 if none has one.
    pub min_timestamp: Timestamp,
}

impl Batch {
    /// Takes one whole batch whose header was parsed from its front.
    fn new(header: Header, bytes: &Bytes) -> Batch {
        let head = *bytes.first_chunk().expect("a header was parsed from these bytes");
        Batch { header, head, body: bytes.slice(HEADER_BYTES..), min_timestamp: header.max_timestamp }
    }

    /// Assigns the base offset and leader epoch. The checksum covers neither.
    pub fn place(&mut self, base_offset: Offset, leader_epoch: LeaderEpoch) {
        self.header.base_offset = base_offset;
        self.header.leader_epoch = leader_epoch;
        put(&mut self.head, at::BASE_OFFSET, base_offset.0.to_be_bytes());
        put(&mut self.head, at::LEADER_EPOCH, leader_epoch.0.to_be_bytes());
    }

    #[must_use]
    pub fn size_bytes(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }
}

with_defaults! {
    /// Validation rules from the topic's config and the batch's origin. The defaults, used for internal batches, check
    /// only integrity.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Rules {
        /// Whether a producer sent it, rather than a coordinator or the controller.
        pub client: bool = false,
        /// `max.message.bytes`: the maximum size of a batch.
        pub max_message_bytes: usize = usize::MAX,
        /// `max.decompressed.message.bytes`: the maximum size of a record in a compressed batch, without its length.
        pub max_decompressed_bytes: Option<usize> = None,
        /// `message.timestamp.type`.
        pub timestamp_type: TimestampType = TimestampType::CreateTime,
        /// `message.timestamp.before.max.ms`.
        pub before_max_ms: i64 = i64::MAX,
        /// `message.timestamp.after.max.ms`.
        pub after_max_ms: i64 = i64::MAX,
        /// Whether the topic is compacted, so that every record needs a key.
        pub compacted: bool = false,
        /// `compression.type` with its level; `None` keeps the producer's codec.
        pub target_codec: Option<(Codec, i32)> = None,
        pub now: Timestamp = Timestamp::NONE,
    }
}

impl Rules {
    fn is_out_of_range(&self, timestamp: Timestamp) -> bool {
        self.timestamp_type == TimestampType::CreateTime
            && timestamp != Timestamp::NONE
            && (self.now.0.saturating_sub(timestamp.0) > self.before_max_ms
                || timestamp.0.saturating_sub(self.now.0) > self.after_max_ms)
    }

    fn check_size(&self, size: usize) -> Result<(), Rejected> {
        if size <= self.max_message_bytes {
            return Ok(());
        }
        let message = format!(
            "the batch has {size} bytes, but the topic's max.message.bytes is {}; raise that setting or \
             reduce the producer's batch size",
            self.max_message_bytes
        );
        Err(Rejected::new(ErrorCode::MESSAGE_TOO_LARGE, message))
    }
}

/// Validates a request's records for one partition, and returns the batches ready for offset assignment. A producer
/// must send exactly one batch.
pub fn validate(records: Bytes, rules: &Rules) -> Result<Vec<Batch>, Rejected> {
    validate_inspected(records, rules, None)
}

/// As [`validate`], but does not read the records of the `inspected` batch again. The result is the same.
pub fn validate_inspected(
    records: Bytes,
    rules: &Rules,
    inspected: Option<&Inspected>,
) -> Result<Vec<Batch>, Rejected> {
    let mut rest = records;
    let mut batches = Vec::with_capacity(1);
    loop {
        let header = Header::parse(&rest)?;
        if rules.client && header.base_offset != Offset::ZERO {
            return Err(invalid(format!("the base offset of a produced batch must be 0, not {}", header.base_offset)));
        }
        let needed = header.size_bytes();
        rules.check_size(needed)?;
        if needed > rest.len() {
            return Err(Invalid::Truncated { needed, found: rest.len() }.into());
        }
        let bytes = rest.split_to(needed);
        let known = inspected.filter(|it| std::ptr::eq(&*it.batch, &*bytes)).map(|it| it.summary);
        batches.push(validate_batch(header, &bytes, rules, known)?);
        if rest.is_empty() {
            return Ok(batches);
        }
        if rules.client {
            return Err(invalid("a produce request must contain exactly one batch per partition"));
        }
    }
}

/// A batch whose records were all read and are well-formed.
#[derive(Debug)]
pub struct Inspected {
    /// Keeps the buffer, so that no other batch can have its address.
    batch: Bytes,
    summary: BatchSummary,
}

/// Passes each record of a batch to `visit`, and decompresses at most `limit_bytes`. `None` if `visit` breaks.
#[inline]
pub fn inspect(
    batch: &Bytes,
    limit_bytes: usize,
    mut visit: impl FnMut(&Record<'_>) -> ControlFlow<()>,
) -> Result<Option<Inspected>, Invalid> {
    let (mut records, mut summary) = (records(batch, limit_bytes)?, BatchSummary::EMPTY);
    while let Some(record) = records.next_record()? {
        summary.add(record.timestamp, record.key.is_some());
        if visit(&record).is_break() {
            return Ok(None);
        }
    }
    Ok(Some(Inspected { batch: batch.clone(), summary }))
}

fn invalid(message: impl Into<String>) -> Rejected {
    Rejected::new(ErrorCode::INVALID_RECORD, message)
}

fn validate_batch(
    header: Header,
    bytes: &Bytes,
    rules: &Rules,
    known: Option<BatchSummary>,
) -> Result<Batch, Rejected> {
    check_crc(bytes)?;
    if header.record_count == 0 || header.lacks_records() {
        let count = header.record_count;
        return Err(invalid(format!(
            "last offset delta {} does not match the record count {count}",
            header.last_offset_delta
        )));
    }
    let mut batch = Batch::new(header, bytes);
    if rules.client {
        check_sender(&header)?;
    }
    let codec = header.attributes.codec()?;
    // Control batches are never recompressed.
    let target = rules.target_codec.filter(|(target, _)| *target != codec && !header.attributes.is_control());
    match target {
        Some((target, level)) => recompress(&mut batch, codec, target, level, rules)?,
        None => check_body(&mut batch, codec, rules, known)?,
    }
    if rules.client {
        // Reset it only after validation: the timestamp type determines the records' timestamps, even if a producer set
        // it wrongly.
        batch.header.attributes = batch.header.attributes.with_timestamp_type(TimestampType::CreateTime);
    }
    if rules.timestamp_type == TimestampType::LogAppendTime {
        batch.header.attributes = batch.header.attributes.with_timestamp_type(TimestampType::LogAppendTime);
        (batch.min_timestamp, batch.header.max_timestamp) = (rules.now, rules.now);
    }
    if batch.header != header || target.is_some() {
        batch.head = batch.header.seal(&batch.body);
        rules.check_size(batch.size_bytes())?;
    }
    Ok(batch)
}

/// Rejects what only the broker may write.
fn check_sender(header: &Header) -> Result<(), Rejected> {
    if header.attributes.is_control() {
        return Err(invalid("producers may not write control records"));
    }
    if header.has_producer() && header.base_sequence.0 < 0 {
        let (sequence, id) = (header.base_sequence, header.producer_id);
        return Err(invalid(format!("sequence {sequence} is not valid for producer id {id}")));
    }
    Ok(())
}

/// Validates the records of a batch that keeps its codec, and corrects its maximum timestamp.
fn check_body(batch: &mut Batch, codec: Codec, rules: &Rules, known: Option<BatchSummary>) -> Result<(), Rejected> {
    if codec == Codec::Lz4 && lz4::has_linked_blocks(&batch.body) {
        return Err(invalid("Kafka clients cannot read linked lz4 blocks; compress with independent blocks"));
    }
    // Only the scan checks the size of each record.
    let summary = match known.filter(|_| rules.max_decompressed_bytes.is_none() || codec == Codec::None) {
        Some(summary) => summary,
        None => BatchSummary::of(&batch.header, &batch.body, rules)?.0,
    };
    summary.check(&batch.header, &batch.body, rules)?;
    (batch.min_timestamp, batch.header.max_timestamp) = summary.timestamps();
    Ok(())
}

/// Validates the records and recompresses them.
fn recompress(batch: &mut Batch, from: Codec, to: Codec, level: i32, rules: &Rules) -> Result<(), Rejected> {
    let (summary, plain_bytes) = BatchSummary::of(&batch.header, &batch.body, rules)?;
    summary.check(&batch.header, &batch.body, rules)?;
    (batch.min_timestamp, batch.header.max_timestamp) = summary.timestamps();
    // Undefined attribute bits are not carried over.
    batch.header.attributes = batch.header.attributes.of_records().with_codec(to);
    let estimated_bytes = usize::try_from(plain_bytes / if to == Codec::None { 1 } else { 2 }).unwrap_or(usize::MAX);
    let out = Vec::with_capacity(estimated_bytes.min(rules.max_message_bytes));
    let mut encoder = Encoder::new(to, level, Some(plain_bytes), out);
    let mut pieces = Decompressor::new(from, &batch.body, usize::MAX)?;
    // However large the decompressed data is, no more output is held than may be appended.
    while pieces.refill()? {
        encoder.write(pieces.held());
        rules.check_size(HEADER_BYTES + encoder.written_bytes())?;
    }
    drop(pieces);
    batch.body = Bytes::from(encoder.finish());
    Ok(())
}

/// The result of one allocation-free pass over a batch's records.
#[derive(Clone, Copy, Debug)]
struct BatchSummary {
    /// Ignores records without a timestamp.
    min_timestamp: Timestamp,
    max_timestamp: Timestamp,
    keyless: bool,
}

impl BatchSummary {
    const EMPTY: BatchSummary =
        BatchSummary { min_timestamp: Timestamp(i64::MAX), max_timestamp: Timestamp::NONE, keyless: false };

    /// Scans all records, and also returns their uncompressed size. The offsets have no gaps, because they increase and
    /// their count matches the batch's range.
    #[inline]
    fn of(header: &Header, body: &[u8], rules: &Rules) -> Result<(BatchSummary, u64), Invalid> {
        // Two copies of the scan, so that topics without the limit do not pay for it.
        match rules.max_decompressed_bytes.filter(|_| header.attributes.codec() != Ok(Codec::None)) {
            None => BatchSummary::checked(header, body, |_| Ok(())),
            Some(limit_bytes) => BatchSummary::checked(header, body, |bytes| {
                if bytes <= limit_bytes { Ok(()) } else { Err(Invalid::RecordTooLarge { bytes, limit_bytes }) }
            }),
        }
    }

    #[inline]
    fn checked(
        header: &Header,
        body: &[u8],
        check_size: impl Fn(usize) -> Result<(), Invalid>,
    ) -> Result<(BatchSummary, u64), Invalid> {
        let mut summary = BatchSummary::EMPTY;
        let plain_bytes = scan_checked(header, body, check_size, |record| {
            summary.add(record.timestamp, record.has_key);
            ControlFlow::Continue(())
        })?;
        Ok((summary, plain_bytes))
    }

    #[inline]
    fn add(&mut self, timestamp: Timestamp, has_key: bool) {
        if timestamp != Timestamp::NONE {
            self.min_timestamp = self.min_timestamp.min(timestamp);
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.keyless |= !has_key;
    }

    /// The smallest and the largest.
    fn timestamps(&self) -> (Timestamp, Timestamp) {
        (self.min_timestamp.min(self.max_timestamp), self.max_timestamp)
    }

    /// Rejects the batch if a record violates the topic's rules.
    #[inline]
    fn check(&self, header: &Header, body: &[u8], rules: &Rules) -> Result<(), Rejected> {
        if self.may_have_invalid_records(rules) || has_invalid_timestamp_type(header, rules) {
            reject_invalid_records(header, body, rules)?;
        }
        Ok(())
    }

    fn may_have_invalid_records(&self, rules: &Rules) -> bool {
        rules.compacted && self.keyless
            || rules.is_out_of_range(self.min_timestamp)
            || rules.is_out_of_range(self.max_timestamp)
    }
}

/// The maximum number of record errors in one response.
const RECORD_ERRORS_MAX: usize = 1000;

/// Whether a producer set `LogAppendTime` in a way that must be rejected. On a `CreateTime` topic, Kafka tolerates it
/// if the header has a timestamp, and uses that for all records.
fn has_invalid_timestamp_type(header: &Header, rules: &Rules) -> bool {
    let is_tolerated = rules.timestamp_type == TimestampType::CreateTime && header.max_timestamp != Timestamp::NONE;
    rules.client && header.attributes.timestamp_type() == TimestampType::LogAppendTime && !is_tolerated
}

/// Lists the records that violate the topic's rules. There may be none, because a record may lack a timestamp.
fn reject_invalid_records(header: &Header, body: &[u8], rules: &Rules) -> Result<(), Rejected> {
    let mut rejected = Rejected::new(ErrorCode::INVALID_RECORD, "");
    let mut index = 0;
    let mut faults: usize = 0;
    let is_type_invalid = has_invalid_timestamp_type(header, rules);
    scan(header, body, |record| {
        let keyless = rules.compacted && !record.has_key;
        if keyless || is_type_invalid || rules.is_out_of_range(record.timestamp) {
            faults += 1;
            // As in Kafka, one invalid timestamp makes the batch's error INVALID_TIMESTAMP.
            if !keyless {
                rejected.code = ErrorCode::INVALID_TIMESTAMP;
            }
            if rejected.record_errors.len() < RECORD_ERRORS_MAX {
                let why = match is_type_invalid && !keyless {
                    true => "producers may not set the timestamp type to LogAppendTime".to_owned(),
                    false => fault(record.timestamp, keyless, rules),
                };
                rejected.record_errors.push((index, why));
            }
        }
        index += 1;
        ControlFlow::Continue(())
    })?;
    let Some((first, why)) = rejected.record_errors.first() else {
        return Ok(());
    };
    rejected.message = format!("{faults} of {index} records failed validation, starting with record {first}: {why}");
    Err(rejected)
}

fn fault(timestamp: Timestamp, keyless: bool, rules: &Rules) -> String {
    if keyless {
        return "the topic is compacted, so every record needs a key".to_owned();
    }
    format!(
        "timestamp {timestamp} is outside the range {} to {} allowed by message.timestamp.before.max.ms \
         and message.timestamp.after.max.ms",
        rules.now.0.saturating_sub(rules.before_max_ms),
        rules.now.0.saturating_add(rules.after_max_ms)
    )
}
