//! A map by partition with hashed lookups and ordered iteration.
//!
//! A request looks up its partition several times, and searching a B-tree each time took a tenth of a fetch.

use std::collections::BTreeMap;
use types::{HashMap, PartitionIndex, TopicId, TopicPartition};

pub(super) struct PartitionMap<V> {
    /// Both hold indexes of `values`. Topic ids are random, so clients cannot choose the hashes.
    hashed: HashMap<TopicPartition, u32>,
    ordered: BTreeMap<TopicPartition, u32>,
    values: Vec<(TopicPartition, V)>,
}

impl<V> Default for PartitionMap<V> {
    fn default() -> Self {
        PartitionMap { hashed: HashMap::default(), ordered: BTreeMap::new(), values: Vec::new() }
    }
}

impl<V> PartitionMap<V> {
    pub fn get(&self, partition: TopicPartition) -> Option<&V> {
        self.hashed.get(&partition).map(|index| &self.values[*index as usize].1)
    }

    pub fn get_mut(&mut self, partition: TopicPartition) -> Option<&mut V> {
        self.hashed.get(&partition).map(|index| &mut self.values[*index as usize].1)
    }

    /// Replaces any value of the partition.
    pub fn insert(&mut self, partition: TopicPartition, value: V) {
        self.remove(partition);
        self.place(partition, u32::try_from(self.values.len()).expect("a shard has fewer partitions"));
        self.values.push((partition, value));
    }

    pub fn remove(&mut self, partition: TopicPartition) -> Option<V> {
        let index = self.hashed.remove(&partition)?;
        self.ordered.remove(&partition);
        let (_, value) = self.values.swap_remove(index as usize);
        if let Some(&(moved, _)) = self.values.get(index as usize) {
            self.place(moved, index);
        }
        Some(value)
    }

    fn place(&mut self, partition: TopicPartition, index: u32) {
        self.hashed.insert(partition, index);
        self.ordered.insert(partition, index);
    }

    pub fn iter(&self) -> impl Iterator<Item = (TopicPartition, &V)> {
        self.ordered.iter().map(|(partition, index)| (*partition, &self.values[*index as usize].1))
    }

    pub fn has_topic(&self, topic: TopicId) -> bool {
        let first = TopicPartition { topic, partition: PartitionIndex(0) };
        self.ordered.range(first..).next().is_some_and(|(partition, _)| partition.topic == topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{Rng, Uuid};

    #[test]
    fn it_behaves_as_an_ordered_map() {
        let (mut rng, mut map, mut model) = (Rng::new(1), PartitionMap::default(), BTreeMap::new());
        for value in 0..5000 {
            let mut draw = || u8::try_from(rng.below(4)).unwrap();
            let partition = TopicPartition { topic: Uuid([draw(); 16]), partition: PartitionIndex(draw().into()) };
            if draw() < 2 {
                assert_eq!(map.remove(partition), model.remove(&partition));
            } else {
                map.insert(partition, value);
                model.insert(partition, value);
            }
            assert!(map.iter().eq(model.iter().map(|(partition, value)| (*partition, value))));
            assert!(model.iter().all(|(partition, value)| map.get(*partition) == Some(value)));
            assert_eq!(map.get_mut(partition), model.get_mut(&partition));
            assert_eq!(map.has_topic(partition.topic), model.keys().any(|known| known.topic == partition.topic));
        }
    }
}
