//! Handles one record or batch: calls the handler, retries it, and applies the failure policy.

use super::options::{FailedRecord, FailureAction, Retries};
use super::tasks::Task;
use crate::error::Error;
use crate::io_thread::IoThread;
use crate::panics;
use crate::telemetry::ProcessSpan;
use client::{ConsumedRecord, Text, TopicPartition};
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};

type HandlerError = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type Handler<'a> =
    Box<dyn Fn(TopicPartition, &[ConsumedRecord]) -> Task<'a, Result<(), HandlerError>> + Send + Sync + 'a>;

/// A deserializer has failed without finding the record invalid. The handler was not called, so that is no attempt.
#[derive(Debug)]
pub(super) struct Undecided(pub Error);

impl fmt::Display for Undecided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Undecided {}

pub(crate) fn boxed<'a, F, E>(
    handler: impl Fn(TopicPartition, &[ConsumedRecord]) -> F + Send + Sync + 'a,
) -> Handler<'a>
where
    F: Future<Output = Result<(), E>> + Send + 'a,
    E: Into<HandlerError>,
{
    Box::new(move |partition, records| {
        let call = handler(partition, records);
        Box::pin(async move { call.await.map_err(Into::into) })
    })
}

/// For batches of one record.
pub(crate) fn each<'a, F, E>(handler: impl Fn(TopicPartition, ConsumedRecord) -> F + Send + Sync + 'a) -> Handler<'a>
where
    F: Future<Output = Result<(), E>> + Send + 'a,
    E: Into<HandlerError>,
{
    boxed(move |partition, records| handler(partition, records[0].clone()))
}

pub(crate) struct Attempts<'h, 'o> {
    handler: Handler<'h>,
    retries: Retries<'o>,
    /// A retry that is due gets the next free slot, before any new record.
    slots: Semaphore,
    /// `max.poll.interval.ms`. Without this limit, a handler that hangs would stop its partition's commits in silence.
    timeout: Duration,
    group: Option<Text>,
    /// Its timers work on any executor.
    thread: Arc<IoThread>,
}

pub(crate) struct Outcome {
    /// All records, or those before the one that has `failed`.
    pub(crate) finished: Vec<ConsumedRecord>,
    /// The failure policy has skipped one of them.
    pub(crate) has_skipped: bool,
    pub(crate) failed: Option<Box<FailedRecord>>,
}

type Slot<'a> = Option<SemaphorePermit<'a>>;

/// Hides the lifetimes of the handler and the policy, which outlive the tasks.
pub(crate) trait Runner: Sync {
    fn free_slots(&self) -> usize;
    /// Takes a free slot.
    fn start(&self, partition: TopicPartition, records: Vec<ConsumedRecord>) -> Task<'_, Outcome>;
}

impl Runner for Attempts<'_, '_> {
    fn free_slots(&self) -> usize {
        self.slots.available_permits()
    }

    fn start(&self, partition: TopicPartition, records: Vec<ConsumedRecord>) -> Task<'_, Outcome> {
        let slot = self.slots.try_acquire().expect("callers start only as many as are free");
        Box::pin(self.run(Some(slot), partition, records))
    }
}

impl<'h, 'o> Attempts<'h, 'o> {
    pub(crate) fn new(
        handler: Handler<'h>,
        retries: Retries<'o>,
        concurrency: usize,
        timeout: Duration,
        group: Option<Text>,
        thread: Arc<IoThread>,
    ) -> Result<Self, Error> {
        if concurrency == 0 {
            return Err(Error::BadOption("the concurrency of `process` must be at least 1".to_owned()));
        }
        let slots = Semaphore::new(concurrency.min(Semaphore::MAX_PERMITS));
        Ok(Attempts { handler, retries, slots, timeout, group, thread })
    }

    async fn run<'a>(&'a self, slot: Slot<'a>, partition: TopicPartition, records: Vec<ConsumedRecord>) -> Outcome {
        match self.call_handler(&partition, &records).await {
            Ok(()) => Outcome { finished: records, has_skipped: false, failed: None },
            // In a box, its state does not enlarge the future of every record.
            Err(error) => Box::pin(self.recover(slot, partition, records, error)).await,
        }
    }

    async fn recover<'a>(
        &'a self,
        mut slot: Slot<'a>,
        partition: TopicPartition,
        mut records: Vec<ConsumedRecord>,
        error: HandlerError,
    ) -> Outcome {
        let (mut first_error, mut has_skipped, mut failed) = (Some(error), false, None);
        if records.len() > 1
            && let Some(error) = first_error.take()
            && self.retry_batch(&mut slot, &partition, &records, error).await
        {
            return Outcome { finished: records, has_skipped, failed };
        }
        for at in 0..records.len() {
            match self.run_alone(&mut slot, &partition, &records[at], first_error.take()).await {
                Ok(is_skipped) => has_skipped |= is_skipped,
                Err(failure) => {
                    failed = Some(failure);
                    records.truncate(at);
                    break;
                }
            }
        }
        Outcome { finished: records, has_skipped, failed }
    }

    /// Returns whether a retry has succeeded.
    async fn retry_batch<'a>(
        &'a self,
        slot: &mut Slot<'a>,
        partition: &TopicPartition,
        records: &[ConsumedRecord],
        mut error: HandlerError,
    ) -> bool {
        let ((topic, index), offset, count) = (partition, records[0].offset, records.len());
        for attempt in 1..=self.retries.count {
            tracing::warn!(
                "failed to process {count} records of {topic}-{index} from offset {offset} (attempt {attempt}): {error}"
            );
            self.back_off(slot, attempt).await;
            match self.call_handler(partition, records).await {
                Ok(()) => return true,
                Err(next) => error = next,
            }
        }
        tracing::warn!("handling {count} records of {topic}-{index} from offset {offset} one by one: {error}");
        false
    }

    /// Returns whether the record was skipped. `first_error` is the result of an attempt that was already made.
    async fn run_alone<'a>(
        &'a self,
        slot: &mut Slot<'a>,
        partition: &TopicPartition,
        record: &ConsumedRecord,
        mut first_error: Option<HandlerError>,
    ) -> Result<bool, Box<FailedRecord>> {
        let (mut attempts, mut undecided) = (0_u32, 0_u32);
        loop {
            let result = match first_error.take() {
                Some(error) => Err(error),
                None => self.call_handler(partition, std::slice::from_ref(record)).await,
            };
            let Err(error) = result else { return Ok(false) };
            if error.is::<Undecided>() {
                tracing::warn!(
                    "failed to deserialize {}-{} at offset {}: {error}",
                    partition.0,
                    partition.1,
                    record.offset
                );
                undecided = undecided.saturating_add(1);
                self.back_off(slot, undecided).await;
                continue;
            }
            attempts = attempts.saturating_add(1);
            let failed =
                FailedRecord { partition: partition.clone(), record: record.clone(), error: error.into(), attempts };
            let action = self.decide(&failed).await;
            tracing::warn!(?action, "{failed}");
            match action {
                FailureAction::Skip => return Ok(true),
                FailureAction::Stop => return Err(Box::new(failed)),
                FailureAction::Retry => self.back_off(slot, attempts).await,
            }
        }
    }

    async fn decide(&self, failed: &FailedRecord) -> FailureAction {
        if failed.attempts <= self.retries.count {
            return FailureAction::Retry;
        }
        let action = self.guarded(pin!(async { (self.retries.policy)(failed.clone()).await })).await;
        action.inspect_err(|why| tracing::error!("the failure policy {why}")).unwrap_or(FailureAction::Stop)
    }

    /// Leaves the slot to other records meanwhile.
    async fn back_off<'a>(&'a self, slot: &mut Slot<'a>, attempts: u32) {
        *slot = None;
        let wait = self.retries.backoff.saturating_mul(2_u32.saturating_pow(attempts - 1));
        self.sleep(wait.min(self.retries.backoff_max)).await;
        *slot = self.slots.acquire().await.ok();
    }

    async fn call_handler(&self, partition: &TopicPartition, records: &[ConsumedRecord]) -> Result<(), HandlerError> {
        let span = ProcessSpan::start(self.group.as_deref(), partition, &records[0]);
        let mut call = pin!(async { (self.handler)(partition.clone(), records).await });
        let result = self.guarded(std::future::poll_fn(|context| span.in_scope(|| call.as_mut().poll(context)))).await;
        let result = result.unwrap_or_else(|why| Err(format!("the handler {why}").into()));
        span.end(result.as_ref().err().map(|error| error as _));
        result
    }

    /// Turns a panic or a timeout into the end of a sentence.
    async fn guarded<T>(&self, future: impl Future<Output = T>) -> Result<T, String> {
        tokio::select! {
            biased;
            result = panics::catch_async(future) => result.map_err(|panic| format!("panicked: {}", panics::message(&panic))),
            () = self.sleep(self.timeout) => {
                Err(format!("did not finish within max.poll.interval.ms ({} ms)", self.timeout.as_millis()))
            }
        }
    }

    /// It creates no timer until it is polled.
    async fn sleep(&self, duration: Duration) {
        let sleep = {
            let _inside = self.thread.runtime.enter();
            tokio::time::sleep(duration)
        };
        sleep.await;
    }
}
