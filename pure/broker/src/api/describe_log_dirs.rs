//! DescribeLogDirs 0 to 5: replica sizes and free space per log directory.
//!
//! 2 is flexible, 3 has a top-level error (KIP-784), 4 the sizes of the volume (KIP-827), 5 says whether a directory is
//! cordoned.

use super::{Outcome, Request, Shard, ShardOp, Step};
use log::{Disk, ErrorKind};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, PartitionIndex, Text};
use wire::describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic};
use wire::{DescribeLogDirsRequest, DescribeLogDirsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeLogDirsRequest) -> Step {
    let wanted: Option<BTreeSet<(Text, PartitionIndex)>> = body.topics.map(|topics| {
        let pairs = topics.into_iter().flat_map(|topic| {
            let name = topic.topic;
            topic.partitions.into_iter().map(move |index| (name.clone(), PartitionIndex(index)))
        });
        pairs.collect()
    });
    let shard_ops = shard.context.node.data_shards().map(|shard| ShardOp::Sizes { shard }).collect();
    Step::all(shard_ops, move |shard, outcomes| {
        let mut found: BTreeMap<usize, Topics> = BTreeMap::new();
        let sizes = outcomes.into_iter().filter_map(|outcome| match outcome {
            Outcome::Sizes(sizes) => Some(sizes),
            _ => None,
        });
        for size in sizes.flatten() {
            if wanted.as_ref().is_none_or(|wanted| wanted.contains(&(size.topic.clone(), size.partition))) {
                let topics = found.entry(size.directory).or_default();
                topics.entry(size.topic).or_default().push(DescribeLogDirsPartition {
                    partition_index: size.partition.0,
                    partition_size: i64::try_from(size.size_bytes).unwrap_or(i64::MAX),
                    offset_lag: size.lag,
                    is_future_key: size.is_future,
                    ..Default::default()
                });
            }
        }
        let directories = &shard.replicas.directories;
        let all = (0..directories.iter().len()).filter(|directory| directories[*directory].takes_replicas);
        let results = Vec::from_iter(all)
            .into_iter()
            .map(|directory| result(shard, directory, found.remove(&directory).unwrap_or_default()));
        request.reply(&DescribeLogDirsResponse { results: results.collect(), ..Default::default() })
    })
}

type Topics = BTreeMap<Text, Vec<DescribeLogDirsPartition>>;

fn result(shard: &mut Shard, directory: usize, topics: Topics) -> DescribeLogDirsResult {
    let log_dir = shard.replicas.directories[directory].path.clone();
    let offline =
        |log_dir| DescribeLogDirsResult { error_code: ErrorCode::KAFKA_STORAGE_ERROR, log_dir, ..Default::default() };
    if !shard.replicas.directories.is_online(directory) {
        return offline(log_dir);
    }
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let space = match shard.replicas.directories.disk(directory).space() {
        Err(error) if error.kind == ErrorKind::Failed => {
            shard.replicas.disk_failed(&mut shard.context, directory, &error.message);
            return offline(log_dir);
        }
        space => space.ok(),
    };
    let topic = |(name, partitions)| DescribeLogDirsTopic { name, partitions, ..Default::default() };
    DescribeLogDirsResult {
        is_cordoned: is_cordoned(shard, directory),
        log_dir,
        topics: topics.into_iter().map(topic).collect(),
        total_bytes: space.map_or(-1, |space| bytes(space.total_bytes)),
        usable_bytes: space.map_or(-1, |space| bytes(space.usable_bytes)),
        ..Default::default()
    }
}

/// A cordon ends only when the controller has recorded that, so that a client can wait for it.
fn is_cordoned(shard: &Shard, directory: usize) -> bool {
    let (directory, context) = (&shard.replicas.directories[directory], &shard.context);
    directory.is_cordoned(&context.settings.values)
        || context.image.broker(context.node.id).is_some_and(|it| it.cordoned_directories.contains(&directory.id))
}
