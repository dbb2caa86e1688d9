//! Delivers a batch's result to the futures and callbacks of its records.

use crate::error::Error;
use crate::panics::lock;
use client::{Offset, PartitionIndex, ProducerRecord, RecordLocation, Text, Timestamp};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker};

/// The error of [`Producer::deliver`](crate::Producer::deliver).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeliveryError {
    /// The cause of the failure.
    pub error: Error,
    /// The record, for a retry or a dead-letter queue.
    pub record: Box<ProducerRecord>,
}

impl std::fmt::Display for DeliveryError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a record for {} was not delivered: {}", self.record.topic, self.error)
    }
}

impl std::error::Error for DeliveryError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.error)
    }
}

/// Discards the record, so that `?` works in functions that return [`Error`].
impl From<DeliveryError> for Error {
    fn from(failure: DeliveryError) -> Error {
        failure.error
    }
}

/// The error of [`Producer::try_send`](crate::Producer::try_send). The record was not sent.
#[derive(Clone, Debug)]
pub enum TrySendError {
    /// `buffer.memory` is full. Try again after earlier records are acknowledged.
    Full(Box<ProducerRecord>),
    /// Trying again will not help, for example because the record is too large.
    Failed(DeliveryError),
}

impl std::fmt::Display for TrySendError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            TrySendError::Full(record) => {
                write!(f, "a record for {} was not sent: buffer.memory is full", record.topic)
            }
            TrySendError::Failed(failure) => failure.fmt(f),
        }
    }
}

impl std::error::Error for TrySendError {}

/// Discards the record. A full buffer becomes [`Error::TimedOut`], as from `send`.
impl From<TrySendError> for Error {
    fn from(error: TrySendError) -> Error {
        match error {
            TrySendError::Full(_) => Error::TimedOut { problem: Some(error.to_string()) },
            TrySendError::Failed(failure) => failure.error,
        }
    }
}

/// The acknowledgement of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordMetadata {
    /// The topic that the record was written to.
    pub topic: Text,
    /// The partition that the record was written to.
    pub partition: PartitionIndex,
    /// `None` with `acks=0`, or if the broker acknowledged a duplicate without its offset.
    pub offset: Option<Offset>,
    /// The record's timestamp, or the broker's if the topic uses `LogAppendTime`.
    pub timestamp: Timestamp,
    /// The key size in bytes, or `None` for a null key.
    pub serialized_key_size: Option<u32>,
    /// The value size in bytes, or `None` for a null value.
    pub serialized_value_size: Option<u32>,
}

/// Resolves when a record is acknowledged or has failed. Dropping it does not cancel the send.
#[derive(Debug)]
#[must_use = "the record is only queued: await this future, or commit its transaction, to confirm delivery"]
pub struct DeliveryFuture {
    batch: Arc<Batch>,
    index: i32,
    timestamp: Timestamp,
    sizes: (Option<u32>, Option<u32>),
    /// The index of this future's waker in the batch.
    waiting: Option<usize>,
}

impl DeliveryFuture {
    pub(super) fn new(batch: &Arc<Batch>, index: i32, timestamp: Timestamp, record: &ProducerRecord) -> DeliveryFuture {
        if index == 0 {
            // All records of a batch have the same topic.
            let _ = batch.topic.set(record.topic.detached());
        }
        let size = |part: &Option<bytes::Bytes>| part.as_ref().map(|it| u32::try_from(it.len()).unwrap_or(u32::MAX));
        let sizes = (size(&record.key), size(&record.value));
        DeliveryFuture { batch: batch.clone(), index, timestamp, sizes, waiting: None }
    }

    /// Blocks the thread until the record is acknowledged or has failed.
    pub fn wait(self) -> Result<RecordMetadata, Error> {
        crate::blocking::wait(self)
    }

    fn metadata(&self, outcome: &Outcome) -> Result<RecordMetadata, Error> {
        let part = outcome.iter().rev().find(|(first, _)| *first <= self.index);
        let (first, result) = part.ok_or(Error::Closed)?;
        let RecordLocation { partition, offset, append_time } = result.clone()?.plus(self.index - first);
        Ok(RecordMetadata {
            topic: self.batch.topic.get().cloned().unwrap_or_default(),
            partition,
            offset,
            timestamp: append_time.unwrap_or(self.timestamp),
            serialized_key_size: self.sizes.0,
            serialized_value_size: self.sizes.1,
        })
    }

    pub(super) fn call_back(&self, callback: Callback) {
        let copy = DeliveryFuture { batch: self.batch.clone(), waiting: None, ..*self };
        let mut waiting = lock(&self.batch.waiting);
        // `resolve` sets the outcome before it takes the waiters, so check it under the lock.
        let Some(outcome) = self.batch.outcome.get() else { return waiting.callbacks.push((copy, callback)) };
        drop(waiting);
        callback(self.metadata(outcome));
    }
}

impl Future for DeliveryFuture {
    type Output = Result<RecordMetadata, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let future = &mut *self;
        let outcome = std::task::ready!(future.batch.poll(&mut future.waiting, context));
        Poll::Ready(future.metadata(outcome))
    }
}

/// The location of the first record of each part of a batch, by that record's index. A batch is rarely split.
pub(super) type Outcome = Vec<(i32, Result<RecordLocation, Error>)>;

pub(crate) type Callback = Box<dyn FnOnce(Result<RecordMetadata, Error>) + Send>;

/// A batch's result, shared by the futures of its records.
#[derive(Debug, Default)]
pub(super) struct Batch {
    topic: OnceLock<Text>,
    outcome: OnceLock<Outcome>,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    wakers: Vec<Waker>,
    callbacks: Vec<(DeliveryFuture, Callback)>,
}

impl std::fmt::Debug for Waiting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} wakers, {} callbacks", self.wakers.len(), self.callbacks.len())
    }
}

impl Batch {
    fn poll(&self, slot: &mut Option<usize>, context: &mut Context<'_>) -> Poll<&Outcome> {
        if let Some(outcome) = self.outcome.get() {
            return Poll::Ready(outcome);
        }
        let mut waiting = lock(&self.waiting);
        // `resolve` sets the outcome before it takes the waiters, so check it again under the lock.
        if let Some(outcome) = self.outcome.get() {
            return Poll::Ready(outcome);
        }
        match *slot {
            Some(at) => waiting.wakers[at].clone_from(context.waker()),
            None => {
                *slot = Some(waiting.wakers.len());
                waiting.wakers.push(context.waker().clone());
            }
        }
        Poll::Pending
    }

    pub(super) async fn done(&self) {
        let mut slot = None;
        std::future::poll_fn(|context| self.poll(&mut slot, context).map(drop)).await;
    }

    pub(super) fn resolve(&self, outcome: Outcome) {
        // The first outcome wins.
        let outcome = self.outcome.get_or_init(|| outcome);
        let Waiting { wakers, callbacks } = std::mem::take(&mut *lock(&self.waiting));
        wakers.into_iter().for_each(Waker::wake);
        for (future, callback) in callbacks {
            crate::panics::call_back(|| callback(future.metadata(outcome)));
        }
    }
}
