//! The part of recovery that checks the time and transaction indexes against the log's summary, and rebuilds those that differ.
//!
//! The offset and time indexes are too large to read at startup. Their entries are checked when a lookup uses them.

use crate::disk::{Disk, DiskFile, Open};
use crate::error::Error;
use crate::log::{Log, Report};
use crate::names;
use crate::producers::read_marker;
use crate::recovery::audit::Audit;
use crate::recovery::cases::{Certainty, Verdict};
use crate::recovery::summary::{Summary, aborted_digest, times_digest};
use crate::segment::batches::{BatchReader, read_batch};
use crate::segment::list::Listed;
use crate::segment::{PartitionDir, Segment, log_path, txn_index};
use std::ops::Range;
use types::{Offset, Timestamp};

impl Log {
    /// Makes sure of each segment's largest timestamp, which comes from its time index and decides its retention.
    pub(crate) fn check_time_indexes(&mut self, audit: &Audit, report: &mut Report) -> Result<(), Error> {
        let Some(summary) = audit.summary() else { return self.check_earlier_timestamps(report) };
        let sealed = self.sealed_in(&summary);
        let matches = |log: &Log| times_digest(&log.segments[sealed.clone()]) == summary.sealed_times;
        for at in if matches(self) { sealed.end } else { 0 }..self.segments.len() {
            let segment = &self.segments[at];
            let was_active = segment.base == summary.active && self.end >= summary.end;
            let is_intact = match segment.max_timestamp.cmp(&summary.active_max_timestamp) {
                std::cmp::Ordering::Less if was_active => false,
                std::cmp::Ordering::Equal if was_active && self.end == summary.end => true,
                _ => self.has_plausible_timestamp(at)?,
            };
            if !is_intact {
                self.rebuild_indexes(at, report)?;
            }
        }
        // Without a stored list, nothing shows that other segments explain the difference.
        if (audit.confirms_sealed() || !audit.has_stored_list) && !matches(self) {
            sealed.clone().try_for_each(|at| self.rebuild_indexes(at, report))?;
        }
        Ok(())
    }

    /// Without a summary, it probes only the segments that would expire no later than those before them.
    fn check_earlier_timestamps(&mut self, report: &mut Report) -> Result<(), Error> {
        let mut largest = Timestamp(i64::MAX);
        for at in 0..self.segments.len() {
            let segment = &self.segments[at];
            if segment.bytes > 0 && segment.max_timestamp < largest && !self.has_plausible_timestamp(at)? {
                self.rebuild_indexes(at, report)?;
            }
            largest = self.segments[at].max_timestamp;
        }
        Ok(())
    }

    /// The indexes of the segments that take the place of the summary's sealed ones.
    pub(crate) fn sealed_in(&self, summary: &Summary) -> Range<usize> {
        let index = |offset| self.segments.partition_point(|segment| segment.base < offset);
        index(summary.first.min(summary.active))..index(summary.active)
    }

    /// Whether the batch with the segment's largest timestamp has it, and the last batch has no larger one.
    fn has_plausible_timestamp(&mut self, at: usize) -> Result<bool, Error> {
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let last = self.segment_end(at).plus(-1);
        let segment = &mut self.segments[at];
        let (largest, offset) = (segment.max_timestamp, segment.max_timestamp_offset);
        let mut timestamp_at = |offset| segment.find(dir, offset).map(|found| found.map(|it| it.header.max_timestamp));
        let mut probe = || -> Result<bool, Error> {
            Ok((offset == Offset::NONE || timestamp_at(offset)? == Some(largest))
                && timestamp_at(last)? <= Some(largest))
        };
        let result = probe();
        segment.file = None;
        if let Err(Error::Corrupt { .. }) = result { Ok(false) } else { result }
    }

    /// Replaces a segment's offset and time indexes in memory, and empties their files.
    fn rebuild_indexes(&mut self, at: usize, report: &mut Report) -> Result<(), Error> {
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let is_sealed = at + 1 < self.segments.len();
        let old = &mut self.segments[at];
        // Its inspection has rebuilt them.
        if old.damage.is_some() || old.bytes == 0 && !dir.disk.exists(&names::path(dir.path, old.base, names::LOG)) {
            return Ok(());
        }
        let Segment { base, created, changed, has_aborted, aborted_digest, names_synced, .. } = *old;
        let mut new = Segment { changed, has_aborted, aborted_digest, names_synced, ..Segment::new(base, created) };
        let file = dir.open(base, names::LOG, Open::Read)?;
        // It verifies the checksums, because a damaged timestamp would expire the segment.
        let mut reader = BatchReader::new(&file, old.bytes);
        while let Some((header, _)) = reader.next().map_err(|stop| stop.into_error(|| log_path(dir, base)))? {
            if new.relative(header.last_offset()).is_none() {
                let why = format!("the batch at offset {} does not belong in it", header.base_offset);
                return Err(dir.corrupt(base, new.bytes, why));
            }
            new.note(&header, self.config.index_interval_bytes, changed);
        }
        report.scanned_bytes += u64::from(old.bytes);
        if is_sealed {
            new.note_time();
            self.durability.sealed_changed();
        }
        if (new.max_timestamp, new.max_timestamp_offset) != (old.max_timestamp, old.max_timestamp_offset) {
            let path = dir.describe(base, names::TIMEINDEX);
            report.notes.push(format!("rebuilt {path}, which did not match its segment"));
        }
        for suffix in [names::INDEX, names::TIMEINDEX] {
            dir.disk.open(&names::path(dir.path, base, suffix), Open::Create)?.truncate(0)?;
        }
        *old = new;
        Ok(())
    }

    /// Reads the transaction indexes and rebuilds those that may lack an aborted transaction, whose records would pass for
    /// committed. Recovery replays the batches above `replayed_below` in any case.
    pub(crate) fn check_transaction_indexes(
        &mut self,
        audit: &Audit,
        replayed_below: Offset,
        report: &mut Report,
    ) -> Result<(), Error> {
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let recent = audit.summary().map_or(Offset::ZERO..Offset::ZERO, |summary| summary.active..summary.end);
        let mut recent_digest: u32 = 0;
        for segment in self.segments.iter_mut().filter(|segment| segment.has_aborted) {
            let (entries, _) = txn_index::read_all(dir, segment.base)?;
            segment.aborted_digest = txn_index::digest(&entries);
            if segment.base >= recent.start {
                let known = entries.iter().filter(|entry| entry.last_offset < recent.end);
                recent_digest = recent_digest.wrapping_add(txn_index::digest(known));
            }
        }
        // The indexes from a suspect segment on may have been built without its damaged batches.
        let is_unlisted = |it: &Segment| audit.expected(it.base).aborted_digest != Some(it.aborted_digest);
        let mut suspects = self.segments.iter().filter(|it| audit.verdict(it.base) == Verdict::Suspect);
        let suspect = suspects.find(|it| it.damage.is_none() || is_unlisted(it)).map(|it| it.base);
        let changed = match audit.summary() {
            Some(summary) if let Some(base) = self.first_changed_index(&summary, audit) => Some(base),
            Some(summary)
                if recent_digest != summary.active_aborted
                    || audit.certainty != Certainty::Exact
                        && self.has_unchecked_abort(summary.end, replayed_below)? =>
            {
                Some(self.segments[self.segment_of(summary.active)].base)
            }
            Some(_) | None => None,
        };
        let Some(from) = suspect.into_iter().chain(changed).min() else { return Ok(()) };
        let before: Vec<u32> = self.segments.iter().map(|segment| segment.aborted_digest).collect();
        let (producers, from) = self.newest_snapshot(from)?;
        self.producers = producers;
        self.replay(from, false, report)?;
        for (segment, _) in self.segments.iter().zip(before).filter(|(it, before)| it.aborted_digest != *before) {
            let path = self.disk.describe(&names::path(&self.identity.folder, segment.base, names::TXNINDEX));
            report.notes.push(format!("rebuilt {path}, which did not match its segment"));
        }
        Ok(())
    }

    /// The first sealed segment whose transaction index the list does not confirm.
    fn first_changed_index(&self, summary: &Summary, audit: &Audit) -> Option<Offset> {
        let mut sealed = self.sealed_in(summary);
        if aborted_digest(&self.segments[sealed.clone()]) == summary.sealed_aborted {
            return None;
        }
        let key = |listed: &Listed| (listed.end, listed.bytes, listed.aborted_digest);
        let changed =
            sealed.find(|at| audit.list.get(self.segments[*at].base).map(key) != Some(key(&self.listed(*at))));
        changed.map(|at| self.segments[at].base)
    }

    /// Whether a transaction was aborted after the summary, which ends at `from`, and before the producer snapshot from
    /// which recovery replays.
    fn has_unchecked_abort(&mut self, from: Offset, replayed_below: Offset) -> Result<bool, Error> {
        if from >= replayed_below {
            return Ok(false);
        }
        let (producers, to) = self.newest_snapshot(replayed_below)?;
        if from >= to || producers.iter().all(|(_, producer)| producer.coordinator_epoch < 0) {
            return Ok(false);
        }
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let first = self.segment_of(from);
        for segment in self.segments[first..].iter_mut().take_while(|segment| segment.base < to) {
            let Some(found) = segment.find(dir, from)? else { continue };
            let file = segment.file.take().expect("the search has opened it");
            let mut scan = segment.scan(&file, found.position);
            while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, segment.base)))? {
                if found.header.attributes.is_control()
                    && read_marker(&read_batch(&file, found.position, &found.header)?).is_some_and(|it| !it.commit)
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
