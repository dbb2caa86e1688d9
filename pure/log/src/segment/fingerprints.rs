//! Tells a log's segments from intact ones of another log, by the checksums of their first batches (`Head`).
//!
//! Nothing else does: `partition.metadata` names only the topic, and a segment names neither topic nor partition.

use crate::digest::fingerprint;
use crate::disk::DiskFile;
use crate::disk::dyn_disk::DynFile;
use crate::error::Error;
use crate::segment::scan::Found;
use crate::segment::{PartitionDir, Segment};
use record::{HEADER_BYTES, Header};
use types::{LeaderEpoch, Offset};

pub(crate) const FOREIGN: &str = "the file has the records of another log";

/// How many transaction markers at the start of a segment are skipped to reach a data batch.
const LEADING_MARKERS_MAX: i64 = 64;
/// A longer batch is not a transaction marker.
const MARKER_BYTES_MAX: usize = 2 * HEADER_BYTES;

/// The checksum of a batch, or 0 if it is unknown or compaction has changed the batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprint(pub u32);

impl Fingerprint {
    /// Unknown unless the batch holds `offset`.
    pub(crate) fn at(offset: Offset, header: &Header) -> Fingerprint {
        let holds = (header.base_offset..header.next_offset()).contains(&offset);
        Fingerprint(fingerprint(header).filter(|_| holds).unwrap_or(0))
    }

    pub(crate) fn is_known(self) -> bool {
        self.0 != 0
    }

    /// `None` if either is unknown. Headers are read unverified, so one flipped bit is damage to the same batch.
    pub(crate) fn matches(self, other: Fingerprint) -> Option<bool> {
        (self.is_known() && other.is_known()).then(|| (self.0 ^ other.0).count_ones() <= 1)
    }
}

/// The fingerprints of a segment's first batch and, if that is a transaction marker, of the batch after its leading markers.
/// A marker alone does not identify a log, because a transaction writes the same one to each of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub base: Offset,
    pub first: Fingerprint,
    pub markers_end: Offset,
    pub after_markers: Fingerprint,
}

impl Head {
    pub(crate) fn empty(base: Offset) -> Head {
        Head { base, first: Fingerprint::default(), markers_end: base, after_markers: Fingerprint::default() }
    }

    /// `batch_at` returns the batch at a position of the segment, and must verify the checksums of markers.
    pub(crate) fn collect(base: Offset, mut batch_at: impl FnMut(u32) -> Option<Found>) -> Head {
        let (mut head, mut position) = (Head::empty(base), 0);
        while let Some(found) = batch_at(position) {
            let before = head.markers_end;
            head.note(found.position, &found.header);
            if head.markers_end == before {
                break;
            }
            position = found.end();
        }
        head
    }

    /// Reads only headers and markers. What is malformed stays unknown, and the other checks report it.
    pub(crate) fn read(base: Offset, file: &DynFile, length: u32) -> Result<Head, Error> {
        let mut failure = None;
        let head = Head::collect(base, |position| {
            let mut buffer = [0; MARKER_BYTES_MAX];
            let read = file.read_at(position.into(), &mut buffer).map_err(|error| failure = Some(error)).ok()?;
            let bytes = &buffer[..read.min(length.checked_sub(position)? as usize)];
            let header = Header::parse(bytes).ok().filter(|it| it.size_bytes() <= (length - position) as usize)?;
            let is_intact =
                !header.attributes.is_control() || bytes.get(..header.size_bytes()).is_some_and(record::crc_matches);
            is_intact.then_some(Found { position, header })
        });
        failure.map_or(Ok(head), |error| Err(error.into()))
    }

    /// Takes each batch of the segment, in order. A batch may be noted again.
    pub(crate) fn note(&mut self, position: u32, header: &Header) {
        if position == 0 {
            // Compaction can leave a later batch at the start, but not an earlier one.
            self.first = Fingerprint::at(self.base.min(header.base_offset), header);
        }
        if header.base_offset != self.markers_end {
            return;
        }
        let is_marker = header.attributes.is_control() && header.size_bytes() <= MARKER_BYTES_MAX;
        if is_marker && self.markers_end.minus(self.base) < LEADING_MARKERS_MAX {
            self.markers_end = header.next_offset();
        } else if self.markers_end > self.base {
            self.after_markers = Fingerprint::at(self.markers_end, header);
        }
    }

    pub(crate) fn truncate(&mut self, end: Offset) {
        if end <= self.markers_end {
            (self.markers_end, self.after_markers) = (end.max(self.base), Fingerprint::default());
        }
    }

    /// The known fingerprints with their offsets. A truncation may have replaced the batches from `end` on.
    pub(crate) fn below(self, end: Offset) -> impl Iterator<Item = (Offset, Fingerprint)> {
        let all = [(self.base, self.first), (self.markers_end, self.after_markers)];
        all.into_iter().filter(move |(offset, fingerprint)| *offset < end && fingerprint.is_known())
    }

    /// Whether the two cannot be of the same segment.
    pub(crate) fn contradicts(&self, other: &Head) -> bool {
        [self.first.matches(other.first), self.after_markers.matches(other.after_markers)].contains(&Some(false))
    }
}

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

impl Segment {
    /// Unknown if the file is unreadable, which the other checks report.
    pub(crate) fn fingerprint_at(&mut self, dir: PartitionDir<'_>, offset: Offset) -> Fingerprint {
        match self.head() {
            head if offset == head.base => head.first,
            head if offset == head.markers_end => head.after_markers,
            _ => {
                let found = self.find(dir, offset).ok().flatten();
                self.file = None;
                found.map(|found| Fingerprint::at(offset, &found.header)).unwrap_or_default()
            }
        }
    }
}
