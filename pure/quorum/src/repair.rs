//! Offline repairs of a stopped node's metadata log: renaming the voters' listener, and forcing a new voter set.

use crate::control::{self, Control};
use crate::message::SnapshotId;
use crate::offline::{Stored, read_stored};
use crate::storage::PARTITION_DIRECTORY;
use crate::voters::{Voter, VoterSet};
use crate::{snapshot, state_file};
use bytes::Bytes;
use log::{Disk, DynDisk};
use record::{Batches, Builder, Header, Template};
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{LeaderEpoch, NodeId, Text, Timestamp};

/// How far a forced voter set skips ahead. The lost majority may have continued without this node, and any node that
/// saw some of that must find the new log ahead of its own, so that it fetches the snapshot.
const SKIPPED_EPOCHS: i32 = 10_000;
const SKIPPED_OFFSETS: i64 = 1_000_000_000;

/// The listener name of the newest voter set; none in a static quorum.
pub fn recorded_listener(disk: &DynDisk) -> Result<Option<Text>, String> {
    Ok(read_stored(disk, None)?.voters.map(|voters| voters.listener().clone()))
}

/// Renames the listener in every voter set that has none of this name. Offsets and epochs stay, so each node can be repaired on its
/// own. Files are replaced atomically and oldest first: after an interruption the newest set still shows the old name.
pub fn rename_listener(disk: &DynDisk, listener: &Text) -> Result<(), String> {
    for name in log_files(disk)? {
        let path = format!("{PARTITION_DIRECTORY}/{name}");
        let before = disk.read_small(&path, snapshot::BYTES_MAX).map_err(|error| error.to_string())?;
        let (mut after, mut position) = (Vec::with_capacity(before.len()), 0);
        for (header, batch) in Batches::new(&before).map_while(Result::ok) {
            let renamed =
                renamed(&header, batch, listener).map_err(|why| format!("{}: {why}", disk.describe(&path)))?;
            after.extend_from_slice(renamed.as_deref().unwrap_or(batch));
            position += batch.len();
        }
        after.extend_from_slice(&before[position..]);
        if after == before {
            continue;
        }
        if let Some(stem) = path.strip_suffix(".log") {
            // Positions change. Both Kafka and Vltava rebuild a missing index.
            let removed = ["index", "timeindex"].iter().try_for_each(|suffix| disk.remove(&format!("{stem}.{suffix}")));
            removed.and_then(|()| disk.sync_folder(PARTITION_DIRECTORY)).map_err(|error| error.to_string())?;
        }
        disk.write_small(&path, &after, true).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// The snapshots, then the segments, each oldest first.
fn log_files(disk: &DynDisk) -> Result<Vec<String>, String> {
    let mut names = disk.list(PARTITION_DIRECTORY).map_err(|error| error.to_string())?;
    names.retain(|name| name.ends_with(".checkpoint") || name.ends_with(".log"));
    names.sort_by_key(|name| name.ends_with(".log"));
    Ok(names)
}

/// The batch with its voter sets renamed; none if it needs no change. A damaged batch must not get a valid checksum.
fn renamed(header: &Header, batch: &[u8], listener: &Text) -> Result<Option<Bytes>, String> {
    if !header.attributes.is_control() || !record::crc_matches(batch) {
        return Ok(None);
    }
    let (base_offset, leader_epoch) = (header.base_offset, header.leader_epoch);
    let mut builder = Builder::new(Template { base_offset, leader_epoch, control: true, ..Template::default() });
    let mut records = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(|error| error.to_string())?;
    let mut has_changed = false;
    while let Some(record) = records.next_record().map_err(|error| error.to_string())? {
        let voters = control::voters(&record, Some(listener)).map_err(|error| error.to_string())?;
        let misnamed = voters.filter(|voters| voters.listener() != listener);
        let value = misnamed.map(|voters| Control::Voters(voters.named(Some(listener))).encode());
        has_changed |= value.is_some();
        builder.append(record.timestamp, record.key, value.as_deref().or(record.value), &[]);
    }
    Ok(has_changed.then(|| builder.finish()))
}

/// The ids of the voters, also in a static quorum.
pub fn voter_ids(disk: &DynDisk, stored: &Stored) -> Result<Vec<NodeId>, String> {
    match &stored.voters {
        Some(voters) => Ok(voters.iter().map(|voter| voter.id).collect()),
        None => state_file::static_voters(disk),
    }
}

/// Makes `voter` the only voter and `records` the committed state, in one atomic write of a snapshot. Returns the directory that
/// keeps a copy of the previous log.
pub fn force_voter(
    disk: &DynDisk,
    stored: &Stored,
    voter: Voter,
    records: impl IntoIterator<Item = Bytes>,
) -> Result<String, String> {
    let newest = state_file::load(disk)?.epoch.max(stored.end.epoch);
    let epoch = newest.0.checked_add(SKIPPED_EPOCHS).map(LeaderEpoch).ok_or("the quorum's epochs are exhausted")?;
    let id = SnapshotId { end_offset: stored.end.end_offset.plus(SKIPPED_OFFSETS), epoch };
    let voters = VoterSet::new([voter]).named(stored.voters.as_ref().map(VoterSet::listener));
    let bytes = snapshot::encode(id, &voters, Timestamp(0), records);
    // Kafka refuses a log directory with a subdirectory that is not a partition, and ignores one inside a partition.
    let backup = format!("{PARTITION_DIRECTORY}/before-recovery-{}", stored.end.end_offset);
    let copy = |name: &String| {
        let bytes = disk.read_small(&format!("{PARTITION_DIRECTORY}/{name}"), snapshot::BYTES_MAX)?;
        disk.write_small(&format!("{backup}/{name}"), &bytes, true)
    };
    let names = log_files(disk)?;
    disk.create_folder(&backup)
        .and_then(|()| names.iter().try_for_each(copy))
        .and_then(|()| disk.sync_folder(PARTITION_DIRECTORY))
        .and_then(|()| disk.write_small(&snapshot::path(id), &bytes, true))
        .map_err(|error| error.to_string())?;
    Ok(disk.describe(&backup))
}
