//! Checks a payload without building its values. Unknown fields and enum numbers are valid, as for any Protobuf parser.

use super::model::{Field, Label, Message, Model, Type};
use super::wire::{self, Reader, Value};
use crate::Error;
use crate::limits::PAYLOAD_DEPTH_MAX;
use std::collections::BTreeSet;

/// Returns the number of messages in the payload.
pub fn validate(model: &Model, message: &Message, bytes: &[u8]) -> Result<usize, Error> {
    let mut validator = Validator { model, messages: 0 };
    validator.message(message, bytes, 1)?;
    Ok(validator.messages)
}

pub fn check_depth(depth: usize) -> Result<(), Error> {
    if depth > PAYLOAD_DEPTH_MAX {
        return Err(Error(format!("messages are nested more than {PAYLOAD_DEPTH_MAX} levels deep")));
    }
    Ok(())
}

pub fn field_error(message: &Message, field: &Field, reason: &str) -> Error {
    Error(format!("field {} of {}: {reason}", field.name, message.name))
}

struct Validator<'a> {
    model: &'a Model,
    messages: usize,
}

impl Validator<'_> {
    fn message(&mut self, message: &Message, bytes: &[u8], depth: usize) -> Result<(), Error> {
        check_depth(depth)?;
        self.messages += 1;
        let mut reader = Reader(bytes);
        let mut present = Positions::default();
        while let Some((number, value)) =
            reader.field().map_err(|reason| Error(format!("{}: {reason}", message.name)))?
        {
            let Some(position) = message.position(number) else { continue };
            let field = &message.fields[position];
            check_value(field, value).map_err(|reason| field_error(message, field, reason))?;
            if field.is_message() {
                self.message(&self.model.messages[field.target], value.bytes, depth + 1)?;
            }
            if field.label == Label::Required {
                present.insert(position);
            }
        }
        match message.required.iter().find(|&&position| !present.contains(position)) {
            Some(&position) => Err(field_error(message, &message.fields[position], "it is required and missing")),
            None => Ok(()),
        }
    }
}

fn check_value(field: &Field, value: Value<'_>) -> Result<(), &'static str> {
    if value.wire_type == field.wire_type() {
        let is_valid = field.kind != Type::String || str::from_utf8(value.bytes).is_ok();
        return if is_valid { Ok(()) } else { Err("the string is not UTF-8") };
    }
    if value.wire_type != wire::BYTES || field.label != Label::Repeated || !field.is_numeric() {
        return Err("the data has the wire type of another field type");
    }
    let mut packed = Reader(value.bytes);
    while !packed.0.is_empty() {
        packed.value(field.wire_type())?;
    }
    Ok(())
}

/// A set that allocates only for messages with very many fields.
#[derive(Default)]
struct Positions {
    low: u128,
    high: BTreeSet<usize>,
}

impl Positions {
    fn insert(&mut self, position: usize) {
        if position < 128 {
            self.low |= 1 << position;
        } else {
            self.high.insert(position);
        }
    }

    fn contains(&self, position: usize) -> bool {
        if position < 128 { self.low >> position & 1 == 1 } else { self.high.contains(&position) }
    }
}
