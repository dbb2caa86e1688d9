//! Measures what is left of the reassignments in progress, whoever started them, from the sizes that brokers describe.

use crate::session::{AdminSession, all};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use vltava_client::{NodeId, Reassignment, TopicPartition};

/// The time between the two samples that give a rate. A throttled follower fetches about once a second.
const SAMPLE_SECONDS: u64 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remaining {
    /// `None` if a new replica's broker, or that of every other replica, does not respond.
    pub bytes: Option<u64>,
    /// `None` also if the move is not catching up.
    pub seconds: Option<u64>,
}

type Moving<'a> = (&'a TopicPartition, &'a Reassignment);
/// The replica sizes of the brokers that responded.
type Sizes = BTreeMap<NodeId, BTreeMap<TopicPartition, u64>>;

/// One result for each of `moving`. It takes a moment if anything is left to copy.
pub async fn measure(session: &dyn AdminSession, moving: &[Moving<'_>]) -> Vec<Remaining> {
    if moving.is_empty() {
        return Vec::new();
    }
    let overview = session.with_short_timeout(session.client().overview()).await;
    let live: BTreeSet<NodeId> = overview.iter().flat_map(|it| &it.brokers).map(|broker| broker.node).collect();
    let first = sizes(session, moving, &live).await;
    let is_copying = moving.iter().any(|it| bytes_left(&first, *it).is_some_and(|bytes| bytes > 0));
    let second = if is_copying {
        tokio::time::sleep(Duration::from_secs(SAMPLE_SECONDS)).await;
        sizes(session, moving, &first.keys().copied().collect()).await
    } else {
        first.clone()
    };
    moving.iter().map(|it| remaining([&first, &second].map(|sizes| bytes_left(sizes, *it)))).collect()
}

async fn sizes(session: &dyn AdminSession, moving: &[Moving<'_>], live: &BTreeSet<NodeId>) -> Sizes {
    let mut wanted = BTreeMap::<NodeId, Vec<TopicPartition>>::new();
    for (partition, known) in moving {
        for node in known.replicas.iter().filter(|node| live.contains(node)) {
            wanted.entry(*node).or_default().push((*partition).clone());
        }
    }
    let describe = |(node, partitions): (&NodeId, &Vec<TopicPartition>)| {
        session.with_short_timeout(session.client().log_dirs(*node, Some(partitions.clone())))
    };
    let responses = all(wanted.iter().map(describe)).await;
    let mut sizes = Sizes::new();
    for (node, response) in wanted.keys().zip(responses) {
        let Ok(directories) = response else { continue };
        let replicas = directories.into_iter().flat_map(|it| it.replicas).filter(|it| !it.is_future);
        sizes.insert(*node, replicas.map(|it| (it.partition, it.size_bytes)).collect());
    }
    sizes
}

fn bytes_left(sizes: &Sizes, (partition, known): Moving<'_>) -> Option<u64> {
    let size = |node: &NodeId| Some(sizes.get(node)?.get(partition).copied().unwrap_or(0));
    let whole = known.replicas.iter().filter(|node| !known.adding.contains(node)).filter_map(size).max()?;
    known.adding.iter().try_fold(0_u64, |sum, node| Some(sum.saturating_add(whole.saturating_sub(size(node)?))))
}

fn remaining([before, bytes]: [Option<u64>; 2]) -> Remaining {
    let seconds = before.zip(bytes).and_then(|(before, bytes)| match before.saturating_sub(bytes) {
        0 => (bytes == 0).then_some(0),
        copied => Some(bytes.saturating_mul(SAMPLE_SECONDS).div_ceil(copied)),
    });
    Remaining { bytes, seconds }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vltava_client::PartitionIndex;

    /// Broker 3 replaces broker 2. Each sample has the sizes on the brokers from 1 that respond.
    fn check(samples: [&[u64]; 2]) -> (Option<u64>, Option<u64>) {
        let partition: TopicPartition = ("t".into(), PartitionIndex(0));
        let known =
            Reassignment { replicas: [1, 3, 2].map(NodeId).into(), adding: vec![NodeId(3)], removing: vec![NodeId(2)] };
        let left = |sample: &[u64]| {
            let sizes = (1..).zip(sample).map(|(id, size)| (NodeId(id), [(partition.clone(), *size)].into()));
            bytes_left(&sizes.collect(), (&partition, &known))
        };
        let Remaining { bytes, seconds } = remaining(samples.map(left));
        (bytes, seconds)
    }

    #[test]
    fn the_time_follows_from_what_a_move_gains_on_its_partition() {
        assert_eq!(check([&[1000, 900, 100], &[1100, 900, 300]]), (Some(800), Some(16)));
        assert_eq!(check([&[1000, 1000, 100], &[1300, 1300, 200]]), (Some(1100), None));
        assert_eq!(check([&[1000, 1000, 1000], &[1000, 1000, 1000]]), (Some(0), Some(0)));
        assert_eq!(check([&[1000, 1000], &[1000, 1000]]), (None, None));
    }
}
