//! Who may read the files that this process writes.
//!
//! The umask makes every new file private, also those that libraries create. The group keeps its access where an operator has
//! asked for that: with a umask that excludes all other users, such as 027, or with a setgid directory, such as a volume with
//! Kubernetes' `fsGroup`. A log directory's credentials and the audit log are private even then.

use rustix::fs::Mode;
use rustix::process::{geteuid, umask};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::OnceLock;

/// Unset in a process that embeds the server, whose umask is not ours to change.
static INHERITED_UMASK: OnceLock<Mode> = OnceLock::new();

const STICKY: u32 = 0o1000;

/// The name prefixes of the metadata log and its copies in a log directory.
const METADATA: [&str; 4] =
    [".vltava_bootstrap", "__cluster_metadata", ".vltava_zookeeper_metadata", "bootstrap.checkpoint"];

/// Sets the process's umask. Call it before anything is written.
pub fn keep_new_files_private() {
    let private = Mode::RWXG | Mode::RWXO;
    let inherited = *INHERITED_UMASK.get_or_init(|| umask(private));
    umask(if inherited.contains(Mode::RWXO) { inherited } else { inherited | private });
}

/// Gives the group what the inherited umask allows, if this directory is shared with it, or will be created in one that is.
pub fn follow_shared_directory(path: &Path) {
    const SETGID_AND_GROUP_READ: u32 = 0o2040;
    let nearest = std::path::absolute(path).ok().and_then(|path| path.ancestors().find_map(|it| it.metadata().ok()));
    if let Some(inherited) = INHERITED_UMASK.get()
        && nearest.is_some_and(|it| it.mode() & SETGID_AND_GROUP_READ == SETGID_AND_GROUP_READ)
    {
        umask(*inherited | Mode::RWXO);
    }
}

/// Keeps what the inherited umask allows to those who may write to a bucket's directory: they are nodes with other user ids.
pub fn follow_shared_bucket(path: &Path) {
    follow_shared_directory(path);
    let mode = fs::metadata(path).map_or(0, |found| found.mode());
    if let Some(inherited) = INHERITED_UMASK.get().filter(|_| mode & 0o022 != 0 && mode & STICKY == 0) {
        umask(if mode & 0o002 == 0 { *inherited | Mode::RWXO } else { *inherited });
    }
}

/// Whether Vltava or Kafka may have put an entry of this name into a log directory.
fn is_of_log_directory(name: &str) -> bool {
    let is_partition = |name: &str| name.rsplit_once('-').is_some_and(|(_, index)| index.parse::<u32>().is_ok());
    name.starts_with('.')
        || name.contains("checkpoint")
        || name.starts_with("meta.properties")
        || is_partition(name)
        || ["-future", "-delete", "-stray"].iter().any(|suffix| name.ends_with(suffix))
        || ["before-", "vltava"].iter().any(|word| name.contains(word))
}

/// Denies other users a formatted log directory.
pub fn close_log_directory(path: &Path) {
    if path.join(broker::MetaProperties::FILE).exists() {
        close_to_others(path, is_of_log_directory);
    }
}

/// Denies other users a cluster's subdirectory of a `file://` bucket. The bucket itself may be any directory, such as `/mnt`.
pub fn close_in_bucket(bucket: &Path, cluster_id: &str) {
    let is_shared_with_all = fs::metadata(bucket).is_ok_and(|found| found.mode() & (STICKY | 0o002) == 0o002);
    if !is_shared_with_all {
        close_to_others(&bucket.join(broker::remote::cluster::root_directory(cluster_id)), |_| true);
    }
}

/// Denies other users an existing directory, and with it all its files, whatever their number and modes.
///
/// The group's access stays: a backup may rely on it, and the kubelet would otherwise rewrite the modes of a whole volume. A
/// directory that everyone may write to, or that belongs to another user, is set up for several user ids and stays too. So does one
/// with an entry that is not `is_own`, such as `/data` or a mistaken `/var/lib`, because other programs need it.
fn close_to_others(path: &Path, is_own: fn(&str) -> bool) {
    let Some(found) = fs::metadata(path).ok().filter(|found| found.uid() == geteuid().as_raw()) else { return };
    if found.mode() & 0o005 == 0 || found.mode() & 0o002 != 0 {
        return;
    }
    let shown = path.display();
    let mut names = fs::read_dir(path).into_iter().flatten().flatten().map(|it| it.file_name().display().to_string());
    if let Some(name) = names.find(|name| name != "lost+found" && !is_own(name)) {
        return tracing::warn!(
            "{shown} is accessible to all users, and stays so because it also holds {name:?}; run `chmod o=` on it if no other \
             user needs it"
        );
    }
    match fs::set_permissions(path, Permissions::from_mode(found.mode() & 0o7770)) {
        Ok(()) => tracing::info!("{shown} was accessible to all users, and now is only to its owner and group"),
        Err(error) => tracing::warn!("{shown} is accessible to all users: {error}; run `chmod o=` on it"),
    }
}

/// The mode bits that a new file or directory may have, by its path in the log directory. Files with secrets thus get
/// 0600, and their directories 0700. Other users get nothing, even where a shared bucket has relaxed the umask.
pub fn allowed(path: &str) -> u32 {
    if holds_secrets(path) { 0o700 } else { 0o770 }
}

pub fn holds_secrets(path: &str) -> bool {
    METADATA.iter().any(|prefix| path.starts_with(prefix))
}

/// Restricts a file or directory tree to its owner if all users have access. Access for a group alone is deliberate and stays.
pub fn restrict(path: &Path) {
    // A device such as /dev/null is shared.
    let Some(found) = fs::metadata(path).ok().filter(|found| found.is_file() || found.is_dir()) else { return };
    let mode = found.permissions().mode();
    if mode & 0o007 != 0
        && let Err(error) = fs::set_permissions(path, Permissions::from_mode(mode & 0o7700))
    {
        tracing::warn!("{} is accessible to all users: {error}; run `chmod go=` on it as its owner", path.display());
    }
    for entry in fs::read_dir(path).into_iter().flatten().flatten().filter(|entry| !entry.path().is_symlink()) {
        restrict(&entry.path());
    }
}
