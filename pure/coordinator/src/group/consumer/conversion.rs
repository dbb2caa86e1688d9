//! Converts a group that has members from classic to consumer (upgrade) and back (downgrade).
//!
//! The upgrade happens when the first member joins with `group.protocol=consumer`, and the downgrade when only classic
//! members remain. `group.consumer.migration.policy` allows either direction. With `upgrade`, classic members stay in
//! the consumer group, and with `disabled` they cannot join one. An empty group can always change its protocol.
//!
//! A group with members cannot be converted if its assignor stores user data in assignments or gives a partition to
//! several members, or if it is not a group of consumers, such as that of Kafka Connect. The new member then receives
//! `GROUP_ID_NOT_FOUND` with the reason.

use super::describe::named;
use super::member::{Classic, Current, Member, Metadata, flatten};
use super::update::Update;
use super::{Config, Group, TopicPartitions, records};
use crate::group::cluster::Cluster;
use crate::group::command::{Failure, Generation, JoinReply, Reply, SyncReply};
use crate::group::modern::Protocol;
use crate::group::subscription::{self, NamedPartitions, PROTOCOL_TYPE};
use crate::group::{Step, Undo, records as classic_records, state as classic};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{ErrorCode, Text, Timestamp, TopicPartition};

/// Converts `classic` and runs `join` on the result. If either fails, the classic group is left as it was.
pub(super) fn upgrade<R>(
    classic: &mut classic::Group,
    step: &mut Step,
    config: &Config,
    join: impl FnOnce(&mut Group, &mut Step) -> Result<R, Failure>,
) -> Result<R, Failure> {
    let mut group = to_consumer(classic, step, config).map_err(|reason| {
        let message = format!("Classic group {} cannot switch to the consumer protocol: {reason}.", classic.id);
        Failure::new(ErrorCode::GROUP_ID_NOT_FOUND, message)
    })?;
    let (before, id) = (step.out.records.len(), &classic.id.clone());
    let out = &mut step.out.records;
    classic.tombstones(out);
    out.extend(group.members.iter().map(|(member, it)| records::member(id, member, &it.metadata)));
    out.push(records::epoch(id, group.epoch, group.metadata_hash));
    out.extend(group.target.iter().map(|(member, target)| records::target(id, member, target)));
    out.push(records::target_epoch(id, group.assignment_epoch, group.assigned_at));
    out.extend(group.members.iter().map(|(member, it)| records::current(id, member, &it.current)));
    // An earlier attempt whose records were not appended may have left timers running.
    group.members.keys().for_each(|member| group.cancel_timers(step, member));
    group.start_timers(step);
    let joined = join(&mut group, step).inspect_err(|_| {
        step.out.records.truncate(before);
        group.members.keys().for_each(|member| group.cancel_timers(step, member));
    })?;
    release_waiting(classic, step);
    step.out.undo.push(Undo::Timers(id.clone()));
    step.note(id, "converted from the classic to the consumer protocol".to_owned());
    Ok(joined)
}

fn to_consumer(classic: &classic::Group, step: &mut Step, config: &Config) -> Result<Group, &'static str> {
    if !config.can_upgrade {
        return Err("online upgrade is disabled");
    } else if !classic.uses_consumer_protocol() {
        return Err("its protocol type is not `consumer`");
    } else if classic.members().len() > config.max_size {
        return Err("it has more members than group.consumer.max.size allows");
    }
    let epoch = classic.generation.0;
    let mut group = Group { epoch, assignment_epoch: epoch, assigned_at: Timestamp(0), ..Group::new(&classic.id) };
    let (mut members, mut taken) = (Vec::new(), BTreeSet::new());
    for (id, member) in classic.members() {
        let converted = convert_member(&*step.metadata.cluster, member, classic.protocol.as_ref())?;
        if !converted.partitions.iter().all(|partition| taken.insert(*partition)) {
            return Err("its assignor gave a partition to several members");
        }
        members.push((id, converted));
    }
    let assigned_count = taken.len();
    for (id, Converted { metadata, mut partitions, reported }) in members {
        // During a cooperative rebalance, a member still consumes partitions that are in no assignment.
        partitions.extend(reported.into_iter().filter(|partition| taken.insert(*partition)));
        let assigned = partitions.iter().map(|partition| (*partition, epoch)).collect();
        group.set_metadata(id.clone(), metadata);
        group.set_current(id, Current { epoch, previous_epoch: epoch, assigned, ..Current::default() });
        group.target.insert(id.clone(), partitions.into_iter().collect());
    }
    let topics = group.index.topics.keys().filter_map(|name| step.metadata.cluster.topic(name));
    let partition_count: usize = topics.map(|topic| usize::try_from(topic.partitions).unwrap_or(0)).sum();
    let is_settled = classic.state() == classic::State::Stable && assigned_count == partition_count;
    // An outdated hash makes the join start a new epoch even if it changes no subscription, as with a static member.
    let hash = group.hash_after(step, &[], None);
    group.metadata_hash = if is_settled { hash } else { !hash };
    Ok(group)
}

struct Converted {
    metadata: Metadata,
    /// Its last classic assignment.
    partitions: BTreeSet<TopicPartition>,
    /// The partitions that it owned when it last sent JoinGroup.
    reported: BTreeSet<TopicPartition>,
}

fn convert_member(
    cluster: &dyn Cluster,
    member: &classic::Member,
    protocol: Option<&Text>,
) -> Result<Converted, &'static str> {
    const MALFORMED: &str = "the embedded consumer protocol is malformed";
    let assignment = subscription::read_assignment(&member.assignment).map_err(|_| MALFORMED)?;
    if assignment.has_user_data {
        return Err("it uses a custom assignor; change the members to a built-in one first");
    }
    // During a rebalance, the group may have no protocol yet or one that a new member lacks.
    let metadata = protocol.and_then(|name| member.metadata(name)).or(member.protocols.first().map(|(_, it)| it));
    let subscription = metadata.and_then(|metadata| subscription::read(metadata).ok()).ok_or(MALFORMED)?;
    let metadata = Metadata {
        instance: member.instance.clone(),
        rack: subscription.rack,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topics: Arc::new(subscription.topics.into_iter().collect()),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(Classic { session_timeout_ms: member.session_timeout_ms, protocols: member.protocols.clone() }),
        ..Metadata::default()
    };
    let partitions = |topics| flatten(&identified(cluster, topics)).collect();
    Ok(Converted { metadata, partitions: partitions(assignment.topics), reported: partitions(subscription.owned) })
}

/// Tells the members that wait for a classic rebalance to join again.
fn release_waiting(classic: &mut classic::Group, step: &mut Step) {
    let error = ErrorCode::REBALANCE_IN_PROGRESS;
    for id in classic.members().keys().cloned().collect::<Vec<_>>() {
        if let Some(token) = classic.take_joining(&id) {
            step.respond(token, Reply::Join(JoinReply::refused(id.clone(), error)));
        }
        if let Some(token) = classic.members_mut().get_mut(&id).and_then(|member| member.syncing.take()) {
            step.respond(token, Reply::Sync(SyncReply::refused(error)));
        }
        classic.touch(step, &id);
    }
}

/// Whether the group becomes classic when `leaving` leave and `joining` classic members join.
pub(super) fn can_downgrade(group: &Group, step: &Step, leaving: &BTreeSet<Text>, joining: usize) -> bool {
    let mut remaining = group.members.iter().filter(|(id, _)| !leaving.contains(*id));
    let size = group.members.len() - leaving.len() + joining;
    remaining.all(|(_, member)| member.metadata.classic.is_some())
        && (1..=step.config.max_size).contains(&size)
        && step.metadata.cluster.consumer_config(&group.id).can_downgrade
}

/// The last members that use the consumer protocol are leaving.
pub(super) fn downgrade_without(outer: &mut classic::Group, step: &mut Step, leaving: &BTreeSet<Text>) {
    let group: &Group = outer.as_modern().expect("only a consumer group is downgraded");
    let remaining = group.members.iter().filter(|(id, _)| !leaving.contains(*id));
    let classic = to_classic(group, step, remaining);
    install(outer, step, classic, true);
}

/// A classic member has replaced the last static member that used the consumer protocol.
pub(super) fn downgrade_with(outer: &mut classic::Group, step: &mut Step, update: &Update) {
    let group: &Group = outer.as_modern().expect("only a consumer group is downgraded");
    let others = || group.members.iter().filter(|(id, _)| **id != update.old_id);
    let classic = to_classic(group, step, others().chain([(&update.id, &update.member)]));
    let is_reconciled = |member: &Member| member.current.is_reconciled_to(update.group_epoch);
    let is_settled = is_reconciled(&update.member) && others().all(|(_, member)| is_reconciled(member));
    step.out.records.extend(records::member_tombstones(&group.id, &update.id));
    install(outer, step, classic, !is_settled);
}

fn to_classic<'a>(group: &Group, step: &Step, members: impl Iterator<Item = (&'a Text, &'a Member)>) -> classic::Group {
    let mut classic = classic::Group::new(&group.id);
    for (id, Member { metadata, current }) in members {
        let own = metadata.classic.as_ref().expect("all remaining members are classic");
        let member = classic::Member {
            instance: metadata.instance.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            session_timeout_ms: own.session_timeout_ms,
            rebalance_timeout_ms: metadata.rebalance_timeout_ms,
            protocols: own.protocols.clone(),
            assignment: classic_assignment(step, &own.protocols[0].1, current.owned().collect::<BTreeSet<_>>()),
            knows_generation: true,
            ..classic::Member::default()
        };
        classic.restore(id.detached(), member);
    }
    classic.since = Some(step.now.wall);
    classic.generation = Generation(group.epoch);
    classic.protocol_type = Some(Text::from_static(PROTOCOL_TYPE));
    classic.protocol = Some(classic.select_protocol());
    classic.find_subscribed();
    classic
}

/// The classic state is set at once, because its record keeps only one protocol for each member.
fn install(outer: &mut classic::Group, step: &mut Step, mut classic: classic::Group, rebalance: bool) {
    let group: &Group = outer.as_modern().expect("only a consumer group is downgraded");
    group.members.keys().for_each(|member| group.cancel_timers(step, member));
    group.tombstones(&mut step.out.records);
    // The record cannot say that a rebalance is pending. A generation that no member has makes all of them rejoin if the
    // coordinator fails over before it completes.
    let generation = classic.generation;
    classic.generation = Generation(generation.0.saturating_add(i32::from(rebalance)));
    step.out.records.push(classic_records::group_metadata(&classic));
    classic.generation = generation;
    step.out.undo.extend([Undo::Created(classic.id.clone()), Undo::Timers(classic.id.clone())]);
    step.note(&classic.id, "converted from the consumer to the classic protocol".to_owned());
    outer.replace_membership(classic);
    outer.start_sessions(step.timers, step.now.at);
    if rebalance {
        outer.prepare_rebalance(step, "the group was converted from the consumer protocol");
    }
}

/// Encodes sorted partitions for the member that sent `subscription`.
pub(super) fn classic_assignment<'a>(
    step: &Step,
    subscription: &Bytes,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> Bytes {
    let topics = named(&*step.metadata.cluster, partitions).into_iter().map(|topic| (topic.name, topic.partitions));
    subscription::write_assignment(subscription, &topics.collect())
}

/// Replaces topic names with ids, and leaves out unknown topics.
pub(super) fn identified(cluster: &dyn Cluster, topics: NamedPartitions) -> Vec<TopicPartitions> {
    let identify =
        |(name, partitions): (Text, _)| Some(TopicPartitions { topic: cluster.topic(&name)?.id, partitions });
    topics.into_iter().filter_map(identify).collect()
}
