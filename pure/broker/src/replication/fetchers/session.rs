//! A fetch session with a leader, which one shard hosts for several.
//!
//! The host owns the connection, and the members own the replicas. Each request is a round:
//!
//! 1. The host gives a turn to each member that has partitions in the last response, or has announced a change.
//! 2. Each of those appends its records, and contributes its new fetch positions.
//! 3. With the last contribution, the host sends the request.
//!
//! A member changes its positions only in its turn, so a response always belongs to the positions that the member remembers.

use super::{BACKOFF_MAX_MS, Fetch, RETRY_MS, TIMEOUT_MARGIN_MS, Topics, sharing};
use crate::context::{Context, Deadline};
use crate::interface::condition::{Awaited, Stall};
use crate::interface::fetchers::{Contribution, FetcherMessage, Standing, Terms, Turn};
use crate::interface::rpc::{RpcChannel, RpcError};
use crate::replication::{Post, Replication};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, HashMap, Instant, NodeId, PartitionIndex, ShardId, TopicId, TopicPartition};
use wire::FetchResponse;
use wire::fetch_request::ForgottenTopic;
use wire::fetch_response::FetchableTopicResponse;

/// The fetch's maximum wait while a leader's response is overdue by as much. Its partitions may soon move to another session, and
/// would wait for that one's long poll.
const FAILOVER_WAIT_MS: u64 = 100;
/// How long another shard's report of an overdue response counts. It is repeated with each sample of stalls.
const OVERDUE_MS: u64 = 600;
/// For this long after a change of partitions, which the members apply at different moments, a fetch waits at most as below.
const METADATA_CHANGE_MS: u64 = 100;
const METADATA_CHANGE_WAIT_MS: u64 = 20;
/// The most partitions in a request to a leader that has not responded. Building full ones would slow down the failover.
const PROBE_PARTITIONS: u16 = 64;
/// A host counts as busy for this long after a response with records.
const ACTIVE_MS: u64 = 1_000;

#[derive(Default)]
pub(crate) struct Session {
    /// Sorted by shard.
    members: Vec<Member>,
    /// The shards of the partitions that are not the host's own.
    owners: HashMap<TopicPartition, ShardId>,
    /// The id and the next epoch. `None` if the next fetch creates a session.
    id: Option<(i32, i32)>,
    /// A request that creates a session closes this one, so that abandoned ones do not pile up on the leader.
    last_id: i32,
    phase: Phase,
    terms: Terms,
    /// The next request, as far as it is collected.
    topics: Topics,
    forgotten: BTreeSet<TopicPartition>,
    wait_ms_max: u64,
    /// The size limit of the last request.
    bytes_max: u64,
    was_last_large: bool,
    /// When the response to the oldest unanswered request was due at the latest.
    due_at: Option<Instant>,
    /// How long after `due_at` the last late response arrived, which every idle fetch is by one round trip.
    /// Any faster response lowers it.
    round_trip_ms: u64,
    /// Completed requests.
    pub requests: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// Nothing may be fetched until a member announces a change.
    #[default]
    Idle,
    BackingOff {
        until: Instant,
    },
    Collecting {
        missing: usize,
    },
    Sent {
        at: Instant,
    },
}

struct Member {
    shard: ShardId,
    standing: Standing,
    /// It has announced a change since its last contribution.
    has_changed: bool,
    had_turn_in_round: bool,
    /// Its part of the last response, until its turn.
    fetched: Vec<FetchableTopicResponse>,
}

impl Replication {
    pub(super) fn note_changed(&mut self, leader: NodeId, shard: ShardId, is_following: bool) {
        let session = self.sessions.entry(leader).or_default();
        // A session without partitions was waiting for nothing.
        if !session.is_followed() && !matches!(session.phase, Phase::Sent { .. }) {
            session.due_at = None;
        }
        let at = session.position(shard).unwrap_or_else(|at| {
            let (standing, fetched) = Default::default();
            let member = Member { shard, standing, has_changed: true, had_turn_in_round: false, fetched };
            session.members.insert(at, member);
            at
        });
        (session.members[at].has_changed, session.members[at].standing.is_following) = (true, is_following);
        self.wake_sessions.insert(leader);
    }

    pub(super) fn take_contribution(&mut self, context: &Context, leader: NodeId, shard: ShardId, part: Contribution) {
        let session = self.sessions.get_mut(&leader).expect("a session outlasts the turns that it gives");
        session.add(part, shard, context.me);
        let Phase::Collecting { missing } = &mut session.phase else { unreachable!("each turn has one contribution") };
        *missing -= 1;
        if *missing == 0 {
            self.wake_sessions.insert(leader);
        }
    }

    /// Starts or completes a round, if the session is ready for that.
    pub(super) fn advance_session(&mut self, context: &mut Context, leader: NodeId) -> Option<Fetch> {
        let session = self.sessions.get_mut(&leader)?;
        match session.phase {
            Phase::Collecting { missing: 0 } => {}
            Phase::Idle if session.members.iter().any(|member| member.has_changed) => session.begin_round(),
            Phase::BackingOff { until } if until <= context.now.at => session.begin_round(),
            Phase::Idle | Phase::BackingOff { .. } | Phase::Collecting { .. } | Phase::Sent { .. } => return None,
        }
        if session.give_turns(context, leader, &mut self.post) {
            return None;
        }
        if session.members.is_empty() {
            *session = Session { last_id: session.last_id, requests: session.requests, ..Session::default() };
            return None;
        }
        if !session.members.iter().any(|member| member.standing.needs_requests) {
            (session.phase, session.due_at, session.terms.partitions_max) = (Phase::Idle, None, None);
            self.wake_sessions.insert(leader);
            return None;
        }
        let wait_ms_max = self.wait_ms_max(context.now.at);
        self.sessions.get_mut(&leader)?.send(context, leader, wait_ms_max)
    }

    fn wait_ms_max(&self, now: Instant) -> u64 {
        if now < self.metadata_changes_until {
            METADATA_CHANGE_WAIT_MS
        } else if now < self.overdue_until || self.has_overdue_response(now) {
            types::mark!("long-poll-shortened-for-failover");
            FAILOVER_WAIT_MS
        } else {
            u64::MAX
        }
    }

    fn has_overdue_response(&self, now: Instant) -> bool {
        let is_overdue = |it: &Session| it.due_at.is_some_and(|at| at.plus_ms(FAILOVER_WAIT_MS) < now);
        self.sessions.values().any(|it| is_overdue(it) && it.is_followed())
    }

    /// Tells the hosts of the other sessions if a leader's response is overdue.
    pub(crate) fn report_overdue_responses(&mut self, context: &mut Context) {
        if self.has_overdue_response(context.now.at) {
            let me = context.me;
            let others = context.node.data_shards().filter(|shard| *shard != me);
            others.for_each(|shard| self.post.send(context, shard, FetcherMessage::Overdue));
        }
    }

    pub(super) fn note_overdue(&mut self, now: Instant) {
        self.overdue_until = now.plus_ms(OVERDUE_MS);
    }

    pub(crate) fn note_partition_changes(&mut self, context: &Context) {
        if context.node.data_shard_count() > 1 {
            self.metadata_changes_until = context.now.at.plus_ms(METADATA_CHANGE_MS);
        }
    }

    /// Whether a session of this host has recently carried records for other shards.
    pub(crate) fn is_active(&self, now: Instant) -> bool {
        now < self.active_until
    }

    /// The running leaders whose response is overdue.
    pub(crate) fn leader_stalls(&self, context: &Context) -> impl Iterator<Item = Stall> {
        let awaited = self.sessions.iter().filter(|(leader, session)| {
            session.is_followed() && context.image.broker(**leader).is_some_and(metadata::Broker::is_alive)
        });
        let stalls =
            awaited.filter_map(|(node, it)| Some(Stall { node: *node, since: it.due_at?, on: Awaited::Leader }));
        stalls.filter(|stall| stall.since < context.now.at)
    }

    /// Ends a backoff after a broker changed its address or restarted. Returns whether the request in flight should be abandoned.
    pub(super) fn resume_session(&mut self, leader: NodeId, has_restarted: bool) -> bool {
        let Some(session) = self.sessions.get_mut(&leader) else { return false };
        let is_sent = matches!(session.phase, Phase::Sent { .. });
        if is_sent && has_restarted {
            types::mark!("fetch-to-restarted-leader");
            // A machine that lost power did not close its connections, so the fetch would wait seconds for its timeout.
            session.id = None;
        }
        if let Phase::BackingOff { until } = &mut session.phase {
            *until = Instant(0);
        }
        session.due_at = session.due_at.filter(|_| is_sent && !has_restarted);
        self.wake_sessions.insert(leader);
        is_sent && has_restarted
    }

    pub(super) fn on_session_response(
        &mut self,
        context: &mut Context,
        leader: NodeId,
        result: Result<FetchResponse, RpcError>,
    ) {
        let session = self.sessions.get_mut(&leader).expect("a session outlasts its request");
        session.requests += 1;
        let response = match result {
            Ok(response) => response,
            Err(error) => {
                // A follower that merely cannot reach a leader must not hide it from clients that can.
                let has_worked = session.id.is_some();
                session.back_off(context);
                session.terms.partitions_max = Some(PROBE_PARTITIONS.div_ceil(context.node.data_shard_count()));
                if has_worked && matches!(error, RpcError::Closed(_)) {
                    self.suspect(context, leader);
                }
                return;
            }
        };
        self.suspected.remove(&leader);
        session.note_response_time(context.now.at);
        match response.error_code {
            ErrorCode::NONE => {
                let epoch = session.id.map_or(1, |(_, epoch)| if epoch == i32::MAX { 1 } else { epoch + 1 });
                session.id = (response.session_id != 0).then_some((response.session_id, epoch));
                session.last_id = response.session_id;
                if session.distribute(response.responses, context.me) > 0 && !session.owners.is_empty() {
                    self.active_until = context.now.at.plus_ms(ACTIVE_MS);
                }
            }
            // A new session fixes these.
            ErrorCode::FETCH_SESSION_ID_NOT_FOUND | ErrorCode::INVALID_FETCH_SESSION_EPOCH => session.id = None,
            _ => return session.back_off(context),
        }
        session.begin_round();
        if !session.give_turns(context, leader, &mut self.post) {
            self.wake_sessions.insert(leader);
        }
    }
}

impl Session {
    fn position(&self, shard: ShardId) -> Result<usize, usize> {
        self.members.binary_search_by_key(&shard, |member| member.shard)
    }

    pub(super) fn is_followed(&self) -> bool {
        self.members.iter().any(|member| member.standing.is_following)
    }

    fn begin_round(&mut self) {
        self.members.iter_mut().for_each(|member| member.had_turn_in_round = false);
        (self.topics, self.wait_ms_max, self.terms.is_full) = (Topics::default(), u64::MAX, self.id.is_none());
        if self.terms.is_full {
            self.owners.clear();
        }
    }

    /// Gives a turn to each member that needs one and has had none in this round. Returns whether there was any.
    fn give_turns(&mut self, context: &mut Context, leader: NodeId, post: &mut Post) -> bool {
        let mut missing = 0;
        for member in self.members.iter_mut().filter(|member| !member.had_turn_in_round) {
            if self.terms.is_full || member.has_changed || member.standing.has_pending || !member.fetched.is_empty() {
                let turn = Turn { fetched: std::mem::take(&mut member.fetched), terms: self.terms };
                post.send(context, member.shard, FetcherMessage::Turn { leader, turn });
                member.had_turn_in_round = true;
                missing += 1;
            }
        }
        self.phase = Phase::Collecting { missing };
        missing > 0
    }

    fn add(&mut self, part: Contribution, shard: ShardId, host: ShardId) {
        let at = self.position(shard).expect("only members get turns");
        match part.standing {
            Some(standing) => (self.members[at].standing, self.members[at].has_changed) = (standing, false),
            None => drop(self.members.remove(at)),
        }
        self.wait_ms_max = self.wait_ms_max.min(part.wait_ms_max);
        for partition in part.forgotten {
            self.owners.remove(&partition);
            self.forgotten.insert(partition);
        }
        for topic in &part.topics {
            for listed in &topic.partitions {
                let partition = TopicPartition { topic: topic.topic_id, partition: PartitionIndex(listed.partition) };
                self.forgotten.remove(&partition);
                if shard != host {
                    self.owners.insert(partition, shard);
                }
            }
        }
        self.topics.append(part.topics);
    }

    fn send(&mut self, context: &mut Context, leader: NodeId, wait_ms_max: u64) -> Option<Fetch> {
        let Some(to) = context.broker_address(leader) else {
            self.back_off(context);
            return None;
        };
        let (now, settings) = (context.now.at, &context.settings);
        let (mut topics, mut forgotten) = (std::mem::take(&mut self.topics), std::mem::take(&mut self.forgotten));
        if self.id.is_none() {
            // A response may reach its size limit before the last partition, so each is first in turn.
            topics = topics.rotated(self.requests + 1);
            forgotten.clear();
        }
        let configured_ms = settings.fetch.replica_wait_max_ms;
        let wait_ms = configured_ms.min(wait_ms_max).min(self.wait_ms_max);
        let memory = self.members.iter().map(|member| member.standing.response_bytes).fold(0, u64::saturating_add);
        self.bytes_max = settings.fetch.replica_response_max_bytes.min(memory);
        (self.phase, self.terms) = (Phase::Sent { at: now }, Terms::default());
        self.due_at.get_or_insert(now.plus_ms(wait_ms));
        let mut request = topics.into_request(context, wait_ms, self.bytes_max);
        request.min_bytes = i32::try_from(settings.fetch.replica_min_bytes).unwrap_or(i32::MAX);
        (request.session_id, request.session_epoch) = self.id.unwrap_or((self.last_id, 0));
        if !forgotten.is_empty() {
            request.forgotten_topics_data = forgotten_topics(&forgotten);
        }
        Some(Fetch { leader, channel: RpcChannel::Replica, to, request, timeout_ms: configured_ms + TIMEOUT_MARGIN_MS })
    }

    fn back_off(&mut self, context: &mut Context) {
        let backoff_ms = context.settings.unsigned(setting!("replica.fetch.backoff.ms")).clamp(1, BACKOFF_MAX_MS);
        let until = context.now.at.plus_ms(backoff_ms);
        (self.id, self.phase) = (None, Phase::BackingOff { until });
        context.set_timer(until, Deadline::Fetchers);
    }

    fn note_response_time(&mut self, now: Instant) {
        let Phase::Sent { at: sent_at } = self.phase else { unreachable!("a response follows a request") };
        if let Some(due_at) = self.due_at.take().filter(|at| *at < now) {
            self.round_trip_ms = now.ms_since(due_at);
        }
        self.round_trip_ms = self.round_trip_ms.min(now.ms_since(sent_at));
        self.terms.awaits_syncs_until = now.plus_ms((self.round_trip_ms / 4).min(RETRY_MS));
    }

    /// Divides a response among the members. Returns the size of its records.
    fn distribute(&mut self, topics: Vec<FetchableTopicResponse>, host: ShardId) -> u64 {
        let bytes = sharing::record_sizes(&topics).sum();
        let is_large = sharing::is_large(bytes, self.bytes_max);
        // One large response is only a burst. A leader that has no room for this session may have it for smaller ones.
        self.terms.should_divide =
            std::mem::replace(&mut self.was_last_large, is_large) && is_large || self.id.is_none();
        if let [member] = self.members.as_mut_slice() {
            member.fetched = topics;
            return bytes;
        }
        for FetchableTopicResponse { topic_id, partitions, .. } in topics {
            for data in partitions {
                let partition = TopicPartition { topic: topic_id, partition: PartitionIndex(data.partition_index) };
                let Ok(at) = self.position(self.owners.get(&partition).copied().unwrap_or(host)) else { continue };
                let fetched = &mut self.members[at].fetched;
                match fetched.last_mut().filter(|last| last.topic_id == topic_id) {
                    Some(last) => last.partitions.push(data),
                    None => {
                        fetched.push(FetchableTopicResponse { topic_id, partitions: vec![data], ..Default::default() })
                    }
                }
            }
        }
        bytes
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
