//! Whether a field's default is a value of its type. Java's reader fails on any other, once it needs it.

use super::document::Json;
use super::model::{Field, Kind, Primitive, Record, Schema, TypeId};
use crate::limits::PAYLOAD_DEPTH_MAX;
use std::collections::BTreeMap;

/// Defaults that have defaults, and unions of records, can take exponential time.
const STEPS_MAX: usize = 1 << 22;

pub struct Defaults<'a> {
    schema: &'a Schema,
    /// By the address of the field.
    verdicts: BTreeMap<usize, bool>,
    steps_left: usize,
}

impl<'a> Defaults<'a> {
    /// Accepts what every reader can use.
    pub fn new(schema: &'a Schema) -> Defaults<'a> {
        Defaults { schema, verdicts: BTreeMap::new(), steps_left: STEPS_MAX }
    }

    /// False if it has none.
    pub fn is_valid(&mut self, field: &Field) -> bool {
        self.field(field, 0)
    }

    fn field(&mut self, field: &Field, depth: usize) -> bool {
        let Some(text) = &field.default else { return false };
        let address = std::ptr::from_ref(field).addr();
        if let Some(&verdict) = self.verdicts.get(&address) {
            return verdict;
        }
        // A default that contains itself has no end.
        self.verdicts.insert(address, false);
        let is_float = matches!(self.schema[field.type_id].kind, Kind::Primitive(Primitive::Float | Primitive::Double));
        let verdict = is_float && matches!(text.trim_matches('"'), "NaN" | "Infinity" | "-Infinity")
            || Json::parse_schema(text).is_ok_and(|json| self.value(field.type_id, &json, depth));
        self.verdicts.insert(address, verdict);
        verdict
    }

    fn value(&mut self, id: TypeId, json: &Json<'_>, depth: usize) -> bool {
        if !self.spend(1) || depth > PAYLOAD_DEPTH_MAX {
            return false;
        }
        match (&self.schema[id].kind, json) {
            (Kind::Primitive(Primitive::Null), Json::Null)
            | (Kind::Primitive(Primitive::Boolean), Json::Boolean(_))
            | (Kind::Primitive(Primitive::Float | Primitive::Double), Json::Number(_))
            | (Kind::Primitive(Primitive::Bytes | Primitive::String) | Kind::Fixed(_), Json::String(_)) => true,
            (Kind::Primitive(Primitive::Int), _) => json.as_integer::<i32>().is_some(),
            (Kind::Primitive(Primitive::Long), _) => json.as_integer::<i64>().is_some(),
            (Kind::Enum(inner), Json::String(symbol)) => inner.positions.contains_key(&**symbol),
            (Kind::Array(item), Json::Array(items)) => items.iter().all(|it| self.value(*item, it, depth + 1)),
            (Kind::Map(item), Json::Object(members)) => members.iter().all(|it| self.value(*item, &it.1, depth + 1)),
            (Kind::Record(record), Json::Object(_)) => self.record(record, json, depth + 1),
            // Readers before Avro 1.12 try only the first branch.
            (Kind::Union(branches), _) => branches.first().is_some_and(|&branch| self.value(branch, json, depth)),
            _ => false,
        }
    }

    fn record(&mut self, record: &Record, json: &Json<'_>, depth: usize) -> bool {
        if !self.spend(record.fields.len() + json.members().len()) {
            return false;
        }
        let members = BTreeMap::from_iter(json.members().iter().map(|(name, value)| (&**name, value)));
        record.fields.iter().all(|field| match members.get(&*field.name) {
            Some(value) => self.value(field.type_id, value, depth),
            None => self.field(field, depth),
        })
    }

    fn spend(&mut self, steps: usize) -> bool {
        self.steps_left = self.steps_left.saturating_sub(steps);
        self.steps_left > 0
    }
}
