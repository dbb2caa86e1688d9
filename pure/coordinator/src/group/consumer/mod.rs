//! Consumer groups (KIP-848): the coordinator computes a target assignment, and each member converges on its part of it
//! through heartbeats, independently of the others.
//!
//! A change of members, subscriptions or topics increments the group epoch. The group is then `Assigning` until the
//! assignment interval has passed, `Reconciling` until all members have reached the new target, and then `Stable`. A
//! member that does not revoke a partition within its `max.poll.interval.ms` is removed. While `group.version` is 0,
//! existing groups can still be described, reset and deleted.
//!
//! Unlike in Kafka 4.3, a static member can rejoin under its own member id after it was fenced, and can restart while
//! its group is full. After a restart it has only the subscription that it joins with, whereas Kafka also keeps the
//! pattern of its last run.

mod assignor;
pub(super) mod classic_members;
mod command;
mod config;
mod conversion;
mod describe;
mod heartbeat;
mod member;
mod patterns;
mod reconciliation;
mod records;
mod removal;
mod state;
mod target;
#[cfg(test)]
mod tests;
mod update;

pub use assignor::Assignor;
pub use command::{
    Command, Described, DescribedMember, DescribedTopic, Heartbeat, HeartbeatReply, Reply, TopicFilter, TopicPartitions,
};
pub use config::Config;
pub(super) use member::by_topic;
pub(super) use patterns::Resolutions;
pub(super) use state::Group;

use super::{Groups, Step, Token};
use member::MemberState;
use types::Text;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    Member(Text, Timeout),
    /// The next step in resolving the group's patterns.
    Patterns,
}

/// The deadlines by which a member must act, or it is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timeout {
    Session,
    Revocation,
    /// A classic member must send JoinGroup.
    Join,
    /// A classic member must send SyncGroup.
    Sync,
}

pub(super) fn decide(groups: &mut Groups, step: &mut Step, token: Token, command: Command) {
    let reply = match command {
        Command::Heartbeat(request) => Reply::Heartbeat(heartbeat::handle(groups, step, &request)),
        Command::Describe(group) => Reply::Describe(describe::describe(groups, step, &group)),
    };
    step.respond_when_committed(token, super::Reply::Consumer(reply));
}

/// The group or member may no longer exist.
pub(super) fn timer_expired(groups: &mut Groups, step: &mut Step, id: &Text, timer: Timer) {
    let Timer::Member(member, timeout) = timer else { return patterns::resume(groups, step, id) };
    let group = groups.get(id).and_then(|group| group.as_modern::<Group>());
    let Some(state) = group.and_then(|group| group.members.get(&member)).map(|member| member.current.state) else {
        return;
    };
    let reason = match timeout {
        Timeout::Session => "its session timed out",
        Timeout::Revocation if state != MemberState::UnrevokedPartitions => return,
        Timeout::Revocation => "it did not revoke its partitions within the rebalance timeout",
        Timeout::Join => "it did not send JoinGroup within the rebalance timeout",
        Timeout::Sync => "it did not send SyncGroup within the rebalance timeout",
    };
    removal::remove_members(groups, step, id, &[member].into(), reason);
}
