//! Whether a submitted schema is a stored one, which Confluent's registry or Karapace may have rewritten.

use crate::{Format, Parsed, Schema, json, protobuf};

/// The forms of one submitted schema, to compare it with many stored ones.
pub struct Matcher {
    forms: Forms,
    normalized: Option<String>,
}

enum Forms {
    Avro {
        identity: Option<String>,
        canonical: String,
    },
    /// Only a descriptor has an outline.
    Protobuf {
        identity: Option<String>,
        written: String,
        outline: Option<String>,
    },
    Json {
        canonical: String,
    },
}

impl Matcher {
    /// `schema` was parsed from `text`.
    #[must_use]
    pub fn new(schema: &Schema, text: &str, is_normalized: bool) -> Matcher {
        let forms = match &schema.0 {
            Parsed::Avro(schema) => Forms::Avro { identity: schema.identity(), canonical: schema.canonical() },
            Parsed::Protobuf(schema) => Forms::Protobuf {
                identity: schema.identity(),
                written: schema.written_identity(text),
                outline: protobuf::is_base64(text).then(|| schema.outline()),
            },
            Parsed::Json(schema) => Forms::Json { canonical: schema.canonical() },
        };
        Matcher { forms, normalized: is_normalized.then(|| schema.normalized()) }
    }

    /// `stored` was parsed from `text`.
    #[must_use]
    pub fn matches(&self, stored: &Schema, text: &str) -> bool {
        let is_same = match (&self.forms, &stored.0) {
            (Forms::Avro { identity, canonical }, Parsed::Avro(stored)) => {
                identity.is_some() && *identity == stored.identity() || *canonical == stored.canonical()
            }
            (Forms::Protobuf { identity, written, outline }, Parsed::Protobuf(stored)) => {
                stored.identity().map_or_else(|| *written == stored.written_identity(text), |it| *identity == Some(it))
                    || outline.as_ref().is_some_and(|outline| stored.is_outline(text) && *outline == stored.outline())
            }
            // For Confluent's registry the order of keys counts, but Karapace has lost it.
            (Forms::Json { canonical }, Parsed::Json(stored)) => {
                *canonical == stored.canonical()
                    || json::is_same_value(canonical, text) && stored.canonical() == stored.normalized()
            }
            (Forms::Avro { .. } | Forms::Protobuf { .. } | Forms::Json { .. }, _) => return false,
        };
        is_same || self.normalized.as_ref().is_some_and(|normalized| *normalized == stored.normalized())
    }
}

/// Whether the texts differ only in layout, comments or the order of JSON keys. They need not be valid schemas.
#[must_use]
pub fn is_same_text(format: Format, one: &str, other: &str) -> bool {
    one == other
        || match format {
            Format::Avro | Format::Json => json::is_same_value(one, other),
            Format::Protobuf => protobuf::has_same_tokens(one, other),
        }
}
