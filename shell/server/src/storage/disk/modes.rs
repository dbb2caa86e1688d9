//! File modes of the files that hold credentials or audit events.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The name prefixes of the metadata log and its copies in a log directory.
const METADATA: [&str; 4] =
    [".vltava_bootstrap", "__cluster_metadata", ".vltava_zookeeper_metadata", "bootstrap.checkpoint"];

/// The mode bits that a new file or directory may have, by its path in the log directory. Files with secrets thus get
/// 0600, and their directories 0700.
pub fn allowed(path: &str) -> u32 {
    if holds_secrets(path) { 0o700 } else { 0o777 }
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
