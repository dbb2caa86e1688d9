//! Finding records by their timestamp.

use crate::error::Error;
use crate::log::Log;
use crate::range::Dated;
use crate::segment::batches::{BatchReader, read_batch};
use crate::segment::scan::Found;
use crate::segment::{PartitionDir, log_path};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use types::Timestamp;

impl Log {
    /// The first local record whose timestamp is `timestamp` or later.
    pub fn offset_for_timestamp(&mut self, timestamp: Timestamp) -> Result<Option<Dated>, Error> {
        for at in self.segment_of(self.start)..self.segments.len() {
            if self.timestamp_bound(at) >= timestamp
                && let Some(found) = self.first_from(at, timestamp)?
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The first offset of each segment with the time of its last write, the newest first. Remote records count as a
    /// part of the oldest.
    pub fn segment_starts(&self) -> impl Iterator<Item = (types::Offset, Timestamp)> {
        let first = self.segment_of(self.start);
        (first..self.segments.len()).rev().map(move |at| {
            let segment = &self.segments[at];
            (if at == first { self.start_offset() } else { segment.base }, segment.changed)
        })
    }

    /// The first of the records that have the largest timestamp.
    pub fn max_timestamp(&mut self) -> Result<Option<Dated>, Error> {
        // On a tie, the earliest segment wins. Records without timestamps are all equal.
        let retained = self.segment_of(self.start)..self.segments.len();
        let mut largest = BinaryHeap::from_iter(retained.map(|at| (self.timestamp_bound(at), Reverse(at))));
        while let Some((timestamp, Reverse(at))) = largest.pop() {
            if let Some(found) = self.first_from(at, timestamp)? {
                return Ok(Some(found));
            }
            // The segment's timestamp is that of a deleted record or of an empty batch.
            largest.extend(self.largest_below(at, timestamp)?.map(|lower| (lower, Reverse(at))));
        }
        Ok(None)
    }

    /// No record of segment `at` has a larger timestamp. A damaged segment that the segment list lacks may have any.
    fn timestamp_bound(&self, at: usize) -> Timestamp {
        if self.listed(at).bytes.is_none() { Timestamp(i64::MAX) } else { self.segments[at].max_timestamp }
    }

    /// The largest timestamp below `bound` among the retained records of segment `at`.
    fn largest_below(&mut self, at: usize, bound: Timestamp) -> Result<Option<Timestamp>, Error> {
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let start = self.segments[at].base.max(self.start);
        let Some(first) = self.segments[at].find(dir, start)? else { return Ok(None) };
        let (file, segment, mut largest) = (self.file(at)?, &self.segments[at], None);
        let path = || log_path(PartitionDir { disk: &self.disk, path: &self.identity.folder }, segment.base);
        let mut scan = segment.scan(&file, first.position);
        while let Some(Found { position, header }) = scan.next().map_err(|stop| stop.into_error(path))? {
            let timestamp = match header.base_offset < self.start {
                _ if header.record_count == 0 => None,
                true => record::largest_from(&read_batch(&file, position, &header)?, self.start)
                    .map_err(|why| Error::Unreadable { offset: header.base_offset, why })?,
                false => Some(header.max_timestamp),
            };
            largest = largest.max(timestamp.filter(|it| *it < bound));
        }
        Ok(largest)
    }

    /// As `offset_for_timestamp`, in segment `at`. Fails if a damaged record may be the first.
    fn first_from(&mut self, at: usize, timestamp: Timestamp) -> Result<Option<Dated>, Error> {
        let found = if self.segments[at].bytes == 0 { None } else { self.first_intact_from(at, timestamp)? };
        let searched = self.segments[at].base.max(self.start)..found.map_or(self.segment_end(at), |found| found.offset);
        self.check_readable(searched).map(|()| found)
    }

    fn first_intact_from(&mut self, at: usize, timestamp: Timestamp) -> Result<Option<Dated>, Error> {
        let file = self.file(at)?;
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let segment = &mut self.segments[at];
        // Every record up to that entry's offset is older.
        let older = segment.floor_time(dir, |entry| entry.timestamp < timestamp)?;
        let mut offset = segment.base;
        if let Some(entry) = older {
            // A damaged entry could skip records, so one that its batch does not confirm is ignored.
            let indexed = segment.base.plus(i64::from(entry.relative));
            if segment.find(dir, indexed)?.is_some_and(|found| found.header.max_timestamp == entry.timestamp) {
                offset = indexed;
            }
        }
        let offset = offset.max(self.start);
        let Some(found) = segment.find(dir, offset)? else { return Ok(None) };
        let (base, mut after) = (segment.base, offset);
        // A group that starts at the result does not return to what a damaged header made it skip.
        let mut reader = BatchReader::of_part(&file, found.position, segment.intact_end(found.position));
        while let Some((header, batch)) = reader.next().map_err(|stop| stop.into_error(|| log_path(dir, base)))? {
            let previous_end = std::mem::replace(&mut after, header.next_offset());
            if header.max_timestamp < timestamp {
                continue;
            }
            let first = record::first_at(batch, timestamp, self.start)
                .map_err(|why| Error::Unreadable { offset: header.base_offset, why })?;
            if let Some((offset, timestamp)) = first {
                self.seek_in_order(previous_end)?;
                return Ok(Some(Dated { offset, timestamp, leader_epoch: header.leader_epoch }));
            }
        }
        Ok(None)
    }
}
