//! Compares a node's earlier import with what ZooKeeper has now.

use super::{claim, import_metadata, inspect_zookeeper};
use crate::config::Config;
use crate::zookeeper;
use broker::log::DynDisk;
use broker::takeover::reimport::{Import, ROOTS};
use broker::{Found, LastUser};
use std::time::Duration;

/// How long a start waits for a ZooKeeper that may have been decommissioned.
const START_DELAY_MAX: Duration = Duration::from_secs(2);

pub enum Earlier {
    /// There is no import, or it has served and ZooKeeper has nothing newer.
    Current,
    /// ZooKeeper cannot be read.
    Unknown(String),
    /// A new import is due.
    Outdated {
        /// The node as it would be afterwards.
        found: Box<Found>,
        notes: Vec<String>,
        /// What the operator must agree to lose.
        loss: Option<String>,
    },
}

pub fn compare(config: &Config) -> Result<Earlier, String> {
    let Some(connect) = &config.zookeeper else { return Ok(Earlier::Current) };
    let disks = claim(&config.data_dirs)?;
    let Some(import) = Import::read(&disks)? else { return Ok(Earlier::Current) };
    let tree = match zookeeper::import::read(connect) {
        Ok(tree) => tree,
        Err(why) => return Ok(Earlier::Unknown(why)),
    };
    // Tools change ZooKeeper without an election, so an unused import is always replaced.
    if import.has_served() && !import.is_stale(&tree) {
        return Ok(Earlier::Current);
    }
    let missing = import.topics_missing_from(&tree);
    let loss = if !import.has_served() {
        None
    } else if !missing.is_empty() {
        Some(format!("ZooKeeper does not have the topics {}", missing.join(", ")))
    } else {
        (import.last_user != LastUser::Kafka)
            .then(|| "Vltava may have served from the earlier import more recently".to_owned())
    };
    let (found, notes) = inspect_zookeeper(&disks, &tree)?;
    Ok(Earlier::Outdated { found: Box::new(found), notes, loss })
}

/// Imports again, and returns where the earlier metadata log is kept.
pub fn replace(config: &Config, stays: bool) -> Result<Option<String>, String> {
    import_metadata(config, stays, true)
}

/// Keeps a node from starting on an import that Kafka has made obsolete. Returns the import if it was read.
pub fn refuse_stale(config: &Config, disks: &[DynDisk]) -> Result<Option<Import>, String> {
    let Some(connect) = &config.zookeeper else { return Ok(None) };
    // Log recovery deals with a metadata log that cannot be read.
    let Ok(Some(import)) = Import::read(disks) else { return Ok(None) };
    if import.last_user == LastUser::Vltava {
        return Ok(Some(import));
    }
    match zookeeper::import::read_roots(connect, &ROOTS, START_DELAY_MAX) {
        Ok(tree) if import.is_stale(&tree) => Err(format!(
            "the cluster has run with ZooKeeper at {connect} since this node imported its metadata, so the import is out of date. \
             Run `vltava takeover --apply` on every node, or remove zookeeper.connect to keep the earlier import; nothing was changed"
        )),
        Ok(_) => Ok(Some(import)),
        Err(why) => {
            tracing::warn!("cannot check whether Kafka has run since the metadata was imported: {why}");
            Ok(Some(import))
        }
    }
}
