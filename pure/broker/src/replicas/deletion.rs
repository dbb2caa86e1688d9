//! Removes the directories of replicas that were deleted, reassigned or moved.
//!
//! A topic that is deleted and created again may be on two shards, one of which sees the deletion late. So a directory
//! is removed only if it has the deleted topic's id and no job uses it, and the new partition waits until then.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::replicas::directories::Directories;
use log::Disk;
use types::TopicPartition;

/// Renames a replica's directory at once to free its name, as Kafka does, and removes it in a job. Does nothing in an offline log
/// directory.
pub(super) fn remove_replica_dir(
    context: &mut Context,
    directories: &Directories,
    directory: usize,
    name: &str,
    partition: TopicPartition,
) {
    if !directories.is_online(directory) || !directories.disk(directory).exists(name) {
        return;
    }
    // Another shard may have created a directory of that name for a newer topic.
    if matches!(directories.topic_id(directory, name), Ok(Some(topic)) if topic != partition.topic) {
        return;
    }
    let (disk, path) = (directories.disk(directory).clone(), deleted_name(context, partition));
    match disk.rename(name, &path) {
        Ok(()) => context.start_job(JobFor::Nobody, Job::RemoveFolder { disk, path }),
        Err(error) => {
            context.log(Level::Error, format!("failed to rename the directory of a deleted partition: {error}"))
        }
    }
}

/// The name of a replica's directory that awaits deletion.
pub(super) fn deleted_name(context: &mut Context, partition: TopicPartition) -> String {
    let unique = context.rng.next_u64();
    format!("{}-{}.{unique:016x}{}", partition.topic, partition.partition, log::DELETED_DIRECTORY_SUFFIX)
}

/// One shard does it for all.
pub(super) fn finish_earlier_deletions(context: &mut Context, directories: &Directories) {
    if context.me != context.node.first_data_shard() {
        return;
    }
    for disk in directories.online().map(|directory| directories.disk(directory)) {
        for path in
            disk.list("").unwrap_or_default().into_iter().filter(|name| name.ends_with(log::DELETED_DIRECTORY_SUFFIX))
        {
            context.start_job(JobFor::Nobody, Job::RemoveFolder { disk: disk.clone(), path });
        }
    }
}
