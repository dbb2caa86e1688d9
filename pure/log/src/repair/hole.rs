//! A damaged or missing part of a segment, and which records of another replica may fill it.

use crate::repair::neighbors::Neighbors;
use crate::repair::salvage::Salvaged;
use crate::repair::survey::Survey;
use crate::segment::fingerprints::Anchor;
use bytes::Bytes;
use record::{Batches, Header};
use std::ops::Range;
use types::Offset;

/// A checksum field with so many flipped bits still identifies its batch. One in eight million others is as close to it.
const CRC_FLIPS_MAX: u32 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hole {
    /// The base offset of its segment, whose file may be missing.
    pub segment: Offset,
    /// Empty if records are missing at the end of the file.
    pub bytes: Range<u32>,
    /// Nothing follows it in the file.
    pub is_at_end: bool,
    pub offsets: Range<Offset>,
    /// The next intact batch, if there is one.
    pub anchor: Option<Anchor>,
    /// The last damaged batch whose header is legible. It stands in for the anchor if a source's log ends before that.
    pub claimed: Option<Anchor>,
    /// The checksum fields of its last headers.
    pub claimed_crcs: Vec<u32>,
    /// The survey's `compacted_to` at the end of its segment. It stays 0 in an only replica, and if the hole has no bytes.
    pub compacted_to: Offset,
    pub neighbors: Neighbors,
    /// By how much the file has shrunk, if the segment list shows it.
    pub lost_bytes: usize,
}

/// Verified records for the beginning of a hole.
#[derive(Debug)]
pub struct Patch {
    /// The first offset of that hole.
    pub(super) from: Offset,
    /// The offsets before this one are given up.
    pub(super) first: Offset,
    pub(super) records: Bytes,
    /// The offset from which the hole remains.
    pub(super) to: Offset,
}

impl Patch {
    #[must_use]
    pub fn first_offset(&self) -> Offset {
        self.first
    }
}

/// What shows that a source's batches belong to this log's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    /// The source has the hole's anchor, or ends with its last damaged batch. That covers all batches before.
    SharedBatch,
    /// The source ends or diverges before the anchor, or compaction may have rewritten the anchor in either log. A batch then
    /// counts only if this log had its offset from the same leader.
    SameLeader,
}

impl Hole {
    /// The patch that `salvaged` yields, if its batches are this log's own (`proof`) and compaction cannot have made a
    /// difference (`filled_to`).
    ///
    /// `kept_from` is for an operator who gives up what cannot be repaired. The patch then begins at that offset, and may spoil the
    /// rest of the hole.
    pub fn accept(&self, salvaged: &Salvaged, kept_from: Option<Offset>, survey: &Survey) -> Option<Patch> {
        let (anchor, first) = (self.anchor?, kept_from.unwrap_or(self.offsets.start));
        let last = Batches::new(&salvaged.records).flatten().last().map(|(header, _)| Anchor::of(&header));
        let has_diverged = salvaged.anchor.is_some_and(|it| it.epoch != anchor.epoch)
            && self.tolerates_divergence(anchor, last, survey);
        // A source that diverges only at the anchor counts as ending before it.
        let (source_anchor, neighbors) = match has_diverged {
            true => (None, Neighbors { after: 0, ..salvaged.neighbors }),
            false => (salvaged.anchor, salvaged.neighbors),
        };
        let proof = self.proof(source_anchor, last, survey).filter(|_| !self.neighbors.contradict(neighbors))?;
        let before_anchor = self.before_raised_anchor(salvaged, survey);
        let is_raised = before_anchor.is_some();
        let records = before_anchor.or_else(|| self.without_removed_head(&salvaged.records, survey));
        let records = records.unwrap_or_else(|| salvaged.records.clone());
        let is_lowered = self.shows_lowered_anchor(salvaged, survey);
        let (mut after, mut is_complete, mut spoils_rest) = (first, true, false);
        for batch in Batches::new(&records) {
            let (header, batch) = batch.ok()?;
            let fits = header.base_offset >= after && (header.next_offset() <= self.offsets.end || is_lowered);
            if !fits || !self.is_own(&header, proof, survey) || !record::crc_matches(batch) {
                return None;
            }
            is_complete &= header.base_offset <= after.max(survey.start) && !header.lacks_records();
            spoils_rest |= header.delete_horizon().is_some() && !self.claims(header.crc) && kept_from.is_none();
            after = header.next_offset();
        }
        let (bytes, is_whole) = (records.len(), salvaged.is_whole);
        let offer = Offer { offsets: first..after, bytes, is_complete, is_whole, spoils_rest };
        let to = if is_raised || is_lowered {
            is_complete.then_some(after.min(self.offsets.end))
        } else {
            self.filled_to(&offer, survey)
        };
        let to = to.filter(|_| offer.bytes > 0)?;
        types::mark!("hole-filled-without-anchor", salvaged.anchor.is_none());
        types::mark!(
            "hole-filled-beside-rewritten-anchor",
            source_anchor.is_some() && proof == Proof::SameLeader && survey.compacted_to == Offset::ZERO
        );
        types::mark!("hole-filled-from-diverged-source", has_diverged);
        Some(Patch { from: self.offsets.start, first, records, to })
    }

    /// If the epochs differ at the anchor, one of the logs continues with a deposed leader's batches. The source is still of
    /// use if the summary confirms this log's epochs up to there, or its `last` batch for the hole is a damaged one.
    /// `is_own` then checks each batch.
    fn tolerates_divergence(&self, anchor: Anchor, last: Option<Anchor>, survey: &Survey) -> bool {
        let ends_alike =
            last.is_some_and(|it| survey.stored_epochs.has(it) && (last == self.claimed || self.claims(it.crc)));
        survey.stored_epochs.has(anchor) && (survey.stored_epochs.known.offsets.contains(&anchor.offset) || ends_alike)
    }

    /// `None` if the source has another batch in place of the anchor, and no compaction explains that.
    fn proof(&self, source_anchor: Option<Anchor>, last: Option<Anchor>, survey: &Survey) -> Option<Proof> {
        match source_anchor {
            Some(_) if source_anchor == self.anchor => Some(Proof::SharedBatch),
            Some(_) => survey.may_have_gaps().then_some(Proof::SameLeader),
            None if last.is_some() && last == self.claimed => Some(Proof::SharedBatch),
            None => Some(Proof::SameLeader),
        }
    }

    /// Whether `proof` covers a source's batch.
    fn is_own(&self, header: &Header, proof: Proof, survey: &Survey) -> bool {
        let is_covered = self.anchor.is_some_and(|anchor| match proof {
            Proof::SharedBatch => header.leader_epoch <= anchor.epoch,
            Proof::SameLeader => {
                // The anchor's epoch may be damaged too, if the next batch has the same flipped bit.
                let is_doubted = survey.stored_epochs.known.all.contradicts(anchor.offset, anchor.epoch);
                header.leader_epoch == anchor.epoch && (!is_doubted || self.claims(header.crc))
                    || survey.stored_epochs.has(anchor) && self.had_epoch_of(Anchor::of(header), survey)
            }
        });
        // Only compaction explains that this log has started an epoch too early.
        is_covered && (survey.may_have_gaps() || survey.stored_epochs.known.check(header).is_ok())
    }

    /// Whether this log had the batch's offset from the same leader. No checksum covers `leader-epoch-checkpoint`, so the
    /// summary or the damaged bytes must confirm it: a raised start of the next epoch would let a deposed leader's batch in.
    fn had_epoch_of(&self, batch: Anchor, survey: &Survey) -> bool {
        survey.stored_epochs.has(batch) && (survey.stored_epochs.is_undamaged(batch.offset) || self.claims(batch.crc))
    }

    /// Whether one of the damaged batches had this checksum.
    fn claims(&self, crc: u32) -> bool {
        self.claimed_crcs.iter().any(|claimed| (claimed ^ crc).count_ones() <= CRC_FLIPS_MAX)
    }

    /// The offset from which the hole remains, if the offer is acceptable.
    ///
    /// Replicas compact independently. Another's version of a range could bring back a key whose tombstone this log has
    /// removed, or lack a tombstone that this log needs. So all of it must have the size of the damaged bytes, or neither
    /// it nor anything behind it may be compacted.
    fn filled_to(&self, offer: &Offer, survey: &Survey) -> Option<Offset> {
        let (is_first, is_last) = (offer.offsets.start == self.offsets.start, offer.offsets.end == self.offsets.end);
        let is_whole = is_first && (offer.is_whole || offer.is_complete && is_last);
        if is_whole && offer.bytes == self.bytes.len() + self.lost_bytes && (is_last || !self.is_at_end) {
            return Some(self.offsets.end);
        }
        let is_part = offer.bytes < self.bytes.len() && !(is_first && is_last);
        let has_room = self.is_at_end || is_part && !offer.spoils_rest;
        (offer.is_complete && has_room && survey.compacted_to <= self.offsets.start).then_some(offer.offsets.end)
    }

    /// The source's batches that fill the damaged bytes, if its next one is the anchor at a lower offset. The anchor's base offset
    /// was then raised here, and illegible bytes seemed to hold the difference. Once they are replaced, a survey rejects the anchor.
    fn before_raised_anchor(&self, salvaged: &Salvaged, survey: &Survey) -> Option<Bytes> {
        // A producer's retry has the same checksum at another offset.
        let anchor =
            self.anchor.filter(|it| !self.is_at_end && !survey.may_have_gaps() && salvaged.anchor != Some(*it))?;
        let next = Header::parse(salvaged.records.get(self.bytes.len()..)?).ok()?;
        ((next.leader_epoch, next.crc) == (anchor.epoch, anchor.crc))
            .then(|| salvaged.records.slice(..self.bytes.len()))
    }

    /// Whether the source's batches fill the damaged bytes, and the last of them has the anchor's offset. The anchor's base offset was
    /// then lowered here. Once the bytes are replaced, a survey rejects the anchor.
    fn shows_lowered_anchor(&self, salvaged: &Salvaged, survey: &Survey) -> bool {
        let last = Batches::new(&salvaged.records).flatten().last();
        !self.is_at_end
            && !survey.may_have_gaps()
            && salvaged.records.len() == self.bytes.len()
            && last.is_some_and(|(it, _)| (it.base_offset.next()..it.next_offset()).contains(&self.offsets.end))
    }

    /// An earlier repair may have cut deleted batches off the segment's head, which the source still has. So this takes the last
    /// batches if they have the hole's size, and all others are below the log start offset. With compaction, that size proves nothing.
    fn without_removed_head(&self, records: &Bytes, survey: &Survey) -> Option<Bytes> {
        let surplus =
            records.len().checked_sub(self.bytes.len()).filter(|_| self.bytes.start == 0 && !self.is_at_end)?;
        let deleted = Batches::new(records).flatten().take_while(|(header, _)| header.next_offset() <= survey.start);
        let removed = deleted.fold(0, |bytes, (_, batch)| if bytes < surplus { bytes + batch.len() } else { bytes });
        (!survey.may_have_gaps() && removed == surplus).then(|| records.slice(surplus..))
    }
}

/// A source's verified batches for a hole.
struct Offer {
    offsets: Range<Offset>,
    bytes: usize,
    /// They have a record for each retained offset.
    is_complete: bool,
    /// They are all that the source has for the hole.
    is_whole: bool,
    /// One has a delete horizon that the damaged batch may have lacked. That changes its size, so an intact copy of the rest of the
    /// hole would no longer fit.
    spoils_rest: bool,
}
