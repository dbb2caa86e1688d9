//! Drains a broker or balances the cluster: takes the replica moves from `metadata::balancer`, and then orders the leaders.

use super::{Cluster, Id, Layout, Move, leaders};
use metadata::balancer::{Assigned, Assignment, Replacement};
use std::collections::BTreeSet;
use vltava_client::{NodeId, Text};

/// A partition that already has a replica on every other live broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unplaceable {
    pub topic: String,
    pub index: i32,
    /// The brokers that keep their replicas.
    pub left: Vec<Id>,
}

/// Evens out the live brokers, then balances leaders, which copies nothing. Replicas on offline brokers stay: moving
/// those is a drain.
pub fn balance(cluster: &Cluster) -> Vec<Move> {
    let mut layout = replaced(cluster, assignment(cluster).balance());
    leaders::even(&mut layout, |_| true, None);
    leaders::spread_successors(&mut layout);
    layout.moves()
}

/// Moves all replicas of `leaving` to other live brokers. Also returns the partitions that no broker can take, which
/// lose that replica in the plan unless it is their only one.
pub fn drain(cluster: &Cluster, leaving: Id) -> (Vec<Move>, Vec<Unplaceable>) {
    let mut layout = replaced(cluster, assignment(cluster).drain(NodeId(leaving)));
    let mut unplaceable = Vec::new();
    for (at, known) in cluster.partitions.iter().enumerate() {
        if !layout.replicas[at].contains(&leaving) {
            continue;
        }
        let left: Vec<Id> = known.replicas.iter().copied().filter(|id| *id != leaving).collect();
        if !left.is_empty() {
            layout.replicas[at].clone_from(&left);
            layout.reasons[at].insert("drain");
        }
        unplaceable.push(Unplaceable { topic: known.topic.clone(), index: known.index, left });
    }
    let touched: BTreeSet<usize> =
        (0..layout.replicas.len()).filter(|at| cluster.partitions[*at].replicas.contains(&leaving)).collect();
    leaders::even(&mut layout, |at| touched.contains(&at), Some(leaving));
    (layout.moves(), unplaceable)
}

fn assignment(cluster: &Cluster) -> Assignment {
    let racks = cluster.brokers.iter().filter_map(|(id, rack)| Some((id, rack.as_ref()?))).chain(&cluster.other_racks);
    let partitions = cluster.partitions.iter().map(|it| Assigned {
        topic: Text::from(it.topic.as_str()),
        replicas: it.replicas.iter().copied().map(NodeId).collect(),
        bytes: it.bytes,
    });
    Assignment {
        brokers: cluster.brokers.keys().map(|id| (NodeId(*id), cluster.disks.get(id).cloned())).collect(),
        racks: racks.map(|(id, rack)| (NodeId(*id), Text::from(rack.as_str()))).collect(),
        leader_racks: cluster.leader_racks.clone(),
        partitions: partitions.collect(),
    }
}

fn replaced(cluster: &Cluster, steps: Vec<Replacement>) -> Layout<'_> {
    let mut layout = Layout::new(cluster);
    for Replacement { partition, from, to, reason } in steps {
        layout.replicas[partition].iter_mut().filter(|id| **id == from.0).for_each(|id| *id = to.0);
        layout.reasons[partition].insert(reason);
    }
    layout
}
