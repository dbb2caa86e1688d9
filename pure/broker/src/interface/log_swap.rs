//! The job that completes a move between log directories by replacing the current log with the future log.

use log::{Disk, DiskError, DynDisk, SyncJob, Synced};
use types::TopicPartition;

/// The last step.
pub struct Swap {
    pub(crate) sync: SyncJob,
    pub(crate) from: DynDisk,
    pub(crate) to: DynDisk,
    pub(crate) future: String,
    pub(crate) folder: String,
    /// What the present folder is called until it is removed.
    pub(crate) doomed: String,
}

impl Swap {
    /// Waits for the disk: from here on the new folder is the replica, also after a power loss.
    pub(crate) fn run(self) -> Result<Synced, DiskError> {
        let synced = self.sync.run();
        if let Some(error) = synced.error() {
            return Err(error.clone());
        }
        if self.to.exists(&self.future) {
            self.to.rename(&self.future, &self.folder)?;
            self.to.sync_folder("")?;
        }
        if self.from.exists(&self.folder) {
            self.from.rename(&self.folder, &self.doomed)?;
            // It is done, and must not be taken back. Where a power loss brings the name back, a start finds both, and the
            // cluster knows which is the replica.
            let _ = self.from.sync_folder("");
        }
        Ok(synced)
    }
}

/// What a swap is for.
#[derive(Clone, Debug)]
pub(crate) struct Swapping {
    pub partition: TopicPartition,
    pub id: u64,
    pub from: usize,
    pub to: usize,
    pub folder: String,
    pub future: String,
    pub doomed: String,
}
