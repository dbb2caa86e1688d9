//! Avro, Protobuf and JSON Schema: parsing, compatibility, and converting records to and from JSON or Rust types.
//!
//! Schemas and payloads are untrusted, and [`limits`] bounds the work on them. A reference resolves only to an [`Import`].

mod avro;
pub mod frame;
mod json;
pub mod limits;
mod matching;
mod memory;
mod protobuf;
mod typed;

pub use json::sorted_text;
pub use matching::{Matcher, is_same_text};
pub use typed::Resolved;

use frame::Payload;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    Avro,
    Protobuf,
    Json,
}

impl Format {
    pub const ALL: [Format; 3] = [Format::Avro, Format::Protobuf, Format::Json];

    /// The registry's `schemaType`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::Json => "JSON",
        }
    }

    #[must_use]
    pub fn from_name(name: &str) -> Option<Format> {
        Format::ALL.into_iter().find(|format| format.name() == name)
    }
}

/// A referenced schema, in the format of the one that refers to it.
#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    /// The full name of an Avro type, the path of a Protobuf import, or the URL of a JSON Schema `$ref`.
    pub name: &'a str,
    pub text: &'a str,
}

/// Why a schema or a payload is invalid, with the position or field where that is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(pub String);

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for Error {}

/// A mistake that leaves a schema usable. The same one may be at another position in the next version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Flaw {
    /// `LINE:COLUMN`, if it is known.
    position: Option<String>,
    cause: Error,
}

impl From<Error> for Flaw {
    fn from(cause: Error) -> Flaw {
        Flaw { position: None, cause }
    }
}

impl From<Flaw> for Error {
    fn from(Flaw { position, cause }: Flaw) -> Error {
        match position {
            Some(position) => Error(format!("line {position}: {cause}")),
            None => cause,
        }
    }
}

/// One reason why a schema cannot read the data of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The `errorType` of Confluent's registry, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub kind: &'static str,
    /// A sentence that names the field, and calls the two schemas the reader and the writer.
    pub description: String,
}

/// A parsed schema with all that it refers to.
pub struct Schema(Parsed);

enum Parsed {
    Avro(avro::Schema),
    Protobuf(Box<protobuf::Schema>),
    Json(json::Schema),
}

macro_rules! dispatch {
    ($self:ident, $schema:ident => $call:expr) => {
        match &$self.0 {
            Parsed::Avro($schema) => $call,
            Parsed::Protobuf($schema) => $call,
            Parsed::Json($schema) => $call,
        }
    };
}

impl Schema {
    /// `imports` has the direct and indirect references, each after those that it needs. Protobuf may be text or a
    /// `FileDescriptorProto` in base64. It refuses every flaw. Like Confluent's registry, it accepts an Avro default of another type.
    pub fn parse(format: Format, text: &str, imports: &[Import<'_>]) -> Result<Schema, Error> {
        let schema = Schema::parse_lenient(format, text, imports)?;
        schema.new_flaw(None).map_or(Ok(schema), Err)
    }

    /// As `parse`, for a schema that a registry may already hold. It tolerates the mistakes that other registries accept,
    /// which [`Schema::new_flaw`] reports.
    pub fn parse_lenient(format: Format, text: &str, imports: &[Import<'_>]) -> Result<Schema, Error> {
        limits::check_sizes(text, imports)?;
        let schema = Schema(match format {
            Format::Avro => Parsed::Avro(avro::Schema::parse_lenient(text, imports)?),
            Format::Protobuf => Parsed::Protobuf(Box::new(protobuf::Schema::parse_lenient(text, imports)?)),
            Format::Json => Parsed::Json(json::Schema::parse_lenient(text, imports)?),
        });
        limits::check_memory(schema.memory_bytes())?;
        Ok(schema)
    }

    /// The first mistake that `previous` does not have too.
    #[must_use]
    pub fn new_flaw(&self, previous: Option<&Schema>) -> Option<Error> {
        let known = previous.map_or(&[][..], |previous| dispatch!(previous, schema => &schema.flaws[..]));
        let flaws = dispatch!(self, schema => &schema.flaws);
        flaws.iter().find(|flaw| known.iter().all(|it| it.cause != flaw.cause)).cloned().map(Error::from)
    }

    /// An upper estimate of its heap memory, for caches. That can be a hundred times the size of its text.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        dispatch!(self, schema => schema.memory_bytes())
    }

    #[must_use]
    pub fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The text that a registry stores and returns. It has the same meaning, and is the same for texts that differ only in layout.
    #[must_use]
    pub fn canonical(&self) -> String {
        dispatch!(self, schema => schema.canonical())
    }

    /// The text for `normalize=true`, which also disregards orders and spellings that have no meaning.
    #[must_use]
    pub fn normalized(&self) -> String {
        dispatch!(self, schema => schema.normalized())
    }

    /// The text for a request's `format` parameter, such as Protobuf's `serialized`. `None` if this format has no such form.
    #[must_use]
    pub fn formatted(&self, form: &str) -> Option<String> {
        dispatch!(self, schema => schema.formatted(form))
    }

    /// Why this schema cannot read what was written with `writer`. Empty if it can.
    #[must_use]
    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        match (&self.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.incompatibilities(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.incompatibilities(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.incompatibilities(writer),
            (Parsed::Avro(_) | Parsed::Protobuf(_) | Parsed::Json(_), _) => vec![Incompatibility {
                kind: "SCHEMA_TYPE_CHANGED",
                description: format!(
                    "The reader is {} and the writer is {}",
                    self.format().name(),
                    writer.format().name()
                ),
            }],
        }
    }

    /// The payload as one line of JSON.
    pub fn decode(&self, payload: Payload<'_>) -> Result<String, Error> {
        dispatch!(self, schema => schema.decode(payload))
    }

    /// Checks that the whole payload is a value of this schema.
    pub fn validate(&self, payload: Payload<'_>) -> Result<(), Error> {
        dispatch!(self, schema => schema.validate(payload))
    }

    /// As `validate`, and takes its work from `allowance`.
    pub fn validate_within(&self, payload: Payload<'_>, allowance: &mut limits::Allowance) -> Result<(), Error> {
        match &self.0 {
            Parsed::Json(schema) => schema.validate_within(payload, allowance),
            Parsed::Avro(_) | Parsed::Protobuf(_) => self.validate(payload),
        }
    }

    /// The bytes that follow the schema id, for the JSON that `decode` returns. `message` is the name of a Protobuf message
    /// type, by default the first.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Error> {
        dispatch!(self, schema => schema.encode(json, message))
    }

    /// The name that `RecordNameStrategy` uses: an Avro record's, a Protobuf message's, or a JSON Schema's title.
    #[must_use]
    pub fn record_name(&self, payload: Payload<'_>) -> Option<String> {
        dispatch!(self, schema => schema.record_name(payload))
    }
}
