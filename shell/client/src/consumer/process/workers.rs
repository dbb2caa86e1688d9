//! Runs the handlers of a consumer group or a share group, within the limit of concurrency.

use super::attempts::{Outcome, Runner};
use super::options::ProcessError;
use super::tasks::{Task, TaskId, Tasks};
use client::{ConsumedRecord, TopicPartition};
use std::task::Context;
use std::time::{Duration, Instant};

/// How long handlers that block may keep the processor from polling, beyond the one that is running.
const TIME_SLICE: Duration = Duration::from_millis(10);
/// The most records or batches that wait for a retry. This bounds their memory, and the calls to a service that is down.
const WAITING_MAX: usize = 10_000;

pub(crate) struct Workers<'a> {
    runner: &'a dyn Runner,
    concurrency: usize,
    tasks: Tasks<'a, Outcome>,
}

impl<'a> Workers<'a> {
    pub(crate) fn new(runner: &'a dyn Runner) -> Self {
        Workers { runner, concurrency: runner.free_slots(), tasks: Tasks::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.len() == 0
    }

    /// How many handlers may start.
    pub(crate) fn free(&self) -> usize {
        let free = self.runner.free_slots();
        if self.tasks.len() + free >= self.concurrency + WAITING_MAX { 0 } else { free }
    }

    pub(crate) fn start(&mut self, id: TaskId, partition: TopicPartition, records: Vec<ConsumedRecord>) {
        self.tasks.start(id, self.runner.start(partition, records));
    }

    pub(crate) fn cancel(&mut self, is_cancelled: impl Fn(TaskId) -> bool) {
        self.tasks.cancel(is_cancelled);
    }

    /// Returns the handlers that have ended, and whether more may start than before.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> (Vec<(TaskId, Outcome)>, bool) {
        let (began, free) = (Instant::now(), self.free());
        let ended = self.tasks.poll(context, || began.elapsed() < TIME_SLICE);
        (ended, self.free() > free)
    }
}

pub(crate) enum Phase<'a> {
    /// Until this shutdown signal.
    Running(Task<'a, ()>),
    /// Draining, in order to return this.
    Stopping(Result<(), ProcessError>),
}

impl Phase<'_> {
    /// Returns whether the phase has changed.
    pub(crate) fn poll_shutdown(&mut self, context: &mut Context<'_>) -> bool {
        let Phase::Running(shutdown) = self else { return false };
        shutdown.as_mut().poll(context).is_ready() && self.stop(Ok(()))
    }

    /// The first error wins. Returns whether the phase has changed.
    pub(crate) fn stop(&mut self, result: Result<(), ProcessError>) -> bool {
        let changes = !matches!(self, Phase::Stopping(Err(_)));
        if changes {
            *self = Phase::Stopping(result);
        }
        changes
    }
}
