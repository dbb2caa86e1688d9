//! Refuses a first start below a mount point whose file system is missing. The next mount would hide whatever the node has
//! acknowledged there.
//!
//! A mount point is expected if `/etc/fstab` lists it, or if a node has had its data there. Each start records that in
//! `mounts/` of the state directory, in a file that is named after the mount point and lists the log directories. A deleted
//! data directory and a replaced disk are no obstacle, because their file system is mounted. A line `open DIR` says
//! that the directory did not have the loopback default, so that its replacement stays reachable for its former peers.
//!
//! Mounts are recognized by device numbers. The mount table would not do: systemd binds a service's writable directories onto
//! themselves.

use crate::config::Config;
use broker::MetaProperties;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const FSTAB: &str = "/etc/fstab";
const OPEN: &str = "open ";
const OTHER_LINES_MAX: usize = 200;

/// A file system that belongs at a path.
#[derive(Debug, PartialEq, Eq)]
struct Expected {
    mount_point: PathBuf,
    /// Of a bind mount, which may have the same device as its parent.
    source: Option<PathBuf>,
    /// The file that says so.
    evidence: PathBuf,
}

/// Writes nothing. A node that has data starts, and notices its other empty directories itself.
pub fn refuse_unmounted(config: &Config) -> Result<(), String> {
    let has_run =
        |path: &PathBuf| path.join(MetaProperties::FILE).exists() || path.join("__cluster_metadata-0").exists();
    if config.data_dirs.iter().any(has_run) {
        return Ok(());
    }
    let mut expected = parse_fstab(&String::from_utf8_lossy(&fs::read(FSTAB).unwrap_or_default()));
    expected.extend(recorded(config.state_dir.as_deref()));
    config.data_dirs.iter().try_for_each(|directory| check(&resolve(directory), &expected))
}

/// Whether a node has had its data in one of these directories, on a file system of its own.
pub fn has_held_data(config: &Config) -> bool {
    is_listed(config.state_dir.as_deref(), &config.data_dirs, "")
}

/// Whether such a node listened on all interfaces by default.
pub fn was_open(state_dir: Option<&Path>, directories: &[PathBuf]) -> bool {
    is_listed(state_dir, directories, OPEN)
}

fn is_listed(state_dir: Option<&Path>, directories: &[PathBuf], prefix: &str) -> bool {
    let lists = Vec::from_iter(recorded(state_dir).filter_map(|it| fs::read_to_string(it.evidence).ok()));
    let lines = lists.iter().flat_map(|list| list.lines());
    let listed = Vec::from_iter(lines.filter_map(|line| line.strip_prefix(prefix)).map(PathBuf::from));
    directories.iter().any(|directory| listed.contains(&resolve(directory)))
}

/// Records the mount points of the log directories. A node also runs without that, as in a read-only container.
pub fn remember(config: &Config, is_open: bool) {
    let Some(records) = config.state_dir.as_deref().map(records_dir) else { return };
    // A record on the same file system would be missing together with it.
    let own_device = records.ancestors().find_map(device);
    let directories = Vec::from_iter(config.data_dirs.iter().map(|directory| resolve(directory)));
    let lines = |prefix: &str| String::from_iter(directories.iter().map(|it| format!("{prefix}{}\n", it.display())));
    let list = if is_open { [lines(""), lines(OPEN)].concat() } else { lines("") };
    for directory in &directories {
        let Some(found) = device(directory).filter(|found| Some(*found) != own_device) else { continue };
        let mount_point = directory.ancestors().take_while(|path| device(path) == Some(found)).last();
        let Some(name) = mount_point.and_then(Path::to_str).filter(|path| *path != "/") else { continue };
        if let Err(error) = store(&records, &name.replace('%', "%25").replace('/', "%2F"), &list) {
            tracing::debug!("cannot record the mount point {name} in {}: {error}", records.display());
        }
    }
}

/// The machine's next start may follow a power loss, and is the one at which the disk may be missing.
fn store(records: &Path, name: &str, own: &str) -> io::Result<()> {
    let path = records.join(name);
    let stored = fs::read_to_string(&path).unwrap_or_default();
    let list = merge(&stored, own);
    if list == stored {
        return Ok(());
    }
    fs::create_dir_all(records)?;
    let mut file = fs::File::create(path)?;
    file.write_all(list.as_bytes())?;
    file.sync_all()?;
    fs::File::open(records)?.sync_all()
}

/// Replaces the lines of this node's directories, and keeps the latest of other nodes on the same file system.
fn merge(stored: &str, own: &str) -> String {
    let is_own = |line: &str| own.lines().any(|it| it == line.strip_prefix(OPEN).unwrap_or(line));
    let others = stored.lines().filter(|line| !is_own(line)).take(OTHER_LINES_MAX);
    own.lines().chain(others).map(|line| line.to_owned() + "\n").collect()
}

fn records_dir(state_dir: &Path) -> PathBuf {
    state_dir.join("mounts")
}

fn recorded(state_dir: Option<&Path>) -> impl Iterator<Item = Expected> {
    let files = state_dir.map(records_dir).and_then(|records| records.read_dir().ok()).into_iter().flatten().flatten();
    files.filter_map(|file| {
        let mount_point = file.file_name().to_str()?.replace("%2F", "/").replace("%25", "%").into();
        Some(Expected { mount_point, source: None, evidence: file.path() })
    })
}

fn parse_fstab(text: &str) -> Vec<Expected> {
    let path = |field: &str| PathBuf::from(field.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\"));
    let entry = |line: &str| {
        let mut fields = line.split_whitespace();
        let (source, mount_point) = (fields.next().filter(|it| !it.starts_with('#'))?, path(fields.next()?));
        let is_bind = fields.nth(1).is_some_and(|options| options.split(',').any(|it| it == "bind" || it == "rbind"));
        let source = is_bind.then(|| path(source));
        mount_point.is_absolute().then(|| Expected { mount_point, source, evidence: FSTAB.into() })
    };
    text.lines().filter_map(entry).collect()
}

fn check(directory: &Path, expected: &[Expected]) -> Result<(), String> {
    // A mount point that cannot be on the way is not touched: it may be a network file system that hangs.
    let on_the_way = Vec::from_iter(expected.iter().filter(|it| directory.starts_with(&it.mount_point)));
    let is_mounted =
        |path: &Path| starts_file_system(path) || on_the_way.iter().any(|it| it.mount_point == path && it.is_bound());
    // A deeper mount holds the directory, whatever is missing above it.
    let is_missing =
        |it: &&Expected| !directory.ancestors().take_while(|path| path.starts_with(&it.mount_point)).any(is_mounted);
    let Some(Expected { mount_point, evidence, .. }) = on_the_way.iter().copied().find(is_missing) else {
        return Ok(());
    };
    let (reason, override_) = match evidence == Path::new(FSTAB) {
        true => (format!("{FSTAB} lists one"), format!("remove it from {FSTAB}")),
        false => ("a node has had its data on one".to_owned(), format!("delete {}", evidence.display())),
    };
    Err(format!(
        "refusing to start a new node in {}: no file system is mounted at {}, although {reason} there, so the next mount would \
         hide this node's records. Mount the disk or its replacement. If it is gone for good, {override_}",
        directory.display(),
        mount_point.display()
    ))
}

impl Expected {
    fn is_bound(&self) -> bool {
        let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
        self.source.as_deref().and_then(inode).is_some_and(|source| inode(&self.mount_point) == Some(source))
    }
}

fn starts_file_system(path: &Path) -> bool {
    path.parent().is_none_or(|parent| device(path).is_some_and(|own| Some(own) != device(parent)))
}

fn device(path: &Path) -> Option<u64> {
    Some(path.metadata().ok()?.dev())
}

/// The canonical path that a directory has, or would have if it were created.
fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let below =
        |base: &Path| Some(base.canonicalize().ok()?.join(path.strip_prefix(base).ok()?).components().collect());
    path.ancestors().find_map(below).unwrap_or_else(|| path.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_on_one_file_system_keep_each_others_lines() {
        assert_eq!(merge("/m/e\nopen /m/e\n/m/f\nopen /m/f\n", "/m/f\n"), "/m/f\n/m/e\nopen /m/e\n");
    }

    #[test]
    fn only_a_missing_mount_above_the_directory_is_refused() {
        let base = resolve(Path::new(env!("CARGO_MANIFEST_DIR")));
        let refuses = |fstab: &str, directory: &str| {
            let expected = parse_fstab(&fstab.replace("BASE", &base.display().to_string().replace(' ', "\\040")));
            check(&resolve(&base.join(directory)), &expected).is_err()
        };
        assert!(refuses("UUID=1 BASE/src ext4 nofail 0 2", "src/data"));
        assert!(refuses("\t/dev/sdb\tBASE/my\\040disk/ xfs\r\n", "my disk"));
        assert!(refuses("BASE/tests BASE/src none bind", "src/data"));
        assert!(!refuses("BASE/src BASE/src none rw,bind", "src/data"));
        assert!(!refuses("UUID=1 BASE/src ext4\nBASE/src/storage BASE/src/storage none bind", "src/storage/data"));
        assert!(refuses("BASE/src BASE/src none bind\nUUID=1 BASE/src/storage ext4", "src/storage/data"));
        assert!(!refuses("UUID=1 BASE/src ext4", "src2/data"));
        assert!(!refuses(" #UUID=1 BASE/src ext4\n/dev/sda / ext4\n/swap none swap\n\nnonsense", "src/data"));
    }
}
