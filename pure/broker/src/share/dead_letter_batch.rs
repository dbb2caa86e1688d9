//! Builds a batch of dead letters in Kafka's format (KIP-1191), with one more header for the source topic's id.
//!
//! A letter goes to the partition with the source's number, modulo the number of partitions, and its timestamp is the
//! time of the write. It has these text headers:
//!
//! | Header | Value |
//! |---|---|
//! | `__dlq.errors.topic`, `__dlq.errors.partition`, `__dlq.errors.offset` | The source record |
//! | `__dlq.errors.group` | The share group |
//! | `__dlq.errors.delivery.count` | The number of deliveries |
//! | `__dlq.errors.message` | `Offset rejected by client.` or `Offset delivery count exceeded the threshold.` |
//! | `__vltava.dlq.topic.id` | The id of the source topic, which tells it from a later topic of the same name |
//!
//! A copy also has the record's key and value, and the record's own headers before those above. It has none of them if
//! the record has been deleted or its transaction aborted, or if it would exceed the topic's `max.message.bytes` even
//! with the record's compression. The copy of a transactional record waits until the last stable offset has passed it.

use super::partition::{Cause, Tally};
use bytes::Bytes;
use record::{Builder, Codec, Record, Template};
use types::{Offset, Text, Timestamp};

const REJECTED: &str = "Offset rejected by client.";
const EXHAUSTED: &str = "Offset delivery count exceeded the threshold.";
/// More than a record, or one of its headers, needs for lengths and deltas.
const RECORD_OVERHEAD_BYTES: usize = 32;
const HEADER_OVERHEAD_BYTES: usize = 10;

/// Where the dead letters of a batch come from.
pub(super) struct Source {
    pub group: Text,
    pub topic: Text,
    /// Distinguishes the source from a later topic of the same name.
    pub topic_id: String,
    pub partition: String,
}

/// The record that a dead letter is about.
#[derive(Clone, Copy)]
pub(super) struct Letter {
    pub offset: Offset,
    pub deliveries: i16,
    pub cause: Cause,
}

pub(super) struct DeadLetterBatch {
    source: Source,
    builder: Builder,
    /// The only letter, if it fits only when it is compressed.
    compressed: Option<Bytes>,
    timestamp: Timestamp,
    bytes_max: usize,
    /// The letters whose record was too large to copy.
    pub oversized: Tally,
}

impl DeadLetterBatch {
    pub fn new(source: Source, timestamp: Timestamp, bytes_max: usize) -> DeadLetterBatch {
        DeadLetterBatch {
            source,
            builder: Builder::new(Template::default()),
            compressed: None,
            timestamp,
            bytes_max,
            oversized: Tally::default(),
        }
    }

    pub fn count(&self) -> u64 {
        u64::from(self.builder.count().unsigned_abs()) + u64::from(self.compressed.is_some())
    }

    /// Returns false if the letter has to wait for the next batch. One that fits no batch, even with the codec of
    /// its source, loses the record's content.
    pub fn push(&mut self, letter: Letter, content: Option<(&Record<'_>, Codec)>) -> bool {
        let may_fit = |(record, codec): &(&Record<'_>, Codec)| {
            *codec != Codec::None || content_bytes(record, 2) <= self.bytes_max
        };
        let (record, codec) = content.filter(may_fit).unzip();
        let (source, offset_text, count_text) =
            (&self.source, letter.offset.to_string(), letter.deliveries.to_string());
        let context = [
            ("__dlq.errors.topic", &*source.topic),
            ("__dlq.errors.partition", &source.partition),
            ("__dlq.errors.offset", &offset_text),
            ("__dlq.errors.group", &source.group),
            ("__dlq.errors.delivery.count", &count_text),
            ("__dlq.errors.message", if letter.cause == Cause::Exhausted { EXHAUSTED } else { REJECTED }),
            ("__vltava.dlq.topic.id", &source.topic_id),
        ];
        let context_bytes: usize = context.iter().map(|(name, value)| name.len() + value.len()).sum();
        let content_bytes = record.map_or(0, |record| content_bytes(record, HEADER_OVERHEAD_BYTES));
        let bytes = RECORD_OVERHEAD_BYTES + context.len() * HEADER_OVERHEAD_BYTES + context_bytes + content_bytes;
        if self.compressed.is_some() || !self.builder.is_empty() && self.builder.size_bytes() + bytes > self.bytes_max {
            return false;
        }
        let context = context.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        let headers: Vec<_> = record.map(|record| record.headers).unwrap_or_default().chain(context).collect();
        let (key, value) = record.map_or((None, None), |record| (record.key, record.value));
        self.builder.append(self.timestamp, key, value, &headers);
        if let Some(codec) = codec.filter(|_| self.builder.size_bytes() > self.bytes_max) {
            self.builder = Builder::new(Template::default());
            let mut alone = Builder::new(Template { codec, level: codec.default_level(), ..Template::default() });
            alone.append(self.timestamp, key, value, &headers);
            self.compressed = Some(alone.finish()).filter(|batch| batch.len() <= self.bytes_max);
            if self.compressed.is_none() {
                self.oversized.add(letter.offset..letter.offset.next());
            }
            return self.compressed.is_some() || self.push(letter, None);
        }
        if content.is_some() && record.is_none() {
            self.oversized.add(letter.offset..letter.offset.next());
        }
        true
    }

    pub fn finish(self) -> Option<Bytes> {
        (!self.builder.is_empty()).then(|| self.builder.finish()).or(self.compressed)
    }
}

fn content_bytes(record: &Record<'_>, overhead_per_header: usize) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers: usize = record.headers.map(|(name, value)| name.len() + length(value) + overhead_per_header).sum();
    length(record.key) + length(record.value) + headers
}
