//! Ids, offsets and epochs. Each is its own type, so that one can never be passed for another.

use base64ct::{Base64UrlUnpadded, Encoding};
use std::fmt;

/// Defines integer newtypes, optionally with the protocol's sentinel for an absent value.
macro_rules! numbers {
    ($($(#[$doc:meta])* $name:ident($inner:ty) $(none = $none:literal)?;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        $(impl $name {
            /// The protocol's sentinel for an absent value.
            pub const NONE: $name = $name($none);
        })?

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )*};
}

numbers! {
    /// The position of a record in its partition, starting at 0.
    Offset(i64) none = -1;
    /// A partition's leader epoch, which increases with each leader change; -1 if unknown.
    LeaderEpoch(i32) none = -1;
    /// The version of a partition's leader, ISR and replica assignment.
    PartitionEpoch(i32) none = -1;
    /// Identifies one registration of a broker with the controller; -1 if unknown.
    BrokerEpoch(i64) none = -1;
    /// The `node.id` of a broker or controller.
    NodeId(i32);
    /// The index of a partition in its topic, starting at 0.
    PartitionIndex(i32);
    /// The id of an idempotent or transactional producer; -1 if absent.
    ProducerId(i64) none = -1;
    /// The epoch of a producer id, which fences older instances; -1 if absent.
    ProducerEpoch(i16) none = -1;
    /// A producer's sequence number in one partition, which wraps from `i32::MAX` to 0; -1 if absent.
    Sequence(i32) none = -1;
    /// One of the broker's shards, counted from 0. Shard 0 also hosts the controller.
    ShardId(u16);
}

impl Offset {
    pub const ZERO: Offset = Offset(0);

    /// Adds `count`. Panics on overflow.
    #[must_use]
    pub fn plus(self, count: i64) -> Offset {
        Offset(self.0.checked_add(count).expect("an offset that was validated cannot overflow"))
    }

    #[must_use]
    pub fn next(self) -> Offset {
        self.plus(1)
    }

    /// Returns `self - earlier`, saturating on overflow.
    #[must_use]
    pub fn minus(self, earlier: Offset) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl Sequence {
    /// The sequence `count` records further on, wrapping from `i32::MAX` to 0 as Kafka does.
    #[must_use]
    pub fn plus(self, count: i32) -> Sequence {
        match self.0.checked_add(count) {
            Some(sum) => Sequence(sum),
            None => Sequence(count - (i32::MAX - self.0) - 1),
        }
    }

    /// The sequence `count` records before, wrapping from 0 to `i32::MAX`.
    #[must_use]
    pub fn minus(self, count: i32) -> Sequence {
        if self.0 >= count { Sequence(self.0 - count) } else { Sequence(i32::MAX - (count - self.0) + 1) }
    }
}

/// A 128-bit id of a topic, directory or member, displayed in Kafka's format: URL-safe base64 without padding.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Uuid(pub [u8; 16]);

/// The order of the bytes. Most lookups compare topic ids, and one integer comparison is faster than the derived one.
impl Ord for Uuid {
    #[inline]
    fn cmp(&self, other: &Uuid) -> std::cmp::Ordering {
        u128::from_be_bytes(self.0).cmp(&u128::from_be_bytes(other.0))
    }
}

impl PartialOrd for Uuid {
    #[inline]
    fn partial_cmp(&self, other: &Uuid) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// A topic id. A topic that is recreated with the same name gets a new one (KIP-516).
pub type TopicId = Uuid;

impl Uuid {
    pub const ZERO: Uuid = Uuid([0; 16]);

    #[must_use]
    pub fn is_zero(self) -> bool {
        self == Uuid::ZERO
    }

    /// Generates a version 4 UUID. It never starts with a dash, which Kafka's tools would read as a flag.
    #[must_use]
    pub fn random(rng: &mut crate::Rng) -> Uuid {
        loop {
            let mut bytes = [0; 16];
            bytes[..8].copy_from_slice(&rng.next_u64().to_be_bytes());
            bytes[8..].copy_from_slice(&rng.next_u64().to_be_bytes());
            bytes[6] = bytes[6] & 0x0f | 0x40;
            bytes[8] = bytes[8] & 0x3f | 0x80;
            if bytes[0] >> 2 != 62 {
                return Uuid(bytes);
            }
        }
    }

    /// Parses the 22-character form that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Uuid> {
        let mut bytes = [0; 16];
        (Base64UrlUnpadded::decode(text, &mut bytes).ok()?.len() == 16).then_some(Uuid(bytes))
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Base64UrlUnpadded::encode(&self.0, &mut [0; 22]).expect("16 bytes are 22 letters"))
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One partition of one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    pub topic: TopicId,
    pub partition: PartitionIndex,
}

impl TopicPartition {
    /// The shard of a partition that the broker has not assigned to one: the same on every start with the same number of shards.
    #[must_use]
    #[inline]
    pub fn shard(self, shards: u16) -> ShardId {
        if shards <= 1 {
            return ShardId(0);
        }
        // Neighbouring partitions of one topic go to different shards in turn, so that one topic uses every core.
        let mut base = 0xcbf2_9ce4_8422_2325_u64;
        for byte in self.topic.0 {
            base = (base ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        let spread = (base >> 33).wrapping_add(u64::from(self.partition.0.unsigned_abs()));
        ShardId(u16::try_from(spread % u64::from(shards)).expect("a remainder below a u16 fits one"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuids_are_ordered_by_their_bytes() {
        let with = |at: usize, byte| Uuid(std::array::from_fn(|index| if index == at { byte } else { 1 }));
        let ids = Vec::from_iter((0..16).flat_map(|at| [0, 1, 2, 255].map(|byte| with(at, byte))));
        for (one, other) in ids.iter().flat_map(|one| ids.iter().map(move |other| (one, other))) {
            assert_eq!(one.cmp(other), one.0.cmp(&other.0));
        }
    }

    #[test]
    fn uuid_text_round_trips() {
        let mut rng = crate::Rng::new(7);
        for _ in 0..100 {
            let uuid = Uuid::random(&mut rng);
            let text = uuid.to_string();
            assert_eq!(text.len(), 22);
            assert_eq!(Uuid::parse(&text), Some(uuid));
        }
        assert_eq!(Uuid::parse("AAAAAAAAAAAAAAAAAAAAAA"), Some(Uuid::ZERO));
        assert_eq!(Uuid::parse("short"), None);
    }

    #[test]
    fn sequence_wraps_to_zero() {
        assert_eq!(Sequence(i32::MAX).plus(1), Sequence(0));
        assert_eq!(Sequence(i32::MAX - 1).plus(3), Sequence(1));
        assert_eq!(Sequence(5).plus(3), Sequence(8));
        assert_eq!(Sequence(8).minus(3), Sequence(5));
        assert_eq!(Sequence(1).minus(3), Sequence(i32::MAX - 1));
    }

    #[test]
    fn partitions_of_a_topic_spread_evenly() {
        let topic = Uuid([3; 16]);
        let mut count = [0; 4];
        for index in 0..100 {
            count[usize::from(TopicPartition { topic, partition: PartitionIndex(index) }.shard(4).0)] += 1;
        }
        assert_eq!(count, [25; 4]);
    }
}
