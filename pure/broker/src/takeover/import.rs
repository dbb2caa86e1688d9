//! Imports a Kafka cluster's ZooKeeper metadata into a metadata log, on disk or in ZooKeeper.

use crate::membership::metadata_store::local_copy;
use crate::replicas::META_PROPERTIES;
use crate::takeover::{LastUser, has_metadata, image_of, last_user, read_properties, tiered};
use bytes::Bytes;
use log::{Disk, DynDisk};
use metadata::zookeeper::{self, Cluster, Tree, is_encrypted};
use metadata::{Record, wire_version};
use types::{Rng, Uuid};

/// A cluster as its ZooKeeper has it, none of whose brokers run.
pub fn read_zookeeper(tree: &Tree) -> Result<Cluster, String> {
    let mut cluster = zookeeper::read(tree)?;
    // What brokers of ours have there is of before Kafka went on.
    cluster.is_kept &= !zookeeper_log::is_overtaken(tree);
    Ok(cluster)
}

/// Puts what a cluster had in ZooKeeper into the first of a node's directories, from where it goes on without one. Every node of
/// the cluster must be given the same.
pub fn begin_from<D: Disk>(disks: &[D], cluster: &Cluster, rng: &mut Rng) -> Result<(), String> {
    let disks = &DynDisk::all(disks);
    check_import(disks, cluster, false)?;
    let metadata_dir = identify(disks, rng)?;
    // A metadata log holds passwords in the clear: Kafka would take the ciphertext for the password.
    let is_ciphertext = |record: &Record| matches!(record, Record::Config(config) if config.value.as_ref().is_some_and(|value| is_encrypted(value)));
    let records = cluster.records.iter().filter(|record| !is_ciphertext(record));
    quorum::begin_with(metadata_dir, records.map(|record| record.encode(wire_version(record))))
}

/// The same for a cluster whose metadata stays there: the nodes to be made, of which the last makes them count.
pub fn begin_in_zookeeper<D: Disk>(
    disks: &[D],
    cluster: &Cluster,
    rng: &mut Rng,
) -> Result<Vec<(String, Bytes)>, String> {
    let disks = &DynDisk::all(disks);
    check_import(disks, cluster, true)?;
    identify(disks, rng)?;
    Ok(zookeeper_log::begin_after(cluster.controller_epoch(), &encoded(cluster).collect::<Vec<_>>()))
}

/// Fails if this node may not import the cluster, whose metadata `stays` in ZooKeeper or moves to a quorum. Writes nothing.
pub fn check_import<D: Disk>(disks: &[D], cluster: &Cluster, stays: bool) -> Result<(), String> {
    let disks = &DynDisk::all(disks);
    if !stays && cluster.is_kept && last_user(disks)? != LastUser::Kafka {
        // What the tree shows to others may be older than the log beside it.
        let text = "Vltava already stores this cluster's metadata in ZooKeeper: start the cluster, then run \
             `vltava cluster move-metadata` to migrate to a quorum";
        return Err(text.to_owned());
    }
    for disk in disks {
        if !read_properties(disk)?.lines().any(|line| line.trim() == format!("cluster.id={}", cluster.id)) {
            let path = disk.describe(META_PROPERTIES);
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

/// Gives each directory of a node of this cluster the id that it has from now on; returns the first.
fn identify<'a>(disks: &'a [DynDisk], rng: &mut Rng) -> Result<&'a DynDisk, String> {
    let Some(metadata_dir) = disks.first() else { return Err("log.dirs is empty".to_owned()) };
    if last_user(disks)? == LastUser::Kafka {
        disks.iter().try_for_each(local_copy::set_aside)?;
    }
    if has_metadata(disks) {
        return Err(format!("{}: this node already has a metadata log", metadata_dir.describe("")));
    }
    for disk in disks {
        let known = read_properties(disk)?;
        if !known.contains("directory.id=") {
            let text = format!("{}\ndirectory.id={}\n", known.trim_end(), Uuid::random(rng));
            disk.write_small(META_PROPERTIES, text.as_bytes(), true).map_err(|error| error.to_string())?;
        }
    }
    Ok(metadata_dir)
}
