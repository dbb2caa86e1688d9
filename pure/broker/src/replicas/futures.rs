//! Finds the future replicas of moves that an earlier run did not finish, and decides which of them can be used.
//!
//! If the original is missing, the copy replaces it only if it had caught up, if the operator gives up the only
//! replica, or if elections do not compare logs and no other replica is in sync. A copy that cannot be used becomes a
//! stray.

use crate::context::Context;
use crate::interface::Level;
use crate::log_dir::{CheckpointRow, Freshness, replica_dirs};
use crate::replicas::directories::Directories;
use crate::replicas::placement::assigned;
use crate::replicas::strays::Strays;
use log::Disk;
use std::collections::BTreeMap;
use types::{Text, TopicPartition};

/// A future replica that is not being copied to.
pub(super) struct Future {
    pub dir_name: String,
    /// Also names its log directory.
    pub stored: CheckpointRow,
}

impl Future {
    /// Whether the metadata names its log directory, which it does once the copy has caught up.
    pub fn has_caught_up(&self, context: &Context, directories: &Directories) -> bool {
        directories.by_id(assigned(context, self.stored.partition)) == Some(self.stored.directory)
    }

    /// A copy that never caught up may hold records whose tombstones the leader has removed, and would hide from a comparison of
    /// logs that the replica is missing. It is used only if no other replica is in sync or compared.
    pub fn is_usable(&self, context: &Context, directories: &Directories) -> bool {
        let partition = self.stored.partition;
        let state = context.image.partition(partition);
        let has_peer = state.is_some_and(|state| state.isr.iter().any(|id| *id != context.node.id));
        !has_peer && !context.compares_logs(partition) || self.has_caught_up(context, directories)
    }

    /// Replaces a missing replica with this copy and returns its row, or makes the copy a stray if it is not usable.
    pub fn promote(
        self,
        context: &mut Context,
        directories: &Directories,
        strays: &mut Strays,
    ) -> Option<CheckpointRow> {
        let CheckpointRow { directory, ref topic, partition, .. } = self.stored;
        if !self.is_usable(context, directories) {
            strays.set_aside(context, directories, directory, &self.dir_name);
            return None;
        }
        let name = replica_dirs::name(topic, partition.partition);
        if let Err(error) = directories.disk(directory).rename(&self.dir_name, &name) {
            context.log(Level::Error, format!("failed to promote a future replica after an interrupted move: {error}"));
            return None;
        }
        context.log(
            Level::Warn,
            format!("{name} is missing; replaced it with {}, which may be incomplete", self.dir_name),
        );
        Some(self.stored)
    }
}

/// This shard's usable future replicas.
pub(super) fn find(
    context: &mut Context,
    directories: &Directories,
    strays: &mut Strays,
) -> BTreeMap<TopicPartition, Future> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for directory in directories.online() {
        for dir_name in directories.disk(directory).list("").unwrap_or_default() {
            let Some((topic, partition)) = identify(context, (directories, strays), directory, &dir_name) else {
                continue;
            };
            let stored = directories.last_row(directory, &topic, partition);
            let stored = CheckpointRow { summary: None, freshness: Freshness::Running, ..stored };
            found.entry(partition).or_default().push(Future { dir_name, stored });
        }
    }
    let mut usable = BTreeMap::new();
    for (partition, copies) in found {
        // Among several copies, only the metadata can tell which move was the last.
        let is_only = copies.len() == 1;
        for copy in copies {
            if is_only || copy.has_caught_up(context, directories) && !usable.contains_key(&partition) {
                usable.insert(partition, copy);
            } else {
                strays.set_aside(context, directories, copy.stored.directory, &copy.dir_name);
            }
        }
    }
    usable
}

/// The partition of this shard that `name` is a future replica of. One without a topic id becomes a stray, as in Kafka.
fn identify(
    context: &mut Context,
    (directories, strays): (&Directories, &mut Strays),
    directory: usize,
    name: &str,
) -> Option<(Text, TopicPartition)> {
    let (topic, partition) = replica_dirs::parse_future(name)?;
    let stored = directories.topic_id(directory, name).ok()?;
    let id = stored.or_else(|| Some(context.image.topic_by_name(topic)?.id));
    let partition = id.map(|topic| TopicPartition { topic, partition });
    if partition.map_or(context.node.first_data_shard(), |it| context.shard_of(it)) != context.me {
        return None;
    }
    // Another shard may have renamed it since it was listed.
    if stored.is_none() && directories.disk(directory).exists(name) {
        strays.set_aside(context, directories, directory, name);
    }
    // A long topic name is shortened in the directory's name.
    let topic = context.image.topic(stored?).map_or_else(|| Text::from(topic), |topic| topic.name.clone());
    Some((topic, partition?))
}
