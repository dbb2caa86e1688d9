//! Builds the metadata image from a snapshot, which takes seconds in a large cluster.

use bytes::Bytes;
use metadata::{Delta, Image, Record, upgrade};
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
            image.apply_all(&decode(chunk.iter())?).map_err(|error| error.to_string())?;
        }
        Ok(LoadedSnapshot { end_offset: self.end_offset, delta: Delta::between(&self.previous, &image), image })
    }
}

pub(crate) fn decode<'a>(records: impl Iterator<Item = &'a Bytes>) -> Result<Vec<Record>, String> {
    let read = |value: &Bytes| {
        Record::decode(value.clone()).map_err(|error| format!("failed to decode a metadata record: {error}"))
    };
    let (mut decoded, mut first_failure) = (Vec::with_capacity(records.size_hint().0), None);
    for record in records.map(read) {
        match record {
            Ok(record) => decoded.push(record),
            Err(failure) => first_failure = first_failure.or(Some(failure)),
        }
    }
    // A level that is too high explains unreadable records next to it, so it is reported first.
    for level in decoded.iter().filter_map(upgrade::finalized_by) {
        upgrade::check_node("this node", upgrade::LATEST, level).map_err(|refused| refused.message)?;
    }
    first_failure.map_or(Ok(decoded), Err)
}
