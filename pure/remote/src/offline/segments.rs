//! Reads the batches of remote segments, and as many as are intact of damaged ones.

use super::Objects;
use crate::audit::{Finding, or_damage};
use crate::parallel::WINDOW;
use crate::{Extent, Index, Result};
use bytes::Bytes;
use record::{Batches, Header};
use types::Offset;

/// Segments up to this size are downloaded ahead, several at once.
const SMALL_BYTES_MAX: u64 = 256 << 10;

/// A segment whose index was read.
pub(super) struct Opened {
    pub segment: Extent,
    pub index: Option<Index>,
    /// The first damage that was found.
    reason: Option<String>,
    chunks: Option<Vec<Bytes>>,
}

pub(super) enum Item<'a> {
    Batch(&'a Header, &'a [u8]),
    /// The batches up to this offset are lost.
    Hole(Offset),
}

impl Objects<'_> {
    /// `None` if it is missing or corrupt.
    pub(super) fn index(self, segment: &Extent) -> Result<Option<Index>> {
        Ok(or_damage(Index::read(self.bucket, self.keys, segment))?.ok())
    }

    /// Visits the segments in order, and returns the damage that was met.
    pub(super) fn read(
        self,
        segments: &[Extent],
        visit: &mut dyn FnMut(&mut Opened) -> Result<()>,
    ) -> Result<Vec<Finding>> {
        let mut findings = Vec::new();
        for window in segments.chunks(WINDOW) {
            for opened in self.parallel.map(window, |segment| self.open(*segment)) {
                let mut opened = opened?;
                visit(&mut opened)?;
                findings.extend(opened.finding());
            }
        }
        Ok(findings)
    }

    fn open(self, segment: Extent) -> Result<Opened> {
        let index = or_damage(Index::read(self.bucket, self.keys, &segment))?;
        let mut opened = Opened { segment, reason: index.as_ref().err().cloned(), index: index.ok(), chunks: None };
        if segment.bytes <= SMALL_BYTES_MAX && opened.index.is_some() {
            opened.chunks = Some((0..opened.chunk_count()).map(|at| opened.download(self, at)).collect::<Result<_>>()?);
        }
        Ok(opened)
    }
}

impl Opened {
    pub fn finding(&self) -> Option<Finding> {
        self.reason.clone().map(|reason| Finding { extent: self.segment, reason })
    }

    /// Without an index, each part is one chunk.
    fn chunk_count(&self) -> usize {
        self.index.as_ref().map_or(self.segment.parts as usize, |index| index.chunks.len())
    }

    /// Returns what is there, even if it is corrupt.
    fn download(&mut self, Objects { bucket, keys, .. }: Objects<'_>, at: usize) -> Result<Bytes> {
        let Some(chunk) = self.index.as_ref().map(|index| index.chunks[at]) else {
            let key = keys.part(&self.segment, u32::try_from(at).expect("it counts parts"));
            return Ok(or_damage(bucket.get(&key, crate::index::BYTES_MAX))?.unwrap_or_default());
        };
        let mut bytes = Vec::new();
        let read = chunk.read(bucket, &keys.part(&self.segment, chunk.part), &mut |piece| {
            bytes.extend_from_slice(piece);
            Ok(())
        });
        if let Err(reason) = or_damage(read)? {
            self.reason.get_or_insert(reason);
        }
        Ok(bytes.into())
    }

    /// Visits the batches and holes below `end`, in order.
    pub fn items(
        &mut self,
        objects: Objects<'_>,
        end: Offset,
        visit: &mut dyn FnMut(Item<'_>) -> Result<()>,
    ) -> Result<()> {
        let (mut position, end, mut is_broken) = (self.segment.base, end.min(self.segment.end), false);
        for at in 0..self.chunk_count() {
            let bytes = match &self.chunks {
                Some(chunks) => chunks[at].clone(),
                None => self.download(objects, at)?,
            };
            let summary = self.index.as_ref().map(|index| index.chunks[at].summary);
            let is_intact = self.reason.is_none() || summary.is_some_and(|it| it.crc == record::crc32c(&bytes));
            let batches = Vec::from_iter(Batches::new(&bytes).map_while(std::result::Result::ok));
            for (number, (header, batch)) in batches.iter().enumerate() {
                // The checksum of a batch does not cover its base offset, which its neighbours must confirm.
                let next = batches.get(number + 1).map(|(next, _)| next.base_offset).or(summary.map(|it| it.end));
                let is_placed = header.base_offset == position
                    || next == Some(header.next_offset())
                    || (header.base_offset > position || at + number == 0)
                        && next.is_none_or(|next| header.next_offset() < next);
                let fits = header.next_offset() > position && header.next_offset() <= end;
                if !(fits && (is_intact || is_placed && record::crc_matches(batch))) {
                    is_broken = true;
                    continue;
                }
                if std::mem::take(&mut is_broken) && position < header.base_offset {
                    visit(Item::Hole(header.base_offset))?;
                }
                visit(Item::Batch(header, batch))?;
                position = header.next_offset();
            }
            is_broken |= bytes.is_empty()
                || summary.map_or(bytes.len(), |it| it.bytes as usize) > batches.iter().map(|(_, it)| it.len()).sum();
        }
        if position < end { visit(Item::Hole(end)) } else { Ok(()) }
    }
}
