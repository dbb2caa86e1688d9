//! Rollback to Kafka: which releases can run the cluster, and the preparation of log directories and znodes for
//! ZooKeeper mode.

use crate::log_dir::{has_metadata_log, offline};
use crate::membership::metadata_store::local_copy;
use crate::membership::zookeeper_mirror;
use crate::takeover::compatibility::kafka_releases;
use crate::takeover::inspection::passwords;
use crate::takeover::{image_of, read_image};
use log::DynDisk;
use log::journal::Journal;
use metadata::Image;
use metadata::zookeeper::{self, Tree};
use serde_json::Value;
use std::collections::BTreeSet;
use zookeeper_log::Change;

/// Kafka does not start on a finalized feature level that it does not support.
pub(super) fn oldest_kafka(image: &Image) -> &'static str {
    kafka_releases(|name| image.feature(name))[0]
}

/// Prepares a node's log directories for Kafka in ZooKeeper mode.
pub fn give_back(disks: &[DynDisk]) -> Result<(), String> {
    disks.iter().try_for_each(local_copy::set_aside)?;
    offline::change_all(disks, |overview| offline::convert(overview, true))
}

/// Writes what a crash has left in the journals to the segments, where Kafka and earlier releases find it.
pub fn empty_journals(disks: &[DynDisk]) -> Result<(), String> {
    let empty = |disk| {
        let (journal, replayed) = Journal::open(disk, 0)?;
        replayed.failed.into_values().next().map_or_else(|| journal.close(), Err)
    };
    disks.iter().try_for_each(empty).map_err(|error| format!("failed to replay the journal: {error}"))
}

/// The changes that bring the znodes in Kafka's layout up to the end of Vltava's log in ZooKeeper. Call only if Vltava
/// stores the metadata there.
pub fn catch_up(tree: &Tree) -> Result<Vec<Change>, String> {
    let unreadable = |why: String| format!("failed to read Vltava's metadata log in ZooKeeper: {why}");
    let records = zookeeper_log::read_at_rest(tree).map_err(|error| unreadable(error.to_string()))?;
    if records.is_empty() {
        return Ok(Vec::new());
    }
    let image = image_of(records).map_err(unreadable)?;
    let mut changes =
        zookeeper_log::differences(zookeeper_mirror::whole(&image, zookeeper_log::last_epoch(tree)), tree);
    changes.retain(|change| match change {
        Change::Set { path, data, .. } => {
            without_controller_epoch(&tree[path]).is_none_or(|stored| Some(stored) != without_controller_epoch(data))
        }
        Change::Create { .. } | Change::Delete { .. } | Change::Check { .. } => true,
    });
    Ok(changes)
}

/// The parts of the log in ZooKeeper that are never mirrored to Kafka's layout.
pub fn unmirrored(tree: &Tree) -> Result<Vec<String>, String> {
    let image = image_of(zookeeper_log::read_at_rest(tree).map_err(|error| error.to_string())?)?;
    let names: BTreeSet<&str> = image.rules().iter().map(|acl| acl.resource_name.as_str()).collect();
    let acls = names.into_iter().filter(|name| !zookeeper::rule::is_znode_name(name));
    let passwords = passwords(&image, false).into_iter().map(|name| format!("the dynamic password {name}"));
    Ok(acls.map(|name| format!("the ACLs of the resource {name:?}")).chain(passwords).collect())
}

/// The topics of mirror links that are not promoted. Kafka would accept writes to them and never end their open transactions.
/// `tree` is needed only if Vltava stores the metadata in ZooKeeper.
pub fn read_only_mirrors(disks: &[DynDisk], tree: Option<&Tree>) -> Result<Vec<String>, String> {
    let image = match (tree, disks.iter().find(|disk| has_metadata_log(disk))) {
        (Some(tree), _) => image_of(zookeeper_log::read_at_rest(tree).map_err(|error| error.to_string())?)?,
        (None, Some(disk)) => read_image(disk)?,
        (None, None) => return Ok(Vec::new()),
    };
    let mirrors = image.topics().filter(|topic| image.read_only_mirror(topic.id).is_some());
    Ok(mirrors.map(|topic| topic.name.to_string()).collect())
}

/// A znode's content without the controller epoch: a controller may have been elected that changed nothing.
fn without_controller_epoch(data: &[u8]) -> Option<Value> {
    let mut value: Value = serde_json::from_slice(data).ok()?;
    value.as_object_mut()?.remove("controller_epoch");
    Some(value)
}
