//! Adapts the share consumer engine to the driver, and turns its events into errors, callbacks and log messages.

use super::acknowledgements::{AcknowledgementResult, CommitResults, acknowledge_error, usage_error};
use crate::connection::Cause;
use crate::driver::{Engine, forward};
use crate::error::Error;
use client::admin::ApiError;
use client::{Acknowledged, Now, ShareConsumerOptions, ShareEvent, ShareRecord, Text};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// How many distinct errors wait for a poll. Further ones are dropped, and recur if their cause persists.
const ERRORS_MAX: usize = 16;

type Callback = Arc<dyn Fn(AcknowledgementResult) + Send + Sync>;

/// Notifications that are delivered outside the lock, in this order.
#[derive(Default)]
pub(super) struct Completions {
    callbacks: Vec<(Callback, AcknowledgementResult)>,
    commits: Vec<(oneshot::Sender<CommitResults>, CommitResults)>,
    closed: Option<oneshot::Sender<()>>,
}

pub(super) struct ShareState {
    pub(super) engine: client::ShareConsumer,
    pub(super) callback: Option<Callback>,
    pub(super) commits: HashMap<u64, oneshot::Sender<CommitResults>>,
    pub(super) closing: Option<oneshot::Sender<()>>,
    /// Describes the last subscribed topic that did not exist.
    pub(super) missing: Option<String>,
    pub(super) group: Text,
    pub(super) poll_interval: Duration,
    wakeup: Arc<Notify>,
    pub(super) errors: VecDeque<Error>,
    /// The last connection failure.
    problem: Option<String>,
}

impl ShareState {
    pub(super) fn new(options: ShareConsumerOptions, wakeup: Arc<Notify>) -> ShareState {
        ShareState {
            group: options.group_id.clone(),
            poll_interval: Duration::from_millis(options.poll_interval_max_ms),
            engine: client::ShareConsumer::new(options),
            callback: None,
            commits: HashMap::new(),
            closing: None,
            missing: None,
            wakeup,
            errors: VecDeque::new(),
            problem: None,
        }
    }

    pub(super) fn subscribe(&mut self, now: Now, topics: BTreeSet<Text>) {
        self.errors.clear();
        self.missing = None;
        self.engine.subscribe(now, topics);
    }

    pub(super) fn poll(&mut self, now: Now, records_max: usize) -> Result<Vec<ShareRecord>, Error> {
        match self.errors.pop_front() {
            Some(error) => Err(error),
            None => self.engine.poll(now, records_max).map_err(usage_error),
        }
    }

    pub(super) fn take_events(&mut self, completions: &mut Completions) {
        while let Some(event) = self.engine.poll_event() {
            if let Some(error) = self.on_event(event, completions)
                && self.errors.len() < ERRORS_MAX
                && !self.errors.contains(&error)
            {
                self.errors.push_back(error);
                self.wakeup.notify_one();
            }
        }
        if self.engine.is_closed() {
            completions.closed = completions.closed.take().or(self.closing.take());
        }
    }

    /// Returns the error that a poll should report, if the event is one.
    fn on_event(&mut self, event: ShareEvent, completions: &mut Completions) -> Option<Error> {
        let group = &self.group;
        match event {
            ShareEvent::Acknowledged { outcome, commit } => self.on_acknowledged(outcome, commit, completions),
            ShareEvent::Committed { number, results } => {
                let convert = |error| acknowledge_error(error, self.problem.as_ref());
                let results = results.into_iter().map(|(partition, result)| (partition, result.map_err(convert)));
                completions.commits.extend(self.commits.remove(&number).map(|reply| (reply, results.collect())));
            }
            ShareEvent::LocksLost { partition: (topic, partition), records } => tracing::warn!(
                %group, %topic, %partition, records,
                "discarded prefetched records, because their locks expired or their session or leader changed"
            ),
            ShareEvent::PollOverdue { interval_ms } => tracing::warn!(
                %group,
                "leaving the share group: the time between polls exceeded max.poll.interval.ms ({interval_ms} ms); \
                 increase it or reduce max.poll.records"
            ),
            ShareEvent::SessionExpired { timeout_ms } => tracing::warn!(
                %group,
                "rejoining the share group: no heartbeat succeeded within the session timeout ({timeout_ms} ms)"
            ),
            ShareEvent::TopicMissing { topic } => {
                let missing = format!("topic `{topic}` does not exist yet");
                tracing::warn!("{missing}; waiting for it to be created");
                self.missing = Some(missing);
            }
            ShareEvent::Unreadable { partition: (topic, partition), offset, code } => {
                let problem = format!("failed to read {topic}-{partition} at offset {offset}; its batch was released");
                return Some(Error::refused(code, &problem));
            }
            ShareEvent::JoinFailed(error) => return Some(failed(&format!("join share group `{group}`"), error)),
            ShareEvent::FetchFailed(error) => return Some(failed(&format!("fetch for share group `{group}`"), error)),
            ShareEvent::TopicFailed { topic, code } => return Some(Error::of_topic(&topic, code)),
        }
        None
    }

    fn on_acknowledged(&self, outcome: Acknowledged, commit: Option<u64>, completions: &mut Completions) {
        let Acknowledged { partition, offsets, result } = outcome;
        let result = result.map_err(|error| acknowledge_error(error, self.problem.as_ref()));
        let is_awaited = commit.and_then(|number| self.commits.get(&number)).is_some_and(|reply| !reply.is_closed());
        if let Some(callback) = &self.callback {
            completions.callbacks.push((callback.clone(), AcknowledgementResult { partition, offsets, result }));
        } else if let (Err(error), false) = (result, is_awaited) {
            let (group, (topic, partition), records) = (&self.group, partition, offsets.len());
            tracing::warn!(%group, %topic, %partition, records, %error, "failed to acknowledge records");
        }
    }
}

fn failed(action: &str, error: ApiError) -> Error {
    let reason = error.message.map(|message| format!(": {message}")).unwrap_or_default();
    Error::refused(error.code, &format!("failed to {action}{reason}"))
}

impl Engine for ShareState {
    type Completions = Completions;

    forward!(now => now);

    fn settle(&mut self, _now: Now, completions: &mut Completions) {
        self.take_events(completions);
        self.wakeup.notify_one();
    }

    fn deliver_completions(completions: &mut Completions) {
        completions.callbacks.drain(..).for_each(|(callback, result)| crate::panics::call_back(|| callback(result)));
        // A send fails only if the caller has stopped waiting.
        for (reply, results) in completions.commits.drain(..) {
            let _ = reply.send(results);
        }
        if let Some(reply) = completions.closed.take() {
            let _ = reply.send(());
        }
    }

    fn on_problem(&mut self, _address: &str, problem: &str, cause: Cause) {
        self.problem = Some(problem.to_owned());
        if cause == Cause::Denied {
            self.wakeup.notify_one();
        }
    }

    fn abandon(&mut self, now: Now) {
        self.engine.close(now);
    }

    fn is_done(&self) -> bool {
        self.engine.is_closed()
    }

    fn end(&mut self, _completions: &mut Completions) {
        self.commits.clear();
        self.closing = None;
        self.wakeup.notify_one();
    }
}
