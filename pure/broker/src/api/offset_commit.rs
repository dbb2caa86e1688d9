//! OffsetCommit 0 to 10.
//!
//! 0 is for offsets in ZooKeeper, and fails as in Kafka 3.9 with KRaft. 1 may give the time of the commit.
//! 2 to 4 may name a retention, 6 has leader epochs, 7 static members (KIP-345), 8 is flexible, 9 serves the new group
//! protocol (KIP-848), 10 names topics by id (KIP-516).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, Step};
use crate::coordinators::Groups;
use ::metadata::acl::{Operation, ResourceType};
use coordinator::group::command::{
    Command, CommitPartition, CommitTopic, Generation, OffsetCommit, Reply, TopicErrors,
};
use std::collections::BTreeMap;
use types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Text, Timestamp, TopicPartition};
use wire::legacy_offset_commit_request::LegacyTopic;
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use wire::{LegacyOffsetCommitRequest, OffsetCommitRequest, OffsetCommitResponse};

/// The times that the client has given, by topic and partition.
type CommitTimes = BTreeMap<(Text, i32), Timestamp>;

pub(crate) fn start(shard: &mut Shard, request: Request, body: OffsetCommitRequest) -> Step {
    commit(shard, request, body, &CommitTimes::new())
}

pub(crate) fn start_legacy(shard: &mut Shard, request: Request, legacy: LegacyOffsetCommitRequest) -> Step {
    let LegacyOffsetCommitRequest { group_id, generation_id, member_id, topics } = legacy;
    let mut body =
        OffsetCommitRequest { group_id, generation_id_or_member_epoch: generation_id, member_id, ..Default::default() };
    let mut times = CommitTimes::new();
    for LegacyTopic { name, partitions } in topics {
        let dated = partitions.iter().filter(|part| part.commit_timestamp >= 0);
        times.extend(dated.map(|part| ((name.clone(), part.partition_index), Timestamp(part.commit_timestamp))));
        let partitions = partitions.into_iter().map(|part| OffsetCommitRequestPartition {
            partition_index: part.partition_index,
            committed_offset: part.committed_offset,
            committed_metadata: part.committed_metadata,
            ..Default::default()
        });
        body.topics.push(OffsetCommitRequestTopic { name, partitions: partitions.collect(), ..Default::default() });
    }
    commit(shard, request, body, &times)
}

fn commit(shard: &mut Shard, request: Request, body: OffsetCommitRequest, times: &CommitTimes) -> Step {
    let supported = super::offset_fetch::check_version(shard, &request);
    let caller = Caller::of(shard, &request);
    let allowed = caller.may(shard, Operation::Read, ResourceType::Group, &body.group_id).and(supported);
    let allowed = allowed.and(super::alter_mirror::is_from_link(shard, &body.unknown_tagged_fields).map(drop));
    let mut known = Vec::with_capacity(body.topics.len());
    let mut refused: Vec<TopicErrors> = Vec::new();
    for mut topic in body.topics {
        let mut unknown = Vec::new();
        match allowed.and_then(|()| find(shard, &request, &caller, &topic)) {
            Ok((name, id)) => {
                topic.partitions.retain(|part| {
                    let partition = PartitionIndex(part.partition_index);
                    let exists = shard.context.image.partition(TopicPartition { topic: id, partition }).is_some();
                    if !exists {
                        unknown.push((partition, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
                    }
                    exists
                });
                (topic.name, topic.topic_id) = (name.clone(), id);
                if !topic.partitions.is_empty() {
                    known.push(commit_topic(name, id, &mut topic, times));
                }
            }
            Err(code) => {
                unknown.extend(topic.partitions.iter().map(|part| (PartitionIndex(part.partition_index), code)));
            }
        }
        if !unknown.is_empty() {
            refused.push(TopicErrors { name: topic.name, id: topic.topic_id, partitions: unknown });
        }
    }
    let shape: Vec<_> = known.iter().map(|topic| (topic.name.clone(), topic.id, indexes(topic))).collect();
    let commit = OffsetCommit {
        group: body.group_id.detached(),
        generation: Generation(body.generation_id_or_member_epoch),
        member: body.member_id.detached(),
        instance: body.group_instance_id.as_ref().map(Text::detached),
        retention_ms: (request.version <= 4 && body.retention_time_ms >= 0).then_some(body.retention_time_ms),
        knows_group_id_not_found: request.version >= 9,
        transaction: None,
        topics: known,
    };
    let shard_op =
        Groups::shard_op(&shard.context, &body.group_id, Command::OffsetCommit(commit)).where_allowed(allowed);
    Step::one(shard_op, move |shard, outcome| {
        let mut topics = match outcome {
            Outcome::Group(Reply::OffsetCommit(reply)) => reply.topics,
            other => {
                let code = other.into_failure().0;
                let all = |(name, id, parts): (Text, _, Vec<PartitionIndex>)| TopicErrors {
                    name,
                    id,
                    partitions: parts.into_iter().map(|part| (part, code)).collect(),
                };
                shape.into_iter().map(all).collect()
            }
        };
        merge(&mut topics, refused);
        request.count_errors(shard, topics.iter().flat_map(|topic| &topic.partitions).map(|(_, code)| *code));
        let topics = topics.into_iter().map(response_topic).collect();
        request.reply(&OffsetCommitResponse { topics, ..Default::default() })
    })
}

fn find(
    shard: &Shard,
    request: &Request,
    caller: &Caller,
    topic: &OffsetCommitRequestTopic,
) -> Result<(Text, types::TopicId), ErrorCode> {
    if request.version >= 10 {
        let name = shard.topic_name(topic.topic_id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        caller.may(shard, Operation::Read, ResourceType::Topic, &name)?;
        return Ok((name, topic.topic_id));
    }
    caller.may(shard, Operation::Read, ResourceType::Topic, &topic.name)?;
    let found = shard.context.image.topic_by_name(&topic.name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    Ok((found.name.clone(), found.id))
}

/// Adds the rejected partitions to their topics' results.
fn merge(topics: &mut Vec<TopicErrors>, refused: Vec<TopicErrors>) {
    for topic in refused {
        match topics.iter_mut().find(|known| known.name == topic.name && known.id == topic.id) {
            Some(known) => known.partitions.extend(topic.partitions),
            None => topics.push(topic),
        }
    }
}

fn commit_topic(
    name: Text,
    id: types::TopicId,
    topic: &mut OffsetCommitRequestTopic,
    times: &CommitTimes,
) -> CommitTopic {
    let partition = |part: OffsetCommitRequestPartition| CommitPartition {
        partition: PartitionIndex(part.partition_index),
        offset: Offset(part.committed_offset),
        leader_epoch: LeaderEpoch(part.committed_leader_epoch),
        metadata: part.committed_metadata.map(|text| text.detached()).unwrap_or_default(),
        committed_at: times.get(&(name.clone(), part.partition_index)).copied(),
    };
    let partitions = std::mem::take(&mut topic.partitions).into_iter().map(partition).collect();
    CommitTopic { name, id, partitions }
}

fn indexes(topic: &CommitTopic) -> Vec<PartitionIndex> {
    topic.partitions.iter().map(|part| part.partition).collect()
}

fn response_topic(topic: TopicErrors) -> OffsetCommitResponseTopic {
    let partition = |(index, error_code): (PartitionIndex, ErrorCode)| OffsetCommitResponsePartition {
        partition_index: index.0,
        error_code,
        ..Default::default()
    };
    OffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.id,
        partitions: topic.partitions.into_iter().map(partition).collect(),
        ..Default::default()
    }
}
