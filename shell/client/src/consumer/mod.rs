//! The async consumer: subscription, polling and closing. The engine decodes batches and runs the group protocols.

mod commits;
mod listener;
mod positions;
mod records;
mod state;
mod stream;

pub use listener::{RebalanceFuture, RebalanceListener};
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
    /// Tells that there may be something to poll.
    news: Arc<Notify>,
    /// Whoever polls holds it.
    listener: Mutex<Box<dyn RebalanceListener>>,
    /// What the group is called, and where else things are asked.
    group: Option<Text>,
    read_committed: bool,
    client: Client,
}

/// Subscription and polling.
impl Consumer {
    /// Starts a consumer on the current Tokio runtime. It connects on first use.
    ///
    /// # Errors
    /// [`Error::BadOption`] if `bootstrap.servers` is empty or options conflict.
    pub fn new(config: ConsumerConfig) -> Result<Consumer, Error> {
        let (options, dialer) = config.ready(|options| &mut options.cluster)?;
        let client = Client::start(options.cluster.clone(), dialer);
        Ok(Consumer::start(options, client))
    }

    pub(crate) fn start(options: ConsumerOptions, client: Client) -> Consumer {
        let news = Arc::new(Notify::new());
        let read_committed = options.read_committed;
        let state = ConsumerState {
            group: options.group.as_ref().map(|group| group.id.clone()),
            engine: client::Consumer::new(options),
            news: news.clone(),
            events: VecDeque::new(),
            commits: HashMap::new(),
            answered: Vec::new(),
            is_revoking: false,
            missing: None,
            closing: None,
        };
        let group = state.group.clone();
        let (clock, dialer) = client.parts();
        Consumer {
            shared: Owner::start(state, clock, dialer),
            news,
            listener: Mutex::new(Box::new(())),
            group,
            read_committed,
            client,
        }
    }

    /// Assigns partitions manually, replacing any subscription or assignment. Each starts at the given offset, or else
    /// at the group's committed offset, or else according to `auto.offset.reset`.
    pub async fn assign(
        &self,
        partitions: impl IntoIterator<Item = (TopicPartition, Option<Offset>)>,
    ) -> Result<(), Error> {
        self.shared.with(|state, now| state.engine.assign(now, partitions))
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
        self.give_up_all().await?;
        self.shared.with(|state, now| state.engine.unsubscribe(now))
    }

    /// Tells the listener that everything is given back.
    async fn give_up_all(&self) -> Result<(), Error> {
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
            let news = self.news.notified();
            match self.act(&poll)? {
                PollStep::Records(records) => return Ok(records),
                PollStep::Event(event) => {
                    self.told(&mut **listener, event).await?;
                    continue;
                }
                PollStep::Nothing => {}
            }
            self.shared.admitted()?;
            tokio::select! {
                () = news => {}
                () = deadline.as_mut() => return Ok(ConsumerRecords::default()),
            }
        }
    }

    async fn told(&self, listener: &mut dyn RebalanceListener, event: ConsumerEvent) -> Result<(), Error> {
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
                let why = message.as_ref().map(|words| format!(": {words}")).unwrap_or_default();
                let error = Error::refused(code, &format!("failed to join group `{group}`{why}"));
                // The next poll is told it again.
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

    /// The next record, or none; where a rebalance or anything else is in the way, too, which is for `poll_one`.
    fn next_record(&self) -> Option<(TopicPartition, ConsumedRecord)> {
        let _alone = self.listener.try_lock().ok()?;
        let next = |state: &mut ConsumerState, now| {
            if state.is_revoking || !state.events.is_empty() {
                return (None, None);
            }
            let (next, is_news) = state.engine.next_record(now);
            (next, is_news.then(|| state.engine.next_wake()).flatten())
        };
        self.shared.apply(next).ok()?
    }

    /// As `poll`, of one record.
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

    /// Describes the most recent connection failure or missing topic, which may explain empty polls.
    #[must_use]
    pub fn last_error(&self) -> Option<String> {
        self.shared.trouble().or_else(|| self.shared.with(|state, _| state.missing.clone()).ok()?)
    }
}

/// Closing.
impl Consumer {
    /// Has the engine do something, and tells those who waited for what came of it at once.
    fn act<R>(&self, command: impl FnOnce(&mut ConsumerState, Now) -> R) -> Result<R, Error> {
        let (done, mut answered) = self.shared.with(|state, now| {
            let done = command(state, now);
            state.take_events();
            (done, std::mem::take(&mut state.answered))
        })?;
        ConsumerState::tell(&mut answered);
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
        let (reply, answer) = oneshot::channel();
        let told = self.give_up_all().await.and_then(|()| {
            self.shared.with(|state, now| {
                state.engine.close(now);
                if !state.engine.is_closed() {
                    state.closing = Some(reply);
                }
            })
        });
        if told.is_err() {
            return false;
        }
        // An engine that has ended has left.
        tokio::select! { _ = answer => true, () = self.shared.sleep(timeout) => false }
    }
}

/// The user polls for as long as it lives.
struct Polling<'a>(&'a Consumer);

impl Drop for Polling<'_> {
    fn drop(&mut self) {
        // A consumer that has ended has nobody to tell.
        let _ = self.0.shared.with(|state, now| state.engine.end_poll(now));
    }
}
