//! Share groups (KIP-932): membership, assignment, and the life cycle of their state in the share coordinator.
//!
//! Showing a group's offsets needs `Describe` on the group and the topics, and deleting the group `Delete` on it.

mod assignor;
mod command;
mod heartbeat;
mod initialization;
mod offsets;
mod operations;
mod records;
mod state;
#[cfg(test)]
mod tests;

pub use command::{Command, Described, Heartbeat, HeartbeatReply, Member, Partitions, Reply, Subscription, by_topic};
pub use operations::{Next, StateRequest, Ticket};
pub(super) use operations::{Pending, go_on};
pub(super) use state::Group;

use super::command::{DeleteGroups, Failure};
use super::modern::{self, GroupType, INITIAL_EPOCH, Protocol};
use super::{Corrupt, DeletedTopic, Groups, Record, Step, Token};
use bytes::Bytes;
use std::collections::BTreeSet;
use types::codec::Reader;
use types::{ErrorCode, Text, TopicId, with_defaults};

const STATE_TOPIC: &str = "__share_group_state";

with_defaults! {
    /// The effective settings of one group.
    #[derive(Clone, Debug)]
    pub struct Config {
        /// `share.session.timeout.ms`
        pub session_timeout_ms: i32 = 45_000,
        /// `share.heartbeat.interval.ms`
        pub heartbeat_interval_ms: i32 = 5_000,
        /// `share.assignment.interval.ms`
        pub assignment_interval_ms: i32 = 1_000,
        /// `group.share.max.size`
        pub max_size: usize = 200,
        /// `group.share.initialize.retry.interval.ms`
        pub initialize_retry_interval_ms: i32 = 30_000,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    Session(Text),
    /// The intent of the group's operation has not been committed.
    Commit,
}

pub(super) fn decide(groups: &mut Groups, step: &mut Step, token: Token, command: Command) {
    // Changes of offsets reply when their operation completes.
    let reply = match command {
        Command::Heartbeat(request) => heartbeat::heartbeat(groups, step, &request).map(Reply::Heartbeat).map(Some),
        Command::Describe { group } => require_id(&group).and_then(|()| describe(groups, &group)).map(Some),
        Command::ListPartitions { group } => {
            let partitions = modern::find::<Group>(groups, &group).map(|group| group.ledger.initialized.clone());
            Ok(Some(Reply::Partitions(partitions.unwrap_or_default())))
        }
        Command::AlterOffsets { group, offsets } => {
            require_id(&group).and_then(|()| offsets::alter(groups, step, token, &group, offsets)).map(|()| None)
        }
        Command::DeleteOffsets { group, topics } => {
            require_id(&group).and_then(|()| offsets::delete(groups, step, token, &group, &topics)).map(|()| None)
        }
    };
    if let Some(reply) = reply.unwrap_or_else(|failure| Some(Reply::Failed(failure))) {
        step.respond_when_committed(token, super::Reply::Share(reply));
    }
}

fn require_id(group: &Text) -> Result<(), Failure> {
    if group.is_empty() { Err(ErrorCode::INVALID_GROUP_ID.into()) } else { Ok(()) }
}

fn describe(groups: &Groups, id: &Text) -> Result<Reply, Failure> {
    let group = modern::find::<Group>(groups, id)?;
    Ok(Reply::Described(Described {
        state: group.state(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor: assignor::NAME,
        members: group.members.clone(),
        has_safe_defaults: group.has_safe_defaults,
    }))
}

/// Handles a DeleteGroups command that names a share group. The broker sends one command for each group.
pub(super) fn delete_groups(groups: &mut Groups, step: &mut Step, token: Token, command: DeleteGroups) {
    let started = match &command.groups[..] {
        [id] => offsets::delete_group(groups, step, token, id),
        _ => Err(ErrorCode::INVALID_REQUEST.into()),
    };
    if let Err(failure) = started {
        let results = command.groups.into_iter().map(|id| (id, failure.code)).collect();
        step.respond_when_committed(token, super::Reply::DeleteGroups(results));
    }
}

fn timer(group: &Text, timer: Timer) -> super::Timer {
    super::Timer::Share { group: group.clone(), timer }
}

fn start_session(step: &mut Step, config: &Config, group: &Text, member: &Text) {
    step.start_timer(timer(group, Timer::Session(member.clone())), config.session_timeout_ms);
}

/// The group or member may no longer exist.
pub(super) fn timer_expired(groups: &mut Groups, step: &mut Step, id: &Text, timer: Timer) {
    match timer {
        Timer::Session(member) => {
            if let Some(group) =
                modern::find::<Group>(groups, id).ok().filter(|group| group.members.contains_key(&member))
            {
                group.remove_member(step, &member, "timed out");
            }
        }
        Timer::Commit => operations::commit_timed_out(step, id),
    }
}

/// Runs once, after `start_timers`.
pub(super) fn loaded(groups: &mut Groups, step: &mut Step) {
    require_verification(groups);
    // Topics may have been deleted while there was no coordinator, or under a release without share groups.
    topics_deleted(groups, step, &[]);
}

fn share_groups(groups: &mut Groups) -> impl Iterator<Item = &mut Group> {
    groups.values_mut().filter_map(|group| group.as_modern_mut::<Group>())
}

fn require_verification(groups: &mut Groups) {
    for group in share_groups(groups) {
        group.volatile.needs_verification = !group.ledger.initialized.is_empty();
        group.volatile.settled_version = None;
    }
}

/// Forgets these topics, which the cluster view may still have, and those that it lacks.
pub(super) fn topics_deleted(groups: &mut Groups, step: &mut Step, topics: &[DeletedTopic]) {
    if topics.iter().any(|topic| topic.name == STATE_TOPIC) {
        require_verification(groups);
    }
    let cluster = &*step.metadata.cluster;
    let deleted: BTreeSet<TopicId> = topics.iter().map(|topic| topic.id).collect();
    for group in share_groups(groups) {
        let subscribed = topics.iter().filter(|topic| group.subscribers.contains_key(&topic.name));
        if let Some(awaited) = &mut group.volatile.awaited {
            awaited.extend(subscribed.map(|topic| topic.name.clone()));
        }
        let mut removed = group.ledger.topics();
        removed.retain(|topic| deleted.contains(topic) || cluster.topic_by_id(*topic).is_none());
        if !removed.is_empty() {
            let mut ledger = group.ledger.clone();
            ledger.remove(&removed);
            step.out.records.push(group.ledger_record(cluster, &ledger));
        }
    }
}

impl Protocol for Group {
    fn new(id: &Text) -> Group {
        Group { id: id.clone(), epoch: INITIAL_EPOCH, assignment_epoch: INITIAL_EPOCH, ..Group::default() }
    }

    fn group_type(&self) -> GroupType {
        GroupType::Share
    }

    fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn is_subscribed(&self, topic: &Text) -> bool {
        self.subscribers.contains_key(topic)
    }

    fn replay(&mut self, record_type: i16, key: &mut Reader, value: Option<&Bytes>) -> Result<(), Corrupt> {
        self.apply(record_type, key, value)
    }

    fn tombstones(&self, into: &mut Vec<Record>) {
        self.group_tombstones(into);
    }

    fn start_timers(&self, step: &mut Step) {
        let config = step.metadata.cluster.share_config(&self.id);
        self.members.keys().for_each(|member| start_session(step, &config, &self.id, member));
    }
}
