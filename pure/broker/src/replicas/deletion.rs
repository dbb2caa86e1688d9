//! Removes the replicas of deleted topics and reassigned partitions.

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::Outcome;
use crate::replicas::interrupted_moves::Found;
use crate::replicas::metadata_updates::dir_name;
use crate::replicas::partitions::State;
use crate::replicas::{Event, Replicas};
use log::Disk;
use metadata::names;
use types::{ErrorCode, TopicPartition};

impl Replicas {
    /// Stops hosting a partition: fails its waiters with `code` and deletes its files.
    pub(super) fn drop_partition(&mut self, context: &mut Context, partition: TopicPartition, code: ErrorCode) {
        let Some(hosted) = self.partitions.remove(partition) else {
            return;
        };
        let topic = &hosted.topic;
        self.backpressure.note_role_change();
        self.forget_remote(partition);
        self.refresh_health(context, partition);
        self.unrecovered.remove(&partition);
        self.preferred.remove(&partition);
        self.events.push(Event::Follows { partition, leader: None });
        self.drop_move(context, partition, code);
        match hosted.state {
            State::Open(mut replica) => {
                replica.resign(code);
                replica.take_fired(&mut self.partitions.fired);
            }
            State::Opening { parked, .. } => {
                context.done.extend(parked.into_iter().map(|(_, to)| (to, Outcome::refused(code, ""))));
            }
        }
        self.touch(partition);
        if names::is_internal(topic) {
            self.events.push(Event::Coordinates { partition, leads: false });
        }
        let found = Found { directory: hosted.directory, dir_name: dir_name(topic, partition.partition) };
        self.deleting.insert(partition, found);
        self.finish_deletion(context, partition);
    }

    /// Removes the directory of a dropped partition once no job refers to its files.
    pub(crate) fn finish_deletion(&mut self, context: &mut Context, partition: TopicPartition) {
        if !self.deleting.contains_key(&partition) || context.has_running_job(partition) {
            return;
        }
        let Found { directory, dir_name } = self.deleting.remove(&partition).expect("it is there");
        if self.is_online(directory) {
            self.remove_replica_dir(context, directory, &dir_name, partition);
        }
        context.set_timer(context.now.at, Deadline::Names);
    }

    /// Renames a deleted partition's directory at once to free its name, as Kafka does, and removes it in a job.
    pub(crate) fn remove_replica_dir(
        &mut self,
        context: &mut Context,
        directory: usize,
        path: &str,
        partition: TopicPartition,
    ) {
        let disk = self.disk(directory).clone();
        if !disk.exists(path) {
            return;
        }
        // Another shard may have created a directory of that name for a newer topic.
        if matches!(self.stored_topic_id(directory, path), Ok(Some(topic)) if topic != partition.topic) {
            return;
        }
        let deleted_name = self.deleted_dir_name(context, partition);
        match disk.rename(path, &deleted_name) {
            Ok(()) => context.start_job(JobFor::Nobody, Job::RemoveFolder { disk, path: deleted_name }),
            Err(error) => {
                context.log(Level::Error, format!("failed to rename the directory of a deleted partition: {error}"))
            }
        }
    }
}
