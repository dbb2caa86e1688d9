//! The part of recovery that reads a suspect segment completely, indexes its intact batches, and lists its damaged ranges.

use crate::disk::dyn_disk::DynFile;
use crate::epochs::Epochs;
use crate::error::Error;
use crate::log::Log;
use crate::recovery::audit::{Audit, Remedy, loss};
use crate::segment::block_check::BlockCheck;
use crate::segment::blocks::BlockFile;
use crate::segment::damage::{Damage, DamagedRange, Finding, RANGES_MAX};
use crate::segment::fingerprints::FOREIGN;
use crate::segment::list::{CHANGED, Listed};
use crate::segment::walk::{Part, Place, Walk, reach};
use crate::segment::{PartitionDir, Segment, log_path};
use std::ops::Range;
use types::Offset;

pub(crate) struct Inspection<'a> {
    dir: PartitionDir<'a>,
    audit: &'a Audit,
    expected: Listed,
    segment: Segment,
    ranges: Vec<DamagedRange>,
    /// The offset after the last intact batch.
    pub after: Offset,
    /// The first finding and its position.
    why: Option<(u32, String)>,
    /// The damage cannot be located, so no batch of the segment is certain to be right.
    is_unlocated: bool,
    /// The digests of its blocks have located the damage, whatever the `Finding` is.
    is_confirmed: bool,
}

impl<'a> Inspection<'a> {
    /// `segment` is empty.
    pub(crate) fn new(dir: PartitionDir<'a>, audit: &'a Audit, segment: Segment) -> Self {
        let (expected, after) = (audit.expected(segment.base), segment.base);
        Inspection {
            dir,
            audit,
            expected,
            segment,
            ranges: Vec::new(),
            after,
            why: None,
            is_unlocated: false,
            is_confirmed: false,
        }
    }

    /// Where a segment of this length ends, unless it is the last and may have had records that the list lacks.
    pub(crate) fn end(&self, length: u32, next: Option<Offset>) -> Result<Option<Offset>, Error> {
        match (self.expected.bytes.filter(|bytes| length <= *bytes), next) {
            (Some(_), Some(next)) if next != self.expected.end && self.audit.list.get(next).is_none() => {
                Err(loss(self.dir, self.segment.base, 0, "the next segment does not continue it"))
            }
            (bytes, _) => Ok(next.or(bytes.map(|_| self.expected.end))),
        }
    }

    /// Also notes the leader epochs in `log`. `stored` is their checkpoint.
    pub(crate) fn read(
        &mut self,
        file: &DynFile,
        length: u32,
        end: Option<Offset>,
        stored: &Epochs,
        log: &mut Log,
    ) -> Result<(), Error> {
        let Segment { base, changed, .. } = self.segment;
        let epochs = self.audit.inspected_epochs(stored, end);
        let limit = end.map_or(reach(base), |end| end.min(reach(base)));
        let begin = || Walk::new(file, length, limit, &epochs.all, Place::start_of(base));
        let mut walk = begin().expecting(self.expected.digest);
        if self.expected.head.contradicts(&walk.head(base)) {
            return Err(loss(self.dir, base, 0, FOREIGN));
        }
        let mut blocks = BlockCheck::default();
        if self.audit.remedy == Remedy::ServeIntact {
            self.expected.finding = Some(Finding::of(begin, &epochs, self.expected.finding));
            blocks = BlockCheck::run(begin(), BlockFile::of(self.dir, base).read(), self.expected.digest);
            self.is_confirmed = blocks.is_complete(length);
        }
        let mut walk = walk.rejecting(&blocks.rejected);
        while let Some(part) = walk.next_known(&epochs).filter(|_| !self.is_unlocated) {
            match part {
                Part::Intact(found) => {
                    if found.position > self.segment.bytes {
                        self.add(found.position, found.header.base_offset);
                    }
                    // Scrubs step over the damage too, and compare the digest of what is served.
                    self.segment.digest.bytes = found.position;
                    self.segment.note(&found.header, log.config.index_interval_bytes, changed);
                    log.epochs.observe(found.header.leader_epoch, self.after, found.header.base_offset);
                    self.after = found.header.next_offset();
                }
                Part::Damaged { bytes, why } => {
                    self.is_unlocated |= bytes.start < self.segment.bytes;
                    self.why.get_or_insert((bytes.start, why));
                }
            }
        }
        Ok(())
    }

    /// Everything from the last intact batch up to this position and offset is damaged.
    fn add(&mut self, position: u32, offset: Offset) {
        // Damaged bytes between consecutive offsets mean that a base offset is wrong too.
        self.is_unlocated |= offset == self.after || self.ranges.len() == RANGES_MAX;
        self.ranges.push(DamagedRange { bytes: self.segment.bytes..position, offsets: self.after..offset });
        self.segment.bytes = position;
    }

    /// `gap` holds the offsets at the end of the segment that are known to have no records; it is `None` if that end is unknown.
    pub(crate) fn finish(
        mut self,
        length: u32,
        gap: Option<Range<Offset>>,
        notes: &mut Vec<String>,
    ) -> Result<Segment, Error> {
        let Listed { base, bytes: listed, .. } = self.expected;
        let is_short = listed.map_or(self.segment.bytes < length, |bytes| self.segment.bytes < bytes);
        let is_sealed = self.audit.summary().is_some_and(|summary| base < summary.active);
        match &gap {
            Some(gap) if self.after < gap.start || self.after < gap.end && is_short => self.add(length, gap.end),
            Some(_) | None => {
                self.is_unlocated |= listed.is_some_and(|bytes| is_short || is_sealed && self.segment.bytes > bytes);
            }
        }
        if self.ranges.is_empty() && !self.is_unlocated {
            return Ok(self.segment);
        }
        if self.is_unlocated {
            self.expected.finding = Some(Finding::Unlocated);
        } else if self.expected.finding == Some(Finding::Unlocated) {
            types::mark!("header-changed-beside-damage");
            if !self.is_confirmed {
                (self.is_unlocated, self.why) = (true, Some((0, CHANGED.to_owned())));
            }
        }
        let (position, why) = self.why.take().unwrap_or_else(|| match listed {
            _ if length == 0 => (0, "the file is missing or empty".to_owned()),
            Some(bytes) => (0, format!("the file has {length} bytes instead of {bytes}")),
            None => (length, format!("records are missing at its end, or {} is", log_path(self.dir, self.after))),
        });
        if self.audit.remedy != Remedy::ServeIntact || self.is_unlocated && gap.is_none() {
            return Err(loss(self.dir, base, position, &why));
        }
        notes.push(format!("{} is damaged at position {position}: {why}", log_path(self.dir, base)));
        let Inspection { mut segment, mut ranges, expected, .. } = self;
        if let Some(gap) = gap.filter(|_| self.is_unlocated) {
            let Segment { has_aborted, max_timestamp, created, .. } = segment;
            segment = Segment { bytes: length, has_aborted, max_timestamp, ..Segment::new(base, created) };
            ranges = vec![DamagedRange { bytes: 0..length, offsets: base..gap.end }];
        }
        // Retention goes by the damaged records too, but the time index must name an intact batch.
        segment.note_time();
        if expected.max_timestamp > segment.max_timestamp {
            (segment.max_timestamp, segment.max_timestamp_offset) = (expected.max_timestamp, Offset::NONE);
        }
        Ok(Segment { damage: Some(Box::new(Damage { ranges, intact: expected })), ..segment })
    }
}
