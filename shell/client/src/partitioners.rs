//! librdkafka's partitioners.

use client::{PartitionIndex, Partitioner, Partitioning, ProducerRecord, Topic, partition_of_key};
use std::sync::Arc;

/// The values of librdkafka's option `partitioner`. Each maps a key to the same partition as it does there.
///
/// Those that end in `Random` spread the records without a key. The others hash a null key like an empty one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum LibrdkafkaPartitioner {
    /// Ignores keys.
    Random,
    /// CRC-32.
    Consistent,
    /// CRC-32. It also spreads empty keys.
    #[default]
    ConsistentRandom,
    /// The Java producer's hash.
    Murmur2,
    /// As the Java producer.
    Murmur2Random,
    /// FNV-1a.
    Fnv1a,
    /// As Sarama's hash partitioner.
    Fnv1aRandom,
}

impl LibrdkafkaPartitioner {
    /// Each one with its name in librdkafka.
    pub const NAMED: &[(&str, LibrdkafkaPartitioner)] = &[
        ("random", Self::Random),
        ("consistent", Self::Consistent),
        ("consistent_random", Self::ConsistentRandom),
        ("murmur2", Self::Murmur2),
        ("murmur2_random", Self::Murmur2Random),
        ("fnv1a", Self::Fnv1a),
        ("fnv1a_random", Self::Fnv1aRandom),
    ];

    /// Returns a key's partition among `count`, or `None` if any will do.
    #[must_use]
    pub fn partition_of(self, key: Option<&[u8]>, count: i32) -> Option<PartitionIndex> {
        let key = self.hashed_key(key)?;
        let hash = match self {
            Self::Random => return None,
            Self::Murmur2 | Self::Murmur2Random => return Some(partition_of_key(key, count)),
            Self::Consistent | Self::ConsistentRandom => crc_fast::crc32_iso_hdlc(key),
            Self::Fnv1a | Self::Fnv1aRandom => fnv1a(key).cast_signed().unsigned_abs(),
        };
        Some(PartitionIndex((hash % count.max(1).cast_unsigned()).cast_signed()))
    }

    fn hashed_key(self, key: Option<&[u8]>) -> Option<&[u8]> {
        match self {
            Self::Random => None,
            Self::ConsistentRandom => key.filter(|key| !key.is_empty()),
            Self::Murmur2Random | Self::Fnv1aRandom => key,
            Self::Consistent | Self::Murmur2 | Self::Fnv1a => Some(key.unwrap_or_default()),
        }
    }
}

impl Partitioner for LibrdkafkaPartitioner {
    fn partition(&self, record: &ProducerRecord, topic: &Topic) -> Result<PartitionIndex, String> {
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        self.partition_of(record.key.as_deref(), count).ok_or_else(|| "the record has no fixed partition".to_owned())
    }

    fn is_sticky(&self, record: &ProducerRecord) -> bool {
        self.hashed_key(record.key.as_deref()).is_none()
    }
}

impl From<LibrdkafkaPartitioner> for Partitioning {
    fn from(partitioner: LibrdkafkaPartitioner) -> Partitioning {
        Partitioning::Custom(Arc::new(partitioner))
    }
}

fn fnv1a(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}
