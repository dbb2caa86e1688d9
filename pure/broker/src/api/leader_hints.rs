//! Adds the current leader to error responses (KIP-951), so that a client can retry without a Metadata request.

use super::Shard;
use crate::api::endpoints::Reachable;
use std::collections::BTreeMap;
use types::{ErrorCode, NodeId, TopicPartition};

/// The leaders that a response names.
#[derive(Default)]
pub(super) struct Leaders {
    known: BTreeMap<NodeId, Reachable>,
    brokers: Option<Vec<Reachable>>,
}

impl Leaders {
    /// The leader and its epoch, if the error means that the client's metadata is stale.
    pub fn hint(
        &mut self,
        shard: &Shard,
        connection: crate::interface::ConnId,
        partition: TopicPartition,
        error: ErrorCode,
    ) -> Option<(i32, i32)> {
        if error != ErrorCode::NOT_LEADER_OR_FOLLOWER && error != ErrorCode::FENCED_LEADER_EPOCH {
            return None;
        }
        let state = shard.context.image.partition(partition)?;
        let leader = state.leader?;
        let brokers = self.brokers.get_or_insert_with(|| shard.reachable_brokers(connection));
        let broker = brokers.iter().find(|broker| broker.id == leader)?;
        self.known.insert(leader, broker.clone());
        Some((leader.0, state.leader_epoch.0))
    }

    pub fn into_brokers(self) -> impl Iterator<Item = Reachable> {
        self.known.into_values()
    }
}
