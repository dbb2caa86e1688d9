//! The declarative filter of a search. A record must meet every condition that is given.

use super::json_field::JsonField;
use crate::error::ApiError;
use crate::params::Params;
use crate::schemas::decoding::{Content, Contents};
use memchr::memmem::Finder;
use operations::schemas::{Decoded, Part};
use vltava_client::{Bytes, ConsumedRecord};

pub struct Filter {
    key: Option<String>,
    /// A name, and its value unless any will do.
    header: Option<(String, Option<String>)>,
    text: Option<Finder<'static>>,
    field: Option<JsonField>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Match,
    Mismatch,
    /// It meets the other conditions, but its value is not JSON and so has no fields.
    NotJson,
    /// It might match if it could be decoded. With the reason.
    Undecoded(String),
}

impl Filter {
    pub fn read(params: &Params) -> Result<Filter, ApiError> {
        let header = |text: &str| {
            text.split_once('=')
                .map_or((text.to_owned(), None), |(name, value)| (name.to_owned(), Some(value.to_owned())))
        };
        let field = |text| {
            JsonField::parse(text)
                .ok_or_else(|| ApiError::invalid("`field` must be PATH or PATH=VALUE, such as customer.id=42"))
        };
        Ok(Filter {
            key: params.optional_text("key")?.map(str::to_owned),
            header: params.optional_text("header")?.map(header),
            text: params.optional_text("text")?.map(|text| Finder::new(text).into_owned()),
            field: params.optional_text("field")?.map(field).transpose()?,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.key.is_none() && self.header.is_none() && self.text.is_none() && self.field.is_none()
    }

    /// The parts whose contents `judge` needs.
    pub fn parts(&self) -> &'static [Part] {
        match (self.text.is_some() || self.key.is_some(), self.text.is_some() || self.field.is_some()) {
            (true, true) => &Part::ALL,
            (true, false) => &[Part::Key],
            (false, true) => &[Part::Value],
            (false, false) => &[],
        }
    }

    pub fn judge(&self, record: &ConsumedRecord, contents: &Contents) -> Verdict {
        let (key, value) = ((&record.key, &contents.key), (&record.value, &contents.value));
        let has_header = |(name, expected): &(String, Option<String>)| {
            record
                .headers
                .iter()
                .any(|(key, value)| key.as_str() == name && expected.as_ref().is_none_or(|text| equals(value, text)))
        };
        Verdict::of(self.header.as_ref().is_none_or(has_header))
            .and(self.key.as_ref(), |expected| is_key(key, expected))
            .and(self.text.as_ref(), |text| contains(value, text).or(|| contains(key, text)))
            .and(self.field.as_ref(), |field| has_field(value, field))
    }
}

impl Verdict {
    fn of(is_match: bool) -> Verdict {
        if is_match { Verdict::Match } else { Verdict::Mismatch }
    }

    fn and<T>(self, condition: Option<T>, judge: impl FnOnce(T) -> Verdict) -> Verdict {
        match condition.filter(|_| self != Verdict::Mismatch).map(judge) {
            None | Some(Verdict::Match) => self,
            Some(other) => other,
        }
    }

    fn or(self, judge: impl FnOnce() -> Verdict) -> Verdict {
        match (self != Verdict::Match).then(judge) {
            None | Some(Verdict::Mismatch) => self,
            Some(other) => other,
        }
    }
}

/// A key or value: its bytes, and what decoding found.
type Examined<'a> = (&'a Option<Bytes>, &'a Content);

fn equals(bytes: &Option<Bytes>, text: &str) -> bool {
    bytes.as_deref() == Some(text.as_bytes())
}

/// A decoded string also matches without its quotes.
fn is_key((bytes, content): Examined<'_>, expected: &str) -> Verdict {
    Verdict::of(equals(bytes, expected)).or(|| match content {
        Content::Plain => Verdict::Mismatch,
        Content::Decoded(Decoded { json, .. }) => {
            Verdict::of(json == expected || serde_json::from_str::<String>(json).is_ok_and(|text| text == expected))
        }
        Content::Failed(reason) => Verdict::Undecoded(reason.clone()),
    })
}

fn contains((bytes, content): Examined<'_>, text: &Finder<'_>) -> Verdict {
    let stored = || Verdict::of(bytes.as_ref().is_some_and(|bytes| text.find(bytes).is_some()));
    match content {
        Content::Plain => stored(),
        Content::Decoded(decoded) => Verdict::of(text.find(decoded.json.as_bytes()).is_some()),
        Content::Failed(reason) => stored().or(|| Verdict::Undecoded(reason.clone())),
    }
}

fn has_field((bytes, content): Examined<'_>, field: &JsonField) -> Verdict {
    match (content, bytes) {
        (Content::Plain, None) => Verdict::Mismatch,
        (Content::Plain, Some(bytes)) => field.test(bytes).map_or(Verdict::NotJson, Verdict::of),
        (Content::Decoded(decoded), _) => Verdict::of(field.matches(decoded.json.as_bytes())),
        (Content::Failed(reason), _) => Verdict::Undecoded(reason.clone()),
    }
}
