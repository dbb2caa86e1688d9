//! Lists Vltava's own APIs in a tagged field of ApiVersions, for those that no `vltava.version` implies.
//!
//! Only a request with the field gets the list. Apache Kafka and older releases ignore it.

use crate::ApiKey;
use bytes::Bytes;
use types::codec::TaggedFields;

const TAG: u32 = 10_020;

/// The tagged fields of a request for the list.
#[must_use]
pub fn request() -> TaggedFields {
    let mut fields = TaggedFields::default();
    fields.push(TAG, Bytes::new());
    fields
}

/// Adds the keys with their lowest and highest versions to a response, if its request has the field.
pub fn respond(request: &TaggedFields, served: &[(ApiKey, i16, i16)], response: &mut TaggedFields) {
    if request.get(TAG).is_some() {
        let numbers = served.iter().flat_map(|(key, min, max)| [key.number(), *min, *max]);
        response.push(TAG, numbers.flat_map(i16::to_be_bytes).collect());
    }
}

/// The known keys in a response, with their lowest and highest versions.
pub fn read(response: &TaggedFields) -> impl Iterator<Item = (ApiKey, (i16, i16))> {
    let entries = response.get(TAG).into_iter().flat_map(|list| list.as_chunks::<6>().0);
    entries.filter_map(|entry| {
        let [key, min, max] = [0, 2, 4].map(|at| i16::from_be_bytes([entry[at], entry[at + 1]]));
        Some((ApiKey::from_number(key).filter(|key| !key.is_kafka())?, (min, max)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_sent_only_on_request_and_cannot_replace_kafkas_versions() {
        let served = [(ApiKey::DescribeUsage, 0, 2), (ApiKey::Fetch, 0, 99)];
        let mut response = TaggedFields::default();
        respond(&TaggedFields::default(), &served, &mut response);
        assert!(response.is_empty());
        respond(&request(), &served, &mut response);
        assert_eq!(Vec::from_iter(read(&response)), [(ApiKey::DescribeUsage, (0, 2))]);
    }

    #[test]
    fn a_list_of_any_length_yields_its_whole_entries() {
        let entry = [ApiKey::DescribeUsage.number(), 0, 0].map(i16::to_be_bytes).concat();
        for length in 0..20 {
            let mut response = TaggedFields::default();
            response.push(TAG, entry.iter().copied().cycle().take(length).collect());
            assert_eq!(read(&response).count(), length / 6);
        }
    }
}
