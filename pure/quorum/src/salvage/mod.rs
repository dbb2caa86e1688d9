//! Reads the damaged metadata log of the only voter, which cannot fetch it again, and replaces it with a snapshot.
//!
//! Either all records are recovered, or nothing is replaced. A lost record could be any change, such as a longer retention or a
//! revoked ACL, so a state without it is not safe to serve.

mod bit_flips;
mod replay;

use crate::committed::{self, Checkpoint};
use crate::message::SnapshotId;
use crate::offline::Stored;
use crate::state_file::{self, ElectionState};
use crate::storage::PARTITION_DIRECTORY;
use crate::{damage, peers, snapshot};
use bytes::Bytes;
use log::{Disk, DiskResult, DynDisk, Trust};
use replay::Replay;
use std::ops::Range;
use types::{LeaderEpoch, NodeId, Offset, Text, Timestamp};

/// The node whose log is read.
#[derive(Clone, Copy, Debug)]
pub struct SalvageConfig<'a> {
    pub node: NodeId,
    /// The configured voters, if any.
    pub voters: &'a [NodeId],
    pub listener: Option<&'a Text>,
    pub trust: Trust,
}

/// A damaged log, and what can be read of it.
#[derive(Debug)]
pub struct Salvage {
    /// What is wrong with which file.
    pub findings: Vec<String>,
    /// All records, or a description of the loss.
    pub stored: Result<Stored, String>,
}

struct Finding {
    /// A power loss explains the damage if this offset was not synced.
    offset: Offset,
    text: String,
}

impl Salvage {
    /// `None` if the log is intact, or if the node is not the only voter. Writes nothing.
    pub fn read(disk: &DynDisk, config: &SalvageConfig<'_>) -> Result<Option<Salvage>, String> {
        if disk.exists(damage::REPAIRING) || !peers::load(disk).is_empty() {
            return Ok(None);
        }
        let (snapshots, epochs) = (snapshot::list(disk)?, read_epochs(disk));
        let newest = snapshots.last().copied();
        let synced = Checkpoint::load(disk).synced.max(newest.map_or(Offset::ZERO, |id| id.end_offset));
        let is_damage = |offset| offset < synced || config.trust != Trust::PowerLost;
        let mut findings = Vec::new();
        let replay = longest_replay(disk, &snapshots, &epochs, config.listener, &mut findings)?;
        let Replay { mut stored, detached_end, .. } = replay;
        let end = stored.end.end_offset;
        let lost = Some(end..synced.max(detached_end)).filter(|lost| !lost.is_empty() && is_damage(end));
        let state = state_file::load(disk).unwrap_or(ElectionState::NEW);
        let listed = state_file::static_voters(disk)?;
        let is_only_voter = match &stored.voters {
            // The lost records may have added voters.
            _ if lost.is_some() && state.leader.is_some_and(|leader| leader != config.node) => false,
            Some(voters) => voters.iter().map(|voter| voter.id).eq([config.node]),
            None if listed.len() > 1 => false,
            None => {
                listed == [config.node] || config.voters == [config.node] || config.voters.is_empty() && lost.is_some()
            }
        };
        findings.extend(replay.findings.into_iter().filter(|it| is_damage(it.offset)).map(|it| it.text));
        // Recovery rebuilds the file after a power loss.
        if replay.has_other_epochs && config.trust != Trust::PowerLost {
            findings.push(format!("{} differs from the log", disk.describe(&path(damage::EPOCHS))));
        }
        let has_unknown_leader = !listed.is_empty() && state.leader.is_some_and(|leader| !listed.contains(&leader));
        if has_unknown_leader || state_file::is_corrupt(disk) {
            findings.push(format!("{} is corrupt", disk.describe(&path(state_file::NAME))));
        }
        if !is_only_voter || findings.is_empty() && lost.is_none() {
            return Ok(None);
        }
        if let Some(lost) = lost {
            let is_tail = findings.is_empty() && detached_end == Offset::ZERO;
            return Ok(Some(Salvage { findings, stored: Err(describe_loss(disk, lost, is_tail)?) }));
        }
        // No checksum covers any of these, but only one is damaged.
        let mut known = [stored.end.epoch, state.epoch, epochs.last().map_or(stored.end.epoch, |(epoch, _)| *epoch)];
        known.sort();
        let epoch = newest.map_or(known[1], |id| id.epoch.max(known[1]));
        stored.end = newest.filter(|id| id.end_offset == end).unwrap_or(SnapshotId { end_offset: end, epoch });
        Ok(Some(Salvage { findings, stored: Ok(stored) }))
    }

    /// Replaces the log with a snapshot of `records`, which must have the effect of `stored`. Returns the directory that keeps the
    /// previous files. After an interruption, the snapshot covers the damage that is left.
    pub fn replace(disk: &DynDisk, stored: &Stored, records: impl IntoIterator<Item = Bytes>) -> DiskResult<String> {
        let mut kept = path(&format!("before-repair-{}", stored.end.end_offset));
        while disk.exists(&kept) {
            kept.push_str("-again");
        }
        disk.create_folder(&kept)?;
        disk.sync_folder(PARTITION_DIRECTORY)?;
        let mut names = disk.list(PARTITION_DIRECTORY)?;
        // The only voter needs no stored vote, and takes its epoch from the snapshot.
        names.retain(|name| damage::is_of_log(name) || name == state_file::NAME);
        let new = snapshot::path(stored.end);
        if let Some(name) = names.iter().find(|name| path(name) == new) {
            disk.write_small(&format!("{kept}/{name}"), &disk.read_small(&new, snapshot::BYTES_MAX)?, true)?;
        }
        let voters = stored.voters.clone().unwrap_or_default();
        disk.write_small(&new, &snapshot::encode(stored.end, &voters, Timestamp(0), records), true)?;
        // Newest first, so that what is left has no gap.
        for name in names.iter().rev().filter(|name| path(name) != new && disk.exists(&path(name))) {
            disk.rename(&path(name), &format!("{kept}/{name}"))?;
        }
        disk.sync_folder(&kept)?;
        disk.sync_folder(PARTITION_DIRECTORY)?;
        Ok(disk.describe(&kept))
    }
}

/// Begins at the newest intact snapshot, or without one. A correction is less certain than a matching checksum, so a damaged
/// snapshot is used only if the log lacks its records.
fn longest_replay<'a>(
    disk: &DynDisk,
    snapshots: &[SnapshotId],
    epochs: &'a [(LeaderEpoch, Offset)],
    listener: Option<&'a Text>,
    findings: &mut Vec<String>,
) -> Result<Replay<'a>, String> {
    let replay_after = |stored| {
        let mut replay = Replay::after(stored, epochs, listener);
        for (base, path) in segments(disk)? {
            replay.segment(&disk.describe(&path), base, &damage::read(disk, &path)?);
        }
        Ok::<_, String>(replay)
    };
    let (mut intact, mut corrected) = (None, None);
    for id in snapshots.iter().rev() {
        let path = snapshot::path(*id);
        let bytes = damage::read(disk, &path)?;
        intact = snapshot::decode(*id, &bytes, listener).ok();
        if intact.is_some() {
            break;
        }
        findings.push(format!("{} is corrupt", disk.describe(&path)));
        corrected = corrected.or_else(|| snapshot::decode(*id, &without_flips(&bytes)?, listener).ok());
    }
    let replay = replay_after(intact.unwrap_or(Stored::EMPTY))?;
    match corrected.filter(|content| replay.stored.end.end_offset < content.end.end_offset.max(Offset(1))) {
        Some(content) => replay_after(content),
        None => Ok(replay),
    }
}

fn without_flips(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut corrected = Vec::with_capacity(bytes.len());
    while corrected.len() < bytes.len() {
        corrected.extend_from_slice(&bit_flips::first_batch(&bytes[corrected.len()..])?.1);
    }
    Some(corrected)
}

fn describe_loss(disk: &DynDisk, lost: Range<Offset>, is_tail: bool) -> Result<String, String> {
    let segment = segments(disk)?.into_iter().rfind(|(base, _)| *base <= lost.start).map(|(_, path)| path);
    let segment = disk.describe(&segment.unwrap_or_else(|| path("00000000000000000000.log")));
    let acceptance = format!(
        ", or accept the loss: delete {}, and start with vltava.log.retention.paused=true",
        disk.describe(&committed::path())
    );
    Ok(format!(
        "{segment} lacks the record at offset {}, so the changes from there to offset {} cannot be replayed. They may include \
         topics, retention settings and ACLs. Restore a backup{}",
        lost.start,
        lost.end.plus(-1),
        if is_tail { &acceptance[..] } else { "" }
    ))
}

/// With their base offsets, in ascending order.
fn segments(disk: &DynDisk) -> Result<Vec<(Offset, String)>, String> {
    let base = |path: &str| path.rsplit_once('/')?.1.strip_suffix(".log")?.parse().ok().map(Offset);
    Ok(damage::segments(disk)?.into_iter().filter_map(|path| Some((base(&path)?, path))).collect())
}

/// Empty if the file is missing or malformed, in which case recovery rebuilds it.
fn read_epochs(disk: &DynDisk) -> Vec<(LeaderEpoch, Offset)> {
    let entry = |line: &str| {
        let (epoch, start) = line.split_once(' ')?;
        Some((LeaderEpoch(epoch.parse().ok()?), Offset(start.parse().ok()?)))
    };
    let bytes = damage::read(disk, &path(damage::EPOCHS)).unwrap_or_default();
    String::from_utf8_lossy(&bytes).lines().skip(2).map(entry).collect::<Option<_>>().unwrap_or_default()
}

fn path(name: &str) -> String {
    format!("{PARTITION_DIRECTORY}/{name}")
}
