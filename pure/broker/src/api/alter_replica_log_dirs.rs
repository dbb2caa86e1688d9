//! AlterReplicaLogDirs 0 to 2: moves replicas between this broker's log directories (KIP-113). 2 is flexible.
//!
//! Responds once the move has started; DescribeLogDirs shows its progress. As in Kafka, a request for a replica that is
//! not here fails, but its directory is remembered for a later reassignment.

use super::authorization::Caller;
use super::{PartitionOp, Request, Shard, ShardOp, Step};
use ::metadata::acl::Operation;
use std::collections::BTreeMap;
use types::{ErrorCode, PartitionIndex, Text, Uuid};
use wire::alter_replica_log_dirs_response::{AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult};
use wire::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: AlterReplicaLogDirsRequest) -> Step {
    let allowed = Caller::of(shard, &request).may_on_cluster(shard, Operation::Alter);
    let mut named = Vec::new();
    let mut shard_ops = Vec::new();
    for wanted in &body.dirs {
        let path = wanted.path.trim_end_matches('/');
        let directory = shard.replicas.directories.iter().position(|known| known.path.trim_end_matches('/') == path);
        let directory = directory.filter(|directory| shard.replicas.directories[*directory].takes_replicas);
        for topic in &wanted.topics {
            for index in &topic.partitions {
                named.push((topic.name.detached(), *index));
                let resolved = shard.resolve(Uuid::ZERO, &topic.name, PartitionIndex(*index));
                let shard_op = match directory {
                    None => ShardOp::refused(ErrorCode::LOG_DIR_NOT_FOUND, String::new()),
                    Some(directory)
                        if shard.replicas.directories[directory].is_cordoned(&shard.context.settings.values) =>
                    {
                        ShardOp::refused(
                            ErrorCode::INVALID_REPLICA_ASSIGNMENT,
                            format!("Log directory {path} is cordoned"),
                        )
                    }
                    Some(directory) => ShardOp::of_partition(resolved, PartitionOp::MoveTo { directory }),
                };
                shard_ops.push(shard_op.where_allowed(allowed));
            }
        }
    }
    Step::all(shard_ops, move |shard, outcomes| {
        let mut topics: BTreeMap<Text, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
        for ((topic, partition_index), outcome) in named.into_iter().zip(outcomes) {
            let error_code = outcome.into_error_code();
            shard.context.metrics.error(request.key, error_code);
            let result = AlterReplicaLogDirPartitionResult { partition_index, error_code, ..Default::default() };
            topics.entry(topic).or_default().push(result);
        }
        let topic =
            |(topic_name, partitions)| AlterReplicaLogDirTopicResult { topic_name, partitions, ..Default::default() };
        let results = topics.into_iter().map(topic).collect();
        request.reply(&AlterReplicaLogDirsResponse { results, ..Default::default() })
    })
}
