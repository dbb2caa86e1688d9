//! Connects fetch sessions with their partitions, which may be on other shards.

use crate::interface::Message;
use crate::interface::operation::{PartitionOp, ShardOp};
use crate::requests::fetch_session;
use crate::shard::Shard;
use types::{ShardId, TopicPartition};

impl Shard {
    /// Passes the changes of this shard's partitions to their sessions, in one message for each other shard.
    pub(super) fn route_partition_changes(&mut self) {
        if !self.replicas.subscriptions.has_changes() {
            return;
        }
        let mut changes = self.replicas.subscriptions.take_changes().peekable();
        while let Some(&(to, _)) = changes.peek() {
            let own = std::iter::from_fn(|| changes.next_if(|(shard, _)| *shard == to).map(|(_, change)| change));
            if to == self.context.me {
                own.for_each(|change| self.fetch_sessions.note_change(&mut self.context, change));
            } else {
                self.context.send_to_shard(to, Message::PartitionsChanged(own.collect()));
            }
        }
    }

    /// A client that has reconnected may close a session of another shard, which would otherwise keep its slot.
    pub(crate) fn close_remote_session(&mut self, session: i32) {
        let is_remote = |owner: &ShardId| *owner != self.context.me && owner.0 < self.context.node.shards;
        if let Some(owner) = fetch_session::owner(session).filter(is_remote) {
            self.context.send_to_shard(owner, Message::CloseFetchSession(session));
        }
    }

    pub(crate) fn close_session(&mut self, session: i32) {
        self.fetch_sessions.close(session);
        self.count_fetch_requests();
    }

    /// Ends the subscriptions to the partitions that sessions no longer have. It must precede the next read of a session.
    pub(crate) fn release_partitions(&mut self) {
        let released = self.fetch_sessions.take_released();
        if !released.is_empty() {
            // The subscriptions of a deleted topic end with its replicas.
            let shard_op = |(session, key)| {
                Some(ShardOp::Partition {
                    partition: self.resolve_key(&key).ok()?,
                    op: PartitionOp::Unsubscribe { session },
                })
            };
            let shard_ops = released.into_iter().filter_map(shard_op).collect();
            self.run_all_internal(shard_ops, |_, _| {});
        }
    }

    /// A follower's fetch session no longer shows that it follows these partitions.
    pub(crate) fn leave_session(&mut self, session: i32, partitions: Vec<TopicPartition>) {
        let shard_op = |partition| ShardOp::Partition { partition, op: PartitionOp::Forgotten { session } };
        self.run_all_internal(partitions.into_iter().map(shard_op).collect(), |_, _| {});
    }
}
