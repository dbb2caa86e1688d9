//! DeleteTopics 0 to 6.
//!
//! 4 is flexible, 5 has messages (KIP-599), 6 deletes by id too (KIP-516).

use super::authorization::Caller;
use super::split_request::Split;
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::interface::operation::UPLOAD_WAIT_MAX_MS;
use crate::requests::forwarding::Route;
use crate::shard::requests::FinalUploads;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::controller::{Command, Reply, TopicName};
use ::metadata::{Refused, deletion_protection};
use std::collections::BTreeMap;
use types::codec::Reader;
use types::{ErrorCode, PartitionIndex, Text, TopicPartition, Uuid};
use wire::delete_topics_response::DeletableTopicResult;
use wire::{DeleteTopicsRequest, DeleteTopicsResponse};

/// Some clients send a timeout of 0, and still wait for the response.
const UPLOAD_WAIT_DEFAULT_MS: u64 = 2500;

/// The controller authorizes the deletion. This check only keeps other clients from causing uploads.
pub(crate) fn final_uploads(shard: &Shard, request: &Request, body: &Reader) -> Option<FinalUploads> {
    if !shard.can_undelete() {
        return None;
    }
    let body: DeleteTopicsRequest = request.decode(body.clone()).ok()?;
    let (image, caller) = (&shard.context.image, Caller::of(shard, request));
    let names = body.topic_names.iter().chain(body.topics.iter().filter_map(|it| it.name.as_ref()));
    let by_id = body.topics.iter().filter_map(|it| image.topic(it.topic_id));
    let allowed = names.filter_map(|name| image.topic_by_name(name)).chain(by_id).filter(|topic| {
        caller.runs(shard, Operation::Delete) || caller.sees(shard, Operation::Delete, ResourceType::Topic, &topic.name)
    });
    let allowed =
        allowed.filter(|topic| deletion_protection::check(image, &shard.context.settings.values, &topic.name).is_ok());
    let counts = BTreeMap::from_iter(allowed.map(|topic| (topic.id, topic.partition_count())));
    let all = |(topic, count)| (0..count).map(move |index| TopicPartition { topic, partition: PartitionIndex(index) });
    let wait_ms = match body.timeout_ms {
        ..=0 => UPLOAD_WAIT_DEFAULT_MS,
        ms => u64::from(ms.unsigned_abs() / 2).min(UPLOAD_WAIT_MAX_MS),
    };
    Some(FinalUploads {
        partitions: counts.into_iter().flat_map(all).collect(),
        until: shard.context.now.at.plus_ms(wait_ms),
    })
}

/// This node refuses the topics that its own settings protect, and forwards the others.
pub(super) fn route(shard: &mut Shard, request: &Request, body: &Reader) -> Route {
    let Ok(mut remainder) = request.decode::<DeleteTopicsRequest>(body.clone()) else { return Route::Controller(None) };
    let is_protected = |name: Option<&Text>, id| check_locally(shard, name, id).is_err();
    let local = DeleteTopicsRequest {
        topics: remainder.topics.extract_if(.., |topic| is_protected(topic.name.as_ref(), topic.topic_id)).collect(),
        topic_names: remainder.topic_names.extract_if(.., |name| is_protected(Some(name), Uuid::ZERO)).collect(),
        ..Default::default()
    };
    match [&local, &remainder].map(|part| part.topics.is_empty() && part.topic_names.is_empty()) {
        [true, _] => Route::Controller(None),
        [false, true] => Route::Local,
        [false, false] => Split { local, remainder }
            .route(shard, request, |response, local| response.responses.extend(local.responses)),
    }
}

fn check_locally(shard: &Shard, name: Option<&Text>, id: Uuid) -> Result<(), Refused> {
    let name = name.cloned().or_else(|| shard.topic_name(id));
    name.map_or(Ok(()), |name| deletion_protection::check_internal(&shard.context.settings.values, &name))
}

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
            if let Some(name) = topic.name.clone().or_else(|| shard.topic_name(topic.id)) {
                caller.changes_topic(shard, Operation::Delete, &name);
            }
        }
    }
    topics.retain(|topic| {
        let checked = check_locally(shard, topic.name.as_ref(), topic.id);
        checked.map_err(|refusal| refused.push((topic.clone(), Err(refusal)))).is_ok()
    });
    if topics.is_empty() && !refused.is_empty() {
        return respond(shard, &request, refused);
    }
    let delete = ShardOp::controller(Command::DeleteTopics { topics: topics.clone() });
    Step::one(delete, move |shard, outcome| {
        let mut results = match outcome {
            Outcome::Controller(Reply::DeleteTopics(results)) => results,
            other => other.refuse_all(topics),
        };
        results.extend(refused);
        respond(shard, &request, results)
    })
}

fn respond(shard: &mut Shard, request: &Request, results: Vec<(TopicName, Result<(), Refused>)>) -> Step {
    let topic_result = |(TopicName { name, id: topic_id }, result)| {
        let (error_code, error_message) = request.counted_error(shard, result);
        DeletableTopicResult { name, topic_id, error_code, error_message, ..Default::default() }
    };
    let responses = results.into_iter().map(topic_result).collect();
    request.reply(&DeleteTopicsResponse { responses, ..Default::default() })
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
