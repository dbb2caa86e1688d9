//! The steps that ConsumerGroupHeartbeat and JoinGroup share: update the member, the group epoch and the target
//! assignment, then reconcile the member.
//!
//! The group changes only on replay, so an `Update` holds what its records have changed so far.

use super::config::{GROUP_METADATA_BYTES_MAX, PATTERNS_MAX};
use super::member::{Current, Member, MemberState, Metadata};
use super::reconciliation::Reconciliation;
use super::state::{Counts, increment};
use super::{Config, Group, Timeout, TopicPartitions, patterns, records, target};
use crate::group::Step;
use crate::group::command::Failure;
use crate::group::modern::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::group::records::fit_one_batch;
use std::sync::Arc;
use types::limits::GROUP_MEMBERS_MAX;
use types::{ErrorCode, Text, Timestamp, TopicPartition};

pub(super) struct Identity<'a> {
    pub id: Text,
    pub instance: Option<&'a Text>,
    /// Whether an unknown member is added, and a known instance replaced.
    pub may_join: bool,
    pub is_classic: bool,
}

pub(super) struct Update {
    pub id: Text,
    /// The id under which the group knows the member. It differs from `id` when a static member is replaced.
    pub old_id: Text,
    pub member: Member,
    pub group_epoch: i32,
    /// The member's part of a target assignment that this update has computed.
    pub target: Option<Vec<TopicPartition>>,
    pub assignment_delayed_until: Option<Timestamp>,
    /// Whether the update has changed the member's current assignment.
    is_reassigned: bool,
}

#[derive(Clone, Copy, Default)]
pub(super) struct SubscriptionChange {
    pub is_changed: bool,
    /// False for a new pattern, which needs an assignment only once it is resolved.
    pub needs_assignment: bool,
}

impl Update {
    pub fn begin(group: &Group, step: &mut Step, identity: Identity) -> Result<Update, Failure> {
        let Identity { id, instance, may_join, is_classic } = identity;
        // A static member joins again under its own id after it was fenced, or if the response to its join was lost.
        let is_active = group.members.get(&id).is_some_and(|member| member.current.epoch != STATIC_LEAVE_EPOCH);
        let owner = instance.and_then(|instance| group.index.instances.get_key_value(instance));
        let replaced = owner.filter(|(_, old_id)| may_join && !(is_active && **old_id == id));
        let member = match replaced {
            Some((instance, old_id)) => {
                let old = group.member(old_id)?;
                if !is_classic && old.metadata.classic.is_none() && old.current.epoch != STATIC_LEAVE_EPOCH {
                    let message =
                        format!("Member {id} cannot join: member {old_id} still holds the instance id {instance}.");
                    return Err(Failure::new(ErrorCode::UNRELEASED_INSTANCE_ID, message));
                }
                replace(group, step, old_id, &id)?
            }
            None if may_join => group.members.get(&id).cloned().unwrap_or_default(),
            None => group.identify(&id, instance)?.clone(),
        };
        Ok(Update {
            old_id: replaced.map_or(&id, |(_, old_id)| old_id).clone(),
            id,
            member,
            group_epoch: group.epoch,
            target: None,
            assignment_delayed_until: None,
            is_reassigned: replaced.is_some(),
        })
    }

    pub fn set_metadata(
        &mut self,
        group: &Group,
        step: &mut Step,
        new: Metadata,
    ) -> Result<SubscriptionChange, Failure> {
        let old = &self.member.metadata;
        if new == **old && group.members.contains_key(&self.old_id) {
            return Ok(SubscriptionChange::default());
        }
        let (has_new_topics, has_new_pattern) = (new.topics != old.topics, new.pattern != old.pattern);
        if has_new_pattern && !new.pattern.is_empty() && !group.index.patterns.contains_key(&new.pattern) {
            patterns::validate(&new.pattern)?;
        }
        let record = records::member(&group.id, &self.id, &new);
        if !fit_one_batch(std::slice::from_ref(&record), step.config.message_bytes_max) {
            let message = "The member's subscription exceeds max.message.bytes of __consumer_offsets.";
            return Err(Failure::new(ErrorCode::INVALID_REQUEST, message));
        }
        check_group_limits(group, old, &new)?;
        step.out.records.push(record);
        if has_new_pattern && group.index.patterns.get(&old.pattern) == Some(&1) {
            step.out.records.push(records::pattern_tombstone(&group.id, &old.pattern));
        }
        let is_resolved = new.pattern.is_empty() || group.resolved.contains_key(&new.pattern);
        self.member.metadata = Arc::new(new);
        Ok(SubscriptionChange {
            is_changed: has_new_topics || has_new_pattern,
            needs_assignment: has_new_topics || has_new_pattern && is_resolved,
        })
    }

    /// Increments the group epoch if `force` is set or the subscribed topics have changed in the cluster.
    pub fn advance_group_epoch(&mut self, group: &mut Group, step: &mut Step, force: bool) {
        if !force && group.hash_version == step.metadata.version {
            return;
        }
        let old = group.members.get(&self.old_id).map(|member| &*member.metadata);
        let hash = group.hash_after(step, old.as_slice(), Some(&self.member.metadata));
        if force || hash != group.metadata_hash {
            self.group_epoch = group.push_next_epoch(step, hash);
        } else {
            group.hash_version = step.metadata.version;
        }
        if group.has_partition_metadata {
            step.out.records.push(records::partition_metadata_tombstone(&group.id));
        }
    }

    pub fn compute_target(&mut self, group: &Group, step: &mut Step, config: &Config) {
        if group.assignment_epoch >= self.group_epoch {
            return;
        }
        self.assignment_delayed_until = step.assignment_delayed_until(group.assigned_at, config.assignment_interval_ms);
        if self.assignment_delayed_until.is_none() {
            self.target = Some(target::compute(group, step, config, self));
        }
    }

    /// `owned` is what the member reports, if it does.
    pub fn reconcile(
        &mut self,
        group: &Group,
        step: &mut Step,
        has_new_subscription: bool,
        owned: Option<&[TopicPartitions]>,
    ) -> Result<(), Failure> {
        let (target_epoch, target) = match &self.target {
            Some(target) => (self.group_epoch, target.as_slice()),
            None => (group.assignment_epoch, group.target_of(&self.old_id)),
        };
        let cluster = &*step.metadata.cluster;
        let reconciliation = Reconciliation { group, cluster, member: &self.member, target_epoch, target, owned };
        if let Some(next) = reconciliation.next(has_new_subscription)?.filter(|next| *next != *self.member.current) {
            step.out.records.push(records::current(&group.id, &self.id, &next));
            self.member.current = Arc::new(next);
            self.is_reassigned = true;
        }
        Ok(())
    }

    /// Updates the member's timers, once nothing can fail any more.
    pub fn finish(&self, group: &Group, step: &mut Step, session_timeout_ms: i32) {
        let (id, Member { metadata, current }) = (self.id.detached(), &self.member);
        if self.old_id != id {
            group.cancel_timers(step, &self.old_id);
            step.note(&group.id, format!("static member {id} replaced {}", self.old_id));
        } else if !group.members.contains_key(&id) {
            step.note(&group.id, format!("member {id} joined"));
        }
        step.start_timer(group.timer(&id, Timeout::Session), session_timeout_ms);
        if !self.is_reassigned {
            return;
        }
        let revocation = group.timer(&id, Timeout::Revocation);
        if current.state == MemberState::UnrevokedPartitions && metadata.classic.is_none() {
            step.start_timer(revocation, metadata.rebalance_timeout_ms);
        } else {
            step.timers.cancel(&revocation);
        }
    }
}

/// Moves a static member's metadata and assignments to its new member id.
fn replace(group: &Group, step: &mut Step, old_id: &Text, id: &Text) -> Result<Member, Failure> {
    if id != old_id && group.members.contains_key(id) {
        let message = format!("MemberId {id} is in use by a member with another instance id.");
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, message));
    }
    let old = group.member(old_id)?;
    let current = Current { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..Current::clone(&old.current) };
    step.out.records.extend(records::member_tombstones(&group.id, old_id));
    step.out.records.extend([
        records::member(&group.id, id, &old.metadata),
        records::target(&group.id, id, group.target_of(old_id)),
        records::current(&group.id, id, &current),
    ]);
    Ok(Member { metadata: old.metadata.clone(), current: Arc::new(current) })
}

fn check_group_limits(group: &Group, old: &Metadata, new: &Metadata) -> Result<(), Failure> {
    let patterns = &group.index.patterns;
    let adds_pattern =
        !new.pattern.is_empty() && !patterns.contains_key(&new.pattern) && patterns.get(&old.pattern) != Some(&1);
    let growth = new.size_bytes().saturating_sub(old.size_bytes());
    let limit = if adds_pattern && patterns.len() >= PATTERNS_MAX {
        format!("{PATTERNS_MAX} distinct subscription patterns")
    } else if growth > 0 && group.index.metadata_bytes + growth > GROUP_METADATA_BYTES_MAX {
        format!("{GROUP_METADATA_BYTES_MAX} bytes of subscriptions")
    } else {
        return Ok(());
    };
    Err(Failure::new(
        ErrorCode::GROUP_MAX_SIZE_REACHED,
        format!("The consumer group has reached its limit of {limit}."),
    ))
}

impl Group {
    pub(super) fn check_capacity(
        &self,
        config: &Config,
        member: &Text,
        instance: Option<&Text>,
    ) -> Result<(), Failure> {
        let max_size = config.max_size.min(GROUP_MEMBERS_MAX);
        let is_known_instance = instance.is_some_and(|instance| self.index.instances.contains_key(instance));
        if self.members.len() < max_size || self.members.contains_key(member) || is_known_instance {
            return Ok(());
        }
        let message = format!("The group is full: group.consumer.max.size is {max_size}.");
        Err(Failure::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
    }

    /// The metadata hash once some members are removed and one is added.
    pub(super) fn hash_after(&self, step: &mut Step, removed: &[&Metadata], added: Option<&Metadata>) -> i64 {
        let (mut removed_topics, mut removed_patterns) = (Counts::new(), Counts::new());
        for metadata in removed {
            increment(&mut removed_topics, metadata.topics.iter());
            increment(&mut removed_patterns, [&metadata.pattern]);
        }
        let patterns = remaining(&self.index.patterns, &removed_patterns).chain(added.map(|added| &added.pattern));
        let matched = patterns.filter_map(|pattern| self.resolved.get(pattern)).flat_map(|resolved| &resolved.topics);
        let named = remaining(&self.index.topics, &removed_topics).chain(added.iter().flat_map(|it| it.topics.iter()));
        step.metadata.hash(named.chain(matched))
    }

    /// Writes and returns the next group epoch.
    pub(super) fn push_next_epoch(&self, step: &mut Step, metadata_hash: i64) -> i32 {
        let epoch = self.epoch.saturating_add(1);
        step.out.records.push(records::epoch(&self.id, epoch, metadata_hash));
        epoch
    }
}

fn remaining<'a>(counts: &'a Counts<Text>, removed: &'a Counts<Text>) -> impl Iterator<Item = &'a Text> {
    counts.iter().filter(|(name, count)| removed.get(*name) != Some(count)).map(|(name, _)| name)
}
