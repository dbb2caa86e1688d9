//! The index of a remote segment: where its chunks are, their checksums, its aborted transactions and its producers.
//!
//! | Line | Meaning |
//! |---|---|
//! | `chunk PART POSITION BYTES END MAX_TIMESTAMP CRC` | A range of whole batches, with its CRC-32C in decimal |
//! | `aborted PRODUCER_ID FIRST LAST` | An aborted transaction that overlaps the segment; its marker is at `LAST` |
//! | `marker TIME` | The largest timestamp of a transaction marker, or -1 |
//! | `producers BASE64` | Kafka's producer snapshot at the segment's end |

use crate::document::{self, Decoded, Writer, ensure};
use crate::{Bucket, Error, ErrorKind, Extent, ObjectId, PartitionKeys, Result, trailer};
use bytes::Bytes;
use log::{AbortedRange, ChunkSummary, Exported};
use std::ops::Range;
use types::{Offset, ProducerId, Timestamp};

pub(crate) const BYTES_MAX: u64 = 512 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Index {
    pub chunks: Vec<ChunkLocation>,
    /// Every aborted transaction that overlaps the segment, wherever its marker is.
    pub aborted: Vec<AbortedRange>,
    /// Kafka's producer snapshot at the segment's end.
    pub producers: Bytes,
    /// The largest timestamp of a transaction marker, or `NONE`. Older releases did not record it.
    pub newest_marker: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkLocation {
    pub part: u32,
    /// Within the part.
    pub position: u32,
    pub summary: ChunkSummary,
}

impl Index {
    pub(crate) fn of(exported: &Exported, part_chunks: usize) -> Index {
        let locate = |(summaries, part): (&[ChunkSummary], u32)| {
            let mut end = 0;
            Vec::from_iter(summaries.iter().map(|&summary| {
                end += summary.bytes;
                ChunkLocation { part, position: end - summary.bytes, summary }
            }))
        };
        let chunks = exported.chunks.chunks(part_chunks).zip(0..).flat_map(locate).collect();
        Index {
            chunks,
            aborted: exported.aborted.clone(),
            producers: Bytes::copy_from_slice(&exported.producers),
            newest_marker: Some(exported.newest_marker),
        }
    }

    /// The manifest's entry for this segment.
    pub(crate) fn extent(&self, id: ObjectId, base: Offset, now: Timestamp) -> Extent {
        let last = self.chunks.last().expect("a segment has a chunk");
        let newest = self.chunks.iter().map(|chunk| chunk.summary.max_timestamp).max();
        Extent {
            id,
            base,
            end: last.summary.end,
            bytes: self.chunks.iter().map(|chunk| u64::from(chunk.summary.bytes)).sum(),
            max_timestamp: newest.filter(|newest| *newest >= Timestamp(0)).unwrap_or(now),
            parts: last.part + 1,
        }
    }

    /// The number of the chunk that covers an offset of the segment.
    pub(crate) fn chunk_at(&self, offset: Offset) -> usize {
        self.chunks.partition_point(|chunk| chunk.summary.end <= offset)
    }

    pub(crate) fn offsets(&self, segment: &Extent, chunk: usize) -> Range<Offset> {
        chunk.checked_sub(1).map_or(segment.base, |before| self.chunks[before].summary.end)
            ..self.chunks[chunk].summary.end
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.chunks) + size_of_val(&*self.aborted) + self.producers.len()
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.lines().finish("index")
    }

    pub(crate) fn lines(&self) -> Writer {
        let mut out = Writer::default();
        for ChunkLocation { part, position, summary: ChunkSummary { end, bytes, max_timestamp, crc } } in &self.chunks {
            out.line(format_args!("chunk {part} {position} {bytes} {end} {} {crc}", max_timestamp.0));
        }
        for AbortedRange { producer_id, first_offset, last_offset } in &self.aborted {
            out.line(format_args!("aborted {producer_id} {first_offset} {last_offset}"));
        }
        self.newest_marker.iter().for_each(|at| out.line(format_args!("marker {}", at.0)));
        out.binary("producers", &self.producers);
        out
    }

    /// The error describes the defect.
    pub fn decode(bytes: &[u8]) -> Result<Index, String> {
        let mut index = Index::default();
        document::decode(bytes, "index", &mut |name, fields| {
            match name {
                "chunk" => {
                    let (part, position, bytes, end) =
                        (fields.next()?, fields.next()?, fields.next()?, Offset(fields.next()?));
                    let summary =
                        ChunkSummary { end, bytes, max_timestamp: Timestamp(fields.next()?), crc: fields.next()? };
                    ensure(index.chunks.last().is_none_or(|last| last.summary.end < end), "the offsets do not ascend")?;
                    index.chunks.push(ChunkLocation { part, position, summary });
                }
                "aborted" => index.aborted.push(AbortedRange {
                    producer_id: ProducerId(fields.next()?),
                    first_offset: Offset(fields.next()?),
                    last_offset: Offset(fields.next()?),
                }),
                "marker" => index.newest_marker = Some(Timestamp(fields.next()?)),
                "producers" => index.producers = fields.binary()?,
                _ => {}
            }
            Ok(())
        })?;
        Ok(index)
    }

    pub(crate) fn read(bucket: &dyn Bucket, keys: &PartitionKeys, segment: &Extent) -> Result<Index> {
        let damage = match trailer::read(bucket, keys, segment) {
            Ok(Some(index)) => return Ok(index),
            Ok(None) => None,
            Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt) => Some(error),
            Err(error) => return Err(error),
        };
        // A damaged data object may have an index object. If not, the error names the one that is known to have existed.
        document::read(bucket, &keys.document(segment), BYTES_MAX, |bytes| Index::decode(bytes)?.matching(segment))
            .map_err(|error| damage.filter(|_| error.kind == ErrorKind::NotFound).unwrap_or(error))
    }

    /// Compares the checksum of every chunk, with one request per part.
    pub(crate) fn verify_parts(&self, bucket: &dyn Bucket, keys: &PartitionKeys, segment: &Extent) -> Result<()> {
        self.chunks
            .chunk_by(|one, next| one.part == next.part)
            .try_for_each(|chunks| read_chunks(chunks, bucket, &keys.part(segment, chunks[0].part), &mut |_| Ok(())))
    }

    pub(crate) fn matching(self, segment: &Extent) -> Decoded<Index> {
        let ends =
            self.chunks.first().zip(self.chunks.last()).map(|(first, last)| (first.summary.end, last.summary.end));
        ensure(
            ends.is_none_or(|(_, last)| last <= segment.end),
            "it does not match the manifest, which has only a part of the segment, as after the repair of a damaged one",
        )?;
        ensure(
            ends.is_some_and(|(first, last)| first > segment.base && last == segment.end),
            "it does not match the manifest",
        )?;
        Ok(self)
    }
}

impl ChunkLocation {
    /// Downloads the chunk from its part. What `visit` has seen is valid only if this succeeds.
    pub(crate) fn read(
        &self,
        bucket: &dyn Bucket,
        key: &str,
        visit: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        read_chunks(std::slice::from_ref(self), bucket, key, visit)
    }

    fn positions(&self) -> Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.summary.bytes)
    }
}

/// `chunks` are consecutive ones of a part.
fn read_chunks(
    chunks: &[ChunkLocation],
    bucket: &dyn Bucket,
    key: &str,
    visit: &mut dyn FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let last = &chunks[chunks.len() - 1];
    let mismatch = |at: usize| {
        let Range { start, end } = chunks.get(at).unwrap_or(last).positions();
        Error::corrupt(bucket, key, format_args!("checksum mismatch in bytes {start} to {end}"))
    };
    let start = chunks[0].positions().start;
    let (mut at, mut seen, mut crc) = (0, 0, record::Crc32c::default());
    bucket.get_range(key, start..last.positions().end.max(start), &mut |piece| {
        visit(piece)?;
        let mut rest = piece;
        while !rest.is_empty() {
            let summary = chunks.get(at).ok_or_else(|| mismatch(at))?.summary;
            let (own, later) = rest.split_at(rest.len().min(summary.bytes as usize - seen));
            crc.update(own);
            (seen, rest) = (seen + own.len(), later);
            if seen == summary.bytes as usize {
                if std::mem::take(&mut crc).finish() != summary.crc {
                    return Err(mismatch(at));
                }
                (at, seen) = (at + 1, 0);
            }
        }
        Ok(())
    })?;
    if at == chunks.len() { Ok(()) } else { Err(mismatch(at)) }
}
