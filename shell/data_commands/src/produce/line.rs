//! Parses an input line into a record whose fields are slices of the input buffer.

use super::input::Normalization;
use super::key_field::KeyField;
use clap::ValueEnum;
use memchr::memmem::Finder;
use operations::record_json::{from_json, syntax_error};
use operations::session::Frontend;
use serde_json::Value;
use vltava_client::{Bytes, ProducerRecord, Text};

/// What a line of JSON is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Json {
    /// A record object, as printed by `vltava consume --json`
    Record,
    /// Any JSON, sent unchanged as the value
    Value,
}

pub struct LineParser {
    /// The record delimiter. Without one, the whole input is one record.
    pub end: Option<Finder<'static>>,
    pub key_end: Option<Finder<'static>>,
    pub headers_end: Option<Finder<'static>>,
    pub null_marker: Option<Bytes>,
    pub json: Option<Json>,
    pub key_field: Option<KeyField>,
    pub normalization: Normalization,
    /// Whether the first line, and so the file, has CRLF line endings.
    pub is_crlf: Option<bool>,
    pub template: ProducerRecord,
}

impl LineParser {
    /// The line at `start` in a block of complete lines, and the position of the next one.
    pub fn cut(&mut self, block: &Bytes, start: usize) -> (Bytes, usize) {
        let found = self.end.as_ref().and_then(|end| Some((end.find(&block[start..])?, end.needle().len())));
        let (end, next) = found.map_or((block.len(), block.len()), |(at, len)| (start + at, start + at + len));
        let mut line = block.slice(start..end);
        let is_new_line = self.end.as_ref().is_some_and(|end| end.needle() == b"\n");
        let strips = match self.normalization {
            Normalization::Exact => false,
            // The last line of a file may have no line ending.
            Normalization::TextFile => *self.is_crlf.get_or_insert(next > end && line.ends_with(b"\r")),
            Normalization::Kafka => true,
        };
        if is_new_line && strips && line.ends_with(b"\r") {
            line.truncate(line.len() - 1);
        }
        (line, next)
    }

    pub fn record(&self, mut line: Bytes) -> Result<ProducerRecord, String> {
        let mut record = self.template.clone();
        match self.json {
            Some(Json::Record) => {
                return from_json(&line, record, Frontend::CommandLine).map_err(|why| if_decoded(&line, why));
            }
            Some(Json::Value) => {
                serde_json::from_slice::<serde::de::IgnoredAny>(&line).map_err(|error| syntax_error(&error))?;
                if let Some(field) = &self.key_field {
                    record.key = Some(field.key(&line)?);
                }
                record.value = Some(line);
                return Ok(record);
            }
            None => {}
        }
        if let Some(headers) = split(&mut line, self.headers_end.as_ref()) {
            for header in headers.split(|byte| *byte == b',').filter(|header| !header.is_empty()) {
                let mut value = headers.slice_ref(header);
                let name = split(&mut value, Some(&Finder::new(b":"))).and_then(|name| Text::from_bytes(name).ok());
                let name = name.ok_or_else(|| {
                    format!(
                        "invalid header `{}`: expected NAME:VALUE with a UTF-8 name",
                        String::from_utf8_lossy(header)
                    )
                })?;
                record.headers.push((name, Some(value).filter(|value| Some(value) != self.null_marker.as_ref())));
            }
        }
        let is_null = |part: &Bytes| self.null_marker.as_ref() == Some(part);
        if let Some(key) = split(&mut line, self.key_end.as_ref()) {
            record.key = Some(key).filter(|key| !is_null(key));
        }
        record.value = Some(line).filter(|value| !is_null(value));
        Ok(record)
    }
}

/// Replaces the error for a line that `consume --decode --json` printed.
fn if_decoded(line: &[u8], why: String) -> String {
    let line: Value = serde_json::from_slice(line).unwrap_or_default();
    match ["key_schema_id", "value_schema_id", "key_error", "value_error"].iter().any(|name| line.get(name).is_some()) {
        true => "the record was printed with --decode: add --encode, or --value-subject".to_owned(),
        false => why,
    }
}

/// Removes the text up to and including the separator from the line, and returns it without the separator.
fn split(line: &mut Bytes, separator: Option<&Finder<'_>>) -> Option<Bytes> {
    let separator = separator?;
    let at = separator.find(line)?;
    let before = line.split_to(at);
    *line = line.slice(separator.needle().len()..);
    Some(before)
}
