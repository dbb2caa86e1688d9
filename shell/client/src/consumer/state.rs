//! Adapts the consumer engine to the driver, and queues its events for the next poll.

use super::ConsumerRecords;
use super::partitions::Streams;
use crate::driver::{Engine, forward};
use client::{CommitError, ConsumerEvent, Now, Text};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use tokio::sync::{Notify, oneshot};

pub(super) enum PollStep {
    Records(ConsumerRecords),
    Event(ConsumerEvent),
    Nothing,
}

type Done = Box<dyn FnOnce(Result<(), CommitError>) + Send>;

/// The callbacks of completed commits, with their results.
type CompletedCommits = Vec<(Done, Result<(), CommitError>)>;

/// The engine, with the events and commit callbacks that await the application.
pub(super) struct ConsumerState {
    pub(super) engine: client::Consumer,
    pub(super) group: Option<Text>,
    pub(super) wakeup: Arc<Notify>,
    /// The events for the next poll.
    pub(super) events: VecDeque<ConsumerEvent>,
    pub(super) commits: HashMap<u64, Done>,
    pub(super) completed_commits: CompletedCommits,
    /// A poll has passed a revocation to the listener, and the partitions are not released yet.
    pub(super) is_revoking: bool,
    /// Describes the last topic or partition that did not exist.
    pub(super) missing: Option<String>,
    pub(super) streams: Streams,
    pub(super) closing: Option<oneshot::Sender<()>>,
}

impl ConsumerState {
    pub(super) fn take_events(&mut self) {
        while let Some(event) = self.engine.poll_event() {
            trace(self.group.as_deref().unwrap_or_default(), &event);
            match event {
                ConsumerEvent::Committed { number, result, .. } => {
                    let done = number.and_then(|number| self.commits.remove(&number));
                    self.completed_commits.extend(done.map(|done| (done, result)));
                    if let (None, Err(error)) = (number, result) {
                        tracing::warn!(group = %self.group.as_deref().unwrap_or_default(), ?error, "failed to auto-commit offsets");
                    }
                }
                ConsumerEvent::PollOverdue { interval_ms } => tracing::warn!(
                    group = %self.group.as_deref().unwrap_or_default(),
                    "leaving the group: the time between polls exceeded max.poll.interval.ms ({interval_ms} ms); \
                     increase it or reduce max.poll.records"
                ),
                ConsumerEvent::Found { .. } => {}
                ConsumerEvent::Missing { topic, partition } => {
                    let partition = partition.map_or(String::new(), |partition| format!("partition {partition} of "));
                    let missing = format!("{partition}topic `{topic}` does not exist yet");
                    tracing::warn!("{missing}; waiting for it to be created");
                    self.missing = Some(missing);
                }
                event => {
                    // Lost partitions need no revocation.
                    if matches!(event, ConsumerEvent::Lost { .. }) {
                        self.events.retain(|event| !matches!(event, ConsumerEvent::Revoked { .. }));
                    }
                    self.events.push_back(event);
                }
            }
        }
        self.wake_streams();
    }

    /// At most `records_max` records, and `max.poll.records`.
    pub(super) fn poll(&mut self, now: Now, records_max: usize) -> PollStep {
        // The poll that reported the revocation was cancelled.
        if self.is_revoking {
            self.release(now);
        }
        if self.events.is_empty() {
            let polled = self.engine.poll_up_to(now, records_max);
            if !polled.is_empty() {
                return PollStep::Records(ConsumerRecords(polled));
            }
            self.take_events();
        }
        let event = self.events.pop_front();
        self.is_revoking = matches!(event, Some(ConsumerEvent::Revoked { .. }));
        event.map_or(PollStep::Nothing, PollStep::Event)
    }

    pub(super) fn release(&mut self, now: Now) {
        self.is_revoking = false;
        self.engine.release(now);
    }
}

fn trace(group: &str, event: &ConsumerEvent) {
    if let ConsumerEvent::Assigned { added, .. } = event {
        tracing::debug!(group, partitions = ?added, "partitions assigned");
    } else if let ConsumerEvent::Revoked { spots } = event {
        tracing::debug!(group, partitions = ?spots, "partitions revoked");
    } else if let ConsumerEvent::Lost { spots } = event {
        tracing::debug!(group, partitions = ?spots, "partitions lost");
    } else if let ConsumerEvent::Committed { offsets, result, .. } = event {
        tracing::debug!(group, ?offsets, ?result, "commit completed");
    }
}

impl Engine for ConsumerState {
    type Completions = CompletedCommits;

    forward!(now => now);

    fn settle(&mut self, _now: Now, completed_commits: &mut CompletedCommits) {
        self.take_events();
        completed_commits.append(&mut self.completed_commits);
        // The poll checks whether records have arrived.
        self.wakeup.notify_one();
        if self.engine.is_closed()
            && let Some(reply) = self.closing.take()
        {
            let _ = reply.send(());
        }
    }

    fn denied(&mut self, _problem: &str) {
        self.wakeup.notify_one();
    }

    fn deliver_completions(completed_commits: &mut CompletedCommits) {
        completed_commits.drain(..).for_each(|(done, result)| done(result));
    }

    fn abandon(&mut self, now: Now) {
        self.end_streams();
        self.engine.abandon(now);
    }

    fn is_done(&self) -> bool {
        self.engine.is_closed()
    }

    fn end(&mut self, completed_commits: &mut CompletedCommits) {
        let gone = Err(CommitError::Failed(client::Failure::Disconnected));
        completed_commits.extend(self.commits.drain().map(|(_, done)| (done, gone)));
        self.end_streams();
        self.closing = None;
        self.wakeup.notify_one();
    }
}
