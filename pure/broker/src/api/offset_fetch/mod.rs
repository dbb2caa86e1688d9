//! OffsetFetch 0 to 10.
//!
//! 0 is for offsets in ZooKeeper, and fails as in Kafka 3.9 with KRaft.
//! 2 asks for all topics by null, 5 has leader epochs, 6 is flexible, 7 may ask for stable offsets only (KIP-447), 8
//! asks for several groups (KIP-709), 9 serves the new group protocol (KIP-848), 10 names topics by id (KIP-516).

mod added_partitions;

use super::authorization::Caller;
use super::request_limits::refuse_repeats;
use super::{Cause, Outcome, Request, Shard, Step, refuse_version};
use crate::coordinators::Groups;
use ::metadata::Image;
use ::metadata::acl::{Operation, ResourceType};
use added_partitions::Fetched;
use coordinator::group::command::{Command, FetchTopic, FetchedTopic, OffsetFetch, OffsetFetchReply, Reply};
use types::{ErrorCode, PartitionIndex, Text, TopicId};
use wire::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use wire::{OffsetFetchRequest, OffsetFetchResponse};

/// A group, the results of its rejected topics, and its requested topics.
type Shape = (Text, Vec<OffsetFetchResponseTopics>, Vec<OffsetFetchRequestTopics>);

pub(crate) fn start(shard: &mut Shard, request: Request, body: OffsetFetchRequest) -> Step {
    let supported = check_version(shard, &request);
    let requires_stable = body.require_stable;
    let groups = if request.version >= 8 { body.groups } else { vec![only_group(body)] };
    if let Some(refused) = refuse_repeats(&request, groups.iter().flat_map(entries)) {
        return refused;
    }
    let mut shard_ops = Vec::with_capacity(groups.len());
    let mut shape = Vec::with_capacity(groups.len());
    let names_partitions = Vec::from_iter(groups.iter().map(|group| group.topics.is_some()));
    let caller = Caller::of(shard, &request);
    for group in groups {
        let allowed = caller.may(shard, Operation::Describe, ResourceType::Group, &group.group_id).and(supported);
        let (fetch, refused) = translate(shard, &request, &caller, &group, requires_stable);
        let refused = if allowed.is_ok() { refused } else { Vec::new() };
        shard_ops.push(
            Groups::shard_op(&shard.context, &group.group_id, Command::OffsetFetch(fetch)).where_allowed(allowed),
        );
        // Version 1 has only per-partition errors. Without them, a failure would read as "no committed offset".
        let requested = if request.version < 2 { group.topics.unwrap_or_default() } else { Vec::new() };
        shape.push((group.group_id, refused, requested));
    }
    Step::all(shard_ops, move |shard, outcomes| {
        let fetched = |(outcome, is_for_consumer): (Outcome, bool)| {
            let mut reply = match outcome {
                Outcome::Group(Reply::OffsetFetch(reply)) => reply,
                other => OffsetFetchReply { error: other.into_failure().0, topics: Vec::new() },
            };
            // A request for all topics returns only those that the caller may describe.
            reply.topics.retain(|it| caller.sees(shard, Operation::Describe, ResourceType::Topic, &it.name));
            Fetched { reply, is_for_consumer }
        };
        let fetched = outcomes.into_iter().zip(names_partitions).map(fetched).collect();
        added_partitions::resolve(shard, fetched, move |shard, fetched| {
            let groups = shape.into_iter().zip(fetched);
            let groups =
                Vec::from_iter(groups.map(|(shape, it)| group_response(&shard.context.image, shape, it.reply)));
            request.count_errors(shard, groups.iter().map(|group| group.error_code));
            request.reply(&response(&request, groups))
        })
    })
}

fn group_response(image: &Image, shape: Shape, reply: OffsetFetchReply) -> OffsetFetchResponseGroup {
    let (group_id, refused, requested) = shape;
    let mut topics: Vec<_> = reply.topics.into_iter().map(|topic| response_topic(identify(image, topic))).collect();
    topics.extend(refused);
    if !reply.error.is_ok() {
        topics.extend(requested.iter().map(|topic| refused_topic(topic, reply.error)));
    }
    OffsetFetchResponseGroup { group_id, error_code: reply.error, topics, ..Default::default() }
}

/// Also for OffsetCommit. A client whose offsets are in ZooKeeper must not take their absence here for a new group.
pub(super) fn check_version(shard: &mut Shard, request: &Request) -> Result<(), ErrorCode> {
    if request.version == 0 { Err(refuse_version(shard, request, Cause::OffsetsInZooKeeper)) } else { Ok(()) }
}

/// A group with a topic and partition, or alone.
type Entry<'a> = (&'a Text, Option<(&'a Text, &'a TopicId, i32)>);

fn entries(group: &OffsetFetchRequestGroup) -> impl Iterator<Item = Entry<'_>> {
    let topics = group.topics.iter().flatten();
    let partitions = topics
        .flat_map(|topic| topic.partition_indexes.iter().map(|index| Some((&topic.name, &topic.topic_id, *index))));
    partitions.chain([None]).map(|partition| (&group.group_id, partition))
}

/// A request below version 8 as its one group.
fn only_group(body: OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topic = |topic: wire::offset_fetch_request::OffsetFetchRequestTopic| OffsetFetchRequestTopics {
        name: topic.name,
        partition_indexes: topic.partition_indexes,
        ..Default::default()
    };
    OffsetFetchRequestGroup {
        group_id: body.group_id,
        topics: body.topics.map(|topics| topics.into_iter().map(topic).collect()),
        ..Default::default()
    }
}

/// The coordinator's command, and the results for topics that have an unknown id or that the client may not describe.
fn translate(
    shard: &Shard,
    request: &Request,
    caller: &Caller,
    group: &OffsetFetchRequestGroup,
    requires_stable: bool,
) -> (OffsetFetch, Vec<OffsetFetchResponseTopics>) {
    let mut refused = Vec::new();
    let topics = group.topics.as_ref().map(|topics| {
        let mut known = Vec::with_capacity(topics.len());
        for topic in topics {
            let found = if request.version >= 10 {
                shard.topic_name(topic.topic_id).map(|name| (name, topic.topic_id))
            } else {
                let id = shard.context.image.topic_by_name(&topic.name).map_or(TopicId::ZERO, |found| found.id);
                Some((topic.name.detached(), id))
            };
            let partitions = topic.partition_indexes.iter().copied().map(PartitionIndex).collect();
            match found {
                Some((name, _)) if caller.may(shard, Operation::Describe, ResourceType::Topic, &name).is_err() => {
                    refused.push(refused_topic(topic, ErrorCode::TOPIC_AUTHORIZATION_FAILED));
                }
                Some((name, id)) => known.push(FetchTopic { name, id, partitions }),
                None => refused.push(refused_topic(topic, ErrorCode::UNKNOWN_TOPIC_ID)),
            }
        }
        known
    });
    let has_member = group.member_id.is_some() || group.member_epoch >= 0;
    let member = has_member.then(|| (group.member_id.clone().unwrap_or_default().detached(), group.member_epoch));
    (OffsetFetch { group: group.group_id.detached(), member, requires_stable, topics }, refused)
}

fn refused_topic(topic: &OffsetFetchRequestTopics, error_code: ErrorCode) -> OffsetFetchResponseTopics {
    let partition = |index: &i32| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Text::default()),
        error_code,
        ..Default::default()
    };
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(partition).collect(),
        ..Default::default()
    }
}

/// Commits from Kafka before 4.1, or at its `metadata.version`, lack the topic id, which is all that newer clients receive.
fn identify(image: &Image, topic: FetchedTopic) -> FetchedTopic {
    match image.topic_by_name(&topic.name) {
        Some(known) if topic.id.is_zero() => FetchedTopic { id: known.id, ..topic },
        _ => topic,
    }
}

fn response_topic(topic: FetchedTopic) -> OffsetFetchResponseTopics {
    let partition = |part: coordinator::group::command::FetchedPartition| OffsetFetchResponsePartitions {
        partition_index: part.partition.0,
        committed_offset: part.offset.0,
        committed_leader_epoch: part.leader_epoch.0,
        metadata: Some(part.metadata),
        error_code: part.error,
        ..Default::default()
    };
    OffsetFetchResponseTopics {
        name: topic.name,
        topic_id: topic.id,
        partitions: topic.partitions.into_iter().map(partition).collect(),
        ..Default::default()
    }
}

fn response(request: &Request, mut groups: Vec<OffsetFetchResponseGroup>) -> OffsetFetchResponse {
    if request.version >= 8 {
        return OffsetFetchResponse { groups, ..Default::default() };
    }
    let only = groups.pop().unwrap_or_default();
    let partition = |part: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: part.partition_index,
        committed_offset: part.committed_offset,
        committed_leader_epoch: part.committed_leader_epoch,
        metadata: part.metadata,
        error_code: part.error_code,
        ..Default::default()
    };
    let topic = |topic: OffsetFetchResponseTopics| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(partition).collect(),
        ..Default::default()
    };
    OffsetFetchResponse {
        topics: only.topics.into_iter().map(topic).collect(),
        error_code: only.error_code,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ::metadata::{Record, TopicRecord};

    #[test]
    fn a_topic_id_is_filled_in_if_the_commit_lacks_it() {
        let own = types::Uuid([7; 16]);
        let record = TopicRecord { name: Text::from("rivers"), topic_id: own, ..Default::default() };
        let mut image = Image::default();
        image.apply_all(&[Record::Topic(record)]).expect("it is the first");
        let id_of = |name: &str, id| {
            let topic = FetchedTopic { name: Text::from(name), id, partitions: Vec::new() };
            identify(&image, topic).id
        };
        let other = types::Uuid([8; 16]);
        assert_eq!(
            (id_of("rivers", TopicId::ZERO), id_of("rivers", other), id_of("gone", TopicId::ZERO)),
            (own, other, TopicId::ZERO)
        );
    }
}
