//! Loads the result of a read into the page cache, and verifies it in the same pass unless it is a recent write.
//!
//! The checksum omits a batch's base offset and leader epoch, so those are compared with its neighbors. The job reads the header
//! behind the range for that, but nothing before it. If the first batch needs its predecessor, the log checks it afterwards.

use crate::disk::{DiskError, DiskFile};
use crate::epochs::unexpected_epoch;
use crate::error::Error;
use crate::log::Log;
use crate::range::{Expected, FileRange};
use crate::segment::batches::BatchReader;
use crate::segment::order;
use crate::segment::scan::Stop;
use record::{HEADER_BYTES, Header, Invalid};
use types::{ErrorCode, Offset};

/// The size of each read. The checksum finds that much in the CPU's cache.
const BUFFER_BYTES: u64 = 256 << 10;

/// The result of [`FileRange::load`].
#[derive(Debug)]
pub struct Loaded {
    /// The whole, intact batches at the start of the range, which may be none.
    piece: FileRange,
    /// The offset that was read, unless nothing had to be verified.
    from: Option<Offset>,
    /// A field of the first batch of which only its predecessor can tell whether it is right.
    unconfirmed: Option<Field>,
    fault: Option<Fault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    BaseOffset,
    LeaderEpoch,
}

#[derive(Debug)]
enum Fault {
    Disk(DiskError),
    Mismatch { position: u32, why: String },
}

impl From<Stop> for Fault {
    fn from(stop: Stop) -> Fault {
        match stop {
            Stop::Disk(error) => Fault::Disk(error),
            Stop::Bad { position, why } => Fault::Mismatch { position, why: why.to_string() },
        }
    }
}

impl FileRange {
    /// Blocks, so it belongs in a job. Pass the result to [`Log::check_loaded`], unless it [is final](Loaded::is_final).
    #[must_use]
    pub fn load(mut self) -> Loaded {
        let (expected, length) = (self.unverified.take(), self.length);
        // Only `warm` ends a doubt.
        let needs_warming = if expected.is_some() { self.file.is_in_doubt() } else { !self.cached };
        let warmed = if needs_warming { self.file.warm(self.position, length.into()) } else { Ok(()) };
        let mut loaded = Loaded {
            piece: FileRange { cached: true, length: if expected.is_some() { 0 } else { length }, ..self },
            from: expected.as_ref().map(|expected| expected.from),
            unconfirmed: None,
            fault: warmed.err().map(Fault::Disk),
        };
        if let Some(expected) = expected.filter(|_| loaded.fault.is_none()) {
            loaded.fault = loaded.verify(&expected, length).err();
        }
        loaded
    }
}

impl Loaded {
    /// Whether the log has nothing to check.
    #[must_use]
    pub fn is_final(&self) -> bool {
        self.fault.is_none() && self.unconfirmed.is_none()
    }

    /// The offset that was read, if the range was verified.
    #[must_use]
    pub fn offset(&self) -> Option<Offset> {
        self.from
    }

    /// What may be sent, given the result of [`Log::check_loaded`]. It ends before a damaged or partial batch.
    #[must_use]
    pub fn into_piece(self, checked: Result<(), &Error>) -> Option<FileRange> {
        let is_intact = checked.is_ok() || checked.is_err_and(Error::is_damage) && self.unconfirmed.is_none();
        Some(self.piece).filter(|piece| is_intact && piece.length > 0)
    }

    /// Extends the piece by each batch that passes, up to `length`.
    fn verify(&mut self, expected: &Expected, length: u32) -> Result<(), Fault> {
        let Expected { from, offsets, epochs, .. } = expected;
        let (file, start) = (self.piece.file.clone(), u32::try_from(self.piece.position).expect("it is below 4 GiB"));
        let end = start + length;
        let read_end = end.saturating_add(u32::try_from(HEADER_BYTES).expect("it is small")).min(expected.end);
        let mut reader = BatchReader::resume(&file, start..read_end, BUFFER_BYTES);
        let (mut previous, mut next) = (None::<Header>, reader.peek()?);
        while let Some(header) = next {
            let (position, needed) = (reader.position(), header.size_bytes());
            let mismatch = |why| Fault::Mismatch { position, why };
            let after = previous.map_or(offsets.start, |previous| previous.next_offset());
            order::check_offsets(&header, after..offsets.end).map_err(mismatch)?;
            let found = (if previous.is_some() { expected.end } else { end } - position) as usize;
            if needed > found {
                return Err(Stop::Bad { position, why: Invalid::Truncated { needed, found } }.into());
            }
            if needed > (end - position) as usize {
                break;
            }
            reader.next()?;
            epochs.check(&header).map_err(mismatch)?;
            let peeked = reader.peek();
            next = peeked.as_ref().ok().copied().flatten();
            let next_base = next.map_or(offsets.end, |next| next.base_offset);
            // Unless this batch continues its predecessor, either of two that overlap may be the wrong one.
            let is_continued = previous.is_some() && header.base_offset == after;
            if next_base < header.next_offset() && !is_continued {
                return Err(mismatch(order::misplaced(&header)));
            }
            let Header { base_offset, leader_epoch, .. } = header;
            let confirms = |neighbor: &Header| order::confirms_epoch(neighbor, leader_epoch, &epochs.all);
            let is_unexpected =
                epochs.all.contradicts(base_offset, leader_epoch) && !previous.iter().chain(&next).any(confirms);
            if previous.is_none() {
                let holds_offset = (base_offset..header.next_offset()).contains(from);
                let is_beside_gap = !holds_offset || next_base != header.next_offset();
                self.unconfirmed =
                    is_unexpected.then_some(Field::LeaderEpoch).or(is_beside_gap.then_some(Field::BaseOffset));
            } else if is_unexpected {
                return Err(mismatch(unexpected_epoch(base_offset, leader_epoch)));
            }
            (self.piece.length, previous) = (reader.position() - start, Some(header));
            peeked?;
        }
        Ok(())
    }
}

impl Log {
    /// Fails with a fatal error if the job has found damage, and with a retriable one if the file may have changed under it.
    pub fn check_loaded(&mut self, loaded: &Loaded) -> Result<(), Error> {
        match (&loaded.fault, loaded.from) {
            (Some(Fault::Disk(error)), _) => Err(error.clone().into()),
            (Some(Fault::Mismatch { position, why }), Some(from)) => Err(self.mismatch(loaded, from, *position, why)),
            (None, Some(from)) if loaded.unconfirmed.is_some() && (self.segments[0].base..self.end).contains(&from) => {
                let found = self.seek(from)?;
                self.check_around(from, found)?;
                if loaded.unconfirmed == Some(Field::LeaderEpoch) { self.check_stored_batch(from) } else { Ok(()) }
            }
            (Some(Fault::Mismatch { .. }) | None, _) => Ok(()),
        }
    }

    /// A truncation, a compaction and a repair all replace the segment's open file.
    fn mismatch(&self, Loaded { piece, .. }: &Loaded, from: Offset, position: u32, why: &str) -> Error {
        let why = format!("{why}; found by a read from offset {from}");
        let holds_piece = |at: &usize| self.segments[*at].file.as_ref().is_some_and(|file| file.is_same(&piece.file));
        if let Some(at) = (self.segment_of(from)..self.segments.len()).find(holds_piece) {
            return self.corrupt(at, position, why);
        }
        match self.cached_chunk(from) {
            Ok(chunk) if chunk.holds(piece) => Error::Corrupt { path: chunk.path(), position: position.into(), why },
            Ok(_) | Err(_) => Error::refused(ErrorCode::KAFKA_STORAGE_ERROR, "the log changed during the read".into()),
        }
    }

    /// What a read at offset `from` should find from `position` on in segment `at`.
    pub(super) fn expected(&self, from: Offset, at: usize, position: u32) -> Expected {
        let segment = &self.segments[at];
        let (offsets, end) = (segment.base..self.segment_end(at), segment.intact_end(position));
        Expected { from, offsets, end, epochs: self.known_epochs() }
    }
}
