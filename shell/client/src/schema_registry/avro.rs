//! Avro, for types that implement serde's traits.

use super::binding::Binding;
use super::{SchemaRegistry, SchemaText};
use crate::error::Error;
use crate::serial::{Deserializer, Part, Serializer};
use client::{ConsumedRecord, ProducerRecord, Text};
use schema::Format;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::sync::Arc;

/// Serializes and deserializes a `T` as Avro.
///
/// | Avro | Rust |
/// |---|---|
/// | `record` | A struct, with its fields in any order. One that the struct lacks is written with its default, or else as null |
/// | `enum` | An enum of unit variants, or a `String` |
/// | `array`, `map` | Sequences and tuples; maps with string keys |
/// | `bytes`, `fixed` | `Vec<u8>` or `[u8; N]`. `Bytes` and `serde_bytes` are faster |
/// | A union with `null` | `Option` |
/// | Any other union | An enum whose variants have the names of the branches, such as `Long(i64)` and `Order(Order)` |
/// | `date`, `time-*`, `timestamp-*` | The integer, or a type that serializes as ISO 8601 text, as those of `chrono` and `jiff` do. Digits beyond the unit are dropped |
/// | `decimal`, `uuid` | A type that serializes as text, such as `String` |
pub struct Avro<T>(Arc<Binding>, PhantomData<fn(T) -> T>);

impl<T> Avro<T> {
    /// Writes with `schema`, and resolves the records of other versions to it by Avro's rules: with defaults, aliases and
    /// promotions. A record whose time unit or decimal scale differs is invalid.
    ///
    /// # Errors
    /// [`Error::BadOption`] if the schema is invalid.
    pub fn new(registry: &SchemaRegistry, schema: impl Into<SchemaText>) -> Result<Self, Error> {
        Ok(Avro(Binding::new(registry, Format::Avro, schema.into(), None)?, PhantomData))
    }

    /// Reads each record with its own schema, so a field that older records lack needs `#[serde(default)]` or an `Option`.
    /// Writing needs `use.latest.version=true`.
    #[must_use]
    pub fn without_schema(registry: &SchemaRegistry) -> Self {
        Avro(Binding::without_schema(registry, Format::Avro, None), PhantomData)
    }
}

impl<T> Clone for Avro<T> {
    fn clone(&self) -> Self {
        Avro(self.0.clone(), PhantomData)
    }
}

impl<T: Serialize + Sync> Serializer<T> for Avro<T> {
    fn serialize(
        &self,
        record: &mut ProducerRecord,
        part: Part,
        data: &T,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        self.0.write(record, part, move |schema, out| schema.write_avro(data, out))
    }
}

impl<T: DeserializeOwned> Deserializer<Option<T>> for Avro<T> {
    fn deserialize(
        &self,
        topic: &Text,
        part: Part,
        record: &ConsumedRecord,
    ) -> impl Future<Output = Result<Option<T>, Error>> + Send {
        self.0.read(topic, part, record, |resolved, payload| resolved.read_avro(payload.body))
    }
}
