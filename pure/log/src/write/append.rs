//! Leader appends: validates producer state, assigns offsets, rolls the segment if needed and writes once.

use crate::config::Origin;
use crate::discard::{Reason, Span};
use crate::disk::dyn_disk::DynFile;
use crate::disk::{Disk, DiskError, DiskFile, ErrorKind, Open};
use crate::error::Error;
use crate::log::{Incoming, Log};
use crate::producers::{Verdict, read_marker};
use record::{Batch, EndTransaction, Header};
use std::hash::Hasher;
use types::{ErrorCode, LeaderEpoch, Now, Offset, Timestamp};

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The batches are a producer's retry and were already in the log.
    pub duplicate: bool,
    /// The largest timestamp of the batches, which is the append time with `LogAppendTime`.
    pub max_timestamp: Timestamp,
}

/// Offsets of one segment are stored relative to its base in 31 bits.
pub(crate) const RELATIVE_MAX: i64 = i32::MAX as i64;

impl Log {
    /// Assigns the next offsets and `epoch` to validated batches and appends them in one write.
    pub fn append(
        &mut self,
        now: Now,
        batches: &mut [Batch],
        epoch: LeaderEpoch,
        origin: Origin,
    ) -> Result<Appended, Error> {
        let bytes = self.check_size(batches)?;
        let headers = batches.iter().map(|batch| &batch.header).filter(|header| !header.attributes.is_control());
        let verdict = self.producers.check(headers, origin == Origin::Client);
        if matches!(verdict, Err(Error::Refused { code: types::ErrorCode::NOT_ENOUGH_REPLICAS, .. })) {
            self.refuse(batches.iter().map(|batch| batch.header));
        }
        if let Verdict::Duplicate(kept) = verdict? {
            return Ok(Appended {
                base_offset: kept.base_offset(),
                last_offset: kept.last_offset,
                duplicate: true,
                max_timestamp: kept.timestamp,
            });
        }
        let markers = self.markers(batches)?;
        self.delay_first_expiry(now.at);
        let stored = self.store(now, batches, epoch, origin, bytes);
        if stored.is_err() && origin == Origin::Client {
            self.refuse(batches.iter().map(|batch| batch.header));
        }
        let (base_offset, max_timestamp) = stored?;
        for (batch, marker) in batches.iter().zip(markers.into_iter().chain(std::iter::repeat(None))) {
            if let Err(error) = self.note(&batch.header, marker, now.wall) {
                return Err(self.roll_back_append(now, base_offset, error));
            }
        }
        Ok(Appended { base_offset, last_offset: Offset(self.end.0 - 1), duplicate: false, max_timestamp })
    }

    /// Records that a client's batches could not be stored, so that a new producer's later in-flight batches are not
    /// accepted as its first.
    pub fn refuse(&mut self, headers: impl Iterator<Item = Header>) {
        headers.for_each(|header| self.producers.refuse(&header));
    }

    /// As `refuse`, while there is no memory for new producers.
    pub fn refuse_new_producer(&mut self, header: &Header) {
        self.producers.refuse_untracked(header);
    }

    /// Assigns offsets to the batches and writes them.
    fn store(
        &mut self,
        now: Now,
        batches: &mut [Batch],
        epoch: LeaderEpoch,
        origin: Origin,
        bytes: u32,
    ) -> Result<(Offset, Timestamp), Error> {
        let base_offset = self.end;
        let mut next = base_offset;
        let (mut min_timestamp, mut max_timestamp) = (now.wall, Timestamp::NONE);
        for batch in batches.iter_mut() {
            batch.place(next, epoch);
            next = batch.header.next_offset();
            min_timestamp = min_timestamp.min(batch.min_timestamp);
            max_timestamp = max_timestamp.max(batch.header.max_timestamp);
        }
        self.open_files.touch(now.at);
        self.create_directory()?;
        if origin == Origin::Client {
            // The oldest record counts, because compaction may remove the newer ones.
            self.note_arrival(now.wall, min_timestamp, base_offset..next);
        }
        self.needed_to_lead(epoch, next).map_or(Ok(()), |needed| self.secure_history(needed))?;
        // Write the epochs first, so that a full disk rejects both. An epoch without records must not remain: a
        // follower that reports it would be told that its log has diverged, with nothing to truncate.
        let epochs_changed = self.epochs.assign(epoch, base_offset) || self.durability.are_epochs_stale();
        let stored = if epochs_changed { self.write_epochs() } else { Ok(()) };
        let incoming = Incoming { newest: max_timestamp, bytes, next };
        let written = stored.and_then(|()| match batches {
            [batch] => self.write(now, &[&batch.head, &batch.body], incoming),
            _ => {
                let pieces: Vec<&[u8]> = batches.iter().flat_map(|batch| [&batch.head[..], &batch.body[..]]).collect();
                self.write(now, &pieces, incoming)
            }
        });
        if let Err(error) = written {
            self.drop_epochs_from(base_offset);
            return Err(error);
        }
        Ok((base_offset, max_timestamp))
    }

    fn check_size(&self, batches: &[Batch]) -> Result<u32, Error> {
        let bytes: usize = batches.iter().map(Batch::size_bytes).sum();
        u32::try_from(bytes).ok().filter(|bytes| *bytes <= self.config.segment_bytes).ok_or_else(|| {
            let limit = self.config.segment_bytes;
            let message = format!("the record batch of {bytes} bytes is larger than a segment (segment.bytes={limit})");
            Error::refused(ErrorCode::RECORD_LIST_TOO_LARGE, message)
        })
    }

    /// The validated transaction markers: one entry per batch, or none if there is no control batch.
    fn markers(&self, batches: &[Batch]) -> Result<Vec<Option<EndTransaction>>, Error> {
        if !batches.iter().any(|batch| batch.header.attributes.is_control() && batch.header.has_producer()) {
            return Ok(Vec::new());
        }
        let mut markers = Vec::with_capacity(batches.len());
        for batch in batches {
            let marker = match batch.header.attributes.is_control() {
                true => read_marker(&[&batch.head[..], &batch.body].concat()),
                false => None,
            };
            if let Some(marker) = marker {
                self.producers.check_marker(&batch.header, marker)?;
            }
            markers.push(marker);
        }
        Ok(markers)
    }

    /// Appends to the active segment, rolling it if necessary. A failed write leaves the log unchanged.
    pub(crate) fn write(&mut self, now: Now, pieces: &[&[u8]], incoming: Incoming) -> Result<(), Error> {
        if self.must_roll(now.wall, incoming) {
            self.roll(now.wall)?;
        }
        self.tail.note_write(now.at, self.end);
        let preallocate = self.config.preallocate.then_some(self.config.segment_bytes);
        let dir = Self::partition_dir(&self.disk, &self.identity);
        let active = self.segments.last_mut().expect("a log always has an active segment");
        let position = active.bytes;
        active.open(dir, Open::Create)?;
        let file = active.file.as_ref().expect("it was just opened");
        active.recent.note(now.at, file, position);
        if position == 0
            && let Some(length) = preallocate
        {
            file.preallocate(u64::from(length))?;
        }
        file.write_at(u64::from(position), pieces).map_err(|error| undo(file, position, error))
    }

    /// Removes batches that were written but could not be indexed. Without its entry in the transaction index,
    /// consumers would treat an aborted transaction as committed.
    pub(crate) fn roll_back_append(&mut self, now: Now, end: Offset, error: Error) -> Error {
        if end <= self.segments[0].base && !self.follows() {
            // Nothing would be left to rebuild the producer state from. A follower is then like one that has just started.
            return if let Error::Full(error) = error { Error::Failed(error) } else { error };
        }
        let before = std::mem::take(&mut self.producers);
        match self.discard(now, Span::From(end), Reason::FailedAppend) {
            Ok(()) => {
                self.producers.carry_over_from(before);
                error
            }
            Err(Error::Full(second)) => Error::Failed(second),
            Err(second) => second,
        }
    }

    /// Updates the indexes and producer state for a batch just written to the active segment.
    pub(crate) fn note(
        &mut self,
        header: &Header,
        marker: Option<EndTransaction>,
        now: Timestamp,
    ) -> Result<(), Error> {
        let position = self.active_ref().bytes;
        let interval = self.config.index_interval_bytes;
        self.active().note(header, interval, now);
        self.tail.push(header.last_offset(), position);
        self.appended_bytes += header.size_bytes() as u64;
        self.producer_schedule.appended(header.size_bytes() as u64);
        self.end = header.next_offset();
        match marker {
            Some(marker) => match self.producers.note_marker(header, marker) {
                Some(completed) => self.note_completed(&completed),
                None => Ok(()),
            },
            None => {
                if !header.attributes.is_control() {
                    self.producers.note(header);
                }
                Ok(())
            }
        }
    }

    pub(crate) fn write_epochs(&mut self) -> Result<(), Error> {
        let path = format!("{}/{}", self.identity.folder, crate::names::LEADER_EPOCH_CHECKPOINT);
        self.disk.write_small(&path, &self.epochs.encode(), self.durability.are_epochs_stale())?;
        self.durability.epochs_written();
        Ok(())
    }

    /// Forgets the epochs that start at or after `end`, which the checkpoint may list.
    pub(crate) fn drop_epochs_from(&mut self, end: Offset) {
        if self.epochs.truncate_end(end) {
            self.durability.invalidate_epochs();
            self.outdate_history();
        }
    }

    /// The roll time of a segment, capped by `max.compaction.lag.ms` because the active segment is never compacted. The
    /// jitter (`segment.jitter.ms`) is a hash of the partition and base offset, so it needs no randomness.
    fn segment_ms(&self, base: Offset) -> u64 {
        let config = &self.config;
        let lag = if config.cleanup.compact { config.max_compaction_lag_ms } else { u64::MAX };
        let longest = config.segment_ms.min(lag);
        if config.segment_jitter_ms == 0 {
            return longest;
        }
        let mut hasher = types::FixedHasher::default();
        hasher.write(self.identity.folder.as_bytes());
        hasher.write(&base.0.to_be_bytes());
        longest.saturating_sub(hasher.finish() % config.segment_jitter_ms)
    }

    /// How many more entries fit into both indexes of the active segment. Kafka reserves the last slot of the time index for
    /// sealing, and fails to start if it has to recover a segment that needs more.
    pub(crate) fn free_index_entries(&self) -> u32 {
        let (active, bytes) = (self.active_ref(), self.config.segment_index_bytes);
        (bytes / 8).saturating_sub(active.offsets.len()).min((bytes / 12).saturating_sub(active.times.len() + 1))
    }

    /// Kafka's conditions for rolling a segment, except that late records count by their arrival.
    fn must_roll(&self, now: Timestamp, incoming: Incoming) -> bool {
        let Incoming { newest, bytes, next } = incoming;
        let active = self.active_ref();
        if active.bytes == 0 {
            return false;
        }
        // Use the record timestamps if there are any, otherwise the segment's age.
        let waited = match active.first_timestamp {
            Timestamp::NONE => now.0.saturating_sub(active.created.0),
            first => self.wait_of_late_records(now, incoming).unwrap_or(newest.0.saturating_sub(first.0)),
        };
        u64::from(active.bytes) + u64::from(bytes) > u64::from(self.config.segment_bytes)
            || u64::try_from(waited).unwrap_or(0) > self.segment_ms(active.base)
            || self.free_index_entries() == 0
            || next.minus(active.base) > RELATIVE_MAX
    }
}

/// Truncates the remains of a failed write. If that also fails, the end of the file is unknown and the error is fatal.
fn undo(file: &DynFile, position: u32, error: DiskError) -> Error {
    match file.truncate(u64::from(position)) {
        Ok(()) if error.kind == ErrorKind::Full => Error::Full(error),
        Ok(()) => Error::Failed(error),
        Err(second) => Error::Failed(DiskError {
            kind: second.kind,
            message: format!("{error}; truncating the partial write also failed: {second}"),
        }),
    }
}
