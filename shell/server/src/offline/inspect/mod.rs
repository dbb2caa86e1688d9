//! Inspects a stopped node's log directories and ZooKeeper metadata, for a migration from Kafka or a rollback.

pub mod reimport;
pub mod repair;

pub use broker::config::{
    Difference, KafkaRejection, RETENTION_PAUSED, ResourceKind, Settings, Source, behavior_changing,
};
pub use broker::takeover::compatibility;

use crate::config::Config;
use crate::storage::disk::{LocalDisk, Unclaimed};
use crate::zookeeper::{import, metadata_store};
use broker::Found;
use broker::log::DynDisk;
use broker::takeover;
use broker::types::{Rng, Text};
use broker::zookeeper::Tree;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;

/// Describes a stopped node without modifying it. In ZooKeeper mode, also returns notes on what would not be imported.
pub fn inspect(config: &Config) -> Result<(Found, Option<Vec<String>>), String> {
    let disks = claim(&config.data_dirs)?;
    match &config.zookeeper {
        Some(connect) if !broker::has_metadata(&disks) => {
            inspect_zookeeper(&disks, &import::read(connect)?).map(|(found, notes)| (found, Some(notes)))
        }
        _ => Ok((broker::inspect(&disks)?, None)),
    }
}

fn inspect_zookeeper(disks: &[DynDisk], tree: &Tree) -> Result<(Found, Vec<String>), String> {
    let cluster = broker::read_zookeeper(tree)?;
    takeover::repair::refuse_incomplete(tree, disks)?;
    let mut found = broker::inspect_with(disks, &cluster)?;
    if found.is_kept {
        found.behind = broker::catch_up(tree)?.len();
        found.unmirrored = takeover::unmirrored(tree)?;
    }
    Ok((found, cluster.notes))
}

/// Imports Kafka's ZooKeeper metadata into the node's metadata log or, if it `stays`, into a log in ZooKeeper. Kafka's
/// own znodes are kept.
///
/// Returns where the node's earlier metadata log is kept, if this import `replaces` one.
fn import_metadata(config: &Config, stays: bool, replaces: bool) -> Result<Option<String>, String> {
    let disks = claim(&config.data_dirs)?;
    let zookeeper = config.zookeeper.as_ref().ok_or("cannot import metadata: zookeeper.connect is not set")?;
    let cluster = broker::read_zookeeper(&import::read(zookeeper)?)?;
    let rng = &mut Rng::new(RandomState::new().hash_one(&cluster.id));
    takeover::check_import(&disks, &cluster, stays)?;
    let earlier = if replaces { takeover::reimport::set_aside(&disks, rng)? } else { None };
    match stays {
        true => metadata_store::begin(zookeeper, &broker::begin_in_zookeeper(&disks, &cluster, rng)?)?,
        false => broker::begin_from(&disks, &cluster, rng)?,
    }
    Ok(earlier)
}

/// Prepares a rollback to Kafka: replays the journals after a crash. In ZooKeeper mode, updates Kafka's znodes and restores its
/// `meta.properties` format. In KRaft mode, corrects the controller listener's name.
pub fn give_back(config: &Config) -> Result<(), String> {
    let disks = claim(&config.data_dirs)?;
    broker::empty_journals(&disks)?;
    if let Some((disk, _)) = find_wrong_listener(config, &disks)?
        && let Some(name) = broker::controller_listener(&config.settings)
    {
        broker::quorum::rename_listener(disk, &name)?;
    }
    let Some(connect) = config.zookeeper.as_ref().filter(|_| !broker::has_metadata(&disks)) else { return Ok(()) };
    let tree = import::read(connect)?;
    let cluster = broker::read_zookeeper(&tree)?;
    takeover::repair::refuse_incomplete(&tree, &disks)?;
    if cluster.is_kept {
        metadata_store::change(connect, &broker::catch_up(&tree)?)?;
    }
    broker::give_back(&disks)
}

/// The topics of a stopped node's cluster that are unpromoted mirrors.
pub fn read_only_mirrors(config: &Config) -> Result<Vec<String>, String> {
    let disks = claim(&config.data_dirs)?;
    let Some(connect) = config.zookeeper.as_ref().filter(|_| !broker::has_metadata(&disks)) else {
        return takeover::read_only_mirrors(&disks, None);
    };
    let tree = import::read(connect)?;
    let is_kept = broker::read_zookeeper(&tree)?.is_kept;
    takeover::repair::refuse_incomplete(&tree, &disks)?;
    if is_kept { takeover::read_only_mirrors(&disks, Some(&tree)) } else { Ok(Vec::new()) }
}

/// A stopped node's settings, with the dynamic configs in its metadata log. `None` if it has no readable one.
pub fn stored_settings(config: &Config) -> Result<Option<Settings>, String> {
    Ok(broker::stored_settings(&claim(&config.data_dirs)?, &config.settings))
}

/// The controller listener's name in the metadata log, if it is not the configured one. Kafka cannot start with that.
pub fn wrong_listener(config: &Config) -> Result<Option<Text>, String> {
    Ok(find_wrong_listener(config, &claim(&config.data_dirs)?)?.map(|(_, name)| name))
}

fn find_wrong_listener<'a>(config: &Config, disks: &'a [DynDisk]) -> Result<Option<(&'a DynDisk, Text)>, String> {
    let disk = disks.iter().find(|disk| broker::has_metadata(std::slice::from_ref(*disk)));
    let Some((disk, configured)) = disk.zip(broker::controller_listener(&config.settings)) else { return Ok(None) };
    Ok(broker::quorum::recorded_listener(disk)?.filter(|name| *name != configured).map(|name| (disk, name)))
}

/// Locks the log directories of a stopped node until the disks are dropped.
pub fn claim(directories: &[PathBuf]) -> Result<Vec<DynDisk>, String> {
    let claim = |path: &PathBuf| {
        if !path.is_dir() {
            return Err(format!("data directory {} not found: check log.dirs or --data-dir", path.display()));
        }
        LocalDisk::claim(path).map(|disk| DynDisk::new(&disk)).map_err(|unclaimed| match unclaimed {
            Unclaimed::Taken(reason) => format!("{reason}; stop it first"),
            Unclaimed::Unusable(reason) => reason,
        })
    };
    directories.iter().map(claim).collect()
}
