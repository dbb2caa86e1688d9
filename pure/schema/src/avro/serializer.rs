//! Writes a value of a Rust type in the binary encoding, through serde. The schema decides how each part is written.

use super::binary::{Reader, write_bytes, write_count, write_long};
use super::decimal;
use super::encoder::encode_default;
use super::fault::{Excerpt, Fault, fault};
use super::model::{Field, Kind, Logical, Primitive, Record, Schema, Type};
use super::validator::descend;
use crate::frame::parse_uuid;
use crate::limits::DECODED_BYTES_MAX;
use serde::ser::{self, Serialize};
use std::collections::BTreeMap;
use std::fmt::Display;

/// The type of a map's key.
static STRING: Type = Type::plain(Primitive::String);
/// The type of an item of a `Vec<u8>`, which serde presents as a sequence of integers.
static INT: Type = Type::plain(Primitive::Int);

pub fn serialize<T: Serialize + ?Sized>(schema: &Schema, value: &T, out: &mut Vec<u8>) -> Result<(), Fault> {
    let start = out.len();
    value.serialize(Serializer { schema, target: &schema[schema.root], out, depth: 0 })?;
    if schema.is_raw_bytes() {
        let content_bytes = Reader::new(&out[start..]).bytes()?.len();
        out.drain(start..out.len() - content_bytes);
    }
    Ok(())
}

struct Serializer<'a> {
    schema: &'a Schema,
    target: &'a Type,
    out: &'a mut Vec<u8>,
    depth: usize,
}

impl<'a> Serializer<'a> {
    /// Narrows a union to the branch with the lowest rank, and writes its index. A type without a rank cannot hold the value.
    #[inline]
    fn choose(&mut self, found: impl Display, rank: impl Fn(&Type) -> Option<u8>) -> Result<(), Fault> {
        let Kind::Union(branches) = &self.target.kind else {
            return rank(self.target).map(drop).ok_or_else(|| self.mismatch(&found));
        };
        let (mut best, mut is_tied) = (None, false);
        for (index, &branch) in branches.iter().enumerate() {
            match (rank(&self.schema[branch]), best) {
                (Some(rank), Some((lowest, _))) if rank >= lowest => is_tied |= rank == lowest,
                (Some(rank), _) => (best, is_tied) = (Some((rank, index)), false),
                (None, _) => {}
            }
        }
        let (_, index) = best.ok_or_else(|| self.mismatch(&found))?;
        if is_tied {
            return Err(fault!("{found} fits several branches of the union: give its type the name of one"));
        }
        write_count(index, self.out);
        self.target = &self.schema[branches[index]];
        Ok(())
    }

    #[cold]
    fn mismatch(&self, found: &dyn Display) -> Fault {
        let Kind::Union(branches) = &self.target.kind else {
            return fault!("expected {}, found {found}", self.target.label());
        };
        let labels = Vec::from_iter(branches.iter().take(20).map(|&id| self.schema[id].label())).join(", ");
        fault!("expected one of [{}], found {found}", Excerpt(&labels))
    }

    fn variant(mut self, name: &str) -> Result<Self, Fault> {
        self.choose(format_args!("the variant {name}"), |branch| branch.is_called(name).then_some(0))?;
        Ok(self)
    }

    /// `own` is the type that a union prefers.
    #[inline]
    fn integer(mut self, number: i64, own: Primitive) -> Result<(), Fault> {
        self.choose(format_args!("the integer {number}"), |branch| match branch.kind {
            Kind::Primitive(Primitive::Int) if i32::try_from(number).is_err() => None,
            Kind::Primitive(primitive) if primitive == own => Some(0),
            Kind::Primitive(Primitive::Int | Primitive::Long) => Some(1),
            Kind::Primitive(Primitive::Double) => Some(2),
            Kind::Primitive(Primitive::Float) => Some(3),
            _ => None,
        })?;
        match self.target.kind {
            Kind::Primitive(Primitive::Double) => self.out.extend((number as f64).to_le_bytes()),
            Kind::Primitive(Primitive::Float) => self.out.extend((number as f32).to_le_bytes()),
            _ => write_long(number, self.out),
        }
        Ok(())
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "the schema asks for a float")]
    fn float(mut self, number: f64, own: Primitive) -> Result<(), Fault> {
        self.choose(format_args!("the number {number:?}"), |branch| match branch.kind {
            Kind::Primitive(Primitive::Float) if number.is_finite() && (number as f32).is_infinite() => None,
            Kind::Primitive(primitive @ (Primitive::Float | Primitive::Double)) => Some(u8::from(primitive != own)),
            _ => None,
        })?;
        match self.target.kind {
            Kind::Primitive(Primitive::Float) => self.out.extend((number as f32).to_le_bytes()),
            _ => self.out.extend(number.to_le_bytes()),
        }
        Ok(())
    }

    /// Writes text that is not a string: a symbol, or the value of a logical type.
    fn converted(self, text: &str) -> Result<(), Fault> {
        let invalid = |expected: &dyn Display| fault!("expected {expected}, found \"{}\"", Excerpt(text));
        match (&self.target.kind, self.target.logical) {
            (kind, Some(Logical::Temporal(temporal))) => {
                let fits =
                    |count: &i64| matches!(kind, Kind::Primitive(Primitive::Long)) || i32::try_from(*count).is_ok();
                let count = temporal.count(&temporal.truncated(text)).filter(fits);
                write_long(
                    count.ok_or_else(|| invalid(&format_args!("text like \"{}\"", temporal.example())))?,
                    self.out,
                );
            }
            (&Kind::Fixed(size), _) if size > DECODED_BYTES_MAX => {
                return Err(fault!("the fixed has more than {DECODED_BYTES_MAX} bytes"));
            }
            (&Kind::Fixed(size), Some(Logical::Decimal(decimal))) => {
                self.out.extend(decimal::widen(&decimal.bytes(text)?, size));
            }
            (_, Some(Logical::Decimal(decimal))) => write_bytes(&decimal.bytes(text)?, self.out),
            (_, Some(Logical::Uuid)) => self.out.extend(parse_uuid(text).ok_or_else(|| invalid(&"a UUID"))?.as_bytes()),
            (Kind::Enum(enumeration), None) => write_count(enumeration.positions[text], self.out),
            (_, None) => write_bytes(text.as_bytes(), self.out),
        }
        Ok(())
    }

    /// `name` is that of a struct.
    #[inline]
    fn members(mut self, name: Option<&str>) -> Result<Members<'a>, Fault> {
        let is_union = matches!(self.target.kind, Kind::Union(_));
        self.choose(name.unwrap_or("a map"), |branch| match (&branch.kind, name) {
            (Kind::Record(_), Some(name)) => Some(u8::from(is_union && !branch.is_called(name))),
            (Kind::Record(_), None) => Some(1),
            (Kind::Map(_), _) => Some(if name.is_some() { 2 } else { 0 }),
            _ => None,
        })?;
        self.depth = descend(self.depth)?;
        Ok(match &self.target.kind {
            Kind::Record(record) => {
                Members::Record(Fields { outer: self, record, next: 0, early: BTreeMap::new(), key: 0 })
            }
            _ => Members::Map(Items::new(self)),
        })
    }

    #[inline]
    fn inner(&mut self, target: &'a Type) -> Serializer<'_> {
        Serializer { schema: self.schema, target, out: self.out, depth: self.depth }
    }
}

macro_rules! integers {
    ($($method:ident: $type:ty => $own:ident),*) => {$(
        #[inline]
        fn $method(self, number: $type) -> Result<(), Fault> {
            #[allow(clippy::unnecessary_fallible_conversions, clippy::useless_conversion, reason = "it depends on the type")]
            let long = i64::try_from(number).map_err(|_| fault!("{number} is beyond the range of a long"))?;
            self.integer(long, Primitive::$own)
        }
    )*};
}

impl<'a> ser::Serializer for Serializer<'a> {
    type Ok = ();
    type Error = Fault;
    type SerializeSeq = Items<'a>;
    type SerializeTuple = Items<'a>;
    type SerializeTupleStruct = Items<'a>;
    type SerializeTupleVariant = Items<'a>;
    type SerializeMap = Members<'a>;
    type SerializeStruct = Members<'a>;
    type SerializeStructVariant = Members<'a>;

    integers!(serialize_i8: i8 => Int, serialize_i16: i16 => Int, serialize_i32: i32 => Int, serialize_i64: i64 => Long);
    integers!(serialize_u8: u8 => Int, serialize_u16: u16 => Int, serialize_u32: u32 => Long, serialize_u64: u64 => Long);
    integers!(serialize_i128: i128 => Long, serialize_u128: u128 => Long);

    #[inline]
    fn serialize_bool(mut self, value: bool) -> Result<(), Fault> {
        self.choose("a boolean", |branch| matches!(branch.kind, Kind::Primitive(Primitive::Boolean)).then_some(0))?;
        self.out.push(u8::from(value));
        Ok(())
    }

    #[inline]
    fn serialize_f32(self, number: f32) -> Result<(), Fault> {
        self.float(number.into(), Primitive::Float)
    }

    #[inline]
    fn serialize_f64(self, number: f64) -> Result<(), Fault> {
        self.float(number, Primitive::Double)
    }

    fn serialize_char(self, character: char) -> Result<(), Fault> {
        self.serialize_str(character.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(mut self, text: &str) -> Result<(), Fault> {
        self.choose(format_args!("\"{}\"", Excerpt(text)), |branch| match &branch.kind {
            Kind::Primitive(Primitive::String) => Some(0),
            Kind::Enum(enumeration) => enumeration.positions.contains_key(text).then_some(1),
            _ if branch.logical.is_some() => Some(2),
            Kind::Primitive(Primitive::Bytes) => Some(3),
            _ => None,
        })?;
        if !matches!(self.target.kind, Kind::Primitive(Primitive::String)) {
            return self.converted(text);
        }
        write_bytes(text.as_bytes(), self.out);
        Ok(())
    }

    fn serialize_bytes(mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.choose(format_args!("{} bytes", bytes.len()), |branch| match branch.kind {
            Kind::Primitive(Primitive::Bytes) => Some(0),
            Kind::Fixed(size) => (size == bytes.len()).then_some(1),
            Kind::Primitive(Primitive::String) => str::from_utf8(bytes).is_ok().then_some(2),
            _ => None,
        })?;
        match self.target.kind {
            Kind::Fixed(_) => self.out.extend_from_slice(bytes),
            _ => write_bytes(bytes, self.out),
        }
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Fault> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Fault> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_unit(mut self) -> Result<(), Fault> {
        self.choose("null", |branch| matches!(branch.kind, Kind::Primitive(Primitive::Null)).then_some(0))
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Fault> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(mut self, name: &'static str, _: u32, variant: &'static str) -> Result<(), Fault> {
        let is_union = matches!(self.target.kind, Kind::Union(_));
        self.choose(format_args!("the variant {variant}"), |branch| match &branch.kind {
            Kind::Enum(it) if it.positions.contains_key(variant) => Some(u8::from(is_union && !branch.is_called(name))),
            Kind::Primitive(Primitive::Null) => branch.is_called(variant).then_some(2),
            Kind::Primitive(Primitive::String) => Some(3),
            _ => None,
        })?;
        if matches!(self.target.kind, Kind::Primitive(Primitive::Null)) { Ok(()) } else { self.converted(variant) }
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<(), Fault> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Fault> {
        value.serialize(self.variant(variant)?)
    }

    #[inline]
    fn serialize_seq(mut self, length: Option<usize>) -> Result<Items<'a>, Fault> {
        self.choose("a sequence", |branch| match branch.kind {
            Kind::Array(_) => Some(0),
            Kind::Primitive(Primitive::Bytes) => Some(1),
            Kind::Fixed(size) => length.is_none_or(|length| length == size).then_some(2),
            _ => None,
        })?;
        if matches!(self.target.kind, Kind::Array(_)) {
            self.depth = descend(self.depth)?;
        }
        Ok(Items::new(self))
    }

    fn serialize_tuple(self, length: usize) -> Result<Items<'a>, Fault> {
        self.serialize_seq(Some(length))
    }

    fn serialize_tuple_struct(self, _: &'static str, length: usize) -> Result<Items<'a>, Fault> {
        self.serialize_seq(Some(length))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Items<'a>, Fault> {
        self.variant(variant)?.serialize_seq(Some(length))
    }

    #[inline]
    fn serialize_map(self, _: Option<usize>) -> Result<Members<'a>, Fault> {
        self.members(None)
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Members<'a>, Fault> {
        self.members(Some(name))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Members<'a>, Fault> {
        self.variant(variant)?.members(Some(variant))
    }
}

/// An array, a map, or bytes that come one by one. Their count is filled in at the end, because serde need not know it.
struct Items<'a> {
    outer: Serializer<'a>,
    /// The position of the byte that is reserved for the count.
    start: usize,
    count: usize,
}

impl<'a> Items<'a> {
    #[inline]
    fn new(outer: Serializer<'a>) -> Items<'a> {
        let start = outer.out.len();
        outer.out.push(0);
        Items { outer, start, count: 0 }
    }

    fn push<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Fault> {
        let schema = self.outer.schema;
        let written = match self.outer.target.kind {
            Kind::Array(item) | Kind::Map(item) => value.serialize(self.outer.inner(&schema[item])),
            _ => {
                let start = self.outer.out.len();
                value.serialize(self.outer.inner(&INT)).and_then(|()| self.narrow_to_byte(start))
            }
        };
        written.map_err(|fault| fault.in_item(self.count))?;
        self.count += 1;
        Ok(())
    }

    #[inline]
    fn narrow_to_byte(&mut self, start: usize) -> Result<(), Fault> {
        let number = Reader::new(&self.outer.out[start..]).long()?;
        self.outer.out.truncate(start);
        self.outer.out.push(u8::try_from(number).map_err(|_| fault!("{number} is not a byte"))?);
        Ok(())
    }

    fn finish(self) -> Result<(), Fault> {
        let Items { outer: Serializer { target, out, .. }, start, count } = self;
        match target.kind {
            Kind::Fixed(size) if size != count => return Err(fault!("expected {size} bytes, found {count}")),
            Kind::Fixed(_) => {
                out.remove(start);
                return Ok(());
            }
            Kind::Array(_) | Kind::Map(_) if count > 0 => out.push(0),
            _ => {}
        }
        let end = out.len();
        write_count(count, out);
        out[start] = out.remove(end);
        let further_bytes = out.len() - end;
        out[start + 1..].rotate_right(further_bytes);
        Ok(())
    }
}

/// A record. Its fields may come in any order.
struct Fields<'a> {
    outer: Serializer<'a>,
    record: &'a Record,
    /// The position of the first field that is not written.
    next: usize,
    /// The fields that came before their turn.
    early: BTreeMap<usize, Vec<u8>>,
    /// The position of the field that a map's last key named.
    key: usize,
}

impl Fields<'_> {
    #[inline]
    fn position(&self, name: &str) -> Result<usize, Fault> {
        if self.record.fields.get(self.next).is_some_and(|field| field.name == name) {
            return Ok(self.next);
        }
        match self.record.positions.get(name) {
            Some(&position) if position > self.next && !self.early.contains_key(&position) => Ok(position),
            Some(_) => Err(fault!("it is given twice").in_field(name)),
            None => Err(fault!("'{}' has no such field", self.outer.target.label()).in_field(name)),
        }
    }

    fn push<T: Serialize + ?Sized>(&mut self, position: usize, value: &T) -> Result<(), Fault> {
        let (schema, field, start) = (self.outer.schema, &self.record.fields[position], self.outer.out.len());
        value.serialize(self.outer.inner(&schema[field.type_id])).map_err(|fault| fault.in_field(&field.name))?;
        if position == self.next {
            self.advance();
        } else {
            self.early.insert(position, self.outer.out.split_off(start));
        }
        Ok(())
    }

    #[inline]
    fn advance(&mut self) {
        self.next += 1;
        while !self.early.is_empty()
            && let Some(bytes) = self.early.remove(&self.next)
        {
            self.outer.out.extend(bytes);
            self.next += 1;
        }
    }

    #[inline]
    fn finish(mut self) -> Result<(), Fault> {
        while let Some(field) = self.record.fields.get(self.next) {
            self.absent(field).map_err(|fault| fault.in_field(&field.name))?;
            self.advance();
        }
        Ok(())
    }

    /// serde does not say what it has left out. That is usually a `None`, which must not become another value.
    fn check_skipped(&self, name: &str) -> Result<(), Fault> {
        let schema = self.outer.schema;
        if let Some(field) = self.record.positions.get(name).map(|&position| &self.record.fields[position])
            && field.default.as_deref().is_some_and(|default| default != "null")
            && let Kind::Union(branches) = &schema[field.type_id].kind
            && branches.iter().any(|&branch| matches!(schema[branch].kind, Kind::Primitive(Primitive::Null)))
        {
            return Err(fault!("it could be null or its default: remove skip_serializing_if").in_field(name));
        }
        Ok(())
    }

    /// Without a default it is null, because serde may have left out a `None`.
    fn absent(&mut self, field: &Field) -> Result<(), Fault> {
        let schema = self.outer.schema;
        if field.default.is_some() {
            self.outer.out.extend(encode_default(schema, field)?);
            return Ok(());
        }
        ().serialize(self.outer.inner(&schema[field.type_id])).map_err(|_| fault!("it is missing and has no default"))
    }
}

/// What a struct or a map becomes.
enum Members<'a> {
    Record(Fields<'a>),
    Map(Items<'a>),
}

impl ser::SerializeMap for Members<'_> {
    type Ok = ();
    type Error = Fault;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Fault> {
        match self {
            Members::Map(items) => key.serialize(items.outer.inner(&STRING)),
            Members::Record(fields) => {
                let start = fields.outer.out.len();
                key.serialize(fields.outer.inner(&STRING))?;
                fields.key = fields.position(Reader::new(&fields.outer.out[start..]).string()?)?;
                fields.outer.out.truncate(start);
                Ok(())
            }
        }
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Fault> {
        match self {
            Members::Map(items) => items.push(value),
            Members::Record(fields) => fields.push(fields.key, value),
        }
    }

    #[inline]
    fn end(self) -> Result<(), Fault> {
        match self {
            Members::Map(items) => items.finish(),
            Members::Record(fields) => fields.finish(),
        }
    }
}

macro_rules! structs {
    ($($trait:ident),*) => {$(
        impl ser::$trait for Members<'_> {
            type Ok = ();
            type Error = Fault;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Fault> {
                match self {
                    Members::Record(fields) => fields.push(fields.position(name)?, value),
                    Members::Map(_) => ser::SerializeMap::serialize_entry(self, name, value),
                }
            }

            fn skip_field(&mut self, name: &'static str) -> Result<(), Fault> {
                match self {
                    Members::Record(fields) => fields.check_skipped(name),
                    Members::Map(_) => Ok(()),
                }
            }

            #[inline]
            fn end(self) -> Result<(), Fault> {
                ser::SerializeMap::end(self)
            }
        }
    )*};
}

structs!(SerializeStruct, SerializeStructVariant);

macro_rules! sequences {
    ($($trait:ident::$method:ident),*) => {$(
        impl ser::$trait for Items<'_> {
            type Ok = ();
            type Error = Fault;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Fault> {
                self.push(value)
            }

            fn end(self) -> Result<(), Fault> {
                self.finish()
            }
        }
    )*};
}

sequences!(SerializeSeq::serialize_element, SerializeTuple::serialize_element);
sequences!(SerializeTupleStruct::serialize_field, SerializeTupleVariant::serialize_field);
