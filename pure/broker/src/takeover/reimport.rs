//! A node whose metadata log came from ZooKeeper, where Kafka may have run again since.
//!
//! After an import, ZooKeeper receives no further changes, so a Kafka that starts on it lacks newer topics, can lose
//! records and cannot replicate. There are two guards. If any topic has several replicas, `serve` raises
//! `meta.properties` to version 1, which Kafka in ZooKeeper mode refuses. If Kafka has run again, `serve` refuses the
//! outdated import, provided that ZooKeeper responds within 2 s.

use super::{LastUser, last_user, read_image, read_properties};
use crate::log_dir::{self, MetaProperties, Overview, Step, has_metadata_log, offline, replica_dirs};
use log::{Disk, DynDisk};
use metadata::Image;
use metadata::config::{METADATA_HOME, Resource, ResourceKind};
use metadata::names::CLUSTER_METADATA;
use metadata::zookeeper::{self, Tree};
use types::Rng;

/// What `Import::is_stale` needs of the tree.
pub const ROOTS: [&str; 3] = ["/cluster/id", zookeeper_log::EPOCH, zookeeper_log::MARK];

/// The metadata that an earlier `takeover --apply` or `cluster move-metadata` brought to this node.
pub struct Import {
    image: Image,
    properties: MetaProperties,
    /// ZooKeeper's controller epoch at the takeover; None after `move-metadata`.
    controller_epoch: Option<i64>,
    pub last_user: LastUser,
}

impl Import {
    /// None if the node has no metadata log, or one that did not come from ZooKeeper.
    pub fn read(disks: &[DynDisk]) -> Result<Option<Import>, String> {
        let Some(disk) = disks.iter().find(|disk| has_metadata_log(disk)) else { return Ok(None) };
        let image = read_image(disk)?;
        let defaults = image.overrides(&Resource::new(ResourceKind::Broker, ""));
        let was_moved = defaults.is_some_and(|set| set.contains_key(METADATA_HOME));
        let controller_epoch = zookeeper::import_epoch(image.next_producer_id().0).filter(|_| !was_moved);
        if !was_moved && controller_epoch.is_none() {
            return Ok(None);
        }
        Ok(Some(Import { image, properties: read_properties(disk)?, controller_epoch, last_user: last_user(disks)? }))
    }

    /// Whether a broker has ever registered in this metadata.
    #[must_use]
    pub fn has_served(&self) -> bool {
        self.image.brokers().next().is_some()
    }

    /// Whether the cluster has elected a controller in ZooKeeper since the import.
    #[must_use]
    pub fn is_stale(&self, tree: &Tree) -> bool {
        let id = tree.get("/cluster/id").and_then(|data| zookeeper::cluster_id(data));
        let is_same = id.is_some_and(|id| self.properties.cluster_id() == Some(&id));
        let is_newer = |epoch| epoch < i64::from(zookeeper_log::last_epoch(tree).0);
        is_same && self.controller_epoch.map_or_else(|| zookeeper_log::is_overtaken(tree), is_newer)
    }

    /// The topics that a new import would not have.
    #[must_use]
    pub fn topics_missing_from(&self, tree: &Tree) -> Vec<String> {
        let names = self.image.topics().map(|topic| topic.name.to_string());
        names.filter(|name| !tree.contains_key(&format!("/brokers/topics/{name}"))).collect()
    }
}

/// Keeps Kafka in ZooKeeper mode from starting on a replicated cluster whose import is about to be served. ZooKeeper's
/// leaders and epochs become outdated, so Kafka could truncate records and could no longer replicate. Like Kafka's own
/// migration, this raises `meta.properties` to version 1.
///
/// Reads the import only if it is needed and the caller passes none.
pub fn fence_zookeeper_mode(disks: &[DynDisk], import: Option<Import>) -> Result<(), String> {
    let plan = |disk| Some((disk, offline::convert(&Overview::read(disk).ok()?, false)));
    let unfenced: Vec<_> = disks.iter().filter_map(plan).filter(|(_, steps)| !steps.is_empty()).collect();
    if unfenced.is_empty() {
        return Ok(());
    }
    // Log recovery deals with a metadata log that cannot be read.
    let Some(import) = import.or_else(|| Import::read(disks).ok().flatten()) else { return Ok(()) };
    let mut partitions = import.image.topics().flat_map(|topic| &topic.partitions);
    if import.controller_epoch.is_none() || partitions.all(|partition| partition.replicas.len() == 1) {
        return Ok(());
    }
    for (disk, steps) in unfenced {
        match log_dir::apply(disk, &steps) {
            // A broker must start on a full disk. The next start tries again.
            Err(error) if error.kind == log::ErrorKind::Full => {}
            written => written.map_err(|error| error.to_string())?,
        }
    }
    Ok(())
}

/// Renames the metadata log, under a name that Kafka tolerates in a log directory, and returns the new path.
pub fn set_aside(disks: &[DynDisk], rng: &mut Rng) -> Result<Option<String>, String> {
    let Some(disk) = disks.iter().find(|disk| has_metadata_log(disk)) else { return Ok(None) };
    let name = format!("{CLUSTER_METADATA}-0");
    let new_name = replica_dirs::stray_name(&name, rng.next_u64());
    let path = disk.describe(&new_name);
    let step = Step::SetAside { name, new_name, reason: "a new import replaces it" };
    log_dir::apply(disk, &[step]).map_err(|error| error.message)?;
    Ok(Some(path))
}
