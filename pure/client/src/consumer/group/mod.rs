//! Consumer group membership: the state and transitions that the classic and KIP-848 protocols share.
//!
//! Gives the fetcher its partitions and start positions, and never sees records. A rebalance starts only during a poll,
//! when the application has processed all earlier records.

mod classic;
mod commits;
mod expiry;
mod heartbeats;
mod pipeline;
mod responses;

use super::assignor::{Assignor, Members};
use super::fetcher::{Fetcher, Mode};
use super::notices::{Notices, Streak};
use super::offsets::Commit;
use super::session::Session;
use super::{
    CommitError, ConsumerEvent, Context, GroupOptions, GroupProtocol, Position, TopicPartition, partitions_of,
};
use crate::admin::{AdminRequest, FindCoordinator};
use crate::cluster::{Call, Failure, Target};
use expiry::Expired;
use heartbeats::Heartbeats;
use pipeline::Pipeline;
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, NodeId, Text};
use wire::leave_group_request::MemberIdentity;
use wire::*;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Not a member, or about to rejoin.
    #[default]
    Unjoined,
    /// Waiting for the application to release the revoked partitions.
    Revoking,
    /// Committing positions before joining.
    Committing,
    Joining(Call),
    /// This member is the leader, and waits until this deadline for metadata of the members' topics.
    Assigning(Instant),
    Syncing(Call),
    Stable,
    Leaving(Call),
    Left,
}

/// Identifies a group member in a transactional offset commit, so that the coordinator can fence stale members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetadata {
    /// `group.id`
    pub group_id: Text,
    /// The generation or member epoch, or -1 if the consumer is not a member.
    pub generation: i32,
    /// The member id, or empty if the consumer is not a member.
    pub member_id: Text,
    /// `group.instance.id`
    pub instance_id: Option<Text>,
    /// The only partitions whose offsets may be committed, or `None` for a consumer that does not subscribe. The
    /// coordinator cannot check this: it accepts any offsets from a current member, and from one without a generation.
    pub partitions: Option<BTreeSet<TopicPartition>>,
}

impl GroupMetadata {
    /// For committing a group's offsets without being its member. Nothing fences such a commit.
    #[must_use]
    pub fn without_member(group_id: Text) -> GroupMetadata {
        GroupMetadata { group_id, generation: -1, member_id: Text::default(), instance_id: None, partitions: None }
    }
}

/// The state of one group member.
#[derive(Debug, Default)]
pub struct Group {
    options: GroupOptions,
    rack: Text,
    topics: BTreeSet<Text>,
    /// The subscription with which this member last joined.
    joined_for: BTreeSet<Text>,
    phase: Phase,
    coordinator: Option<NodeId>,
    finding: Option<Call>,
    member_id: Text,
    generation: i32,
    /// The assignor that the group has selected.
    assignor: Assignor,
    owned: BTreeSet<TopicPartition>,
    /// The owned partitions that are no longer assigned to this member. `revoking` are those that the application must
    /// release.
    surplus: BTreeSet<TopicPartition>,
    revoking: BTreeSet<TopicPartition>,
    /// The partitions that were revoked or lost since records were last returned. The application may still hold records
    /// of them, which another member may have processed even if this one owns them again.
    interrupted: BTreeSet<TopicPartition>,
    /// The application has subscribed, and has not assigned partitions itself since.
    has_subscribed: bool,
    /// The last assignment, kept even after its revocation.
    previous: BTreeSet<TopicPartition>,
    previous_generation: i32,
    /// The additional state of the KIP-848 protocol.
    heartbeats: Heartbeats,
    heartbeat: Option<Call>,
    next_heartbeat: Instant,
    /// When `heartbeat` was sent, and when the last SyncGroup was.
    heartbeat_sent_at: Instant,
    sync_sent_at: Instant,
    /// The heartbeat in flight beside a JoinGroup or SyncGroup, and when it was sent.
    keepalive: Option<(Call, Instant)>,
    session: Session,
    expired: Option<Expired>,
    next_auto_commit: Instant,
    commits: Pipeline,
    held: Vec<(Commit, Instant)>,
    /// Partitions whose committed offsets are not known yet. `offset_fetch` is the request in flight.
    awaiting_offsets: BTreeSet<TopicPartition>,
    offset_fetch: Option<(Call, Instant)>,
    /// Those of `awaiting_offsets` that start paused.
    paused: BTreeSet<TopicPartition>,
    /// For the leader: the members' subscriptions, and the partition counts that it assigned with.
    members: Members,
    planned: BTreeMap<Text, i32>,
    /// The partitions are assigned manually, not by the group.
    is_manual: bool,
    not_before: Instant,
    failed: u32,
    streaks: BTreeMap<ApiKey, Streak>,
    pub notices: Notices,
    /// A refusal has been reported since the last poll.
    has_reported: bool,
    /// Partitions were assigned since the last poll began. The application may still seek, so their positions must not be
    /// committed in the background.
    has_new_partitions: bool,
    closing: bool,
    /// Whether the application is in a poll, and when it last was.
    is_polled: bool,
    polled_at: Instant,
    now: Instant,
}

/// Calls from the application.
impl Group {
    pub fn new(options: GroupOptions, rack: Text) -> Group {
        let session = match options.protocol {
            GroupProtocol::Classic => Session::with_timeout(options.session_timeout_ms),
            GroupProtocol::Consumer => Session::with_config("consumer.session.timeout.ms"),
        };
        Group { options, rack, session, generation: -1, previous_generation: -1, ..Group::default() }
    }

    pub fn subscribe(&mut self, topics: BTreeSet<Text>) {
        self.topics = topics;
        (self.is_manual, self.has_subscribed) = (false, true);
    }

    /// Leaves the group without closing: a later subscription joins again.
    pub fn unsubscribe(&mut self, context: &mut Context, fetcher: &mut Fetcher) {
        if let Some(node) = self.coordinator.filter(|_| !self.member_id.is_empty() || self.is_manual) {
            self.auto_commit(context, node, fetcher);
            self.send_leave(context, node);
        }
        self.topics.clear();
        self.awaiting_offsets.clear();
        self.is_manual = false;
        self.member_id = Text::default();
        self.interrupted.append(&mut self.owned);
        self.lose(context, fetcher);
    }

    /// Assigns partitions manually, starting from the group's committed offsets.
    pub fn assign(&mut self, now: Instant, awaiting_offsets: BTreeSet<TopicPartition>) {
        self.paused.retain(|partition| awaiting_offsets.contains(partition));
        self.awaiting_offsets = awaiting_offsets;
        self.offset_fetch = None;
        (self.is_manual, self.has_subscribed) = (true, false);
        self.next_auto_commit = now.plus_ms(self.options.auto_commit_ms.unwrap_or(0));
    }

    /// Hands a partition to the fetcher, if it awaits its committed offset. Returns whether it did.
    pub fn start(&mut self, fetcher: &mut Fetcher, partition: &TopicPartition, from: Option<Position>) -> bool {
        let is_awaiting = self.awaiting_offsets.remove(partition);
        if is_awaiting {
            fetcher.assign(partition.clone(), from);
            fetcher.pause(partition, self.paused.remove(partition));
        }
        is_awaiting
    }

    /// Pauses or resumes a partition, if it awaits its committed offset. Returns whether it did.
    pub fn pause(&mut self, partition: &TopicPartition, is_paused: bool) -> bool {
        let is_awaiting = self.awaiting_offsets.contains(partition);
        if is_awaiting && is_paused {
            self.paused.insert(partition.clone());
        } else {
            self.paused.remove(partition);
        }
        is_awaiting
    }

    /// The partitions that await their committed offsets, and whether each is paused.
    pub fn awaiting(&self) -> impl Iterator<Item = (&TopicPartition, bool)> {
        self.awaiting_offsets.iter().map(|partition| (partition, self.paused.contains(partition)))
    }

    /// Sets the subscription pattern, for a coordinator that resolves it.
    pub fn set_pattern(&mut self, pattern: Option<Text>) {
        self.heartbeats.pattern = pattern.filter(|_| self.uses_consumer_protocol());
    }

    fn uses_consumer_protocol(&self) -> bool {
        self.options.protocol == GroupProtocol::Consumer
    }

    /// The subscribed topics.
    pub fn topics(&self) -> &BTreeSet<Text> {
        &self.topics
    }

    /// Whether this member subscribes to the topic or, as the leader, assigns it to others.
    pub fn needs(&self, topic: &Text) -> bool {
        self.topics.contains(topic)
            || self.members.iter().any(|(id, member)| *id != self.member_id && member.topics.contains(topic))
    }

    /// Whether partitions of the topic are assigned, but not by the group.
    pub fn has_manual(&self, fetcher: &Fetcher, topic: &Text) -> bool {
        let is_in = |partitions: &BTreeSet<TopicPartition>| partitions.range(partitions_of(topic)).next().is_some();
        (fetcher.has_topic(topic) || is_in(&self.awaiting_offsets)) && !is_in(&self.owned)
    }

    pub fn is_subscribed(&self) -> bool {
        !self.topics.is_empty() || self.heartbeats.pattern.is_some()
    }

    /// Returns true unless a poll was already in progress.
    pub fn begin_poll(&mut self) -> bool {
        (self.has_reported, self.has_new_partitions) = (false, false);
        !std::mem::replace(&mut self.is_polled, true)
    }

    pub fn end_poll(&mut self, now: Instant) {
        self.is_polled = false;
        self.polled_at = now;
    }

    pub fn on_records_returned(&mut self) {
        if !self.interrupted.is_empty() {
            self.interrupted.clear();
        }
    }

    pub fn is_revoking(&self) -> bool {
        self.phase == Phase::Revoking
    }

    pub fn is_revoked(&self, partition: &TopicPartition) -> bool {
        self.is_revoking() && self.revoking.contains(partition)
    }

    pub fn release(&mut self, context: &mut Context, fetcher: &mut Fetcher) {
        if self.phase == Phase::Revoking {
            if fetcher.mode != Mode::Polled
                && let Some(commit) = self.prepare_auto_commit(context.now.at, fetcher)
            {
                self.commit(context, commit);
            }
            let partitions = std::mem::take(&mut self.revoking);
            self.unassign(&partitions, fetcher);
            self.begin_committing();
        }
    }

    pub fn close(&mut self) {
        self.closing = true;
    }

    pub fn disable_auto_commit(&mut self) {
        self.options.auto_commit_ms = None;
    }

    pub fn is_closed(&self) -> bool {
        self.phase == Phase::Left
    }

    pub fn metadata(&self) -> GroupMetadata {
        GroupMetadata {
            group_id: self.options.id.clone(),
            generation: self.generation,
            member_id: self.member_id.clone(),
            instance_id: self.options.instance_id.clone(),
            partitions: self.has_subscribed.then(|| &self.owned - &self.interrupted),
        }
    }
}

/// State transitions.
impl Group {
    pub fn next_wake(&self, mode: Mode) -> Option<Instant> {
        let beats = self.generation >= 0 && self.heartbeat.is_none();
        let may_commit = (self.is_polled || mode != Mode::Polled) && (self.phase == Phase::Stable || self.is_manual);
        let commits = self.options.auto_commit_ms.filter(|_| may_commit);
        let planning = if let Phase::Assigning(until) = self.phase { Some(until) } else { None };
        let times = [
            Some(self.not_before),
            beats.then_some(self.next_heartbeat),
            commits.map(|_| self.next_auto_commit),
            planning,
            self.overdue_at(),
        ];
        let held = self.held.iter().map(|(_, until)| *until);
        let session = self.session.timers().into_iter().filter(|_| !self.owned.is_empty());
        times.into_iter().flatten().chain(held).chain(session).filter(|at| *at > self.now).min()
    }

    /// When `max.poll.interval.ms` expires.
    fn overdue_at(&self) -> Option<Instant> {
        let is_away = !self.is_polled && !self.closing && !self.member_id.is_empty();
        is_away.then(|| self.polled_at.plus_ms(self.options.poll_interval_max_ms))
    }

    pub fn drive(&mut self, context: &mut Context, fetcher: &mut Fetcher) {
        let now = context.now.at;
        self.now = now;
        if self.phase == Phase::Left {
            return;
        }
        if self.overdue_at().is_some_and(|at| at <= now) {
            self.leave_after_poll_timeout(context, fetcher);
        }
        self.watch_session(context, fetcher);
        for (commit, _) in self.held.extract_if(.., |(_, until)| *until <= now) {
            let failure = if commit.retried_since.is_some() { Failure::TimedOut } else { Failure::NotSent };
            commit.done(context.events, Err(CommitError::Failed(failure)));
        }
        let has_nothing = !self.is_subscribed() && self.member_id.is_empty() && self.awaiting_offsets.is_empty();
        let commits = !self.commits.is_empty() || !self.held.is_empty() || self.commits_by_itself();
        let is_idle = has_nothing && !commits;
        if is_idle && !self.closing || now < self.not_before {
            return;
        }
        let Some(node) = self.find(context) else {
            if self.closing && self.member_id.is_empty() && self.held.is_empty() && !self.commits_by_itself() {
                self.phase = Phase::Left;
            }
            return;
        };
        for commit in std::mem::take(&mut self.held).into_iter().filter_map(|(commit, _)| commit.rest()) {
            self.send_commit(context, node, commit);
        }
        self.keep_alive(context, node);
        // The last commit needs the generation that a cooperative rebalance is about to return.
        let is_rejoining = matches!(self.phase, Phase::Joining(_) | Phase::Assigning(_) | Phase::Syncing(_));
        if self.closing && !(is_rejoining && !self.owned.is_empty() && self.options.auto_commit_ms.is_some()) {
            return self.leave(context, node, fetcher);
        }
        if !self.leave_expired(context, node) {
            return;
        }
        match self.phase {
            Phase::Unjoined if self.is_manual => self.auto_commit_if_due(context, node, fetcher),
            _ if self.uses_consumer_protocol() => self.drive_by_heartbeats(context, node, fetcher),
            Phase::Unjoined if self.is_polled => self.prepare_join(context, node, fetcher),
            Phase::Unjoined | Phase::Revoking => self.heartbeat_if_due(context, node),
            Phase::Committing if self.has_committed() => self.join(context, node),
            Phase::Assigning(until) => self.plan(context, node, until),
            Phase::Stable => self.drive_stable(context, node, fetcher),
            Phase::Committing | Phase::Joining(_) | Phase::Syncing(_) | Phase::Leaving(_) | Phase::Left => {}
        }
        // Ahead of the offsets, so that the timeout is known before any record.
        if self.generation >= 0 {
            self.session.describe(now, context.cluster, &self.options.id, node);
        }
        self.fetch_offsets(context, node);
    }

    /// The coordinator's node. Starts its discovery if it is unknown.
    fn find(&mut self, context: &mut Context) -> Option<NodeId> {
        if self.coordinator.is_none() && self.finding.is_none() {
            let request = FindCoordinator(self.options.id.clone()).request();
            self.finding = Some(context.cluster.call(context.now.at, Target::Any, request));
        }
        self.coordinator
    }

    /// Asks the application to release these partitions.
    fn revoke(&mut self, context: &mut Context, partitions: BTreeSet<TopicPartition>) {
        self.phase = Phase::Revoking;
        context.events.push_back(ConsumerEvent::Revoked { partitions: partitions.iter().cloned().collect() });
        self.revoking = partitions;
    }

    /// Adds newly assigned partitions to the owned ones.
    fn take(&mut self, context: &mut Context, added: Vec<TopicPartition>, all: Vec<TopicPartition>) {
        self.awaiting_offsets.extend(added.iter().cloned());
        self.has_new_partitions |= !added.is_empty();
        self.owned.extend(added.iter().cloned());
        // The response to an OffsetFetch for an earlier assignment may be stale.
        self.offset_fetch = None;
        context.events.push_back(ConsumerEvent::Assigned { generation: self.generation, added, all });
    }

    fn unassign(&mut self, partitions: &BTreeSet<TopicPartition>, fetcher: &mut Fetcher) {
        for partition in partitions {
            fetcher.unassign(partition);
            self.owned.remove(partition);
            self.interrupted.insert(partition.clone());
            self.awaiting_offsets.remove(partition);
            self.paused.remove(partition);
        }
    }

    /// The coordinator does not know this member or its generation, so all its partitions are lost.
    fn lose(&mut self, context: &mut Context, fetcher: &mut Fetcher) {
        let partitions: Vec<TopicPartition> = std::mem::take(&mut self.owned).into_iter().collect();
        partitions.iter().for_each(|partition| fetcher.unassign(partition));
        self.interrupted.extend(partitions.iter().cloned());
        self.awaiting_offsets.clear();
        self.paused.clear();
        self.surplus.clear();
        self.revoking.clear();
        self.members.clear();
        // Lost partitions need no revocation.
        context.events.retain(|event| !matches!(event, ConsumerEvent::Revoked { .. }));
        if !partitions.is_empty() {
            context.events.push_back(ConsumerEvent::Lost { partitions });
        }
        if self.generation >= 0 {
            // Sent later, they could overwrite the offsets of the next owner.
            for commit in self.held.drain(..).map(|(commit, _)| commit).chain(self.commits.cancel_queued()) {
                let in_doubt = commit.retried_since.map(|_| CommitError::Failed(Failure::TimedOut));
                commit.done(context.events, Err(in_doubt.unwrap_or(CommitError::NoMember)));
            }
        }
        self.heartbeats.forget();
        (self.heartbeat, self.keepalive) = (None, None);
        self.generation = -1;
        self.phase = Phase::Unjoined;
    }

    /// Leaves because the application has stopped polling, so that others take over its partitions. A static member
    /// keeps them until its session expires.
    fn leave_after_poll_timeout(&mut self, context: &mut Context, fetcher: &mut Fetcher) {
        if let Some(node) = self.coordinator {
            self.send_leave(context, node);
        }
        self.member_id = Text::default();
        context.events.push_back(ConsumerEvent::PollOverdue { interval_ms: self.options.poll_interval_max_ms });
        self.lose(context, fetcher);
    }

    fn leave(&mut self, context: &mut Context, node: NodeId, fetcher: &mut Fetcher) {
        if matches!(self.phase, Phase::Leaving(_)) || !self.commits.is_empty() {
            return;
        }
        if !self.owned.is_empty() || self.is_manual {
            self.auto_commit(context, node, fetcher);
            self.is_manual = false;
            let partitions = std::mem::take(&mut self.owned);
            self.unassign(&partitions, fetcher);
            if !partitions.is_empty() {
                context.events.push_back(ConsumerEvent::Revoked { partitions: partitions.into_iter().collect() });
            }
            if !self.commits.is_empty() {
                return;
            }
        }
        self.phase = self.send_leave(context, node).map_or(Phase::Left, Phase::Leaving);
    }

    /// A static member of the classic protocol sends no LeaveGroup, and stays a member.
    fn send_leave(&mut self, context: &mut Context, node: NodeId) -> Option<Call> {
        self.send_queued(context, node);
        if self.member_id.is_empty() {
            return None;
        }
        if self.uses_consumer_protocol() {
            return Some(self.send_leave_heartbeat(context, node));
        }
        if self.options.instance_id.is_some() {
            return None;
        }
        let member = MemberIdentity { member_id: self.member_id.clone(), ..Default::default() };
        let request = LeaveGroupRequest {
            group_id: self.options.id.clone(),
            member_id: self.member_id.clone(),
            members: vec![member],
            ..Default::default()
        };
        Some(context.cluster.call(context.now.at, Target::Coordinator(node), request))
    }
}

fn millis(ms: u64) -> i32 {
    i32::try_from(ms).unwrap_or(i32::MAX)
}
