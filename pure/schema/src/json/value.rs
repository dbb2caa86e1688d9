//! A JSON tree that borrows its strings.
//!
//! `serde_json::Value` takes about 100 times the size of a text with small objects, has no order, and parses the string
//! under one magic key as further JSON, which would get past the limits.

use super::number::Number;
use super::text;
use crate::memory;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

/// The keys and values in one text.
pub const VALUES_MAX: usize = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value<'a> {
    Null,
    Bool(bool),
    Number(Number),
    String(Cow<'a, str>),
    Array(Box<[Value<'a>]>),
    /// Sorted by key. Of a repeated key, the last value counts.
    Object(Box<[Member<'a>]>),
}

pub type Member<'a> = (Cow<'a, str>, Value<'a>);

impl<'a> Value<'a> {
    /// The error is a predicate, such as "is not JSON".
    pub fn parse(json: &'a str, depth_max: usize) -> Result<Value<'a>, String> {
        let mut deserializer = serde_json::Deserializer::from_str(json);
        let count = Cell::new(0);
        let value = Seed { levels: depth_max, count: &count }.deserialize(&mut deserializer);
        value.and_then(|value| deserializer.end().map(|()| value)).map_err(|error| match error.is_data() {
            true if count.get() > VALUES_MAX => format!("has more than the limit of {VALUES_MAX} keys and values"),
            true => text::too_deep(depth_max),
            false => format!("is not JSON: {error}"),
        })
    }

    pub fn get(&self, key: &str) -> Option<&Value<'a>> {
        let members = self.members();
        members.binary_search_by(|(name, _)| (**name).cmp(key)).ok().map(|index| &members[index].1)
    }

    pub fn members(&self) -> &[Member<'a>] {
        if let Value::Object(members) = self { members } else { &[] }
    }

    pub fn items(&self) -> &[Value<'a>] {
        if let Value::Array(items) = self { items } else { &[] }
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Value::String(string) = self { Some(string) } else { None }
    }

    pub fn as_number(&self) -> Option<Number> {
        if let Value::Number(number) = self { Some(*number) } else { None }
    }

    /// Tells this value from equal ones elsewhere in its tree.
    pub fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// The steps that comparing this value with another can take.
    pub fn weight(&self) -> usize {
        1 + match self {
            Value::Null | Value::Bool(_) | Value::Number(_) => 0,
            Value::String(string) => string.len() / 64,
            Value::Array(items) => items.iter().map(Value::weight).sum(),
            Value::Object(members) => members.iter().map(|(key, value)| key.len() / 64 + value.weight()).sum(),
        }
    }

    /// What its `owned` copy allocates.
    pub fn memory_bytes(&self) -> usize {
        let member = |(key, value): &Member<'_>| size_of::<Member<'_>>() + memory::text(key) + value.memory_bytes();
        match self {
            Value::Null | Value::Bool(_) | Value::Number(_) => 0,
            Value::String(string) => memory::text(string),
            Value::Array(items) => items.iter().map(|item| 2 * size_of::<Value<'_>>() + item.memory_bytes()).sum(),
            Value::Object(members) => members.iter().map(member).sum(),
        }
    }

    pub fn owned(&self) -> Value<'static> {
        match self {
            Value::Null => Value::Null,
            Value::Bool(boolean) => Value::Bool(*boolean),
            Value::Number(number) => Value::Number(*number),
            Value::String(string) => Value::String(string.to_string().into()),
            Value::Array(items) => Value::Array(items.iter().map(Value::owned).collect()),
            Value::Object(members) => {
                Value::Object(members.iter().map(|(key, value)| (key.to_string().into(), value.owned())).collect())
            }
        }
    }

    /// The JSON Pointer of the value with this address, for a message.
    pub fn pointer_to(&self, address: usize) -> String {
        let mut steps = self.steps_from(address).unwrap_or_default();
        steps.reverse();
        text::pointer(&steps)
    }

    fn steps_from(&self, address: usize) -> Option<Vec<String>> {
        if self.address() == address {
            return Some(Vec::new());
        }
        let mut items = self.items().iter().enumerate();
        let (mut steps, step) =
            items.find_map(|(index, item)| Some((item.steps_from(address)?, index.to_string()))).or_else(|| {
                self.members().iter().find_map(|(key, value)| Some((value.steps_from(address)?, text::step(key))))
            })?;
        steps.push(step);
        Some(steps)
    }
}

/// A short form for messages.
impl fmt::Display for Value<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => formatter.write_str("null"),
            Value::Bool(boolean) => write!(formatter, "{boolean}"),
            Value::Number(number) => write!(formatter, "{number}"),
            Value::String(string) => formatter.write_str(&text::quoted(string)),
            Value::Array(_) => formatter.write_str("an array"),
            Value::Object(_) => formatter.write_str("an object"),
        }
    }
}

#[derive(Clone, Copy)]
struct Seed<'c> {
    levels: usize,
    count: &'c Cell<usize>,
}

impl Seed<'_> {
    fn inner<E: de::Error>(self) -> Result<Self, E> {
        Ok(Seed { levels: self.levels.checked_sub(1).ok_or_else(|| E::custom("too deep"))?, ..self })
    }
}

impl<'a> DeserializeSeed<'a> for Seed<'_> {
    type Value = Value<'a>;

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<Value<'a>, D::Error> {
        self.count.set(self.count.get() + 1);
        if self.count.get() > VALUES_MAX {
            return Err(de::Error::custom("too many values"));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'a> Visitor<'a> for Seed<'_> {
    type Value = Value<'a>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value<'a>, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, boolean: bool) -> Result<Value<'a>, E> {
        Ok(Value::Bool(boolean))
    }

    fn visit_i64<E>(self, integer: i64) -> Result<Value<'a>, E> {
        Ok(Value::Number(Number::Signed(integer)))
    }

    fn visit_u64<E>(self, integer: u64) -> Result<Value<'a>, E> {
        Ok(Value::Number(Number::Unsigned(integer)))
    }

    fn visit_f64<E>(self, float: f64) -> Result<Value<'a>, E> {
        Ok(Value::Number(Number::Float(float)))
    }

    fn visit_borrowed_str<E>(self, string: &'a str) -> Result<Value<'a>, E> {
        Ok(Value::String(string.into()))
    }

    fn visit_str<E>(self, string: &str) -> Result<Value<'a>, E> {
        Ok(Value::String(string.to_owned().into()))
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut access: A) -> Result<Value<'a>, A::Error> {
        let (inner, mut items) = (self.inner::<A::Error>()?, Vec::new());
        while let Some(item) = access.next_element_seed(inner)? {
            items.push(item);
        }
        Ok(Value::Array(items.into()))
    }

    fn visit_map<A: MapAccess<'a>>(self, mut access: A) -> Result<Value<'a>, A::Error> {
        let (inner, mut members) = (self.inner::<A::Error>()?, Vec::new());
        while let Some((Value::String(key), value)) = access.next_entry_seed(inner, inner)? {
            members.push((key, value));
        }
        members.reverse();
        members.sort_by(|left, right| left.0.cmp(&right.0));
        members.dedup_by(|later, earlier| later.0 == earlier.0);
        Ok(Value::Object(members.into()))
    }
}
