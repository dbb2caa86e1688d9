//! Brokers whose connection to this node just closed. They are briefly not reported as leaders to clients, which gives
//! the controller time to elect others.

use crate::context::Context;
use crate::interface::Message;
use crate::replication::Replication;
use metadata::Image;
use types::NodeId;

/// How long a broker stays suspected: enough to elect a quorum leader and then partition leaders.
const SUSPECT_MS: u64 = 500;
/// How long a broker stays in Metadata responses after it was fenced or began to shut down. librdkafka tears down a
/// broker as soon as a response omits it, and partitions that move away from it in the same response then wait for a
/// one-second timer.
const STILL_LISTED_MS: u64 = 2000;

impl Replication {
    /// Called when a working connection to or from a broker closes on this shard. Clients lost theirs at the same time
    /// and refresh their metadata. One that gets the dead leader again may not refresh for two seconds; one that gets
    /// no leader retries sooner.
    pub(crate) fn suspect(&mut self, context: &mut Context, broker: NodeId) {
        context.broadcast(|| Message::Doubt { broker });
        self.mark_suspected(context, broker);
    }

    pub(crate) fn mark_suspected(&mut self, context: &mut Context, broker: NodeId) {
        self.suspected.insert(broker, context.now.at.plus_ms(SUSPECT_MS));
    }

    pub(crate) fn is_suspected(&self, context: &Context, broker: NodeId) -> bool {
        self.suspected.get(&broker).is_some_and(|until| context.now.at < *until)
    }

    /// Returns whether the broker was alive in the previous image, `before`, and no longer is.
    pub(crate) fn note_leaving(&mut self, context: &mut Context, broker: NodeId, before: &Image) -> bool {
        let was_alive = before.broker(broker).is_some_and(metadata::Broker::is_alive);
        let leaves = was_alive && context.image.broker(broker).is_some_and(|broker| !broker.is_alive());
        if leaves {
            self.left.insert(broker, context.now.at.plus_ms(STILL_LISTED_MS));
        }
        leaves
    }

    pub(crate) fn left_lately(&self, context: &Context, broker: NodeId) -> bool {
        self.left.get(&broker).is_some_and(|until| context.now.at < *until)
    }
}
