//! Protobuf, in proto2, proto3 and editions.
//!
//! `protox` parses text and `prost-reflect` resolves it. Payloads are converted straight between the wire format and
//! JSON, because a `DynamicMessage` can take hundreds of times their size, and orders maps at random.

mod bounds;
mod builtins;
mod compatibility;
mod compiler;
mod declarations;
mod decoder;
mod dialect;
mod encoder;
mod indexes;
mod json_names;
mod layout;
mod lowering;
mod model;
mod option_filter;
mod options;
mod printer;
mod rules;
mod structure;
mod synthetic_oneofs;
#[cfg(test)]
mod tests;
mod validator;
pub mod wire;

use crate::frame::Payload;
use crate::limits::{FLAWS_MAX, SCHEMA_BYTES_MAX};
use crate::{Error, Flaw, Import, Incompatibility, memory};
use base64ct::{Base64, Encoding};
use compiler::File;
pub use compiler::is_base64;
use model::Model;
use printer::Style;

pub struct Schema {
    file: File,
    model: Model,
    pub flaws: Vec<Flaw>,
    /// The text, if printing would lose some of its options.
    verbatim: Option<String>,
}

impl Schema {
    pub fn parse_lenient(text: &str, imports: &[Import<'_>]) -> Result<Schema, Error> {
        // prost-reflect panics on some contradictory definitions of options, such as a redefined `FileOptions`.
        std::panic::catch_unwind(|| Schema::compile(text, imports))
            .unwrap_or_else(|_| Err(Error("the schema's options contradict their definitions".to_owned())))
    }

    /// The result is always that of the canonical text, so what a registry stores is known to parse and to mean the same.
    fn compile(text: &str, imports: &[Import<'_>]) -> Result<Schema, Error> {
        let mut file = compiler::compile(text, imports)?;
        let flaws: Vec<_> = std::mem::take(&mut file.flaws)
            .into_iter()
            .chain(rules::flaws(&file).into_iter().map(Flaw::from))
            .take(FLAWS_MAX)
            .collect();
        let canonical = if file.omitted.is_empty() { printer::print(&file, Style::Canonical) } else { text.to_owned() };
        if canonical != text {
            drop(file);
            bounds::at_most(canonical.len(), SCHEMA_BYTES_MAX, "bytes in a schema as formatted text")?;
            file = compiler::compile(&canonical, imports)
                .and_then(|file| {
                    file.flaws
                        .first()
                        .filter(|flaw| !flaws.contains(flaw))
                        .cloned()
                        .map_or(Ok(file), |flaw| Err(flaw.into()))
                })
                .map_err(|error| Error(format!("the schema is invalid as formatted text: {error}")))?;
        }
        let verbatim = (!file.omitted.is_empty()).then_some(canonical);
        Ok(Schema { model: Model::new(&file), file, flaws, verbatim })
    }

    pub fn memory_bytes(&self) -> usize {
        self.file.memory_bytes + memory::flaws(&self.flaws) + self.verbatim.as_deref().map_or(0, memory::text)
    }

    pub fn canonical(&self) -> String {
        self.verbatim.clone().unwrap_or_else(|| printer::print(&self.file, Style::Canonical))
    }

    pub fn normalized(&self) -> String {
        self.verbatim.clone().unwrap_or_else(|| printer::print(&self.file, Style::Normalized))
    }

    /// The same for schemas that Confluent's registry or Karapace stores as one text, if their messages have the same indexes.
    /// `None` if some of its options cannot be interpreted.
    pub fn identity(&self) -> Option<String> {
        self.file.omitted.is_empty().then(|| self.with_indexes(Style::Grouped))
    }

    /// As `identity`, with the options as they are written in its `text`.
    pub fn written_identity(&self, text: &str) -> String {
        compiler::written_options(text).iter().fold(self.with_indexes(Style::Bare), |all, it| all + &it.identity)
    }

    /// For the styles that move maps and groups, which take up message indexes.
    fn with_indexes(&self, style: Style) -> String {
        printer::print(&self.file, style) + &indexes::list(&self.model, &self.model.roots)
    }

    pub fn outline(&self) -> String {
        printer::print(&self.file, Style::Outline)
    }

    /// Whether its `text` may be what Karapace has kept of a descriptor.
    pub fn is_outline(&self, text: &str) -> bool {
        let has_more = |(_, token)| matches!(token, "(" | "<" | "map_entry" | "json_name" | "packed" | "default");
        !self.file.dialect.syntax.is_edition()
            && !bounds::tokens(text).any(has_more)
            && text != printer::print(&self.file, Style::Canonical)
    }

    pub fn formatted(&self, form: &str) -> Option<String> {
        match form {
            "serialized" => Some(Base64::encode_string(&self.file.serialized())),
            "ignore_extensions" => Some(printer::print(&self.file, Style::WithoutExtensions)),
            _ => None,
        }
    }

    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        compatibility::compare(&self.model, &writer.model)
    }

    pub fn decode(&self, payload: Payload<'_>) -> Result<String, Error> {
        let (message, body) = indexes::read(&self.model, payload)?;
        validator::validate(&self.model, message, body)?;
        decoder::decode(&self.model, message, body)
    }

    pub fn validate(&self, payload: Payload<'_>) -> Result<(), Error> {
        let (message, body) = indexes::read(&self.model, payload)?;
        validator::validate(&self.model, message, body).map(drop)
    }

    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Error> {
        let (message, mut bytes) = indexes::write(&self.model, message)?;
        let body = encoder::encode(&self.model, message, json)?;
        validator::validate(&self.model, message, &body)?;
        bytes.extend(body);
        Ok(bytes)
    }

    pub fn message_indexes(&self, name: &str) -> Result<Vec<u8>, Error> {
        indexes::write(&self.model, Some(name)).map(|(_, indexes)| indexes)
    }

    pub fn message_body<'a>(&self, payload: Payload<'a>, name: &str) -> Result<&'a [u8], Error> {
        let (message, body) = indexes::read(&self.model, payload)?;
        if message.name != name && message.local_name != name {
            return Err(Error(format!("expected the message type {name}, found {}", excerpt(&message.name, 200))));
        }
        Ok(body)
    }

    pub fn record_name(&self, payload: Payload<'_>) -> Option<String> {
        indexes::read(&self.model, payload).ok().map(|(message, _)| message.name.clone())
    }
}

pub fn has_same_tokens(one: &str, other: &str) -> bool {
    bounds::tokens(one).map(|token| token.1).eq(bounds::tokens(other).map(|token| token.1))
}

/// Shortens input that an error quotes.
fn excerpt(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        text.to_owned()
    } else {
        format!("{}...", &text[..text.floor_char_boundary(bytes_max)])
    }
}
