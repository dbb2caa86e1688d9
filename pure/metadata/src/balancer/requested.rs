//! Plans the drain or the balance that an operator requests, from what a client can describe of any cluster.
//!
//! Unlike the controller's plans, these are complete, ignore `vltava.balancing.enable`, and also even out the brokers' total replica counts.

use super::Load;
use super::layout::{HEALING_PERCENT_MAX, Item, Layout, Member, Step, Transfer};
use super::planner::{Goal, balance, replacement, replica_bytes};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use types::{NodeId, Text};

/// The default of `vltava.balancing.tolerance.bytes`.
pub(super) const TOLERANCE_BYTES: u64 = 1 << 30;
/// Each round continues where the moves of the last one end. A few are enough.
const ROUNDS_MAX: usize = 100;

#[derive(Clone, Debug, Default)]
pub struct Assignment {
    /// The brokers that may get replicas, with their disks if those are known. `Load::replicas` is not read.
    pub brokers: BTreeMap<NodeId, Option<Load>>,
    /// Also of other brokers.
    pub racks: BTreeMap<NodeId, Text>,
    /// By topic.
    pub leader_racks: BTreeMap<Text, Text>,
    pub partitions: Vec<Assigned>,
}

#[derive(Clone, Debug)]
pub struct Assigned {
    pub topic: Text,
    pub replicas: Vec<NodeId>,
    pub bytes: u64,
}

/// One step of a plan. A later step may move the same replica again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// An index into `Assignment::partitions`.
    pub partition: usize,
    pub from: NodeId,
    pub to: NodeId,
    /// `drain`, `racks`, `bytes` or `replica-count`.
    pub reason: &'static str,
}

impl Assignment {
    /// Moves the replicas of a broker, the largest first. Omits those whose partition is on every other broker already.
    #[must_use]
    pub fn drain(&self, leaving: NodeId) -> Vec<Replacement> {
        let mut layout = self.layout();
        let mut own: Vec<usize> = (0..self.partitions.len()).collect();
        own.retain(|at| self.partitions[*at].replicas.contains(&leaving));
        own.sort_by_key(|at| Reverse(self.partitions[*at].bytes));
        let step = |partition| {
            let to = replacement(&layout, partition, leaving, TOLERANCE_BYTES).ok()?;
            layout.begin(partition, Transfer { from: leaving, to });
            Some(Replacement { partition, from: leaving, to, reason: "drain" })
        };
        own.into_iter().filter_map(step).collect()
    }

    /// Spreads replicas over racks and each topic over the brokers, then evens out the brokers' sizes, and then their replica counts
    /// as far as that keeps the rest.
    #[must_use]
    pub fn balance(&self) -> Vec<Replacement> {
        let (mut layout, mut steps) = (self.layout(), Vec::new());
        for _ in 0..ROUNDS_MAX {
            let before = steps.len();
            balance(&mut layout, TOLERANCE_BYTES);
            for Step { at, from, to, reason } in std::mem::take(&mut layout.moves) {
                layout.complete(at, Transfer { from, to });
                steps.push(Replacement { partition: at, from, to, reason: reason.name() });
            }
            if steps.len() == before {
                self.even_out_counts(&mut layout, &mut steps);
            }
            if steps.len() == before {
                break;
            }
        }
        steps
    }

    fn layout(&self) -> Layout<'_> {
        // A drain prefers brokers with room, but does not fail without one: the operator may be about to free some.
        let member = |load: Option<&Load>| {
            let room = load.map_or(i64::MAX.into(), |load| load.room(HEALING_PERCENT_MAX).max(0));
            Member { room, healing_room: i128::MAX, ..Member::default() }
        };
        let members = self.brokers.iter().map(|(id, load)| (*id, member(load.as_ref()))).collect();
        let racks = self.racks.iter().map(|(id, rack)| (*id, rack)).collect();
        let mut layout = Layout { racks, items: Vec::new(), members, moves: Vec::new() };
        for Assigned { topic, replicas, bytes } in &self.partitions {
            // Tiny replicas weigh nothing, so that only their number decides where they go.
            let bytes = Some(i128::from(*bytes)).filter(|bytes| *bytes >= replica_bytes(TOLERANCE_BYTES)).unwrap_or(0);
            let (replicas, weight) = (replicas.into(), [bytes, 0]);
            let leader_rack = self.leader_racks.get(topic).map(Text::as_str);
            layout.add(
                Item {
                    topic,
                    replicas,
                    weight,
                    wanted_racks: 0,
                    leader_rack,
                    is_pinned: false,
                    is_in_sync: true,
                    is_moving: false,
                },
                &[],
                &[],
            );
        }
        layout
    }

    /// Each move lowers the sum of the squared counts, so this ends.
    fn even_out_counts(&self, layout: &mut Layout<'_>, steps: &mut Vec<Replacement>) {
        let Some((_, goal)) = Goal::of_bytes(layout, TOLERANCE_BYTES) else { return };
        let mut of_topics = TopicCounts::new();
        for (Assigned { topic, .. }, item) in self.partitions.iter().zip(&layout.items) {
            item.replicas.iter().for_each(|node| *of_topics.entry((topic, *node)).or_default() += 1);
        }
        loop {
            let choose = |transfer| Some((self.choose(layout, &goal, &of_topics, transfer)?, transfer));
            let Some((partition, transfer @ Transfer { from, to })) =
                uneven_transfers(layout).into_iter().find_map(choose)
            else {
                return;
            };
            layout.begin(partition, transfer);
            layout.complete(partition, transfer);
            for (node, change) in [(from, -1), (to, 1)] {
                *of_topics.entry((&self.partitions[partition].topic, node)).or_default() += change;
            }
            steps.push(Replacement { partition, from, to, reason: "replica-count" });
        }
    }

    /// The source must have more replicas of the topic than the target. Prefers the most uneven topic, then a small partition.
    fn choose(&self, layout: &Layout<'_>, goal: &Goal, counts: &TopicCounts<'_>, transfer: Transfer) -> Option<usize> {
        let own = layout.members[&transfer.from].items.iter().copied();
        let surplus = |at: &usize| {
            let count = |node| counts.get(&(&self.partitions[*at].topic, node)).copied().unwrap_or(0);
            count(transfer.from) - count(transfer.to)
        };
        own.filter(|at| goal.tolerates(layout, *at, transfer) && layout.may_balance(*at, transfer) && surplus(at) > 0)
            .min_by_key(|at| (Reverse(surplus(at)), self.partitions[*at].bytes, *at))
    }
}

/// The number of replicas of each topic on each broker.
type TopicCounts<'a> = BTreeMap<(&'a Text, NodeId), i64>;

/// Sources with targets that have at least two replicas fewer, from the fullest source and the emptiest target on.
fn uneven_transfers(layout: &Layout<'_>) -> Vec<Transfer> {
    let mut order: Vec<(i128, NodeId)> = layout.members.iter().map(|(id, it)| (it.count, *id)).collect();
    order.sort_by_key(|(count, id)| (Reverse(*count), *id));
    let targets = |&(most, from): &(i128, NodeId)| {
        order
            .iter()
            .rev()
            .take_while(move |(least, _)| least + 2 <= most)
            .map(move |(_, to)| Transfer { from, to: *to })
    };
    order.iter().flat_map(targets).collect()
}
