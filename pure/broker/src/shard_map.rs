//! Which shard hosts each of this broker's replicas.
//!
//! A leader costs more than a follower, and a topic's partitions are usually about equally busy. So each topic's replicas are dealt
//! out to the shards by role: those that this broker normally leads, those that it would lead after a failure, and the rest.
//!
//! A partition keeps its shard until its topic is deleted or the process ends. Shard 0 extends the map, and sends it with each
//! image. A partition that is not in it belongs to [`TopicPartition::shard`], which refuses its requests and handles its strays.

use imbl::OrdMap;
use metadata::{Delta, Image, Partition, Topic, TopicChange};
use std::sync::Arc;
use types::{NodeId, PartitionIndex, TopicId, TopicPartition};

/// A role is a position in the list of replicas. The last stands for all later ones too.
const ROLES: usize = 3;

/// Shards are counted from the first data shard.
#[derive(Clone, Debug)]
pub struct ShardMap {
    node: NodeId,
    /// By partition index. Empty if there is one shard.
    topics: OrdMap<TopicId, Arc<[Option<Entry>]>>,
    counts: Counts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    shard: u16,
    /// `None` after the replica has moved to another broker.
    role: Option<u8>,
}

/// The number of replicas, by shard and role.
#[derive(Clone, Debug)]
struct Counts(Vec<[u32; ROLES]>);

/// How new replicas get their shards.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Choice {
    Balanced,
    /// They stay with the shards that had them without an entry. One that has yet to look for strays, with the first image,
    /// would take the directory that another shard has created for a stray.
    Unchanged,
}

impl ShardMap {
    pub(crate) fn new(node: NodeId, shards: u16, image: &Image) -> ShardMap {
        let mut map = ShardMap { node, topics: OrdMap::new(), counts: Counts::new(shards) };
        if shards > 1 {
            image.topics().for_each(|topic| map.update(topic, all(topic), Choice::Balanced));
        }
        map
    }

    pub(crate) fn after(&self, image: &Image, delta: &Delta, choice: Choice) -> ShardMap {
        let mut map = self.clone();
        for (id, change) in delta.topics.iter().filter(|_| self.shards() > 1) {
            match (image.topic(*id), change) {
                (Some(topic), TopicChange::Changed(indexes)) => map.update(topic, indexes.iter().copied(), choice),
                (Some(topic), TopicChange::Created | TopicChange::Deleted(_)) => map.update(topic, all(topic), choice),
                (None, _) => map.topics.remove(id).into_iter().for_each(|entries| map.counts.add(&entries, -1)),
            }
        }
        map
    }

    #[inline]
    pub(crate) fn shard_of(&self, partition: TopicPartition) -> u16 {
        match self.shards() {
            1 => 0,
            shards => self.entry(partition).map_or_else(|| partition.shard(shards).0, |entry| entry.shard),
        }
    }

    fn shards(&self) -> u16 {
        u16::try_from(self.counts.0.len()).expect("it was a u16")
    }

    fn entry(&self, partition: TopicPartition) -> Option<Entry> {
        *self.topics.get(&partition.topic)?.get(usize::try_from(partition.partition.0).ok()?)?
    }

    fn role(&self, state: &Partition) -> Option<u8> {
        u8::try_from(state.replicas.iter().position(|node| *node == self.node)?.min(ROLES - 1)).ok()
    }

    fn update(&mut self, topic: &Topic, indexes: impl Iterator<Item = PartitionIndex>, choice: Choice) {
        let change = |index| {
            let (state, partition) = (topic.partition(index)?, TopicPartition { topic: topic.id, partition: index });
            let role = self.role(state);
            (role != self.entry(partition).and_then(|it| it.role)).then(|| (role, state.replicas.first(), partition))
        };
        // In this order, the partitions of each leader are spread too.
        let mut changes = Vec::from_iter(indexes.filter_map(change));
        if changes.is_empty() {
            return;
        }
        changes.sort_unstable();
        let mut entries = self.topics.get(&topic.id).map_or_else(Vec::new, |entries| entries.to_vec());
        entries.resize(topic.partitions.len(), None);
        let mut of_topic = Counts::new(self.shards());
        of_topic.add(&entries, 1);
        for (role, _, partition) in changes {
            let entry = &mut entries[partition.partition.0.unsigned_abs() as usize];
            let shard = match (*entry, role.filter(|_| choice == Choice::Balanced)) {
                (Some(known), _) => known.shard,
                (None, Some(role)) => self.least_loaded(&of_topic, role),
                (None, None) => partition.shard(self.shards()).0,
            };
            let before = entry.replace(Entry { shard, role });
            for counts in [&mut of_topic, &mut self.counts] {
                counts.add(&[before], -1);
                counts.add(&[*entry], 1);
            }
        }
        self.topics.insert(topic.id, entries.into());
    }

    fn least_loaded(&self, of_topic: &Counts, role: u8) -> u16 {
        let load = |shard: &u16| (of_topic.load(*shard, role), self.counts.load(*shard, role));
        (0..self.shards()).min_by_key(load).expect("there is a shard")
    }
}

fn all(topic: &Topic) -> impl Iterator<Item = PartitionIndex> {
    (0..topic.partition_count()).map(PartitionIndex)
}

impl Counts {
    fn new(shards: u16) -> Counts {
        Counts(vec![[0; ROLES]; shards.into()])
    }

    fn add(&mut self, entries: &[Option<Entry>], sign: i32) {
        for (shard, role) in entries.iter().flatten().filter_map(|entry| Some((entry.shard, entry.role?))) {
            let count = &mut self.0[usize::from(shard)][usize::from(role)];
            *count = count.saturating_add_signed(sign);
        }
    }

    /// The replicas in this role, and in all.
    fn load(&self, shard: u16, role: u8) -> (u32, u32) {
        let counts = self.0[usize::from(shard)];
        (counts[usize::from(role)], counts.iter().sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{PartitionChangeRecord, PartitionRecord, Record, RemoveTopicRecord, TopicRecord};
    use types::Uuid;

    /// The map of broker 0.
    struct Fixture {
        image: Image,
        map: ShardMap,
    }

    fn id(topic: i32) -> TopicId {
        Uuid((i128::from(topic) + 9).to_be_bytes())
    }

    impl Fixture {
        fn new(shards: u16) -> Fixture {
            Fixture { image: Image::default(), map: ShardMap::new(NodeId(0), shards, &Image::default()) }
        }

        fn apply(&mut self, records: &[Record], choice: Choice) {
            let delta = self.image.apply_all(records).unwrap();
            self.map = self.map.after(&self.image, &delta, choice);
        }

        /// The leaders go round-robin, starting at the topic's number.
        fn create(&mut self, topic: i32, partitions: i32, brokers: i32, choice: Choice) {
            let (topic_id, name) = (id(topic), topic.to_string().into());
            let partition = |partition_id| {
                let replicas = Vec::from_iter((0..3).map(|replica| (topic + partition_id + replica) % brokers));
                let (isr, leader) = (replicas.clone(), replicas[0]);
                Record::Partition(PartitionRecord {
                    partition_id,
                    topic_id,
                    replicas,
                    isr,
                    leader,
                    ..Default::default()
                })
            };
            let created = Record::Topic(TopicRecord { name, topic_id, ..Default::default() });
            self.apply(&Vec::from_iter([created].into_iter().chain((0..partitions).map(partition))), choice);
        }

        fn assign(&mut self, partition_id: i32, replicas: &[i32]) {
            let (replicas, topic_id) = (Some(replicas.to_vec()), id(0));
            let change = PartitionChangeRecord { partition_id, topic_id, replicas, ..Default::default() };
            self.apply(&[Record::PartitionChange(change)], Choice::Balanced);
        }

        /// How many replicas in this position each shard has.
        fn spread(&self, position: usize) -> Vec<u32> {
            let mut counts = vec![0; self.map.shards().into()];
            for topic in self.image.topics() {
                for partition in all(topic).filter(|at| topic.partition(*at).unwrap().replicas[position].0 == 0) {
                    counts[usize::from(self.map.shard_of(TopicPartition { topic: topic.id, partition }))] += 1;
                }
            }
            counts
        }
    }

    #[test]
    fn every_role_is_spread_evenly_in_any_shape() {
        for (brokers, shards) in [(3, 3), (4, 4), (8, 16), (12, 8), (16, 16)] {
            let (mut one_topic, mut many_topics) = (Fixture::new(shards), Fixture::new(shards));
            let partitions = 2 * brokers * i32::from(shards);
            one_topic.create(0, partitions, brokers, Choice::Balanced);
            (0..partitions).for_each(|topic| many_topics.create(topic, 1, brokers, Choice::Balanced));
            let image = many_topics.image.clone();
            let restarted = Fixture { map: ShardMap::new(NodeId(0), shards, &image), image };
            for fixture in [one_topic, many_topics, restarted] {
                (0..3).for_each(|position| assert_eq!(fixture.spread(position), vec![2; shards.into()]));
            }
        }
    }

    #[test]
    fn a_partition_keeps_its_shard_until_its_topic_is_deleted() {
        let mut fixture = Fixture::new(4);
        fixture.create(0, 16, 4, Choice::Balanced);
        fixture.assign(8, &[1, 2, 3]);
        assert_eq!(fixture.spread(0), [1, 1, 0, 1]);
        fixture.assign(1, &[0, 2, 3]);
        fixture.assign(8, &[0, 2, 3]);
        assert_eq!(fixture.spread(0), [1, 1, 2, 1]);
        let deletion = Record::RemoveTopic(RemoveTopicRecord { topic_id: id(0), ..Default::default() });
        fixture.apply(&[deletion], Choice::Balanced);
        assert!(fixture.map.topics.is_empty() && fixture.map.counts.0 == [[0; ROLES]; 4]);
    }

    #[test]
    fn no_partition_changes_its_shard_while_strays_are_searched() {
        let mut fixture = Fixture::new(4);
        let before = fixture.map.clone();
        fixture.create(0, 16, 4, Choice::Unchanged);
        for partition in (0..16).map(|index| TopicPartition { topic: id(0), partition: PartitionIndex(index) }) {
            assert_eq!(fixture.map.shard_of(partition), before.shard_of(partition));
        }
    }
}
