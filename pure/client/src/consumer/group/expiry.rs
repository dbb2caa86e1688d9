//! Keeps a member's session alive through rebalances and failovers, and gives up its partitions when that fails.

use super::responses::cause_of;
use super::{Group, Phase};
use crate::cluster::{Call, Outcome, Target};
use crate::consumer::fetcher::Fetcher;
use crate::consumer::{ConsumerNotice, Context};
use crate::error_codes::is_transient;
use types::{ErrorCode, Instant, NodeId, Text};

/// The state of the leave that follows an expiry. A new coordinator may still know the member. It would accept a commit of
/// the records that were polled before if the member kept its id, and wait for it in a rebalance if it just dropped it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expired {
    Unsent,
    Leaving(Call),
}

impl Group {
    /// Whether the partitions may have other owners by now.
    pub fn has_expired(&self, now: Instant) -> bool {
        !self.owned.is_empty() && self.session.expires_at() <= now
    }

    pub(super) fn watch_session(&mut self, context: &mut Context, fetcher: &mut Fetcher) {
        let now = context.now.at;
        if self.has_expired(now) {
            let (group, timeout_ms) = (self.options.id.clone(), self.session.timeout_ms());
            self.notices.push(ConsumerNotice::SessionExpired { group, timeout_ms });
            self.expired = Some(Expired::Unsent);
            self.switch_coordinator(context, None);
            self.lose(context, fetcher);
        } else if !self.owned.is_empty() {
            self.session.probe(now, context.cluster, &self.options.id, self.coordinator);
        }
    }

    /// Ends an expired membership. Returns whether the next may begin.
    pub(super) fn leave_expired(&mut self, context: &mut Context, node: NodeId) -> bool {
        if self.expired == Some(Expired::Unsent) {
            self.expired = self.send_leave(context, node).map(Expired::Leaving);
            if self.expired.is_none() {
                self.member_id = Text::default();
            }
        }
        self.expired.is_none()
    }

    /// Closes the connection to the former coordinator, so that no request waits for it any longer.
    fn switch_coordinator(&mut self, context: &mut Context, next: Option<NodeId>) {
        if let Some(former) = std::mem::replace(&mut self.coordinator, next) {
            context.cluster.disconnect(Target::Coordinator(former));
        }
        (self.heartbeat, self.keepalive) = (None, None);
        (self.next_heartbeat, self.not_before) = (context.now.at, context.now.at);
        self.heartbeats.resend();
    }

    /// A cooperative member keeps its partitions while its JoinGroup or SyncGroup blocks the coordinator's connection,
    /// which can take longer than a session. Meanwhile, its heartbeats use the connection for fetches. So do those of any
    /// member during a slow SyncGroup, whose assignment would otherwise arrive expired.
    pub(super) fn keep_alive(&mut self, context: &mut Context, node: NodeId) {
        let is_joining = matches!(self.phase, Phase::Joining(_) | Phase::Assigning(_));
        let is_needed = matches!(self.phase, Phase::Syncing(_)) || is_joining && !self.owned.is_empty();
        let now = context.now.at;
        if is_needed && self.keepalive.is_none() && self.next_heartbeat <= now {
            self.keepalive = Some((context.cluster.call(now, Target::Node(node), self.heartbeat_request()), now));
            self.next_heartbeat = now.plus_ms(self.options.heartbeat_ms);
        }
    }

    pub(super) fn on_session_response(
        &mut self,
        context: &mut Context,
        fetcher: &mut Fetcher,
        call: Call,
        result: &Outcome,
    ) {
        if self.expired == Some(Expired::Leaving(call)) {
            let cause = cause_of(result);
            if cause.is_ok_and(|code| !is_transient(code)) {
                (self.expired, self.member_id) = (None, Text::default());
            } else {
                self.expired = Some(Expired::Unsent);
                self.on_result(context, fetcher, cause);
            }
        }
        if let Some((_, sent_at)) = self.keepalive.take_if(|(pending, _)| *pending == call) {
            // The response to the blocking request reports any error.
            self.renew_if_accepted(sent_at, result);
        }
        let found = self.session.on_response(context.now.at, context.cluster, call, result);
        if found.is_some() && found != self.coordinator && !self.owned.is_empty() {
            self.switch_coordinator(context, found);
        }
    }

    /// Handles the result of a classic heartbeat. Returns whether it has renewed the session.
    pub(super) fn renew_if_accepted(&mut self, sent_at: Instant, result: &Outcome) -> bool {
        let is_accepted = matches!(cause_of(result), Ok(ErrorCode::NONE | ErrorCode::REBALANCE_IN_PROGRESS));
        if is_accepted {
            self.session.renew(sent_at);
        }
        is_accepted
    }
}
