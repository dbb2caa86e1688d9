//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup for classic members of a consumer group.
//!
//! The member epoch serves as the generation, and a JoinGroup as the heartbeat that reports the owned partitions. No
//! member is the leader, because the coordinator assigns.

use super::member::{Classic, Member, MemberState, Metadata};
use super::update::{Identity, Update};
use super::{Config, Group, Timeout, conversion, removal};
use crate::group::command::{
    Failure, Generation, Heartbeat, Join, JoinReply, Leave, LeaveReply, LeavingMember, LeftMember, Sync, SyncReply,
};
use crate::group::join::keep;
use crate::group::modern::STATIC_LEAVE_EPOCH;
use crate::group::subscription::{self, PROTOCOL_TYPE};
use crate::group::{Groups, Step, modern};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{ErrorCode, Text, Uuid};

pub(in crate::group) fn join(groups: &mut Groups, step: &mut Step, join: &Join) -> JoinReply {
    let config = step.metadata.cluster.consumer_config(&join.group);
    let id = if join.member.is_empty() { Uuid::random(step.rng).to_string().into() } else { join.member.clone() };
    let joined = modern::with_group(groups, step, &join.group, false, |group: &mut Group, step| {
        admit(group, &config, &id, join)?;
        update_member(group, step, &config, id.clone(), join)
    });
    let (update, downgrades) = match joined {
        Ok(joined) => joined,
        Err(Failure { code: code @ ErrorCode::MEMBER_ID_REQUIRED, .. }) => return JoinReply::refused(id, code),
        Err(failure) => {
            step.note(&join.group, format!("rejected JoinGroup: {}", failure.message.unwrap_or_default()));
            return JoinReply::refused(Text::default(), failure.code);
        }
    };
    if downgrades {
        conversion::downgrade_with(groups.get_mut(&join.group).expect("the member has joined it"), step, &update);
    }
    JoinReply {
        generation: Generation(update.member.current.epoch),
        protocol_type: Some(Text::from_static(PROTOCOL_TYPE)),
        protocol: join.protocols.first().map(|(name, _)| name.clone()),
        ..JoinReply::refused(id, ErrorCode::NONE)
    }
}

fn admit(group: &Group, config: &Config, id: &Text, join: &Join) -> Result<(), Failure> {
    if !config.can_upgrade && !config.can_downgrade {
        let message = "group.consumer.migration.policy does not allow classic members in a consumer group";
        return Err(Failure::new(ErrorCode::INCONSISTENT_GROUP_PROTOCOL, message));
    }
    group.check_capacity(config, id, join.instance.as_ref())?;
    let classic: Vec<&Classic> = group.members.values().filter_map(|member| member.metadata.classic.as_ref()).collect();
    let is_common = |name: &Text| classic.iter().all(|member| member.protocols.iter().any(|(own, _)| own == name));
    if join.protocol_type != PROTOCOL_TYPE || !join.protocols.iter().any(|(name, _)| is_common(name)) {
        let message = "the member shares no protocol with the other classic members";
        return Err(Failure::new(ErrorCode::INCONSISTENT_GROUP_PROTOCOL, message));
    }
    if join.member.is_empty() && join.instance.is_none() && join.requires_known_member {
        return Err(ErrorCode::MEMBER_ID_REQUIRED.into());
    }
    Ok(())
}

/// Also returns whether the member replaces the last one that uses the consumer protocol.
fn update_member(
    group: &mut Group,
    step: &mut Step,
    config: &Config,
    id: Text,
    join: &Join,
) -> Result<(Update, bool), Failure> {
    let may_join = join.instance.is_none() || join.member.is_empty();
    let mut update =
        Update::begin(group, step, Identity { id, instance: join.instance.as_ref(), may_join, is_classic: true })?;
    let subscription = subscription::read(&join.protocols[0].1)
        .map_err(|error| Failure::new(ErrorCode::UNKNOWN_SERVER_ERROR, format!("malformed subscription: {error}")))?;
    let old = update.member.metadata.clone();
    let downgrades = old.instance.is_some()
        && old.classic.is_none()
        && conversion::can_downgrade(group, step, &[update.old_id.clone()].into(), 1);
    let metadata = Metadata {
        instance: join.instance.clone().or_else(|| old.instance.clone()),
        rack: subscription.rack.or_else(|| old.rack.clone()),
        client_id: join.client_id.clone(),
        client_host: join.client_host.clone(),
        topics: Arc::new(subscription.topics.into_iter().collect()),
        pattern: Text::default(),
        rebalance_timeout_ms: join.rebalance_timeout_ms,
        assignor: old.assignor.clone(),
        classic: Some(Classic { session_timeout_ms: join.session_timeout_ms, protocols: keep(&join.protocols) }),
    };
    let is_changed = update.set_metadata(group, step, metadata)?.is_changed;
    update.advance_group_epoch(group, step, is_changed);
    if !downgrades {
        update.compute_target(group, step, config);
    }
    let owned = conversion::identified(&*step.metadata.cluster, subscription.owned);
    update.reconcile(group, step, is_changed, Some(&owned))?;
    if !downgrades {
        update.finish(group, step, join.session_timeout_ms);
        step.timers.cancel(&group.timer(&update.id, Timeout::Join));
        step.start_timer(group.timer(&update.id, Timeout::Sync), join.rebalance_timeout_ms);
    }
    Ok((update, downgrades))
}

pub(in crate::group) fn sync(group: &Group, step: &mut Step, sync: &Sync) -> Result<SyncReply, ErrorCode> {
    let (member, classic) = find(group, &sync.member, sync.instance.as_ref(), sync.generation)?;
    let (protocol, subscription) = &classic.protocols[0];
    if sync.protocol_type.as_ref().is_some_and(|name| *name != PROTOCOL_TYPE)
        || sync.protocol.as_ref().is_some_and(|name| name != protocol)
    {
        return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    }
    // A member that must revoke partitions needs its assignment to learn which.
    if member.current.epoch < group.assignment_epoch && member.current.state != MemberState::UnrevokedPartitions {
        step.start_timer_if_absent(group.timer(&sync.member, Timeout::Join), member.metadata.rebalance_timeout_ms);
        return Err(ErrorCode::REBALANCE_IN_PROGRESS);
    }
    step.timers.cancel(&group.timer(&sync.member, Timeout::Sync));
    step.start_timer(group.timer(&sync.member, Timeout::Session), classic.session_timeout_ms);
    Ok(SyncReply {
        error: ErrorCode::NONE,
        protocol_type: sync.protocol_type.clone(),
        protocol: sync.protocol.clone(),
        assignment: conversion::classic_assignment(step, subscription, member.current.assigned.keys()),
    })
}

pub(in crate::group) fn heartbeat(group: &Group, step: &mut Step, heartbeat: &Heartbeat) -> Result<(), ErrorCode> {
    let id = &heartbeat.member;
    let (member, classic) = find(group, id, heartbeat.instance.as_ref(), heartbeat.generation)?;
    step.start_timer(group.timer(id, Timeout::Session), classic.session_timeout_ms);
    let current = &member.current;
    let is_held = |partition| !current.assigned.contains_key(partition) && group.index.owners.contains_key(partition);
    let must_rejoin = current.epoch < group.assignment_epoch
        || current.state == MemberState::UnrevokedPartitions
        || current.state == MemberState::UnreleasedPartitions && !group.target_of(id).iter().any(is_held)
        || needs_join_to_assign(group, step);
    if must_rejoin {
        step.start_timer_if_absent(group.timer(id, Timeout::Join), member.metadata.rebalance_timeout_ms);
        return Err(ErrorCode::REBALANCE_IN_PROGRESS);
    }
    Ok(())
}

/// Whether a target assignment is due and no ConsumerGroupHeartbeat will come to compute it.
fn needs_join_to_assign(group: &Group, step: &Step) -> bool {
    let is_passive = |member: &Member| member.metadata.classic.is_some() || member.current.epoch == STATIC_LEAVE_EPOCH;
    let interval_ms = || step.metadata.cluster.consumer_config(&group.id).assignment_interval_ms;
    group.epoch > group.assignment_epoch
        && group.members.values().all(is_passive)
        && step.assignment_delayed_until(group.assigned_at, interval_ms()).is_none()
}

fn find<'a>(
    group: &'a Group,
    id: &Text,
    instance: Option<&Text>,
    generation: Generation,
) -> Result<(&'a Member, &'a Classic), ErrorCode> {
    let member = group.identify(id, instance).map_err(|failure| failure.code)?;
    let classic = member.metadata.classic.as_ref().ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
    if generation.0 == member.current.epoch { Ok((member, classic)) } else { Err(ErrorCode::ILLEGAL_GENERATION) }
}

/// Administrators remove members of either protocol this way.
pub(in crate::group) fn leave(groups: &mut Groups, step: &mut Step, leave: Leave) -> LeaveReply {
    let group = modern::find::<Group>(groups, &leave.group).expect("the caller checked the type");
    let mut leaving = BTreeSet::new();
    let left = |LeavingMember { member, instance, .. }| {
        let by_instance = instance.as_ref().filter(|_| member.is_empty()).and_then(|it| group.index.instances.get(it));
        let id = by_instance.unwrap_or(&member);
        let error = group.identify(id, instance.as_ref()).map_or_else(|failure| failure.code, |_| ErrorCode::NONE);
        leaving.extend(error.is_ok().then(|| id.clone()));
        LeftMember { member, instance, error }
    };
    let members = leave.members.into_iter().map(left).collect();
    if !leaving.is_empty() {
        removal::remove_members(groups, step, &leave.group, &leaving, "it left the group");
    }
    LeaveReply { error: ErrorCode::NONE, members }
}
