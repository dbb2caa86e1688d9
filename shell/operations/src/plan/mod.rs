//! Plans replica and leader assignments, deterministically and without I/O. `reassign` executes the plans.
//!
//! `metadata::balancer` chooses which replicas move where, and the preferred leaders. This module combines those into one plan,
//! and changes replication factors.

mod leaders;
mod replicas;
mod resize;
#[cfg(test)]
mod tests;

pub use replicas::{Unplaceable, balance, drain};
pub use resize::resize;

use metadata::balancer::Load;
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{NodeId, PartitionIndex, Text, TopicPartition};

/// A broker id.
pub type Id = i32;

/// The planner's input.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// The live brokers and their racks.
    pub brokers: BTreeMap<Id, Option<String>>,
    /// The racks of the brokers that are offline or cordoned.
    pub other_racks: BTreeMap<Id, String>,
    /// The log directories of the brokers that have reported their sizes.
    pub disks: BTreeMap<Id, Load>,
    /// The `vltava.leader.rack` of the topics that have one.
    pub leader_racks: BTreeMap<Text, Text>,
    /// Sorted by topic and partition.
    pub partitions: Vec<Partition>,
}

impl Cluster {
    fn rack(&self, id: Id) -> Option<&String> {
        self.brokers.get(&id).map_or(self.other_racks.get(&id), Option::as_ref)
    }

    /// Whether one of these brokers is in the topic's leader rack.
    fn has_leader_rack(&self, topic: &str, mut ids: impl Iterator<Item = Id>) -> bool {
        let wanted = self.leader_racks.get(topic);
        wanted.is_some_and(|wanted| ids.any(|id| self.rack(id).is_some_and(|rack| rack == wanted.as_str())))
    }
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Move {
    pub topic: String,
    pub index: i32,
    pub from: Vec<Id>,
    pub to: Vec<Id>,
    /// The size of one replica.
    pub bytes: u64,
    /// Why it moves, as the help of `vltava cluster balance` explains.
    pub reasons: Vec<&'static str>,
}

impl Move {
    pub(crate) fn partition(&self) -> TopicPartition {
        (Text::from(self.topic.as_str()), PartitionIndex(self.index))
    }

    /// The entry of a reassignment request.
    pub(crate) fn target(&self) -> (TopicPartition, Option<Vec<NodeId>>) {
        (self.partition(), Some(self.to.iter().copied().map(NodeId).collect()))
    }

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
    reasons: Vec<BTreeSet<&'static str>>,
}

impl<'a> Layout<'a> {
    fn new(cluster: &'a Cluster) -> Layout<'a> {
        let replicas = cluster.partitions.iter().map(|known| known.replicas.clone()).collect();
        Layout { cluster, replicas, reasons: vec![BTreeSet::new(); cluster.partitions.len()] }
    }

    /// The partitions whose assignment has changed.
    fn moves(self) -> Vec<Move> {
        let all = self.cluster.partitions.iter().zip(self.replicas).zip(self.reasons);
        let changed = all.filter(|((known, to), _)| known.replicas != *to).map(|((known, to), reasons)| {
            let is_reordered = BTreeSet::from_iter(&to) == BTreeSet::from_iter(&known.replicas);
            let reasons = if is_reordered { vec!["leader-count"] } else { reasons.into_iter().collect() };
            let (topic, from) = (known.topic.clone(), known.replicas.clone());
            Move { topic, index: known.index, from, to, bytes: known.bytes, reasons }
        });
        changed.collect()
    }
}
