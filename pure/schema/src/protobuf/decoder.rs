//! Writes a validated payload in the proto3 JSON mapping, with the field names of the schema.
//!
//! A standard message that the mapping cannot express, such as an `Any` of an unknown type, is an object of its fields.
//! Fields that the schema lacks are kept under [`UNKNOWN_FIELDS`], so that encoding the JSON loses nothing.

use super::model::{Field, JsonForm, Label, Message, Model, Type, camel_case};
use super::validator::{check_depth, validate};
use super::wire::{self, Reader, Value, low};
use crate::Error;
use crate::limits::DECODED_BYTES_MAX;
use base64ct::{Base64, Encoding};
use prost_reflect::prost_types::{Duration, Timestamp};
use std::collections::BTreeMap;
use std::fmt::{self, Display, Write};

/// The key of the unknown fields, which are in the wire format and in base64.
pub const UNKNOWN_FIELDS: &str = "@unknown";
/// Values that are not packed. Each is held until its message is written.
const VALUES_MAX: usize = 1 << 21;

/// The values of each field that is present, by its position.
type Slots<'a> = BTreeMap<usize, Vec<Value<'a>>>;

pub fn decode(model: &Model, message: &Message, bytes: &[u8]) -> Result<String, Error> {
    let mut decoder = Decoder { model, out: Output(String::new()), values: 0, depth: 0 };
    decoder.message(message, &[Value { bytes, ..Value::default() }])?;
    Ok(decoder.out.0)
}

struct Decoder<'a> {
    model: &'a Model,
    out: Output,
    values: usize,
    depth: usize,
}

impl Decoder<'_> {
    /// Several occurrences of a singular message are merged.
    fn message(&mut self, message: &Message, parts: &[Value<'_>]) -> Result<(), Error> {
        self.depth += 1;
        check_depth(self.depth)?;
        let slots = self.collect(message, parts)?;
        let has_unknown = || {
            parts.iter().flat_map(|part| Reader(part.bytes).fields()).any(|field| message.position(field.0).is_none())
        };
        let is_not_finite = |position: usize| {
            message.fields[position].kind == Type::Double && !f64::from_bits(last(&slots, position).bits).is_finite()
        };
        match message.json_form {
            // As an object, these would be read back as a `Struct`.
            JsonForm::Wrapper | JsonForm::Value if has_unknown() => {
                return Err(Error(format!("JSON cannot express a {} with unknown fields", message.name)));
            }
            JsonForm::Value if slots.keys().copied().any(is_not_finite) => {
                return Err(Error(format!("JSON cannot express a {} that is NaN or infinite", message.name)));
            }
            JsonForm::Wrapper => self.field(&message.fields[0], slot(&slots, 0))?,
            JsonForm::Value => match slots.first_key_value() {
                Some((&position, values)) => self.field(&message.fields[position], values)?,
                None => self.out.put("null")?,
            },
            JsonForm::Any => self.any(message, slots, parts)?,
            JsonForm::Object | JsonForm::Timestamp | JsonForm::Duration | JsonForm::FieldMask => {
                match as_string(message.json_form, &slots).filter(|_| !has_unknown()) {
                    Some(text) => self.out.string(&text)?,
                    None => self.object(message, slots, parts)?,
                }
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn collect<'a>(&mut self, message: &Message, parts: &[Value<'a>]) -> Result<Slots<'a>, Error> {
        let (mut slots, mut chosen) = (Slots::new(), BTreeMap::new());
        for (number, value) in parts.iter().flat_map(|part| Reader(part.bytes).fields()) {
            let Some(position) = message.position(number) else { continue };
            self.values += 1;
            if self.values > VALUES_MAX {
                return Err(Error(format!("the record has more than {VALUES_MAX} values")));
            }
            let earlier = message.fields[position].oneof().and_then(|oneof| chosen.insert(oneof, position));
            if let Some(earlier) = earlier.filter(|&earlier| earlier != position) {
                slots.remove(&earlier);
            }
            slots.entry(position).or_default().push(value);
        }
        Ok(slots)
    }

    fn object(&mut self, message: &Message, slots: Slots<'_>, parts: &[Value<'_>]) -> Result<(), Error> {
        self.out.put("{")?;
        self.members(message, slots, parts)
    }

    fn members(&mut self, message: &Message, mut slots: Slots<'_>, parts: &[Value<'_>]) -> Result<(), Error> {
        for &position in &message.always_shown {
            slots.entry(position).or_default();
        }
        for (position, values) in slots {
            self.out.separate()?;
            self.out.put(format_args!("\"{}\":", message.fields[position].name))?;
            self.field(&message.fields[position], &values)?;
        }
        self.unknown_fields(message, parts)?;
        self.out.put("}")
    }

    fn unknown_fields(&mut self, message: &Message, parts: &[Value<'_>]) -> Result<(), Error> {
        let mut unknown = Vec::new();
        let fields = parts.iter().flat_map(|part| Reader(part.bytes).fields());
        for (number, value) in fields.filter(|(number, _)| message.position(*number).is_none()) {
            if unknown.len() + value.bytes.len() > DECODED_BYTES_MAX {
                return Err(too_large());
            }
            wire::put_field(&mut unknown, number, value);
        }
        if unknown.is_empty() {
            return Ok(());
        }
        self.out.separate()?;
        self.out.put(format_args!("\"{UNKNOWN_FIELDS}\":\"{}\"", Base64::encode_string(&unknown)))
    }

    fn any(&mut self, any: &Message, slots: Slots<'_>, parts: &[Value<'_>]) -> Result<(), Error> {
        let (url, value) = (String::from_utf8_lossy(last(&slots, 0).bytes), last(&slots, 1));
        let model = self.model;
        let Some(inner) = model.by_type_url(&url).filter(|inner| validate(model, inner, value.bytes).is_ok()) else {
            return if slots.is_empty() { self.out.put("{}") } else { self.object(any, slots, parts) };
        };
        self.out.put("{\"@type\":")?;
        self.out.string(&url)?;
        if inner.json_form == JsonForm::Object {
            let slots = self.collect(inner, &[value])?;
            return self.members(inner, slots, &[value]);
        }
        self.out.put(",\"value\":")?;
        self.message(inner, &[value])?;
        self.out.put("}")
    }

    fn field(&mut self, field: &Field, values: &[Value<'_>]) -> Result<(), Error> {
        match field.label {
            Label::Repeated => self.list(field, values),
            Label::Map => self.map(&self.model.messages[field.target], values),
            Label::Implicit | Label::Optional | Label::Required | Label::Oneof(_) => self.single(field, values),
        }
    }

    fn list(&mut self, field: &Field, values: &[Value<'_>]) -> Result<(), Error> {
        self.out.put("[")?;
        for &value in values {
            if value.wire_type == field.wire_type() {
                self.out.separate()?;
                self.single(field, &[value])?;
                continue;
            }
            let mut packed = Reader(value.bytes);
            while let Ok(element) = packed.value(field.wire_type()) {
                self.out.separate()?;
                self.scalar(field, element)?;
            }
        }
        self.out.put("]")
    }

    /// Sorted by key. Of entries with the same key, the last counts.
    fn map(&mut self, entry: &Message, values: &[Value<'_>]) -> Result<(), Error> {
        let mut entries = BTreeMap::new();
        for &value in values {
            let key = last(&self.collect(entry, &[value])?, 0);
            entries.insert((integer(entry.fields[0].kind, key.bits), key.bytes), value.bytes);
        }
        self.out.put("{")?;
        for ((number, text), bytes) in entries {
            self.out.separate()?;
            match entry.fields[0].kind {
                Type::String => self.out.string(&String::from_utf8_lossy(text))?,
                Type::Bool => self.out.put(format_args!("\"{}\"", number != 0))?,
                _ => self.out.put(format_args!("\"{number}\""))?,
            }
            self.out.put(":")?;
            let parts = Reader(bytes).fields().filter_map(|(number, value)| (number == 2).then_some(value));
            self.single(&entry.fields[1], &parts.collect::<Vec<_>>())?;
        }
        self.out.put("}")
    }

    fn single(&mut self, field: &Field, values: &[Value<'_>]) -> Result<(), Error> {
        if field.is_message() {
            return self.message(&self.model.messages[field.target], values);
        }
        self.scalar(field, values.last().copied().unwrap_or_default())
    }

    fn scalar(&mut self, field: &Field, value: Value<'_>) -> Result<(), Error> {
        let number = integer(field.kind, value.bits);
        match field.kind {
            Type::String => self.out.string(&String::from_utf8_lossy(value.bytes)),
            Type::Bytes if value.bytes.len() > DECODED_BYTES_MAX => Err(too_large()),
            Type::Bytes => self.out.put(format_args!("\"{}\"", Base64::encode_string(value.bytes))),
            Type::Bool => self.out.put(number != 0),
            Type::Float => self.out.float(f32::from_bits(low(value.bits))),
            Type::Double => self.out.float(f64::from_bits(value.bits)),
            Type::Int64 | Type::Uint64 | Type::Sint64 | Type::Fixed64 | Type::Sfixed64 => {
                self.out.put(format_args!("\"{number}\""))
            }
            Type::Enum => {
                let enumeration = &self.model.enums[field.target];
                match enumeration.names.get(&low(value.bits).cast_signed()) {
                    Some(_) if enumeration.is_null() => self.out.put("null"),
                    Some(name) => self.out.put(format_args!("\"{name}\"")),
                    None => self.out.put(number),
                }
            }
            _ => self.out.put(number),
        }
    }
}

fn slot<'a, 'b>(slots: &'a Slots<'b>, position: usize) -> &'a [Value<'b>] {
    slots.get(&position).map_or(&[], Vec::as_slice)
}

fn last<'a>(slots: &Slots<'a>, position: usize) -> Value<'a> {
    slot(slots, position).last().copied().unwrap_or_default()
}

fn integer(kind: Type, bits: u64) -> i128 {
    match kind {
        Type::Int32 | Type::Sfixed32 | Type::Enum => low(bits).cast_signed().into(),
        Type::Uint32 | Type::Fixed32 => low(bits).into(),
        Type::Sint32 => wire::unzigzag(low(bits).into()).into(),
        Type::Sint64 => wire::unzigzag(bits).into(),
        Type::Int64 | Type::Sfixed64 => bits.cast_signed().into(),
        Type::Bool => (bits != 0).into(),
        _ => bits.into(),
    }
}

fn as_string(form: JsonForm, slots: &Slots<'_>) -> Option<String> {
    let (seconds, nanos) = (last(slots, 0).bits.cast_signed(), low(last(slots, 1).bits).cast_signed());
    match form {
        JsonForm::Timestamp => {
            let is_in_years_1_to_9999 = (-62_135_596_800..=253_402_300_799).contains(&seconds);
            (is_in_years_1_to_9999 && (0..1_000_000_000).contains(&nanos))
                .then(|| Timestamp { seconds, nanos }.to_string())
        }
        JsonForm::Duration => {
            let is_in_range = seconds.unsigned_abs() <= 315_576_000_000 && nanos.unsigned_abs() < 1_000_000_000;
            (is_in_range && seconds.signum() * i64::from(nanos) >= 0).then(|| Duration { seconds, nanos }.to_string())
        }
        JsonForm::FieldMask => {
            let paths = slot(slots, 0).iter().map(|path| String::from_utf8_lossy(path.bytes));
            let is_reversible = |path: &str| {
                !path.is_empty()
                    && !path.contains(|next: char| next == ',' || next.is_ascii_uppercase())
                    && path.split('_').skip(1).all(|word| word.starts_with(|first: char| first.is_ascii_lowercase()))
            };
            let paths: Option<Vec<_>> = paths.map(|path| is_reversible(&path).then(|| camel_case(&path))).collect();
            Some(paths?.join(","))
        }
        JsonForm::Object | JsonForm::Any | JsonForm::Wrapper | JsonForm::Value => None,
    }
}

/// JSON text that refuses to grow beyond its limit.
struct Output(String);

impl Write for Output {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.0.len() + text.len() > DECODED_BYTES_MAX {
            return Err(fmt::Error);
        }
        self.0.push_str(text);
        Ok(())
    }
}

impl Output {
    fn put(&mut self, text: impl Display) -> Result<(), Error> {
        write!(self, "{text}").map_err(|_| too_large())
    }

    fn separate(&mut self) -> Result<(), Error> {
        if self.0.ends_with(['{', '[']) { Ok(()) } else { self.put(",") }
    }

    fn string(&mut self, text: &str) -> Result<(), Error> {
        if text.len() > DECODED_BYTES_MAX {
            return Err(too_large());
        }
        self.put(serde_json::Value::from(text))
    }

    fn float(&mut self, number: impl Into<f64> + fmt::Debug + Copy) -> Result<(), Error> {
        match number.into() {
            f64::INFINITY => self.put("\"Infinity\""),
            f64::NEG_INFINITY => self.put("\"-Infinity\""),
            wide if wide.is_nan() => self.put("\"NaN\""),
            _ => self.put(format_args!("{number:?}")),
        }
    }
}

fn too_large() -> Error {
    Error(format!("the record has more than {DECODED_BYTES_MAX} bytes as JSON"))
}
