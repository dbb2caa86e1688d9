//! The async producer: sending with backpressure, flushing and closing. The engine builds the batches.

mod delivery;
mod state;
mod transactions;

pub use delivery::{DeliveryFuture, RecordMetadata, Undelivered};

use crate::clock::Clock;
use crate::connector::Dialer;
use crate::driver::{Owner, Shared};
use crate::error::Error;
use crate::options::ProducerConfig;
use client::{
    EnqueueError, ErrorCode, Partition, PartitionIndex, ProducerMetrics, ProducerOptions, ProducerRecord, SendError,
    Text,
};
use state::{ProducerState, failed};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Sends records in batches. By default it is idempotent: retries neither duplicate nor reorder a partition's records.
///
/// Clones are cheap and share one queue. After the last is dropped, queued records are still sent for up to 30 seconds,
/// while the runtime lives. Use [`Producer::close`] to wait for them.
#[derive(Clone, Debug)]
pub struct Producer {
    shared: Shared<ProducerState>,
    /// Signals that a blocked call may now succeed.
    progress: Arc<Notify>,
    block: Duration,
}

impl Producer {
    /// Starts a producer on the current Tokio runtime. It connects on first use.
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
        let (options, dialer) = config.ready(|options| &mut options.cluster)?;
        Ok(Producer::start(options, Clock::start(), dialer))
    }

    pub(crate) fn start(options: ProducerOptions, clock: Clock, dialer: Dialer) -> Producer {
        let progress = Arc::new(Notify::new());
        let block = Duration::from_millis(options.block_ms_max);
        let sender = ProducerState {
            is_transactional: options.transactional_id.is_some(),
            engine: client::Producer::new(options),
            progress: progress.clone(),
            metadata_epoch: 0,
            oldest_barrier: None,
            offsets: BTreeMap::new(),
            last_problem: None,
        };
        Producer { shared: Owner::start(sender, clock, dialer), progress, block }
    }

    /// Enqueues a record, waiting for topic metadata and for space in `buffer.memory` if necessary.
    ///
    /// Returns a future for the acknowledgement. The record is sent whether or not that is awaited. If this call itself
    /// is cancelled, the record is not sent.
    ///
    /// # Errors
    /// [`Error::TimedOut`] after `max.block.ms`, [`Error::Refused`] if the record is too large or the topic is not
    /// writable, or [`Error::Closed`] if the runtime is shutting down.
    ///
    /// The returned future fails with [`Error::Refused`] if the broker rejects the record, or with [`Error::TimedOut`]
    /// after `delivery.timeout.ms` (default two minutes).
    pub async fn send(&self, record: ProducerRecord) -> Result<DeliveryFuture, Error> {
        // A send loop that never has to wait would starve the other tasks of this thread.
        tokio::task::consume_budget().await;
        match self.offer(&record)? {
            Ok(future) => Ok(future),
            Err(_) => {
                let taken = self.when_possible(|| self.offer(&record), &record.topic, record.partition).await;
                if taken.is_err() {
                    let timed_out = SendError::TimedOut { was_sent: false };
                    self.shared.with(|sender, _| sender.engine.fail_transaction(&timed_out))?;
                }
                taken
            }
        }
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
    /// [`Undelivered`], with the record and any error of `send` or its future. After [`Error::TimedOut`], the record
    /// may still have been stored.
    pub async fn deliver(&self, record: ProducerRecord) -> Result<RecordMetadata, Undelivered> {
        // Keys and values are shared, not copied.
        let stored = match self.send(record.clone()).await {
            Ok(future) => future.await,
            Err(error) => Err(error),
        };
        stored.map_err(|error| Undelivered { error, record: Box::new(record) })
    }

    /// Like [`send`](Producer::send), with a delivery callback. It is called exactly once, even if the record cannot be
    /// enqueued. It usually runs on the producer's I/O task, so it must not block.
    pub async fn send_with(
        &self,
        record: ProducerRecord,
        callback: impl FnOnce(Result<RecordMetadata, Error>) + Send + 'static,
    ) {
        match self.send(record).await {
            Ok(future) => future.call_back(Box::new(callback)),
            Err(error) => callback(Err(error)),
        }
    }

    /// Returns a topic's partitions, fetching metadata if necessary.
    ///
    /// # Errors
    /// [`Error::TimedOut`] after `max.block.ms`, or [`Error::Refused`] if the topic does not exist.
    pub async fn partitions_for(&self, topic: impl Into<Text>) -> Result<Vec<Partition>, Error> {
        let topic = topic.into();
        let lookup = || self.shared.apply(|sender, now| (sender.engine.partitions(now, &topic), Some(now.at)));
        self.when_possible(lookup, &topic, None).await
    }

    /// Returns a snapshot of the producer's metrics.
    #[must_use]
    pub fn metrics(&self) -> ProducerMetrics {
        self.shared.with(|sender, _| sender.engine.metrics()).unwrap_or_default()
    }

    /// Returns the traffic with each broker that it has connected to.
    #[must_use]
    pub fn broker_stats(&self) -> Vec<crate::BrokerStats> {
        self.shared.with(|state, _| state.engine.broker_stats()).unwrap_or_default()
    }

    /// Retries `attempt` until it succeeds or `max.block.ms` expires.
    async fn when_possible<R>(
        &self,
        attempt: impl Fn() -> Result<Result<R, EnqueueError>, Error>,
        topic: &Text,
        partition: Option<PartitionIndex>,
    ) -> Result<R, Error> {
        let attempt = || {
            Ok(match attempt()? {
                Ok(done) => Ok(Ok(done)),
                // Waiting does not fix these errors.
                Err(EnqueueError::Unknown(
                    code @ (ErrorCode::INVALID_TOPIC_EXCEPTION | ErrorCode::TOPIC_AUTHORIZATION_FAILED),
                )) => Ok(Err(Error::of_code(code))),
                Err(reason) => Err(reason),
            })
        };
        self.until_done(attempt).await?.unwrap_or_else(|reason| Err(self.blocked(topic, partition, &reason)))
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
                () = deadline.as_mut() => return Ok(tried),
            }
        }
    }

    fn offer(&self, record: &ProducerRecord) -> Result<Result<DeliveryFuture, EnqueueError>, Error> {
        let offered = self.shared.apply(|sender, now| match sender.engine.send(now, record) {
            Ok(taken) => {
                if taken.index == 0 {
                    // All records of a batch have the same topic.
                    let _ = taken.ticket.topic.set(record.topic.detached());
                }
                let (batch, index, timestamp) = (taken.ticket.clone(), taken.index, taken.timestamp);
                let size = |part: &Option<bytes::Bytes>| {
                    part.as_ref().map(|bytes| u32::try_from(bytes.len()).unwrap_or(u32::MAX))
                };
                let sizes = (size(&record.key), size(&record.value));
                (Ok(DeliveryFuture { batch, index, timestamp, sizes, waiting: None }), taken.wake)
            }
            Err(reason) => {
                if let EnqueueError::Refused(error) = &reason {
                    sender.engine.fail_transaction(error);
                }
                (Err(reason), Some(now.at))
            }
        })?;
        match offered {
            Err(EnqueueError::Refused(error)) => Err(failed(error, None)),
            other => Ok(other),
        }
    }

    /// The error for a record that timed out waiting for metadata or buffer space.
    fn blocked(&self, topic: &Text, partition: Option<PartitionIndex>, reason: &EnqueueError) -> Error {
        let what = match (reason, partition) {
            (EnqueueError::Unknown(code), _) if !code.is_ok() => return Error::of_code(*code),
            (EnqueueError::Unknown(_), Some(partition)) => {
                format!("the metadata has no partition {partition} of topic `{topic}`")
            }
            (EnqueueError::Unknown(_), None) => format!("no metadata for topic `{topic}`"),
            (EnqueueError::Full | EnqueueError::Refused(_), _) => "buffer.memory is full".to_owned(),
        };
        self.timed_out(&what)
    }

    fn timed_out(&self, what: &str) -> Error {
        let cause = self.shared.last_problem().map_or_else(String::new, |last_problem| format!("; {last_problem}"));
        Error::TimedOut { problem: Some(format!("{what} after max.block.ms ({} ms){cause}", self.block.as_millis())) }
    }

    /// Sends all queued records without waiting for `linger.ms`, and waits until each is acknowledged or has failed.
    /// Failures are reported only to the records' futures and callbacks.
    ///
    /// With `acks=0`, it waits until the brokers have read the records, or their connections have failed.
    pub async fn flush(&self) {
        let open = self.shared.with(|sender, now| {
            sender.engine.flush(now);
            sender.engine.open().cloned().collect::<Vec<_>>()
        });
        // An engine that has stopped has no open batches.
        for batch in open.unwrap_or_default() {
            batch.done().await;
        }
        self.confirm_sent().await;
    }

    /// With `acks=0`, whether a connection has failed or was closed before its broker confirmed reading the records on it,
    /// although their futures reported success. Call [`flush`](Self::flush) first. It is always false with other `acks`.
    #[must_use]
    pub fn may_have_lost_records(&self) -> bool {
        self.shared.apply(|sender, _| (sender.engine.may_have_lost_records(), None)).unwrap_or_default()
    }

    /// With `acks=0`, a delivered batch may still wait for its socket, and would be lost if the program exited.
    async fn confirm_sent(&self) {
        let barrier = self.shared.apply(|sender, now| {
            let last = sender.engine.confirm_sent(now);
            sender.oldest_barrier = sender.engine.oldest_barrier();
            (last, last.map(|_| now.at))
        });
        let Ok(Some(last)) = barrier else { return };
        loop {
            let mut progress = pin!(self.progress.notified());
            progress.as_mut().enable();
            let oldest = self.shared.apply(|sender, _| (sender.oldest_barrier, None));
            if !oldest.is_ok_and(|oldest| oldest.is_some_and(|oldest| oldest <= last)) {
                return;
            }
            progress.await;
        }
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
        let deadline = self.shared.sleep(timeout);
        tokio::select! {
            () = self.finish() => return Ok(()),
            () = deadline => {}
        }
        self.shared.apply(|sender, now| (sender.engine.abort(), Some(now.at)))?;
        let problem = format!("the producer did not finish sending within {} ms", timeout.as_millis());
        Err(Error::TimedOut { problem: Some(problem) })
    }
}
