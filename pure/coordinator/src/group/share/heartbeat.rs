//! ShareGroupHeartbeat: membership, the group epoch and assignments.
//!
//! Members of a share group do not own their partitions, so nothing is revoked first: a member gets its target
//! assignment with its next heartbeat.

use super::assignor::{self, Input};
use super::command::{Heartbeat, HeartbeatReply, Member, Partitions, Subscription};
use super::state::Group;
use super::{Config, Timer, initialization, start_session, timer};
use crate::group::command::Failure;
use crate::group::modern::{self, JOIN_EPOCH, LEAVE_EPOCH};
use crate::group::timing::Progress;
use crate::group::{Groups, Step};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use types::limits::GROUP_TEXT_BYTES_MAX;
use types::{ErrorCode, Text, Timestamp, TopicPartition};

/// Longest member id, in characters: that of a UUID.
const MEMBER_ID_MAX: usize = 36;
/// Most bytes of topic names in one member's subscription.
const SUBSCRIPTION_BYTES_MAX: usize = 256 << 10;

pub(super) fn heartbeat(groups: &mut Groups, step: &mut Step, request: &Heartbeat) -> Result<HeartbeatReply, Failure> {
    validate(request)?;
    if request.member_epoch == LEAVE_EPOCH {
        modern::find::<Group>(groups, &request.group)?;
    }
    modern::with_group(groups, step, &request.group, request.member_epoch == JOIN_EPOCH, |group: &mut Group, step| {
        if request.member_epoch != LEAVE_EPOCH {
            return group.heartbeat(step, request);
        }
        group.member(&request.member)?;
        group.remove_member(step, &request.member, "left");
        Ok(HeartbeatReply { member_epoch: LEAVE_EPOCH, heartbeat_interval_ms: 0, assignment: None })
    })
}

fn validate(request: &Heartbeat) -> Result<(), Failure> {
    let invalid = |message: &str| Err(Failure::new(ErrorCode::INVALID_REQUEST, message));
    let topics = request.topics.iter().flatten();
    let mut texts = request.rack.iter().chain([&request.client_id, &request.client_host]).chain(topics.clone());
    if request.member.is_empty() || request.member.chars().count() > MEMBER_ID_MAX {
        invalid("Invalid member id in the request.")
    } else if request.member.trim().is_empty() {
        invalid("MemberId can't be empty.")
    } else if request.group.trim().is_empty() {
        invalid("GroupId can't be empty.")
    } else if request.rack.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        invalid("RackId can't be empty.")
    } else if request.member_epoch == JOIN_EPOCH && topics.clone().next().is_none() {
        invalid("SubscribedTopicNames must be set in first request.")
    } else if request.member_epoch < LEAVE_EPOCH {
        invalid("MemberEpoch is invalid.")
    } else if texts.any(|text| text.len() > GROUP_TEXT_BYTES_MAX) {
        invalid(&format!("The rack id, the client id or a topic name exceeds {GROUP_TEXT_BYTES_MAX} bytes."))
    } else if topics.map(|topic| topic.len() + 1).sum::<usize>() > SUBSCRIPTION_BYTES_MAX {
        invalid(&format!("SubscribedTopicNames exceeds {SUBSCRIPTION_BYTES_MAX} bytes."))
    } else {
        Ok(())
    }
}

/// The target assignment of the member that sent a heartbeat.
struct Target<'a> {
    epoch: i32,
    partitions: Cow<'a, Partitions>,
    /// Set if the next one is due but has to wait for the assignment interval.
    delayed_until: Option<Timestamp>,
}

impl Group {
    fn member(&self, id: &Text) -> Result<&Member, Failure> {
        self.members.get(id).ok_or_else(|| modern::unknown_member(&self.id, id))
    }

    fn heartbeat(&mut self, step: &mut Step, request: &Heartbeat) -> Result<HeartbeatReply, Failure> {
        let config = step.metadata.cluster.share_config(&self.id);
        self.admit(step, &config, request)?;
        let joining = Member::default();
        let member = self.members.get(&request.member).unwrap_or(&joining);
        let subscription = updated(&member.subscription, request);
        if let Cow::Owned(subscription) = &subscription {
            step.out.records.push(self.subscription_record(&request.member, subscription));
        }
        let has_new_topics = request.topics.as_ref().is_some_and(|topics| *topics != member.subscription.topics);
        let mut target = self.target_of(&request.member);
        let (mut initialization, mut awaited) = (initialization::Plan::Nothing, None);
        let mut is_settled = !has_new_topics && self.volatile.settled_version == Some(step.metadata.version);
        if !is_settled {
            let topics = self.topics_with(&request.member, &subscription.topics);
            let assignable = self.assignable(step, &topics);
            let hash = step.metadata.hash(topics.iter().copied());
            let mut epoch = self.epoch;
            if has_new_topics || hash != self.metadata_hash || self.has_stale_target(&assignable) {
                epoch = self.next_epoch(step);
                step.out.records.push(self.epoch_record(step, epoch, hash));
            }
            if self.assignment_epoch < epoch {
                target.delayed_until = self.assignment_delay(step, &config, &target);
                if target.delayed_until.is_none() {
                    let partitions = self.assign(step, epoch, &request.member, &subscription.topics, &assignable);
                    target = Target { epoch, partitions: Cow::Owned(partitions), delayed_until: None };
                }
            }
            initialization = self.plan_initialization(step, epoch, &topics, has_new_topics)?;
            awaited = Some(self.awaited(&*step.metadata.cluster, &topics));
            let is_assigned = target.delayed_until.is_none() && step.out.records.is_empty();
            is_settled = is_assigned && matches!(initialization, initialization::Plan::Nothing);
        }
        let changed = self.reconcile(step, &request.member, member, &subscription, &target, has_new_topics);
        let assignment = changed.as_ref().unwrap_or(&member.assignment);
        let progress = self.progress(step, &config, &target, &initialization, assignment.is_empty());
        // The previous epoch shows that a response was lost, and not every client sends a full request after that.
        let is_behind = request.member_epoch != member.epoch;
        let reply = HeartbeatReply {
            member_epoch: target.epoch,
            heartbeat_interval_ms: step.heartbeat_interval_ms(
                config.heartbeat_interval_ms,
                self.members.len(),
                progress,
            ),
            assignment: (request.topics.is_some() || changed.is_some() || is_behind).then(|| assignment.clone()),
        };
        if !self.members.contains_key(&request.member) {
            step.note(&self.id, format!("member {:?} joined the share group", request.member));
        }
        self.volatile.settled_version = is_settled.then_some(step.metadata.version);
        self.volatile.awaited = awaited.or(self.volatile.awaited.take());
        self.start_initialization(step, &config, initialization);
        start_session(step, &config, &self.id, &request.member.detached());
        Ok(reply)
    }

    fn admit(&self, step: &Step, config: &Config, request: &Heartbeat) -> Result<(), Failure> {
        if self.members.len() >= config.max_size && !self.members.contains_key(&request.member) {
            let message = format!("The group is full: group.share.max.size is {}.", config.max_size);
            return Err(Failure::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message));
        }
        if request.member_epoch == JOIN_EPOCH {
            return step.share.require_no_administration(&self.id);
        }
        let (epoch, Member { epoch: known, previous_epoch, .. }) =
            (request.member_epoch, self.member(&request.member)?);
        if epoch == *known || epoch == *previous_epoch {
            return Ok(());
        }
        let (relation, detail) = match epoch > *known {
            true => ("greater", String::new()),
            false => ("smaller", format!(", and is not the previous epoch {previous_epoch}")),
        };
        let message =
            format!("Member epoch {epoch} is {relation} than the current epoch {known}{detail}. Rejoin the group.");
        Err(Failure::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
    }

    fn target_of(&self, member: &Text) -> Target<'_> {
        let partitions = self.target.get(member).map(Cow::Borrowed).unwrap_or_default();
        Target { epoch: self.assignment_epoch, partitions, delayed_until: None }
    }

    fn assignable<'a>(&self, step: &Step, topics: &BTreeSet<&'a Text>) -> BTreeMap<&'a Text, Vec<TopicPartition>> {
        let partitions =
            |name: &&'a Text| Some((*name, self.ledger.assignable(&step.metadata.cluster.topic(name)?).collect()));
        topics.iter().filter_map(partitions).collect()
    }

    /// Whether the target assignment is of the group's epoch, but partitions have gained or lost their state since.
    fn has_stale_target(&self, assignable: &BTreeMap<&Text, Vec<TopicPartition>>) -> bool {
        if self.assignment_epoch < self.epoch {
            return false;
        }
        let assigned: Partitions =
            self.members.keys().filter_map(|id| self.target.get(id)).flatten().copied().collect();
        assigned != assignable.values().flatten().copied().collect()
    }

    /// With fast rebalances a member without partitions does not wait: no other member has to stop for it.
    fn assignment_delay(&self, step: &Step, config: &Config, target: &Target) -> Option<Timestamp> {
        let is_urgent = step.config.fast_rebalance && target.partitions.is_empty();
        step.assignment_delayed_until(self.assigned_at, config.assignment_interval_ms).filter(|_| !is_urgent)
    }

    /// Computes the target assignment and returns the part of `sender`, whose subscription is not replayed yet.
    fn assign(
        &self,
        step: &mut Step,
        epoch: i32,
        sender: &Text,
        topics: &BTreeSet<Text>,
        assignable: &BTreeMap<&Text, Vec<TopicPartition>>,
    ) -> Partitions {
        let subscriptions = self.members.iter().map(|(id, member)| (id, &member.subscription.topics));
        let mut subscriptions: BTreeMap<&Text, &BTreeSet<Text>> = subscriptions.collect();
        subscriptions.insert(sender, topics);
        let nothing = Partitions::new();
        let previous = |id: &Text| self.target.get(id).unwrap_or(&nothing);
        let inputs: Vec<Input> =
            subscriptions.iter().map(|(id, topics)| Input { topics, previous: previous(id) }).collect();
        let mut own = Partitions::new();
        for (id, partitions) in subscriptions.keys().zip(assignor::assign(&inputs, assignable)) {
            if self.target.get(*id) != Some(&partitions) {
                step.out.records.push(self.target_record(id, &partitions));
            }
            if *id == sender {
                own = partitions;
            }
        }
        step.out.records.push(self.assignment_epoch_record(epoch, step.now.wall));
        own
    }

    /// Moves the member to its target. Returns its partitions if they have changed.
    fn reconcile(
        &self,
        step: &mut Step,
        id: &Text,
        member: &Member,
        subscription: &Subscription,
        target: &Target,
        has_new_topics: bool,
    ) -> Option<Partitions> {
        if member.epoch == target.epoch && !has_new_topics {
            return None;
        }
        // A delayed target can contain topics that the member has unsubscribed from.
        let topics = subscription.topics.iter().filter_map(|name| step.metadata.cluster.topic(name));
        let topics: BTreeSet<_> = topics.map(|topic| topic.id).collect();
        let partitions: Partitions =
            target.partitions.iter().filter(|one| topics.contains(&one.topic)).copied().collect();
        let is_changed = partitions != member.assignment;
        if member.epoch != target.epoch {
            step.out.records.push(self.current_record(id, target.epoch, member.epoch, &partitions));
        } else if is_changed {
            step.out.records.push(self.current_record(id, member.epoch, member.previous_epoch, &partitions));
        }
        is_changed.then_some(partitions)
    }

    fn progress(
        &self,
        step: &Step,
        config: &Config,
        target: &Target,
        plan: &initialization::Plan,
        is_idle: bool,
    ) -> Progress {
        let assigned_at = if target.epoch == self.assignment_epoch { self.assigned_at } else { step.now.wall };
        // A new member's topic is often created a moment later.
        let is_recent = step.now.wall.0.saturating_sub(assigned_at.0) < i64::from(config.heartbeat_interval_ms);
        match (plan.waiting_since(step.now.wall), target.delayed_until) {
            (Some(since), _) => Progress::WaitingSince(since),
            (None, Some(until)) => Progress::WaitingUntil(until),
            (None, None) if is_idle && is_recent => Progress::WaitingSince(assigned_at),
            (None, None) => Progress::Independent,
        }
    }

    pub(super) fn remove_member(&self, step: &mut Step, id: &Text, reason: &str) {
        let hash = step.metadata.hash(self.topics_with(id, &BTreeSet::new()));
        step.out.records.extend(self.member_tombstones(id));
        step.out.records.push(self.epoch_record(step, self.next_epoch(step), hash));
        step.timers.cancel(&timer(&self.id, Timer::Session(id.clone())));
        step.note(&self.id, format!("member {id:?} of the share group {reason}"));
    }
}

/// Borrowed if the request changes nothing.
fn updated<'a>(known: &'a Subscription, request: &Heartbeat) -> Cow<'a, Subscription> {
    let (rack, topics) = (request.rack.as_ref().or(known.rack.as_ref()), request.topics.as_ref());
    if rack == known.rack.as_ref()
        && topics.is_none_or(|topics| *topics == known.topics)
        && (&request.client_id, &request.client_host) == (&known.client_id, &known.client_host)
    {
        return Cow::Borrowed(known);
    }
    Cow::Owned(Subscription {
        rack: rack.cloned(),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        topics: topics.unwrap_or(&known.topics).clone(),
    })
}
