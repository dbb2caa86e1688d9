//! Removes the replicas of deleted topics and reassigned partitions.

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::Outcome;
use crate::replicas::interrupted_moves::Found;
use crate::replicas::metadata_updates::folder;
use crate::replicas::partitions::State;
use crate::replicas::{Event, Replicas};
use log::Disk;
use metadata::names;
use types::{ErrorCode, TopicPartition};

impl Replicas {
    /// The partition lives here no longer: everyone who waits is told `code`, and its files go.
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
        let found = Found { directory: hosted.directory, folder: folder(topic, partition.partition) };
        self.deleting.insert(partition, found);
        self.finish_deletion(context, partition);
    }

    /// The folder of a partition that is gone goes as soon as no job names files in it.
    pub(crate) fn finish_deletion(&mut self, context: &mut Context, partition: TopicPartition) {
        if !self.deleting.contains_key(&partition) || context.is_worked_on(partition) {
            return;
        }
        let Found { directory, folder } = self.deleting.remove(&partition).expect("it is there");
        if self.is_online(directory) {
            self.remove_folder(context, directory, &folder, partition);
        }
        context.set_timer(context.now.at, Deadline::Names);
    }

    /// A deleted partition's folder is renamed at once, as Kafka does, so that its name is free, and removed elsewhere.
    pub(crate) fn remove_folder(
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
        // Another shard may have made one of that name for a newer topic.
        if matches!(self.topic_of_folder(directory, path), Ok(Some(topic)) if topic != partition.topic) {
            return;
        }
        let doomed = self.doomed_folder(context, partition);
        match disk.rename(path, &doomed) {
            Ok(()) => context.start_job(JobFor::Nobody, Job::RemoveFolder { disk, path: doomed }),
            Err(error) => {
                context.log(Level::Error, format!("failed to rename the directory of a deleted partition: {error}"))
            }
        }
    }
}
