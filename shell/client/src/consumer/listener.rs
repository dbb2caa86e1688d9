//! Callbacks for changes to a consumer's partition assignment.

use super::Consumer;
use crate::error::Error;
use client::TopicPartition;
use std::pin::Pin;

/// The future that a [`RebalanceListener`] method returns. The consumer's `poll` waits for it.
pub type RebalanceFuture<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Rebalance callbacks, like Java's `ConsumerRebalanceListener`. For a closure that can fail, use
/// [`Consumer::on_rebalance`].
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

/// A change to a consumer's assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rebalance {
    /// These partitions are new. None of their records has been returned yet.
    Assigned(Vec<TopicPartition>),
    /// These partitions are about to be released. This is the last chance to commit their offsets.
    Revoked(Vec<TopicPartition>),
    /// These partitions may already belong to other members, so commits fail.
    Lost(Vec<TopicPartition>),
}

pub(crate) type ListenerResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// An async closure for [`Consumer::on_rebalance`] whose future is `Send`, which `AsyncFn` alone cannot require.
pub trait RebalanceFn<'a>: FnOnce(&'a Consumer, Rebalance) -> Self::Future {
    /// The closure's future.
    type Future: Future<Output = ListenerResult> + Send + 'a;
}

impl<'a, F, Fut> RebalanceFn<'a> for F
where
    F: FnOnce(&'a Consumer, Rebalance) -> Fut,
    Fut: Future<Output = ListenerResult> + Send + 'a,
{
    type Future = Fut;
}

type Call<'a> = Pin<Box<dyn Future<Output = ListenerResult> + Send + 'a>>;
type Closure = Box<dyn Fn(&Consumer, Rebalance) -> Call<'_> + Send + Sync>;

/// A listener in either form.
pub(super) enum Callbacks {
    Methods(Box<dyn RebalanceListener>),
    Closure(Closure),
}

impl Default for Callbacks {
    fn default() -> Callbacks {
        Callbacks::Methods(Box::new(()))
    }
}

impl Callbacks {
    pub(super) fn of_closure(closure: impl for<'a> RebalanceFn<'a> + Clone + Send + Sync + 'static) -> Callbacks {
        Callbacks::Closure(Box::new(move |consumer, rebalance| Box::pin(closure.clone()(consumer, rebalance))))
    }

    pub(super) async fn call(&mut self, consumer: &Consumer, rebalance: Rebalance) -> Result<(), Error> {
        match self {
            Callbacks::Methods(listener) => match &rebalance {
                Rebalance::Assigned(partitions) => listener.assigned(consumer, partitions).await,
                Rebalance::Revoked(partitions) => listener.revoked(consumer, partitions).await,
                Rebalance::Lost(partitions) => listener.lost(consumer, partitions).await,
            },
            Callbacks::Closure(closure) => closure(consumer, rebalance).await.map_err(|error| {
                let causes = std::iter::successors(error.source(), |cause| cause.source());
                Error::Listener(causes.fold(error.to_string(), |message, cause| format!("{message}: {cause}")))
            })?,
        }
        Ok(())
    }
}
