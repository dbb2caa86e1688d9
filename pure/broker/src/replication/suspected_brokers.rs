//! Brokers whose connection to this node just closed. They are briefly not reported as leaders to clients, which gives
//! the controller time to elect others.

use crate::context::Context;
use crate::interface::Message;
use crate::replication::Replication;
use metadata::Image;
use types::NodeId;

/// How long a broker is suspected at most: long enough for an election of the quorum and of the partitions' leaders.
const DOUBT_MS: u64 = 500;
/// How long clients are told of a broker after it was fenced or began to leave. One that librdkafka misses in an answer
/// is torn down at once, and the partitions that move away from it in the same answer then wait for a timer of a second.
const KNOWN_MS: u64 = 2000;

impl Replication {
    /// A connection to or from a broker that worked has ended, on this shard. Clients lost theirs in the same moment
    /// and ask who leads now. One that is told of the dead leader once more may not ask again for two seconds; one that
    /// is told of none asks again sooner.
    pub(crate) fn suspect(&mut self, context: &mut Context, broker: NodeId) {
        context.broadcast(|| Message::Doubt { broker });
        self.mark_suspected(context, broker);
    }

    pub(crate) fn mark_suspected(&mut self, context: &mut Context, broker: NodeId) {
        self.suspected.insert(broker, context.now.at.plus_ms(DOUBT_MS));
    }

    pub(crate) fn is_suspected(&self, context: &Context, broker: NodeId) -> bool {
        self.suspected.get(&broker).is_some_and(|until| context.now.at < *until)
    }

    /// A broker has changed in the image, which was `before`. True where it began to leave.
    pub(crate) fn note_leaving(&mut self, context: &mut Context, broker: NodeId, before: &Image) -> bool {
        let was_alive = before.broker(broker).is_some_and(metadata::Broker::is_alive);
        let leaves = was_alive && context.image.broker(broker).is_some_and(|broker| !broker.is_alive());
        if leaves {
            self.left.insert(broker, context.now.at.plus_ms(KNOWN_MS));
        }
        leaves
    }

    pub(crate) fn left_lately(&self, context: &Context, broker: NodeId) -> bool {
        self.left.get(&broker).is_some_and(|until| context.now.at < *until)
    }
}
