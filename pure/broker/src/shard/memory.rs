//! Connects the coordinators to the memory budget: tells them whose commands they get, and loads them when there is room.

use crate::interface::ConnId;
use crate::interface::operation::{Outcome, ShardOp};
use crate::shard::Shard;
use types::fair_share::is_scarce;
use types::memory::Pool;

impl Shard {
    /// Adds the connection's principal to a coordinator's command while its pool is scarce.
    #[inline]
    pub(super) fn ration(&self, connection: ConnId, shard_op: ShardOp) -> ShardOp {
        let pool = match shard_op {
            ShardOp::Group { .. } => Pool::Groups,
            ShardOp::Transaction { .. } => Pool::Transactions,
            _ => return shard_op,
        };
        if is_scarce(&self.context.node.memory, pool)
            && let Some(peer) = self.connections.peer(connection)
        {
            return ShardOp::Rationed { principal: peer.requester.principal.clone(), op: Box::new(shard_op) };
        }
        shard_op
    }

    /// The refusal of a command whose principal may add no more state.
    pub(super) fn refusal_of_state(&mut self, principal: &str, shard_op: &ShardOp) -> Option<Outcome> {
        match shard_op {
            ShardOp::Group { partition, command, .. } => {
                self.groups.host().refusal(&self.context, *partition, command, principal)
            }
            ShardOp::Transaction { partition, command } => {
                self.transactions.host().refusal(&self.context, *partition, command, principal)
            }
            _ => None,
        }
    }

    pub(super) fn review_coordinator_memory(&mut self) {
        let unloaded = [
            self.groups.host().review_memory(&self.context),
            self.transactions.host().review_memory(&self.context),
            self.share_state.host.review_memory(&self.context),
        ];
        unloaded.into_iter().flatten().for_each(|partition| self.coordinate(partition, true));
    }
}
