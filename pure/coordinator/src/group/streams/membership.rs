//! How members leave a streams group: by request, or because a timer expires.

use super::messages::{Heartbeat, HeartbeatReply, STATIC_LEAVE_EPOCH};
use super::reconciliation::MemberState;
use super::state::{Group, GroupMetadata};
use super::{Step, records};
use crate::group::command::Failure;
use crate::group::modern::unknown_member;
use crate::group::timers;
use types::Text;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::group) enum Timer {
    InitialDelay,
    Session(Text),
    /// The member has not revoked its tasks.
    Rebalance(Text),
}

impl Group {
    pub(super) fn leave(&mut self, step: &mut Step, request: &Heartbeat) -> Result<HeartbeatReply, Failure> {
        // A member that was already fenced can still stop the others.
        if request.shutdown_application && !self.stored.members.is_empty() {
            self.request_shutdown(step, &request.member);
        }
        if !self.stored.members.contains_key(&self.stored.identify(request)?) {
            return Err(unknown_member(&self.id, &request.member));
        }
        match request.member_epoch {
            STATIC_LEAVE_EPOCH => self.leave_temporarily(step, &request.member),
            _ => self.remove_member(step, &request.member, "left"),
        }
        Ok(HeartbeatReply { member_epoch: request.member_epoch, ..HeartbeatReply::default() })
    }

    pub(super) fn request_shutdown(&mut self, step: &mut Step, member: &Text) {
        if self.shutdown_requester.is_none() {
            step.note(&self.id, format!("member {member} requested the shutdown of the application"));
            self.shutdown_requester = Some(member.clone());
        }
    }

    pub(super) fn timer_expired(&self, step: &mut Step, timer: Timer) {
        let stored = &self.stored;
        match timer {
            Timer::InitialDelay => self.initial_delay_ended(step),
            Timer::Session(id) => {
                if stored.members.contains_key(&id)
                    || stored.current.contains_key(&id)
                    || stored.targets.contains_key(&id)
                {
                    self.remove_member(step, &id, "was removed because its session timed out");
                }
            }
            Timer::Rebalance(id) => {
                if self.is_revoking(&id) {
                    self.remove_member(step, &id, "was removed because it did not revoke its tasks in time");
                }
            }
        }
    }

    /// Starts the timers that are not running.
    pub(super) fn start_member_timers(&self, step: &mut Step) {
        let session_timeout_ms = step.metadata.cluster.streams_config(&self.id).session_timeout_ms;
        let sessions = self.stored.member_ids().into_iter().map(|id| (Timer::Session(id.clone()), session_timeout_ms));
        let revoking = self.stored.members.iter().filter(|(id, _)| self.is_revoking(id));
        let rebalances = revoking.map(|(id, member)| (Timer::Rebalance(id.clone()), member.rebalance_timeout_ms));
        for (timer, timeout_ms) in sessions.chain(rebalances) {
            step.start_timer_if_absent(self.timer(timer), timeout_ms);
        }
    }

    pub(super) fn timer(&self, timer: Timer) -> timers::Timer {
        timers::Timer::Streams { group: self.id.clone(), timer }
    }

    fn is_revoking(&self, id: &Text) -> bool {
        self.stored.current.get(id).is_some_and(|current| current.state == MemberState::UnrevokedTasks)
            && !self.stored.is_away(id)
    }

    fn remove_member(&self, step: &mut Step, id: &Text, reason: &str) {
        let last = self.stored.metadata();
        let metadata = GroupMetadata { epoch: last.epoch.saturating_add(1), ..last.clone() };
        step.out.records.extend(records::member_tombstones(&self.id, id));
        step.out.records.push(records::metadata(&self.id, &metadata));
        step.timers.cancel(&self.timer(Timer::Session(id.clone())));
        step.timers.cancel(&self.timer(Timer::Rebalance(id.clone())));
        step.note(&self.id, format!("member {id} {reason}"));
    }
}
