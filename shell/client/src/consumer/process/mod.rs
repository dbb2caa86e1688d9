//! Concurrent processing: connects the handlers, the scheduler, rebalances and commits.

mod attempts;
mod backlog;
mod options;
mod scheduler;
mod tasks;
mod typed;

pub use options::{FailedRecord, FailureAction, ProcessError, ProcessOptions};

use super::Consumer;
use super::state::{ConsumerState, PollStep};
use crate::admin::RETRY_WAIT;
use crate::error::Error;
use attempts::{Attempts, Handler};
use client::{ConsumedRecord, ConsumerEvent, Instant, Now, TopicPartition};
use scheduler::Scheduler;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;
use tasks::{Task, Tasks};
use tokio::sync::futures::Notified;

/// The interval of commits with `enable.auto.commit=false`.
const COMMIT_INTERVAL_MS: u64 = 5000;
/// How long a commit is retried. With the default drain timeout, a shutdown then fits Kubernetes' grace period.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(8);
/// How long handlers that block may keep the processor from polling, beyond the one that is running.
const TIME_SLICE: Duration = Duration::from_millis(10);

impl Consumer {
    /// Calls `handler` for each record, concurrently, until the [shutdown signal](ProcessOptions::shutdown). It replaces
    /// [`poll`](Consumer::poll), which returns no records from then on.
    ///
    /// - A partition's records with the same key are handled one at a time and in order. Others, including those without
    ///   a key, do not wait for each other.
    /// - Only offsets below which every record is finished are committed, also with `enable.auto.commit=false`.
    /// - An error, a panic, or taking longer than `max.poll.interval.ms` fails an attempt. After its retries, the record
    ///   goes to the [failure policy](ProcessOptions::on_failure).
    /// - A revocation or shutdown first finishes and commits the records up to the last one that has started, as far as
    ///   time allows. Losing a partition, or dropping this future, cancels its handlers, and records repeat from the
    ///   first unfinished one.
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
        let handler: Handler<'_> = Box::new(move |partition, record| {
            let call = handler(partition, record);
            Box::pin(async move { call.await.map_err(Into::into) })
        });
        self.process_boxed(options, handler).await
    }

    async fn process_boxed<'a>(
        &'a self,
        options: ProcessOptions<'_>,
        handler: Handler<'a>,
    ) -> Result<(), ProcessError> {
        let ProcessOptions { limits, retries, shutdown } = options;
        if limits.concurrency == 0 {
            return Err(Error::BadOption("the concurrency of `process` must be at least 1".to_owned()).into());
        }
        self.check_role()?;
        let (poll_interval_ms, has_auto_commit) = self.act(ConsumerState::begin_processing)??;
        let attempts = Attempts { consumer: self, handler, retries, timeout: Duration::from_millis(poll_interval_ms) };
        let drain_ms = u64::try_from(limits.drain_timeout.as_millis()).unwrap_or(u64::MAX).min(poll_interval_ms / 2);
        let mut processor = Processor {
            consumer: self,
            handle: &|partition, record| Box::pin(attempts.run(partition, record)),
            concurrency: limits.concurrency,
            scheduler: Scheduler::new(limits.buffer_bytes, drain_ms),
            tasks: Tasks::new(),
            phase: Phase::Running(shutdown),
            commit: None,
            commit_at: (!has_auto_commit).then_some(Instant(0)),
            has_uncommitted_drain: false,
            needs_update: true,
        };
        let mut wakeup = pin!(self.wakeup.notified());
        std::future::poll_fn(|context| processor.poll(context, wakeup.as_mut())).await
    }

    /// Commits the finished work. A cooperative rebalance can fail a commit for partitions that this member keeps.
    async fn commit_finished(&self, last_opened: u64) -> Result<(), Error> {
        let commit = async {
            loop {
                let offsets = self.shared.with(|state, _| {
                    // The listener may still move the position of a later assignment.
                    let mut offsets = state.engine.processed();
                    offsets.retain(|partition, _| {
                        state.engine.assignment_of(partition).is_none_or(|it| it <= last_opened)
                    });
                    offsets
                })?;
                if offsets.is_empty() || self.group.is_none() {
                    return Ok(());
                }
                match self.commit(offsets).await {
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
    /// Returns `max.poll.interval.ms`, and whether the engine commits periodically.
    fn begin_processing(&mut self, now: Now) -> Result<(u64, bool), Error> {
        self.check_not_processing()?;
        self.is_processing = true;
        self.reset_streams();
        self.engine.split();
        self.take_back(now, |_| true);
        Ok((self.poll_interval_ms, self.auto_commit_ms.is_some()))
    }

    pub(super) fn check_not_processing(&self) -> Result<(), Error> {
        let why = "`process` is already reading this consumer's records: let it return first";
        if self.is_processing { Err(Error::BadOption(why.to_owned())) } else { Ok(()) }
    }
}

type Outcome = Result<(), Box<FailedRecord>>;

struct Processor<'a, 'h> {
    consumer: &'a Consumer,
    handle: &'h (dyn Fn(TopicPartition, ConsumedRecord) -> Task<'a, Outcome> + Sync),
    concurrency: usize,
    scheduler: Scheduler,
    tasks: Tasks<'a, Outcome>,
    phase: Phase<'a>,
    commit: Option<Task<'a, Result<(), Error>>>,
    /// The next periodic commit, unless the engine makes those.
    commit_at: Option<Instant>,
    /// A partition has drained since the last commit began.
    has_uncommitted_drain: bool,
    needs_update: bool,
}

enum Phase<'a> {
    /// Until this shutdown signal.
    Running(Task<'a, ()>),
    /// Draining, in order to return this.
    Stopping(Result<(), ProcessError>),
}

impl<'a> Processor<'a, '_> {
    fn poll<'w>(
        &mut self,
        context: &mut Context<'_>,
        mut wakeup: Pin<&mut Notified<'w>>,
    ) -> Poll<Result<(), ProcessError>>
    where
        'a: 'w,
    {
        let consumer = self.consumer;
        if let Phase::Running(shutdown) = &mut self.phase
            && shutdown.as_mut().poll(context).is_ready()
        {
            self.stop(Ok(()));
        }
        while wakeup.as_mut().poll(context).is_ready() {
            wakeup.set(consumer.wakeup.notified());
            self.needs_update = true;
        }
        if std::mem::take(&mut self.needs_update) {
            let (over, step) = consumer.act(|state, now| self.update(state, now))?;
            over.into_iter().for_each(|assignment| self.tasks.cancel(assignment));
            match (consumer.perform(step), &self.phase) {
                (Ok(Some(())), Phase::Stopping(result)) => return Poll::Ready(result.clone()),
                (Ok(_), _) => {}
                (Err(error), _) => self.stop(Err(error.into())),
            }
        }
        self.poll_commit(context);
        self.start_handlers()?;
        if self.poll_handlers(context)? || self.needs_update {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// The first error wins.
    fn stop(&mut self, result: Result<(), ProcessError>) {
        if !matches!(self.phase, Phase::Stopping(Err(_))) {
            (self.phase, self.needs_update) = (Phase::Stopping(result), true);
        }
    }

    /// Does the work of a poll. Returns the partitions whose handlers must be cancelled, and is ready once it has stopped.
    fn update(&mut self, state: &mut ConsumerState, now: Now) -> (Vec<u64>, PollStep<()>) {
        let is_stopping = matches!(self.phase, Phase::Stopping(_));
        let listener_step = state.listener_step();
        if listener_step.is_none() {
            state.poll_engine(now, 0);
        }
        let over = self.scheduler.update(&state.engine, now.at, is_stopping);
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
            (Some(PollStep::Panic(panic)), _) => PollStep::Panic(panic),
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
        let (scheduler, free) = (&mut self.scheduler, self.concurrency - self.tasks.len());
        let started = self.consumer.shared.apply(|state, now| {
            let started = Vec::from_iter(std::iter::from_fn(|| scheduler.start(&mut state.engine, now)).take(free));
            (started, std::mem::take(&mut scheduler.needs_wake).then(|| state.engine.next_wake()).flatten())
        })?;
        for (id, partition, record) in started {
            self.tasks.start(id, (self.handle)(partition, record));
        }
        Ok(())
    }

    /// Returns whether any has finished.
    fn poll_handlers(&mut self, context: &mut Context<'_>) -> Result<bool, Error> {
        let began = std::time::Instant::now();
        let finished = self.tasks.poll(context, || began.elapsed() < TIME_SLICE);
        if finished.is_empty() {
            return Ok(false);
        }
        self.consumer.shared.apply(|state, _| {
            for (id, outcome) in finished {
                self.scheduler.finish(&mut state.engine, id, outcome.is_ok());
                outcome.unwrap_or_else(|failed| self.stop(Err(ProcessError::Handler(failed))));
            }
            // Only then can a partition be draining.
            self.needs_update |= !state.events.is_empty() || matches!(self.phase, Phase::Stopping(_));
            (true, None)
        })
    }
}

impl Drop for Processor<'_, '_> {
    fn drop(&mut self) {
        self.consumer.detach_callback();
        // This fails only if the engine has already stopped.
        let _ = self.consumer.shared.with(|state, now| {
            state.is_processing = false;
            state.take_back(now, |_| true);
        });
    }
}
