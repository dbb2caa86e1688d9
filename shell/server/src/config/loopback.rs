//! Keeps a new node on loopback until an address is named.
//!
//! Kafka and earlier releases listen on all interfaces by default, and their directories must keep their clients. So a node
//! marks the directories that it creates, and only those, or empty ones, get the loopback default. Kafka and earlier
//! releases ignore the marker. An empty directory on the replacement of an unmarked disk stays open (`storage::mounts`).

use super::sources::RawSetting;
use super::{Config, Options};
use crate::storage::disk::LocalDisk;
use crate::storage::mounts;
use broker::MetaProperties;
use broker::config::Settings;
use broker::log::{Disk, DynDisk};
use broker::types::is_loopback;
use std::path::{Path, PathBuf};

const MARKER: &str = ".vltava_loopback";
/// The Debian package has the same line. Without it, an upgrade would open the package's existing directories.
const LISTENERS: &str = "PLAINTEXT://127.0.0.1:9092";
const ADDRESSES: [&str; 4] =
    ["listeners", "advertised.listeners", "controller.quorum.voters", "controller.quorum.bootstrap.servers"];

/// Sets `listeners` unless an address is named, or the directories are used to all interfaces.
pub(super) fn set_default(
    given: &mut Vec<RawSetting>,
    options: &Options,
    directories: &[PathBuf],
    state_dir: Option<&Path>,
) {
    let is_named = |name: &str| given.iter().rfind(|it| it.name == name).is_some_and(|it| !it.value.trim().is_empty());
    let has_address = options.has_host || options.peer_listen.is_some() || ADDRESSES.into_iter().any(is_named);
    if !has_address && is_new_or_marked(directories, state_dir) {
        given.insert(0, RawSetting::new("listeners", LISTENERS, "the default"));
    }
}

/// Whether the node has the loopback default, its own or that of the Debian package.
pub(super) fn is_default(settings: &Settings, options: &Options) -> bool {
    options.listen.is_none() && matches!(settings.get(setting!("listeners")), [only] if *only == LISTENERS)
}

/// Whether the directories are used to all interfaces.
pub(crate) fn is_open(config: &Config) -> bool {
    !is_new_or_marked(&config.data_dirs, config.state_dir.as_deref())
}

fn is_new_or_marked(directories: &[PathBuf], state_dir: Option<&Path>) -> bool {
    let used = Vec::from_iter(directories.iter().filter(|path| is_used(path)));
    if used.is_empty() {
        // On loopback, no former peer could reach a node with a replaced disk, and it would create a second cluster.
        return !mounts::was_open(state_dir, directories);
    }
    used.iter().any(|path| path.join(MARKER).exists())
}

fn is_used(directory: &Path) -> bool {
    directory.join(MetaProperties::FILE).exists() || super::has_metadata(directory)
}

/// Call it before the directories are formatted, so that no crash leaves them looking like those of an earlier release.
/// It also marks a disk that was added to a marked node.
pub(crate) fn mark(config: &Config, disks: &[DynDisk]) -> Result<(), String> {
    if is_open(config) { Ok(()) } else { mark_created(config, disks) }
}

/// For directories that this release is known to have created.
pub(crate) fn mark_created(config: &Config, disks: &[DynDisk]) -> Result<(), String> {
    // The metadata remembers the quorum, so such a node may restart without these settings and must stay reachable.
    let mut quorum = config.voters.iter().map(|(_, address)| address).chain(&config.join);
    if quorum.any(|address| !is_loopback(&address.host)) {
        return Ok(());
    }
    let unmarked = disks.iter().filter(|disk| !disk.exists(MARKER));
    let mut errors = Vec::from_iter(unmarked.filter_map(|disk| disk.write_small(MARKER, &[], true).err()));
    match errors.pop() {
        // The broker handles the failure of one disk among several.
        Some(error) if !disks.iter().any(|disk| disk.exists(MARKER)) => Err(error.message),
        Some(_) | None => Ok(()),
    }
}

/// After a refused first start, the directories may still receive a restore, or the files of another node.
pub(crate) fn unmark_unused(disks: &[DynDisk]) {
    for disk in disks.iter().filter(|disk| !is_used(LocalDisk::of(disk).root())) {
        // The reason for the refusal matters more.
        let _ = disk.remove(MARKER);
    }
}
