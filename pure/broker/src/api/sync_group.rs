//! SyncGroup 0 to 5.
//!
//! 3 has static members (KIP-345), 4 is flexible, 5 checks the protocol (KIP-559).

use super::{Outcome, Request, Shard, Step};
use coordinator::group::command::{Command, Generation, Reply, Sync, SyncReply};
use types::{ErrorCode, Text};
use wire::{SyncGroupRequest, SyncGroupResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: SyncGroupRequest) -> Step {
    // From version 5 on both are mandatory (KIP-559).
    if request.version >= 5 && (body.protocol_type.is_none() || body.protocol_name.is_none()) {
        let error_code = ErrorCode::INCONSISTENT_GROUP_PROTOCOL;
        return request.reply(&SyncGroupResponse { error_code, ..Default::default() });
    }
    let assignments = body.assignments.into_iter();
    let sync = Sync {
        group: body.group_id.detached(),
        generation: Generation(body.generation_id),
        member: body.member_id.detached(),
        instance: body.group_instance_id.as_ref().map(Text::detached),
        protocol_type: body.protocol_type.as_ref().map(Text::detached),
        protocol: body.protocol_name.as_ref().map(Text::detached),
        assignments: assignments
            .map(|entry| (entry.member_id.detached(), bytes::Bytes::copy_from_slice(&entry.assignment)))
            .collect(),
    };
    let shard_op = request.member_op(shard, &body.group_id, Command::Sync(sync));
    Step::one(shard_op, move |shard, outcome| {
        let mut reply = match outcome {
            Outcome::Group(Reply::Sync(reply)) => reply,
            other => SyncReply::refused(other.into_failure().0),
        };
        if reply.error == ErrorCode::COORDINATOR_LOAD_IN_PROGRESS {
            // Java consumers treat that error as fatal here. With this one, which Kafka 3.9 returns, they rejoin.
            reply.error = ErrorCode::REBALANCE_IN_PROGRESS;
        }
        shard.context.metrics.error(request.key, reply.error);
        request.reply(&SyncGroupResponse {
            error_code: reply.error,
            protocol_type: reply.protocol_type,
            protocol_name: reply.protocol,
            assignment: reply.assignment,
            ..Default::default()
        })
    })
}
