//! Tells the controller to remove a node, or to keep it after all.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::error::OperationError;
use crate::health::is_silent;
use crate::session::AdminSession;
use metadata::balancer::DECOMMISSIONED;
use vltava_client::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource, NodeId, Quorum, Text};

pub async fn begin(session: &dyn AdminSession, node: NodeId) -> Result<(), OperationError> {
    alter(session, ConfigChange::Append(node.to_string().into()), &format!("decommissioning node {node}")).await
}

pub async fn cancel(session: &dyn AdminSession, node: NodeId) -> Result<(), OperationError> {
    let doing = format!("cancelling the decommission of node {node}");
    alter(session, ConfigChange::Subtract(node.to_string().into()), &doing).await
}

/// Why the controller could not take a voter's vote now. `pending` are the nodes that are being decommissioned.
pub async fn vote_obstacle(
    session: &dyn AdminSession,
    snapshot: &ClusterSnapshot,
    quorum: &Quorum,
    node: NodeId,
    pending: &[NodeId],
) -> Option<String> {
    if quorum.voters.iter().find(|voter| voter.node == node)?.directory.is_zero() {
        return Some(format!(
            "node {node} cannot give up its vote, because the quorum is static: run `vltava kafka-features upgrade \
             --feature kraft.version=1`"
        ));
    }
    // An even number of voters, or five and more, can do with one less.
    if ![1, 3].contains(&quorum.voters.len()) {
        return None;
    }
    for observer in quorum.observers.iter().filter(|it| it.node != node && !pending.contains(&it.node)) {
        if !is_silent(quorum, observer) && may_vote(session, snapshot, observer.node).await {
            return None;
        }
    }
    Some(format!(
        "node {node} has no successor as a voter, and keeps its vote until there is one: add a node with the controller \
         role, or see `vltava cluster remove-voter`"
    ))
}

/// True also if a broker does not describe its settings, for example without the ACL.
async fn may_vote(session: &dyn AdminSession, snapshot: &ClusterSnapshot, node: NodeId) -> bool {
    let is_dedicated_controller = snapshot.roster.brokers.iter().all(|it| it.broker.node != node);
    if is_dedicated_controller {
        return true;
    }
    if !snapshot.live_brokers().contains(&node) || snapshot.cordoned.contains(&node) {
        return false;
    }
    let configs = session.with_short_timeout(session.client().configs(ConfigResource::broker(node)));
    let forbids = |config: &ConfigEntry| {
        let setting = (config.name.as_str(), config.value.as_deref().unwrap_or_default());
        config.source != ConfigSource::Default
            && matches!(setting, ("process.roles", "broker") | ("controller.quorum.auto.join.enable", "false"))
    };
    !configs.await.unwrap_or_default().iter().any(forbids)
}

async fn alter(session: &dyn AdminSession, change: ConfigChange, doing: &str) -> Result<(), OperationError> {
    let (defaults, changes) =
        (ConfigResource::Broker(Text::default()), vec![(Text::from_static(DECOMMISSIONED), change)]);
    session.request(doing, session.client().alter_configs(defaults, changes, false)).await
}
