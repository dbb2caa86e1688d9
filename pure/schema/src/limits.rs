//! The limits of schemas and payloads.
//!
//! The formats add their own:
//!
//! - Avro: a name has up to 1,024 bytes, and a decoded record 1,048,576 values that take no bytes.
//! - Protobuf: a schema with its imports has up to 31 nested messages and 300,000 tokens, and a decoded record
//!   2,097,152 values.
//! - JSON Schema: a schema has up to 50,000 subschemas, and a pattern 4,096 bytes. Validation takes up to 32 steps per
//!   byte, plus 100,000 per record. A step applies one subschema to one value. A pattern is charged its worst case if
//!   it is not ASCII, or has flags, lookbehind or backreferences.
//!
//! [`PARSED_BYTES_MAX`] is about 15,000 Protobuf declarations or 350 patterns.

use crate::{Error, Import};

/// The text of one schema. With its escapes, it must also fit a record of `_schemas`.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// The direct and indirect references of a schema.
pub const REFERENCES_MAX: usize = 256;
/// The text of a schema together with those references.
pub const RESOLVED_BYTES_MAX: usize = 4 << 20;
/// The estimated memory of a parsed schema with those references.
pub const PARSED_BYTES_MAX: usize = 32 << 20;
/// The levels of types or JSON values within a schema's text.
pub const SCHEMA_DEPTH_MAX: usize = 100;
/// The levels of values within a payload.
pub const PAYLOAD_DEPTH_MAX: usize = 100;
/// A decoded payload, as JSON.
pub const DECODED_BYTES_MAX: usize = 16 << 20;
/// The reasons that one comparison of two schemas returns.
pub const INCOMPATIBILITIES_MAX: usize = 100;

/// The flaws that are listed for one schema.
pub const FLAWS_MAX: usize = 100;

/// The steps that JSON payloads have left before their thread turns to other work. Many tiny records multiply the cost of
/// an expensive schema. It never changes the verdict on a payload.
#[derive(Clone, Copy, Debug)]
pub struct Allowance(pub(crate) usize);

impl Default for Allowance {
    fn default() -> Allowance {
        Allowance(10_000_000)
    }
}

impl Allowance {
    #[must_use]
    pub fn is_spent(self) -> bool {
        self.0 == 0
    }
}

pub(crate) fn check_sizes(text: &str, imports: &[Import<'_>]) -> Result<(), Error> {
    let resolved = text.len() + imports.iter().map(|import| import.text.len()).sum::<usize>();
    let sizes = [
        ("the schema", text.len(), "bytes", SCHEMA_BYTES_MAX),
        ("the schema", imports.len(), "direct and indirect references", REFERENCES_MAX),
        ("the schema with its references", resolved, "bytes", RESOLVED_BYTES_MAX),
    ];
    match sizes.into_iter().find(|(_, size, _, max)| size > max) {
        Some((what, size, unit, max)) => Err(Error(format!("{what} has {size} {unit}, and the limit is {max}"))),
        None => Ok(()),
    }
}

pub(crate) fn check_memory(bytes: usize) -> Result<(), Error> {
    if bytes > PARSED_BYTES_MAX {
        return Err(Error(format!(
            "once parsed, the schema would take more than the limit of {PARSED_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}
