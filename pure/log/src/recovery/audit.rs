//! The part of recovery that detects lost segments, by comparing the directory with the log's summary.
//!
//! A final summary must match exactly. Any other may be older than a removal, so a missing segment counts only where the
//! directory itself shows that the log did not remove it. The checks change no file, so every start fails in the same way.

use crate::recovery::leftovers::Contents;
use crate::recovery::summary::Layout;
use crate::segment::{PartitionDir, log_path};
use crate::{Disk, DiskFile, Error, Evidence, Log, Open, Reason, Recovery, Summary, Trust, names};
use std::ops::Range;
use types::Offset;

/// How closely the segments must match the summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    Exact,
    /// The log may have changed since.
    Outdated,
    /// The operator has accepted the loss of whatever is missing or damaged.
    LossAccepted,
}

/// What recovery expects of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Audit {
    pub is_takeover: bool,
    /// Another replica can replace what is damaged, so nothing is cut off that a crash does not explain.
    pub is_repairable: bool,
    is_compacted: bool,
    pub summary: Option<Summary>,
    pub strictness: Strictness,
    /// The log must reach this offset.
    pub required_end: Offset,
    /// The segments that were found in the place of the summary's sealed ones.
    sealed: Layout,
    /// The summary is final, and the segments differ from it in a way that no single file explains.
    is_layout_wrong: bool,
}

impl Audit {
    /// Fails if a segment file is known to be lost or replaced.
    pub(crate) fn begin<D: Disk>(
        recovery: &Recovery<D>,
        evidence: Evidence,
        contents: &Contents,
    ) -> Result<Audit, Error> {
        let Evidence { is_takeover, summary, is_only_replica, .. } = evidence;
        let (strictness, required_end) = match exact_summary(evidence) {
            _ if contents.accepts_loss => (Strictness::LossAccepted, Offset::ZERO),
            Some(_) => (Strictness::Exact, required_end(recovery, evidence)),
            None => (Strictness::Outdated, required_end(recovery, evidence)),
        };
        let mut audit = Audit {
            is_takeover,
            is_repairable: evidence.committed_offset.is_some() && !contents.accepts_loss,
            is_compacted: recovery.config.cleanup.compact,
            summary,
            strictness,
            required_end,
            sealed: Layout::default(),
            is_layout_wrong: false,
        };
        let dir = recovery.partition_dir();
        if let Some(base) = lost_head(recovery, evidence, contents).filter(|_| audit.is_repairable) {
            return Err(loss(dir, base, 0, "the file is missing, and no deletion of it was recorded"));
        }
        let Some(summary) = summary else { return Ok(audit) };
        // Earlier segments were deleted, and a power loss has brought them back.
        let sizes = sizes(dir, &contents.segments[contents.segments.partition_point(|base| *base < summary.first)..])?;
        let sealed = sizes.iter().copied().filter(|(base, _)| *base < summary.active);
        audit.sealed = sealed.fold(Layout::default(), Layout::with);
        let lost = match strictness {
            Strictness::Exact => {
                audit.is_layout_wrong = !matches_exactly(dir, &summary, &sizes, contents)?;
                contents.orphans.iter().find(|base| audit.is_layout_wrong && **base >= summary.first)
            }
            Strictness::Outdated => contents.orphans.iter().find(|base| {
                let next = contents.segments.iter().find(|next| next > base);
                // A power loss can keep a new segment's index without its log file.
                let has_existed = recovery.trust != Trust::PowerLost
                    || **base < recovery.recovery_point && (is_only_replica || next.is_some());
                let is_needed = **base >= summary.first && next.is_none_or(|next| *next > recovery.start_offset);
                let may_be_replaced = audit.is_repairable && audit.is_compacted;
                (has_existed || may_be_replaced && next.is_some())
                    && is_needed
                    && !audit.has_removed(contents, **base..base.next())
                    && !audit.confirms_below(base.next())
            }),
            Strictness::LossAccepted => None,
        };
        lost.map_or(Ok(audit), |base| Err(loss(dir, *base, 0, "the file is missing, although its indexes exist")))
    }

    /// Whether the log itself has removed a segment that begins within `bases`. Compaction leaves deleted files too, beside the
    /// segment that has replaced them.
    pub(crate) fn has_removed(&self, contents: &Contents, bases: Range<Offset>) -> bool {
        let removed = if self.is_repairable { &contents.deleted } else { &contents.removed };
        !(self.is_repairable && self.is_compacted) && removed.range(bases).next().is_some()
    }

    /// Whether the segments below `offset` have the sizes that they had in the running log.
    pub(crate) fn confirms_below(&self, offset: Offset) -> bool {
        self.confirms_sealed() && self.summary.is_some_and(|summary| summary.first < offset && offset <= summary.active)
    }

    /// Whether the summary's sealed segments all have their sizes.
    pub(crate) fn confirms_sealed(&self) -> bool {
        self.summary.is_some_and(|summary| summary.sealed == self.sealed)
    }

    /// Whether the sealed segment at `base` has shrunk or vanished, and no other has changed.
    pub(crate) fn has_shrunk(&self, base: Offset) -> bool {
        self.summary.and_then(|summary| self.sealed.growth_of(base, summary.sealed)).is_some_and(|growth| growth < 0)
    }

    /// Whether the sealed segment at `base` has shrunk, although compaction cannot have left a gap in it.
    pub(crate) fn is_short(&self, base: Offset) -> bool {
        self.is_repairable && !self.is_compacted && self.has_shrunk(base)
    }

    pub(crate) fn accepts_loss(&self) -> bool {
        self.strictness == Strictness::LossAccepted
    }

    /// The reason for whatever recovery removes.
    pub(crate) fn reason(&self) -> Reason {
        if self.accepts_loss() { Reason::AcceptedLoss } else { Reason::Crash { required_end: self.required_end } }
    }

    /// Checks where the loaded segments end. `last` is the base offset of the last one.
    pub(crate) fn finish<D: Disk>(&self, dir: PartitionDir<'_, D>, last: Offset, end: Offset) -> Result<(), Error> {
        if end < self.required_end {
            let is_last_missing = self.summary.is_some_and(|summary| summary.active > last);
            return Err(self.flushed_loss(dir, if is_last_missing { end } else { last }, 0, end));
        }
        match self.summary.filter(|_| self.strictness == Strictness::Exact) {
            Some(summary) if end > summary.end => {
                let what = format!("the log ends at offset {end}, but ended at {} when the node stopped", summary.end);
                Err(loss(dir, last, 0, &what))
            }
            Some(summary) if self.is_layout_wrong => {
                let what = "this or later segments were removed, added or replaced while the node was stopped";
                Err(loss(dir, summary.first, 0, what))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// No checksum covers the base offset of the last batch, and no later batch contradicts it. `last` is the base offset and
    /// the size of its segment.
    pub(crate) fn check_last_offset<D: Disk>(
        &self,
        dir: PartitionDir<'_, D>,
        last: Option<(Offset, u32)>,
        end: Offset,
    ) -> Result<(), Error> {
        let is_unchanged = |it: &Summary| self.is_repairable && last == Some((it.active, it.active_bytes));
        match self.summary.filter(|summary| is_unchanged(summary) && summary.active_bytes > 0 && summary.end != end) {
            Some(it) => Err(loss(dir, it.active, 0, &format!("it ends at offset {end}, but ended at {}", it.end))),
            None => Ok(()),
        }
    }

    /// The segments must begin with the batches that the summary knows.
    pub(crate) fn check_fingerprints<D: Disk>(&self, log: &mut Log<D>) -> Result<(), Error> {
        let Some(summary) = &self.summary else { return Ok(()) };
        if let Some(base) = log.find_foreign_segment(summary, self.required_end) {
            let what = "this or a later segment has the records of another log";
            return Err(loss(Log::partition_dir(&log.disk, &log.identity), base, 0, what));
        }
        // If damage and not compaction explains one, the comparison is repeated after its repair.
        let mut lost = log.lost_fingerprints(summary, self.required_end).into_iter().filter(|_| self.is_repairable);
        lost.try_for_each(|at| log.verify_first_batch(at))
    }

    /// The committed records of the summary's active segment must still take as many bytes, unless compaction may have followed.
    pub(crate) fn check_active_bytes<D: Disk>(&self, log: &mut Log<D>) -> Result<(), Error> {
        let is_binding = |it: &Summary| {
            self.is_repairable && !it.is_interrupted && it.active_bytes > 0 && it.end <= self.required_end
        };
        let Some(summary) = self.summary.filter(is_binding) else { return Ok(()) };
        let Some(at) = log.segments.iter().position(|segment| segment.base == summary.active) else { return Ok(()) };
        if self.is_compacted && at + 1 < log.segments.len() {
            return Ok(());
        }
        let later = if log.end > summary.end { log.find(at, summary.end)? } else { None };
        let bytes = later.map_or(log.segments[at].bytes, |found| found.position);
        if bytes >= summary.active_bytes {
            return Ok(());
        }
        let what =
            format!("its records below offset {} take {bytes} bytes, but took {}", summary.end, summary.active_bytes);
        Err(loss(Log::partition_dir(&log.disk, &log.identity), summary.active, 0, &what))
    }

    /// The error for a log that would end at `end`, below the records that must exist.
    pub(crate) fn flushed_loss<D: Disk>(
        &self,
        dir: PartitionDir<'_, D>,
        base: Offset,
        position: u32,
        end: Offset,
    ) -> Error {
        let what = format!("offsets {end} to {} are missing although they were flushed", self.required_end.plus(-1));
        loss(dir, base, position, &what)
    }
}

fn exact_summary(evidence: Evidence) -> Option<Summary> {
    evidence.summary.filter(|summary| evidence.is_final && !summary.is_interrupted)
}

/// The offset that the log must reach, or 0.
pub(crate) fn required_end<D: Disk>(recovery: &Recovery<D>, evidence: Evidence) -> Offset {
    // Kafka's checkpoint may be that of an earlier topic with this name.
    let synced = Some(recovery.recovery_point).filter(|_| evidence.is_only_replica && !evidence.is_takeover);
    let end = exact_summary(evidence).map(|summary| summary.end).or(synced.max(evidence.committed_offset));
    end.filter(|end| *end > recovery.start_offset).unwrap_or(Offset::ZERO)
}

/// The base offset of the first segment, if it has vanished since the checkpoint. A deleted file does not show how far retention
/// went, so another replica has to tell if there is one.
pub(crate) fn lost_head<D: Disk>(recovery: &Recovery<D>, evidence: Evidence, contents: &Contents) -> Option<Offset> {
    let (first, found) = (evidence.summary.map_or(Offset::ZERO, |summary| summary.first), *contents.segments.first()?);
    if first.max(recovery.start_offset) >= found || contents.remote_start.is_some() {
        return None;
    }
    let is_deleted = evidence.committed_offset.is_none()
        && recovery.config.cleanup.delete
        && contents.deleted.range(first..found).next().is_some();
    (!is_deleted).then_some(first)
}

/// The error for records that are missing from the segment at `base`, with the remedy.
pub(crate) fn loss<D: Disk>(dir: PartitionDir<'_, D>, base: Offset, position: u32, what: &str) -> Error {
    let marker = dir.disk.describe(&format!("{}/{}", dir.path, names::ACCEPT_LOSS));
    let why = format!(
        "{what}; see \"Repair a damaged replica\" in docs/disks.md. If there is no other replica, restore the file, or \
         create the empty file {marker} and restart the node to accept the loss"
    );
    Error::Corrupt { path: log_path(dir, base), position: position.into(), why }
}

/// The segments that are in the place of the summary's sealed ones.
pub(crate) fn sealed_layout<D: Disk>(
    dir: PartitionDir<'_, D>,
    summary: &Summary,
    contents: &Contents,
) -> Result<Layout, Error> {
    let index = |offset| contents.segments.partition_point(|base| *base < offset);
    let sealed = &contents.segments[index(summary.first.min(summary.active))..index(summary.active)];
    Ok(sizes(dir, sealed)?.into_iter().fold(Layout::default(), Layout::with))
}

pub(crate) fn has_active_shrunk<D: Disk>(
    dir: PartitionDir<'_, D>,
    summary: &Summary,
    contents: &Contents,
) -> Result<bool, Error> {
    let found = Vec::from_iter(contents.segments.iter().copied().filter(|base| *base == summary.active));
    Ok(sizes(dir, &found)?.iter().any(|(_, bytes)| *bytes < summary.active_bytes.into()))
}

fn sizes<D: Disk>(dir: PartitionDir<'_, D>, bases: &[Offset]) -> Result<Vec<(Offset, u64)>, Error> {
    let size =
        |base: &Offset| Ok((*base, dir.disk.open(&names::path(dir.path, *base, names::LOG), Open::Read)?.length()?));
    bases.iter().map(size).collect()
}

/// Fails if a single file explains the difference. Otherwise the loader may still find the place.
fn matches_exactly<D: Disk>(
    dir: PartitionDir<'_, D>,
    summary: &Summary,
    sizes: &[(Offset, u64)],
    contents: &Contents,
) -> Result<bool, Error> {
    let expected = summary.sealed.with((summary.active, summary.active_bytes.into()));
    let found = sizes.iter().copied().fold(Layout::default(), Layout::with);
    if found == expected {
        return Ok(true);
    }
    for base in contents.segments.iter().chain(&contents.orphans).chain([&summary.first, &summary.active]) {
        let Some(growth) = found.growth_of(*base, expected) else { continue };
        let bytes = sizes.iter().find(|(other, _)| other == base).map(|(_, bytes)| *bytes);
        let before = bytes.unwrap_or(0).wrapping_sub(growth.cast_unsigned());
        let state = bytes.map_or("is missing".to_owned(), |bytes| format!("has {bytes} bytes"));
        return Err(loss(dir, *base, 0, &format!("the file {state}, but had {before} bytes when the node stopped")));
    }
    Ok(false)
}
