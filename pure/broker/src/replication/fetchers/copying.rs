//! Copies the old records of replicas that are being added, apart from live replication.
//!
//! Those records are many, and often not in the leader's page cache. They have their own connection, so no commit waits behind
//! them. A throttled copy takes small pieces at even intervals, because the throttle alone would allow a second's worth at once.
//!
//! A partition changes its connection only when its response has arrived, so the leader sees its fetch offsets in order. It
//! returns before it fetches at the high watermark, so it joins the ISR through the live session.

use super::{
    BACKOFF_MAX_MS, Fetch, RETRY_MS, TIMEOUT_MARGIN_MS, Topics, current_position, fetch_partition, is_being_added,
    throttle_bytes_left,
};
use crate::context::{Context, Deadline};
use crate::interface::rpc::{RpcChannel, RpcError};
use crate::replicas::Replicas;
use crate::replication::Replication;
use std::collections::VecDeque;
use types::{Instant, NodeId, PartitionIndex, TopicPartition};
use wire::FetchResponse;

/// A piece has the bytes that the throttle allows in this time, or in two round trips.
const PIECE_US: u64 = 2000;
const PIECE_BYTES_MIN: u64 = 64 << 10;
/// A piece's share of time, in percent of what its throttle demands. The rest makes up for late timers and pauses.
const PACE_PERCENT: u64 = 80;
/// The same while the disk falls behind, before it delays live appends.
const BACKLOG_PACE_PERCENT: u64 = 400;
/// The most partitions in a request.
const PARTITIONS_MAX: usize = 64;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// No response has shown yet whether it is behind.
    #[default]
    New,
    Copying,
    /// It stays so even if it falls behind again, or a busy partition could alternate for ever.
    Live,
}

/// The copies from one leader.
#[derive(Default)]
pub(super) struct Copier {
    /// The order in which requests take the partitions. One that its throttle holds back keeps its place.
    queue: VecDeque<TopicPartition>,
    /// That of the request in flight.
    sent_at: Option<Instant>,
    /// No request is sent before.
    ready_at: Instant,
    /// It falls at once and rises slowly, so that one stall does not enlarge the pieces.
    round_trip_us: u64,
}

impl Copier {
    pub fn is_busy(&self) -> bool {
        self.sent_at.is_some()
    }

    pub fn has_work(&self) -> bool {
        !self.queue.is_empty()
    }

    pub fn remove(&mut self, partition: TopicPartition) {
        if let Some(place) = self.queue.iter().position(|queued| *queued == partition) {
            self.queue.remove(place);
        }
    }
}

impl Replication {
    /// Moves a partition whose response was just appended to the connection that it needs.
    pub(super) fn set_stage(&mut self, context: &Context, leader: NodeId, partition: TopicPartition, needs_copy: bool) {
        let Some(fetcher) = self.fetchers.get_mut(&leader) else { return };
        let Some(part) = fetcher.parts.get_mut(&partition) else { return };
        let was_copying = part.stage == Stage::Copying;
        part.stage = if needs_copy { Stage::Copying } else { Stage::Live };
        if needs_copy != was_copying {
            // The other connection has not requested this position. Its next response can be for another one, if the replica was
            // removed and added again while that request was in flight.
            part.requested = None;
        }
        if needs_copy && !was_copying {
            fetcher.forgotten.insert(partition);
            fetcher.copier.queue.push_back(partition);
            fetcher.copier.ready_at = context.now.at;
            self.copy_at = Some(context.now.at);
        } else if was_copying && !needs_copy {
            fetcher.copier.remove(partition);
            fetcher.changed.insert(partition);
        } else if !needs_copy && is_being_added(context, partition) {
            // The session still has the size limit of the first request.
            fetcher.changed.insert(partition);
        }
    }

    pub(super) fn next_copy(&mut self, context: &mut Context, replicas: &mut Replicas) -> Option<Fetch> {
        let now = context.now.at;
        self.copy_at.take_if(|at| *at <= now && !context.stopping)?;
        loop {
            let idle = self.fetchers.iter().filter(|(_, it)| it.copier.has_work() && !it.copier.is_busy());
            let (at, leader) = idle.map(|(leader, it)| (it.copier.ready_at, *leader)).min()?;
            if at > now {
                context.set_timer(*self.copy_at.insert(at), Deadline::Fetchers);
                return None;
            }
            if let Some(fetch) = self.copy_from(context, replicas, leader) {
                self.copy_at = Some(now);
                return Some(fetch);
            }
        }
    }

    /// The request for the next piece. If no partition may be fetched, the copier backs off.
    fn copy_from(&mut self, context: &Context, replicas: &mut Replicas, leader: NodeId) -> Option<Fetch> {
        let (now, bytes_max) = (context.now.at, context.settings.fetch.replica_response_max_bytes);
        let bytes_max = bytes_max.min(self.response_memory(context));
        let partition_bytes_max = context.settings.fetch.replica_max_bytes;
        let fetcher = self.fetchers.get_mut(&leader)?;
        fetcher.copier.ready_at = now.plus_ms(RETRY_MS);
        let to = context.broker_address(leader)?;
        let piece_us = PIECE_US.max(2 * fetcher.copier.round_trip_us);
        let (mut topics, mut bytes, mut count) = (Topics::default(), 0, 0);
        let mut first = None;
        for &partition in &fetcher.copier.queue {
            let pace = replicas.throttles.pace(partition).map(|(rate, next_at)| (rate, *next_at));
            if let Some((_, next_at)) = pace.filter(|(_, next_at)| *next_at > now) {
                fetcher.copier.ready_at = fetcher.copier.ready_at.min(next_at);
                continue;
            }
            let part = fetcher.parts.get_mut(&partition)?;
            let position = current_position(replicas, partition, now);
            let left = throttle_bytes_left(context, replicas, partition);
            let is_paused = part.is_paused(now) || replicas.is_follower_delayed(partition);
            part.requested = position.filter(|_| !is_paused && left != Some(0));
            let Some(position) = part.requested else { continue };
            let piece = |rate: u64| (rate.saturating_mul(piece_us) / 1_000_000).max(PIECE_BYTES_MIN).min(bytes_max);
            let piece_bytes = pace.map_or(bytes_max, |(rate, _)| piece(rate));
            let piece_bytes = piece_bytes.min(left.unwrap_or(u64::MAX));
            let wanted = if position.is_full { 1 } else { piece_bytes.min(partition_bytes_max) };
            topics.push(
                partition,
                fetch_partition(partition.partition, &position, i32::try_from(wanted).unwrap_or(i32::MAX)),
            );
            (bytes, count, first) = (bytes + wanted, count + 1, first.or(Some(partition)));
            if bytes >= piece_bytes || count == PARTITIONS_MAX {
                break;
            }
        }
        // The leader's throttle may serve only the first partition, so each is first in turn.
        let first = first?;
        fetcher.copier.remove(first);
        fetcher.copier.queue.push_back(first);
        fetcher.copier.sent_at = Some(now);
        // It waits only for the leader's throttle.
        let request = topics.into_request(context, RETRY_MS, bytes_max);
        Some(Fetch { leader, channel: RpcChannel::Copy, to, request, timeout_ms: RETRY_MS + TIMEOUT_MARGIN_MS })
    }

    /// A partition no longer waits for its disk.
    pub(super) fn resume_copy(&mut self, leader: NodeId, partition: TopicPartition) {
        if let Some(fetcher) = self.fetchers.get_mut(&leader)
            && fetcher.parts.get(&partition).is_some_and(|part| part.stage == Stage::Copying)
        {
            fetcher.copier.ready_at = Instant(0);
            self.copy_at = Some(Instant(0));
        }
    }

    pub(super) fn on_copy_response(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        leader: NodeId,
        result: Result<FetchResponse, RpcError>,
    ) {
        let now = context.now.at;
        let Some(fetcher) = self.fetchers.get_mut(&leader) else { return };
        let Some(sent_at) = fetcher.copier.sent_at.take() else { return };
        self.copy_at = Some(now);
        let copier = &mut fetcher.copier;
        let Some(response) = result.ok().filter(|response| response.error_code.is_ok()) else {
            copier.ready_at = now.plus_ms(BACKOFF_MAX_MS);
            self.wake_fetchers.insert(leader);
            return;
        };
        copier.ready_at = now;
        copier.round_trip_us = (now.0 - sent_at.0).min(copier.round_trip_us.max(PIECE_US / 2) * 5 / 4);
        schedule_next_pieces(replicas, &response, sent_at..now);
        self.take_response(context, replicas, leader, RpcChannel::Copy, response.responses);
    }
}

/// Charges each piece of a response to the schedule of its own throttle.
fn schedule_next_pieces(replicas: &mut Replicas, response: &FetchResponse, round_trip: std::ops::Range<Instant>) {
    let parts = response.responses.iter().flat_map(|topic| topic.partitions.iter().map(|data| (topic.topic_id, data)));
    for (topic, data) in parts {
        let partition = TopicPartition { topic, partition: PartitionIndex(data.partition_index) };
        let percent = if replicas.has_write_backlog(partition) { BACKLOG_PACE_PERCENT } else { PACE_PERCENT };
        let Some((rate, next_at)) = replicas.throttles.pace(partition) else { continue };
        let duration_us = data.records.as_ref().map_or(0, |it| it.len() as u64) * percent * 10_000 / rate.max(1);
        let start = next_at.0.max(round_trip.start.0.saturating_sub(PIECE_US));
        // Longer pauses are left to the throttle, whose rate may change meanwhile.
        *next_at = Instant(start + duration_us).min(round_trip.end.plus_ms(RETRY_MS));
    }
}
