//! Whether stopping a node now would make anything unavailable, or interrupt a repair or a move.
//!
//! A broker of this release answers, also for the nodes that cannot. Where all brokers are Kafka or older, `fallback` does.

mod fallback;
#[cfg(test)]
mod tests;

use crate::conditions::{Conditions, DEGRADED};
use crate::error::{OperationError, is_denial};
use crate::health::is_silent;
use crate::session::{AdminSession, all};
use crate::text::{name, some};
use metadata::health::{self, Trait};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use vltava_client::{Error, NodeId, StopReason, Topic, TopicPartition};

/// For a request that a reachable broker responds to at once.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The kind of a reason that names offline partitions.
const LEADERLESS: &str = "leaderless";

/// Why a node should not stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    pub node: NodeId,
    /// A stable identifier, which `metadata::health` defines.
    pub kind: String,
    pub message: String,
    /// Waiting can help. Otherwise there are too few replicas or voters to stay available, an only replica is damaged, or
    /// partitions are already offline.
    pub is_temporary: bool,
}

impl Reason {
    pub fn temporary(node: NodeId, kind: &str, message: impl Into<String>) -> Reason {
        Reason { node, kind: kind.to_owned(), message: message.into(), is_temporary: true }
    }

    /// Whether it is a downtime that the stop itself would cause, which an operator can accept.
    pub fn is_downtime(&self) -> bool {
        !self.is_temporary && self.kind != LEADERLESS
    }

    pub fn json(&self) -> Value {
        json!({ "node": self.node.0, "kind": self.kind, "reason": self.message, "temporary": self.is_temporary })
    }
}

impl From<StopReason> for Reason {
    fn from(it: StopReason) -> Reason {
        Reason { node: it.node, kind: it.kind, message: it.message, is_temporary: it.is_temporary }
    }
}

/// The brokers and controllers of a cluster.
pub(crate) struct Nodes {
    known: BTreeSet<NodeId>,
    /// False if the quorum did not respond, so that `known` lacks the dedicated controllers.
    is_complete: bool,
    /// The unfenced brokers.
    pub live: BTreeSet<NodeId>,
    pub down: BTreeSet<NodeId>,
}

impl Nodes {
    pub(crate) async fn read(session: &dyn AdminSession) -> Result<Nodes, OperationError> {
        let roster = session.request("describing the cluster", session.client().describe_cluster()).await?;
        let live = roster.brokers.iter().filter(|it| !it.is_fenced).map(|it| it.broker.node).collect();
        let mut known: BTreeSet<NodeId> = roster.brokers.iter().map(|it| it.broker.node).collect();
        let mut down = &known - &live;
        // The brokers report it if there is no quorum to describe.
        let quorum = session.with_short_timeout(session.client().quorum()).await;
        if let Ok(quorum) = &quorum {
            known.extend(quorum.voters.iter().chain(&quorum.observers).map(|it| it.node));
            down.extend(quorum.voters.iter().filter(|voter| is_silent(quorum, voter)).map(|voter| voter.node));
        }
        Ok(Nodes { known, is_complete: !matches!(quorum, Err(Error::TimedOut { .. })), live, down })
    }

    /// Fails if the node certainly does not exist.
    pub(crate) fn require(&self, node: NodeId) -> Result<(), OperationError> {
        if self.known.contains(&node) || !self.is_complete {
            return Ok(());
        }
        Err(OperationError::missing(format!("node {node} is neither a broker nor in the metadata quorum")))
    }

    pub(crate) async fn check(
        &self,
        session: &dyn AdminSession,
        node: Option<NodeId>,
    ) -> Result<Vec<Reason>, OperationError> {
        if let Some(node) = node {
            self.require(node)?;
            return reasons(session, vec![node], &self.live).await;
        }
        let mut found = reasons(session, self.known.iter().copied().collect(), &self.live).await?;
        found.extend(self.down.iter().map(|node| down(*node, self.live.contains(node))));
        if !found.iter().any(|reason| reason.is_temporary) {
            let overview = session.request("describing the cluster", session.client().overview()).await?;
            let visible = offline(&overview.topics, &self.live);
            if visible.is_empty() {
                found.extend(hidden_offline(session, &self.live).await);
            }
            found.extend(visible);
        }
        found.sort_by_key(|reason| reason.node);
        Ok(found)
    }
}

/// A node that is catching up is still fenced, and its former voter is silent, exactly as if it were stopped.
fn down(node: NodeId, is_unfenced: bool) -> Reason {
    let message = match is_unfenced {
        true => "it is not active as a voter in the metadata quorum",
        false => "it is down, or has not finished rejoining the cluster",
    };
    Reason::temporary(node, "down", message)
}

/// The offline partitions, which must halt a rolling restart. The brokers do not object to those in a failed directory, so
/// that its node can be stopped for the repair.
fn offline(topics: &[Topic], live: &BTreeSet<NodeId>) -> Vec<Reason> {
    let mut by_node: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
    for topic in topics {
        for partition in topic.partitions.iter().filter(|partition| partition.leader.is_none()) {
            let absent = partition.replicas.iter().find(|node| !live.contains(*node));
            if let Some(node) = absent.or(partition.replicas.first()) {
                by_node.entry(*node).or_default().push((topic.name.clone(), partition.index));
            }
        }
    }
    let reason = |(node, partitions): (NodeId, Vec<TopicPartition>)| Reason {
        node,
        kind: LEADERLESS.to_owned(),
        message: format!("partitions are offline: {}", some(partitions.iter().map(name))),
        // Kafka before 4.0 does not list a broker that is down, so no other reason waits for it.
        is_temporary: !live.contains(&node),
    };
    by_node.into_iter().map(reason).collect()
}

/// Metadata omits the topics that the principal may not describe, but every broker's health counts their offline partitions.
async fn hidden_offline(session: &dyn AdminSession, live: &BTreeSet<NodeId>) -> Option<Reason> {
    for node in live.iter().copied() {
        if let Ok(issues) = session.with_short_timeout(session.client().health_issues(node)).await {
            let issue = issues.into_iter().find(|issue| issue.kind == LEADERLESS)?;
            return Some(Reason { node, kind: issue.kind, message: issue.message, is_temporary: false });
        }
    }
    None
}

/// The reasons against stopping a node. Without one, those against any node, the nodes that are down, and the offline
/// partitions.
pub async fn check(session: &dyn AdminSession, node: Option<NodeId>) -> Result<Vec<Reason>, OperationError> {
    Nodes::read(session).await?.check(session, node).await
}

/// The reasons against stopping each of `nodes` alone. `live` are the unfenced brokers.
///
/// Each broker is sent its own request, because only it knows its repairs and uploads. One request covers all other nodes, and
/// the degraded brokers, which may not respond and are often cured by a restart.
pub async fn reasons(
    session: &dyn AdminSession,
    nodes: Vec<NodeId>,
    live: &BTreeSet<NodeId>,
) -> Result<Vec<Reason>, OperationError> {
    let sound = live - &Conditions::read(session, live).await.nodes(DEGRADED);
    let live = if sound.is_empty() { live } else { &sound };
    let (brokers, mut others): (Vec<NodeId>, Vec<NodeId>) = nodes.into_iter().partition(|node| live.contains(node));
    let responses = all(brokers.iter().map(|node| request(session, vec![*node], *node))).await;
    let (mut found, mut unreachable) = (Vec::new(), BTreeMap::new());
    for (node, response) in brokers.into_iter().zip(responses) {
        match response? {
            Response::Reasons(reasons) => found.extend(reasons),
            Response::Unsupported => others.push(node),
            Response::Unreachable(error) => drop(unreachable.insert(node, error)),
        }
    }
    let relayed = all(unreachable.keys().map(|node| relayed_reasons(session, *node))).await;
    for ((node, error), relayed) in unreachable.iter().zip(relayed) {
        // It may only have paused, and its own check knows more than its health page.
        if relayed.is_ok()
            && let Response::Reasons(reasons) = request(session, vec![*node], *node).await?
        {
            found.extend(reasons);
            continue;
        }
        others.extend(relayed.is_ok().then_some(*node));
        found.extend(relayed.unwrap_or_else(|why| {
            let message = format!("it does not respond: {error}; asking through another broker failed too: {why}");
            vec![Reason::temporary(*node, "unreachable", message)]
        }));
    }
    if !others.is_empty() {
        found.extend(request_from_any(session, others, &(live - &unreachable.into_keys().collect())).await?);
    }
    Ok(found)
}

/// The unfinished work of a broker that this host cannot reach, from the `/health` that another broker relays.
async fn relayed_reasons(session: &dyn AdminSession, node: NodeId) -> Result<Vec<Reason>, String> {
    let relayed = tokio::time::timeout(RESPONSE_TIMEOUT, session.client().diagnostics(Some(node))).await;
    match relayed.map_err(|_| "timed out")? {
        Ok(it) if it.node == node => unfinished(node, &it.health).ok_or_else(|| "it withheld its health".to_owned()),
        Ok(it) => Err(format!("node {} responds at its address", it.node)),
        Err(error) if error.code().is_some_and(is_denial) => Err("that needs Alter on the cluster".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// `None` unless the text is a health page.
fn unfinished(node: NodeId, page: &str) -> Option<Vec<Reason>> {
    let is_page = ["healthy", "ready", "alive"].iter().any(|title| page.starts_with(title));
    // A stuck shard hides the other issues.
    let objects = |kind: &str| kind == "stuck" || health::has(kind, Trait::DelaysStop);
    let issues = page.lines().filter_map(|line| line.split_once(": ")).filter(|(kind, _)| objects(kind));
    is_page.then(|| issues.map(|(kind, text)| Reason::temporary(node, kind, text)).collect())
}

async fn request_from_any(
    session: &dyn AdminSession,
    nodes: Vec<NodeId>,
    live: &BTreeSet<NodeId>,
) -> Result<Vec<Reason>, OperationError> {
    let mut has_response = false;
    for broker in live {
        match request(session, nodes.clone(), *broker).await? {
            Response::Reasons(reasons) => return Ok(reasons),
            Response::Unsupported => has_response = true,
            Response::Unreachable(_) => {}
        }
    }
    if has_response {
        return fallback::reasons(session, &nodes).await;
    }
    Ok(nodes.into_iter().map(|node| Reason::temporary(node, "unreachable", "no broker responds")).collect())
}

enum Response {
    Reasons(Vec<Reason>),
    /// The broker is Kafka or an older release.
    Unsupported,
    Unreachable(Error),
}

async fn request(session: &dyn AdminSession, nodes: Vec<NodeId>, broker: NodeId) -> Result<Response, OperationError> {
    // The check observes the cluster for a while, so only a cheaper request can show soon that a broker is unreachable.
    if tokio::time::timeout(RESPONSE_TIMEOUT, session.client().node_conditions(broker)).await.is_err() {
        return Ok(Response::Unreachable(Error::TimedOut { problem: None }));
    }
    let found = match session.client().stop_reasons(nodes, broker).await {
        Err(Error::Unsupported) => return Ok(Response::Unsupported),
        Err(error) if error.code().is_none() => return Ok(Response::Unreachable(error)),
        found => found.map_err(session.context("checking whether a node may stop"))?,
    };
    Ok(Response::Reasons(found.into_iter().map(Reason::from).collect()))
}
