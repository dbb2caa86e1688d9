//! Offsets committed in open transactions. They take effect when the transaction commits, unless a later commit for the
//! partition has superseded them.

use super::state::Committed;
use std::collections::BTreeMap;
use types::{PartitionIndex, ProducerId, Text};

type Place = (Text, PartitionIndex);

#[derive(Clone, Debug, Default)]
pub(super) struct PendingOffsets {
    offsets: BTreeMap<Place, BTreeMap<ProducerId, Waiting>>,
    /// How many were ever held, which gives them their order.
    count: u64,
}

#[derive(Clone, Debug)]
struct Waiting {
    committed: Committed,
    order: u64,
    /// Something newer counts already.
    superseded: bool,
}

impl PendingOffsets {
    pub fn has(&self, topic: &Text, partition: PartitionIndex) -> bool {
        !self.offsets.is_empty() && self.offsets.contains_key(&(topic.clone(), partition))
    }

    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub fn partitions(&self) -> impl Iterator<Item = &Place> {
        self.offsets.keys()
    }

    /// Whether committing some transaction would still change an offset.
    pub fn can_take_effect(&self) -> bool {
        self.offsets.values().flat_map(BTreeMap::values).any(|waiting| !waiting.superseded)
    }

    pub fn hold(&mut self, producer: ProducerId, place: Place, committed: Committed) {
        self.count += 1;
        let waiting = Waiting { committed, order: self.count, superseded: false };
        self.offsets.entry(place).or_default().insert(producer, waiting);
    }

    /// Something was stored for this partition that counts at once.
    pub fn supersede(&mut self, topic: &Text, partition: PartitionIndex) {
        if self.has(topic, partition)
            && let Some(pending_offsets) = self.offsets.get_mut(&(topic.clone(), partition))
        {
            pending_offsets.values_mut().for_each(|waiting| waiting.superseded = true);
        }
    }

    /// Ends a producer's transaction; what counts from now on.
    pub fn end(&mut self, producer: ProducerId, commit: bool) -> Vec<(Place, Committed)> {
        let mut counting = Vec::new();
        self.offsets.retain(|place, pending_offsets| {
            if let Some(ended) = pending_offsets.remove(&producer)
                && commit
                && !ended.superseded
            {
                pending_offsets.values_mut().for_each(|other| other.superseded |= other.order < ended.order);
                counting.push((place.clone(), ended.committed));
            }
            !pending_offsets.is_empty()
        });
        counting
    }
}
