//! Static members. One that leaves keeps its tasks until its session expires, and the next member that joins with its
//! instance id inherits them without a rebalance.
//!
//! Clients support this from Kafka Streams 4.4. A new process id, rack or client tag does cause a rebalance, so a
//! restart should keep the state directory, which holds the process id if a store is persistent. A second member with
//! the same instance id gets `UNRELEASED_INSTANCE_ID`, and so does a restart after a crash until the old session has
//! expired. Kafka 4.3 loads such a group, but rejects the heartbeats of its static members.

use super::membership::Timer;
use super::messages::{Heartbeat, JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use super::reconciliation::{CurrentAssignment, TaskEpochs};
use super::state::{Group, Stored};
use super::validation::invalid;
use super::{Step, records};
use crate::generated::StreamsGroupMemberMetadataValue as MemberMetadata;
use crate::group::command::Failure;
use types::{ErrorCode, Text};

impl Stored {
    /// Whether this static member has left, and awaits its successor.
    pub(super) fn is_away(&self, id: &Text) -> bool {
        self.current.get(id).is_some_and(|current| current.epoch == STATIC_LEAVE_EPOCH)
    }

    /// The id under which the sender is stored: its own, or that of the static member that it replaces.
    pub(super) fn identify(&self, request: &Heartbeat) -> Result<Text, Failure> {
        let id = &request.member;
        let has_instance = |member: &MemberMetadata| member.instance_id == request.instance;
        // Unlike in Kafka, the holder may join again: it does after a lost response, or when it was fenced.
        let Some(instance) = request.instance.as_ref().filter(|_| !self.members.get(id).is_some_and(has_instance))
        else {
            return Ok(id.clone());
        };
        let holder = self.members.iter().find(|(_, member)| has_instance(member)).map(|(holder, _)| holder);
        let taken = |code, holder| Failure::new(code, format!("Instance id {instance} belongs to member {holder}."));
        match (holder, request.member_epoch == JOIN_EPOCH) {
            (None, true) => Ok(id.clone()),
            (None, false) => {
                Err(Failure::new(ErrorCode::UNKNOWN_MEMBER_ID, format!("No member has instance id {instance}.")))
            }
            (Some(holder), false) => Err(taken(ErrorCode::FENCED_INSTANCE_ID, holder)),
            (Some(holder), true) if !self.is_away(holder) => Err(taken(ErrorCode::UNRELEASED_INSTANCE_ID, holder)),
            (Some(holder), true) if self.members.contains_key(id) => {
                Err(invalid(format!("Member {id} is already in the group, so it cannot replace member {holder}.")))
            }
            (Some(holder), true) => Ok(holder.clone()),
        }
    }

    /// What the successor of a member that is away starts with, if it runs in this process.
    pub(super) fn inheritance(&self, away: &Text, process: &Text) -> Option<CurrentAssignment> {
        let mut current = self.current.get(away).filter(|current| current.epoch == STATIC_LEAVE_EPOCH)?.clone();
        // It may have moved to a process that has another copy of a task.
        current.assigned.retain(|task, _| self.holders_in(process, &task.id).all(|holder| holder == away));
        Some(CurrentAssignment { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..current })
    }
}

impl Group {
    pub(super) fn leave_temporarily(&self, step: &mut Step, id: &Text) {
        let last = self.stored.current.get(id).cloned().unwrap_or_default();
        let current = CurrentAssignment {
            epoch: STATIC_LEAVE_EPOCH,
            // The successor has these from its first epoch on.
            assigned: last.assigned.into_keys().map(|task| (task, JOIN_EPOCH)).collect(),
            pending_revocation: TaskEpochs::new(),
            ..last
        };
        step.out.records.push(records::current(&self.id, id, &current));
        step.timers.cancel(&self.timer(Timer::Rebalance(id.clone())));
        step.note(&self.id, format!("static member {id} left, and keeps its tasks until its session expires"));
    }

    /// Reconciliation then stores the successor's current assignment.
    pub(super) fn replace_member(&self, step: &mut Step, away: &Text, id: &Text, metadata: &MemberMetadata) {
        step.out.records.extend(records::member_tombstones(&self.id, away));
        step.out.records.push(records::member(&self.id, id, metadata));
        step.out.records.extend(self.stored.targets.get(away).map(|tasks| records::target(&self.id, id, tasks)));
        step.timers.cancel(&self.timer(Timer::Session(away.clone())));
        step.note(&self.id, format!("member {id} of process {} replaced static member {away}", metadata.process_id));
    }
}

/// A static member may come back with another client id, host or endpoint, which the assignment does not depend on.
pub(super) fn needs_rebalance(old: &MemberMetadata, new: &MemberMetadata) -> bool {
    if new.instance_id.is_none() {
        return old != new;
    }
    // Kafka stores the tags in any order.
    let has_same_tags = old.client_tags == new.client_tags
        || old.client_tags.len() == new.client_tags.len()
            && old.client_tags.iter().all(|it| new.client_tags.contains(it));
    !has_same_tags
        || (old.topology_epoch, &old.rack_id, &old.process_id) != (new.topology_epoch, &new.rack_id, &new.process_id)
}
