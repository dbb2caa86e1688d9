//! Tells a log's segments from intact ones of another log, by the checksums of their first batches.
//!
//! Nothing else does: `partition.metadata` names only the topic, and a segment names neither topic nor partition.

use crate::segment::{Segment, log_path};
use crate::summary::add_to_digest;
use crate::{Disk, DiskFile, Error, Log, Summary};
use record::{HEADER_BYTES, Header};
use types::Offset;

/// The checksum of a batch, or 0 if it is unknown or compaction has changed the batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprint(pub u32);

impl Fingerprint {
    /// Unknown unless the batch holds `offset`.
    pub(crate) fn at(offset: Offset, header: &Header) -> Fingerprint {
        let holds = (header.base_offset..header.next_offset()).contains(&offset);
        Fingerprint(crate::fingerprint(header).filter(|_| holds).unwrap_or(0))
    }

    /// Whether `first` is not the batch that has this fingerprint, the first of the segment at `base`.
    fn contradicts(self, base: Offset, first: &Header) -> bool {
        // Compaction can leave a later batch at the start, but not an earlier one.
        Fingerprint::at(base.min(first.base_offset), first).matches(self) == Some(false)
    }

    /// `None` if either is unknown. Headers are read unverified, so one flipped bit is damage to the same batch.
    pub(crate) fn matches(self, other: Fingerprint) -> Option<bool> {
        (self.0 != 0 && other.0 != 0).then(|| (self.0 ^ other.0).count_ones() <= 1)
    }
}

/// Those of a summary's segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprints {
    pub first: Fingerprint,
    pub active: Fingerprint,
    /// A digest of the base offsets of the sealed segments that have one, and the XOR of theirs.
    pub sealed: (u32, Fingerprint),
}

impl Fingerprints {
    pub(crate) fn of<F>(sealed: &[Segment<F>], active: &Segment<F>) -> Fingerprints {
        let first = sealed.first().unwrap_or(active).fingerprint();
        Fingerprints { first, active: active.fingerprint(), sealed: combine(sealed) }
    }
}

fn combine<F>(segments: &[Segment<F>]) -> (u32, Fingerprint) {
    let known = segments.iter().filter(|segment| segment.fingerprint() != Fingerprint::default());
    known.fold((0, Fingerprint::default()), |(bases, all), segment| {
        (add_to_digest(bases, &[segment.base.0]), Fingerprint(all.0 ^ segment.fingerprint().0))
    })
}

impl Summary {
    /// The fingerprints that it has for single offsets. A truncation may have replaced the batches from `required_end` on.
    pub(crate) fn fingerprints_below(
        &self,
        required_end: Offset,
    ) -> impl Iterator<Item = (Offset, Fingerprint)> + use<> {
        let all = [(self.first, self.fingerprints.first), (self.active, self.fingerprints.active)];
        all.into_iter().filter(move |(offset, _)| *offset < required_end)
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
                true => Some(segment.fingerprint()),
                // The other checks report an unreadable file.
                false => segment.find(dir, offset).ok().flatten().map(|found| Fingerprint::at(offset, &found.header)),
            };
            if found.and_then(|found| found.matches(expected)) == Some(false) {
                return Some(segment.base);
            }
        }
        let ((bases, found), expected) =
            (combine(&self.segments[self.sealed_in(summary)]), summary.fingerprints.sealed);
        (summary.active <= required_end && bases == expected.0 && found.matches(expected.1) == Some(false))
            .then_some(first)
    }
}

/// The fingerprints of a log's segments by their base offsets, for a job that reads its files.
#[derive(Clone, Debug, Default)]
pub struct SegmentFingerprints(Vec<(Offset, Fingerprint)>);

impl SegmentFingerprints {
    /// Whether `first` is not the first batch that the segment at `base` was written with.
    pub(crate) fn contradict(&self, base: Offset, first: &Header) -> bool {
        let known = self.0.binary_search_by_key(&base, |(base, _)| *base).map(|at| self.0[at].1);
        known.unwrap_or_default().contradicts(base, first)
    }
}

impl<D: Disk> Log<D> {
    #[must_use]
    pub fn segment_fingerprints(&self) -> SegmentFingerprints {
        SegmentFingerprints(self.segments.iter().map(|segment| (segment.base, segment.fingerprint())).collect())
    }

    /// Verifies a segment before any of its records is copied, because the copy would have a fingerprint of its own.
    pub(crate) fn check_fingerprint(&mut self, at: usize) -> Result<(), Error> {
        let (base, known, mut bytes) = (self.segments[at].base, self.segments[at].fingerprint(), [0; HEADER_BYTES]);
        if known == Fingerprint::default() {
            return Ok(());
        }
        self.file(at)?.read_at(0, &mut bytes)?;
        if Header::parse(&bytes).is_ok_and(|first| known.contradicts(base, &first)) {
            let path = log_path(Self::partition_dir(&self.disk, &self.identity), base);
            let why = "its first batch differs from the one that was written".to_owned();
            return Err(Error::Corrupt { path, position: 0, why });
        }
        Ok(())
    }
}
