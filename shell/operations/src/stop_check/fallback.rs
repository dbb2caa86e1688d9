//! The check for a cluster whose brokers are all Kafka or older releases. It applies a broker's rules for ISRs, reassignments
//! and the quorum to what Kafka's APIs describe.

use super::Reason;
use crate::cluster_snapshot::ClusterSnapshot;
use crate::error::{Kind, OperationError};
use crate::health::min_isr;
use crate::session::AdminSession;
use crate::text::{name, some};
use metadata::stop_check::Risk;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use vltava_client::{Error, ErrorCode, NodeId, Partition, Quorum, QuorumReplica, Text, TopicPartition};

/// How long the voters have to catch up. An idle one fetches twice a second.
const CATCH_UP_MAX: Duration = Duration::from_secs(3);
const CATCH_UP_POLL: Duration = Duration::from_millis(150);

/// What the rules need to know.
#[derive(Default)]
pub(super) struct Observed {
    /// Empty if the metadata is in ZooKeeper.
    pub voters: BTreeSet<NodeId>,
    pub caught_up: BTreeSet<NodeId>,
    pub unfenced: BTreeSet<NodeId>,
    /// Unfenced brokers that do not respond. One that has just failed is still in the ISRs.
    pub silent: BTreeSet<NodeId>,
    pub partitions: Vec<(TopicPartition, Partition)>,
    pub moving: BTreeSet<TopicPartition>,
    pub min_isr: BTreeMap<Text, usize>,
}

pub(super) async fn reasons(session: &dyn AdminSession, nodes: &[NodeId]) -> Result<Vec<Reason>, OperationError> {
    let no_controller = |node: &NodeId| {
        Reason::temporary(*node, "no_controller", "there is no active controller, or it does not respond")
    };
    match observe(session).await {
        Ok(Some(observed)) => Ok(nodes.iter().flat_map(|node| observed.reasons(*node)).collect()),
        Err(error) if error.kind != Kind::Unreachable => Err(error),
        Ok(None) | Err(_) => Ok(nodes.iter().map(no_controller).collect()),
    }
}

/// `None` without an active controller.
async fn observe(session: &dyn AdminSession) -> Result<Option<Observed>, OperationError> {
    let (voters, caught_up) = match watch_quorum(session).await {
        Ok((Quorum { leader: None, .. }, _)) => return Ok(None),
        Ok((quorum, caught_up)) => (quorum.voters.iter().map(|voter| voter.node).collect(), caught_up),
        Err(Error::Unsupported) => Default::default(),
        Err(error) if error.code() == Some(ErrorCode::UNSUPPORTED_VERSION) => Default::default(),
        Err(error) if error.code() == Some(ErrorCode::NOT_LEADER_OR_FOLLOWER) => return Ok(None),
        Err(error) => return Err(session.context("describing the metadata quorum")(error)),
    };
    let snapshot = ClusterSnapshot::take_with_controller(session).await?;
    check_visible(session, &snapshot).await?;
    let topics: Vec<Text> = snapshot.overview.topics.iter().map(|topic| topic.name.clone()).collect();
    let (min_isr, failure) = min_isr(session, &topics).await;
    if let Some(failure) = failure {
        return Err(failure);
    }
    Ok(Some(Observed {
        voters,
        caught_up,
        unfenced: snapshot.live_brokers(),
        silent: snapshot.unresponsive.iter().copied().collect(),
        partitions: snapshot.partitions().map(|(partition, _, state)| (partition, state.clone())).collect(),
        moving: snapshot.moving.into_keys().collect(),
        min_isr,
    }))
}

/// Watches the quorum until every voter has caught up, and returns those that have.
async fn watch_quorum(session: &dyn AdminSession) -> Result<(Quorum, BTreeSet<NodeId>), Error> {
    let (earlier, deadline) = (session.client().quorum().await?, Instant::now() + CATCH_UP_MAX);
    let mut later = earlier.clone();
    loop {
        let caught_up = caught_up_since(&earlier, &later);
        if caught_up.len() == later.voters.len() || later.epoch != earlier.epoch || Instant::now() >= deadline {
            return Ok((later, caught_up));
        }
        tokio::time::sleep(CATCH_UP_POLL).await;
        later = session.client().quorum().await?;
    }
}

/// The voters that have caught up with the leader since `earlier` was described. A lag alone would not do, because the
/// leader keeps reporting the last position of a voter that has stopped.
pub(super) fn caught_up_since(earlier: &Quorum, later: &Quorum) -> BTreeSet<NodeId> {
    let leader = earlier.voters.iter().find(|voter| Some(voter.node) == earlier.leader);
    // Timestamps of different leaders cannot be compared.
    let since = leader.and_then(|leader| leader.last_fetch).filter(|_| earlier.epoch == later.epoch);
    let is_current =
        |voter: &&QuorumReplica| Some(voter.node) == later.leader || since.is_some() && voter.last_caught_up >= since;
    later.voters.iter().filter(is_current).map(|voter| voter.node).collect()
}

/// Metadata silently omits the topics that the principal may not describe, but the log directories list them.
async fn check_visible(session: &dyn AdminSession, snapshot: &ClusterSnapshot) -> Result<(), OperationError> {
    let mut unlisted: BTreeSet<&Text> = snapshot.sizes.keys().map(|((topic, _), _)| topic).collect();
    for topic in &snapshot.overview.topics {
        unlisted.remove(&topic.name);
    }
    for topic in unlisted {
        match session.client().topic(topic.clone()).await {
            Err(error) if error.code() != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                return Err(session.context(format!("describing topic `{topic}`"))(error));
            }
            // It was created or deleted meanwhile.
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

impl Observed {
    pub(super) fn reasons(&self, node: NodeId) -> Vec<Reason> {
        let mut risks: BTreeMap<Risk, Vec<&TopicPartition>> = BTreeMap::new();
        for (partition, state) in self.partitions.iter().filter(|_| self.unfenced.contains(&node)) {
            if let Some(risk) = self.risk(node, partition, state) {
                risks.entry(risk).or_default().push(partition);
            }
        }
        let of_partitions = risks.into_iter().map(|(risk, partitions)| {
            let (kind, what) = describe(risk);
            let message = format!("{what}: {}", some(partitions.into_iter().map(name)));
            Reason { is_temporary: risk != Risk::TooFewReplicas, ..Reason::temporary(node, kind, message) }
        });
        self.quorum_reason(node).into_iter().chain(of_partitions).collect()
    }

    fn quorum_reason(&self, node: NodeId) -> Option<Reason> {
        let is_down = |it: &&NodeId| **it != node && (!self.caught_up.contains(it) || self.silent.contains(it));
        let down: Vec<String> = self.voters.iter().filter(is_down).map(ToString::to_string).collect();
        if !self.voters.contains(&node) || 2 * (self.voters.len() - 1 - down.len()) > self.voters.len() {
            return None;
        }
        if down.is_empty() {
            let message = "the quorum would be unavailable, having fewer than three voters";
            return Some(Reason { is_temporary: false, ..Reason::temporary(node, "too_few_voters", message) });
        }
        let message = "the quorum would lose its majority, because these voters are down or behind";
        Some(Reason::temporary(node, "quorum_degraded", format!("{message}: {}", down.join(", "))))
    }

    fn risk(&self, node: NodeId, partition: &TopicPartition, state: &Partition) -> Option<Risk> {
        let is_in_sync =
            |id: &NodeId| state.isr.contains(id) && self.unfenced.contains(id) && !self.silent.contains(id);
        if !state.replicas.contains(&node) {
            None
        } else if state.leader.is_none() {
            Some(Risk::Leaderless)
        } else if self.moving.contains(partition) {
            Some(Risk::Moving)
        } else if !state.isr.contains(&node) {
            Some(Risk::CatchingUp)
        } else if !state.replicas.iter().filter(|id| **id != node).all(is_in_sync) {
            Some(Risk::UnderReplicated)
        } else {
            let min_isr = self.min_isr.get(&partition.0).copied().unwrap_or(1);
            (state.replicas.len() <= min_isr).then_some(Risk::TooFewReplicas)
        }
    }
}

fn describe(risk: Risk) -> (&'static str, &'static str) {
    match risk {
        Risk::Leaderless => ("leaderless", "partitions have no leader, and may need its replica"),
        Risk::Moving => ("moving", "partitions are being reassigned"),
        Risk::UnderReplicated => ("under_replicated", "another replica is out of sync or does not respond"),
        Risk::CatchingUp => ("catching_up", "its replicas are not in sync yet"),
        Risk::TooFewReplicas => {
            ("too_few_replicas", "partitions would be unavailable, having no more replicas than min.insync.replicas")
        }
    }
}
