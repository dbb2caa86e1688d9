//! InitializeShareGroupState 0, ReadShareGroupState 0, WriteShareGroupState 0 to 1, DeleteShareGroupState 0 and
//! ReadShareGroupStateSummary 0 to 1 (KIP-932), which brokers send to a share coordinator.
//!
//! 1 has the number of records whose delivery is complete (KIP-1226).

use super::authorization::Caller;
use super::request_limits::refuse_repeats;
use super::{Request, Shard, ShardOp, Step};
use crate::coordinators::share_state::rpc::{decode_batch, encode_batch};
use crate::coordinators::share_state::{partition, reply_of};
use crate::interface::rpc::{GROUP_EPOCH_TAG, tagged};
use crate::interface::share_state;
use ::metadata::acl::Operation;
use coordinator::share_state::{Command, Extension, Failure, Key, Op, Reply, State, StateBatch};
use types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Text, TopicId, TopicPartition};
use wire::{
    Body, delete_share_group_state_response as delete, initialize_share_group_state_response as initialize,
    read_share_group_state_response as read, read_share_group_state_summary_response as summary,
    write_share_group_state_response as write,
};

/// Partitions by topic, each with a value.
type Topics<T> = Vec<(TopicId, Vec<(i32, T)>)>;

/// Defines a handler. The five requests and responses have the same layout, apart from the fields of a partition.
macro_rules! handler {
    (
        $name:ident($request:ident) -> $module:ident::{$response:ident, $topic:ident},
        |$data:ident| $op:expr
        $(, |$result:ident, $state:ident| $fill:block)?
    ) => {
        pub(crate) fn $name(shard: &mut Shard, request: Request, body: wire::$request) -> Step {
            let mut topics = Vec::with_capacity(body.topics.len());
            for topic in &body.topics {
                topics.push((topic.topic_id, topic.partitions.iter().map(|$data| ($data.partition, $op)).collect()));
            }
            start(shard, request, &body.group_id, topics, |topics| {
                let result = |(partition, reply): (i32, Reply)| {
                    let mut result = $module::PartitionResult { partition, error_message: None, ..Default::default() };
                    match reply {
                        $(Ok(Some($state)) => {
                            let $result = &mut result;
                            $fill
                        })?
                        Ok(_) => {}
                        Err(Failure { code, message }) => (result.error_code, result.error_message) = (code, message),
                    }
                    result
                };
                let topic = |(topic_id, replies): (TopicId, Vec<_>)| {
                    let partitions = replies.into_iter().map(result).collect();
                    $module::$topic { topic_id, partitions, ..Default::default() }
                };
                wire::$response { results: topics.into_iter().map(topic).collect(), ..Default::default() }
            })
        }
    };
}

handler! {
    start_initialize(InitializeShareGroupStateRequest)
        -> initialize::{InitializeShareGroupStateResponse, InitializeStateResult},
    |data| Op::Initialize {
        state_epoch: data.state_epoch,
        start_offset: Offset(data.start_offset),
        has_safe_defaults: Extension::decode(&data.unknown_tagged_fields).has_safe_defaults,
    }
}

handler! {
    start_read(ReadShareGroupStateRequest) -> read::{ReadShareGroupStateResponse, ReadStateResult},
    |data| Op::Read { leader_epoch: LeaderEpoch(data.leader_epoch) },
    |result, state| {
        result.state_epoch = state.state_epoch;
        result.start_offset = state.start_offset.0;
        result.state_batches = state.batches.iter().map(|batch| encode_batch!(batch, read)).collect();
        result.unknown_tagged_fields = state.extension.encode();
    }
}

handler! {
    start_write(WriteShareGroupStateRequest) -> write::{WriteShareGroupStateResponse, WriteStateResult},
    |data| Op::Write(State {
        state_epoch: data.state_epoch,
        leader_epoch: LeaderEpoch(data.leader_epoch),
        start_offset: Offset(data.start_offset),
        delivery_complete_count: data.delivery_complete_count,
        batches: data.state_batches.iter().map(|batch| decode_batch!(batch)).collect(),
        extension: Extension::decode(&data.unknown_tagged_fields),
    })
}

handler! {
    start_delete(DeleteShareGroupStateRequest) -> delete::{DeleteShareGroupStateResponse, DeleteStateResult},
    |data| Op::Delete(tagged(&data.unknown_tagged_fields, GROUP_EPOCH_TAG).map(i32::from_be_bytes))
}

handler! {
    start_read_summary(ReadShareGroupStateSummaryRequest)
        -> summary::{ReadShareGroupStateSummaryResponse, ReadStateSummaryResult},
    |data| Op::Summarize,
    |result, state| {
        result.state_epoch = state.state_epoch;
        result.leader_epoch = state.leader_epoch.0;
        result.start_offset = state.start_offset.0;
        result.delivery_complete_count = state.delivery_complete_count;
    }
}

fn start<M: Body + 'static>(
    shard: &mut Shard,
    request: Request,
    group: &Text,
    topics: Topics<Op>,
    response: fn(Topics<Reply>) -> M,
) -> Step {
    let allowed = Caller::of(shard, &request).may_on_cluster(shard, Operation::ClusterAction);
    let may_be_empty = request.key == wire::ApiKey::InitializeShareGroupState;
    if allowed.is_ok() && (group.is_empty() || !may_be_empty && topics.iter().any(|(_, ops)| ops.is_empty())) {
        return request.reply(&response(Vec::new()));
    }
    let partitions = topics.iter().flat_map(|(topic, ops)| ops.iter().map(move |(index, _)| (*topic, *index)));
    if let Some(refused) = refuse_repeats(&request, partitions) {
        return refused;
    }
    let (mut layout, mut shard_ops) = (Vec::with_capacity(topics.len()), Vec::new());
    for (topic, ops) in topics {
        layout.push((topic, ops.iter().map(|(index, _)| *index).collect::<Vec<_>>()));
        for (index, op) in ops {
            let key =
                Key { group: group.clone(), partition: TopicPartition { topic, partition: PartitionIndex(index) } };
            shard_ops.push(local_op(shard, Command { key, op }).where_allowed(allowed));
        }
    }
    Step::all(shard_ops, move |shard, outcomes| {
        let mut replies = outcomes.into_iter().map(reply_of).inspect(|reply| {
            let code = reply.as_ref().map_or_else(|failure| failure.code, |_| ErrorCode::NONE);
            shard.context.metrics.error(request.key, code);
        });
        let topic = |(topic, indexes): (TopicId, Vec<i32>)| (topic, indexes.into_iter().zip(&mut replies).collect());
        request.reply(&response(layout.into_iter().map(topic).collect()))
    })
}

fn local_op(shard: &Shard, command: Command) -> ShardOp {
    if command.key.group.len() > types::limits::GROUP_TEXT_BYTES_MAX {
        return ShardOp::refused(ErrorCode::INVALID_GROUP_ID, String::new());
    }
    match partition(&shard.context, &command.key) {
        Some(at) => ShardOp::ShareState(Box::new(share_state::Op::Local { partition: at.partition, command })),
        None => ShardOp::refused(ErrorCode::NOT_COORDINATOR, String::new()),
    }
}
