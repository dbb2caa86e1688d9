//! Changes the files of a damaged log. Whatever it replaces or removes is quarantined first.

use crate::discard::{Permit, Reason, Span};
use crate::disk::{Disk, DiskFile, Open};
use crate::error::Error;
use crate::log::{Log, snapshot_files};
use crate::names;
use crate::producers::Producers;
use crate::recovery::Recovery;
use crate::recovery::audit::Audit;
use crate::recovery::summary::Evidence;
use crate::repair::filler::Filler;
use crate::repair::hole::{Hole, Patch};
use crate::repair::sizes::changed_sizes;
use crate::repair::survey::Survey;
use crate::segment::leftovers::{self, Contents};
use crate::segment::list::SegmentList;
use crate::segment::{rewritten, txn_index};
use record::Batches;
use types::Offset;

const COPY_BYTES: u32 = 1 << 20;

/// How a repair ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Only holes below the log start offset and the tail remain. The leader has whatever is missing at the end.
    Repaired,
    /// The log starts again empty, as a copy of the leader's.
    Rebuilt,
    /// The operator has accepted the loss of what is damaged.
    GivenUp,
}

struct Rewriter<'a> {
    recovery: &'a Recovery,
    /// It has no segments, and serves as the gate and the quarantine.
    log: Log,
    contents: Contents,
    permit: Permit,
    notes: &'a mut Vec<String>,
}

/// Fills the beginning of a hole in place. A crash leaves it damaged or filled.
pub(super) fn patch(
    recovery: &Recovery,
    evidence: Evidence,
    list: &SegmentList,
    mut survey: Survey,
    patch: &Patch,
    notes: &mut Vec<String>,
) -> Result<Survey, Error> {
    let at = survey.holes.iter().position(|hole| hole.offsets.start == patch.from && !hole.offsets.is_empty());
    let hole = &mut survey.holes[at.expect("a patch belongs to a hole of this survey")];
    let mut rewriter = Rewriter::new(recovery, Span::From(patch.from), Reason::Repair, notes)?;
    let headers = Vec::from_iter(Batches::new(&patch.records).flatten().map(|(header, _)| header));
    if headers.iter().filter(|header| survey.stored_epochs.correct(header)).count() > 0 {
        survey.stored_epochs.write(recovery.partition_dir(), &rewriter.contents)?;
    }
    // The next survey must not take a new size for lost batches, unless the file had already lost some. An only replica gets no
    // marker, because recovery would then trust its list less when it opens the log with other damage.
    let has_listed_size = list.get(hole.segment).is_some_and(|listed| listed.bytes == Some(hole.bytes.end));
    let is_resized = hole.is_at_end && patch.to == hole.offsets.end && patch.records.len() != hole.bytes.len();
    let needs_marker = is_resized && has_listed_size && !hole.bytes.is_empty() && !evidence.is_only_replica;
    let first = rewriter.first_retained(survey.start).or(rewriter.contents.segments.first().copied());
    rewriter.ensure_snapshot(first.map_or(hole.segment, |first| first.min(hole.segment)))?;
    let has_changed = rewriter.fill(hole, patch)?;
    types::mark!("patch-resizes-segment", needs_marker);
    if needs_marker && let Err(error) = rewritten::mark(recovery.partition_dir(), list, hole.segment, hole.bytes.end) {
        rewriter.notes.push(format!("failed to note the new size of a segment: {error}"));
    }
    survey.has_changed_bytes = survey.has_changed_bytes.max(Some(has_changed));
    survey.epochs = survey.epochs.including(&headers);
    rewriter.notes.push(format!("replaced offsets {} to {} with an intact copy", patch.first, patch.to.plus(-1)));
    rewriter.log.limit_quarantine();
    survey.holes.retain(|hole| !hole.offsets.is_empty() || !hole.bytes.is_empty());
    Ok(survey)
}

pub(super) fn finish(
    recovery: &Recovery,
    evidence: Evidence,
    list: &SegmentList,
    mut survey: Survey,
    ending: Ending,
    notes: &mut Vec<String>,
) -> Result<Survey, Error> {
    if !recovery.disk.exists(&recovery.identity.folder) {
        return Ok(Survey::default());
    }
    let reason = if ending == Ending::GivenUp { Reason::AcceptedLoss } else { Reason::Repair };
    let is_emptied = ending == Ending::Rebuilt || survey.is_foreign;
    let span = if is_emptied { Span::All { restart_at: Offset::ZERO } } else { Span::From(survey.end) };
    let mut rewriter = Rewriter::new(recovery, span, reason, notes)?;
    if is_emptied {
        rewriter.remove_all()?;
    } else {
        // An only replica that has served with a damaged tail has sealed it, and its consumers may be past those offsets.
        let is_sealed = |base: &mut Offset| {
            let is_empty = evidence.summary.is_some_and(|it| (it.active, it.end) == (*base, *base));
            ending == Ending::GivenUp && evidence.is_only_replica && is_empty && *base > survey.end
        };
        let end = rewriter.contents.segments.pop_if(is_sealed).unwrap_or(survey.end);
        types::mark!("given-up-tail-keeps-offsets", ending == Ending::GivenUp && end > survey.end);
        let end = if ending == Ending::GivenUp { rewriter.end_of_aborts(&survey)?.max(end) } else { end };
        rewriter.remove_damage(&survey, list, end, ending)?;
        // Otherwise recovery does it, because an attempt after a crash needs the transaction indexes among them.
        if ending != Ending::GivenUp {
            leftovers::remove_remains(recovery.partition_dir(), &rewriter.contents, rewriter.notes)?;
        }
        survey.end = end;
    }
    rewriter.log.limit_quarantine();
    if ending == Ending::Repaired && !is_emptied {
        let contents = leftovers::clear(recovery.partition_dir(), &mut Vec::new())?;
        survey.outdated_sizes = changed_sizes(&Audit::new(recovery, evidence, list, &contents, None)?).collect();
    }
    if ending == Ending::GivenUp && !is_emptied {
        recovery.disk.sync_folder(&recovery.identity.folder)?;
        // Recovery marks the gaps that are left.
        recovery.disk.open(&rewriter.log.path_of(names::ACCEPT_LOSS), Open::Create)?;
    }
    recovery.disk.sync_folder(&recovery.identity.folder)?;
    Ok(if is_emptied { Survey::default() } else { survey })
}

impl<'a> Rewriter<'a> {
    fn new(recovery: &'a Recovery, span: Span, reason: Reason, notes: &'a mut Vec<String>) -> Result<Self, Error> {
        let Recovery { disk, identity, config, now, .. } = recovery;
        let mut log = Log::create(disk.clone(), identity.clone(), config.clone(), *now);
        let contents = leftovers::clear(recovery.partition_dir(), &mut Vec::new())?;
        log.load_quarantine(&contents.quarantined)?;
        let permit = log.authorize(*now, span, reason)?;
        Ok(Rewriter { recovery, log, contents, permit, notes })
    }

    fn path(&self, base: Offset, suffix: &str) -> String {
        names::path(&self.recovery.identity.folder, base, suffix)
    }

    /// Returns whether the disk now returns other bytes than before. With a stuck bit or an unreadable sector, it does not.
    fn fill(&mut self, hole: &mut Hole, patch: &Patch) -> Result<bool, Error> {
        let disk = &self.recovery.disk;
        let bytes = u32::try_from(patch.records.len()).expect("a response is far below 4 GiB");
        let is_oversized = hole.bytes.start.saturating_add(bytes) > self.recovery.config.segment_bytes;
        if hole.is_at_end && hole.bytes.is_empty() && hole.bytes.start > 0 && is_oversized {
            (hole.segment, hole.bytes) = (patch.from, 0..0);
        }
        let (start, end) = (hole.bytes.start, hole.bytes.start + bytes);
        self.remove_indexes(hole.segment)?;
        // The transaction index may be lost too, or was built from the damaged batch.
        self.remove_snapshots_after(hole.segment)?;
        let file = disk.open(&self.path(hole.segment, names::LOG), Open::Create)?;
        let replaced = start..if hole.is_at_end { hole.bytes.end } else { end };
        let read = || {
            let mut held = vec![0; patch.records.len()];
            (file.length().ok(), file.read_uncached(start.into(), &mut held).ok().map(|_| held))
        };
        let before = read();
        // The replacement is verified, and the old bytes may be unreadable.
        if let Err(error) = self.log.quarantine_tail(&file, replaced, patch.from, &self.permit) {
            self.notes.push(format!("failed to keep a copy of the damaged bytes: {error}"));
        }
        file.write_at(start.into(), &[&patch.records])?;
        if hole.is_at_end {
            file.truncate(end.into())?;
            hole.bytes.end = end;
        }
        file.sync()?;
        disk.sync_folder(&self.recovery.identity.folder)?;
        (hole.bytes.start, hole.offsets.start, hole.neighbors.before, hole.lost_bytes) = (end, patch.to, 0, 0);
        Ok(read() != before)
    }

    /// Makes recovery replay the log from `base` or earlier, which rebuilds the transaction indexes.
    fn remove_snapshots_after(&self, base: Offset) -> Result<(), Error> {
        let (dir, later) = (self.recovery.partition_dir(), self.contents.snapshots.iter().filter(|it| **it > base));
        later.map(|offset| self.path(*offset, names::SNAPSHOT)).try_for_each(|path| dir.disk.remove(&path))?;
        Ok(dir.disk.sync_folder(dir.path)?)
    }

    /// The segment that contains the log start offset, unless it is lost or only in the bucket.
    fn first_retained(&self, start: Offset) -> Option<Offset> {
        self.contents.segments.iter().copied().take_while(|base| *base <= start).last()
    }

    /// Derives the first segment's producer snapshot if it is lost, while the later ones still exist.
    fn ensure_snapshot(&self, first: Offset) -> Result<(), Error> {
        let dir = self.recovery.partition_dir();
        if let Ok(None) = snapshot_files::read(dir.disk, dir.path, first) {
            snapshot_files::derive_first(dir, first, &self.contents.snapshots, &Producers::default())?;
        }
        Ok(())
    }

    fn remove_indexes(&self, base: Offset) -> Result<(), Error> {
        let paths = [names::INDEX, names::TIMEINDEX].map(|suffix| self.path(base, suffix));
        Ok(paths.iter().try_for_each(|path| self.recovery.disk.remove(path))?)
    }

    /// From the end, so that a crash leaves a prefix.
    fn remove_segments(&mut self, is_removed: impl Fn(Offset) -> bool) -> Result<(), Error> {
        for base in self.contents.segments.iter().rev().filter(|base| is_removed(**base)) {
            let kept = self.log.remove_segment(*base, &self.permit)?;
            self.notes.extend(kept.map(|path| format!("quarantined a segment as {path}")));
        }
        Ok(())
    }

    fn remove_all(&mut self) -> Result<(), Error> {
        self.remove_segments(|_| true)?;
        let (disk, directory) = (&self.recovery.disk, &self.recovery.identity.folder);
        let derived = disk.list(directory)?.into_iter().filter(|name| !name.ends_with(names::QUARANTINED));
        let is_ours = |name: &String| {
            names::parse(name).is_some()
                || [names::LEADER_EPOCH_CHECKPOINT, names::PARTITION_METADATA].contains(&&**name)
        };
        Ok(derived.filter(is_ours).try_for_each(|name| disk.remove(&self.log.path_of(&name)))?)
    }

    /// The offset after the last abort marker in a damaged tail whose transaction began before that tail.
    fn end_of_aborts(&self, survey: &Survey) -> Result<Offset, Error> {
        let mut end = survey.end;
        for base in survey.tail.iter().flat_map(|tail| self.contents.aborted.range(tail.segment..)) {
            end = end.max(txn_index::end_of_aborts(self.recovery.partition_dir(), *base, survey.end)?);
        }
        Ok(end)
    }

    /// The log ends at `end` afterwards.
    fn remove_damage(
        &mut self,
        survey: &Survey,
        stored: &SegmentList,
        end: Offset,
        ending: Ending,
    ) -> Result<(), Error> {
        let tail = survey.tail.as_deref().map(|tail| Hole {
            bytes: tail.bytes.start..u32::MAX,
            offsets: survey.end..end,
            ..tail.clone()
        });
        let holes = Vec::from_iter(survey.holes.iter().chain(&tail).cloned());
        let list = &mut stored.clone();
        rewritten::amend(self.recovery.partition_dir(), &self.contents, list);
        let filler = Filler { recovery: self.recovery, contents: &self.contents, list, survey, holes: &holes };
        let batches = if ending == Ending::GivenUp { filler.batches(end, self.notes)? } else { Default::default() };
        let within = |hole: &Hole| {
            let own = batches.range(hole.offsets.start..).take_while(|(at, _)| **at < hole.offsets.end);
            Vec::from_iter(own.flat_map(|(_, batch)| batch).copied())
        };
        let all = Vec::from_iter(holes.iter().map(|hole| (hole, within(hole))));
        all.iter().filter(|(_, batches)| !batches.is_empty()).for_each(|(hole, _)| self.contents.include(hole.segment));
        let segments = self.contents.segments.clone();
        let first = self.first_retained(survey.start);
        first.filter(|_| tail.is_some()).map(|first| self.ensure_snapshot(first)).transpose()?;
        self.remove_segments(|base| tail.as_ref().is_some_and(|tail| base > tail.segment))?;
        for base in segments.iter().copied().filter(|base| tail.as_ref().is_none_or(|tail| *base <= tail.segment)) {
            let holes = Vec::from_iter(all.iter().filter(|(hole, _)| hole.segment == base));
            if Some(base) < first {
                self.log.remove_segment(base, &self.permit)?;
            } else if !holes.is_empty() || !survey.has_findings() {
                // A hole among the deleted records may have held a marker. Whatever precedes it would open that transaction for good.
                let deleted =
                    holes.partition_point(|(hole, _)| hole.anchor.is_some() && hole.offsets.end <= survey.start);
                let from = holes[..deleted].last().map_or(0, |(hole, _)| hole.bytes.start);
                if deleted > 0 {
                    // A missing one would be derived again, with sequences that the removed batches had outdated.
                    snapshot_files::replace(self.recovery.partition_dir(), base, &Producers::default())?;
                }
                self.remove_indexes(base)?;
                if let Some((temporary, bytes)) = self.excise(base, from, &holes[deleted.saturating_sub(1)..])? {
                    if ending == Ending::GivenUp {
                        rewritten::mark(self.recovery.partition_dir(), stored, base, bytes)?;
                    }
                    self.recovery.disk.rename(&temporary, &self.path(base, names::LOG))?;
                }
            }
        }
        Ok(())
    }

    /// Takes the bytes before `from` and those of the holes out of a segment, and inserts the batches that come with each hole.
    /// Returns the path and the size of the new file, unless a truncation was enough.
    fn excise(
        &mut self,
        base: Offset,
        mut from: u32,
        holes: &[&(&Hole, Vec<u8>)],
    ) -> Result<Option<(String, u32)>, Error> {
        let (disk, path) = (&self.recovery.disk, self.path(base, names::LOG));
        let file = disk.open(&path, Open::Create)?;
        let length = u32::try_from(file.length()?).unwrap_or(u32::MAX);
        let mut kept = Vec::new();
        for (hole, filler) in holes {
            let end = hole.bytes.end.min(length);
            self.log.quarantine_tail(&file, hole.bytes.start..end, hole.offsets.start, &self.permit)?;
            kept.push((from..hole.bytes.start, &filler[..]));
            from = end;
        }
        kept.extend((from < length).then_some((from..length, &[][..])));
        if let [] | [(_, [])] = kept[..] {
            file.truncate(
                kept.first().map(|it| &it.0).filter(|bytes| bytes.start == 0).map_or(0, |bytes| bytes.end).into(),
            )?;
            file.sync()?;
            return Ok(None);
        }
        let temporary = format!("{path}.tmp");
        let (copy, mut written, mut buffer) = (disk.open(&temporary, Open::Create)?, 0, Vec::new());
        for (bytes, filler) in kept {
            for at in bytes.clone().step_by(COPY_BYTES as usize) {
                buffer.resize((bytes.end - at).min(COPY_BYTES) as usize, 0);
                let read = file.read_at(at.into(), &mut buffer)?;
                copy.write_at(written, &[&buffer[..read]])?;
                written += read as u64;
            }
            if !filler.is_empty() {
                copy.write_at(written, &[filler])?;
                written += filler.len() as u64;
            }
        }
        copy.sync()?;
        Ok(Some((temporary, u32::try_from(written).unwrap_or(u32::MAX))))
    }
}
