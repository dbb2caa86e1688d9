//! JSON Schema, drafts 4 to 2020-12.
//!
//! A schema becomes a graph of subschemas, which validation and comparison both walk under a budget. The `jsonschema` crate
//! is only the oracle of the tests, because its work and its stack cannot be limited.

mod comparison;
mod compiler;
mod graph;
mod keywords;
mod number;
mod pattern;
mod resources;
#[cfg(test)]
mod tests;
mod text;
mod validation;
mod value;

use crate::frame::Payload;
use crate::limits::{Allowance, DECODED_BYTES_MAX, PAYLOAD_DEPTH_MAX, SCHEMA_DEPTH_MAX};
use crate::{Error, Flaw, Import, Incompatibility, memory};
use graph::Graph;
use value::Value;

pub struct Schema {
    canonical: String,
    title: Option<String>,
    graph: Graph,
    pub flaws: Vec<Flaw>,
}

impl Schema {
    pub fn parse_lenient(text: &str, imports: &[Import<'_>]) -> Result<Schema, Error> {
        let root = Value::parse(text, SCHEMA_DEPTH_MAX).map_err(|error| Error(format!("the schema {error}")))?;
        let mut documents = Vec::new();
        for import in imports {
            let document = Value::parse(import.text, SCHEMA_DEPTH_MAX)
                .map_err(|error| Error(format!("the reference {} {error}", text::quoted(import.name))))?;
            documents.push((import.name, document));
        }
        let (graph, flaws) = compiler::compile(&root, &documents)?;
        Ok(Schema {
            graph,
            flaws: flaws.into_iter().map(Flaw::from).collect(),
            title: root.get("title").and_then(Value::as_str).map(str::to_owned),
            canonical: text::canonical(text),
        })
    }

    pub fn memory_bytes(&self) -> usize {
        memory::text(&self.canonical)
            + self.title.as_deref().map_or(0, memory::text)
            + self.graph.memory_bytes()
            + memory::flaws(&self.flaws)
    }

    pub fn canonical(&self) -> String {
        self.canonical.clone()
    }

    pub fn normalized(&self) -> String {
        text::sorted(&self.canonical)
    }

    pub fn formatted(&self, _form: &str) -> Option<String> {
        None
    }

    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        comparison::incompatibilities(&self.graph, &writer.graph)
    }

    /// Does not validate, so that people can read invalid records.
    pub fn decode(&self, payload: Payload<'_>) -> Result<String, Error> {
        let json = payload_text(payload.body)?;
        text::check(json, PAYLOAD_DEPTH_MAX).map_err(|error| Error(format!("the payload {error}")))?;
        Ok(text::compact(json))
    }

    pub fn validate(&self, payload: Payload<'_>) -> Result<(), Error> {
        self.validate_within(payload, &mut Allowance::default())
    }

    pub fn validate_within(&self, payload: Payload<'_>, allowance: &mut Allowance) -> Result<(), Error> {
        let json = payload_text(payload.body)?;
        let value = Value::parse(json, PAYLOAD_DEPTH_MAX).map_err(|error| Error(format!("the payload {error}")))?;
        validation::validate(&self.graph, &value, json.len(), allowance)
    }

    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Error> {
        if let Some(message) = message {
            return Err(Error(format!("a JSON Schema has no message types, such as {}", text::quoted(message))));
        }
        // The budget depends on the size, so this validates the same bytes as a broker will.
        let compact = self.decode(Payload::new(json.as_bytes()))?.into_bytes();
        self.validate(Payload::new(&compact))?;
        Ok(compact)
    }

    pub fn record_name(&self, _payload: Payload<'_>) -> Option<String> {
        self.title.clone()
    }
}

pub fn is_same_value(one: &str, other: &str) -> bool {
    matches!([one, other].map(|text| Value::parse(text, SCHEMA_DEPTH_MAX)), [Ok(one), Ok(other)] if one == other)
}

/// The text that Karapace stores for an Avro or JSON schema. `None` if it is not JSON.
#[must_use]
pub fn sorted_text(json: &str) -> Option<String> {
    Value::parse(json, SCHEMA_DEPTH_MAX).is_ok().then(|| text::sorted(&text::canonical(json)))
}

fn payload_text(body: &[u8]) -> Result<&str, Error> {
    if body.len() > DECODED_BYTES_MAX {
        return Err(Error(format!("the payload has {} bytes, and the limit is {DECODED_BYTES_MAX}", body.len())));
    }
    str::from_utf8(body).map_err(|error| Error(format!("the payload is not UTF-8 at byte {}", error.valid_up_to())))
}
