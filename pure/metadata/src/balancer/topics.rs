//! Spreads the replicas of each topic over the brokers, so that a topic which gets busy can use all of them.

use super::Reason;
use super::layout::{Layout, Transfer};
use super::planner::{Goal, PLANNED_MAX};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use types::{NodeId, group_by};

/// For each broker, the number of a topic's replicas and those that may still move.
type Shares = BTreeMap<NodeId, (usize, Vec<usize>)>;

/// Brings the replica counts of each topic within one of each other, as far as racks, sizes and traffic allow.
pub(super) fn spread(layout: &mut Layout<'_>, tolerance_bytes: u64) {
    let Some((nodes, goal)) = Goal::of_bytes(layout, tolerance_bytes) else { return };
    let imbalance = goal.imbalance(layout, &nodes);
    let movable = layout.items.iter().enumerate().filter(|(_, item)| !item.is_pinned);
    let topics = group_by(movable.map(|(at, item)| (item.topic, at)));
    for items in topics.into_values().filter(|items| items.len() > 1) {
        let mut shares: Shares = nodes.iter().map(|node| (*node, Default::default())).collect();
        for at in items.into_iter().rev() {
            for node in layout.items[at].replicas.iter() {
                shares.entry(*node).and_modify(|(count, own)| {
                    *count += 1;
                    own.push(at);
                });
            }
        }
        spread_topic(layout, shares, &goal, imbalance);
    }
}

/// While sizes or traffic have an `imbalance`, a move must lower it, and otherwise it must cause none. Balancing those would
/// otherwise move the replica back.
fn spread_topic(layout: &mut Layout<'_>, mut shares: Shares, goal: &Goal, imbalance: Option<Reason>) {
    let mut exhausted = BTreeSet::new();
    while layout.moves.len() < PLANNED_MAX
        && let Some(transfer) = most_uneven(layout, &shares, &exhausted)
    {
        let reason = |at: usize| match imbalance {
            Some(reason) if layout.items[at].weight != [0; 2] => goal.improves(layout, at, transfer).then_some(reason),
            _ => goal.keeps_balance(layout, at, transfer).then_some(Reason::ReplicaCount),
        };
        let own = &mut shares.get_mut(&transfer.from).expect("it has a share").1;
        let mut allowed = own.iter().enumerate().rev().filter(|(_, at)| layout.may_balance(**at, transfer));
        let Some((place, reason)) = allowed.find_map(|(place, at)| Some((place, reason(*at)?))) else {
            exhausted.insert(transfer);
            continue;
        };
        layout.apply(own.remove(place), transfer, reason);
        shares.entry(transfer.from).and_modify(|(count, _)| *count -= 1);
        shares.entry(transfer.to).and_modify(|(count, _)| *count += 1);
    }
}

/// The fullest source and the emptiest target with at least two replicas fewer. Ties go by the brokers' totals.
fn most_uneven(layout: &Layout<'_>, shares: &Shares, exhausted: &BTreeSet<Transfer>) -> Option<Transfer> {
    let mut order: Vec<(usize, NodeId)> = shares.iter().map(|(node, (count, _))| (*count, *node)).collect();
    order.sort_by_key(|(count, node)| (Reverse((*count, layout.members[node].count)), *node));
    let targets = |&(most, from): &(usize, NodeId)| {
        order
            .iter()
            .rev()
            .take_while(move |(least, _)| least + 2 <= most)
            .map(move |(_, to)| Transfer { from, to: *to })
    };
    order.iter().flat_map(targets).find(|transfer| !exhausted.contains(transfer))
}
