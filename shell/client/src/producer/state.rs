//! Adapts the producer engine to the driver, and wakes the callers that wait for it.

use super::delivery::{Batch, Outcome};
use super::waiting::{Entry, Queue};
use crate::connection::Cause;
use crate::driver::{Engine, forward};
use crate::error::Error;
use client::admin::ApiError;
use client::{
    Call, Delivery, Ending, Instant, Now, ProducerMetrics, ProducerOptions, SendError, Text, TransactionError,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;
use tokio::sync::{Notify, oneshot};

pub(super) fn failed(error: SendError, last_problem: Option<&str>) -> Error {
    match error {
        SendError::Refused { code, message } => Error::Refused(ApiError { code, message }),
        SendError::TimedOut { .. } => Error::TimedOut { problem: last_problem.map(ToOwned::to_owned) },
        SendError::Aborted => Error::Closed,
        SendError::Transaction(error) => Error::Transaction(error),
    }
}

/// The engine, with the callers that wait for buffer space, metadata or a transaction.
pub(super) struct ProducerState {
    pub(super) engine: client::Producer<Arc<Batch>>,
    pub(super) progress: Arc<Notify>,
    pub(super) metadata_epoch: u64,
    pub(super) oldest_barrier: Option<Call>,
    /// The callers that wait for their offsets to be added to a transaction.
    pub(super) offsets: BTreeMap<u64, oneshot::Sender<Result<(), TransactionError>>>,
    pub(super) is_transactional: bool,
    pub(super) last_problem: Option<String>,
    /// Why a record last failed.
    pub(super) last_failure: Option<Error>,
    pub(super) block_ms: u64,
    pub(super) delivery_ms: u64,
    pub(super) record_bytes_max: usize,
    /// The records that the engine cannot take yet, by topic. Pending futures own theirs, and `buffer.memory` bounds
    /// the `accepted_bytes` of the others.
    pub(super) waiting: BTreeMap<Text, Queue>,
    pub(super) accepted_bytes: usize,
    pub(super) accepted_records: usize,
    /// The accepted records that have failed before the engine had them.
    pub(super) accepted_failed: u64,
    pub(super) last_number: u64,
    /// A waiting record may be able to enter the engine.
    pub(super) may_admit: bool,
    /// A flush waits for accepted records, so they must not linger.
    pub(super) flushes_accepted: bool,
    /// The commit begins once the engine has the accepted records.
    pub(super) commits_accepted: bool,
    /// The next periodic check of the waiting queues.
    pub(super) check_at: Option<Instant>,
    /// When the engine must run because of the calls since it last did.
    pub(super) due_at: Option<Instant>,
    pub(super) completions: Completions,
    /// An empty batch for each flush that waits for the callbacks of delivered records.
    pub(super) flushes: Vec<Arc<Batch>>,
}

/// Notifications that are delivered outside the lock, in this order.
#[derive(Default)]
pub(super) struct Completions {
    pub(super) batches: Vec<(Arc<Batch>, Outcome)>,
    pub(super) wakers: Vec<Waker>,
}

impl ProducerState {
    pub(super) fn new(options: ProducerOptions, progress: Arc<Notify>) -> ProducerState {
        ProducerState {
            is_transactional: options.transactional_id.is_some(),
            block_ms: options.block_ms_max,
            delivery_ms: options.delivery_timeout_ms,
            record_bytes_max: options.request_bytes_max.min(options.buffer_bytes),
            engine: client::Producer::new(options),
            progress,
            metadata_epoch: 0,
            oldest_barrier: None,
            offsets: BTreeMap::new(),
            last_problem: None,
            last_failure: None,
            waiting: BTreeMap::new(),
            accepted_bytes: 0,
            accepted_records: 0,
            accepted_failed: 0,
            last_number: 0,
            may_admit: false,
            flushes_accepted: false,
            commits_accepted: false,
            check_at: None,
            due_at: None,
            completions: Completions::default(),
            flushes: Vec::new(),
        }
    }

    pub(super) fn flush(&mut self, now: Now) {
        self.flushes_accepted = self.accepted_bytes > 0;
        self.engine.flush(now);
    }

    /// The engine's metrics, with the accepted records.
    pub(super) fn metrics(&self) -> ProducerMetrics {
        let mut metrics = self.engine.metrics();
        metrics.records_failed += self.accepted_failed;
        metrics.records_buffered += self.accepted_records;
        metrics.bytes_buffered += self.accepted_bytes;
        metrics
    }

    /// The results of all records that are not delivered yet.
    pub(super) fn open(&self) -> Vec<Arc<Batch>> {
        let accepted = self.waiting.values().flat_map(Queue::accepted).map(|(.., result)| result);
        self.engine.open().chain(accepted).cloned().collect()
    }
}

impl Engine for ProducerState {
    type Completions = Completions;

    forward!(now => now);

    fn settle_at(&self) -> Option<Instant> {
        self.due_at.into_iter().chain(self.check_at).min()
    }

    fn settle(&mut self, now: Now, completions: &mut Completions) {
        let before = (self.completions.batches.len(), self.metadata_epoch, self.oldest_barrier);
        while let Some(Delivery { ticket, results, .. }) = self.engine.poll_delivery() {
            let cause = self.engine.last_refusal().or(self.last_problem.as_deref());
            let convert = |(first, result): (_, Result<_, _>)| (first, result.map_err(|error| failed(error, cause)));
            self.completions.batches.push((ticket, results.into_iter().map(convert).collect()));
        }
        while let Some((number, result)) = self.engine.poll_offsets() {
            // The caller may have stopped waiting.
            let _ = self.offsets.remove(&number).map(|reply| reply.send(result));
        }
        self.metadata_epoch = self.engine.cluster().metadata_epoch();
        self.oldest_barrier = self.engine.oldest_barrier();
        let has_progressed = before != (self.completions.batches.len(), self.metadata_epoch, self.oldest_barrier);
        self.may_admit |= has_progressed;
        self.due_at = None;
        self.admit(now);
        if has_progressed || self.is_transactional {
            self.progress.notify_waiters();
        }
        let results = self.completions.batches.iter().flat_map(|(_, outcome)| outcome);
        if let Some(error) = results.filter_map(|(_, result)| result.as_ref().err()).next_back() {
            self.last_failure = Some(error.clone());
        }
        std::mem::swap(completions, &mut self.completions);
        // Last, so that all callbacks so far have run.
        completions.batches.extend(self.flushes.drain(..).map(|flush| (flush, Vec::new())));
    }

    fn deliver_completions(completions: &mut Completions) {
        for (batch, outcome) in completions.batches.drain(..) {
            batch.resolve(outcome);
        }
        completions.wakers.drain(..).for_each(Waker::wake);
    }

    fn on_problem(&mut self, _address: &str, problem: &str, cause: Cause) {
        self.last_problem = Some(problem.to_owned());
        if cause == Cause::Denied {
            self.may_admit = true;
            self.progress.notify_waiters();
        }
    }

    fn abandon(&mut self, now: Now) {
        self.flush(now);
        // This fails, harmlessly, if no transaction is open or a commit is in progress.
        let _ = self.end_transaction(now, if self.commits_accepted { Ending::Commit } else { Ending::Abort });
    }

    fn is_done(&self) -> bool {
        self.engine.is_idle() && self.accepted_bytes == 0 && !self.engine.is_ending()
    }

    fn end(&mut self, completions: &mut Completions) {
        let open = self.open().into_iter().chain(self.flushes.drain(..));
        completions.batches.append(&mut self.completions.batches);
        completions.batches.extend(open.map(|batch| (batch, vec![(0, Err(Error::Closed))])));
        let entries = self.waiting.values_mut().flat_map(|queue| queue.entries.values_mut());
        completions.wakers.extend(entries.filter_map(Entry::take_waker).chain(self.completions.wakers.drain(..)));
        self.offsets.clear();
        self.progress.notify_waiters();
    }
}
