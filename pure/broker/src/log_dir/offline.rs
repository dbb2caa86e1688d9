//! Plans the changes that migrations and restores make to a stopped node's `meta.properties`.

use super::{MetaProperties, Overview, Step, apply};
use log::DynDisk;
use types::{NodeId, Rng, Uuid};

/// Formats an empty directory.
pub(crate) fn format(cluster_id: &str, node_id: NodeId, directory_id: Uuid) -> Vec<Step> {
    vec![Step::WriteProperties(MetaProperties::new(cluster_id, node_id).with_directory_id(directory_id))]
}

/// Only for a directory that no node has run on, because the state file also has the id.
pub(crate) fn rename_cluster(overview: &Overview, cluster_id: &str) -> Vec<Step> {
    overview.properties.iter().map(|it| Step::WriteProperties(it.clone().with_cluster_id(cluster_id))).collect()
}

/// Assigns a directory id, which Kafka before 3.7 does not.
pub(crate) fn identify(overview: &Overview, rng: &mut Rng) -> Vec<Step> {
    let unidentified = overview.properties.iter().filter(|properties| properties.directory_id().is_none());
    unidentified.map(|it| Step::WriteProperties(it.clone().with_directory_id(Uuid::random(rng)))).collect()
}

/// Makes the directory acceptable to Kafka in ZooKeeper mode, or unacceptable.
pub(crate) fn convert(overview: &Overview, is_for_zookeeper: bool) -> Vec<Step> {
    let other = overview.properties.iter().filter(|properties| properties.is_for_zookeeper() != is_for_zookeeper);
    other.map(|properties| Step::WriteProperties(properties.clone().for_zookeeper(is_for_zookeeper))).collect()
}

/// Scans and plans for all directories before it changes any.
pub(crate) fn change_all(disks: &[DynDisk], plan: impl FnMut(&Overview) -> Vec<Step>) -> Result<(), String> {
    let plans: Vec<Vec<Step>> = Overview::read_all(disks)?.iter().map(plan).collect();
    disks.iter().zip(plans).try_for_each(|(disk, steps)| apply(disk, &steps).map_err(|error| error.message))
}
