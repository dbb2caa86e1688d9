//! Concurrent processing: connects the handlers, the scheduler, rebalances and commits.

pub(crate) mod attempts;
pub(crate) mod backlog;
pub mod finished;
mod history;
mod options;
mod scheduler;
mod tasks;
mod typed;
pub(crate) mod workers;

pub use options::{FailedRecord, FailureAction, ProcessError, ProcessOptions};
pub(crate) use tasks::Task;

use super::Consumer;
use super::state::{ConsumerState, PollStep};
use crate::admin::RETRY_WAIT;
use crate::error::Error;
use attempts::{Attempts, Handler};
use client::{ConsumedRecord, ConsumerEvent, ErrorCode, Instant, Now, Text, TopicPartition};
use scheduler::Scheduler;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::futures::Notified;
use workers::{Phase, Workers};

/// The interval of commits with `enable.auto.commit=false`.
const COMMIT_INTERVAL_MS: u64 = 5000;
/// How long a commit is retried. With the default drain timeout, a shutdown then fits Kubernetes' grace period.
pub(crate) const COMMIT_TIMEOUT: Duration = Duration::from_secs(8);
/// How often running handlers have their partitions checked. When a suspended program resumes, its handlers could
/// otherwise run before the I/O thread notices that the session has expired.
const OWNERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// No handler is polled after an older check, as when the program was suspended during it. A check itself takes far less.
const OWNERSHIP_CHECK_AGE_MAX: Duration = Duration::from_millis(500);

impl Consumer {
    /// Calls `handler` for each record, concurrently, until the [shutdown signal](ProcessOptions::shutdown). It replaces
    /// [`poll`](Consumer::poll), which fails meanwhile, and afterwards resumes at the first unfinished record.
    ///
    /// - A partition's records with the same key are handled one at a time and in order. Others, including those without
    ///   a key, do not wait for each other.
    /// - Only offsets below which every record is finished are committed, also with `enable.auto.commit=false`.
    /// - An error, a panic, or taking longer than `max.poll.interval.ms` fails an attempt. After its retries, the record
    ///   goes to the [failure policy](ProcessOptions::on_failure).
    /// - A revocation or shutdown first finishes and commits the records up to the last one that has started, as far as
    ///   time allows. The commit's metadata names the finished records beyond its offset, and the next `process` skips
    ///   them. That needs Kafka 2.8, and an `offset.metadata.max.bytes` of at least its default.
    /// - Losing a partition, or dropping this future, cancels its handlers at once, and records repeat from the first
    ///   unfinished one.
    ///
    /// Handlers run inside this future, so they can borrow. Spawn those that compute or block, and await the result.
    ///
    /// # Errors
    /// [`ProcessError`], after draining. Calling this again resumes at the first unfinished record, unless you seek past it.
    pub async fn process<F, E>(
        &self,
        options: ProcessOptions<'_>,
        handler: impl Fn(TopicPartition, ConsumedRecord) -> F + Send + Sync,
    ) -> Result<(), ProcessError>
    where
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        self.process_boxed(options, 1, attempts::each(handler)).await
    }

    /// Like [`process`](Consumer::process), with up to `records_max` records of one partition in each call, for example for
    /// one bulk insert. It does not wait for a batch to fill.
    ///
    /// A batch is in offset order, and batches that run at the same time share no key of their partition. A failed batch is
    /// retried as a whole, and then its records are handled one by one, so only those that fail alone go to the failure
    /// policy. The span of a batch is that of its first record.
    ///
    /// # Errors
    /// As for `process`.
    pub async fn process_batches<F, E>(
        &self,
        options: ProcessOptions<'_>,
        records_max: usize,
        handler: impl Fn(TopicPartition, Vec<ConsumedRecord>) -> F + Send + Sync,
    ) -> Result<(), ProcessError>
    where
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        if records_max == 0 {
            return Err(Error::BadOption("the batch size of `process_batches` must be at least 1".to_owned()).into());
        }
        let handler = attempts::boxed(move |partition, batch: &[ConsumedRecord]| handler(partition, batch.to_vec()));
        self.process_boxed(options, records_max, handler).await
    }

    async fn process_boxed(
        &self,
        options: ProcessOptions<'_>,
        batch_max: usize,
        handler: Handler<'_>,
    ) -> Result<(), ProcessError> {
        let ProcessOptions { limits, retries, shutdown } = options;
        self.check_role()?;
        let poll_interval_ms = self.shared.with(|state, _| state.poll_interval_ms)?;
        let timeout = Duration::from_millis(poll_interval_ms);
        let attempts =
            Attempts::new(handler, retries, limits.concurrency, timeout, self.group.clone(), self.shared.thread())?;
        let has_auto_commit = self.act(ConsumerState::begin_processing)??;
        let drain_ms = u64::try_from(limits.drain_timeout.as_millis()).unwrap_or(u64::MAX).min(poll_interval_ms / 2);
        let mut processor = Processor {
            consumer: self,
            scheduler: Scheduler::new(limits, batch_max, drain_ms, self.group.is_some()),
            workers: Workers::new(&attempts),
            phase: Phase::Running(shutdown),
            commit: None,
            commit_at: (!has_auto_commit).then_some(Instant(0)),
            has_uncommitted_drain: false,
            needs_update: true,
            updated_at: std::time::Instant::now(),
        };
        let mut wakeup = pin!(self.wakeup.notified());
        std::future::poll_fn(|context| processor.poll(context, wakeup.as_mut())).await
    }

    /// Commits the finished work. A cooperative rebalance can fail a commit for partitions that this member keeps.
    async fn commit_finished(&self, last_opened: u64) -> Result<(), Error> {
        let commit = async {
            let mut has_metadata = true;
            loop {
                let mut offsets = self.shared.with(|state, _| {
                    // The listener may still move the position of a later assignment.
                    let mut offsets = state.engine.processed_with_metadata();
                    offsets.retain(|partition, _| {
                        state.engine.assignment_of(partition).is_none_or(|it| it <= last_opened)
                    });
                    offsets
                })?;
                if offsets.is_empty() || self.group.is_none() {
                    return Ok(());
                }
                if !has_metadata {
                    offsets.values_mut().for_each(|commit| commit.metadata = Text::default());
                }
                match self.commit(offsets).await {
                    Err(error) if has_metadata && error.code() == Some(ErrorCode::OFFSET_METADATA_TOO_LARGE) => {
                        tracing::warn!(
                            "finished records beyond the committed offsets will repeat: set the broker's \
                             offset.metadata.max.bytes to at least 4096"
                        );
                        has_metadata = false;
                    }
                    Err(error) if error.is_rebalance() => self.shared.sleep(RETRY_WAIT).await,
                    result => return result,
                }
            }
        };
        self.shared.within(COMMIT_TIMEOUT, commit).await.unwrap_or_else(|| {
            let cause = self.shared.last_problem().map_or_else(String::new, |problem| format!("; {problem}"));
            Err(Error::TimedOut { problem: Some(format!("the processed offsets were not committed{cause}")) })
        })
    }
}

impl ConsumerState {
    /// Returns whether the engine commits periodically.
    fn begin_processing(&mut self, now: Now) -> Result<bool, Error> {
        self.check_not_processing()?;
        self.is_processing = true;
        self.reset_streams();
        self.engine.split();
        self.take_back(now, |_| true);
        Ok(self.auto_commit_ms.is_some())
    }

    pub(super) fn check_not_processing(&self) -> Result<(), Error> {
        let why = "`process` is already reading this consumer's records: let it return first";
        if self.is_processing { Err(Error::BadOption(why.to_owned())) } else { Ok(()) }
    }
}

struct Processor<'a> {
    consumer: &'a Consumer,
    scheduler: Scheduler,
    workers: Workers<'a>,
    phase: Phase<'a>,
    commit: Option<Task<'a, Result<(), Error>>>,
    /// The next periodic commit, unless the engine makes those.
    commit_at: Option<Instant>,
    /// A partition has drained since the last commit began.
    has_uncommitted_drain: bool,
    needs_update: bool,
    updated_at: std::time::Instant,
}

impl<'a> Processor<'a> {
    fn poll<'w>(
        &mut self,
        context: &mut Context<'_>,
        mut wakeup: Pin<&mut Notified<'w>>,
    ) -> Poll<Result<(), ProcessError>>
    where
        'a: 'w,
    {
        let consumer = self.consumer;
        self.needs_update |= self.phase.poll_shutdown(context);
        while wakeup.as_mut().poll(context).is_ready() {
            wakeup.set(consumer.wakeup.notified());
            self.needs_update = true;
        }
        if std::mem::take(&mut self.needs_update) || self.updated_at.elapsed() >= OWNERSHIP_CHECK_INTERVAL {
            self.updated_at = std::time::Instant::now();
            let (over, step) = consumer.act(|state, now| self.update(state, now))?;
            if !over.is_empty() {
                self.workers.cancel(|(assignment, _)| over.contains(&assignment));
            }
            match (consumer.perform(step), &self.phase) {
                (Ok(Some(())), Phase::Stopping(result)) => return Poll::Ready(result.clone()),
                (Ok(_), _) => {}
                (Err(error), _) => self.stop(Err(error.into())),
            }
        }
        self.poll_commit(context);
        self.start_handlers()?;
        let is_check_stale = self.updated_at.elapsed() >= OWNERSHIP_CHECK_AGE_MAX;
        if is_check_stale || self.poll_handlers(context)? || self.needs_update {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    fn stop(&mut self, result: Result<(), ProcessError>) {
        self.needs_update |= self.phase.stop(result);
    }

    /// Does the work of a poll. Returns the partitions whose handlers must be cancelled, and is ready once it has stopped.
    fn update(&mut self, state: &mut ConsumerState, now: Now) -> (Vec<u64>, PollStep<()>) {
        let is_stopping = matches!(self.phase, Phase::Stopping(_));
        let listener_step = state.listener_step();
        if listener_step.is_none() {
            state.poll_engine(now, 0);
        } else {
            state.engine.check_session(now);
        }
        let over = self.scheduler.update(&mut state.engine, now.at, is_stopping);
        let drain_deadline = self.scheduler.drain_deadline();
        state.keep_waiting(now, drain_deadline);
        self.has_uncommitted_drain |= !over.is_empty();
        let is_due = !is_stopping && self.commit.is_none() && self.commit_at.is_some_and(|at| at <= now.at);
        if drain_deadline.is_none() && std::mem::take(&mut self.has_uncommitted_drain) || is_due {
            self.commit = Some(Box::pin(self.consumer.commit_finished(self.scheduler.last_opened)));
            self.commit_at = self.commit_at.map(|_| now.at.plus_ms(COMMIT_INTERVAL_MS));
        }
        let is_drained = drain_deadline.is_none() && self.commit.is_none();
        let step = match (listener_step, state.events.front()) {
            (Some(failure @ (PollStep::Panic(_) | PollStep::Failed(_))), _) => failure,
            _ if is_stopping && is_drained => PollStep::Ready(()),
            (Some(step), _) => step,
            (None, Some(ConsumerEvent::Revoked { .. })) if !is_drained => PollStep::Wait,
            (None, Some(_)) => state.next_event(),
            (None, None) if is_stopping => PollStep::Wait,
            (None, None) => {
                self.scheduler.open(&state.engine);
                PollStep::Idle
            }
        };
        (over, step)
    }

    fn poll_commit(&mut self, context: &mut Context<'_>) {
        let Some(Poll::Ready(result)) = self.commit.as_mut().map(|commit| commit.as_mut().poll(context)) else {
            return;
        };
        (self.commit, self.needs_update) = (None, true);
        let Err(error) = result else { return };
        tracing::warn!(%error, "failed to commit the processed offsets");
        if matches!(self.phase, Phase::Stopping(_)) && self.scheduler.drain_deadline().is_none() {
            self.stop(Err(error.into()));
        }
    }

    fn start_handlers(&mut self) -> Result<(), Error> {
        let (scheduler, free) = (&mut self.scheduler, self.workers.free());
        if free == 0 {
            return Ok(());
        }
        let started = self.consumer.shared.apply(|state, now| {
            let started = Vec::from_iter(std::iter::from_fn(|| scheduler.start(&mut state.engine, now)).take(free));
            (started, std::mem::take(&mut scheduler.needs_wake).then(|| state.engine.next_wake()).flatten())
        })?;
        for (id, partition, records) in started {
            self.workers.start(id, partition, records);
        }
        Ok(())
    }

    /// Returns whether a slot has become free.
    fn poll_handlers(&mut self, context: &mut Context<'_>) -> Result<bool, Error> {
        let (finished, has_freed) = self.workers.poll(context);
        if finished.is_empty() {
            return Ok(has_freed);
        }
        self.consumer.shared.apply(|state, _| {
            for (id, outcome) in finished {
                self.scheduler.end(&mut state.engine, id, &outcome.finished);
                outcome.failed.into_iter().for_each(|failed| self.stop(Err(ProcessError::Handler(failed))));
            }
            // Only then can a partition be draining.
            self.needs_update |= !state.events.is_empty() || matches!(self.phase, Phase::Stopping(_));
            (true, None)
        })
    }
}

impl Drop for Processor<'_> {
    fn drop(&mut self) {
        self.consumer.detach_callback();
        // This fails only if the engine has already stopped.
        let _ = self.consumer.shared.with(|state, now| {
            state.is_processing = false;
            state.take_back(now, |_| true);
            state.engine.unsplit(now, self.consumer.stores_offsets_manually);
        });
    }
}
