//! What concerns all segments of a log: their list, their fingerprints, their damaged offsets and the gaps between them.

use crate::disk::Open;
use crate::error::Error;
use crate::log::Log;
use crate::segment::fingerprints::Head;
use crate::segment::list::{Listed, SegmentList};
use crate::segment::{Segment, gaps};
use std::ops::Range;
use types::{ErrorCode, Offset, Timestamp};

impl Log {
    /// Reads no file.
    #[must_use]
    pub fn segment_list(&self) -> SegmentList {
        let count = if self.end == Offset::ZERO { 0 } else { self.segments.len() };
        SegmentList((0..count).map(|at| self.listed(at)).collect())
    }

    /// As `segment_list`, for a log that has failed. The next recovery inspects the segment that `error` names.
    #[must_use]
    pub fn segment_list_after(&self, error: &Error) -> SegmentList {
        let (mut list, damaged) = (self.segment_list(), error.damaged_segment());
        list.0.iter_mut().for_each(|listed| listed.is_suspect |= damaged == Some(listed.base));
        list
    }

    /// Ends the active segment's current block and writes the digests of its blocks, for a log that rolls or closes.
    pub fn save_blocks(&mut self) {
        let dir = Self::partition_dir(&self.disk, &self.identity);
        self.segments.last_mut().expect("a log always has an active segment").close_blocks(dir);
    }

    pub(crate) fn listed(&self, at: usize) -> Listed {
        let (segment, end) = (&self.segments[at], self.segment_end(at));
        if let Some(damage) = &segment.damage {
            let is_unreadable = damage.ranges.iter().any(|range| range.offsets.end > self.start);
            return Listed { end, is_suspect: true, is_unreadable, ..damage.intact };
        }
        let Segment { base, bytes, digest, max_timestamp, aborted_digest, .. } = *segment;
        let (bytes, head, aborted_digest) = (Some(bytes), segment.head(), Some(aborted_digest));
        Listed { bytes, digest, head, max_timestamp, aborted_digest, ..Listed::unknown(base, end) }
    }

    /// Verifies a segment before any of its records is copied, because the copy would have a fingerprint of its own.
    pub(crate) fn check_fingerprint(&mut self, at: usize) -> Result<(), Error> {
        let (known, length) = (self.segments[at].head(), self.segments[at].bytes);
        if known.first.is_known() && known.contradicts(&Head::read(known.base, &self.file(at)?, length)?) {
            return Err(self.corrupt(at, 0, "it begins with other batches than those that were written".to_owned()));
        }
        Ok(())
    }

    /// The retained offsets that cannot be read, in ascending order. Adjacent ranges are merged. In a compacted log the
    /// deleted ones count too while their segment exists, because they keep it from being compacted.
    #[must_use]
    pub fn damaged_offsets(&self) -> Vec<Range<Offset>> {
        let start = if self.config.cleanup.compact { Offset::ZERO } else { self.start };
        let all = Vec::from_iter(self.damaged_within(start..self.end));
        all.chunk_by(|it, next| it.end == next.start).map(|run| run[0].start..run[run.len() - 1].end).collect()
    }

    pub(crate) fn has_damaged_segment(&self) -> bool {
        self.segments.iter().any(|segment| segment.damage.is_some())
    }

    pub(crate) fn damaged_within(&self, offsets: Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
        let Range { start, end } = offsets;
        let segments = self.segments[self.segment_of(start)..].iter().take_while(move |segment| segment.base < end);
        let ranges =
            segments.flat_map(Segment::damaged).map(move |it| it.offsets.start.max(start)..it.offsets.end.min(end));
        ranges.filter(|offsets| !offsets.is_empty())
    }

    /// Fails the request, but not the log, if any of these offsets is damaged.
    pub(crate) fn check_readable(&self, offsets: Range<Offset>) -> Result<(), Error> {
        let Some(Range { start, end }) = self.damaged_within(offsets).next() else { return Ok(()) };
        let message = format!("offsets {start} to {} of {} are damaged", end.plus(-1), self.describe_segment(start));
        Err(Error::refused(ErrorCode::CORRUPT_MESSAGE, message))
    }

    /// Rolls a segment at `base`, above the log end offset, for a gap too wide for the 31-bit offsets of an index.
    pub(crate) fn roll_across_gap(&mut self, now: Timestamp, base: Offset) -> Result<(), Error> {
        let dir = Self::partition_dir(&self.disk, &self.identity);
        let active = self.segments.last_mut().expect("a log always has an active segment");
        // Compaction may merge an empty segment into one that ends earlier.
        let start = if active.bytes == 0 { Offset::ZERO } else { self.end };
        gaps::mark(dir, active.open(dir, Open::Create)?, start..base)?;
        let end = std::mem::replace(&mut self.end, base);
        self.roll(now).inspect_err(|_| self.end = end)
    }
}
