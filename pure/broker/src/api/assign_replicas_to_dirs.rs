//! AssignReplicasToDirs 0: a broker reports the log directory of each replica to the controller (KIP-858).

use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::coordinators::runs;
use ::metadata::controller::{Command, Reply};
use types::{ErrorCode, NodeId, PartitionIndex, TopicPartition, Uuid};
use wire::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use wire::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: AssignReplicasToDirsRequest) -> Step {
    let mut assignments = Vec::new();
    for directory in &body.directories {
        for topic in &directory.topics {
            let partition = |index| TopicPartition { topic: topic.topic_id, partition: PartitionIndex(index) };
            assignments.extend(topic.partitions.iter().map(|part| (partition(part.partition_index), directory.id)));
        }
    }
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
    let part = |&(at, id, error_code): &(TopicPartition, Uuid, ErrorCode)| {
        (id, (at.topic, PartitionData { partition_index: at.partition.0, error_code, ..Default::default() }))
    };
    let topic = |(topic_id, partitions)| TopicData { topic_id, partitions, ..Default::default() };
    let directory = |(id, parts): (Uuid, Vec<_>)| DirectoryData {
        id,
        topics: runs(parts).into_iter().map(topic).collect(),
        ..Default::default()
    };
    runs(results.iter().map(part)).into_iter().map(directory).collect()
}
