//! DescribeTopicPartitions 0 (KIP-966): topics page by page, with a cursor.

use super::authorization::Caller;
use super::metadata::{ids, offline_replicas};
use super::{Request, Shard, Step};
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::names::{is_flagged_internal, validate_topic};
use ::metadata::{Image, Partition, Topic};
use std::collections::BTreeSet;
use types::{ErrorCode, NodeId, Text};
use wire::describe_topic_partitions_request::TopicRequest;
use wire::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use wire::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeTopicPartitionsRequest) -> Step {
    let (from_topic, from_partition) = match &body.cursor {
        Some(cursor) if cursor.partition_index < 0 || !is_listed(&body.topics, &cursor.topic_name) => {
            let topics = body.topics.into_iter().map(|topic| refused(topic.name, ErrorCode::INVALID_REQUEST));
            let response = DescribeTopicPartitionsResponse { topics: topics.collect(), ..Default::default() };
            return request.reply(&response);
        }
        Some(cursor) => (cursor.topic_name.clone(), cursor.partition_index),
        None => (Text::default(), 0),
    };
    let limit = usize::try_from(body.response_partition_limit).unwrap_or(0).max(1);
    let mut left = limit.min(shard.context.settings.describe_partitions_max());
    let mut response = DescribeTopicPartitionsResponse::default();
    let unreachable = shard.brokers_out_of_reach(request.slot.connection);
    let caller = Caller::of(shard, &request);
    let (names, hidden): (BTreeSet<Text>, BTreeSet<Text>) = if body.topics.is_empty() {
        let names = shard.context.image.topics_from(&from_topic).map(|topic| topic.name.clone());
        let seen = names.filter(|name| caller.sees(shard, Operation::Describe, ResourceType::Topic, name));
        (seen.take(left + 1).collect(), BTreeSet::new())
    } else {
        let named: BTreeSet<Text> = body.topics.into_iter().map(|topic| topic.name).collect();
        let named = named.into_iter().filter(|name| *name >= from_topic);
        named.partition(|name| caller.may(shard, Operation::Describe, ResourceType::Topic, name).is_ok())
    };
    for name in names {
        let first = if name == from_topic { from_partition } else { 0 };
        if left == 0 {
            response.next_cursor = Some(cursor(name, first));
            break;
        }
        let Some(topic) = shard.context.image.topic_by_name(&name) else {
            let is_valid = validate_topic(&name).is_ok();
            let code =
                if is_valid { ErrorCode::UNKNOWN_TOPIC_OR_PARTITION } else { ErrorCode::INVALID_TOPIC_EXCEPTION };
            response.topics.push(DescribeTopicPartitionsResponseTopic {
                is_internal: is_flagged_internal(&name),
                topic_authorized_operations: caller.operations(shard, ResourceType::Topic, &name),
                ..refused(name, code)
            });
            continue;
        };
        let seen = Seen { image: &shard.context.image, unreachable: &unreachable };
        let mut entry = describe(&seen, topic, usize::try_from(first).unwrap_or(0), left);
        entry.topic_authorized_operations = caller.operations(shard, ResourceType::Topic, &name);
        let (given, next) = (entry.partitions.len(), usize::try_from(first).unwrap_or(0) + entry.partitions.len());
        response.topics.push(entry);
        left -= given;
        if next < topic.partitions.len() {
            response.next_cursor = Some(cursor(name, i32::try_from(next).unwrap_or(i32::MAX)));
            break;
        }
    }
    let hidden = hidden.into_iter().map(|name| refused(name, ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    response.topics.extend(hidden);
    request.reply(&response)
}

fn cursor(topic_name: Text, partition_index: i32) -> Cursor {
    Cursor { topic_name, partition_index, ..Default::default() }
}

/// A cursor must point to a requested topic.
fn is_listed(topics: &[TopicRequest], name: &Text) -> bool {
    topics.is_empty() || topics.iter().any(|topic| topic.name == *name)
}

/// A topic with only an error code.
fn refused(name: Text, error_code: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic { error_code, name: Some(name), ..Default::default() }
}

/// The cluster as one client sees it.
struct Seen<'a> {
    image: &'a Image,
    /// Brokers that lack the client's listener.
    unreachable: &'a [NodeId],
}

fn describe(seen: &Seen<'_>, topic: &Topic, first: usize, count_max: usize) -> DescribeTopicPartitionsResponseTopic {
    let partitions = (0..).zip(&topic.partitions).skip(first).take(count_max);
    DescribeTopicPartitionsResponseTopic {
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: is_flagged_internal(&topic.name),
        partitions: partitions.map(|(index, partition)| describe_partition(seen, index, partition)).collect(),
        ..Default::default()
    }
}

fn describe_partition(
    seen: &Seen<'_>,
    partition_index: i32,
    partition: &Partition,
) -> DescribeTopicPartitionsResponsePartition {
    let leader = partition.leader.filter(|leader| !seen.unreachable.contains(leader));
    DescribeTopicPartitionsResponsePartition {
        error_code: if partition.leader.is_none() { ErrorCode::LEADER_NOT_AVAILABLE } else { ErrorCode::NONE },
        partition_index,
        leader_id: leader.map_or(-1, |leader| leader.0),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: ids(&partition.replicas),
        isr_nodes: ids(&partition.isr),
        eligible_leader_replicas: Some(ids(&partition.eligible_leader_replicas)),
        last_known_elr: Some(ids(&partition.last_known_elr)),
        offline_replicas: ids(&offline_replicas(seen.image, partition, seen.unreachable)),
        ..Default::default()
    }
}
