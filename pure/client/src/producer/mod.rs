//! The producer's state machine: accumulates records into batches, sends them and reports their delivery.
//!
//! For throughput, up to five batches of a partition are in flight, and any of them may fail or go without a response.
//! The producer must still preserve their order and, with idempotence, store each record once. At its first send, a
//! batch gets a *stamp*: the producer id, the epoch and a sequence number. A broker stores stamps only in sequence, and
//! recognizes one that it has already stored. Three rules follow:
//!
//! - A batch that may be stored keeps its stamp, so that a retry cannot duplicate it.
//! - After a retriable error, a batch is resent before any that follows it, and retries go one at a time.
//! - A batch that fails for good leaves a gap in the sequence, which only a new epoch closes. That epoch begins once no
//!   batch has an unknown outcome. In a transaction, the batches behind the gap fail instead.
//!
//! A broker accepts any sequence from a producer that it does not know, so a partition's first batch goes alone.
//!
//! # Example
//!
//! The sequences 0 to 9 are stored, and the batches B (10 to 19) and C (20 to 29) are in flight. B fails with
//! `NOT_ENOUGH_REPLICAS`, and C therefore with `OUT_OF_ORDER_SEQUENCE_NUMBER`. B explains that gap, so both are resent
//! with their stamps: first B, and after its response C.
//!
//! If B is refused for good instead, the application gets its error. C's response then proves that C is not stored, so
//! C loses its stamp, and is sent again as the sequences 0 to 9 of the next epoch.

mod accumulator;
mod barriers;
mod delivery;
mod idempotence;
mod metrics;
mod options;
mod partition_queue;
mod partitioner;
mod producer_record;
mod responses;
mod sender;
mod topics;
mod transaction;
mod transaction_api;

pub use accumulator::{BufferUse, EnqueueError, Enqueued};
pub use delivery::{Delivery, RecordLocation, SendError};
pub use metrics::ProducerMetrics;
pub use options::{Acks, ProducerOptions};
pub use partitioner::{Partitioner, Partitioning, partition_of_key};
pub use producer_record::ProducerRecord;
pub use transaction::{Ending, ErrorGroup, TransactionError};

use crate::cluster::{Call, Cluster};
use crate::metadata::Partition;
use crate::{Event, Transmit};
use barriers::Barriers;
use delivery::SplitBatch;
use idempotence::Identity;
use partition_queue::{Batch, PartitionQueue};
use sender::InFlightRequest;
use std::collections::{BTreeMap, VecDeque};
use topics::Topics;
use transaction::Transaction;
use types::{ErrorCode, Instant, Now, PartitionIndex, Text};

/// A topic's index in `Topics`, and a partition.
type QueueId = (usize, PartitionIndex);

/// The producer engine. `T` is the caller's ticket for a batch, created with the batch and returned in its
/// [`Delivery`].
#[derive(Debug)]
pub struct Producer<T> {
    options: ProducerOptions,
    cluster: Cluster,
    identity: Identity,
    identity_failed: u32,
    identity_not_before: Instant,
    transaction: Option<Transaction>,
    topics: Topics<T>,
    requests: BTreeMap<Call, InFlightRequest>,
    barriers: Barriers,
    buffered_bytes: usize,
    buffered_records: usize,
    split_batches: BTreeMap<u64, SplitBatch<T>>,
    deliveries: VecDeque<Delivery<T>>,
    /// The partition that last refused a batch with a retriable error and a message, until it stores one.
    last_refusal: Option<(QueueId, String)>,
    metadata_epoch: u64,
    metrics: ProducerMetrics,
    /// The latest time that a caller has passed in.
    now: Instant,
}

impl<T: Default> Producer<T> {
    #[must_use]
    pub fn new(options: ProducerOptions) -> Producer<T> {
        let id = options.transactional_id.clone();
        let acks = if id.is_some() { Acks::All } else { options.acks };
        let idempotent = (options.idempotent || id.is_some()) && acks == Acks::All;
        Producer {
            transaction: id.map(|id| Transaction::new(id, options.transaction_timeout_ms)),
            cluster: Cluster::new(options.cluster.clone()),
            identity: if idempotent { Identity::Wanted } else { Identity::Disabled },
            options: ProducerOptions { acks, ..options },
            identity_failed: 0,
            identity_not_before: Instant(0),
            topics: Topics::default(),
            requests: BTreeMap::new(),
            barriers: Barriers::new(options.buffer_bytes),
            buffered_bytes: 0,
            buffered_records: 0,
            split_batches: BTreeMap::new(),
            deliveries: VecDeque::new(),
            last_refusal: None,
            metadata_epoch: 0,
            metrics: ProducerMetrics::default(),
            now: Instant(0),
        }
    }

    /// Sends all enqueued records without lingering.
    pub fn flush(&mut self, now: Now) {
        self.topics.queues_mut().for_each(PartitionQueue::skip_linger);
        self.drive(now);
    }

    /// The tickets of all undelivered batches.
    pub fn open(&self) -> impl Iterator<Item = &T> {
        let whole = |batch: &&Batch<T>| batch.part_of.is_none();
        let batches = self.topics.queues().flat_map(PartitionQueue::batches).filter(whole).map(|batch| &batch.ticket);
        batches.chain(self.split_batches.values().map(|split| &split.ticket))
    }

    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.buffered_bytes == 0
    }

    #[must_use]
    pub fn metrics(&self) -> ProducerMetrics {
        ProducerMetrics {
            records_buffered: self.buffered_records,
            bytes_buffered: self.buffered_bytes,
            bytes_buffered_max: self.options.buffer_bytes,
            requests_in_flight: self.requests.len(),
            ..self.metrics
        }
    }

    /// The partitions of a topic. Requests its metadata if it is unknown.
    pub fn partitions(&mut self, now: Now, topic: &Text) -> Result<Vec<Partition>, EnqueueError> {
        self.cluster.want(now.at, topic);
        match self.cluster.topic(topic) {
            Some(known) if !known.partitions.is_empty() => Ok(known.partitions.clone()),
            known => Err(EnqueueError::Unknown(known.map_or(ErrorCode::NONE, |known| known.error))),
        }
    }

    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.cluster.poll_transmit()
    }

    #[must_use]
    pub fn broker_stats(&self) -> Vec<crate::BrokerStats> {
        self.cluster.broker_stats()
    }

    pub fn handle(&mut self, now: Now, event: Event<'_>) {
        self.now = now.at;
        self.cluster.handle(now.at, event);
        self.handle_responses(now);
        self.forget(now);
        self.expire(now);
        self.drive(now);
        // With `acks=0`, a request completes as soon as it is sent, and no response will prompt the next one.
        while self.options.acks == Acks::None {
            let sent = self.metrics.requests_sent;
            self.handle_responses(now);
            self.drive(now);
            if self.metrics.requests_sent == sent {
                break;
            }
        }
    }

    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        let queues = self.topics.waiting().filter_map(|queue| queue.next_wake(self.now, self.options.linger_ms));
        let identity = matches!(self.identity, Identity::Wanted).then_some(self.identity_not_before);
        let identity = identity.filter(|at| *at > self.now && self.transaction.is_none());
        let transaction = self.transaction.as_ref().and_then(Transaction::next_wake).filter(|at| *at > self.now);
        let requests = self.requests.values().map(|request| request.deadline).filter(|at| at.0 != u64::MAX);
        queues.chain(identity).chain(transaction).chain(requests).chain(self.cluster.next_wake()).min()
    }

    /// Stops requesting metadata for topics that have been idle for `metadata.max.idle.ms`.
    fn forget(&mut self, now: Now) {
        if self.metadata_epoch == self.cluster.metadata_epoch() {
            return;
        }
        self.metadata_epoch = self.cluster.metadata_epoch();
        for state in &mut self.topics.states {
            if state.used_at.plus_ms(self.options.metadata_idle_ms_max) <= now.at && state.forget() {
                self.cluster.wanted.remove(&state.name);
            }
        }
    }
}

#[cfg(test)]
mod tests;
