//! Reads a closed log from end to end, and lists what is damaged or missing.

use crate::disk::dyn_disk::DynFile;
use crate::disk::{Disk, DiskFile, Open};
use crate::epochs::{Epochs, KnownEpochs, unexpected_epoch};
use crate::error::Error;
use crate::names;
use crate::recovery::audit::{self, Audit};
use crate::recovery::summary::{Evidence, Summary};
use crate::recovery::{Recovery, Trust, symptoms};
use crate::repair::hole::{Hole, Patch};
use crate::repair::neighbors::{self, Neighbors};
use crate::repair::offset_gap::{Fact, LogKind, Verdict};
use crate::repair::salvage::{Salvaged, Wanted};
use crate::repair::stored_epochs::StoredEpochs;
use crate::segment::block_check::BlockCheck;
use crate::segment::blocks::BlockFile;
use crate::segment::damage::Finding;
use crate::segment::fingerprints::{Anchor, FOREIGN};
use crate::segment::leftovers::{self, Contents};
use crate::segment::legacy::has_legacy_messages;
use crate::segment::list::{CHANGED, Digest, SegmentList};
use crate::segment::scan::Found;
use crate::segment::walk::{Claimed, Part, Place, Walk, holds, reach};
use crate::segment::{gaps, log_path, rewritten};
use record::Header;
use std::ops::Range;
use types::{LeaderEpoch, Offset};

/// The rest of a log with more holes counts as a damaged tail.
const HOLES_MAX: usize = 10_000;

/// The state of a damaged log's files.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub(super) start: Offset,
    /// The offset after the last intact batch.
    pub(super) end: Offset,
    pub(super) required_end: Offset,
    /// Those before the last intact batch, in the order of their offsets.
    pub(super) holes: Vec<Hole>,
    /// The first hole after the last intact batch.
    pub(super) tail: Option<Box<Hole>>,
    pub(super) last: Option<Anchor>,
    /// The last intact batch that the checkpoint shows as committed.
    last_committed: Option<Anchor>,
    /// The offset after the last records that compaction may have removed.
    pub(super) compacted_to: Offset,
    /// The end of the last compaction gap, or of the batch behind it.
    committed_to: Offset,
    pub(super) epochs: Epochs,
    pub(super) stored_epochs: StoredEpochs,
    pub(super) is_compacted: bool,
    /// The files belong to another topic, partition or history, so none of their records counts.
    pub(super) is_foreign: bool,
    /// They may be an older copy, whose last records were never committed.
    may_be_stale: bool,
    /// Where the intact or damaged records before the last epoch end.
    earlier_epochs_end: Option<Offset>,
    pub(super) has_unlocated_damage: bool,
    /// The segments that do not have their listed size when the repair ends, in ascending order.
    pub(super) outdated_sizes: Vec<Offset>,
    /// It had a hole or a damaged tail when it was taken.
    has_findings: bool,
    /// Whether any patch has changed what the disk returns. `None` before the first patch.
    pub(super) has_changed_bytes: Option<bool>,
}

impl Survey {
    pub(super) fn take(
        recovery: &Recovery,
        evidence: Evidence,
        list: &SegmentList,
        epoch: Option<LeaderEpoch>,
        notes: &mut Vec<String>,
    ) -> Result<Survey, Error> {
        let (start, required_end) = (recovery.start_offset, audit::required_end(recovery, evidence));
        let mut survey = Survey {
            start,
            end: start,
            required_end,
            is_compacted: recovery.config.cleanup.compact,
            ..Survey::default()
        };
        if !recovery.disk.exists(&recovery.identity.folder) {
            return Ok(survey);
        }
        // Recovery reports the leftovers.
        let mut contents = leftovers::clear(recovery.partition_dir(), &mut Vec::new())?;
        match recovery.is_created(&contents) {
            Err(Error::Corrupt { .. }) => return Ok(Survey { is_foreign: true, ..survey }),
            checked => drop(checked?),
        }
        rewritten::expire(recovery.partition_dir(), &mut contents, list)?;
        let (checkpoint, audit) =
            (recovery.load_epochs(&contents)?, Audit::new(recovery, evidence, list, &contents, None)?);
        survey.stored_epochs = match recovery.load_history(&contents, &audit, checkpoint.as_ref())? {
            Some((_, history)) => StoredEpochs::of_history(&history),
            None => StoredEpochs::of_checkpoint(checkpoint.unwrap_or_default(), &audit, required_end),
        };
        let stored = &survey.stored_epochs.known.all;
        let confirms = |epochs: &Epochs| evidence.summary.is_some_and(|it| it.confirms(epochs));
        let (is_stored_current, stored_max) = (confirms(stored), stored.latest().unwrap_or(LeaderEpoch::NONE));
        Surveyor {
            recovery,
            audit: &audit,
            contents: &contents,
            epoch_max: epoch.filter(|_| !evidence.is_only_replica).map(|it| it.max(stored_max)),
            has_own_batch: false,
            recent: Vec::new(),
            survey: &mut survey,
            notes,
        }
        .run()?;
        if survey.is_foreign {
            return Ok(Survey { start, end: start, required_end, is_foreign: true, ..Survey::default() });
        }
        survey.may_be_stale = survey.lacks_tail() && !is_stored_current && !confirms(&survey.epochs);
        let unanchored = survey.holes.partition_point(|hole| hole.anchor.is_some());
        survey.tail = survey.holes.get(unanchored).cloned().map(Box::new);
        // A follower has acknowledged records beyond its high watermark.
        let has_shrunk = evidence.summary.is_some_and(|summary| summary.is_interrupted && survey.end < summary.end);
        survey.has_findings = !survey.holes.is_empty() || has_shrunk;
        survey.holes.truncate(unanchored);
        survey.compare_sizes(&audit);
        Ok(survey)
    }

    #[must_use]
    pub fn start_offset(&self) -> Offset {
        self.start
    }

    /// The offset after the last intact batch.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// Compaction has passed the records below, so they were committed, even if a crash has lost the checkpoint that said so.
    #[must_use]
    pub fn committed_offset(&self) -> Offset {
        self.committed_to
    }

    /// The first offset of each leader epoch among the intact batches, and the gaps that compaction has left between them.
    #[must_use]
    pub fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        self.epochs.entries()
    }

    #[must_use]
    pub fn known_epochs(&self) -> KnownEpochs {
        self.stored_epochs.known.clone()
    }

    /// The offsets whose records are damaged or missing, in ascending order.
    pub fn damage(&self) -> impl Iterator<Item = Range<Offset>> {
        let holes = self.holes.iter().map(|hole| hole.offsets.start.max(self.start)..hole.offsets.end);
        holes.chain([self.end..self.required_end]).filter(|offsets| !offsets.is_empty())
    }

    /// Whether damaged or missing bytes were found. Otherwise the fault is in another file, or a segment is the wrong one.
    #[must_use]
    pub fn has_findings(&self) -> bool {
        self.has_findings || self.has_unlocated_damage || self.lacks_tail()
    }

    /// Whether compaction may have changed the log, even if the topic is no longer compacted.
    pub(super) fn may_have_gaps(&self) -> bool {
        self.is_compacted || self.compacted_to > Offset::ZERO
    }

    /// Whether the patches have changed nothing, so that the fault is in another file or the disk does not keep them.
    #[must_use]
    pub fn was_false_alarm(&self) -> bool {
        self.has_changed_bytes == Some(false)
    }

    /// Whether a patch has replaced bytes with different ones.
    #[must_use]
    pub fn has_changed_bytes(&self) -> bool {
        self.has_changed_bytes == Some(true)
    }

    /// Whether records are lost at unknown offsets, so that only a new copy is certain to have them.
    #[must_use]
    pub fn has_unlocated_damage(&self) -> bool {
        // A hole among deleted records is cut out instead of filled, so the segment's digest can never be verified again. Nothing
        // then shows whether compaction has left a gap in that segment, or a lowered base offset that deletes a retained batch.
        let may_hide_records = |hole: &Hole| (hole.offsets.end..hole.compacted_to).contains(&self.start);
        self.has_unlocated_damage || self.holes.iter().any(may_hide_records)
    }

    /// Whether the last records may be uncommitted ones of an older copy, although they are below the high watermark.
    #[must_use]
    pub fn may_be_stale(&self) -> bool {
        self.may_be_stale
    }

    /// The first offset of such records. It includes a compaction gap before their epoch, which may have begun anywhere in it.
    #[must_use]
    pub fn stale_from(&self) -> Option<Offset> {
        let (_, start) = *self.epochs().last().filter(|_| self.may_be_stale)?;
        Some(self.earlier_epochs_end.map_or(start, |end| end.min(start)))
    }

    /// Whether records that must exist are lost at the end.
    #[must_use]
    pub fn lacks_tail(&self) -> bool {
        self.end < self.required_end
    }

    /// Whether the request is for first records of which no byte is left, as after retention.
    #[must_use]
    pub fn is_lost_head(&self, wanted: &Wanted) -> bool {
        wanted.offsets.start <= self.start
            && self.holes.iter().any(|hole| hole.offsets == wanted.offsets && hole.bytes.is_empty())
    }

    #[must_use]
    pub fn has_damaged_tail(&self) -> bool {
        self.tail.is_some()
    }

    #[must_use]
    pub fn has_records(&self) -> bool {
        self.last.is_some()
    }

    #[must_use]
    pub fn is_foreign(&self) -> bool {
        self.is_foreign
    }

    /// The request for the first hole that ends after `offset`.
    #[must_use]
    pub fn hole_after(&self, offset: Offset) -> Option<Wanted> {
        let hole = self.holes.iter().find(|hole| hole.offsets.end > offset.max(self.start).max(hole.offsets.start))?;
        Some(Wanted { offsets: hole.offsets.clone(), anchor: hole.anchor?.offset })
    }

    /// Verifies another replica's response to `hole_after`.
    #[must_use]
    pub fn accept(&self, wanted: &Wanted, salvaged: &Salvaged) -> Option<Patch> {
        self.holes.iter().find(|hole| hole.offsets == wanted.offsets)?.accept(salvaged, None, self)
    }

    /// As `accept`, for a response that lacks the beginning of the hole. Its patch gives that up.
    #[must_use]
    pub fn accept_remainder(&self, wanted: &Wanted, salvaged: &Salvaged) -> Option<Patch> {
        let first = Header::parse(&salvaged.records).ok()?.base_offset.max(wanted.offsets.start);
        self.holes.iter().find(|hole| hole.offsets == wanted.offsets)?.accept(salvaged, Some(first), self)
    }

    /// The request that shows whether the leader can continue this log.
    #[must_use]
    pub fn last_batch(&self) -> Option<Wanted> {
        let last = self.last?;
        Some(Wanted { offsets: last.offset..last.offset, anchor: last.offset })
    }

    #[must_use]
    pub fn ends_with(&self, salvaged: &Salvaged) -> bool {
        self.last.is_some() && self.last == salvaged.anchor
    }

    /// The request that shows whether the leader has reached this log's records below `committed`.
    #[must_use]
    pub fn last_committed(&self, committed: Offset) -> Option<Wanted> {
        let last = Some(committed.min(self.end).plus(-1)).filter(|last| *last >= self.start && self.has_records())?;
        Some(Wanted { offsets: last..Offset(i64::MAX), anchor: last })
    }

    /// Verifies the response to `last_committed`. Compaction may have removed that record, and retention all of them.
    #[must_use]
    pub fn is_covered(&self, wanted: &Wanted, salvaged: &Salvaged) -> bool {
        let last = wanted.offsets.start;
        // A later epoch may have begun within a hole.
        let (known, is_lost) = (self.epochs.at(last), self.damage().any(|hole| hole.contains(&last)));
        // No epoch is known if local retention or compaction has removed the record, so there is nothing to compare.
        let continues = |header: Header| {
            header.base_offset > last
                || known.is_none_or(|known| known == header.leader_epoch)
                || self.last.iter().chain(&self.last_committed).any(|last| self.has_raised_epoch(*last, &header))
                || (is_lost || self.may_be_stale) && known < Some(header.leader_epoch)
        };
        salvaged.start_offset > last || Header::parse(&salvaged.records).is_ok_and(continues)
    }

    /// Whether this log's `last` batch, or its last committed one, is the leader's, apart from a damaged epoch. A producer's retry
    /// in another history looks the same, so the batch before it, if there is one, must be from the leader's epoch.
    fn has_raised_epoch(&self, last: Anchor, leaders: &Header) -> bool {
        Anchor { epoch: last.epoch, ..Anchor::of(leaders) } == last
            && (last.offset <= self.start || self.epochs.at(last.offset.plus(-1)) == Some(leaders.leader_epoch))
    }

    /// The other replicas have deleted the records below `start`.
    pub fn raise_start(&mut self, start: Offset) {
        self.start = self.start.max(start.min(self.end));
    }
}

struct Surveyor<'a> {
    recovery: &'a Recovery,
    audit: &'a Audit,
    contents: &'a Contents,
    /// No leader has had a higher epoch. An only replica has none, because a false alarm would cost it records.
    epoch_max: Option<LeaderEpoch>,
    has_own_batch: bool,
    /// The last intact data batch and the markers after it.
    recent: Vec<Header>,
    survey: &'a mut Survey,
    notes: &'a mut Vec<String>,
}

impl Surveyor<'_> {
    fn run(mut self) -> Result<(), Error> {
        let segments = &self.contents.segments;
        let deleted = segments.partition_point(|base| *base <= self.survey.start).saturating_sub(1);
        if let Some(from) = symptoms::lost_head(self.recovery, self.audit.evidence, self.contents) {
            self.add(from, 0..0, from..segments[0], "the file is missing");
        }
        let digest_of = self.audit.digests(self.recovery, &self.survey.stored_epochs.known.all);
        for (at, base) in segments.iter().enumerate().skip(deleted) {
            if !self.is_open() {
                self.survey.end = self.survey.end.max(*base);
            }
            let continues = self.walk(*base, segments.get(at + 1).copied(), digest_of(*base))?;
            // A false alarm would cost an only replica its records.
            if !self.audit.evidence.is_only_replica {
                let holes = self.survey.holes.iter_mut().rev().take_while(|hole| hole.segment >= *base);
                holes.filter(|hole| !hole.bytes.is_empty()).for_each(|it| it.compacted_to = self.survey.compacted_to);
            }
            if !continues {
                break;
            }
        }
        Ok(())
    }

    /// Returns false if the rest of the log is to be cut off.
    fn walk(&mut self, base: Offset, next: Option<Offset>, digest: Digest) -> Result<bool, Error> {
        let (file, length) = self.open(base)?;
        if has_legacy_messages(&file, 0)? {
            let why = "message formats 0 and 1 cannot be repaired".to_owned();
            return Err(Error::Corrupt { path: log_path(self.recovery.partition_dir(), base), position: 0, why });
        }
        let is_current = |it: &Summary| (it.active, it.active_bytes) == (base, length);
        let final_end = self.audit.evidence.summary.filter(is_current).map(|summary| summary.end);
        let limit = next.or(final_end).unwrap_or(reach(base));
        let is_unbounded = next.or(final_end).is_none();
        let suspect = self.audit.list.get(base).filter(|listed| listed.is_suspect);
        let suspect = suspect.filter(|listed| listed.bytes == Some(length) || self.audit.evidence.is_only_replica);
        let digest = suspect.map_or(digest, |listed| listed.digest);
        let (earlier, known) = (suspect.and_then(|listed| listed.finding), &self.survey.stored_epochs.known);
        // The operator gives up what the inspection has reported, so both must reject the same batches.
        let inspected = earlier.map(|_| self.audit.inspected_epochs(&known.all, next.or(final_end)));
        let epochs = inspected.unwrap_or_else(|| known.clone());
        let begin = || Walk::new(&file, length, limit, &epochs.all, Place::start_of(base));
        let blocks = match earlier.is_some() || self.rejects_blocks(next.is_some()) {
            true => BlockCheck::run(begin(), BlockFile::of(self.recovery.partition_dir(), base).read(), digest),
            false => BlockCheck::default(),
        };
        let mut walk = begin().expecting(digest).rejecting(&blocks.rejected);
        let (mut place, before) = (walk.place, self.survey.clone());
        let has_failed = self.audit.evidence.summary.is_some_and(|summary| summary.is_interrupted);
        let is_replaced = has_failed && self.audit.list.contradicts(&walk.head(base));
        let is_unlocated = earlier.is_some()
            && !blocks.is_complete(length)
            && Finding::of(begin, &epochs, earlier) == Finding::Unlocated
            && !holds(&file, length, base..limit, digest);
        while let Some(part) = walk.next() {
            let after = place.after;
            match part {
                _ if is_replaced || is_unlocated => {
                    self.add(base, 0..length, base..limit, if is_replaced { FOREIGN } else { CHANGED });
                    break;
                }
                Part::Intact(found) if self.compare(&found.header) == Some(false) => {
                    self.add(base, found.position..length, after..limit, FOREIGN);
                    break;
                }
                Part::Intact(found) if let Some(why) = self.doubt(&mut walk, &found, base, after, is_unbounded) => {
                    self.add(base, found.position..found.end(), after..limit, &why);
                    walk.place = Place { position: found.end(), ..place };
                }
                // The walk accepts a wrong epoch that several batches share. Such batches were truncated from this log.
                Part::Intact(found) if let Err(why) = epochs.check(&found.header) => {
                    self.add(base, found.position..found.end(), after..limit, &why);
                    walk.ignore_digest();
                    // The file may be an older copy, which has missed a compaction.
                    self.survey.has_unlocated_damage |= self.survey.is_compacted;
                }
                Part::Intact(found) => {
                    self.note_claimed(&mut walk, base);
                    self.note(&found.header, after);
                }
                Part::Damaged { bytes, why } if bytes.start == 0 && after > base => {
                    self.survey.clone_from(&before);
                    self.recent.clear();
                    self.add(base, bytes, base..limit, &why);
                }
                Part::Damaged { bytes, why } => self.add(base, bytes, after..limit, &why),
            }
            if self.is_open() && self.is_beyond_repair() {
                return Ok(false);
            }
            place = walk.place;
        }
        self.note_claimed(&mut walk, base);
        if let Some(next) = next.filter(|next| place.after < *next && self.open_hole(base).is_none()) {
            self.cross_gap(base, length, place.after..next)?;
        }
        Ok(!(self.is_open() && self.is_beyond_repair()))
    }

    /// Whether a block that differs from its digest is a hole. Where another copy can fill them, holes stay small: a replica may be
    /// damaged in the same block, and the bucket may lack its end. But only a digest shows a batch that has moved within a gap.
    fn rejects_blocks(&self, is_sealed: bool) -> bool {
        let has_bucket = self.recovery.config.remote.uploads || self.recovery.config.remote.is_tiered;
        self.audit.evidence.is_only_replica && (!has_bucket || self.survey.is_compacted && is_sealed)
    }

    /// Whether the list knows this batch. One that it knows shows that the directory as a whole is the right one.
    fn compare(&mut self, header: &Header) -> Option<bool> {
        let is_own = self.audit.recognizes(header)?;
        self.has_own_batch |= is_own;
        self.survey.is_foreign = !self.has_own_batch;
        Some(is_own)
    }

    fn cross_gap(&mut self, base: Offset, length: u32, gap: Range<Offset>) -> Result<(), Error> {
        let has_orphans = self.contents.orphans.range(gap.clone()).next().is_some();
        let marked_start = gaps::marked_start(self.recovery.partition_dir(), self.contents, gap.end)?;
        if marked_start.is_some_and(|start| start <= gap.start) && !has_orphans && self.audit.growth(gap.clone()) >= 0 {
            self.survey.compacted_to = gap.end;
        } else if self.contents.orphans.contains(&gap.start) {
            self.add(gap.start, 0..0, gap, "the file is missing");
        } else {
            self.add(base, length..length, gap, "records are missing at the end of the file");
        }
        Ok(())
    }

    /// Why a batch that has passed the walk counts as damaged all the same. No checksum covers its leader epoch and its base
    /// offset, and if either is too high, this log seems to have records that all other replicas lack. Behind a hole, a base
    /// offset can also be too low and still be in order.
    ///
    /// `after` is the end of the previous intact batch of `segment`, which `is_unbounded` if nothing says where it ends.
    fn doubt(
        &mut self,
        walk: &mut Walk<'_>,
        found: &Found,
        segment: Offset,
        after: Offset,
        is_unbounded: bool,
    ) -> Option<String> {
        let Header { base_offset, leader_epoch, .. } = found.header;
        if self.epoch_max.is_some_and(|max| leader_epoch > max) {
            types::mark!("epoch-above-that-of-the-partition");
            return Some(unexpected_epoch(base_offset, leader_epoch));
        }
        let end = found.header.next_offset();
        let hole = self.open_hole(segment).map(|hole| (hole.bytes.clone(), hole.offsets.start));
        // The offsets that a lowered batch takes from the hole are missing behind it.
        if let Some((bytes, start)) = hole.filter(|_| !self.audit.evidence.is_only_replica)
            && let Some(next) =
                walk.damaged_header_at(found.end()).filter(|it| (end.next()..reach(segment)).contains(&it.base_offset))
            && walk.claimed(bytes).exceeds(start..base_offset, next.base_offset.minus(end))
        {
            return Some(format!("the base offset {base_offset} of a batch leaves no room for the damaged ones"));
        }
        (base_offset > after && self.judge_gap(walk, found, segment, after, is_unbounded) == Verdict::Damaged)
            .then(|| format!("nothing confirms the base offset {base_offset} of a batch, which leaves a gap"))
    }

    fn open(&self, segment: Offset) -> Result<(DynFile, u32), Error> {
        let file = self.recovery.partition_dir().open(segment, names::LOG, Open::Read)?;
        let length = u32::try_from(file.length()?).unwrap_or(u32::MAX);
        Ok((file, length))
    }

    /// Observes the facts for `offset_gap`. The parameters are those of `doubt`.
    fn judge_gap(
        &mut self,
        walk: &mut Walk<'_>,
        found: &Found,
        segment: Offset,
        after: Offset,
        is_unbounded: bool,
    ) -> Verdict {
        let kind = match (self.audit.evidence.is_only_replica, self.survey.is_compacted) {
            (true, _) => LogKind::OnlyReplica,
            (false, true) => LogKind::Compacted,
            (false, false) => LogKind::Uncompacted,
        };
        let hole = self.open_hole(segment).map(|hole| hole.bytes.clone());
        let (is_followed, is_last) = (walk.header_at(found.end()).is_ok(), walk.ends_with(found));
        let summary = self.audit.evidence.summary.filter(|it| it.end == found.header.next_offset());
        // An earlier batch can reach the summary's end offset by chance, so the position must match too.
        let has_position = |it: Summary| if it.active == segment { it.active_bytes == found.end() } else { is_last };
        let ends_at_summary = summary.is_some_and(|it| has_position(it) || kind == LogKind::OnlyReplica);
        types::mark!("summary-end-at-another-position", summary.is_some() && !ends_at_summary);
        let verdict = kind.verdict(|fact| match fact {
            Fact::OverlappedBehindDamage => {
                let is_overlapped = !is_followed && hole.is_none() && walk.is_overlapped(found, after);
                types::mark!("gap-overlapped-behind-damage", is_overlapped);
                is_overlapped
            }
            Fact::EndsAtSummary => ends_at_summary,
            Fact::Bounded => !is_unbounded,
            Fact::Followed => is_followed,
            Fact::BehindHole => self.is_open(),
            Fact::BoundedBehindGaps => !is_unbounded && self.survey.compacted_to > Offset::ZERO,
            Fact::EndsBoundedSegment => !is_unbounded && is_last,
            Fact::ContinuedInOrder => is_followed && walk.continues_in_order(found, hole.is_some()),
            Fact::FitsHole => hole.clone().is_some_and(|bytes| walk.can_hold(bytes, after, found)),
        });
        types::mark!("raised-base-offset-behind-damage", verdict == Verdict::Damaged && hole.is_some());
        verdict
    }

    /// Remembers the last batch of a hole that ends here, unless that may be a truncated one which a lost write has brought back.
    fn note_claimed(&mut self, walk: &mut Walk<'_>, segment: Offset) {
        let Some(bytes) = self.open_hole(segment).map(|hole| hole.bytes.clone()) else { return };
        let Claimed { last, crcs, .. } = walk.claimed(bytes);
        let is_current = |it: &Anchor| self.survey.stored_epochs.known.all.at(it.offset) <= Some(it.epoch);
        let claimed = last.map(|it| Anchor::of(&it.header)).filter(is_current);
        if let Some(hole) = self.open_hole(segment) {
            (hole.claimed, hole.claimed_crcs) = (claimed, crcs.into());
        }
    }

    /// The last hole, if it is in `segment` and no intact batch has followed it.
    fn open_hole(&mut self, segment: Offset) -> Option<&mut Hole> {
        self.survey.holes.last_mut().filter(|last| last.anchor.is_none() && last.segment == segment)
    }

    /// Whether the last hole has no intact batch behind it yet.
    fn is_open(&self) -> bool {
        self.survey.holes.last().is_some_and(|hole| hole.anchor.is_none())
    }

    /// After a power loss, whatever follows the first unsynced hole may be older than it.
    fn is_beyond_repair(&self) -> bool {
        let is_unsynced = |hole: &Hole| {
            hole.offsets.start >= self.recovery.recovery_point
                && !self.contents.was_durable(hole.segment, hole.bytes.start)
        };
        self.survey.holes.len() > HOLES_MAX
            || self.recovery.trust == Trust::PowerLost && self.survey.holes.last().is_some_and(is_unsynced)
    }

    /// The hole reaches the end of the file, until an intact batch follows.
    fn add(&mut self, segment: Offset, bytes: Range<u32>, offsets: Range<Offset>, why: &str) {
        if let Some(last) = self.open_hole(segment) {
            last.bytes.end = bytes.end;
            return;
        }
        if self.survey.holes.len() < 10 {
            let path = log_path(self.recovery.partition_dir(), segment);
            self.notes.push(format!("{path} is damaged at position {}, offset {}: {why}", bytes.start, offsets.start));
        }
        let neighbors = Neighbors { before: neighbors::before(&self.recent, offsets.start), after: 0 };
        self.survey.holes.push(Hole {
            segment,
            bytes,
            is_at_end: true,
            offsets,
            anchor: None,
            claimed: None,
            claimed_crcs: Vec::new(),
            compacted_to: Offset::ZERO,
            neighbors,
            lost_bytes: 0,
        });
    }

    /// `after` is the end of the previous intact batch of the segment, or its base offset.
    fn note(&mut self, header: &Header, after: Offset) {
        let (base, stored) = (header.base_offset, &self.survey.stored_epochs.known.all);
        if self.survey.epochs.latest().is_some_and(|epoch| epoch < header.leader_epoch) {
            let hole = self.survey.holes.last().filter(|hole| hole.anchor.is_none());
            self.survey.earlier_epochs_end = Some(hole.map_or(self.survey.end, |hole| hole.offsets.end.min(base)));
        }
        // Compaction may have removed the first batches of an epoch, or all of them. An election must see the same starts as
        // it would without the damage.
        if let Some(last) = self.recent.last().filter(|it| it.leader_epoch < header.leader_epoch && !self.is_open())
            && stored.at(base) == Some(header.leader_epoch)
        {
            for (epoch, start) in stored.entries().iter().filter(|it| (last.next_offset()..base).contains(&it.1)) {
                self.survey.epochs.assign(*epoch, *start);
            }
        }
        // Kafka's cleaner also leaves gaps between segments.
        let skips_offsets = !self.is_open() && self.recent.last().is_some_and(|last| last.next_offset() < base);
        let survey = &mut *self.survey;
        let mut is_after_gap = base > after.max(survey.start);
        for hole in survey.holes.iter_mut().rev().take_while(|hole| hole.anchor.is_none()) {
            hole.anchor = Some(Anchor::of(header));
            if base < hole.offsets.end {
                (hole.offsets.end, hole.is_at_end, is_after_gap) = (base, false, false);
            }
        }
        if is_after_gap || header.lacks_records() {
            survey.compacted_to = header.next_offset();
        }
        if (is_after_gap || skips_offsets) && survey.is_compacted {
            // Behind a gap between segments, the batch itself may be uncommitted.
            survey.committed_to = if is_after_gap { header.next_offset() } else { base };
        }
        survey.epochs.assign(header.leader_epoch, base);
        (survey.end, survey.last) = (header.next_offset().max(survey.start), Some(Anchor::of(header)));
        if Some(base) < self.audit.evidence.committed_offset {
            survey.last_committed = survey.last;
        }
        self.note_neighbor(header);
    }

    fn note_neighbor(&mut self, header: &Header) {
        self.recent.push(*header);
        if header.attributes.is_control() {
            self.recent.drain(..self.recent.len().saturating_sub(neighbors::BATCHES_MAX));
            return;
        }
        for hole in self.survey.holes.iter_mut().rev() {
            let Some(anchor) = hole.anchor.filter(|anchor| anchor.offset >= self.recent[0].base_offset) else { break };
            hole.neighbors.after = neighbors::after(&self.recent, anchor.offset);
        }
        self.recent.drain(..self.recent.len() - 1);
    }
}
