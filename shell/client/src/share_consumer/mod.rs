//! The async share consumer: subscription, polling and closing. The engine runs the protocol.

mod acknowledgements;
mod process;
mod state;

pub use acknowledgements::{AcknowledgementResult, CommitResults};

use crate::admin::Client;
use crate::clock::Clock;
use crate::connector::Dialer;
use crate::consumer::CLOSE_TIMEOUT;
use crate::driver::{Engine, Owner, Shared};
use crate::error::Error;
use crate::io_thread::IoThread;
use crate::options::{ShareConsumerConfig, check_share_options};
use client::{Now, ShareConsumerMetrics, ShareConsumerOptions, ShareRecord, Text, TopicPartition};
use state::{Completions, ShareState};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, oneshot};

/// Consumes records as a member of a share group (KIP-932), which works like a queue.
///
/// Any number of members can consume one partition. The broker locks each record for one member at a time, and delivers
/// it again unless it is accepted or rejected before the lock expires. Heartbeats run in the background.
///
/// By default, the next [`poll`](Self::poll) or [`commit_sync`](Self::commit_sync) accepts the records of the previous
/// poll. With `share.acknowledgement.mode=explicit`, call [`acknowledge`](Self::acknowledge) for each record instead.
///
/// [`process`](Self::process) runs a handler for many records at once, and acknowledges them itself.
///
/// There are no pattern subscriptions, manual assignments or seeks. Consumer options that cannot apply are errors, such
/// as `auto.offset.reset`, `isolation.level`, `enable.auto.commit` and `group.instance.id`. A consumer that does not
/// poll for `max.poll.interval.ms` leaves the group, and rejoins on the next poll. The records that it has polled stay
/// locked, so a job may take longer than that.
///
/// The consumer fetches only during a poll, and only when it holds no records, so an acknowledgement never waits behind
/// a fetch. With `share.acquire.mode=batch_optimized`, a fetch can still lock more records than one poll returns. The
/// consumer renews their locks in the background, and releases them if it is not polled for `max.poll.interval.ms`. If
/// their locks are lost anyway, it discards them, logs a warning and counts them in `metrics().locks_lost`. It releases
/// a batch that it cannot decode.
///
/// Every release uses up a delivery attempt, even for a record that no poll returned, so short-lived consumers should
/// use `record_limit`. That mode and the renewal of locks need version 2 of the share requests, and fail with
/// `UNSUPPORTED_VERSION` on older brokers.
#[derive(Debug)]
pub struct ShareConsumer {
    shared: Shared<ShareState>,
    /// Signals that a poll may have something to return.
    wakeup: Arc<Notify>,
    /// Serializes polls.
    polling: Mutex<()>,
    api_timeout: Duration,
}

impl Client {
    /// Creates a share consumer with its own connections. It inherits the same settings as a
    /// [producer](Client::producer).
    ///
    /// # Errors
    /// [`Error::BadOption`] if `group_id` is empty or a limit is zero.
    pub fn share_consumer(&self, mut options: ShareConsumerOptions) -> Result<ShareConsumer, Error> {
        check_share_options(&options).map_err(Error::BadOption)?;
        options.cluster = self.derived_options(options.cluster.allow_auto_create_topics);
        let (clock, dialer) = self.parts();
        ShareConsumer::start(options, clock, dialer)
    }
}

/// Subscription and polling.
impl ShareConsumer {
    /// Starts a share consumer. It connects on first use.
    ///
    /// # Errors
    /// [`Error::BadOption`] if `bootstrap.servers` or `group.id` is empty.
    pub fn new(config: ShareConsumerConfig) -> Result<ShareConsumer, Error> {
        let (options, dialer) = config.ready()?;
        ShareConsumer::start(options, Clock::start(), dialer)
    }

    fn start(options: ShareConsumerOptions, clock: Clock, dialer: Dialer) -> Result<ShareConsumer, Error> {
        let thread = IoThread::start("vltava-share")?;
        let wakeup = Arc::new(Notify::new());
        let api_timeout = Duration::from_millis(options.cluster.api_timeout_ms);
        #[cfg(feature = "metrics")]
        let publisher = crate::telemetry::metrics::Publisher::new(&options.cluster, Some(&options.group_id));
        let shared = Owner::start(ShareState::new(options, wakeup.clone()), clock, dialer, thread);
        #[cfg(feature = "metrics")]
        publisher.start(&shared, |state| crate::telemetry::metrics::of_share_consumer(&state.engine));
        Ok(ShareConsumer { shared, wakeup, polling: Mutex::new(()), api_timeout })
    }

    /// Subscribes to topics, replacing the previous subscription. The next poll joins the group.
    pub fn subscribe(&self, topics: impl IntoIterator<Item = impl Into<Text>>) -> Result<(), Error> {
        let topics = topics.into_iter().map(Into::into).collect();
        self.act(|state, now| state.subscribe(now, topics))?;
        self.wakeup.notify_one();
        Ok(())
    }

    /// Leaves the group. Records that a poll has returned can still be acknowledged and committed.
    pub fn unsubscribe(&self) -> Result<(), Error> {
        self.subscribe(Vec::<Text>::new())
    }

    /// Sends the acknowledgements of the previous poll, and returns up to `max.poll.records` records, or none after
    /// `timeout`. Records whose locks were renewed are returned again.
    ///
    /// Cancelling the future loses no records. A topic that does not exist yet is not an error.
    ///
    /// # Errors
    /// [`Error::Refused`] if there is no subscription, if records are unacknowledged in explicit mode, if a broker
    /// rejects the member or a fetch, or if a batch is unreadable. The consumer remains usable, and the next poll
    /// retries.
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<ShareRecord>, Error> {
        self.poll_up_to(usize::MAX, timeout).await
    }

    /// Like [`poll`](Self::poll), with a lower limit than `max.poll.records` for this call. A limit of 0 counts as 1.
    pub async fn poll_up_to(&self, records_max: usize, timeout: Duration) -> Result<Vec<ShareRecord>, Error> {
        let mut deadline = pin!(self.shared.sleep(timeout));
        let _exclusive = self.polling.lock().await;
        let _polling = Polling(self);
        loop {
            let woken = self.wakeup.notified();
            let records = self.act(|state, now| state.poll(now, records_max))??;
            if !records.is_empty() {
                return Ok(records);
            }
            self.shared.admitted()?;
            tokio::select! {
                () = woken => {}
                () = deadline.as_mut() => return Ok(Vec::new()),
            }
        }
    }

    /// Runs a command on the engine, then the callbacks that it made due, outside the lock.
    fn act<R>(&self, command: impl FnOnce(&mut ShareState, Now) -> R) -> Result<R, Error> {
        let mut completions = Completions::default();
        let result = self.shared.with(|state, now| {
            let result = command(state, now);
            state.take_events(&mut completions);
            result
        })?;
        ShareState::deliver_completions(&mut completions);
        Ok(result)
    }
}

/// Status.
impl ShareConsumer {
    /// Returns the subscribed topics.
    pub fn subscription(&self) -> Result<BTreeSet<Text>, Error> {
        self.shared.with(|state, _| state.engine.subscription().clone())
    }

    /// Returns the partitions that this member fetches from. Other members can have the same ones.
    pub fn assignment(&self) -> Result<BTreeSet<TopicPartition>, Error> {
        self.shared.with(|state, _| state.engine.assignment())
    }

    /// Returns the group's `share.record.lock.duration.ms`, or `None` before the first fetch response.
    #[must_use]
    pub fn acquisition_lock_timeout(&self) -> Option<Duration> {
        self.shared.with(|state, _| state.engine.lock_duration_ms()).ok()?.map(Duration::from_millis)
    }

    /// Returns a snapshot of the consumer's metrics.
    #[must_use]
    pub fn metrics(&self) -> ShareConsumerMetrics {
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
impl ShareConsumer {
    /// Commits explicit acknowledgements, releases all other records and leaves the group. Waits for up to 30 seconds.
    /// In implicit mode, call [`commit_sync`](Self::commit_sync) first to accept the records of the last poll.
    ///
    /// Dropping a consumer does the same in the background, for as long as its runtime runs.
    ///
    /// # Errors
    /// The first failure among the acknowledgements that this call commits, or [`Error::TimedOut`].
    pub async fn close(self) -> Result<(), Error> {
        self.close_within(CLOSE_TIMEOUT).await
    }

    /// Like [`close`](Self::close), with a timeout.
    pub async fn close_within(self, timeout: Duration) -> Result<(), Error> {
        let ((commit_reply, committed), (close_reply, closed)) = (oneshot::channel(), oneshot::channel());
        self.act(|state, now| {
            let number = state.engine.close(now);
            state.commits.insert(number, commit_reply);
            state.closing = Some(close_reply);
        })?;
        let finished = async {
            let results: CommitResults = committed.await.map_err(|_| Error::Closed)?;
            closed.await.map_err(|_| Error::Closed)?;
            results.into_values().collect()
        };
        let result = self.shared.within(timeout, finished).await;
        result.unwrap_or_else(|| Err(Error::TimedOut { problem: self.shared.last_problem() }))
    }
}

/// Ends the poll in the engine when its future completes or is cancelled.
struct Polling<'a>(&'a ShareConsumer);

impl Drop for Polling<'_> {
    fn drop(&mut self) {
        // This fails only if the engine has already stopped.
        let _ = self.0.shared.with(|state, now| state.engine.end_poll(now));
    }
}
