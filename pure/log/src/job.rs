//! Blocking log operations, which run off the shard's thread and return their result to the log. A job never accesses
//! the `Log` itself, only files that are immutable or append-only.

use crate::cleaner::CleanJob;
use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, DiskError};
use crate::error::Error;
use crate::state::cleaning::Cleaned;
use crate::verify::{Verified, VerifyJob};
use crate::write::sync::{SyncJob, Synced};

/// A blocking operation on one log.
pub enum Job {
    /// Makes appended records durable.
    Sync(SyncJob),
    /// Removes files that nothing uses any more.
    Remove(RemoveJob),
    /// Verifies the data that the previous run left unsynced.
    Verify(VerifyJob),
    /// Keeps the latest record of each key.
    Clean(CleanJob),
}

/// The outcome of a job.
#[derive(Debug)]
pub enum JobDone {
    Synced(Synced),
    Removed(Result<(), DiskError>),
    Verified(Verified),
    Cleaned(Result<Cleaned, Error>),
}

impl Job {
    /// The kind of job, for progress reports and logs.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Job::Sync(_) => "sync",
            Job::Remove(_) => "remove",
            Job::Verify(_) => "verify",
            Job::Clean(_) => "compact",
        }
    }

    /// The log directory that it accesses.
    #[must_use]
    pub fn disk(&self) -> &DynDisk {
        match self {
            Job::Sync(job) => &job.disk,
            Job::Remove(job) => &job.disk,
            Job::Verify(job) => &job.disk,
            Job::Clean(job) => &job.disk,
        }
    }

    #[must_use]
    pub fn run(self) -> JobDone {
        match self {
            Job::Sync(job) => JobDone::Synced(job.run()),
            Job::Remove(job) => JobDone::Removed(job.run()),
            Job::Verify(job) => JobDone::Verified(job.run()),
            Job::Clean(job) => JobDone::Cleaned(job.run()),
        }
    }
}

/// Removes files from a partition directory.
#[derive(Debug)]
pub struct RemoveJob {
    disk: DynDisk,
    /// Synced first, so that the files that replace these are durable.
    directory: Option<String>,
    paths: Vec<String>,
}

impl RemoveJob {
    pub(crate) fn files(disk: DynDisk, directory: &str, paths: Vec<String>) -> RemoveJob {
        RemoveJob { disk, directory: Some(directory.to_owned()), paths }
    }

    /// For files that no recovery needs.
    pub(crate) fn obsolete(disk: DynDisk, paths: Vec<String>) -> RemoveJob {
        RemoveJob { disk, directory: None, paths }
    }

    fn run(self) -> Result<(), DiskError> {
        self.directory.iter().try_for_each(|directory| self.disk.sync_folder(directory))?;
        self.paths.iter().try_for_each(|path| self.disk.remove(path))
    }
}
