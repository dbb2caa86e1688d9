//! Schedules and builds Fetch, ListOffsets and OffsetForLeaderEpoch requests.

use super::{AutoOffsetReset, Fetcher, InFlightFetch, PartitionState, State};
use crate::admin::{AdminRequest, ListOffsets, by_topic};
use crate::cluster::{Cluster, Failure, Target};
use crate::consumer::fetch_session::{FetchSession, FetchTarget};
use crate::consumer::{ConsumerEvent, Context, TopicPartition};
use crate::protocol::last_with_names;
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Offset, Text, Uuid};
use wire::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::*;

/// Up to this many partitions may each buffer two responses.
const PARTITIONS_FEW: usize = 4;
/// The wait of a fetch that leaves out full partitions.
const EARLY_WAIT_MS: i32 = 20;
/// A fetch stops waiting this long before `request.timeout.ms`, which would fail it and the requests behind it.
const RESPONSE_MS: u64 = 1000;

/// A position lookup: by reset policy, or a validation against the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lookup {
    List(AutoOffsetReset),
    Validate,
}

impl Fetcher {
    /// The buffered bytes at which a partition stops fetching. While the total is small, it is one full response, so
    /// that a fast consumer of few partitions never waits; otherwise half of that.
    pub(super) fn enough_bytes(&self, buffered_bytes: usize) -> usize {
        let response_bytes = usize::try_from(self.options.partition_bytes_max).unwrap_or(0);
        if buffered_bytes < response_bytes.saturating_mul(PARTITIONS_FEW) { response_bytes } else { response_bytes / 2 }
    }

    pub fn drive(&mut self, context: &mut Context) {
        let now = context.now.at;
        self.now = now;
        if self.states.is_empty() {
            return;
        }
        let mut lookups: BTreeMap<(NodeId, Lookup), Vec<TopicPartition>> = BTreeMap::new();
        let mut fetches: BTreeMap<NodeId, BTreeMap<TopicPartition, FetchTarget>> = BTreeMap::new();
        // Nodes with partitions whose buffers are full, and nodes whose other partitions are known to have more
        // records.
        let (mut full, mut ready): (BTreeMap<NodeId, usize>, BTreeSet<NodeId>) = Default::default();
        // Paused partitions may stay buffered for long, and must not block fetches of the others.
        let read = self
            .states
            .values()
            .filter(|partition_state| !partition_state.is_paused && partition_state.state == State::At);
        let buffered_bytes = read.map(PartitionState::buffered_bytes).sum();
        let enough_bytes = self.enough_bytes(buffered_bytes);
        let budget = self.budget();
        if let Some(budget) = budget {
            self.trim_oversized(now, budget);
        }
        for (partition, partition_state) in &mut self.states {
            let topic = context.cluster.topic(&partition.0);
            let Some((topic, known)) = topic.and_then(|topic| Some((topic.id, topic.partition(partition.1)?))) else {
                continue;
            };
            let Some(leader) = known.leader else {
                let cause = Ok(ErrorCode::LEADER_NOT_AVAILABLE);
                self.notices.partition_failed(now, partition, &mut partition_state.streak, cause);
                continue;
            };
            let (next, leader_epoch) = (partition_state.next(), known.leader_epoch);
            let is_new_leader = leader_epoch != partition_state.validated && leader_epoch != LeaderEpoch::NONE;
            match partition_state.state {
                _ if now < partition_state.not_before => {}
                State::Unknown(AutoOffsetReset::None) => {
                    partition_state.stop(context, ConsumerEvent::NoOffset { partition: partition.clone() });
                }
                State::Unknown(reset) => {
                    lookups.entry((leader, Lookup::List(reset))).or_default().push(partition.clone())
                }
                State::At if partition_state.position.offset < Offset::ZERO => {
                    let (position, code) = (partition_state.position.offset, ErrorCode::OFFSET_OUT_OF_RANGE);
                    partition_state
                        .stop(context, ConsumerEvent::Stuck { partition: partition.clone(), position, code });
                }
                State::At if is_new_leader && next.epoch != LeaderEpoch::NONE => {
                    lookups.entry((leader, Lookup::Validate)).or_default().push(partition.clone());
                }
                // After an unreadable batch there is no valid offset to fetch from.
                State::At if !partition_state.is_paused && next.offset >= Offset::ZERO => {
                    partition_state.validated = leader_epoch;
                    partition_state.topic_id = Some(topic).filter(|id| !id.is_zero());
                    partition_state.preferred = partition_state.preferred.filter(|(_, until)| now < *until);
                    let replica = partition_state.preferred.map(|(node, _)| node);
                    let node = replica.filter(|node| context.cluster.has_broker(*node)).unwrap_or(leader);
                    if budget
                        .map_or_else(|| partition_state.is_full(enough_bytes), |it| it.is_spent_by(partition_state))
                    {
                        *full.entry(node).or_default() += 1;
                        continue;
                    }
                    if partition_state.has_more() {
                        ready.insert(node);
                    }
                    let target = FetchTarget { topic, offset: next.offset, leader_epoch };
                    fetches.entry(node).or_default().insert(partition.clone(), target);
                }
                State::At | State::Resetting(..) | State::Validating(_) | State::Stuck => {}
            }
        }
        for ((leader, lookup), partitions) in lookups {
            self.send_lookup(context, leader, lookup, partitions);
        }
        // A partition that is read slowly must not hold up the others.
        let is_split = self.mode == super::Mode::Split;
        if !is_split && buffered_bytes >= usize::try_from(self.options.fetch_bytes_max).unwrap_or(0).max(1) {
            return;
        }
        let timeout_ms = context.cluster.options.request_timeout_ms;
        let wait_ms_max = i32::try_from(timeout_ms - RESPONSE_MS.min(timeout_ms / 2)).unwrap_or(i32::MAX);
        for (node, mut wanted) in fetches {
            // A fetch without the full partitions could block until the others have records, and delay the next fetch
            // of the full ones. Even if records are known to exist, wait for several partitions: each request costs
            // both sides.
            let is_early = full.get(&node).is_some_and(|full| !ready.contains(&node) || wanted.len() * 3 < *full);
            types::mark!("fetch-waits-for-full-partitions", is_early && !is_split);
            let is_busy = self.fetches.values().any(|in_flight| in_flight.node == node);
            if is_busy || is_early && !is_split {
                continue;
            }
            let is_partial = budget.is_some_and(|budget| self.defer_oversized(&mut wanted, budget)) || is_early;
            if wanted.is_empty() {
                continue;
            }
            let wait_ms = self.options.fetch_wait_ms.min(if is_partial { EARLY_WAIT_MS } else { wait_ms_max });
            if context.cluster.load(now, node).is_some() {
                self.fetch(now, context.cluster, node, wait_ms, wanted);
            } else {
                wanted.keys().for_each(|partition| self.note_failure(now, partition, Err(Failure::NotSent)));
            }
        }
    }

    fn send_lookup(&mut self, context: &mut Context, leader: NodeId, lookup: Lookup, partitions: Vec<TopicPartition>) {
        let request: Request = match lookup {
            Lookup::List(reset) => {
                let timeout_ms = i32::try_from(context.cluster.options.request_timeout_ms).unwrap_or(i32::MAX);
                let (at, read_committed) = (reset.place(context.now.wall), self.options.read_committed);
                ListOffsets { partitions: partitions.clone(), at, read_committed, timeout_ms }.request()
            }
            Lookup::Validate => self.validate(context.cluster, &partitions).into(),
        };
        let call = context.cluster.call(context.now.at, Target::Node(leader), request);
        for partition in &partitions {
            if let Some(partition_state) = self.states.get_mut(partition) {
                let known = context.cluster.partition(&partition.0, partition.1);
                partition_state.looked_up = known.map_or(LeaderEpoch::NONE, |known| known.leader_epoch);
                partition_state.state = match lookup {
                    Lookup::List(reset) => State::Resetting(reset, call),
                    Lookup::Validate => State::Validating(call),
                };
            }
        }
        self.lookups.insert(call, partitions);
    }

    fn validate(&self, cluster: &Cluster, topic_partitions: &[TopicPartition]) -> OffsetForLeaderEpochRequest {
        let partitions = topic_partitions.iter().map(|topic_partition| {
            let known = cluster.partition(&topic_partition.0, topic_partition.1);
            let partition = OffsetForLeaderPartition {
                partition: topic_partition.1.0,
                current_leader_epoch: known.map_or(-1, |it| it.leader_epoch.0),
                leader_epoch: self.states[topic_partition].next().epoch.0,
                ..Default::default()
            };
            (&topic_partition.0, partition)
        });
        let topic = |(topic, partitions)| OffsetForLeaderTopic { topic, partitions, ..Default::default() };
        let topics = by_topic(partitions).map(topic).collect();
        OffsetForLeaderEpochRequest { replica_id: -1, topics, ..Default::default() }
    }

    fn fetch(
        &mut self,
        now: Instant,
        cluster: &mut Cluster,
        node: NodeId,
        max_wait_ms: i32,
        wanted: BTreeMap<TopicPartition, FetchTarget>,
    ) {
        let in_flight = InFlightFetch { node, at: now, offsets: wanted.clone() };
        self.size_fetch(&in_flight);
        let enabled = self.options.sessions;
        let session = self.sessions.entry(node).or_insert_with(|| FetchSession::new(enabled));
        let (changed, removed) = session.difference(wanted);
        let ends = self.session_ends.entry(node).or_default();
        if session.epoch <= 0 {
            ends.clear();
        }
        for (partition, _) in &removed {
            ends.remove(partition);
        }
        let mut topics: BTreeMap<Text, FetchTopic> = BTreeMap::new();
        for (topic_partition, target) in changed {
            let sized = self.states.get(&topic_partition).and_then(|partition_state| partition_state.sized);
            let (name, partition) = topic_partition;
            let new = || FetchTopic { topic: name.clone(), topic_id: target.topic, ..Default::default() };
            topics.entry(name.clone()).or_insert_with(new).partitions.push(FetchPartition {
                partition: partition.0,
                current_leader_epoch: target.leader_epoch.0,
                fetch_offset: target.offset.0,
                last_fetched_epoch: LeaderEpoch::NONE.0,
                log_start_offset: Offset::NONE.0,
                partition_max_bytes: sized.map_or(self.options.partition_bytes_max, |(_, bytes)| bytes),
                ..Default::default()
            });
        }
        let mut forgotten: BTreeMap<(Text, Uuid), ForgottenTopic> = BTreeMap::new();
        for ((name, partition), target) in removed {
            let new = || ForgottenTopic { topic: name.clone(), topic_id: target.topic, ..Default::default() };
            forgotten.entry((name.clone(), target.topic)).or_insert_with(new).partitions.push(partition.0);
        }
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: self.options.fetch_min_bytes,
            max_bytes: self.options.fetch_bytes_max,
            isolation_level: i8::from(self.options.read_committed),
            session_id: session.id,
            session_epoch: session.epoch,
            topics: topics.into_values().collect(),
            forgotten_topics_data: forgotten.into_values().collect(),
            rack_id: self.options.rack.clone(),
            ..Default::default()
        };
        // An incremental request without changed partitions does not show whether the session uses names.
        let version_max = if session.is_named { last_with_names(ApiKey::Fetch) } else { i16::MAX };
        let call = cluster.call_in(now, Target::Node(node), request, (0, version_max));
        self.fetches.insert(call, in_flight);
    }
}
