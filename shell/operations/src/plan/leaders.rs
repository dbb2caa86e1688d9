//! Balances preferred leaders by reordering replica lists, which copies no data.

use super::{Id, Layout};
use std::collections::{BTreeMap, VecDeque};

/// Evens out the preferred leaders among the live brokers, as far as the replicas allow. Reorders only the partitions
/// that `may_change`, and gives no leadership to `leaving`.
pub fn even(layout: &mut Layout<'_>, may_change: impl Fn(usize) -> bool, leaving: Option<Id>) {
    revive(layout, &may_change);
    while let Some(path) = path(layout, &may_change, leaving) {
        for (at, to) in path {
            lead(&mut layout.replicas[at], to);
        }
    }
}

/// Replaces each offline preferred leader with the first live replica.
fn revive(layout: &mut Layout<'_>, may_change: &impl Fn(usize) -> bool) {
    for at in (0..layout.replicas.len()).filter(|at| may_change(*at)) {
        let alive = layout.replicas[at].iter().copied().find(|id| layout.cluster.brokers.contains_key(id));
        if let Some(first) = alive {
            lead(&mut layout.replicas[at], first);
        }
    }
}

/// Moves one replica to the front, and keeps the order of the others.
fn lead(replicas: &mut [Id], first: Id) {
    if let Some(place) = replicas.iter().position(|id| *id == first) {
        replicas[..=place].rotate_right(1);
    }
}

/// A chain of leadership transfers, each a partition and its new leader, from a broker to one that leads at least two
/// fewer partitions. The brokers in between keep their counts.
fn path(layout: &Layout<'_>, may_change: &impl Fn(usize) -> bool, leaving: Option<Id>) -> Option<Vec<(usize, Id)>> {
    let mut counts: BTreeMap<Id, usize> = layout.cluster.brokers.keys().map(|id| (*id, 0)).collect();
    let mut led: BTreeMap<Id, Vec<usize>> = BTreeMap::new();
    for (at, replicas) in layout.replicas.iter().enumerate() {
        let Some(first) = replicas.first() else { continue };
        if let Some(count) = counts.get_mut(first) {
            *count += 1;
        }
        if may_change(at) {
            led.entry(*first).or_default().push(at);
        }
    }
    let mut order: Vec<(usize, Id)> = counts.iter().map(|(id, count)| (*count, *id)).collect();
    order.sort_by_key(|(count, id)| (std::cmp::Reverse(*count), *id));
    let is_open = |id: Id| counts.contains_key(&id) && Some(id) != leaving;
    order.into_iter().find_map(|(most, from)| {
        let came_by = reach(layout, &led, from, is_open);
        let to = came_by.keys().copied().filter(|id| counts[id] + 2 <= most).min_by_key(|id| (counts[id], *id))?;
        Some(trace(&came_by, from, to))
    })
}

/// The brokers that transfers can reach from `from`, each with the last step: the partition and its previous leader.
fn reach(
    layout: &Layout<'_>,
    led: &BTreeMap<Id, Vec<usize>>,
    from: Id,
    is_open: impl Fn(Id) -> bool,
) -> BTreeMap<Id, (usize, Id)> {
    let mut came_by = BTreeMap::new();
    let mut queue = VecDeque::from([from]);
    while let Some(leader) = queue.pop_front() {
        for at in led.get(&leader).into_iter().flatten() {
            for id in layout.replicas[*at].iter().copied().filter(|id| *id != from && is_open(*id)) {
                came_by.entry(id).or_insert_with(|| {
                    queue.push_back(id);
                    (*at, leader)
                });
            }
        }
    }
    came_by
}

fn trace(came_by: &BTreeMap<Id, (usize, Id)>, from: Id, to: Id) -> Vec<(usize, Id)> {
    let mut path = Vec::new();
    let mut at = to;
    while at != from {
        let (partition, leader) = came_by[&at];
        path.push((partition, at));
        at = leader;
    }
    path
}
