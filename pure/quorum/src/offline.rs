//! Reads, creates and removes a metadata log that is not open.

use crate::control;
use crate::damage;
use crate::message::SnapshotId;
use crate::snapshot;
use crate::storage::PARTITION_DIRECTORY;
use crate::voters::{Voter, VoterSet};
use bytes::Bytes;
use log::{Disk, DynDisk};
use record::{Batches, ControlType, Header};
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{LeaderEpoch, Offset, Text, Timestamp};

/// The snapshot that metadata imported from ZooKeeper begins with.
pub(crate) const IMPORTED: SnapshotId = SnapshotId { end_offset: Offset(1), epoch: LeaderEpoch(1) };

/// The metadata log of a stopped node, or the content of a snapshot.
#[derive(Debug)]
pub struct Stored {
    /// The controller's records: those of the newest snapshot, and what follows them in a log, which may not be committed.
    pub records: Vec<Bytes>,
    /// The end offset, and the epoch of the last record.
    pub end: SnapshotId,
    /// The newest voter set; none in a static quorum.
    pub voters: Option<VoterSet>,
}

impl Stored {
    pub(crate) const EMPTY: Stored = Stored { records: Vec::new(), end: SnapshotId::START, voters: None };

    pub(crate) fn append(&mut self, header: &Header, batch: &[u8], listener: Option<&Text>) -> Result<(), String> {
        self.read_batch(header, batch, listener)?;
        self.end = SnapshotId { end_offset: header.next_offset(), epoch: header.leader_epoch };
        Ok(())
    }

    /// Takes the records and voters of a batch, and returns the types of its control records.
    pub(crate) fn read_batch(
        &mut self,
        header: &Header,
        batch: &[u8],
        listener: Option<&Text>,
    ) -> Result<Vec<ControlType>, String> {
        let mut kinds = Vec::new();
        let mut read = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(|error| error.to_string())?;
        while let Some(record) = read.next_record().map_err(|error| error.to_string())? {
            if !header.attributes.is_control() {
                self.records.push(Bytes::copy_from_slice(record.value.unwrap_or_default()));
                continue;
            }
            kinds.extend(ControlType::of(&record));
            if let Some(voters) = control::voters(&record, listener).map_err(|error| error.to_string())? {
                self.voters = Some(voters);
            }
        }
        Ok(kinds)
    }
}

/// The controller's records in the log of a stopped node.
pub fn read_at_rest(disk: &DynDisk) -> Result<Vec<Bytes>, String> {
    Ok(read_stored(disk, None)?.records)
}

/// Reads the whole log. `listener` chooses among the endpoints of voters that have several.
pub fn read_stored(disk: &DynDisk, listener: Option<&Text>) -> Result<Stored, String> {
    if disk.exists(damage::REPAIRING) {
        let kept = disk.describe(damage::REPAIRING);
        return Err(format!("this node's metadata log was damaged or lost, and is not fetched again yet; see {kept}"));
    }
    let newest = snapshot::list(disk)?.pop();
    let mut stored = newest.map_or(Ok(Stored::EMPTY), |id| snapshot::load(disk, id, listener))?;
    for path in damage::segments(disk)? {
        let bytes = disk.read_small(&path, snapshot::BYTES_MAX).map_err(|error| error.to_string())?;
        // A partial batch at the end was never committed.
        for (header, batch) in Batches::new(&bytes).map_while(Result::ok) {
            let corrupt = |why: String| {
                format!("{}: corrupt batch at offset {}: {why}", disk.describe(&path), header.base_offset)
            };
            if header.base_offset < stored.end.end_offset {
                continue;
            }
            if !record::crc_matches(batch) {
                return Err(corrupt("checksum mismatch".to_owned()));
            }
            stored.append(&header, batch, listener).map_err(corrupt)?;
        }
    }
    Ok(stored)
}

/// Holds a log while it is created or removed, so that a partial log is never taken for a complete one.
const STAGING_DIRECTORY: &str = "__cluster_metadata.making";

/// Atomically creates a metadata log from the records of another metadata store, as a snapshot before its first offset.
/// Every voter must start with the same records.
pub fn begin_with(disk: &DynDisk, records: impl IntoIterator<Item = Bytes>) -> Result<(), String> {
    begin_at(disk, IMPORTED, [], records)
}

/// Like `begin_with`, for a log that another metadata store kept up to `id` and that `voters` continue. Removes any
/// existing log.
pub fn begin_at(
    disk: &DynDisk,
    id: SnapshotId,
    voters: impl IntoIterator<Item = Voter>,
    records: impl IntoIterator<Item = Bytes>,
) -> Result<(), String> {
    if disk.exists(PARTITION_DIRECTORY) {
        remove(disk)?;
    }
    let bytes = snapshot::encode(id, &VoterSet::new(voters), Timestamp(0), records);
    let created = disk
        .remove_folder(STAGING_DIRECTORY)
        .and_then(|()| disk.create_folder(STAGING_DIRECTORY))
        .and_then(|()| disk.write_small(&snapshot::path_in(STAGING_DIRECTORY, id), &bytes, true))
        .and_then(|()| disk.rename(STAGING_DIRECTORY, PARTITION_DIRECTORY))
        .and_then(|()| disk.sync_folder(""));
    created.map_err(|error| error.to_string())
}

/// Removes a metadata log that was migrated to another metadata store.
pub fn remove(disk: &DynDisk) -> Result<(), String> {
    let removed = disk
        .remove_folder(STAGING_DIRECTORY)
        .and_then(|()| disk.rename(PARTITION_DIRECTORY, STAGING_DIRECTORY))
        .and_then(|()| disk.sync_folder(""))
        .and_then(|()| disk.remove_folder(STAGING_DIRECTORY));
    removed.map_err(|error| error.to_string())
}
