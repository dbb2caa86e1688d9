//! JoinGroup 0 to 9.
//!
//! 1 has a rebalance time-out, 4 gives new members an id first (KIP-394), 5 has static members (KIP-345), 6 is flexible,
//! 7 returns the protocol type (KIP-559), 8 a reason (KIP-800), 9 lets a leader skip the assignment (KIP-814).

use super::{Outcome, Request, Shard, Step};
use coordinator::group::command::{Command, Join, JoinReply, Reply};
use types::Text;
use wire::join_group_response::JoinGroupResponseMember;
use wire::{JoinGroupRequest, JoinGroupResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: JoinGroupRequest) -> Step {
    let member = body.member_id.detached();
    let rebalance_timeout_ms = if request.version >= 1 { body.rebalance_timeout_ms } else { body.session_timeout_ms };
    let join = Join {
        group: body.group_id.detached(),
        member: member.clone(),
        instance: body.group_instance_id.as_ref().map(Text::detached),
        client_id: request.client_id.as_ref().map(Text::detached).unwrap_or_default(),
        client_host: shard.connections.client_host(request.slot.connection),
        session_timeout_ms: body.session_timeout_ms,
        rebalance_timeout_ms,
        protocol_type: body.protocol_type.detached(),
        protocols: body
            .protocols
            .into_iter()
            .map(|protocol| (protocol.name.detached(), bytes::Bytes::copy_from_slice(&protocol.metadata)))
            .collect(),
        reason: body.reason.as_ref().map(Text::detached),
        requires_known_member: request.version >= 4,
        can_skip_assignment: request.version >= 9,
    };
    let shard_op = request.member_op(shard, &body.group_id, Command::Join(join));
    Step::one(shard_op, move |shard, outcome| {
        let reply = match outcome {
            Outcome::Group(Reply::Join(reply)) => reply,
            other => JoinReply::refused(member, other.into_failure().0),
        };
        request.reply_counted(shard, reply.error, &response(&request, reply))
    })
}

fn response(request: &Request, reply: JoinReply) -> JoinGroupResponse {
    let member = |member: coordinator::group::command::JoinedMember| JoinGroupResponseMember {
        member_id: member.member,
        group_instance_id: member.instance,
        metadata: member.metadata,
        ..Default::default()
    };
    JoinGroupResponse {
        error_code: reply.error,
        generation_id: reply.generation.0,
        protocol_type: reply.protocol_type,
        // The field is nullable from version 7 on. Older versions use an empty name.
        protocol_name: if request.version >= 7 { reply.protocol } else { Some(reply.protocol.unwrap_or_default()) },
        leader: reply.leader,
        skip_assignment: reply.skip_assignment,
        member_id: reply.member,
        members: reply.members.into_iter().map(member).collect(),
        ..Default::default()
    }
}
