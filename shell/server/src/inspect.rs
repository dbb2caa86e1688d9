//! Looks at the log directories of a node that does not run, and at what its cluster has in ZooKeeper.

use crate::config::Config;
use crate::disk::{LocalDisk, Unclaimed};
use crate::{keeper, zookeeper};
use broker::Found;
use broker::types::Rng;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;

/// What a stopped node has, none of which is changed; and what is left behind in ZooKeeper, where the metadata is there.
pub fn inspect(config: &Config) -> Result<(Found, Option<Vec<String>>), String> {
    let disks = claim(&config.data_dirs)?;
    match &config.zookeeper {
        Some(connect) if !broker::has_metadata(&disks) => {
            let tree = zookeeper::read(connect)?;
            let cluster = broker::read_zookeeper(&tree)?;
            let mut found = broker::inspect_with(&disks, &cluster)?;
            if found.is_kept {
                found.behind = broker::catch_up(&tree)?.len();
            }
            Ok((found, Some(cluster.notes)))
        }
        _ => Ok((broker::inspect(&disks)?, None)),
    }
}

/// Brings the metadata of a stopped node's cluster from ZooKeeper into its own directory, or has it go on there. What Kafka wrote
/// stays.
pub fn bring_metadata(config: &Config, stays: bool) -> Result<(), String> {
    let disks = claim(&config.data_dirs)?;
    let zookeeper = config.zookeeper.as_ref().ok_or("zookeeper.connect is not set: there is nothing to bring")?;
    let cluster = broker::read_zookeeper(&zookeeper::read(zookeeper)?)?;
    let rng = &mut Rng::new(RandomState::new().hash_one(&cluster.id));
    match stays {
        true => keeper::begin(zookeeper, &broker::begin_in_zookeeper(&disks, &cluster, rng)?),
        false => broker::begin_from(&disks, &cluster, rng),
    }
}

/// Has Kafka find in ZooKeeper what Vltava has decided last, and its own form of `meta.properties` in this node's directories. Nothing
/// is to be done where the metadata is in those.
pub fn give_back(config: &Config) -> Result<(), String> {
    let disks = claim(&config.data_dirs)?;
    let Some(connect) = config.zookeeper.as_ref().filter(|_| !broker::has_metadata(&disks)) else { return Ok(()) };
    let tree = zookeeper::read(connect)?;
    if broker::read_zookeeper(&tree)?.is_kept {
        keeper::change(connect, &broker::catch_up(&tree)?)?;
    }
    broker::give_back(&disks)
}

pub(crate) fn claim(directories: &[PathBuf]) -> Result<Vec<LocalDisk>, String> {
    let claim = |path: &PathBuf| {
        if !path.is_dir() {
            return Err(format!("there is no folder {}: the file of settings names it", path.display()));
        }
        LocalDisk::claim(path).map_err(|unclaimed| match unclaimed {
            Unclaimed::Taken(reason) | Unclaimed::Unusable(reason) => reason,
        })
    };
    directories.iter().map(claim).collect()
}
