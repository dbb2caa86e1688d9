//! The declarative filter of a search. A record must meet every condition that is given.

use super::json_field::JsonField;
use crate::error::ApiError;
use crate::params::Params;
use memchr::memmem::Finder;
use vltava_client::{Bytes, ConsumedRecord};

pub struct Filter {
    key: Option<String>,
    /// A name, and its value unless any will do.
    header: Option<(String, Option<String>)>,
    text: Option<Finder<'static>>,
    field: Option<JsonField>,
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

    pub fn matches(&self, record: &ConsumedRecord) -> bool {
        let equals = |bytes: &Option<Bytes>, text: &String| bytes.as_deref() == Some(text.as_bytes());
        let contains =
            |bytes: &Option<Bytes>, text: &Finder<'_>| bytes.as_ref().is_some_and(|bytes| text.find(bytes).is_some());
        let has_header = |(name, expected): &(String, Option<String>)| {
            record
                .headers
                .iter()
                .any(|(key, value)| key.as_str() == name && expected.as_ref().is_none_or(|text| equals(value, text)))
        };
        self.key.as_ref().is_none_or(|key| equals(&record.key, key))
            && self.header.as_ref().is_none_or(has_header)
            && self.text.as_ref().is_none_or(|text| contains(&record.value, text) || contains(&record.key, text))
            && self.field.as_ref().is_none_or(|field| record.value.as_ref().is_some_and(|value| field.matches(value)))
    }
}
