//! Replica fetchers: followers fetch from their leaders and append the batches unchanged.
//!
//! Each leader broker has one fetcher with one connection and one fetch session. The next fetch is sent once the
//! previous response is appended. The replica determines its fetch position, and a response for an outdated position is
//! discarded. A new replica gets its old records on a second connection; see [`copying`].

mod copying;
mod out_of_range;
mod responses;

pub(crate) use out_of_range::Range;

use crate::context::{Context, Deadline};
use crate::interface::condition::{Awaited, Stall};
use crate::interface::metrics::FetcherMetrics;
use crate::interface::rpc::{Address, CONSUMERS_TAG, FULL_TAG, Rpc, RpcChannel};
use crate::replicas::Replicas;
use crate::replication::Replication;
use copying::{Copier, Stage};
use replica::FetchPosition;
use std::collections::{BTreeMap, BTreeSet};
use types::codec::TaggedFields;
use types::{ErrorCode, Instant, NodeId, Offset, PartitionIndex, TopicId, TopicPartition};
use wire::FetchRequest;
use wire::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};

/// Version 17 adds the directory id, and 18 the follower's high watermark.
const FETCH_VERSION: i16 = 18;
/// The request timeout on top of the fetch's maximum wait.
const TIMEOUT_MARGIN_MS: u64 = 10_000;
/// The backoff after a partition error. It is short, because the image soon names the new leader. It also bounds a long poll that
/// a paused or copied partition waits for.
const RETRY_MS: u64 = 100;
/// The fetch's maximum wait while a local sync is running whose completion the leader waits for.
const SYNC_WAIT_MS: u64 = 2;
/// The same while a new log start offset awaits its checkpoint.
const CHECKPOINT_WAIT_MS: u64 = 20;
/// The same while a partition waits for a congested disk.
const CONGESTED_WAIT_MS: u64 = 20;
/// The same while a leader's response is overdue by as much. Its partitions may soon move to another fetcher, and would wait for
/// that one's long poll.
const FAILOVER_WAIT_MS: u64 = 100;
/// Caps `replica.fetch.backoff.ms` for an unresponsive leader, so that a broker that returns is soon in sync.
const BACKOFF_MAX_MS: u64 = 200;
/// The most partitions in a request to a leader that has not responded. Building full ones would slow down the failover.
const PROBE_PARTITIONS: usize = 64;

/// This shard's fetcher for one leader broker.
#[derive(Default)]
pub(crate) struct Fetcher {
    parts: BTreeMap<TopicPartition, Part>,
    /// The session's id and next epoch. `None` if the next fetch creates a session.
    session: Option<(i32, i32)>,
    /// The partitions to send in the next incremental fetch.
    changed: BTreeSet<TopicPartition>,
    forgotten: BTreeSet<TopicPartition>,
    /// The partitions whose part of the last response was discarded. A session reports each high watermark and log start
    /// offset only once, so they leave it for one request.
    discarded: BTreeSet<TopicPartition>,
    /// That of the request in flight.
    sent_at: Option<Instant>,
    /// Rotates the first partition of full fetches, because a response may reach its size limit before the last one.
    turns: usize,
    retry_at: Option<Instant>,
    /// The last request got no response.
    has_failed: bool,
    /// When the response to the oldest unanswered request was due at the latest.
    due_at: Option<Instant>,
    /// How long after `due_at` the last late response arrived, which every idle fetch is by one round trip.
    /// Any faster response lowers it.
    round_trip_ms: u64,
    /// How long the next fetch waits for the syncs of appended records. On a slow network, a fetch without their partitions
    /// would delay their commits by a round trip.
    awaits_syncs_until: Instant,
    /// Completed requests.
    requests: u64,
    copier: Copier,
}

#[derive(Default)]
struct Part {
    stage: Stage,
    /// The position in the last request. `None` if the partition is neither in the session nor being copied.
    requested: Option<FetchPosition>,
    /// Not fetched before this time.
    pause_until: Option<Instant>,
    /// The leader's log start offset, kept while its log end offset is requested.
    start: Option<Offset>,
    local_start: Option<Offset>,
    /// It had reached the high watermark in the last response, so the leader may wait for it before committing more.
    caught_up: bool,
    /// The records that it then lacked.
    lag: u64,
    /// The last replication error that was logged, so that retries do not repeat it.
    logged_error: Option<String>,
    /// When the leader was last told to scrub its log.
    rejected_at: Option<Instant>,
}

impl Part {
    fn is_paused(&self, now: Instant) -> bool {
        self.pause_until.is_some_and(|until| until > now)
    }
}

/// A Fetch request to a leader.
pub(crate) struct Fetch {
    pub leader: NodeId,
    pub channel: RpcChannel,
    to: Address,
    request: FetchRequest,
    timeout_ms: u64,
}

impl Fetch {
    pub fn rpc(&self) -> Rpc<'_, FetchRequest> {
        let Fetch { to, request, timeout_ms, .. } = self;
        Rpc { to, channel: self.channel, version: FETCH_VERSION, request, timeout_ms: *timeout_ms }
    }
}

impl Fetcher {
    fn forget_session(&mut self) {
        self.session = None;
        self.changed = self.parts.keys().copied().collect();
        self.forgotten.clear();
        self.discarded.clear();
        self.parts.values_mut().filter(|part| part.stage != Stage::Copying).for_each(|part| part.requested = None);
    }
}

impl Replication {
    pub(crate) fn fetcher_metrics(&self) -> BTreeMap<NodeId, FetcherMetrics> {
        let metrics = |(leader, fetcher): (&NodeId, &Fetcher)| {
            let lag_max = fetcher.parts.values().map(|part| part.lag).max()?;
            Some((*leader, FetcherMetrics { requests: fetcher.requests, lag_max }))
        };
        self.fetchers.iter().filter_map(metrics).collect()
    }

    /// The running leaders whose response is overdue.
    pub(crate) fn leader_stalls(&self, context: &Context) -> impl Iterator<Item = Stall> {
        let awaited = self.fetchers.iter().filter(|(leader, fetcher)| {
            !fetcher.parts.is_empty() && context.image.broker(**leader).is_some_and(metadata::Broker::is_alive)
        });
        let stalls =
            awaited.filter_map(|(node, it)| Some(Stall { node: *node, since: it.due_at?, on: Awaited::Leader }));
        stalls.filter(|stall| stall.since < context.now.at)
    }

    /// Makes a partition follow `leader`, or updates its fetch position.
    pub(crate) fn follow(&mut self, replicas: &mut Replicas, partition: TopicPartition, leader: NodeId) {
        self.stop_following_but(partition, Some(leader));
        let fetcher = self.fetchers.entry(leader).or_default();
        // A fetcher without partitions was waiting for nothing.
        fetcher.due_at.take_if(|_| fetcher.parts.is_empty() && fetcher.sent_at.is_none());
        let part = fetcher.parts.entry(partition).or_default();
        let position = replicas.get(partition).and_then(|replica| replica.fetch_position());
        // Only the ISR has changed, and the session already has this position.
        if part.pause_until.take().is_none() && part.requested.is_some() && part.requested == position {
            return;
        }
        fetcher.changed.insert(partition);
        self.wake_fetchers.insert(leader);
    }

    pub(crate) fn stop_following(&mut self, partition: TopicPartition) {
        self.stop_following_but(partition, None);
    }

    fn stop_following_but(&mut self, partition: TopicPartition, kept: Option<NodeId>) {
        for (leader, fetcher) in &mut self.fetchers {
            if Some(*leader) != kept
                && let Some(part) = fetcher.parts.remove(&partition)
            {
                fetcher.changed.remove(&partition);
                if part.stage == Stage::Copying {
                    fetcher.copier.remove(partition);
                }
                fetcher.forgotten.insert(partition);
            }
        }
    }

    /// The next Fetch request to send, if any.
    pub(crate) fn next_fetch(&mut self, context: &mut Context, replicas: &mut Replicas) -> Option<Fetch> {
        while let Some(leader) = self.wake_fetchers.pop_first() {
            if let Some(fetch) = self.fetch_from(context, replicas, leader) {
                return Some(fetch);
            }
        }
        self.next_copy(context, replicas)
    }

    /// Wakes the fetchers after a backoff.
    pub(crate) fn retry_fetchers(&mut self) {
        self.wake_fetchers.extend(self.fetchers.keys().copied());
    }

    /// Resumes fetching after a broker changed its address or restarted. Returns the address whose in-flight request
    /// should be abandoned.
    pub(crate) fn refetch_from(
        &mut self,
        context: &mut Context,
        leader: NodeId,
        has_restarted: bool,
    ) -> Option<Address> {
        let fetcher = self.fetchers.get_mut(&leader)?;
        let has_stale_request = has_restarted && fetcher.sent_at.is_some();
        if has_stale_request {
            types::mark!("fetch-to-restarted-leader");
            // A machine that lost power did not close its connections, so the fetch would wait seconds for its timeout.
            fetcher.forget_session();
        }
        let has_stale_request = has_stale_request || has_restarted && fetcher.copier.is_busy();
        fetcher.retry_at = None;
        fetcher.due_at = fetcher.due_at.filter(|_| fetcher.sent_at.is_some() && !has_restarted);
        self.wake_fetchers.insert(leader);
        context.broker_address(leader).filter(|_| has_stale_request)
    }

    fn fetch_from(&mut self, context: &mut Context, replicas: &mut Replicas, leader: NodeId) -> Option<Fetch> {
        let now = context.now.at;
        let fetcher = self.fetchers.get(&leader)?;
        if fetcher.sent_at.is_some() || context.stopping || fetcher.retry_at.is_some_and(|at| at > now) {
            return None;
        }
        if fetcher.parts.is_empty() {
            if !fetcher.copier.is_busy() {
                self.fetchers.remove(&leader);
            }
            return None;
        }
        let owes_sync = |it: &TopicPartition| replicas.get(*it).is_some_and(|replica| replica.owes_sync());
        if fetcher.awaits_syncs_until > now && fetcher.changed.iter().any(owes_sync) {
            context.set_timer(fetcher.awaits_syncs_until, Deadline::Fetchers);
            return None;
        }
        let Some(to) = context.broker_address(leader) else {
            self.pause_fetcher(context, leader);
            return None;
        };
        let request = self.fetch_request(context, replicas, leader);
        let fetcher = self.fetchers.get_mut(&leader).expect("it was just looked up");
        let due_at = |request: &FetchRequest| now.plus_ms(request.max_wait_ms.unsigned_abs().into());
        fetcher.due_at = request.as_ref().map(|request| fetcher.due_at.unwrap_or_else(|| due_at(request)));
        let request = request?;
        fetcher.sent_at = Some(now);
        let timeout_ms = context.settings.unsigned("replica.fetch.wait.max.ms") + TIMEOUT_MARGIN_MS;
        Some(Fetch { leader, channel: RpcChannel::Replica, to, request, timeout_ms })
    }

    /// `None` if nothing may be fetched now.
    fn fetch_request(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        leader: NodeId,
    ) -> Option<FetchRequest> {
        let (now, me) = (context.now.at, context.node.id);
        let response_bytes_max = self.response_bytes_max(context);
        let is_overdue = |it: &Fetcher| it.due_at.is_some_and(|at| at.plus_ms(FAILOVER_WAIT_MS) < now);
        let expects_failover = self.fetchers.values().any(|it| is_overdue(it) && !it.parts.is_empty());
        let fetcher = self.fetchers.get_mut(&leader)?;
        let mut topics = Topics::default();
        let max_bytes = i32::try_from(context.settings.unsigned("replica.fetch.max.bytes")).unwrap_or(i32::MAX);
        let mut wait_ms = context.settings.unsigned("replica.fetch.wait.max.ms");
        if expects_failover {
            types::mark!("long-poll-shortened-for-failover");
            wait_ms = wait_ms.min(FAILOVER_WAIT_MS);
        }
        if fetcher.copier.has_work() {
            wait_ms = wait_ms.min(RETRY_MS);
        }
        let mut changed: Vec<TopicPartition> = std::mem::take(&mut fetcher.changed).into_iter().collect();
        if fetcher.session.is_none() && !changed.is_empty() {
            fetcher.turns = (fetcher.turns + 1) % changed.len();
            changed.rotate_left(fetcher.turns);
        }
        if std::mem::take(&mut fetcher.has_failed) && changed.len() > PROBE_PARTITIONS {
            fetcher.changed = changed.split_off(PROBE_PARTITIONS).into_iter().collect();
            wait_ms = 0;
        }
        let discarded = std::mem::take(&mut fetcher.discarded);
        if !discarded.is_empty() {
            wait_ms = 0;
        }
        for partition in changed {
            let Some(part) = fetcher.parts.get_mut(&partition).filter(|part| part.stage != Stage::Copying) else {
                continue;
            };
            let position = current_position(replicas, partition, now);
            let in_sync = || context.image.partition(partition).is_some_and(|state| state.isr.contains(&me));
            let left = throttle_bytes_left(context, replicas, partition).filter(|_| !part.caught_up && !in_sync());
            let is_delayed = replicas.is_follower_delayed(partition);
            let paused = part.is_paused(now) || left == Some(0) || is_delayed;
            let max_bytes =
                left.and_then(|left| i32::try_from(left).ok()).map_or(max_bytes, |left| left.min(max_bytes));
            // One batch is enough to test for free space, or to learn how far behind a new replica is.
            let is_probe = part.stage == Stage::New && is_being_added(context, partition);
            let max_bytes = if is_probe || position.is_some_and(|position| position.is_full) { 1 } else { max_bytes };
            match position.filter(|_| !paused && !discarded.contains(&partition)) {
                Some(position) => {
                    part.requested = Some(position);
                    fetcher.forgotten.remove(&partition);
                    // The flag is repeated until there is space, and then cleared.
                    if position.is_full {
                        fetcher.changed.insert(partition);
                    }
                    // DeleteRecords waits for the next fetch.
                    if replicas.get(partition).is_some_and(|replica| replica.awaits_start_checkpoint()) {
                        wait_ms = wait_ms.min(CHECKPOINT_WAIT_MS);
                        fetcher.changed.insert(partition);
                    }
                    let mut wanted = fetch_partition(partition.partition, &position, max_bytes);
                    if replicas.subscriptions.has_consumers(partition) {
                        wanted.unknown_tagged_fields.push(CONSUMERS_TAG, bytes::Bytes::new());
                    }
                    topics.push(partition, wanted);
                }
                None => {
                    // A long poll for the other partitions must not delay this one once it is ready.
                    if replicas.get(partition).is_some_and(|replica| replica.owes_sync()) {
                        wait_ms = wait_ms.min(SYNC_WAIT_MS);
                    } else if is_delayed {
                        wait_ms = wait_ms.min(CONGESTED_WAIT_MS);
                    } else if part.is_paused(now) {
                        wait_ms = wait_ms.min(RETRY_MS);
                    }
                    if part.requested.take().is_some() {
                        fetcher.forgotten.insert(partition);
                    }
                    fetcher.changed.insert(partition);
                }
            }
        }
        let is_in_session = |part: &Part| part.requested.is_some() && part.stage != Stage::Copying;
        let has_partitions = !discarded.is_empty() || fetcher.parts.values().any(is_in_session);
        let forgotten = match fetcher.session.filter(|_| has_partitions) {
            Some(_) => forgotten_topics(&std::mem::take(&mut fetcher.forgotten)),
            None => Vec::new(),
        };
        let (session_id, session_epoch) = fetcher.session.unwrap_or((0, 0));
        if !fetcher.changed.is_empty() {
            context.set_timer(now.plus_ms(RETRY_MS), Deadline::Fetchers);
        }
        if !has_partitions {
            return None;
        }
        Some(FetchRequest {
            min_bytes: i32::try_from(context.settings.unsigned("replica.fetch.min.bytes")).unwrap_or(i32::MAX),
            session_id,
            session_epoch,
            forgotten_topics_data: forgotten,
            ..topics.into_request(context, wait_ms, response_bytes_max)
        })
    }

    /// Each shard has one response in flight on each connection, and together they must fit into their pool.
    fn response_bytes_max(&self, context: &Context) -> u64 {
        let connections: usize = self.fetchers.values().map(|it| 1 + usize::from(it.copier.has_work())).sum();
        let responses = connections.max(1) * usize::from(context.node.data_shard_count());
        let share = context.node.memory.max(types::memory::Pool::Replication) / responses;
        context.settings.unsigned("replica.fetch.response.max.bytes").min(share as u64)
    }

    fn discard_response(&mut self, leader: NodeId, partition: TopicPartition, code: ErrorCode) {
        // After an error, the leader repeats the offsets anyway.
        if let Some(fetcher) = self.fetchers.get_mut(&leader).filter(|it| it.session.is_some() && code.is_ok()) {
            types::mark!("session-response-discarded");
            fetcher.discarded.insert(partition);
            fetcher.forgotten.insert(partition);
        }
        self.refetch_partition(leader, partition);
    }

    fn refetch_partition(&mut self, leader: NodeId, partition: TopicPartition) {
        if let Some(fetcher) = self.fetchers.get_mut(&leader) {
            fetcher.changed.insert(partition);
        }
    }

    /// A follower no longer waits for its disk.
    pub(crate) fn resume_follower(&mut self, replicas: &mut Replicas, partition: TopicPartition) {
        let followed = replicas.get(partition).filter(|replica| !replica.is_leader());
        if let Some(leader) = followed.and_then(|replica| replica.leader()) {
            self.resume_copy(leader, partition);
            self.refetch_partition(leader, partition);
            self.wake_fetchers.insert(leader);
        }
    }

    fn pause_part(&mut self, context: &mut Context, leader: NodeId, partition: TopicPartition) {
        self.pause_part_for(context, leader, partition, RETRY_MS);
    }

    fn pause_part_for(&mut self, context: &mut Context, leader: NodeId, partition: TopicPartition, ms: u64) {
        let until = context.now.at.plus_ms(ms);
        if let Some(part) = self.part_of(leader, partition) {
            (part.pause_until, part.start, part.local_start) = (Some(until), None, None);
            self.refetch_partition(leader, partition);
        }
        context.set_timer(until, Deadline::Fetchers);
    }

    fn pause_fetcher(&mut self, context: &mut Context, leader: NodeId) {
        let backoff_ms = context.settings.unsigned("replica.fetch.backoff.ms").clamp(1, BACKOFF_MAX_MS);
        let until = context.now.at.plus_ms(backoff_ms);
        if let Some(fetcher) = self.fetchers.get_mut(&leader) {
            fetcher.retry_at = Some(until);
        }
        context.set_timer(until, Deadline::Fetchers);
    }

    fn part_of(&mut self, leader: NodeId, partition: TopicPartition) -> Option<&mut Part> {
        self.fetchers.get_mut(&leader)?.parts.get_mut(&partition)
    }
}

/// The partitions of a request, grouped by topic.
#[derive(Default)]
struct Topics {
    list: Vec<FetchTopic>,
}

impl Topics {
    /// A request without a session.
    fn into_request(self, context: &Context, wait_ms: u64, bytes_max: u64) -> FetchRequest {
        let replica_epoch = context.image.broker(context.node.id).map_or(-1, |broker| broker.epoch);
        FetchRequest {
            cluster_id: Some(context.node.cluster_id.clone()),
            replica_state: ReplicaState { replica_id: context.node.id.0, replica_epoch, ..Default::default() },
            max_wait_ms: i32::try_from(wait_ms).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: i32::try_from(bytes_max).unwrap_or(i32::MAX),
            topics: self.list,
            ..Default::default()
        }
    }

    /// Partitions arrive sorted, so a topic's are adjacent, except where the rotation splits them.
    fn push(&mut self, partition: TopicPartition, part: FetchPartition) {
        match self.list.last_mut() {
            Some(last) if last.topic_id == partition.topic => last.partitions.push(part),
            Some(_) | None => {
                self.list.push(FetchTopic { topic_id: partition.topic, partitions: vec![part], ..Default::default() })
            }
        }
    }
}

/// The fetch position, after checking whether the replica's disk still counts as full.
fn current_position(replicas: &mut Replicas, partition: TopicPartition, now: Instant) -> Option<FetchPosition> {
    let replica = replicas.get(partition)?;
    replica.is_full(now);
    replica.fetch_position()
}

/// `None` if no throttle applies.
fn throttle_bytes_left(context: &Context, replicas: &mut Replicas, partition: TopicPartition) -> Option<u64> {
    let left = replicas.throttles.left_to_fetch(context.now.at, partition);
    left.filter(|_| !context.is_demoted_replica(partition, context.node.id))
}

fn is_being_added(context: &Context, partition: TopicPartition) -> bool {
    context.image.partition(partition).is_some_and(|state| !state.has_copy_on(context.node.id))
}

fn fetch_partition(index: PartitionIndex, position: &FetchPosition, max_bytes: i32) -> FetchPartition {
    let mut unknown_tagged_fields = TaggedFields::default();
    if position.is_full {
        unknown_tagged_fields.push(FULL_TAG, bytes::Bytes::new());
    }
    FetchPartition {
        partition: index.0,
        current_leader_epoch: position.leader_epoch.0,
        fetch_offset: position.offset.0,
        last_fetched_epoch: position.last_fetched_epoch.0,
        log_start_offset: position.log_start_offset.0,
        partition_max_bytes: max_bytes,
        high_watermark: position.high_watermark.map_or(i64::MAX, |offset| offset.0),
        unknown_tagged_fields,
        ..Default::default()
    }
}

fn forgotten_topics(forgotten: &BTreeSet<TopicPartition>) -> Vec<ForgottenTopic> {
    let mut topics: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for partition in forgotten {
        topics.entry(partition.topic).or_default().push(partition.partition.0);
    }
    let topic = |(topic_id, partitions)| ForgottenTopic { topic_id, partitions, ..Default::default() };
    topics.into_iter().map(topic).collect()
}
