//! Protobuf, in the syntaxes proto2 and proto3.
//!
//! `protox` parses text and `prost-reflect` resolves it. Payloads are converted straight between the wire format and
//! JSON, because a `DynamicMessage` can take hundreds of times their size, and orders maps at random.

mod bounds;
mod builtins;
mod compatibility;
mod compiler;
mod decoder;
mod encoder;
mod indexes;
mod layout;
mod model;
mod options;
mod printer;
mod structure;
#[cfg(test)]
mod tests;
mod validator;
mod wire;

use crate::frame::Payload;
use crate::limits::SCHEMA_BYTES_MAX;
use crate::{Error, Import, Incompatibility};
use base64ct::{Base64, Encoding};
use compiler::File;
use model::Model;
use printer::Style;

pub struct Schema {
    file: File,
    model: Model,
}

impl Schema {
    pub fn parse(text: &str, imports: &[Import<'_>]) -> Result<Schema, Error> {
        // prost-reflect panics on some contradictory definitions of options, such as a redefined `FileOptions`.
        std::panic::catch_unwind(|| Schema::compile(text, imports))
            .unwrap_or_else(|_| Err(Error("the schema's options contradict their definitions".to_owned())))
    }

    /// The result is always that of the canonical text, so what a registry stores is known to parse and to mean the same.
    fn compile(text: &str, imports: &[Import<'_>]) -> Result<Schema, Error> {
        let mut file = compiler::compile(text, imports)?;
        let canonical = printer::print(&file, Style::Canonical);
        if canonical != text {
            drop(file);
            bounds::at_most(canonical.len(), SCHEMA_BYTES_MAX, "bytes in a schema as formatted text")?;
            file = compiler::compile(&canonical, imports)
                .map_err(|error| Error(format!("the schema is invalid as formatted text: {error}")))?;
        }
        Ok(Schema { model: Model::new(&file), file })
    }

    pub fn memory_bytes(&self) -> usize {
        self.file.memory_bytes
    }

    pub fn canonical(&self) -> String {
        printer::print(&self.file, Style::Canonical)
    }

    pub fn normalized(&self) -> String {
        printer::print(&self.file, Style::Normalized)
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

    pub fn record_name(&self, payload: Payload<'_>) -> Option<String> {
        indexes::read(&self.model, payload).ok().map(|(message, _)| message.name.clone())
    }
}

/// Shortens input that an error quotes.
fn excerpt(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        text.to_owned()
    } else {
        format!("{}...", &text[..text.floor_char_boundary(bytes_max)])
    }
}
