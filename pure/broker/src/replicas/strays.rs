//! Stray replicas: partition directories that the cluster metadata does not assign to this broker, usually because the topic
//! was deleted or reassigned while the broker was down. They are renamed as Kafka renames them and reported, never deleted.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use crate::replicas::Replicas;
use crate::replicas::directory_moves::suffixed_dir_name;
use crate::replicas::interrupted_moves::original_name;
use log::{Disk, DynDisk};
use metadata::names::CLUSTER_METADATA;
use types::{PartitionIndex, ShardId, TopicPartition};

const STRAY_DIR_SUFFIX: &str = "-stray";
/// How many directories the health warning names.
const NAMED_MAX: usize = 3;

impl Replicas {
    /// Renames this shard's strays and lists those of earlier runs. Called with the first image, which is up to date.
    pub(crate) fn find_strays(&mut self, context: &mut Context) {
        // A node that is only a controller leaves partition directories alone.
        if context.image.broker(context.node.id).is_none() {
            return;
        }
        for directory in self.online_directories().collect::<Vec<_>>() {
            for name in self.disk(directory).list("").unwrap_or_default() {
                let original = name.strip_suffix(STRAY_DIR_SUFFIX).and_then(|stem| Some(stem.rsplit_once('.')?.0));
                let Some((topic, index)) = parse_dir_name(original.unwrap_or(&name)) else { continue };
                // If the name is assigned here under another topic id, opening that partition renames the directory.
                let partition = context.image.topic_by_name(topic).and_then(|topic| topic.partition(index));
                let is_assigned = partition.is_some_and(|partition| partition.replicas.contains(&context.node.id));
                let is_in_use = original.is_none() && (is_assigned || topic == CLUSTER_METADATA);
                if is_in_use || self.shard_of_dir(context, directory, &name, index) != Some(context.me) {
                    continue;
                }
                if original.is_some() {
                    let path = self.disk(directory).describe(&name);
                    context.log(Level::Warn, format!("found the stray replica {path}; delete it if it is not needed"));
                    self.strays.insert((directory, name));
                } else {
                    self.rename_to_stray(context, directory, &name);
                }
            }
        }
    }

    /// The shard that would host a directory; no other can be creating it. `None` if it is unreadable or holds no log.
    fn shard_of_dir(
        &self,
        context: &Context,
        directory: usize,
        name: &str,
        partition: PartitionIndex,
    ) -> Option<ShardId> {
        match self.stored_topic_id(directory, name).ok()? {
            Some(topic) => Some(context.node.shard_of(TopicPartition { topic, partition })),
            None => self
                .disk(directory)
                .list(name)
                .ok()?
                .iter()
                .any(|file| file.ends_with(".log"))
                .then_some(context.node.first_data_shard()),
        }
    }

    pub(super) fn rename_to_stray(&mut self, context: &mut Context, directory: usize, path: &str) {
        let unique = context.rng.next_u64();
        let (level, text) = rename_to_stray(self.disk(directory), path, unique);
        context.log(level, text);
        self.strays.insert((directory, stray_dir_name(path, unique)));
    }

    /// A warning until the operator has removed the directories.
    pub(super) fn stray_warning(&self) -> Option<HealthIssue> {
        let online = self.strays.iter().filter(|(directory, _)| self.is_online(*directory));
        let mut left = online.filter(|(directory, name)| self.disk(*directory).exists(name));
        let named: Vec<String> =
            left.by_ref().take(NAMED_MAX).map(|(directory, name)| self.disk(*directory).describe(name)).collect();
        let more = if left.next().is_some() { " and more" } else { "" };
        let text =
            format!("stray replicas use disk space; delete them if they are not needed: {}{more}", named.join(", "));
        (!named.is_empty()).then(|| HealthIssue::note("stray_replicas", text))
    }
}

/// Splits a directory name of the form `TOPIC-PARTITION`.
pub(super) fn parse_dir_name(name: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, index) = name.rsplit_once('-')?;
    Some((topic, PartitionIndex(index.parse().ok()?)))
}

/// Renames a partition directory to a stray. Returns the line to log.
pub(crate) fn rename_to_stray(disk: &DynDisk, path: &str, unique: u64) -> (Level, String) {
    let stray = stray_dir_name(path, unique);
    match disk.rename(path, &stray) {
        Ok(()) => {
            let stray = disk.describe(&stray);
            (
                Level::Warn,
                format!(
                    "{path} holds no replica that is assigned here; renamed it to {stray}. Delete it if it is not needed"
                ),
            )
        }
        Err(error) => (Level::Error, format!("failed to rename the stray replica {path}: {error}")),
    }
}

fn stray_dir_name(path: &str, unique: u64) -> String {
    let path = original_name(path).unwrap_or(path);
    let (topic, index) = path.rsplit_once('-').unwrap_or((path, "0"));
    suffixed_dir_name(topic, &format!("-{index}.{unique:016x}{STRAY_DIR_SUFFIX}"))
}
