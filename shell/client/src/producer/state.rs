//! Adapts the producer engine to the driver, and wakes the callers that wait for it.

use super::delivery::{Batch, Outcome};
use crate::driver::{Engine, forward};
use crate::error::Error;
use client::admin::Refused;
use client::{Call, Delivery, Ending, Now, SendError, TransactionError};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Notify, oneshot};

pub(super) fn failed(error: SendError, last_problem: Option<&str>) -> Error {
    match error {
        SendError::Refused { code, message } => Error::Refused(Refused { code, message }),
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
}

impl Engine for ProducerState {
    type Completions = Vec<(Arc<Batch>, Outcome)>;

    forward!(now => now);

    fn settle(&mut self, _now: Now, completions: &mut Self::Completions) {
        let before = (completions.len(), self.metadata_epoch, self.oldest_barrier);
        while let Some(Delivery { ticket, results, .. }) = self.engine.poll_delivery() {
            let cause = self.engine.last_refusal().or(self.last_problem.as_deref());
            let convert = |result: Result<_, _>| result.map_err(|error| failed(error, cause));
            completions.push((ticket, results.into_iter().map(|(first, result)| (first, convert(result))).collect()));
        }
        while let Some((number, result)) = self.engine.poll_offsets() {
            // The caller may have stopped waiting.
            let _ = self.offsets.remove(&number).map(|reply| reply.send(result));
        }
        self.metadata_epoch = self.engine.cluster().metadata_epoch();
        self.oldest_barrier = self.engine.oldest_barrier();
        if before != (completions.len(), self.metadata_epoch, self.oldest_barrier) || self.is_transactional {
            self.progress.notify_waiters();
        }
    }

    fn deliver_completions(completions: &mut Self::Completions) {
        for (batch, outcome) in completions.drain(..) {
            batch.resolve(outcome);
        }
    }

    fn on_problem(&mut self, problem: &str) {
        self.last_problem = Some(problem.to_owned());
    }

    fn denied(&mut self, problem: &str) {
        self.last_problem = Some(problem.to_owned());
        self.progress.notify_waiters();
    }

    fn abandon(&mut self, now: Now) {
        self.engine.flush(now);
        // This fails, harmlessly, if no transaction is open or a commit is in progress.
        let _ = self.engine.end_transaction(now, Ending::Abort);
    }

    fn is_done(&self) -> bool {
        self.engine.is_idle() && !self.engine.is_ending()
    }

    fn end(&mut self, completions: &mut Self::Completions) {
        completions.extend(self.engine.open().map(|batch| (batch.clone(), vec![(0, Err(Error::Closed))])));
        self.offsets.clear();
        self.progress.notify_waiters();
    }
}
