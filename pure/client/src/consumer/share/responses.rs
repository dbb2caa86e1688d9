//! Handles ShareFetch and ShareAcknowledge responses, leader changes and the loss of a session.

use super::acknowledgements::Submission;
use super::acquisition::{Acquisition, Skipped};
use super::session::{CLOSE_EPOCH, InFlight, OPEN_EPOCH};
use super::{AcknowledgeError, AcquireMode, PartitionId, ShareConsumer, ShareEvent, Source};
use crate::admin::ApiError;
use crate::cluster::{Call, Failure, Outcome, Target};
use crate::consumer::TopicPartition;
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, PartitionIndex};
use wire::share_fetch_response::PartitionData;
use wire::{Records, Response, ShareAcknowledgeResponse, ShareFetchResponse};

/// Delays the next fetch of a partition after errors.
#[derive(Debug, Default)]
pub struct Backoff {
    pub until: Instant,
    failures: u32,
}

/// The result of the acknowledgements in a request, by partition.
type Results = BTreeMap<PartitionId, ApiError>;

impl ShareConsumer {
    pub(super) fn on_session_response(&mut self, now: Instant, call: Call, result: &Outcome) {
        let matched = self.sessions.iter_mut().find_map(|(node, session)| {
            Some((*node, session.epoch, session.in_flight.take_if(|request| request.call == call)?))
        });
        let Some((node, epoch, request)) = matched else { return };
        let error = match result {
            _ if epoch == CLOSE_EPOCH => return self.end_session(node),
            Ok(Response::ShareFetch(response)) if response.error_code.is_ok() => {
                let results = self.on_fetch(now, node, response);
                return self.on_results(now, node, request, &results);
            }
            Ok(Response::ShareAcknowledge(response)) if response.error_code.is_ok() => {
                let results = self.on_acknowledge(response);
                return self.on_results(now, node, request, &results);
            }
            Ok(Response::ShareFetch(response)) => {
                Ok(ApiError::new(response.error_code, response.error_message.as_ref()))
            }
            Ok(Response::ShareAcknowledge(response)) => {
                Ok(ApiError::new(response.error_code, response.error_message.as_ref()))
            }
            // The request was not sent, so the session is intact.
            Err(Failure::Unsupported) if epoch != OPEN_EPOCH => {
                for submission in request.submissions {
                    self.complete(submission, Err(AcknowledgeError::RenewUnsupported));
                }
                return;
            }
            Err(Failure::Unsupported) => Ok(self.unsupported()),
            Ok(_) => Err(Failure::Disconnected),
            Err(failure) => Err(*failure),
        };
        self.on_session_error(now, node, epoch, request, error);
    }

    fn unsupported(&self) -> ApiError {
        let message = match self.options.acquire_mode {
            AcquireMode::BatchOptimized => "the broker does not support ShareFetch",
            AcquireMode::RecordLimit => {
                "the broker does not support share.acquire.mode=record_limit: set share.acquire.mode=batch_optimized"
            }
        };
        ApiError { code: ErrorCode::UNSUPPORTED_VERSION, message: Some(message.to_owned()) }
    }

    fn on_session_error(
        &mut self,
        now: Instant,
        node: NodeId,
        epoch: i32,
        request: InFlight,
        error: Result<ApiError, Failure>,
    ) {
        // The broker may still have the session. Disconnecting makes it release the records now.
        if epoch != OPEN_EPOCH && error.as_ref().is_ok_and(|error| error.code != ErrorCode::SHARE_SESSION_NOT_FOUND) {
            self.cluster.disconnect(Target::Node(node));
        }
        let error = match error {
            Ok(ApiError {
                code: ErrorCode::SHARE_SESSION_NOT_FOUND | ErrorCode::INVALID_SHARE_SESSION_EPOCH, ..
            }) => AcknowledgeError::SessionLost,
            Ok(error) => {
                if !error.is_retriable() {
                    self.events.push_back(ShareEvent::FetchFailed(error.clone()));
                }
                AcknowledgeError::Rejected(error)
            }
            Err(failure) => AcknowledgeError::Failed(failure),
        };
        let partitions = self.sessions.get(&node).into_iter().flat_map(|session| session.partitions.keys());
        for partition in partitions.copied().collect::<Vec<_>>() {
            self.back_off(now, partition);
        }
        for submission in request.submissions {
            self.complete(submission, Err(error.clone()));
        }
        self.end_session(node);
    }

    /// Forgets a session, its prefetched records and its pending acknowledgements.
    pub(super) fn end_session(&mut self, node: NodeId) {
        let Some(session) = self.sessions.remove(&node) else { return };
        self.discard(|acquisition| acquisition.source.node == node);
        let sent = session.in_flight.into_iter().flat_map(|request| request.submissions);
        for submission in sent {
            self.complete(submission, Err(AcknowledgeError::Failed(Failure::Disconnected)));
        }
        for submission in session.queue {
            self.complete(submission, Err(AcknowledgeError::SessionLost));
        }
    }

    fn on_fetch(&mut self, now: Instant, node: NodeId, response: &ShareFetchResponse) -> Results {
        self.metrics.fetches += 1;
        self.rotation.empty_fetches = self.rotation.empty_fetches.saturating_add(1);
        self.set_lock_duration(response.acquisition_lock_timeout_ms);
        let mut results = Results::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                let id = (topic.topic_id, PartitionIndex(data.partition_index));
                let Some(session) = self.sessions.get(&node) else { continue };
                let Some(partition) = session.partitions.get(&id).cloned() else { continue };
                let source = Source { node, session: session.id, partition: id };
                let code = ErrorCode(data.acknowledge_error_code);
                results.insert(id, ApiError::new(code, data.acknowledge_error_message.as_ref()));
                if data.error_code.is_ok() {
                    self.on_records(now, source, partition, data);
                } else {
                    self.on_partition_error(now, id, &partition, data);
                }
            }
        }
        results
    }

    fn on_records(&mut self, now: Instant, source: Source, partition: TopicPartition, data: &PartitionData) {
        self.backoffs.remove(&source.partition);
        let Records::Bytes(batches) = &data.records else { return };
        if data.acquired_records.is_empty() {
            return;
        }
        self.metrics.bytes_fetched += batches.len() as u64;
        self.rotation.empty_fetches = 0;
        let mut acquisition =
            Acquisition::new(source, partition, batches.clone(), &data.acquired_records, self.options.check_crcs);
        if let Some(duration_ms) = self.lock_duration_ms {
            acquisition.set_lock(now, duration_ms);
        }
        let mut skipped = Skipped::default();
        acquisition.advance(&mut skipped);
        self.skip(&acquisition, skipped);
        if !acquisition.is_empty() {
            self.prefetched.push_back(acquisition);
        }
    }

    fn on_partition_error(&mut self, now: Instant, id: PartitionId, partition: &TopicPartition, data: &PartitionData) {
        self.back_off(now, id);
        let error = ApiError::new(data.error_code, data.error_message.as_ref());
        match error.code {
            code if is_leader_error(code) => {
                self.cluster.saw_epoch(partition, LeaderEpoch(data.current_leader.leader_epoch));
                self.cluster.refresh_soon(now);
            }
            code @ ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                self.events.push_back(ShareEvent::TopicFailed { topic: partition.0.clone(), code });
            }
            // The share partition's state is being loaded, reset or replaced.
            ErrorCode::FENCED_STATE_EPOCH | ErrorCode::OFFSET_OUT_OF_RANGE => {}
            code if is_transient(code) || error.is_retriable() => {}
            _ => {
                let reason = error.message.map(|message| format!(": {message}")).unwrap_or_default();
                let message = Some(format!("{}-{}{reason}", partition.0, partition.1));
                self.events.push_back(ShareEvent::FetchFailed(ApiError { message, ..error }));
            }
        }
    }

    fn back_off(&mut self, now: Instant, partition: PartitionId) {
        let backoff = self.backoffs.entry(partition).or_default();
        backoff.until = now.plus_ms(self.cluster.backoff_ms(backoff.failures));
        backoff.failures = backoff.failures.saturating_add(1);
    }

    fn on_acknowledge(&mut self, response: &ShareAcknowledgeResponse) -> Results {
        self.set_lock_duration(response.acquisition_lock_timeout_ms);
        let results = response.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(|data| {
                let id = (topic.topic_id, PartitionIndex(data.partition_index));
                (id, ApiError::new(data.error_code, data.error_message.as_ref()))
            })
        });
        results.collect()
    }

    /// Some responses leave the duration at zero.
    fn set_lock_duration(&mut self, duration_ms: i32) {
        self.lock_duration_ms = u64::try_from(duration_ms).ok().filter(|ms| *ms > 0).or(self.lock_duration_ms);
    }

    /// Completes or retries the acknowledgements of a request that the session accepted.
    fn on_results(&mut self, now: Instant, node: NodeId, request: InFlight, results: &Results) {
        let mut retries: Vec<Submission> = Vec::new();
        for submission in request.submissions {
            let missing = || ApiError {
                code: ErrorCode::UNKNOWN_SERVER_ERROR,
                message: Some("the response has no result for the partition".to_owned()),
            };
            let result = results.get(&submission.source.partition).cloned().unwrap_or_else(missing);
            let is_timely = now.ms_since(submission.submitted_at) < self.cluster.options.api_timeout_ms;
            if is_transient(result.code) && is_timely {
                retries.push(submission);
                continue;
            }
            // Locks do not move to a new leader.
            if is_leader_error(result.code) {
                self.discard(|acquisition| acquisition.source == submission.source);
                self.cluster.refresh_soon(now);
            }
            if result.code.is_ok() {
                self.on_confirmed(&submission, request.sent_at);
                self.complete(submission, Ok(()));
            } else {
                self.complete(submission, Err(AcknowledgeError::Rejected(result)));
            }
        }
        let Some(session) = self.sessions.get_mut(&node) else { return };
        session.advance_epoch();
        for submission in retries.into_iter().rev() {
            session.not_before = now.plus_ms(self.cluster.backoff_ms(0));
            session.queue.push_front(submission);
        }
    }
}

/// Whether the broker does not lead the partition, or the partition no longer exists.
fn is_leader_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::LEADER_NOT_AVAILABLE
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::UNKNOWN_LEADER_EPOCH
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::INCONSISTENT_TOPIC_ID
            | ErrorCode::KAFKA_STORAGE_ERROR
    )
}

/// Whether the leader could not persist the share state, and a retry on the same broker may succeed.
fn is_transient(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::NOT_ENOUGH_REPLICAS
            | ErrorCode::REQUEST_TIMED_OUT
    )
}
