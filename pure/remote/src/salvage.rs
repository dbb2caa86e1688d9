//! Reads uploaded batches for the repair of a damaged replica.

use crate::manifest::{covering, read_segments};
use crate::{Bucket, Extent, Index, Manifest, PartitionKeys, Result, Storage, View};
use log::repair::{Anchor, Neighbors, Salvaged, Wanted};
use record::{Batches, Header};
use std::sync::Arc;
use types::Offset;

pub struct Salvage {
    pub(crate) storage: Arc<Storage>,
    pub(crate) keys: PartitionKeys,
    pub(crate) wanted: Wanted,
}

impl Salvage {
    /// Returns the wanted batches of one chunk. It blocks.
    pub fn run(self) -> Result<Salvaged> {
        let View { manifest, .. } = View::read(&*self.storage.bucket, &self.keys)?;
        let Wanted { offsets, anchor } = &self.wanted;
        let (chunk, mut records, mut is_whole) = (self.chunk_at(&manifest, offsets.start)?, Vec::new(), false);
        for (header, batch) in Batches::new(&chunk).map_while(std::result::Result::ok) {
            is_whole = header.next_offset() >= offsets.end;
            if header.next_offset() > offsets.start && header.base_offset < offsets.end {
                records.extend_from_slice(batch);
            }
        }
        let mut headers = headers_of(&chunk);
        let lacks =
            |headers: &[Header], offset| !headers.iter().any(|it| (it.base_offset..it.next_offset()).contains(&offset));
        if lacks(&headers, *anchor) {
            headers.extend(headers_of(&self.chunk_at(&manifest, *anchor)?));
        }
        if lacks(&headers, offsets.start.plus(-1)) {
            // Damage to an earlier object must not prevent the repair.
            headers.extend(headers_of(&self.chunk_at(&manifest, offsets.start.plus(-1)).unwrap_or_default()));
        }
        let anchor = headers.iter().find(|header| header.base_offset == *anchor).map(Anchor::of);
        let neighbors = Neighbors::among(&headers, &self.wanted);
        Ok(Salvaged { start_offset: manifest.start, records: records.into(), is_whole, anchor, neighbors })
    }

    /// Empty if the bucket does not have the offset.
    fn chunk_at(&self, manifest: &Manifest, offset: Offset) -> Result<Vec<u8>> {
        let Some(extent) = covering(&manifest.extents, offset) else { return Ok(Vec::new()) };
        read_chunk(&*self.storage.bucket, &self.keys, &extent, offset)
    }
}

fn headers_of(chunk: &[u8]) -> Vec<Header> {
    Batches::new(chunk).map_while(std::result::Result::ok).map(|(header, _)| header).collect()
}

/// The chunk of a segment or page that covers `offset`. Empty if there is none.
pub(crate) fn read_chunk(
    bucket: &dyn Bucket,
    keys: &PartitionKeys,
    extent: &Extent,
    offset: Offset,
) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let Some(segment) = covering(&read_segments(bucket, keys, extent)?, offset) else { return Ok(bytes) };
    let index = Index::read(bucket, keys, &segment)?;
    let chunk = index.chunks[index.chunk_at(offset)];
    chunk.read(bucket, &keys.part(&segment, chunk.part), &mut |piece| {
        bytes.extend_from_slice(piece);
        Ok(())
    })?;
    Ok(bytes)
}
