//! Completes batches: delivery reports, failures and the delivery timeout.

use super::partition_queue::{Batch, PartitionQueue};
use super::{Producer, TransactionError};
use types::{ErrorCode, Instant, Now, Offset, PartitionIndex, Timestamp};

/// The partition and offset of a delivered record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordLocation {
    pub partition: PartitionIndex,
    /// Unknown with `acks=0`, and if the broker only reports the record as a duplicate.
    pub offset: Option<Offset>,
    /// When the broker appended the record, if the topic uses `LogAppendTime`.
    pub append_time: Option<Timestamp>,
}

impl RecordLocation {
    /// The location of the record `index` positions after this one.
    #[must_use]
    pub fn plus(self, index: i32) -> RecordLocation {
        RecordLocation { offset: self.offset.map(|offset| offset.plus(index.into())), ..self }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendError {
    /// The broker rejected the record.
    Refused { code: ErrorCode, message: Option<String> },
    /// `delivery.timeout.ms` has expired. If the record was sent, it may have been stored.
    TimedOut { was_sent: bool },
    /// The producer was closed before the record was delivered.
    Aborted,
    /// The record's transaction is not open, or has failed or been aborted.
    Transaction(TransactionError),
}

/// The delivery report of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery<T> {
    pub ticket: T,
    /// The number of records.
    pub count: i32,
    /// The location of its first record. A split batch has one entry per part, in order, each with its first record's
    /// index.
    pub results: Vec<(i32, Result<RecordLocation, SendError>)>,
}

impl<T> Delivery<T> {
    /// The result of the record at `index`.
    pub fn result(&self, index: i32) -> Result<RecordLocation, SendError> {
        let part = self.results.iter().rev().find(|(first, _)| *first <= index);
        let (first, result) = part.expect("the first part begins at the first record");
        Ok(result.clone()?.plus(index - first))
    }
}

/// Collects the results of a batch that was split because the broker found it too large.
#[derive(Debug)]
pub(super) struct SplitBatch<T> {
    pub(super) ticket: T,
    pub(super) count: i32,
    pub(super) left: i32,
    pub(super) results: Vec<(i32, Result<RecordLocation, SendError>)>,
}

impl<T: Default> Producer<T> {
    /// Fails all undelivered records. Those that were sent may still be stored.
    pub fn abort(&mut self) {
        self.fail_batches(PartitionQueue::take_all, &SendError::Aborted);
    }

    pub(super) fn fail_batches(&mut self, which: fn(&mut PartitionQueue<T>) -> Vec<Batch<T>>, error: &SendError) {
        for batch in self.topics.queues_mut().flat_map(which).collect::<Vec<_>>() {
            self.fail_batch(batch, error.clone());
        }
    }

    /// A batch that was sent has used up its sequence numbers, and so leaves a gap.
    pub(super) fn fail_batch(&mut self, batch: Batch<T>, error: SendError) {
        if batch.stamp.is_some() {
            self.spend_identity();
        }
        self.deliver(batch, Err(error));
    }

    pub fn poll_delivery(&mut self) -> Option<Delivery<T>> {
        self.deliveries.pop_front()
    }

    pub(super) fn expire(&mut self, now: Now) {
        for queue_id in self.topics.active.iter().copied().collect::<Vec<_>>() {
            let Some(queue) = self.topics.queue(queue_id) else { continue };
            for batch in queue.expired(now.at) {
                let was_sent = batch.stamp.is_some();
                self.fail_batch(batch, SendError::TimedOut { was_sent });
            }
        }
        self.expire_requests(now);
    }

    /// Fails the in-flight batches whose delivery timeout has expired. A later response is ignored.
    fn expire_requests(&mut self, now: Now) {
        let mut late = Vec::new();
        for request in self.requests.values_mut().filter(|request| request.deadline <= now.at) {
            request.deadline = Instant(u64::MAX);
            for sent in &request.batches {
                let Some(queue) = self.topics.queue(sent.queue_id) else { continue };
                match queue.deadline(sent.serial) {
                    at if at <= now.at => late.extend(queue.finish(sent.serial)),
                    at => request.deadline = request.deadline.min(at),
                }
            }
        }
        for batch in late {
            self.fail_batch(batch, SendError::TimedOut { was_sent: true });
        }
    }

    pub(super) fn deliver(&mut self, batch: Batch<T>, result: Result<RecordLocation, SendError>) {
        self.buffered_bytes -= batch.charged_bytes;
        self.buffered_records -= usize::try_from(batch.count).expect("a count is not negative");
        let (metrics, count) = (&mut self.metrics, u64::from(batch.count.unsigned_abs()));
        match &result {
            Ok(_) => {
                metrics.records_delivered += count;
                metrics.batches_delivered += 1;
                metrics.delivery_us_total += self.now.0.saturating_sub(batch.opened.0);
            }
            Err(error) => {
                metrics.records_failed += count;
                self.transaction.iter_mut().for_each(|transaction| transaction.fail_transaction(error));
            }
        }
        let Some((number, first)) = batch.part_of else {
            let results = vec![(0, result)];
            return self.deliveries.push_back(Delivery { ticket: batch.ticket, count: batch.count, results });
        };
        let split = self.split_batches.get_mut(&number).expect("it exists while any of its parts does");
        split.results.push((first, result));
        split.left -= batch.count;
        if split.left == 0
            && let Some(SplitBatch { ticket, count, mut results, .. }) = self.split_batches.remove(&number)
        {
            results.sort_by_key(|(first, _)| *first);
            self.deliveries.push_back(Delivery { ticket, count, results });
        }
    }
}
