//! The options and errors of concurrent processing.

use super::tasks::Task;
use crate::error::Error;
use client::{ConsumedRecord, TopicPartition};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The options of [`Consumer::process`](crate::Consumer::process), its batch form, and
/// [`ShareConsumer::process`](crate::ShareConsumer::process).
#[must_use]
pub struct ProcessOptions<'a> {
    pub(crate) limits: Limits,
    pub(crate) retries: Retries<'a>,
    pub(crate) shutdown: Task<'a, ()>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) concurrency: usize,
    pub(crate) buffer_bytes: usize,
    pub(crate) drain_timeout: Duration,
}

pub(crate) struct Retries<'a> {
    pub(super) count: u32,
    pub(super) backoff: Duration,
    pub(super) backoff_max: Duration,
    pub(super) policy: Box<dyn Fn(FailedRecord) -> Task<'a, FailureAction> + Send + Sync + 'a>,
}

impl<'a> ProcessOptions<'a> {
    /// Runs up to `concurrency` handlers at a time. Records that wait for a retry do not count, but once 10,000 do, no
    /// others start.
    pub fn new(concurrency: usize) -> Self {
        ProcessOptions {
            limits: Limits { concurrency, buffer_bytes: 64 << 20, drain_timeout: Duration::from_secs(20) },
            retries: Retries {
                count: 3,
                backoff: Duration::from_millis(100),
                backoff_max: Duration::from_secs(10),
                policy: Box::new(|_| Box::pin(std::future::ready(FailureAction::Stop))),
            },
            shutdown: Box::pin(std::future::pending()),
        }
    }

    /// How often a failed record is retried before it goes to [`on_failure`](Self::on_failure). The default is 3.
    pub fn retries(mut self, count: u32) -> Self {
        self.retries.count = count;
        self
    }

    /// The wait before the first retry, which doubles up to `max`. The defaults are 100 ms and 10 s.
    pub fn backoff(mut self, first: Duration, max: Duration) -> Self {
        (self.retries.backoff, self.retries.backoff_max) = (first, max);
        self
    }

    /// Decides about a record whose retries have failed, for example after sending it to a dead-letter topic. The
    /// default is [`FailureAction::Stop`], which also applies if the policy panics or takes `max.poll.interval.ms`.
    pub fn on_failure<F>(mut self, policy: impl Fn(FailedRecord) -> F + Send + Sync + 'a) -> Self
    where
        F: Future<Output = FailureAction> + Send + 'a,
    {
        self.retries.policy = Box::new(move |failed| Box::pin(policy(failed)));
        self
    }

    /// Limits the memory of records that are being handled or wait behind their key. The default is 64 MiB. One partition
    /// can use half of what the others leave free.
    ///
    /// In a consumer group, a partition also pauses when a commit's metadata could no longer name its unfinished records.
    /// That is at 6,000 of them, or at 2,700 if nine in ten records between them are finished.
    pub fn buffer_bytes(mut self, bytes: usize) -> Self {
        self.limits.buffer_bytes = bytes;
        self
    }

    /// How long a revocation or shutdown waits before it cancels the remaining handlers. No handler starts in the second
    /// half. The default is 20 s, and at most half of `max.poll.interval.ms` applies.
    ///
    /// The final commit may take 8 s more. Only the records of cancelled handlers are handled again.
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.limits.drain_timeout = timeout;
        self
    }

    /// Drains, commits and returns once `signal` completes.
    pub fn shutdown(mut self, signal: impl Future + Send + 'a) -> Self {
        self.shutdown = Box::pin(async move { drop(signal.await) });
        self
    }
}

impl fmt::Debug for ProcessOptions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProcessOptions").field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// A record whose handler has failed in every attempt.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FailedRecord {
    /// The topic and partition.
    pub partition: TopicPartition,
    /// The record.
    pub record: ConsumedRecord,
    /// The error of the last attempt, or a description of its panic or timeout. `error.is::<E>()` tests its type.
    pub error: Arc<dyn std::error::Error + Send + Sync>,
    /// How often the handler was called for it.
    pub attempts: u32,
}

impl fmt::Display for FailedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FailedRecord { partition: (topic, partition), record, error, attempts } = self;
        write!(f, "failed to process {topic}-{partition} at offset {} (attempt {attempts}): {error}", record.offset)
    }
}

/// What becomes of a [`FailedRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureAction {
    /// Counts it as processed, and continues with the next record of its key. In a share group, this rejects it, so the
    /// broker writes a dead letter.
    Skip,
    /// Tries once more after the backoff.
    Retry,
    /// Drains, and fails with [`ProcessError::Handler`]. The record is not committed, and a share group
    /// delivers it again.
    Stop,
}

/// Why [`Consumer::process`](crate::Consumer::process) or one of its variants stopped.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ProcessError {
    /// Polling, committing or a transaction failed.
    Consumer(Error),
    /// The failure policy chose [`FailureAction::Stop`], or an exactly-once handler failed.
    Handler(Box<FailedRecord>),
}

impl From<Error> for ProcessError {
    fn from(error: Error) -> ProcessError {
        ProcessError::Consumer(error)
    }
}

impl fmt::Display for ProcessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProcessError::Consumer(error) => error.fmt(f),
            ProcessError::Handler(failed) => failed.fmt(f),
        }
    }
}

impl std::error::Error for ProcessError {}
