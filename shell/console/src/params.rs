//! The parameters of an API call, from its query string or its JSON body.

use crate::error::ApiError;
use axum::body::Bytes;
use serde_json::{Map, Value};
use std::ops::RangeInclusive;

/// Kafka's limit for a string in a request.
const TEXT_BYTES_MAX: usize = 32_767;
const PAGE_ROWS: i64 = 50;
const PAGE_ROWS_MAX: i64 = 500;

pub struct Params {
    values: Map<String, Value>,
    /// Empty for a query string.
    body: Bytes,
}

impl Params {
    pub fn from_query(query: &str) -> Params {
        let pairs = form_urlencoded::parse(query.as_bytes());
        let values = pairs.map(|(name, value)| (name.into_owned(), Value::from(value))).collect();
        Params { values, body: Bytes::new() }
    }

    pub fn from_json(body: Bytes) -> Result<Params, ApiError> {
        serde_json::from_slice(&body)
            .map(|values| Params { values, body })
            .map_err(|error| ApiError::invalid(format!("the body must be a JSON object: {error}")))
    }

    /// Fails if there is a parameter that is not in this space-separated list.
    pub fn only(self, known: &str) -> Result<Params, ApiError> {
        match self.values.keys().find(|name| !known.split_whitespace().any(|known| known == *name)) {
            Some(name) => Err(ApiError::invalid(format!(
                "unknown parameter `{name}`: expected {}",
                if known.is_empty() { "none" } else { known }
            ))),
            None => Ok(self),
        }
    }

    pub fn value(&self, name: &str) -> Option<&Value> {
        self.values.get(name).filter(|value| !value.is_null())
    }

    /// The JSON text that was sent.
    pub fn body(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap_or_default()
    }

    /// An empty string counts as absent.
    pub fn optional_text(&self, name: &str) -> Result<Option<&str>, ApiError> {
        let text = self.value(name).map(|value| text(name, value)).transpose()?;
        Ok(text.filter(|text| !text.is_empty()))
    }

    pub fn text(&self, name: &str) -> Result<&str, ApiError> {
        self.optional_text(name)?.ok_or_else(|| required(name))
    }

    /// Also takes a string of digits, with which JavaScript can send all 64 bits.
    pub fn optional_integer<T: TryFrom<i64>>(
        &self,
        name: &str,
        range: RangeInclusive<i64>,
    ) -> Result<Option<T>, ApiError> {
        let Some(value) = self.value(name).filter(|value| *value != "") else { return Ok(None) };
        let number = value.as_i64().or_else(|| value.as_str()?.trim().parse().ok());
        let number = number.filter(|number| range.contains(number)).and_then(|number| T::try_from(number).ok());
        number.map(Some).ok_or_else(|| {
            ApiError::invalid(format!("`{name}` must be an integer from {} to {}", range.start(), range.end()))
        })
    }

    pub fn integer<T: TryFrom<i64>>(&self, name: &str, range: RangeInclusive<i64>) -> Result<T, ApiError> {
        self.optional_integer(name, range)?.ok_or_else(|| required(name))
    }

    pub fn flag(&self, name: &str) -> Result<bool, ApiError> {
        let Some(value) = self.value(name) else { return Ok(false) };
        let flag = value.as_bool().or_else(|| value.as_str()?.parse().ok());
        flag.ok_or_else(|| ApiError::invalid(format!("`{name}` must be true or false")))
    }

    /// One of these values; the first is the default.
    pub fn choice(&self, name: &str, choices: &[&'static str]) -> Result<&'static str, ApiError> {
        let given = self.optional_text(name)?.unwrap_or(choices[0]);
        let found = choices.iter().copied().find(|choice| *choice == given);
        found.ok_or_else(|| ApiError::invalid(format!("`{name}` must be one of {}", choices.join(", "))))
    }

    /// The entries of an object whose values are strings or null.
    pub fn entries(&self, name: &str) -> Result<Vec<(&str, Option<&str>)>, ApiError> {
        let Some(value) = self.value(name) else { return Ok(Vec::new()) };
        let object = value.as_object().filter(|object| object.keys().all(|key| key.len() <= TEXT_BYTES_MAX));
        let object = object.ok_or_else(|| ApiError::invalid(format!("`{name}` must be an object with short keys")))?;
        object
            .iter()
            .map(|(key, value)| Ok((key.as_str(), (!value.is_null()).then(|| text(key, value)).transpose()?)))
            .collect()
    }

    /// A destructive call must repeat the name of what it acts on.
    pub fn confirm(&self, expected: &str) -> Result<(), ApiError> {
        match self.optional_text("confirm")? == Some(expected) {
            true => Ok(()),
            false => Err(ApiError::invalid(format!("this cannot be undone: set `confirm` to `{expected}`"))),
        }
    }

    /// The rows that `skip` and `limit` select.
    pub fn page<'a, T>(&self, rows: &'a [T]) -> Result<&'a [T], ApiError> {
        let skip: usize = self.optional_integer("skip", 0..=i32::MAX.into())?.unwrap_or(0);
        let limit = self.optional_integer("limit", 1..=PAGE_ROWS_MAX)?.unwrap_or(PAGE_ROWS);
        let rows = rows.get(skip..).unwrap_or_default();
        Ok(&rows[..rows.len().min(usize::try_from(limit).unwrap_or(0))])
    }

    /// A test for names that contain `search`, in any case.
    pub fn search(&self) -> Result<impl Fn(&str) -> bool, ApiError> {
        let wanted = self.optional_text("search")?.map(str::to_lowercase);
        Ok(move |name: &str| wanted.as_ref().is_none_or(|wanted| name.to_lowercase().contains(wanted)))
    }
}

fn text<'a>(name: &str, value: &'a Value) -> Result<&'a str, ApiError> {
    let text = value.as_str().filter(|text| text.len() <= TEXT_BYTES_MAX);
    text.ok_or_else(|| ApiError::invalid(format!("`{name}` must be a string of at most {TEXT_BYTES_MAX} bytes")))
}

fn required(name: &str) -> ApiError {
    ApiError::invalid(format!("`{name}` is required"))
}
