//! Applies a leader's Fetch response: appends records, truncates a diverged log, or backs off after an error.

use super::RETRY_MS;
use super::copying::Stage;
use crate::context::Context;
use crate::interface::repair::{PeerRequest, PeerRequestKind, ScrubRequest};
use crate::interface::rpc::{PURGED_TAG, RpcChannel, RpcError, tagged};
use crate::interface::{Level, LogFields};
use crate::replicas::Replicas;
use crate::replication::Replication;
use replica::{Divergence, Failure, FetchPosition, Fetched};
use types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicPartition};
use wire::fetch_response::{FetchableTopicResponse, PartitionData};
use wire::{FetchResponse, Records};

/// The retry interval on a full disk.
const FULL_RETRY_MS: u64 = 1_000;

/// Why a follower is copied again.
const OLDER_COPY: &str =
    "it is an older copy, and its leader has removed tombstones or transaction markers that it lacks";
const WRONG_EPOCH: &str = "its last batch has a later leader epoch than the leader's next one";

impl Replication {
    pub(crate) fn on_fetch_response(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        leader: NodeId,
        channel: RpcChannel,
        result: Result<FetchResponse, RpcError>,
    ) {
        if let Err(error) = &result {
            let message = format!("failed to fetch from broker {leader}: {error}");
            context.log_broker(leader, Level::Debug, message);
        }
        if channel == RpcChannel::Copy {
            return self.on_copy_response(context, replicas, leader, result);
        }
        self.on_session_response(context, leader, result);
        self.take_local_messages(context, replicas);
    }

    pub(super) fn take_response(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        leader: NodeId,
        channel: RpcChannel,
        topics: Vec<FetchableTopicResponse>,
    ) {
        for topic in topics {
            for data in topic.partitions {
                let partition =
                    TopicPartition { topic: topic.topic_id, partition: PartitionIndex(data.partition_index) };
                self.take_fetched(context, replicas, leader, channel, partition, data);
            }
        }
        self.wake_fetchers.insert(leader);
    }

    /// Applies one partition of a response.
    fn take_fetched(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        leader: NodeId,
        channel: RpcChannel,
        partition: TopicPartition,
        data: PartitionData,
    ) {
        let part = self.part_of(leader, partition);
        let Some(part) = part.filter(|part| (part.stage == Stage::Copying) == (channel == RpcChannel::Copy)) else {
            return;
        };
        let requested = part.requested;
        let now = context.now;
        let is_held = replicas.is_held(partition);
        let Some(replica) = replicas.get(partition) else { return };
        let position = replica.fetch_position();
        if is_held {
            self.discard_response(leader, partition, data.error_code);
            return self.pause_part(context, leader, partition, RETRY_MS);
        }
        // Local retention may have moved the log start offset meanwhile, which does not invalidate the response.
        let is_current = |requested: &FetchPosition| {
            position.map(|it| FetchPosition { log_start_offset: requested.log_start_offset, ..it }) == Some(*requested)
        };
        let Some(requested) = requested.filter(is_current) else {
            return self.discard_response(leader, partition, data.error_code);
        };
        match data.error_code {
            ErrorCode::NONE => {}
            ErrorCode::OFFSET_OUT_OF_RANGE | ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => {
                return self.request_range(context, replicas, leader, partition);
            }
            // Back off until the image names the new leader.
            _ => return self.pause_part(context, leader, partition, RETRY_MS),
        }
        let diverging = &data.diverging_epoch;
        if diverging.epoch >= 0 || diverging.end_offset >= 0 {
            let (epoch, end_offset) = (LeaderEpoch(diverging.epoch), Offset(diverging.end_offset));
            let truncated =
                replica.diverged(now, &Divergence { leader_epoch: requested.leader_epoch, epoch, end_offset });
            return self.on_truncated(context, replicas, leader, partition, truncated);
        }
        let records = match data.records {
            Some(Records::Bytes(bytes)) => bytes,
            Some(Records::External { .. }) | None => bytes::Bytes::new(),
        };
        let is_being_added = part.is_being_added && super::is_being_added(context, partition);
        if let Some(purged) = tagged(&data.unknown_tagged_fields, PURGED_TAG).map(i64::from_be_bytes).map(Offset) {
            if replica.is_outdated(purged) && context.compares_logs(partition) {
                return replicas.rebuild_outdated(context, partition, OLDER_COPY);
            }
            if replica.is_outdated(purged) && is_being_added {
                let restarted = replica.restart_outdated(now, Offset(data.log_start_offset));
                return self.on_truncated(context, replicas, leader, partition, restarted);
            }
            replica.adopt_purged_offset(purged);
        }
        let is_in_isr = || context.image.partition(partition).is_some_and(|state| state.isr.contains(&context.node.id));
        if replica.is_contradicted(&records) && context.compares_logs(partition) && !is_in_isr() {
            return replicas.rebuild_outdated(context, partition, WRONG_EPOCH);
        }
        // Records that must wait for the epoch history are fetched again. The rest of the response counts.
        let dropped_bytes = if replicas.prepare_fetched(partition, &records) { 0 } else { records.len() };
        types::mark!("fetch-waits-for-epoch-history", dropped_bytes > 0);
        let Some(replica) = replicas.get(partition) else { return };
        let high_watermark = Offset(data.high_watermark);
        let start_before = replica.log().map(log::Log::start_offset);
        let appended = replica.append_fetched(
            now,
            &Fetched {
                leader_epoch: requested.leader_epoch,
                offset: requested.offset,
                records: &records[dropped_bytes..],
                high_watermark,
                log_start_offset: Offset(data.log_start_offset),
            },
            &wire::arrivals::read(&data.unknown_tagged_fields),
        );
        part.caught_up = replica.log().is_some_and(|log| log.end_offset() >= high_watermark);
        part.lag =
            replica.log().map_or(0, |log| high_watermark.0.saturating_sub(log.end_offset().0).max(0).unsigned_abs());
        if is_being_added && part.caught_up {
            replica.sync_before_joining();
        }
        // Deleted records would return if this replica crashed before a checkpoint and then became the leader.
        let raised =
            start_before.zip(replica.log().map(log::Log::start_offset)).filter(|(before, after)| before != after);
        let is_awaited = raised.is_some() && replica.awaits_start_checkpoint();
        raised.into_iter().for_each(|(before, _)| replica.await_start_checkpoint(before));
        // Kafka answers DeleteRecords only once its followers have reported their new log start offset.
        let has_moved = raised.is_some() || replica.fetch_position() != Some(requested);
        // The checkpoint that is already awaited is followed by another.
        if let Some((_, start)) = raised.filter(|_| !is_awaited) {
            replicas.await_start_checkpoint(partition, start);
        }
        match appended {
            Ok(bytes) => {
                replicas.throttles.record_fetched(now.at, partition, (bytes + dropped_bytes) as u64);
                if bytes > 0 {
                    part.logged_error = None;
                    replicas.delay_follower(context, partition);
                }
                if part.stage != Stage::Live {
                    let needs_copy = is_being_added && !part.caught_up;
                    self.set_stage(context, leader, partition, needs_copy);
                }
                if bytes > 0 || has_moved {
                    self.refetch_partition(leader, partition);
                }
                self.after_following(context, replicas, partition);
            }
            Err(failure) => self.following_failed(context, replicas, leader, partition, &failure),
        }
        if dropped_bytes > 0 && channel != RpcChannel::Copy {
            self.discard_response(leader, partition, ErrorCode::NONE);
        }
    }

    pub(super) fn on_truncated(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        leader: NodeId,
        partition: TopicPartition,
        truncated: Result<Offset, Failure>,
    ) {
        match truncated {
            Ok(end) => {
                let requested = self.fetchers.get(&leader).and_then(|fetcher| fetcher.parts.get(&partition)?.requested);
                if requested.is_none_or(|requested| requested.offset != end) {
                    let text =
                        format!("{}: truncated to offset {end} to match leader {leader}", context.title(partition));
                    context.log_about(
                        LogFields { broker: Some(leader), ..context.about(partition) },
                        Level::Info,
                        text,
                    );
                }
                // The checkpointed recovery point must not exceed the log end offset.
                context.checkpoint_soon();
                self.after_following(context, replicas, partition);
                self.refetch_partition(leader, partition);
                self.wake_fetchers.insert(leader);
            }
            Err(failure) => self.following_failed(context, replicas, leader, partition, &failure),
        }
    }

    fn following_failed(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        leader: NodeId,
        partition: TopicPartition,
        failure: &Failure,
    ) {
        let text = format!("failed to replicate {} from broker {leader}: {failure}", context.title(partition));
        let logged_error = self.part_of(leader, partition).and_then(|part| part.logged_error.replace(text.clone()));
        if logged_error.as_ref() != Some(&text) {
            context.log_about(LogFields { broker: Some(leader), ..context.about(partition) }, Level::Warn, text);
        }
        if failure.code == ErrorCode::CORRUPT_MESSAGE {
            self.request_scrub(context, leader, partition);
        }
        self.after_following(context, replicas, partition);
        let is_full = replicas.get(partition).is_some_and(|replica| replica.is_full(context.now.at));
        let leader_knows =
            self.part_of(leader, partition).and_then(|part| part.requested).is_some_and(|requested| requested.is_full);
        match (is_full, leader_knows) {
            // Notify the leader at once, because producers are waiting.
            (true, false) => self.refetch_partition(leader, partition),
            (true, true) => self.pause_part(context, leader, partition, FULL_RETRY_MS),
            (false, _) => self.pause_part(context, leader, partition, RETRY_MS),
        }
    }

    /// A leader sends its files unread, so only its followers see that they are damaged.
    fn request_scrub(&mut self, context: &Context, leader: NodeId, partition: TopicPartition) {
        let now = context.now.at;
        let part = self.part_of(leader, partition).filter(|_| context.compares_logs(partition));
        let Some(part) =
            part.filter(|part| part.rejected_at.is_none_or(|at| now.ms_since(at) >= ScrubRequest::AGAIN_MS))
        else {
            return;
        };
        part.rejected_at = Some(now);
        let from = part.requested.map_or(Offset::ZERO, |position| position.offset);
        let kind = PeerRequestKind::Scrub(ScrubRequest::for_reader(from));
        self.scrubs.push(PeerRequest { to: leader, partition, id: None, kind });
    }

    pub(crate) fn take_scrubs(&mut self) -> Vec<PeerRequest> {
        std::mem::take(&mut self.scrubs)
    }

    /// The same follow-up as after an append on the leader.
    fn after_following(&mut self, context: &mut Context, replicas: &mut Replicas, partition: TopicPartition) {
        replicas.note_offline(context, partition);
        replicas.touch(partition);
    }
}
