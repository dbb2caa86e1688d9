//! Classifies each segment file by looking it up in the log's segment list. Startup, moves and repair all begin here.
//!
//! The list is from the last checkpoint, and [`Certainty`] says what may have happened since. The first matching row decides:
//!
//! | Listed | File | Certainty | Verdict |
//! |---|---|---|---|
//! | no | within a listed segment that is unchanged and reaches past it | any | `Stale` |
//! | no | before an unchanged first segment, or behind an unchanged last one that no file continues | `Exact`, `Closed` | `Stale` |
//! | any | damage was found in it, and is not an accepted loss of bytes | any | `Suspect` |
//! | yes | has the listed size | any | `Unchanged` |
//! | any | any | `Outdated`, `LossAccepted` | `Changed` |
//! | any | its records were deleted, or the list has no size for them | any | `Changed` |
//! | yes | is the last, and has grown | `Closed`, `Failed` | `Changed` |
//! | yes | is missing, or has another size | any | `Suspect` |
//! | no | is empty | any | `Changed` |
//! | no | follows the last listed segment | `Failed` | `Changed` |
//! | no | any | any | `Unexpected` |
//!
//! | Verdict | Action |
//! |---|---|
//! | `Unchanged` | Loaded without a scan. Only its first batch is compared; a scrub compares its digest later |
//! | `Changed` | The `loader` checks that it ends where the next one begins, and cuts off what a crash has torn |
//! | `Stale` | Quarantined, or deleted if it is below the log start offset |
//! | `Suspect` | Read completely (`inspection`). If it is damaged, the log is repaired or serves its other records |
//! | `Unexpected` | The log stays closed |
//!
//! For example, a node is copied while it runs and again after it has stopped, and the second copy deletes nothing. In between,
//! compaction has merged the segments 0 and 40. The copy also cuts segment 80 short.
//!
//! ```text
//! list (Exact)   0..80: 900 bytes            80..120: 4000 bytes   120..130: 1000 bytes
//! files          0: 900      40: 4000        80: 3000              120: 1000
//! verdicts       Unchanged   Stale           Suspect               Unchanged
//! ```
//!
//! Segment 40 is quarantined. The inspection of segment 80 finds intact batches up to offset 110, so 110 to 119 are damaged.
//! A repair fetches those from another replica or the bucket. Without one the log opens, and only reads of them fail.

use crate::epochs::Epochs;
use crate::recovery::leftovers::{self, Contents};
use crate::segment::fingerprints::{FOREIGN, Fingerprint};
use crate::segment::list::{Digest, Listed};
use crate::segment::{PartitionDir, log_path, rewritten};
use crate::{Disk, DiskFile, Error, Evidence, Log, Open, Reason, Recovery, SegmentList, Summary, Trust, names};
use record::Header;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use types::Offset;

/// How far the segment list binds the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Certainty {
    /// The log was closed cleanly, and nothing has followed.
    Exact,
    /// As `Exact`, for a log that opens with its damage. It may have done so before, and appended until a crash.
    Closed,
    /// As `Closed`, with the list from the moment at which the damage was found.
    Failed,
    /// Appends, truncation, retention and compaction may have followed.
    Outdated,
    /// The operator has accepted the loss of whatever is missing or damaged.
    LossAccepted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Unchanged,
    Changed,
    Stale,
    Suspect,
    Unexpected,
}

/// What recovery expects of a log, and how its files compare.
#[derive(Debug)]
pub(crate) struct Audit {
    pub is_takeover: bool,
    /// Another replica can replace what is damaged, so nothing is cut off that a crash does not explain.
    pub is_repairable: bool,
    /// The log opens even if its suspect segments are damaged.
    pub serves_damaged: bool,
    is_compacted: bool,
    pub summary: Option<Summary>,
    pub list: SegmentList,
    /// Otherwise `list` was made from the summary and the files.
    pub has_stored_list: bool,
    pub certainty: Certainty,
    /// The log must reach this offset.
    pub required_end: Offset,
    sizes: BTreeMap<Offset, u64>,
    /// For each listed segment and each file.
    verdicts: BTreeMap<Offset, Verdict>,
}

impl Audit {
    /// Changes no file. `damaged` is set for a log that is to open despite damage, and names the segments that have failed so far.
    pub(crate) fn new<D: Disk>(
        recovery: &Recovery<D>,
        (evidence, list): (Evidence, &SegmentList),
        contents: &Contents,
        damaged: Option<&BTreeSet<Offset>>,
    ) -> Result<Audit, Error> {
        let (dir, summary) = (recovery.partition_dir(), evidence.summary);
        let size = |base| Ok::<_, Error>(dir.open(base, names::LOG, Open::Read)?.length()?);
        let sizes = contents.segments.iter().map(|base| Ok((*base, size(*base)?))).collect::<Result<_, Error>>()?;
        let has_failed = summary.is_some_and(|summary| summary.is_interrupted);
        let certainty = match (exact_summary(evidence).is_some(), damaged.is_some()) {
            _ if contents.accepts_loss => Certainty::LossAccepted,
            _ if !contents.rewritten.is_empty() => Certainty::Outdated,
            (true, false) => Certainty::Exact,
            (true, true) => Certainty::Closed,
            (false, true) if has_failed => Certainty::Failed,
            (false, _) => Certainty::Outdated,
        };
        let mut audit = Audit {
            is_takeover: evidence.is_takeover,
            is_repairable: evidence.committed_offset.is_some() && !contents.accepts_loss,
            serves_damaged: damaged.is_some(),
            is_compacted: recovery.config.cleanup.compact,
            summary,
            list: summary.map(|it| it.segment_list(list, &contents.segments)).unwrap_or_default(),
            has_stored_list: !list.0.is_empty(),
            certainty,
            required_end: match certainty {
                Certainty::Exact | Certainty::Closed | Certainty::Outdated => required_end(recovery, evidence),
                Certainty::Failed => summary.map_or(Offset::ZERO, |summary| summary.end),
                Certainty::LossAccepted => Offset::ZERO,
            },
            sizes,
            verdicts: BTreeMap::new(),
        };
        rewritten::amend(dir, contents, &mut audit.list);
        // A repair may have followed the failure. The owner scrubs such a log instead.
        let is_current = !(has_failed && audit.is_repairable) || evidence.is_only_replica;
        let listed = audit.list.0.iter().filter(|it| it.is_suspect && is_current).map(|it| it.base);
        let suspects = BTreeSet::from_iter(listed.chain(damaged.into_iter().flatten().copied()));
        let bases = audit.list.0.iter().map(|it| &it.base).chain(audit.sizes.keys()).chain(&suspects);
        audit.verdicts = bases.map(|base| (*base, audit.classify(recovery, *base, suspects.contains(base)))).collect();
        Ok(audit)
    }

    fn classify<D: Disk>(&self, recovery: &Recovery<D>, base: Offset, is_damaged: bool) -> Verdict {
        let (listed, size) = (self.list.get(base), self.sizes.get(&base).copied().unwrap_or(0));
        let (active, end) = self.summary.map(|summary| (summary.active, summary.end)).unwrap_or_default();
        let is_unchanged = listed.is_some_and(|listed| self.has_size(listed));
        match (listed, self.certainty) {
            (None, _) if self.exists(base) && self.is_stale(recovery.partition_dir(), base) => Verdict::Stale,
            _ if is_damaged && (is_unchanged || !self.accepts_loss()) => Verdict::Suspect,
            _ if is_unchanged => Verdict::Unchanged,
            (_, Certainty::Outdated | Certainty::LossAccepted) => Verdict::Changed,
            (Some(listed), _) if listed.end <= recovery.start_offset && base < active => Verdict::Changed,
            _ if self.exists(base) && self.list.floor(base).is_none_or(|it| it.bytes.is_none()) => Verdict::Changed,
            (Some(_), Certainty::Closed | Certainty::Failed)
                if base == active && size > 0 && !self.has_active_shrunk() =>
            {
                Verdict::Changed
            }
            (Some(_), _) => Verdict::Suspect,
            (None, _) if size == 0 => Verdict::Changed,
            (None, Certainty::Failed) if base >= end => Verdict::Changed,
            (None, _) => Verdict::Unexpected,
        }
    }

    fn was_closed(&self) -> bool {
        matches!(self.certainty, Certainty::Exact | Certainty::Closed)
    }

    /// Whether the list was made from the files, because release 0.4 stored none.
    pub(crate) fn lacks_sizes(&self) -> bool {
        self.was_closed() && self.list.0.iter().any(|listed| listed.bytes.is_none() && !listed.is_suspect)
    }

    pub(crate) fn exists(&self, base: Offset) -> bool {
        self.sizes.contains_key(&base)
    }

    /// An empty segment may have no file.
    fn has_size(&self, listed: &Listed) -> bool {
        listed.bytes.map(u64::from) == Some(self.sizes.get(&listed.base).copied().unwrap_or(0))
    }

    /// Whether the unlisted segment at `base` was removed before the list was written.
    fn is_stale<D: Disk>(&self, dir: PartitionDir<'_, D>, base: Offset) -> bool {
        let nearest = self.list.floor(base).or(self.list.0.first());
        let Some(listed) = nearest.filter(|it| self.exists(it.base) && self.has_size(it)) else { return false };
        let next = self.list.get(listed.end).filter(|next| next.base > listed.base);
        match next {
            _ if base < listed.base => self.was_closed(),
            // A file that continues the log means that the list may be the outdated one.
            None => self.was_closed() && (listed.base == listed.end || !self.exists(listed.end)),
            // It may be the next segment under a wrong name.
            Some(next) if !self.exists(next.base) && !self.has_size(next) => false,
            // A power loss can undo a compaction whose output has the size of its first source.
            Some(_) => {
                self.was_closed() || leftovers::end_offset(dir, listed.base, names::LOG).is_ok_and(|end| end > base)
            }
        }
    }

    pub(crate) fn verdict(&self, base: Offset) -> Verdict {
        self.verdicts.get(&base).copied().unwrap_or(Verdict::Changed)
    }

    pub(crate) fn with_verdict(&self, verdict: Verdict) -> impl Iterator<Item = Offset> {
        self.verdicts.iter().filter(move |(_, it)| **it == verdict).map(|(base, _)| *base)
    }

    /// Fails if the names and sizes alone show a loss. It changes no file, so every start fails in the same way.
    pub(crate) fn check<D: Disk>(
        &self,
        recovery: &Recovery<D>,
        evidence: Evidence,
        contents: &Contents,
    ) -> Result<(), Error> {
        let fail = |base, what: &str| Err(loss(recovery.partition_dir(), base, 0, what));
        // Without retention, nothing explains that an only replica's first segment is gone.
        let is_required =
            |base: Offset| !recovery.config.cleanup.delete && self.summary.is_some() && base < self.required_end;
        let is_lost =
            |base: &Offset| self.is_repairable || is_required(*base) && self.verdict(*base) != Verdict::Suspect;
        if let Some(base) = lost_head(recovery, evidence, contents).filter(is_lost) {
            types::mark!("compacted-log-lacks-first-segment", !self.is_repairable && !contents.deleted.is_empty());
            return fail(base, "the file is missing, and no deletion of it was recorded");
        }
        let Some(summary) = self.summary.filter(|_| !self.accepts_loss()) else { return Ok(()) };
        for listed in self.with_verdict(Verdict::Suspect).filter_map(|base| self.list.get(base)) {
            if let Some(before) = listed.bytes.filter(|_| self.certainty == Certainty::Exact && !self.has_size(listed))
            {
                let state =
                    self.sizes.get(&listed.base).map_or("is missing".to_owned(), |it| format!("has {it} bytes"));
                return fail(listed.base, &format!("the file {state}, but had {before} bytes when the node stopped"));
            }
        }
        if let Some(base) = self.with_verdict(Verdict::Unexpected).next() {
            return fail(base, "the log had no such segment when it was closed");
        }
        // A segment may be newer than the list.
        let may_be_unlisted = self.certainty == Certainty::Outdated || self.lacks_sizes();
        let lost = contents.orphans.iter().copied().filter(|_| may_be_unlisted).find(|base| {
            let next = contents.segments.iter().find(|next| *next > base);
            // A power loss can keep a new segment's index without its log file.
            let has_existed = recovery.trust != Trust::PowerLost
                || *base < recovery.recovery_point && (evidence.is_only_replica || next.is_some());
            let is_needed = *base >= summary.first && next.is_none_or(|next| *next > recovery.start_offset);
            (has_existed || self.is_repairable && self.is_compacted && next.is_some())
                && is_needed
                && self.verdict(*base) != Verdict::Suspect
                && !self.has_removed(contents, *base..base.next())
                && !self.list.floor(*base).is_some_and(|it| *base < it.end && self.confirms(it.base..it.end))
        });
        lost.map_or(Ok(()), |base| fail(base, "the file is missing, although its indexes exist"))
    }

    /// Whether the log itself has removed a segment that begins within `bases`. Compaction leaves deleted files too, beside the
    /// segment that has replaced them.
    pub(crate) fn has_removed(&self, contents: &Contents, bases: Range<Offset>) -> bool {
        types::mark!(
            "quarantined-file-explains-nothing",
            !self.is_repairable
                && bases.end <= self.required_end
                && contents.removed.range(bases.clone()).count() > contents.deleted.range(bases.clone()).count()
        );
        // A quarantined file may be that of an earlier repair.
        let removed =
            if self.is_repairable || bases.end <= self.required_end { &contents.deleted } else { &contents.removed };
        !(self.is_repairable && self.is_compacted) && removed.range(bases).next().is_some()
    }

    /// Whether `offsets` are those of sealed segments that are all unchanged.
    pub(crate) fn confirms(&self, offsets: Range<Offset>) -> bool {
        let is_listed = self.list.get(offsets.start).and(self.list.get(offsets.end)).is_some();
        is_listed && self.verdicts.range(offsets).all(|(_, it)| matches!(it, Verdict::Unchanged | Verdict::Stale))
    }

    pub(crate) fn confirms_sealed(&self) -> bool {
        self.summary.is_some_and(|summary| self.confirms(summary.first..summary.active))
    }

    /// By how many bytes the listed sealed segments that begin within `bases` have grown.
    pub(crate) fn growth(&self, bases: Range<Offset>) -> i64 {
        let sealed = self.list.sealed();
        let within =
            sealed[sealed.partition_point(|it| it.base < bases.start)..].iter().take_while(|it| it.base < bases.end);
        let size = |base| self.sizes.get(&base).map_or(0, |size| size.cast_signed());
        within.filter_map(|listed| Some(size(listed.base) - i64::from(listed.bytes?))).sum()
    }

    pub(crate) fn has_active_shrunk(&self) -> bool {
        self.summary.is_some_and(|it| self.sizes.get(&it.active).is_some_and(|size| *size < it.active_bytes.into()))
    }

    /// Whether only the sealed segment at `base` has changed and it has shrunk, although compaction cannot have left a gap in it.
    pub(crate) fn is_short(&self, base: Offset) -> bool {
        self.is_repairable && !self.is_compacted && self.growth(base..base.next()) < 0 && self.resized().count() == 1
    }

    pub(crate) fn resized(&self) -> impl Iterator<Item = &Listed> {
        self.list.sealed().iter().filter(|listed| !self.has_size(listed))
    }

    /// What is certain about the suspect segment at `base`.
    pub(crate) fn expected(&self, base: Offset) -> Listed {
        match self.list.get(base) {
            Some(listed) if listed.is_suspect || self.certainty != Certainty::Outdated => *listed,
            Some(&Listed { end, max_timestamp, .. }) => Listed { max_timestamp, ..Listed::unknown(base, end) },
            None => Listed::unknown(base, base),
        }
    }

    /// The listed digest of each segment, unless the log may have rewritten the segment since: compaction can keep its size, and
    /// the records that follow a truncation have other `epochs`.
    pub(crate) fn digests<D: Disk>(
        &self,
        recovery: &Recovery<D>,
        epochs: &Epochs,
    ) -> impl Fn(Offset) -> Digest + use<'_, D> {
        let is_compacted = self.is_compacted || recovery.cleaned_to > recovery.start_offset;
        let is_unchanged = !is_compacted && self.summary.is_some_and(|summary| summary.confirms(epochs));
        let is_binding = move |listed: &&Listed| match self.certainty {
            Certainty::Exact | Certainty::Closed | Certainty::Failed if self.has_size(listed) => true,
            _ => {
                let has_grown = self.list.0.last() == Some(listed) && !self.has_active_shrunk();
                is_unchanged && listed.end <= self.required_end && (self.confirms(listed.base..listed.end) || has_grown)
            }
        };
        move |base| self.list.get(base).filter(is_binding).map(|listed| listed.digest).unwrap_or_default()
    }

    pub(crate) fn accepts_loss(&self) -> bool {
        self.certainty == Certainty::LossAccepted
    }

    /// The reason for whatever recovery removes.
    pub(crate) fn reason(&self) -> Reason {
        if self.accepts_loss() { Reason::AcceptedLoss } else { Reason::Crash { required_end: self.required_end } }
    }

    /// Checks where the loaded segments end, and that they belong to this log.
    pub(crate) fn finish<D: Disk>(&self, dir: PartitionDir<'_, D>, log: &mut Log<D>) -> Result<(), Error> {
        let (active, end) = (log.segments.last().map(|it| (it.base, it.bytes)), log.end);
        let last = active.map_or(self.summary.map_or(end, |it| it.first), |(base, _)| base);
        if end < self.required_end {
            let is_last_missing = self.summary.is_some_and(|summary| summary.active > last);
            return Err(self.flushed_loss(dir, if is_last_missing { end } else { last }, 0, end));
        }
        let Some(summary) = self.summary else { return Ok(()) };
        // No checksum covers the base offset of the last batch, and no later batch contradicts it.
        let is_unchanged = active == Some((summary.active, summary.active_bytes)) && summary.active_bytes > 0;
        let is_binding = self.is_repairable || matches!(self.certainty, Certainty::Closed | Certainty::Failed);
        if is_binding && is_unchanged && end != summary.end || self.certainty == Certainty::Exact && end > summary.end {
            return Err(loss(dir, last, 0, &format!("the log ends at offset {end}, but ended at {}", summary.end)));
        }
        self.check_fingerprints(dir, log)?;
        self.check_active_bytes(log)
    }

    /// Whether a batch is the listed one; `None` if the list has no fingerprint of it.
    pub(crate) fn recognizes(&self, header: &Header) -> Option<bool> {
        let mut known = self.list.floor(header.last_offset())?.head.below(self.required_end);
        known.find_map(|(offset, expected)| Fingerprint::at(offset, header).matches(expected))
    }

    fn check_fingerprints<D: Disk>(&self, dir: PartitionDir<'_, D>, log: &mut Log<D>) -> Result<(), Error> {
        let Some(first) = log.segments.first().map(|segment| segment.base) else { return Ok(()) };
        let known = self.list.0.iter().flat_map(|listed| listed.head.below(self.required_end));
        for (offset, expected) in known.filter(|(offset, _)| *offset >= first) {
            let at = log.segment_of(offset);
            if log.segments[at].fingerprint_at(dir, offset).matches(expected) == Some(false) {
                return Err(loss(dir, log.segments[at].base, 0, FOREIGN));
            }
        }
        Ok(())
    }

    /// The committed records of the summary's active segment must still take as many bytes, unless compaction may have followed.
    fn check_active_bytes<D: Disk>(&self, log: &mut Log<D>) -> Result<(), Error> {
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
    types::mark!("segment-below-summary", found < first);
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
    let (topic, partition) = dir.path.rsplit_once('-').unwrap_or_default();
    let why = format!(
        "{what}; see \"Repair a damaged replica\" in docs/disks.md. If there is no other replica, restore the file, or \
         accept the loss with `vltava cluster elect-leaders {topic}:{partition} --unclean`. Below vltava.version 4, \
         create the empty file {marker} and restart the node instead"
    );
    Error::Corrupt { path: log_path(dir, base), position: position.into(), why }
}
