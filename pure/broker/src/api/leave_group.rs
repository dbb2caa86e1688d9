//! LeaveGroup 0 to 5.
//!
//! 3 takes several members, by instance id too (KIP-345), 4 is flexible, 5 has a reason (KIP-800).

use super::{Outcome, Request, Shard, Step};
use coordinator::group::command::{Command, Leave, LeaveReply, LeavingMember, LeftMember, Reply};
use types::Text;
use wire::leave_group_response::MemberResponse;
use wire::{LeaveGroupRequest, LeaveGroupResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: LeaveGroupRequest) -> Step {
    let members = if request.version >= 3 {
        let leaver = |member: wire::leave_group_request::MemberIdentity| LeavingMember {
            member: member.member_id.detached(),
            instance: member.group_instance_id.as_ref().map(Text::detached),
            reason: member.reason.as_ref().map(Text::detached),
        };
        body.members.into_iter().map(leaver).collect()
    } else {
        vec![LeavingMember { member: body.member_id.detached(), instance: None, reason: None }]
    };
    let leave = Leave { group: body.group_id.detached(), members };
    let shard_op = request.member_op(shard, &body.group_id, Command::Leave(leave));
    Step::one(shard_op, move |shard, outcome| {
        let reply = match outcome {
            Outcome::Group(Reply::Leave(reply)) => reply,
            other => LeaveReply { error: other.into_failure().0, members: Vec::new() },
        };
        request.reply(&response(shard, &request, reply))
    })
}

fn response(shard: &mut Shard, request: &Request, reply: LeaveReply) -> LeaveGroupResponse {
    let mut error_code = reply.error;
    if request.version < 3
        && error_code.is_ok()
        && let Some(only) = reply.members.first()
    {
        error_code = only.error;
    }
    shard.context.metrics.error(request.key, error_code);
    let member = |member: LeftMember| MemberResponse {
        member_id: member.member,
        group_instance_id: member.instance,
        error_code: member.error,
        ..Default::default()
    };
    LeaveGroupResponse { error_code, members: reply.members.into_iter().map(member).collect(), ..Default::default() }
}
