//! Reads, validates and creates `meta.properties`: the cluster, node and directory ids of a log directory.

use crate::boot::{BootError, Start, stored_image};
use crate::membership::auto_join::NEWCOMER;
use crate::replicas::{META_PROPERTIES, has_metadata_log, read_properties};
use crate::takeover;
use log::{Disk, DynDisk};
use remote::Bucket;
use std::hash::Hasher;
use types::{NodeId, Rng, Text, Uuid};

/// The owner of a log directory.
#[derive(Clone)]
pub(super) struct Identity {
    pub node_id: NodeId,
    pub cluster_id: Text,
    pub directory_id: Uuid,
    /// The metadata is in ZooKeeper. A rollback to Kafka then needs the older format of `meta.properties`.
    pub in_zookeeper: bool,
}

impl Identity {
    pub(super) fn write(&self, disk: &DynDisk) -> Result<(), log::DiskError> {
        let text = format!(
            "version=1\ncluster.id={}\nnode.id={}\ndirectory.id={}\n",
            self.cluster_id, self.node_id, self.directory_id
        );
        let older = takeover::older_properties(&text).filter(|_| self.in_zookeeper);
        disk.write_small(META_PROPERTIES, older.unwrap_or(text).as_bytes(), true)
    }

    /// Rewrites an existing file if it lacks the directory id or has the wrong format.
    pub(super) fn refresh(&self, disk: &DynDisk) -> Result<(), log::DiskError> {
        let text = read_properties(disk)?;
        let is_newer = takeover::older_properties(&text).is_some();
        if !text.contains("directory.id=") || self.in_zookeeper && is_newer { self.write(disk) } else { Ok(()) }
    }

    pub(super) fn parse(
        text: &str,
        disk: &DynDisk,
        (node_id, in_zookeeper): (NodeId, bool),
        rng: &mut Rng,
    ) -> Result<Identity, BootError> {
        let path = disk.describe(META_PROPERTIES);
        let property = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
            line.map(str::trim).ok_or_else(|| BootError(format!("{path} has no {name}")))
        };
        // The property's name in ZooKeeper mode.
        let known = property("node.id").or_else(|error| property("broker.id").map_err(|_| error))?;
        if known != node_id.to_string() {
            let message = format!(
                "{path} belongs to node {known}, but this node's id is {node_id}: start with --node-id {known}, \
                 or with another --data-dir"
            );
            return Err(BootError(message));
        }
        let directory_id = property("directory.id").ok().and_then(Uuid::parse).unwrap_or_else(|| Uuid::random(rng));
        let cluster_id = Text::from(property("cluster.id")?);
        Ok(Identity { node_id, cluster_id, directory_id, in_zookeeper })
    }
}

/// Reads the metadata directory's `meta.properties`, or creates it in a new directory.
pub(super) fn identity(
    start: &Start,
    disk: &DynDisk,
    bucket: Option<&dyn Bucket>,
    rng: &mut Rng,
) -> Result<Identity, BootError> {
    let node_id = start.settings.node_id();
    let in_zookeeper = start.in_zookeeper.is_some() && !has_metadata_log(disk);
    let failed = |error: log::DiskError| BootError(error.message);
    let configured = start.settings.text("vltava.cluster.id").filter(|id| !id.is_empty());
    let check = |holder: &str, found: &Text| match configured.filter(|id| *id != found) {
        Some(id) => Err(BootError(format!(
            "{holder} has the cluster id {found}, but vltava.cluster.id (CLUSTER_ID) is {id}. Correct or remove the setting"
        ))),
        None => Ok(()),
    };
    if !disk.exists(META_PROPERTIES) {
        start.join_cluster_id.iter().try_for_each(|id| check("the cluster to join", id))?;
        let cluster_id = match start.join_cluster_id.as_ref().or(configured) {
            Some(joined) => joined.clone(),
            None => derived_cluster_id(&start.voters).unwrap_or_else(|| Uuid::random(rng).to_string().into()),
        };
        mark_joining(start, disk, is_backed_up(start, bucket, &cluster_id)).map_err(failed)?;
        let identity = Identity { node_id, cluster_id, directory_id: Uuid::random(rng), in_zookeeper };
        identity.write(disk).map_err(failed)?;
        return Ok(identity);
    }
    let text = read_properties(disk).map_err(failed)?;
    let identity = Identity::parse(&text, disk, (node_id, in_zookeeper), rng)?;
    check(&disk.describe(META_PROPERTIES), &identity.cluster_id)?;
    // A member of a larger cluster starts anyway: then it is the other node that is mistaken.
    if let Some(other) =
        start.join_cluster_id.as_ref().filter(|id| !start.join.is_empty() && **id != identity.cluster_id)
        && stored_image(disk).is_some_and(|image| image.brokers().all(|broker| broker.id == node_id))
    {
        return Err(BootError(format!(
            "{} belongs to the single-node cluster {}, but --join names cluster {other}. To join, start with an empty directory",
            disk.describe(""),
            identity.cluster_id
        )));
    }
    match start.join_cluster_id.as_ref().filter(|id| start.in_zookeeper.is_some() && **id != identity.cluster_id) {
        None => identity.refresh(disk).map(|()| identity).map_err(failed),
        Some(other) => Err(BootError(format!(
            "{} belongs to cluster {}, but zookeeper.connect names cluster {other}",
            disk.describe(""),
            identity.cluster_id
        ))),
    }
}

/// Marks a new directory that joins an existing quorum. This comes before `meta.properties`, which makes it an old one.
fn mark_joining(start: &Start, metadata_dir: &DynDisk, is_backed_up: bool) -> Result<(), log::DiskError> {
    if start.in_zookeeper.is_some() || start.join_cluster_id.is_none() && !is_backed_up {
        return Ok(());
    }
    // The first voters of a new cluster also learn its id from each other.
    if is_backed_up || !start.join.is_empty() || start.join_cluster_id != derived_cluster_id(&start.voters) {
        metadata_dir.write_small(quorum::CATCHING_UP, &[], true)?;
    }
    let is_listed = start.voters.iter().any(|(id, ..)| *id == start.settings.node_id());
    let may_vote = !start.is_controller_alone || start.settings.boolean("controller.quorum.auto.join.enable");
    if is_listed || may_vote && !start.join.is_empty() {
        metadata_dir.write_small(NEWCOMER, &[], true)?;
    }
    Ok(())
}

/// Whether the bucket shows that the cluster of these static voters exists. If they formed it again after losing their
/// disks, a restored node would later replace whatever they had acknowledged. A new node has already proved that it can
/// list the bucket.
fn is_backed_up(start: &Start, bucket: Option<&dyn Bucket>, cluster_id: &str) -> bool {
    start.voters.len() > 1 && bucket.is_some_and(|bucket| remote::cluster::require_backup(bucket, cluster_id).is_ok())
}

/// A new cluster's id. Its initial voters start with empty directories and must agree on it without communicating, so
/// it is derived from their ids and addresses.
fn derived_cluster_id(voters: &[(NodeId, Text, u16)]) -> Option<Text> {
    if voters.len() < 2 {
        return None;
    }
    let mut sorted: Vec<String> = voters.iter().map(|(id, host, port)| format!("{id}@{host}:{port}")).collect();
    sorted.sort();
    let mut hasher = types::FixedHasher::default();
    hasher.write(sorted.join(",").as_bytes());
    Some(Uuid::random(&mut Rng::new(hasher.finish())).to_string().into())
}
