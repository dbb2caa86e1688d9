//! Builds a Fetch response, which refers to ranges of segment files. Only the ranges that fit are loaded and verified.
//!
//! The first batch of a response is sent regardless of the limits. Other partitions get at least one whole batch or
//! nothing, because clients treat a lone partial batch as too large, or skip it.

use super::{PendingFetch, is_at_end, offsets_of, preferred_replica};
use crate::api::endpoints::Reachable;
use crate::api::leader_hints::Leaders;
use crate::api::{Outcome, PartitionOp, Shard, ShardOp, Step, racks, reached};
use crate::interface::rpc::PURGED_TAG;
use crate::requests::fetch_session::{Offsets, Part, PartKey, PartitionResponse, TopicKey};
use log::FileRange;
use metadata::quotas::Limit;
use replica::{Isolation, Slice};
use types::{ErrorCode, Offset, Text, TopicPartition, Uuid};
use wire::fetch_response::{AbortedTransaction, FetchableTopicResponse, NodeEndpoint, PartitionData};
use wire::{FetchResponse, Records};

/// A response to a follower usually has a partition with records, and another with a new high watermark.
const PARTITIONS_RESERVED: usize = 2;

/// Whether the available records would exceed the consumer's quota.
fn exceeds_quota(shard: &mut Shard, fetching: &PendingFetch, outcomes: &[Outcome]) -> bool {
    if fetching.reader.follower.is_some() || shard.context.image.quotas().is_empty() {
        return false;
    }
    let length = |(Part { wanted, .. }, outcome): (&Part, &Outcome)| match outcome {
        Outcome::Fetched(slice) => slice.length().min(u64::from(wanted.max_bytes)),
        _ => 0,
    };
    let bytes: u64 = fetching.parts.iter().zip(outcomes).map(length).sum();
    bytes > 0 && shard.throttler().exceeds_quota(&fetching.request, Limit::Fetch, bytes.min(fetching.max_bytes))
}

/// An empty, throttled response, after which the consumer repeats its fetch. A session that it just created is
/// discarded.
fn respond_throttled(shard: &mut Shard, fetching: Box<PendingFetch>) -> Step {
    let session_id = if fetching.reader.incremental { fetching.session } else { 0 };
    if session_id != fetching.session {
        shard.close_session(fetching.session);
    }
    let throttle_time_ms = shard.throttler().wait_ms(&fetching.request);
    fetching.finish(shard).reply(&FetchResponse { throttle_time_ms, session_id, ..Default::default() })
}

/// Responds once the records that fit are in the page cache, and verified if they may have come from the disk.
pub(super) fn warm_and_respond(shard: &mut Shard, fetching: Box<PendingFetch>, mut outcomes: Vec<Outcome>) -> Step {
    let (indexes, shard_ops) = cold_parts(shard, &fetching, &outcomes);
    if shard_ops.is_empty() {
        return respond(shard, fetching, outcomes);
    }
    if exceeds_quota(shard, &fetching, &outcomes) {
        return respond_throttled(shard, fetching);
    }
    Step::all(shard_ops, move |shard, warmed| {
        let counts = fetching.reader.follower.is_some() && shard.replicas.throttles.leader.is_on();
        let mut unsent = Vec::new();
        for (at, warmed) in indexes.into_iter().zip(warmed) {
            match (&mut outcomes[at], warmed) {
                (Outcome::Fetched(slice), Outcome::Warmed(pieces)) => {
                    let whole = slice.length();
                    slice.pieces = pieces;
                    if counts && whole > slice.length() {
                        let partition = shard.resolve_key(&fetching.parts[at].key).ok();
                        unsent.extend(partition.map(|partition| (partition, whole - slice.length())));
                    }
                }
                (outcome, failure) => *outcome = failure,
            }
        }
        shard.count_as_unsent(unsent);
        // A partition that has failed, or has lost a partial batch, leaves its space to others. None is loaded twice.
        warm_and_respond(shard, fetching, outcomes)
    })
}

/// The partitions of which `respond` would send records that are not ready, and the operations that load those.
fn cold_parts(shard: &Shard, fetching: &PendingFetch, outcomes: &[Outcome]) -> (Vec<usize>, Vec<ShardOp>) {
    let are_ready = |pieces: &[FileRange]| pieces.iter().all(FileRange::is_ready);
    if !outcomes.iter().any(|outcome| matches!(outcome, Outcome::Fetched(slice) if !are_ready(&slice.pieces))) {
        return Default::default();
    }
    let mut budget = ByteBudget::of(fetching);
    let cold = |(at, (Part { key, wanted, .. }, outcome)): (usize, (&Part, &Outcome))| {
        let Outcome::Fetched(slice) = outcome else { return None };
        let near = preferred_replica(shard, fetching, wanted, slice);
        let mut pieces = if near.is_some() { Vec::new() } else { slice.pieces.clone() };
        budget.take(&mut pieces, wanted.max_bytes);
        (!are_ready(&pieces)).then(|| (at, ShardOp::of_partition(shard.resolve_key(key), PartitionOp::Warm(pieces))))
    };
    fetching.parts.iter().zip(outcomes).enumerate().filter_map(cold).unzip()
}

fn respond(shard: &mut Shard, fetching: Box<PendingFetch>, outcomes: Vec<Outcome>) -> Step {
    if exceeds_quota(shard, &fetching, &outcomes) {
        return respond_throttled(shard, fetching);
    }
    let mut builder = Builder { budget: ByteBudget::of(&fetching), ..Builder::default() };
    let mut read = fetching.parts.iter().zip(outcomes).peekable();
    let mut positions = 0..;
    for of_topic in fetching.listing.chunk_by(|((a, _), _), ((b, _), _)| a == b) {
        partitions_of(&mut builder.responses, &of_topic[0].0.0, of_topic.len());
        for (((_, index), offsets), at) in of_topic.iter().zip(&mut positions) {
            if read.peek().is_some_and(|(part, _)| part.position == at) {
                read.next().into_iter().for_each(|(part, outcome)| builder.add(shard, &fetching, part, outcome));
            } else if let (Some(offsets), Some(topic)) = (offsets, builder.responses.last_mut()) {
                topic.partitions.push(empty_data(index.0, *offsets, fetching.reader.isolation));
            }
        }
        // All of them were repetitions.
        builder.responses.pop_if(|topic| topic.partitions.is_empty());
    }
    read.for_each(|(part, outcome)| builder.add(shard, &fetching, part, outcome));
    builder.reply(shard, fetching)
}

#[derive(Default)]
struct Builder {
    responses: Vec<FetchableTopicResponse>,
    files: Vec<Vec<FileRange>>,
    budget: ByteBudget,
    /// The last partition with records before one did not fit.
    last_in_turn: Option<PartKey>,
    leaders: Leaders,
    /// What the leader's throttle has counted, but did not fit.
    unsent: Vec<(TopicPartition, u64)>,
}

impl Builder {
    fn add(&mut self, shard: &mut Shard, fetching: &PendingFetch, Part { key, wanted, .. }: &Part, outcome: Outcome) {
        let Builder { responses, files, budget, last_in_turn, leaders, unsent } = self;
        let counts = fetching.reader.follower.is_some() && shard.replicas.throttles.leader.is_on();
        let mut pieces = Vec::new();
        let mut all = false;
        let mut data = match outcome {
            Outcome::Fetched(slice) => {
                let near = preferred_replica(shard, fetching, wanted, &slice);
                all = near.is_none() && is_at_end(fetching, wanted, &slice);
                let mut data = slice_data(key.1.0, slice, fetching, &mut pieces);
                if let Some(near) = near {
                    data.preferred_read_replica = near.0;
                    pieces.clear();
                }
                data
            }
            other => failure_data(key.1.0, other.into_failure().0),
        };
        if !data.error_code.is_ok()
            && let Ok(partition) = shard.resolve_key(key)
            && let Some((id, epoch)) = leaders.hint(shard, fetching.request.slot.connection, partition, data.error_code)
        {
            data.current_leader.leader_id = id;
            data.current_leader.leader_epoch = epoch;
        }
        shard.context.metrics.error(fetching.request.key, data.error_code);
        if matches!(data.error_code, ErrorCode::CORRUPT_MESSAGE | ErrorCode::UNKNOWN_SERVER_ERROR)
            && let Ok(partition) = shard.resolve_key(key)
        {
            shard.context.metrics.topic(partition.topic).failed_fetch_requests += 1;
        }
        let whole: u64 = pieces.iter().map(|piece| u64::from(piece.length)).sum();
        let length = budget.take(&mut pieces, wanted.max_bytes);
        if let Some(aborted) = data.aborted_transactions.as_mut().filter(|_| length == 0) {
            aborted.clear();
        }
        if counts
            && whole > u64::from(length)
            && let Ok(partition) = shard.resolve_key(key)
        {
            unsent.push((partition, whole - u64::from(length)));
        }
        if length > 0 {
            let slot = u32::try_from(files.len()).expect("a request has fewer partitions");
            data.records = Some(Records::External { length, slot });
            files.push(pieces);
            if !budget.has_refused {
                *last_in_turn = Some(key.clone());
            }
        }
        let summary = summary(&data, length, all);
        let changed = shard.fetch_sessions.get(fetching.session).is_none_or(|it| it.record_sent(key, summary));
        if changed || !fetching.reader.incremental {
            partitions_of(responses, &key.0, fetching.parts.len().min(PARTITIONS_RESERVED)).push(data);
        }
        let topic = if length > 0 { shard.resolve_key(key).ok().map(|partition| partition.topic) } else { None };
        shard.context.metrics.fetched(topic, u64::from(length), fetching.reader.follower.is_some());
    }

    fn reply(self, shard: &mut Shard, fetching: Box<PendingFetch>) -> Step {
        let Builder { responses, files, last_in_turn, leaders, unsent, .. } = self;
        // Partitions that did not fit come first in the next response, where they always do.
        if let Some(key) = last_in_turn
            && let Some(session) = shard.fetch_sessions.get(fetching.session)
        {
            session.turn(key);
        }
        shard.count_as_unsent(unsent);
        let node_endpoints = leaders.into_brokers().map(|broker| reached!(broker, NodeEndpoint { node_id })).collect();
        let sent: u64 = files.iter().flatten().map(|piece| u64::from(piece.length)).sum();
        let mut throttle_time_ms = 0;
        if fetching.reader.follower.is_none() && sent > 0 {
            shard.throttler().charge(&fetching.request, Limit::Fetch, sent);
            throttle_time_ms = shard.throttler().wait_ms(&fetching.request);
        }
        if sent > 0 {
            let follower = fetching.reader.follower.map(|(id, _)| id);
            racks::count_fetched(shard, &fetching.request, follower, fetching.client_rack.as_str(), sent);
        }
        let session_id = fetching.session.max(0);
        let response = FetchResponse { throttle_time_ms, session_id, responses, node_endpoints, ..Default::default() };
        fetching.finish(shard).reply_with(&response, &files)
    }
}

/// What the session records of a partition's response with `length` bytes of records.
fn summary(data: &PartitionData, length: u32, all: bool) -> PartitionResponse {
    types::mark!("diverging-epoch-in-session", data.diverging_epoch != Default::default());
    // A follower ignores the offsets beside a diverging epoch. Unless they are repeated, its high watermark stays behind.
    let error = !data.error_code.is_ok() || data.diverging_epoch != Default::default();
    PartitionResponse {
        must: length > 0 || error || data.preferred_read_replica >= 0,
        all,
        offsets: (!error).then_some(Offsets {
            high_watermark: Offset(data.high_watermark),
            last_stable_offset: Offset(data.last_stable_offset),
            log_start_offset: Offset(data.log_start_offset),
        }),
    }
}

fn slice_data(index: i32, slice: Slice, fetching: &PendingFetch, pieces: &mut Vec<FileRange>) -> PartitionData {
    let aborted = |(producer_id, first_offset): &(types::ProducerId, Offset)| AbortedTransaction {
        producer_id: producer_id.0,
        first_offset: first_offset.0,
        ..Default::default()
    };
    let mut data = empty_data(index, offsets_of(&slice), fetching.reader.isolation);
    data.aborted_transactions.iter_mut().for_each(|all| all.extend(slice.aborted.iter().map(aborted)));
    if let Some((epoch, end_offset)) = slice.diverging {
        data.diverging_epoch.epoch = epoch.0;
        data.diverging_epoch.end_offset = end_offset.0;
    }
    if let Some(purged) = slice.purged_offset {
        data.unknown_tagged_fields.push(PURGED_TAG, bytes::Bytes::copy_from_slice(&purged.0.to_be_bytes()));
    }
    wire::arrivals::write(&mut data.unknown_tagged_fields, &slice.arrivals);
    *pieces = slice.pieces;
    data
}

fn empty_data(partition_index: i32, offsets: Offsets, isolation: Isolation) -> PartitionData {
    PartitionData {
        partition_index,
        high_watermark: offsets.high_watermark.0,
        last_stable_offset: offsets.last_stable_offset.0,
        log_start_offset: offsets.log_start_offset.0,
        aborted_transactions: (isolation == Isolation::Committed).then(Vec::new),
        preferred_read_replica: -1,
        // An empty record set, never null: librdkafka would not report the end of the partition.
        records: Some(Records::default()),
        // A whole default value would be built and dropped for each idle partition.
        error_code: ErrorCode::NONE,
        diverging_epoch: Default::default(),
        current_leader: Default::default(),
        snapshot_id: Default::default(),
        unknown_tagged_fields: Default::default(),
    }
}

fn failure_data(index: i32, error_code: ErrorCode) -> PartitionData {
    let unknown =
        Offsets { high_watermark: Offset::NONE, last_stable_offset: Offset::NONE, log_start_offset: Offset::NONE };
    PartitionData { error_code, ..empty_data(index, unknown, Isolation::HighWatermark) }
}

/// The space that is left in a response.
#[derive(Default)]
struct ByteBudget {
    left: u64,
    /// No records are in it yet.
    is_empty: bool,
    /// Some partition's first batch did not fit.
    has_refused: bool,
}

impl ByteBudget {
    fn of(fetching: &PendingFetch) -> ByteBudget {
        ByteBudget { left: fetching.max_bytes, is_empty: true, has_refused: false }
    }

    /// Trims a partition's pieces to what fits. Returns the number of bytes to send.
    fn take(&mut self, pieces: &mut Vec<FileRange>, partition_max_bytes: u32) -> u32 {
        let mut sum: u32 = 0;
        for piece in pieces.iter_mut() {
            let budget = u32::try_from(self.left).unwrap_or(u32::MAX).min(partition_max_bytes.saturating_sub(sum));
            piece.length = match budget {
                _ if self.is_empty => piece.length.min(budget.max(piece.first_length)),
                _ if budget < piece.first_length => 0,
                _ => piece.length.min(budget),
            };
            self.has_refused |= piece.length == 0;
            self.is_empty &= piece.length == 0;
            self.left = self.left.saturating_sub(u64::from(piece.length));
            sum = sum.saturating_add(piece.length);
        }
        pieces.retain(|piece| piece.length > 0);
        sum
    }
}

/// The partitions of the response's last topic, which is added unless it is this one.
fn partitions_of<'a>(
    responses: &'a mut Vec<FetchableTopicResponse>,
    key: &TopicKey,
    capacity: usize,
) -> &'a mut Vec<PartitionData> {
    let (topic, topic_id) = match key {
        TopicKey::Id(id) => (Text::default(), *id),
        TopicKey::Name(name) => (name.clone(), Uuid::ZERO),
    };
    if responses.last().is_none_or(|last| last.topic_id != topic_id || last.topic != topic) {
        responses.push(FetchableTopicResponse {
            topic,
            topic_id,
            partitions: Vec::with_capacity(capacity),
            ..Default::default()
        });
    }
    &mut responses.last_mut().expect("it was just added").partitions
}
