//! Turns a payload into plain JSON: a union is its branch's value unless that is ambiguous, and logical types are text.

use super::binary::Reader;
use super::document::{escape, escape_bytes, key, non_finite_name, quote, separate};
use super::encoder::branch_for;
use super::fault::{Fault, fault};
use super::model::{Kind, Logical, Primitive, Schema, Type, TypeId};
use crate::frame::Uuid;
use crate::limits::DECODED_BYTES_MAX;
use std::fmt::{Debug, Write};

/// How many bytes of a string are escaped between checks of the limit. One byte can become six.
const CHUNK_BYTES: usize = 1 << 16;
/// A larger union is not searched for a rival branch, which would multiply the time for each value.
const BRANCHES_SCANNED_MAX: usize = 16;
/// The JSON of one payload that is encoded again to see whether a union's branch needs its name. Beyond it, names are added.
const REENCODED_BYTES_MAX: usize = 1 << 20;

/// The payload must be valid, because that is what bounds its depth.
pub fn decode(schema: &Schema, body: &[u8]) -> Result<String, Fault> {
    let mut decoder = Decoder { schema, reader: Reader::new(body), out: String::new(), reencoded_bytes: 0 };
    if schema.is_raw_bytes() {
        decoder.bytes(&schema[schema.root], body)?;
    } else {
        decoder.value(schema.root)?;
    }
    Ok(decoder.out)
}

struct Decoder<'a> {
    schema: &'a Schema,
    reader: Reader<'a>,
    out: String,
    reencoded_bytes: usize,
}

impl Decoder<'_> {
    fn value(&mut self, id: TypeId) -> Result<(), Fault> {
        let decoded = &self.schema[id];
        match &decoded.kind {
            Kind::Primitive(primitive) => self.primitive(decoded, *primitive)?,
            Kind::Fixed(size) => self.reader.take(*size).and_then(|bytes| self.bytes(decoded, bytes))?,
            Kind::Enum(enumeration) => quote(self.reader.symbol(enumeration)?, &mut self.out),
            Kind::Union(branches) => self.union(branches)?,
            Kind::Record(record) => {
                self.out.push('{');
                for field in &record.fields {
                    key(&field.name, &mut self.out);
                    self.value(field.type_id)?;
                }
                self.out.push('}');
            }
            Kind::Array(item) => self.blocks(*item, false)?,
            Kind::Map(item) => self.blocks(*item, true)?,
        }
        self.check_size()
    }

    /// Names the branch, as in `{"long":1}`, if its plain value would be encoded as another.
    fn union(&mut self, branches: &[TypeId]) -> Result<(), Fault> {
        let (schema, branch, start) = (self.schema, self.reader.branch(branches)?, self.out.len());
        self.value(branch)?;
        let text = &self.out[start..];
        let is_rival =
            |&other: &TypeId| (other != branch && may_take(&schema[other], text)) || is_key(&schema[other], text);
        if branches.len() <= BRANCHES_SCANNED_MAX && !branches.iter().any(is_rival) {
            return Ok(());
        }
        self.reencoded_bytes += text.len() + branches.len();
        if self.reencoded_bytes > REENCODED_BYTES_MAX || branch_for(schema, branches, text) != Some(branch) {
            let mut opening = "{".to_owned();
            key(schema[branch].branch_name(), &mut opening);
            self.out.insert_str(start, &opening);
            self.out.push('}');
        }
        Ok(())
    }

    fn blocks(&mut self, item: TypeId, has_keys: bool) -> Result<(), Fault> {
        self.out.push(if has_keys { '{' } else { '[' });
        while let Some(block) = self.reader.block()? {
            for _ in 0..block.count {
                separate(&mut self.out);
                if has_keys {
                    self.string()?;
                    self.out.push(':');
                }
                self.value(item)?;
            }
        }
        self.out.push(if has_keys { '}' } else { ']' });
        Ok(())
    }

    fn primitive(&mut self, decoded: &Type, primitive: Primitive) -> Result<(), Fault> {
        match primitive {
            Primitive::Null => self.out.push_str("null"),
            Primitive::Boolean => self.reader.boolean().map(|value| self.literal(value))?,
            Primitive::Int | Primitive::Long => {
                let number = self.reader.long()?;
                let text =
                    if let Some(Logical::Temporal(temporal)) = decoded.logical { temporal.text(number) } else { None };
                match text {
                    Some(text) => quote(&text, &mut self.out),
                    None => self.literal(number),
                }
            }
            Primitive::Float => self.reader.array().map(|bytes| self.float(f32::from_le_bytes(bytes)))?,
            Primitive::Double => self.reader.array().map(|bytes| self.float(f64::from_le_bytes(bytes)))?,
            Primitive::Bytes => self.reader.bytes().and_then(|bytes| self.bytes(decoded, bytes))?,
            Primitive::String => self.string()?,
        }
        Ok(())
    }

    fn float(&mut self, number: impl Debug + Copy + Into<f64>) {
        match non_finite_name(number.into()) {
            Some(name) => quote(name, &mut self.out),
            None => self.literal(number),
        }
    }

    /// A float's `Debug` has the fewest digits that identify it, and always a fraction or an exponent.
    fn literal(&mut self, value: impl Debug) {
        write!(self.out, "{value:?}").expect("a string takes any text");
    }

    fn string(&mut self) -> Result<(), Fault> {
        let mut rest = self.reader.string()?;
        self.out.push('"');
        while !rest.is_empty() {
            let chunk;
            (chunk, rest) = rest.split_at(rest.floor_char_boundary(CHUNK_BYTES));
            escape(chunk, &mut self.out);
            self.check_size()?;
        }
        self.out.push('"');
        Ok(())
    }

    fn bytes(&mut self, decoded: &Type, bytes: &[u8]) -> Result<(), Fault> {
        match (decoded.logical, <[u8; 16]>::try_from(bytes)) {
            (Some(Logical::Uuid), Ok(uuid)) => quote(&Uuid::from_bytes(uuid).to_string(), &mut self.out),
            (Some(Logical::Decimal(decimal)), _) => match decimal.text(bytes) {
                Some(text) => quote(&text, &mut self.out),
                // As a number, it would be refused when it is encoded again.
                None => {
                    self.out.push_str("{\"bytes\":");
                    self.plain_bytes(bytes)?;
                    self.out.push('}');
                }
            },
            _ => self.plain_bytes(bytes)?,
        }
        self.check_size()
    }

    fn plain_bytes(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.out.push('"');
        for chunk in bytes.chunks(CHUNK_BYTES) {
            escape_bytes(chunk, &mut self.out);
            self.check_size()?;
        }
        self.out.push('"');
        Ok(())
    }

    fn check_size(&self) -> Result<(), Fault> {
        if self.out.len() > DECODED_BYTES_MAX {
            return Err(fault!("the payload has more than {DECODED_BYTES_MAX} bytes as JSON"));
        }
        Ok(())
    }
}

/// False if the type takes no JSON of this kind.
fn may_take(branch: &Type, text: &str) -> bool {
    let is_number = text.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    match branch.kind {
        _ if branch.logical.is_some() => is_number || text.starts_with(['"', '{']),
        Kind::Primitive(Primitive::Null | Primitive::Boolean) | Kind::Array(_) | Kind::Union(_) => false,
        Kind::Primitive(Primitive::Int | Primitive::Long) => is_number,
        Kind::Primitive(Primitive::Float | Primitive::Double) => is_number || text.starts_with('"'),
        Kind::Primitive(Primitive::Bytes | Primitive::String) | Kind::Enum(_) | Kind::Fixed(_) => text.starts_with('"'),
        Kind::Record(_) | Kind::Map(_) => text.starts_with('{'),
    }
}

/// Whether the JSON starts like a value that names this branch.
fn is_key(branch: &Type, text: &str) -> bool {
    let Some((key, _)) = text.strip_prefix("{\"").and_then(|rest| rest.split_once('"')) else { return false };
    key == branch.branch_name() || branch.named.as_ref().is_some_and(|named| named.name.simple() == key)
}
