//! Fetch 4 to 18, for consumers and for replicas.
//!
//! 5 returns the log start offset, 7 has sessions (KIP-227), 9 checks the leader epoch (KIP-320), 11 prefers a replica
//! (KIP-392), 12 is flexible, 13 names topics by id (KIP-516), 15 moves the replica id to a tagged field (KIP-903), 16
//! hints at a new leader (KIP-951), 17 and 18 are for replicas.
//!
//! Records are never copied: the response refers to ranges of segment files. A fetch below `min_bytes` watches its
//! partitions, and reads again at the first change or at its deadline. Only the ranges that fit into the response are loaded
//! from the disk.
//!
//! The first batch of a response is sent regardless of the limits. Other partitions get at least one whole batch or
//! nothing, because clients treat a lone partial batch as too large, or skip it.

use super::authorization::Caller;
use super::leader_hints::Leaders;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step, quorum, reached};
use crate::api::endpoints::Reachable;
use crate::interface::operation::Seen;
use crate::interface::rpc::{FULL_TAG, PURGED_TAG};
use crate::raft::is_of_metadata;
use crate::requests::calls::Until;
use crate::requests::fetch_session::{PartKey, PartitionRequest, PartitionResponse, SessionRequest, TopicKey};
use crate::shard::requests::Call;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::quotas::Limit;
use log::FileRange;
use replica::{Fetcher, Isolation, Read, ReplicaView, Slice};
use types::{
    BrokerEpoch, ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionIndex, Text, TopicId, TopicPartition, Uuid,
};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::fetch_response::{AbortedTransaction, FetchableTopicResponse, NodeEndpoint, PartitionData};
use wire::{FetchRequest, FetchResponse, Records};

/// A fetch, which may read its partitions several times.
struct PendingFetch {
    request: Request,
    caller: Caller,
    session: i32,
    incremental: bool,
    /// It reads only the partitions that changed in its session.
    by_changes: bool,
    parts: Vec<(PartKey, PartitionRequest)>,
    isolation: Isolation,
    /// The fetching replica and its broker epoch. `None` for a consumer.
    follower: Option<(NodeId, BrokerEpoch)>,
    /// The consumer's rack, if it sent one and rack-aware replica selection is enabled.
    rack: Option<Text>,
    min_bytes: u64,
    max_bytes: u64,
    deadline: Instant,
    _memory: Option<types::memory::Lease>,
}

pub(crate) fn start(shard: &mut Shard, request: Request, body: FetchRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let follower = follower(&request, &body);
    if follower.is_some() {
        shard.connections.note_follower_fetch(&mut shard.context, &request);
    }
    if is_of_metadata(&body) {
        if let Err(error_code) = caller.may_on_cluster(shard, Operation::ClusterAction) {
            shard.context.metrics.error(request.key, error_code);
            return request.reply(&FetchResponse { error_code, ..Default::default() });
        }
        return super::authorization::refuse_unless_node(shard, &request)
            .unwrap_or_else(|| quorum::start(shard, request, body));
    }
    if shard.sasl_sessions.is_at_controllers(request.slot.connection) {
        return Step::Close(
            "Fetch request for a topic on the controller listener, which serves only the metadata log".to_owned(),
        );
    }
    if follower.is_some() {
        // Replicas are exempt from client quotas.
        shard.quotas.timed = None;
    }
    let uses_ids = request.version >= 13;
    let is_full = request.version < 7 || body.session_epoch <= 0;
    let listed = body.topics.iter().map(|topic| topic.partitions.len());
    let is_exempt = !is_full || follower.is_some() && caller.may_on_cluster(shard, Operation::ClusterAction).is_ok();
    let memory = match super::fetch_admission::admit(shard, &request, if is_exempt { 0 } else { listed.sum() }) {
        Ok(memory) => memory,
        Err(throttled) => return throttled,
    };
    let parts = body.topics.iter().flat_map(|topic| parts_of(topic, uses_ids)).collect();
    let forgotten: Vec<PartKey> = body
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| {
            let key = topic_key(uses_ids, topic.topic_id, &topic.topic);
            topic.partitions.iter().map(move |partition| (key.clone(), PartitionIndex(*partition)))
        })
        .collect();
    let (id, epoch) = if request.version >= 7 { (body.session_id, body.session_epoch) } else { (0, -1) };
    let unfollowed: Vec<_> = match follower {
        Some(_) => forgotten.iter().filter_map(|key| resolve(shard, key).ok()).collect(),
        None => Vec::new(),
    };
    let session_request = SessionRequest { id, epoch, is_of_follower: follower.is_some(), uses_ids, parts, forgotten };
    if epoch <= 0 {
        shard.close_remote_session(id);
    }
    let now = shard.context.now.at;
    let opened = shard.fetch_sessions.open(now, &mut shard.context.rng, session_request);
    shard.count_fetch_requests();
    shard.release_partitions();
    let opened = match opened {
        Ok(opened) => opened,
        Err(error_code) => {
            shard.context.metrics.error(request.key, error_code);
            return request.reply(&FetchResponse { error_code, ..Default::default() });
        }
    };
    if uses_ids {
        let partitions = body.topics.iter().flat_map(|topic| {
            let of_topic = |part: &FetchPartition| TopicPartition {
                topic: topic.topic_id,
                partition: PartitionIndex(part.partition),
            };
            topic.partitions.iter().map(of_topic)
        });
        shard.fetch_sessions.add_shards(opened.id, partitions.map(|partition| shard.context.node.shard_of(partition)));
    }
    let max_bytes = u64::try_from(body.max_bytes).unwrap_or(0).min(shard.context.settings.unsigned("fetch.max.bytes"));
    let max_bytes = match follower {
        Some(_) => max_bytes,
        None => max_bytes.min(shard.throttler().burst_max(&request, Limit::Fetch)),
    };
    // A name may refer to another topic in each request.
    let by_changes = opened.incremental && uses_ids;
    let fetching = PendingFetch {
        session: opened.id,
        incremental: opened.incremental,
        by_changes,
        parts: match opened.incremental {
            true if by_changes => Vec::new(),
            true => shard.fetch_sessions.all(opened.id),
            false => opened.parts,
        },
        isolation: match (follower, body.isolation_level) {
            (Some(_), _) => Isolation::LogEnd,
            (None, 1) => Isolation::Committed,
            (None, _) => Isolation::HighWatermark,
        },
        follower,
        rack: rack(shard, &request, &body),
        min_bytes: u64::try_from(body.min_bytes).unwrap_or(0).min(max_bytes),
        max_bytes,
        deadline: now.plus_ms(u64::try_from(body.max_wait_ms).unwrap_or(0)),
        caller,
        request,
        _memory: memory,
    };
    if by_changes && !unfollowed.is_empty() && is_authorized_follower(shard, &fetching) {
        shard.leave_session(opened.id, unfollowed);
    }
    if by_changes { poll(shard, fetching) } else { read(shard, fetching) }
}

fn follower(request: &Request, body: &FetchRequest) -> Option<(NodeId, BrokerEpoch)> {
    let (id, broker_epoch) = match request.version {
        ..15 => (body.replica_id, -1),
        15.. => (body.replica_state.replica_id, body.replica_state.replica_epoch),
    };
    (id >= 0).then_some((NodeId(id), BrokerEpoch(broker_epoch)))
}

/// The consumer's rack, if `replica.selector.class` is rack-aware.
fn rack(shard: &Shard, request: &Request, body: &FetchRequest) -> Option<Text> {
    let selector = shard.context.settings.values.text("replica.selector.class")?;
    let aware = selector.ends_with("RackAwareReplicaSelector");
    (aware && request.version >= 11 && !body.rack_id.is_empty()).then(|| body.rack_id.detached())
}

/// The preferred read replica: an in-sync one in the consumer's rack. `None` if the leader is in that rack too, or if
/// no replica there has the offset (KIP-392).
fn preferred_replica(shard: &Shard, rack: &Text, offset: Offset, slice: &Slice) -> Option<NodeId> {
    let is_near = |id: NodeId| {
        shard.context.image.broker(id).is_some_and(|known| known.is_alive() && known.rack.as_ref() == Some(rack))
    };
    let (leader, others) = slice.replicas.split_first()?;
    if is_near(leader.id) {
        return None;
    }
    let has_it = |view: &&ReplicaView| view.in_isr && (view.log_start_offset..=view.log_end_offset).contains(&offset);
    let near = others.iter().filter(has_it).filter(|view| is_near(view.id));
    near.max_by_key(|view| view.log_end_offset).map(|view| view.id)
}

fn topic_key(uses_ids: bool, id: TopicId, name: &Text) -> TopicKey {
    if uses_ids { TopicKey::Id(id) } else { TopicKey::Name(name.clone()) }
}

fn parts_of(topic: &FetchTopic, uses_ids: bool) -> impl Iterator<Item = (PartKey, PartitionRequest)> + '_ {
    let key = topic_key(uses_ids, topic.topic_id, &topic.topic);
    topic.partitions.iter().map(move |part| {
        let wanted = PartitionRequest {
            fetch_offset: Offset(part.fetch_offset),
            max_bytes: u32::try_from(part.partition_max_bytes).unwrap_or(0),
            current_leader_epoch: LeaderEpoch(part.current_leader_epoch),
            last_fetched_epoch: LeaderEpoch(part.last_fetched_epoch),
            log_start_offset: Offset(part.log_start_offset),
            high_watermark: (part.high_watermark < i64::MAX).then_some(Offset(part.high_watermark)),
            is_full: part.unknown_tagged_fields.iter().any(|(tag, _)| *tag == FULL_TAG),
        };
        ((key.clone(), PartitionIndex(part.partition)), wanted)
    })
}

/// Contacts the session's shards before the first read, if they must learn that a follower is alive. So does a fetch that will
/// not wait, because it must not overtake a change that another shard has just sent.
fn poll(shard: &mut Shard, fetching: PendingFetch) -> Step {
    let (session, now) = (fetching.session, shard.context.now.at);
    let may_wait = fetching.deadline > now && fetching.min_bytes > 0;
    if may_wait && !(fetching.follower.is_some() && shard.fetch_sessions.is_poll_due(session, now)) {
        return read(shard, fetching);
    }
    let follower_session = is_authorized_follower(shard, &fetching).then_some(session);
    let owners = shard.fetch_sessions.poll(session, now).into_iter();
    let shard_ops = owners.map(|owner| ShardOp::PollSession { shard: owner, follower_session }).collect();
    Step::all(shard_ops, move |shard, _| read(shard, fetching))
}

/// ACLs may change while a session lasts, and while a fetch waits.
fn is_authorized_follower(shard: &Shard, fetching: &PendingFetch) -> bool {
    fetching.follower.is_some() && fetching.caller.may_on_cluster(shard, Operation::ClusterAction).is_ok()
}

/// Reads every partition once, or only the stale ones of the session.
fn read(shard: &mut Shard, mut fetching: PendingFetch) -> Step {
    if fetching.by_changes {
        fetching.parts = shard.fetch_sessions.stale(fetching.session, fetching.follower, fetching.isolation);
    }
    let is_authorized = is_authorized_follower(shard, &fetching);
    let is_kafka = fetching.follower.is_some_and(|(id, _)| shard.context.image.is_kafka_broker(id));
    let may = |topic: &TopicKey| match (fetching.follower, topic) {
        (Some(_), _) if is_authorized => Ok(()),
        (Some(_), _) => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        (None, TopicKey::Id(id)) => fetching.caller.may_by_id(shard, Operation::Read, *id),
        (None, TopicKey::Name(name)) => fetching.caller.may(shard, Operation::Read, ResourceType::Topic, name),
    };
    let shard_ops = fetching
        .parts
        .iter()
        .map(|(key, wanted)| {
            let read = Read {
                offset: wanted.fetch_offset,
                // One partition may fill the whole response. The total is trimmed when the slices are gathered, which
                // is free, because a slice is only a reference.
                max_bytes: u32::try_from(fetching.max_bytes).unwrap_or(u32::MAX).min(wanted.max_bytes),
                min_one_batch: true,
                isolation: fetching.isolation,
                current_leader_epoch: wanted.current_leader_epoch,
                last_fetched_epoch: wanted.last_fetched_epoch,
                // From 11 on a consumer may be sent to a follower (KIP-392).
                leader_only: fetching.follower.is_some() || fetching.request.version < 11,
                fetcher: fetching.follower.map(|(id, broker_epoch)| Fetcher {
                    id,
                    broker_epoch,
                    log_start_offset: wanted.log_start_offset,
                    high_watermark: wanted.high_watermark,
                    is_full: wanted.is_full,
                    session: fetching.by_changes.then_some(fetching.session),
                    is_kafka,
                }),
                wants_replicas: fetching.rack.is_some(),
            };
            let resolved = may(&key.0).and_then(|()| resolve(shard, key));
            match fetching.by_changes {
                true => {
                    ShardOp::of_partition(resolved, PartitionOp::FetchInSession { read, session: fetching.session })
                }
                false => ShardOp::of_partition(resolved, PartitionOp::Fetch(read)),
            }
        })
        .collect();
    Step::all(shard_ops, move |shard, outcomes| consider(shard, fetching, outcomes))
}

fn resolve(shard: &Shard, (topic, partition): &PartKey) -> Result<TopicPartition, ErrorCode> {
    match topic {
        TopicKey::Id(id) => shard.resolve_id(*id, *partition),
        TopicKey::Name(name) => shard.resolve(Uuid::ZERO, name, *partition),
    }
}

/// Responds, or waits for more data.
fn consider(shard: &mut Shard, fetching: PendingFetch, outcomes: Vec<Outcome>) -> Step {
    let mut bytes = 0;
    let mut settled = false;
    for ((_, wanted), outcome) in fetching.parts.iter().zip(&outcomes) {
        match outcome {
            Outcome::Fetched(slice) => {
                bytes += slice.ready_length();
                let rack = fetching.rack.as_ref();
                settled |= slice.is_final();
                settled |=
                    rack.is_some_and(|rack| preferred_replica(shard, rack, wanted.fetch_offset, slice).is_some());
            }
            _ => settled = true,
        }
    }
    let enough = settled || bytes >= fetching.min_bytes;
    if enough || shard.context.now.at >= fetching.deadline || shard.context.stopping {
        return warm_and_respond(shard, fetching, outcomes);
    }
    let counts = fetching.follower.is_some() && shard.replicas.throttles.leader.is_on();
    if counts {
        let unsent = fetching.parts.iter().zip(&outcomes).filter_map(|((key, _), outcome)| match outcome {
            Outcome::Fetched(slice) if slice.length() > 0 => Some((resolve(shard, key).ok()?, slice.length())),
            _ => None,
        });
        let unsent = unsent.collect();
        shard.count_as_unsent(unsent);
    }
    let shard_ops = match fetching.by_changes {
        true => await_change(shard, &fetching, &outcomes),
        false => watches(shard, &fetching, &outcomes),
    };
    if shard_ops.is_empty() {
        // There are no partitions, or the session was evicted, so nothing would end the wait.
        return warm_and_respond(shard, fetching, outcomes);
    }
    let until = Until::First(fetching.deadline);
    Step::Call(Call { shard_ops, until, then: Box::new(move |shard, _| read(shard, fetching)) })
}

fn await_change(shard: &mut Shard, fetching: &PendingFetch, outcomes: &[Outcome]) -> Vec<ShardOp> {
    let (sessions, session) = (&mut shard.fetch_sessions, fetching.session);
    for ((key, wanted), outcome) in fetching.parts.iter().zip(outcomes) {
        if let Outcome::Fetched(slice) = outcome
            && is_at_end(fetching, wanted, slice)
        {
            sessions.note_idle(session, key, slice.high_watermark, slice.log_start_offset);
        }
    }
    if sessions.has_partitions(session) { vec![ShardOp::AwaitChange { session }] } else { Vec::new() }
}

/// One watch for each partition.
fn watches(shard: &Shard, fetching: &PendingFetch, outcomes: &[Outcome]) -> Vec<ShardOp> {
    let watch = |((key, _), outcome): (&(PartKey, PartitionRequest), &Outcome)| match (resolve(shard, key), outcome) {
        (Ok(partition), Outcome::Fetched(slice)) => {
            let end = match fetching.isolation {
                Isolation::Committed => slice.last_stable_offset,
                Isolation::HighWatermark => slice.high_watermark,
                Isolation::LogEnd => slice.log_end_offset,
            };
            let seen = Seen { end, log_start_offset: slice.log_start_offset, leader_epoch: slice.leader_epoch };
            let op = PartitionOp::Watch { seen, isolation: fetching.isolation };
            ShardOp::Partition { partition, op }
        }
        (Ok(_) | Err(_), _) => ShardOp::refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, String::new()),
    };
    fetching.parts.iter().zip(outcomes).map(watch).collect()
}

/// Whether the partition has nothing more for this reader until it changes.
fn is_at_end(fetching: &PendingFetch, wanted: &PartitionRequest, slice: &Slice) -> bool {
    // A throttle may hold back a follower's records.
    let is_held_back = fetching.follower.is_some() && slice.log_end_offset > wanted.fetch_offset;
    slice.length() == 0 && slice.diverging.is_none() && !slice.is_pending && !is_held_back
}

/// Whether the available records would exceed the consumer's quota.
fn exceeds_quota(shard: &mut Shard, fetching: &PendingFetch, outcomes: &[Outcome]) -> bool {
    if fetching.follower.is_some() || shard.context.image.quotas().is_empty() {
        return false;
    }
    let length = |((_, wanted), outcome): (&(PartKey, PartitionRequest), &Outcome)| match outcome {
        Outcome::Fetched(slice) => slice.length().min(u64::from(wanted.max_bytes)),
        _ => 0,
    };
    let bytes: u64 = fetching.parts.iter().zip(outcomes).map(length).sum();
    bytes > 0 && shard.throttler().exceeds_quota(&fetching.request, Limit::Fetch, bytes.min(fetching.max_bytes))
}

/// An empty, throttled response, after which the consumer repeats its fetch. A session that it just created is
/// discarded.
fn respond_throttled(shard: &mut Shard, fetching: &PendingFetch) -> Step {
    let session_id = if fetching.incremental { fetching.session } else { 0 };
    if session_id != fetching.session {
        shard.fetch_sessions.close(fetching.session);
    }
    let throttle_time_ms = shard.throttler().wait_ms(&fetching.request);
    fetching.request.reply(&FetchResponse { throttle_time_ms, session_id, ..Default::default() })
}

/// Responds once the records that fit are in the page cache.
fn warm_and_respond(shard: &mut Shard, fetching: PendingFetch, mut outcomes: Vec<Outcome>) -> Step {
    let (indexes, shard_ops) = cold_parts(shard, &fetching, &outcomes);
    if shard_ops.is_empty() {
        return respond(shard, &fetching, outcomes);
    }
    if exceeds_quota(shard, &fetching, &outcomes) {
        return respond_throttled(shard, &fetching);
    }
    Step::all(shard_ops, move |shard, warmed| {
        let failed = indexes.into_iter().zip(warmed).filter(|(_, outcome)| !matches!(outcome, Outcome::Changed));
        let failures = failed.map(|(at, failure)| outcomes[at] = failure).count();
        // A partition that has failed leaves its space to others.
        if failures > 0 { warm_and_respond(shard, fetching, outcomes) } else { respond(shard, &fetching, outcomes) }
    })
}

/// The partitions of which `respond` would send records that are not in the page cache, and the operations that load those.
fn cold_parts(shard: &Shard, fetching: &PendingFetch, outcomes: &[Outcome]) -> (Vec<usize>, Vec<ShardOp>) {
    if !outcomes.iter().any(|outcome| matches!(outcome, Outcome::Fetched(slice) if !slice.is_cached())) {
        return Default::default();
    }
    let mut budget = ByteBudget::of(fetching);
    let cold = |(at, ((key, wanted), outcome)): (usize, (&(PartKey, PartitionRequest), &Outcome))| {
        let Outcome::Fetched(slice) = outcome else { return None };
        let near = fetching.rack.as_ref().and_then(|rack| preferred_replica(shard, rack, wanted.fetch_offset, slice));
        let mut pieces = if near.is_some() { Vec::new() } else { slice.pieces.clone() };
        budget.take(&mut pieces, wanted.max_bytes);
        pieces.retain(|piece| !piece.cached);
        (!pieces.is_empty()).then(|| (at, ShardOp::of_partition(resolve(shard, key), PartitionOp::Warm(pieces))))
    };
    fetching.parts.iter().zip(outcomes).enumerate().filter_map(cold).unzip()
}

fn respond(shard: &mut Shard, fetching: &PendingFetch, outcomes: Vec<Outcome>) -> Step {
    if exceeds_quota(shard, fetching, &outcomes) {
        return respond_throttled(shard, fetching);
    }
    let mut files: Vec<Vec<FileRange>> = Vec::new();
    let mut budget = ByteBudget::of(fetching);
    let mut responses: Vec<FetchableTopicResponse> = Vec::new();
    let mut last_in_turn = None;
    let mut leaders = Leaders::default();
    let mut unsent = Vec::new();
    let counts = fetching.follower.is_some() && shard.replicas.throttles.leader.is_on();
    for ((key, wanted), outcome) in fetching.parts.iter().zip(outcomes) {
        let mut pieces = Vec::new();
        let mut all = false;
        let mut data = match outcome {
            Outcome::Fetched(slice) => {
                all = is_at_end(fetching, wanted, &slice);
                let rack = fetching.rack.as_ref();
                let near = rack.and_then(|rack| preferred_replica(shard, rack, wanted.fetch_offset, &slice));
                let mut data = slice_data(slice, fetching, &mut pieces);
                if let Some(near) = near {
                    data.preferred_read_replica = near.0;
                    pieces.clear();
                }
                data
            }
            other => failure_data(other.into_failure().0),
        };
        data.partition_index = key.1.0;
        if !data.error_code.is_ok()
            && let Ok(partition) = resolve(shard, key)
            && let Some((id, epoch)) = leaders.hint(shard, fetching.request.slot.connection, partition, data.error_code)
        {
            data.current_leader.leader_id = id;
            data.current_leader.leader_epoch = epoch;
        }
        shard.context.metrics.error(fetching.request.key, data.error_code);
        if matches!(data.error_code, ErrorCode::CORRUPT_MESSAGE | ErrorCode::UNKNOWN_SERVER_ERROR)
            && let Ok(partition) = resolve(shard, key)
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
            && let Ok(partition) = resolve(shard, key)
        {
            unsent.push((partition, whole - u64::from(length)));
        }
        if length > 0 {
            let slot = u32::try_from(files.len()).expect("a request has fewer partitions");
            data.records = Some(Records::External { length, slot });
            files.push(pieces);
            if !budget.has_refused {
                last_in_turn = Some(key.clone());
            }
        }
        let summary = summary(&data, length, all);
        let changed = fetching.session == 0 || shard.fetch_sessions.record_sent(fetching.session, key, summary);
        if changed || !fetching.incremental {
            push(&mut responses, &key.0, data);
        }
        let topic = if length > 0 { resolve(shard, key).ok().map(|partition| partition.topic) } else { None };
        shard.context.metrics.fetched(topic, u64::from(length), fetching.follower.is_some());
    }
    // Partitions that did not fit come first in the next response, where they always do.
    if let Some(key) = last_in_turn {
        shard.fetch_sessions.turn(fetching.session, key);
    }
    shard.count_as_unsent(unsent);
    let node_endpoints = leaders.into_brokers().map(|broker| reached!(broker, NodeEndpoint { node_id })).collect();
    let sent: u64 = files.iter().flatten().map(|piece| u64::from(piece.length)).sum();
    let mut throttle_time_ms = 0;
    if fetching.follower.is_none() && sent > 0 {
        shard.throttler().charge(&fetching.request, Limit::Fetch, sent);
        throttle_time_ms = shard.throttler().wait_ms(&fetching.request);
    }
    let session_id = fetching.session;
    let response = FetchResponse { throttle_time_ms, session_id, responses, node_endpoints, ..Default::default() };
    fetching.request.reply_with(&response, &files)
}

/// What the session records of a partition's response with `length` bytes of records.
fn summary(data: &PartitionData, length: u32, all: bool) -> PartitionResponse {
    // A follower ignores the offsets beside a diverging epoch. Unless they are repeated, its high watermark stays behind.
    let error = !data.error_code.is_ok() || data.diverging_epoch != Default::default();
    PartitionResponse {
        must: length > 0 || error || data.preferred_read_replica >= 0,
        error,
        all,
        high_watermark: Offset(data.high_watermark),
        log_start_offset: Offset(data.log_start_offset),
    }
}

fn slice_data(slice: Slice, fetching: &PendingFetch, pieces: &mut Vec<FileRange>) -> PartitionData {
    let aborted = |(producer_id, first_offset): &(types::ProducerId, Offset)| AbortedTransaction {
        producer_id: producer_id.0,
        first_offset: first_offset.0,
        ..Default::default()
    };
    let mut data = PartitionData {
        high_watermark: slice.high_watermark.0,
        last_stable_offset: slice.last_stable_offset.0,
        log_start_offset: slice.log_start_offset.0,
        aborted_transactions: match fetching.isolation {
            Isolation::Committed => Some(slice.aborted.iter().map(aborted).collect()),
            Isolation::HighWatermark | Isolation::LogEnd => None,
        },
        preferred_read_replica: -1,
        // An empty record set, never null: librdkafka would not report the end of the partition.
        records: Some(Records::default()),
        ..Default::default()
    };
    if let Some((epoch, end_offset)) = slice.diverging {
        data.diverging_epoch.epoch = epoch.0;
        data.diverging_epoch.end_offset = end_offset.0;
    }
    if let Some(purged) = slice.purged_offset {
        data.unknown_tagged_fields.push(PURGED_TAG, bytes::Bytes::copy_from_slice(&purged.0.to_be_bytes()));
    }
    *pieces = slice.pieces;
    data
}

fn failure_data(error_code: ErrorCode) -> PartitionData {
    PartitionData {
        error_code,
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
        aborted_transactions: None,
        preferred_read_replica: -1,
        records: Some(Records::default()),
        ..Default::default()
    }
}

/// The space that is left in a response.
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

/// Adds a partition to the response, under the last topic if that is its own.
fn push(responses: &mut Vec<FetchableTopicResponse>, key: &TopicKey, data: PartitionData) {
    let (topic, topic_id) = match key {
        TopicKey::Id(id) => (Text::default(), *id),
        TopicKey::Name(name) => (name.clone(), Uuid::ZERO),
    };
    match responses.last_mut() {
        Some(last) if last.topic == topic && last.topic_id == topic_id => last.partitions.push(data),
        Some(_) | None => {
            responses.push(FetchableTopicResponse { topic, topic_id, partitions: vec![data], ..Default::default() });
        }
    }
}
