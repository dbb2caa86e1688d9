//! ConsumerGroupHeartbeat 0 to 1 (KIP-848).
//!
//! 1 has subscription patterns, and the client chooses its member id (KIP-1082).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, Step};
use crate::coordinators::Groups;
use ::metadata::GroupProtocol;
use ::metadata::acl::{AccessRequest, Operation, ResourceType};
use coordinator::group::command::{Command, Failure, Reply};
use coordinator::group::consumer::{self, Heartbeat, HeartbeatReply, TopicFilter, TopicPartitions};
use types::Text;
use wire::consumer_group_heartbeat_response as response;
use wire::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ConsumerGroupHeartbeatRequest) -> Step {
    let heartbeat = match admit(shard, &request, body) {
        Ok(heartbeat) => heartbeat,
        Err(failure) => return respond(shard, &request, Err(failure)),
    };
    let group = heartbeat.group.clone();
    let command = Command::Consumer(consumer::Command::Heartbeat(Box::new(heartbeat)));
    Step::one(Groups::shard_op(&shard.context, &group, command), move |shard, outcome| {
        let reply = match outcome {
            Outcome::Group(Reply::Consumer(consumer::Reply::Heartbeat(reply))) => reply,
            other => Err(other.into_failure().0.into()),
        };
        respond(shard, &request, reply)
    })
}

fn admit(shard: &Shard, request: &Request, body: ConsumerGroupHeartbeatRequest) -> Result<Heartbeat, Failure> {
    let protocol = shard.context.require_protocol(GroupProtocol::Consumer);
    protocol.map_err(|disabled| Failure::new(disabled.code, disabled.message))?;
    let caller = Caller::of(shard, request);
    caller.may(shard, Operation::Read, ResourceType::Group, &body.group_id)?;
    for topic in body.subscribed_topic_names.iter().flatten() {
        caller.may(shard, Operation::Describe, ResourceType::Topic, topic)?;
    }
    let owned = body.topic_partitions.map(|topics| {
        topics.into_iter().map(|it| TopicPartitions { topic: it.topic_id, partitions: it.partitions }).collect()
    });
    let mut heartbeat = Heartbeat {
        group: body.group_id.detached(),
        member: body.member_id.detached(),
        epoch: body.member_epoch,
        instance: body.instance_id,
        rack: body.rack_id,
        rebalance_timeout_ms: Some(body.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topics: body.subscribed_topic_names,
        pattern: body.subscribed_topic_regex.as_ref().map(Text::detached),
        assignor: body.server_assignor,
        owned,
        client_id: request.client_id.clone().unwrap_or_default(),
        client_host: shard.connections.client_host(request.slot.connection),
        visible: describable_topics(shard, request),
    };
    heartbeat.validate(request.version >= 1, &shard.context.settings.values.consumer_assignors())?;
    if heartbeat.epoch == 0 {
        types::mark!(
            "static-member-joins-without-pattern",
            heartbeat.instance.is_some() && heartbeat.pattern.is_none()
        );
        // Null means unchanged, but a static member that restarts must not inherit the subscription of its last run.
        heartbeat.topics.get_or_insert_default();
        heartbeat.pattern.get_or_insert_default();
    }
    Ok(heartbeat)
}

/// The coordinator may be on another shard and applies the filter later, so it holds its own view of the ACLs.
fn describable_topics(shard: &Shard, request: &Request) -> TopicFilter {
    let Some(authorizer) = shard.authorization.authorizer().cloned() else { return TopicFilter::default() };
    let (image, requester) = (shard.context.image.clone(), request.requester(shard));
    TopicFilter::new(move |name| {
        let (principal, host) = (&requester.principal, &requester.host);
        let access =
            AccessRequest { principal, host, operation: Operation::Describe, resource: ResourceType::Topic, name };
        authorizer.decide_in(&image, &access).is_allowed()
    })
}

fn respond(shard: &mut Shard, request: &Request, reply: Result<HeartbeatReply, Failure>) -> Step {
    let empty =
        ConsumerGroupHeartbeatResponse { error_message: None, member_id: None, assignment: None, ..Default::default() };
    let response = match reply {
        Ok(reply) => ConsumerGroupHeartbeatResponse {
            member_id: Some(reply.member),
            member_epoch: reply.epoch,
            heartbeat_interval_ms: reply.interval_ms,
            assignment: reply.assignment.map(assignment),
            ..empty
        },
        Err(Failure { code, message }) => {
            ConsumerGroupHeartbeatResponse { error_code: code, error_message: message.map(error_text), ..empty }
        }
    };
    request.reply_counted(shard, response.error_code, &response)
}

/// Messages quote several ids, and Java clients reject a string longer than 32,767 bytes.
pub(super) fn error_text(mut message: String) -> Text {
    message.truncate(message.floor_char_boundary(types::limits::STRING_BYTES_MAX));
    message.into()
}

fn assignment(topics: Vec<TopicPartitions>) -> response::Assignment {
    let topic = |TopicPartitions { topic, partitions }| response::TopicPartitions {
        topic_id: topic,
        partitions,
        ..Default::default()
    };
    response::Assignment { topic_partitions: topics.into_iter().map(topic).collect(), ..Default::default() }
}
