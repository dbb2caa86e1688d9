//! Cleans up a partition directory after a crash: removes temporary files and completes interrupted segment swaps.

use crate::disk::{Disk, DiskFile, Open};
use crate::epoch_history::file::Serial;
use crate::error::Error;
use crate::journal::durable_end::DurableEnd;
use crate::journal::marker::Marker;
use crate::names;
use crate::segment::PartitionDir;
use crate::segment::scan::Scan;
use std::collections::BTreeSet;
use types::Offset;

const INDEXES: [&str; 3] = [names::INDEX, names::TIMEINDEX, names::TXNINDEX];

/// The files of a partition directory, by kind.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub segments: Vec<Offset>,
    pub snapshots: Vec<Offset>,
    /// Segments that have a `.txnindex`.
    pub aborted: BTreeSet<Offset>,
    /// Segments that follow a marked gap.
    pub gaps: BTreeSet<Offset>,
    /// Segments whose backup the operator has provided.
    pub backups: Vec<Offset>,
    /// Segments that the segment list may describe wrongly.
    pub rewritten: BTreeSet<Offset>,
    /// The offset of the remote marker.
    pub remote_start: Option<Offset>,
    pub has_metadata: bool,
    pub has_epochs: bool,
    /// The files of the epoch history, in order.
    pub histories: Vec<Serial>,
    /// One for each start since the last successful recovery.
    pub durable_ends: Vec<DurableEnd>,
    pub has_arrivals: bool,
    pub has_unwritten_arrivals: bool,
    pub is_inherited: bool,
    pub accepts_loss: bool,
    /// Segments that have an index but no `.log` file.
    pub orphans: BTreeSet<Offset>,
    /// Segments whose `.log` file has a name that the log gives to those it removes.
    pub removed: BTreeSet<Offset>,
    /// Those among them that await deletion. A quarantined file stays for long, and may be a few bytes of a segment.
    pub deleted: BTreeSet<Offset>,
    pub quarantined: Vec<String>,
    /// The files that `remove_remains` deletes: first those of segments without a `.log` file, then the deleted ones.
    orphaned_files: Vec<String>,
    deleted_files: Vec<String>,
}

impl Contents {
    /// Whether the journal has shown that the byte at this position of a segment was durable.
    pub(crate) fn was_durable(&self, base: Offset, position: u32) -> bool {
        self.durable_ends.iter().any(|end| DurableEnd { base, position } < *end)
    }

    /// Adds a segment that had no `.log` file, so that its other files stay.
    pub(crate) fn include(&mut self, base: Offset) {
        if let Err(at) = self.segments.binary_search(&base) {
            self.segments.insert(at, base);
            self.orphans.remove(&base);
            self.orphaned_files.retain(|name| names::parse(name).is_none_or(|(other, _)| other != base));
        }
    }
}

/// Completes or rolls back interrupted operations, and returns the resulting contents. The remains of segments stay, because
/// they tell a lost segment from a removed one.
pub(crate) fn clear(dir: PartitionDir<'_>, notes: &mut Vec<String>) -> Result<Contents, Error> {
    let mut list = dir.disk.list(dir.path)?;
    let remove = |name: &str| dir.disk.remove(&format!("{}/{name}", dir.path));
    // The journal was replayed, and its entries must not outlast a change of the files.
    list.iter().filter_map(|name| Marker::parse(dir.path, name)).try_for_each(|marker| marker.remove(dir.disk))?;
    let mut swaps = BTreeSet::new();
    // The `.cleaned` files go last, so that an interrupted recovery reaches the same decision again.
    for name in &list {
        let Some(plain) = name.strip_suffix(names::SWAP) else { continue };
        match names::parse(plain) {
            Some((base, _)) if is_committed(dir, &list, base)? => drop(swaps.insert(base)),
            Some(_) | None => remove(name)?,
        }
    }
    for name in &list {
        if let Some((base, "log.tmp")) = names::parse(name) {
            dir.disk.remove(&names::path(dir.path, base, names::REWRITTEN))?;
        }
        let is_needed = is_deleted_log(name) || Serial::parse(name).is_some() || DurableEnd::parse(name).is_some();
        if [names::DELETED, names::CLEANED, ".tmp"].iter().any(|suffix| name.ends_with(suffix)) && !is_needed {
            remove(name)?;
        } else if name == names::RECALL {
            dir.disk.remove_folder(&format!("{}/{name}", dir.path))?;
        }
    }
    for base in swaps {
        list = dir.disk.list(dir.path)?;
        finish_swap(dir, &list, base, notes)?;
    }
    contents(dir, notes)
}

fn is_deleted_log(name: &str) -> bool {
    name.strip_suffix(names::DELETED).and_then(names::parse).is_some_and(|(_, suffix)| suffix == names::LOG)
}

/// Removes what is left of segments that are no longer in the log.
pub(crate) fn remove_remains(dir: PartitionDir<'_>, contents: &Contents, notes: &mut Vec<String>) -> Result<(), Error> {
    let remove = |name: &String| dir.disk.remove(&format!("{}/{name}", dir.path));
    for name in &contents.orphaned_files {
        if INDEXES.iter().any(|suffix| name.ends_with(suffix)) {
            notes.push(format!("removed the orphaned index file {name}"));
        }
        remove(name)?;
    }
    if !contents.orphaned_files.is_empty() {
        dir.disk.sync_folder(dir.path)?;
    }
    Ok(contents.deleted_files.iter().try_for_each(remove)?)
}

/// Whether all files of a new segment were renamed from `.cleaned` to `.swap`. Until then the old segments are intact.
fn is_committed(dir: PartitionDir<'_>, list: &[String], base: Offset) -> Result<bool, Error> {
    let files = || list.iter().filter_map(|name| names::parse(name));
    let Some((old, _)) = files().rfind(|(other, suffix)| *other <= base && *suffix == names::LOG) else {
        return Ok(true);
    };
    if !files().any(|(other, suffix)| (old..=base).contains(&other) && suffix.ends_with(names::CLEANED)) {
        return Ok(true);
    }
    // Kafka also splits one segment into several, and renames the last of them first.
    Ok(old < base && end_offset(dir, old, names::LOG)? <= base)
}

/// Puts the `.swap` files of a segment in place. Kafka renames the `.log` file first in each step, Vltava last.
fn finish_swap(dir: PartitionDir<'_>, list: &[String], base: Offset, notes: &mut Vec<String>) -> Result<(), Error> {
    let plain = |suffix: &str| names::path(dir.path, base, suffix);
    let swap = |suffix: &str| format!("{}{}", plain(suffix), names::SWAP);
    let suffixes = [names::INDEX, names::TIMEINDEX, names::TXNINDEX, names::LOG];
    if dir.disk.exists(&swap(names::LOG)) {
        let end = end_offset(dir, base, &format!("{}{}", names::LOG, names::SWAP))?;
        notes.push(format!("completed the interrupted compaction of offsets {base} to {end}"));
        // The new transaction index may be in place already. Unlike the other indexes, it is not rebuilt.
        let last_step = !dir.disk.exists(&plain(names::LOG)) && !dir.disk.exists(&swap(names::INDEX));
        for (other, suffix) in list.iter().filter_map(|name| names::parse(name)) {
            let replaced = match other == base {
                true => !last_step || suffix != names::TXNINDEX,
                false => (base..end).contains(&other),
            };
            if replaced && suffixes.contains(&suffix) {
                dir.disk.remove(&names::path(dir.path, other, suffix))?;
            }
        }
    }
    for suffix in suffixes {
        if dir.disk.exists(&swap(suffix)) {
            dir.disk.rename(&swap(suffix), &plain(suffix))?;
        }
    }
    Ok(())
}

/// The offset after the last batch of a segment file.
pub(crate) fn end_offset(dir: PartitionDir<'_>, base: Offset, suffix: &str) -> Result<Offset, Error> {
    let file = dir.open(base, suffix, Open::Read)?;
    let length = u32::try_from(file.length()?).unwrap_or(u32::MAX);
    let mut scan = Scan::new(&file, 0, length);
    let mut end = base;
    while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| dir.describe(base, suffix)))? {
        end = found.header.next_offset();
    }
    Ok(end)
}

fn contents(dir: PartitionDir<'_>, notes: &mut Vec<String>) -> Result<Contents, Error> {
    let mut contents = Contents::default();
    let list = dir.disk.list(dir.path)?;
    for name in &list {
        match names::parse(name) {
            Some((base, names::LOG)) => contents.segments.push(base),
            Some((offset, names::SNAPSHOT)) => contents.snapshots.push(offset),
            Some((base, names::TXNINDEX)) => drop(contents.aborted.insert(base)),
            Some((base, names::GAP)) => drop(contents.gaps.insert(base)),
            Some((base, names::RESTORE)) => contents.backups.push(base),
            Some((base, names::REWRITTEN)) => drop(contents.rewritten.insert(base)),
            Some((start, names::REMOTE)) => contents.remote_start = Some(start),
            Some((base, _)) if name.ends_with(names::QUARANTINED) => {
                notes.push(format!("{name} is quarantined; delete it if it is not needed"));
                contents.removed.insert(base);
                contents.quarantined.push(name.clone());
            }
            Some((base, _)) if is_deleted_log(name) => {
                contents.removed.insert(base);
                contents.deleted.insert(base);
                contents.deleted_files.push(name.clone());
            }
            Some(_) => {
                contents.histories.extend(Serial::parse(name));
                contents.durable_ends.extend(DurableEnd::parse(name));
            }
            None => match name.as_str() {
                names::PARTITION_METADATA => contents.has_metadata = true,
                names::LEADER_EPOCH_CHECKPOINT => contents.has_epochs = true,
                names::ARRIVALS => contents.has_arrivals = true,
                names::UNWRITTEN_ARRIVALS => contents.has_unwritten_arrivals = true,
                names::INHERITED => contents.is_inherited = true,
                names::ACCEPT_LOSS => contents.accepts_loss = true,
                _ => {}
            },
        }
    }
    for name in &list {
        if let Some((base, suffix)) = names::parse(name)
            && (INDEXES.contains(&suffix) || [names::GAP, names::BLOCKS].contains(&suffix))
            && contents.segments.binary_search(&base).is_err()
        {
            contents.orphans.extend(INDEXES.contains(&suffix).then_some(base));
            contents.orphaned_files.push(name.clone());
        }
    }
    Ok(contents)
}
