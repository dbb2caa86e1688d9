//! Replica fetchers: followers fetch from their leaders and append the batches unchanged.
//!
//! A shard has one fetcher for each leader broker. The fetchers of several shards share one connection and fetch [`session`], as
//! many as [`sharing`] allows. The next fetch is sent once the previous response is appended. The replica determines its fetch
//! position, and a response for an outdated position is discarded. A new replica gets its old records on a connection of its own
//! shard; see [`copying`].

mod copying;
mod out_of_range;
mod responses;
mod session;
mod sharing;
mod turns;

pub(crate) use out_of_range::Range;
pub(super) use session::Session;

use crate::context::{Context, Deadline};
use crate::interface::fetchers::FetcherMessage;
use crate::interface::metrics::FetcherMetrics;
use crate::interface::rpc::{Address, FULL_TAG, Rpc, RpcChannel};
use crate::replicas::Replicas;
use crate::replication::Replication;
use copying::{Copier, Stage};
use replica::FetchPosition;
use sharing::Sharing;
use std::collections::{BTreeMap, BTreeSet};
use turns::{Handover, Progress};
use types::codec::TaggedFields;
use types::{ErrorCode, Instant, NodeId, Offset, PartitionIndex, ShardId, TopicPartition};
use wire::FetchRequest;
use wire::fetch_request::{FetchPartition, FetchTopic, ReplicaState};

/// Version 17 adds the directory id, and 18 the follower's high watermark.
const FETCH_VERSION: i16 = 18;
/// The request timeout on top of the fetch's maximum wait.
const TIMEOUT_MARGIN_MS: u64 = 10_000;
/// The backoff after a partition error. It is short, because the image soon names the new leader. It also bounds a long poll that
/// a paused or copied partition waits for.
const RETRY_MS: u64 = 100;
/// Caps `replica.fetch.backoff.ms` for an unresponsive leader, so that a broker that returns is soon in sync.
const BACKOFF_MAX_MS: u64 = 200;

/// This shard's fetcher for one leader broker.
pub(crate) struct Fetcher {
    leader: NodeId,
    parts: BTreeMap<TopicPartition, Part>,
    /// The partitions to send in the next incremental fetch.
    changed: BTreeSet<TopicPartition>,
    forgotten: BTreeSet<TopicPartition>,
    /// The partitions whose part of the last response was discarded. A session reports each high watermark and log start
    /// offset only once, so they leave it for one request.
    discarded: BTreeSet<TopicPartition>,
    /// The shard whose session it uses.
    host: ShardId,
    progress: Progress,
    handover: Handover,
    /// When the partitions that were left out are tried again.
    retry_at: Option<Instant>,
    sharing: Sharing,
    copier: Copier,
}

#[derive(Default)]
struct Part {
    stage: Stage,
    /// When the replica last took its role. It saves the others a lookup in the image for each response.
    is_being_added: bool,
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
    fn is_in_session(&self) -> bool {
        self.requested.is_some() && self.stage != Stage::Copying
    }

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
    fn new(context: &Context, leader: NodeId) -> Fetcher {
        let sharing = Sharing::new(context.now.at, context.node.data_shard_count());
        Fetcher {
            leader,
            retry_at: None,
            parts: BTreeMap::new(),
            changed: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            discarded: BTreeSet::new(),
            host: sharing.host(context, leader),
            progress: Progress::Contributed,
            handover: Handover::None,
            sharing,
            copier: Copier::default(),
        }
    }

    fn forget_session(&mut self) {
        self.changed = self.parts.keys().copied().collect();
        self.forgotten.clear();
        self.discarded.clear();
        self.parts.values_mut().filter(|part| part.stage != Stage::Copying).for_each(|part| part.requested = None);
    }
}

impl Replication {
    pub(crate) fn fetcher_metrics(&self) -> BTreeMap<NodeId, FetcherMetrics> {
        let metrics = |leader: &NodeId| {
            let lag_max = self.fetchers.get(leader).and_then(|it| it.parts.values().map(|part| part.lag).max());
            let requests = self.sessions.get(leader).filter(|it| it.is_followed()).map(|it| it.requests);
            lag_max.or(requests)?;
            Some((*leader, FetcherMetrics { requests: requests.unwrap_or(0), lag_max: lag_max.unwrap_or(0) }))
        };
        self.fetchers.keys().chain(self.sessions.keys()).filter_map(metrics).collect()
    }

    /// Makes a partition follow `leader`, or updates its fetch position.
    pub(crate) fn follow(
        &mut self,
        context: &Context,
        replicas: &mut Replicas,
        partition: TopicPartition,
        leader: NodeId,
    ) {
        self.stop_following(partition, Some(leader));
        let fetcher = self.fetchers.entry(leader).or_insert_with(|| Fetcher::new(context, leader));
        let part = fetcher.parts.entry(partition).or_default();
        part.is_being_added = is_being_added(context, partition);
        let position = replicas.get(partition).and_then(|replica| replica.fetch_position());
        // Only the ISR has changed, and the session already has this position.
        if part.pause_until.take().is_none() && part.requested.is_some() && part.requested == position {
            return;
        }
        fetcher.changed.insert(partition);
        self.wake_fetchers.insert(leader);
    }

    /// Removes a partition from the fetchers of all leaders but `kept`.
    pub(crate) fn stop_following(&mut self, partition: TopicPartition, kept: Option<NodeId>) {
        for (leader, fetcher) in &mut self.fetchers {
            if Some(*leader) != kept
                && let Some(part) = fetcher.parts.remove(&partition)
            {
                fetcher.changed.remove(&partition);
                if part.stage == Stage::Copying {
                    fetcher.copier.remove(partition);
                }
                fetcher.forgotten.insert(partition);
                self.wake_fetchers.insert(*leader);
            }
        }
    }

    pub(crate) fn take_message(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        from: ShardId,
        message: FetcherMessage,
    ) {
        match message {
            _ if context.stopping => {}
            FetcherMessage::Changed { leader, is_following } => self.note_changed(leader, from, is_following),
            FetcherMessage::Turn { leader, turn } => self.take_turn(context, replicas, leader, from, turn),
            FetcherMessage::Contribution { leader, contribution } => {
                self.take_contribution(context, leader, from, contribution)
            }
            FetcherMessage::Overdue => self.note_overdue(context.now.at),
        }
    }

    fn take_local_messages(&mut self, context: &mut Context, replicas: &mut Replicas) {
        while let Some(message) = self.post.local.pop_front() {
            self.take_message(context, replicas, context.me, message);
        }
    }

    /// Whether `next_fetch` has anything to do.
    pub(crate) fn has_work(&self) -> bool {
        !self.wake_fetchers.is_empty()
            || !self.wake_sessions.is_empty()
            || !self.post.local.is_empty()
            || self.copy_at.is_some()
    }

    /// The next Fetch request to send, if any.
    pub(crate) fn next_fetch(&mut self, context: &mut Context, replicas: &mut Replicas) -> Option<Fetch> {
        while !context.stopping {
            self.take_local_messages(context, replicas);
            if let Some(leader) = self.wake_fetchers.pop_first() {
                self.advance_fetcher(context, replicas, leader);
                continue;
            }
            let Some(leader) = self.wake_sessions.pop_first() else { break };
            if let Some(fetch) = self.advance_session(context, leader) {
                return Some(fetch);
            }
        }
        self.next_copy(context, replicas)
    }

    pub(crate) fn retry_fetcher(&mut self, leader: NodeId) {
        self.wake_fetchers.insert(leader);
    }

    /// Wakes the fetchers after a backoff.
    pub(crate) fn retry_fetchers(&mut self) {
        self.wake_fetchers.extend(self.fetchers.keys().copied());
        self.wake_sessions.extend(self.sessions.keys().copied());
    }

    /// Resumes fetching after a broker changed its address or restarted. Returns the address whose in-flight request
    /// should be abandoned.
    pub(crate) fn refetch_from(
        &mut self,
        context: &mut Context,
        leader: NodeId,
        has_restarted: bool,
    ) -> Option<Address> {
        let has_stale_copy = has_restarted && self.fetchers.get(&leader).is_some_and(|it| it.copier.is_busy());
        let has_stale_request = self.resume_session(leader, has_restarted) || has_stale_copy;
        context.broker_address(leader).filter(|_| has_stale_request)
    }

    /// Each fetcher and copier of each shard has one response in flight, and together they must fit into their pool.
    fn response_memory(&self, context: &Context) -> u64 {
        let own: usize = self.fetchers.values().map(|it| 1 + usize::from(it.copier.has_work())).sum();
        let responses = own.max(1) * usize::from(context.node.data_shard_count());
        (context.node.memory.portion(types::memory::Pool::Replication) / responses) as u64
    }

    fn discard_response(&mut self, leader: NodeId, partition: TopicPartition, code: ErrorCode) {
        // After an error, the leader repeats the offsets anyway.
        if let Some(fetcher) = self.fetchers.get_mut(&leader).filter(|_| code.is_ok()) {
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

    fn pause_part(&mut self, context: &mut Context, leader: NodeId, partition: TopicPartition, ms: u64) {
        let until = context.now.at.plus_ms(ms);
        if let Some(part) = self.part_of(leader, partition) {
            (part.pause_until, part.start, part.local_start) = (Some(until), None, None);
            self.refetch_partition(leader, partition);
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

    fn append(&mut self, topics: Vec<FetchTopic>) {
        if self.list.is_empty() {
            self.list = topics;
            return;
        }
        for mut topic in topics {
            match self.list.last_mut().filter(|last| last.topic_id == topic.topic_id) {
                Some(last) => last.partitions.append(&mut topic.partitions),
                None => self.list.push(topic),
            }
        }
    }

    /// Sorted, and beginning at the partition with this number.
    fn rotated(self, first: u64) -> Topics {
        let of_topic = |FetchTopic { topic_id: topic, partitions, .. }| {
            partitions
                .into_iter()
                .map(move |it| (TopicPartition { topic, partition: PartitionIndex(it.partition) }, it))
        };
        let (mut parts, mut rotated) = (Vec::from_iter(self.list.into_iter().flat_map(of_topic)), Topics::default());
        parts.sort_by_key(|(partition, _)| *partition);
        let first = usize::try_from(first).unwrap_or(0) % parts.len().max(1);
        parts.rotate_left(first);
        parts.into_iter().for_each(|(partition, part)| rotated.push(partition, part));
        rotated
    }

    /// A topic whose partitions are not adjacent is listed several times, as Kafka's followers do it.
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
