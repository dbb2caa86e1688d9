//! Verifies an open log piece by piece: checksums, the order of offsets, leader epochs, digests, file sizes and transaction indexes.

use crate::disk::dyn_disk::DynDisk;
use crate::disk::{DiskFile, Open};
use crate::epochs::KnownEpochs;
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::segment::blocks::{BLOCK_BYTES, BlockFile, ends_block};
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
    /// The end of the last block before that place, if the segment gets a new file of blocks.
    staged_to: Option<Digest>,
    /// The last job found damage here. It counts when a second one finds it too.
    is_suspect: bool,
}

impl ScrubCursor {
    /// The start of the segment that holds `offset`.
    #[must_use]
    pub fn at(offset: Offset) -> ScrubCursor {
        ScrubCursor { offset, within: None, staged_to: None, is_suspect: false }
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
    /// An entry that its file of blocks should have.
    written_block: Digest,
    /// The damage that is known already.
    damaged: Vec<DamagedRange>,
}

#[derive(Debug)]
pub struct Scrubbed {
    pub bytes: u64,
    cursor: ScrubCursor,
    version: Version,
    /// Of the batches so far.
    digest: Digest,
    /// It covers the whole segment, and the log's own does not.
    is_digest_new: bool,
    /// A new file of blocks is complete, and ends with it.
    has_staged_blocks: bool,
    result: Result<ScrubCursor, Error>,
}

impl Scrubbed {
    /// Whether [`Log::adopt_digest`] has anything to do.
    #[must_use]
    pub fn has_new_digest(&self) -> bool {
        self.is_digest_new || self.has_staged_blocks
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
        let start = if place.position == 0 { self.lacks_blocks().then(Digest::default) } else { self.cursor.staged_to };
        let mut ends = Vec::from_iter(start);
        let verified = self.verify(&mut place, &mut ends);
        let staged_to = verified.as_ref().ok().and_then(|()| self.stage(ends, place));
        let result = verified.map(|()| match place.position < self.bytes {
            true => ScrubCursor { within: Some((self.version, place)), staged_to, ..ScrubCursor::at(place.after) },
            false if self.version.sealed.is_some() => ScrubCursor::at(self.limit),
            // A busy log has always grown meanwhile.
            false => ScrubCursor::at(Offset(i64::MAX)),
        });
        let bytes = u64::from(place.position - self.place.position);
        let (digest, is_whole) = (place.digest, result.is_ok() && place.digest.bytes == self.bytes);
        let is_digest_new = is_whole && digest != self.digest;
        let has_staged_blocks = is_whole && staged_to == Some(digest) && self.staged().read().last() == Some(&digest);
        Scrubbed { bytes, cursor: self.cursor, version: self.version, digest, is_digest_new, has_staged_blocks, result }
    }

    fn partition_dir(&self) -> PartitionDir<'_> {
        PartitionDir { disk: &self.disk, path: &self.directory }
    }

    fn staged(&self) -> BlockFile<'_> {
        BlockFile::staged(self.partition_dir(), self.version.base)
    }

    fn lacks_blocks(&self) -> bool {
        let has_entry = |end: Digest| BlockFile::of(self.partition_dir(), self.version.base).read().contains(&end);
        self.bytes >= BLOCK_BYTES
            && self.damaged.is_empty()
            && (self.digest.bytes < self.bytes || self.written_block.bytes > 0 && !has_entry(self.written_block))
    }

    /// Writes the blocks of a piece that has reached `place`. Returns the end of the last one, unless this pass collects none.
    fn stage(&self, mut ends: Vec<Digest>, place: Place) -> Option<Digest> {
        if place.position == self.bytes && ends.last()?.bytes < place.digest.bytes {
            ends.push(place.digest);
        }
        let (previous, new) = ends.split_first()?;
        self.staged().append(*previous, new).ok()?;
        ends.last().copied()
    }

    /// Adds the end of each block to `ends`, if that has the end of the previous one.
    fn verify(&self, place: &mut Place, ends: &mut Vec<Digest>) -> Result<(), Error> {
        let (dir, base) = (self.partition_dir(), self.version.base);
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
            if ends.last().is_some_and(|start| ends_block(*start, place.digest)) {
                ends.push(place.digest);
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
            written_block: segment.blocks.written(),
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

    /// Completes the digests of a segment that Kafka or an earlier release has written, or that a crash, a truncation or a full disk
    /// has left without them.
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
        if !is_current {
            return;
        }
        let (segment, digest) = (&mut self.segments[at], scrubbed.digest);
        if scrubbed.is_digest_new && (segment.digest.bytes..=segment.bytes).contains(&digest.bytes) {
            segment.set_digest(digest);
        }
        let staged = BlockFile::staged(Self::partition_dir(&self.disk, &self.identity), segment.base);
        if scrubbed.has_staged_blocks && digest.bytes <= segment.digest.bytes && staged.install().is_ok() {
            segment.blocks.continue_from(digest);
        }
    }

    fn version_of(&self, at: usize) -> Version {
        let segment = &self.segments[at];
        let sealed = (at + 1 < self.segments.len()).then_some((segment.bytes, segment.digest));
        Version { base: segment.base, generation: self.durability.generation(), sealed }
    }
}
