//! TxnOffsetCommit 0 to 6: offsets that take effect when the transaction commits.
//!
//! 2 has leader epochs, 3 is flexible and names the member (KIP-447), with 5 the commit itself adds the group to the
//! transaction (KIP-890), and 6 names topics by id and has the errors of OffsetCommit 9 (KIP-1319).

use super::authorization::Caller;
use super::transactions::{Joining, join, producer};
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::coordinators::Groups;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::names::CONSUMER_OFFSETS;
use coordinator::group::command::{
    Command, CommitPartition, CommitTopic, Generation, OffsetCommit, OffsetCommitReply, Reply,
};
use types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Text, TopicId};
use wire::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic};
use wire::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

/// The requested partitions by topic, each with its error so far.
type Shape = Vec<(Text, TopicId, Vec<(i32, ErrorCode)>)>;

pub(crate) fn start(shard: &mut Shard, request: Request, body: TxnOffsetCommitRequest) -> Step {
    let mut shape: Shape = Vec::with_capacity(body.topics.len());
    let mut topics = Vec::new();
    let caller = Caller::of(shard, &request);
    let allowed = caller
        .may(shard, Operation::Write, ResourceType::TransactionalId, &body.transactional_id)
        .and_then(|()| caller.may(shard, Operation::Read, ResourceType::Group, &body.group_id));
    for mut topic in body.topics {
        let may = allowed
            .and_then(|()| resolve_name(shard, &request, &mut topic))
            .and_then(|()| caller.may(shard, Operation::Read, ResourceType::Topic, &topic.name));
        let (known, errors) = known(shard, may, &topic);
        shape.push((topic.name, topic.topic_id, errors));
        topics.extend((!known.partitions.is_empty()).then_some(known));
    }
    if topics.is_empty() {
        // Without a valid partition, the group is not added to the transaction.
        return respond(shard, &request, shape, Ok(OffsetCommitReply { topics: Vec::new() }));
    }
    if body.group_id.is_empty() {
        return respond(shard, &request, shape, Err(ErrorCode::INVALID_GROUP_ID));
    }
    let producer = producer(body.producer_id, body.producer_epoch);
    let commit = OffsetCommit {
        group: body.group_id.detached(),
        generation: Generation(body.generation_id),
        member: body.member_id.detached(),
        instance: body.group_instance_id.as_ref().map(Text::detached),
        knows_group_id_not_found: request.version >= 6,
        transaction: Some(producer),
        topics,
        ..OffsetCommit::default()
    };
    let Some(partition) = Groups::partition(&shard.context, &body.group_id) else {
        return respond(shard, &request, shape, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    };
    let index = partition.partition;
    let shard_op = move |verified, command: OffsetCommit| ShardOp::Group {
        partition: index,
        command: Box::new(Command::OffsetCommit(command)),
        verified,
    };
    let id = body.transactional_id;
    Step::one(shard_op(None, commit.clone()), move |shard, outcome| {
        let Outcome::Unverified { question, .. } = outcome else {
            return respond(shard, &request, shape, reply(outcome));
        };
        let how = if request.version >= 5 { Joining::Add } else { Joining::Verify };
        let place = (Text::from_static(CONSUMER_OFFSETS), index);
        join(shard, (&id, producer), [place.clone()].into(), how, move |shard, code| match code(&place) {
            ErrorCode::NONE => Step::one(shard_op(Some(question), commit), move |shard, outcome| {
                respond(shard, &request, shape, reply(outcome))
            }),
            code => {
                let code = as_known(&request, code);
                respond(shard, &request, shape, Err(code))
            }
        })
    })
}

fn resolve_name(shard: &Shard, request: &Request, topic: &mut TxnOffsetCommitRequestTopic) -> Result<(), ErrorCode> {
    if request.version >= 6 {
        topic.name = shard.topic_name(topic.topic_id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
    }
    Ok(())
}

/// The client's error for a transaction coordinator error. Older clients do not retry all transient errors.
fn as_known(request: &Request, code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
        ErrorCode::NETWORK_EXCEPTION | ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR => {
            ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        }
        ErrorCode::CONCURRENT_TRANSACTIONS if request.version < 5 => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode::TRANSACTION_ABORTABLE if request.version < 4 => ErrorCode::INVALID_TXN_STATE,
        other => other,
    }
}

fn reply(outcome: Outcome) -> Result<OffsetCommitReply, ErrorCode> {
    match outcome {
        Outcome::Group(Reply::OffsetCommit(reply)) => Ok(reply),
        other => Err(other.into_failure().0),
    }
}

/// The partitions that exist, and the error so far of every requested one.
fn known(
    shard: &Shard,
    may: Result<(), ErrorCode>,
    topic: &TxnOffsetCommitRequestTopic,
) -> (CommitTopic, Vec<(i32, ErrorCode)>) {
    let found = shard.context.image.topic_by_name(&topic.name);
    let count = found.map_or(0, |found| found.partition_count());
    let commit = |part: &TxnOffsetCommitRequestPartition| CommitPartition {
        partition: PartitionIndex(part.partition_index),
        offset: Offset(part.committed_offset),
        leader_epoch: LeaderEpoch(part.committed_leader_epoch),
        metadata: part.committed_metadata.as_ref().map(Text::detached).unwrap_or_default(),
        committed_at: None,
    };
    let exists = |part: &&TxnOffsetCommitRequestPartition| may.is_ok() && (0..count).contains(&part.partition_index);
    let partitions = topic.partitions.iter().filter(exists).map(commit).collect();
    let errors = topic.partitions.iter().map(|part| {
        let code =
            if exists(&part) { ErrorCode::NONE } else { may.err().unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) };
        (part.partition_index, code)
    });
    let id = found.map_or(TopicId::ZERO, |found| found.id);
    (CommitTopic { name: topic.name.detached(), id, partitions }, errors.collect())
}

fn respond(shard: &mut Shard, request: &Request, shape: Shape, reply: Result<OffsetCommitReply, ErrorCode>) -> Step {
    let code = |topic: &Text, index: i32| match &reply {
        Err(code) => *code,
        Ok(reply) => {
            let parts = reply.topics.iter().filter(|known| known.name == *topic).flat_map(|known| &known.partitions);
            let found = parts.into_iter().find(|(known, _)| known.0 == index);
            found.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |(_, code)| *code)
        }
    };
    let mut part = |topic: &Text, (partition_index, known): (i32, ErrorCode)| {
        let mut error_code = if known.is_ok() { code(topic, partition_index) } else { known };
        if error_code == ErrorCode::COORDINATOR_LOAD_IN_PROGRESS && request.version < 2 {
            // Producers of these versions do not retry it.
            error_code = ErrorCode::COORDINATOR_NOT_AVAILABLE;
        }
        shard.context.metrics.error(request.key, error_code);
        TxnOffsetCommitResponsePartition { partition_index, error_code, ..Default::default() }
    };
    let topics = shape.into_iter().map(|(name, topic_id, parts)| TxnOffsetCommitResponseTopic {
        partitions: parts.into_iter().map(|known| part(&name, known)).collect(),
        name,
        topic_id,
        ..Default::default()
    });
    let topics = topics.collect();
    request.reply(&TxnOffsetCommitResponse { topics, ..Default::default() })
}
