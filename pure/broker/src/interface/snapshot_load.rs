//! Builds the metadata image from a snapshot, which takes seconds in a large cluster.

use bytes::Bytes;
use metadata::{Delta, Image, decode_records};
use types::Offset;

/// How many records of a snapshot are decoded at once. Decoded, they take several times the memory.
const DECODED_RECORDS_MAX: usize = 16_384;

pub struct SnapshotLoad {
    pub(crate) end_offset: Offset,
    pub(crate) records: Vec<Bytes>,
    /// The image that the snapshot replaces.
    pub(crate) previous: Image,
}

pub struct LoadedSnapshot {
    pub(crate) end_offset: Offset,
    pub(crate) image: Image,
    /// A running broker has most of the state, so only the difference is published.
    pub(crate) delta: Delta,
}

impl SnapshotLoad {
    pub(crate) fn run(self) -> Result<LoadedSnapshot, String> {
        let mut image = Image::default();
        for chunk in self.records.chunks(DECODED_RECORDS_MAX) {
            image.apply_all(&decode_records(chunk.iter())?).map_err(|error| error.to_string())?;
        }
        Ok(LoadedSnapshot { end_offset: self.end_offset, delta: Delta::between(&self.previous, &image), image })
    }
}
