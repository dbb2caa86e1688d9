//! Handles fetch and offset responses: buffers records, resets positions and detects log truncation.

use super::{AutoOffsetReset, Fetcher, InFlightFetch, Mode, State};
use crate::admin::to_topic_partition;
use crate::cluster::{Call, Failure, Outcome};
use crate::consumer::buffer::{Buffer, Ends, Position};
use crate::consumer::fetch_session::FetchTarget;
use crate::consumer::notices::Cause;
use crate::consumer::{ConsumerEvent, ConsumerNotice, Context, TopicPartition};
use crate::error_codes::is_transient;
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId};
use wire::*;

impl Fetcher {
    /// Handles a response. Returns whether the call was the fetcher's.
    pub fn on_response(&mut self, context: &mut Context, call: Call, result: &Outcome) -> bool {
        if let Some(partitions) = self.lookups.remove(&call) {
            match result {
                Ok(Response::ListOffsets(response)) => self.listed(context, call, response),
                Ok(Response::OffsetForLeaderEpoch(response)) => self.validated(context, call, response),
                Err(Failure::Unsupported) => partitions.iter().for_each(|it| self.unsupported(context, call, it)),
                _ => context.cluster.refresh_soon(context.now.at),
            }
            // Unresolved lookups are retried after a backoff.
            for partition in partitions {
                let Some(partition_state) = self.states.get_mut(&partition) else { continue };
                partition_state.state = match partition_state.state {
                    State::Resetting(reset, pending) if pending == call => State::Unknown(reset),
                    State::Validating(pending) if pending == call => State::At,
                    _ => continue,
                };
                self.fail(context, &partition);
                if let Err(failure) = result {
                    self.note_failure(context.now.at, &partition, Err(*failure));
                }
            }
            return true;
        }
        let Some(pending) = self.fetches.remove(&call) else { return false };
        match result {
            Ok(Response::Fetch(response)) => self.fetched(context, &pending, response),
            _ => {
                if let Some(session) = self.sessions.get_mut(&pending.node) {
                    session.restart();
                }
                let cause = result.as_ref().map(|_| ErrorCode::UNKNOWN_SERVER_ERROR).map_err(|failure| *failure);
                self.failed(context, &pending, cause);
            }
        }
        true
    }

    fn unsupported(&mut self, context: &mut Context, call: Call, partition: &TopicPartition) {
        let Some(partition_state) = self.states.get_mut(partition) else { return };
        if partition_state.state == State::Validating(call) {
            // Brokers before Kafka 2.1 cannot validate positions.
            partition_state.mark_validated();
        } else if matches!(partition_state.state, State::Resetting(_, pending) if pending == call) {
            self.report(context, partition, ErrorCode::UNSUPPORTED_VERSION);
        }
    }

    fn failed(&mut self, context: &mut Context, pending: &InFlightFetch, cause: Cause) {
        context.cluster.refresh_soon(context.now.at);
        for partition in pending.offsets.keys() {
            self.fail(context, partition);
            match cause {
                Ok(code) if !is_transient(code) => self.report(context, partition, code),
                Err(Failure::Unsupported) => self.report(context, partition, ErrorCode::UNSUPPORTED_VERSION),
                Ok(_) | Err(_) => self.note_failure(context.now.at, partition, cause),
            }
        }
    }

    pub(super) fn note_failure(&mut self, now: Instant, partition: &TopicPartition, cause: Cause) {
        if let Some(partition_state) = self.states.get_mut(partition) {
            self.notices.partition_failed(now, partition, &mut partition_state.streak, cause);
        }
    }

    /// Handles a partition's error in a response, before the request is retried.
    fn on_error(&mut self, context: &mut Context, partition: &TopicPartition, code: ErrorCode) {
        context.cluster.refresh_soon(context.now.at);
        if is_transient(code) {
            self.note_failure(context.now.at, partition, Ok(code));
        } else {
            self.report(context, partition, code);
        }
    }

    fn fail(&mut self, context: &mut Context, partition: &TopicPartition) {
        if let Some(partition_state) = self.states.get_mut(partition) {
            partition_state.preferred = None;
            let usual_ms = context.cluster.backoff_ms(partition_state.failed);
            partition_state.not_before =
                context.now.at.plus_ms(self.options.fetch_error_backoff_ms.unwrap_or(usual_ms));
            partition_state.failed += 1;
        }
    }

    fn listed(&mut self, context: &mut Context, call: Call, response: &ListOffsetsResponse) {
        for topic in &response.topics {
            for partition in &topic.partitions {
                let topic_partition = to_topic_partition(&topic.name, partition.partition_index);
                let Some(partition_state) = self.states.get_mut(&topic_partition) else { continue };
                let State::Resetting(reset, pending) = partition_state.state else { continue };
                if pending != call {
                    continue;
                }
                if !partition.error_code.is_ok() {
                    self.on_error(context, &topic_partition, partition.error_code);
                } else if reset == AutoOffsetReset::Nearest
                    && partition_state.reset_from.is_none_or(|from| from.0 > partition.offset)
                {
                    // The position was not below the log start offset.
                    partition_state.state = State::Unknown(AutoOffsetReset::Latest);
                } else if partition.offset >= 0 {
                    let epoch = LeaderEpoch(partition.leader_epoch);
                    let to = Offset(partition.offset);
                    partition_state.position = Position { offset: to, epoch };
                    // An end from before the reset must not pass for a lag of zero.
                    partition_state.end.take_if(|end| *end <= to);
                    if let Some(from) = partition_state.reset_from.take().filter(|from| *from != to) {
                        self.notices.push(ConsumerNotice::OffsetReset { partition: topic_partition.clone(), from, to });
                    }
                    partition_state.mark_validated();
                } else if matches!(reset, AutoOffsetReset::ByDuration(_)) {
                    // No record is that recent.
                    partition_state.state = State::Unknown(AutoOffsetReset::Latest);
                }
            }
        }
    }

    fn validated(&mut self, context: &mut Context, call: Call, response: &OffsetForLeaderEpochResponse) {
        for topic in &response.topics {
            for data in &topic.partitions {
                let partition = to_topic_partition(&topic.topic, data.partition);
                let Some(partition_state) = self.states.get_mut(&partition) else { continue };
                if partition_state.state != State::Validating(call) {
                    continue;
                }
                // Before Kafka 2.3, only brokers are authorized to send this request.
                if data.error_code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED {
                    partition_state.mark_validated();
                    continue;
                }
                if !data.error_code.is_ok() {
                    self.on_error(context, &partition, data.error_code);
                    continue;
                }
                let end = Position { offset: Offset(data.end_offset), epoch: LeaderEpoch(data.leader_epoch) };
                let known = Some(end).filter(|end| end.offset >= Offset::ZERO && end.epoch >= LeaderEpoch(0));
                if known.is_some_and(|end| end.offset >= partition_state.next().offset) {
                    partition_state.mark_validated();
                } else if !partition_state.queue.is_empty() {
                    // The position of the polled records may still be valid.
                    partition_state.queue.clear();
                    partition_state.state = State::At;
                } else {
                    self.truncated(context, partition, known);
                }
            }
        }
    }

    /// The leader's log was truncated below the position, at `end` if that is known.
    fn truncated(&mut self, context: &mut Context, partition: TopicPartition, end: Option<Position>) {
        let Some(partition_state) = self.states.get_mut(&partition) else { return };
        match (self.options.reset, end) {
            (AutoOffsetReset::None, _) => {
                let position = partition_state.position.offset;
                let diverged_at = end.map(|end| end.offset);
                partition_state.stop(context, ConsumerEvent::Truncated { partition, position, diverged_at });
            }
            (_, Some(end)) => {
                let (from, to) = (partition_state.position.offset, end.offset);
                self.notices.push(ConsumerNotice::Truncated { partition: partition.clone(), from, to });
                partition_state.position = end;
                partition_state.forget_records();
                partition_state.mark_validated();
            }
            (reset, None) => partition_state.reset(reset),
        }
    }

    fn fetched(&mut self, context: &mut Context, pending: &InFlightFetch, response: &FetchResponse) {
        let session = self.sessions.get_mut(&pending.node).expect("sending a fetch creates its session");
        if !session.on_response(response.error_code, response.session_id) {
            let is_of_session = matches!(
                response.error_code,
                ErrorCode::FETCH_SESSION_ID_NOT_FOUND | ErrorCode::INVALID_FETCH_SESSION_EPOCH
            );
            if !is_of_session {
                self.failed(context, pending, Ok(response.error_code));
            }
            return;
        }
        self.response_count += 1;
        let bytes_before = self.response_bytes;
        for topic in &response.responses {
            let by_id = || pending.offsets.iter().find(|(_, it)| it.topic == topic.topic_id).map(|((name, _), _)| name);
            let name = if topic.topic.is_empty() { by_id() } else { Some(&topic.topic) };
            let Some(name) = name else { continue };
            for partition in &topic.partitions {
                let topic_partition = (name.clone(), PartitionIndex(partition.partition_index));
                if let Some((topic_partition, target)) = pending.offsets.get_key_value(&topic_partition) {
                    self.remember_end(pending.node, topic_partition, partition);
                    self.fetched_of(context, topic_partition, target, pending, partition);
                }
            }
        }
        self.restore_ends(pending);
        if self.mode == Mode::Split && self.response_bytes > bytes_before {
            self.enlarge_unserved(pending, self.response_bytes - bytes_before);
        }
    }

    fn remember_end(&mut self, node: NodeId, partition: &TopicPartition, data: &wire::fetch_response::PartitionData) {
        let ends = self.session_ends.entry(node).or_default();
        let end = if self.options.read_committed { data.last_stable_offset } else { data.high_watermark };
        if data.error_code.is_ok() && data.preferred_read_replica < 0 {
            ends.insert(partition.clone(), Offset(end));
        } else {
            ends.remove(partition);
        }
    }

    /// An incremental response omits a partition that is at its unchanged end, also after a seek or a new assignment.
    fn restore_ends(&mut self, pending: &InFlightFetch) {
        let Some(ends) = self.session_ends.get(&pending.node) else { return };
        for (partition, state) in self.states.iter_mut().filter(|(_, it)| it.end.is_none() && it.state == State::At) {
            let offset = state.next().offset;
            if pending.offsets.get(partition).is_some_and(|target| target.offset == offset) {
                state.end = ends.get(partition).copied().filter(|end| *end <= offset);
            }
        }
    }

    fn fetched_of(
        &mut self,
        context: &mut Context,
        partition: &TopicPartition,
        target: &FetchTarget,
        pending: &InFlightFetch,
        data: &wire::fetch_response::PartitionData,
    ) {
        let reset = self.options.reset;
        let Some(partition_state) = self.states.get_mut(partition).filter(|it| it.awaits(target)) else { return };
        let leadership = || context.cluster.partition(&partition.0, partition.1).map(|it| (it.leader, it.leader_epoch));
        let is_from_leader = || leadership() == Some((Some(pending.node), target.leader_epoch));
        let is_listed = |node| context.cluster.has_broker(NodeId(node));
        match data.error_code {
            // The leader returns no records until the consumer turns to that replica.
            ErrorCode::NONE if data.preferred_read_replica >= 0 && !is_listed(data.preferred_read_replica) => {
                self.on_error(context, partition, ErrorCode::REPLICA_NOT_AVAILABLE);
                self.fail(context, partition);
            }
            ErrorCode::NONE if data.preferred_read_replica >= 0 => {
                let until = context.now.at.plus_ms(context.cluster.options.metadata_max_age_ms);
                partition_state.preferred = Some((NodeId(data.preferred_read_replica), until));
            }
            ErrorCode::NONE => self.buffered(context.now.at, partition, pending, data),
            // A follower may not have the offset yet, or any more. The leader is authoritative.
            ErrorCode::OFFSET_OUT_OF_RANGE | ErrorCode::CORRUPT_MESSAGE if !is_from_leader() => {
                partition_state.preferred = None
            }
            ErrorCode::OFFSET_OUT_OF_RANGE | ErrorCode::CORRUPT_MESSAGE if !partition_state.queue.is_empty() => {
                self.fail(context, partition)
            }
            ErrorCode::OFFSET_OUT_OF_RANGE if reset != AutoOffsetReset::None => partition_state.reset(reset),
            code @ (ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::CORRUPT_MESSAGE) => {
                partition_state.not_before = context.now.at.plus_ms(context.cluster.options.retry_backoff_ms.1.max(1));
                self.report(context, partition, code);
            }
            code @ ErrorCode::OFFSET_OUT_OF_RANGE => {
                partition_state.stop(
                    context,
                    ConsumerEvent::Stuck { partition: partition.clone(), position: target.offset, code },
                );
            }
            code => {
                self.on_error(context, partition, code);
                self.fail(context, partition);
            }
        }
    }

    fn buffered(
        &mut self,
        now: Instant,
        partition: &TopicPartition,
        fetch: &InFlightFetch,
        data: &wire::fetch_response::PartitionData,
    ) {
        let Some(partition_state) = self.states.get_mut(partition) else { return };
        let read_committed = self.options.read_committed;
        let ends = Ends {
            high_watermark: Offset(data.high_watermark),
            last_stable_offset: Offset(data.last_stable_offset),
            log_start_offset: Offset(data.log_start_offset),
            asked_at: fetch.at,
        };
        partition_state.failed = 0;
        partition_state.streak.end();
        partition_state.end = Some(if read_committed { ends.last_stable_offset } else { ends.high_watermark });
        let Some(Records::Bytes(records)) = &data.records else { return };
        self.response_bytes += records.len() as u64;
        let aborted = data.aborted_transactions.iter().flatten();
        let aborted = aborted.map(|aborted| (Offset(aborted.first_offset), ProducerId(aborted.producer_id)));
        let aborted = read_committed.then(|| aborted.collect());
        let start = partition_state.next().offset;
        if let Some(mut buffer) = Buffer::new(records.clone(), start, aborted, self.options.check_crcs, ends) {
            if self.mode == Mode::Split {
                partition_state.batch_bytes = buffer.largest_batch_bytes();
                partition_state.turn.began = now;
            }
            if self.mode == Mode::Split || partition_state.is_paused {
                buffer.detach();
            } else if partition_state.queue.is_empty() {
                self.turn.push_back(partition.clone());
            }
            partition_state.queue.push_back(buffer);
        }
    }
}
