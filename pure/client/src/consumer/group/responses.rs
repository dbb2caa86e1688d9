//! Dispatches the group coordinator's responses and handles the errors that affect membership.

use super::{Group, Phase};
use crate::admin::{ApiError, coordinator};
use crate::cluster::{Call, Failure, Outcome};
use crate::consumer::fetcher::Fetcher;
use crate::consumer::{CommitError, ConsumerEvent, ConsumerNotice, Context, offsets};
use crate::error_codes::is_transient;
use types::{ErrorCode, Instant, Text};
use wire::*;

impl Group {
    pub fn on_response(&mut self, context: &mut Context, fetcher: &mut Fetcher, call: Call, result: &Outcome) {
        if let Some(request) = self.retried_request(call) {
            self.note_result(context.now.at, request, result);
        }
        self.on_session_response(context, fetcher, call, result);
        if self.finding == Some(call) {
            self.finding = None;
            return self.found(context, fetcher, result);
        }
        if self.heartbeat == Some(call) {
            self.heartbeat = None;
            if self.uses_consumer_protocol() {
                return self.on_heartbeat_response(context, fetcher, result);
            }
            if !self.renew_if_accepted(self.heartbeat_sent_at, result) {
                // The retry waits only for the backoff, because the session is running out.
                self.next_heartbeat = context.now.at;
            }
            let code = cause_of(result);
            // An error for a heartbeat of a past generation is irrelevant.
            if matches!(self.phase, Phase::Stable | Phase::Unjoined | Phase::Revoking) || code.is_err() {
                self.on_result(context, fetcher, code);
            }
            return;
        }
        if let Some(commits) = self.commits.on_response(call) {
            return self.on_commit_response(context, fetcher, commits, result);
        }
        if let Some((_, asked_at)) = self.offset_fetch.take_if(|(pending, _)| *pending == call) {
            let code = match result {
                Ok(Response::OffsetFetch(response)) => Ok(self.on_offsets(context, response, asked_at, fetcher)),
                other => cause_of(other),
            };
            return match code {
                // Rejoining would not help, and would make the whole group rebalance.
                Ok(code) if is_refusal(code) => self.report(context, code, None),
                code => self.on_result(context, fetcher, code),
            };
        }
        match self.phase {
            Phase::Joining(pending) if pending == call => self.on_join_response(context, fetcher, result),
            Phase::Syncing(pending) if pending == call => self.on_sync_response(context, fetcher, result),
            Phase::Leaving(pending) if pending == call => self.phase = Phase::Left,
            _ => {}
        }
    }

    /// The API of a call that the group retries by itself.
    fn retried_request(&self, call: Call) -> Option<ApiKey> {
        let heartbeat = if self.uses_consumer_protocol() { ApiKey::ConsumerGroupHeartbeat } else { ApiKey::Heartbeat };
        let requests = [
            (self.finding == Some(call), ApiKey::FindCoordinator),
            (self.heartbeat == Some(call), heartbeat),
            (self.offset_fetch.is_some_and(|(pending, _)| pending == call), ApiKey::OffsetFetch),
            (self.phase == Phase::Joining(call), ApiKey::JoinGroup),
            (self.phase == Phase::Syncing(call), ApiKey::SyncGroup),
        ];
        requests.into_iter().find_map(|(is_pending, request)| is_pending.then_some(request))
    }

    fn note_result(&mut self, now: Instant, request: ApiKey, result: &Outcome) {
        let cause = cause_of(result);
        let streak = self.streaks.entry(request).or_default();
        if matches!(cause, Ok(ErrorCode::NONE | ErrorCode::REBALANCE_IN_PROGRESS)) {
            streak.end();
        } else if cause != Ok(ErrorCode::MEMBER_ID_REQUIRED)
            && let Some(for_ms) = streak.extend(now)
        {
            let group = self.options.id.clone();
            self.notices.push_limited(now, cause, ConsumerNotice::GroupFailing { group, request, cause, for_ms });
        }
    }

    fn found(&mut self, context: &mut Context, fetcher: &mut Fetcher, result: &Outcome) {
        if let Ok(Response::FindCoordinator(response)) = result {
            match coordinator(response) {
                Ok(node) if context.cluster.has_broker(node) => {
                    self.coordinator = Some(node);
                    self.failed = 0;
                    return;
                }
                Err(ApiError { code, message }) if !is_transient(code) => {
                    for (commit, _) in self.held.drain(..) {
                        commit.done(context.events, Err(CommitError::Refused(code)));
                    }
                    if self.closing {
                        if let Some(commit) = self.prepare_auto_commit(context.now.at, fetcher) {
                            commit.done(context.events, Err(CommitError::Refused(code)));
                        }
                        self.phase = Phase::Left;
                    }
                    if self.is_subscribed() || !self.awaiting_offsets.is_empty() {
                        return self.rejoin_later(context, fetcher, code, message.map(Text::from));
                    }
                }
                Ok(_) | Err(_) => {}
            }
            context.cluster.refresh_soon(context.now.at);
        }
        self.back_off(context);
    }

    pub(super) fn back_off(&mut self, context: &mut Context) {
        self.not_before = context.now.at.plus_ms(context.cluster.backoff_ms(self.failed));
        self.failed += 1;
    }

    /// Updates the membership for a coordinator's error code or a request failure.
    pub(super) fn on_result(&mut self, context: &mut Context, fetcher: &mut Fetcher, code: Result<ErrorCode, Failure>) {
        let is_waiting = matches!(self.phase, Phase::Joining(_) | Phase::Syncing(_) | Phase::Assigning(_));
        match code {
            Ok(ErrorCode::NONE) => self.failed = 0,
            Ok(ErrorCode::REBALANCE_IN_PROGRESS) if self.phase == Phase::Stable => self.phase = Phase::Unjoined,
            Ok(ErrorCode::REBALANCE_IN_PROGRESS) => {}
            Ok(ErrorCode::ILLEGAL_GENERATION | ErrorCode::FENCED_MEMBER_EPOCH) if !is_waiting => {
                self.lose(context, fetcher)
            }
            Ok(ErrorCode::UNKNOWN_MEMBER_ID) if !is_waiting => {
                self.member_id = Text::default();
                self.lose(context, fetcher);
            }
            Ok(code @ (ErrorCode::FENCED_INSTANCE_ID | ErrorCode::INVALID_GROUP_ID)) => {
                self.refused(context, fetcher, code, None)
            }
            Ok(code) if is_refusal(code) => self.rejoin_later(context, fetcher, code, None),
            Ok(ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::REQUEST_TIMED_OUT)
            | Err(_) => {
                self.coordinator = None;
                self.back_off(context);
            }
            Ok(code) => {
                if matches!(code, ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::UNKNOWN_TOPIC_ID) {
                    // A metadata response reveals which topic it is, or the id of a recreated one.
                    context.cluster.refresh_soon(context.now.at);
                }
                self.back_off(context);
            }
        }
    }

    /// Handles a refusal whose cause may be fixed. The member gives up its partitions, because its session will expire.
    pub(super) fn rejoin_later(
        &mut self,
        context: &mut Context,
        fetcher: &mut Fetcher,
        code: ErrorCode,
        message: Option<Text>,
    ) {
        if matches!(self.phase, Phase::Leaving(_) | Phase::Left) {
            return;
        }
        if !self.is_manual {
            self.lose(context, fetcher);
        }
        self.report(context, code, message);
    }

    fn report(&mut self, context: &mut Context, code: ErrorCode, message: Option<Text>) {
        if !std::mem::replace(&mut self.has_reported, true) {
            context.events.push_back(ConsumerEvent::Refused { code, message });
        }
        self.back_off(context);
    }

    /// Ends the membership for good.
    pub(super) fn refused(
        &mut self,
        context: &mut Context,
        fetcher: &mut Fetcher,
        code: ErrorCode,
        message: Option<Text>,
    ) {
        self.lose(context, fetcher);
        self.phase = Phase::Left;
        context.events.push_back(ConsumerEvent::Refused { code, message });
    }
}

/// Whether an error lasts until someone fixes its cause, and has no handling of its own in `on_result`.
pub(super) fn is_refusal(code: ErrorCode) -> bool {
    let is_handled = matches!(
        code,
        ErrorCode::NONE
            | ErrorCode::REBALANCE_IN_PROGRESS
            | ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::STALE_MEMBER_EPOCH
            | ErrorCode::FENCED_INSTANCE_ID
            | ErrorCode::INVALID_GROUP_ID
            | ErrorCode::TOPIC_AUTHORIZATION_FAILED
    );
    !is_handled && !is_transient(code)
}

/// The response's error or its first partition-level error, or else why there is no response.
pub(super) fn cause_of(result: &Outcome) -> Result<ErrorCode, Failure> {
    Ok(match result.as_ref().map_err(|failure| *failure)? {
        Response::Heartbeat(response) => response.error_code,
        Response::ConsumerGroupHeartbeat(response) => response.error_code,
        Response::JoinGroup(response) => response.error_code,
        Response::SyncGroup(response) => response.error_code,
        Response::LeaveGroup(response) => response.error_code,
        Response::FindCoordinator(response) => coordinator(response).err().map_or(ErrorCode::NONE, |it| it.code),
        Response::OffsetFetch(response) => offsets::read_committed_offsets(response, |_| Some(Text::default())).1,
        Response::OffsetCommit(response) => {
            let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|known| known.error_code);
            codes.into_iter().find(|code| !code.is_ok()).unwrap_or(ErrorCode::NONE)
        }
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    })
}
