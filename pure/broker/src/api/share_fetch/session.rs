//! The first steps of ShareFetch and ShareAcknowledge: validating the member, and opening or finding its session.

use crate::api::authorization::Caller;
use crate::interface::operation::Outcome;
use crate::interface::share::{Action, Member, Reply, SessionId, SessionUpdate, SessionView};
use crate::requests::Request;
use crate::shard::Shard;
use crate::shard::requests::Step;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::{GroupProtocol, Refused};
use types::limits::GROUP_TEXT_BYTES_MAX;
use types::{ErrorCode, Text};

const MEMBER_ID_CHARS_MAX: usize = 36;
const SESSIONS_MAX: &str = "group.share.max.share.sessions";

pub(in crate::api) type Then = Box<dyn FnOnce(&mut Shard, Result<SessionView, Refused>) -> Step + Send>;

pub(in crate::api) fn authorize_member(
    shard: &Shard,
    caller: &Caller,
    group: Option<&Text>,
    member: Option<&Text>,
) -> Result<Member, Refused> {
    let invalid = |message| Refused::new(ErrorCode::INVALID_REQUEST, message);
    let group = group.filter(|group| group.len() <= GROUP_TEXT_BYTES_MAX);
    if let Some(group) = group {
        caller.may(shard, Operation::Read, ResourceType::Group, group).map_err(|code| Refused::new(code, ""))?;
    }
    shard.context.require_protocol(GroupProtocol::Share)?;
    let group = group.filter(|group| !group.is_empty()).ok_or_else(|| invalid("Invalid group id in the request."))?;
    let member = member.filter(|id| !id.is_empty() && id.chars().nth(MEMBER_ID_CHARS_MAX).is_none());
    let id = member.ok_or_else(|| invalid("Invalid member id in the request."))?;
    Ok(Member { group: group.detached(), id: id.detached() })
}

/// Opens a session on this shard. Every shard then drops the member's previous session and reports how many it has.
pub(super) fn open(shard: &mut Shard, request: &Request, member: Member, update: &SessionUpdate, then: Then) -> Step {
    let id = SessionId { shard: shard.context.me, number: shard.context.next_id() };
    let session = match shard.shares.sessions.open(&member, id, request.slot.connection, &update.added) {
        Ok(session) => session,
        Err(refused) => return then(shard, Err(refused)),
    };
    Step::all(shard.on_every_shard(&member, || Action::Opened(id)), move |shard, outcomes| {
        let count = |outcome| match reply(outcome) {
            Ok(Reply::Sessions(count)) => count as u64,
            _ => 0,
        };
        let limit = shard.context.settings.unsigned(setting!(SESSIONS_MAX));
        if outcomes.into_iter().map(count).sum::<u64>() <= limit {
            return then(shard, Ok(session));
        }
        let message = format!("the broker has reached its limit of {limit} share sessions ({SESSIONS_MAX})");
        Step::all(shard.on_every_shard(&member, || Action::Closed(id)), move |shard, _| {
            then(shard, Err(Refused::new(ErrorCode::SHARE_SESSION_LIMIT_REACHED, message)))
        })
    })
}

/// Applies a request to the member's session, which is on another shard only if another connection has opened it.
pub(in crate::api) fn resume(shard: &mut Shard, member: &Member, update: &SessionUpdate, then: Then) -> Step {
    if let Some(found) = shard.shares.sessions.update(member, update).transpose() {
        return then(shard, found);
    }
    Step::all(shard.on_every_shard(member, || Action::Continue(update.clone())), move |shard, outcomes| {
        let found = outcomes.into_iter().find_map(|outcome| match reply(outcome) {
            Ok(Reply::Session(session)) => session.map(Ok),
            Ok(_) => None,
            Err(refused) => Some(Err(refused)),
        });
        then(shard, found.unwrap_or_else(|| Err(Refused::new(ErrorCode::SHARE_SESSION_NOT_FOUND, ""))))
    })
}

pub(super) fn reply(outcome: Outcome) -> Result<Reply, Refused> {
    match outcome {
        Outcome::Share(reply) => Ok(*reply),
        other => Err(other.into_refused()),
    }
}

pub(in crate::api) fn error_message(refused: Refused) -> Option<Text> {
    (!refused.message.is_empty()).then(|| Text::from(refused.message))
}
