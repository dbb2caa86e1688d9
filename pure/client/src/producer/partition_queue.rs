//! One partition's queued and in-flight batches, with their order and sequence numbers.

use super::{ProducerMetrics, ProducerOptions, ProducerRecord};
use crate::error_codes::is_retriable;
use bytes::Bytes;
use record::{Builder, Template};
use std::collections::VecDeque;
use types::{ErrorCode, Instant, Now, ProducerEpoch, ProducerId, Sequence};

/// The most in-flight batches of one partition: as many as a broker remembers per idempotent producer.
const IN_FLIGHT_MAX: u64 = 5;
/// The gap between the serials of consecutive batches, which leaves room for the parts of a split batch.
const SPAN: u64 = 1 << 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub sequence: Sequence,
}

#[derive(Debug)]
enum Content {
    Filling(Builder),
    Built(Bytes),
}

#[derive(Debug)]
pub struct Batch<T> {
    /// Orders the batches of a partition.
    pub serial: u64,
    /// The number of serials, starting at its own, that are reserved for its parts.
    span: u64,
    content: Content,
    pub count: i32,
    /// The id of the split batch that it is a part of, and the index of its first record there.
    pub part_of: Option<(u64, i32)>,
    /// The caller's state for this batch.
    pub ticket: T,
    pub charged_bytes: usize,
    /// The size of the last record, as an estimate for the next.
    last_bytes: usize,
    /// A caller is waiting for it, so it does not linger.
    skips_linger: bool,
    pub opened: Instant,
    deadline: Instant,
    /// Set from the first send on: the batch may be stored with this stamp.
    pub stamp: Option<Stamp>,
    not_before: Instant,
    /// How often it has failed before.
    pub failed: u32,
}

impl<T> Batch<T> {
    fn size_bytes(&self) -> usize {
        match &self.content {
            Content::Filling(builder) => builder.size_bytes(),
            Content::Built(bytes) => bytes.len(),
        }
    }

    fn has_room(&self, size: usize, options: &ProducerOptions) -> bool {
        self.count < options.batch_records_max
            && matches!(&self.content, Content::Filling(builder) if builder.size_bytes() + size <= options.batch_bytes)
    }

    /// Builds the bytes to send, with this producer id, epoch and sequence.
    fn seal(&mut self, stamp: Stamp) -> Bytes {
        let Stamp { id, epoch, sequence } = stamp;
        let bytes = match std::mem::replace(&mut self.content, Content::Built(Bytes::new())) {
            Content::Filling(mut builder) => {
                builder.set_producer(id, epoch, sequence);
                builder.finish()
            }
            Content::Built(bytes) if self.stamp == Some(stamp) => bytes,
            Content::Built(bytes) => {
                record::with_producer(&bytes, id, epoch, sequence).expect("the builder produces a complete batch")
            }
        };
        self.stamp = Some(stamp);
        self.content = Content::Built(bytes.clone());
        bytes
    }
}

/// What a response means for the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Stored,
    Again,
    /// It was not stored, and cannot be with this stamp.
    OutOfOrder,
    Refused,
}

#[derive(Debug, Default)]
pub struct PartitionQueue<T> {
    /// In order. The last one may still accept records.
    queue: VecDeque<Batch<T>>,
    in_flight: Vec<Batch<T>>,
    next_sequence: i32,
    /// The sequence that follows the last batch known to be stored.
    stored_sequence: i32,
    /// The broker has stored a batch in this epoch, so it would detect a sequence gap.
    is_known: bool,
    next_serial: u64,
}

impl<T: Default> PartitionQueue<T> {
    /// Appends a record of this size. Returns its index in its batch, and whether a batch can now be sent sooner.
    pub fn append(
        &mut self,
        now: Now,
        message: &ProducerRecord,
        size: usize,
        options: &ProducerOptions,
    ) -> (i32, bool) {
        let is_new = !self.queue.back().is_some_and(|batch| batch.has_room(size, options));
        let was_full = is_new && self.queue.len() == 1 && self.is_full(options);
        if is_new {
            self.open(now.at, options);
        }
        let batch = self.queue.back_mut().expect("there is one now");
        let Content::Filling(builder) = &mut batch.content else { unreachable!("a batch that fits is filling") };
        let headers: Vec<(&[u8], Option<&[u8]>)> =
            message.headers.iter().map(|(name, value)| (&name.as_bytes()[..], value.as_deref())).collect();
        let timestamp = message.timestamp.unwrap_or(now.wall);
        builder.append(timestamp, message.key.as_deref(), message.value.as_deref(), &headers);
        let index = batch.count;
        batch.count += 1;
        batch.charged_bytes += size;
        batch.last_bytes = size;
        let is_filled = !batch.has_room(size, options);
        let is_ready_sooner = if is_new { !was_full } else { is_filled && self.queue.len() == 1 };
        (index, is_ready_sooner)
    }

    fn open(&mut self, now: Instant, options: &ProducerOptions) {
        let (codec, level) = options.codec;
        let transactional = options.transactional_id.is_some();
        let builder = Builder::new(Template { codec, level, transactional, ..Template::default() });
        let serial = self.next_serial;
        self.next_serial += SPAN;
        self.queue.push_back(Batch {
            serial,
            span: SPAN,
            content: Content::Filling(builder),
            count: 0,
            part_of: None,
            ticket: T::default(),
            charged_bytes: 0,
            last_bytes: 0,
            skips_linger: false,
            opened: now,
            deadline: now.plus_ms(options.delivery_timeout_ms),
            stamp: None,
            not_before: Instant(0),
            failed: 0,
        });
    }
}

impl<T: Default> PartitionQueue<T> {
    /// Splits a batch that the broker found too large, and requeues both halves. They join its family if it is already
    /// a part, or else start `family`, whose ticket and record count are returned. `None` if it cannot be split
    /// further.
    pub fn split(&mut self, serial: u64, level: i32, family: u64) -> Option<Option<(T, i32)>> {
        let is_it = |batch: &Batch<T>| batch.serial == serial && batch.count > 1 && batch.span > 1;
        let at = self.in_flight.iter().position(is_it)?;
        let Content::Built(bytes) = &self.in_flight[at].content else { return None };
        let [first, second] = record::halve(bytes, level).ok()?;
        let mut whole = self.in_flight.remove(at);
        let new_family = whole.part_of.is_none().then(|| (std::mem::take(&mut whole.ticket), whole.count));
        let (family, begin) = whole.part_of.unwrap_or((family, 0));
        let (count, span, charged_bytes) = (whole.count / 2, whole.span / 2, whole.charged_bytes / 2);
        let follows = |stamp: Stamp| match stamp.sequence {
            Sequence::NONE => stamp,
            sequence => Stamp { sequence: sequence.plus(count), ..stamp },
        };
        let rest = Batch {
            serial: serial + span,
            span,
            content: Content::Built(second),
            count: whole.count - count,
            part_of: Some((family, begin + count)),
            ticket: T::default(),
            charged_bytes: whole.charged_bytes - charged_bytes,
            stamp: whole.stamp.map(follows),
            ..whole
        };
        let (content, part_of) = (Content::Built(first), Some((family, begin)));
        self.wait(Batch { span, content, count, part_of, charged_bytes, ..whole });
        self.wait(rest);
        Some(new_family)
    }
}

impl<T> PartitionQueue<T> {
    /// Whether a record of this size fits into an open batch.
    pub fn takes_another(&self, size: usize, options: &ProducerOptions) -> bool {
        self.queue.back().is_some_and(|batch| batch.has_room(size, options))
    }

    /// The ticket of the batch that a record was just appended to.
    pub fn last_ticket(&mut self) -> &mut T {
        &mut self.queue.back_mut().expect("a record was just added").ticket
    }

    /// Whether the first batch will take no more records.
    fn is_full(&self, options: &ProducerOptions) -> bool {
        let is_filled = |batch: &Batch<T>| !batch.has_room(batch.last_bytes, options);
        self.queue.len() > 1 || self.queue.front().is_some_and(is_filled)
    }

    pub fn take_all(&mut self) -> Vec<Batch<T>> {
        self.queue.drain(..).chain(self.in_flight.drain(..)).collect()
    }

    /// Removes the batches that were never sent.
    pub fn take_unsent(&mut self) -> Vec<Batch<T>> {
        let all = std::mem::take(&mut self.queue);
        let (sent, unsent): (VecDeque<_>, VecDeque<_>) = all.into_iter().partition(|batch| batch.stamp.is_some());
        self.queue = sent;
        unsent.into()
    }

    /// The queued and in-flight batches.
    pub fn batches(&self) -> impl Iterator<Item = &Batch<T>> {
        self.queue.iter().chain(&self.in_flight)
    }

    /// The number of queued batches.
    pub fn waiting(&self) -> usize {
        self.queue.len()
    }

    /// Whether the broker seems unavailable: a ready batch has waited for `partitioner.availability.timeout.ms`.
    pub fn is_stuck(&self, now: Instant, options: &ProducerOptions) -> bool {
        let wait_ms = options.linger_ms.saturating_add(options.availability_timeout_ms);
        let waits = |front: &Batch<T>| front.opened.plus_ms(wait_ms) < now;
        options.availability_timeout_ms > 0 && self.queue.front().is_some_and(waits)
    }

    /// Makes the queued batches ready without lingering.
    pub fn skip_linger(&mut self) {
        self.queue.iter_mut().for_each(|batch| batch.skips_linger = true);
    }

    /// Whether a batch can be sent now. Retries go first and one at a time; a new batch needs a producer id.
    pub fn is_due(&self, now: Instant, may_stamp: bool, options: &ProducerOptions) -> bool {
        let Some(front) = self.queue.front() else { return false };
        let is_alone = front.failed > 0 || front.stamp.is_some() || self.in_flight.iter().any(|batch| batch.failed > 0);
        // Brokers remember only a producer's last few batches. An unacknowledged one may be retried after a leader
        // change, so no batch may be too far ahead of it, whatever became of those in between.
        let oldest = self.in_flight.iter().map(|batch| batch.serial).min().unwrap_or(front.serial);
        types::mark!(
            "batch-far-ahead-of-unanswered",
            (self.in_flight.len() as u64) < IN_FLIGHT_MAX
                && (front.serial / SPAN).saturating_sub(oldest / SPAN) >= IN_FLIGHT_MAX
        );
        types::mark!("first-batch-retried-before-second", !self.is_known && front.failed > 0 && self.queue.len() > 1);
        // A broker accepts any sequence from a producer that it does not know. If the first batch failed and the second
        // were stored, the first would be out of order forever, and both would have to be resent in a new epoch.
        let in_flight_max = if self.is_known || self.next_sequence == 0 { IN_FLIGHT_MAX } else { 1 };
        if now < front.not_before
            || (front.serial / SPAN).saturating_sub(oldest / SPAN) >= in_flight_max
            || is_alone && !self.in_flight.is_empty()
            || front.stamp.is_none() && !may_stamp
        {
            return false;
        }
        front.skips_linger || self.is_full(options) || front.opened.plus_ms(options.linger_ms) <= now
    }

    /// Moves the first batch in flight if it fits in `room`. Returns its serial and its bytes.
    pub fn take(
        &mut self,
        now: Instant,
        identity: Option<(ProducerId, ProducerEpoch)>,
        room: usize,
        metrics: &mut ProducerMetrics,
    ) -> Option<(u64, Bytes)> {
        let mut batch = self.queue.pop_front_if(|batch| batch.size_bytes() <= room)?;
        let (id, epoch) = identity.unwrap_or((ProducerId::NONE, ProducerEpoch::NONE));
        let stamp = match (batch.stamp, identity) {
            (Some(stamp), _) => stamp,
            (None, None) => Stamp { id, epoch, sequence: Sequence::NONE },
            (None, Some(_)) => {
                let sequence = Sequence(self.next_sequence);
                self.next_sequence = sequence.plus(batch.count).0;
                Stamp { id, epoch, sequence }
            }
        };
        let (is_new, plain_bytes) = (batch.stamp.is_none(), batch.size_bytes());
        let bytes = batch.seal(stamp);
        if is_new {
            let queue_us = now.0.saturating_sub(batch.opened.0);
            metrics.records_sent += u64::from(batch.count.unsigned_abs());
            metrics.batches_sent += 1;
            metrics.bytes_sent += bytes.len() as u64;
            metrics.plain_bytes_sent += plain_bytes as u64;
            metrics.queue_us_total += queue_us;
            metrics.queue_us_max = metrics.queue_us_max.max(queue_us);
        }
        let serial = batch.serial;
        self.in_flight.push(batch);
        Some((serial, bytes))
    }

    /// Removes a batch that the broker has stored.
    pub fn stored(&mut self, serial: u64) -> Option<Batch<T>> {
        self.is_known = true;
        let batch = self.finish(serial)?;
        if let Some(stamp) = batch.stamp.filter(|stamp| stamp.sequence != Sequence::NONE) {
            self.stored_sequence = stamp.sequence.plus(batch.count).0;
        }
        Some(batch)
    }

    /// Removes an in-flight batch whose result is final.
    pub fn finish(&mut self, serial: u64) -> Option<Batch<T>> {
        let at = self.in_flight.iter().position(|batch| batch.serial == serial)?;
        Some(self.in_flight.remove(at))
    }

    pub fn in_flight(&self, serial: u64) -> Option<&Batch<T>> {
        self.in_flight.iter().find(|batch| batch.serial == serial)
    }

    /// The delivery deadline of an in-flight batch; never for any other.
    pub fn deadline(&self, serial: u64) -> Instant {
        self.in_flight(serial).map_or(Instant(u64::MAX), |batch| batch.deadline)
    }

    /// Requeues a batch for a retry with the same stamp. Returns its record count.
    pub fn put_back(&mut self, serial: u64, not_before: Instant) -> u64 {
        let Some(mut batch) = self.finish(serial) else { return 0 };
        let count = u64::from(batch.count.unsigned_abs());
        batch.failed += 1;
        batch.not_before = not_before;
        self.wait(batch);
        count
    }

    /// Inserts a batch in sending order: retries come first.
    fn wait(&mut self, batch: Batch<T>) {
        let turn = |batch: &Batch<T>| (batch.stamp.is_none(), batch.serial);
        let at = self.queue.iter().position(|waiting| turn(&batch) < turn(waiting)).unwrap_or(self.queue.len());
        self.queue.insert(at, batch);
    }

    /// Clears the stamp of a queued batch that the broker did not store. It is resent with a new one, after the batches
    /// with unknown outcomes: those may be stored even so, if the records before them were deleted, and must not be
    /// duplicated.
    pub fn clear_stamp(&mut self, serial: u64) {
        let Some(at) = self.queue.iter().position(|batch| batch.serial == serial) else { return };
        let batch = Batch { stamp: None, ..self.queue.remove(at).expect("it exists") };
        self.wait(batch);
    }

    pub fn verdict(&self, serial: u64, code: ErrorCode) -> Verdict {
        match code {
            ErrorCode::NONE | ErrorCode::DUPLICATE_SEQUENCE_NUMBER => Verdict::Stored,
            ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER | ErrorCode::UNKNOWN_PRODUCER_ID => {
                // If an earlier batch is still outstanding, that one is the gap.
                let is_earlier = |batch: &Batch<T>| batch.serial < serial && batch.stamp.is_some();
                if self.queue.iter().any(is_earlier) || self.in_flight.iter().any(is_earlier) {
                    Verdict::Again
                } else {
                    Verdict::OutOfOrder
                }
            }
            ErrorCode::INVALID_PRODUCER_EPOCH => Verdict::OutOfOrder,
            code if is_retriable(code) => Verdict::Again,
            _ => Verdict::Refused,
        }
    }

    /// Whether no batch has an unknown outcome.
    pub fn is_certain(&self) -> bool {
        self.in_flight.is_empty() && self.queue.iter().all(|batch| batch.stamp.is_none())
    }

    /// Restarts the sequence numbers for a new epoch.
    pub fn restart_sequence(&mut self) {
        (self.next_sequence, self.stored_sequence) = (0, 0);
        self.is_known = false;
    }

    /// Reuses the sequence numbers of batches that are known not to be stored.
    pub fn rewind_sequence(&mut self) {
        self.next_sequence = self.stored_sequence;
    }

    /// Removes the queued batches whose delivery timeout has expired.
    pub fn expired(&mut self, now: Instant) -> Vec<Batch<T>> {
        let mut late = Vec::new();
        while let Some(at) =
            self.oldest().into_iter().find(|at| self.queue.get(*at).is_some_and(|it| it.deadline <= now))
        {
            late.extend(self.queue.remove(at));
        }
        late
    }

    /// The indexes of the first retried batch and the first unsent one. Each has the earliest deadline of its kind.
    fn oldest(&self) -> [usize; 2] {
        [0, self.queue.partition_point(|batch| batch.stamp.is_some())]
    }

    /// The next linger, backoff or delivery deadline.
    pub fn next_wake(&self, now: Instant, linger_ms: u64) -> Option<Instant> {
        let front = self.queue.front()?;
        let turn = front.not_before.max(front.opened.plus_ms(linger_ms));
        let deadline = self.oldest().iter().filter_map(|at| Some(self.queue.get(*at)?.deadline)).min()?;
        Some(if turn > now { turn.min(deadline) } else { deadline })
    }
}
