//! Verifies an open log piece by piece: checksums, the order of offsets, leader epochs, digests, file sizes and transaction indexes.

use crate::disk::dyn_disk::DynDisk;
use crate::disk::{DiskFile, Open};
use crate::epochs::KnownEpochs;
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::segment::damage::DamagedRange;
use crate::segment::fingerprints::{FOREIGN, Head};
use crate::segment::list::Digest;
use crate::segment::walk::{Part, Place, Walk};
use crate::segment::{PartitionDir, log_path, txn_index};
use crate::state::durability::Generation;
use std::sync::Arc;
use types::Offset;

/// A job ends at the first batch boundary after this many bytes.
const PIECE_BYTES: u32 = 4 << 20;

/// Where a pass over a log continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubCursor {
    offset: Offset,
    /// The place of `offset`, which holds while its segment is unchanged.
    within: Option<(Version, Place)>,
    /// The last job found damage here. It counts when a second one finds it too.
    is_suspect: bool,
}

impl ScrubCursor {
    /// The start of the segment that holds `offset`.
    #[must_use]
    pub fn at(offset: Offset) -> ScrubCursor {
        ScrubCursor { offset, within: None, is_suspect: false }
    }
}

/// Changes when a segment is truncated or compacted, and not when it grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    base: Offset,
    generation: Generation,
    sealed: Option<(u32, Digest)>,
}

/// Verifies one piece of a segment.
pub struct Scrub {
    pub disk: DynDisk,
    cursor: ScrubCursor,
    version: Version,
    place: Place,
    bytes: u32,
    limit: Offset,
    epochs: KnownEpochs,
    directory: Arc<str>,
    aborted_digest: u32,
    head: Head,
    digest: Digest,
    /// The damage that is known already.
    damaged: Vec<DamagedRange>,
}

#[derive(Debug)]
pub struct Scrubbed {
    pub bytes: u64,
    cursor: ScrubCursor,
    version: Version,
    /// Set if it covers the whole segment, and the log's own does not.
    digest: Option<Digest>,
    result: Result<ScrubCursor, Error>,
}

impl Scrubbed {
    /// Whether [`Log::adopt_digest`] has anything to do.
    #[must_use]
    pub fn has_new_digest(&self) -> bool {
        self.digest.is_some()
    }

    /// Whether it has failed for a reason that may pass, such as a lack of file descriptors.
    #[must_use]
    pub fn has_stalled(&self) -> bool {
        self.result.as_ref().is_err_and(|error| !error.is_fatal())
    }
}

/// The state of a pass after one piece.
#[derive(Debug)]
pub enum Progress {
    Continues(ScrubCursor),
    Damaged(Error),
}

impl Scrub {
    #[must_use]
    pub fn run(self) -> Scrubbed {
        let mut place = self.place;
        let result = self.verify(&mut place).map(|()| match place.position < self.bytes {
            true => ScrubCursor { within: Some((self.version, place)), ..ScrubCursor::at(place.after) },
            false if self.version.sealed.is_some() => ScrubCursor::at(self.limit),
            // A busy log has always grown meanwhile.
            false => ScrubCursor::at(Offset(i64::MAX)),
        });
        let bytes = u64::from(place.position - self.place.position);
        let digest = Some(place.digest).filter(|it| result.is_ok() && it.bytes == self.bytes && *it != self.digest);
        Scrubbed { bytes, cursor: self.cursor, version: self.version, digest, result }
    }

    fn verify(&self, place: &mut Place) -> Result<(), Error> {
        let (dir, base) = (PartitionDir { disk: &self.disk, path: &self.directory }, self.version.base);
        let corrupt = |position: u32, why| Error::Corrupt { path: log_path(dir, base), position: position.into(), why };
        let file = dir.open(base, names::LOG, Open::Read)?;
        let length = file.length()?;
        if length < self.bytes.into() {
            return Err(corrupt(0, format!("the file has {length} bytes instead of {}", self.bytes)));
        }
        if place.position == 0 && self.aborted_digest != 0 {
            txn_index::read_verified(dir, base, self.aborted_digest)?;
        }
        let mut walk = Walk::new(&file, self.bytes, self.limit, &self.epochs.all, *place).expecting(self.digest);
        if place.position == 0 && self.head.contradicts(&walk.head(base)) {
            return Err(corrupt(0, FOREIGN.to_owned()));
        }
        while walk.place.position - self.place.position < PIECE_BYTES {
            if let Some(known) = self.damaged.iter().find(|known| known.bytes.contains(&place.position)) {
                *place = Place { position: known.bytes.end, after: known.offsets.end, ..*place };
                place.digest.bytes = known.bytes.end.min(self.digest.bytes);
                walk.place = *place;
            }
            match walk.next_known(&self.epochs) {
                Some(Part::Intact(_)) => *place = walk.place,
                Some(Part::Damaged { bytes, why }) => return Err(corrupt(bytes.start, why)),
                None => break,
            }
        }
        Ok(())
    }
}

impl Log {
    /// The job for the piece at `cursor`; `None` at the end of the log. It reads no file.
    #[must_use]
    pub fn scrub(&self, cursor: ScrubCursor) -> Option<Scrub> {
        let first = self.segment_of(cursor.offset);
        let at = (first..self.segments.len()).find(|at| self.segments[*at].bytes > 0 && cursor.offset < self.end)?;
        let (segment, version) = (&self.segments[at], self.version_of(at));
        let within = cursor.within.filter(|(known, _)| *known == version);
        Some(Scrub {
            disk: self.disk.clone(),
            cursor,
            version,
            place: within.map_or(Place::start_of(segment.base), |(_, place)| place),
            bytes: segment.bytes,
            limit: self.segment_end(at),
            epochs: self.known_epochs(),
            directory: self.identity.folder.clone(),
            aborted_digest: segment.aborted_digest,
            head: segment.head(),
            digest: segment.digest,
            damaged: segment.damaged().to_vec(),
        })
    }

    /// A finding is dropped if the log has changed the segment meanwhile.
    #[must_use]
    pub fn scrubbed(&self, Scrubbed { cursor, version, result, .. }: Scrubbed) -> Progress {
        let is_current = self.version_of(self.segment_of(version.base)) == version;
        match result {
            Ok(next) => Progress::Continues(next),
            Err(error) if error.is_fatal() && is_current && cursor.is_suspect => Progress::Damaged(error),
            Err(error) => Progress::Continues(ScrubCursor { is_suspect: error.is_fatal() && is_current, ..cursor }),
        }
    }

    /// Completes the digest of a segment that Kafka or an earlier release has written, or that a crash or a truncation has left
    /// without one.
    pub fn adopt_digest(&mut self, scrubbed: &Scrubbed) {
        let at = self.segment_of(scrubbed.version.base);
        let is_current = self.version_of(at) == scrubbed.version;
        types::mark!(
            "segment-grows-during-scrub",
            is_current
                && scrubbed.result.is_ok()
                && scrubbed.cursor.within.is_none()
                && scrubbed.bytes < u64::from(self.segments[at].bytes)
        );
        let segment = &mut self.segments[at];
        if let Some(digest) =
            scrubbed.digest.filter(|it| is_current && (segment.digest.bytes..=segment.bytes).contains(&it.bytes))
        {
            segment.digest = digest;
        }
    }

    fn version_of(&self, at: usize) -> Version {
        let segment = &self.segments[at];
        let sealed = (at + 1 < self.segments.len()).then_some((segment.bytes, segment.digest));
        Version { base: segment.base, generation: self.durability.generation(), sealed }
    }
}
