//! Scans the offsets and timestamps of a batch's records. It skips keys and values, and holds one decompressed chunk at
//! a time.

use crate::decompress::Decompressor;
use crate::record::{Frame, fields, frame};
use crate::varint::Cursor;
use crate::{Header, Invalid};
use std::ops::ControlFlow;
use types::{Offset, Timestamp};

/// The fields of a record that a scan reports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordSummary {
    pub offset_delta: i32,
    pub timestamp: Timestamp,
    pub has_key: bool,
}

/// Visits the records of a batch in order until `visit` breaks, and returns the number of uncompressed bytes read. A
/// complete scan verifies the record count, the format of each record, increasing offsets, and that no bytes follow.
#[inline]
pub(crate) fn scan(
    header: &Header,
    body: &[u8],
    visit: impl FnMut(RecordSummary) -> ControlFlow<()>,
) -> Result<u64, Invalid> {
    scan_checked(header, body, |_| Ok(()), visit)
}

/// As `scan`. `check_size` gets the length of each record before the rest of it is decompressed.
#[inline]
pub(crate) fn scan_checked(
    header: &Header,
    body: &[u8],
    check_size: impl Fn(usize) -> Result<(), Invalid>,
    mut visit: impl FnMut(RecordSummary) -> ControlFlow<()>,
) -> Result<u64, Invalid> {
    let mut pieces = Decompressor::new(header.attributes.codec()?, body, usize::MAX)?;
    let mut order = Order::of(header);
    while order.index < header.record_count {
        if pieces.held().is_empty() && !pieces.refill()? {
            return Err(order.bad());
        }
        let held = pieces.held();
        let mut rest = held;
        // Most records lie within one chunk.
        while order.index < header.record_count
            && let Frame::Whole { start, end } = frame(rest)
        {
            check_size(end - start)?;
            let fields = fields(&rest[start..end]).ok_or(order.bad())?;
            let summary = order.next(fields.offset_delta, fields.timestamp_delta, fields.key.is_some())?;
            if visit(summary).is_break() {
                return Ok(pieces.read_bytes());
            }
            rest = &rest[end..];
        }
        let consumed = held.len() - rest.len();
        pieces.consume(consumed);
        if order.index < header.record_count && !pieces.held().is_empty() {
            let mut crossing = Crossing { pieces: &mut pieces, left: usize::MAX, bad: order.bad() };
            check_size(crossing.length()?)?;
            let (offset_delta, timestamp_delta, has_key) = crossing.record()?;
            if visit(order.next(offset_delta, timestamp_delta, has_key)?).is_break() {
                return Ok(pieces.read_bytes());
            }
        }
    }
    match !pieces.held().is_empty() || pieces.refill()? {
        true => Err(Invalid::Trailing),
        false => Ok(pieces.read_bytes()),
    }
}

/// Resolves each record's timestamp delta, and checks that the offsets increase within the batch's range.
struct Order {
    index: i32,
    /// The minimum offset delta of the next record: offsets must increase.
    next_delta: i32,
    last_delta: i32,
    base_timestamp: Timestamp,
    append_time: Option<Timestamp>,
}

impl Order {
    fn of(header: &Header) -> Order {
        let (last_delta, base_timestamp) = (header.last_offset_delta, header.base_timestamp);
        Order { index: 0, next_delta: 0, last_delta, base_timestamp, append_time: header.append_time() }
    }

    fn bad(&self) -> Invalid {
        Invalid::BadRecord { index: self.index }
    }

    #[inline(always)]
    fn next(&mut self, offset_delta: i32, timestamp_delta: i64, has_key: bool) -> Result<RecordSummary, Invalid> {
        if offset_delta < self.next_delta || offset_delta > self.last_delta {
            return Err(self.bad());
        }
        self.next_delta = offset_delta.saturating_add(1);
        self.index += 1;
        let create_time = Timestamp(self.base_timestamp.0.wrapping_add(timestamp_delta));
        Ok(RecordSummary { offset_delta, timestamp: self.append_time.unwrap_or(create_time), has_key })
    }
}

/// Reads a record that spans several chunks.
struct Crossing<'p, 'a> {
    pieces: &'p mut Decompressor<'a>,
    /// The unread bytes of the record.
    left: usize,
    bad: Invalid,
}

impl Crossing<'_, '_> {
    fn length(&mut self) -> Result<usize, Invalid> {
        let length = self.varint()?;
        self.left = usize::try_from(length).map_err(|_| self.bad)?;
        Ok(self.left)
    }

    /// Reads what follows the length.
    fn record(&mut self) -> Result<(i32, i64, bool), Invalid> {
        self.skip(1)?;
        let timestamp_delta = self.varlong()?;
        let offset_delta = self.varint()?;
        let has_key = self.field()?;
        self.field()?;
        let headers = self.varint()?;
        if headers < 0 {
            return Err(self.bad);
        }
        // The record's length bounds a hostile count.
        for _ in 0..headers {
            if !self.field()? {
                return Err(self.bad);
            }
            self.field()?;
        }
        if self.left == 0 { Ok((offset_delta, timestamp_delta, has_key)) } else { Err(self.bad) }
    }

    /// Skips a length-prefixed field. Returns false if it is null.
    fn field(&mut self) -> Result<bool, Invalid> {
        match self.varint()? {
            -1 => Ok(false),
            length => self.skip(usize::try_from(length).map_err(|_| self.bad)?).map(|()| true),
        }
    }

    fn skip(&mut self, mut count: usize) -> Result<(), Invalid> {
        self.left = self.left.checked_sub(count).ok_or(self.bad)?;
        while count > 0 {
            let here = self.held()?.len().min(count);
            self.pieces.consume(here);
            count -= here;
        }
        Ok(())
    }

    /// The unread part of the current chunk, or the next chunk.
    fn held(&mut self) -> Result<&[u8], Invalid> {
        if self.pieces.held().is_empty() && !self.pieces.refill()? {
            return Err(self.bad);
        }
        Ok(self.pieces.held())
    }

    fn varint(&mut self) -> Result<i32, Invalid> {
        i32::try_from(self.varlong()?).map_err(|_| self.bad)
    }

    fn varlong(&mut self) -> Result<i64, Invalid> {
        let mut bytes = [0; 10];
        for byte in &mut bytes {
            *byte = self.held()?[0];
            self.skip(1)?;
            if *byte < 0x80 {
                break;
            }
        }
        Cursor { rest: &bytes }.varlong().ok_or(self.bad)
    }
}

/// The first record from `start` on whose timestamp is `timestamp` or later, in one whole batch.
pub fn first_at(batch: &[u8], timestamp: Timestamp, start: Offset) -> Result<Option<(Offset, Timestamp)>, Invalid> {
    let (header, body) = Header::split(batch)?;
    let mut found = None;
    scan(&header, body, |record| {
        let offset = header.base_offset.plus(i64::from(record.offset_delta));
        if record.timestamp >= timestamp && offset >= start {
            found = Some((offset, record.timestamp));
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

/// The largest timestamp of the records from `start` on, in one whole batch.
pub fn largest_from(batch: &[u8], start: Offset) -> Result<Option<Timestamp>, Invalid> {
    let ((header, body), mut largest) = (Header::split(batch)?, None);
    scan(&header, body, |record| {
        let is_retained = header.base_offset.plus(i64::from(record.offset_delta)) >= start;
        largest = largest.max(is_retained.then_some(record.timestamp));
        ControlFlow::Continue(())
    })?;
    Ok(largest)
}

/// Scans every record of one complete batch, and returns their uncompressed size.
pub fn plain_bytes(batch: &[u8]) -> Result<u64, Invalid> {
    let (header, body) = Header::split(batch)?;
    scan(&header, body, |_| ControlFlow::Continue(()))
}
