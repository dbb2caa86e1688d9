//! Exactly-once processing: writes a handler's output and commits its input offsets in one transaction.
//!
//! `session` is the loop, `progress` knows what to commit and where to rewind to, and `transactions` owns the producer.

mod progress;
mod session;
mod transactions;

use super::process::Task;
use super::{Consumer, ProcessError};
use crate::error::Error;
use crate::options::{ConsumerConfig, ProducerConfig};
use client::{ConsumedRecord, ProducerRecord, Text, TopicPartition};
use session::Session;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use transactions::Transactions;

/// The time for the last commit, and then for closing each client. Together they fit Kubernetes' grace period.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(4);

/// Consumes records as a member of a group, maps them to output records, and writes those exactly once.
///
/// It owns its consumer and producer. Offsets are committed only in transactions, whatever `enable.auto.commit` says.
/// The consumer and the readers of the output need `isolation.level=read_committed`, which is this crate's default.
///
/// Without a `transactional.id`, it uses `group.id` followed by a hyphen and a random suffix. If you set one, give each
/// instance its own and keep it across restarts. A restart then aborts the transaction that a crash left open, which
/// otherwise holds up readers for `transaction.timeout.ms`.
#[must_use]
pub struct ExactlyOnceProcessor<'a> {
    consumer: ConsumerConfig,
    producer: ProducerConfig,
    commit_interval: Duration,
    shutdown: Task<'a, ()>,
}

impl<'a> ExactlyOnceProcessor<'a> {
    /// Both configurations must name the same cluster, and the consumer's needs a `group.id`.
    pub fn new(consumer: ConsumerConfig, producer: ProducerConfig) -> Self {
        let (commit_interval, shutdown) = (Duration::from_millis(100), Box::pin(std::future::pending()));
        ExactlyOnceProcessor { consumer, producer, commit_interval, shutdown }
    }

    /// How long a transaction collects output, which readers see only after its commit. The default is 100 ms.
    pub fn commit_interval(mut self, interval: Duration) -> Self {
        self.commit_interval = interval;
        self
    }

    /// Once `signal` completes, cancels a waiting handler, commits the finished records and returns.
    pub fn shutdown(mut self, signal: impl Future + Send + 'a) -> Self {
        self.shutdown = Box::pin(async move { drop(signal.await) });
        self
    }

    /// Calls `handler` for each record of `topics`, one at a time, and sends the records that it returns.
    ///
    /// After a rebalance, a stall or a lost connection, it aborts the transaction and resumes at the last commit, so the
    /// handler can see a record again. Only its output is exactly once, not its other effects. It is cancelled if its
    /// partition is lost, as when it takes longer than `max.poll.interval.ms`. While it waits, the earlier records are
    /// committed, so it does not count towards `transaction.timeout.ms`.
    ///
    /// Dropping this future is as safe as a crash.
    ///
    /// # Errors
    /// [`ProcessError::Handler`] if the handler fails. The records before that one are committed. To continue instead,
    /// return a record for a dead-letter topic as the output.
    ///
    /// [`ProcessError::Consumer`] for an error that recurs until its cause is fixed, such as a missing ACL or an output
    /// that is too large. An unreachable cluster is not an error, except during a shutdown.
    pub async fn process<F, O, E>(
        self,
        topics: impl IntoIterator<Item = impl Into<Text>>,
        handler: impl FnMut(TopicPartition, ConsumedRecord) -> F,
    ) -> Result<(), ProcessError>
    where
        F: Future<Output = Result<O, E>>,
        O: IntoIterator<Item = ProducerRecord>,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let ExactlyOnceProcessor { consumer, producer, commit_interval, shutdown } = self;
        let topics = Vec::from_iter(topics.into_iter().map(Into::into));
        let consumer = subscribe(consumer, topics).await?;
        let transactions = Transactions::new(producer, consumer.group.as_deref().unwrap_or_default(), commit_interval)?;
        let is_stopping = AtomicBool::new(false);
        let mut session = Session::new(&consumer, transactions, &is_stopping);
        let result = tokio::select! {
            biased;
            error = stop_after(shutdown, &consumer, &is_stopping) => Err(error.into()),
            result = session.run(handler) => result,
        };
        session.close_within(CLOSE_TIMEOUT).await;
        if let Err(error) = consumer.close_within(CLOSE_TIMEOUT).await {
            tracing::warn!(%error, "failed to leave the group, which rebalances after the session timeout");
        }
        result
    }
}

async fn subscribe(mut config: ConsumerConfig, topics: Vec<Text>) -> Result<Consumer, Error> {
    if !config.options.read_committed {
        let why = "exactly-once processing would commit aborted input: set isolation.level=read_committed";
        return Err(Error::BadOption(why.to_owned()));
    }
    config.options.group.iter_mut().for_each(|group| group.auto_commit_ms = None);
    let consumer = Consumer::new(config)?;
    consumer.subscribe(topics).await?;
    Ok(consumer)
}

/// Stops the session after `signal`, and completes if that takes too long.
async fn stop_after(signal: Task<'_, ()>, consumer: &Consumer, is_stopping: &AtomicBool) -> Error {
    signal.await;
    is_stopping.store(true, Ordering::Relaxed);
    consumer.wakeup.notify_waiters();
    consumer.shared.sleep(SHUTDOWN_TIMEOUT).await;
    let cause = consumer.shared.last_problem().map_or_else(String::new, |problem| format!("; {problem}"));
    Error::TimedOut { problem: Some(format!("the last transaction did not complete{cause}")) }
}

impl fmt::Debug for ExactlyOnceProcessor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExactlyOnceProcessor").field("commit_interval", &self.commit_interval).finish_non_exhaustive()
    }
}
