//! A broker's copy of the metadata that it has applied from ZooKeeper. The broker never serves from it: it exposes a ZooKeeper
//! that was restored while the broker was down, and is the source for repairing that.

use crate::context::Context;
use crate::interface::Level;
use crate::membership::Membership;
use bytes::Bytes;
use log::{Disk, DiskError, DiskFile, DynDisk, Open};
use quorum::Entry;
use types::{Instant, Offset};
use zookeeper_log::{LocalCopy, Position};

pub(crate) const FILE: &str = ".vltava_zookeeper_metadata";
const OUTDATED: &str = ".vltava_zookeeper_metadata.old";
const FILE_BYTES_MAX: usize = 1 << 31;
/// The file is rewritten once the appended records exceed its snapshot by this much.
const SLACK_BYTES: u64 = 1 << 20;
const RETRY_MS: u64 = 5_000;

/// None if this directory has no copy.
pub(crate) fn read(disk: &DynDisk) -> Result<Option<LocalCopy>, String> {
    if !disk.exists(FILE) {
        return Ok(None);
    }
    let bytes = disk.read_small(FILE, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    decode(bytes, &disk.describe(FILE)).map(Some)
}

/// Once Kafka runs the cluster, the copy must not be used for a repair.
pub(crate) fn set_aside(disk: &DynDisk) -> Result<(), String> {
    if !disk.exists(FILE) {
        return Ok(());
    }
    disk.rename(FILE, OUTDATED).and_then(|()| disk.sync_folder("")).map_err(|error| error.to_string())
}

/// Call when the metadata has left ZooKeeper permanently.
pub(crate) fn remove(disk: &DynDisk) -> Result<(), DiskError> {
    [FILE, OUTDATED].into_iter().try_for_each(|name| disk.remove(name))
}

/// Decodes the contents of the file at `path`.
pub fn decode(bytes: Vec<u8>, path: &str) -> Result<LocalCopy, String> {
    LocalCopy::decode(bytes.into()).ok_or_else(|| {
        format!("{path} is damaged. Move it away; the broker then copies the metadata from ZooKeeper again")
    })
}

impl Membership {
    /// Persists what was applied, before the shards act on it.
    pub(crate) fn update_local_copy(&mut self, context: &mut Context) {
        let Some(controller_host) = &mut self.controller_host else { return };
        let (store, now, applied) = (&controller_host.store, context.now.at, controller_host.applied());
        // While the log is replayed at a start, the existing copy is the newer one.
        let is_due = |position: &&Position| position.end_offset == applied && store.local_copy.is_due(now, applied);
        let Some(position) =
            store.zookeeper().and_then(|zookeeper_log| zookeeper_log.position()).filter(is_due).cloned()
        else {
            return;
        };
        let disk = store.disk().preferred();
        let mut writer = std::mem::take(&mut controller_host.store.local_copy);
        let snapshot = || controller_host.image().encoded_snapshot().collect();
        if let Err(error) = writer.write(&disk, now, position, snapshot) {
            context.log(
                Level::Warn,
                format!("failed to update the local copy of the metadata in ZooKeeper, retrying: {error}"),
            );
        }
        controller_host.store.local_copy = writer;
    }
}

#[derive(Default)]
pub(crate) struct CopyWriter {
    /// None before the first snapshot of this run, and after a failure.
    file: Option<Written>,
    /// Committed since the last write.
    pending: Vec<Bytes>,
    retry_at: Option<Instant>,
}

struct Written {
    end_offset: Offset,
    bytes: u64,
    snapshot_bytes: u64,
}

impl CopyWriter {
    pub fn committed(&mut self, entries: &[Entry]) {
        if self.file.is_some() {
            self.pending.extend(entries.iter().map(|entry| entry.value.clone()));
        }
    }

    fn is_due(&self, now: Instant, end_offset: Offset) -> bool {
        self.file.as_ref().is_none_or(|file| file.end_offset != end_offset) && self.retry_at.is_none_or(|at| at <= now)
    }

    /// Brings the file to `position`. Of several failures in a row, only the first is returned.
    fn write(
        &mut self,
        disk: &DynDisk,
        now: Instant,
        position: Position,
        snapshot: impl FnOnce() -> Vec<Bytes>,
    ) -> Result<(), DiskError> {
        let (records, end_offset) = (std::mem::take(&mut self.pending), position.end_offset);
        let can_append = |file: &Written| {
            usize::try_from(end_offset.0 - file.end_offset.0) == Ok(records.len())
                && file.bytes < 2 * file.snapshot_bytes + SLACK_BYTES
        };
        let written = if let Some(file) = self.file.take().filter(can_append) {
            let frame = LocalCopy { position, records }.encode_continuation();
            let appended = disk.open(FILE, Open::Write).and_then(|open| open.write_at(file.bytes, &[&frame]));
            appended.map(|()| Written { end_offset, bytes: file.bytes + frame.len() as u64, ..file })
        } else {
            let frame = LocalCopy { position, records: snapshot() }.encode();
            let bytes = frame.len() as u64;
            disk.write_small(FILE, &frame, true).map(|()| Written { end_offset, bytes, snapshot_bytes: bytes })
        };
        match written {
            Ok(file) => (self.file, self.retry_at) = (Some(file), None),
            Err(error) => return self.retry_at.replace(now.plus_ms(RETRY_MS)).map_or(Err(error), |_| Ok(())),
        }
        Ok(())
    }
}
