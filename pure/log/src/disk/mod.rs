//! The file system interface of one log directory, with relative paths.
//!
//! A write copies into the page cache, a read may block, and a sync always blocks. The shell implements it with system
//! calls, and the simulator in memory. Independent of file formats.

pub(crate) mod dyn_disk;
pub(crate) mod memory;

use std::fmt;
use types::{Timestamp, Uuid};

/// The category of a disk error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The disk or quota is full. Writes fail until space is freed.
    Full,
    NotFound,
    AlreadyExists,
    /// The process has too many files open.
    TooManyFiles,
    /// Any other I/O error.
    Failed,
}

/// A disk error. `message` has the full path and the operating system's error text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskError {
    pub kind: ErrorKind,
    pub message: String,
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for DiskError {}

pub type DiskResult<T> = Result<T, DiskError>;

/// `None` if the operation has failed because its file or directory does not exist.
pub(crate) fn if_exists<T>(result: DiskResult<T>) -> DiskResult<Option<T>> {
    match result {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// For reading; it must exist.
    Read,
    /// For reading and writing; it must exist.
    Write,
    /// For reading and writing; created empty if it does not exist.
    Create,
}

/// The size and free space of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

/// One log directory. Cheap to clone; clones are the same directory.
pub trait Disk: Clone + Send + Sync + 'static {
    type File: DiskFile;

    fn open(&self, path: &str, how: Open) -> DiskResult<Self::File>;
    /// The sorted names of the files and subdirectories in a directory ("" is the root).
    fn list(&self, directory: &str) -> DiskResult<Vec<String>>;
    fn exists(&self, path: &str) -> bool;
    /// Creates a directory and its parents. Succeeds if it already exists.
    fn create_folder(&self, path: &str) -> DiskResult<()>;
    /// Atomically replaces `to` if it exists.
    fn rename(&self, from: &str, to: &str) -> DiskResult<()>;
    /// Removes a file. Succeeds if it does not exist.
    fn remove(&self, path: &str) -> DiskResult<()>;
    /// Removes a directory recursively. Succeeds if it does not exist.
    fn remove_folder(&self, path: &str) -> DiskResult<()>;
    /// Syncs a directory, so that file creations, renames and removals in it survive a power loss.
    fn sync_folder(&self, path: &str) -> DiskResult<()>;
    /// Reads a whole file. Fails if it exceeds `bytes_max`.
    fn read_small(&self, path: &str, bytes_max: usize) -> DiskResult<Vec<u8>>;
    /// Syncs those of the files that exist.
    fn sync_files(&self, paths: &[String]) -> DiskResult<()> {
        paths.iter().try_for_each(|path| if_exists(self.open(path, Open::Read))?.map_or(Ok(()), |file| file.sync()))
    }
    /// Atomically replaces a small file by renaming a temporary one. `durable` syncs the file and its directory.
    fn write_small(&self, path: &str, bytes: &[u8], durable: bool) -> DiskResult<()>;
    /// Identifies the current boot of the operating system. While it is unchanged, all writes survive, synced or not.
    /// After it changes, only synced writes are certain to.
    fn boot_id(&self) -> Uuid;
    fn space(&self) -> DiskResult<Space>;
    /// The size to which each of the journal's two files may grow. It never changes, and is at least 16 KiB.
    fn journal_file_bytes(&self) -> u32 {
        32 << 10
    }
    /// How many files should be closed to leave descriptors for other files and connections; 0 if there are enough.
    fn files_too_many(&self) -> usize {
        0
    }
    /// Whether so much data awaits write-back that appends should wait, before the kernel blocks the writing thread.
    fn is_congested(&self) -> bool {
        false
    }
    /// Whether write-back falls behind, so that background work should slow down before the disk is congested.
    fn has_write_backlog(&self) -> bool {
        self.is_congested()
    }
    /// A priority handle to the same disk, which opens files even when the open file budget is exhausted.
    #[must_use]
    fn preferred(&self) -> Self {
        self.clone()
    }
    /// An empty file that disappears with its last handle, and whose contents need never reach the disk. `name` is used only
    /// while it is created, and must be unique for that long.
    fn temporary_file(&self, name: &str) -> DiskResult<Self::File> {
        let file = self.open(name, Open::Create)?;
        self.remove(name)?;
        Ok(file)
    }
    /// The full path, for messages.
    fn describe(&self, path: &str) -> String;
}

/// An open file. Cheap to clone; clones are the same open file, closed with the last of them.
pub trait DiskFile: Clone + Send + Sync + 'static {
    /// Writes the pieces consecutively from `position`. After an error, any part may have been written.
    fn write_at(&self, position: u64, pieces: &[&[u8]]) -> DiskResult<()>;
    /// Writes `bytes` and makes them durable. Blocks. It is fastest if their address, length and position are multiples of 4 KiB.
    fn write_durably(&self, position: u64, bytes: &[u8]) -> DiskResult<()> {
        self.write_at(position, &[bytes]).and_then(|()| self.sync())
    }
    /// Fills `into` from `position`, and may block. Returns fewer bytes only at the end of the file.
    fn read_at(&self, position: u64, into: &mut [u8]) -> DiskResult<usize>;
    /// As `read_at`, from the disk itself where the system allows it, and without evicting anything from the page cache.
    fn read_uncached(&self, position: u64, into: &mut [u8]) -> DiskResult<usize> {
        self.read_at(position, into)
    }
    /// Whether `length` bytes from `position` can probably be read without blocking.
    fn is_cached(&self, position: u64, length: u64) -> bool;
    /// Marks the file as suspect because sending a range failed and the cause was not observed. None of it counts as
    /// cached until a read has shown whether the disk is healthy. The response has already begun, so it cannot report
    /// the error. The next fetch reads the file, and takes the replica offline if that fails.
    fn doubt(&self);
    fn is_in_doubt(&self) -> bool;
    /// Reads the range into the page cache. Blocks, so it belongs in a job.
    fn warm(&self, position: u64, length: u64) -> DiskResult<()>;
    fn length(&self) -> DiskResult<u64>;
    /// The modification time, if the file system reports one.
    fn modified(&self) -> Option<Timestamp> {
        None
    }
    fn truncate(&self, length: u64) -> DiskResult<()>;
    /// Reserves space so that the file can grow to `length` without running out.
    fn preallocate(&self, length: u64) -> DiskResult<()>;
    /// Makes all previous writes durable. Blocks.
    fn sync(&self) -> DiskResult<()>;
}
