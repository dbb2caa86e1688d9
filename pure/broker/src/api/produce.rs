//! Produce 3 to 13 (0 to 2 are advertised for librdkafka's sake and fail with UNSUPPORTED_VERSION).
//!
//! 5 returns the log start offset, 8 errors of single records (KIP-467), 9 is flexible, 10 hints at a new leader
//! (KIP-951), 11 and 12 belong to transactions (KIP-890), 13 names topics by id (KIP-516).

use super::authorization::Caller;
use super::leader_hints::Leaders;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step, produce_in_transaction, racks, reached};
use crate::api::endpoints::Reachable;
use crate::interface::Frame;
use crate::interface::operation::{Acknowledge, Claim};
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::names::is_internal;
use ::metadata::quotas::Limit;
use bytes::Bytes;
use record::{Codec, Header, Rejected};
use types::codec::{DecodeError, Reader, Writer};
use types::fair_share::{self, Application};
use types::memory::Pool;
use types::{ErrorCode, PartitionIndex, Text, TopicId};
use wire::produce_request::TopicProduceData;
use wire::produce_response::{BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse};
use wire::{ProduceRequest, ProduceResponse, Records};

/// The client id by which Kafka's own tools may write to internal topics.
const ADMIN_CLIENT: &str = "__admin_client";

/// One topic's requested partitions, so that the response has the same shape.
struct RequestedTopic {
    name: Text,
    id: TopicId,
    partitions: Vec<i32>,
}

pub(crate) fn start(shard: &mut Shard, request: Request, body: Reader) -> Result<Step, DecodeError> {
    if request.version < 3 {
        super::refuse_version(shard, &request, super::Cause::MessageFormat);
        return reject_old_version(&request, body);
    }
    let produce: ProduceRequest = request.decode(body)?;
    let claim = produce_in_transaction::claim(shard, &request, produce.transactional_id.as_ref());
    shard.throttler().charge(&request, Limit::Produce, request.bytes as u64);
    racks::count_produced(shard, &request, &produce);
    shard.replicas.space.check_min_free_bytes(&mut shard.context, &shard.replicas.directories);
    let caller = Caller::of(shard, &request);
    let refusal = refuse(shard, &caller, &produce);
    let deadline = shard.context.now.at.plus_ms(u64::try_from(produce.timeout_ms).unwrap_or(0));
    let acknowledge = (produce.acks != 0).then_some(Acknowledge {
        all: produce.acks == -1,
        by: deadline,
        request_bytes: Some(request.bytes),
        application: application(shard, &request),
    });
    let acks = produce.acks;
    let mut shard_ops = Vec::new();
    let mut shape = Vec::with_capacity(produce.topic_data.len());
    for topic in produce.topic_data {
        let partitions = topic.partition_data.iter().map(|data| data.index).collect();
        let TopicProduceData { name, topic_id, partition_data, .. } = topic;
        for data in partition_data {
            shard_ops.push(match &refusal {
                Some((code, message)) => ShardOp::refused(*code, message.clone()),
                None => {
                    let origin = (&request, &caller);
                    produce_op(shard, origin, topic_id, &name, data.index, data.records, (acks, acknowledge, claim))
                }
            });
        }
        shape.push(RequestedTopic { name, id: topic_id, partitions });
    }
    let Some(id) = produce.transactional_id.filter(|_| claim != Claim::None) else {
        return Ok(Step::all(shard_ops, move |shard, outcomes| finish(shard, &request, acks, shape, outcomes)));
    };
    let partition = |shard_op: &ShardOp| match shard_op {
        ShardOp::Partition { partition, .. } => Some(*partition),
        _ => None,
    };
    let partitions: Vec<_> = shard_ops.iter().map(partition).collect();
    Ok(Step::all(shard_ops, move |shard, outcomes| {
        let original = request.clone();
        produce_in_transaction::verify(
            shard,
            &request,
            &id,
            acknowledge,
            &partitions,
            outcomes,
            move |shard, outcomes| finish(shard, &original, acks, shape, outcomes),
        )
    }))
}

fn application(shard: &Shard, request: &Request) -> Application {
    match fair_share::is_scarce(&shard.context.node.memory, Pool::Producers) {
        true => Application::of(&request.requester(shard).principal, request.client_id.as_deref().unwrap_or_default()),
        false => Application::default(),
    }
}

/// The error of the request as a whole, if any.
fn refuse(shard: &Shard, caller: &Caller, body: &ProduceRequest) -> Option<(ErrorCode, String)> {
    let batches =
        body.topic_data.iter().flat_map(|topic| &topic.partition_data).filter_map(|data| match &data.records {
            Some(Records::Bytes(records)) => Some(records),
            Some(Records::External { .. }) | None => None,
        });
    // A transaction that no coordinator ends would block `read_committed` consumers forever.
    let (code, message) = match &body.transactional_id {
        Some(id) => match caller.may(shard, Operation::Write, ResourceType::TransactionalId, id) {
            Ok(()) => return None,
            Err(code) => (code, "not authorized to write with this transactional id"),
        },
        None => (
            ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            "a batch is transactional, but the request has no transactional id",
        ),
    };
    batches.into_iter().any(|records| is_transactional(records)).then(|| (code, message.to_owned()))
}

fn produce_op(
    shard: &Shard,
    (request, caller): (&Request, &Caller),
    id: TopicId,
    name: &Text,
    index: i32,
    records: Option<Records>,
    (acks, acknowledge, claim): (i16, Option<Acknowledge>, Claim),
) -> ShardOp {
    let index = PartitionIndex(index);
    let resolved = match request.version {
        13.. => caller.may_by_id(shard, Operation::Write, id).and_then(|()| shard.resolve_id(id, index)),
        _ => {
            caller.may(shard, Operation::Write, ResourceType::Topic, name).and_then(|()| shard.resolve(id, name, index))
        }
    };
    let partition = match resolved {
        Ok(partition) => partition,
        Err(code) => return ShardOp::refused(code, String::new()),
    };
    let internal = shard.context.image.topic(partition.topic).is_some_and(|topic| is_internal(&topic.name));
    if internal && request.client_id.as_deref() != Some(ADMIN_CLIENT) {
        let message = "cannot produce to an internal topic".to_owned();
        return ShardOp::refused(ErrorCode::INVALID_TOPIC_EXCEPTION, message);
    }
    let Some(Records::Bytes(records)) = records else {
        return ShardOp::refused(ErrorCode::INVALID_RECORD, "the request has no records for this partition".to_owned());
    };
    if let Err(refused) = inspect(request.version, &records) {
        return ShardOp::refused(refused.code, refused.message);
    }
    // The records are validated before `acks`, as in Kafka.
    if !(-1..=1).contains(&acks) {
        let message = format!("acks must be -1 (all), 0 or 1, not {acks}");
        return ShardOp::refused(ErrorCode::INVALID_REQUIRED_ACKS, message);
    }
    if let Some(why) = shard.replicas.space.lacks_space(&shard.context, partition) {
        return ShardOp::refused(ErrorCode::KAFKA_STORAGE_ERROR, why);
    }
    ShardOp::Partition { partition, op: PartitionOp::Produce { records, acknowledge, claim } }
}

/// The checks that need no partition state: a producer sends exactly one batch.
fn inspect(version: i16, records: &[u8]) -> Result<(), Rejected> {
    // Invalid offsets are left to the partition, whose error includes its log start offset.
    let header = Header::parse_lenient(records)?;
    // Clients of version 6 and older cannot read zstd (KIP-110).
    if version < 7 && header.size_bytes() <= records.len() && header.attributes.codec() == Ok(Codec::Zstd) {
        let message = "zstd compression requires Produce version 7 or newer";
        return Err(Rejected::new(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE, message));
    }
    if header.size_bytes() != records.len() {
        let message = "a produce request must contain exactly one complete record batch per partition";
        return Err(Rejected::new(ErrorCode::INVALID_RECORD, message));
    }
    Ok(())
}

fn is_transactional(records: &[u8]) -> bool {
    Header::parse(records).is_ok_and(|header| header.attributes.is_transactional())
}

fn finish(shard: &mut Shard, request: &Request, acks: i16, shape: Vec<RequestedTopic>, outcomes: Vec<Outcome>) -> Step {
    let mut outcomes = outcomes.into_iter();
    let mut failed = None;
    let mut leaders = Leaders::default();
    let mut responses = Vec::with_capacity(shape.len());
    for topic in shape {
        let mut partition_responses = Vec::with_capacity(topic.partitions.len());
        for index in topic.partitions {
            let mut response = partition_response(index, outcomes.next().unwrap_or(Outcome::Pending));
            if !response.error_code.is_ok() {
                if let Ok(partition) = shard.resolve(topic.id, &topic.name, PartitionIndex(index))
                    && let Some((id, epoch)) =
                        leaders.hint(shard, request.slot.connection, partition, response.error_code)
                {
                    response.current_leader.leader_id = id;
                    response.current_leader.leader_epoch = epoch;
                }
                shard.context.metrics.error(request.key, response.error_code);
                failed = Some(response.error_code);
            }
            partition_responses.push(response);
        }
        responses.push(TopicProduceResponse {
            name: topic.name,
            topic_id: topic.id,
            partition_responses,
            ..Default::default()
        });
    }
    match (acks, failed) {
        // With acks=0 a closed connection is the only way to tell the producer to look for the right leader.
        (0, Some(code)) => Step::Close(format!("a produce request with acks=0 failed: {code}")),
        (0, None) => Step::Silent,
        _ => {
            let node_endpoints =
                leaders.into_brokers().map(|broker| reached!(broker, NodeEndpoint { node_id })).collect();
            let throttle_time_ms = shard.throttler().wait_ms(request);
            request.reply(&ProduceResponse { responses, throttle_time_ms, node_endpoints, ..Default::default() })
        }
    }
}

fn partition_response(index: i32, outcome: Outcome) -> PartitionProduceResponse {
    let mut response = PartitionProduceResponse {
        index,
        base_offset: -1,
        log_append_time_ms: -1,
        log_start_offset: -1,
        ..Default::default()
    };
    match outcome {
        Outcome::Produced(appended) => {
            response.base_offset = appended.base_offset.0;
            response.log_append_time_ms = appended.log_append_time.0;
            response.log_start_offset = appended.log_start_offset.0;
        }
        Outcome::Rejected { rejected, log_start_offset } => {
            response.log_start_offset = log_start_offset.map_or(-1, |offset| offset.0);
            response.error_code = rejected.code;
            response.error_message = Some(Text::from(rejected.message));
            let entry = |(batch_index, message): (i32, String)| BatchIndexAndErrorMessage {
                batch_index,
                batch_index_error_message: Some(Text::from(message)),
                ..Default::default()
            };
            response.record_errors = rejected.record_errors.into_iter().map(entry).collect();
        }
        other => (response.error_code, response.error_message) = other.into_response_error(),
    }
    response
}

/// Versions 0 to 2, which Kafka no longer defines: every partition gets UNSUPPORTED_VERSION, in their response format.
fn reject_old_version(request: &Request, mut body: Reader) -> Result<Step, DecodeError> {
    let (_acks, _timeout_ms) = (body.i16()?, body.i32()?);
    let mut writer = Writer::default();
    writer.i32(0);
    writer.i32(request.correlation_id);
    let topics = body.array(false)?;
    writer.length(false, Some(topics));
    for _ in 0..topics {
        writer.text(false, &body.text(false)?);
        let partitions = body.array(false)?;
        writer.length(false, Some(partitions));
        for _ in 0..partitions {
            writer.i32(body.i32()?);
            body.nullable_bytes(false)?;
            writer.i16(ErrorCode::UNSUPPORTED_VERSION.0);
            writer.i64(-1);
            if request.version >= 2 {
                writer.i64(-1);
            }
        }
    }
    if request.version >= 1 {
        writer.i32(0);
    }
    let length = i32::try_from(writer.buffer.len() - 4).expect("the response is less than four times its request");
    writer.buffer[..4].copy_from_slice(&length.to_be_bytes());
    Ok(Step::Reply(Frame::of(Bytes::from(writer.buffer))))
}
