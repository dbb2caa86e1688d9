//! ConsumerGroupHeartbeat: joins, updates or removes a member.

use super::member::{Assigned, Current, MemberState, Metadata, by_topic, flatten};
use super::update::{Identity, Update};
use super::{Config, Group, Heartbeat, HeartbeatReply, Timeout, conversion, patterns, records, removal};
use crate::group::command::Failure;
use crate::group::modern::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::group::timing::Progress;
use crate::group::{Groups, Step, Undo, modern};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::limits::GROUP_TEXT_BYTES_MAX;
use types::{ErrorCode, Text, Uuid};

/// librdkafka uses the interval as the request timeout, so it must exceed a round trip.
const INTERVAL_MIN_MS: i32 = 200;

pub(super) fn handle(groups: &mut Groups, step: &mut Step, request: &Heartbeat) -> Result<HeartbeatReply, Failure> {
    check_lengths(request)?;
    if request.epoch < JOIN_EPOCH {
        return leave(groups, step, request);
    }
    let config = step.metadata.cluster.consumer_config(&request.group);
    let joins = request.epoch == JOIN_EPOCH;
    let run = |group: &mut Group, step: &mut Step| heartbeat(group, step, &config, request);
    match groups.get_mut(&request.group).filter(|group| joins && group.modern.is_none() && !group.is_empty()) {
        Some(classic) => conversion::upgrade(classic, step, &config, run),
        None => modern::with_group(groups, step, &request.group, joins, run),
    }
}

fn check_lengths(request: &Heartbeat) -> Result<(), Failure> {
    let fields = [
        ("GroupId", Some(&request.group)),
        ("MemberId", Some(&request.member)),
        ("InstanceId", request.instance.as_ref()),
        ("RackId", request.rack.as_ref()),
        ("The client id", Some(&request.client_id)),
    ];
    let topics = request.topics.iter().flatten().map(|topic| ("A subscribed topic name", Some(topic)));
    match fields.into_iter().chain(topics).find(|(_, text)| text.is_some_and(|text| text.len() > GROUP_TEXT_BYTES_MAX))
    {
        Some((field, _)) => {
            Err(Failure::new(ErrorCode::INVALID_REQUEST, format!("{field} exceeds {GROUP_TEXT_BYTES_MAX} bytes.")))
        }
        None => Ok(()),
    }
}

fn heartbeat(
    group: &mut Group,
    step: &mut Step,
    config: &Config,
    request: &Heartbeat,
) -> Result<HeartbeatReply, Failure> {
    group.check_capacity(config, &request.member, request.instance.as_ref())?;
    let id = if request.member.is_empty() { Uuid::random(step.rng).to_string().into() } else { request.member.clone() };
    let joins = request.epoch == JOIN_EPOCH;
    let identity = Identity { id, instance: request.instance.as_ref(), may_join: joins, is_classic: false };
    let mut update = Update::begin(group, step, identity)?;
    let before = update.member.current.clone();
    check_epoch(&before, request, step.config.fast_rebalance)?;
    let change = update.set_metadata(group, step, updated_metadata(&update.member.metadata, request))?;
    update.advance_group_epoch(group, step, change.needs_assignment);
    update.compute_target(group, step, config);
    update.reconcile(group, step, change.is_changed, request.owned.as_deref())?;
    update.finish(group, step, config.session_timeout_ms);
    patterns::refresh_if_due(group, step, config, &update.member.metadata.pattern, &request.visible);

    let current = &update.member.current;
    // Clients send all fields after an error, when they may have missed an assignment.
    let is_full = request.rebalance_timeout_ms.is_some()
        && (request.topics.is_some() || request.pattern.is_some())
        && request.owned.is_some();
    let is_changed = !Arc::ptr_eq(&before, current) && before.assigned != current.assigned;
    // After a timeout librdkafka sends no full request, and shortened intervals make timeouts more likely.
    let may_be_lost = step.config.fast_rebalance && !is_acknowledged(group, &update.id, &before, request);
    let progress = progress(group, step, &update);
    let interval_ms = step.heartbeat_interval_ms(config.heartbeat_interval_ms, group.members.len(), progress);
    Ok(HeartbeatReply {
        epoch: current.epoch,
        interval_ms: interval_ms.max(INTERVAL_MIN_MS).min(config.heartbeat_interval_ms),
        assignment: (joins || is_full || is_changed || may_be_lost).then(|| by_topic(current.assigned.keys())),
        member: update.id,
    })
}

/// Whether the member has reported the partitions of `current`, in this heartbeat or an earlier one.
fn is_acknowledged(group: &mut Group, id: &Text, current: &Current, request: &Heartbeat) -> bool {
    let is_assignment = |owned: &[_]| flatten(owned).collect::<BTreeSet<_>>().iter().eq(current.assigned.keys());
    if group.members.contains_key(id) && request.owned.as_deref().is_some_and(is_assignment) {
        group.acknowledged.insert(id.clone());
    }
    group.acknowledged.contains(id)
}

/// The previous epoch is accepted from a member that owns nothing else, because a response may have been lost.
///
/// With fast rebalances it is also accepted without a report of the owned partitions, which is how librdkafka retries
/// after a timeout. That is safe, because the member left that epoch only once it had nothing to revoke.
fn check_epoch(current: &Current, request: &Heartbeat, fast_rebalance: bool) -> Result<(), Failure> {
    let (received, known) = (request.epoch, current.epoch);
    let is_subset = |owned: &[_]| flatten(owned).all(|partition| current.assigned.contains_key(&partition));
    let is_previous = received < known && received == current.previous_epoch;
    if received == JOIN_EPOCH
        || received == known
        || is_previous && request.owned.as_deref().map_or(fast_rebalance, is_subset)
    {
        return Ok(());
    }
    let relation = if received > known { "greater" } else { "smaller" };
    let message = format!(
        "Member epoch {received} is {relation} than the current epoch {known}. Release all partitions and rejoin."
    );
    Err(Failure::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
}

fn updated_metadata(old: &Metadata, request: &Heartbeat) -> Metadata {
    Metadata {
        instance: request.instance.clone().or_else(|| old.instance.clone()),
        rack: request.rack.clone().or_else(|| old.rack.clone()),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        topics: request.topics.as_ref().map_or_else(|| old.topics.clone(), |it| Arc::new(it.iter().cloned().collect())),
        pattern: request.pattern.clone().unwrap_or_else(|| old.pattern.clone()),
        rebalance_timeout_ms: request.rebalance_timeout_ms.unwrap_or(old.rebalance_timeout_ms),
        assignor: request.assignor.clone().or_else(|| old.assignor.clone()),
        classic: None,
    }
}

fn progress(group: &Group, step: &Step, update: &Update) -> Progress {
    if let Some(until) = update.assignment_delayed_until {
        Progress::WaitingUntil(until)
    } else if let Some(since) = step.resolutions.started_at(&group.id) {
        Progress::WaitingSince(since)
    } else if update.member.current.state == MemberState::Stable {
        Progress::Stable
    } else {
        Progress::WaitingSince(if update.target.is_some() { step.now.wall } else { group.assigned_at })
    }
}

fn leave(groups: &mut Groups, step: &mut Step, request: &Heartbeat) -> Result<HeartbeatReply, Failure> {
    let group = modern::find::<Group>(groups, &request.group)?;
    let member = group.identify(&request.member, request.instance.as_ref())?;
    if request.epoch == STATIC_LEAVE_EPOCH {
        // Its successor starts at epoch 0 and must be able to commit for these partitions.
        let assigned = member.current.assigned.keys().map(|partition| (*partition, JOIN_EPOCH)).collect();
        let away = Current { epoch: STATIC_LEAVE_EPOCH, assigned, revoking: Assigned::new(), ..*member.current };
        step.out.records.push(records::current(&group.id, &request.member, &away));
        step.timers.cancel(&group.timer(&request.member, Timeout::Revocation));
        step.out.undo.push(Undo::Timers(group.id.clone()));
    } else {
        let members: [Text; 1] = [request.member.clone()];
        removal::remove_members(groups, step, &request.group, &members.into(), "it left the group");
    }
    Ok(HeartbeatReply { member: request.member.clone(), epoch: request.epoch, interval_ms: 0, assignment: None })
}
