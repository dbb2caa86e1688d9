//! The async consumer: subscription, polling and closing. The engine decodes batches and runs the group protocols.

mod commits;
mod exactly_once;
mod listener;
mod partition_ends;
mod partitions;
mod positions;
pub(crate) mod process;
mod rebalance;
mod records;
mod state;
mod stream;

pub use exactly_once::ExactlyOnceProcessor;
pub(crate) use listener::ListenerResult;
pub use listener::{Rebalance, RebalanceFn, RebalanceFuture, RebalanceListener};
pub use partitions::PartitionStream;
pub use process::{FailedRecord, FailureAction, ProcessError, ProcessOptions};
pub use records::ConsumerRecords;
pub use stream::RecordStream;

use crate::admin::Client;
use crate::driver::{Owner, Shared};
use crate::error::Error;
use crate::io_thread::IoThread;
use crate::options::ConsumerConfig;
use client::{
    ConsumedRecord, ConsumerMetrics, ConsumerOptions, ErrorCode, GroupMetadata, Instant, Now, Offset, PartitionRecords,
    Text, TopicPartition,
};
use listener::Callbacks;
use rebalance::{Change, DetachOnDrop, Listener, PendingCallback};
use state::{ConsumerState, PollStep};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The default close timeout of the Java consumer.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Consumes records from manually assigned partitions or as a member of a consumer group.
///
/// Heartbeats run in the background. Rebalances, listener callbacks and auto-commits happen inside [`Consumer::poll`],
/// as in the Java consumer. Records count as processed when the next poll begins. Their offsets are committed then if
/// `auto.commit.interval.ms` has passed or their partition is revoked. For manual commits, set
/// `enable.auto.commit=false` and call [`Consumer::commit_sync`] or [`Consumer::commit`].
///
/// A consumer that is not polled for `max.poll.interval.ms` leaves its group, and one without a successful heartbeat for
/// its session timeout gives up its partitions. Both rejoin on the next poll.
///
/// Offset resets and failing brokers are logged as `tracing` warnings.
///
/// With `group.protocol=consumer` (KIP-848), the broker must have `group.version=1`, or polls fail with
/// `UNSUPPORTED_VERSION`. The broker then evaluates subscription patterns, and setting `partition.assignment.strategy`,
/// `session.timeout.ms` or `heartbeat.interval.ms` is an error. Commits, listeners, transactions and static membership
/// work as with the classic protocol, except that a second member with an active `group.instance.id` is rejected
/// instead of replacing the first.
#[derive(Debug)]
pub struct Consumer {
    shared: Shared<ConsumerState>,
    /// Signals that a poll may have something to return.
    wakeup: Arc<Notify>,
    role: Role,
    callback: PendingCallback,
    /// The group id, if one is configured.
    group: Option<Text>,
    read_committed: bool,
    stores_offsets_manually: bool,
    reports_partition_ends: bool,
    client: Client,
}

#[derive(Debug)]
enum Role {
    Application,
    /// The handle that a listener's callback receives.
    Listener,
}

/// Subscription and polling.
impl Consumer {
    pub(crate) const THREAD: &str = "vltava-consumer";

    /// Starts a consumer. It connects on first use.
    ///
    /// # Errors
    /// [`Error::BadOption`] if `bootstrap.servers` is empty or options conflict.
    pub fn new(config: ConsumerConfig) -> Result<Consumer, Error> {
        let ConsumerConfig { stores_offsets_manually, reports_partition_ends, .. } = config;
        let (options, dialer) = config.ready()?;
        let thread = IoThread::start(Consumer::THREAD)?;
        let client = Client::start(options.cluster.clone(), dialer, thread.clone());
        let mut consumer = Consumer::start(options, client, thread);
        consumer.stores_offsets_manually = stores_offsets_manually;
        consumer.reports_partition_ends = reports_partition_ends;
        if stores_offsets_manually {
            consumer.act(|state, _| state.engine.use_stored_offsets())?;
        }
        Ok(consumer)
    }

    pub(crate) fn start(options: ConsumerOptions, client: Client, thread: Arc<IoThread>) -> Consumer {
        let wakeup = Arc::new(Notify::new());
        let read_committed = options.read_committed;
        #[cfg(feature = "metrics")]
        let publisher =
            crate::telemetry::metrics::Publisher::new(&options.cluster, options.group.as_ref().map(|it| &it.id));
        let state = ConsumerState::new(options, wakeup.clone());
        let group = state.group.clone();
        let (clock, dialer) = client.parts();
        let shared = Owner::start(state, clock, dialer, thread);
        #[cfg(feature = "metrics")]
        publisher.start(&shared, |state| crate::telemetry::metrics::of_consumer(&state.engine));
        Consumer {
            shared,
            wakeup,
            role: Role::Application,
            callback: PendingCallback::default(),
            group,
            read_committed,
            stores_offsets_manually: false,
            reports_partition_ends: false,
            client,
        }
    }

    /// Assigns partitions manually, replacing any subscription or assignment. Each starts at the given offset.
    /// Without one, a partition of the previous `assign` continues, and stays paused if it was. Any other starts at the
    /// group's committed offset, or else according to `auto.offset.reset`.
    pub async fn assign(
        &self,
        partitions: impl IntoIterator<Item = (TopicPartition, Option<Offset>)>,
    ) -> Result<(), Error> {
        self.reassign(|engine, now| engine.assign(now, partitions)).await
    }

    /// Changes the subscription or assignment, which a waiting poll must act on.
    async fn reassign<R>(&self, change: impl FnOnce(&mut client::Consumer, Now) -> R) -> Result<R, Error> {
        self.finish_unsubscribe().await?;
        let result = self.act(|state, now| change(&mut state.engine, now));
        self.wakeup.notify_waiters();
        result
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
        self.reassign(|engine, now| engine.subscribe(now, topics)).await
    }

    /// Subscribes to all topics whose entire name matches a regular expression. New topics are discovered within
    /// `metadata.max.age.ms`.
    ///
    /// # Errors
    /// [`Error::BadPattern`], or the error of [`Consumer::subscribe_to`].
    pub async fn subscribe_pattern(&self, pattern: &str) -> Result<(), Error> {
        self.check_group()?;
        let done = self.reassign(|engine, now| engine.subscribe_pattern(now, pattern)).await?;
        done.map_err(|why| Error::BadPattern(format!("`{pattern}`: {why}")))
    }

    fn check_group(&self) -> Result<(), Error> {
        let why = "this call requires a consumer group: set group.id, or use `assign` to consume without one";
        self.group.as_ref().map(|_| ()).ok_or_else(|| Error::refused(ErrorCode::INVALID_GROUP_ID, why))
    }

    fn check_role(&self) -> Result<(), Error> {
        let why = "a rebalance listener cannot poll, unsubscribe, close or replace itself: do that after its callback";
        match self.role {
            Role::Application => Ok(()),
            Role::Listener => Err(Error::BadOption(why.to_owned())),
        }
    }

    /// Sets the rebalance listener. Waits for a running callback to finish.
    pub async fn set_listener(&self, listener: impl RebalanceListener + 'static) {
        self.set_callbacks(Callbacks::Methods(Box::new(listener))).await;
    }

    /// Sets an async closure as the rebalance listener. It runs like the methods of a [`RebalanceListener`], and each
    /// call uses a clone of it, so share state through an `Arc`.
    ///
    /// Its error becomes an [`Error::Listener`] of the call that ran it. After a failed [`Rebalance::Assigned`], no record
    /// is returned until a later poll has repeated that call successfully. Revoked partitions are released all the same,
    /// except that a failed `unsubscribe` keeps the subscription. A failed `close` leaves without its automatic commit.
    ///
    /// ```no_run
    /// # async fn example(consumer: vltava_client::Consumer) {
    /// use vltava_client::Rebalance;
    ///
    /// consumer
    ///     .on_rebalance(async |consumer, rebalance| {
    ///         if let Rebalance::Assigned(partitions) = rebalance {
    ///             consumer.seek_to_beginning(partitions).await?;
    ///         }
    ///         Ok(())
    ///     })
    ///     .await;
    /// # }
    /// ```
    pub async fn on_rebalance<F>(&self, listener: F)
    where
        F: AsyncFn(&Consumer, Rebalance) -> ListenerResult + for<'a> RebalanceFn<'a> + Clone + Send + Sync + 'static,
    {
        self.set_callbacks(Callbacks::of_closure(listener)).await;
    }

    async fn set_callbacks(&self, mut callbacks: Callbacks) {
        let swapped = self.run_steps(|state, _| match &mut state.listener {
            Listener::Running { .. } => PollStep::Listener,
            // The next poll still reports a failure of the former listener.
            Listener::Idle(current) | Listener::Failed(current, _) => {
                std::mem::swap(current, &mut callbacks);
                PollStep::Ready(())
            }
        });
        if let Err(error) = swapped.await {
            tracing::error!(%error, "failed to set the rebalance listener");
        }
    }

    /// Leaves the group and clears the assignment. Once the listener's `revoked` has begun, cancelling does not stop this.
    pub async fn unsubscribe(&self) -> Result<(), Error> {
        self.revoke_all(Change::Unsubscribed).await
    }

    /// Returns up to `max.poll.records` records, or none after `timeout`. Also performs rebalances and auto-commits.
    ///
    /// Cancelling the future loses no records. A [`RebalanceListener`] callback that has begun runs to its end, and polls
    /// wait for it, even beyond `timeout`. A topic that does not exist yet is not an error.
    ///
    /// # Errors
    /// [`Error::NoOffset`], [`Error::OutOfRange`], [`Error::Truncated`] or [`Error::Unreadable`] if a partition cannot
    /// be consumed. Later polls skip it, and report it again every 10 seconds, until you seek or pause it.
    ///
    /// [`Error::Refused`] for as long as the coordinator rejects the member. With `TOPIC_AUTHORIZATION_FAILED` or
    /// `INVALID_TOPIC_EXCEPTION`, it recurs periodically while other topics are still consumed.
    ///
    /// [`Error::Listener`] if the closure of [`Consumer::on_rebalance`] fails.
    pub async fn poll(&self, timeout: Duration) -> Result<ConsumerRecords, Error> {
        let timeout_us = u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX);
        let mut deadline = None;
        // Buffered records must not keep the thread from its other tasks.
        tokio::task::consume_budget().await;
        self.run_steps(|state, now| {
            let deadline = *deadline.get_or_insert(Instant(now.at.0.saturating_add(timeout_us.max(1))));
            state.poll(now, usize::MAX, |state, runs| {
                let ends = if self.reports_partition_ends { state.take_ends(usize::MAX) } else { Vec::new() };
                if runs.is_empty() && ends.is_empty() && now.at < deadline {
                    state.keep_waiting(now, Some(deadline));
                    return None;
                }
                Some(ConsumerRecords { runs, ends })
            })
        })
        .await
    }

    /// Runs `step` under the lock, and again after each wake-up, until it is ready. Nothing is held in between, so the
    /// future can be dropped or left unpolled at any time.
    async fn run_steps<T>(&self, mut step: impl FnMut(&mut ConsumerState, Now) -> PollStep<T>) -> Result<T, Error> {
        self.check_role()?;
        let mut guard = None;
        loop {
            let wakeup = self.wakeup.notified();
            let next = self.shared.with(|state, now| {
                let next = step(state, now);
                if matches!(next, PollStep::Callback(_) | PollStep::Listener) {
                    guard.get_or_insert_with(|| DetachOnDrop(self));
                }
                if matches!(next, PollStep::Idle | PollStep::Wait) {
                    state.keep_waiting(now, None);
                }
                next
            })?;
            if let Some(result) = self.perform(next)? {
                return Ok(result);
            }
            // A listener that wakes itself must not keep the thread from its other tasks.
            tokio::task::coop::cooperative(wakeup).await;
        }
    }

    /// Returns `None` if the call continues after the next wake-up.
    fn perform<T>(&self, step: PollStep<T>) -> Result<Option<T>, Error> {
        match step {
            PollStep::Ready(result) => return Ok(Some(result)),
            PollStep::Failed(error) => return Err(error),
            PollStep::Callback(callback) => self.start_callback(callback),
            PollStep::Panic(panic) => std::panic::resume_unwind(panic),
            PollStep::Idle => self.shared.admitted()?,
            PollStep::Listener => self.poll_callback(),
            PollStep::Wait => {}
        }
        Ok(None)
    }

    /// The next buffered record. None if there is none, or if a rebalance or another event is pending, which needs
    /// `poll_one`.
    fn next_record(&self) -> Option<(TopicPartition, ConsumedRecord)> {
        let next = |state: &mut ConsumerState, now| {
            if !state.is_settled() {
                return (None, None);
            }
            let (next, needs_wake) = state.engine.next_record(now);
            (next, needs_wake.then(|| state.engine.next_wake()).flatten())
        };
        self.shared.apply(next).ok()?
    }

    /// As `poll`, for one record and without a timeout.
    async fn poll_one(&self) -> Result<(TopicPartition, ConsumedRecord), Error> {
        let first =
            |runs: Vec<PartitionRecords>| runs.into_iter().find_map(|mut run| Some((run.spot, run.records.pop()?)));
        self.run_steps(|state, now| state.poll(now, 1, |_, runs| first(runs))).await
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
    ///
    /// It fails the transaction if a partition was revoked or lost after the last records were returned, even if the
    /// consumer has rejoined since. If a transaction spans several polls, call this after the first that returns records.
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
    /// Runs a command on the engine, and takes the events that it causes.
    fn act<R>(&self, command: impl FnOnce(&mut ConsumerState, Now) -> R) -> Result<R, Error> {
        self.shared.with(|state, now| {
            let done = command(state, now);
            state.take_events();
            done
        })
    }

    /// Commits the processed records if auto-commit is enabled, then leaves the group so that it rebalances without
    /// waiting for the session timeout. A static member keeps its membership. Waits for up to 30 seconds.
    ///
    /// The records of the last poll, or the last record of a stream, do not count as processed. If they are, call
    /// [`Consumer::mark_processed`] first. Dropping a consumer also leaves the group, but does not commit.
    ///
    /// # Errors
    /// The error of the last automatic commit or of the listener, or [`Error::TimedOut`]. The consumer is closed in any
    /// case, and the next owner repeats the records that were not committed.
    pub async fn close(self) -> Result<(), Error> {
        self.close_within(CLOSE_TIMEOUT).await
    }

    /// Like [`Consumer::close`], with a timeout, which includes the listener's `revoked` and cancels it.
    pub async fn close_within(self, timeout: Duration) -> Result<(), Error> {
        self.check_role()?;
        self.act(|state, _| state.closing = Some(Ok(())))?;
        self.shared.within(timeout, self.leave()).await.unwrap_or_else(|| {
            let cause = self.shared.last_problem().map_or_else(String::new, |problem| format!("; {problem}"));
            let problem = format!("the consumer may not have committed its offsets or left its group{cause}");
            Err(Error::TimedOut { problem: Some(problem) })
        })
    }

    async fn leave(&self) -> Result<(), Error> {
        let revoked = self.revoke_all(Change::Closed).await;
        if revoked.is_err() {
            // The listener may have failed to save the results of the processed records.
            self.act(|state, now| state.engine.abandon(now))?;
        }
        let committed = self.run_steps(|state, _| {
            state.take_events();
            if state.engine.is_closed() { PollStep::Ready(state.closing.unwrap_or(Ok(()))) } else { PollStep::Wait }
        });
        let committed = committed.await?;
        revoked?;
        committed.map_err(|error| commits::commit_error(error, self.group.as_ref(), self.shared.last_problem()))
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        // This cancels a running callback, whose handle would keep the engine alive.
        if matches!(self.role, Role::Application) {
            drop(self.shared.with(|state, _| state.take_listener()));
        }
    }
}
