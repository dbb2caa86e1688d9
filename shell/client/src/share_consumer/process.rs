//! Concurrent processing of a share group: feeds the workers, and turns their outcomes into acknowledgements.

use super::ShareConsumer;
use super::acknowledgements::usage_error;
use super::state::ShareState;
use crate::consumer::process::attempts::{self, Attempts, Handler, Outcome};
use crate::consumer::process::backlog::size_bytes;
use crate::consumer::process::workers::{Phase, Workers};
use crate::consumer::process::{COMMIT_TIMEOUT, ProcessError, ProcessOptions};
use crate::error::Error;
use client::{AcknowledgeType, ConsumedRecord, Now, ShareRecord, TopicPartition};
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::time::Sleep;

/// The most time between two polls of the engine, which renew the locks.
const TICK: Duration = Duration::from_millis(100);

impl ShareConsumer {
    /// Calls `handler` for each record, concurrently and in no order, until the
    /// [shutdown signal](ProcessOptions::shutdown). It acknowledges the records itself, in either acknowledgement mode, and
    /// a [`poll`](Self::poll) waits until it has returned.
    ///
    /// - A record is accepted when its handler succeeds. Failures are retried as in
    ///   [`Consumer::process`](crate::Consumer::process), and use up none of the group's delivery attempts.
    /// - [`Skip`](crate::FailureAction::Skip) rejects a record. [`Stop`](crate::FailureAction::Stop), the drain timeout
    ///   and dropping this future release it.
    /// - Locks are renewed while records run or wait for a retry, which needs Kafka 4.2. If a renewal fails or the
    ///   connection is lost, the handler is cancelled and the record is delivered again.
    ///
    /// With `share.acquire.mode=record_limit`, it takes only as many records as it has free slots.
    ///
    /// # Errors
    /// [`ProcessError`], after draining.
    pub async fn process<F, E>(
        &self,
        options: ProcessOptions<'_>,
        handler: impl Fn(TopicPartition, ConsumedRecord) -> F + Send + Sync,
    ) -> Result<(), ProcessError>
    where
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        self.process_boxed(options, attempts::each(handler)).await
    }

    async fn process_boxed(&self, options: ProcessOptions<'_>, handler: Handler<'_>) -> Result<(), ProcessError> {
        let ProcessOptions { limits, retries, shutdown } = options;
        let (group, timeout) = self.shared.with(|state, _| (state.group.clone(), state.poll_interval))?;
        let attempts = Attempts::new(handler, retries, limits.concurrency, timeout, Some(group), self.shared.thread())?;
        let why = "another call is reading this consumer's records: let it return first";
        let _exclusive = self.polling.try_lock().map_err(|_| Error::BadOption(why.to_owned()))?;
        self.act(|state, _| state.engine.begin_concurrent())?.map_err(usage_error)?;
        let mut processor = Processor {
            consumer: self,
            workers: Workers::new(&attempts),
            phase: Phase::Running(shutdown),
            held: BTreeMap::new(),
            last_number: 0,
            free_bytes: limits.buffer_bytes.max(1).try_into().unwrap_or(i64::MAX),
            drain_timeout: limits.drain_timeout.min(timeout / 2),
            draining_since: None,
            tick: Box::pin(self.shared.sleep(TICK)),
        };
        let mut wakeup = pin!(self.wakeup.notified());
        let result = std::future::poll_fn(|context| {
            while wakeup.as_mut().poll(context).is_ready() {
                wakeup.set(self.wakeup.notified());
            }
            processor.poll(context)
        })
        .await;
        drop(processor);
        let committed = self.shared.within(COMMIT_TIMEOUT, self.commit_sync()).await;
        let committed = committed.unwrap_or_else(|| Err(Error::TimedOut { problem: self.shared.last_problem() }));
        result.and(committed.and_then(|results| results.into_values().collect()).map_err(Into::into))
    }
}

struct Processor<'a> {
    consumer: &'a ShareConsumer,
    workers: Workers<'a>,
    phase: Phase<'a>,
    /// The record of each handler, by its number.
    held: BTreeMap<u64, ShareRecord>,
    last_number: u64,
    /// What is left of `buffer_bytes`. The last poll's records may exceed it.
    free_bytes: i64,
    drain_timeout: Duration,
    draining_since: Option<Instant>,
    tick: Pin<Box<Sleep>>,
}

impl Processor<'_> {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ProcessError>> {
        let consumer = self.consumer;
        self.phase.poll_shutdown(context);
        while self.tick.as_mut().poll(context).is_ready() {
            self.tick.set(consumer.shared.sleep(TICK));
        }
        // The engine's lock must not be held while a handler is dropped.
        let (lost, records) = consumer.act(|state, now| self.update(state, now))?;
        if !lost.is_empty() {
            tracing::warn!(records = lost.len(), "cancelling the handlers of records whose locks were lost");
            self.workers.cancel(|(_, number)| lost.binary_search(&number).is_ok());
        }
        records.into_iter().for_each(|record| self.start(record));
        if let Phase::Stopping(result) = &self.phase
            && (self.workers.is_empty()
                || self.draining_since.get_or_insert_with(Instant::now).elapsed() >= self.drain_timeout)
        {
            return Poll::Ready(result.clone());
        }
        let (ended, has_freed) = self.workers.poll(context);
        if has_freed || !ended.is_empty() {
            consumer.act(|state, _| ended.into_iter().for_each(|((_, number), it)| self.settle(state, number, it)))?;
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Returns the numbers of the lost records, and new records.
    fn update(&mut self, state: &mut ShareState, now: Now) -> (Vec<u64>, Vec<ShareRecord>) {
        let lost =
            Vec::from_iter(self.held.iter().filter(|(_, it)| !state.engine.holds(it)).map(|(number, _)| *number));
        lost.iter().for_each(|number| self.acknowledge(state, *number, AcknowledgeType::Release));
        if let Some(error) = state.errors.pop_front().or_else(|| self.consumer.shared.admitted().err()) {
            self.phase.stop(Err(error.into()));
        }
        let has_room = self.free_bytes > 0 && matches!(self.phase, Phase::Running(_));
        (lost, state.engine.poll_concurrent(now, if has_room { self.workers.free() } else { 0 }))
    }

    fn start(&mut self, record: ShareRecord) {
        self.last_number += 1;
        self.free_bytes -= bytes_of(&record);
        self.workers.start((0, self.last_number), record.partition.clone(), vec![ConsumedRecord::clone(&record)]);
        self.held.insert(self.last_number, record);
    }

    fn settle(&mut self, state: &mut ShareState, number: u64, outcome: Outcome) {
        let kind = match outcome.failed {
            Some(failed) => {
                self.phase.stop(Err(ProcessError::Handler(failed)));
                AcknowledgeType::Release
            }
            None if outcome.has_skipped => AcknowledgeType::Reject,
            None => AcknowledgeType::Accept,
        };
        self.acknowledge(state, number, kind);
    }

    fn acknowledge(&mut self, state: &mut ShareState, number: u64, kind: AcknowledgeType) {
        if let Some(record) = self.held.remove(&number) {
            self.free_bytes += bytes_of(&record);
            state.engine.settle(&record, kind);
        }
    }
}

fn bytes_of(record: &ShareRecord) -> i64 {
    size_bytes(record).try_into().unwrap_or(i64::MAX)
}

impl Drop for Processor<'_> {
    fn drop(&mut self) {
        self.workers.cancel(|_| true);
        // This fails only if the engine has already stopped.
        let _ = self.consumer.act(|state, now| state.engine.end_concurrent(now));
    }
}
