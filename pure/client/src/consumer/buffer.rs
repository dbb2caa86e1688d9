//! Buffers one partition's fetched batches and decodes them as they are polled.
//!
//! Verifies checksums, decompresses, and skips control batches and aborted transactions.

use bytes::Bytes;
use record::{Batches, EndTransaction, Header, Invalid, Records, TimestampType};
use std::collections::{BTreeSet, VecDeque};
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{ErrorCode, Instant, LeaderEpoch, Offset, ProducerId, Text, Timestamp};

/// A consumed record. Its key, value and headers share the fetch buffer and keep all of it alive, so copy those that
/// you retain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The offset in its partition.
    pub offset: Offset,
    /// Milliseconds since the Unix epoch.
    pub timestamp: Timestamp,
    /// Whether the producer or the broker set the timestamp.
    pub timestamp_type: TimestampType,
    /// The epoch of the leader that appended it.
    pub leader_epoch: LeaderEpoch,
    /// The key, or `None` for null.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers in order. Names can repeat.
    pub headers: Vec<(Text, Option<Bytes>)>,
}

impl ConsumedRecord {
    /// Returns a copy that does not keep the fetch buffer alive.
    #[must_use]
    pub fn detached(&self) -> ConsumedRecord {
        let copy = |bytes: &Option<Bytes>| bytes.as_deref().map(Bytes::copy_from_slice);
        let headers = self.headers.iter().map(|(name, value)| (name.detached(), copy(value))).collect();
        ConsumedRecord { key: copy(&self.key), value: copy(&self.value), headers, ..*self }
    }

    /// Returns the memory of such a copy.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let part = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let header = |header: &(Text, Option<Bytes>)| size_of_val(header) + header.0.len() + part(&header.1);
        size_of_val(self) + part(&self.key) + part(&self.value) + self.headers.iter().map(header).sum::<usize>()
    }
}

/// The offsets in a fetch response, and when its request was sent.
#[derive(Clone, Copy, Debug)]
pub struct Ends {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    pub asked_at: Instant,
}

/// The next offset to consume, and the leader epoch of the record before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub offset: Offset,
    pub epoch: LeaderEpoch,
}

/// The batch that is being read.
struct Open {
    batch: Bytes,
    body: Bytes,
    records: Records<'static>,
    header: Header,
}

/// A buffer as it was fetched.
struct Origin {
    start: Offset,
    records: Bytes,
    aborted: Option<Vec<(Offset, ProducerId)>>,
}

pub struct Buffer {
    /// `None` once it is detached or trimmed.
    origin: Option<Origin>,
    rest: Bytes,
    open: Option<Open>,
    /// The records that `trim` has left instead of batches.
    kept: VecDeque<ConsumedRecord>,
    /// The size of its own allocation, once it no longer shares the response's.
    detached_bytes: Option<usize>,
    /// The first offset and producer of each aborted transaction, in descending order. `None` for `read_uncommitted`.
    aborted: Option<Vec<(Offset, ProducerId)>>,
    aborting: BTreeSet<ProducerId>,
    check_crcs: bool,
    /// An error to report once the records before it have been returned.
    broken: Option<ErrorCode>,
    pub ends: Ends,
    /// The position of the next fetch.
    pub next: Position,
}

impl std::fmt::Debug for Buffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Buffer({} bytes to {:?})", self.waiting_bytes(), self.next)
    }
}

impl Buffer {
    /// Buffers the records that were fetched from `start`. Returns `None` if they contain no complete batch.
    pub fn new(
        records: Bytes,
        start: Offset,
        aborted: Option<Vec<(Offset, ProducerId)>>,
        check_crcs: bool,
        ends: Ends,
    ) -> Option<Buffer> {
        let last = Batches::new(&records).map_while(Result::ok).last().map(|(header, _)| header);
        // Data that does not start with a valid batch is reported when it is read, with its position.
        let is_invalid = matches!(Batches::new(&records).next(), Some(Err(error)) if !is_truncated(&error));
        let next = match last {
            Some(last) => Position { offset: last.next_offset(), epoch: last.leader_epoch },
            None if is_invalid => Position { offset: Offset::NONE, epoch: LeaderEpoch::NONE },
            None => return None,
        };
        let aborted = aborted.map(|mut list| {
            list.sort_unstable_by(|one, other| other.cmp(one));
            list
        });
        let aborting = BTreeSet::new();
        Some(Buffer {
            origin: Some(Origin { start, records: records.clone(), aborted: aborted.clone() }),
            rest: records,
            open: None,
            kept: VecDeque::new(),
            detached_bytes: None,
            aborted,
            aborting,
            check_crcs,
            broken: None,
            ends,
            next,
        })
    }

    /// The bytes of the batches that have not been decoded yet.
    pub fn waiting_bytes(&self) -> usize {
        self.rest.len()
    }

    /// Copies the unread batches, so that they do not keep the other partitions of their response alive.
    pub fn detach(&mut self) {
        if self.detached_bytes.is_none() {
            // The open batch is decoded again, which skips the records below the position.
            let open = self.open.take().map(|open| open.batch).unwrap_or_default();
            self.rest = [&open[..], &self.rest[..]].concat().into();
            (self.origin, self.detached_bytes) = (None, Some(self.rest.len()));
        }
    }

    /// Keeps about `bytes` of the records from `position`, and drops the rest. Returns whether there are any.
    pub fn trim(&mut self, mut position: Position, bytes: usize) -> bool {
        let (mut kept, mut kept_bytes, mut one) = (VecDeque::new(), 0, Vec::new());
        // An unreadable batch is reported when it has been fetched again.
        while kept_bytes < bytes
            && self.read(&mut position, 1, &mut one).is_ok()
            && let Some(record) = one.pop()
        {
            kept_bytes += record.size_bytes();
            self.next = Position { offset: record.offset.next(), epoch: record.leader_epoch };
            kept.push_back(record.detached());
        }
        (self.origin, self.rest, self.open, self.broken) = (None, Bytes::new(), None, None);
        (self.kept, self.detached_bytes) = (kept, Some(kept_bytes));
        self.is_trimmed()
    }

    pub fn can_restart(&self) -> bool {
        self.origin.is_some()
    }

    /// Makes all its records readable again, if it still has them. Returns the offset that they were fetched from.
    pub fn restart(&mut self) -> Option<Offset> {
        let Origin { start, records, aborted } = self.origin.as_ref()?;
        (self.rest, self.aborted) = (records.clone(), aborted.clone());
        (self.open, self.broken) = (None, None);
        self.aborting.clear();
        Some(*start)
    }

    /// Drops the batches below `offset`. Returns whether the buffer is exhausted.
    ///
    /// # Errors
    /// One of them, or the next, is not a valid record batch.
    pub fn skip_to(&mut self, offset: Offset) -> Result<bool, ErrorCode> {
        self.open.take_if(|open| open.header.next_offset() <= offset);
        self.kept.retain(|record| record.offset >= offset);
        self.read(&mut offset.into(), 0, &mut Vec::new())
    }

    pub fn is_trimmed(&self) -> bool {
        !self.kept.is_empty()
    }

    /// The memory of a detached buffer, including the batches that were read and the decompressed one.
    pub fn held_bytes(&self) -> usize {
        let decompressed = self.open.as_ref().map(|open| open.body.len().saturating_sub(open.batch.len()));
        self.detached_bytes.unwrap_or(self.rest.len()) + decompressed.unwrap_or(0)
    }

    pub fn largest_batch_bytes(&self) -> usize {
        Batches::new(&self.rest).map_while(Result::ok).map(|(_, batch)| batch.len()).max().unwrap_or(0)
    }

    /// Appends records from `position` until `out` holds `room`, and advances `position`. Returns whether the buffer is
    /// exhausted.
    ///
    /// # Errors
    /// The data at `position` is not a valid record batch.
    pub fn read(
        &mut self,
        position: &mut Position,
        room: usize,
        out: &mut Vec<ConsumedRecord>,
    ) -> Result<bool, ErrorCode> {
        loop {
            let step = match self.broken {
                Some(code) => Err(code),
                None => self.step(position, room, out),
            };
            match step {
                Ok(Step::Full) => return Ok(false),
                Ok(Step::End) => return Ok(true),
                Ok(Step::On) => {}
                Err(code) if out.is_empty() => return Err(code),
                Err(code) => {
                    self.broken = Some(code);
                    return Ok(false);
                }
            }
        }
    }

    /// Reads the rest of the current batch, or starts the next one.
    fn step(&mut self, position: &mut Position, room: usize, out: &mut Vec<ConsumedRecord>) -> Result<Step, ErrorCode> {
        if let Some(open) = &mut self.open {
            while out.len() < room {
                let Some(record) = open.records.next_record().map_err(|invalid| invalid.code())? else {
                    // Compaction may have removed the records at the end of the batch.
                    let after = Position { offset: open.header.next_offset(), epoch: open.header.leader_epoch };
                    if after.offset > position.offset {
                        *position = after;
                    }
                    self.open = None;
                    return Ok(Step::On);
                };
                if record.offset >= position.offset {
                    *position = Position { offset: record.offset.next(), epoch: open.header.leader_epoch };
                    out.push(shared(&record, &open.header, &open.body));
                }
            }
            return Ok(Step::Full);
        }
        while let Some(record) = self.kept.pop_front_if(|_| out.len() < room) {
            *position = Position { offset: record.offset.next(), epoch: record.leader_epoch };
            out.push(record);
        }
        if self.is_trimmed() {
            return Ok(Step::Full);
        }
        let (header, length) = match Batches::new(&self.rest).next() {
            None => return Ok(Step::End),
            // A response may end with a partial batch, which the next fetch returns in full.
            Some(Err(error)) if is_truncated(&error) => return Ok(Step::End),
            Some(Err(Invalid::BadMagic { magic: 0 | 1 })) if !has_batch_checksum(&self.rest) => {
                return Err(ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT);
            }
            Some(Err(_)) => return Err(ErrorCode::CORRUPT_MESSAGE),
            Some(Ok((header, batch))) => (header, batch.len()),
        };
        if self.check_crcs && !record::crc_matches(&self.rest[..length]) {
            return Err(ErrorCode::CORRUPT_MESSAGE);
        }
        let batch = self.rest.split_to(length);
        // Also for a batch that a seek has skipped, because it may end an aborted transaction.
        let is_hidden = self.is_hidden(&header, &batch)?;
        if header.next_offset() <= position.offset {
            return Ok(Step::On);
        }
        if is_hidden {
            *position = Position { offset: header.next_offset(), epoch: header.leader_epoch };
            return Ok(Step::On);
        }
        let opened = record::shared_records(&batch, DECOMPRESSED_BATCH_BYTES_MAX);
        let (body, records) = opened.map_err(|invalid| invalid.code())?;
        self.open = Some(Open { batch, body, records, header });
        Ok(Step::On)
    }

    /// Whether a batch is skipped: a control batch or, with `read_committed`, part of an aborted transaction.
    fn is_hidden(&mut self, header: &Header, batch: &[u8]) -> Result<bool, ErrorCode> {
        if let Some(aborted) = &mut self.aborted {
            while let Some((_, producer)) = aborted.pop_if(|(first, _)| *first <= header.last_offset()) {
                self.aborting.insert(producer);
            }
        }
        if header.attributes.is_control() {
            let mut records = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(|invalid| invalid.code())?;
            let marker = records.next_record().map_err(|invalid| invalid.code())?;
            if marker.and_then(|marker| EndTransaction::of(&marker)).is_some_and(|end| !end.commit) {
                self.aborting.remove(&header.producer_id);
            }
            return Ok(true);
        }
        Ok(header.attributes.is_transactional() && self.aborting.contains(&header.producer_id))
    }
}

enum Step {
    On,
    Full,
    End,
}

/// Whether `bytes` begin with a batch of the current format, whatever its magic says: the checksum does not cover that.
fn has_batch_checksum(bytes: &[u8]) -> bool {
    const LENGTH_END: usize = 12;
    let length = bytes[..LENGTH_END].last_chunk().map_or(0, |length| u32::from_be_bytes(*length));
    bytes.get(..LENGTH_END.saturating_add(length as usize)).is_some_and(record::crc_matches)
}

fn is_truncated(error: &Invalid) -> bool {
    matches!(error, Invalid::Truncated { .. })
}

/// Converts a decoded record without copying its bytes out of `body`.
pub(super) fn shared(record: &record::Record<'_>, header: &Header, body: &Bytes) -> ConsumedRecord {
    let slice = |bytes: &[u8]| body.slice_ref(bytes);
    let name = |bytes: &[u8]| {
        Text::from_bytes(slice(bytes)).unwrap_or_else(|_| Text::from(String::from_utf8_lossy(bytes).as_ref()))
    };
    ConsumedRecord {
        offset: record.offset,
        timestamp: record.timestamp,
        timestamp_type: header.attributes.timestamp_type(),
        leader_epoch: header.leader_epoch,
        key: record.key.map(slice),
        value: record.value.map(slice),
        headers: record.headers.map(|(key, value)| (name(key), value.map(slice))).collect(),
    }
}
