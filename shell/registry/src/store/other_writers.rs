//! Decides whether this registry may write. Other registries do not respect its fencing, so it yields to them.
//!
//! It is read-only for 30 seconds after another program's write, and after any such write for as long as a group with
//! the protocol type `sr` has members. Confluent's registry and Karapace join one.

use super::topic::Leader;
use super::{Connection, Failure, Snapshot, Store};
use crate::api::ApiError;

/// How long after another program's record this registry stays read-only.
const QUIET_MS: u64 = 30_000;
/// Confluent's registry and Karapace elect their writer in a group with this protocol type.
const PROTOCOL_TYPE: &str = "sr";

impl Store {
    pub async fn is_read_only(&self, snapshot: &Snapshot) -> Result<bool, ApiError> {
        let Some(leader) = &snapshot.leader else { return Ok(false) };
        Ok(self.retry(async || self.obstacle(leader, snapshot).await).await?.is_some())
    }

    /// Why nothing may be written.
    pub(super) async fn obstacle(&self, leader: &Leader, snapshot: &Snapshot) -> Result<Option<String>, Failure> {
        let topic = &self.options.topic;
        if let Some(damage) = snapshot.catalog.damage() {
            return Ok(Some(format!(
                "in the topic {topic}, {damage}. Write a correct value or a tombstone for that key"
            )));
        }
        let Some(written_ms) = snapshot.foreign.last_timestamp_ms else { return self.retention_risk(leader).await };
        if self.now_ms().await.abs_diff(written_ms) < QUIET_MS {
            return Ok(Some(format!(
                "another registry has written to the topic {topic} in the last {} s",
                QUIET_MS / 1000
            )));
        }
        let groups = self.client(Connection::Reads).await?.groups().await?;
        let mut electing = groups.iter().filter(|group| group.protocol_type == PROTOCOL_TYPE);
        match electing.find(|group| !["Empty", "Dead"].contains(&group.state.as_str())) {
            Some(group) => Ok(Some(format!(
                "another registry is running, in the group {}: stop it, or use it for changes",
                group.id
            ))),
            None => self.retention_risk(leader).await,
        }
    }
}
