//! Opens and validates the log directories at startup, and finds the one that holds the metadata log.

use crate::boot::identity::{Identity, identity};
use crate::boot::{BootError, Start};
use crate::interface::Level;
use crate::replicas::{
    Directory, LastRun, META_PROPERTIES, METADATA_DIR, Missing, encode_ids, has_metadata_log, last_run, mark_running,
    read_ids, read_properties, rename_to_stray, stored_topic_id, was_kafka,
};
use crate::takeover;
use log::{Disk, DynDisk, Trust};
use metadata::controller::LastStop;
use metadata::names::CLUSTER_METADATA;
use std::collections::{BTreeMap, BTreeSet};
use types::{Rng, Text, Uuid};

/// The ids of all log directories by path, to tell an unavailable directory from a removed one.
const DIRECTORIES: &str = ".vltava_directories";

/// The opened log directories. The metadata directory is the first.
pub(super) struct Opened {
    pub identity: Identity,
    pub directories: Vec<Directory>,
    pub last_stop: LastStop,
    pub notes: Vec<(Level, String)>,
}

/// Whether a node with these log directories has never run.
pub fn is_new<D: Disk>(disks: &[Result<D, Missing>]) -> bool {
    let disks: Vec<_> = disks.iter().map(|disk| disk.as_ref().map(DynDisk::new).map_err(Missing::clone)).collect();
    metadata_dir(&disks)
        .is_ok_and(|metadata_dir| disks[metadata_dir].as_ref().is_ok_and(|disk| !disk.exists(META_PROPERTIES)))
}

pub(super) fn open_directories(
    start: &Start,
    bucket: Option<&dyn remote::Bucket>,
    rng: &mut Rng,
) -> Result<Opened, BootError> {
    takeover::compatibility::check(&start.disks, &start.settings).map_err(BootError)?;
    let metadata_dir = metadata_dir(&start.disks)?;
    let disks = refuse_old_formats(&start.disks)?;
    let disk = disks[metadata_dir].clone().map_err(|missing| BootError(missing.reason))?;
    guard_missing_metadata(start, &disk)?;
    let is_empty = !disk.exists(META_PROPERTIES);
    let identity = identity(start, &disk, bucket, rng)?;
    let metadata_run = last_run(&disk).map_err(|error| BootError(error.message))?;
    mark_running(&disk).map_err(|error| BootError(error.message))?;
    let path = Text::from(disk.describe(""));
    let mut last_stop = last_stop(metadata_run.trust);
    let mut directories = vec![Directory {
        id: identity.directory_id,
        path,
        disk: Some(disk.clone()),
        last_run: metadata_run,
        takes_replicas: !start.metadata_apart,
    }];
    let mut notes = Vec::new();
    if is_empty && disk.exists(quorum::CATCHING_UP) && start.voters.iter().any(|(id, ..)| *id == identity.node_id) {
        let text = format!(
            "{} is empty, so this voter copies all its data from the running cluster. Unless its disk was replaced, stop it \
             and check log.dirs",
            disk.describe("")
        );
        notes.push((Level::Warn, text));
        if bucket.is_some() {
            let text = "only if no other voter has kept its disk: this node waits until `vltava restore` has rebuilt one from the \
                        bucket, and a new cluster needs empty directories and another prefix";
            notes.push((Level::Warn, text.to_owned()));
        }
    }
    let known = read_ids(&disk, DIRECTORIES).unwrap_or_default();
    for (_, other) in disks.into_iter().enumerate().filter(|(at, _)| *at != metadata_dir) {
        let attached = attach(other, &identity, &known, rng)?;
        match attached.missing {
            Some(missing) => notes.push((Level::Error, format!("a log directory is offline: {}", missing.reason))),
            None if attached.is_new => {}
            // The node's last shutdown is the least clean of its directories'.
            None => last_stop = last_stop.max(self::last_stop(attached.directory.last_run.trust)),
        }
        directories.push(attached.directory);
    }
    check_ids(&directories)?;
    for directory in directories.iter().filter(|known| known.last_run.trust == Trust::PowerLost) {
        // Kafka with ZooKeeper may have logs without a topic id.
        let disk = directory.disk.as_ref().filter(|disk| !disk.exists(log::kafka::TAKEOVER_MARKER));
        let Some(disk) = disk else { continue };
        notes.extend(dirs_without_topic_id(disk).iter().map(|dir| rename_to_stray(disk, dir, rng.next_u64())));
    }
    write_directories(&disk, &directories, &known).map_err(|error| BootError(error.message))?;
    Ok(Opened { identity, directories, last_stop, notes })
}

/// The directory with the metadata log, or the first one of a new node. An unreadable directory may hold the log, and
/// starting another would make this node forget its cluster.
fn metadata_dir(disks: &[Result<DynDisk, Missing>]) -> Result<usize, BootError> {
    if let Some(at) = disks.iter().position(|disk| disk.as_ref().is_ok_and(has_metadata_log)) {
        return Ok(at);
    }
    match disks.iter().find_map(|disk| disk.as_ref().err()) {
        Some(missing) => Err(BootError(missing.reason.clone())),
        None => Ok(METADATA_DIR),
    }
}

/// A node with replicas but no metadata must not start an empty cluster, in which all of them would be strays.
fn guard_missing_metadata(start: &Start, metadata_dir: &DynDisk) -> Result<(), BootError> {
    if start.in_zookeeper.is_some() || has_metadata_log(metadata_dir) {
        return Ok(());
    }
    let replica_in = |disk: &DynDisk| {
        let has_log =
            |name: &String| disk.list(name).is_ok_and(|files| files.iter().any(|file| file.ends_with(".log")));
        let names = disk.list("").ok().filter(|_| disk.exists(META_PROPERTIES))?;
        names.into_iter().find(has_log).map(|name| disk.describe(&name))
    };
    let Some(replica) = start.disks.iter().flatten().find_map(replica_in) else { return Ok(()) };
    if !start.join.is_empty() || start.voters.iter().any(|(id, ..)| *id != start.settings.node_id()) {
        return metadata_dir.write_small(quorum::CATCHING_UP, &[], true).map_err(|error| BootError(error.message));
    }
    Err(BootError(format!(
        "{replica} is a replica, but this node has no metadata log; nothing was changed. Set zookeeper.connect or metadata.log.dir \
         if the metadata is there, or fetch it from another node with --join"
    )))
}

/// Rejects message formats from before Kafka 0.11, before anything in Kafka's directories is changed. Returns the
/// disks, with unreadable ones marked as missing.
fn refuse_old_formats(disks: &[Result<DynDisk, Missing>]) -> Result<Vec<Result<DynDisk, Missing>>, BootError> {
    let mut old = BTreeSet::new();
    let mut readable = Vec::new();
    for disk in disks {
        readable.push(disk.clone().and_then(|disk| {
            let missing = |reason| Missing { path: Text::from(disk.describe("")), reason };
            // After a crash, each log's recovery reports them.
            if was_kafka(&disk).map_err(|error| missing(error.message))? {
                old.extend(takeover::old_formats(&disk).map_err(missing)?);
            }
            Ok(disk)
        }));
    }
    if old.is_empty() {
        return Ok(readable);
    }
    let topics = Vec::from_iter(old).join(", ");
    Err(BootError(format!(
        "these topics have records in an unsupported message format (before Kafka 0.11): {topics}. \
         Start Kafka again, copy them to new topics and delete the originals; nothing was changed"
    )))
}

/// The partition directories without a topic id. A power loss can lose the id if nothing in the directory was synced.
/// They may belong to a deleted topic, so a later topic of that name must not adopt them. Read errors are left to log
/// recovery, which reports them.
fn dirs_without_topic_id(disk: &DynDisk) -> Vec<String> {
    let mut dirs = disk.list("").unwrap_or_default();
    dirs.retain(|dir| {
        let (topic, index) = dir.rsplit_once('-').unwrap_or_default();
        topic != CLUSTER_METADATA && index.parse::<u32>().is_ok() && stored_topic_id(disk, dir) == Ok(None)
    });
    dirs
}

/// A log directory other than the metadata directory.
struct Attached {
    directory: Directory,
    is_new: bool,
    missing: Option<Missing>,
}

/// Opens a log directory other than the metadata directory. A disk failure makes it offline; another node's or
/// cluster's is an error.
fn attach(
    disk: Result<DynDisk, Missing>,
    metadata_dir: &Identity,
    known: &BTreeMap<Text, Uuid>,
    rng: &mut Rng,
) -> Result<Attached, BootError> {
    let offline = |missing: Missing| {
        let id = known.get(&missing.path).copied().unwrap_or(Uuid::ZERO);
        let directory =
            Directory { id, path: missing.path.clone(), disk: None, last_run: LastRun::none(), takes_replicas: true };
        Attached { directory, is_new: false, missing: Some(missing) }
    };
    let disk = match disk {
        Ok(disk) => disk,
        Err(missing) => return Ok(offline(missing)),
    };
    let path = Text::from(disk.describe(""));
    let is_new = !disk.exists(META_PROPERTIES);
    let own = if is_new {
        let own = Identity { directory_id: Uuid::random(rng), ..metadata_dir.clone() };
        own.write(&disk).map(|()| Ok(own))
    } else {
        read_properties(&disk)
            .map(|text| Identity::parse(&text, &disk, (metadata_dir.node_id, metadata_dir.in_zookeeper), rng))
    };
    let opened = own.and_then(|own| {
        let last_run = last_run(&disk)?;
        mark_running(&disk)?;
        Ok((own, last_run))
    });
    match opened {
        Err(error) => Ok(offline(Missing { path, reason: error.message })),
        Ok((own, last_run)) => {
            let own = own?;
            if own.cluster_id != metadata_dir.cluster_id {
                let (known, ours) = (own.cluster_id, &metadata_dir.cluster_id);
                return Err(BootError(format!(
                    "{path} belongs to cluster {known}, but this node belongs to cluster {ours}; check \
                     log.dirs"
                )));
            }
            if let Err(error) = own.refresh(&disk) {
                return Ok(offline(Missing { path, reason: error.message }));
            }
            let directory = Directory { id: own.directory_id, path, disk: Some(disk), last_run, takes_replicas: true };
            Ok(Attached { directory, is_new, missing: None })
        }
    }
}

/// Writes the directory ids if they changed, unless there has only ever been the metadata directory.
fn write_directories(
    metadata_dir: &DynDisk,
    directories: &[Directory],
    known: &BTreeMap<Text, Uuid>,
) -> Result<(), log::DiskError> {
    let ids = directories.iter().filter(|directory| !directory.id.is_zero());
    let now: BTreeMap<Text, Uuid> = ids.map(|directory| (directory.path.clone(), directory.id)).collect();
    if now == *known || (known.is_empty() && directories.len() == 1) {
        return Ok(());
    }
    metadata_dir.write_small(DIRECTORIES, &encode_ids(&now), true)
}

fn check_ids(directories: &[Directory]) -> Result<(), BootError> {
    for (at, directory) in directories.iter().enumerate() {
        let duplicate = directories[..at].iter().find(|other| other.id == directory.id && !directory.id.is_zero());
        if let Some(duplicate) = duplicate {
            let (one, other) = (&duplicate.path, &directory.path);
            return Err(BootError(format!(
                "{one} and {other} have the same directory.id, so they are the same log directory or \
                 copies of one; remove one from log.dirs"
            )));
        }
    }
    Ok(())
}

fn last_stop(trust: Trust) -> LastStop {
    match trust {
        Trust::Stopped => LastStop::Clean,
        Trust::Killed => LastStop::Killed,
        Trust::PowerLost => LastStop::PowerLost,
    }
}
