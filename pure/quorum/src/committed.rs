//! A checkpoint of the metadata log's committed offset.
//!
//! Raft never truncates committed records, but a majority of voters that start on empty disks elects a leader that lacks them.
//! With this checkpoint a restarted survivor stops instead of following it. Any lower value is true too, so it is not synced.

use crate::storage::PARTITION_DIRECTORY;
use log::{Disk, DiskFile, DiskResult, Open};
use types::Offset;

pub(crate) fn path() -> String {
    format!("{PARTITION_DIRECTORY}/.vltava_committed")
}

pub(crate) fn load<D: Disk>(disk: &D) -> Offset {
    let bytes = disk.read_small(&path(), 32).unwrap_or_default();
    Offset(String::from_utf8_lossy(&bytes).parse().unwrap_or(0))
}

/// Overwrites a fixed width in place. Replacing the file would wait for a busy disk, on the thread that runs elections.
pub(crate) fn store<D: Disk>(disk: &D, offset: Offset) -> DiskResult<()> {
    disk.open(&path(), Open::Create)?.write_at(0, &[format!("{:020}", offset.0).as_bytes()])
}
