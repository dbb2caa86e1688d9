//! The async consumer: subscription, polling and closing. The engine decodes batches and runs the group protocols.

mod commits;
mod listener;
mod partitions;
mod positions;
mod records;
mod state;
mod stream;

pub use listener::{RebalanceFuture, RebalanceListener};
pub use partitions::PartitionStream;
pub use records::ConsumerRecords;
pub use stream::RecordStream;

use crate::admin::Client;
use crate::driver::{Engine, Owner, Shared};
use crate::error::Error;
use crate::options::ConsumerConfig;
use client::{
    ConsumedRecord, ConsumerEvent, ConsumerMetrics, ConsumerOptions, ErrorCode, GroupMetadata, Now, Offset, Text,
    TopicPartition,
};
use state::{ConsumerState, PollStep};
use std::collections::{HashMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, oneshot};

/// The default close timeout of the Java consumer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Consumes records from manually assigned partitions or as a member of a consumer group.
///
/// Heartbeats run in the background. Rebalances, listener callbacks and auto-commits happen inside [`Consumer::poll`],
/// as in the Java consumer. Records count as processed when the next poll begins. Their offsets are committed then if
/// `auto.commit.interval.ms` has passed or their partition is revoked. For manual commits, set
/// `enable.auto.commit=false` and call [`Consumer::commit_sync`] or [`Consumer::commit`].
///
/// A consumer that is not polled for `max.poll.interval.ms` leaves its group, and rejoins on the next poll.
#[derive(Debug)]
pub struct Consumer {
    shared: Shared<ConsumerState>,
    /// Signals that a poll may have something to return.
    wakeup: Arc<Notify>,
    /// Locked for the duration of a poll.
    listener: Mutex<Box<dyn RebalanceListener>>,
    /// The group id, if one is configured.
    group: Option<Text>,
    read_committed: bool,
    stores_offsets_manually: bool,
    client: Client,
}

/// Subscription and polling.
impl Consumer {
    /// Starts a consumer on the current Tokio runtime. It connects on first use.
    ///
    /// # Errors
    /// [`Error::BadOption`] if `bootstrap.servers` is empty or options conflict.
    pub fn new(config: ConsumerConfig) -> Result<Consumer, Error> {
        let stores_offsets_manually = config.stores_offsets_manually;
        let (options, dialer) = config.ready(|options| &mut options.cluster)?;
        let client = Client::start(options.cluster.clone(), dialer);
        let consumer = Consumer { stores_offsets_manually, ..Consumer::start(options, client) };
        if stores_offsets_manually {
            consumer.act(|state, _| state.engine.use_stored_offsets())?;
        }
        Ok(consumer)
    }

    pub(crate) fn start(options: ConsumerOptions, client: Client) -> Consumer {
        let wakeup = Arc::new(Notify::new());
        let read_committed = options.read_committed;
        let state = ConsumerState {
            group: options.group.as_ref().map(|group| group.id.clone()),
            engine: client::Consumer::new(options),
            wakeup: wakeup.clone(),
            events: VecDeque::new(),
            commits: HashMap::new(),
            completed_commits: Vec::new(),
            is_revoking: false,
            missing: None,
            streams: Default::default(),
            closing: None,
        };
        let group = state.group.clone();
        let (clock, dialer) = client.parts();
        Consumer {
            shared: Owner::start(state, clock, dialer),
            wakeup,
            listener: Mutex::new(Box::new(())),
            group,
            read_committed,
            stores_offsets_manually: false,
            client,
        }
    }

    /// Assigns partitions manually, replacing any subscription or assignment. Each starts at the given offset, or else
    /// at the group's committed offset, or else according to `auto.offset.reset`.
    pub async fn assign(
        &self,
        partitions: impl IntoIterator<Item = (TopicPartition, Option<Offset>)>,
    ) -> Result<(), Error> {
        self.shared.with(|state, now| {
            state.engine.assign(now, partitions);
            state.wake_streams();
            state.wakeup.notify_one();
        })
    }

    /// Subscribes to topics, replacing the previous subscription. The next poll joins the group.
    ///
    /// # Errors
    /// [`Error::Refused`] with `INVALID_GROUP_ID` if `group.id` is not set.
    pub async fn subscribe_to(&self, topics: impl IntoIterator<Item = impl Into<Text>>) -> Result<(), Error> {
        self.subscribe(topics.into_iter().map(Into::into)).await
    }

    /// Like [`Consumer::subscribe_to`], for names of type [`Text`].
    pub async fn subscribe(&self, topics: impl IntoIterator<Item = Text>) -> Result<(), Error> {
        self.check_group()?;
        self.shared.with(|state, now| state.engine.subscribe(now, topics))
    }

    /// Subscribes to all topics whose entire name matches a regular expression. New topics are discovered within
    /// `metadata.max.age.ms`.
    ///
    /// # Errors
    /// [`Error::BadPattern`], or the error of [`Consumer::subscribe_to`].
    pub async fn subscribe_pattern(&self, pattern: &str) -> Result<(), Error> {
        self.check_group()?;
        let done = self.shared.with(|state, now| state.engine.subscribe_pattern(now, pattern))?;
        done.map_err(|why| Error::BadPattern(format!("`{pattern}`: {why}")))
    }

    fn check_group(&self) -> Result<(), Error> {
        let why = "this call requires a consumer group: set group.id, or use `assign` to consume without one";
        self.group.as_ref().map(|_| ()).ok_or_else(|| Error::refused(ErrorCode::INVALID_GROUP_ID, why))
    }

    /// Sets the rebalance listener. Waits for a running poll to finish.
    pub async fn set_listener(&self, listener: impl RebalanceListener + 'static) {
        *self.listener.lock().await = Box::new(listener);
    }

    /// Leaves the group and clears the assignment.
    pub async fn unsubscribe(&self) -> Result<(), Error> {
        self.revoke_all().await?;
        self.shared.with(|state, now| state.engine.unsubscribe(now))
    }

    /// Calls the listener's `revoked` with the whole assignment.
    async fn revoke_all(&self) -> Result<(), Error> {
        self.shared.with(|state, _| state.end_streams())?;
        let partitions: Vec<TopicPartition> = self.assignment()?.into_iter().collect();
        if self.group.is_some() && !partitions.is_empty() {
            self.listener.lock().await.revoked(self, &partitions).await;
        }
        Ok(())
    }

    /// Returns up to `max.poll.records` records, or none after `timeout`. Also performs rebalances and auto-commits.
    ///
    /// Cancelling the future loses no records. If it is cancelled during [`RebalanceListener::revoked`], that callback
    /// counts as complete. A topic that does not exist yet is not an error.
    ///
    /// # Errors
    /// [`Error::NoOffset`], [`Error::OutOfRange`], [`Error::Truncated`] or [`Error::Unreadable`] if a partition cannot
    /// be consumed. Later polls skip it until you seek.
    ///
    /// [`Error::Refused`] on every poll if the coordinator rejects the member. With `TOPIC_AUTHORIZATION_FAILED` or
    /// `INVALID_TOPIC_EXCEPTION`, it recurs periodically while other topics are still consumed.
    pub async fn poll(&self, timeout: Duration) -> Result<ConsumerRecords, Error> {
        self.poll_by(timeout, |state, now| state.poll(now, usize::MAX)).await
    }

    async fn poll_by(
        &self,
        timeout: Duration,
        poll: impl Fn(&mut ConsumerState, Now) -> PollStep,
    ) -> Result<ConsumerRecords, Error> {
        let mut listener = self.listener.lock().await;
        let _polling = Polling(self);
        let mut deadline = pin!(self.shared.sleep(timeout));
        loop {
            let wakeup = self.wakeup.notified();
            match self.act(&poll)? {
                PollStep::Records(records) => return Ok(records),
                PollStep::Event(event) => {
                    self.handle_event(&mut **listener, event).await?;
                    continue;
                }
                PollStep::Nothing => {}
            }
            self.shared.admitted()?;
            tokio::select! {
                () = wakeup => {}
                () = deadline.as_mut() => return Ok(ConsumerRecords::default()),
            }
        }
    }

    async fn handle_event(&self, listener: &mut dyn RebalanceListener, event: ConsumerEvent) -> Result<(), Error> {
        match event {
            ConsumerEvent::Assigned { added, .. } => listener.assigned(self, &added).await,
            ConsumerEvent::Revoked { spots: partitions } => {
                listener.revoked(self, &partitions).await;
                self.act(ConsumerState::release)?;
            }
            ConsumerEvent::Lost { spots: partitions } => listener.lost(self, &partitions).await,
            ConsumerEvent::Stuck { spot, position, code: ErrorCode::OFFSET_OUT_OF_RANGE } => {
                return Err(Error::OutOfRange { spot, position });
            }
            ConsumerEvent::Stuck { spot, position, code } => return Err(Error::Unreadable { spot, position, code }),
            ConsumerEvent::NoOffset { spot } => return Err(Error::NoOffset { spot }),
            ConsumerEvent::Truncated { spot, position, diverged_at } => {
                return Err(Error::Truncated { spot, position, diverged_at });
            }
            ConsumerEvent::Refused { code, message } => {
                let group = self.group.as_deref().unwrap_or_default();
                let why = message.as_ref().map(|text| format!(": {text}")).unwrap_or_default();
                let error = Error::refused(code, &format!("failed to join group `{group}`{why}"));
                // The next poll reports it again.
                self.shared.with(|state, _| state.events.push_back(ConsumerEvent::Refused { code, message }))?;
                return Err(error);
            }
            ConsumerEvent::TopicRefused { topic, code } => return Err(Error::of_topic(&topic, code)),
            ConsumerEvent::PollOverdue { .. }
            | ConsumerEvent::Committed { .. }
            | ConsumerEvent::Found { .. }
            | ConsumerEvent::Missing { .. } => {}
        }
        Ok(())
    }

    /// The next buffered record. None if there is none, or if a rebalance or another event is pending, which needs
    /// `poll_one`.
    fn next_record(&self) -> Option<(TopicPartition, ConsumedRecord)> {
        let _exclusive = self.listener.try_lock().ok()?;
        let next = |state: &mut ConsumerState, now| {
            if state.is_revoking || !state.events.is_empty() {
                return (None, None);
            }
            let (next, needs_wake) = state.engine.next_record(now);
            (next, needs_wake.then(|| state.engine.next_wake()).flatten())
        };
        self.shared.apply(next).ok()?
    }

    /// As `poll`, for at most one record.
    async fn poll_one(&self, timeout: Duration) -> Result<ConsumerRecords, Error> {
        self.poll_by(timeout, |state, now| state.poll(now, 1)).await
    }

    /// Returns a stream of records. The position advances only as the stream yields each record, so dropping it loses
    /// none.
    pub fn stream(&self) -> RecordStream<'_> {
        RecordStream::new(self)
    }
}

/// Status.
impl Consumer {
    /// Returns the group membership for
    /// [`Producer::send_offsets_to_transaction`](crate::Producer::send_offsets_to_transaction), or `None` without
    /// `group.id`.
    pub fn group_metadata(&self) -> Result<Option<GroupMetadata>, Error> {
        self.shared.with(|state, _| state.engine.group_metadata())
    }

    /// Returns a snapshot of the consumer's metrics.
    #[must_use]
    pub fn metrics(&self) -> ConsumerMetrics {
        self.shared.with(|state, _| state.engine.metrics()).unwrap_or_default()
    }

    /// Returns the traffic with each broker that it has connected to.
    #[must_use]
    pub fn broker_stats(&self) -> Vec<crate::BrokerStats> {
        self.shared.with(|state, _| state.engine.broker_stats()).unwrap_or_default()
    }

    /// Describes the most recent connection failure or missing topic, which may explain empty polls.
    #[must_use]
    pub fn last_error(&self) -> Option<String> {
        self.shared.last_problem().or_else(|| self.shared.with(|state, _| state.missing.clone()).ok()?)
    }
}

/// Closing.
impl Consumer {
    /// Runs a command on the engine, then the commit callbacks that it made due, outside the lock.
    fn act<R>(&self, command: impl FnOnce(&mut ConsumerState, Now) -> R) -> Result<R, Error> {
        let (done, mut completed_commits) = self.shared.with(|state, now| {
            let done = command(state, now);
            state.take_events();
            (done, std::mem::take(&mut state.completed_commits))
        })?;
        ConsumerState::deliver_completions(&mut completed_commits);
        Ok(done)
    }

    /// Commits if auto-commit is enabled, then leaves the group so that it rebalances without waiting for the session
    /// timeout. A static member keeps its membership. Waits for up to 30 seconds.
    ///
    /// Dropping a consumer also leaves the group, but does not commit.
    pub async fn close(self) {
        self.close_within(CLOSE_TIMEOUT).await;
    }

    /// Like [`Consumer::close`], with a timeout. Returns `false` if the coordinator may not have been notified.
    pub async fn close_within(self, timeout: Duration) -> bool {
        let (reply, receiver) = oneshot::channel();
        let result = self.revoke_all().await.and_then(|()| {
            self.shared.with(|state, now| {
                state.engine.close(now);
                if !state.engine.is_closed() {
                    state.closing = Some(reply);
                }
            })
        });
        if result.is_err() {
            return false;
        }
        // The sender is dropped if the engine has stopped, which also counts as having left.
        tokio::select! { _ = receiver => true, () = self.shared.sleep(timeout) => false }
    }
}

/// Ends the poll in the engine when its future completes or is cancelled.
struct Polling<'a>(&'a Consumer);

impl Drop for Polling<'_> {
    fn drop(&mut self) {
        // This fails only if the engine has already stopped.
        let _ = self.0.shared.with(|state, now| state.engine.end_poll(now));
    }
}
