//! Keeps validation from disturbing the sequence numbers of idempotent producers.
//!
//! The log never sees a batch that gets a retriable error here. It would accept the next one as a new producer's first, or
//! reject it as out of order. So the later batches get a retriable error too, until the first has come again.

use crate::context::Context;
use log::Log;
use record::Header;
use std::collections::BTreeMap;
use types::{Instant, LeaderEpoch, ProducerEpoch, ProducerId, Sequence, TopicPartition};

const EXPECTED_MAX: usize = 10_000;
/// By then, the batches that were in flight have arrived.
const EXPECTED_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Retries(BTreeMap<(TopicPartition, ProducerId), Expected>);

struct Expected {
    epoch: ProducerEpoch,
    sequence: Sequence,
    /// Another leader may have appended the retry.
    leader_epoch: Option<LeaderEpoch>,
    until: Instant,
}

impl Retries {
    /// Whether an earlier batch of the producer has yet to come again.
    pub fn must_follow(&self, context: &Context, partition: TopicPartition, header: &Header) -> bool {
        self.0.get(&(partition, header.producer_id)).is_some_and(|expected| {
            expected.epoch == header.producer_epoch
                && is_after(header.base_sequence, expected.sequence)
                && expected.until > context.now.at
                && expected.leader_epoch == leader_epoch(context, partition)
        })
    }

    /// Notes a batch that gets a retriable error.
    pub fn expect(&mut self, context: &Context, partition: TopicPartition, header: &Header) {
        if !header.has_producer() || self.must_follow(context, partition, header) {
            return;
        }
        if self.0.len() >= EXPECTED_MAX {
            self.0.retain(|_, expected| expected.until > context.now.at);
        }
        if self.0.len() >= EXPECTED_MAX {
            self.0.pop_first();
        }
        let expected = Expected {
            epoch: header.producer_epoch,
            sequence: header.base_sequence,
            leader_epoch: leader_epoch(context, partition),
            until: context.now.at.plus_ms(EXPECTED_MS),
        };
        self.0.insert((partition, header.producer_id), expected);
    }

    /// Notes a batch that passes or is rejected.
    pub fn settle(&mut self, partition: TopicPartition, header: &Header) {
        let key = (partition, header.producer_id);
        if self.0.get(&key).is_some_and(|it| (it.epoch, it.sequence) == (header.producer_epoch, header.base_sequence)) {
            self.0.remove(&key);
        }
    }
}

/// Whether the log has already passed the batch's first sequence number.
pub(super) fn is_repeated(log: &Log, header: &Header) -> bool {
    log.producer(header.producer_id).is_some_and(|producer| {
        let last = producer.last_sequence();
        producer.epoch == header.producer_epoch && last.0 >= 0 && !is_after(header.base_sequence, last)
    })
}

/// Sequence numbers wrap from `i32::MAX` to 0.
fn is_after(later: Sequence, earlier: Sequence) -> bool {
    (1..1 << 30).contains(&(later.0.wrapping_sub(earlier.0) & i32::MAX))
}

fn leader_epoch(context: &Context, partition: TopicPartition) -> Option<LeaderEpoch> {
    context.image.partition(partition).map(|state| state.leader_epoch)
}
