//! The job that completes a move between log directories by replacing the current log with the future log.

use log::{Disk, DiskError, DynDisk, SyncJob, Synced};
use types::TopicPartition;

/// Syncs the future log and renames both directories.
pub struct Swap {
    pub(crate) sync: SyncJob,
    pub(crate) from: DynDisk,
    pub(crate) to: DynDisk,
    pub(crate) future: String,
    pub(crate) dir_name: String,
    /// The name of the current directory while it awaits deletion.
    pub(crate) deleted_name: String,
}

impl Swap {
    /// Blocks. On success the new directory is the replica, even after a power loss.
    pub(crate) fn run(self) -> Result<Synced, DiskError> {
        let synced = self.sync.run();
        if let Some(error) = synced.error() {
            return Err(error.clone());
        }
        if self.to.exists(&self.future) {
            self.to.rename(&self.future, &self.dir_name)?;
            self.to.sync_folder("")?;
        }
        if self.from.exists(&self.dir_name) {
            self.from.rename(&self.dir_name, &self.deleted_name)?;
            // The swap is complete and must not fail now. If a power loss undoes the rename, the next start finds both
            // directories, and the metadata decides between them.
            let _ = self.from.sync_folder("");
        }
        Ok(synced)
    }
}

/// The move that a swap belongs to.
#[derive(Clone, Debug)]
pub(crate) struct Swapping {
    pub partition: TopicPartition,
    pub id: u64,
    pub from: usize,
    pub to: usize,
    pub dir_name: String,
    pub future: String,
    pub deleted_name: String,
}
