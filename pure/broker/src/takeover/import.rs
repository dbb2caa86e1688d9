//! Imports a Kafka cluster's ZooKeeper metadata into a metadata log, on disk or in ZooKeeper.

use crate::log_dir::{MetaProperties, offline};
use crate::membership::metadata_store::local_copy;
use crate::takeover::{LastUser, has_metadata, image_of, last_user, read_properties, tiered};
use bytes::Bytes;
use log::{Disk, DynDisk};
use metadata::zookeeper::{self, Cluster, Tree, is_encrypted};
use metadata::{Record, wire_version};
use types::Rng;

/// Reads a cluster's metadata from a ZooKeeper tree. None of its brokers may be running.
pub fn read_zookeeper(tree: &Tree) -> Result<Cluster, String> {
    let mut cluster = zookeeper::read(tree)?;
    // Vltava's log there is outdated if Kafka has run since.
    cluster.is_kept &= !zookeeper_log::is_overtaken(tree);
    Ok(cluster)
}

/// Imports a cluster's ZooKeeper metadata into a metadata log in the node's first directory, after which it runs
/// without ZooKeeper. Every node must import the same metadata.
pub fn begin_from(disks: &[DynDisk], cluster: &Cluster, rng: &mut Rng) -> Result<(), String> {
    check_import(disks, cluster, false)?;
    let metadata_dir = identify(disks, rng)?;
    // A metadata log holds passwords in the clear: Kafka would take the ciphertext for the password.
    let is_ciphertext = |record: &Record| matches!(record, Record::Config(config) if config.value.as_ref().is_some_and(|value| is_encrypted(value)));
    let records = cluster.records.iter().filter(|record| !is_ciphertext(record));
    quorum::begin_with(metadata_dir, records.map(|record| record.encode(wire_version(record))))
}

/// As `begin_from`, for metadata that stays in ZooKeeper. Returns the znodes to create, of which the last commits the
/// import.
pub fn begin_in_zookeeper(disks: &[DynDisk], cluster: &Cluster, rng: &mut Rng) -> Result<Vec<(String, Bytes)>, String> {
    check_import(disks, cluster, true)?;
    identify(disks, rng)?;
    Ok(zookeeper_log::begin_after(cluster.controller_epoch(), &encoded(cluster).collect::<Vec<_>>()))
}

/// Fails if this node may not import the cluster, whose metadata `stays` in ZooKeeper or moves to a quorum. Writes nothing.
pub fn check_import(disks: &[DynDisk], cluster: &Cluster, stays: bool) -> Result<(), String> {
    if !stays && cluster.is_kept && last_user(disks)? != LastUser::Kafka {
        // The znodes in Kafka's layout may be older than Vltava's log beside them.
        let text = "Vltava already stores this cluster's metadata in ZooKeeper: start the cluster, then run \
             `vltava cluster move-metadata` to migrate to a quorum";
        return Err(text.to_owned());
    }
    for disk in disks {
        if read_properties(disk)?.cluster_id() != Some(&cluster.id) {
            let path = disk.describe(MetaProperties::FILE);
            return Err(format!(
                "{path} does not belong to cluster {}, which is stored in ZooKeeper; check \
                 zookeeper.connect and its chroot path",
                cluster.id
            ));
        }
    }
    zookeeper::refuse_tiered(&tiered::topics(&image_of(encoded(cluster).collect())?))
}

pub(super) fn encoded(cluster: &Cluster) -> impl Iterator<Item = Bytes> {
    cluster.records.iter().map(|record| record.encode(wire_version(record)))
}

/// Assigns a directory id to each log directory that has none. Returns the first directory.
fn identify<'a>(disks: &'a [DynDisk], rng: &mut Rng) -> Result<&'a DynDisk, String> {
    let Some(metadata_dir) = disks.first() else { return Err("log.dirs is empty".to_owned()) };
    if last_user(disks)? == LastUser::Kafka {
        disks.iter().try_for_each(local_copy::set_aside)?;
    }
    if has_metadata(disks) {
        return Err(format!("{}: this node already has a metadata log", metadata_dir.describe("")));
    }
    offline::change_all(disks, |overview| offline::identify(overview, rng))?;
    Ok(metadata_dir)
}
