//! JSON Schema, for types that implement serde's traits.

use super::binding::{Binding, payload_error};
use super::{SchemaRegistry, SchemaText};
use crate::error::Error;
use crate::serial::{Deserializer, Part, Serializer};
use client::{ConsumedRecord, ProducerRecord, Text};
use schema::Format;
use schema::frame::Payload;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::sync::Arc;

/// Serializes and deserializes a `T` as JSON with a JSON Schema.
///
/// A schema's `default` is only an annotation, so a field that older records lack needs `#[serde(default)]` or an `Option`.
pub struct JsonSchema<T>(Arc<Binding>, PhantomData<fn(T) -> T>);

impl<T> JsonSchema<T> {
    /// Writes with `schema`.
    ///
    /// # Errors
    /// [`Error::BadOption`] if the schema is invalid.
    pub fn new(registry: &SchemaRegistry, schema: impl Into<SchemaText>) -> Result<Self, Error> {
        Ok(JsonSchema(Binding::new(registry, Format::Json, schema.into(), None)?, PhantomData))
    }

    /// For reading, and for writing with `use.latest.version=true`.
    #[must_use]
    pub fn without_schema(registry: &SchemaRegistry) -> Self {
        JsonSchema(Binding::without_schema(registry, Format::Json, None), PhantomData)
    }
}

impl<T> Clone for JsonSchema<T> {
    fn clone(&self) -> Self {
        JsonSchema(self.0.clone(), PhantomData)
    }
}

impl<T: Serialize + Sync> Serializer<T> for JsonSchema<T> {
    fn serialize(
        &self,
        record: &mut ProducerRecord,
        part: Part,
        data: &T,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        let validates = self.0.options().validates_json_on_write;
        self.0.write(record, part, move |schema, out| {
            let start = out.len();
            serde_json::to_writer(&mut *out, data).map_err(payload_error)?;
            if validates { schema.validate(Payload::new(&out[start..])) } else { Ok(()) }
        })
    }
}

impl<T: DeserializeOwned> Deserializer<Option<T>> for JsonSchema<T> {
    fn deserialize(
        &self,
        topic: &Text,
        part: Part,
        record: &ConsumedRecord,
    ) -> impl Future<Output = Result<Option<T>, Error>> + Send {
        let validates = self.0.options().validates_json_on_read;
        self.0.read(topic, part, record, move |resolved, payload| {
            if validates {
                resolved.writer().validate(payload)?;
            }
            serde_json::from_slice(payload.body).map_err(payload_error)
        })
    }
}
