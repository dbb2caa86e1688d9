//! AssignReplicasToDirs 0: a broker reports the log directory of each replica to the controller (KIP-858).

use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::controller::{Command, Reply};
use types::{ErrorCode, NodeId, PartitionIndex, TopicPartition, Uuid};
use wire::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use wire::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: AssignReplicasToDirsRequest) -> Step {
    let mut assignments = Vec::new();
    for directory in &body.directories {
        for topic in &directory.topics {
            let partition = |index| TopicPartition { topic: topic.topic_id, partition: PartitionIndex(index) };
            assignments.extend(topic.partitions.iter().map(|part| (partition(part.partition_index), directory.id)));
        }
    }
    shard.context.metrics.error(request.key, ErrorCode::NONE);
    let (broker, epoch) = (NodeId(body.broker_id), body.broker_epoch);
    let shard_op = ShardOp::controller(Command::AssignReplicasToDirs { broker, epoch, assignments });
    Step::one(shard_op, move |_, outcome| {
        let response = match outcome {
            Outcome::Controller(Reply::AssignReplicasToDirs(Ok(results))) => {
                AssignReplicasToDirsResponse { directories: grouped(&results), ..Default::default() }
            }
            other => AssignReplicasToDirsResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply(&response)
    })
}

/// Groups the results in request order, in which those of one directory and topic are adjacent.
fn grouped(results: &[(TopicPartition, Uuid, ErrorCode)]) -> Vec<DirectoryData> {
    let mut directories: Vec<DirectoryData> = Vec::new();
    for (partition, id, error_code) in results {
        if directories.last().is_none_or(|last| last.id != *id) {
            directories.push(DirectoryData { id: *id, ..Default::default() });
        }
        let topics = &mut directories.last_mut().expect("one was just made").topics;
        if topics.last().is_none_or(|last| last.topic_id != partition.topic) {
            topics.push(TopicData { topic_id: partition.topic, ..Default::default() });
        }
        let part =
            PartitionData { partition_index: partition.partition.0, error_code: *error_code, ..Default::default() };
        topics.last_mut().expect("one was just made").partitions.push(part);
    }
    directories
}
