//! Looks for the signs that a log has lost records. `cases` says which of them make recovery fail.

use crate::error::Error;
use crate::log::Log;
use crate::recovery::audit::{Audit, loss};
use crate::recovery::cases::{self, Fails, Symptom, Verdict};
use crate::recovery::summary::{Evidence, Summary};
use crate::recovery::{Recovery, Trust};
use crate::segment::fingerprints::FOREIGN;
use crate::segment::leftovers::Contents;
use types::Offset;

/// The damaged segment, and what is wrong with it.
type Finding = (Offset, String);

pub(crate) struct Examination<'a> {
    pub recovery: &'a Recovery,
    pub audit: &'a Audit,
    pub contents: &'a Contents,
}

impl Examination<'_> {
    /// Fails if the names and sizes alone show a loss. It changes no file, so every start fails in the same way.
    pub(crate) fn check_files(&self, log: &mut Log) -> Result<(), Error> {
        self.check(&cases::BEFORE_LOADING, log)
    }

    /// Checks where the loaded segments end, and that they belong to this log.
    pub(crate) fn check_loaded(&self, log: &mut Log) -> Result<(), Error> {
        self.check(&cases::AFTER_LOADING, log)
    }

    fn check(&self, table: &[(Symptom, cases::Row<Fails>)], log: &mut Log) -> Result<(), Error> {
        for (symptom, row) in table {
            let fails = match self.audit.certainty.cell(row) {
                Fails::Always => true,
                Fails::IfRepairable => self.audit.is_repairable(),
                Fails::IfListLacksSizes => self.audit.lacks_sizes(),
                Fails::Never => false,
            };
            if fails && let Some((base, what)) = self.find(*symptom, log)? {
                return Err(loss(self.recovery.partition_dir(), base, 0, &what));
            }
        }
        Ok(())
    }

    fn find(&self, symptom: Symptom, log: &mut Log) -> Result<Option<Finding>, Error> {
        let audit = self.audit;
        let unrecorded = |base| (base, "the file is missing, and no deletion of it was recorded".to_owned());
        Ok(match (symptom, audit.summary()) {
            (Symptom::HeadMissing, _) => lost_head(self.recovery, audit.evidence, self.contents).map(unrecorded),
            (Symptom::EndsEarly, _) => self.early_end(log),
            // The others compare the log with its summary.
            (_, None) => None,
            (Symptom::RetainedHeadMissing, Some(_)) => self.lost_retained_head().map(unrecorded),
            (Symptom::Segment(verdict), Some(_)) => audit.with_verdict(verdict).next().map(|it| self.mismatch(it)),
            (Symptom::OrphanedIndexes, Some(summary)) => {
                let lost = self.contents.orphans.iter().find(|base| self.is_lost(**base, &summary));
                lost.map(|base| (*base, "the file is missing, although its indexes exist".to_owned()))
            }
            (Symptom::EndMoved, Some(summary)) => {
                let active = log.segments.last().map(|it| (it.base, it.bytes));
                let is_unchanged = active == Some((summary.active, summary.active_bytes)) && summary.active_bytes > 0;
                (is_unchanged && log.end != summary.end).then(|| self.other_end(log, &summary))
            }
            (Symptom::EndsLate, Some(summary)) => (log.end > summary.end).then(|| self.other_end(log, &summary)),
            (Symptom::ForeignBatch, Some(_)) => self.foreign_segment(log).map(|base| (base, FOREIGN.to_owned())),
            (Symptom::CommittedBytesMissing, Some(summary)) => self.missing_committed_bytes(log, &summary)?,
        })
    }

    fn lost_retained_head(&self) -> Option<Offset> {
        let base = lost_head(self.recovery, self.audit.evidence, self.contents)?;
        let is_retained = !self.recovery.config.cleanup.delete && base < self.audit.required_end;
        let is_lost = is_retained && !matches!(self.audit.verdict(base), Verdict::Suspect | Verdict::Lost);
        types::mark!("compacted-log-lacks-first-segment", is_lost && !self.contents.deleted.is_empty());
        is_lost.then_some(base)
    }

    /// How the file of the segment at `base` differs from the list.
    fn mismatch(&self, base: Offset) -> Finding {
        let Some(before) = self.audit.list.get(base).and_then(|listed| listed.bytes) else {
            return (base, "the log had no such segment when it was closed".to_owned());
        };
        let state = self.audit.size(base).map_or("is missing".to_owned(), |it| format!("has {it} bytes"));
        (base, format!("the file {state}, but had {before} bytes when the node stopped"))
    }

    /// Whether the indexes at `base` are those of a segment that the log still needs.
    fn is_lost(&self, base: Offset, summary: &Summary) -> bool {
        let audit = self.audit;
        let next = self.contents.segments.iter().copied().find(|next| *next > base);
        if base < summary.first || next.is_some_and(|next| next <= self.recovery.start_offset) {
            return false;
        }
        let is_merged = || audit.list.floor(base).is_some_and(|it| base < it.end && audit.confirms(it.base..it.end));
        self.has_existed(base, next.is_some())
            // An inspection follows.
            && audit.verdict(base) != Verdict::Suspect
            && !audit.has_removed(self.contents, base..base.next())
            && !is_merged()
    }

    /// A power loss can keep a new segment's index without its `.log` file.
    fn has_existed(&self, base: Offset, has_successor: bool) -> bool {
        let is_synced = base < self.recovery.recovery_point;
        match (self.recovery.trust, is_synced) {
            (Trust::Stopped | Trust::Killed, _) => true,
            // A truncation may have removed the last segment of a replicated log.
            (Trust::PowerLost, true) => has_successor || self.audit.evidence.is_only_replica,
            // Its offsets would pass for a gap that compaction has left.
            (Trust::PowerLost, false) => has_successor && self.audit.is_repairable() && self.audit.is_compacted,
        }
    }

    fn last_base(&self, log: &Log) -> Offset {
        let listed = self.audit.summary().map_or(log.end, |summary| summary.first);
        log.segments.last().map_or(listed, |segment| segment.base)
    }

    fn early_end(&self, log: &Log) -> Option<Finding> {
        let last = self.last_base(log);
        let is_last_missing = self.audit.summary().is_some_and(|summary| summary.active > last);
        let base = if is_last_missing { log.end } else { last };
        (log.end < self.audit.required_end).then(|| (base, self.audit.describe_flushed_loss(log.end)))
    }

    fn other_end(&self, log: &Log, summary: &Summary) -> Finding {
        (self.last_base(log), format!("the log ends at offset {}, but ended at {}", log.end, summary.end))
    }

    fn foreign_segment(&self, log: &mut Log) -> Option<Offset> {
        let first = log.segments.first()?.base;
        let known = self.audit.list.0.iter().flat_map(|listed| listed.head.below(self.audit.required_end));
        known.filter(|(offset, _)| *offset >= first).find_map(|(offset, expected)| {
            let at = log.segment_of(offset);
            let found = log.segments[at].fingerprint_at(self.recovery.partition_dir(), offset);
            (found.matches(expected) == Some(false)).then_some(log.segments[at].base)
        })
    }

    fn missing_committed_bytes(&self, log: &mut Log, summary: &Summary) -> Result<Option<Finding>, Error> {
        let is_committed =
            !summary.is_interrupted && summary.active_bytes > 0 && summary.end <= self.audit.required_end;
        let Some(at) = log.segments.iter().position(|it| it.base == summary.active).filter(|_| is_committed) else {
            return Ok(None);
        };
        // It was sealed, so compaction may have followed.
        if self.audit.is_compacted && at + 1 < log.segments.len() {
            return Ok(None);
        }
        let later = if log.end > summary.end { log.find(at, summary.end)? } else { None };
        let bytes = later.map_or(log.segments[at].bytes, |found| found.position);
        let Summary { active, active_bytes, end, .. } = *summary;
        let what = || format!("its records below offset {end} take {bytes} bytes, but took {active_bytes}");
        Ok((bytes < active_bytes).then(|| (active, what())))
    }
}

/// The base offset of the first segment, if it has vanished since the checkpoint. A deleted file does not show how far retention
/// went, so another replica has to tell if there is one.
pub(crate) fn lost_head(recovery: &Recovery, evidence: Evidence, contents: &Contents) -> Option<Offset> {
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
