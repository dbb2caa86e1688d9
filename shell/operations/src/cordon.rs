//! Keeps new replicas off a broker, with Kafka's `cordoned.log.dirs`.

use crate::error::OperationError;
use crate::session::AdminSession;
use metadata::cordon::{ALL, SETTING};
use vltava_client::{ConfigChange, ConfigResource, NodeId, Text};

/// Cordons all log directories of a running broker.
pub async fn cordon(session: &dyn AdminSession, broker: NodeId) -> Result<(), OperationError> {
    alter(session, broker, ConfigChange::Set(Text::from_static(ALL)), "cordoning").await
}

/// Removes the dynamic setting. One in the broker's file applies again.
pub async fn uncordon(session: &dyn AdminSession, broker: NodeId) -> Result<(), OperationError> {
    alter(session, broker, ConfigChange::Delete, "uncordoning").await
}

async fn alter(
    session: &dyn AdminSession,
    broker: NodeId,
    change: ConfigChange,
    doing: &str,
) -> Result<(), OperationError> {
    let (resource, changes) = (ConfigResource::broker(broker), vec![(Text::from_static(SETTING), change)]);
    session.request(&format!("{doing} broker {broker}"), session.client().alter_configs(resource, changes, false)).await
}
