//! Gives up the partitions whose only replica is on a broker that will not return, so that it can be removed.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::error::OperationError;
use crate::plan::{self, Move};
use crate::session::AdminSession;
use crate::text::{name, some};
use std::collections::BTreeMap;
use std::time::Duration;
use vltava_client::{ErrorCode, NodeId, PartitionIndex, Text, TopicPartition};

const POLL: Duration = Duration::from_millis(500);
const POLLS_MAX: u32 = 120;

/// The offline partitions that no broker but `gone` has a copy of. Empty while it runs.
pub fn partitions(snapshot: &ClusterSnapshot, gone: NodeId) -> Vec<TopicPartition> {
    let is_running = snapshot.live_brokers().contains(&gone);
    let stranded = snapshot.partitions().filter(|(partition, _, known)| {
        let is_added = |node| snapshot.moving.get(partition).is_some_and(|moving| moving.adding.contains(node));
        !is_running && known.leader.is_none() && known.replicas.iter().filter(|node| !is_added(node)).eq([&gone])
    });
    stranded.map(|(partition, _, _)| partition).collect()
}

/// Chooses a broker for each of those partitions. Fails if all are cordoned or down.
pub fn plan(snapshot: &ClusterSnapshot, gone: NodeId) -> Result<Vec<Move>, OperationError> {
    let only_on_gone = |(topic, index): TopicPartition| plan::Partition {
        topic: topic.to_string(),
        index: index.0,
        replicas: vec![gone.0],
        bytes: 0,
    };
    let partitions = partitions(snapshot, gone).into_iter().map(only_on_gone).collect();
    match plan::drain(&plan::Cluster { partitions, ..snapshot.uncordoned_input() }, gone.0) {
        (moves, unplaceable) if unplaceable.is_empty() => Ok(moves),
        _ => Err(OperationError::failed(format!("no running broker can take the partitions of broker {gone}"))),
    }
}

/// Assigns the partitions to their new brokers and elects those. They start empty, or with the records in the bucket.
pub async fn give_up(session: &dyn AdminSession, moves: &[Move]) -> Result<(), OperationError> {
    let target = |it: &Move| {
        ((Text::from(it.topic.as_str()), PartitionIndex(it.index)), Some(it.to.iter().copied().map(NodeId).collect()))
    };
    let targets: BTreeMap<TopicPartition, Option<Vec<NodeId>>> = moves.iter().map(target).collect();
    let mut left: Vec<TopicPartition> = targets.keys().cloned().collect();
    let mut refused = session.request("moving replicas", session.client().reassign(targets)).await?;
    for _ in 0..if refused.is_empty() { POLLS_MAX } else { 0 } {
        let elected = session.request("electing leaders", session.client().elect_leaders(true, Some(left))).await?;
        refused = elected.into_iter().filter_map(|(partition, result)| Some((partition, result.err()?))).collect();
        refused.retain(|(_, why)| why.code != ErrorCode::ELECTION_NOT_NEEDED);
        left = refused.iter().map(|(partition, _)| partition.clone()).collect();
        tokio::time::sleep(POLL).await;
        if left.is_empty() {
            return Ok(());
        }
    }
    let names = some(refused.iter().map(|(partition, why)| format!("{} ({why})", name(partition))));
    Err(OperationError::failed(format!("failed to give up {names}")))
}
