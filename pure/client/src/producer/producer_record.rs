//! The record that an application sends, and its size estimate.

use bytes::Bytes;
use types::{PartitionIndex, Text, Timestamp};

/// A record to send.
#[derive(Clone, Debug, Default)]
pub struct ProducerRecord {
    /// The destination topic.
    pub topic: Text,
    /// The partition, or `None` to let the partitioner choose.
    pub partition: Option<PartitionIndex>,
    /// The timestamp, or `None` for the time of sending.
    pub timestamp: Option<Timestamp>,
    /// The key, which determines the default partition and is used for compaction.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers in order. Names can repeat.
    pub headers: Vec<(Text, Option<Bytes>)>,
}

impl ProducerRecord {
    /// Creates a record with a value and no key.
    pub fn new(topic: impl Into<Text>, value: impl Into<Bytes>) -> ProducerRecord {
        ProducerRecord { topic: topic.into(), value: Some(value.into()), ..ProducerRecord::default() }
    }

    /// Sets the key.
    pub fn key(self, key: impl Into<Bytes>) -> ProducerRecord {
        ProducerRecord { key: Some(key.into()), ..self }
    }

    /// Sets the partition, bypassing the partitioner.
    pub fn partition(self, partition: i32) -> ProducerRecord {
        ProducerRecord { partition: Some(PartitionIndex(partition)), ..self }
    }

    /// Sets the timestamp.
    pub fn timestamp(self, timestamp: Timestamp) -> ProducerRecord {
        ProducerRecord { timestamp: Some(timestamp), ..self }
    }

    /// Appends a header.
    pub fn header(mut self, name: impl Into<Text>, value: impl Into<Bytes>) -> ProducerRecord {
        self.headers.push((name.into(), Some(value.into())));
        self
    }

    /// The bytes that the record takes of `buffer.memory`.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let part = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|(name, value)| name.len() + part(value) + 10).sum();
        part(&self.key) + part(&self.value) + headers + 30
    }
}
