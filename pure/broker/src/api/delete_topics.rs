//! DeleteTopics 1 to 6.
//!
//! 4 is flexible, 5 has messages (KIP-599), 6 deletes by id too (KIP-516).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step, error_fields};
use ::metadata::Refused;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::controller::{Command, Reply, TopicName};
use types::{ErrorCode, Text, Uuid};
use wire::delete_topics_response::DeletableTopicResult;
use wire::{DeleteTopicsRequest, DeleteTopicsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DeleteTopicsRequest) -> Step {
    let mut topics: Vec<TopicName> = if request.version >= 6 {
        let topic = |topic: wire::delete_topics_request::DeleteTopicState| TopicName {
            name: topic.name.as_ref().map(Text::detached),
            id: topic.topic_id,
        };
        body.topics.into_iter().map(topic).collect()
    } else {
        let named = |name: &Text| TopicName { name: Some(name.detached()), id: Uuid::ZERO };
        body.topic_names.iter().map(named).collect()
    };
    let (caller, mut refused) = (Caller::of(shard, &request), Vec::new());
    if !caller.runs(shard, Operation::Delete) {
        topics.retain(|topic| {
            let denied = refuse(shard, &caller, topic);
            let is_allowed = denied.is_none();
            let refusal = Refused::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, "Authorization failed.");
            refused.extend(denied.map(|denied| (denied, Err(refusal))));
            is_allowed
        });
    } else {
        for topic in &topics {
            let known = || shard.context.image.topic(topic.id).map(|topic| topic.name.clone());
            if let Some(name) = topic.name.clone().or_else(known) {
                caller.changes_topic(shard, Operation::Delete, &name);
            }
        }
    }
    let delete = ShardOp::controller(Command::DeleteTopics { topics: topics.clone() });
    Step::one(delete, move |shard, outcome| {
        let results = match outcome {
            Outcome::Controller(Reply::DeleteTopics(results)) => results,
            other => other.refuse_all(topics),
        };
        let topic_result = |(TopicName { name, id: topic_id }, result)| {
            let (error_code, error_message) = error_fields(result);
            shard.context.metrics.error(request.key, error_code);
            DeletableTopicResult { name, topic_id, error_code, error_message, ..Default::default() }
        };
        let responses = results.into_iter().chain(refused).map(topic_result).collect();
        request.reply(&DeleteTopicsResponse { responses, ..Default::default() })
    })
}

/// The result entry for a topic that the caller may not delete, with its name only if the caller sent it or may
/// describe it. `None` if deletion is allowed, or if the topic does not exist and the caller may know that.
fn refuse(shard: &Shard, caller: &Caller, topic: &TopicName) -> Option<TopicName> {
    let name = match &topic.name {
        Some(name) => name.clone(),
        None => shard.topic_name(topic.id)?,
    };
    let is_seen = caller.may(shard, Operation::Describe, ResourceType::Topic, &name).is_ok();
    if is_seen && shard.context.image.topic_by_name(&name).is_none() {
        return None;
    }
    caller.may(shard, Operation::Delete, ResourceType::Topic, &name).err()?;
    Some(TopicName { name: topic.name.clone().or(is_seen.then_some(name)), id: topic.id })
}
