//! Connects fetch sessions with their partitions, which may be on other shards.

use crate::context::Context;
use crate::interface::Message;
use crate::interface::operation::{Outcome, PartitionChange, PartitionOp, ReplyTo, ShardOp};
use crate::requests::fetch_session::{self, Sessions, TopicKey};
use crate::shard::Shard;
use crate::shard::internal_requests::INTERNAL;
use crate::shard::requests::Step;
use types::{Instant, ShardId, TopicPartition};

/// The fetches that wait for `Message::WakeFetches`.
#[derive(Default)]
pub(super) struct Woken {
    fetches: Vec<ReplyTo>,
    announced_at: Option<Instant>,
}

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
                own.for_each(|change| {
                    note_change(&mut self.context, &mut self.fetch_sessions, &mut self.woken_fetches, change)
                });
            } else {
                self.context.send_to_shard(to, Message::PartitionsChanged(own.collect()));
            }
        }
    }

    pub(super) fn note_partition_changes(&mut self, changes: Vec<PartitionChange>) {
        changes.into_iter().for_each(|change| {
            note_change(&mut self.context, &mut self.fetch_sessions, &mut self.woken_fetches, change)
        });
    }

    pub(super) fn wake_fetches(&mut self) {
        self.woken_fetches.announced_at = None;
        self.context.done.extend(self.woken_fetches.fetches.drain(..).map(|fetch| (fetch, Outcome::Changed)));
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
            self.run(INTERNAL, Step::all(shard_ops, |_, _| Step::Silent));
        }
    }

    /// A follower's fetch session no longer shows that it follows these partitions.
    pub(crate) fn leave_session(&mut self, session: i32, partitions: Vec<TopicPartition>) {
        let shard_op = |partition| ShardOp::Partition { partition, op: PartitionOp::Forgotten { session } };
        self.run(INTERNAL, Step::all(partitions.into_iter().map(shard_op).collect(), |_, _| Step::Silent));
    }
}

fn note_change(
    context: &mut Context,
    sessions: &mut Sessions,
    woken: &mut Woken,
    PartitionChange { session, partition, wakes }: PartitionChange,
) {
    let Some(session) = sessions.get(session) else { return };
    let topic = match session.uses_names() {
        // The deletion of a topic has invalidated the session.
        true => context.image.topic(partition.topic).map(|topic| TopicKey::Name(topic.name.clone())),
        false => Some(TopicKey::Id(partition.topic)),
    };
    let Some(fetch) = topic.and_then(|topic| session.note_change((topic, partition.partition), wakes)) else { return };
    if context.node.data_shard_count() == 1 {
        return context.done.push((fetch, Outcome::Changed));
    }
    // The thread that holds back the message of an earlier input may be blocked.
    if woken.announced_at.replace(context.now.at) != Some(context.now.at) {
        context.send_to_shard(context.me, Message::WakeFetches);
    }
    woken.fetches.push(fetch);
}
