//! Writes a remote segment from batches, one part at a time.

use super::Objects;
use crate::index::ChunkLocation;
use crate::{Extent, Index, Layout, ObjectId, Result};
use bytes::Bytes;
use log::{AbortedRange, ChunkSummary, ProducerReplay};
use record::{HEADER_BYTES, Header};
use types::{Offset, ProducerId, Timestamp};

pub(super) struct Builder<'a> {
    objects: Objects<'a>,
    /// `max_timestamp` is that of the open chunk, and `parts` counts the written ones.
    segment: Extent,
    index: Index,
    pub producers: ProducerReplay,
    /// The open chunk, which becomes a part of its own.
    chunk: Vec<u8>,
}

impl<'a> Builder<'a> {
    /// `producers` is the snapshot at `base`.
    pub fn new(objects: Objects<'a>, id: ObjectId, base: Offset, producers: &[u8]) -> Builder<'a> {
        let segment = Extent { id, base, end: base, bytes: 0, max_timestamp: Timestamp::NONE, parts: 0 };
        let index = Index { newest_marker: Some(Timestamp::NONE), ..Index::default() };
        Builder { objects, segment, index, producers: ProducerReplay::new(producers), chunk: Vec::new() }
    }

    pub fn end(&self) -> Offset {
        self.segment.end
    }

    /// `header` may have another base offset and leader epoch than `batch`.
    pub fn push(&mut self, header: &Header, batch: &[u8]) -> Result<()> {
        if !self.chunk.is_empty() && self.chunk.len() + batch.len() > Layout::default().chunk_bytes as usize {
            self.write_part()?;
        }
        self.chunk.extend_from_slice(&header.encode());
        self.chunk.extend_from_slice(&batch[HEADER_BYTES..]);
        (self.segment.end, self.segment.max_timestamp) =
            (header.next_offset(), self.segment.max_timestamp.max(header.max_timestamp));
        if let Some((marker, offsets)) = self.producers.apply(header, batch) {
            self.index.newest_marker = self.index.newest_marker.max(Some(header.max_timestamp));
            self.index.aborted.extend((!marker.commit).then_some(offsets));
        }
        Ok(())
    }

    fn write_part(&mut self) -> Result<()> {
        let (chunk, segment) = (Bytes::from(std::mem::take(&mut self.chunk)), &mut self.segment);
        let max_timestamp = std::mem::replace(&mut segment.max_timestamp, Timestamp::NONE);
        let bytes = u32::try_from(chunk.len()).expect("a batch is below 4 GiB");
        let summary = ChunkSummary { end: segment.end, bytes, max_timestamp, crc: record::crc32c(&chunk) };
        self.index.chunks.push(ChunkLocation { part: segment.parts, position: 0, summary });
        segment.parts += 1;
        self.objects.bucket.put(&self.objects.keys.part(segment, segment.parts - 1), chunk)
    }

    /// `aborted` decides the transactions that are still open. There must be a batch.
    pub fn finish(mut self, aborted: &[AbortedRange], now: Timestamp) -> Result<(Extent, Index)> {
        self.write_part()?;
        for (producer_id, first_offset, _) in self.producers.open() {
            let open = |it: AbortedRange| AbortedRange {
                producer_id,
                first_offset,
                last_offset: it.last_offset.max(self.segment.end),
            };
            self.index.aborted.extend(aborted_at(aborted, producer_id, first_offset).map(open));
        }
        self.index.producers = self.producers.snapshot().into();
        let segment = self.index.extent(self.segment.id, self.segment.base, now);
        self.objects.bucket.put(&self.objects.keys.document(&segment), self.index.encode())?;
        Ok((segment, self.index))
    }
}

/// The aborted transaction that a producer's batch at `offset` belongs to.
pub(super) fn aborted_at(aborted: &[AbortedRange], producer: ProducerId, offset: Offset) -> Option<AbortedRange> {
    aborted.iter().copied().find(|range| range.producer_id == producer && range.overlaps(offset, offset.next()))
}
