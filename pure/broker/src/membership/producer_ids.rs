//! This shard's pool of producer ids, which the controller allocates in blocks.

use crate::context::Context;
use crate::interface::operation::ShardOp;
use metadata::controller::{Command, ProducerIds};
use std::collections::VecDeque;
use std::ops::Range;

/// With so few left the controller is asked for more: who begins to write while there is none gets an id all the same.
const FEW: i64 = 100;

#[derive(Default)]
pub(crate) struct ProducerIdPool {
    blocks: VecDeque<Range<i64>>,
    /// Something has changed since the controller was asked last: it is worth to ask again.
    has_reason: bool,
    is_asked: bool,
}

impl ProducerIdPool {
    /// An id that nobody else has, as long as there are some. Where there are none, who wanted one asks the controller.
    pub fn next(&mut self) -> Option<i64> {
        while let Some(block) = self.blocks.front_mut() {
            if let Some(id) = block.next() {
                self.has_reason = true;
                return Some(id);
            }
            self.blocks.pop_front();
        }
        None
    }

    pub fn add(&mut self, ids: &ProducerIds) {
        self.blocks.push_back(ids.first.0..ids.first.0.saturating_add(i64::from(ids.count)));
    }

    /// The controller may answer now, where it did not before.
    pub fn may_ask_again(&mut self) {
        self.has_reason = true;
    }

    /// Whether more are to be asked for now; if so, `answered` is to follow.
    pub fn begin_to_ask(&mut self) -> bool {
        if self.is_asked || !std::mem::take(&mut self.has_reason) {
            return false;
        }
        self.is_asked = self.blocks.iter().map(|block| block.end - block.start).sum::<i64>() <= FEW;
        self.is_asked
    }

    pub fn answered(&mut self, ids: Option<&ProducerIds>) {
        self.is_asked = false;
        ids.into_iter().for_each(|ids| self.add(ids));
    }
}

/// The operation that requests another block from the controller.
pub(crate) fn allocate(context: &Context) -> ShardOp {
    let broker = context.node.id;
    let epoch = context.image.broker(broker).map_or(-1, |broker| broker.epoch);
    ShardOp::controller(Command::AllocateProducerIds { broker, epoch })
}

#[cfg(test)]
mod tests {
    use super::ProducerIdPool;
    use metadata::controller::ProducerIds;
    use types::ProducerId;

    #[test]
    fn who_finds_none_asks_alone_and_who_takes_one_of_the_last_has_more_asked_for() {
        let mut stock = ProducerIdPool::default();
        assert_eq!(stock.next(), None);
        assert!(!stock.begin_to_ask(), "the request that found none asks itself");
        stock.add(&ProducerIds { first: ProducerId(7), count: 102 });
        assert_eq!(stock.next(), Some(7));
        assert!(!stock.begin_to_ask(), "101 are left");
        assert_eq!(stock.next(), Some(8));
        assert!(stock.begin_to_ask(), "100 are left");
        assert_eq!(stock.next(), Some(9));
        assert!(!stock.begin_to_ask(), "the answer to the first question is not there");
    }
}
