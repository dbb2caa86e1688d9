//! Checks a payload without allocating, in time that is linear in its length whatever the schema.

use super::binary::Reader;
use super::fault::{Fault, fault};
use super::model::{Extent, Kind, Primitive, Record, Schema, TypeId};
use crate::limits::PAYLOAD_DEPTH_MAX;

/// The values that take no bytes, such as nulls, beyond one for each byte. The payload's length does not bound them.
const EMPTY_VALUES_MAX: usize = 1 << 20;

pub fn validate(schema: &Schema, body: &[u8]) -> Result<(), Fault> {
    if schema.is_raw_bytes() {
        return Ok(());
    }
    let mut validator = Validator::new(schema, body);
    validator.value(schema.root, 0)?;
    validator.finish()
}

/// The depth of what is inside a record, an array or a map.
#[inline]
pub fn descend(depth: usize) -> Result<usize, Fault> {
    if depth < PAYLOAD_DEPTH_MAX { Ok(depth + 1) } else { Err(too_deep()) }
}

fn too_deep() -> Fault {
    fault!("the value is nested more than {PAYLOAD_DEPTH_MAX} levels deep")
}

/// A position in a payload. Other readers skip values with it.
pub struct Validator<'a> {
    pub schema: &'a Schema,
    pub reader: Reader<'a>,
    empty_values_left: usize,
}

impl<'a> Validator<'a> {
    pub fn new(schema: &'a Schema, body: &'a [u8]) -> Validator<'a> {
        Validator { schema, reader: Reader::new(body), empty_values_left: EMPTY_VALUES_MAX.saturating_add(body.len()) }
    }

    /// For a valid payload, parts of which may be read several times.
    pub fn without_limit(schema: &'a Schema, body: &'a [u8]) -> Validator<'a> {
        Validator { empty_values_left: usize::MAX, ..Validator::new(schema, body) }
    }

    pub fn finish(&self) -> Result<(), Fault> {
        match self.reader.remaining() {
            0 => Ok(()),
            bytes => Err(fault!("the payload has {bytes} bytes after its value")),
        }
    }

    pub fn value(&mut self, id: TypeId, depth: usize) -> Result<(), Fault> {
        match &self.schema[id].kind {
            Kind::Primitive(Primitive::Null) => Ok(()),
            Kind::Primitive(Primitive::Boolean) => self.reader.boolean().map(drop),
            Kind::Primitive(Primitive::Int) => self.reader.int().map(drop),
            Kind::Primitive(Primitive::Long) => self.reader.long().map(drop),
            Kind::Primitive(Primitive::Float) => self.reader.take(4).map(drop),
            Kind::Primitive(Primitive::Double) => self.reader.take(8).map(drop),
            Kind::Primitive(Primitive::Bytes) => self.reader.bytes().map(drop),
            Kind::Primitive(Primitive::String) => self.reader.string().map(drop),
            Kind::Fixed(size) => self.reader.take(*size).map(drop),
            Kind::Enum(enumeration) => self.reader.symbol(enumeration).map(drop),
            Kind::Union(branches) => self.reader.branch(branches).and_then(|branch| self.value(branch, depth)),
            Kind::Record(record) => self.record(record, descend(depth)?),
            Kind::Array(item) => self.blocks(*item, false, descend(depth)?),
            Kind::Map(item) => self.blocks(*item, true, descend(depth)?),
        }
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<(), Fault> {
        self.skip_empty(record.empty_fields, 1, depth)?;
        for field in record.sized.iter().map(|&position| &record.fields[position]) {
            self.value(field.type_id, depth).map_err(|fault| fault.in_field(&field.name))?;
        }
        Ok(())
    }

    fn blocks(&mut self, item: TypeId, has_keys: bool, depth: usize) -> Result<(), Fault> {
        let mut index = 0;
        while let Some(block) = self.reader.block()? {
            let before = self.reader.remaining();
            if let Some(extent) = self.schema[item].empty.filter(|_| !has_keys) {
                self.skip_empty(extent, block.count, depth)?;
            } else if block.count > before {
                return Err(fault!("a block has {} items, and the payload has {before} bytes left", block.count));
            } else {
                for _ in 0..block.count {
                    if has_keys {
                        let key = self.reader.string()?;
                        self.value(item, depth).map_err(|fault| fault.in_field(key))?;
                    } else {
                        self.value(item, depth).map_err(|fault| fault.in_item(index))?;
                    }
                    index += 1;
                }
            }
            let actual = before - self.reader.remaining();
            if let Some(stated) = block.bytes.filter(|&stated| stated != actual) {
                return Err(fault!("a block states a size of {stated} bytes, and its items take {actual}"));
            }
        }
        Ok(())
    }

    fn skip_empty(&mut self, extent: Extent, count: usize, depth: usize) -> Result<(), Fault> {
        if depth + extent.depth > PAYLOAD_DEPTH_MAX {
            return Err(too_deep());
        }
        self.count_empty(extent.values.saturating_mul(count))
    }

    pub fn count_empty(&mut self, values: usize) -> Result<(), Fault> {
        let left = self.empty_values_left.checked_sub(values);
        self.empty_values_left =
            left.ok_or_else(|| fault!("the payload has more than {EMPTY_VALUES_MAX} values that take no bytes"))?;
        Ok(())
    }
}
