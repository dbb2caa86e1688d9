//! The part of recovery that loads the segments: finds where each ends, and tells compaction gaps, preallocated space, lost
//! tails and corruption apart.
//!
//! A segment can end below the base offset of the next for three reasons. Kafka's cleaner has dropped its last batches: the gap
//! is kept, and marked (`gaps`), so that any gap that appears or widens later is damage. A power loss has taken its unsynced tail:
//! the log ends there. Or records are lost, and recovery fails. Likewise, bytes that are not a batch are cut off only where a
//! crash can have left them: a kill tears at most the last batch, and a power loss only what is above the recovery point
//! and the journal's [durable end](crate::journal::durable_end).
//! After a crash, a log that no other replica can repair also loses a last batch with a wrong checksum, unless that is a marker.

use crate::arrivals::file::LastWrites;
use crate::discard::{Permit, Span};
use crate::disk::dyn_disk::DynFile;
use crate::disk::{DiskFile, Open};
use crate::epochs::KnownEpochs;
use crate::error::Error;
use crate::kafka;
use crate::log::{Log, Report};
use crate::recovery::audit::{self, Audit};
use crate::recovery::cases::{Certainty, Verdict};
use crate::recovery::inspection::Inspection;
use crate::recovery::summary::Summary;
use crate::recovery::{Recovery, Trust};
use crate::segment::batches::read_batch;
use crate::segment::index::Index;
use crate::segment::index_check::StoredIndexes;
use crate::segment::leftovers::Contents;
use crate::segment::legacy::has_legacy_messages;
use crate::segment::scan::{Found, Scan, Stop};
use crate::segment::{PartitionDir, Segment, first_batch, gaps, log_path, tail, txn_index};
use record::Invalid;
use types::{Offset, Timestamp};

pub(crate) struct Loader<'a> {
    recovery: &'a Recovery,
    audit: &'a Audit,
    dir: PartitionDir<'a>,
    contents: &'a Contents,
    epochs: &'a KnownEpochs,
    log: &'a mut Log,
    report: &'a mut Report,
    /// The offset after the last batch seen. Behind a gap it is below the current segment's base offset.
    after: Offset,
    /// The position of a batch that follows a gap in its segment's offsets, and whose base offset no later batch has confirmed.
    behind_gap: Option<u32>,
}

/// The segment that is being loaded.
struct Current<'a> {
    segment: Segment,
    file: DynFile,
    length: u32,
    indexes: StoredIndexes,
    /// Base offsets of the segments that follow.
    later: &'a [Offset],
}

impl<'a> Loader<'a> {
    pub(crate) fn new(
        recovery: &'a Recovery,
        audit: &'a Audit,
        contents: &'a Contents,
        epochs: &'a KnownEpochs,
        log: &'a mut Log,
        report: &'a mut Report,
    ) -> Loader<'a> {
        let after = contents.segments.first().copied().unwrap_or(recovery.start_offset);
        Loader {
            recovery,
            audit,
            dir: recovery.partition_dir(),
            contents,
            epochs,
            log,
            report,
            after,
            behind_gap: None,
        }
    }

    pub(crate) fn run(mut self) -> Result<LastWrites, Error> {
        let mut last_writes = LastWrites::new();
        self.log.segments.clear();
        self.log.end = self.after;
        let bases = &self.contents.segments;
        for (at, base) in bases.iter().enumerate() {
            self.log.end = self.log.end.max(*base);
            if !self.audit.exists(*base) {
                let segment = self.inspect(*base, None, bases.get(at + 1).copied())?;
                self.log.segments.push(segment);
                continue;
            }
            let mut current = self.open(*base, &bases[at + 1..])?;
            if self.recovery.trust != Trust::Stopped && !current.segment.sealed_synced {
                last_writes.extend(current.file.modified().map(|time| (*base, time)));
            }
            let complete = match self.audit.verdict(*base) == Verdict::Suspect {
                true => self.load_suspect(&mut current)?,
                false => self.load(&mut current)?,
            };
            if !complete {
                // The next segment is gone, and no longer confirms where this one ends.
                self.check_last_base_offset(&current.segment, None, None)?;
            }
            let Current { mut segment, indexes, later, .. } = current;
            if complete && !later.is_empty() {
                segment.note_time();
            }
            segment.sealed_synced &= !indexes.truncate(self.dir.disk, &segment)?;
            if !later.is_empty() && !segment.sealed_synced {
                self.log.durability.sealed_changed();
            }
            if segment.max_timestamp < Timestamp(0) {
                // As in Kafka, a segment without timestamps ages by its modification time.
                segment.changed = current.file.modified().unwrap_or(segment.changed);
            }
            if complete && !later.is_empty() {
                segment.file = None;
            }
            self.log.segments.push(segment);
            if !complete {
                break;
            }
        }
        Ok(last_writes)
    }

    fn open(&self, base: Offset, later: &'a [Offset]) -> Result<Current<'a>, Error> {
        let mut segment = Segment::new(base, self.recovery.now.wall);
        segment.has_aborted = self.contents.aborted.contains(&base);
        let file: DynFile = segment.open(self.dir, Open::Write).cloned()?;
        let too_large = |_| self.dir.corrupt(base, u32::MAX, "the file exceeds the maximum segment size".to_owned());
        let length = u32::try_from(file.length()?).map_err(too_large)?;
        let below_recovery_point = later.first().is_some_and(|next| *next < self.recovery.recovery_point);
        segment.names_synced = below_recovery_point;
        segment.sealed_synced = below_recovery_point;
        if !segment.read_head(&file, length) && length > 0 && self.is_takeover()? {
            // With usable indexes, no scan would reach them.
            self.refuse_legacy_messages(&file, base, 0)?;
        }
        let indexes = StoredIndexes::read(self.dir, base)?;
        if self.recovery.trust != Trust::PowerLost || below_recovery_point {
            indexes.attach(&mut segment, length);
        }
        Ok(Current { segment, file, length, indexes, later })
    }

    /// Reads a segment completely to find its end. Returns false if the log was truncated there.
    fn load_suspect(&mut self, current: &mut Current<'_>) -> Result<bool, Error> {
        let (base, length, next) = (current.segment.base, current.length, current.later.first().copied());
        self.behind_gap = None;
        current.segment = self.inspect(base, Some((&current.file, length)), next)?;
        self.report.scanned_bytes += u64::from(length);
        match next.is_none() && current.segment.bytes < length {
            true => self.cut(current, None),
            false => Ok(true),
        }
    }

    fn inspect(&mut self, base: Offset, file: Option<(&DynFile, u32)>, next: Option<Offset>) -> Result<Segment, Error> {
        let has_aborted = self.contents.aborted.contains(&base);
        let segment = Segment { has_aborted, ..Segment::new(base, self.recovery.now.wall) };
        let (mut inspection, length) = (Inspection::new(self.dir, self.audit, segment), file.map_or(0, |it| it.1));
        let end = inspection.end(length, next)?;
        match file {
            Some((file, _)) => inspection.read(file, length, end, &self.epochs.all, self.log)?,
            None if end.is_none() => return Err(audit::loss(self.dir, base, 0, "the last segment is missing")),
            None => {}
        }
        (self.log.end, self.after) = (end.unwrap_or(inspection.after), inspection.after);
        // A marker of an earlier release does not say where its gap begins.
        let marked = gaps::marked_start(self.dir, self.contents, self.log.end)?.filter(|start| *start > Offset::ZERO);
        let segment =
            inspection.finish(length, end.map(|end| marked.unwrap_or(end).min(end)..end), &mut self.report.notes)?;
        for (range, (file, _)) in segment.damaged().iter().filter_map(|range| Some((range, file?))) {
            self.refuse_legacy_messages(file, base, range.bytes.start)?;
        }
        Ok(segment)
    }

    /// Finds the end of a segment. Returns false if the log was truncated there.
    fn load(&mut self, current: &mut Current<'_>) -> Result<bool, Error> {
        let next = current.later.first().copied();
        if let Some(next) = next
            && !self.audit.is_short(current.segment.base)
            && self.is_indexed_up_to(current, next)
        {
            (self.log.end, self.after) = (next, next);
            return Ok(true);
        }
        self.check_last_entry(current)?;
        let flaw = self.scan_tail(current)?;
        self.check_last_base_offset(&current.segment, next, flaw.as_ref())?;
        if let Some(why) = flaw {
            if self.is_preallocated(current)? {
                current.file.truncate(u64::from(current.segment.bytes))?;
                current.segment.trim(self.dir, self.log.end)?;
            } else if !self.cut(current, Some(&why))? {
                return Ok(false);
            }
        }
        match next {
            Some(next) if self.log.end < next => self.cross_gap(current, next),
            // Only a list could tell which of the two is the stale one.
            Some(next) if self.log.end > next && self.audit.lacks_sizes() => {
                Err(audit::loss(self.dir, current.segment.base, 0, "it overlaps the next segment"))
            }
            Some(_) | None => Ok(true),
        }
    }

    /// No checksum covers a base offset, and no batch follows the last one of a segment. A wrong one would win elections.
    fn check_last_base_offset(
        &self,
        segment: &Segment,
        next: Option<Offset>,
        flaw: Option<&Invalid>,
    ) -> Result<(), Error> {
        let (base, end) = (segment.base, self.log.end);
        // A raised batch can reach the end offset of the batches that are lost behind it.
        let is_whole = |summary: Summary| summary.active != base || summary.active_bytes <= segment.bytes;
        let is_confirmed = match next {
            Some(next) => end <= next && !self.audit.is_short(base),
            None => self.audit.summary().is_some_and(|summary| summary.end == end && is_whole(summary)),
        };
        types::mark!(
            "raised-batch-reaches-checkpointed-end",
            self.audit.summary().is_some_and(|it| it.end == end && !is_whole(it)) && self.behind_gap.is_some()
        );
        let overlaps = next.is_some_and(|next| end > next) || matches!(flaw, Some(Invalid::BadOffsets { .. }));
        let is_certain = overlaps && base < self.audit.required_end;
        types::mark!("raised-base-offset-of-synced-records", is_certain && self.behind_gap.is_some());
        match self.behind_gap.filter(|_| self.audit.is_repairable() && !is_confirmed || is_certain) {
            Some(position) => {
                Err(audit::loss(self.dir, base, position, "the base offset of the last batch leaves a gap"))
            }
            None => Ok(()),
        }
    }

    /// Whether a sealed segment has usable indexes and ends exactly at `next`, so that it needs no scan.
    fn is_indexed_up_to(&self, current: &mut Current<'_>, next: Offset) -> bool {
        let Current { segment, length, .. } = current;
        if segment.times.len() == 0 || (segment.offsets.len() == 0 && *length > self.log.config.index_interval_bytes) {
            return false;
        }
        segment.bytes = *length;
        let last = next.plus(-1);
        let is_size_trusted =
            !self.audit.accepts_loss() && (self.audit.summary().is_none() || self.audit.confirms(segment.base..next));
        (self.recovery.trust != Trust::PowerLost && is_size_trusted && segment.max_timestamp_offset == last)
            || matches!(segment.find(self.dir, last), Ok(Some(found)) if found.end() == *length)
    }

    /// Drops the indexes if their last entry does not lead to a batch, which would look like a torn write.
    fn check_last_entry(&self, current: &mut Current<'_>) -> Result<(), Error> {
        let Current { segment, file, length, .. } = current;
        let Some(entry) = segment.offsets.newest() else { return Ok(()) };
        match first_batch(self.dir, segment.base, &mut Scan::new(file, entry.position, *length), Some(entry)) {
            Err(Error::Corrupt { .. }) => {
                (segment.offsets, segment.times) = (Index::new(), Index::new());
                (segment.max_timestamp, segment.max_timestamp_offset) = (Timestamp::NONE, Offset::NONE);
                Ok(())
            }
            checked => checked.map(drop),
        }
    }

    /// Walks the batches from the last index entry. Returns the reason if they end before the file does.
    fn scan_tail(&mut self, current: &mut Current<'_>) -> Result<Option<Invalid>, Error> {
        let Current { segment, file, length, .. } = current;
        let from = segment.offsets.newest().map_or(0, |entry| entry.position);
        segment.bytes = from;
        self.report.scanned_bytes += u64::from(*length - from);
        let mut scan = Scan::new(file, from, *length);
        let (mut expected, mut last_gap) = (segment.base, None::<Found>);
        self.behind_gap = None;
        loop {
            let found = match scan.next() {
                Ok(Some(found)) => found,
                Ok(None) => return Ok(None),
                Err(Stop::Disk(error)) => return Err(error.into()),
                Err(Stop::Bad { why, .. }) => return Ok(Some(why)),
            };
            // After a clean shutdown, a batch is read only if nothing confirms its last offset and its length. If either were too
            // high, the intact batches behind it would seem to be the damaged ones, and be cut off.
            let verifies =
                self.recovery.trust != Trust::Stopped || found.header.lacks_records() || !scan.confirms(&found)?;
            if let Err(why) = self.check(file, &found, segment.base, expected, verifies)? {
                types::mark!(
                    "clean-start-verifies-unconfirmed-batch",
                    self.recovery.trust == Trust::Stopped && verifies
                );
                // Batches with the same flipped bit confirm each other, until an intact one returns into the gap before them.
                let returns =
                    |it: &Found| self.audit.is_repairable() && found.header.base_offset < it.header.base_offset;
                self.behind_gap = self.behind_gap.or(last_gap.filter(returns).map(|it| it.position));
                return Ok(Some(why));
            }
            if let Err(why) = self.epochs.check(&found.header) {
                types::mark!("epoch-history-contradicts-a-batch");
                return Err(audit::loss(self.dir, segment.base, found.position, &why));
            }
            let is_gap = found.header.base_offset > expected && (found.position == 0 || found.position > from);
            (expected, self.behind_gap) = (found.header.next_offset(), is_gap.then_some(found.position));
            last_gap = is_gap.then_some(found).or(last_gap);
            segment.note(&found.header, self.log.config.index_interval_bytes, self.recovery.now.wall);
            // If the scan begins within a segment, the batch before its first is unknown.
            let after =
                if found.position == 0 || found.position > from { self.after } else { found.header.base_offset };
            types::mark!(
                "epoch-begins-in-compacted-gap",
                self.recovery.trust == Trust::PowerLost
                    && after < found.header.base_offset
                    && self.log.epochs.at(after.plus(-1)).is_some_and(|before| before < found.header.leader_epoch)
            );
            self.log.epochs.observe(found.header.leader_epoch, after, found.header.base_offset);
            (self.log.end, self.after) = (expected, expected);
        }
    }

    /// Checks a batch's offsets and, if it `verifies`, its checksum.
    fn check(
        &self,
        file: &DynFile,
        found: &Found,
        base: Offset,
        expected: Offset,
        verifies: bool,
    ) -> Result<Result<(), Invalid>, Error> {
        let header = &found.header;
        let within_reach = header.last_offset().minus(base) <= i64::from(i32::MAX);
        if header.base_offset < expected || !within_reach {
            let (base_offset, last_offset_delta) = (header.base_offset.0, header.last_offset_delta);
            return Ok(Err(Invalid::BadOffsets { base_offset, last_offset_delta, record_count: header.record_count }));
        }
        Ok(if verifies { record::check_crc(&read_batch(file, found.position, header)?) } else { Ok(()) })
    }

    /// Whether the rest of the file is unused space from Kafka's `preallocate=true`.
    fn is_preallocated(&self, current: &Current<'_>) -> Result<bool, Error> {
        let nothing_missing = match current.later.first() {
            Some(next) => self.log.end == *next,
            None => self.log.end >= self.recovery.recovery_point && self.is_takeover()?,
        };
        Ok(nothing_missing && tail::is_padding(&current.file, current.segment.bytes, current.length)?)
    }

    fn is_takeover(&self) -> Result<bool, Error> {
        Ok(self.audit.evidence.is_takeover || self.is_from_kafka()?)
    }

    fn is_from_kafka(&self) -> Result<bool, Error> {
        Ok(self.contents.is_inherited || kafka::has_padded_indexes(self.dir.disk, self.dir.path)?)
    }

    fn refuse_legacy_messages(&self, file: &DynFile, base: Offset, position: u32) -> Result<(), Error> {
        if !has_legacy_messages(file, position.into())? {
            return Ok(());
        }
        let why = "message formats 0 and 1 are not supported; start Kafka and copy the topic to a new one".to_owned();
        Err(self.dir.corrupt(base, position, why))
    }

    /// Handles a segment that ends with a whole batch below `next`. Returns false if its tail was lost.
    fn cross_gap(&mut self, current: &mut Current<'_>, next: Offset) -> Result<bool, Error> {
        let Recovery { trust, recovery_point, start_offset, cleaned_to, .. } = *self.recovery;
        let (base, end) = (current.segment.base, self.log.end);
        let marked_start = gaps::marked_start(self.dir, self.contents, next)?;
        let (marked, confirmed) = (marked_start.is_some(), self.audit.confirms(base..next));
        let was_synced = next <= recovery_point.max(cleaned_to) || self.contents.was_durable(next, 0);
        let durable = marked || confirmed || trust != Trust::PowerLost || was_synced;
        let was_longer = !confirmed && current.indexes.reach(base, end);
        // An old marker does not say where its gap begins, so it could hide the loss of the segment before it.
        let is_covered =
            marked_start.is_some_and(|start| start <= end) && (end == base || self.audit.growth(end..end.next()) >= 0);
        let is_explained = is_covered || confirmed || next <= start_offset;
        // A log that has a summary was recovered before, which has marked all its gaps. Its own compaction leaves none.
        let may_be_removed = self.recovery.config.cleanup.delete || next > self.audit.required_end;
        let is_removed = may_be_removed && self.audit.has_removed(self.contents, end..next);
        let is_lost = self.audit.summary().is_some() && !is_explained && !is_removed;
        let path = log_path(self.dir, base);
        if self.audit.accepts_loss() && was_longer {
            // The indexes must not report the loss again.
            current.segment.trim(self.dir, end)?;
        }
        if self.audit.accepts_loss() || !was_longer && !is_lost && (durable || self.is_from_kafka()?) {
            let missing = format!("offsets {end} to {} are missing after {path}", next.plus(-1));
            if self.audit.accepts_loss() && (was_longer || !is_explained) {
                self.report.notes.push(format!("{missing}; their loss was accepted"));
            } else if !is_explained && !self.recovery.config.cleanup.compact && next > cleaned_to {
                self.report
                    .notes
                    .push(format!("{missing}; unless the topic was once compacted, a segment file is lost"));
            }
            let is_current = marked_start == Some(self.after);
            return match if is_current { Ok(()) } else { gaps::mark(self.dir, &current.file, self.after..next) } {
                // The checkpoints cover the gap until a later start has space for the marker. Any other gap has to wait for
                // space, because recovery removes the evidence that Kafka made it.
                Err(Error::Full(_)) if durable => Ok(true),
                result => result.map(|()| true),
            };
        }
        let missing = format!("offsets {end} to {} are missing from the end of the segment", next.plus(-1));
        if durable || end < recovery_point {
            let or_next = if was_longer { String::new() } else { format!(", or {} is", log_path(self.dir, end)) };
            let what = format!("{missing}{or_next}, and a crash cannot explain that");
            return Err(audit::loss(self.dir, base, current.length, &what));
        }
        let permit = self.authorize(base, current.length)?;
        self.report.notes.push(format!("{path}: {missing}; they were not synced, and the log now ends at {end}"));
        self.log.remove_unloaded(current.later, &permit, &mut self.report.notes)?;
        Ok(false)
    }

    /// Gets the permit to remove what follows `position` in the segment at `base`. A refusal by `Log::authorize` is
    /// reported as a loss of records.
    fn authorize(&mut self, base: Offset, position: u32) -> Result<Permit, Error> {
        let end = self.log.end;
        self.log.authorize(self.recovery.now, Span::From(end), self.audit.reason()).map_err(|error| match error {
            Error::Refused { .. } => audit::loss(self.dir, base, position, &self.audit.describe_flushed_loss(end)),
            other => other,
        })
    }

    /// Truncates the segment after its last valid batch, or refuses if that would drop durable records. Returns whether the
    /// later segments remain. `flaw` is absent after an inspection, which has found every listed batch before these bytes.
    fn cut(&mut self, current: &mut Current<'_>, flaw: Option<&Invalid>) -> Result<bool, Error> {
        let why = flaw.map_or("the file does not end with an intact batch".to_owned(), Invalid::to_string);
        let Current { segment, file, length, later, .. } = current;
        let (position, length) = (segment.bytes, *length);
        let (path, end, synced) = (log_path(self.dir, segment.base), self.log.end, self.recovery.recovery_point);
        self.refuse_legacy_messages(file, segment.base, position)?;
        // A power loss cannot explain the flaw: there was none, or this offset had been synced.
        let may_be_unwritten =
            self.recovery.trust == Trust::PowerLost && !self.contents.was_durable(segment.base, position);
        let is_durable = !may_be_unwritten || end < synced;
        types::mark!("journal-shows-damage", self.recovery.trust == Trust::PowerLost && is_durable && end >= synced);
        // The previous batch may have a raised base offset. The one at `position` is then intact, although it is below `end`.
        let first = tail::header_at(file, position, length)?;
        let is_overlapped = match (flaw, &first) {
            (Some(Invalid::BadOffsets { .. }), Some(it)) => record::crc_matches(&read_batch(file, position, it)?),
            _ => false,
        };
        let has_batches = is_overlapped || tail::batch_follows(file, position + 1, length, end)?;
        if self.audit.certainty == Certainty::Exact {
            let what = format!("{why}, although the node stopped cleanly");
            return Err(audit::loss(self.dir, segment.base, position, &what));
        }
        // A killed process leaves only an incomplete batch.
        let is_torn = may_be_unwritten || matches!(flaw, None | Some(Invalid::Truncated { .. }));
        // Without its marker, a transaction would share the outcome of its producer's next one.
        let is_marker = first.is_some_and(|it| it.attributes.is_control());
        let loses_marker = is_durable
            && self.audit.summary().is_some()
            && !self.audit.accepts_loss()
            && (is_marker || txn_index::end_of_aborts(self.dir, segment.base, end)? > end);
        if (self.audit.is_repairable() && !is_torn || loses_marker) && !has_batches && later.is_empty() {
            return Err(audit::loss(self.dir, segment.base, position, &format!("{why}, which a crash cannot explain")));
        }
        if is_durable && (has_batches || !later.is_empty()) && !self.audit.accepts_loss() {
            let why = format!("{why}; more batches follow, so this is not an incomplete write");
            return Err(match self.audit.summary() {
                Some(_) => audit::loss(self.dir, segment.base, position, &why),
                None => self.dir.corrupt(segment.base, position, why),
            });
        }
        let permit = self.authorize(segment.base, position)?;
        let notes = &mut self.report.notes;
        if end < synced && later.is_empty() {
            notes.push(format!("{path}: offsets {end} to {synced} are missing although they were flushed"));
        }
        let cut = length - position;
        self.report.cut_bytes += u64::from(cut);
        notes.push(format!("{path}: truncated {cut} bytes of an incomplete write at position {position} ({why})"));
        if has_batches {
            notes.extend(self.log.quarantine_tail(file, position..length, end, &permit)?);
        }
        let keeps_later = is_durable && !later.is_empty();
        if !keeps_later {
            // The later segments go first: after a crash in between, the truncated segment could pass for a compacted one.
            self.log.remove_unloaded(later, &permit, notes)?;
        }
        file.truncate(u64::from(position))?;
        segment.trim(self.dir, end)?;
        Ok(keeps_later)
    }
}
