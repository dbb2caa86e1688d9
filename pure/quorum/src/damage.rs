//! Finds damage in the metadata log at startup, and sets the log aside so that the node fetches it again.
//!
//! The node may have acknowledged records that it has lost. So it neither votes nor stands for election until it has caught up
//! with a leader, which is for as long as the old files are in the directory `REPAIRING`.

use crate::config::Config;
use crate::message::SnapshotId;
use crate::state_file::ElectionState;
use crate::storage::PARTITION_DIRECTORY;
use crate::{committed, peers, snapshot, state_file};
use log::{Disk, DiskResult, DynDisk, Trust};
use record::{Batches, Header, Invalid};
use types::{LeaderEpoch, Offset};

/// Kafka ignores a directory inside a partition.
pub const REPAIRING: &str = "__cluster_metadata-0/vltava_repairing";
pub(crate) const EPOCHS: &str = "leader-epoch-checkpoint";

/// What is wrong with the newest snapshot or the records after it.
pub(crate) fn find(disk: &DynDisk, trust: Trust) -> Result<Option<String>, String> {
    let mut end = SnapshotId::START;
    if let Some(id) = snapshot::list(disk)?.pop() {
        let path = snapshot::path(id);
        if !snapshot::is_intact(&read(disk, &path)?) {
            return Ok(Some(format!("{} is corrupt", disk.describe(&path))));
        }
        end = id;
    }
    let (covered, synced) = (end.end_offset, committed::Checkpoint::load(disk).synced);
    // An epoch is stored before any of its records.
    let stored = state_file::load(disk).ok().filter(|stored| *stored != ElectionState::NEW);
    let epoch_max = stored.map_or(LeaderEpoch(i32::MAX), |stored| stored.epoch.max(end.epoch));
    let mut finding = None;
    for path in segments(disk)? {
        if let Err(why) = continue_log(&read(disk, &path)?, covered, epoch_max, &mut end) {
            finding = Some(format!("{} {why}", disk.describe(&path)));
            break;
        }
    }
    let (directory, end) = (disk.describe(PARTITION_DIRECTORY), end.end_offset);
    Ok(match finding {
        None if end < synced => Some(format!("{directory} ends at offset {end}, but was synced up to {synced}")),
        // A power loss damages what was not synced, and so never acknowledged.
        finding => finding.filter(|_| end < synced || trust != Trust::PowerLost),
    })
}

/// Advances `end` over a segment. The snapshot has the records below `covered`, so their state does not matter.
fn continue_log(bytes: &[u8], covered: Offset, epoch_max: LeaderEpoch, end: &mut SnapshotId) -> Result<(), String> {
    let mut rest = bytes;
    for (header, position) in intact_batches(bytes) {
        rest = &bytes[position + header.size_bytes()..];
        if header.next_offset() <= covered && end.end_offset == covered {
            continue;
        }
        // No checksum covers these fields. A leader begins its epoch with a control batch.
        let epochs = end.epoch..=if header.attributes.is_control() { epoch_max } else { end.epoch };
        if header.base_offset != end.end_offset || !epochs.contains(&header.leader_epoch) {
            return Err(format!("lacks an intact batch at offset {}", end.end_offset));
        }
        *end = SnapshotId { end_offset: header.next_offset(), epoch: header.leader_epoch };
    }
    // A kill leaves an incomplete batch, and preallocation zeros.
    match Batches::new(rest).next() {
        None | Some(Err(Invalid::Truncated { .. })) => Ok(()),
        Some(_) if rest.iter().all(|byte| *byte == 0) => Ok(()),
        Some(_) => Err(format!("is corrupt at position {}", bytes.len() - rest.len())),
    }
}

/// The batches whose checksums match, with their positions.
pub(crate) fn intact_batches(bytes: &[u8]) -> impl Iterator<Item = (Header, usize)> {
    let intact_at = |position: usize| {
        let (header, batch) = Batches::new(&bytes[position..]).next()?.ok()?;
        record::crc_matches(batch).then_some((header, position))
    };
    let first_from = move |position: usize| (position..bytes.len()).find_map(intact_at);
    std::iter::successors(first_from(0), move |(header, position)| first_from(position + header.size_bytes()))
}

/// Whether there is another node to fetch the log from.
pub(crate) fn has_other_voters(disk: &DynDisk, config: &Config) -> bool {
    let leader = state_file::load(disk).ok().and_then(|stored| stored.leader);
    leader.is_some_and(|leader| leader != config.node) || !peers::load(disk).is_empty()
}

/// Makes the node abstain from elections until it has fetched the log again.
pub fn begin_repair(disk: &DynDisk) -> DiskResult<()> {
    for (directory, parent) in [(PARTITION_DIRECTORY, ""), (REPAIRING, PARTITION_DIRECTORY)] {
        if !disk.exists(directory) {
            disk.create_folder(directory)?;
        }
        disk.sync_folder(parent)?;
    }
    Ok(())
}

/// Moves the log and its snapshots into `REPAIRING`. The epoch and the vote stay.
pub(crate) fn set_aside(disk: &DynDisk) -> DiskResult<()> {
    begin_repair(disk)?;
    for name in disk.list(PARTITION_DIRECTORY)?.iter().filter(|name| is_of_log(name)) {
        let (from, to) = (format!("{PARTITION_DIRECTORY}/{name}"), format!("{REPAIRING}/{name}"));
        // An unfinished repair has fetched this one, and the original is kept already.
        if disk.exists(&to) { disk.remove(&from) } else { disk.rename(&from, &to) }?;
    }
    disk.sync_folder(REPAIRING)?;
    disk.remove(&committed::path())?;
    disk.sync_folder(PARTITION_DIRECTORY)
}

/// Whether the file is a segment, a snapshot, or derived from the segments.
pub(crate) fn is_of_log(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_digit()) || name == EPOCHS
}

/// Sets a corrupt `quorum-state` aside, if other voters can elect a leader meanwhile. Returns a note for the operator.
pub(crate) fn set_aside_vote(disk: &DynDisk, config: &Config) -> Result<Option<String>, String> {
    if !state_file::is_corrupt(disk) || !has_other_voters(disk, config) {
        return Ok(None);
    }
    let [from, to] = [PARTITION_DIRECTORY, REPAIRING].map(|directory| format!("{directory}/{}", state_file::NAME));
    let moved =
        begin_repair(disk).and_then(|()| disk.rename(&from, &to)).and_then(|()| disk.sync_folder(PARTITION_DIRECTORY));
    moved.map_err(|error| error.to_string())?;
    Ok(Some(format!("{} is corrupt; this node votes again once it has caught up with a leader", disk.describe(&from))))
}

/// Returns the directory that keeps the damaged files, if there are any.
pub(crate) fn end_repair(disk: &DynDisk, end: Offset) -> DiskResult<Option<String>> {
    let kept = format!("{PARTITION_DIRECTORY}/before-repair-{end}");
    let is_kept = disk.exists(REPAIRING) && !disk.list(REPAIRING)?.is_empty() && !disk.exists(&kept);
    if is_kept { disk.rename(REPAIRING, &kept) } else { disk.remove_folder(REPAIRING) }?;
    disk.sync_folder(PARTITION_DIRECTORY)?;
    Ok(is_kept.then(|| disk.describe(&kept)))
}

/// In ascending order.
pub(crate) fn segments(disk: &DynDisk) -> Result<Vec<String>, String> {
    let names = disk.list(PARTITION_DIRECTORY).map_err(|error| error.to_string())?;
    Ok(names.iter().filter(|name| name.ends_with(".log")).map(|name| format!("{PARTITION_DIRECTORY}/{name}")).collect())
}

pub(crate) fn read(disk: &DynDisk, path: &str) -> Result<Vec<u8>, String> {
    // A segment may exceed the largest snapshot by its last batch.
    disk.read_small(path, 2 * snapshot::BYTES_MAX).map_err(|error| error.to_string())
}
