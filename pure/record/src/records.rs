//! Iterates over the records of a batch, decompressing on demand.

use crate::decompress::Decompressor;
use crate::record::{Fields, Frame, abridged_fields, fields, frame};
use crate::varint::Cursor;
use crate::{Codec, HEADER_BYTES, Header, Invalid, Record, codec};
use bytes::Bytes;
use types::{Offset, Timestamp};

/// Returns a reader for the records of one complete batch. It decompresses on demand, and at most `limit_bytes`.
pub fn records(batch: &[u8], limit_bytes: usize) -> Result<Records<'_>, Invalid> {
    let (header, body) = Header::split(batch)?;
    Records::new(&header, body, limit_bytes)
}

/// Like [`records`], but the reader owns its data. Also returns the buffer, decompressed if necessary, that keys and
/// values are slices of.
pub fn shared_records(batch: &Bytes, limit_bytes: usize) -> Result<(Bytes, Records<'static>), Invalid> {
    let (header, body) = Header::split(batch)?;
    let body = match header.attributes.codec()? {
        Codec::None => batch.slice(HEADER_BYTES..HEADER_BYTES + body.len()),
        codec => Bytes::from(codec::decompress(codec, body, limit_bytes)?),
    };
    Ok((body.clone(), Records::from(&header, Source::Shared { body, position: 0 })))
}

/// Reads the records of one batch in order. A record borrows from the reader, because compressed records pass through a
/// bounded window.
pub struct Records<'a> {
    source: Source<'a>,
    base_offset: Offset,
    last_offset_delta: i32,
    /// The minimum offset delta of the next record: offsets must increase.
    next_delta: i32,
    base_timestamp: Timestamp,
    /// The timestamp of all records, with `LogAppendTime`.
    append_time: Option<Timestamp>,
    index: i32,
    count: i32,
}

impl<'a> Records<'a> {
    pub(crate) fn new(header: &Header, body: &'a [u8], limit_bytes: usize) -> Result<Records<'a>, Invalid> {
        let source = match header.attributes.codec()? {
            Codec::None => Source::Plain(body),
            codec => Source::Stream(Stream::new(codec, body, limit_bytes)?),
        };
        Ok(Records::from(header, source))
    }

    fn from(header: &Header, source: Source<'a>) -> Records<'a> {
        Records {
            source,
            base_offset: header.base_offset,
            last_offset_delta: header.last_offset_delta,
            next_delta: 0,
            base_timestamp: header.base_timestamp,
            append_time: header.append_time(),
            index: 0,
            count: header.record_count,
        }
    }

    /// The number of unread records, according to the header.
    #[must_use]
    pub fn remaining(&self) -> i32 {
        self.count - self.index
    }

    /// The next record; `None` after the last one, unless bytes are left over. An error is final.
    #[inline]
    pub fn next_record(&mut self) -> Result<Option<Record<'_>>, Invalid> {
        self.next_with(|source, bad| fields(source.next_frame(bad)?).ok_or(bad))
    }

    /// As `next_record`, but does not hold a compressed record above 1 MiB: its headers are left out, and its value is empty
    /// unless it is null. Also returns how many bytes that leaves out. Do not mix the two methods.
    pub fn next_abridged(&mut self) -> Result<Option<(Record<'_>, usize)>, Invalid> {
        self.read_omitted(|_| {})?;
        let mut omitted = 0;
        let record = self.next_with(|source, bad| match source {
            Source::Stream(stream) => stream.next_abridged(bad, &mut omitted),
            Source::Plain(_) | Source::Shared { .. } => fields(source.next_frame(bad)?).ok_or(bad),
        })?;
        Ok(record.map(|record| (record, omitted)))
    }

    /// Passes the bytes that `next_abridged` has left out to `visit`.
    pub(crate) fn read_omitted(&mut self, mut visit: impl FnMut(&[u8])) -> Result<(), Invalid> {
        let Source::Stream(stream) = &mut self.source else { return Ok(()) };
        while stream.omitted > 0 {
            if stream.start == stream.end && !stream.fill()? {
                return Err(Invalid::BadRecord { index: self.index - 1 });
            }
            let count = stream.omitted.min(stream.end - stream.start);
            visit(&stream.window[stream.start..][..count]);
            (stream.start, stream.omitted) = (stream.start + count, stream.omitted - count);
        }
        Ok(())
    }

    #[inline(always)]
    fn next_with<'r>(
        &'r mut self,
        read: impl FnOnce(&'r mut Source<'a>, Invalid) -> Result<Fields<'r>, Invalid>,
    ) -> Result<Option<Record<'r>>, Invalid> {
        let index = self.index;
        if index == self.count {
            self.source.finish()?;
            return Ok(None);
        }
        self.index += 1;
        let bad = Invalid::BadRecord { index };
        let fields = read(&mut self.source, bad)?;
        if fields.offset_delta < self.next_delta || fields.offset_delta > self.last_offset_delta {
            return Err(bad);
        }
        self.next_delta = fields.offset_delta.saturating_add(1);
        Ok(Some(Record {
            offset: Offset(self.base_offset.0 + i64::from(fields.offset_delta)),
            timestamp: match self.append_time {
                None => Timestamp(self.base_timestamp.0.wrapping_add(fields.timestamp_delta)),
                Some(time) => time,
            },
            key: fields.key,
            value: fields.value,
            headers: fields.headers,
        }))
    }
}

enum Source<'a> {
    Plain(&'a [u8]),
    Shared { body: Bytes, position: usize },
    Stream(Stream<'a>),
}

impl Source<'_> {
    #[inline(always)]
    fn next_frame(&mut self, bad: Invalid) -> Result<&[u8], Invalid> {
        match self {
            Source::Plain(rest) => {
                let Frame::Whole { start, end } = frame(rest) else { return Err(bad) };
                let (record, tail) = rest.split_at(end);
                *rest = tail;
                Ok(&record[start..])
            }
            Source::Shared { body, position } => {
                let first = *position;
                let Frame::Whole { start, end } = frame(&body[first..]) else { return Err(bad) };
                *position = first + end;
                Ok(&body[first + start..first + end])
            }
            Source::Stream(stream) => stream.next_frame(bad),
        }
    }

    fn finish(&mut self) -> Result<(), Invalid> {
        let done = match self {
            Source::Plain(rest) => rest.is_empty(),
            Source::Shared { body, position } => *position == body.len(),
            Source::Stream(stream) => stream.start == stream.end && !stream.fill()?,
        };
        if done { Ok(()) } else { Err(Invalid::Trailing) }
    }
}

/// The initial size of the decompression window. It doubles only when one record fills it.
const WINDOW_BYTES: usize = 16 << 10;
/// `Records::next_abridged` holds a record of up to this size.
const WHOLE_BYTES_MAX: usize = 1 << 20;

/// Decompressed bytes that pass through a window.
struct Stream<'a> {
    pieces: Decompressor<'a>,
    limit_bytes: usize,
    /// The number of bytes that may still be decompressed.
    left: usize,
    window: Vec<u8>,
    start: usize,
    end: usize,
    /// The unread rest of an abridged record.
    omitted: usize,
}

impl<'a> Stream<'a> {
    fn new(codec: Codec, body: &'a [u8], limit_bytes: usize) -> Result<Stream<'a>, Invalid> {
        let pieces = Decompressor::new(codec, body, limit_bytes)?;
        let window = vec![0; WINDOW_BYTES];
        Ok(Stream { pieces, limit_bytes, left: limit_bytes, window, start: 0, end: 0, omitted: 0 })
    }

    fn next_frame(&mut self, bad: Invalid) -> Result<&[u8], Invalid> {
        loop {
            match frame(&self.window[self.start..self.end]) {
                Frame::Whole { start, end } => {
                    let first = self.start;
                    self.start += end;
                    return Ok(&self.window[first + start..first + end]);
                }
                Frame::Bad => return Err(bad),
                // A length beyond the limit is known to fail before all of it is decompressed.
                Frame::Short { needed } if needed > self.limit_bytes => {
                    return Err(Invalid::TooLarge { limit_bytes: self.limit_bytes });
                }
                Frame::Short { .. } => {
                    if !self.fill()? {
                        return Err(bad);
                    }
                }
            }
        }
    }

    fn next_abridged(&mut self, bad: Invalid, omitted: &mut usize) -> Result<Fields<'_>, Invalid> {
        while let Frame::Short { needed } = frame(&self.window[self.start..self.end]) {
            let mut cursor = Cursor { rest: &self.window[self.start..self.end] };
            if needed > WHOLE_BYTES_MAX
                && cursor.varint().is_some()
                && let Some((_, used)) = abridged_fields(cursor.rest)
            {
                let first = self.end - cursor.rest.len();
                *omitted = needed - (first + used - self.start);
                (self.start, self.omitted) = (first + used, *omitted);
                return abridged_fields(&self.window[first..self.end]).map(|(fields, _)| fields).ok_or(bad);
            }
            if !self.fill()? {
                return Err(bad);
            }
        }
        fields(self.next_frame(bad)?).ok_or(bad)
    }

    /// Decompresses more; returns false at the end. The window grows only when data has filled it, never because of a
    /// declared length.
    fn fill(&mut self) -> Result<bool, Invalid> {
        self.window.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        if self.end == self.window.len() {
            self.window.resize(self.window.len() * 2, 0);
        }
        if self.pieces.held().is_empty() {
            if !self.pieces.refill()? {
                return Ok(false);
            }
            let too_large = Invalid::TooLarge { limit_bytes: self.limit_bytes };
            self.left = self.left.checked_sub(self.pieces.held().len()).ok_or(too_large)?;
        }
        let held = self.pieces.held();
        let count = held.len().min(self.window.len() - self.end);
        self.window[self.end..self.end + count].copy_from_slice(&held[..count]);
        self.pieces.consume(count);
        self.end += count;
        Ok(true)
    }
}
