//! Tells a log's segments from intact ones of another log, by the checksums of their first batches (`Head`).
//!
//! Nothing else does: `partition.metadata` names only the topic, and a segment names neither topic nor partition.

use crate::recovery::summary::add_to_digest;
use crate::segment::scan::Found;
use crate::segment::{Segment, log_path};
use crate::{Disk, DiskFile, Error, Log, Summary};
use record::{HEADER_BYTES, Header};
use types::Offset;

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
        Fingerprint(crate::fingerprint(header).filter(|_| holds).unwrap_or(0))
    }

    fn is_known(self) -> bool {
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
    base: Offset,
    first: Fingerprint,
    markers_end: Offset,
    after_markers: Fingerprint,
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
    pub(crate) fn read(base: Offset, file: &impl DiskFile, length: u32) -> Result<Head, Error> {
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

    /// Whether the two cannot be of the same segment.
    pub(crate) fn contradicts(&self, other: &Head) -> bool {
        [self.first.matches(other.first), self.after_markers.matches(other.after_markers)].contains(&Some(false))
    }
}

/// Those of a summary's segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprints {
    pub first: Fingerprint,
    pub active: Fingerprint,
    pub sealed: Combined,
    pub after_markers: AfterMarkers,
}

/// The fingerprints of the batches that follow leading markers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AfterMarkers {
    pub active: (Offset, Fingerprint),
    pub sealed: Combined,
}

impl Fingerprints {
    pub(crate) fn of<F>(sealed: &[Segment<F>], active: &Segment<F>) -> Fingerprints {
        let head = active.head();
        let after_markers = Some((head.markers_end, head.after_markers)).filter(|(_, it)| it.is_known());
        Fingerprints {
            first: sealed.first().unwrap_or(active).head().first,
            active: head.first,
            sealed: Combined::of(sealed, |head| head.first),
            after_markers: AfterMarkers {
                active: after_markers.unwrap_or_default(),
                sealed: Combined::of(sealed, |head| head.after_markers),
            },
        }
    }
}

/// One fingerprint of each of several segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Combined {
    /// A digest of the base offsets of the segments for which it is known.
    pub bases: u32,
    pub xor: Fingerprint,
}

impl Combined {
    fn of<F>(segments: &[Segment<F>], fingerprint: fn(&Head) -> Fingerprint) -> Combined {
        let known = segments.iter().map(Segment::head).filter(|head| fingerprint(head).is_known());
        known.fold(Combined::default(), |all, head| Combined {
            bases: add_to_digest(all.bases, &[head.base.0]),
            xor: Fingerprint(all.xor.0 ^ fingerprint(&head).0),
        })
    }

    fn contradicts(self, other: Combined) -> bool {
        self.bases == other.bases && self.xor.matches(other.xor) == Some(false)
    }
}

impl Summary {
    /// The fingerprints that it has for single offsets. A truncation may have replaced the batches from `required_end` on.
    pub(crate) fn fingerprints_below(
        &self,
        required_end: Offset,
    ) -> impl Iterator<Item = (Offset, Fingerprint)> + use<> {
        let Fingerprints { first, active, after_markers, .. } = self.fingerprints;
        let all = [(self.first, first), (self.active, active), after_markers.active];
        all.into_iter().filter(move |(offset, fingerprint)| *offset < required_end && fingerprint.is_known())
    }
}

impl<D: Disk> Log<D> {
    /// The base offset of the first segment that may belong to another log than the summary's, if any does.
    pub(crate) fn find_foreign_segment(&mut self, summary: &Summary, required_end: Offset) -> Option<Offset> {
        let first = self.segments.first()?.base;
        for (offset, expected) in summary.fingerprints_below(required_end).filter(|(offset, _)| *offset >= first) {
            let (dir, at) = (Self::partition_dir(&self.disk, &self.identity), self.segment_of(offset));
            let segment = &mut self.segments[at];
            let found = match segment.base == offset {
                true => Some(segment.head().first),
                // The other checks report an unreadable file.
                false => segment.find(dir, offset).ok().flatten().map(|found| Fingerprint::at(offset, &found.header)),
            };
            if found.and_then(|found| found.matches(expected)) == Some(false) {
                return Some(segment.base);
            }
        }
        let (sealed, expected) = (&self.segments[self.sealed_in(summary)], summary.fingerprints);
        let differs = Combined::of(sealed, |head| head.first).contradicts(expected.sealed)
            || Combined::of(sealed, |head| head.after_markers).contradicts(expected.after_markers.sealed);
        (summary.active <= required_end && differs).then_some(first)
    }

    /// The sealed segments that have lost their fingerprints since the summary, which keeps `find_foreign_segment` from
    /// comparing the others.
    pub(crate) fn lost_fingerprints(&self, summary: &Summary, required_end: Offset) -> Vec<usize> {
        let sealed = self.sealed_in(summary).filter(|at| self.segments[*at].bytes > 0);
        let bases = sealed.clone().fold(0, |bases, at| add_to_digest(bases, &[self.segments[at].base.0]));
        let had_all = summary.active <= required_end && bases == summary.fingerprints.sealed.bases;
        sealed.filter(|at| had_all && !self.segments[*at].head().first.is_known()).collect()
    }
}

/// The fingerprints of a log's segments by their base offsets, for a job that reads its files.
#[derive(Clone, Debug, Default)]
pub struct SegmentFingerprints(Vec<Head>);

impl SegmentFingerprints {
    /// Whether a segment does not begin with the batches that it was written with.
    pub(crate) fn contradict(&self, found: &Head) -> bool {
        self.0.binary_search_by_key(&found.base, |head| head.base).is_ok_and(|at| self.0[at].contradicts(found))
    }
}

impl<D: Disk> Log<D> {
    #[must_use]
    pub fn segment_fingerprints(&self) -> SegmentFingerprints {
        SegmentFingerprints(self.segments.iter().map(Segment::head).collect())
    }

    /// Verifies a segment before any of its records is copied, because the copy would have a fingerprint of its own.
    pub(crate) fn check_fingerprint(&mut self, at: usize) -> Result<(), Error> {
        let (known, length) = (self.segments[at].head(), self.segments[at].bytes);
        if known.first.is_known() && known.contradicts(&Head::read(known.base, &self.file(at)?, length)?) {
            let path = log_path(Self::partition_dir(&self.disk, &self.identity), known.base);
            let why = "it begins with other batches than those that were written".to_owned();
            return Err(Error::Corrupt { path, position: 0, why });
        }
        Ok(())
    }
}
