//! Wakes the fetches whose partitions have changed.
//!
//! With several data shards, a woken fetch waits for a `Message::WakeFetches` that the shard sends itself, so that one response
//! can carry the changes of all of them.

use super::{Sessions, TopicKey};
use crate::context::Context;
use crate::interface::Message;
use crate::interface::operation::{Outcome, PartitionChange, ReplyTo};
use types::Instant;

#[derive(Debug, Default)]
pub(super) struct Woken {
    fetches: Vec<ReplyTo>,
    announced_at: Option<Instant>,
}

impl Sessions {
    pub fn note_change(
        &mut self,
        context: &mut Context,
        PartitionChange { session, partition, wakes }: PartitionChange,
    ) {
        let Some(session) = self.get(session) else { return };
        let topic = match session.uses_names() {
            // The deletion of a topic has invalidated the session.
            true => context.image.topic(partition.topic).map(|topic| TopicKey::Name(topic.name.clone())),
            false => Some(TopicKey::Id(partition.topic)),
        };
        let Some(fetch) = topic.and_then(|it| session.note_change((it, partition.partition), wakes)) else { return };
        if context.node.data_shard_count() == 1 {
            return context.done.push((fetch, Outcome::Changed));
        }
        // The thread that holds back the message of an earlier input may be blocked.
        if self.woken.announced_at.replace(context.now.at) != Some(context.now.at) {
            context.send_to_shard(context.me, Message::WakeFetches);
        }
        self.woken.fetches.push(fetch);
    }

    pub fn wake_fetches(&mut self, context: &mut Context) {
        self.woken.announced_at = None;
        context.done.extend(self.woken.fetches.drain(..).map(|fetch| (fetch, Outcome::Changed)));
    }
}
