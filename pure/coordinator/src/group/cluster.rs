//! The coordinator's read-only view of the cluster, and Kafka's hash of the topics that a group subscribes to.

use super::{consumer, share, streams};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use twox_hash::XxHash3_64;
use types::{Instant, PartitionIndex, Text, Uuid};

/// The version of the topic hash, which is its first input byte.
const TOPIC_HASH_MAGIC: u8 = 0;

/// How long a consumer may take to find a new topic that its pattern matches: twice the default `metadata.max.age.ms`.
pub const NEW_TOPIC_MS: u64 = 10 * 60 * 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: Text,
    pub id: Uuid,
    pub partitions: i32,
}

/// An immutable snapshot of the cluster's metadata and the broker's settings.
pub trait Cluster: Send + Sync {
    fn topic(&self, name: &str) -> Option<Topic>;

    fn topic_by_id(&self, id: Uuid) -> Option<Topic>;

    /// The names of all topics from `first` on, in order.
    fn topic_names<'a>(&'a self, first: &'a str) -> Box<dyn Iterator<Item = &'a Text> + 'a>;

    /// The racks of the partition's replicas, one for each replica that has a rack.
    fn racks(&self, topic: Uuid, partition: PartitionIndex) -> Vec<Text>;

    /// When this broker saw the topic's creation, which it may forget after [`NEW_TOPIC_MS`].
    fn created_at(&self, _topic: Uuid) -> Option<Instant> {
        None
    }

    /// Whether committed offsets in this topic never expire.
    fn retains_offsets(&self, _topic: &str) -> bool {
        false
    }

    /// Whether a broker runs Kafka, and could coordinate these groups next.
    fn has_kafka_brokers(&self) -> bool {
        false
    }

    /// Whether committed offsets are stored in version 4, which older monitors cannot parse.
    fn has_offsets_v4(&self) -> bool {
        true
    }

    /// Whether a share group that is created now gets Vltava's defaults instead of Kafka's.
    fn has_safe_queues(&self) -> bool {
        false
    }

    /// The broker's settings with the group's overrides applied.
    fn consumer_config(&self, group: &str) -> consumer::Config;

    fn share_config(&self, group: &str) -> share::Config;

    fn streams_config(&self, group: &str) -> streams::Config;
}

/// The differences between a snapshot and its predecessor.
#[derive(Clone, Debug, Default)]
pub struct ClusterChange {
    /// Topics that were created, changed or deleted.
    pub topics: BTreeSet<Text>,
    pub has_new_topics: bool,
    /// A broker's rack changed, which can affect any topic.
    pub racks: bool,
}

/// The current snapshot, with cached topic hashes.
pub(super) struct Metadata {
    pub cluster: Arc<dyn Cluster>,
    /// Starts at 1 and increases whenever a topic hash may have changed. A group that remembers it can skip hashing.
    pub version: u64,
    /// The version in which a topic was last created.
    pub new_topics_version: u64,
    /// Only of topics that exist.
    topic_hashes: BTreeMap<Text, u64>,
}

impl Metadata {
    pub fn new(cluster: Arc<dyn Cluster>) -> Metadata {
        Metadata { cluster, version: 1, new_topics_version: 1, topic_hashes: BTreeMap::new() }
    }

    pub fn update(&mut self, cluster: Arc<dyn Cluster>, change: &ClusterChange) {
        self.cluster = cluster;
        self.version += u64::from(change.racks || !change.topics.is_empty());
        if change.has_new_topics {
            self.new_topics_version = self.version;
        }
        if change.racks {
            self.topic_hashes.clear();
        }
        for name in &change.topics {
            self.topic_hashes.remove(name);
        }
    }

    /// The `MetadataHash` of a group that subscribes to these topics. Unknown topics and duplicates are ignored.
    pub fn hash<'a>(&mut self, topics: impl IntoIterator<Item = &'a Text>) -> i64 {
        let sorted: BTreeSet<&Text> = topics.into_iter().collect();
        let hashes = sorted.into_iter().filter_map(|name| self.topic_hash(name));
        let input: Vec<u8> = hashes.flat_map(u64::to_le_bytes).collect();
        if input.is_empty() { 0 } else { XxHash3_64::oneshot(&input).cast_signed() }
    }

    fn topic_hash(&mut self, name: &Text) -> Option<u64> {
        if let Some(hash) = self.topic_hashes.get(name) {
            return Some(*hash);
        }
        let topic = self.cluster.topic(name)?;
        let hash = XxHash3_64::oneshot(&hash_input(&*self.cluster, &topic));
        self.topic_hashes.insert(topic.name, hash);
        Some(hash)
    }
}

/// The bytes that Kafka feeds to hash4j, which takes integers in little-endian order.
fn hash_input(cluster: &dyn Cluster, topic: &Topic) -> Vec<u8> {
    let mut input = vec![TOPIC_HASH_MAGIC];
    input.extend(topic.id.0.chunks(8).flat_map(|half| half.iter().rev()));
    put_string(&mut input, &topic.name);
    input.extend(topic.partitions.to_le_bytes());
    for partition in 0..topic.partitions {
        input.extend(partition.to_le_bytes());
        let mut racks = cluster.racks(topic.id, PartitionIndex(partition));
        racks.sort_by(|left, right| left.encode_utf16().cmp(right.encode_utf16()));
        for rack in &racks {
            input.extend(utf16_length(rack));
            put_string(&mut input, rack);
        }
    }
    input
}

fn put_string(input: &mut Vec<u8>, text: &str) {
    input.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    input.extend(utf16_length(text));
}

fn utf16_length(text: &str) -> [u8; 4] {
    u32::try_from(text.encode_utf16().count()).unwrap_or(u32::MAX).to_le_bytes()
}
