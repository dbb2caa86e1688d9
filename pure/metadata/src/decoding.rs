//! Decodes the values of the metadata log or of a snapshot.

use crate::{Record, upgrade};
use bytes::Bytes;

/// Fails on a record that this build cannot read, or on a `vltava.version` that it does not support.
pub fn decode_records<'a>(records: impl Iterator<Item = &'a Bytes>) -> Result<Vec<Record>, String> {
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
    // A format that is too high explains unreadable records next to it, so it is reported first.
    for format in decoded.iter().filter_map(upgrade::finalized_by) {
        upgrade::check_node("this node", upgrade::LATEST, format).map_err(|refused| refused.message)?;
    }
    first_failure.map_or(Ok(decoded), Err)
}
