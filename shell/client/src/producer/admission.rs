//! Passes records to the engine, at once or through their topic's [waiting queue](super::waiting).

use super::delivery::{Batch, Callback, DeliveryError, DeliveryFuture, TrySendError};
use super::state::{ProducerState, failed};
use super::waiting::{CHECK_INTERVAL_MS, Entry, Kind, Origin, PendingSend, Queue, is_missing};
use crate::error::Error;
use crate::panics;
use bytes::Bytes;
use client::{
    BufferUse, Ending, EnqueueError, ErrorCode, Instant, Now, PartitionIndex, ProducerRecord, RecordLocation,
    SendError, Text,
};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};

/// The memory that a record takes in a waiting queue, beyond its size in a batch.
const ENTRY_BYTES: usize = 640;
/// The same for each of its headers.
const HEADER_BYTES: usize = 128;

/// The result of an attempt to enqueue a record, or the reason to try again later.
type Attempt = Result<Result<DeliveryFuture, Error>, EnqueueError>;

/// A call of `send`.
pub(super) struct SendCall<'a> {
    pub(super) record: &'a ProducerRecord,
    /// Taken when the record is enqueued. That happens under the lock, so a partition's callbacks run in order.
    /// The mutex only keeps the future `Sync`.
    pub(super) callback: &'a mut Mutex<Option<Callback>>,
    pub(super) origin: fn() -> Origin,
    /// Its number in the waiting queue.
    pub(super) place: Option<u64>,
}

impl ProducerState {
    /// Enqueues the call's record if that is possible. If it `must_yield` to other tasks, it only keeps its place.
    pub(super) fn poll_send(
        &mut self,
        now: Now,
        call: &mut SendCall<'_>,
        waker: &Waker,
        must_yield: bool,
    ) -> Poll<Result<DeliveryFuture, Error>> {
        let (topic, callback) = (&call.record.topic, call.callback.get_mut().unwrap_or_else(PoisonError::into_inner));
        let number = match call.place {
            Some(number) => number,
            None => {
                if !must_yield
                    && self.waiting.get(topic).is_none_or(|queue| queue.lets_through((call.origin)()))
                    && let Ok(result) = self.offer(now, call.record, callback)
                {
                    return Poll::Ready(result);
                }
                let (deadline, kind) =
                    (now.at.plus_ms(self.block_ms), Kind::Pending(PendingSend::new((call.origin)())));
                *call.place.insert(self.wait(now, topic, Entry { deadline, partition: call.record.partition, kind }))
            }
        };
        let queue = self.waiting.get_mut(topic).expect("a queue exists while it has entries");
        let is_late = queue.entries[&number].deadline <= now.at;
        let is_turn = queue.on_poll(number, self.engine.cluster().topic(topic), waker);
        // Without a refusal, the queue is only waiting for tasks to run.
        let refusal = match is_turn {
            _ if must_yield => None,
            false => queue.refusal.clone(),
            true => match self.offer(now, call.record, callback) {
                Ok(result) => return Poll::Ready(result),
                Err(refusal) => Some(refusal),
            },
        };
        let Some(refusal) = refusal.filter(|_| is_late) else { return Poll::Pending };
        Poll::Ready(Err(self.blocked(topic, call.record.partition, &refusal)))
    }

    /// Removes a call that has ended or was cancelled. Returns the waker of the next one.
    pub(super) fn leave(&mut self, now: Now, topic: &Text, number: u64) -> Option<Waker> {
        let queue = self.waiting.get_mut(topic)?;
        queue.remove(number);
        if queue.entries.is_empty() {
            self.waiting.remove(topic);
            return None;
        }
        let (_, next) = queue.first(self.engine.cluster().topic(topic))?;
        if matches!(next.kind, Kind::Accepted(..)) {
            (self.may_admit, self.due_at) = (true, Some(now.at));
        }
        next.take_waker()
    }

    pub(super) fn try_send(&mut self, now: Now, record: ProducerRecord) -> Result<DeliveryFuture, TrySendError> {
        // The engine rejects a record that can never fit.
        if record.size_bytes() > self.record_bytes_max || !self.waiting.contains_key(&record.topic) {
            match self.offer_accepted(now, &record, &mut None) {
                Ok(Ok(future)) => return Ok(future),
                Ok(Err(error)) => return Err(TrySendError::Failed(DeliveryError { error, record: Box::new(record) })),
                Err(EnqueueError::Full) => return Err(TrySendError::Full(Box::new(record))),
                Err(EnqueueError::Unknown(_) | EnqueueError::Refused(_)) => {}
            }
        }
        // An empty buffer takes any record that the engine would.
        let (size, is_empty) = (waiting_bytes(&record), self.engine.is_idle() && self.accepted_records == 0);
        if !is_empty && !self.engine.has_room(size, self.accepted()) {
            return Err(TrySendError::Full(Box::new(record)));
        }
        let mut record = detached(&record);
        let (result, timestamp) = (Arc::<Batch>::default(), *record.timestamp.get_or_insert(now.wall));
        let future = DeliveryFuture::new(&result, 0, timestamp, &record);
        let (topic, deadline) = (record.topic.clone(), now.at.plus_ms(self.delivery_ms));
        self.accepted_bytes += size;
        self.accepted_records += 1;
        self.wait(now, &topic, Entry { deadline, partition: None, kind: Kind::Accepted(record, result) });
        Ok(future)
    }

    fn accepted(&self) -> BufferUse {
        BufferUse { bytes: self.accepted_bytes, records: self.accepted_records }
    }

    fn wait(&mut self, now: Now, topic: &Text, entry: Entry) -> u64 {
        self.last_number += 1;
        self.waiting.entry(topic.clone()).or_default().push(self.last_number, entry);
        self.check_at.get_or_insert(now.at.plus_ms(CHECK_INTERVAL_MS));
        self.last_number
    }

    /// Unlike `send`, `try_send` does not wait for a partition to be created.
    fn offer_accepted(&mut self, now: Now, record: &ProducerRecord, callback: &mut Option<Callback>) -> Attempt {
        let attempt = self.offer(now, record, callback);
        if attempt.is_ok() || !is_missing(self.engine.cluster().topic(&record.topic), record.partition) {
            return attempt;
        }
        let error = SendError::Refused { code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message: None };
        self.engine.fail_transaction(&error);
        Ok(Err(failed(error, None)))
    }

    fn offer(&mut self, now: Now, record: &ProducerRecord, callback: &mut Option<Callback>) -> Attempt {
        // An accepted record has its space already, and a send that is ahead of one must not wait for that space.
        let has_space = self.waiting.get(&record.topic).is_some_and(Queue::has_accepted);
        let held = if has_space { BufferUse::default() } else { self.accepted() };
        let refusal = match self.engine.send_beside(now, record, held) {
            Ok(taken) => {
                let future = DeliveryFuture::new(taken.ticket, taken.index, taken.timestamp, record);
                if let Some(wake) = taken.wake {
                    self.due_at = Some(self.due_at.map_or(wake, |due_at| due_at.min(wake)));
                }
                if let Some(callback) = callback.take() {
                    future.call_back(callback);
                }
                if let Some(queue) = self.waiting.get_mut(&record.topic) {
                    queue.refusal = None;
                }
                return Ok(Ok(future));
            }
            Err(refusal) => refusal,
        };
        self.due_at = Some(now.at);
        if let Some(error) = permanent(&refusal) {
            self.engine.fail_transaction(&error);
            return Ok(Err(failed(error, None)));
        }
        if let Some(queue) = self.waiting.get_mut(&record.topic) {
            queue.on_refused(refusal.clone());
        }
        Err(refusal)
    }

    /// Gives the first entries of each queue their turn, if one may succeed now or the periodic check is due.
    pub(super) fn admit(&mut self, now: Now) {
        let is_check = self.check_at.take_if(|at| *at <= now.at).is_some();
        if !std::mem::take(&mut self.may_admit) && !is_check {
            return;
        }
        if is_check {
            let problem = "the record was still waiting for metadata or buffer space after delivery.timeout.ms";
            self.fail_accepted(now.at, &Error::TimedOut { problem: Some(self.with_cause(problem)) });
            for (topic, queue) in &mut self.waiting {
                queue.check(now.at, self.engine.cluster().topic(topic), &mut self.completions.wakers);
            }
        }
        for topic in Vec::from_iter(self.waiting.keys().cloned()) {
            while self.admit_first(now, &topic).is_some() {}
        }
        self.waiting.retain(|_, queue| !queue.entries.is_empty());
        if !self.waiting.is_empty() {
            self.check_at.get_or_insert(now.at.plus_ms(CHECK_INTERVAL_MS));
        }
        if self.commits_accepted {
            // The caller's next attempt gets the result.
            let _ = self.end_transaction(now, Ending::Commit);
        }
        if self.flushes_accepted {
            self.flush(now);
        }
    }

    /// Returns `None` unless the first entry was an accepted record, and has left the queue.
    fn admit_first(&mut self, now: Now, topic: &Text) -> Option<()> {
        let (number, entry) = self.waiting.get_mut(topic)?.first(self.engine.cluster().topic(topic))?;
        self.completions.wakers.extend(entry.take_waker());
        let Kind::Accepted(record, result) = &entry.kind else { return None };
        let (record, result) = (record.clone(), result.clone());
        let forward: Callback = Box::new(move |stored| {
            let location = stored.map(|stored| RecordLocation {
                partition: stored.partition,
                offset: stored.offset,
                append_time: Some(stored.timestamp),
            });
            result.resolve(vec![(0, location)]);
        });
        let error = match panics::catch(|| self.offer_accepted(now, &record, &mut Some(forward))) {
            Ok(attempt) => attempt.ok()?.err(),
            Err(panic) => {
                let why = format!("the partitioner panicked: {}", panics::message(&panic));
                Some(Error::refused(ErrorCode::INVALID_RECORD, &why))
            }
        };
        self.remove_accepted(topic, number, error);
        Some(())
    }

    /// Fails the accepted records whose deadline is not after `until`.
    pub(super) fn fail_accepted(&mut self, until: Instant, error: &Error) {
        let mut failing = Vec::new();
        for (topic, queue) in &self.waiting {
            let late = queue.accepted().take_while(|(_, deadline, _)| *deadline <= until);
            failing.extend(late.map(|(number, ..)| (topic.clone(), number)));
        }
        for (topic, number) in failing {
            self.remove_accepted(&topic, number, Some(error.clone()));
        }
        self.waiting.retain(|_, queue| !queue.entries.is_empty());
    }

    fn remove_accepted(&mut self, topic: &Text, number: u64, error: Option<Error>) {
        let entry = self.waiting.get_mut(topic).and_then(|queue| queue.remove(number));
        let Some(Entry { kind: Kind::Accepted(record, result), .. }) = entry else { return };
        self.accepted_bytes -= waiting_bytes(&record);
        self.accepted_records -= 1;
        if let Some(error) = error {
            self.accepted_failed += 1;
            self.engine.fail_transaction(&SendError::TimedOut { was_sent: false });
            self.completions.batches.push((result, vec![(0, Err(error))]));
        }
    }

    /// The error for a call that timed out waiting for metadata or buffer space.
    pub(super) fn blocked(&self, topic: &Text, partition: Option<PartitionIndex>, refusal: &EnqueueError) -> Error {
        self.timed_out(&match (refusal, partition) {
            (EnqueueError::Unknown(code), _) if !code.is_ok() => return Error::of_code(*code),
            (EnqueueError::Unknown(_), Some(partition)) => {
                format!("the metadata has no partition {partition} of topic `{topic}`")
            }
            (EnqueueError::Unknown(_), None) => format!("no metadata for topic `{topic}`"),
            (EnqueueError::Full | EnqueueError::Refused(_), _) => "buffer.memory is full".to_owned(),
        })
    }

    pub(super) fn timed_out(&self, what: &str) -> Error {
        Error::TimedOut { problem: Some(self.with_cause(&format!("{what} after max.block.ms ({} ms)", self.block_ms))) }
    }

    fn with_cause(&self, problem: &str) -> String {
        self.last_problem.as_ref().map_or_else(|| problem.to_owned(), |cause| format!("{problem}; {cause}"))
    }
}

/// What an accepted record takes of `buffer.memory`.
fn waiting_bytes(record: &ProducerRecord) -> usize {
    record.size_bytes() + ENTRY_BYTES + 2 * record.topic.len() + HEADER_BYTES * record.headers.len()
}

/// Copies a record's contents. They may be slices of much larger buffers, which `buffer.memory` would not count.
fn detached(record: &ProducerRecord) -> ProducerRecord {
    let copy = |part: &Option<Bytes>| part.as_deref().map(Bytes::copy_from_slice);
    ProducerRecord {
        topic: record.topic.detached(),
        key: copy(&record.key),
        value: copy(&record.value),
        headers: record.headers.iter().map(|(name, value)| (name.detached(), copy(value))).collect(),
        ..*record
    }
}

/// The error, if waiting does not fix this refusal.
pub(super) fn permanent(refusal: &EnqueueError) -> Option<SendError> {
    match refusal {
        EnqueueError::Refused(error) => Some(error.clone()),
        EnqueueError::Unknown(code @ (ErrorCode::INVALID_TOPIC_EXCEPTION | ErrorCode::TOPIC_AUTHORIZATION_FAILED)) => {
            Some(SendError::Refused { code: *code, message: None })
        }
        EnqueueError::Unknown(_) | EnqueueError::Full => None,
    }
}
