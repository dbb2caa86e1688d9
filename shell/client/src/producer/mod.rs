//! The async producer: sending with backpressure, flushing and closing. The engine builds the batches.

mod admission;
mod delivery;
mod exit;
mod flush;
mod last_handle;
mod state;
mod transactions;
mod waiting;

pub use delivery::{DeliveryError, DeliveryFuture, RecordMetadata, TrySendError};

use crate::clock::Clock;
use crate::connector::Dialer;
use crate::driver::{Owner, Shared};
use crate::error::Error;
use crate::io_thread::IoThread;
use crate::options::ProducerConfig;
use crate::telemetry;
use admission::{SendCall, permanent};
use client::{Instant, Partition, ProducerMetrics, ProducerOptions, ProducerRecord, SendError, Text};
use delivery::Callback;
use last_handle::LastHandle;
use state::{ProducerState, failed};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::Notify;
use waiting::Origin;

/// Sends records in batches. By default it is idempotent: retries neither duplicate nor reorder a partition's records.
///
/// Clones are cheap and share one queue.
///
/// # Dropping and exiting
/// Dropping the last clone **blocks the thread** until the queued records are delivered, for up to
/// [`ProducerOptions::drop_timeout_ms`] (20 seconds). So does the exit of a process in which a clone still exists.
/// Records that fail or remain are reported as a `tracing` error, or on standard error if nothing subscribes to that.
/// [`Producer::close`] waits without blocking.
///
/// A drop aborts an open transaction, and waits up to two seconds for that. In a callback, a drop never blocks, and
/// another thread waits instead. After a drop, the remaining records are retried for another 30 seconds, unless the Tokio
/// runtime in which the producer was created shuts down.
#[derive(Clone, Debug)]
pub struct Producer {
    shared: Shared<ProducerState>,
    /// Signals that a blocked call may now succeed.
    progress: Arc<Notify>,
    block: Duration,
    origin: fn() -> Origin,
    last_handle: Arc<LastHandle>,
}

impl Producer {
    pub(crate) const THREAD: &str = "vltava-producer";

    /// Starts a producer. It connects on first use.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), vltava_client::Error> {
    /// use vltava_client::{Producer, ProducerConfig, ProducerRecord};
    ///
    /// let config = ProducerConfig::from_map([("bootstrap.servers", "127.0.0.1:9092"), ("compression.type", "zstd")])?;
    /// let producer = Producer::new(config)?;
    /// let stored = producer.send(ProducerRecord::new("rivers", "Vltava").key("Praha")).await?.await?;
    /// println!("{} {} {:?}", stored.topic, stored.partition, stored.offset);
    /// producer.close().await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::BadOption`] if `bootstrap.servers` is empty or options conflict.
    pub fn new(config: ProducerConfig) -> Result<Producer, Error> {
        let (options, dialer) = config.ready()?;
        Ok(Producer::start(options, Clock::start(), dialer, IoThread::start(Producer::THREAD)?))
    }

    pub(crate) fn start(options: ProducerOptions, clock: Clock, dialer: Dialer, thread: Arc<IoThread>) -> Producer {
        let progress = Arc::new(Notify::new());
        let block = Duration::from_millis(options.block_ms_max);
        let drop_timeout = Duration::from_millis(options.drop_timeout_ms);
        #[cfg(feature = "metrics")]
        let publisher = telemetry::metrics::Publisher::new(&options.cluster, None);
        let shared = Owner::start(ProducerState::new(options, progress.clone()), clock, dialer, thread);
        #[cfg(feature = "metrics")]
        publisher
            .start(&shared, |state| telemetry::metrics::of_producer(&state.metrics(), state.engine.broker_stats()));
        let last_handle = Arc::new(LastHandle::new(&shared, drop_timeout));
        Producer { shared, progress, block, last_handle, origin: || Origin::Task(tokio::task::try_id()) }
    }

    /// For a handle whose futures are always awaited on the thread that created them.
    pub(crate) fn for_threads(self) -> Producer {
        Producer { origin: || Origin::Thread(std::thread::current().id()), ..self }
    }

    /// Enqueues a record, waiting for topic metadata and for space in `buffer.memory` if necessary.
    ///
    /// Returns a future for the acknowledgement. The record is sent whether or not that is awaited. If this call itself
    /// is cancelled, the record is not sent.
    ///
    /// A topic's records are enqueued in the order in which their futures are first polled, also when they have to wait,
    /// so `join_all` and `buffered` keep their order. A waiting future that is no longer polled is overtaken.
    ///
    /// # Errors
    /// [`Error::TimedOut`] after `max.block.ms`, [`Error::Refused`] if the record is too large or the topic is not
    /// writable, or [`Error::Closed`] if the producer has stopped.
    ///
    /// The returned future fails with [`Error::Refused`] if the broker rejects the record, or with [`Error::TimedOut`]
    /// after `delivery.timeout.ms` (default two minutes).
    pub async fn send(&self, mut record: ProducerRecord) -> Result<DeliveryFuture, Error> {
        self.enqueue(&mut record, &mut Mutex::new(None)).await
    }

    async fn enqueue(
        &self,
        record: &mut ProducerRecord,
        callback: &mut Mutex<Option<Callback>>,
    ) -> Result<DeliveryFuture, Error> {
        let span = telemetry::on_send(record);
        let call = SendCall { record, callback, origin: self.origin, place: None };
        let mut sending = Sending { shared: &self.shared, call };
        let result = std::future::poll_fn(|context| sending.poll(context)).await;
        if let Some(span) = span {
            end_span(span, result.as_ref().map_err(Error::clone));
        }
        result
    }

    /// Enqueues a record without waiting, even if its topic's metadata is not known yet. Like [`send`](Producer::send),
    /// it returns a future for the acknowledgement.
    ///
    /// # Errors
    /// [`TrySendError`], with the record. A full buffer does not fail an open transaction.
    pub fn try_send(&self, mut record: ProducerRecord) -> Result<DeliveryFuture, TrySendError> {
        let span = telemetry::on_send(&mut record);
        let mut record = Some(record);
        let mut take = || record.take().expect("a command fails only if it does not run");
        let result = self.shared.apply(|sender, now| (sender.try_send(now, take()), None));
        let result =
            result.unwrap_or_else(|error| Err(TrySendError::Failed(DeliveryError { error, record: Box::new(take()) })));
        if let Some(span) = span {
            end_span(span, result.as_ref().map_err(|error| error.clone().into()));
        }
        result
    }

    /// Sends a record and waits for its acknowledgement. For throughput, run many calls concurrently or use
    /// [`send`](Producer::send).
    ///
    /// ```no_run
    /// # async fn example(producer: vltava_client::Producer) {
    /// use vltava_client::ProducerRecord;
    ///
    /// match producer.deliver(ProducerRecord::new("rivers", "Vltava")).await {
    ///     Ok(stored) => println!("stored at {:?}", stored.offset),
    ///     Err(undelivered) => eprintln!("{undelivered}: {:?}", undelivered.record.value),
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`DeliveryError`], with the record and any error of `send` or its future. After [`Error::TimedOut`], the record
    /// may still have been stored.
    pub async fn deliver(&self, record: ProducerRecord) -> Result<RecordMetadata, DeliveryError> {
        // Keys and values are shared, not copied.
        let stored = match self.send(record.clone()).await {
            Ok(future) => future.await,
            Err(error) => Err(error),
        };
        stored.map_err(|error| DeliveryError { error, record: Box::new(record) })
    }

    /// Like [`send`](Producer::send), with a delivery callback. It is called exactly once, even if the record cannot be
    /// enqueued. It usually runs on the producer's I/O thread, so it must not block. A panic there is logged, and
    /// affects no other record.
    pub async fn send_with(
        &self,
        mut record: ProducerRecord,
        callback: impl FnOnce(Result<RecordMetadata, Error>) + Send + 'static,
    ) {
        let mut callback = Mutex::new(Some(Box::new(callback) as Callback));
        if let Err(error) = self.enqueue(&mut record, &mut callback).await
            && let Ok(Some(callback)) = callback.into_inner()
        {
            callback(Err(error));
        }
    }

    /// Returns a topic's partitions, fetching metadata if necessary.
    ///
    /// # Errors
    /// [`Error::TimedOut`] after `max.block.ms`, or [`Error::Refused`] if the topic does not exist.
    pub async fn partitions_for(&self, topic: impl Into<Text>) -> Result<Vec<Partition>, Error> {
        let topic = topic.into();
        let lookup = || {
            let found = self.shared.with(|sender, now| sender.engine.partitions(now, &topic))?;
            found.as_ref().err().and_then(permanent).map_or(Ok(found), |error| Err(failed(error, None)))
        };
        match self.until_done(lookup).await? {
            Ok(partitions) => Ok(partitions),
            Err(refusal) => Err(self.shared.with(|sender, _| sender.blocked(&topic, None, &refusal))?),
        }
    }

    /// Returns a snapshot of the producer's metrics.
    #[must_use]
    pub fn metrics(&self) -> ProducerMetrics {
        self.shared.with(|sender, _| sender.metrics()).unwrap_or_default()
    }

    /// Returns the traffic with each broker that it has connected to.
    #[must_use]
    pub fn broker_stats(&self) -> Vec<crate::BrokerStats> {
        self.shared.with(|state, _| state.engine.broker_stats()).unwrap_or_default()
    }

    /// Retries `attempt` until it has a result. After `max.block.ms`, returns the last reason why it has none.
    async fn until_done<R, W>(&self, attempt: impl Fn() -> Result<Result<R, W>, Error>) -> Result<Result<R, W>, Error> {
        let mut deadline = pin!(self.shared.sleep(self.block));
        loop {
            let mut progress = pin!(self.progress.notified());
            progress.as_mut().enable();
            let tried = attempt()?;
            if tried.is_ok() {
                return Ok(tried);
            }
            self.shared.admitted()?;
            tokio::select! {
                () = progress => {}
                () = deadline.as_mut() => return attempt(),
            }
        }
    }

    fn timed_out(&self, what: &str) -> Error {
        self.shared.with(|sender, _| sender.timed_out(what)).unwrap_or_else(|closed| closed)
    }

    /// Sends all queued records without waiting for `linger.ms`, and waits until each is acknowledged or has failed.
    /// Failures are reported only to the records' futures and callbacks, which have run when this returns.
    ///
    /// With `acks=0`, it waits until the brokers have read the records, or their connections have failed. That costs
    /// one round trip.
    pub async fn flush(&self) {
        flush::flush(&self.shared).await;
    }

    /// With `acks=0`, whether a connection has failed or was closed before its broker confirmed reading the records on it,
    /// although their futures reported success. Call [`flush`](Self::flush) first. It is always false with other `acks`.
    #[must_use]
    pub fn may_have_lost_records(&self) -> bool {
        self.shared.apply(|sender, _| (sender.engine.may_have_lost_records(), None)).unwrap_or_default()
    }

    /// Flushes and drops this handle. Aborts an open transaction, or waits for a commit or abort in progress.
    pub async fn close(self) {
        self.finish().await;
    }

    async fn finish(&self) {
        self.flush().await;
        // At least one of these does not apply, and fails immediately.
        let _ = self.abort_transaction().await;
        let _ = self.commit_transaction().await;
    }

    /// Like [`close`](Producer::close), with a timeout. Records still pending then fail with [`Error::Closed`], but may
    /// have been stored.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if the timeout expires.
    pub async fn close_within(self, timeout: Duration) -> Result<(), Error> {
        if self.shared.within(timeout, self.finish()).await.is_some() {
            return Ok(());
        }
        self.shared.apply(|sender, now| {
            sender.fail_accepted(Instant(u64::MAX), &Error::Closed);
            (sender.engine.abort(), Some(now.at))
        })?;
        // The program may exit next.
        flush::finish_callbacks(&self.shared).await;
        if let Some(last_handle) = Arc::into_inner(self.last_handle) {
            last_handle.dismiss();
        }
        let problem = format!("the producer did not finish sending within {} ms", timeout.as_millis());
        Err(Error::TimedOut { problem: Some(problem) })
    }
}

fn end_span(span: telemetry::SendSpan, enqueued: Result<&DeliveryFuture, Error>) {
    match enqueued {
        Ok(future) => future.call_back(Box::new(move |result| span.end(&result))),
        Err(error) => span.end(&Err(error)),
    }
}

/// Gives up a call's place in the waiting queue when it completes or is cancelled.
struct Sending<'a> {
    shared: &'a Owner<ProducerState>,
    call: SendCall<'a>,
}

impl Sending<'_> {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<DeliveryFuture, Error>> {
        // A send loop that never has to wait would starve the other tasks of this thread.
        let must_yield = self.call.place.is_none()
            && tokio::task::coop::poll_proceed(context).map(|budget| budget.made_progress()).is_pending();
        let call = &mut self.call;
        let polled =
            self.shared.apply(|sender, now| (sender.poll_send(now, call, context.waker(), must_yield), None))?;
        let error = match polled {
            Poll::Ready(Err(error)) if call.place.is_some() => error,
            Poll::Pending if !must_yield && let Err(denied) = self.shared.admitted() => denied,
            polled => return polled,
        };
        self.shared.with(|sender, _| sender.engine.fail_transaction(&SendError::TimedOut { was_sent: false }))?;
        Poll::Ready(Err(error))
    }
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        if let Some(number) = self.call.place
            && let Ok(Some(next)) =
                self.shared.apply(|sender, now| (sender.leave(now, &self.call.record.topic, number), None))
        {
            next.wake();
        }
    }
}
