//! Finds the future replicas of moves that an earlier run did not finish, and decides which of them can be used.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::replicas::metadata_updates::{Placed, dir_name};
use crate::replicas::strays::parse_dir_name;
use crate::replicas::{FUTURE_DIR_SUFFIX, Replicas};
use log::Disk;
use std::collections::BTreeMap;
use types::TopicPartition;

/// A future replica that an earlier run left behind.
pub(crate) struct Found {
    pub directory: usize,
    pub dir_name: String,
}

/// The `TOPIC-PARTITION` part of a future replica's directory name.
pub(super) fn original_name(future: &str) -> Option<&str> {
    Some(future.strip_suffix(FUTURE_DIR_SUFFIX)?.rsplit_once('.')?.0)
}

impl Replicas {
    /// This shard's future replicas. Also finishes the deletions of earlier runs.
    pub(super) fn find_futures(&mut self, context: &mut Context) -> BTreeMap<TopicPartition, Found> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for directory in self.online_directories().collect::<Vec<_>>() {
            for name in self.disk(directory).list("").unwrap_or_default() {
                if name.ends_with(log::DELETED_FOLDER) && context.me == context.node.first_data_shard() {
                    let disk = self.disk(directory).clone();
                    context.start_job(JobFor::Nobody, Job::RemoveFolder { disk, path: name });
                } else if let Some(partition) = self.identify_future(context, directory, &name) {
                    found.entry(partition).or_default().push(Found { directory, dir_name: name });
                }
            }
        }
        let mut usable = BTreeMap::new();
        for (partition, copies) in found {
            // Among several copies, only the metadata can tell which move was the last.
            let is_only = copies.len() == 1;
            for copy in copies {
                if is_only || self.is_copy_assigned(context, partition, &copy) && !usable.contains_key(&partition) {
                    usable.insert(partition, copy);
                } else {
                    self.rename_to_stray(context, copy.directory, &copy.dir_name);
                }
            }
        }
        usable
    }

    /// The partition of this shard that `name` is a future replica of. One without a topic id becomes a stray, as in Kafka.
    fn identify_future(&mut self, context: &mut Context, directory: usize, name: &str) -> Option<TopicPartition> {
        let (topic, partition) = parse_dir_name(original_name(name)?)?;
        let stored = self.stored_topic_id(directory, name).ok()?;
        let id = stored.or_else(|| Some(context.image.topic_by_name(topic)?.id));
        let partition = id.map(|topic| TopicPartition { topic, partition });
        if partition.map_or(context.node.first_data_shard(), |it| context.node.shard_of(it)) != context.me {
            return None;
        }
        // Another shard may have renamed it since it was listed.
        if stored.is_none() && self.disk(directory).exists(name) {
            self.rename_to_stray(context, directory, name);
        }
        stored.and(partition)
    }

    /// Whether the metadata names the copy's log directory, which it does once the copy has caught up.
    fn is_copy_assigned(&self, context: &Context, partition: TopicPartition, copy: &Found) -> bool {
        let assigned = self.assigned(context, partition);
        !assigned.is_zero() && assigned == self.directories[copy.directory].id
    }

    /// Replaces a missing replica with its future replica, and returns its log directory.
    ///
    /// A copy that never caught up may hold records whose tombstones the leader has removed. It is used only if no other replica
    /// is in sync.
    pub(super) fn promote_future(&mut self, context: &mut Context, place: &Placed) -> Option<usize> {
        self.place(context, place.partition).ok()?;
        let copy = self.futures.remove(&place.partition)?;
        let partition = context.image.partition(place.partition);
        let has_peer = partition.is_some_and(|partition| partition.isr.iter().any(|id| *id != context.node.id));
        if has_peer && !self.is_copy_assigned(context, place.partition, &copy) {
            self.rename_to_stray(context, copy.directory, &copy.dir_name);
            return None;
        }
        let path = dir_name(&place.topic, place.partition.partition);
        match self.disk(copy.directory).rename(&copy.dir_name, &path) {
            Ok(()) => {
                context.log(
                    Level::Warn,
                    format!("{path} is missing; replaced it with {}, which may be incomplete", copy.dir_name),
                );
                Some(copy.directory)
            }
            Err(error) => {
                context.log(
                    Level::Error,
                    format!("failed to promote a future replica after an interrupted move: {error}"),
                );
                None
            }
        }
    }

    /// Deletes the copies of replicas that are no longer hosted here, unless an offline log directory may hold the original.
    pub(super) fn forget_futures(&mut self, context: &mut Context) {
        let all_online = self.failed.is_empty();
        let useless = |partition: &TopicPartition| all_online && !self.partitions.hosted.contains_key(partition);
        let useless: Vec<TopicPartition> = self.futures.keys().copied().filter(useless).collect();
        for partition in useless {
            let Found { directory, dir_name } = self.futures.remove(&partition).expect("it was just listed");
            self.remove_replica_dir(context, directory, &dir_name, partition);
        }
    }
}
