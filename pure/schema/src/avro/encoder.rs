//! Encodes the JSON that the decoder returns. A union's value may also name its branch, as in Avro's own JSON.

use super::binary::{Reader, write_bytes, write_count, write_long};
use super::decimal::{self, Decimal};
use super::document::{Json, Member, is_integer};
use super::fault::{Excerpt, Fault, fault};
use super::model::{Field, Kind, Logical, Primitive, Record, Schema, Type, TypeId};
use super::validator::{descend, validate};
use crate::frame::parse_uuid;
use crate::limits::DECODED_BYTES_MAX;

/// Defaults that have defaults, and unions of records that differ only deep inside, can take exponential time.
const STEPS_FREE: usize = 1 << 20;
const STEPS_PER_BYTE: usize = 4;
/// Text that takes about as long as one value.
const STEP_BYTES: usize = 16;

pub fn encode(schema: &Schema, text: &str) -> Result<Vec<u8>, Fault> {
    if text.len() > DECODED_BYTES_MAX {
        return Err(fault!("the JSON has {} bytes, and the limit is {DECODED_BYTES_MAX}", text.len()));
    }
    let json = Json::parse_value(text)?;
    let steps_left = Some(STEPS_FREE + STEPS_PER_BYTE * text.len());
    let mut encoder = Encoder { schema, out: Vec::new(), steps_left, is_default: false };
    if schema.is_raw_bytes() {
        return Ok(encoder.bytes(&schema[schema.root], &json)?.0);
    }
    encoder.value(schema.root, &json, 0)?;
    // The limit on empty values is the validator's.
    validate(schema, &encoder.out)?;
    Ok(encoder.out)
}

/// The field must have a default.
pub fn encode_default(schema: &Schema, field: &Field) -> Result<Vec<u8>, Fault> {
    let mut encoder = Encoder { schema, out: Vec::new(), steps_left: Some(STEPS_FREE), is_default: false };
    encoder.default(field, 0).map_err(Fault::in_default)?;
    Ok(encoder.out)
}

/// The branch of a union that `text` would be encoded as.
pub fn branch_for(schema: &Schema, branches: &[TypeId], text: &str) -> Option<TypeId> {
    let steps_left = Some(STEPS_PER_BYTE * text.len() + 4 * branches.len() + 64);
    let mut encoder = Encoder { schema, out: Vec::new(), steps_left, is_default: false };
    encoder.union(branches, &Json::parse_value(text).ok()?, 0).ok()?;
    Reader::new(&encoder.out).branch(branches).ok()
}

/// How well a value suits a type. A union takes its best branch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// Decoding returns the same JSON.
    Exact,
    /// Decoding returns it in another form, or with defaults.
    Converted,
    Rounded,
}

impl Fit {
    fn exact_if(is_exact: bool) -> Fit {
        if is_exact { Fit::Exact } else { Fit::Converted }
    }
}

struct Encoder<'a> {
    schema: &'a Schema,
    out: Vec<u8>,
    /// `None` once they are used up.
    steps_left: Option<usize>,
    /// A default is a value of the underlying type, not of the logical one.
    is_default: bool,
}

impl Encoder<'_> {
    fn value(&mut self, id: TypeId, json: &Json<'_>, depth: usize) -> Result<Fit, Fault> {
        let text = if let Json::Number(text) = json { Some(*text) } else { json.as_str() };
        self.spend(1 + text.map_or(0, str::len) / STEP_BYTES)?;
        let target = &self.schema[id];
        let fit = match (&target.kind, json) {
            (Kind::Union(branches), _) => self.union(branches, json, depth)?,
            (Kind::Record(record), Json::Object(members)) => self.record(target, record, members, descend(depth)?)?,
            (Kind::Array(item), Json::Array(items)) => self.array(*item, items, descend(depth)?)?,
            (Kind::Map(item), Json::Object(members)) => self.map(*item, members, descend(depth)?)?,
            _ => self.scalar(target, json)?,
        };
        if self.out.len() > DECODED_BYTES_MAX { Err(too_large()) } else { Ok(fit) }
    }

    fn record(&mut self, target: &Type, record: &Record, members: &[Member<'_>], depth: usize) -> Result<Fit, Fault> {
        // The names are checked first, so that a union rejects the wrong record without descending into it.
        self.spend(record.fields.len())?;
        let mut values = vec![None; record.fields.len()];
        for (name, value) in members {
            let position = record.positions.get(&**name);
            let position = position.ok_or_else(|| fault!("'{}' has no such field", target.label()).in_field(name))?;
            if values[*position].replace(value).is_some() {
                return Err(fault!("it is given twice").in_field(name));
            }
        }
        let fields = record.fields.iter().zip(values);
        if let Some((field, _)) = fields.clone().find(|(field, value)| value.is_none() && field.default.is_none()) {
            return Err(fault!("it is missing and has no default").in_field(&field.name));
        }
        let mut fit = Fit::Exact;
        for (field, value) in fields {
            let encoded = match value {
                Some(value) => self.value(field.type_id, value, depth),
                None => self.default(field, depth).map_err(Fault::in_default),
            };
            fit = fit.max(encoded.map_err(|fault| fault.in_field(&field.name))?);
        }
        Ok(fit)
    }

    fn default(&mut self, field: &Field, depth: usize) -> Result<Fit, Fault> {
        let text = field.default.as_deref().expect("the caller checked that it has one");
        // Its parsed form stays in memory while the defaults within it are encoded.
        self.spend(text.len() / 2)?;
        let json = Json::parse_value(text)?;
        let was_default = std::mem::replace(&mut self.is_default, true);
        let encoded = self.value(field.type_id, &json, depth);
        self.is_default = was_default;
        encoded.map(|_| Fit::Converted)
    }

    fn array(&mut self, item: TypeId, items: &[Json<'_>], depth: usize) -> Result<Fit, Fault> {
        let mut fit = Fit::Exact;
        self.start_block(items.len());
        for (index, value) in items.iter().enumerate() {
            fit = fit.max(self.value(item, value, depth).map_err(|fault| fault.in_item(index))?);
        }
        self.out.push(0);
        Ok(fit)
    }

    fn map(&mut self, item: TypeId, members: &[Member<'_>], depth: usize) -> Result<Fit, Fault> {
        let mut fit = Fit::Exact;
        self.start_block(members.len());
        for (key, value) in members {
            self.spend(key.len() / STEP_BYTES)?;
            write_bytes(key.as_bytes(), &mut self.out);
            fit = fit.max(self.value(item, value, depth).map_err(|fault| fault.in_field(key))?);
        }
        self.out.push(0);
        Ok(fit)
    }

    fn start_block(&mut self, count: usize) {
        if count > 0 {
            write_count(count, &mut self.out);
        }
    }

    fn union(&mut self, branches: &[TypeId], json: &Json<'_>, depth: usize) -> Result<Fit, Fault> {
        self.spend(branches.len() / 4)?;
        let start = self.out.len();
        let mut best: Option<(Fit, Vec<u8>)> = None;
        let mut closest: Option<Fault> = None;
        let candidates = self.candidates(branches, json);
        for Candidate { index, value, is_named } in candidates.iter().copied() {
            write_count(index, &mut self.out);
            match self.value(branches[index], value, depth) {
                Ok(fit) if is_named || fit == Fit::Exact || self.is_default => return Ok(fit),
                Ok(fit) if best.as_ref().is_none_or(|best| fit < best.0) => {
                    best = Some((fit, self.out.split_off(start)))
                }
                Ok(_) => {}
                Err(fault) if self.steps_left.is_none() => return Err(fault),
                Err(fault) if closest.as_ref().is_none_or(|closest| fault.depth() > closest.depth()) => {
                    closest = Some(fault);
                }
                Err(_) => {}
            }
            self.out.truncate(start);
        }
        let Some((fit, bytes)) = best else {
            let is_telling = |fault: &Fault| fault.depth() > 0 || candidates.len() == 1 || json.members().len() == 1;
            return Err(closest.filter(is_telling).unwrap_or_else(|| self.no_branch(branches, json)));
        };
        self.out.extend(bytes);
        Ok(fit)
    }

    /// The branches to try, in order.
    fn candidates<'j, 't>(&self, branches: &[TypeId], json: &'j Json<'t>) -> Vec<Candidate<'j, 't>> {
        let types = branches.iter().map(|&id| &self.schema[id]).enumerate();
        let is_null = |branch: &Type| matches!(branch.kind, Kind::Primitive(Primitive::Null));
        let plain = types.clone().filter(|(_, branch)| is_null(branch) == matches!(json, Json::Null));
        let mut candidates = Vec::from_iter(plain.map(|(index, _)| Candidate { index, value: json, is_named: false }));
        if self.is_default {
            return candidates;
        }
        // Most strings are also valid as bytes, but are meant as text.
        candidates.sort_by_key(|candidate| {
            let branch = &self.schema[branches[candidate.index]];
            branch.logical.is_none() && matches!(branch.kind, Kind::Primitive(Primitive::Bytes) | Kind::Fixed(_))
        });
        if let [(name, value)] = json.members() {
            let has_simple_name =
                |branch: &Type| branch.named.as_ref().is_some_and(|named| named.name.simple() == name);
            let named = types.clone().find(|(_, branch)| branch.branch_name() == name);
            let named = named.or_else(|| types.clone().find(|(_, branch)| has_simple_name(branch)));
            candidates.splice(0..0, named.map(|(index, _)| Candidate { index, value, is_named: true }));
        }
        candidates
    }

    fn no_branch(&self, branches: &[TypeId], json: &Json<'_>) -> Fault {
        let labels = Vec::from_iter(branches.iter().take(20).map(|&id| self.schema[id].label())).join(", ");
        fault!("expected one of [{}], found {}", Excerpt(&labels), describe(json))
    }

    fn scalar(&mut self, target: &Type, json: &Json<'_>) -> Result<Fit, Fault> {
        match (&target.kind, json) {
            (Kind::Primitive(Primitive::Null), Json::Null) => {}
            (Kind::Primitive(Primitive::Boolean), Json::Boolean(value)) => self.out.push(u8::from(*value)),
            (Kind::Primitive(Primitive::String), Json::String(text)) => write_bytes(text.as_bytes(), &mut self.out),
            (Kind::Primitive(Primitive::Int | Primitive::Long), _) => return self.integer(target, json),
            (Kind::Primitive(Primitive::Float | Primitive::Double), _) => return self.float(target, json),
            (Kind::Primitive(Primitive::Bytes), _) => {
                let (bytes, fit) = self.bytes(target, json)?;
                write_bytes(&bytes, &mut self.out);
                return Ok(fit);
            }
            (Kind::Fixed(size), _) => {
                let (bytes, fit) = self.bytes(target, json)?;
                if bytes.len() != *size {
                    return Err(fault!("'{}' has {size} bytes, and the value has {}", target.label(), bytes.len()));
                }
                self.out.extend(bytes);
                return Ok(fit);
            }
            (Kind::Enum(enumeration), Json::String(symbol)) => {
                let position = enumeration.positions.get(&**symbol);
                let position =
                    position.ok_or_else(|| fault!("'{}' has no symbol '{}'", target.label(), Excerpt(symbol)))?;
                write_count(*position, &mut self.out);
            }
            _ => return Err(mismatch(target, json)),
        }
        Ok(Fit::Exact)
    }

    fn integer(&mut self, target: &Type, json: &Json<'_>) -> Result<Fit, Fault> {
        let temporal = if let Some(Logical::Temporal(temporal)) = target.logical { Some(temporal) } else { None };
        let number = match (temporal, json) {
            (Some(temporal), Json::String(text)) => temporal.count(text).ok_or_else(|| {
                fault!("expected an integer or text like \"{}\", found {}", temporal.example(), describe(json))
            })?,
            _ => json.as_integer().ok_or_else(|| mismatch(target, json))?,
        };
        if matches!(target.kind, Kind::Primitive(Primitive::Int)) && i32::try_from(number).is_err() {
            return Err(mismatch(target, json));
        }
        write_long(number, &mut self.out);
        Ok(Fit::exact_if(temporal.and_then(|temporal| temporal.text(number)).as_deref() == json.as_str()))
    }

    fn float(&mut self, target: &Type, json: &Json<'_>) -> Result<Fit, Fault> {
        let (text, is_number) = match json {
            Json::Number(text) => (*text, true),
            Json::String(name) if matches!(&**name, "NaN" | "Infinity" | "-Infinity") => (&**name, false),
            _ => return Err(mismatch(target, json)),
        };
        let double: f64 = text.parse().map_err(|_| mismatch(target, json))?;
        let mut decoded = double;
        if matches!(target.kind, Kind::Primitive(Primitive::Float)) {
            let float: f32 = text.parse().map_err(|_| mismatch(target, json))?;
            decoded = format!("{float:?}").parse().expect("a float prints as a number");
            self.out.extend(float.to_le_bytes());
        } else {
            self.out.extend(double.to_le_bytes());
        }
        match is_number {
            true if decoded.is_infinite() => {
                Err(fault!("{} is beyond the range of a {}", Excerpt(text), target.label()))
            }
            true if decoded.to_bits() != double.to_bits() => Ok(Fit::Rounded),
            _ => Ok(Fit::exact_if(!is_number || !is_integer(text))),
        }
    }

    /// The content of a bytes or a fixed.
    fn bytes(&mut self, target: &Type, json: &Json<'_>) -> Result<(Vec<u8>, Fit), Fault> {
        match (target.logical.filter(|_| !self.is_default), json) {
            (Some(Logical::Decimal(decimal)), _) => self.decimal(target, decimal, json),
            (Some(Logical::Uuid), Json::String(text)) => {
                let uuid = parse_uuid(text).ok_or_else(|| fault!("expected a UUID, found {}", describe(json)))?;
                Ok((uuid.into_bytes().to_vec(), Fit::exact_if(uuid.to_string() == *text)))
            }
            (_, Json::String(text)) => Ok((code_points(text)?, Fit::Exact)),
            _ => Err(mismatch(target, json)),
        }
    }

    fn decimal(&mut self, target: &Type, decimal: Decimal, json: &Json<'_>) -> Result<(Vec<u8>, Fit), Fault> {
        let bytes = match (json, json.members()) {
            (Json::Number(text), _) => decimal.bytes(text)?,
            (Json::String(text), _) => decimal.bytes(text)?,
            (_, [(key, Json::String(text))]) if key == "bytes" => {
                self.spend(text.len())?;
                let bytes = code_points(text)?;
                let fit = Fit::exact_if(decimal.text(&bytes).is_none());
                return Ok((bytes, fit));
            }
            _ => return Err(fault!("expected a decimal number, found {}", describe(json))),
        };
        let size = if let Kind::Fixed(size) = target.kind { size } else { 0 };
        if size > DECODED_BYTES_MAX {
            return Err(too_large());
        }
        self.spend((size + bytes.len() * bytes.len()) / STEP_BYTES)?;
        Ok((decimal::widen(&bytes, size), Fit::exact_if(decimal.text(&bytes).as_deref() == json.as_str())))
    }

    fn spend(&mut self, steps: usize) -> Result<(), Fault> {
        self.steps_left = self.steps_left.and_then(|left| left.checked_sub(steps));
        self.steps_left.map(drop).ok_or_else(|| {
            fault!(
                "the value takes too many steps to encode: name the branches of its unions, and rely less on defaults"
            )
        })
    }
}

#[derive(Clone, Copy)]
struct Candidate<'j, 't> {
    index: usize,
    value: &'j Json<'t>,
    /// The JSON is an object that has the branch's name as its only key.
    is_named: bool,
}

fn code_points(text: &str) -> Result<Vec<u8>, Fault> {
    let byte = |character| {
        u8::try_from(character).map_err(|_| fault!("bytes are code points up to U+00FF, not '{character}'"))
    };
    text.chars().map(byte).collect()
}

fn too_large() -> Fault {
    fault!("the encoded value has more than {DECODED_BYTES_MAX} bytes")
}

fn mismatch(target: &Type, json: &Json<'_>) -> Fault {
    fault!("expected {}, found {}", target.label(), describe(json))
}

fn describe(json: &Json<'_>) -> String {
    match json {
        Json::Null | Json::Boolean(_) => json.printed(false),
        Json::Number(text) => Excerpt(text).to_string(),
        Json::String(text) => format!("\"{}\"", Excerpt(text)),
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
    }
}
