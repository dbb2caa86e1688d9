//! Fixtures and seeded properties. `prost-reflect`'s `DynamicMessage` is the independent reader of payloads.

mod compatibility;
mod dialects;
mod generator;
mod limits;
mod payloads;
mod properties;
mod texts;

use super::Schema;
use crate::Import;
use base64ct::{Base64, Encoding};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;

impl super::Schema {
    /// Fails at the first flaw.
    pub fn parse(text: &str, imports: &[crate::Import<'_>]) -> Result<Self, crate::Error> {
        let schema = Self::parse_lenient(text, imports)?;
        schema.flaws.first().cloned().map_or(Ok(schema), |flaw| Err(flaw.into()))
    }
}

fn parse_with(text: &str, imports: &[(&str, &str)]) -> Result<Schema, String> {
    let imports: Vec<_> = imports.iter().map(|&(name, text)| Import { name, text }).collect();
    Schema::parse(text, &imports).map_err(|error| error.0)
}

fn parse(text: &str) -> Schema {
    parse_with(text, &[]).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn refusal(text: &str) -> String {
    parse_with(text, &[]).err().expect("the schema is invalid")
}

fn proto2(body: &str) -> String {
    format!("syntax = 'proto2'; {body}")
}

fn proto3(body: &str) -> String {
    format!("syntax = 'proto3'; {body}")
}

fn serialized(schema: &Schema) -> String {
    schema.formatted("serialized").unwrap()
}

/// The schema in base64, after a change that text may be unable to express.
fn altered(text: &str, change: impl FnOnce(&mut FileDescriptorProto)) -> String {
    let mut file = FileDescriptorProto::decode(&parse(text).file.serialized()[..]).unwrap();
    change(&mut file);
    Base64::encode_string(&file.encode_to_vec())
}

/// The canonical text, which must mean the same as the original, and must also be that of the serialized form.
fn round_trip(text: &str) -> String {
    let schema = parse(text);
    let original = super::compiler::compile(text, &[]).unwrap();
    let canonical = schema.canonical();
    assert_eq!(
        original.descriptor.file_descriptor_proto(),
        schema.file.descriptor.file_descriptor_proto(),
        "{canonical}"
    );
    assert_eq!(parse(&canonical).canonical(), canonical);
    assert_eq!(parse(&Base64::encode_string(&original.serialized())).canonical(), canonical);
    assert_eq!(parse(&schema.normalized()).normalized(), schema.normalized());
    canonical
}
