//! The KIP-848 consumer protocol: heartbeats report the owned partitions and return the target assignment.
//!
//! Commits, revocation and leaving are shared with the classic protocol. The assignor runs on the coordinator.

use super::responses::{cause_of, is_refusal};
use super::{Context, Fetcher, Group, Phase, TopicPartition, millis};
use crate::admin::{indexes_by_topic, to_topic_partition};
use crate::cluster::{Call, Cluster, Failure, Outcome, Target};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, NodeId, Text, TopicId, Uuid};
use wire::consumer_group_heartbeat_request::TopicPartitions;
use wire::*;

const UNKNOWN_PROTOCOL: Text =
    Text::from_static("the brokers do not support group.protocol=consumer: set group.protocol=classic");

#[derive(Debug, Default)]
pub struct Heartbeats {
    /// The subscription pattern.
    pub pattern: Option<Text>,
    /// The coordinator resolves the pattern, and the client chooses its member id (version 1). In version 0 it is the
    /// reverse.
    has_server_side_pattern: bool,
    /// The state last sent to the coordinator, unless the request may have been lost.
    reported: Option<Reported>,
    /// The latest target assignment from the coordinator.
    target: Option<BTreeMap<TopicId, Vec<i32>>>,
    /// The coordinator has revoked a partition that this member had not taken yet. It waits for a report of the owned
    /// partitions, although those have not changed.
    is_report_awaited: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct Reported {
    topics: BTreeSet<Text>,
    pattern: Option<Text>,
    owned: BTreeSet<TopicPartition>,
}

impl Heartbeats {
    /// Resets the state before a join or after the membership has ended.
    pub fn forget(&mut self) {
        *self = Heartbeats { pattern: self.pattern.take(), ..Heartbeats::default() };
    }

    /// Makes the next heartbeat carry the member's full state, because the last one may have been lost.
    pub fn resend(&mut self) {
        self.reported = None;
    }
}

impl Group {
    pub(super) fn drive_by_heartbeats(&mut self, context: &mut Context, node: NodeId, fetcher: &mut Fetcher) {
        match self.phase {
            Phase::Unjoined if self.is_polled && self.is_subscribed() => {
                return self.send_join_heartbeat(context, node);
            }
            Phase::Committing if self.has_committed() => {
                self.phase = Phase::Stable;
                self.reconcile(context, node, fetcher);
            }
            // The next owner of the revoked partitions must start from the offsets that are being committed.
            Phase::Committing => return,
            Phase::Stable => {
                self.reconcile(context, node, fetcher);
                self.auto_commit_if_due(context, node, fetcher);
            }
            Phase::Unjoined
            | Phase::Revoking
            | Phase::Joining(_)
            | Phase::Assigning(_)
            | Phase::Syncing(_)
            | Phase::Leaving(_)
            | Phase::Left => {}
        }
        let reported = self.to_report();
        let has_changed = self.heartbeats.is_report_awaited || self.heartbeats.reported.as_ref() != Some(&reported);
        let is_due = has_changed || self.next_heartbeat <= context.now.at;
        if self.generation >= 0 && self.heartbeat.is_none() && is_due {
            self.heartbeat =
                Some(self.send_heartbeat(context, node, self.generation, has_changed.then_some(&reported)));
            self.heartbeats.reported = Some(reported);
            self.heartbeats.is_report_awaited = false;
            self.heartbeat_sent_at = context.now.at;
        }
    }

    fn send_join_heartbeat(&mut self, context: &mut Context, node: NodeId) {
        // Those of a manual assignment, which carry no member id.
        self.send_queued(context, node);
        self.heartbeats.forget();
        // Version 0, which brokers before Kafka 4.0 use, has no patterns, and the coordinator assigns the member id.
        let version = context.cluster.version(ApiKey::ConsumerGroupHeartbeat);
        self.heartbeats.has_server_side_pattern = version.is_some_and(|version| version >= 1);
        // The version is unknown while no broker is connected. Version 1 requires an id, and version 0 accepts one.
        if version != Some(0) && self.member_id.is_empty() {
            let (high, low) = (context.cluster.rng.next_u64(), context.cluster.rng.next_u64());
            let id = Uuid((u128::from(high) << 64 | u128::from(low)).to_be_bytes());
            self.member_id = Text::from(id.to_string().as_str());
        }
        let reported = self.to_report();
        let call = self.send_heartbeat(context, node, 0, Some(&reported));
        self.heartbeats.reported = Some(reported);
        (self.heartbeat, self.heartbeat_sent_at) = (Some(call), context.now.at);
        self.phase = Phase::Joining(call);
    }

    fn to_report(&self) -> Reported {
        let pattern = self.heartbeats.pattern.clone().filter(|_| self.heartbeats.has_server_side_pattern);
        let topics = if pattern.is_some() { BTreeSet::new() } else { self.topics.clone() };
        Reported { topics, pattern, owned: self.owned.clone() }
    }

    /// Sends a heartbeat, with the member's full state if that has changed.
    fn send_heartbeat(
        &self,
        context: &mut Context,
        node: NodeId,
        member_epoch: i32,
        changed: Option<&Reported>,
    ) -> Call {
        let owned = |cluster: &Cluster, reported: &Reported| {
            let id = |topic: &Text| Some(cluster.topic(topic)?.id);
            let owned = indexes_by_topic(&reported.owned);
            let owned = owned.filter_map(|(topic, partitions)| Some((id(&topic)?, partitions)));
            let of_topic =
                |(topic_id, partitions)| TopicPartitions { topic_id, partitions, ..TopicPartitions::default() };
            owned.map(of_topic).collect()
        };
        let had_pattern = self.heartbeats.reported.as_ref().is_some_and(|reported| reported.pattern.is_some());
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.options.id.clone(),
            member_id: self.member_id.clone(),
            member_epoch,
            instance_id: self.options.instance_id.clone(),
            rack_id: changed.map(|_| self.rack.clone()).filter(|rack| !rack.is_empty()),
            rebalance_timeout_ms: changed.map_or(-1, |_| millis(self.options.poll_interval_max_ms)),
            subscribed_topic_names: changed.map(|reported| reported.topics.iter().cloned().collect()),
            // `None` leaves the pattern unchanged, and an empty one removes it.
            subscribed_topic_regex: changed
                .and_then(|reported| reported.pattern.clone().or(had_pattern.then(Text::default))),
            server_assignor: changed.and_then(|_| self.options.remote_assignor.clone()),
            topic_partitions: changed.map(|reported| owned(context.cluster, reported)),
            ..Default::default()
        };
        context.cluster.call(context.now.at, Target::Coordinator(node), request)
    }

    /// Leaves permanently or, for a static member, temporarily.
    pub(super) fn send_leave_heartbeat(&self, context: &mut Context, node: NodeId) -> Call {
        self.send_heartbeat(context, node, if self.options.instance_id.is_some() { -2 } else { -1 }, None)
    }

    /// Converges on the target assignment: first revokes, then adds partitions. Runs only during a poll.
    fn reconcile(&mut self, context: &mut Context, node: NodeId, fetcher: &mut Fetcher) {
        let Some(target) = self.heartbeats.target.as_ref().filter(|_| self.is_polled) else { return };
        let mut wanted = BTreeSet::new();
        for (id, indexes) in target {
            match context.cluster.topic_by_id(*id) {
                Some(topic) => wanted.extend(indexes.iter().map(|index| to_topic_partition(&topic.name, *index))),
                // A topic that is not in the metadata yet is added later.
                None => context.cluster.refresh_soon(context.now.at),
            }
        }
        let surplus: BTreeSet<TopicPartition> = self.owned.difference(&wanted).cloned().collect();
        if !surplus.is_empty() {
            self.auto_commit(context, node, fetcher);
            return self.revoke(context, surplus);
        }
        let added: Vec<TopicPartition> = wanted.difference(&self.owned).cloned().collect();
        if !added.is_empty() {
            self.take(context, added, wanted.into_iter().collect());
        }
    }

    pub(super) fn on_heartbeat_response(&mut self, context: &mut Context, fetcher: &mut Fetcher, result: &Outcome) {
        let is_joining = matches!(self.phase, Phase::Joining(_));
        if is_joining {
            self.phase = Phase::Unjoined;
        }
        let response = match result {
            Ok(Response::ConsumerGroupHeartbeat(response)) => response,
            Err(Failure::Unsupported) => {
                return self.refused(context, fetcher, ErrorCode::UNSUPPORTED_VERSION, Some(UNKNOWN_PROTOCOL));
            }
            other => {
                self.heartbeats.resend();
                return self.on_result(context, fetcher, cause_of(other));
            }
        };
        match response.error_code {
            ErrorCode::NONE => {}
            code @ ErrorCode::UNSUPPORTED_VERSION if response.error_message.is_none() => {
                return self.refused(context, fetcher, code, Some(UNKNOWN_PROTOCOL));
            }
            code @ (ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::UNKNOWN_MEMBER_ID) => {
                self.on_result(context, fetcher, Ok(code));
                // Back off, in case the member is fenced repeatedly.
                return self.back_off(context);
            }
            code @ (ErrorCode::INVALID_REQUEST
            | ErrorCode::UNSUPPORTED_VERSION
            | ErrorCode::UNSUPPORTED_ASSIGNOR
            | ErrorCode::INVALID_REGULAR_EXPRESSION
            | ErrorCode::UNRELEASED_INSTANCE_ID) => {
                return self.refused(context, fetcher, code, response.error_message.as_ref().map(Text::detached));
            }
            // The group was deleted while this member was away.
            ErrorCode::GROUP_ID_NOT_FOUND if !is_joining => return self.lose(context, fetcher),
            code if is_refusal(code) => {
                return self.rejoin_later(context, fetcher, code, response.error_message.as_ref().map(Text::detached));
            }
            code => {
                self.heartbeats.resend();
                return self.on_result(context, fetcher, Ok(code));
            }
        }
        let now = context.now.at;
        self.failed = 0;
        if is_joining {
            self.phase = Phase::Stable;
            self.next_auto_commit = now.plus_ms(self.options.auto_commit_ms.unwrap_or(0));
        }
        if let Some(id) = &response.member_id {
            self.member_id = id.detached();
        }
        self.generation = response.member_epoch;
        self.session.renew(self.heartbeat_sent_at);
        let interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0).max(1);
        self.next_heartbeat = now.plus_ms(interval_ms).min(self.session.halfway_at());
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter().map(|topic| (topic.topic_id, topic.partitions.clone()));
            self.set_target(context.cluster, topics.collect());
        }
    }

    fn set_target(&mut self, cluster: &Cluster, target: BTreeMap<TopicId, Vec<i32>>) {
        for (id, indexes) in self.heartbeats.target.iter().flatten() {
            let stays = BTreeSet::from_iter(target.get(id).into_iter().flatten());
            let name = cluster.topic_by_id(*id).map(|topic| &topic.name);
            let is_owned =
                |index: &i32| name.is_some_and(|name| self.owned.contains(&to_topic_partition(name, *index)));
            self.heartbeats.is_report_awaited |= indexes.iter().any(|index| !stays.contains(index) && !is_owned(index));
        }
        self.heartbeats.target = Some(target);
    }
}
