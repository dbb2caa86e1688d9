//! ShareAcknowledge 1 and 2 (KIP-932). 2 adds lock renewal (KIP-1222).

use super::authorization::Caller;
use super::endpoints::Reachable;
use super::leader_hints::Leaders;
use super::share_fetch::acknowledgements::{self, Acknowledgements, Results};
use super::share_fetch::session::{self, error_message};
use super::{Request, Shard, Step, reached};
use crate::coordinators::runs;
use crate::interface::share::SessionUpdate;
use ::metadata::Refused;
use types::{ErrorCode, PartitionIndex, Text, TopicPartition};
use wire::share_acknowledge_response::{NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse};
use wire::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ShareAcknowledgeRequest) -> Step {
    let (caller, epoch) = (Caller::of(shard, &request), body.share_session_epoch);
    let member = match session::authorize_member(shard, &caller, body.group_id.as_ref(), body.member_id.as_ref()) {
        Ok(member) => member,
        Err(refused) => return fail(shard, &request, refused),
    };
    if epoch == SessionUpdate::INITIAL_EPOCH {
        let message = "only ShareFetch can open a share session";
        return fail(shard, &request, Refused::new(ErrorCode::INVALID_SHARE_SESSION_EPOCH, message));
    }
    let (acknowledgements, reader) = (parse(&body), member.clone());
    let then: session::Then = Box::new(move |shard, session| match session {
        Ok(session) => {
            let closing = (epoch == SessionUpdate::FINAL_EPOCH).then_some(session.id);
            acknowledgements::apply(shard, &caller, &reader, acknowledgements, closing)
                .then(move |shard, results| respond(shard, &request, &reader.group, results))
        }
        Err(refused) => fail(shard, &request, refused),
    });
    session::resume(shard, &member, &SessionUpdate { epoch, ..SessionUpdate::default() }, then)
}

fn parse(body: &ShareAcknowledgeRequest) -> Acknowledgements {
    let mut all = Acknowledgements::new();
    for topic in &body.topics {
        for partition in &topic.partitions {
            let key = TopicPartition { topic: topic.topic_id, partition: PartitionIndex(partition.partition_index) };
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
            all.insert(key, acknowledgements::parse(batches, body.is_renew_ack));
        }
    }
    all
}

fn respond(shard: &mut Shard, request: &Request, group: &Text, results: Results) -> Step {
    let (mut partitions, mut leaders) = (Vec::new(), Leaders::default());
    for (key, result) in results {
        let mut data = PartitionData { partition_index: key.partition.0, ..Default::default() };
        if let Err(refused) = result {
            shard.context.metrics.error(request.key, refused.code);
            if refused.code == ErrorCode::NOT_LEADER_OR_FOLLOWER {
                let leader = leaders.hint(shard, request.slot.connection, key, refused.code);
                (data.current_leader.leader_id, data.current_leader.leader_epoch) = leader.unwrap_or((-1, -1));
            }
            (data.error_code, data.error_message) = (refused.code, error_message(refused));
        }
        partitions.push((key.topic, data));
    }
    let topic = |(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions, ..Default::default() };
    request.reply(&ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: shard.shares.lock_duration_ms(&shard.context, group),
        responses: runs(partitions).into_iter().map(topic).collect(),
        node_endpoints: leaders.into_brokers().map(|broker| reached!(broker, NodeEndpoint { node_id })).collect(),
        ..Default::default()
    })
}

fn fail(shard: &mut Shard, request: &Request, refused: Refused) -> Step {
    shard.context.metrics.error(request.key, refused.code);
    let (error_code, error_message) = (refused.code, error_message(refused));
    request.reply(&ShareAcknowledgeResponse { error_code, error_message, ..Default::default() })
}
