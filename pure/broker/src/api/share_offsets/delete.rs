//! DeleteShareGroupOffsets 0: deletes the state that an empty share group has for whole topics.

use crate::api::authorization::Caller;
use crate::api::share_group_heartbeat::{authorize, error_of, group_op, reply_of};
use crate::api::{Request, Shard, Step};
use ::metadata::acl::{Operation, ResourceType};
use coordinator::group::share::{Command, Reply};
use types::{ErrorCode, Text, Uuid};
use wire::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as Topic;
use wire::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DeleteShareGroupOffsetsRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let mut topics = Vec::new();
    let command = authorize(shard, &caller, Operation::Delete, &body.group_id).map(|()| {
        topics.extend(body.topics.into_iter().map(|topic| resolve(shard, &caller, topic.topic_name)));
        let valid = topics.iter().filter(|topic| topic.error_code.is_ok());
        Command::DeleteOffsets { group: body.group_id.clone(), topics: valid.map(|topic| topic.topic_id).collect() }
    });
    Step::one(group_op(shard, &body.group_id, command), move |shard, outcome| {
        let mut response = DeleteShareGroupOffsetsResponse::default();
        match reply_of(outcome) {
            Ok(Reply::OffsetsDeleted(failures)) => {
                for topic in &mut topics {
                    let Some(failure) = failures.get(&topic.topic_id) else { continue };
                    (topic.error_code, topic.error_message) =
                        (failure.code, failure.message.as_deref().map(Text::from));
                    if failure.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                        topic.topic_id = Uuid::ZERO;
                    }
                }
                response.responses = topics;
            }
            other => (response.error_code, response.error_message) = error_of(other),
        }
        request.reply_counted(shard, response.error_code, &response)
    })
}

fn resolve(shard: &Shard, caller: &Caller, topic_name: Text) -> Topic {
    let allowed = caller.may(shard, Operation::Read, ResourceType::Topic, &topic_name);
    let topic = shard.context.image.topic_by_name(&topic_name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    match allowed.and(topic) {
        Ok(topic) => Topic { topic_name, topic_id: topic.id, ..Default::default() },
        Err(error_code) => {
            Topic { topic_name, error_code, error_message: super::error_message(error_code), ..Default::default() }
        }
    }
}
