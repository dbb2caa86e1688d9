//! Converts the proto3 JSON mapping to the wire format. Fields are written by number and map entries by key, so equal
//! values give equal bytes.

use super::decoder::UNKNOWN_FIELDS;
use super::excerpt;
use super::model::{Field, JsonForm, Label, Message, Model, Type};
use super::validator::{check_depth, field_error};
use super::wire::{self, Value};
use crate::Error;
use crate::limits::DECODED_BYTES_MAX;
use base64ct::{Base64Unpadded, Base64UrlUnpadded, Encoding};
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{Duration, Timestamp};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// JSON is parsed one level at a time, which needs no tree and keeps all digits of numbers.
type Object<'a> = BTreeMap<String, &'a RawValue>;

pub fn encode(model: &Model, message: &Message, json: &str) -> Result<Vec<u8>, Error> {
    if json.len() > DECODED_BYTES_MAX {
        return Err(Error(format!("the JSON has {} bytes, and the limit is {DECODED_BYTES_MAX}", json.len())));
    }
    let json: &RawValue = serde_json::from_str(json).map_err(|error| Error(format!("invalid JSON: {error}")))?;
    Encoder { model, depth: 0 }.message(message, json.get())
}

struct Encoder<'a> {
    model: &'a Model,
    depth: usize,
}

impl Encoder<'_> {
    fn message(&mut self, message: &Message, json: &str) -> Result<Vec<u8>, Error> {
        self.depth += 1;
        check_depth(self.depth)?;
        let mut out = Vec::new();
        match message.json_form {
            JsonForm::Wrapper => self.field(message, &message.fields[0], json, &mut out)?,
            JsonForm::Value => self.field(message, &message.fields[value_position(json)], json, &mut out)?,
            JsonForm::Timestamp | JsonForm::Duration | JsonForm::FieldMask if json.starts_with('"') => {
                out = from_string(message.json_form, json)
                    .ok_or_else(|| Error(format!("{} is not a valid {}", excerpt(json, 100), message.name)))?;
            }
            JsonForm::Object | JsonForm::Any | JsonForm::Timestamp | JsonForm::Duration | JsonForm::FieldMask => {
                let object: Object<'_> = serde_json::from_str(json)
                    .map_err(|_| Error(format!("{}: {}", message.name, expected("an object", json))))?;
                let is_any = message.json_form == JsonForm::Any && object.contains_key("@type");
                out = if is_any { self.any(object)? } else { self.members(message, &object)? };
            }
        }
        self.depth -= 1;
        Ok(out)
    }

    fn members(&mut self, message: &Message, object: &Object<'_>) -> Result<Vec<u8>, Error> {
        let (mut given, mut chosen) = (BTreeMap::new(), BTreeMap::new());
        for (name, json) in object.iter().filter(|(name, _)| *name != UNKNOWN_FIELDS) {
            let position = message.by_name.get(name);
            let position =
                position.ok_or_else(|| Error(format!("{} has no field {:?}", message.name, excerpt(name, 100))))?;
            let field = &message.fields[*position];
            if json.get() == "null" && !self.takes_null(field) {
                continue;
            }
            if given.insert(*position, json.get()).is_some() {
                return Err(field_error(message, field, "it is given under both of its names"));
            }
            if let Some(other) = field.oneof().and_then(|oneof| chosen.insert(oneof, &field.name)) {
                return Err(field_error(message, field, &format!("{other} of the same oneof is also given")));
            }
        }
        let mut out = Vec::new();
        for (position, json) in given {
            self.field(message, &message.fields[position], json, &mut out)?;
        }
        if let Some(json) = object.get(UNKNOWN_FIELDS) {
            let digits = string(json.get());
            let bytes = digits.and_then(|digits| Base64Unpadded::decode_vec(digits.trim_end_matches('=')).ok());
            let reason = || Error(format!("{UNKNOWN_FIELDS} of {}: {}", message.name, expected("base64", json.get())));
            out.extend(bytes.ok_or_else(reason)?);
        }
        Ok(out)
    }

    /// For other fields, null means absent.
    fn takes_null(&self, field: &Field) -> bool {
        field.label != Label::Repeated
            && match field.kind {
                Type::Message => self.model.messages[field.target].json_form == JsonForm::Value,
                Type::Enum => self.model.enums[field.target].is_null(),
                _ => false,
            }
    }

    fn any(&mut self, mut object: Object<'_>) -> Result<Vec<u8>, Error> {
        let url = object.remove("@type").and_then(|json| string(json.get())).unwrap_or_default();
        let inner = self.model.by_type_url(&url);
        let inner =
            inner.ok_or_else(|| Error(format!("the schema has no type for the @type {:?}", excerpt(&url, 200))))?;
        let value = match (inner.json_form, object.get("value")) {
            (JsonForm::Object, _) => self.members(inner, &object)?,
            (_, Some(json)) if object.len() == 1 => self.message(inner, json.get())?,
            (_, _) => return Err(Error(format!("an Any of {} must have only \"@type\" and \"value\"", inner.name))),
        };
        super::validator::validate(self.model, inner, &value)?;
        Ok(prost_reflect::prost_types::Any { type_url: url, value }.encode_to_vec())
    }

    fn field(&mut self, message: &Message, field: &Field, json: &str, out: &mut Vec<u8>) -> Result<(), Error> {
        let no_object = |_| field_error(message, field, &expected("an object", json));
        match field.label {
            Label::Repeated => self.list(message, field, json, out),
            Label::Map => self.map(field, &serde_json::from_str(json).map_err(no_object)?, out),
            Label::Implicit | Label::Optional | Label::Required | Label::Oneof(_) => {
                let (bits, bytes) = self.single(message, field, json)?;
                let is_default = field.label == Label::Implicit && !field.is_message() && bits == 0 && bytes.is_empty();
                if !is_default {
                    put(out, field, bits, &bytes);
                }
                Ok(())
            }
        }
    }

    fn list(&mut self, message: &Message, field: &Field, json: &str, out: &mut Vec<u8>) -> Result<(), Error> {
        let elements: Vec<&RawValue> =
            serde_json::from_str(json).map_err(|_| field_error(message, field, &expected("an array", json)))?;
        let mut packed = Vec::new();
        for element in elements {
            let (bits, bytes) = self.single(message, field, element.get())?;
            if field.is_packed && field.is_numeric() {
                wire::put_value(&mut packed, Value { wire_type: field.wire_type(), bits, bytes: &[] });
            } else {
                put(out, field, bits, &bytes);
            }
        }
        if !packed.is_empty() {
            wire::put_bytes(out, field.number, &packed);
        }
        Ok(())
    }

    fn map(&mut self, field: &Field, object: &Object<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        let entry = &self.model.messages[field.target];
        for (key, value) in object {
            let is_bare = entry.fields[0].kind == Type::Bool;
            let key = if is_bare { key.clone() } else { serde_json::Value::from(key.as_str()).to_string() };
            let mut pair = Vec::new();
            for (part, json) in entry.fields.iter().zip([key.as_str(), value.get()]) {
                let (bits, bytes) = self.single(entry, part, json)?;
                put(&mut pair, part, bits, &bytes);
            }
            wire::put_bytes(out, field.number, &pair);
        }
        Ok(())
    }

    /// The bits or the bytes of one value.
    fn single(&mut self, message: &Message, field: &Field, json: &str) -> Result<(u64, Vec<u8>), Error> {
        let value = match field.kind {
            Type::Message | Type::Group => Some((0, self.message(&self.model.messages[field.target], json)?)),
            Type::String => string(json).map(|text| (0, text.into_bytes())),
            Type::Bytes => string(json).and_then(|text| base64(&text)).map(|bytes| (0, bytes)),
            Type::Enum => self.enum_number(field, json).map(|bits| (bits, Vec::new())),
            kind => number(kind, json).map(|bits| (bits, Vec::new())),
        };
        value.ok_or_else(|| {
            let what = match field.kind {
                Type::Enum => format!("a value of {}", self.model.enums[field.target].name),
                Type::Bytes => "a string in base64".to_owned(),
                kind => format!("a value of type {}", super::printer::keyword(kind)),
            };
            field_error(message, field, &expected(&what, json))
        })
    }

    fn enum_number(&self, field: &Field, json: &str) -> Option<u64> {
        let enumeration = &self.model.enums[field.target];
        match string(json).and_then(|name| enumeration.numbers.get(&name)) {
            Some(&number) => Some(i64::from(number).cast_unsigned()),
            None if json == "null" && enumeration.is_null() => Some(0),
            None => number(Type::Int32, json),
        }
    }
}

fn put(out: &mut Vec<u8>, field: &Field, bits: u64, bytes: &[u8]) {
    wire::put_field(out, field.number, Value { wire_type: field.wire_type(), bits, bytes });
}

fn expected(what: &str, json: &str) -> String {
    format!("expected {what}, found {}", excerpt(json, 100))
}

/// The field of `google.protobuf.Value` for this JSON.
fn value_position(json: &str) -> usize {
    match json.bytes().next() {
        Some(b'n') => 0,
        Some(b'"') => 2,
        Some(b't' | b'f') => 3,
        Some(b'{') => 4,
        Some(b'[') => 5,
        _ => 1,
    }
}

fn string(json: &str) -> Option<String> {
    json.starts_with('"').then(|| serde_json::from_str(json).ok())?
}

fn base64(text: &str) -> Option<Vec<u8>> {
    let digits = text.trim_end_matches('=');
    Base64Unpadded::decode_vec(digits).or_else(|_| Base64UrlUnpadded::decode_vec(digits)).ok()
}

/// Numbers may be quoted.
fn number(kind: Type, json: &str) -> Option<u64> {
    let text = json.trim_matches('"');
    let is_special = matches!(text, "NaN" | "Infinity" | "-Infinity");
    match kind {
        Type::Bool => json.parse::<bool>().ok().map(u64::from),
        Type::Float => {
            text.parse::<f32>().ok().filter(|float| is_special || float.is_finite()).map(|float| float.to_bits().into())
        }
        Type::Double => text.parse::<f64>().ok().filter(|float| is_special || float.is_finite()).map(f64::to_bits),
        Type::Int32 | Type::Sfixed32 => integer::<i32>(text).map(|integer| i64::from(integer).cast_unsigned()),
        Type::Int64 | Type::Sfixed64 => integer(text).map(i64::cast_unsigned),
        Type::Sint32 => integer::<i32>(text).map(|integer| wire::zigzag(integer.into())),
        Type::Sint64 => integer(text).map(wire::zigzag),
        Type::Uint32 | Type::Fixed32 => integer::<u32>(text).map(u64::from),
        _ => integer(text),
    }
}

/// Also takes `1e3` and `1.0`, as far as a double is exact.
fn integer<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.parse().ok().or_else(|| {
        let float = text.parse::<f64>().ok().filter(|float| float.abs() < 2_f64.powi(53))?;
        float.to_string().parse().ok()
    })
}

fn from_string(form: JsonForm, json: &str) -> Option<Vec<u8>> {
    let text = string(json)?;
    match form {
        JsonForm::Timestamp => {
            // The parser takes any number of digits for a year with a sign.
            let has_plain_year = text.is_ascii() && text.starts_with(|first: char| first.is_ascii_digit());
            has_plain_year.then(|| text.parse::<Timestamp>().ok())?.map(|timestamp| timestamp.encode_to_vec())
        }
        JsonForm::Duration => {
            text.is_ascii().then(|| text.parse::<Duration>().ok())?.map(|duration| duration.encode_to_vec())
        }
        JsonForm::FieldMask => {
            let mut out = Vec::new();
            for path in text.split(',').filter(|path| !path.is_empty()) {
                let snake_case = path.chars().flat_map(|next| {
                    next.is_ascii_uppercase().then_some('_').into_iter().chain([next.to_ascii_lowercase()])
                });
                wire::put_bytes(&mut out, 1, snake_case.collect::<String>().as_bytes());
            }
            Some(out)
        }
        JsonForm::Object | JsonForm::Any | JsonForm::Wrapper | JsonForm::Value => None,
    }
}
