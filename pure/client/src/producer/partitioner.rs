//! Partitioners. Keys map to the same partitions as in the Java producer.

use super::{ProducerOptions, ProducerRecord};
use crate::metadata::Topic;
use std::fmt::Debug;
use std::sync::Arc;
use types::{PartitionIndex, Rng, Text};

/// A custom partitioner, set with [`Partitioning::Custom`].
///
/// It is called once for each record without an explicit partition, under the producer's lock. It must not block or
/// call the producer.
pub trait Partitioner: Debug + Send + Sync {
    /// Returns the record's partition, which must exist in `topic`.
    ///
    /// # Errors
    /// A message that rejects the record. The send fails with `INVALID_RECORD`.
    fn partition(&self, record: &ProducerRecord, topic: &Topic) -> Result<PartitionIndex, String>;

    /// Whether the record may go to any partition. It then fills the current batch, and `partition` is not called.
    fn is_sticky(&self, _record: &ProducerRecord) -> bool {
        false
    }

    /// The rack whose leaders get the sticky records, as long as one of them is available.
    fn preferred_rack(&self) -> Option<&Text> {
        None
    }
}

/// `partitioner.class`: how records are assigned to partitions.
#[derive(Clone, Debug, Default)]
pub enum Partitioning {
    /// Hashes the key. Records without a key stick to one partition for about a batch (KIP-480, KIP-794).
    #[default]
    Default,
    /// Sticks to one partition for about a batch, ignoring keys.
    UniformSticky,
    /// Uses the partitions in turn, ignoring keys.
    RoundRobin,
    /// An application-defined partitioner.
    Custom(Arc<dyn Partitioner>),
}

impl Partitioning {
    pub(super) fn rack(&self) -> Option<&Text> {
        match self {
            Partitioning::Custom(custom) => custom.preferred_rack(),
            Partitioning::Default | Partitioning::UniformSticky | Partitioning::RoundRobin => None,
        }
    }
}

impl ProducerOptions {
    /// `partitioner.rack.aware=true` with this `client.rack` (KIP-1123): records that may go to any partition prefer those
    /// with a leader in the rack. It wraps `partitioning`, so set that and `ignores_keys` first.
    ///
    /// That covers records without a key, and all records with `partitioner.ignore.keys=true`. If no available
    /// partition has its leader in the rack, all are used. It does not affect round-robin partitioning, or a partition
    /// that a custom partitioner returns.
    #[must_use]
    pub fn prefer_rack(self, rack: impl Into<Text>) -> ProducerOptions {
        let (custom, ignores_keys) = match &self.partitioning {
            Partitioning::Default => (None, self.ignores_keys),
            Partitioning::UniformSticky => (None, true),
            Partitioning::Custom(custom) => (Some(custom.clone()), false),
            Partitioning::RoundRobin => return self,
        };
        let partitioning = Partitioning::Custom(Arc::new(RackAware { rack: rack.into(), custom, ignores_keys }));
        ProducerOptions { partitioning, ..self }
    }
}

/// Adds a rack to the default partitioner or to a custom one.
#[derive(Debug)]
struct RackAware {
    rack: Text,
    custom: Option<Arc<dyn Partitioner>>,
    ignores_keys: bool,
}

impl Partitioner for RackAware {
    fn partition(&self, record: &ProducerRecord, topic: &Topic) -> Result<PartitionIndex, String> {
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        match &self.custom {
            Some(custom) => custom.partition(record, topic),
            None => Ok(partition_of_key(record.key.as_deref().unwrap_or_default(), count)),
        }
    }

    fn is_sticky(&self, record: &ProducerRecord) -> bool {
        self.custom.as_ref().map_or(self.ignores_keys || record.key.is_none(), |custom| custom.is_sticky(record))
    }

    fn preferred_rack(&self) -> Option<&Text> {
        Some(&self.rack)
    }
}

/// The sticky partitioner: sends records to one partition until a batch is full, then switches to another.
#[derive(Debug, Default)]
pub struct Sticky {
    pub(super) partition: Option<PartitionIndex>,
    /// The bytes appended since the partition was chosen.
    bytes: usize,
}

impl Sticky {
    /// The partition for the next record, or `None` if another must be chosen.
    pub fn stay(
        &mut self,
        size: usize,
        batch_bytes: usize,
        has_room: impl Fn(PartitionIndex) -> bool,
    ) -> Option<PartitionIndex> {
        // After a batch's worth of bytes, stay only to fill a started batch, so that no partition gets more than the
        // others.
        let stays = |at: &PartitionIndex| self.bytes < batch_bytes || self.bytes < 2 * batch_bytes && has_room(*at);
        let partition = self.partition.filter(stays)?;
        self.bytes += size;
        Some(partition)
    }

    /// Switches to a random partition, preferring those with fewer queued batches. `None` marks an unavailable one. If
    /// all are unavailable, any is chosen.
    pub fn leave(&mut self, size: usize, waiting: &[Option<usize>], rng: &mut Rng) -> PartitionIndex {
        let longest = waiting.iter().flatten().max();
        let weight = |length: &Option<usize>| match (longest, length) {
            (Some(longest), Some(length)) => longest + 1 - length,
            (Some(_), None) => 0,
            (None, _) => 1,
        };
        let total: usize = waiting.iter().map(weight).sum();
        let mut rest = rng.below(total as u64);
        let chosen = waiting.iter().position(|length| {
            let weight = weight(length) as u64;
            let is_chosen = rest < weight;
            rest = rest.saturating_sub(weight);
            is_chosen
        });
        let partition = PartitionIndex(chosen.and_then(|at| i32::try_from(at).ok()).unwrap_or(0));
        (self.partition, self.bytes) = (Some(partition), size);
        partition
    }
}

/// Marks the partitions that are led from other racks as unavailable, unless no local one is available (KIP-1123).
pub(super) fn keep_local(waiting: &mut [Option<usize>], is_local: impl Fn(PartitionIndex) -> bool) {
    let partitions = || (0..).map(PartitionIndex);
    if partitions().zip(&*waiting).any(|(at, length)| length.is_some() && is_local(at)) {
        partitions().zip(waiting).filter(|(at, _)| !is_local(*at)).for_each(|(_, length)| *length = None);
    }
}

/// Returns a key's default partition among `count`, using murmur2 as the Java producer does.
pub fn partition_of_key(key: &[u8], count: i32) -> PartitionIndex {
    let positive = i32::try_from(murmur2(key) & 0x7fff_ffff).expect("31 bits fit");
    PartitionIndex(positive % count.max(1))
}

/// MurmurHash2, 32 bit, little-endian, with the seed that Kafka chose.
fn murmur2(bytes: &[u8]) -> u32 {
    const MIX: u32 = 0x5bd1_e995;
    const SEED: u32 = 0x9747_b28c;
    let length = u32::try_from(bytes.len()).expect("a key is smaller than a request");
    let mut hash = SEED ^ length;
    let (words, rest) = bytes.as_chunks();
    for word in words {
        let mut mixed = u32::from_le_bytes(*word).wrapping_mul(MIX);
        mixed ^= mixed >> 24;
        hash = hash.wrapping_mul(MIX) ^ mixed.wrapping_mul(MIX);
    }
    if !rest.is_empty() {
        for (place, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * place);
        }
        hash = hash.wrapping_mul(MIX);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MIX);
    hash ^ hash >> 15
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_kafka() {
        // The expected values are from Kafka's tests of its hash.
        for (key, hash) in [("21", -973_932_308), ("foobar", -790_332_482), ("a-little-bit-long-string", -985_981_536)]
        {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        }
        assert!((0..7).contains(&partition_of_key(b"key", 7).0));
    }

    /// The expected hash is from Kafka 4.3.1's `BuiltInPartitioner.partitionForKey` on the same million keys: random
    /// bytes with lengths below 41, partition counts of 1, 2, 7, 16, 1000 and 100000 in turn, and results hashed with
    /// FNV-1a.
    #[test]
    fn a_million_keys_go_where_the_java_client_sends_them() {
        let (mut rng, mut hash) = (Rng::new(480), 0xcbf2_9ce4_8422_2325_u64);
        for turn in 0..1_000_000 {
            let length = rng.below(41);
            let key: Vec<u8> = (0..length).map(|_| rng.below(256).to_le_bytes()[0]).collect();
            let partition = partition_of_key(&key, [1, 2, 7, 16, 1000, 100_000][turn % 6]);
            hash = (hash ^ u64::from(partition.0.cast_unsigned())).wrapping_mul(0x0100_0000_01b3);
        }
        assert_eq!(hash, 0x0b8a_9a97_73ce_321c);
    }

    #[test]
    fn the_sticky_partition_changes_when_a_batch_is_full() {
        let (mut sticky, mut rng) = (Sticky::default(), Rng::new(3));
        assert_eq!(sticky.stay(40, 100, |_| true), None);
        let first = sticky.leave(40, &[Some(0); 8], &mut rng);
        assert_eq!([sticky.stay(40, 100, |_| true), sticky.stay(40, 100, |_| true)], [Some(first); 2]);
        // At 120 of 100 bytes, it stays only for a started batch.
        assert_eq!(sticky.stay(40, 100, |_| true), Some(first));
        assert_eq!(sticky.stay(40, 100, |_| false), None);
    }

    #[test]
    fn other_racks_are_used_only_without_an_available_local_partition() {
        let kept = |mut waiting: [Option<usize>; 3]| {
            keep_local(&mut waiting, |at| at.0 < 2);
            waiting
        };
        assert_eq!(kept([Some(9), Some(1), Some(0)]), [Some(9), Some(1), None]);
        assert_eq!(kept([None, Some(1), Some(0)]), [None, Some(1), None]);
        assert_eq!(kept([None, None, Some(0)]), [None, None, Some(0)]);
    }

    #[test]
    fn short_queues_are_chosen_more_often() {
        let (mut sticky, mut rng) = (Sticky::default(), Rng::new(3));
        let mut chosen = [0; 4];
        for _ in 0..9000 {
            let at = sticky.leave(1, &[Some(0), Some(5), None, Some(3)], &mut rng);
            chosen[usize::try_from(at.0).unwrap()] += 1;
        }
        // Weights of 6, 1, none and 3.
        assert!((5100..5700).contains(&chosen[0]) && (800..1000).contains(&chosen[1]), "{chosen:?}");
        assert_eq!(chosen[2], 0);
        assert!((0..4).contains(&sticky.leave(1, &[None; 4], &mut rng).0));
    }
}
