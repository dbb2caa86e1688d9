//! Offsets committed in open transactions. They take effect when the transaction commits, unless a later commit for the
//! partition has superseded them.

use super::state::Committed;
use std::collections::BTreeMap;
use types::{PartitionIndex, ProducerId, Text};

type NamedPartition = (Text, PartitionIndex);

#[derive(Clone, Debug, Default)]
pub(super) struct PendingOffsets {
    offsets: BTreeMap<NamedPartition, BTreeMap<ProducerId, PendingOffset>>,
    /// The number of offsets ever held, which orders them.
    count: u64,
}

#[derive(Clone, Debug)]
struct PendingOffset {
    committed: Committed,
    order: u64,
    /// A newer offset has already taken effect.
    superseded: bool,
}

impl PendingOffsets {
    pub fn has(&self, topic: &Text, partition: PartitionIndex) -> bool {
        !self.offsets.is_empty() && self.offsets.contains_key(&(topic.clone(), partition))
    }

    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub fn partition_count(&self) -> usize {
        self.offsets.len()
    }

    pub fn partitions(&self) -> impl Iterator<Item = &NamedPartition> {
        self.offsets.keys()
    }

    /// Whether committing some transaction would still change an offset.
    pub fn can_take_effect(&self) -> bool {
        self.offsets.values().flat_map(BTreeMap::values).any(|pending| !pending.superseded)
    }

    pub fn hold(&mut self, producer: ProducerId, place: NamedPartition, committed: Committed) {
        self.count += 1;
        let pending = PendingOffset { committed, order: self.count, superseded: false };
        self.offsets.entry(place).or_default().insert(producer, pending);
    }

    /// Called when a non-transactional commit or deletion takes effect for the partition.
    pub fn supersede(&mut self, topic: &Text, partition: PartitionIndex) {
        if self.has(topic, partition)
            && let Some(pending_offsets) = self.offsets.get_mut(&(topic.clone(), partition))
        {
            pending_offsets.values_mut().for_each(|pending| pending.superseded = true);
        }
    }

    /// Ends a producer's transaction, and returns the offsets that take effect.
    pub fn end(&mut self, producer: ProducerId, commit: bool) -> Vec<(NamedPartition, Committed)> {
        let mut effective = Vec::new();
        self.offsets.retain(|place, pending_offsets| {
            if let Some(ended) = pending_offsets.remove(&producer)
                && commit
                && !ended.superseded
            {
                pending_offsets.values_mut().for_each(|other| other.superseded |= other.order < ended.order);
                effective.push((place.clone(), ended.committed));
            }
            !pending_offsets.is_empty()
        });
        effective
    }
}
