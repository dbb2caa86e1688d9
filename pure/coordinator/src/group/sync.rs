//! SyncGroup, heartbeats and session timeouts.

use super::command::{Generation, Heartbeat, OffsetCommit, Reply, Sync, SyncReply};
use super::state::{Group, State};
use super::{Step, Timer, Token, Undo, records};
use bytes::Bytes;
use std::collections::BTreeMap;
use types::{ErrorCode, Text};

impl Group {
    pub fn sync(&mut self, step: &mut Step, token: Token, sync: Sync) {
        if let Err(error) = self.validate_sync(&sync) {
            return step.respond(token, Reply::Sync(SyncReply::refused(error)));
        }
        self.unsynced.remove(&sync.member);
        if self.unsynced.is_empty() {
            step.timers.cancel(&Timer::Sync { group: self.id.clone() });
        }
        match self.state() {
            State::CompletingRebalance => {
                let member = self.members_mut().get_mut(&sync.member).expect("a valid member is a member");
                if let Some(superseded) = member.syncing.replace(token) {
                    step.respond(superseded, Reply::Sync(SyncReply::refused(ErrorCode::REBALANCE_IN_PROGRESS)));
                }
                if self.is_leader(&sync.member) {
                    self.assign(step, sync.assignments);
                }
            }
            State::Stable => {
                let reply = self.sync_reply(&sync.member);
                step.respond_when_committed(token, Reply::Sync(reply));
                self.touch(step, &sync.member);
            }
            State::Empty | State::PreparingRebalance | State::Dead => unreachable!("refused by the validation"),
        }
    }

    fn validate_generation(&self, id: &Text, instance: Option<&Text>, generation: Generation) -> Result<(), ErrorCode> {
        self.validate(id, instance)?;
        if generation == self.generation { Ok(()) } else { Err(ErrorCode::ILLEGAL_GENERATION) }
    }

    fn validate_sync(&self, sync: &Sync) -> Result<(), ErrorCode> {
        self.validate_generation(&sync.member, sync.instance.as_ref(), sync.generation)?;
        if differ(&sync.protocol_type, &self.protocol_type) || differ(&sync.protocol, &self.protocol) {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        if self.state() == State::PreparingRebalance {
            return Err(ErrorCode::REBALANCE_IN_PROGRESS);
        }
        Ok(())
    }

    /// Persists the leader's assignment, then sends it to the waiting members. A member that it omits gets an empty
    /// one.
    fn assign(&mut self, step: &mut Step, assignments: Vec<(Text, Bytes)>) {
        let mut by_member: BTreeMap<Text, Bytes> = assignments.into_iter().collect();
        for (id, member) in self.members_mut() {
            member.assignment = by_member.remove(id).map_or_else(Bytes::new, |bytes| Bytes::copy_from_slice(&bytes));
        }
        let record = records::group_metadata(self);
        if !records::fit_one_batch(std::slice::from_ref(&record), step.config.message_bytes_max) {
            let needed = record.size_bytes();
            step.note(
                &self.id,
                format!(
                    "the group metadata of {needed} bytes exceeds max.message.bytes of __consumer_offsets; raise that \
                     setting"
                ),
            );
            self.fail_syncs(step, ErrorCode::UNKNOWN_SERVER_ERROR);
            return self.prepare_rebalance(step, "the assignment is too large to be stored");
        }
        step.out.records.push(record);
        step.out.undo.push(Undo::Assigned(self.id.clone()));
        self.enter(State::Stable, step.now.wall);
        let ids: Vec<Text> = self.members().keys().cloned().collect();
        for id in ids {
            let member = self.members_mut().get_mut(&id).expect("listed above");
            if let Some(token) = member.syncing.take() {
                let reply = self.sync_reply(&id);
                step.respond_when_committed(token, Reply::Sync(reply));
                self.touch(step, &id);
            }
        }
    }

    fn sync_reply(&self, member: &Text) -> SyncReply {
        SyncReply {
            error: ErrorCode::NONE,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: self.member(member).expect("a valid member is a member").assignment.clone(),
        }
    }

    /// Fails the parked SyncGroup requests: this generation will get no assignment.
    pub fn fail_syncs(&mut self, step: &mut Step, error: ErrorCode) {
        let ids: Vec<Text> = self.members().keys().cloned().collect();
        for id in ids {
            let member = self.members_mut().get_mut(&id).expect("listed above");
            member.assignment = Bytes::new();
            if let Some(token) = member.syncing.take() {
                step.respond(token, Reply::Sync(SyncReply::refused(error)));
                self.touch(step, &id);
            }
        }
    }

    /// Reverts an assignment that could not be persisted. The caller fails the waiting requests.
    pub fn unassign(&mut self, step: &mut Step) {
        assert_eq!(self.state(), State::Stable);
        self.members_mut().values_mut().for_each(|member| member.assignment = Bytes::new());
        self.prepare_rebalance(step, "the assignment could not be stored");
    }

    /// Removes the members that never sent SyncGroup.
    pub fn sync_timed_out(&mut self, step: &mut Step) {
        if self.unsynced.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.unsynced) {
            self.drop_member(step, &id, "it did not send SyncGroup within the rebalance timeout");
        }
        self.prepare_rebalance(step, "members did not send SyncGroup");
    }

    pub fn heartbeat(&mut self, step: &mut Step, heartbeat: &Heartbeat) -> ErrorCode {
        if let Err(error) =
            self.validate_generation(&heartbeat.member, heartbeat.instance.as_ref(), heartbeat.generation)
        {
            return error;
        }
        self.confirm_generation(step, &heartbeat.member);
        match self.state() {
            State::PreparingRebalance => ErrorCode::REBALANCE_IN_PROGRESS,
            State::CompletingRebalance | State::Stable => ErrorCode::NONE,
            State::Empty | State::Dead => unreachable!("a group with a member is neither empty nor dead"),
        }
    }

    /// A session has expired. A member with a parked request counts as alive; its session restarts with the response.
    pub fn session_timed_out(&mut self, step: &mut Step, id: &Text) {
        if self.member(id).is_some_and(|m| !m.is_new && (m.joining.is_some() || m.syncing.is_some())) {
            return;
        }
        let was_member = self.member(id).is_some();
        self.drop_member(step, id, "its session timed out");
        if was_member {
            self.rebalance_or_complete(step, "a member's session timed out");
        } else {
            self.complete_join_when_all_joined(step);
        }
    }

    /// Whether the request may commit offsets. A transactional commit is also allowed while the group awaits its
    /// assignment, and without a member id, which old clients do not send.
    pub fn validate_commit(&self, commit: &OffsetCommit) -> Result<(), ErrorCode> {
        let OffsetCommit { member, instance, generation, .. } = commit;
        let (is_empty, in_transaction) = (self.state() == State::Empty, commit.transaction.is_some());
        if *generation < Generation(0) && is_empty {
            return Ok(());
        }
        if *generation >= Generation(0) || !member.is_empty() || instance.is_some() {
            self.validate_generation(member, instance.as_ref(), *generation)?;
        } else if !is_empty && !in_transaction {
            return Err(ErrorCode::UNKNOWN_MEMBER_ID);
        }
        if self.state() == State::CompletingRebalance && !in_transaction {
            return Err(ErrorCode::REBALANCE_IN_PROGRESS);
        }
        Ok(())
    }
}

fn differ(requested: &Option<Text>, current: &Option<Text>) -> bool {
    matches!((requested, current), (Some(requested), Some(current)) if requested != current)
}
