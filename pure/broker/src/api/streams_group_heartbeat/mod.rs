//! StreamsGroupHeartbeat 0 to 1 (KIP-1071).
//!
//! The response of version 1 says how often to report task offsets, and which client tags are missing.

mod internal_topics;
mod request;
mod response;

use super::authorization::Caller;
use super::{Outcome, Request, Shard, Step};
use crate::coordinators::Groups;
use ::metadata::GroupProtocol;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::names::{is_internal, validate_topic};
use coordinator::generated::StreamsGroupTopologyValue;
use coordinator::group::command::{Command, Failure, Reply};
use coordinator::group::streams::{self, Heartbeat, HeartbeatReply, topics_of};
use internal_topics::Creation;
use std::collections::BTreeSet;
use types::{ErrorCode, Text};
use wire::StreamsGroupHeartbeatRequest;

/// Topics that an error message names.
const TOPICS_NAMED_MAX: usize = 10;

pub(crate) fn start(shard: &mut Shard, request: Request, body: StreamsGroupHeartbeatRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let heartbeat = match validate(shard, &request, &caller, body) {
        Ok(heartbeat) => Box::new(heartbeat),
        Err(failure) => return respond(shard, &request, Err(failure)),
    };
    let (group, member) = (heartbeat.group.clone(), heartbeat.member.clone());
    let command = Command::Streams(streams::Command::Heartbeat(heartbeat));
    Step::one(Groups::shard_op(&shard.context, &group, command), move |shard, outcome| {
        let reply = match outcome {
            Outcome::Group(Reply::Streams(streams::Reply::Heartbeat(reply))) => reply,
            other => Err(other.into_failure().0.into()),
        };
        match reply {
            Ok(reply) if !reply.topics_to_create.is_empty() => {
                Creation { request, group, member, reply: *reply }.start(shard, &caller)
            }
            reply => respond(shard, &request, reply.map(|reply| (member, *reply))),
        }
    })
}

/// Everything that can be checked without the coordinator, in Kafka's order.
fn validate(
    shard: &Shard,
    request: &Request,
    caller: &Caller,
    mut body: StreamsGroupHeartbeatRequest,
) -> Result<Heartbeat, Failure> {
    shard.context.require_protocol(GroupProtocol::Streams).map_err(|error| Failure::new(error.code, error.message))?;
    caller.may(shard, Operation::Read, ResourceType::Group, &body.group_id)?;
    let topology = body.topology.take().map(request::topology);
    if let Some(topology) = &topology {
        validate_topics(shard, caller, topology)?;
    }
    let heartbeat = Heartbeat {
        topology,
        client_id: request.client_id.clone().unwrap_or_default(),
        client_host: shard.connections.client_host(request.slot.connection),
        ..request::heartbeat(body)?
    };
    heartbeat.validate()?;
    Ok(heartbeat)
}

fn validate_topics(shard: &Shard, caller: &Caller, topology: &StreamsGroupTopologyValue) -> Result<(), Failure> {
    // A larger topology is rejected later, so the remaining topics need no checks.
    let topics: BTreeSet<&Text> = topics_of(topology).take(streams::limits::TOPOLOGY_TOPICS_MAX).collect();
    let named = |is_wrong: fn(&str) -> bool| {
        let wrong = topics.iter().filter(|topic| is_wrong(topic)).take(TOPICS_NAMED_MAX);
        wrong.map(|topic| format!("{:.300}", topic.as_str())).reduce(|list, topic| format!("{list},{topic}"))
    };
    let invalid = |message| Err(Failure::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message));
    if let Some(names) = named(is_internal) {
        return invalid(format!("Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."));
    }
    if let Some(names) = named(|topic| validate_topic(topic).is_err()) {
        return invalid(format!("Topic names {names} are not valid topic names."));
    }
    Ok(topics.into_iter().try_for_each(|topic| caller.may(shard, Operation::Describe, ResourceType::Topic, topic))?)
}

fn respond(shard: &mut Shard, request: &Request, result: Result<(Text, HeartbeatReply), Failure>) -> Step {
    let success = |(member, reply)| response::success(member, reply, request.version);
    let response = result.map_or_else(response::failure, success);
    request.reply_counted(shard, response.error_code, &response)
}
