//! Callbacks for changes to a consumer's partition assignment.

use super::Consumer;
use client::TopicPartition;
use std::pin::Pin;

/// The future that a [`RebalanceListener`] method returns. The consumer's `poll` waits for it.
pub type RebalanceFuture<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Rebalance callbacks, like Java's `ConsumerRebalanceListener`.
///
/// They run inside [`Consumer::poll`], `unsubscribe` and `close`. They may commit, seek and pause, but cannot call
/// `poll`, `unsubscribe` or `set_listener`. Their time counts towards `max.poll.interval.ms`.
///
/// If that call is cancelled, the callback finishes on another thread. A panic resumes in the poll, and after one in
/// `assigned`, the next poll calls that again.
pub trait RebalanceListener: Send + Sync {
    /// Called with newly assigned partitions. Those retained through a cooperative rebalance are not included.
    fn assigned<'a>(&'a mut self, _consumer: &'a Consumer, _partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Box::pin(std::future::ready(()))
    }

    /// Called before partitions are released. This is the last chance to commit their offsets.
    fn revoked<'a>(&'a mut self, _consumer: &'a Consumer, _partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        Box::pin(std::future::ready(()))
    }

    /// Called when partitions may already belong to other members, so that commits fail. Calls `revoked` by default.
    fn lost<'a>(&'a mut self, consumer: &'a Consumer, partitions: &'a [TopicPartition]) -> RebalanceFuture<'a> {
        self.revoked(consumer, partitions)
    }
}

/// Does nothing.
impl RebalanceListener for () {}

impl std::fmt::Debug for dyn RebalanceListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RebalanceListener")
    }
}
