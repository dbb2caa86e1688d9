//! This shard's pool of producer ids, which the controller allocates in blocks.

use crate::context::Context;
use crate::interface::operation::ShardOp;
use metadata::controller::{Command, ProducerIds};
use std::collections::VecDeque;
use std::ops::Range;

/// With this many ids left, another block is requested, so that producers still get ids during a controller outage.
const PREFETCH_THRESHOLD: i64 = 100;

#[derive(Default)]
pub(crate) struct ProducerIdPool {
    blocks: VecDeque<Range<i64>>,
    /// Something changed since the last request, so another may be worthwhile.
    should_check: bool,
    in_flight: bool,
}

impl ProducerIdPool {
    /// The next unused id. If there is none, the caller requests a block itself.
    pub fn next(&mut self) -> Option<i64> {
        while let Some(block) = self.blocks.front_mut() {
            if let Some(id) = block.next() {
                self.should_check = true;
                return Some(id);
            }
            self.blocks.pop_front();
        }
        None
    }

    pub fn add(&mut self, ids: &ProducerIds) {
        self.blocks.push_back(ids.first.0..ids.first.0.saturating_add(i64::from(ids.count)));
    }

    /// Allows another request, because the controller may be available now.
    pub fn allow_retry(&mut self) {
        self.should_check = true;
    }

    /// Whether to request a block now. If so, `on_response` must follow.
    pub fn begin_request(&mut self) -> bool {
        if self.in_flight || !std::mem::take(&mut self.should_check) {
            return false;
        }
        self.in_flight = self.blocks.iter().map(|block| block.end - block.start).sum::<i64>() <= PREFETCH_THRESHOLD;
        self.in_flight
    }

    pub fn on_response(&mut self, ids: Option<&ProducerIds>) {
        self.in_flight = false;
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
    fn a_low_pool_prefetches_and_an_empty_one_leaves_the_request_to_its_caller() {
        let mut pool = ProducerIdPool::default();
        assert_eq!(pool.next(), None);
        assert!(!pool.begin_request(), "the request that found the pool empty refills it");
        pool.add(&ProducerIds { first: ProducerId(7), count: 102 });
        assert_eq!(pool.next(), Some(7));
        assert!(!pool.begin_request(), "101 are left");
        assert_eq!(pool.next(), Some(8));
        assert!(pool.begin_request(), "100 are left");
        assert_eq!(pool.next(), Some(9));
        assert!(!pool.begin_request(), "the first request has no response yet");
    }
}
