//! Changes the number of replicas of one topic's partitions. Existing replicas do not move.

use super::{Cluster, Id, Layout, Move};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// `in_sync` holds the ISRs as pairs of partition and broker. None if there are too few running brokers.
pub fn resize(cluster: &Cluster, topic: &str, factor: usize, in_sync: &BTreeSet<(i32, Id)>) -> Option<Vec<Move>> {
    let mut layout = Layout::new(cluster);
    for (at, partition) in cluster.partitions.iter().enumerate().filter(|(_, partition)| partition.topic == topic) {
        while layout.replicas[at].len() < factor {
            let replicas = &layout.replicas[at];
            let added = cluster.brokers.keys().copied().filter(|id| !replicas.contains(id)).min_by_key(|id| {
                let racks = layout.racks(replicas.iter().copied().chain([*id]));
                (Reverse(racks), layout.of_topic(at, *id), layout.load[id])
            })?;
            layout.replicas[at].push(added);
            layout.count(partition, added, true);
        }
        while layout.replicas[at].len() > factor {
            let replicas = &layout.replicas[at];
            let removed = replicas.iter().copied().max_by_key(|id| {
                let (is_down, lags) = (!cluster.brokers.contains_key(id), !in_sync.contains(&(partition.index, *id)));
                let racks = layout.racks(replicas.iter().copied().filter(|other| other != id));
                (is_down, lags, replicas.first() != Some(id), racks, layout.of_topic(at, *id))
            })?;
            layout.drop(at, removed);
        }
    }
    Some(layout.moves())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Partition;

    /// Brokers 1 and 2 share a rack, and 4 is down.
    fn resized(replicas: &[Id], isr: &[Id], factor: usize) -> Option<Vec<Id>> {
        let cluster = Cluster {
            brokers: [(1, "a"), (2, "a"), (3, "b")].map(|(id, rack)| (id, Some(rack.to_owned()))).into(),
            partitions: vec![Partition { topic: "t".to_owned(), index: 0, replicas: replicas.to_vec(), bytes: 0 }],
        };
        let moves = resize(&cluster, "t", factor, &isr.iter().map(|id| (0, *id)).collect())?;
        Some(moves.into_iter().flat_map(|planned| planned.to).collect())
    }

    #[test]
    fn resizing_keeps_racks_leaders_and_in_sync_replicas() {
        assert_eq!(resized(&[1], &[1], 2), Some(vec![1, 3]));
        assert_eq!(resized(&[1], &[1], 1), Some(vec![]));
        assert_eq!(resized(&[1], &[1], 4), None);
        assert_eq!(resized(&[1, 2, 3], &[1, 2, 3], 2), Some(vec![1, 3]));
        assert_eq!(resized(&[2, 1, 3], &[1, 2, 3], 1), Some(vec![2]));
        assert_eq!(resized(&[1, 2, 3], &[2], 1), Some(vec![2]));
        assert_eq!(resized(&[4, 1, 2], &[1], 2), Some(vec![1, 2]));
    }
}
