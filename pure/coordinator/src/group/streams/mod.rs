//! Streams groups (KIP-1071): the coordinator derives tasks from an application's topology and assigns them to members.
//!
//! Each stream thread is a member. A group is `Empty` without members, and keeps its topology and offsets. It is
//! `NotReady`, and assigns no tasks, while a topic is missing or has the wrong number of partitions. Otherwise it goes
//! through `Assigning` and `Reconciling` to `Stable`. Heartbeat responses carry these statuses, which the application
//! logs:
//!
//! - `MISSING_SOURCE_TOPICS`: the application fails unless they exist within two heartbeat intervals.
//! - `MISSING_INTERNAL_TOPICS`: the broker is creating them. If it cannot, the status says why, and the next heartbeat
//!   retries. The partitions count against the client's `controller_mutation_rate` on the coordinator's broker.
//! - `INCORRECTLY_PARTITIONED_TOPICS`: joined topics differ in their partition counts, or a source topic has grown
//!   after its internal topics were created.
//! - `ASSIGNMENT_DELAYED`: the initial rebalance delay or the assignment interval has not passed.
//! - `STALE_TOPOLOGY`: the member's topology epoch is older than the group's.
//! - `SHUTDOWN_APPLICATION`: a member requested it. The request is not stored, and ends when all members have left.
//! - `MISSING_CLIENT_TAGS`: the member lacks a tag for rack-aware assignment. Clients before 4.4 do not get it.
//!
//! Describing a group needs `Describe` on it and on every topic in its topology. Unlike in Kafka:
//!
//! - A member whose reported tasks differ from its assignment receives the assignment again, so a lost response cannot
//!   stall the group.
//! - The threads of an instance share one entry in the endpoint information. Kafka 4.3's client would keep only the
//!   last thread's partitions.
//! - A static member can join again under its own member id, as after a lost response.
//! - A shutdown request ends when only static members that have left remain. Kafka stops them again when they return.
//! - The built-in assignor uses the rack-aware tags. Kafka 4.4's only reports missing ones.

mod assignor;
mod describe;
mod endpoints;
mod heartbeat;
pub mod limits;
mod locations;
mod membership;
mod messages;
mod reconciliation;
mod records;
mod state;
mod static_members;
mod target;
mod task_offsets;
mod tasks;
#[cfg(test)]
mod tests;
mod topology;
mod validation;

pub(super) use membership::Timer;
pub use messages::*;
pub(super) use state::Group;
pub use task_offsets::{ReportedOffsets, TaskOffsets};
pub use tasks::Assignment;
pub use topology::topics_of;

use super::command::{self, CommitTopic, Failure};
use super::modern::{self, Committer, GroupType, Protocol};
use super::{Corrupt, Groups, Record, Step, Token};
use bytes::Bytes;
use tasks::{Role, Task};
use types::codec::Reader;
use types::{PartitionIndex, Text};

pub(super) fn decide(groups: &mut Groups, step: &mut Step, token: Token, command: Command) {
    let reply = match command {
        Command::Heartbeat(request) => Reply::Heartbeat(heartbeat(groups, step, &request).map(Box::new)),
        Command::Describe(id) => {
            Reply::Describe(modern::find::<Group>(groups, &id).map(|group| Box::new(group.describe())))
        }
    };
    step.respond_when_committed(token, command::Reply::Streams(reply));
}

fn heartbeat(groups: &mut Groups, step: &mut Step, request: &Heartbeat) -> Result<HeartbeatReply, Failure> {
    request.validate()?;
    let id = &request.group;
    if matches!(request.member_epoch, LEAVE_EPOCH | STATIC_LEAVE_EPOCH) {
        modern::find::<Group>(groups, id)?;
        return modern::with_group(groups, step, id, false, |group: &mut Group, step| group.leave(step, request));
    }
    let is_joining = request.member_epoch == JOIN_EPOCH;
    modern::with_group(groups, step, id, is_joining, |group: &mut Group, step| group.heartbeat(step, request))
}

/// The group or member may no longer exist.
pub(super) fn timer_expired(groups: &mut Groups, step: &mut Step, group: &Text, timer: Timer) {
    if let Ok(group) = modern::find::<Group>(groups, group) {
        group.timer_expired(step, timer);
    }
}

impl Protocol for Group {
    fn new(id: &Text) -> Group {
        Group { id: id.clone(), ..Group::default() }
    }

    fn group_type(&self) -> GroupType {
        GroupType::Streams
    }

    fn state(&self) -> &'static str {
        self.stored.state()
    }

    fn member_count(&self) -> usize {
        self.stored.members.len()
    }

    fn is_subscribed(&self, topic: &Text) -> bool {
        self.member_count() > 0 && self.stored.topology.as_ref().is_some_and(|it| it.reader_of(topic).is_some())
    }

    fn subscribed_topics(&self) -> Vec<&Text> {
        self.stored.topology.iter().filter(|_| self.member_count() > 0).flat_map(|it| it.input_topics()).collect()
    }

    fn replay(&mut self, record_type: i16, key: &mut Reader, value: Option<&Bytes>) -> Result<(), Corrupt> {
        self.apply(records::read(record_type, key, value)?);
        Ok(())
    }

    fn tombstones(&self, into: &mut Vec<Record>) {
        records::group_tombstones(&self.id, &self.stored, into);
    }

    fn start_timers(&self, step: &mut Step) {
        self.start_member_timers(step);
    }

    fn committer(&self, member: &Text) -> Option<Committer> {
        Some(Committer { epoch: self.stored.current.get(member)?.epoch, is_classic: false })
    }

    fn assigned_in(&self, member: &Text, topic: &CommitTopic, partition: PartitionIndex) -> Option<i32> {
        let current = self.stored.current.get(member)?;
        let task = Task::new(Role::Active, self.stored.topology.as_ref()?.reader_of(&topic.name)?, partition.0);
        current.assigned.get(&task).or(current.pending_revocation.get(&task)).copied()
    }
}
