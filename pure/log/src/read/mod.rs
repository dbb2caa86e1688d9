//! Resolves an offset range to a file range, and verifies it for the readers that act on its headers.

pub(crate) mod load;
mod timestamps;
pub(crate) mod unread;

use crate::disk::DiskFile;
use crate::epochs::unexpected_epoch;
use crate::error::Error;
use crate::log::Log;
use crate::range::{FileRange, Range};
use crate::segment::batches::{BatchReader, read_batch};
use crate::segment::scan::{Found, Stop};
use crate::segment::{PartitionDir, first_batch, log_path, order};
use record::{Header, Invalid};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::{Instant, Offset};

/// This many of a segment's last bytes are assumed to be in the page cache, without checking, if they have just been written.
const SURELY_CACHED_BYTES: u32 = 4 << 20;

impl Log {
    /// The batches of one segment within `range`; `None` if there are none yet.
    pub fn read(&mut self, range: &Range) -> Result<Option<FileRange>, Error> {
        if range.from < self.start || range.from > self.end {
            return Err(Error::OutOfRange { asked: range.from, start: self.start, end: self.end });
        }
        let upper = range.upper.min(self.end);
        if range.from >= upper {
            return Ok(None);
        }
        if range.from < self.segments[0].base {
            return self.read_remote(&Range { upper: upper.min(self.segments[0].base), ..*range });
        }
        let Some((at, position, batch_end)) = self.locate(range.from)? else { return Ok(None) };
        let intact_end = self.segments[at].intact_end(position);
        let limit = self.limit(at, upper)?.min(intact_end);
        if position >= limit {
            return Ok(None);
        }
        let available = limit - position;
        let first = batch_end - position;
        let length = if available <= range.max_bytes {
            available
        } else if range.max_bytes <= first {
            if first > range.max_bytes && !range.min_one_batch {
                return Ok(None);
            }
            first
        } else {
            self.whole_batches(at, position, range.max_bytes)?.max(first)
        };
        let file = self.file(at)?;
        let (now, segment) = (self.used_at(), &mut self.segments[at]);
        let is_tail = segment.bytes - position <= SURELY_CACHED_BYTES;
        types::mark!("recent-records-in-doubt", is_tail && file.is_in_doubt());
        let is_new = is_tail && segment.recent.is_new(now, position) && !file.is_in_doubt();
        let cached = is_new || file.is_cached(u64::from(position), u64::from(length));
        if !cached {
            segment.recent.note_eviction(&file, segment.bytes);
        }
        let is_recent = cached && segment.recent.covers(now, position);
        Ok(Some(FileRange {
            file,
            position: u64::from(position),
            length,
            first_length: first,
            ready_length: available.min(range.max_bytes).max(first),
            is_sealed: at + 1 < self.segments.len() && limit == intact_end,
            cached,
            unverified: (!is_recent).then(|| Arc::new(self.expected(range.from, at, position))),
        }))
    }

    /// Visits the position and header of each whole batch of `piece`, the result of a read at offset `from`, after verifying its checksum.
    pub fn visit_headers(
        &self,
        from: Offset,
        piece: &FileRange,
        visit: &mut dyn FnMut(u64, &Header) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let start = u32::try_from(piece.position).expect("a segment is below 4 GiB");
        let mut reader = BatchReader::of_part(&piece.file, start, start + piece.length);
        loop {
            let position = reader.position();
            match reader.next() {
                Ok(Some((header, _))) if visit(u64::from(position), &header).is_continue() => {}
                Ok(_) => return Ok(()),
                // The size limit of the read may cut off any batch but the first.
                Err(Stop::Bad { position, why: Invalid::Truncated { .. } }) if position > start => return Ok(()),
                Err(stop) => return Err(stop.into_error(|| self.segment_path(from))),
            }
        }
    }

    /// Verifies the base offset of the first batch of `piece`, the result of a read at offset `from`.
    pub fn check_base_offset(&mut self, from: Offset, piece: &FileRange) -> Result<(), Error> {
        self.check_length(from)?;
        let mut bytes = [0; 8];
        piece.file.read_at(piece.position, &mut bytes)?;
        if i64::from_be_bytes(bytes) == from.0 || self.is_remote(from) {
            return Ok(());
        }
        let found = self.seek(from)?;
        self.check_around(from, found)
    }

    /// Verifies that the segment of `offset` has not shrunk. Whole batches that it has lost would pass for a gap.
    pub fn check_length(&mut self, offset: Offset) -> Result<(), Error> {
        let at = self.segment_of(offset);
        let bytes = self.segments[at].bytes;
        let length = if bytes == 0 || self.is_remote(offset) { bytes.into() } else { self.file(at)?.length()? };
        if length >= bytes.into() {
            return Ok(());
        }
        Err(self.corrupt(at, 0, format!("the file has {length} bytes instead of {bytes}")))
    }

    /// The offset after the last whole batch of `piece`, the result of a read at offset `from`.
    pub(crate) fn offset_after(&mut self, from: Offset, piece: &FileRange) -> Result<Offset, Error> {
        self.boundary_after(from, piece).map(|(last_end, next_base)| last_end.max(next_base))
    }

    /// Where the last whole batch of `piece` ends, and where the next one begins. If they overlap, either may be damaged.
    pub(crate) fn boundary_after(&mut self, from: Offset, piece: &FileRange) -> Result<(Offset, Offset), Error> {
        let Some((at, position, _)) = self.locate(from)? else { return Ok((from, from)) };
        let (segment, end) = (&self.segments[at], position + piece.length);
        if let Some(range) = segment.damaged().iter().find(|range| range.bytes.start == end) {
            return Ok((range.offsets.start, range.offsets.start));
        }
        if end == segment.bytes {
            let limit = self.segment_end(at);
            return Ok((limit, limit));
        }
        let dir = Self::partition_dir(&self.disk, &self.identity);
        // From a batch of the piece on, whose reader verifies it. Nothing verifies the base offset of the one after the piece.
        let last = segment.floor_offset(dir, |entry| entry.position <= end)?.map_or(0, |entry| entry.position);
        let indexed = segment.floor_offset(dir, |entry| entry.position < last)?.filter(|it| it.position > position);
        let mut scan = segment.scan(&piece.file, indexed.map_or(position, |entry| entry.position));
        let mut next = first_batch(dir, segment.base, &mut scan, indexed)?;
        let mut after = from;
        while let Some(found) = next {
            if found.end() > end {
                return Ok((after, found.header.base_offset));
            }
            after = found.header.next_offset();
            next = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, segment.base)))?;
        }
        Ok((self.end, self.end))
    }

    /// The first batch that ends at or after `offset`: its segment, its position, and where it ends.
    fn locate(&mut self, offset: Offset) -> Result<Option<(usize, u32, u32)>, Error> {
        let at = self.segment_of(offset);
        if at + 1 == self.segments.len()
            && let Some((position, end)) = self.locate_in_tail(offset)
        {
            return Ok(Some((at, position, end)));
        }
        Ok(self.seek_in_order(offset)?.map(|(at, found)| (at, found.position, found.end())))
    }

    /// Verifies the base offset and the leader epoch of the batch at `offset`, for a reader that copies the log. That reader can
    /// check each later batch against its neighbors, but not the first. Nor can it tell a segment of another log.
    pub fn check_first_batch(&mut self, now: Instant, offset: Offset) -> Result<(), Error> {
        if self.tail.is_recent(now, offset) { Ok(()) } else { self.check_stored_batch(offset) }
    }

    /// As `check_first_batch`, even if the batch has just been written.
    pub fn check_stored_batch(&mut self, offset: Offset) -> Result<(), Error> {
        if !(self.local_start_offset()..self.end).contains(&offset) {
            return Ok(());
        }
        let Some((at, found)) = self.seek_in_order(offset)? else { return Ok(()) };
        self.check_fingerprint(at)?;
        let Header { base_offset, leader_epoch, .. } = found.header;
        if !self.epochs.contradicts(base_offset, leader_epoch) {
            return Ok(());
        }
        self.epochs
            .check_known(self.own_epochs_from, &found.header)
            .map_err(|why| self.corrupt(at, found.position, why))?;
        let is_neighbor = |it: &Found| it.end() == found.position || it.position == found.end();
        let mut neighbors = self.batches_around(at, offset)?.into_iter().filter(is_neighbor).map(|it| it.header);
        if neighbors.any(|it| order::confirms_epoch(&it, leader_epoch, &self.epochs)) {
            return Ok(());
        }
        Err(self.corrupt(at, found.position, unexpected_epoch(base_offset, leader_epoch)))
    }

    /// Verifies the batches on both sides of each epoch change in `piece`, the result of a read at offset `from`. A reader that
    /// copies the log cannot tell that one of them has taken on the epoch of the other.
    pub fn check_epoch_changes(&mut self, from: Offset, piece: &FileRange) -> Result<(), Error> {
        if self.is_remote(from) || self.epochs.entries().last().is_none_or(|(_, start)| *start <= from) {
            return Ok(());
        }
        let within = from.plus(1)..self.offset_after(from, piece)?;
        let starts = self.epochs.entries().iter().map(|(_, start)| *start).filter(|start| within.contains(start));
        let offsets = Vec::from_iter(starts.flat_map(|start| [start.plus(-1), start]));
        offsets.into_iter().try_for_each(|offset| self.check_stored_batch(offset))
    }

    /// As `seek`. A damaged header looks like a gap that compaction left, so the batches around a gap are verified.
    pub(crate) fn seek_in_order(&mut self, offset: Offset) -> Result<Option<(usize, Found)>, Error> {
        let at = self.segment_of(offset);
        if self.segments[at].bytes > 0 {
            self.file(at)?;
        }
        let dir = Self::partition_dir(&self.disk, &self.identity);
        if let Some((found, after)) = self.segments[at].find_with_predecessor(dir, offset)?
            && found.header.base_offset <= offset
            && after.is_none_or(|after| after == found.header.base_offset)
        {
            return Ok(Some((at, found)));
        }
        let found = self.seek(offset)?;
        if offset < self.end {
            self.check_readable(offset..found.map_or(self.end, |(_, found)| found.header.base_offset))?;
            self.check_around(offset, found)?;
        }
        Ok(found)
    }

    /// As `seek_in_order`, for a decision that rests on the batch's header.
    pub(crate) fn seek_intact(&mut self, offset: Offset) -> Result<Option<Found>, Error> {
        let Some((at, found)) = self.seek_in_order(offset)? else { return Ok(None) };
        self.check_crc(at, &found).map(|()| Some(found))
    }

    pub(crate) fn check_crc(&mut self, at: usize, found: &Found) -> Result<(), Error> {
        if record::crc_matches(&read_batch(&self.file(at)?, found.position, &found.header)?) {
            return Ok(());
        }
        let why = format!("the checksum of the batch at offset {} does not match", found.header.base_offset);
        Err(self.corrupt(at, found.position, why))
    }

    /// `found` is the result of a seek to `offset`.
    fn check_around(&mut self, offset: Offset, found: Option<(usize, Found)>) -> Result<(), Error> {
        self.check_length(offset)?;
        let last = found.map_or(self.segments.len() - 1, |(last, _)| last);
        (self.segment_of(offset)..=last).try_for_each(|at| self.check_order(at, offset))
    }

    fn check_order(&mut self, at: usize, offset: Offset) -> Result<(), Error> {
        let limit = self.segment_end(at);
        let (mut after, batches) = (self.segments[at].base, self.batches_around(at, offset)?);
        // A wrong length or last offset of the batch before a gap would hide records.
        let is_gap = batches.iter().all(|it| !(it.header.base_offset..it.header.next_offset()).contains(&offset));
        if let Some(before) = batches.iter().rfind(|it| is_gap && it.header.next_offset() <= offset) {
            self.check_crc(at, before)?;
        }
        for found in batches {
            order::check_offsets(&found.header, after..limit).map_err(|why| self.corrupt(at, found.position, why))?;
            after = found.header.next_offset();
        }
        Ok(())
    }

    /// The batches of a segment from an index entry before `offset`, up to the successor of the first that ends after it.
    fn batches_around(&mut self, at: usize, offset: Offset) -> Result<Vec<Found>, Error> {
        if self.segments[at].bytes == 0 {
            return Ok(Vec::new());
        }
        let file = self.file(at)?;
        let (segment, dir) = (&self.segments[at], Self::partition_dir(&self.disk, &self.identity));
        let floor = segment.floor_offset(dir, |entry| segment.base.plus(entry.relative.into()) <= offset)?;
        let earlier = segment.floor_offset(dir, |entry| floor.is_some_and(|floor| entry.position < floor.position))?;
        let mut scan = segment.scan(&file, earlier.map_or(0, |entry| entry.position));
        let (mut batches, mut after) = (Vec::new(), segment.base);
        while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, segment.base)))? {
            batches.push(found);
            if after > offset.max(segment.base) {
                break;
            }
            after = found.header.next_offset();
        }
        Ok(batches)
    }

    pub(crate) fn corrupt(&self, at: usize, position: u32, why: String) -> Error {
        Self::partition_dir(&self.disk, &self.identity).corrupt(self.segments[at].base, position, why)
    }

    /// The first offset at or after `offset` that a batch covers, or the log end offset if there is none. Remote and
    /// damaged offsets count as present.
    pub fn next_batch(&mut self, offset: Offset) -> Result<Offset, Error> {
        if offset >= self.end || self.is_remote(offset) {
            return Ok(offset);
        }
        let intact = self.seek(offset)?.map_or(self.end, |(_, found)| found.header.base_offset.max(offset));
        Ok(self.damaged_within(offset..intact).next().map_or(intact, |damaged| damaged.start))
    }

    pub(crate) fn seek(&mut self, offset: Offset) -> Result<Option<(usize, Found)>, Error> {
        for at in self.segment_of(offset)..self.segments.len() {
            if let Some(found) = self.find(at, offset)? {
                return Ok(Some((at, found)));
            }
        }
        Ok(None)
    }

    pub(crate) fn find(&mut self, at: usize, offset: Offset) -> Result<Option<Found>, Error> {
        if self.segments[at].bytes == 0 {
            return Ok(None);
        }
        self.file(at)?;
        self.segments[at].find(PartitionDir { disk: &self.disk, path: &self.identity.folder }, offset)
    }

    /// As `locate`, among the newest batches.
    fn locate_in_tail(&self, offset: Offset) -> Option<(u32, u32)> {
        self.tail.locate(offset, self.active_ref().bytes)
    }

    /// Where in segment `at` the batches below `upper` end.
    fn limit(&mut self, at: usize, upper: Offset) -> Result<u32, Error> {
        if upper >= self.end || self.segments.get(at + 1).is_some_and(|next| upper >= next.base) {
            return Ok(self.segments[at].bytes);
        }
        let found = if at + 1 == self.segments.len() { self.locate_in_tail(upper) } else { None };
        match found {
            Some((position, _)) => Ok(position),
            None => Ok(self.find(at, upper)?.map_or(self.segments[at].bytes, |found| found.position)),
        }
    }

    /// The length of the complete batches from `position` that fit `max_bytes`, as far as the index knows their
    /// boundaries. Readers drop a partial batch, so sending one is wasteful but not an error.
    fn whole_batches(&self, at: usize, position: u32, max_bytes: u32) -> Result<u32, Error> {
        let end = position.saturating_add(max_bytes);
        let begins = if at + 1 == self.segments.len() && self.tail.covers(position) {
            self.tail.floor(end)
        } else {
            let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
            self.segments[at].floor_offset(dir, |entry| entry.position <= end)?.map(|entry| entry.position)
        };
        Ok(begins.filter(|begins| *begins > position).map_or(max_bytes, |begins| begins - position))
    }
}
