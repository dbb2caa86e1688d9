//! Describes a run of local batches for upload: their chunks, checksums, leader epochs, aborted transactions and producers.

use crate::digest::fingerprint;
use crate::disk::DiskFile;
use crate::disk::dyn_disk::DynFile;
use crate::epochs::{KnownEpochs, unexpected_epoch};
use crate::error::{Error, FilePath};
use crate::log::Log;
use crate::producers::{Completed, Producer, Producers, producer_snapshot, read_marker};
use crate::range::Range;
use crate::segment::txn_index::{self, AbortedRange};
use crate::segment::{log_path, order};
use record::{Batches, EndTransaction, HEADER_BYTES, Header};
use types::{LeaderEpoch, Offset, ProducerId, Timestamp};

/// A job that reads batches of one segment. It holds the file open, so retention and compaction can continue.
#[derive(Debug)]
pub struct Export {
    file: DynFile,
    path: FilePath,
    positions: std::ops::Range<u64>,
    from: Offset,
    /// From the verified base offset of the first batch, which may begin before `from`.
    offsets: std::ops::Range<Offset>,
    epochs: KnownEpochs,
    aborted: Vec<AbortedRange>,
    now: Timestamp,
    producer_id_expiration_ms: u64,
}

/// Consecutive whole batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkSummary {
    /// The offset after the last batch.
    pub end: Offset,
    pub bytes: u32,
    pub max_timestamp: Timestamp,
    /// CRC-32C of all its bytes, because a batch's own checksum omits its offset and epoch.
    pub crc: u32,
}

#[derive(Debug)]
pub struct Exported {
    pub file: DynFile,
    /// Of the first chunk. The others follow without a gap.
    pub position: u64,
    /// Never empty.
    pub chunks: Vec<ChunkSummary>,
    /// Each epoch with its first batch's base offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// Complete for these batches, also where the marker comes later.
    pub aborted: Vec<AbortedRange>,
    /// The producer snapshot after the last batch.
    pub producers: Vec<u8>,
    /// The `fingerprint` of the last batch.
    pub fingerprint: Option<u32>,
    /// Compaction has removed a record of the range.
    pub has_gaps: bool,
    /// The largest timestamp of a transaction marker, or `NONE`.
    pub newest_marker: Timestamp,
}

/// The producer state along a run of batches that are not in a log.
pub struct ProducerReplay(Producers);

impl ProducerReplay {
    /// `snapshot` is the state before the first batch, or empty.
    #[must_use]
    pub fn new(snapshot: &[u8]) -> ProducerReplay {
        ProducerReplay(producer_snapshot::decode(snapshot.to_vec()).unwrap_or_default())
    }

    /// If the batch ends a transaction, returns its marker and its offsets.
    pub fn apply(&mut self, header: &Header, batch: &[u8]) -> Option<(EndTransaction, AbortedRange)> {
        if !header.attributes.is_control() {
            self.0.note(header);
            return None;
        }
        let marker = read_marker(batch).filter(|_| header.has_producer())?;
        let Completed { producer_id, first_offset, last_offset, .. } = self.0.note_marker(header, marker)?;
        self.0.set_high_watermark(header.next_offset());
        Some((marker, AbortedRange { producer_id, first_offset, last_offset }))
    }

    /// The open transactions, each with its first offset.
    pub fn open(&self) -> impl Iterator<Item = (ProducerId, Offset, &Producer)> {
        self.0.iter().filter_map(|(id, producer)| Some((id, producer.transaction_start?, producer)))
    }

    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        producer_snapshot::encode(&self.0)
    }
}

impl Log {
    /// `range.upper` must not exceed the last stable offset. `None` if the range has no batch.
    pub fn export(&mut self, now: Timestamp, range: &Range) -> Result<Option<Export>, Error> {
        let Some(piece) = self.read(range)? else { return Ok(None) };
        let (_, upper) = self.boundary_after(range.from, &piece)?;
        let first = self.seek_in_order(range.from);
        types::mark!("upload-verifies-its-first-batch", first.is_err());
        let Some((segment, first)) = first? else { return Ok(None) };
        self.check_fingerprint(segment)?;
        self.verify_aborted(segment, upper)?;
        Ok(Some(Export {
            path: log_path(Self::partition_dir(&self.disk, &self.identity), self.segments[segment].base),
            positions: piece.position..piece.position + u64::from(piece.length),
            file: piece.file,
            from: range.from,
            offsets: first.header.base_offset..upper,
            epochs: self.known_epochs(),
            aborted: self.aborted_ranges(range.from, upper)?,
            now,
            producer_id_expiration_ms: self.config.producer_id_expiration_ms,
        }))
    }

    /// Verifies the transaction indexes from segment `first` on, until no transaction below `upper` is open.
    fn verify_aborted(&self, first: usize, upper: Offset) -> Result<(), Error> {
        let dir = Self::partition_dir(&self.disk, &self.identity);
        for segment in self.segments[first..].iter().filter(|segment| segment.has_aborted) {
            let entries = txn_index::read_verified(dir, segment.base, segment.aborted_digest)?;
            if entries.last().is_some_and(|entry| entry.last_stable_offset >= upper) {
                break;
            }
        }
        Ok(())
    }
}

impl Export {
    /// Verifies every batch. `producers` is the snapshot before the first one, or empty if there is none.
    pub fn run(self, producers: &[u8], chunk_bytes: u32) -> Result<Exported, Error> {
        let mut producers = ProducerReplay::new(producers);
        let (mut chunks, mut epochs, mut last) = (Vec::new(), Vec::new(), None);
        let (mut position, mut buffer) = (self.positions.start, Vec::new());
        let (mut next, mut has_gaps) = (self.from, false);
        let (mut stray_epoch, mut newest_marker) = (None, Timestamp::NONE);
        while self.read_chunk(position, chunk_bytes, &mut buffer)? {
            let chunk = self.summarize(position, &buffer, &mut producers, &mut epochs)?;
            for (header, _) in Batches::new(&buffer).map_while(Result::ok) {
                self.check_unprotected(position, last.as_ref(), &header, &mut stray_epoch)?;
                has_gaps |= header.base_offset > next || header.lacks_records();
                if header.attributes.is_control() {
                    newest_marker = newest_marker.max(header.max_timestamp);
                }
                (next, last) = (header.next_offset(), Some(header));
            }
            position += u64::from(chunk.bytes);
            chunks.push(chunk);
        }
        if let Some(why) = stray_epoch {
            return Err(self.corrupt(position, why));
        }
        if chunks.is_empty() {
            return Err(self.corrupt(position, "the batch is incomplete".to_owned()));
        }
        producers.0.expire(self.now, self.producer_id_expiration_ms);
        let producers = producers.snapshot();
        Ok(Exported {
            file: self.file,
            position: self.positions.start,
            chunks,
            epochs,
            aborted: self.aborted,
            producers,
            fingerprint: last.as_ref().and_then(fingerprint),
            has_gaps,
            newest_marker,
        })
    }

    /// Checks the fields that no checksum covers, because the upload may become the only copy. `stray_epoch` describes
    /// a batch whose epoch is not the checkpoint's, until its successor differs from the checkpoint in the same way.
    fn check_unprotected(
        &self,
        position: u64,
        last: Option<&Header>,
        header: &Header,
        stray_epoch: &mut Option<String>,
    ) -> Result<(), Error> {
        let (Header { base_offset, leader_epoch, .. }, epochs) = (*header, &self.epochs.all);
        let corrupt = |why| self.corrupt(position, why);
        order::check_offsets(header, last.map_or(self.offsets.start, Header::next_offset)..self.offsets.end)
            .map_err(corrupt)?;
        let is_unexpected = epochs.contradicts(base_offset, leader_epoch);
        let is_confirmed = last.is_some_and(|last| order::confirms_epoch(last, leader_epoch, epochs));
        if let Some(why) = stray_epoch.take().filter(|_| !is_confirmed || !is_unexpected) {
            return Err(corrupt(why));
        }
        *stray_epoch = (is_unexpected && !is_confirmed).then(|| unexpected_epoch(base_offset, leader_epoch));
        self.epochs.check(header).map_err(corrupt)
    }

    /// Reads `chunk_bytes`, or one batch if that is larger. Returns false if no whole batch is left.
    fn read_chunk(&self, position: u64, chunk_bytes: u32, buffer: &mut Vec<u8>) -> Result<bool, Error> {
        let left = usize::try_from(self.positions.end - position).unwrap_or(usize::MAX);
        if left < HEADER_BYTES {
            return Ok(false);
        }
        let mut head = [0; HEADER_BYTES];
        self.file.read_at(position, &mut head)?;
        let first = Header::parse(&head).map_err(|why| self.corrupt(position, why.to_string()))?.size_bytes();
        if first > left {
            return Ok(false);
        }
        buffer.resize(left.min(chunk_bytes as usize).max(first), 0);
        let read = self.file.read_at(position, buffer)?;
        buffer.truncate(read);
        Ok(read >= first)
    }

    fn summarize(
        &self,
        position: u64,
        buffer: &[u8],
        producers: &mut ProducerReplay,
        epochs: &mut Vec<(LeaderEpoch, Offset)>,
    ) -> Result<ChunkSummary, Error> {
        let (mut end, mut max_timestamp, mut bytes) = (Offset::NONE, Timestamp::NONE, 0);
        for (header, batch) in Batches::new(buffer).map_while(Result::ok) {
            if !record::crc_matches(batch) {
                return Err(self.corrupt(position + bytes as u64, "checksum mismatch".to_owned()));
            }
            if epochs.last().is_none_or(|(epoch, _)| *epoch < header.leader_epoch) {
                epochs.push((header.leader_epoch, header.base_offset));
            }
            producers.apply(&header, batch);
            (end, max_timestamp, bytes) =
                (header.next_offset(), max_timestamp.max(header.max_timestamp), bytes + batch.len());
        }
        let crc = record::crc32c(&buffer[..bytes]);
        Ok(ChunkSummary { end, bytes: u32::try_from(bytes).expect("a segment is below 4 GiB"), max_timestamp, crc })
    }

    fn corrupt(&self, position: u64, why: String) -> Error {
        Error::Corrupt { path: self.path.clone(), position, why }
    }
}
