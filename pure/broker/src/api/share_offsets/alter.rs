//! AlterShareGroupOffsets 0: resets the start offsets of an empty share group and discards its delivery states.

use crate::api::authorization::Caller;
use crate::api::share_group_heartbeat::{authorize, error_of, group_op, reply_of};
use crate::api::{Request, Shard, Step};
use ::metadata::acl::{Operation, ResourceType};
use coordinator::group::command::Failure;
use coordinator::group::share::{Command, Reply};
use std::collections::BTreeMap;
use types::{ErrorCode, Offset, PartitionIndex, Text, TopicPartition, Uuid};
use wire::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic as RequestTopic;
use wire::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as Partition, AlterShareGroupOffsetsResponseTopic as Topic,
};
use wire::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: AlterShareGroupOffsetsRequest) -> Step {
    let caller = Caller::of(shard, &request);
    if let Err(error_code) = crate::api::alter_mirror::is_from_link(shard, &body.unknown_tagged_fields) {
        return request.reply(&AlterShareGroupOffsetsResponse { error_code, ..Default::default() });
    }
    let (mut topics, mut offsets) = (Vec::new(), BTreeMap::new());
    let command = authorize(shard, &caller, Operation::Read, &body.group_id).map(|()| {
        topics.extend(body.topics.into_iter().map(|topic| resolve(shard, &caller, topic, &mut offsets)));
        Command::AlterOffsets { group: body.group_id.clone(), offsets }
    });
    Step::one(group_op(shard, &body.group_id, command), move |shard, outcome| {
        let mut response = AlterShareGroupOffsetsResponse::default();
        match reply_of(outcome) {
            Ok(Reply::OffsetsAltered(failures)) => {
                topics.iter_mut().for_each(|topic| add_failures(topic, &failures));
                response.responses = topics;
            }
            other => (response.error_code, response.error_message) = error_of(other),
        }
        request.reply_counted(shard, response.error_code, &response)
    })
}

/// Adds the topic's valid offsets to `offsets`, and returns its part of the response.
fn resolve(
    shard: &Shard,
    caller: &Caller,
    topic: RequestTopic,
    offsets: &mut BTreeMap<TopicPartition, Offset>,
) -> Topic {
    let name = topic.topic_name;
    let allowed = caller.may(shard, Operation::Read, ResourceType::Topic, &name);
    let topic_id = allowed.ok().and(shard.context.image.topic_by_name(&name)).map_or(Uuid::ZERO, |topic| topic.id);
    let mut partitions = Vec::with_capacity(topic.partitions.len());
    for requested in topic.partitions {
        let partition_index = requested.partition_index;
        let resolved = allowed.and_then(|()| shard.resolve(Uuid::ZERO, &name, PartitionIndex(partition_index)));
        offsets.extend(resolved.map(|partition| (partition, Offset(requested.start_offset))));
        let error_code = resolved.err().unwrap_or(ErrorCode::NONE);
        partitions.push(Partition {
            partition_index,
            error_code,
            error_message: super::error_message(error_code),
            ..Default::default()
        });
    }
    Topic { topic_name: name, topic_id, partitions, ..Default::default() }
}

fn add_failures(topic: &mut Topic, failures: &BTreeMap<TopicPartition, Failure>) {
    for result in &mut topic.partitions {
        let partition = TopicPartition { topic: topic.topic_id, partition: PartitionIndex(result.partition_index) };
        if let Some(failure) = failures.get(&partition) {
            (result.error_code, result.error_message) = (failure.code, failure.message.as_deref().map(Text::from));
        }
    }
}
