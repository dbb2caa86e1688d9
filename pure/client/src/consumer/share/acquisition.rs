//! Decodes the records that one fetch acquired in one partition.
//!
//! A response carries whole batches, which can include records that other members hold. Only acquired offsets are
//! returned. Acquired offsets without a record, such as transaction markers, must be acknowledged as gaps.

use super::Source;
use super::acknowledgements::{AcknowledgeType, OffsetRange};
use crate::consumer::buffer::shared;
use crate::consumer::{ConsumedRecord, TopicPartition};
use bytes::Bytes;
use record::{Batches, Header, Records};
use std::collections::VecDeque;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use types::{ErrorCode, Instant, Offset};
use wire::share_fetch_response::AcquiredRecords;

/// Acquired offsets that the application will not receive.
#[derive(Debug, Default)]
pub struct Skipped {
    /// Gaps, and releases of unreadable records.
    pub ranges: Vec<OffsetRange>,
    /// The first unreadable offset, and the reason.
    pub unreadable: Option<(Offset, ErrorCode)>,
}

#[derive(Clone, Copy, Debug)]
struct Acquired {
    first: Offset,
    last: Offset,
    delivery_count: u16,
}

struct OpenBatch {
    header: Header,
    body: Bytes,
    records: Records<'static>,
}

/// Locked records that no poll has returned yet.
pub struct Acquisition {
    pub source: Source,
    pub partition: TopicPartition,
    pub expires_at: Instant,
    /// `None` while a renewal is in flight, and after one has failed.
    pub renew_at: Option<Instant>,
    /// Ascending and disjoint. Begins with the offset of `next`.
    acquired: VecDeque<Acquired>,
    next: Option<ConsumedRecord>,
    open: Option<OpenBatch>,
    unopened: Bytes,
    check_crcs: bool,
}

impl std::fmt::Debug for Acquisition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Acquisition({:?}, {:?})", self.partition, self.acquired)
    }
}

impl Acquisition {
    /// Call `set_lock` and `advance` before taking records. Invalid and overlapping ranges are ignored.
    pub fn new(
        source: Source,
        partition: TopicPartition,
        batches: Bytes,
        ranges: &[AcquiredRecords],
        check_crcs: bool,
    ) -> Acquisition {
        let mut ranges: Vec<&AcquiredRecords> = ranges.iter().collect();
        ranges.sort_by_key(|range| range.first_offset);
        let mut acquired = VecDeque::<Acquired>::new();
        for range in ranges {
            let first = Offset(range.first_offset).max(acquired.back().map_or(Offset::ZERO, |back| back.last.next()));
            if (first.0..i64::MAX).contains(&range.last_offset) {
                let delivery_count = u16::try_from(range.delivery_count).unwrap_or(0);
                acquired.push_back(Acquired { first, last: Offset(range.last_offset), delivery_count });
            }
        }
        Acquisition {
            source,
            partition,
            expires_at: Instant(u64::MAX),
            renew_at: None,
            acquired,
            next: None,
            open: None,
            unopened: batches,
            check_crcs,
        }
    }

    /// Renewing halfway leaves the application at least half of the lock duration for every record.
    pub fn set_lock(&mut self, locked_at: Instant, duration_ms: u64) {
        self.expires_at = locked_at.plus_ms(duration_ms);
        self.renew_at = Some(locked_at.plus_ms(duration_ms.div_ceil(2)));
    }

    pub fn is_empty(&self) -> bool {
        self.acquired.is_empty()
    }

    /// The number of remaining offsets, including gaps that have not been found yet.
    pub fn offset_count(&self) -> u64 {
        self.acquired.iter().map(|range| range.last.minus(range.first).unsigned_abs() + 1).sum()
    }

    /// Acknowledgements for all remaining offsets.
    pub fn remaining(&self, kind: AcknowledgeType) -> Vec<OffsetRange> {
        self.acquired
            .iter()
            .map(|range| OffsetRange { first: range.first, last: range.last, kind: Some(kind) })
            .collect()
    }

    /// Returns the next record and its delivery count.
    pub fn take(&mut self, skipped: &mut Skipped) -> Option<(ConsumedRecord, u16)> {
        let record = self.next.take()?;
        let range = self.acquired.front_mut()?;
        let delivery_count = range.delivery_count;
        range.first = range.first.next();
        if range.first > range.last {
            self.acquired.pop_front();
        }
        self.advance(skipped);
        Some((record, delivery_count))
    }

    /// Decodes up to the next acquired record, so that a non-empty acquisition always has one to return.
    pub fn advance(&mut self, skipped: &mut Skipped) {
        while self.next.is_none()
            && let Some(wanted) = self.acquired.front().map(|range| range.first)
        {
            let Some(open) = &mut self.open else {
                self.open_batch(wanted, skipped);
                continue;
            };
            let batch_last = open.header.last_offset();
            match open.records.next_record() {
                Ok(Some(record)) if record.offset < wanted => {}
                Ok(Some(record)) => {
                    let record = shared(&record, &open.header, &open.body);
                    self.skip_through(record.offset.plus(-1), None, skipped);
                    let is_acquired = self.acquired.front().is_some_and(|range| range.first == record.offset);
                    self.next = is_acquired.then_some(record);
                }
                Ok(None) => self.open = None,
                Err(invalid) => self.release_through(batch_last, invalid.code(), skipped),
            }
        }
    }

    fn open_batch(&mut self, wanted: Offset, skipped: &mut Skipped) {
        let (header, length) = match Batches::new(&self.unopened).next() {
            Some(Ok((header, batch))) => (header, batch.len()),
            None => return self.skip_through(Offset(i64::MAX), None, skipped),
            // Acknowledging these offsets as gaps would discard records that may exist.
            Some(Err(_)) => return self.release_through(Offset(i64::MAX), ErrorCode::CORRUPT_MESSAGE, skipped),
        };
        let batch = self.unopened.split_to(length);
        if self.check_crcs && !record::crc_matches(&batch) {
            // The batch's own last offset is covered by the checksum, but the next batch's base offset is not.
            let next = Batches::new(&self.unopened).next().and_then(Result::ok);
            let last = next.map_or(i64::MAX, |(next, _)| next.base_offset.0.saturating_sub(1));
            return self.release_through(Offset(last), ErrorCode::CORRUPT_MESSAGE, skipped);
        }
        if header.last_offset() < wanted || header.attributes.is_control() {
            return;
        }
        match record::shared_records(&batch, DECOMPRESSED_BATCH_BYTES_MAX) {
            Ok((body, records)) => self.open = Some(OpenBatch { header, body, records }),
            Err(invalid) => self.release_through(header.last_offset(), invalid.code(), skipped),
        }
    }

    /// Gives up an unreadable batch. Another member may be able to read it, and the delivery count limit ends the
    /// attempts otherwise.
    fn release_through(&mut self, last: Offset, code: ErrorCode, skipped: &mut Skipped) {
        self.open = None;
        if let Some(range) = self.acquired.front().filter(|range| range.first <= last) {
            skipped.unreadable.get_or_insert((range.first, code));
        }
        self.skip_through(last, Some(AcknowledgeType::Release), skipped);
    }

    fn skip_through(&mut self, last: Offset, kind: Option<AcknowledgeType>, skipped: &mut Skipped) {
        while let Some(range) = self.acquired.front_mut().filter(|range| range.first <= last) {
            skipped.ranges.push(OffsetRange { first: range.first, last: range.last.min(last), kind });
            if last < range.last {
                range.first = last.next();
            } else {
                self.acquired.pop_front();
            }
        }
    }
}
