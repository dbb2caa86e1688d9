//! How a record names its schema: with a prefix of the key or value, or with a header.

use crate::Error;
use std::fmt;
pub use uuid::Uuid;

pub const KEY_HEADER: &str = "__key_schema_id";
pub const VALUE_HEADER: &str = "__value_schema_id";

const MAGIC_ID: u8 = 0;
const MAGIC_GUID: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaId {
    Id(i32),
    /// A hash of the schema, which is the same in every registry.
    Guid(Uuid),
}

/// A key or value without its schema id.
#[derive(Clone, Copy, Debug)]
pub struct Payload<'a> {
    /// What follows the id in a header. Protobuf's message indexes are there, or without a header at the start of `body`.
    pub header_rest: Option<&'a [u8]>,
    pub body: &'a [u8],
}

impl<'a> Payload<'a> {
    /// The bytes after a prefix.
    #[must_use]
    pub fn new(body: &'a [u8]) -> Payload<'a> {
        Payload { header_rest: None, body }
    }
}

/// Splits a key or value. `header` is the value of the record's last [`KEY_HEADER`] or [`VALUE_HEADER`].
pub fn split<'a>(data: &'a [u8], header: Option<&'a [u8]>) -> Result<(SchemaId, Payload<'a>), Error> {
    let (id, rest) = split_id(header.unwrap_or(data)).ok_or_else(|| match header {
        Some(_) => Error("its schema id header has neither an id nor a GUID".to_owned()),
        None => Error("it does not start with a magic byte and a schema id".to_owned()),
    })?;
    Ok((id, if header.is_some() { Payload { header_rest: Some(rest), body: data } } else { Payload::new(rest) }))
}

fn split_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (&MAGIC_ID, rest) => rest.split_first_chunk().map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest)),
        (&MAGIC_GUID, rest) => {
            rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
        }
        _ => None,
    }
}

/// A key or value with its prefix.
#[must_use]
pub fn join(id: i32, body: &[u8]) -> Vec<u8> {
    SchemaId::Id(id).followed_by(body)
}

impl SchemaId {
    /// The id as a prefix or a header has it.
    #[must_use]
    pub fn followed_by(self, rest: &[u8]) -> Vec<u8> {
        match self {
            SchemaId::Id(id) => [&[MAGIC_ID][..], &id.to_be_bytes(), rest].concat(),
            SchemaId::Guid(guid) => [&[MAGIC_GUID][..], guid.as_bytes(), rest].concat(),
        }
    }
}

/// Parses a UUID in its usual form, with hyphens. `Uuid::try_parse` alone also accepts three others.
#[must_use]
pub fn parse_uuid(text: &str) -> Option<Uuid> {
    Uuid::try_parse(text).ok().filter(|_| text.len() == uuid::fmt::Hyphenated::LENGTH)
}

impl fmt::Display for SchemaId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Id(id) => id.fmt(formatter),
            SchemaId::Guid(guid) => guid.fmt(formatter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_joined_value_splits_into_its_id_and_body(id: i32, body: Vec<u8>) {
            let joined = join(id, &body);
            let (found, payload) = split(&joined, None).unwrap();
            prop_assert_eq!((found, payload.body), (SchemaId::Id(id), &body[..]));
        }

        #[test]
        fn a_header_takes_precedence(guid: [u8; 16], indexes: Vec<u8>, data: Vec<u8>) {
            let header = [&[MAGIC_GUID][..], &guid, &indexes].concat();
            let (found, payload) = split(&data, Some(&header)).unwrap();
            prop_assert_eq!((found, payload.header_rest, payload.body), (SchemaId::Guid(Uuid::from_bytes(guid)), Some(&indexes[..]), &data[..]));
            prop_assert_eq!(parse_uuid(&Uuid::from_bytes(guid).to_string()), Some(Uuid::from_bytes(guid)));
        }
    }

    #[test]
    fn short_or_unframed_data_has_no_schema_id() {
        for data in [&b""[..], b"\0\0\0\0", b"{\"a\":1}", b"\x01short"] {
            assert!(split(data, None).is_err(), "{data:?}");
        }
    }
}
