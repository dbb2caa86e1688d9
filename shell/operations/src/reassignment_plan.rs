//! Plans a drain or a balance from a cluster snapshot, with notes for the user, and executes or cancels it.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::cordon::cordon;
use crate::error::OperationError;
use crate::plan::{Cluster as PlannerInput, Move, Unplaceable, balance, busiest_bytes, drain};
use crate::reassign::{Executor, Outcome};
use crate::session::{AdminSession, Frontend};
use crate::stranded;
use crate::text::{count, count_as, joined, listed, name, some};
use crate::throttle::{self, Rate};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{NodeId, Reassignment, TopicPartition};

/// The assumed rate of a broker without a throttle: a gigabit link.
pub const DEFAULT_RATE: Rate = Rate(100_000_000);

/// Planned reassignments and elections, with notes for the user.
pub struct Plan {
    /// The plan's purpose, such as `drain broker 3`.
    pub title: String,
    pub moves: Vec<Move>,
    /// Further partitions that may need a preferred leader election.
    pub elect: Vec<TopicPartition>,
    pub notes: Vec<String>,
    /// The command that resumes an interrupted run.
    pub resume_command: String,
}

impl Plan {
    /// Moves all replicas off a broker. Without `allow_fewer_replicas`, fails if one of them fits nowhere.
    pub fn drain(
        snapshot: &ClusterSnapshot,
        leaving: NodeId,
        allow_fewer_replicas: bool,
        frontend: Frontend,
    ) -> Result<Plan, OperationError> {
        let remedy = match frontend {
            Frontend::CommandLine => "use --allow-fewer-replicas",
            Frontend::Console => "choose",
        };
        Plan::evacuate(snapshot, leaving, (!allow_fewer_replicas).then_some(remedy))
    }

    /// Approximates the controller's moves for a decommission. Fails if a replica fits nowhere.
    pub fn decommission(snapshot: &ClusterSnapshot, leaving: NodeId) -> Result<Plan, OperationError> {
        Plan::evacuate(snapshot, leaving, Some(&format!("run `vltava broker drain {leaving} --allow-fewer-replicas`")))
    }

    /// With a `remedy`, a replica that fits nowhere is an error, which names it as the way to allow fewer replicas.
    fn evacuate(snapshot: &ClusterSnapshot, leaving: NodeId, remedy: Option<&str>) -> Result<Plan, OperationError> {
        check_known(snapshot, leaving)?;
        if snapshot.live_brokers().iter().all(|node| *node == leaving) {
            return Err(OperationError::failed(format!(
                "cannot drain broker {leaving}: there is no other live broker; start one first"
            )));
        }
        let (moves, unplaceable) = drain(&snapshot.uncordoned_input(), leaving.0);
        let cordoned = cordoned_note(snapshot, Some(leaving));
        let mut notes = state_notes(snapshot);
        notes.extend(cordoned.clone());
        if !unplaceable.is_empty() {
            let names = some(unplaceable.iter().map(|known| format!("{}-{}", known.topic, known.index)));
            let partitions = count(unplaceable.len(), "partition");
            if let Some(remedy) = remedy {
                let cordoned = cordoned.map(|note| format!(" ({note})")).unwrap_or_default();
                return Err(OperationError::failed(format!(
                    "every live broker already has a replica of {partitions}, so broker {leaving} cannot be \
                     drained: {names}; add a broker, or {remedy} to reduce the replication factor{cordoned}"
                )));
            }
            notes.push(format!("the replication factor of {partitions} will be reduced by one: {names}"));
            notes.extend(awaited(snapshot, &unplaceable));
        }
        let option = if remedy.is_none() { " --allow-fewer-replicas" } else { "" };
        let resume_command = format!("vltava broker drain {leaving}{option}");
        Ok(Plan { title: format!("drain broker {leaving}"), moves, elect: vec![], notes, resume_command })
    }

    /// Spreads replicas and leaders evenly over the live brokers.
    pub fn balance(snapshot: &ClusterSnapshot) -> Plan {
        let planner_input = snapshot.uncordoned_input();
        let moves = balance(&planner_input);
        let mut notes = notes(snapshot);
        if let Some(names) = listed(&snapshot.known() - &snapshot.live_brokers()) {
            notes.push(format!(
                "skipping offline brokers {names}; use `vltava broker drain` to reassign their replicas"
            ));
        }
        let elect = elections(snapshot, &planner_input, &moves);
        let title = "balance the cluster".to_owned();
        Plan { title, moves, elect, notes, resume_command: "vltava cluster balance".to_owned() }
    }

    /// The bytes to copy.
    pub fn bytes(&self) -> u64 {
        self.moves.iter().map(Move::bytes_copied).fold(0, u64::saturating_add)
    }

    /// The estimated duration.
    pub fn seconds(&self, throttle: Option<Rate>) -> u64 {
        busiest_bytes(&self.moves).div_ceil(throttle.unwrap_or(DEFAULT_RATE).0)
    }

    pub async fn execute(
        &self,
        session: &dyn AdminSession,
        snapshot: &ClusterSnapshot,
        throttle: Option<Rate>,
    ) -> Result<Outcome, OperationError> {
        let option = throttle.map(|rate| format!(" --throttle {rate}")).unwrap_or_default();
        let executor = Executor {
            session,
            moves: self.moves.clone(),
            throttle,
            live_brokers: snapshot.live_brokers(),
            ongoing: snapshot.moving.clone(),
            elect: self.elect.clone(),
            resume_command: format!("{}{option}", self.resume_command),
        };
        executor.run().await
    }
}

/// The notes about the state of the cluster that every plan includes.
pub fn notes(snapshot: &ClusterSnapshot) -> Vec<String> {
    state_notes(snapshot).into_iter().chain(cordoned_note(snapshot, None)).collect()
}

fn cordoned_note(snapshot: &ClusterSnapshot, leaving: Option<NodeId>) -> Option<String> {
    let cordoned: Vec<_> = snapshot.cordoned.iter().filter(|node| Some(**node) != leaving).collect();
    let first = cordoned.first()?;
    let names = some(cordoned.iter().map(ToString::to_string));
    Some(format!("cordoned brokers get no replicas: {names}; `vltava broker uncordon {first}` allows them again"))
}

fn state_notes(snapshot: &ClusterSnapshot) -> Vec<String> {
    let mut notes = Vec::new();
    if !snapshot.moving.is_empty() {
        let moving = count_as(snapshot.moving.len(), ["reassignment is", "reassignments are"]);
        notes.push(format!("{moving} already in progress, which the plan includes and waits for"));
    }
    if let Some(names) = listed(snapshot.leaderless().iter().map(name)) {
        notes.push(format!("skipping offline partitions, which have no leader to copy from: {names}"));
    }
    for node in &snapshot.unresponsive {
        notes.push(format!("broker {node} did not report its replica sizes"));
    }
    notes
}

/// The partitions that do not move and whose preferred leader is in sync but not leading.
fn elections(snapshot: &ClusterSnapshot, planner_input: &PlannerInput, moves: &[Move]) -> Vec<TopicPartition> {
    let moved: BTreeSet<(&str, i32)> = moves.iter().map(|known| (known.topic.as_str(), known.index)).collect();
    let waits = snapshot.partitions().filter(|(partition, _, known)| {
        let first = snapshot.leader_racks.preferred_leader(&partition.0, known);
        let can_lead =
            first.is_some_and(|first| known.isr.contains(&first) && planner_input.brokers.contains_key(&first.0));
        can_lead && known.leader != first && !moved.contains(&(&*partition.0, partition.1.0))
    });
    waits.map(|(partition, _, _)| partition).collect()
}

/// A note if replicas must wait for offline brokers. A replica is dropped only once all remaining ones are in sync,
/// because it might otherwise be one of the few copies.
fn awaited(snapshot: &ClusterSnapshot, unplaceable: &[Unplaceable]) -> Option<String> {
    let live_brokers = snapshot.live_brokers();
    let is_offline = |id: &i32| !live_brokers.contains(&NodeId(*id));
    let offline: BTreeSet<i32> = unplaceable.iter().flat_map(|known| &known.left).copied().filter(is_offline).collect();
    let count = unplaceable.iter().filter(|known| known.left.iter().any(is_offline)).count();
    listed(offline).map(|names| {
        format!(
            "in {count} of these partitions, the replica stays until the following offline brokers rejoin the ISR: \
             {names}"
        )
    })
}

/// Fails if the broker is neither registered nor has a replica.
pub fn check_known(snapshot: &ClusterSnapshot, node: NodeId) -> Result<(), OperationError> {
    let known = snapshot.known();
    if known.contains(&node) {
        return Ok(());
    }
    Err(OperationError::missing(format!("broker {node} does not exist (known broker ids: {})", joined(known, ", "))))
}

/// Keeps new replicas off a broker before it is drained. The drain works without that, so a failure is a warning.
pub async fn begin_drain(session: &dyn AdminSession, snapshot: &ClusterSnapshot, leaving: NodeId) {
    let is_needed = snapshot.live_brokers().contains(&leaving) && !snapshot.cordoned.contains(&leaving);
    if is_needed && let Err(error) = cordon(session, leaving).await {
        session.warn(&format!("new topics may still be assigned to broker {leaving}: {}", error.message));
    }
}

/// Fails if replicas arrived or stayed while the broker was drained. Returns what else decommissioning it needs.
pub async fn check_drained(session: &dyn AdminSession, leaving: NodeId) -> Result<Option<String>, OperationError> {
    let snapshot = ClusterSnapshot::take(session).await?;

    let remaining = snapshot.partitions().filter(|(_, _, known)| known.replicas.contains(&leaving));
    let remaining: Vec<String> = remaining.map(|(partition, _, _)| name(&partition)).collect();
    if remaining.is_empty() {
        let votes = session
            .client()
            .quorum()
            .await
            .is_ok_and(|quorum| quorum.voters.len() > 1 && quorum.voters.iter().any(|voter| voter.node == leaving));
        return Ok(votes.then(|| {
            format!(
                "broker {leaving} is empty, but is still a voter in the metadata quorum: run `vltava \
                     cluster remove-voter {leaving}` before decommissioning it"
            )
        }));
    }
    let retry = match session.frontend() {
        Frontend::CommandLine => "run the command again",
        Frontend::Console => "drain it again",
    };
    let why = if !stranded::partitions(&snapshot, leaving).is_empty() {
        format!(
            "no other broker has a copy: start broker {leaving} and {retry}. If it is gone for good, `vltava broker drain \
             {leaving} --accept-loss` gives up their records"
        )
    } else if snapshot.leaderless().iter().any(|partition| remaining.contains(&name(partition))) {
        format!(
            "offline partitions cannot be copied: start broker {leaving} and {retry}. If it is gone for good, \
             `vltava cluster elect-leaders TOPIC --unclean --dry-run` shows what an election would lose"
        )
    } else {
        retry.to_owned()
    };
    let (replicas, names) = (count(remaining.len(), "replica"), some(remaining.into_iter()));
    Err(OperationError::failed(format!("broker {leaving} still has {replicas}: {names}; {why}")))
}

/// Cancels these reassignments, and removes the throttles of reassignments. The operator's standing throttles remain.
pub async fn cancel_moves(
    session: &dyn AdminSession,
    moving: &BTreeMap<TopicPartition, Reassignment>,
) -> Result<(), OperationError> {
    let mut refused = Vec::new();
    if !moving.is_empty() {
        let targets = moving.keys().map(|partition| (partition.clone(), None)).collect();
        refused = session.request("cancelling reassignments", session.client().reassign(targets)).await?;
        // A reassignment that has completed meanwhile needs no cancelling.
        refused.retain(|(_, why)| why.code != vltava_client::ErrorCode::NO_REASSIGNMENT_IN_PROGRESS);
    }
    let live = ClusterSnapshot::take(session).await?.live_brokers();
    let kept = throttle::clear_temporary(session, &live).await;
    for why in &kept {
        session.warn(&format!("failed to remove a throttle: {why}"));
    }
    if let Some(names) = listed(refused.iter().map(|(partition, why)| format!("{} ({why})", name(partition)))) {
        return Err(OperationError::failed(format!("failed to cancel reassignments: {names}")));
    }
    Ok(())
}
