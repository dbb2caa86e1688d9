//! A tagged field with the times at which records with old timestamps arrived, as pairs of an offset and a time. Apache Kafka
//! and older releases ignore it.
//!
//! It is in the partitions of a Fetch response and of AppendMirrored. A follower always gets it, and a consumer only if the
//! Fetch request has the field, empty.

use bytes::Bytes;
use types::codec::TaggedFields;
use types::{Offset, Timestamp};

const TAG: u32 = 10_030;
/// More than a log has. The rest is ignored.
const PAIRS_MAX: usize = 1024;

/// The tagged fields of a Fetch request that asks for arrivals.
#[must_use]
pub fn request() -> TaggedFields {
    let mut fields = TaggedFields::default();
    fields.push(TAG, Bytes::new());
    fields
}

#[must_use]
pub fn is_requested(fields: &TaggedFields) -> bool {
    fields.get(TAG).is_some()
}

/// Adds the field, unless there are no arrivals.
pub fn write(fields: &mut TaggedFields, arrivals: &[(Offset, Timestamp)]) {
    if !arrivals.is_empty() {
        let pairs = arrivals.iter().map(|(offset, time)| [offset.0.to_be_bytes(), time.0.to_be_bytes()]);
        fields.push(TAG, Vec::from_iter(pairs).into_flattened().into_flattened().into());
    }
}

#[must_use]
pub fn read(fields: &TaggedFields) -> Vec<(Offset, Timestamp)> {
    let Some(bytes) = fields.get(TAG) else { return Vec::new() };
    let pairs = bytes.as_chunks::<8>().0.as_chunks::<2>().0.iter().take(PAIRS_MAX);
    pairs.map(|[offset, time]| (Offset(i64::from_be_bytes(*offset)), Timestamp(i64::from_be_bytes(*time)))).collect()
}
