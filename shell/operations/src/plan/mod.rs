//! Plans replica and leader assignments, deterministically and without I/O. `reassign` executes the plans.
//!
//! Except for `resize`, a plan preserves each partition's replication factor and rack count, and avoids needless moves.
//! Where racks allow it, the brokers' replica and leader counts end up within one of each other.

mod balance;
mod drain;
mod leaders;
mod resize;
#[cfg(test)]
mod tests;

pub use balance::balance;
pub use drain::{Unplaceable, drain};
pub use resize::resize;

use std::collections::{BTreeMap, BTreeSet};

/// A broker id.
pub type Id = i32;

/// The planner's input.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// The live brokers and their racks.
    pub brokers: BTreeMap<Id, Option<String>>,
    /// Sorted by topic and partition.
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub topic: String,
    pub index: i32,
    /// The assignment, with the preferred leader first.
    pub replicas: Vec<Id>,
    /// The size that a new replica must copy.
    pub bytes: u64,
}

/// The reassignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub topic: String,
    pub index: i32,
    pub from: Vec<Id>,
    pub to: Vec<Id>,
    /// The size of one replica.
    pub bytes: u64,
}

impl Move {
    /// The brokers that have to copy the partition.
    pub fn adding(&self) -> impl Iterator<Item = Id> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    /// The bytes that this move copies over the network.
    pub fn bytes_copied(&self) -> u64 {
        self.adding().map(|_| self.bytes).fold(0, u64::saturating_add)
    }
}

/// The most bytes that one broker sends or receives for these moves, which bounds their duration under a throttle. The
/// first replica is assumed to be the sender.
pub fn busiest_bytes(moves: &[Move]) -> u64 {
    let mut busy: BTreeMap<(Id, bool), u64> = BTreeMap::new();
    let mut add = |id, is_sender, bytes: u64| {
        let sum = busy.entry((id, is_sender)).or_default();
        *sum = sum.saturating_add(bytes);
    };
    for known in moves {
        known.adding().for_each(|id| add(id, false, known.bytes));
        if let Some(leader) = known.from.first() {
            add(*leader, true, known.bytes_copied());
        }
    }
    busy.into_values().max().unwrap_or(0)
}

/// The working assignment during planning.
struct Layout<'a> {
    cluster: &'a Cluster,
    /// Indexed like `cluster.partitions`.
    replicas: Vec<Vec<Id>>,
    /// The replica count and total size of each live broker.
    load: BTreeMap<Id, (usize, u64)>,
    /// The replica count of each topic on each live broker.
    topics: BTreeMap<(&'a str, Id), usize>,
}

impl<'a> Layout<'a> {
    fn new(cluster: &'a Cluster) -> Layout<'a> {
        let mut layout = Layout {
            cluster,
            replicas: cluster.partitions.iter().map(|known| known.replicas.clone()).collect(),
            load: cluster.brokers.keys().map(|id| (*id, (0, 0))).collect(),
            topics: BTreeMap::new(),
        };
        for known in &cluster.partitions {
            known.replicas.iter().for_each(|id| layout.count(known, *id, true));
        }
        layout
    }

    fn count(&mut self, partition: &'a Partition, id: Id, comes: bool) {
        // The load of offline brokers is not tracked.
        let Some((count, bytes)) = self.load.get_mut(&id) else { return };
        let of_topic = self.topics.entry((partition.topic.as_str(), id)).or_default();
        if comes {
            (*count, *of_topic) = (*count + 1, *of_topic + 1);
            *bytes = bytes.saturating_add(partition.bytes);
        } else {
            (*count, *of_topic) = (count.saturating_sub(1), of_topic.saturating_sub(1));
            *bytes = bytes.saturating_sub(partition.bytes);
        }
    }

    /// Replaces `from` with `to` at the same position in a partition's replicas.
    fn swap(&mut self, at: usize, from: Id, to: Id) {
        let partition = &self.cluster.partitions[at];
        if let Some(place) = self.replicas[at].iter().position(|id| *id == from) {
            self.replicas[at][place] = to;
            self.count(partition, from, false);
            self.count(partition, to, true);
        }
    }

    /// Removes a replica without replacing it.
    fn drop(&mut self, at: usize, id: Id) {
        self.replicas[at].retain(|known| *known != id);
        self.count(&self.cluster.partitions[at], id, false);
    }

    fn of_topic(&self, at: usize, id: Id) -> usize {
        self.topics.get(&(self.cluster.partitions[at].topic.as_str(), id)).copied().unwrap_or(0)
    }

    /// The number of racks that these brokers span. A broker without a rack counts as its own.
    fn racks(&self, ids: impl Iterator<Item = Id>) -> usize {
        let rack = |id: Id| match self.cluster.brokers.get(&id).and_then(Option::as_deref) {
            Some(rack) => (Some(rack), 0),
            None => (None, id),
        };
        ids.map(rack).collect::<BTreeSet<_>>().len()
    }

    /// The number of racks that a partition would span with `to` in place of `from`.
    fn racks_after(&self, at: usize, from: Id, to: Id) -> usize {
        self.racks(self.replicas[at].iter().map(|id| if *id == from { to } else { *id }))
    }

    /// The partitions whose assignment has changed.
    fn moves(self) -> Vec<Move> {
        let changed = self.cluster.partitions.iter().zip(self.replicas).filter(|(known, to)| known.replicas != *to);
        let changed = changed.map(|(known, to)| Move {
            topic: known.topic.clone(),
            index: known.index,
            from: known.replicas.clone(),
            to,
            bytes: known.bytes,
        });
        changed.collect()
    }
}
