//! Heartbeat 0 to 4.
//!
//! 3 has static members (KIP-345), 4 is flexible.

use super::{Outcome, Request, Shard, Step};
use coordinator::group::command::{Command, Generation, Heartbeat, Reply};
use types::{ErrorCode, Text};
use wire::{HeartbeatRequest, HeartbeatResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: HeartbeatRequest) -> Step {
    let heartbeat = Heartbeat {
        group: body.group_id.detached(),
        generation: Generation(body.generation_id),
        member: body.member_id.detached(),
        instance: body.group_instance_id.as_ref().map(Text::detached),
    };
    let shard_op = request.member_op(shard, &body.group_id, Command::Heartbeat(heartbeat));
    let has_group_id = !body.group_id.is_empty();
    Step::one(shard_op, move |shard, outcome| {
        let error_code = match outcome {
            Outcome::Group(Reply::Heartbeat(code)) => code,
            other => match other.into_failure().0 {
                // Java consumers treat this error as fatal here. The member is checked once the group is loaded.
                ErrorCode::COORDINATOR_LOAD_IN_PROGRESS if has_group_id => ErrorCode::NONE,
                ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => ErrorCode::INVALID_GROUP_ID,
                code => code,
            },
        };
        request.reply_counted(shard, error_code, &HeartbeatResponse { error_code, ..Default::default() })
    })
}
