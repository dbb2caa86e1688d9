//! The part of a log that is only in remote storage: the offsets from the log start to the first segment.
//!
//! The log knows nothing of buckets. Its owner sets the uploaded offset, and supplies the chunks from which remote offsets
//! are served.
//!
//! The log start offset can therefore be below the first segment, which a `.vltava_remote` file records before any
//! segment is deleted. A follower that has to restart its log never raises that offset, because as the leader it would
//! delete the history. It restarts at the end of a remote segment, with that segment's producer snapshot.

pub(crate) mod export;
pub(crate) mod recall;

use crate::chunk::Chunk;
use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, DiskResult, Open};
use crate::epochs::Epochs;
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::range::{Dated, FileRange, Range};
use crate::state::remote::RemoteState;
use record::Header;
use std::collections::BTreeMap;
use types::{LeaderEpoch, Offset, Timestamp};

impl Log {
    /// The first offset on the local disk.
    #[must_use]
    pub fn local_start_offset(&self) -> Offset {
        self.start.max(self.segments[0].base)
    }

    /// Whether any retained record is only in remote storage.
    #[must_use]
    pub fn has_remote_records(&self) -> bool {
        self.start < self.segments[0].base
    }

    #[must_use]
    pub fn is_remote(&self, offset: Offset) -> bool {
        (self.start..self.segments[0].base).contains(&offset)
    }

    /// The log directory.
    #[must_use]
    pub fn disk(&self) -> &DynDisk {
        &self.disk
    }

    /// Compaction may have removed records below this offset.
    #[must_use]
    pub fn cleaned_offset(&self) -> Offset {
        self.cleaning.offset()
    }

    /// The end of the segment that holds `offset`, unless that is the active one.
    #[must_use]
    pub fn sealed_end(&self, offset: Offset) -> Option<Offset> {
        self.segments.get(self.segment_of(offset) + 1).map(|next| next.base)
    }

    /// The header of the first local batch that ends at or after `offset`. It is verified, because it decides whether the log
    /// agrees with remote storage.
    pub fn header_at(&mut self, offset: Offset) -> Result<Option<Header>, Error> {
        self.check_stored_batch(offset)?;
        Ok(self.seek_intact(offset)?.map(|found| found.header))
    }

    /// The size of the local batches from `offset` on. It reads no file, so a partial segment is estimated by its offsets.
    #[must_use]
    pub fn bytes_from(&self, offset: Offset) -> u64 {
        let at = self.segment_of(offset);
        let (segment, end) = (&self.segments[at], self.sealed_end(offset).unwrap_or(self.end));
        let span = |from: Offset| u128::from(end.minus(from).max(0).unsigned_abs());
        let partial = u128::from(segment.bytes) * span(offset.max(segment.base)) / span(segment.base).max(1);
        let later: u64 = self.segments[at + 1..].iter().map(|segment| u64::from(segment.bytes)).sum();
        later + u64::try_from(partial).expect("it is at most a segment")
    }

    #[must_use]
    pub fn uploaded_offset(&self) -> Offset {
        self.remote.as_ref().map_or(Offset::ZERO, |remote| remote.uploaded)
    }

    /// Allows local retention to delete the segments below `offset`.
    pub fn set_uploaded_offset(&mut self, offset: Offset) {
        if offset != self.uploaded_offset() {
            self.remote_state().uploaded = offset;
        }
    }

    /// Limits local retention further, to the segments whose objects were found intact.
    pub fn set_verified_offset(&mut self, offset: Offset) {
        self.remote_state().unverified_from = Some(offset);
    }

    /// Whether a producer that is still known has ended a transaction here.
    #[must_use]
    pub fn has_transactions(&self) -> bool {
        self.producers.table().totals().with_ended_transaction > 0
    }

    /// A restore rolls back the newest transactions and group offsets, and then needs the values that they replaced.
    pub fn delay_compaction_of_transactions(&mut self, ms: u64) {
        if ms > 0 || self.remote.is_some() {
            self.remote_state().restore_lag_ms = ms;
        }
    }

    /// A power loss can destroy the leader epoch checkpoint, and recovery finds only the epochs of local records.
    #[must_use]
    pub fn lacks_remote_epochs(&self) -> bool {
        self.has_remote_records() && self.epochs.at(self.start).is_none()
    }

    /// Adds the leader epochs of remote records in front of the known ones.
    pub fn prepend_epochs(&mut self, older: &[(LeaderEpoch, Offset)]) -> Result<(), Error> {
        let older = older.iter().filter(|(_, first)| *first < self.segments[0].base);
        let epochs = Epochs::from_entries(older.chain(self.epochs.entries()).copied());
        if epochs == self.epochs {
            return Ok(());
        }
        self.epochs = epochs;
        self.durability.invalidate_epochs();
        self.write_epochs()?;
        self.replace_history()
    }

    /// Makes compaction keep the tombstones and transaction markers that an upload still has to copy.
    pub fn keep_tombstones_from(&mut self, offset: Option<Offset>) {
        if offset.is_some() || self.remote.is_some() {
            self.remote_state().tombstones_from = offset;
        }
    }

    /// After a truncation, the same offsets may get other records.
    pub(crate) fn forget_uploads(&mut self) {
        self.set_uploaded_offset(Offset::ZERO);
    }

    /// Replaces the chunks that begin within it. They are from an earlier upload of these offsets, and would hide it from lookups.
    pub fn cache_chunk(&mut self, chunk: Chunk) {
        let chunks = &mut self.remote_state().chunks;
        chunks.extract_if(chunk.offsets(), |_, _| true).for_each(drop);
        chunks.insert(chunk.offsets().start, chunk);
    }

    pub fn evict_all_chunks(&mut self) {
        self.remote.iter_mut().for_each(|remote| remote.chunks.clear());
    }

    pub fn evict_chunk(&mut self, base: Offset) -> Option<Chunk> {
        self.remote.as_mut()?.chunks.remove(&base)
    }

    /// The cached chunk that covers `offset`.
    pub fn cached_chunk(&self, offset: Offset) -> Result<&Chunk, Error> {
        let chunk = self.remote.as_ref().and_then(|remote| remote.chunks.range(..=offset).next_back());
        chunk.map(|(_, chunk)| chunk).filter(|it| it.offsets().contains(&offset)).ok_or(Error::Remote { asked: offset })
    }

    pub(crate) fn read_remote(&self, range: &Range) -> Result<Option<FileRange>, Error> {
        self.cached_chunk(range.from)?.read(range)
    }

    /// The first record from `offset` to the end of its cached chunk whose timestamp is `timestamp` or later.
    pub fn remote_offset_for_timestamp(&self, offset: Offset, timestamp: Timestamp) -> Result<Option<Dated>, Error> {
        Ok(self.cached_chunk(offset)?.first_at(offset, timestamp)?.filter(|found| self.is_remote(found.offset)))
    }

    pub(crate) fn remote_state(&mut self) -> &mut RemoteState {
        let empty = || {
            Box::new(RemoteState {
                marker: None,
                uploaded: Offset::ZERO,
                unverified_from: None,
                restore_lag_ms: 0,
                tombstones_from: None,
                has_begun_recall: false,
                chunks: BTreeMap::new(),
            })
        };
        self.remote.get_or_insert_with(empty)
    }

    /// Durably creates the marker file if there is none, or removes it. An existing one keeps its offset, which is a lower bound.
    pub(crate) fn mark_remote_start(&mut self, start: Option<Offset>) -> Result<(), Error> {
        let path = |offset| names::path(&self.identity.folder, offset, names::REMOTE);
        match (self.remote.as_ref().and_then(|remote| remote.marker), start) {
            (None, Some(start)) => drop(self.disk.open(&path(start), Open::Create)?),
            (Some(marked), None) => self.disk.remove(&path(marked))?,
            (None, None) | (Some(_), Some(_)) => return Ok(()),
        }
        self.disk.sync_folder(&self.identity.folder)?;
        self.remote_state().marker = start;
        Ok(())
    }

    /// While the checkpointed log start offset is below the first segment, only the marker explains the gap after a crash.
    pub(crate) fn has_obsolete_remote_marker(&self) -> bool {
        let has_marker = self.remote.as_ref().is_some_and(|remote| remote.marker.is_some());
        has_marker && self.durable_start_offset() >= self.segments[0].base
    }
}

/// Whether a stopped node's partition directory may lack records that are only in remote storage.
pub fn has_remote_records(disk: &DynDisk, directory: &str) -> DiskResult<bool> {
    Ok(disk.list(directory)?.iter().any(|name| matches!(names::parse(name), Some((_, names::REMOTE)))))
}
