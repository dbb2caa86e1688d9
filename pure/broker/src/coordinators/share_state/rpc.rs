//! Requests to the share coordinators and partition leaders on other nodes, and their responses.

use super::Call;
use crate::context::Context;
use crate::interface::rpc::{Address, EncodedRpc, GROUP_EPOCH_TAG, Rpc, RpcChannel, RpcError, RpcResult};
use crate::interface::rpc::{decode_result, latest_offsets_request, tagged_fields};
use coordinator::share_state::{Extension, Failure, Op, Reply, State, StateBatch, UNKNOWN_COUNT};
use std::collections::BTreeMap;
use types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Text, TopicPartition};
use wire::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ListOffsetsRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest, delete_share_group_state_request as delete,
    initialize_share_group_state_request as initialize, read_share_group_state_request as read,
    read_share_group_state_summary_request as summary, write_share_group_state_request as write,
};

/// What a request may take beyond the coordinator's wait for the commit.
const NETWORK_MS: u64 = 5_000;
const LIST_OFFSETS_VERSION: i16 = 7;

/// Each message's module has its own `StateBatch`, with the same fields.
macro_rules! encode_batch {
    ($batch:ident, $module:ident) => {
        $module::StateBatch {
            first_offset: $batch.first_offset.0,
            last_offset: $batch.last_offset.0,
            delivery_state: $batch.delivery_state,
            delivery_count: $batch.delivery_count,
            ..Default::default()
        }
    };
}

macro_rules! decode_batch {
    ($batch:ident) => {
        StateBatch {
            first_offset: Offset($batch.first_offset),
            last_offset: Offset($batch.last_offset),
            delivery_state: $batch.delivery_state,
            delivery_count: $batch.delivery_count,
        }
    };
}
pub(crate) use {decode_batch, encode_batch};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Initialize,
    Read,
    Write,
    Delete,
    Summarize,
}

impl Kind {
    pub(super) fn of(op: &Op) -> Kind {
        match op {
            Op::Initialize { .. } => Kind::Initialize,
            Op::Read { .. } => Kind::Read,
            Op::Write(_) => Kind::Write,
            Op::Delete(_) => Kind::Delete,
            Op::Summarize => Kind::Summarize,
        }
    }

    fn version(self) -> i16 {
        match self {
            Kind::Initialize | Kind::Read | Kind::Delete => 0,
            Kind::Write | Kind::Summarize => 1,
        }
    }
}

fn encode_rpc<C: wire::Call>(context: &Context, to: &Address, version: i16, request: &C) -> EncodedRpc {
    let timeout_ms = context.settings.unsigned(setting!("share.coordinator.write.timeout.ms")) + NETWORK_MS;
    Rpc { to, channel: RpcChannel::ShareState, version, request, timeout_ms }.encode(&context.node.peer_name)
}

/// `calls` are of one kind and group, and sorted by topic.
#[expect(clippy::needless_update, reason = "only some of the requests set every field")]
pub(crate) fn encode(context: &Context, to: &Address, kind: Kind, group: &Text, calls: &[Call]) -> EncodedRpc {
    macro_rules! request {
        ($request:ident, $module:ident::$topic:ident, $op:pat => { $($field:ident: $value:expr),* }) => {{
            let partition = |call: &Call| {
                let $op = &call.command.op else { unreachable!("a route has one kind of command") };
                let partition = call.command.key.partition.partition.0;
                $module::PartitionData { partition, $($field: $value,)* ..Default::default() }
            };
            let topic = |calls: &[Call]| $module::$topic {
                topic_id: calls[0].command.key.partition.topic,
                partitions: calls.iter().map(partition).collect(),
                ..Default::default()
            };
            let topics = calls.chunk_by(|a, b| a.command.key.partition.topic == b.command.key.partition.topic);
            let request = $request { group_id: group.clone(), topics: topics.map(topic).collect(), ..Default::default() };
            encode_rpc(context, to, kind.version(), &request)
        }};
    }
    match kind {
        Kind::Initialize => request!(
            InitializeShareGroupStateRequest,
            initialize::InitializeStateData,
            Op::Initialize { state_epoch, start_offset, has_safe_defaults } => {
                state_epoch: *state_epoch,
                start_offset: start_offset.0,
                unknown_tagged_fields: Extension::of_group(*has_safe_defaults).encode()
            }
        ),
        Kind::Read => request!(
            ReadShareGroupStateRequest, read::ReadStateData, Op::Read { leader_epoch } => { leader_epoch: leader_epoch.0 }
        ),
        Kind::Write => request!(WriteShareGroupStateRequest, write::WriteStateData, Op::Write(state) => {
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch.0,
            start_offset: state.start_offset.0,
            delivery_complete_count: state.delivery_complete_count,
            state_batches: state.batches.iter().map(|batch| encode_batch!(batch, write)).collect(),
            unknown_tagged_fields: state.extension.encode()
        }),
        Kind::Delete => request!(DeleteShareGroupStateRequest, delete::DeleteStateData, Op::Delete(epoch) => {
            unknown_tagged_fields: tagged_fields(epoch.map(|epoch| (GROUP_EPOCH_TAG, epoch.to_be_bytes())))
        }),
        Kind::Summarize => {
            request!(ReadShareGroupStateSummaryRequest, summary::ReadStateSummaryData, Op::Summarize => {})
        }
    }
}

/// Pairs each call with its reply.
pub(crate) fn decode(kind: Kind, calls: Vec<Call>, response: RpcResult) -> impl Iterator<Item = (Call, Reply)> {
    let mut replies = decode_replies(kind, response);
    calls.into_iter().map(move |call| {
        let reply = match &mut replies {
            Ok(replies) => replies.remove(&call.command.key.partition).unwrap_or_else(|| {
                Err(Failure::new(ErrorCode::UNKNOWN_SERVER_ERROR, "The share coordinator omitted the partition."))
            }),
            Err(error) => Err(Failure::new(ErrorCode::NETWORK_EXCEPTION, error.to_string())),
        };
        (call, reply)
    })
}

fn decode_replies(kind: Kind, response: RpcResult) -> Result<BTreeMap<TopicPartition, Reply>, RpcError> {
    let mut replies = BTreeMap::new();
    macro_rules! collect {
        ($request:ident, $result:ident => $state:expr) => {
            for topic in decode_result::<$request>(response)?.results {
                for $result in topic.partitions {
                    let reply = match $result.error_code {
                        ErrorCode::NONE => Ok($state),
                        code => Err(Failure { code, message: $result.error_message.as_ref().map(Text::detached) }),
                    };
                    let partition = PartitionIndex($result.partition);
                    replies.insert(TopicPartition { topic: topic.topic_id, partition }, reply);
                }
            }
        };
    }
    match kind {
        Kind::Initialize => collect!(InitializeShareGroupStateRequest, result => None),
        Kind::Read => collect!(ReadShareGroupStateRequest, result => Some(State {
            state_epoch: result.state_epoch,
            leader_epoch: LeaderEpoch::NONE,
            start_offset: Offset(result.start_offset),
            delivery_complete_count: UNKNOWN_COUNT,
            batches: result.state_batches.iter().map(|batch| decode_batch!(batch)).collect(),
            extension: Extension::decode(&result.unknown_tagged_fields),
        })),
        Kind::Write => collect!(WriteShareGroupStateRequest, result => None),
        Kind::Delete => collect!(DeleteShareGroupStateRequest, result => None),
        Kind::Summarize => collect!(ReadShareGroupStateSummaryRequest, result => Some(State {
            state_epoch: result.state_epoch,
            leader_epoch: LeaderEpoch(result.leader_epoch),
            start_offset: Offset(result.start_offset),
            delivery_complete_count: result.delivery_complete_count,
            batches: Vec::new(),
            extension: Extension::default(),
        })),
    }
    Ok(replies)
}

/// ListOffsets for the high watermarks of distinct partitions, given by topic name.
pub(crate) fn encode_end_offsets(context: &Context, to: &Address, partitions: &[(Text, i32)]) -> EncodedRpc {
    encode_rpc(context, to, LIST_OFFSETS_VERSION, &latest_offsets_request(partitions))
}

pub(crate) fn decode_end_offsets(partitions: &[(Text, i32)], response: RpcResult) -> Vec<Result<Offset, ErrorCode>> {
    let mut offsets = BTreeMap::new();
    let response = decode_result::<ListOffsetsRequest>(response);
    for topic in response.into_iter().flat_map(|response| response.topics) {
        for partition in topic.partitions {
            let offset =
                if partition.error_code.is_ok() { Ok(Offset(partition.offset)) } else { Err(partition.error_code) };
            offsets.insert((topic.name.clone(), partition.partition_index), offset);
        }
    }
    partitions
        .iter()
        .map(|partition| offsets.get(partition).copied().unwrap_or(Err(ErrorCode::NETWORK_EXCEPTION)))
        .collect()
}
