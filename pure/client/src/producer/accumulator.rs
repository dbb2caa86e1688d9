//! Validates a record, chooses its partition and appends it to a batch, within `buffer.memory`.

use super::idempotence::Identity;
use super::partition_queue::PartitionQueue;
use super::transaction::Transaction;
use super::{Producer, ProducerRecord, QueueId, SendError};
use types::{ErrorCode, Instant, Now, PartitionIndex, Timestamp};

/// Why a record was not enqueued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EnqueueError {
    /// `buffer.memory` is exhausted until records are delivered.
    Full,
    /// The topic or the record's partition is not known yet. Holds the topic's error in the last metadata response.
    Unknown(ErrorCode),
    /// The record can never be enqueued.
    Refused(SendError),
}

/// The part of the buffer that is taken by records which the caller holds until the engine can enqueue them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BufferUse {
    pub bytes: usize,
    pub records: usize,
}

/// An enqueued record.
#[derive(Debug)]
pub struct Enqueued<'a, T> {
    pub partition: PartitionIndex,
    /// The caller's state for its batch, which is returned with the batch's delivery.
    pub ticket: &'a mut T,
    /// Its index in the batch.
    pub index: i32,
    pub timestamp: Timestamp,
    /// When `handle` must be called for this record, if that is earlier than before.
    pub wake: Option<Instant>,
}

impl<T: Default> Producer<T> {
    /// Enqueues a record. `poll_delivery` returns its result with its batch's ticket. Only `handle` sends requests.
    pub fn send(&mut self, now: Now, message: &ProducerRecord) -> Result<Enqueued<'_, T>, EnqueueError> {
        self.send_beside(now, message, BufferUse::default())
    }

    /// Whether the buffer has space for one more record of this size, beside those that the caller holds.
    #[must_use]
    pub fn has_room(&self, size: usize, held: BufferUse) -> bool {
        self.buffered_bytes + held.bytes + size <= self.options.buffer_bytes
            && self.buffered_records + held.records < self.options.buffer_records_max
    }

    /// As `send`, with a part of the buffer taken.
    pub fn send_beside(
        &mut self,
        now: Now,
        message: &ProducerRecord,
        held: BufferUse,
    ) -> Result<Enqueued<'_, T>, EnqueueError> {
        if let Some(Err(error)) = self.transaction.as_ref().map(Transaction::check_open) {
            return Err(EnqueueError::Refused(SendError::Transaction(error)));
        }
        let codec = self.options.codec.0;
        if !codec.is_enabled() {
            let message = Some(format!("{codec} compression is not in this build: enable the `{codec}` feature"));
            let code = ErrorCode::UNSUPPORTED_COMPRESSION_TYPE;
            return Err(EnqueueError::Refused(SendError::Refused { code, message }));
        }
        let size = message.size_bytes();
        if size > self.options.request_bytes_max.min(self.options.buffer_bytes) {
            return Err(EnqueueError::Refused(self.too_large(size)));
        }
        if !self.has_room(size, held) {
            // Lingering batches hold the memory that the caller is waiting for.
            self.topics.queues_mut().for_each(PartitionQueue::skip_linger);
            return Err(EnqueueError::Full);
        }
        let at = self.topics.find(&message.topic);
        let topic = &mut self.topics.states[at];
        topic.used_at = now.at;
        if topic.epoch != self.cluster.metadata_epoch() || topic.count == 0 {
            self.cluster.want(now.at, &topic.name);
            topic.update(now.at, &self.cluster);
        }
        let count = topic.count;
        if message.partition.map_or(count < 1, |partition| !(0..count).contains(&partition.0)) {
            self.cluster.refresh_soon(now.at);
            let code = self.cluster.topic(&message.topic).map_or(ErrorCode::NONE, |known| known.error);
            let limit = topic.unknown_since.zip(self.options.missing_topic_ms_max);
            if code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION && limit.is_some_and(|(at, ms)| at.plus_ms(ms) <= now.at) {
                let message = Some(format!("topic `{}` does not exist", message.topic));
                return Err(EnqueueError::Refused(SendError::Refused { code, message }));
            }
            return Err(EnqueueError::Unknown(code));
        }
        let partition = match message.partition {
            Some(partition) => partition,
            None => topic.partition(now.at, message, size, &self.options, &mut self.cluster).map_err(|why| {
                let code = ErrorCode::INVALID_RECORD;
                EnqueueError::Refused(SendError::Refused { code, message: Some(why) })
            })?,
        };
        let queue_id = (at, partition);
        let (index, is_ready_sooner) = topic.queue(partition).append(now, message, size, &self.options);
        self.buffered_bytes += size;
        self.buffered_records += 1;
        let name = &self.topics.states[at].name;
        let is_added = index == 0 && self.transaction.as_mut().is_some_and(|open| open.add(name, partition));
        let mut wake = if is_ready_sooner { self.schedule(now.at, queue_id) } else { None };
        if is_added {
            wake = Some(now.at);
        }
        Ok(Enqueued {
            partition,
            ticket: self.topics.states[at].queue(partition).last_ticket(),
            index,
            timestamp: message.timestamp.unwrap_or(now.wall),
            wake,
        })
    }

    fn too_large(&self, size: usize) -> SendError {
        let (request, buffer) = (self.options.request_bytes_max, self.options.buffer_bytes);
        let message =
            format!("the record is too large ({size} bytes): max.request.size is {request}, buffer.memory is {buffer}");
        SendError::Refused { code: ErrorCode::MESSAGE_TOO_LARGE, message: Some(message) }
    }

    /// When to wake for a batch that was just started or filled.
    fn schedule(&mut self, now: Instant, queue_id: QueueId) -> Option<Instant> {
        self.topics.active.insert(queue_id);
        if !matches!(self.identity, Identity::Disabled | Identity::Known(..)) {
            return Some(now);
        }
        let queue = self.topics.queue(queue_id)?;
        if !queue.is_due(now, true, &self.options) {
            return queue.next_wake(now, self.options.linger_ms);
        }
        let name = &self.topics.states[queue_id.0].name;
        let leader = self.cluster.partition(name, queue_id.1)?.leader?;
        // With the maximum of requests in flight, the batch waits for the next response instead.
        let is_busy = self.cluster.load(now, leader).is_some_and(|load| load >= self.options.in_flight_max);
        (!is_busy).then_some(now)
    }
}
