//! The job that syncs the new epoch histories of several logs together.

use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, DiskResult};
use crate::epoch_history::file::Serial;
use crate::names;
use std::sync::Arc;

/// A history that is written, but not durable.
#[derive(Clone, Debug)]
pub struct Unsynced {
    pub(super) folder: Arc<str>,
    pub(super) serial: Serial,
    /// The partition's directory was created for it.
    pub(super) is_first: bool,
}

/// Blocks on the disk.
pub struct SyncHistories {
    pub disk: DynDisk,
    pub histories: Vec<Unsynced>,
}

impl SyncHistories {
    /// Returns the result of each history. The files are synced before any directory, so that a file system with a journal commits
    /// them all at once.
    #[must_use]
    pub fn run(self) -> Vec<DiskResult<()>> {
        let SyncHistories { disk, histories } = self;
        let disk = disk.preferred();
        let new = || histories.iter().filter(|it| it.is_first);
        let topic_ids = new().map(|it| format!("{}/{}", it.folder, names::PARTITION_METADATA));
        let paths = Vec::from_iter(histories.iter().map(|it| it.serial.path(&it.folder)).chain(topic_ids));
        let shared = disk.sync_files(&paths).and_then(|()| new().next().map_or(Ok(()), |_| disk.sync_folder("")));
        histories.iter().map(|it| shared.clone().and_then(|()| disk.sync_folder(&it.folder))).collect()
    }
}
