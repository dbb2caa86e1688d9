//! DescribeShareGroupOffsets 0 to 1.
//!
//! 1 has the lag (KIP-1226). The response is filled in three steps: the partitions come from the group coordinator, their
//! start offsets from the share coordinators, and their end offsets from the partition leaders.

use crate::api::authorization::Caller;
use crate::api::request_limits::{admit, refuse_repeats};
use crate::api::share_group_heartbeat::{authorize, error_of, group_op, reply_of};
use crate::api::{Outcome, PartitionOp, Request, Shard, ShardOp, Step};
use crate::coordinators::share_state;
use crate::interface::share_state::Op as ShareStateOp;
use ::metadata::acl::{Operation, ResourceType};
use coordinator::group::share::{Command, Partitions, Reply, by_topic};
use coordinator::share_state::{self as state, Key, UNINITIALIZED_OFFSET, UNKNOWN_COUNT};
use replica::{Isolation, OffsetSpec};
use std::collections::BTreeMap;
use types::limits::{GROUP_TEXT_BYTES_MAX, LARGE_REQUEST_OPS_PER_SHARD_MAX};
use types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, Text, TopicPartition, Uuid};
use wire::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as RequestTopic;
use wire::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use wire::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};

const UNKNOWN_LAG: i64 = -1;

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeShareGroupOffsetsRequest) -> Step {
    if let Some(refused) = refuse_repeats(&request, body.groups.iter().map(|group| &group.group_id)) {
        return refused;
    }
    let caller = Caller::of(shard, &request);
    let (mut groups, mut listed, mut shard_ops) = (Vec::new(), Vec::new(), Vec::new());
    for requested in body.groups {
        let mut group = Group { group_id: requested.group_id, ..Default::default() };
        let id = &group.group_id;
        match (authorize(shard, &caller, Operation::Describe, id), requested.topics) {
            (Err(failure), _) => (group.error_code, group.error_message) = error_of(Err(failure)),
            (Ok(()), _) if id.len() > GROUP_TEXT_BYTES_MAX => group.error_code = ErrorCode::INVALID_GROUP_ID,
            (Ok(()), Some(topics)) => {
                group.topics = topics.into_iter().map(|topic| named(shard, &caller, topic)).collect()
            }
            (Ok(()), None) => {
                listed.push(groups.len());
                shard_ops.push(group_op(shard, id, Ok(Command::ListPartitions { group: id.clone() })));
            }
        }
        groups.push(group);
    }
    Step::all(shard_ops, move |shard, outcomes| {
        for (index, outcome) in listed.into_iter().zip(outcomes) {
            let group = &mut groups[index];
            match reply_of(outcome) {
                Ok(Reply::Partitions(partitions)) => group.topics = visible(shard, &caller, &partitions),
                other => (group.error_code, group.error_message) = error_of(other),
            }
        }
        read_summaries(shard, request, groups)
    })
}

/// An unknown topic has no error, only no offsets.
fn named(shard: &Shard, caller: &Caller, RequestTopic { topic_name, partitions, .. }: RequestTopic) -> Topic {
    let allowed = caller.may(shard, Operation::Describe, ResourceType::Topic, &topic_name);
    let id = allowed.ok().and(shard.context.image.topic_by_name(&topic_name)).map_or(Uuid::ZERO, |topic| topic.id);
    topic(topic_name, id, partitions, allowed.err().unwrap_or(ErrorCode::NONE))
}

fn visible(shard: &Shard, caller: &Caller, partitions: &Partitions) -> Vec<Topic> {
    let visible = |(id, partitions)| {
        let name =
            shard.topic_name(id).filter(|name| caller.sees(shard, Operation::Describe, ResourceType::Topic, name))?;
        Some(topic(name, id, partitions, ErrorCode::NONE))
    };
    by_topic(partitions).into_iter().filter_map(visible).collect()
}

fn topic(topic_name: Text, topic_id: Uuid, partitions: Vec<i32>, error_code: ErrorCode) -> Topic {
    let (start_offset, lag) = (UNINITIALIZED_OFFSET.0, UNKNOWN_LAG);
    let partition = |partition_index| Partition {
        partition_index,
        start_offset,
        lag,
        error_code,
        error_message: super::error_message(error_code),
        ..Default::default()
    };
    Topic { topic_name, topic_id, partitions: partitions.into_iter().map(partition).collect(), ..Default::default() }
}

/// The entries of the response whose topics exist.
fn entries(groups: &mut [Group]) -> impl Iterator<Item = (&Text, TopicPartition, &mut Partition)> {
    groups.iter_mut().flat_map(|Group { group_id, topics, .. }| {
        let group = &*group_id;
        topics.iter_mut().filter(|topic| !topic.topic_id.is_zero()).flat_map(
            move |Topic { topic_id, partitions, .. }| {
                let at = move |index| TopicPartition { topic: *topic_id, partition: PartitionIndex(index) };
                partitions.iter_mut().map(move |entry| (group, at(entry.partition_index), entry))
            },
        )
    })
}

fn read_summaries(shard: &Shard, request: Request, mut groups: Vec<Group>) -> Step {
    if entries(&mut groups).count() > LARGE_REQUEST_OPS_PER_SHARD_MAX {
        return Step::Close(format!(
            "a {:?} request covers more than {LARGE_REQUEST_OPS_PER_SHARD_MAX} partitions",
            request.key
        ));
    }
    let summarize = |(group, partition, _): (&Text, _, _)| match shard.context.image.partition(partition) {
        Some(_) if !group.is_empty() => share_state::call_op(state::Command {
            key: Key { group: group.clone(), partition },
            op: state::Op::Summarize,
        }),
        _ => ShardOp::refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, String::new()),
    };
    let (key, shard_ops) = (request.key, entries(&mut groups).map(summarize).collect());
    let step = Step::all(shard_ops, move |shard, outcomes| {
        let mut completed = Vec::with_capacity(outcomes.len());
        for ((_, _, entry), outcome) in entries(&mut groups).zip(outcomes) {
            let mut count = None;
            match share_state::reply_of(outcome) {
                Ok(Some(state)) => {
                    (entry.start_offset, entry.leader_epoch) = (state.start_offset.0, state.leader_epoch.0);
                    let is_known =
                        state.start_offset != UNINITIALIZED_OFFSET && state.delivery_complete_count != UNKNOWN_COUNT;
                    count = (is_known && request.version >= 1).then_some(state.delivery_complete_count);
                }
                // Kafka hides every error here, so that an outage looks like a group without offsets.
                Err(failure) if failure.code == ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                    (entry.error_code, entry.error_message) = (failure.code, failure.message);
                }
                Ok(None) | Err(_) => {}
            }
            completed.push(count);
        }
        read_end_offsets(shard, request, groups, completed)
    });
    admit(shard, key, step)
}

/// `completed` has the delivery complete count of each entry whose lag can be computed.
fn read_end_offsets(shard: &Shard, request: Request, mut groups: Vec<Group>, completed: Vec<Option<i32>>) -> Step {
    let mut by_leader: BTreeMap<NodeId, Partitions> = BTreeMap::new();
    for ((_, partition, _), _) in entries(&mut groups).zip(&completed).filter(|(_, count)| count.is_some()) {
        if let Some(leader) = shard.context.image.partition(partition).and_then(|partition| partition.leader) {
            by_leader.entry(leader).or_default().insert(partition);
        }
    }
    let (mut shard_ops, mut covered) = (Vec::new(), Vec::new());
    for partition in by_leader.remove(&shard.context.node.id).unwrap_or_default() {
        let (spec, isolation) = (OffsetSpec::Latest, Isolation::HighWatermark);
        let op = PartitionOp::ListOffset { spec, isolation, current_leader_epoch: LeaderEpoch::NONE };
        shard_ops.push(ShardOp::Partition { partition, op });
        covered.push(vec![partition]);
    }
    for (leader, partitions) in by_leader {
        let partitions = Vec::from_iter(partitions);
        shard_ops
            .push(ShardOp::ShareState(Box::new(ShareStateOp::EndOffsets { leader, partitions: partitions.clone() })));
        covered.push(partitions);
    }
    Step::all(shard_ops, move |shard, outcomes| {
        let ends: BTreeMap<_, _> = covered.into_iter().zip(outcomes).flat_map(end_offsets).collect();
        for ((_, partition, entry), count) in entries(&mut groups).zip(completed) {
            let Some(count) = count else { continue };
            match ends.get(&partition).copied().unwrap_or(Err(ErrorCode::LEADER_NOT_AVAILABLE)) {
                // An offset can be reset to beyond the end.
                Ok(end) => entry.lag = end.minus(Offset(entry.start_offset)).saturating_sub(count.into()).max(0),
                Err(code) => entry.error_code = code,
            }
        }
        request.count_errors(shard, groups.iter().map(|group| group.error_code));
        request.reply(&DescribeShareGroupOffsetsResponse { groups, ..Default::default() })
    })
}

fn end_offsets(
    (partitions, outcome): (Vec<TopicPartition>, Outcome),
) -> impl Iterator<Item = (TopicPartition, Result<Offset, ErrorCode>)> {
    let offsets = match outcome {
        Outcome::Listed(listed) => vec![Ok(listed.offset)],
        Outcome::EndOffsets(offsets) => offsets,
        other => vec![Err(other.into_failure().0); partitions.len()],
    };
    partitions.into_iter().zip(offsets)
}
