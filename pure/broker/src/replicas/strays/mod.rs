//! Stray replicas: partition directories that the cluster metadata does not assign to this broker, usually because the topic
//! was deleted or reassigned while the broker was down. They are renamed as Kafka renames them and reported.
//! `obsolete` deletes those whose records the partition is known to have.

mod log_end;
mod obsolete;

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use crate::log_dir::replica_dirs;
use crate::replicas::directories::Directories;
use log::Disk;
use metadata::names::CLUSTER_METADATA;
use obsolete::{PASS_MS, Pass};
use std::collections::BTreeMap;
use types::{PartitionIndex, ShardId, TopicPartition};

/// How many directories the health warning names.
const NAMED_MAX: usize = 3;

/// A log directory, and a name in it.
type Place = (usize, String);

#[derive(Default)]
pub(crate) struct Strays {
    /// Each with its partition, unless only the operator may delete it.
    found: BTreeMap<Place, Option<TopicPartition>>,
    /// `None` while no stray may become obsolete.
    pass: Option<Pass>,
}

impl Strays {
    /// Renames this shard's strays and lists those of earlier runs. Called with the first image, which is up to date.
    pub fn find(&mut self, context: &mut Context, directories: &Directories) {
        // A node that is only a controller leaves partition directories alone.
        if context.image.broker(context.node.id).is_none() {
            return;
        }
        for directory in directories.online() {
            for name in directories.disk(directory).list("").unwrap_or_default() {
                let stray = replica_dirs::parse_stray(&name);
                let Some((topic, index)) = stray.or_else(|| replica_dirs::parse(&name)) else { continue };
                // If the name is assigned here under another topic id, opening that partition renames the directory.
                let partition = context.image.topic_by_name(topic).and_then(|topic| topic.partition(index));
                let is_assigned = partition.is_some_and(|partition| partition.replicas.contains(&context.node.id));
                let is_in_use = stray.is_none() && (is_assigned || topic == CLUSTER_METADATA);
                if is_in_use || shard_of(context, directories, directory, &name, index) != Some(context.me) {
                    continue;
                }
                if stray.is_some() {
                    let path = directories.disk(directory).describe(&name);
                    context.log(Level::Warn, format!("found the stray replica {path}; delete it if it is not needed"));
                    self.insert(context, directories, (directory, name));
                } else {
                    self.set_aside(context, directories, directory, &name);
                }
            }
        }
    }

    pub fn set_aside(&mut self, context: &mut Context, directories: &Directories, directory: usize, name: &str) {
        let (disk, stray) = (directories.disk(directory), replica_dirs::stray_name(name, context.rng.next_u64()));
        if let Err(error) = disk.rename(name, &stray) {
            return context.log(Level::Error, format!("failed to rename the stray replica {name}: {error}"));
        }
        let path = disk.describe(&stray);
        let text = format!(
            "{name} holds no replica that is assigned here; renamed it to {path}. Delete it if it is not needed"
        );
        context.log(Level::Warn, text);
        self.insert(context, directories, (directory, stray));
    }

    fn insert(&mut self, context: &mut Context, directories: &Directories, place: Place) {
        let topic = directories.topic_id(place.0, &place.1).ok().flatten();
        let known = topic.zip(replica_dirs::parse_stray(&place.1));
        let partition = known.map(|(topic, (_, partition))| TopicPartition { topic, partition });
        self.found.insert(place, partition);
        if partition.is_some() && self.pass.is_none() {
            self.pass = Some(Pass::default());
            context.set_timer_in(PASS_MS, Deadline::Strays);
        }
    }

    /// The directories that the operator has not removed yet.
    pub fn paths(&self, directories: &Directories) -> impl Iterator<Item = String> {
        let online = self.found.keys().filter(|(directory, _)| directories.is_online(*directory));
        let left = online.filter(|(directory, name)| directories.disk(*directory).exists(name));
        left.map(|(directory, name)| directories.disk(*directory).describe(name))
    }

    pub fn warning(&self, directories: &Directories) -> Option<HealthIssue> {
        let mut left = self.paths(directories);
        let named: Vec<String> = left.by_ref().take(NAMED_MAX).collect();
        let more = if left.next().is_some() { " and more" } else { "" };
        let text =
            format!("stray replicas use disk space; delete them if they are not needed: {}{more}", named.join(", "));
        (!named.is_empty()).then(|| HealthIssue::note("stray_replicas", text))
    }
}

/// The shard that would host a directory; no other can be creating it. `None` if it is unreadable or holds no log.
fn shard_of(
    context: &Context,
    directories: &Directories,
    directory: usize,
    name: &str,
    partition: PartitionIndex,
) -> Option<ShardId> {
    match directories.topic_id(directory, name).ok()? {
        Some(topic) => Some(context.shard_of(TopicPartition { topic, partition })),
        None => {
            replica_dirs::has_segments(directories.disk(directory), name).then_some(context.node.first_data_shard())
        }
    }
}
