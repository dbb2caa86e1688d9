//! ShareGroupHeartbeat 1 (KIP-932).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::coordinators::Groups;
use ::metadata::GroupProtocol;
use ::metadata::acl::{Operation, ResourceType};
use coordinator::group;
use coordinator::group::command::Failure;
use coordinator::group::share::{Command, Heartbeat, Partitions, Reply, by_topic};
use types::{ErrorCode, Text};
use wire::share_group_heartbeat_response::{Assignment, TopicPartitions};
use wire::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ShareGroupHeartbeatRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let allowed = authorize(shard, &caller, Operation::Read, &body.group_id).and_then(|()| {
        let mut topics = body.subscribed_topic_names.iter().flatten();
        Ok(topics.try_for_each(|topic| caller.may(shard, Operation::Describe, ResourceType::Topic, topic))?)
    });
    let heartbeat = Heartbeat {
        group: body.group_id.clone(),
        member: body.member_id.clone(),
        member_epoch: body.member_epoch,
        rack: body.rack_id,
        topics: body.subscribed_topic_names.map(|topics| topics.into_iter().collect()),
        client_id: request.client_id.clone().unwrap_or_default(),
        client_host: shard.connections.client_host(request.slot.connection),
    };
    let op = group_op(shard, &body.group_id, allowed.map(|()| Command::Heartbeat(heartbeat)));
    Step::one(op, move |shard, outcome| {
        let response = match reply_of(outcome) {
            Ok(Reply::Heartbeat(reply)) => ShareGroupHeartbeatResponse {
                member_id: Some(body.member_id),
                member_epoch: reply.member_epoch,
                heartbeat_interval_ms: reply.heartbeat_interval_ms,
                assignment: reply.assignment.as_ref().map(assignment),
                ..Default::default()
            },
            other => {
                let (error_code, error_message) = error_of(other);
                ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
            }
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}

fn assignment(partitions: &Partitions) -> Assignment {
    let topic = |(topic_id, partitions)| TopicPartitions { topic_id, partitions, ..Default::default() };
    Assignment { topic_partitions: by_topic(partitions).into_iter().map(topic).collect(), ..Default::default() }
}

/// The checks that every request about a share group starts with.
pub(super) fn authorize(shard: &Shard, caller: &Caller, operation: Operation, group: &Text) -> Result<(), Failure> {
    let enabled = shard.context.require_protocol(GroupProtocol::Share);
    enabled.map_err(|refused| Failure::new(refused.code, refused.message))?;
    Ok(caller.may(shard, operation, ResourceType::Group, group)?)
}

pub(super) fn group_op(shard: &Shard, group: &Text, command: Result<Command, Failure>) -> ShardOp {
    match command {
        Ok(command) => Groups::shard_op(&shard.context, group, group::Command::Share(command)),
        Err(Failure { code, message }) => ShardOp::refused(code, message.unwrap_or_default()),
    }
}

pub(super) fn reply_of(outcome: Outcome) -> Result<Reply, Failure> {
    match outcome {
        Outcome::Group(group::Reply::Share(Reply::Failed(failure))) => Err(failure),
        Outcome::Group(group::Reply::Share(reply)) => Ok(reply),
        other => {
            let (code, message) = other.into_failure();
            Err(Failure { code, message: Some(message).filter(|message| !message.is_empty()) })
        }
    }
}

/// The error fields for anything but the expected reply.
pub(super) fn error_of(reply: Result<Reply, Failure>) -> (ErrorCode, Option<Text>) {
    let failure = reply.err().unwrap_or_else(|| ErrorCode::UNKNOWN_SERVER_ERROR.into());
    (failure.code, failure.message.map(Text::from))
}
