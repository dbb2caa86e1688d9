//! Publishes committed metadata to all shards. A client gets its response only after every shard has the new image, so
//! that its next request sees the change. A stuck shard is not waited for.

use crate::context::Context;
use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::{Message, Output};
use crate::membership::controller::ControllerHost;
use crate::membership::{Event, Membership, zookeeper_mirror};
use crate::shard_map::{Choice, ShardMap};
use metadata::controller::Reply;
use metadata::{Delta, Image, upgrade};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use types::ShardId;

/// Replies that wait for an image, because their clients may query any shard for the change right away.
pub(super) struct Unseen {
    /// The image's sequence number.
    pub number: u64,
    /// Shards that have not seen it.
    pub missing: Vec<ShardId>,
    pub replies: Vec<(ReplyTo, Reply)>,
}

impl Membership {
    /// Publishes the committed changes to all shards, and then replies to their requests.
    pub(crate) fn publish_committed(&mut self, context: &mut Context) {
        let Some(controller_host) = &self.controller_host else { return };
        let (supported, image) = (upgrade::local_format(&context.given), &controller_host.image);
        if supported < upgrade::LATEST
            && let Err(refused) = upgrade::check_node("this node", supported, image.format())
        {
            return context.out.push(Output::Fatal { reason: refused.message });
        }
        if controller_host.published == 0 && !(controller_host.is_current() && self.has_checked_releases(context)) {
            return;
        }
        let Some(controller_host) = &mut self.controller_host else { return };
        controller_host.snapshot_if_due(context);
        controller_host.scrub_if_due(context);
        let decided = controller_host.take_decided().into_iter();
        let (to_brokers, replies): (Vec<_>, Vec<_>) = decided.partition(|(_, reply)| is_for_broker(reply));
        if controller_host.published > 0 && controller_host.delta.is_empty() {
            match controller_host.unseen.back_mut() {
                Some(last) => last.replies.extend(replies),
                None => self.reply_for_controller(context, replies),
            }
            return self.reply_for_controller(context, to_brokers);
        }
        if controller_host.active.is_some() {
            let (image, delta) = (&controller_host.image, &controller_host.delta);
            controller_host.store.show(|epoch| zookeeper_mirror::changes(image, delta, epoch));
        }
        controller_host.published += 1;
        let number = controller_host.published;
        let (delta, image) =
            (Arc::new(std::mem::take(&mut controller_host.delta)), Arc::new(controller_host.published_image()));
        let missing = (1..context.node.shards).map(ShardId).collect();
        controller_host.unseen.push_back(Unseen { number, missing, replies });
        let shard_map = Arc::new(next_shard_map(context, &image, (number > 1).then_some(&delta)));
        context.broadcast(|| Message::Image {
            image: image.clone(),
            delta: delta.clone(),
            shard_map: shard_map.clone(),
            number,
        });
        context.shard_map = shard_map;
        self.events.push_back(Event::Image { image, delta });
        self.schedule_sessions(context);
        self.send_ready_replies(context);
        self.reply_for_controller(context, to_brokers);
    }

    /// Another shard has seen an image.
    pub(crate) fn image_seen(&mut self, context: &mut Context, shard: ShardId, number: u64) {
        let controller_host = self.controller_host.as_mut();
        if let Some(unseen) = controller_host.and_then(|it| it.unseen.iter_mut().find(|unseen| unseen.number == number))
        {
            unseen.missing.retain(|other| *other != shard);
        }
        self.send_ready_replies(context);
    }

    pub(crate) fn send_ready_replies(&mut self, context: &mut Context) {
        while let Some(controller_host) = &mut self.controller_host
            && let Some(seen) = controller_host
                .unseen
                .pop_front_if(|unseen| unseen.missing.iter().all(|shard| self.shard_watchdog.is_stuck(*shard)))
        {
            self.reply_for_controller(context, seen.replies);
        }
    }

    fn reply_for_controller(&mut self, context: &mut Context, replies: Vec<(ReplyTo, Reply)>) {
        context.done.extend(replies.into_iter().map(|(to, reply)| (to, Outcome::Controller(reply))));
    }
}

impl ControllerHost {
    pub(super) fn published_image(&self) -> Image {
        let mut image = self.image.clone();
        image.offset = self.applied_offset().0;
        image
    }

    /// Whether the applied metadata has this incarnation's registration, and so everything that was committed before
    /// the restart.
    fn is_current(&self) -> bool {
        match self.incarnation {
            Some(own) => self.image.broker(self.node).is_some_and(|broker| broker.incarnation == own),
            // A dedicated controller leads no partitions, so a stale image does no harm.
            None => self.image.features().next().is_some(),
        }
    }
}

/// The first image has no `delta`.
fn next_shard_map(context: &Context, image: &Image, delta: Option<&Delta>) -> ShardMap {
    let node = &context.node;
    let choice = if node.opened_shards.load(SeqCst) < node.shards { Choice::Unchanged } else { Choice::Balanced };
    match delta {
        Some(delta) => context.shard_map.after(image, delta, choice),
        None => ShardMap::new(node.id, node.data_shard_count(), image),
    }
}

/// Whether the reply is to a broker's own request. The broker does not query this node's shards for the change, and
/// must not wait for a slow one.
fn is_for_broker(reply: &Reply) -> bool {
    matches!(
        reply,
        Reply::RegisterBroker(_)
            | Reply::RegisterController(_)
            | Reply::Heartbeat(_)
            | Reply::AlterPartition(_)
            | Reply::AssignReplicasToDirs(_)
            | Reply::AllocateProducerIds(_)
    )
}
