//! Balances preferred leaders by reordering replica lists, which copies no data.

use super::{Id, Layout};
use metadata::balancer::{Leaders, Successors};
use vltava_client::NodeId;

/// Evens out the preferred leaders among the live brokers, as far as the replicas allow. Reorders only the partitions
/// that `may_change`, and gives no leadership to `leaving`.
pub fn even(layout: &mut Layout<'_>, may_change: impl Fn(usize) -> bool, leaving: Option<Id>) {
    revive(layout, &may_change);
    let replicas = node_ids(layout);
    let mut leaders = Leaders::new(layout.cluster.brokers.keys().copied().map(NodeId));
    for (at, (partition, replicas)) in layout.cluster.partitions.iter().zip(&replicas).enumerate() {
        match layout.cluster.has_leader_rack(&partition.topic, replicas.iter().map(|node| node.0)) {
            true => leaders.skip(),
            false => leaders.add(&partition.topic, replicas, may_change(at)),
        }
    }
    for (at, first) in leaders.even_out(leaving.map(NodeId), usize::MAX) {
        lead(&mut layout.replicas[at], first.0);
    }
}

/// Spreads the replicas that take over when a preferred leader fails. Each broker keeps its number of leaders.
pub fn spread_successors(layout: &mut Layout<'_>) {
    loop {
        let replicas = node_ids(layout);
        let mut successors = Successors::new(layout.cluster.brokers.keys().copied().map(NodeId));
        for (at, (partition, replicas)) in layout.cluster.partitions.iter().zip(&replicas).enumerate() {
            if !layout.cluster.has_leader_rack(&partition.topic, replicas.iter().map(|node| node.0)) {
                successors.add(at, &partition.topic, replicas, true);
            }
        }
        let changes = successors.even_out(usize::MAX);
        if changes.is_empty() {
            return;
        }
        for (at, [first, second]) in changes {
            [second, first].into_iter().for_each(|node| lead(&mut layout.replicas[at], node.0));
        }
    }
}

fn node_ids(layout: &Layout<'_>) -> Vec<Vec<NodeId>> {
    layout.replicas.iter().map(|ids| ids.iter().copied().map(NodeId).collect()).collect()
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
