//! Handles responses: acknowledges, retries, splits or fails each batch.

use super::delivery::SplitBatch;
use super::idempotence::Identity;
use super::partition_queue::{PartitionQueue, Verdict};
use super::sender::InFlightBatch;
use super::transaction::Context;
use super::{Producer, QueueId, RecordLocation, SendError};
use crate::cluster::Failure;
use record::Codec;
use types::{ErrorCode, Now, Offset, Timestamp};
use wire::Response;

impl<T: Default> Producer<T> {
    /// A broker's explanation of an error that is being retried, which is the likely cause of a delivery timeout.
    #[must_use]
    pub fn last_refusal(&self) -> Option<&str> {
        self.last_refusal.as_ref().map(|(_, why)| why.as_str())
    }

    pub(super) fn handle_responses(&mut self, now: Now) {
        for (call, result) in self.cluster.take_results() {
            let before = self.identity;
            let context = Context { now: now.at, cluster: &mut self.cluster, identity: &mut self.identity };
            if self.transaction.as_mut().is_some_and(|transaction| transaction.on_response(context, call, &result)) {
                if self.identity.pair() != before.pair() {
                    self.topics.queues_mut().for_each(PartitionQueue::restart_sequence);
                } else if self.identity != before {
                    self.topics.queues_mut().for_each(PartitionQueue::rewind_sequence);
                }
            } else if self.identity == Identity::Requested(call) {
                self.on_producer_id(now, &result);
            } else if let Some(request) = self.requests.remove(&call) {
                self.on_produce_response(now, request.batches, result);
            } else {
                self.barriers.on_result(call, result.is_ok());
            }
        }
    }

    fn on_produce_response(&mut self, now: Now, mut open: Vec<InFlightBatch>, result: Result<Response, Failure>) {
        let mut code = ErrorCode::NETWORK_EXCEPTION;
        match result {
            Ok(Response::Produce(response)) => {
                for topic in &response.responses {
                    for partition_response in &topic.partition_responses {
                        let is_topic = |sent: &InFlightBatch| match topic.name.is_empty() {
                            true => sent.topic == topic.topic_id,
                            false => self.topics.states[sent.queue_id.0].name == topic.name,
                        };
                        let is_match =
                            |sent: &InFlightBatch| sent.queue_id.1.0 == partition_response.index && is_topic(sent);
                        if let Some(at) = open.iter().position(is_match) {
                            let InFlightBatch { queue_id, serial, .. } = open.remove(at);
                            self.on_partition_response(now, queue_id, serial, partition_response);
                        }
                    }
                }
            }
            Err(Failure::Unanswered) => {
                for InFlightBatch { queue_id, serial, .. } in std::mem::take(&mut open) {
                    if let Some(batch) = self.topics.queue(queue_id).and_then(|queue| queue.finish(serial)) {
                        self.deliver(
                            batch,
                            Ok(RecordLocation { partition: queue_id.1, offset: None, append_time: None }),
                        );
                    }
                }
            }
            Ok(_) => {}
            Err(Failure::Unsupported) => {
                let (code, why) = match self.options.codec.0 {
                    Codec::Zstd => (
                        ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
                        "zstd requires Kafka 2.1 or newer: change compression.type",
                    ),
                    _ => (ErrorCode::UNSUPPORTED_VERSION, "producing requires Kafka 0.11 or newer"),
                };
                for InFlightBatch { queue_id, serial, .. } in std::mem::take(&mut open) {
                    self.refuse(queue_id, serial, code, Some(why.to_owned()));
                }
            }
            Err(failure) => {
                if failure == Failure::TimedOut {
                    code = ErrorCode::REQUEST_TIMED_OUT;
                }
                self.cluster.refresh_soon(now.at);
            }
        }
        for InFlightBatch { queue_id, serial, .. } in open {
            self.retry(now, queue_id, serial, code);
        }
    }

    /// Fails a batch, unless it is no longer in flight.
    fn refuse(&mut self, queue_id: QueueId, serial: u64, code: ErrorCode, message: Option<String>) {
        if let Some(batch) = self.topics.queue(queue_id).and_then(|queue| queue.finish(serial)) {
            self.fail_batch(batch, SendError::Refused { code, message });
        }
    }

    /// Requeues a batch, or fails it with `code` if `retries` is exhausted.
    fn retry(&mut self, now: Now, queue_id: QueueId, serial: u64, code: ErrorCode) {
        let Some(queue) = self.topics.queue(queue_id) else { return };
        let Some(failed) = queue.in_flight(serial).map(|batch| batch.failed) else { return };
        if failed >= self.options.cluster.retries_max {
            return self.refuse(queue_id, serial, code, None);
        }
        self.metrics.batches_retried += 1;
        let wait_ms = self.cluster.backoff_ms(failed);
        self.metrics.records_retried += queue.put_back(serial, now.at.plus_ms(wait_ms));
        self.topics.active.insert(queue_id);
    }

    fn on_partition_response(
        &mut self,
        now: Now,
        queue_id: QueueId,
        serial: u64,
        result: &wire::produce_response::PartitionProduceResponse,
    ) {
        // Ignore the response for a batch that has already failed.
        let Some(queue) = self.topics.queue(queue_id).filter(|queue| queue.in_flight(serial).is_some()) else { return };
        // The split count serves as a unique id, since batches are split one at a time.
        let number = self.metrics.batches_split;
        if result.error_code == ErrorCode::MESSAGE_TOO_LARGE
            && let Some(new_family) = queue.split(serial, self.options.codec.1, number)
        {
            let split =
                new_family.map(|(ticket, count)| SplitBatch { ticket, count, left: count, results: Vec::new() });
            self.split_batches.extend(split.map(|split| (number, split)));
            self.metrics.batches_split += 1;
            self.topics.active.insert(queue_id);
            return;
        }
        match queue.verdict(serial, result.error_code) {
            Verdict::Stored => {
                let offset = Some(Offset(result.base_offset)).filter(|offset| offset.0 >= 0);
                let append_time = Some(Timestamp(result.log_append_time_ms)).filter(|time| time.0 >= 0);
                self.last_refusal.take_if(|(refused, _)| *refused == queue_id);
                if let Some(batch) = queue.stored(serial) {
                    self.deliver(batch, Ok(RecordLocation { partition: queue_id.1, offset, append_time }));
                }
            }
            Verdict::Again => {
                if let Some(message) = result.error_message.as_ref().filter(|message| !message.is_empty()) {
                    let (topic, code) = (&self.topics.states[queue_id.0].name, result.error_code);
                    self.last_refusal =
                        Some((queue_id, format!("{topic}-{} failed with {code}: {message}", queue_id.1)));
                }
                self.cluster.refresh_soon(now.at);
                self.retry(now, queue_id, serial, result.error_code);
            }
            // In a transaction its contents would be uncertain, so it must fail instead.
            Verdict::OutOfOrder if self.transaction.is_none() => {
                self.spend_identity();
                self.retry(now, queue_id, serial, result.error_code);
                if let Some(queue) = self.topics.queue(queue_id) {
                    queue.clear_stamp(serial);
                }
            }
            Verdict::OutOfOrder | Verdict::Refused => {
                let message = result.error_message.as_ref().map(ToString::to_string);
                self.refuse(queue_id, serial, result.error_code, message);
            }
        }
    }
}
