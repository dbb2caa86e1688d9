//! Plans draining a broker: each replica goes to the least loaded of the brokers that give the best rack spread.

use super::{Cluster, Id, Layout, Move, leaders};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A partition that already has a replica on every other live broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unplaceable {
    pub topic: String,
    pub index: i32,
    /// The brokers that keep their replicas.
    pub left: Vec<Id>,
}

/// Moves all replicas of `leaving` to other live brokers. Also returns the partitions that no broker can take, which
/// lose that replica in the plan unless it is their only one.
pub fn drain(cluster: &Cluster, leaving: Id) -> (Vec<Move>, Vec<Unplaceable>) {
    let mut layout = Layout::new(cluster);
    let mut unplaceable = Vec::new();
    let mut touched: Vec<usize> =
        (0..layout.replicas.len()).filter(|at| layout.replicas[*at].contains(&leaving)).collect();
    // Largest first, so that the small ones even out the remaining imbalance.
    touched.sort_by_key(|at| (Reverse(cluster.partitions[*at].bytes), *at));
    for at in &touched {
        let best = candidates(&layout, *at, leaving).min_by_key(|id| {
            let (count, bytes) = layout.load[id];
            (Reverse(layout.racks_after(*at, leaving, *id)), count, layout.of_topic(*at, *id), bytes, *id)
        });
        if let Some(best) = best {
            layout.swap(*at, leaving, best);
            continue;
        }
        let left: Vec<Id> = layout.replicas[*at].iter().copied().filter(|id| *id != leaving).collect();
        if !left.is_empty() {
            layout.drop(*at, leaving);
        }
        let known = &cluster.partitions[*at];
        unplaceable.push(Unplaceable { topic: known.topic.clone(), index: known.index, left });
    }
    unplaceable.sort_by(|one, other| (&one.topic, one.index).cmp(&(&other.topic, other.index)));
    let touched: BTreeSet<usize> = touched.into_iter().collect();
    leaders::even(&mut layout, |at| touched.contains(&at), Some(leaving));
    (layout.moves(), unplaceable)
}

fn candidates(layout: &Layout<'_>, at: usize, leaving: Id) -> impl Iterator<Item = Id> {
    let others = layout.cluster.brokers.keys().copied().filter(move |id| *id != leaving);
    others.filter(move |id| !layout.replicas[at].contains(id))
}
