//! Gives up the partitions whose only replica is on a broker that will not return, so that it can be removed.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::error::OperationError;
use crate::plan::{self, Move};
use crate::session::AdminSession;
use crate::text::{listed, name, some};
use std::collections::BTreeMap;
use std::time::Duration;
use vltava_client::{ApiError, Error, ErrorCode, NodeId, TopicPartition};

const POLL: Duration = Duration::from_millis(500);
const POLLS_MAX: u32 = 120;

/// The offline partitions that no broker but `gone` has a copy of. Empty while it runs.
///
/// A replica that is being added may be complete. It must be running, so that the election can see its log.
pub fn partitions(snapshot: &ClusterSnapshot, gone: NodeId) -> Vec<TopicPartition> {
    let live = snapshot.live_brokers();
    let stranded = snapshot.partitions().filter(|(partition, _, known)| {
        let is_added = |node| snapshot.moving.get(partition).is_some_and(|moving| moving.adding.contains(node));
        let others = known.replicas.iter().filter(|node| !(is_added(node) && live.contains(node)));
        !live.contains(&gone) && known.leader.is_none() && others.eq([&gone])
    });
    stranded.map(|(partition, _, _)| partition).collect()
}

/// Chooses a broker for each of those partitions, except that an ongoing reassignment keeps its replicas. Fails if all
/// brokers are cordoned or down, or if one of those replicas cannot be compared.
pub async fn plan(
    session: &dyn AdminSession,
    snapshot: &ClusterSnapshot,
    gone: NodeId,
) -> Result<Vec<Move>, OperationError> {
    let only_on_gone = |(topic, index): TopicPartition| plan::Partition {
        topic: topic.to_string(),
        index: index.0,
        replicas: vec![gone.0],
        bytes: 0,
    };
    let (moving, resting): (Vec<_>, Vec<_>) =
        partitions(snapshot, gone).into_iter().partition(|partition| snapshot.moving.contains_key(partition));
    if !moving.is_empty() {
        check_compared(session, gone, moving.clone()).await?;
    }
    let kept = moving.iter().map(|partition| {
        let to = snapshot.moving[partition].adding.iter().map(|node| node.0).collect();
        Move { topic: partition.0.to_string(), index: partition.1.0, from: vec![gone.0], to, ..Move::default() }
    });
    let partitions = resting.into_iter().map(only_on_gone).collect();
    match plan::drain(&plan::Cluster { partitions, ..snapshot.uncordoned_input() }, gone.0) {
        (moves, unplaceable) if unplaceable.is_empty() => Ok(moves.into_iter().chain(kept).collect()),
        _ => Err(OperationError::failed(format!("no running broker can take the partitions of broker {gone}"))),
    }
}

/// Assigns the partitions to their new brokers and elects those. They start with what they have copied or the bucket has.
pub async fn give_up(
    session: &dyn AdminSession,
    snapshot: &ClusterSnapshot,
    gone: NodeId,
    moves: &[Move],
) -> Result<(), OperationError> {
    let mut targets: BTreeMap<TopicPartition, Option<Vec<NodeId>>> = moves.iter().map(Move::target).collect();
    let mut left: Vec<TopicPartition> = targets.keys().cloned().collect();
    targets.retain(|partition, _| !snapshot.moving.contains_key(partition));
    let mut refused = session.request("moving replicas", session.client().reassign(targets)).await?;
    if !refused.is_empty() {
        return Err(not_given_up(&refused));
    }
    for _ in 0..POLLS_MAX {
        refused = check_compared(session, gone, left.clone()).await?;
        left.retain(|partition| refused.iter().all(|(other, _)| other != partition));
        if !left.is_empty() {
            let elected = session.request("electing leaders", session.client().elect_leaders(true, Some(left))).await?;
            refused.extend(elected.into_iter().filter_map(|(partition, result)| Some((partition, result.err()?))));
        }
        refused.retain(|(_, why)| why.code != ErrorCode::ELECTION_NOT_NEEDED);
        left = refused.iter().map(|(partition, _)| partition.clone()).collect();
        tokio::time::sleep(POLL).await;
        if left.is_empty() {
            return Ok(());
        }
    }
    Err(not_given_up(&refused))
}

fn not_given_up(refused: &[(TopicPartition, ApiError)]) -> OperationError {
    let names = some(refused.iter().map(|(partition, why)| format!("{} ({why})", name(partition))));
    OperationError::failed(format!("failed to give up {names}"))
}

/// Fails if an election would also give up a replica on another broker than `gone`. Returns those that must wait.
async fn check_compared(
    session: &dyn AdminSession,
    gone: NodeId,
    partitions: Vec<TopicPartition>,
) -> Result<Vec<(TopicPartition, ApiError)>, OperationError> {
    let plans = match session.client().plan_elections(partitions).await {
        Err(Error::Unsupported) => return Ok(Vec::new()),
        result => result.map_err(session.context("comparing the replicas"))?,
    };
    for (partition, plan) in &plans {
        let mut not_compared = plan.iter().flatten().flat_map(|plan| &plan.not_compared);
        if let Some(node) = not_compared.find(|node| **node != gone) {
            return Err(OperationError::failed(format!(
                "broker {node} may have records of {}: start it with all its disks. If they are lost, \
                 `vltava cluster elect-leaders TOPIC --unclean --dry-run` shows what an election would lose",
                name(partition)
            )));
        }
    }
    Ok(plans.into_iter().filter_map(|(partition, plan)| Some((partition, plan.err()?))).collect())
}

/// Fails if a drain would wait forever, for the reassignment of an offline partition with a replica on `leaving`.
pub fn check_progress(snapshot: &ClusterSnapshot, leaving: NodeId) -> Result<(), OperationError> {
    let offline = snapshot.partitions().filter(|(partition, _, known)| {
        known.leader.is_none() && known.replicas.contains(&leaving) && snapshot.moving.contains_key(partition)
    });
    let Some(names) = listed(offline.map(|(partition, _, _)| name(&partition))) else { return Ok(()) };
    Err(OperationError::failed(format!(
        "the reassignment of {names} cannot finish without a leader: start the brokers of its replicas. If one is gone for good, \
         `vltava cluster elect-leaders TOPIC --unclean --dry-run` shows what an election would lose"
    )))
}
