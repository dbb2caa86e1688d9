//! A damaged or missing part of a segment, and which records of another replica may fill it.

use super::{Neighbors, Salvaged, Survey};
use bytes::Bytes;
use record::{Batches, Header};
use std::ops::Range;
use types::{LeaderEpoch, Offset};

/// Identifies a batch. Two logs that share it have the same history up to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Anchor {
    pub offset: Offset,
    pub epoch: LeaderEpoch,
    pub crc: u32,
}

impl Anchor {
    #[must_use]
    pub fn of(header: &Header) -> Anchor {
        Anchor { offset: header.base_offset, epoch: header.leader_epoch, crc: header.crc }
    }
}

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

impl Hole {
    /// Replicas compact independently. Another's version of a range could bring back a key whose tombstone this log has
    /// removed, or lack a tombstone that this log needs. So all of it must have the size of the damaged bytes, or neither
    /// it nor anything behind it may be compacted.
    ///
    /// `first` is the hole's first offset, unless the records before it are given up.
    pub fn accept(&self, salvaged: &Salvaged, first: Offset, survey: &Survey) -> Option<Patch> {
        let (anchor, &Survey { start, compacted_to, .. }) = (self.anchor?, survey);
        let is_stored = |it: Anchor| {
            it.offset >= survey.doubted_epochs_end && survey.stored_epochs.all.at(it.offset) == Some(it.epoch)
        };
        let last = Batches::new(&salvaged.records).flatten().last().map(|(header, _)| Anchor::of(&header));
        // If the epochs differ at the anchor, one of the logs continues with a deposed leader's batches. The source counts as
        // ending before the anchor if the summary or the last damaged header shows that the logs diverge only there.
        let is_shared = survey.stored_epochs.offsets.contains(&anchor.offset)
            || last == self.claimed && last.is_some_and(is_stored);
        let has_diverged = is_shared && is_stored(anchor) && salvaged.anchor.is_some_and(|it| it.epoch != anchor.epoch);
        let (source_anchor, neighbors) = match has_diverged {
            true => (None, Neighbors { after: 0, ..salvaged.neighbors }),
            false => (salvaged.anchor, salvaged.neighbors),
        };
        if self.neighbors.contradict(neighbors) {
            return None;
        }
        let is_claimed = source_anchor.is_none() && last.is_some() && last == self.claimed;
        let is_anchored = source_anchor == Some(anchor) || is_claimed;
        // Compaction may have rewritten the anchor in either log.
        let may_differ = source_anchor.is_none() || survey.is_compacted || compacted_to > Offset::ZERO;
        let records = self.without_removed_head(&salvaged.records, survey).unwrap_or_else(|| salvaged.records.clone());
        let (mut after, mut is_complete) = (first, true);
        for batch in Batches::new(&records) {
            let (header, batch) = batch.ok()?;
            // Without the anchor, a batch belongs to this history only if this log had that offset from the same leader.
            let has_same_leader =
                header.leader_epoch == anchor.epoch || is_stored(anchor) && is_stored(Anchor::of(&header));
            let is_ours = is_anchored && header.leader_epoch <= anchor.epoch || may_differ && has_same_leader;
            let fits = header.base_offset >= after && header.next_offset() <= self.offsets.end;
            // Only compaction explains that this log has started an epoch too early.
            let is_known =
                survey.is_compacted || compacted_to > Offset::ZERO || survey.stored_epochs.check(&header).is_ok();
            if !is_ours || !is_known || !fits || !record::crc_matches(batch) {
                return None;
            }
            is_complete &= header.base_offset <= after.max(start) && !is_thinned(&header);
            after = header.next_offset();
        }
        let (bytes, is_last) = (records.len(), after == self.offsets.end);
        let has_room = self.is_at_end || bytes < self.bytes.len() && (!is_last || first > self.offsets.start);
        let is_whole = (salvaged.is_whole || is_complete && is_last) && first == self.offsets.start;
        let to = match is_whole && bytes == self.bytes.len() + self.lost_bytes && (is_last || !self.is_at_end) {
            true => self.offsets.end,
            false if is_complete && has_room && compacted_to <= self.offsets.start => after,
            false => return None,
        };
        types::mark!("hole-filled-without-anchor", bytes > 0 && salvaged.anchor.is_none());
        types::mark!(
            "hole-filled-beside-rewritten-anchor",
            bytes > 0 && source_anchor.is_some() && !is_anchored && compacted_to == Offset::ZERO
        );
        types::mark!("hole-filled-from-diverged-source", bytes > 0 && has_diverged);
        (bytes > 0).then(|| Patch { from: self.offsets.start, first, records, to })
    }

    /// An earlier repair may have cut deleted batches off the segment's head, which the source still has. So this takes the last
    /// batches if they have the hole's size, and all others are below the log start offset. With compaction, that size proves nothing.
    fn without_removed_head(&self, records: &Bytes, survey: &Survey) -> Option<Bytes> {
        let is_compacted = survey.is_compacted || survey.compacted_to > Offset::ZERO;
        let surplus =
            records.len().checked_sub(self.bytes.len()).filter(|_| self.bytes.start == 0 && !self.is_at_end)?;
        let deleted = Batches::new(records).flatten().take_while(|(header, _)| header.next_offset() <= survey.start);
        let removed = deleted.fold(0, |bytes, (_, batch)| if bytes < surplus { bytes + batch.len() } else { bytes });
        (!is_compacted && removed == surplus).then(|| records.slice(surplus..))
    }
}

/// Whether compaction has removed records from the batch.
pub(super) fn is_thinned(header: &Header) -> bool {
    i64::from(header.record_count) != header.next_offset().minus(header.base_offset)
}
