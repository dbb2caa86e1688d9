//! Records aborted transactions in the segments' transaction indexes, and looks them up for `read_committed` fetches.

use crate::disk::{Disk, DiskFile, Open};
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::producers::Completed;
use crate::range::FileRange;
use crate::segment::txn_index::{Aborted, AbortedRange, IndexFile, digest, read_verified};
use types::{Offset, ProducerId};

/// How long fetches rely on a verification of a whole index.
const VERIFIED_MS: u64 = 1_000;

impl Log {
    /// Adds a completed transaction to the active segment's transaction index, if it was aborted.
    pub(crate) fn note_completed(&mut self, completed: &Completed) -> Result<(), Error> {
        let Some(entry) = completed.aborted(&self.producers) else { return Ok(()) };
        let active = self.segments.last_mut().expect("a log always has an active segment");
        let path = names::path(&self.identity.folder, active.base, names::TXNINDEX);
        let has_aborted = std::mem::replace(&mut active.has_aborted, true);
        let file = self.disk.open(&path, Open::Create).inspect_err(|_| active.has_aborted = has_aborted)?;
        let position = if has_aborted { file.length()? } else { 0 };
        file.write_at(position, &[&entry.encode()]).map_err(|error| {
            // Half an entry would make all of them unreadable.
            match file.truncate(position) {
                Ok(()) => error.into(),
                Err(second) => Error::Failed(second),
            }
        })?;
        active.aborted_digest = active.aborted_digest.wrapping_add(digest([&entry]));
        Ok(())
    }

    /// The aborted transactions with records from `from` up to `upper`, for a `read_committed` fetch.
    pub fn aborted(&self, from: Offset, upper: Offset) -> Result<Vec<(ProducerId, Offset)>, Error> {
        Ok(self.aborted_ranges(from, upper)?.iter().map(|range| (range.producer_id, range.first_offset)).collect())
    }

    pub(crate) fn aborted_ranges(&self, from: Offset, upper: Offset) -> Result<Vec<AbortedRange>, Error> {
        Ok(self.find_aborted(from, upper)?.0)
    }

    /// Also returns the last segment whose index it has read.
    fn find_aborted(&self, from: Offset, upper: Offset) -> Result<(Vec<AbortedRange>, usize), Error> {
        let mut out = Vec::new();
        for (at, segment) in self.segments.iter().enumerate().skip(self.segment_of(from)) {
            if !segment.has_aborted {
                continue;
            }
            let index = IndexFile::open(Self::partition_dir(&self.disk, &self.identity), segment.base)?;
            for block in index.first_block(from)?..index.blocks() {
                for entry in index.block(block)? {
                    let Aborted { producer_id, first_offset, last_offset, .. } = entry;
                    let range = AbortedRange { producer_id, first_offset, last_offset };
                    out.extend(range.overlaps(from, upper).then_some(range));
                    // A follower of Kafka's computes the offset after appending a whole fetch, and overlooks the same
                    // producer's later transactions in it. It can be trusted only up to the marker.
                    if entry.last_stable_offset.min(entry.last_offset.next()) >= upper {
                        return Ok((out, at));
                    }
                }
            }
        }
        Ok((out, self.segments.len() - 1))
    }

    /// The aborted transactions that overlap `piece`, the result of a read at offset `from`.
    pub fn aborted_in(&mut self, from: Offset, piece: &FileRange) -> Result<Vec<(ProducerId, Offset)>, Error> {
        if self.is_remote(from) {
            return self.cached_chunk(from)?.aborted_in(from, piece);
        }
        if !self.segments[self.segment_of(from)..].iter().any(|segment| segment.has_aborted) {
            return Ok(Vec::new());
        }
        let upper = self.offset_after(from, piece)?;
        let (ranges, last) = self.find_aborted(from, upper)?;
        (self.segment_of(from)..=last).try_for_each(|at| self.verify_for_fetch(at))?;
        Ok(ranges.iter().map(|range| (range.producer_id, range.first_offset)).collect())
    }

    /// The index has no checksum, and a reader that it makes skip committed records does not return to them.
    fn verify_for_fetch(&mut self, at: usize) -> Result<(), Error> {
        let (now, segment) = (self.used_at(), &mut self.segments[at]);
        if segment.has_aborted && segment.aborted_verified_at.is_none_or(|at| now.ms_since(at) >= VERIFIED_MS) {
            read_verified(Self::partition_dir(&self.disk, &self.identity), segment.base, segment.aborted_digest)?;
            segment.aborted_verified_at = Some(now);
        }
        Ok(())
    }
}
