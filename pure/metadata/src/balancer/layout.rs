//! The assignment as it will be after the running and the planned moves.

use super::policy::is_pinned;
use super::{Reason, Situation, lost_racks};
use crate::Partition;
use crate::placement::takes_replicas;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use types::{NodeId, PartitionIndex, Text, TopicPartition};

/// A move that restores a replica may fill a disk up to this percentage.
pub(super) const HEALING_PERCENT_MAX: u64 = 95;

/// The brokers between which a replica moves.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Transfer {
    pub from: NodeId,
    pub to: NodeId,
}

/// The size in bytes, and the bytes appended per second.
pub(super) type Weight = [i128; 2];
pub(super) const BYTES: usize = 0;
pub(super) const TRAFFIC: usize = 1;

/// A partition of the image. A list of them is indexed like `Layout::items`.
pub(super) type Origin<'a> = (TopicPartition, &'a Partition);

pub(super) struct Item<'a> {
    pub topic: &'a Text,
    pub replicas: Cow<'a, [NodeId]>,
    pub weight: Weight,
    /// See [`lost_racks::wanted`].
    pub wanted_racks: usize,
    /// The rack in which the partition needs a replica to lead it.
    pub leader_rack: Option<&'a str>,
    pub is_pinned: bool,
    pub is_in_sync: bool,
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

/// A planned move of one of `Layout::items`.
pub(super) struct Step {
    pub at: usize,
    pub from: NodeId,
    pub to: NodeId,
    pub reason: Reason,
}

pub(super) struct Layout<'a> {
    /// Also of the brokers that are no members.
    pub racks: BTreeMap<NodeId, &'a Text>,
    pub items: Vec<Item<'a>>,
    pub members: BTreeMap<NodeId, Member>,
    pub moves: Vec<Step>,
}

impl<'a> Layout<'a> {
    pub fn new(situation: &'a Situation) -> (Layout<'a>, Vec<Origin<'a>>) {
        let (image, loads) = (&*situation.image, &situation.loads);
        let member = |id: NodeId| {
            let room = |percent| loads.get(&id).map_or(i64::MAX.into(), |load| load.room(percent));
            let (room, healing_room) = (room(situation.policy.fill_percent()), room(HEALING_PERCENT_MAX));
            (id, Member { room, healing_room, ..Member::default() })
        };
        let members = image.brokers().filter(|it| takes_replicas(image, it)).map(|it| member(it.id)).collect();
        let racks = image.brokers().filter_map(|it| Some((it.id, it.rack.as_ref()?))).collect();
        let (mut layout, mut origins) = (Layout { racks, items: Vec::new(), members, moves: Vec::new() }, Vec::new());
        for topic in image.topics() {
            let (is_pinned, wanted_racks) = (is_pinned(image, topic), lost_racks::wanted(image, topic.id));
            let leader_rack = image.leader_rack(topic);
            for (index, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
                let partition = TopicPartition { topic: topic.id, partition: index };
                let reported = |node: &NodeId| loads.get(node)?.replicas.get(&partition);
                // A replica that is loading or catching up reports too little.
                let bytes = state.replicas.iter().filter_map(reported).map(|it| it.bytes).max();
                // A replica that has just joined has an average of few samples.
                let traffic = median(state.isr.iter().filter_map(reported).map(|it| it.bytes_per_second).collect());
                let weight = [bytes, traffic].map(|it| it.unwrap_or(0).into());
                let (replicas, is_in_sync) = (Cow::from(&state.replicas), state.isr.len() == state.replicas.len());
                let item = Item {
                    topic: &topic.name,
                    replicas,
                    weight,
                    wanted_racks,
                    leader_rack,
                    is_pinned,
                    is_in_sync,
                    is_moving: state.is_reassigning(),
                };
                layout.add(item, &state.adding_replicas, &state.removing_replicas);
                origins.push((partition, &**state));
            }
        }
        (layout, origins)
    }

    pub fn add(&mut self, item: Item<'a>, adding: &[NodeId], removing: &[NodeId]) {
        for node in item.replicas.iter().filter(|node| !removing.contains(node)) {
            let Some(member) = self.members.get_mut(node) else { continue };
            member.items.push(self.items.len());
            member.count(item.weight, 1);
            if adding.contains(node) {
                member.reserve(item.weight[BYTES]);
            }
        }
        self.items.push(item);
    }

    pub fn apply(&mut self, at: usize, transfer @ Transfer { from, to }: Transfer, reason: Reason) {
        self.begin(at, transfer);
        self.moves.push(Step { at, from, to, reason });
    }

    /// Counts a replica for its new broker.
    pub fn begin(&mut self, at: usize, Transfer { from, to }: Transfer) {
        let item = &mut self.items[at];
        item.is_moving = true;
        self.members.get_mut(&from).into_iter().for_each(|source| source.count(item.weight, -1));
        let target = self.members.get_mut(&to).expect("only members get replicas");
        target.count(item.weight, 1);
        target.reserve(item.weight[BYTES]);
    }

    /// Takes a move that has begun as done, so that its partition may move again.
    pub fn complete(&mut self, at: usize, Transfer { from, to }: Transfer) {
        let item = &mut self.items[at];
        item.is_moving = false;
        item.replicas.to_mut().iter_mut().filter(|node| **node == from).for_each(|node| *node = to);
        self.members.get_mut(&from).into_iter().for_each(|source| source.items.retain(|it| *it != at));
        self.members.get_mut(&to).expect("only members get replicas").items.push(at);
    }

    pub fn rack(&self, node: NodeId) -> Option<&'a Text> {
        self.racks.get(&node).copied()
    }

    /// The racks of a partition's replicas, except the one on `from`.
    pub fn other_racks(&self, at: usize, from: NodeId) -> BTreeSet<&'a Text> {
        self.items[at].replicas.iter().filter(|node| **node != from).filter_map(|node| self.rack(*node)).collect()
    }

    /// Whether healing owes the partition a rack.
    pub fn has_lost_rack(&self, at: usize) -> bool {
        let Item { replicas, wanted_racks, .. } = &self.items[at];
        *wanted_racks > 0
            && BTreeSet::from_iter(replicas.iter().filter_map(|node| self.rack(*node))).len() < *wanted_racks
    }

    pub fn is_in_leader_rack(&self, at: usize, node: NodeId) -> bool {
        self.items[at].leader_rack.is_some_and(|wanted| self.rack(node).is_some_and(|rack| rack == wanted))
    }

    pub fn has_leader_rack(&self, at: usize) -> bool {
        self.items[at].replicas.iter().any(|node| self.is_in_leader_rack(at, *node))
    }

    /// Whether the partition has a replica in its leader rack after this move.
    pub fn has_leader_rack_after(&self, at: usize, Transfer { from, to }: Transfer) -> bool {
        self.items[at].replicas.iter().any(|node| self.is_in_leader_rack(at, if *node == from { to } else { *node }))
    }

    pub fn may_balance(&self, at: usize, transfer: Transfer) -> bool {
        let item = &self.items[at];
        !item.is_pinned && item.is_in_sync && self.fits(at, transfer)
    }

    /// Whether the target has room, and the partition spans as many racks afterwards and keeps its leader rack.
    pub fn fits(&self, at: usize, Transfer { from, to }: Transfer) -> bool {
        let item = &self.items[at];
        let keeps_racks = || {
            let others = self.other_racks(at, from);
            let is_shared = |node| self.rack(node).is_some_and(|rack| others.contains(rack));
            is_shared(from) || !is_shared(to)
        };
        !item.is_moving
            && !item.replicas.contains(&to)
            && item.weight[BYTES] <= self.members[&to].room
            && keeps_racks()
            && (!self.is_in_leader_rack(at, from) || self.has_leader_rack_after(at, Transfer { from, to }))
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
