//! Fetch 4 to 18, for consumers and for replicas.
//!
//! 5 returns the log start offset, 7 has sessions (KIP-227), 9 checks the leader epoch (KIP-320), 11 prefers a replica
//! (KIP-392), 12 is flexible, 13 names topics by id (KIP-516), 15 moves the replica id to a tagged field (KIP-903), 16
//! hints at a new leader (KIP-951), 17 and 18 are for replicas.
//!
//! A fetch reads the stale partitions of its session. Below `min_bytes`, it reads again at the first change or at its deadline.

mod admission;
mod response;

use super::authorization::Caller;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step, quorum, racks};
use crate::interface::operation::FollowerActivity;
use crate::interface::rpc::{CONSUMERS_TAG, FULL_TAG};
use crate::raft::is_of_metadata;
use crate::requests::fetch_session::{
    Listing, Offsets, Part, PartKey, PartitionRequest, PartitionResponse, Reader, SessionRequest, TopicKey,
};
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::quotas::Limit;
use replica::{Fetcher, Isolation, Read, ReplicaView, Slice};
use response::warm_and_respond;
use types::{BrokerEpoch, ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionIndex, Text, TopicId};
use wire::fetch_request::FetchTopic;
use wire::{FetchRequest, FetchResponse};

/// A fetch, which may read several times.
struct PendingFetch {
    request: Request,
    caller: Caller,
    session: i32,
    reader: Reader,
    client_rack: Text,
    /// A mirror link has asked for them.
    wants_arrivals: bool,
    /// Empty if the response is incremental.
    listing: Listing,
    /// The partitions of the current read.
    parts: Vec<Part>,
    min_bytes: u64,
    max_bytes: u64,
    deadline: Instant,
    memory: Option<types::memory::Lease>,
}

impl PendingFetch {
    fn finish(self, shard: &mut Shard) -> Request {
        if self.session < 0 {
            let connection = self.request.slot.connection;
            match self.reader.follower {
                None => shard.fetch_sessions.keep_implicit(shard.context.now.at, connection, self.memory),
                // Only a read tells a partition that such a follower is alive.
                Some(_) => shard.fetch_sessions.close_implicit(connection),
            }
        }
        self.request
    }
}

pub(crate) fn start(shard: &mut Shard, request: Request, body: FetchRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let follower = follower(&request, &body);
    if follower.is_some() {
        shard.connections.note_follower_fetch(&mut shard.context, &request);
    }
    if is_of_metadata(&body) {
        if let Err(error_code) = caller.may_on_cluster(shard, Operation::ClusterAction) {
            return request.reply_counted(shard, error_code, &FetchResponse { error_code, ..Default::default() });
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
    let listed = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    let is_exempt = !is_full || follower.is_some() && caller.may_on_cluster(shard, Operation::ClusterAction).is_ok();
    let memory = match admission::admit(shard, &request, if is_exempt { 0 } else { listed }) {
        Ok(memory) => memory,
        Err(throttled) => return throttled,
    };
    let mut parts = Vec::with_capacity(listed);
    body.topics.iter().for_each(|topic| parts.extend(parts_of(topic, uses_ids)));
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
        Some(_) => forgotten.iter().filter_map(|key| shard.resolve_key(key).ok()).collect(),
        None => Vec::new(),
    };
    let session_request = SessionRequest {
        connection: request.slot.connection,
        id,
        epoch,
        is_of_follower: follower.is_some(),
        uses_ids,
        parts,
        forgotten,
    };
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
            return request.reply_counted(shard, error_code, &FetchResponse { error_code, ..Default::default() });
        }
    };
    let max_bytes = u64::try_from(body.max_bytes).unwrap_or(0).min(shard.context.settings.fetch.max_bytes);
    let max_bytes = match follower {
        Some(_) => max_bytes,
        None => max_bytes.min(shard.throttler().burst_max(&request, Limit::Fetch)),
    };
    let client_rack = if body.rack_id.as_bytes().is_empty() { Text::default() } else { body.rack_id.detached() };
    let reader = Reader {
        follower,
        isolation: match (follower, body.isolation_level) {
            (Some(_), _) => Isolation::LogEnd,
            (None, 1) => Isolation::Committed,
            (None, _) => Isolation::HighWatermark,
        },
        // From 11 on a consumer may be sent to a follower (KIP-392).
        leader_only: follower.is_some() || request.version < 11,
        rack: (!client_rack.as_bytes().is_empty() && racks::fetches_from_followers(shard, request.version))
            .then(|| client_rack.clone()),
        incremental: opened.listing.is_none(),
    };
    let fetching = PendingFetch {
        session: opened.id,
        reader,
        client_rack,
        wants_arrivals: wire::arrivals::is_requested(&body.unknown_tagged_fields),
        listing: opened.listing.unwrap_or_default(),
        parts: Vec::new(),
        min_bytes: u64::try_from(body.min_bytes).unwrap_or(0).min(max_bytes),
        max_bytes,
        deadline: now.plus_ms(u64::try_from(body.max_wait_ms).unwrap_or(0)),
        caller,
        request,
        memory,
    };
    if fetching.reader.incremental && !unfollowed.is_empty() && is_authorized_follower(shard, &fetching) {
        shard.leave_session(opened.id, unfollowed);
    }
    // Each step moves it into its continuation.
    poll(shard, Box::new(fetching))
}

fn follower(request: &Request, body: &FetchRequest) -> Option<(NodeId, BrokerEpoch)> {
    let (id, broker_epoch) = match request.version {
        ..15 => (body.replica_id, -1),
        15.. => (body.replica_state.replica_id, body.replica_state.replica_epoch),
    };
    (id >= 0).then_some((NodeId(id), BrokerEpoch(broker_epoch)))
}

/// The preferred read replica: an in-sync one in the consumer's rack. `None` if the leader is in that rack too, or if
/// no replica there has the offset (KIP-392).
fn preferred_replica(
    shard: &Shard,
    fetching: &PendingFetch,
    wanted: &PartitionRequest,
    slice: &Slice,
) -> Option<NodeId> {
    let (rack, offset) = (fetching.reader.rack.as_ref()?, wanted.fetch_offset);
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
        let has_tag = |wanted| part.unknown_tagged_fields.get(wanted).is_some();
        let wanted = PartitionRequest {
            fetch_offset: Offset(part.fetch_offset),
            max_bytes: u32::try_from(part.partition_max_bytes).unwrap_or(0),
            current_leader_epoch: LeaderEpoch(part.current_leader_epoch),
            last_fetched_epoch: LeaderEpoch(part.last_fetched_epoch),
            log_start_offset: Offset(part.log_start_offset),
            high_watermark: (part.high_watermark < i64::MAX).then_some(Offset(part.high_watermark)),
            is_full: has_tag(FULL_TAG),
            has_consumers: has_tag(CONSUMERS_TAG),
        };
        ((key.clone(), PartitionIndex(part.partition)), wanted)
    })
}

/// Contacts the session's shards before the first read, if they must watch a follower's activity. So does a fetch that will not
/// wait, because it must not overtake a change that another shard has just sent.
fn poll(shard: &mut Shard, fetching: Box<PendingFetch>) -> Step {
    let may_wait = fetching.deadline > shard.context.now.at && fetching.min_bytes > 0;
    let reads_all = fetching.reader.follower.is_some() && !fetching.reader.incremental;
    let follower_session = note_activity(shard, &fetching).map(|activity| (fetching.session, activity));
    if follower_session.is_none() && (may_wait || reads_all) {
        return read(shard, fetching);
    }
    let owners = shard.fetch_sessions.get(fetching.session).into_iter().flat_map(|session| session.shards());
    let shard_ops = owners.map(|shard| ShardOp::PollSession { shard, follower_session: follower_session.clone() });
    Step::all(shard_ops.collect(), move |shard, _| read(shard, fetching))
}

/// Notes that a follower is alive. Returns its activity if the session's shards need it.
fn note_activity(shard: &mut Shard, fetching: &PendingFetch) -> Option<FollowerActivity> {
    let now = shard.context.now.at;
    fetching.reader.follower.filter(|_| fetching.reader.incremental)?;
    if !shard.fetch_sessions.get(fetching.session)?.is_activity_due(now) || !is_authorized_follower(shard, fetching) {
        return None;
    }
    let lag_max_ms = shard.context.settings.unsigned(setting!("replica.lag.time.max.ms"));
    shard.fetch_sessions.get(fetching.session)?.note_activity(now, lag_max_ms)
}

/// ACLs may change while a session lasts, and while a fetch waits.
fn is_authorized_follower(shard: &Shard, fetching: &PendingFetch) -> bool {
    fetching.reader.follower.is_some() && fetching.caller.may_on_cluster(shard, Operation::ClusterAction).is_ok()
}

/// Reads the stale partitions of the session.
fn read(shard: &mut Shard, mut fetching: Box<PendingFetch>) -> Step {
    fetching.parts = shard.fetch_sessions.get(fetching.session).map_or_else(Vec::new, |it| it.stale(&fetching.reader));
    let is_authorized = is_authorized_follower(shard, &fetching);
    let is_kafka = fetching.reader.follower.is_some_and(|(id, _)| shard.context.image.is_kafka_broker(id));
    let may = |topic: &TopicKey| match (fetching.reader.follower, topic) {
        (Some(_), _) if is_authorized => Ok(()),
        (Some(_), _) => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        (None, TopicKey::Id(id)) => fetching.caller.may_by_id(shard, Operation::Read, *id),
        (None, TopicKey::Name(name)) => fetching.caller.may(shard, Operation::Read, ResourceType::Topic, name),
    };
    let shard_ops: Vec<_> = fetching
        .parts
        .iter()
        .map(|Part { key, wanted, .. }| {
            let resolved = may(&key.0).and_then(|()| shard.resolve_key(key));
            let read = Read {
                offset: wanted.fetch_offset,
                // One partition may fill the whole response. The total is trimmed when the slices are gathered, which
                // is free, because a slice is only a reference.
                max_bytes: u32::try_from(fetching.max_bytes).unwrap_or(u32::MAX).min(wanted.max_bytes),
                min_one_batch: true,
                isolation: fetching.reader.isolation,
                current_leader_epoch: wanted.current_leader_epoch,
                last_fetched_epoch: wanted.last_fetched_epoch,
                leader_only: fetching.reader.leader_only,
                fetcher: fetching.reader.follower.map(|(id, broker_epoch)| Fetcher {
                    id,
                    broker_epoch,
                    log_start_offset: wanted.log_start_offset,
                    high_watermark: wanted.high_watermark,
                    is_full: wanted.is_full,
                    session: fetching.reader.incremental.then_some(fetching.session),
                    is_kafka,
                }),
                wants_arrivals: fetching.wants_arrivals || fetching.reader.follower.is_some() && !is_kafka,
                wants_replicas: fetching.reader.rack.is_some()
                    && resolved.is_ok_and(|it| racks::may_redirect(shard, fetching.request.version, it)),
            };
            ShardOp::of_partition(resolved, PartitionOp::FetchInSession { read, session: fetching.session })
        })
        .collect();
    if let Some(session) = shard.fetch_sessions.get(fetching.session) {
        session.add_shards(shard_ops.iter().filter_map(|shard_op| match shard_op {
            ShardOp::Partition { partition, .. } => Some(shard.context.shard_of(*partition)),
            _ => None,
        }));
    }
    Step::all(shard_ops, move |shard, outcomes| consider(shard, fetching, outcomes))
}

/// Responds, or waits for more data.
fn consider(shard: &mut Shard, mut fetching: Box<PendingFetch>, outcomes: Vec<Outcome>) -> Step {
    let mut bytes = 0;
    let mut settled = false;
    for (Part { key, wanted, .. }, outcome) in fetching.parts.iter().zip(&outcomes) {
        match outcome {
            Outcome::Fetched(slice) => {
                bytes += slice.ready_length();
                settled |= slice.is_final() || preferred_replica(shard, &fetching, wanted, slice).is_some();
                settled |= wanted.has_consumers
                    && fetching.reader.incremental
                    && shard
                        .fetch_sessions
                        .get(fetching.session)
                        .is_some_and(|it| !it.has_sent(key, offsets_of(slice)));
            }
            _ => settled = true,
        }
    }
    let enough = settled || bytes >= fetching.min_bytes;
    if enough || shard.context.now.at >= fetching.deadline || shard.context.stopping {
        return warm_and_respond(shard, fetching, outcomes);
    }
    let counts = fetching.reader.follower.is_some() && shard.replicas.throttles.leader.is_on();
    if counts {
        let unsent = fetching.parts.iter().zip(&outcomes).filter_map(|(Part { key, .. }, outcome)| match outcome {
            Outcome::Fetched(slice) if slice.length() > 0 => Some((shard.resolve_key(key).ok()?, slice.length())),
            _ => None,
        });
        let unsent = unsent.collect();
        shard.count_as_unsent(unsent);
    }
    let Some(session) = shard.fetch_sessions.get(fetching.session).filter(|session| !session.is_empty()) else {
        // There are no partitions, or the session was evicted, so nothing would end the wait.
        return warm_and_respond(shard, fetching, outcomes);
    };
    for (part, outcome) in std::mem::take(&mut fetching.parts).iter().zip(&outcomes) {
        let Outcome::Fetched(slice) = outcome else { continue };
        let (offsets, all) = (offsets_of(slice), is_at_end(&fetching, &part.wanted, slice));
        if let Some((_, listed)) = fetching.listing.get_mut(part.position) {
            // The response will have these offsets, unless it reads newer ones. A purged offset is only in a read.
            *listed = Some(offsets);
            let all = all && slice.purged_offset.is_none();
            session.record_sent(&part.key, PartitionResponse { must: false, all, offsets: *listed });
        } else if all {
            session.note_idle(&part.key, offsets);
        }
    }
    let (change, deadline) = (ShardOp::AwaitChange { session: fetching.session }, fetching.deadline);
    Step::first(vec![change], deadline, move |shard, _| read(shard, fetching))
}

fn offsets_of(&Slice { high_watermark, last_stable_offset, log_start_offset, .. }: &Slice) -> Offsets {
    Offsets { high_watermark, last_stable_offset, log_start_offset }
}

/// Whether the partition has nothing more for this reader until it changes.
fn is_at_end(fetching: &PendingFetch, wanted: &PartitionRequest, slice: &Slice) -> bool {
    // A throttle may hold back a follower's records.
    let is_held_back = fetching.reader.follower.is_some() && slice.log_end_offset > wanted.fetch_offset;
    slice.length() == 0 && slice.diverging.is_none() && !slice.is_pending && !is_held_back
}
