//! Avro: schemas as Confluent's Java client parses, prints and compares them, and their binary encoding as JSON or as
//! Rust types.
//!
//! The `apache-avro` crate is only an oracle in the tests. Its parser copies a named type for each of its aliases and
//! enclosing records, so that a schema within the limits takes gigabytes. It also refuses schemas that registries hold
//! (invalid defaults, names beyond ASCII, `-` in a namespace), and drops properties that the stored text must keep. Its
//! decoder needs that parser's schemas, builds every value in memory, and has its limits in process-wide settings. Its
//! serde deserializer does not resolve schemas.

mod binary;
mod compatibility;
mod decimal;
mod decoder;
mod defaults;
mod deserializer;
mod document;
mod encoder;
mod fault;
mod model;
mod parser;
mod printer;
mod resolution;
mod serializer;
mod temporal;
#[cfg(test)]
mod tests;
mod validator;

use crate::frame::Payload;
use crate::{Error, Import, Incompatibility};
pub use deserializer::deserialize;
use model::Kind;
pub use model::Schema;
use printer::Form;
pub use resolution::Plan;
pub use serializer::serialize;
use std::borrow::Cow;

impl Schema {
    pub fn parse_lenient(text: &str, imports: &[Import<'_>]) -> Result<Schema, Error> {
        parser::parse(text, imports)
    }

    /// The same for schemas that are equal in Confluent's registry. `None` if its imports nest it too deeply.
    pub fn identity(&self) -> Option<String> {
        printer::print(self, Form::Identity)
    }

    pub fn canonical(&self) -> String {
        printer::print(self, Form::Canonical).expect("it is no deeper than the text that was parsed")
    }

    pub fn normalized(&self) -> String {
        printer::print(self, Form::Normalized).expect("it is no deeper than the text that was parsed")
    }

    /// `resolved` has the definitions of imported types in place, unless that nests them too deeply.
    pub fn formatted(&self, form: &str) -> Option<String> {
        form.eq_ignore_ascii_case("resolved").then(|| printer::print(self, Form::Resolved)).flatten()
    }

    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        compatibility::compare(self, writer)
    }

    pub fn decode(&self, payload: Payload<'_>) -> Result<String, Error> {
        self.validate(payload)?;
        Ok(decoder::decode(self, payload.body)?)
    }

    pub fn validate(&self, payload: Payload<'_>) -> Result<(), Error> {
        Ok(validator::validate(self, payload.body)?)
    }

    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Error> {
        match message {
            Some(message) => {
                Err(Error(format!("the schema is Avro, and only Protobuf has a message type '{message}'")))
            }
            None => Ok(encoder::encode(self, json)?),
        }
    }

    /// Restores the length that Confluent's serializers leave out if the schema is just `bytes`.
    pub fn standard_encoding<'a>(&self, body: &'a [u8]) -> Cow<'a, [u8]> {
        if !self.is_raw_bytes() {
            return Cow::Borrowed(body);
        }
        let mut standard = Vec::new();
        binary::write_bytes(body, &mut standard);
        Cow::Owned(standard)
    }

    /// If the schema is a union, the name is that of the payload's branch.
    pub fn record_name(&self, payload: Payload<'_>) -> Option<String> {
        let mut id = self.root;
        if let Kind::Union(branches) = &self[id].kind {
            id = binary::Reader::new(payload.body).branch(branches).ok()?;
        }
        matches!(self[id].kind, Kind::Record(_)).then(|| self[id].label().to_owned())
    }
}
