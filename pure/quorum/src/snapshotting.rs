//! Takes snapshots of the applied metadata log, so that the log below them can be deleted.

use crate::message::SnapshotId;
use crate::quorum::Quorum;
use crate::snapshot::{SnapshotWriter, WrittenSnapshot};
use crate::storage::StorageError;
use bytes::Bytes;
use types::{Now, Offset};

impl Quorum {
    /// Whether a file is damaged, and the applied records can replace it.
    #[must_use]
    pub fn wants_snapshot(&self) -> bool {
        self.storage.repair_at().is_some_and(|offset| self.applied >= offset)
    }

    /// Prepares a snapshot of everything below `end_offset`, which must be where a `Committed` ended.
    pub fn start_snapshot(&mut self, now: Now, end_offset: Offset) -> Result<SnapshotWriter, String> {
        let first = if self.wants_snapshot() { self.storage.start() } else { self.storage.start().next() };
        if self.failed || !(first..=self.applied).contains(&end_offset) {
            return Err(format!(
                "cannot create a metadata snapshot at offset {end_offset}: it is outside the applied log, or the \
                 log has failed"
            ));
        }
        self.storage.start_snapshot(now, end_offset).map_err(|failure| self.snapshot_failed(failure))
    }

    pub fn finish_snapshot(&mut self, written: WrittenSnapshot) -> Result<SnapshotId, String> {
        self.adopt_snapshot(written).inspect(|_| self.storage.remove_older_snapshots_later())
    }

    /// Starts, writes and finishes a snapshot. Blocks on the disk.
    pub fn snapshot(
        &mut self,
        now: Now,
        end_offset: Offset,
        records: impl IntoIterator<Item = Bytes>,
    ) -> Result<SnapshotId, String> {
        let written = self.start_snapshot(now, end_offset)?.write(records);
        self.adopt_snapshot(written).inspect(|_| self.storage.remove_older_snapshots())
    }

    fn adopt_snapshot(&mut self, written: WrittenSnapshot) -> Result<SnapshotId, String> {
        self.storage.finish_snapshot(written).map_err(|failure| self.snapshot_failed(failure))
    }

    fn snapshot_failed(&mut self, failure: StorageError) -> String {
        match failure {
            StorageError::Retriable(why) => why,
            StorageError::Fatal(why) => {
                self.fatal(format!("the metadata log cannot be used: {why}"));
                why
            }
        }
    }
}
