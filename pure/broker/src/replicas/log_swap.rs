//! The job that completes a move between log directories by replacing the current log with the future log.

use crate::interface::job::Swap;
use log::{Disk, DiskError, Synced};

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
