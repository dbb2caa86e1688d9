//! JoinGroup: adds members, starts rebalances and announces the new generation.
//!
//! Implements static membership (KIP-345, KIP-814), required member ids (KIP-394) and the initial rebalance delay
//! (KIP-134).

use super::command::{Generation, Join, JoinReply, Reply, SyncReply};
use super::state::{Group, InitialDelay, Member, State};
use super::{Config, Step, Timer, Token, Undo, records};
use bytes::Bytes;
use types::limits::{GROUP_MEMBERS_MAX, GROUP_PENDING_MEMBERS_MAX};
use types::{ErrorCode, Text};

impl Group {
    pub fn join(&mut self, step: &mut Step, token: Token, join: Join) {
        if !self.accepts(step.config, &join.member) {
            step.respond(token, refusal(Text::default(), ErrorCode::GROUP_MAX_SIZE_REACHED));
            self.drop_member(step, &join.member, "the group has reached group.max.size");
            self.complete_join_when_all_joined(step);
        } else if !self.supports(&join.protocol_type, &join.protocols) {
            step.respond(token, refusal(join.member, ErrorCode::INCONSISTENT_GROUP_PROTOCOL));
        } else if join.member.is_empty() {
            self.join_as_new(step, token, join);
        } else {
            self.join_as_known(step, token, join);
        }
    }

    /// During a rebalance, the first members to rejoin are kept: the group may exceed a `group.max.size` that was
    /// lowered.
    fn accepts(&self, config: &Config, member: &Text) -> bool {
        let known = self.member(member);
        let max_size = config.max_size.min(GROUP_MEMBERS_MAX);
        match self.state() {
            State::Empty | State::Dead => self.pending.len() < GROUP_PENDING_MEMBERS_MAX,
            State::PreparingRebalance => {
                known.is_some_and(|member| member.joining.is_some()) || self.joining() < max_size
            }
            State::CompletingRebalance | State::Stable => known.is_some() || self.members().len() < max_size,
        }
    }

    fn join_as_new(&mut self, step: &mut Step, token: Token, join: Join) {
        let stem = join.instance.as_ref().unwrap_or(&join.client_id);
        let member = Text::from(format!("{stem}-{}", step.random_uuid()));
        let replaced = join.instance.as_ref().and_then(|instance| self.static_member(instance)).cloned();
        if let Some(old) = replaced {
            self.replace_static_member(step, token, &old, &member, join);
        } else if join.instance.is_none() && join.requires_known_member {
            if self.pending.len() >= GROUP_PENDING_MEMBERS_MAX {
                return step.respond(token, refusal(Text::default(), ErrorCode::GROUP_MAX_SIZE_REACHED));
            }
            step.start_timer(self.session(&member), join.session_timeout_ms);
            self.pending.insert(member.clone());
            step.respond(token, refusal(member, ErrorCode::MEMBER_ID_REQUIRED));
        } else {
            self.add_member(step, token, member, join);
        }
    }

    fn join_as_known(&mut self, step: &mut Step, token: Token, join: Join) {
        if self.pending.contains(&join.member) && join.instance.is_none() {
            let member = join.member.detached();
            return self.add_member(step, token, member, join);
        }
        if let Err(error) = self.validate(&join.member, join.instance.as_ref()) {
            return step.respond(token, refusal(join.member, error));
        }
        let member = self.member(&join.member).expect("a valid member is a member");
        let is_same = member.protocols == join.protocols;
        match self.state() {
            // The member may have missed its last JoinGroup response. A stable group's leader rejoins to trigger a
            // rebalance.
            State::CompletingRebalance if is_same => self.resend_join_reply(step, token, join.member),
            State::Stable if is_same && !self.is_leader(&join.member) => {
                self.resend_join_reply(step, token, join.member)
            }
            State::PreparingRebalance | State::CompletingRebalance | State::Stable => {
                // kafka-python 3 drops a response that arrives between two polls, and rejoins. Two members polled in
                // turn would rebalance forever: the follower's join completes the phase, which is never while the
                // leader polls.
                self.leader_misses |= self.state() == State::Stable && is_same && !member.knows_generation;
                let reason = format!("member {} rejoined{}", join.member, because(join.reason.as_ref()));
                self.wait_for_join(step, token, &join.member, &join);
                self.rebalance_or_complete(step, &reason);
            }
            State::Empty | State::Dead => unreachable!("a group with a member is neither empty nor dead"),
        }
    }

    fn resend_join_reply(&mut self, step: &mut Step, token: Token, member: Text) {
        let reply = self.join_reply(member.clone());
        step.respond(token, Reply::Join(reply));
        self.touch(step, &member);
    }

    /// Checks that the member exists and that its instance id has not been taken over by another member id.
    pub fn validate(&self, member: &Text, instance: Option<&Text>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            let current = self.static_member(instance).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
            if current != member {
                return Err(ErrorCode::FENCED_INSTANCE_ID);
            }
        }
        self.member(member).map(|_| ()).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)
    }

    fn add_member(&mut self, step: &mut Step, token: Token, id: Text, join: Join) {
        if let Some(initial) = &mut self.initial {
            initial.extend = true;
        }
        if self.members().is_empty() {
            self.protocol_type = Some(join.protocol_type.detached());
        }
        let reason = format!("member {id} joined{}", because(join.reason.as_ref()));
        let member = Member {
            instance: join.instance.as_ref().map(Text::detached),
            client_id: join.client_id.detached(),
            client_host: join.client_host.detached(),
            session_timeout_ms: join.session_timeout_ms,
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            protocols: keep(&join.protocols),
            joining: Some(token),
            is_new: true,
            ..Member::default()
        };
        // It does not know its id yet, so it cannot send heartbeats. The timeout keeps abandoned joins from piling up.
        step.timers.set(self.session(&id), step.now.at.plus_ms(step.config.new_member_join_timeout_ms));
        self.add(id, member);
        self.rebalance_or_complete(step, &reason);
    }

    /// Parks the JoinGroup request. An earlier one gets a response, since its connection may still be open.
    fn wait_for_join(&mut self, step: &mut Step, token: Token, id: &Text, join: &Join) {
        if let Some(superseded) = self.update(id, join, token) {
            step.respond(superseded, refusal(id.clone(), ErrorCode::REBALANCE_IN_PROGRESS));
        }
    }

    /// A static member has rejoined without a member id. It replaces its previous incarnation, which is fenced.
    fn replace_static_member(&mut self, step: &mut Step, token: Token, old: &Text, new: &Text, join: Join) {
        let leader_before = self.leader.clone();
        if let Some(waiting) = self.take_joining(old) {
            step.respond(waiting, refusal(old.clone(), ErrorCode::FENCED_INSTANCE_ID));
        }
        let member = self.members_mut().get_mut(old).expect("a static member is a member");
        member.client_id = join.client_id.detached();
        member.client_host = join.client_host.detached();
        member.is_new = false;
        if let Some(waiting) = member.syncing.take() {
            step.respond(waiting, Reply::Sync(SyncReply::refused(ErrorCode::FENCED_INSTANCE_ID)));
        }
        let before = Box::new(member.clone());
        step.timers.cancel(&self.session(old));
        self.rename(old, new);
        let can_skip = join.can_skip_assignment;
        let reason = format!("static member {new} replaced {old}{}", because(join.reason.as_ref()));
        self.wait_for_join(step, token, new, &join);
        self.touch(step, new);
        match self.state() {
            State::Stable if self.protocol.as_ref() == Some(&self.select_protocol()) => {
                let (group, new, old) = (self.id.clone(), new.clone(), old.clone());
                self.keep_generation(step, &new, leader_before.filter(|_| !can_skip));
                step.out.undo.push(Undo::Replaced { group, new, old, member: before });
            }
            State::Stable | State::CompletingRebalance => self.prepare_rebalance(step, &reason),
            State::PreparingRebalance => self.complete_join_when_all_joined(step),
            State::Empty | State::Dead => unreachable!("a group with a member is neither empty nor dead"),
        }
    }

    /// A static member rejoins without a rebalance: only its new id is persisted. A leader that cannot be told to skip
    /// the assignment gets its former id as the leader's, so that it acts as a follower.
    fn keep_generation(&mut self, step: &mut Step, member: &Text, reported_leader: Option<Text>) {
        let token = self.take_joining(member).expect("it has just joined");
        self.find_subscribed();
        step.out.records.push(records::group_metadata(self));
        let mut reply = self.join_reply(member.clone());
        match reported_leader {
            Some(leader) => {
                reply.leader = leader;
                reply.members.clear();
            }
            None => reply.skip_assignment = self.is_leader(member),
        }
        step.respond_when_committed(token, Reply::Join(reply));
    }

    /// Restores a static member's previous id, because the new one could not be persisted.
    pub fn restore_static_member(&mut self, step: &mut Step, new: &Text, old: &Text, member: Member) {
        step.timers.cancel(&self.session(new));
        self.put_back(new, old, member);
        self.touch(step, old);
    }

    /// A member's JoinGroup response for the current generation.
    fn join_reply(&self, member: Text) -> JoinReply {
        JoinReply {
            error: ErrorCode::NONE,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            members: if self.is_leader(&member) { self.joined_members() } else { Vec::new() },
            member,
        }
    }

    /// Records a heartbeat or commit from a member in the current generation.
    pub fn confirm_generation(&mut self, step: &mut Step, id: &Text) {
        self.touch(step, id);
        self.members_mut().get_mut(id).expect("only a member has a session").knows_generation = true;
    }

    /// Restarts the member's session timer.
    pub fn touch(&mut self, step: &mut Step, id: &Text) {
        let member = self.member(id).expect("only a member has a session");
        step.start_timer(self.session(id), member.session_timeout_ms);
    }

    /// Removes a member, pending or not. Its parked requests fail, so that it can retry if it is alive.
    pub fn drop_member(&mut self, step: &mut Step, id: &Text, why: &str) {
        step.timers.cancel(&self.session(id));
        let Some(member) = self.remove(id) else { return };
        step.note(&self.id, format!("removed member {id}: {why}"));
        if let Some(token) = member.joining {
            step.respond(token, refusal(Text::default(), ErrorCode::UNKNOWN_MEMBER_ID));
        }
        if let Some(token) = member.syncing {
            step.respond(token, Reply::Sync(SyncReply::refused(ErrorCode::UNKNOWN_MEMBER_ID)));
        }
    }

    /// Called after a membership change.
    pub fn rebalance_or_complete(&mut self, step: &mut Step, reason: &str) {
        match self.state() {
            State::Empty | State::CompletingRebalance | State::Stable => self.prepare_rebalance(step, reason),
            State::PreparingRebalance => self.complete_join_when_all_joined(step),
            State::Dead => unreachable!("a dead group is not in the map"),
        }
    }

    pub fn prepare_rebalance(&mut self, step: &mut Step, reason: &str) {
        if self.state() == State::CompletingRebalance {
            self.fail_syncs(step, ErrorCode::REBALANCE_IN_PROGRESS);
        }
        self.unsynced.clear();
        step.timers.cancel(&Timer::Sync { group: self.id.clone() });
        let is_initial = self.state() == State::Empty;
        step.note(&self.id, format!("rebalance after generation {}: {reason}", self.generation.0));
        self.enter(State::PreparingRebalance, step.now.wall);
        let timeout_ms = self.rebalance_timeout_ms();
        if is_initial {
            let step_ms = step.config.initial_rebalance_delay_ms;
            let remaining_ms = timeout_ms.saturating_sub(step_ms);
            self.initial = Some(InitialDelay { step_ms, remaining_ms, extend: false });
            self.end_join_after(step, step_ms);
        } else if self.have_all_joined() {
            self.complete_join(step);
        } else {
            self.end_join_after(step, timeout_ms);
        }
    }

    fn end_join_after(&self, step: &mut Step, ms: u64) {
        step.timers.set(Timer::Join { group: self.id.clone() }, step.now.at.plus_ms(ms));
    }

    /// The join phase has timed out. The initial delay is extended while members keep joining, up to the rebalance
    /// timeout.
    pub fn join_timed_out(&mut self, step: &mut Step) {
        match self.initial {
            Some(initial) if initial.extend && initial.remaining_ms > 0 => {
                let step_ms = step.config.initial_rebalance_delay_ms.min(initial.remaining_ms);
                let remaining_ms = initial.remaining_ms.saturating_sub(initial.step_ms);
                self.initial = Some(InitialDelay { step_ms, remaining_ms, extend: false });
                self.end_join_after(step, step_ms);
            }
            Some(_) | None => self.complete_join(step),
        }
    }

    pub fn complete_join_when_all_joined(&mut self, step: &mut Step) {
        if self.state() == State::PreparingRebalance && self.initial.is_none() && self.have_all_joined() {
            self.complete_join(step);
        }
    }

    /// Completes the join phase. Dynamic members that did not rejoin are removed; static ones have until the sync phase
    /// ends.
    fn complete_join(&mut self, step: &mut Step) {
        assert_eq!(self.state(), State::PreparingRebalance);
        step.timers.cancel(&Timer::Join { group: self.id.clone() });
        self.initial = None;
        let absent = |member: &Member| member.joining.is_none() && member.instance.is_none();
        let members = self.members().iter();
        let late: Vec<Text> = members.filter(|(_, member)| absent(member)).map(|(id, _)| id.clone()).collect();
        for id in &late {
            self.drop_member(step, id, "it did not rejoin within the rebalance timeout");
        }
        if self.members().is_empty() {
            return self.become_empty(step);
        }
        if !self.elect_leader() {
            // Only absent static members remain. Wait until they rejoin or their sessions expire.
            let timeout_ms = self.rebalance_timeout_ms();
            return self.end_join_after(step, timeout_ms);
        }
        self.next_generation();
        self.protocol = Some(self.select_protocol());
        self.find_subscribed();
        self.enter(State::CompletingRebalance, step.now.wall);
        step.note(&self.id, format!("generation {} with {} members", self.generation.0, self.members().len()));
        self.send_join_replies(step);
        let until = step.now.at.plus_ms(self.rebalance_timeout_ms());
        step.timers.set(Timer::Sync { group: self.id.clone() }, until);
    }

    fn become_empty(&mut self, step: &mut Step) {
        self.next_generation();
        self.protocol = None;
        self.find_subscribed();
        self.enter(State::Empty, step.now.wall);
        step.note(&self.id, format!("generation {} is empty", self.generation.0));
        step.out.records.push(records::group_metadata(self));
    }

    fn next_generation(&mut self) {
        self.generation = Generation(self.generation.0.checked_add(1).unwrap_or(0));
    }

    fn send_join_replies(&mut self, step: &mut Step) {
        let ids: Vec<Text> = self.members().keys().cloned().collect();
        for id in ids {
            if let Some(token) = self.take_joining(&id) {
                let reply = self.join_reply(id.clone());
                step.respond(token, Reply::Join(reply));
            }
            let member = self.members_mut().get_mut(&id).expect("listed above");
            (member.is_new, member.knows_generation) = (false, false);
            self.touch(step, &id);
            self.unsynced.insert(id);
        }
    }
}

fn refusal(member: Text, error: ErrorCode) -> Reply {
    Reply::Join(JoinReply::refused(member, error))
}

/// Copies the protocols into their own buffers, without duplicate names.
pub(super) fn keep(protocols: &[(Text, Bytes)]) -> Vec<(Text, Bytes)> {
    let mut kept: Vec<(Text, Bytes)> = Vec::with_capacity(protocols.len());
    for (name, metadata) in protocols {
        if !kept.iter().any(|(known, _)| known == name) {
            kept.push((name.detached(), Bytes::copy_from_slice(metadata)));
        }
    }
    kept
}

fn because(reason: Option<&Text>) -> String {
    reason.map_or_else(String::new, |reason| format!(": {reason}"))
}
