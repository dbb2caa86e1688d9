//! Adapts the consumer engine to the driver, and queues its events for the next poll.

use super::listener::Callbacks;
use super::partitions::Streams;
use super::rebalance::{Callback, Change, Listener};
use crate::driver::{Engine, forward};
use crate::error::Error;
use crate::panics::{self, Panic};
use client::{
    CommitError, ConsumerEvent, ConsumerOptions, ErrorCode, Instant, Now, Offset, PartitionRecords, Text,
    TopicPartition,
};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use tokio::sync::Notify;

/// The least and the most time between the wake-ups of a waiting poll.
const RECHECK_MS: (u64, u64) = (10, 500);

/// What a call does after it has released the lock.
pub(super) enum PollStep<T> {
    Ready(T),
    Failed(Error),
    Callback(Callback),
    /// It waits for a callback that has begun.
    Listener,
    Panic(Panic),
    /// It waits for a broker, unless authentication has failed.
    Idle,
    /// It waits for something else.
    Wait,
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
    completed_commits: CompletedCommits,
    pub(super) listener: Listener,
    pub(super) poll_interval_ms: u64,
    pub(super) auto_commit_ms: Option<u64>,
    /// When the waiting calls are woken, even if nothing has happened.
    recheck_at: Option<Instant>,
    /// Describes the last topic or partition that did not exist.
    pub(super) missing: Option<String>,
    pub(super) streams: Streams,
    pub(super) is_processing: bool,
    /// Once `close` has begun, the result of the last automatic commit.
    pub(super) closing: Option<Result<(), CommitError>>,
    /// The assignment and position at which each partition's end was last reported.
    pub(super) reported_ends: BTreeMap<TopicPartition, (u64, Offset)>,
}

/// Notifications that are delivered outside the lock, in this order.
#[derive(Default)]
pub(super) struct Completions {
    commits: CompletedCommits,
    wakeup: Option<Arc<Notify>>,
}

impl ConsumerState {
    pub(super) fn new(options: ConsumerOptions, wakeup: Arc<Notify>) -> ConsumerState {
        let group = options.group.as_ref();
        ConsumerState {
            group: group.map(|group| group.id.clone()),
            poll_interval_ms: group.map_or(u64::MAX, |group| group.poll_interval_max_ms),
            auto_commit_ms: group.and_then(|group| group.auto_commit_ms),
            engine: client::Consumer::new(options),
            wakeup,
            events: VecDeque::new(),
            commits: HashMap::new(),
            completed_commits: Vec::new(),
            listener: Listener::Idle(Callbacks::default()),
            recheck_at: None,
            missing: None,
            streams: Streams::default(),
            is_processing: false,
            closing: None,
            reported_ends: BTreeMap::new(),
        }
    }

    pub(super) fn take_events(&mut self) {
        while let Some(notice) = self.engine.poll_notice() {
            tracing::warn!(group = self.group.as_deref(), "{notice}");
        }
        while let Some(event) = self.engine.poll_event() {
            trace(self.group.as_deref().unwrap_or_default(), &event);
            match event {
                ConsumerEvent::Committed { number, result, .. } => {
                    let done = number.and_then(|number| self.commits.remove(&number));
                    self.completed_commits.extend(done.map(|done| (done, result)));
                    if let (None, Some(last)) = (number, &mut self.closing) {
                        *last = result;
                    }
                    if let (None, Err(error)) = (number, result) {
                        let error = super::commits::commit_error(error, self.group.as_ref(), None);
                        tracing::warn!(group = %self.group.as_deref().unwrap_or_default(), %error, "failed to auto-commit offsets");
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
                // The engine repeats errors, also while the application does not poll.
                event if !is_rebalance(&event) && self.events.contains(&event) => {}
                event => {
                    // Lost partitions need no revocation, and their positions can no longer be corrected.
                    if matches!(event, ConsumerEvent::Lost { .. }) {
                        self.events.retain(|event| {
                            !matches!(event, ConsumerEvent::Revoked { .. }) && mispositioned(event).is_none()
                        });
                    }
                    self.events.push_back(event);
                }
            }
        }
        self.note_loss();
        self.wake_streams();
    }

    /// Partitions whose loss the application has not seen cannot have their last automatic commit.
    fn note_loss(&mut self) {
        if self.closing == Some(Ok(()))
            && self.auto_commit_ms.is_some()
            && self.events.iter().any(|event| matches!(event, ConsumerEvent::Lost { .. }))
        {
            self.closing = Some(Err(CommitError::NoMember));
        }
    }

    /// Polls for at most `records_max` records, and lets `ready` turn them into the call's result. Events come first.
    pub(super) fn poll<T>(
        &mut self,
        now: Now,
        records_max: usize,
        ready: impl FnOnce(&mut Self, Vec<PartitionRecords>) -> Option<T>,
    ) -> PollStep<T> {
        if let Some(step) = self.check_not_processing().err().map(PollStep::Failed).or_else(|| self.listener_step()) {
            return step;
        }
        let polled = self.poll_engine(now, records_max);
        if polled.is_empty() && !self.events.is_empty() {
            return self.next_event();
        }
        ready(self, polled).map_or(PollStep::Idle, PollStep::Ready)
    }

    /// The engine's poll never stays open, because a pending future may never be polled again. A waiting call is woken
    /// at intervals instead, and the application counts as polling only while it responds.
    pub(super) fn poll_engine(&mut self, now: Now, records_max: usize) -> Vec<PartitionRecords> {
        let polled = if self.events.is_empty() {
            self.engine.poll_up_to(now, records_max)
        } else {
            self.engine.check_session(now);
            Vec::new()
        };
        self.engine.end_poll(now);
        self.take_events();
        polled
    }

    /// Schedules the next wake-up of the waiting calls, no later than `deadline`.
    pub(super) fn keep_waiting(&mut self, now: Now, deadline: Option<Instant>) {
        let wait_ms = (self.poll_interval_ms / 10).min(self.auto_commit_ms.unwrap_or(u64::MAX));
        let regular = now.at.plus_ms(wait_ms.clamp(RECHECK_MS.0, RECHECK_MS.1));
        self.recheck_at = [self.recheck_at, Some(regular), deadline].into_iter().flatten().min();
    }

    /// Whether the application has seen every change of the assignment, and every error.
    pub(super) fn is_settled(&self) -> bool {
        self.events.is_empty() && matches!(self.listener, Listener::Idle(_))
    }

    pub(super) fn next_event<T>(&mut self) -> PollStep<T> {
        self.events.pop_front().map_or(PollStep::Wait, |event| self.on_event(event))
    }

    pub(super) fn on_event<T>(&mut self, event: ConsumerEvent) -> PollStep<T> {
        PollStep::Failed(match event {
            ConsumerEvent::Assigned { added, .. } => return self.begin_callback(Change::Assigned, added),
            ConsumerEvent::Revoked { partitions } => return self.begin_callback(Change::Revoked, partitions),
            ConsumerEvent::Lost { partitions } => return self.begin_callback(Change::Lost, partitions),
            ConsumerEvent::Stuck { partition, position, code: ErrorCode::OFFSET_OUT_OF_RANGE } => {
                Error::OutOfRange { partition, position }
            }
            ConsumerEvent::Stuck { partition, position, code } => Error::Unreadable { partition, position, code },
            ConsumerEvent::NoOffset { partition } => Error::NoOffset { partition },
            ConsumerEvent::Truncated { partition, position, diverged_at } => {
                Error::Truncated { partition, position, diverged_at }
            }
            ConsumerEvent::Refused { code, message } => {
                let group = self.group.as_deref().unwrap_or_default();
                let why = message.as_ref().map(|text| format!(": {text}")).unwrap_or_default();
                let error = Error::refused(code, &format!("failed to join group `{group}`{why}"));
                // The member has given up, so every poll reports it.
                if self.engine.is_closed() {
                    self.events.push_back(ConsumerEvent::Refused { code, message });
                }
                error
            }
            ConsumerEvent::TopicRefused { topic, code } => Error::of_topic(&topic, code),
            ConsumerEvent::PollOverdue { .. }
            | ConsumerEvent::Committed { .. }
            | ConsumerEvent::Found { .. }
            | ConsumerEvent::Missing { .. } => unreachable!("`take_events` does not queue these"),
        })
    }

    /// Forgets the unreported errors at a partition's position, after that was moved.
    pub(super) fn on_seek(&mut self, moved: &TopicPartition) {
        self.take_events();
        self.reported_ends.remove(moved);
        self.events.retain(|event| mispositioned(event) != Some(moved));
    }
}

/// The partition of an error that asks the application to seek.
fn mispositioned(event: &ConsumerEvent) -> Option<&TopicPartition> {
    use ConsumerEvent::{NoOffset, Stuck, Truncated};
    match event {
        Stuck { partition, .. } | NoOffset { partition } | Truncated { partition, .. } => Some(partition),
        _ => None,
    }
}

fn is_rebalance(event: &ConsumerEvent) -> bool {
    matches!(event, ConsumerEvent::Assigned { .. } | ConsumerEvent::Revoked { .. } | ConsumerEvent::Lost { .. })
}

fn trace(group: &str, event: &ConsumerEvent) {
    if let ConsumerEvent::Assigned { added, .. } = event {
        tracing::debug!(group, partitions = ?added, "partitions assigned");
    } else if let ConsumerEvent::Revoked { partitions } = event {
        tracing::debug!(group, ?partitions, "partitions revoked");
    } else if let ConsumerEvent::Lost { partitions } = event {
        tracing::debug!(group, ?partitions, "partitions lost");
    } else if let ConsumerEvent::Committed { offsets, result, .. } = event {
        tracing::debug!(group, ?offsets, ?result, "commit completed");
    }
}

impl Engine for ConsumerState {
    type Completions = Completions;

    forward!(now => now);

    fn settle_at(&self) -> Option<Instant> {
        if self.completed_commits.is_empty() { self.recheck_at } else { Some(Instant(0)) }
    }

    fn settle(&mut self, now: Now, completions: &mut Completions) {
        self.take_events();
        self.recheck_at.take_if(|at| *at <= now.at);
        completions.commits.append(&mut self.completed_commits);
        completions.wakeup = Some(self.wakeup.clone());
    }

    fn deliver_completions(completions: &mut Completions) {
        completions.commits.drain(..).for_each(|(done, result)| panics::call_back(|| done(result)));
        completions.wakeup.take().inspect(|wakeup| wakeup.notify_waiters());
    }

    fn abandon(&mut self, now: Now) {
        self.end_streams();
        self.engine.abandon(now);
    }

    fn is_done(&self) -> bool {
        self.engine.is_closed()
    }

    fn end(&mut self, completions: &mut Completions) {
        let gone = Err(CommitError::Failed(client::Failure::Disconnected));
        completions.commits.append(&mut self.completed_commits);
        completions.commits.extend(self.commits.drain().map(|(_, done)| (done, gone)));
        self.end_streams();
        completions.wakeup = Some(self.wakeup.clone());
    }
}
