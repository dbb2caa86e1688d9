//! The part of recovery that decides between a batch's leader epoch and the files that repeat it.
//!
//! # Problem
//!
//! Replicas compare their logs by leader epochs, so a wrong one can win an election or hide a divergence. But no checksum covers
//! the epoch in a batch, and both files that repeat it can fail:
//!
//! | File | Written | Can be |
//! |---|---|---|
//! | `leader-epoch-checkpoint` | Before the epoch's first batch, without an fsync | Damaged. After a power loss, also outdated or empty |
//! | The summary's digest of all epochs, and the list's unsynced ones | About a second after the epoch's first commit | Outdated |
//!
//! # Invariant
//!
//! A replicated log does not open with a batch that a current file contradicts; a repair replaces that batch. Where no file
//! is current, the batches count, because they may be the only copy of acknowledged records. Epochs never fall, so a single wrong
//! one that is in order must be the first or the last of its run of batches. Recovery notes those batches, and the log's owner
//! compares them with those of the other replicas.
//!
//! # Example
//!
//! A power loss empties the checkpoint. The summary ends at offset 20, and confirms the epochs up to there.
//!
//! ```text
//! offsets   0..10   10..20   20..30   30..40   40..50
//! written   1       1        1        3        3
//! found     1       1        3        3        3         a flipped bit at offset 20
//! ```
//!
//! Had the batch at 10 taken on epoch 3 too, the digest would differ. Had the one at 20 taken on epoch 5, the next batch would
//! contradict it. As it is, the log opens, and the leader's copy of the batch at 20 shows the damage. F20 in `FAULT_MODEL.md` lists
//! what it can cost if this replica leads first.

use crate::disk::{Disk, Open};
use crate::epochs::{Epochs, unexpected_epoch};
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::recovery::audit::{self, Audit};
use crate::recovery::cases::Certainty;
use crate::recovery::summary::Summary;
use crate::recovery::{Recovery, Trust};
use crate::segment::fingerprints::Anchor;
use crate::segment::leftovers::Contents;
use crate::segment::list::Digest;
use crate::segment::scan::Found;
use crate::segment::{PartitionDir, log_path};
use record::Header;
use std::ops::Range;
use types::{LeaderEpoch, Offset};

/// A larger leader epoch checkpoint is invalid.
const EPOCHS_BYTES_MAX: usize = 16 << 20;

/// What a rebuild of the leader epochs has seen.
#[derive(Default)]
struct Rebuilt {
    /// An epoch may have begun in a gap of the offsets.
    has_gaps: bool,
    /// The last batch that contradicts the former epochs, unlike its neighbors. A damaged checkpoint can contradict many.
    last_outlier: Option<Offset>,
}

impl Recovery {
    /// The leader epoch checkpoint, if it exists and is valid.
    pub(crate) fn load_epochs(&self, contents: &Contents) -> Result<Option<Epochs>, Error> {
        if !contents.has_epochs {
            return Ok(None);
        }
        let path = format!("{}/{}", self.identity.folder, names::LEADER_EPOCH_CHECKPOINT);
        Ok(Epochs::decode(&self.disk.read_small(&path, EPOCHS_BYTES_MAX)?))
    }

    /// Fails if the batches, which replace the checkpoint, may be what is damaged.
    pub(super) fn take_epochs_from_batches(
        &self,
        log: &mut Log,
        audit: &Audit,
        had_checkpoint: bool,
    ) -> Result<(), Error> {
        // The digests are current after a clean shutdown. A repair ignores the segments below the log start offset.
        let digest_of = audit.digests(self, &Epochs::default());
        let is_checked = |base| {
            let is_retained = audit.list.get(base).is_some_and(|listed| listed.end > self.start_offset);
            audit.is_repairable() && audit.certainty == Certainty::Exact && is_retained
        };
        let expected = |base| if is_checked(base) { digest_of(base) } else { Digest::default() };
        let rebuilt = log.rebuild_epochs(expected, audit.is_repairable())?;
        if log.may_have_flipped_epoch(&rebuilt, audit, self.trust, had_checkpoint) {
            let what = "the leader epochs of this or a later segment differ from the last checkpoint";
            return Err(audit::loss(self.partition_dir(), log.segments[0].base, 0, what));
        }
        Ok(())
    }

    /// No checksum covers the leader epoch of a batch, and a wrong one would win elections. An epoch is written to
    /// `leader-epoch-checkpoint` before its records, and to the segment list about a second after their first commit. If both may be
    /// outdated, only the next batch and the partition's `current` epoch can contradict it.
    pub(super) fn find_wrong_epoch(
        &self,
        log: &mut Log,
        audit: &Audit,
        stored: Option<&Epochs>,
        current: Option<LeaderEpoch>,
    ) -> Result<Option<(LeaderEpoch, Offset)>, Error> {
        let mut new = Vec::from_iter(log.epochs.without(stored.unwrap_or(&Epochs::default())));
        if !audit.is_repairable() {
            // Only what is certain counts, because no repair follows.
            let known = stored.zip(audit.summary()).filter(|(stored, summary)| summary.confirms(stored));
            new.retain(|(epoch, start)| {
                known.is_some_and(|(stored, it)| {
                    Some(*epoch) > stored.latest() && *start < it.end.min(audit.required_end)
                })
            });
            return Ok(new.first().copied());
        }
        if let Some(stored) = stored.filter(|_| self.trust != Trust::PowerLost) {
            return Ok(new.into_iter().find(|(epoch, _)| Some(*epoch) > stored.latest()));
        }
        let own_epochs_from = audit.summary().map_or(log.end, |summary| summary.own_epochs_from);
        if let Some((known, end)) = audit.confirmed_epochs(self.trust, stored.unwrap_or(&Epochs::default()))
            && let Some(wrong) = log.find_moved_epoch_start(&known, own_epochs_from..end, audit.required_end)?
        {
            types::mark!("listed-epochs-contradict-a-batch", stored != Some(&known));
            return Ok(Some(wrong));
        }
        let summary = audit.summary().filter(|it| it.end <= log.end && it.confirms(&log.epochs));
        for (epoch, start) in new.into_iter().filter(|(_, start)| summary.is_none_or(|it| it.end <= *start)) {
            let Some((_, first)) = log.seek(start)? else { continue };
            let next = log.seek(first.header.next_offset())?.map(|(_, next)| next.header.leader_epoch);
            if [next, current].into_iter().flatten().any(|later| later < epoch) {
                return Ok(Some((epoch, start)));
            }
        }
        Ok(None)
    }
}

impl Log {
    /// Whether the leader epochs differ from the summary or, where that says nothing, from the batches around their starts.
    pub(super) fn has_wrong_epochs(&mut self, summary: &Summary) -> Result<bool, Error> {
        let Some(first) = self.segments.first().map(|segment| segment.base) else { return Ok(false) };
        let is_comparable = first == summary.first && self.end >= summary.end;
        if is_comparable && !summary.confirms(&self.epochs) {
            return Ok(true);
        }
        let unchecked = if is_comparable { summary.end } else { first }..self.end;
        let starts = self.epochs.entries().iter().map(|(_, start)| *start).chain([self.end]);
        let probes = starts.flat_map(|start| [start.plus(-1), start]).filter(|offset| unchecked.contains(offset));
        for offset in probes.collect::<Vec<_>>() {
            let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
            let at = self.segment_of(offset);
            let found = self.segments[at].find(dir, offset);
            self.segments[at].file = None;
            let is_wrong = match found {
                Ok(found) => found.is_some_and(|Found { header, .. }| {
                    self.epochs.at(header.base_offset).unwrap_or(LeaderEpoch::NONE) != header.leader_epoch
                }),
                // The rebuild needs no index, and fails if the segment is the damaged file.
                Err(Error::Corrupt { .. }) => true,
                Err(error) => return Err(error),
            };
            if is_wrong {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Rebuilds the leader epochs from the batches. Of the present ones, only those that the batches confirm remain.
    ///
    /// No checksum covers the epoch of a batch, so this fails if a segment's headers do not have the digest that is `expected`.
    /// A log that `is_repairable` also fails at an impossible epoch. Skipping that batch could start its epoch too late, and the
    /// intact batch would then seem wrong to the repair.
    fn rebuild_epochs(&mut self, expected: impl Fn(Offset) -> Digest, is_repairable: bool) -> Result<Rebuilt, Error> {
        let (mut rebuilt, former) = (Rebuilt::default(), self.epochs.clone());
        // The previous batch's epoch if it contradicts `former`, and its offset unless the batch before it agrees.
        let (mut contradicting, mut outlier) = (None, None);
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        self.epochs.mark_unconfirmed(Offset(i64::MIN));
        let mut after = self.segments.first().map_or(self.start, |segment| segment.base);
        for segment in self.segments.iter().filter(|segment| segment.bytes > 0) {
            let file = dir.open(segment.base, names::LOG, Open::Read)?;
            let (mut scan, mut digest, expected) = (segment.scan(&file, 0), Digest::default(), expected(segment.base));
            while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, segment.base)))? {
                let header = &found.header;
                let checked = digest.extend_to(expected, found.position, header);
                checked.map_err(|why| audit::loss(dir, segment.base, 0, &why))?;
                if is_repairable && header.leader_epoch < LeaderEpoch::NONE && header.next_offset() > self.start {
                    let why = unexpected_epoch(header.base_offset, header.leader_epoch);
                    return Err(audit::loss(dir, segment.base, found.position, &why));
                }
                self.epochs.observe(header.leader_epoch, after, header.base_offset);
                let epoch = Some(header.leader_epoch).filter(|epoch| former.contradicts(header.base_offset, *epoch));
                let is_confirmed = epoch.is_some() && epoch == contradicting;
                rebuilt.last_outlier = rebuilt.last_outlier.max(outlier.filter(|_| !is_confirmed));
                (contradicting, outlier) = (epoch, (epoch.is_some() && !is_confirmed).then_some(header.base_offset));
                rebuilt.has_gaps |= header.base_offset != after;
                after = header.next_offset();
            }
        }
        self.epochs.drop_unconfirmed();
        Ok(Rebuilt { last_outlier: rebuilt.last_outlier.max(outlier), ..rebuilt })
    }

    /// Whether a batch may have a damaged epoch that the rebuild has taken over. A repair then decides.
    ///
    /// The summary is a witness only if no truncation has followed it. Without a power loss, the checkpoint is one too, because it
    /// is written before the batches. If it is gone, the summary has to do even if it may be outdated. That also holds after a repair,
    /// whose survey could not compare the digest of a segment with a hole.
    fn may_have_flipped_epoch(&self, rebuilt: &Rebuilt, audit: &Audit, trust: Trust, had_checkpoint: bool) -> bool {
        let Some((summary, first)) = audit.summary().zip(self.segments.first()) else { return false };
        let has_known_starts =
            !rebuilt.has_gaps && summary.own_epochs_from <= summary.first && !self.config.cleanup.compact;
        if !audit.is_repairable() || !has_known_starts {
            return false;
        }
        let is_comparable = first.base == summary.first && self.end >= summary.end;
        let is_contradicted = is_comparable && !summary.confirms(&self.epochs);
        let unconfirmed_from = if is_comparable && !is_contradicted { summary.end } else { self.start };
        let has_outlier = !summary.is_interrupted && rebuilt.last_outlier >= Some(unconfirmed_from);
        is_contradicted && summary.end <= audit.required_end
            || trust != Trust::PowerLost && (has_outlier || is_contradicted && !had_checkpoint)
    }

    /// The epoch and the offset of a batch below `end` that contradicts `known` next to the start of an epoch. Above `required_end`,
    /// a later epoch than all known ones proves nothing, because that batch may have replaced a lost or truncated one. Below
    /// `own_epochs_from`, Kafka may have left epochs out.
    fn find_moved_epoch_start(
        &mut self,
        known: &Epochs,
        Range { start: own_epochs_from, end }: Range<Offset>,
        required_end: Offset,
    ) -> Result<Option<(LeaderEpoch, Offset)>, Error> {
        let added = self.epochs.without(known).filter(|(_, start)| *start >= own_epochs_from);
        let moved = Vec::from_iter(known.without(&self.epochs).chain(added));
        let is_wrong = |it: &Header| {
            (Some(it.leader_epoch) <= known.latest() || it.next_offset() <= required_end)
                && known.contradicts(it.base_offset, it.leader_epoch)
        };
        let beside = self.batches_beside(&moved, Offset::ZERO..end)?;
        Ok(beside.into_iter().find(is_wrong).map(|it| (it.leader_epoch, it.base_offset)))
    }

    /// For a replicated log that is known to open: raises the high watermark over compaction gaps, and notes the batches whose epoch
    /// is unconfirmed. `stored` is the epoch checkpoint.
    pub(super) fn examine_epoch_starts(&mut self, audit: &Audit, stored: &Epochs) -> Result<(), Error> {
        let has_doubtful_gaps = audit.is_compacted && audit.required_end < self.end;
        let gaps = if has_doubtful_gaps { self.commit_compacted_offsets(audit.required_end) } else { Ok(()) };
        // It may be only an index that is damaged. Failing here would get the whole log copied, whereas a read rebuilds the index.
        let mut results = [gaps, self.note_unconfirmed_batches(audit, stored)].into_iter();
        results.find(|it| !matches!(it, Ok(()) | Err(Error::Corrupt { .. }))).unwrap_or(Ok(()))
    }

    /// Notes the batches next to the epoch starts that neither the `stored` checkpoint nor the summary confirms.
    fn note_unconfirmed_batches(&mut self, audit: &Audit, stored: &Epochs) -> Result<(), Error> {
        let summary = audit.summary().filter(|it| it.end <= self.end && it.confirms(&self.epochs));
        let moved = Vec::from_iter(stored.without(&self.epochs).chain(self.epochs.without(stored)));
        let beside = self.batches_beside(&moved, summary.map_or(Offset::ZERO, |it| it.end)..self.end)?;
        self.unconfirmed_batches = beside.iter().map(Anchor::of).collect();
        Ok(())
    }

    /// The batches whose leader epoch only another replica can confirm.
    pub fn take_unconfirmed_batches(&mut self) -> Vec<Anchor> {
        std::mem::take(&mut self.unconfirmed_batches).into_vec()
    }

    /// Raises the high watermark over the last compaction gap in which an epoch starts, unless `committed` is beyond it already.
    ///
    /// Compaction removes only committed records, but a crash can lose the checkpoint that says so. The epoch may start too early in
    /// such a gap, and an election would then take this log for one that has diverged from a shorter one.
    fn commit_compacted_offsets(&mut self, committed: Offset) -> Result<(), Error> {
        let (epochs, local_start) = (self.epochs.entries(), self.local_start_offset());
        let from = epochs.partition_point(|(_, start)| *start <= committed).saturating_sub(1);
        let starts = Vec::from_iter(epochs[from..].iter().map(|(_, start)| *start).filter(|it| *it >= local_start));
        for start in starts.into_iter().rev() {
            if let Some((_, first)) = self.seek_in_order(start)?.filter(|(_, it)| it.header.base_offset > start) {
                self.high_watermark = first.header.base_offset;
                break;
            }
        }
        Ok(())
    }

    /// The batches on both sides of the `starts` of epochs, if they are within `offsets`.
    fn batches_beside(
        &mut self,
        starts: &[(LeaderEpoch, Offset)],
        offsets: Range<Offset>,
    ) -> Result<Vec<Header>, Error> {
        let first = self.segments.first().map_or(self.end, |first| first.base);
        let (within, mut batches) = (offsets.start.max(first)..offsets.end.min(self.end), Vec::new());
        for offset in starts.iter().flat_map(|(_, at)| [at.plus(-1), *at]).filter(|at| within.contains(at)) {
            batches.extend(self.seek(offset)?.map(|(_, it)| it.header).filter(|it| within.contains(&it.base_offset)));
        }
        Ok(batches)
    }
}
