//! Reads the binary encoding into a Rust type, through serde, within the limits of the validator.

use super::fault::{Excerpt, Fault, fault};
use super::model::{Field, Kind, Logical, Primitive, Schema, Type, TypeId};
use super::validator::{Validator, descend};
use crate::frame::Uuid;
use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{self, Deserialize, DeserializeOwned, DeserializeSeed, Deserializer as _, Visitor};

pub fn deserialize<T: DeserializeOwned>(schema: &Schema, body: &[u8]) -> Result<T, Fault> {
    let mut input = Validator::new(schema, body);
    let value = T::deserialize(Deserializer { input: &mut input, id: schema.root, depth: 0 })?;
    input.finish().map(|()| value)
}

struct Deserializer<'a, 'de> {
    input: &'a mut Validator<'de>,
    id: TypeId,
    depth: usize,
}

impl<'de> Deserializer<'_, 'de> {
    /// Narrows a union to the payload's branch.
    #[inline]
    fn narrow(&mut self) -> Result<&'de Type, Fault> {
        let schema = self.input.schema;
        if let Kind::Union(branches) = &schema[self.id].kind {
            self.id = self.input.reader.branch(branches)?;
        }
        Ok(&schema[self.id])
    }

    /// The content of a bytes or a fixed. It reads nothing of any other type.
    #[inline]
    fn content(&mut self) -> Result<Option<&'de [u8]>, Fault> {
        match self.narrow()?.kind {
            Kind::Primitive(Primitive::Bytes) => self.input.reader.bytes().map(Some),
            Kind::Fixed(size) => self.input.reader.take(size).map(Some),
            _ => Ok(None),
        }
    }

    /// The value of a logical type, in the form that its usual Rust types parse.
    fn text(&mut self, logical: Logical) -> Result<String, Fault> {
        let content = self.content()?.unwrap_or_default();
        let text = match logical {
            Logical::Temporal(temporal) => temporal.text(self.input.reader.long()?),
            Logical::Decimal(decimal) => decimal.text(content),
            Logical::Uuid => Uuid::from_slice(content).ok().map(|uuid| uuid.to_string()),
        };
        text.ok_or_else(|| fault!("the value is beyond the range of its logical type"))
    }

    #[inline]
    fn inner(&mut self, id: TypeId) -> Result<Deserializer<'_, 'de>, Fault> {
        if self.input.schema[id].empty.is_some() {
            self.input.count_empty(1)?;
        }
        Ok(Deserializer { input: self.input, id, depth: self.depth })
    }
}

impl<'de> de::Deserializer<'de> for Deserializer<'_, 'de> {
    type Error = Fault;

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char unit unit_struct map struct identifier
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Fault> {
        let found = self.narrow()?;
        let reader = &mut self.input.reader;
        match &found.kind {
            Kind::Primitive(Primitive::Null) => visitor.visit_unit(),
            Kind::Primitive(Primitive::Boolean) => visitor.visit_bool(reader.boolean()?),
            Kind::Primitive(Primitive::Int) => visitor.visit_i32(reader.int()?),
            Kind::Primitive(Primitive::Long) => visitor.visit_i64(reader.long()?),
            Kind::Primitive(Primitive::Float) => visitor.visit_f32(f32::from_le_bytes(reader.array()?)),
            Kind::Primitive(Primitive::Double) => visitor.visit_f64(f64::from_le_bytes(reader.array()?)),
            Kind::Primitive(Primitive::String) => visitor.visit_borrowed_str(reader.string()?),
            Kind::Primitive(Primitive::Bytes) | Kind::Fixed(_) => match found.logical {
                Some(logical) => visitor.visit_string(self.text(logical)?),
                None => visitor.visit_borrowed_bytes(self.content()?.unwrap_or_default()),
            },
            Kind::Enum(enumeration) => visitor.visit_borrowed_str(reader.symbol(enumeration)?),
            Kind::Record(record) => {
                self.depth = descend(self.depth)?;
                let mut fields = Fields { outer: self, rest: &record.fields };
                let value = visitor.visit_map(&mut fields)?;
                if fields.rest.is_empty() { Ok(value) } else { Err(left_unread()) }
            }
            &(Kind::Array(item) | Kind::Map(item)) => {
                self.depth = descend(self.depth)?;
                let mut items = Items { outer: self, item, index: 0, left_in_block: Some(0) };
                let is_map = matches!(found.kind, Kind::Map(_));
                let value = if is_map { visitor.visit_map(&mut items)? } else { visitor.visit_seq(&mut items)? };
                if items.advance()? { Err(left_unread()) } else { Ok(value) }
            }
            Kind::Union(_) => Err(fault!("a union is directly within a union")),
        }
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Fault> {
        match self.narrow()?.logical {
            Some(logical) => visitor.visit_string(self.text(logical)?),
            None => self.deserialize_any(visitor),
        }
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Fault> {
        match self.content()? {
            Some(bytes) => visitor.visit_borrowed_bytes(bytes),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_bytes(visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Fault> {
        match self.narrow()?.kind {
            Kind::Primitive(Primitive::Null) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Fault> {
        match self.content()? {
            Some(bytes) => SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        self.deserialize_seq(visitor)
    }

    /// A variant either has the name of the type and holds its value, or is the value: a symbol or a string.
    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let found = self.narrow()?;
        let holder = variants.iter().copied().find(|variant| found.is_called(variant));
        let symbol = match (&found.kind, holder) {
            (Kind::Enum(it), _) if holder.is_none_or(|name| it.positions.contains_key(name)) => {
                self.input.reader.symbol(it)?
            }
            (Kind::Primitive(Primitive::String), None) => self.input.reader.string()?,
            _ => return visitor.visit_enum(Variant { name: holder.unwrap_or(found.label()), value: self }),
        };
        visitor.visit_enum(StrDeserializer::new(symbol))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.input.value(self.id, self.depth)?;
        visitor.visit_unit()
    }
}

fn left_unread() -> Fault {
    fault!("the value has more items than its Rust type")
}

struct Fields<'a, 'de> {
    outer: Deserializer<'a, 'de>,
    rest: &'de [Field],
}

impl<'de> de::MapAccess<'de> for Fields<'_, 'de> {
    type Error = Fault;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        self.rest.first().map(|field| seed.deserialize(StrDeserializer::new(&field.name))).transpose()
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        let field = self.rest.split_off_first().ok_or_else(|| fault!("the record has no further field"))?;
        seed.deserialize(self.outer.inner(field.type_id)?).map_err(|fault| fault.in_field(&field.name))
    }
}

struct Items<'a, 'de> {
    outer: Deserializer<'a, 'de>,
    item: TypeId,
    index: usize,
    /// `None` after the last block.
    left_in_block: Option<usize>,
}

impl<'de> Items<'_, 'de> {
    /// Returns whether there is another item.
    #[inline]
    fn advance(&mut self) -> Result<bool, Fault> {
        if self.left_in_block == Some(0) {
            self.left_in_block = self.outer.input.reader.block()?.map(|block| block.count);
        }
        self.left_in_block = self.left_in_block.map(|left| left - 1);
        Ok(self.left_in_block.is_some())
    }

    fn value<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        self.index += 1;
        seed.deserialize(self.outer.inner(self.item)?).map_err(|fault| fault.in_item(self.index - 1))
    }
}

// Neither gives a size hint, so a count in the payload reserves no memory.
impl<'de> de::SeqAccess<'de> for Items<'_, 'de> {
    type Error = Fault;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        self.advance()?.then(|| self.value(seed)).transpose()
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, 'de> {
    type Error = Fault;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        self.advance()?.then(|| seed.deserialize(Key(self.outer.input.reader.string()?))).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        self.value(seed)
    }
}

/// Unlike serde's deserializer of a string, it can be read into a newtype.
struct Key<'de>(&'de str);

impl<'de> de::Deserializer<'de> for Key<'de> {
    type Error = Fault;

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct seq tuple
        tuple_struct map struct identifier ignored_any
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_borrowed_str(self.0)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        visitor.visit_enum(StrDeserializer::new(self.0))
    }
}

/// A branch of a union, as the variant with its name.
struct Variant<'a, 'de> {
    name: &'de str,
    value: Deserializer<'a, 'de>,
}

impl<'de> de::EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Fault;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Fault> {
        Ok((seed.deserialize(StrDeserializer::<Fault>::new(self.name))?, self))
    }
}

impl<'de> de::VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Fault;

    /// It may be the variant with `#[serde(other)]`, which stands for a branch of any type. One that has the name of a
    /// string or an enum must not stand for the values that name the other variants.
    fn unit_variant(self) -> Result<(), Fault> {
        let Variant { name, mut value } = self;
        let text = match &value.narrow()?.kind {
            Kind::Primitive(Primitive::String) => value.input.reader.string()?,
            Kind::Enum(enumeration) => value.input.reader.symbol(enumeration)?,
            _ => return de::IgnoredAny::deserialize(value).map(drop),
        };
        if text == name {
            return Ok(());
        }
        Err(fault!(
            "the variant {name} has the name of the Avro type, and cannot hold \"{}\": use a String",
            Excerpt(text)
        ))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Fault> {
        seed.deserialize(self.value)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Fault> {
        self.value.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &'static [&'static str], visitor: V) -> Result<V::Value, Fault> {
        self.value.deserialize_any(visitor)
    }
}
