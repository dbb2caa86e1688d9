//! The classic group protocol: JoinGroup, assignment by the leader, SyncGroup and heartbeats.

use super::responses::cause_of;
use super::{Group, Phase, millis};
use crate::cluster::{Cluster, Failure, Outcome, Target};
use crate::consumer::assignor::{Assignor, Member};
use crate::consumer::fetcher::Fetcher;
use crate::consumer::protocol::{
    decode_assignment, decode_subscription, encode_assignment, encode_subscription, must_rejoin,
};
use crate::consumer::{Context, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, NodeId, Text};
use wire::join_group_request::JoinGroupRequestProtocol;
use wire::sync_group_request::SyncGroupRequestAssignment;
use wire::*;

/// How long a leader waits for metadata of the topics that other members subscribe to.
const PLANNING_MS: u64 = 1000;
/// The least time in which a coordinator is expected to respond, however short the session is.
const RESPONSE_MS: u64 = 6000;

impl Group {
    /// Whether this member keeps its partitions during a rebalance, which requires all its assignors to be cooperative.
    fn is_cooperative(&self) -> bool {
        self.options.assignors.iter().all(Assignor::is_cooperative)
    }

    /// Commits the positions for the next owners, and asks the application to revoke the partitions that it cannot
    /// keep.
    pub(super) fn prepare_join(&mut self, context: &mut Context, node: NodeId, fetcher: &mut Fetcher) {
        if self.topics.is_empty() {
            return;
        }
        self.auto_commit(context, node, fetcher);
        let mut partitions = std::mem::take(&mut self.surplus);
        let keeps = self.is_cooperative();
        partitions.extend(self.owned.iter().filter(|partition| !keeps || !self.topics.contains(&partition.0)).cloned());
        partitions.retain(|partition| self.owned.contains(partition));
        if !partitions.is_empty() {
            return self.revoke(context, partitions);
        }
        self.begin_committing();
        if self.commits.is_empty() {
            self.join(context, node);
        }
    }

    pub(super) fn join(&mut self, context: &mut Context, node: NodeId) {
        let protocol = |assignor: &Assignor| {
            let member = Member {
                topics: self.topics.clone(),
                owned: self.owned.iter().cloned().collect(),
                generation: self.generation,
                rack: Some(self.rack.clone()).filter(|rack| !rack.is_empty()),
                user_data: assignor.user_data(&self.topics, &self.previous, self.previous_generation),
                ..Member::default()
            };
            let name = Text::from(assignor.name());
            JoinGroupRequestProtocol { name, metadata: encode_subscription(&member), ..Default::default() }
        };
        let request = JoinGroupRequest {
            group_id: self.options.id.clone(),
            session_timeout_ms: millis(self.options.session_timeout_ms),
            rebalance_timeout_ms: millis(self.options.poll_interval_max_ms),
            member_id: self.member_id.clone(),
            group_instance_id: self.options.instance_id.clone(),
            protocol_type: Text::from_static("consumer"),
            protocols: self.options.assignors.iter().map(protocol).collect(),
            ..Default::default()
        };
        self.joined_for.clone_from(&self.topics);
        // The response arrives once all members have joined or timed out.
        let timeout_ms = self.options.poll_interval_max_ms.saturating_add(5000);
        let timeout_ms = timeout_ms.max(context.cluster.options.request_timeout_ms);
        let call = context.cluster.call_for(context.now.at, Target::Coordinator(node), request, timeout_ms);
        self.phase = Phase::Joining(call);
    }

    pub(super) fn plan(&mut self, context: &mut Context, node: NodeId, until: Instant) {
        let topics = self.planned_topics();
        let now = context.now.at;
        let unknown = topics.iter().filter(|topic| self.needs(topic) && !context.cluster.want(now, topic)).count();
        if unknown > 0 && now < until {
            return;
        }
        self.planned = counts(context.cluster, &topics);
        let assignment = self.assignor.assign(&self.members, &self.planned);
        let one = |(member_id, partitions): (&Text, &Vec<TopicPartition>)| SyncGroupRequestAssignment {
            member_id: member_id.clone(),
            assignment: encode_assignment(partitions, self.needs_reminder(member_id, partitions)),
            ..Default::default()
        };
        let assignments = assignment.iter().map(one).collect();
        self.sync(context, node, assignments);
    }

    /// Whether a static member must give up partitions and rejoin. If it restarted first, it would get its assignment back
    /// without a rebalance, and those partitions would have no owner, so the assignment itself has to say so.
    fn needs_reminder(&self, member_id: &Text, assigned: &[TopicPartition]) -> bool {
        let is_static = |member: &&Member| member.instance_id.is_some();
        let Some(member) = self.members.get(member_id).filter(is_static) else { return false };
        let assigned = BTreeSet::from_iter(assigned);
        matches!(self.assignor, Assignor::CooperativeSticky) && member.owned.iter().any(|it| !assigned.contains(it))
    }

    /// The topics that any member subscribes to. Known only to the leader.
    fn planned_topics(&self) -> BTreeSet<Text> {
        self.members.values().flat_map(|member| member.topics.iter().cloned()).collect()
    }

    fn sync(&mut self, context: &mut Context, node: NodeId, assignments: Vec<SyncGroupRequestAssignment>) {
        let request = SyncGroupRequest {
            group_id: self.options.id.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.options.instance_id.clone(),
            protocol_type: Some(Text::from_static("consumer")),
            protocol_name: Some(Text::from(self.assignor.name())),
            assignments,
            ..Default::default()
        };
        // The coordinator waits for the leader's assignment until the leader's session expires.
        let wait_ms =
            self.options.session_timeout_ms.saturating_add(RESPONSE_MS).min(self.options.poll_interval_max_ms);
        let timeout_ms = wait_ms.max(context.cluster.options.request_timeout_ms);
        let call = context.cluster.call_for(context.now.at, Target::Coordinator(node), request, timeout_ms);
        (self.phase, self.sync_sent_at) = (Phase::Syncing(call), context.now.at);
        if self.owned.is_empty() {
            self.next_heartbeat = context.now.at.plus_ms(self.options.heartbeat_ms);
        }
    }

    pub(super) fn drive_stable(&mut self, context: &mut Context, node: NodeId, fetcher: &mut Fetcher) {
        let is_outgrown = !self.members.is_empty() && self.planned != counts(context.cluster, &self.planned_topics());
        // The partition counts or the subscription have changed since the assignment, so rejoin.
        if is_outgrown || self.joined_for != self.topics {
            self.members.clear();
            self.phase = Phase::Unjoined;
            if self.is_polled {
                return self.prepare_join(context, node, fetcher);
            }
        }
        self.heartbeat_if_due(context, node);
        self.auto_commit_if_due(context, node, fetcher);
    }

    pub(super) fn heartbeat_if_due(&mut self, context: &mut Context, node: NodeId) {
        if self.generation < 0 || self.heartbeat.is_some() || context.now.at < self.next_heartbeat {
            return;
        }
        let request = self.heartbeat_request();
        // The successor of a hung coordinator waits only one session for this member.
        let timeout_ms =
            self.options.session_timeout_ms.max(RESPONSE_MS).min(context.cluster.options.request_timeout_ms);
        self.heartbeat = Some(context.cluster.call_for(context.now.at, Target::Coordinator(node), request, timeout_ms));
        self.heartbeat_sent_at = context.now.at;
        self.next_heartbeat = context.now.at.plus_ms(self.options.heartbeat_ms);
    }

    pub(super) fn heartbeat_request(&self) -> HeartbeatRequest {
        HeartbeatRequest {
            group_id: self.options.id.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.options.instance_id.clone(),
            ..Default::default()
        }
    }

    pub(super) fn on_join_response(&mut self, context: &mut Context, fetcher: &mut Fetcher, result: &Outcome) {
        self.phase = Phase::Unjoined;
        let response = match result {
            Ok(Response::JoinGroup(response)) if response.error_code.is_ok() => response,
            Ok(Response::JoinGroup(response)) if response.error_code == ErrorCode::MEMBER_ID_REQUIRED => {
                self.member_id = response.member_id.detached();
                self.phase = Phase::Committing;
                return;
            }
            Err(Failure::Unsupported) => {
                let why = "group.instance.id requires Kafka 2.3 or newer: remove it";
                return self.refused(context, fetcher, ErrorCode::UNSUPPORTED_VERSION, Some(why.into()));
            }
            Ok(_) | Err(_) => return self.on_result(context, fetcher, cause_of(result)),
        };
        let chosen = response.protocol_name.as_deref().unwrap_or_default();
        let Some(assignor) = self.options.assignors.iter().find(|assignor| assignor.name() == chosen) else {
            return self.refused(context, fetcher, ErrorCode::INCONSISTENT_GROUP_PROTOCOL, None);
        };
        self.assignor = assignor.clone();
        self.failed = 0;
        self.member_id = response.member_id.detached();
        self.generation = response.generation_id;
        self.members.clear();
        self.planned.clear();
        let Some(node) = self.coordinator else { return };
        if response.leader == response.member_id {
            let member = |one: &wire::join_group_response::JoinGroupResponseMember| {
                let reported = decode_subscription(&one.metadata, one.group_instance_id.as_ref());
                (one.member_id.detached(), reported.unwrap_or_default())
            };
            self.members = response.members.iter().map(member).collect();
            if !response.skip_assignment {
                let until = context.now.at.plus_ms(PLANNING_MS);
                self.phase = Phase::Assigning(until);
                return self.plan(context, node, until);
            }
            // A returning static leader keeps the existing assignment, but watches for new partitions (KIP-814).
            self.planned = counts(context.cluster, &self.planned_topics());
        }
        self.sync(context, node, Vec::new());
    }

    pub(super) fn on_sync_response(&mut self, context: &mut Context, fetcher: &mut Fetcher, result: &Outcome) {
        self.phase = Phase::Unjoined;
        let response = match result {
            Ok(Response::SyncGroup(response)) if response.error_code.is_ok() => response,
            Ok(_) | Err(_) => return self.on_result(context, fetcher, cause_of(result)),
        };
        let now = context.now.at;
        self.failed = 0;
        self.session.renew(self.sync_sent_at);
        self.next_heartbeat = now.plus_ms(self.options.heartbeat_ms).min(self.session.halfway_at());
        self.next_auto_commit = now.plus_ms(self.options.auto_commit_ms.unwrap_or(0));
        let assigned = decode_assignment(&response.assignment).unwrap_or_default();
        let added: Vec<TopicPartition> = assigned.difference(&self.owned).cloned().collect();
        // Partitions that move to another member are revoked first, followed by another rebalance.
        self.surplus = self.owned.difference(&assigned).cloned().collect();
        self.phase =
            if self.surplus.is_empty() && !must_rejoin(&response.assignment) { Phase::Stable } else { Phase::Unjoined };
        self.previous.clone_from(&assigned);
        self.previous_generation = self.generation;
        self.take(context, added, assigned.into_iter().collect());
    }
}

/// The partition count of each known topic.
fn counts(cluster: &Cluster, topics: &BTreeSet<Text>) -> BTreeMap<Text, i32> {
    let count = |name: &Text| {
        let topic = cluster.topic(name).filter(|topic| !topic.partitions.is_empty())?;
        Some((name.clone(), i32::try_from(topic.partitions.len()).ok()?))
    };
    topics.iter().filter_map(count).collect()
}
