//! Implements `log::Disk` on a local directory, and locks the directory against other processes.

pub(crate) mod modes;
mod root;

pub use modes::keep_new_files_private;
pub(crate) use root::Root;

use crate::platform;
use crate::platform::descriptors;
use crate::storage::disk_latency::{Call, DiskLatency};
use crate::storage::file::LocalFile;
use crate::storage::write_back::{Limit, PacedFile, WriteBack};
use broker::log::{Disk, DiskError, DiskFile, DiskResult, DynDisk, ErrorKind, Open, Space};
use broker::types::{Rng, Uuid};
use rustix::fs::{FlockOperation, fcntl_lock, flock};
use rustix::io::Errno;
use std::fmt;
use std::fs::{DirBuilder, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Write};
use std::ops::RangeInclusive;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

/// Kafka's name for the lock file of a log directory.
pub(crate) const LOCK: &str = ".lock";
/// Each of the journal's files takes a hundredth of the file system, within these bounds. A larger one lets more appends share the
/// fsync of their segment, and takes longer to replay.
const JOURNAL_FILE_BYTES: RangeInclusive<u32> = 64 << 10..=64 << 20;
/// How many files `sync_files` has open at once.
const SYNCED_AT_ONCE_MAX: usize = 16;

/// A locked log directory. The lock is released when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct LocalDisk {
    inner: Arc<Inner>,
    /// Opens files even when other handles must wait for descriptors.
    is_preferred: bool,
}

#[derive(Debug)]
struct Inner {
    root: Arc<Root>,
    boot_id: Uuid,
    journal_file_bytes: u32,
    latency: Arc<DiskLatency>,
    _lock: File,
    /// Dropped after `lock`, so that an observer never sees the lock as released before it is.
    held: Arc<()>,
}

impl LocalDisk {
    /// Borrows the disk behind a handle from the broker, without allocating.
    pub(crate) fn of(disk: &DynDisk) -> &LocalDisk {
        disk.downcast_ref().expect("the server boots the broker with local disks only")
    }

    /// Locks a directory for this process, creating it if necessary.
    pub fn claim(root: &Path) -> Result<LocalDisk, Unclaimed> {
        let shown = root.display();
        let unusable = |what: &str, error: io::Error| {
            Unclaimed::Unusable(format!("cannot {what} the data directory {shown}: {error}"))
        };
        modes::follow_shared_directory(root);
        std::fs::create_dir_all(root).map_err(|error| unusable("create", error))?;
        let root = Arc::new(Root::open(root).map_err(|error| unusable("use", error))?);
        let lock = lock(root.path())?;
        let latency = DiskLatency::new(root.path());
        let total_bytes =
            rustix::fs::statvfs(root.path()).map_or(0, |stat| stat.f_blocks.saturating_mul(stat.f_frsize));
        let share = u32::try_from(total_bytes / 100).unwrap_or(u32::MAX);
        let journal_file_bytes = share.clamp(*JOURNAL_FILE_BYTES.start(), *JOURNAL_FILE_BYTES.end());
        let inner = Inner { root, boot_id: boot_id(), journal_file_bytes, latency, _lock: lock, held: Arc::default() };
        Ok(LocalDisk { inner: Arc::new(inner), is_preferred: false })
    }

    #[must_use]
    pub fn root(&self) -> &Path {
        self.inner.root.path()
    }

    /// The directory's identity, which does not hold the lock.
    pub(crate) fn identity(&self) -> Arc<Root> {
        self.inner.root.clone()
    }

    /// Restricts the metadata, if Kafka or an earlier release left it readable for all users.
    pub(crate) fn made_private(self) -> LocalDisk {
        for name in self.list("").iter().flatten().filter(|name| modes::holds_secrets(name)) {
            modes::restrict(&self.full(name));
        }
        self
    }

    pub(crate) fn lock(&self) -> DirectoryLock {
        DirectoryLock(Arc::downgrade(&self.inner.held))
    }

    pub(crate) fn limit_dirty_bytes(&self, limit: Limit) {
        self.latency().write_back().set_limit(limit);
    }

    pub(crate) fn latency(&self) -> &Arc<DiskLatency> {
        &self.inner.latency
    }

    fn full(&self, path: &str) -> PathBuf {
        if path.is_empty() { self.root().to_owned() } else { self.root().join(path) }
    }

    /// Calls `act` on the full path, measures its latency, and adds the operation and the path to its error.
    fn on<T>(&self, what: &str, path: &str, act: impl FnOnce(&Path) -> io::Result<T>) -> DiskResult<T> {
        let full = self.full(path);
        let result = self.inner.latency.time(Call::Names, 0, || act(&full));
        // A file that has vanished with the whole directory is a disk failure, not evidence that it never existed.
        let explain = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => self.inner.root.check().err().unwrap_or(error),
            _ => error,
        };
        result.map_err(|error| disk_error(what, &full, &explain(error)))
    }

    /// As `on`, for an operation that must not reach whatever has replaced the directory, such as its mount point.
    fn checked<T>(&self, what: &str, path: &str, act: impl FnOnce(&Path) -> io::Result<T>) -> DiskResult<T> {
        self.on(what, path, |full| self.inner.root.check().and_then(|()| act(full)))
    }
}

/// Observes the lock on a log directory without holding it.
#[derive(Debug)]
pub(crate) struct DirectoryLock(Weak<()>);

impl DirectoryLock {
    pub fn is_held(&self) -> bool {
        self.0.strong_count() > 0
    }
}

/// Why a log directory could not be locked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unclaimed {
    /// Another process holds the lock.
    Taken(String),
    /// The directory is inaccessible, or its disk has failed.
    Unusable(String),
}

impl fmt::Display for Unclaimed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Unclaimed::Taken(reason) | Unclaimed::Unusable(reason)) = self;
        f.write_str(reason)
    }
}

fn lock(root: &Path) -> Result<File, Unclaimed> {
    let path = root.join(LOCK);
    let mut file =
        OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path).map_err(|error| {
            Unclaimed::Unusable(format!("cannot write to the data directory: {}: {error}", path.display()))
        })?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        // Java uses fcntl locks, which flock does not see. On a file system without them, Kafka cannot run either.
        Ok(()) if fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).is_err_and(is_taken) => {
            Err(Unclaimed::Taken(format!("Apache Kafka uses the data directory {}", root.display())))
        }
        Ok(()) => {
            // The process id is only for the error message of the next process that tries to lock.
            let _ = file.set_len(0).and_then(|()| write!(file, "{}", std::process::id()));
            Ok(file)
        }
        Err(Errno::WOULDBLOCK) => {
            let mut holder = String::new();
            let _ = file.read_to_string(&mut holder);
            let holder = if holder.is_empty() { String::new() } else { format!(" (process {holder})") };
            Err(Unclaimed::Taken(format!("another broker uses the data directory {}{holder}", root.display())))
        }
        Err(error) => Err(Unclaimed::Unusable(format!("cannot lock {}: {error}", path.display()))),
    }
}

fn is_taken(error: Errno) -> bool {
    error == Errno::ACCESS || error == Errno::AGAIN
}

/// The kernel's boot id. If it is unavailable, a random one: then every start looks like one after a machine crash,
/// which is slow but safe.
fn boot_id() -> Uuid {
    let digits = platform::boot_id().map(|text| text.replace(|letter: char| !letter.is_ascii_hexdigit(), ""));
    let number = digits.filter(|digits| digits.len() == 32).and_then(|digits| u128::from_str_radix(&digits, 16).ok());
    let reported = number.map(u128::to_be_bytes);
    reported.map_or_else(|| Uuid::random(&mut Rng::new(RandomState::new().hash_one(std::process::id()))), Uuid)
}

/// Converts an I/O error to a `DiskError` with the operation and the full path.
pub(crate) fn disk_error(what: &str, path: &Path, error: &io::Error) -> DiskError {
    let kind = match Errno::from_io_error(error) {
        Some(Errno::NOSPC | Errno::DQUOT) => ErrorKind::Full,
        Some(Errno::NOENT) => ErrorKind::NotFound,
        Some(Errno::EXIST) => ErrorKind::AlreadyExists,
        Some(Errno::MFILE | Errno::NFILE) => ErrorKind::TooManyFiles,
        _ => ErrorKind::Failed,
    };
    DiskError { kind, message: format!("cannot {what} {}: {error}", path.display()) }
}

/// Treats removing something that does not exist as a success.
fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

impl Disk for LocalDisk {
    type File = LocalFile;

    fn open(&self, path: &str, how: Open) -> DiskResult<LocalFile> {
        let mut options = OpenOptions::new();
        options.read(true).write(how != Open::Read).create(how == Open::Create).mode(modes::allowed(path) & 0o666);
        // Read-only opens are always allowed: a sync needs them, and only after it can other files be closed.
        let may_open = how == Open::Read || self.is_preferred || descriptors::has_room();
        let file = self.on("open", path, |full| match may_open {
            true if how == Open::Read => options.open(full),
            true => self.inner.root.check().and_then(|()| options.open(full)).inspect(platform::skip_access_times),
            false => Err(Errno::MFILE.into()),
        })?;
        Ok(LocalFile::new(
            PacedFile::new(file, self.latency().write_back().clone()),
            self.full(path),
            self.inner.latency.clone(),
        ))
    }

    fn list(&self, directory: &str) -> DiskResult<Vec<String>> {
        let mut names: Vec<String> = self.on("list", directory, |full| {
            if directory.is_empty() {
                self.inner.root.check()?;
            }
            let entries = std::fs::read_dir(full)?;
            // A name that is not UTF-8 cannot be one of ours.
            entries.filter_map(|entry| entry.map(|entry| entry.file_name().into_string().ok()).transpose()).collect()
        })?;
        names.retain(|name| name != LOCK);
        names.sort_unstable();
        Ok(names)
    }

    fn exists(&self, path: &str) -> bool {
        self.full(path).exists()
    }

    fn create_folder(&self, path: &str) -> DiskResult<()> {
        self.checked("create the directory", path, |_| {
            // A recursive call would create the root again if it vanished right after the check.
            let mut full = self.root().to_owned();
            Path::new(path).components().try_for_each(|name| {
                full.push(name);
                let created = DirBuilder::new().mode(modes::allowed(path)).create(&full);
                created.or_else(|error| if full.is_dir() { Ok(()) } else { Err(error) })
            })
        })
    }

    fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        let to = self.full(to);
        self.checked("rename", from, |full| std::fs::rename(full, to))
    }

    fn remove(&self, path: &str) -> DiskResult<()> {
        self.checked("remove", path, |full| ignore_not_found(std::fs::remove_file(full)))
    }

    fn remove_folder(&self, path: &str) -> DiskResult<()> {
        self.checked("remove", path, |full| ignore_not_found(std::fs::remove_dir_all(full)))
    }

    fn sync_folder(&self, path: &str) -> DiskResult<()> {
        self.checked("sync", path, |full| File::open(full)?.sync_all())
    }

    fn sync_files(&self, mut paths: &[String]) -> DiskResult<()> {
        while !paths.is_empty() {
            let mut files = Vec::new();
            while files.len() < SYNCED_AT_ONCE_MAX
                && let [path, rest @ ..] = paths
            {
                match self.open(path, Open::Read) {
                    Ok(file) => files.push(file),
                    Err(error) if error.kind == ErrorKind::NotFound => {}
                    Err(error) if error.kind == ErrorKind::TooManyFiles && !files.is_empty() => break,
                    Err(error) => return Err(error),
                }
                paths = rest;
            }
            // The disk then writes them together, and the file system commits their metadata once.
            files.iter().skip(1).for_each(|file| platform::start_write_back(file.raw(), &(0..u32::MAX.into())));
            files.iter().try_for_each(DiskFile::sync)?;
        }
        Ok(())
    }

    fn read_small(&self, path: &str, bytes_max: usize) -> DiskResult<Vec<u8>> {
        self.on("read", path, |full| {
            let mut bytes = Vec::new();
            File::open(full)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
            if bytes.len() > bytes_max {
                return Err(io::Error::other(format!("the file exceeds the limit of {bytes_max} bytes")));
            }
            Ok(bytes)
        })
    }

    fn write_small(&self, path: &str, bytes: &[u8], durable: bool) -> DiskResult<()> {
        self.checked("write", path, |full| {
            self.latency().write_back().check()?;
            let mut temporary = full.as_os_str().to_owned();
            temporary.push(".tmp");
            let mode = modes::allowed(path) & 0o666;
            let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&temporary)?;
            file.write_all(bytes)?;
            if durable {
                file.sync_data()?;
            }
            std::fs::rename(&temporary, full)?;
            if durable && let Some(directory) = full.parent() {
                File::open(directory)?.sync_all()?;
            }
            Ok(())
        })
    }

    fn boot_id(&self) -> Uuid {
        self.inner.boot_id
    }

    fn space(&self) -> DiskResult<Space> {
        self.checked("get the free space of", "", |full| {
            let stat = rustix::fs::statvfs(full)?;
            let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
            Ok(Space { total_bytes: bytes(stat.f_blocks), usable_bytes: bytes(stat.f_bavail) })
        })
    }

    fn journal_file_bytes(&self) -> u32 {
        self.inner.journal_file_bytes
    }

    fn files_too_many(&self) -> usize {
        descriptors::files_too_many()
    }

    fn has_write_backlog(&self) -> bool {
        self.latency().write_back().has_backlog()
    }

    fn is_congested(&self) -> bool {
        self.latency().write_back().is_congested() || descriptors::awaits_closing()
    }

    fn preferred(&self) -> LocalDisk {
        LocalDisk { is_preferred: true, ..self.clone() }
    }

    fn temporary_file(&self, name: &str) -> DiskResult<LocalFile> {
        let file = self.checked("create", name, |full| {
            let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(0o600).open(full)?;
            std::fs::remove_file(full).map(|()| file)
        })?;
        // Without a limit, its pages are usually dropped before they are written, and never delay appends.
        Ok(LocalFile::new(PacedFile::new(file, WriteBack::new()), self.full(name), self.inner.latency.clone()))
    }

    fn describe(&self, path: &str) -> String {
        self.full(path).display().to_string()
    }
}
