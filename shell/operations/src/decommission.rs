//! Tells the controller to remove a node, or to keep it after all.

use crate::error::OperationError;
use crate::session::AdminSession;
use metadata::balancer::DECOMMISSIONED;
use vltava_client::{ConfigChange, NodeId, Resource, Text};

pub async fn begin(session: &dyn AdminSession, node: NodeId) -> Result<(), OperationError> {
    alter(session, ConfigChange::Append(node.to_string().into()), &format!("decommissioning node {node}")).await
}

pub async fn cancel(session: &dyn AdminSession, node: NodeId) -> Result<(), OperationError> {
    let doing = format!("cancelling the decommission of node {node}");
    alter(session, ConfigChange::Subtract(node.to_string().into()), &doing).await
}

async fn alter(session: &dyn AdminSession, change: ConfigChange, doing: &str) -> Result<(), OperationError> {
    let (defaults, changes) = (Resource::Broker(Text::default()), vec![(Text::from_static(DECOMMISSIONED), change)]);
    session.request(doing, session.client().alter_configs(defaults, changes, false)).await
}
