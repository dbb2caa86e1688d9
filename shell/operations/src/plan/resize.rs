//! Changes the number of replicas of some topics' partitions. Existing replicas do not move.

use super::{Cluster, Id, Layout, Move, Partition};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// `in_sync` holds the ISRs as topic, partition and broker. None if there are too few running brokers.
pub fn resize(
    cluster: &Cluster,
    topics: &BTreeSet<&str>,
    factor: usize,
    in_sync: &BTreeSet<(&str, i32, Id)>,
) -> Option<Vec<Move>> {
    let (mut layout, mut shares) = (Layout::new(cluster), BTreeMap::<Id, Share>::new());
    for partition in &cluster.partitions {
        partition.replicas.iter().for_each(|id| shares.entry(*id).or_default().count(partition, topics, 1));
    }
    for (at, partition) in
        cluster.partitions.iter().enumerate().filter(|(_, partition)| topics.contains(&*partition.topic))
    {
        let topic = &*partition.topic;
        let replicas = &mut layout.replicas[at];
        while replicas.len() < factor {
            let added = cluster.brokers.keys().copied().filter(|id| !replicas.contains(id)).min_by_key(|id| {
                let racks = racks(cluster, replicas.iter().copied().chain([*id]));
                let has_leader_rack = cluster.has_leader_rack(topic, replicas.iter().copied().chain([*id]));
                (Reverse(racks), !has_leader_rack, shares.get(id).copied().unwrap_or_default())
            })?;
            replicas.push(added);
            shares.entry(added).or_default().count(partition, topics, 1);
        }
        while replicas.len() > factor {
            let removed = replicas.iter().copied().max_by_key(|id| {
                let (is_down, lags) =
                    (!cluster.brokers.contains_key(id), !in_sync.contains(&(topic, partition.index, *id)));
                let racks = racks(cluster, replicas.iter().copied().filter(|other| other != id));
                let keeps_leader_rack =
                    cluster.has_leader_rack(topic, replicas.iter().copied().filter(|other| other != id));
                (is_down, lags, keeps_leader_rack, replicas.first() != Some(id), racks, shares[id].of_topic)
            })?;
            replicas.retain(|id| *id != removed);
            shares.entry(removed).or_default().count(partition, topics, -1);
        }
        layout.reasons[at].insert("replication-factor");
    }
    Some(layout.moves())
}

/// What a broker has. The fields are in the order of their importance.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Share {
    /// The replicas of the topics that are resized.
    of_topic: i128,
    replicas: i128,
    bytes: i128,
}

impl Share {
    fn count(&mut self, partition: &Partition, topics: &BTreeSet<&str>, sign: i128) {
        self.of_topic += sign * i128::from(topics.contains(&*partition.topic));
        self.replicas += sign;
        self.bytes += sign * i128::from(partition.bytes);
    }
}

/// The number of racks that these brokers span. A broker without a rack counts as its own.
fn racks(cluster: &Cluster, ids: impl Iterator<Item = Id>) -> usize {
    let rack = |id: Id| cluster.rack(id).ok_or(id);
    ids.map(rack).collect::<BTreeSet<_>>().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Brokers 1 and 2 share a rack, and 4 is down.
    fn resized(replicas: &[Id], isr: &[Id], factor: usize) -> Option<Vec<Id>> {
        let cluster = Cluster {
            brokers: [(1, "a"), (2, "a"), (3, "b")].map(|(id, rack)| (id, Some(rack.to_owned()))).into(),
            partitions: vec![Partition { topic: "t".to_owned(), index: 0, replicas: replicas.to_vec(), bytes: 0 }],
            ..Cluster::default()
        };
        let moves = resize(&cluster, &["t"].into(), factor, &isr.iter().map(|id| ("t", 0, *id)).collect())?;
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
