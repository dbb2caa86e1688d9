//! The assignment as it will be after the running and the planned moves.

use super::policy::is_pinned;
use super::{Move, Planned, Reason, Situation};
use crate::placement::is_usable;
use crate::{Image, Partition};
use std::collections::{BTreeMap, BTreeSet};
use types::{NodeId, PartitionIndex, Text, TopicPartition};

/// A move that restores a replica may fill a disk up to this percentage.
const HEALING_PERCENT_MAX: u64 = 95;

/// The size in bytes, and the bytes appended per second.
pub(super) type Weight = [i128; 2];
pub(super) const BYTES: usize = 0;
pub(super) const TRAFFIC: usize = 1;

pub(super) struct Item<'a> {
    pub partition: TopicPartition,
    pub state: &'a Partition,
    pub weight: Weight,
    pub is_pinned: bool,
    /// It is being reassigned, or this plan moves it.
    pub is_moving: bool,
}

/// A running broker that may be given replicas.
#[derive(Default)]
pub(super) struct Member {
    pub weight: Weight,
    /// Indexes of `Layout::items`, from before this plan.
    pub items: Vec<usize>,
    pub count: i128,
    /// The bytes that balancing may add, and those that healing may. Unlimited without a load report.
    pub room: i128,
    pub healing_room: i128,
}

pub(super) struct Layout<'a> {
    pub image: &'a Image,
    pub items: Vec<Item<'a>>,
    pub members: BTreeMap<NodeId, Member>,
    pub moves: Vec<Planned>,
}

impl<'a> Layout<'a> {
    pub fn new(situation: &'a Situation) -> Layout<'a> {
        let (image, loads) = (&*situation.image, &situation.loads);
        let member = |id: NodeId| {
            let room = |percent| loads.get(&id).map_or(i64::MAX.into(), |load| load.room(percent));
            let (room, healing_room) = (room(situation.policy.fill_percent()), room(HEALING_PERCENT_MAX));
            (id, Member { room, healing_room, ..Member::default() })
        };
        let members = image.alive_brokers().filter(|it| is_usable(image, it)).map(|it| member(it.id)).collect();
        let mut layout = Layout { image, items: Vec::new(), members, moves: Vec::new() };
        for topic in image.topics() {
            let is_pinned = is_pinned(image, topic);
            for (index, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
                let partition = TopicPartition { topic: topic.id, partition: index };
                let reported = |node: &NodeId| loads.get(node)?.replicas.get(&partition);
                // A replica that is loading or catching up reports too little.
                let bytes = state.replicas.iter().filter_map(reported).map(|it| it.bytes).max();
                // A replica that has just joined has an average of few samples.
                let traffic = median(state.isr.iter().filter_map(reported).map(|it| it.bytes_per_second).collect());
                let weight = [bytes, traffic].map(|it| it.unwrap_or(0).into());
                layout.add(Item { partition, state, weight, is_pinned, is_moving: state.is_reassigning() });
            }
        }
        layout
    }

    fn add(&mut self, item: Item<'a>) {
        for node in item.state.replicas.iter().filter(|node| !item.state.removing_replicas.contains(node)) {
            let Some(member) = self.members.get_mut(node) else { continue };
            member.items.push(self.items.len());
            member.count(item.weight, 1);
            if item.state.adding_replicas.contains(node) {
                member.reserve(item.weight[BYTES]);
            }
        }
        self.items.push(item);
    }

    pub fn apply(&mut self, at: usize, (from, to): (NodeId, NodeId), reason: Reason) {
        let item = &mut self.items[at];
        item.is_moving = true;
        self.members.get_mut(&from).into_iter().for_each(|source| source.count(item.weight, -1));
        let target = self.members.get_mut(&to).expect("only members get replicas");
        target.count(item.weight, 1);
        target.reserve(item.weight[BYTES]);
        let [bytes, bytes_per_second] = item.weight.map(|it| u64::try_from(it).unwrap_or(u64::MAX));
        let step = Move { partition: item.partition, from, to, reason, bytes, bytes_per_second };
        self.moves.push(Planned { step, replicas: item.state.replicas.clone() });
    }

    pub fn rack(&self, node: NodeId) -> Option<&'a Text> {
        self.image.broker(node)?.rack.as_ref()
    }

    /// The racks of a partition's replicas, except the one on `from`.
    pub fn other_racks(&self, at: usize, from: NodeId) -> BTreeSet<&'a Text> {
        self.items[at].state.replicas.iter().filter(|node| **node != from).filter_map(|node| self.rack(*node)).collect()
    }

    /// Whether balancing may make this move: it fits, and the partition spans as many racks afterwards.
    pub fn may_balance(&self, at: usize, (from, to): (NodeId, NodeId)) -> bool {
        let item = &self.items[at];
        let keeps_racks = || {
            let others = self.other_racks(at, from);
            let is_shared = |node| self.rack(node).is_some_and(|rack| others.contains(rack));
            is_shared(from) || !is_shared(to)
        };
        !item.is_moving
            && !item.is_pinned
            && item.state.isr.len() == item.state.replicas.len()
            && !item.state.replicas.contains(&to)
            && item.weight[BYTES] <= self.members[&to].room
            && keeps_racks()
    }
}

fn median(mut values: Vec<u64>) -> Option<u64> {
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}

impl Member {
    fn count(&mut self, weight: Weight, sign: i128) {
        self.count += sign;
        self.weight = [BYTES, TRAFFIC].map(|it| self.weight[it] + sign * weight[it]);
    }

    fn reserve(&mut self, bytes: i128) {
        self.room -= bytes;
        self.healing_room -= bytes;
    }
}
