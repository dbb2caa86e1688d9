//! AlterPartition 2 and 3: a leader proposes an ISR change to the controller.
//!
//! 2 uses topic ids, 3 adds broker epochs so that a restarted broker is not mistaken for its previous incarnation
//! (KIP-903).

use super::metadata::ids;
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::coordinators::runs;
use ::metadata::controller::{Command, IsrChange, PartitionState, Reply};
use types::{ErrorCode, LeaderEpoch, NodeId, PartitionIndex, TopicPartition};
use wire::alter_partition_request::PartitionData as RequestPartition;
use wire::alter_partition_response::{PartitionData, TopicData};
use wire::{AlterPartitionRequest, AlterPartitionResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: AlterPartitionRequest) -> Step {
    let changes = body.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|part| {
            let partition = TopicPartition { topic: topic.topic_id, partition: PartitionIndex(part.partition_index) };
            change(partition, part)
        })
    });
    let (broker, epoch) = (NodeId(body.broker_id), body.broker_epoch);
    let shard_op = ShardOp::controller(Command::AlterPartition { broker, epoch, partitions: changes.collect() });
    Step::one(shard_op, move |shard, outcome| {
        let response = match outcome {
            Outcome::Controller(Reply::AlterPartition(Ok(results))) => {
                AlterPartitionResponse { topics: by_topic(results), ..Default::default() }
            }
            other => AlterPartitionResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}

fn change(partition: TopicPartition, part: &RequestPartition) -> IsrChange {
    let known = |epoch: i64| (epoch >= 0).then_some(epoch);
    let with_epochs = part.new_isr_with_epochs.iter();
    let with_epochs = with_epochs.map(|state| (NodeId(state.broker_id), known(state.broker_epoch)));
    let without = part.new_isr.iter().map(|id| (NodeId(*id), None));
    IsrChange {
        partition,
        leader_epoch: LeaderEpoch(part.leader_epoch),
        partition_epoch: part.partition_epoch,
        isr: with_epochs.chain(without).collect(),
        recovering: part.leader_recovery_state > 0,
    }
}

fn by_topic(results: Vec<(TopicPartition, Result<PartitionState, ErrorCode>)>) -> Vec<TopicData> {
    let data = |partition_index, result: Result<PartitionState, ErrorCode>| match result {
        Ok(altered) => PartitionData {
            partition_index,
            leader_id: altered.leader.map_or(-1, |leader| leader.0),
            leader_epoch: altered.leader_epoch.0,
            isr: ids(&altered.isr),
            leader_recovery_state: i8::from(altered.recovering),
            partition_epoch: altered.partition_epoch,
            ..Default::default()
        },
        Err(error_code) => PartitionData { partition_index, error_code, ..Default::default() },
    };
    let topics = runs(results.into_iter().map(|(at, result)| (at.topic, data(at.partition.0, result))));
    topics.into_iter().map(|(topic_id, partitions)| TopicData { topic_id, partitions, ..Default::default() }).collect()
}
