//! Protobuf, for the messages that `prost` generates.

use super::binding::{Binding, payload_error};
use super::{SchemaRegistry, SchemaText};
use crate::error::Error;
use crate::serial::{Deserializer, Part, Serializer};
use client::{ConsumedRecord, ProducerRecord, Text};
use prost::Message;
use schema::Format;
use std::marker::PhantomData;
use std::sync::Arc;

/// Serializes and deserializes a message of `prost` 0.14. A record of another message type is invalid.
pub struct Protobuf<T>(Arc<Binding>, PhantomData<fn(T) -> T>);

impl<T> Protobuf<T> {
    /// `schema` is the text of the `.proto` file from which `T` was generated, and `message` the name of `T` in it, such as
    /// `shop.Order`.
    ///
    /// # Errors
    /// [`Error::BadOption`] if the schema is invalid, or lacks the message type.
    pub fn new(registry: &SchemaRegistry, message: &str, schema: impl Into<SchemaText>) -> Result<Self, Error> {
        Ok(Protobuf(Binding::new(registry, Format::Protobuf, schema.into(), Some(message))?, PhantomData))
    }

    /// For reading, and for writing with `use.latest.version=true`. `message` is the full name of `T`.
    #[must_use]
    pub fn without_schema(registry: &SchemaRegistry, message: &str) -> Self {
        Protobuf(Binding::without_schema(registry, Format::Protobuf, Some(message)), PhantomData)
    }
}

impl<T> Clone for Protobuf<T> {
    fn clone(&self) -> Self {
        Protobuf(self.0.clone(), PhantomData)
    }
}

impl<T: Message> Serializer<T> for Protobuf<T> {
    fn serialize(
        &self,
        record: &mut ProducerRecord,
        part: Part,
        data: &T,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        self.0.write(record, part, move |_, out| data.encode(out).map_err(payload_error))
    }
}

impl<T: Message + Default> Deserializer<Option<T>> for Protobuf<T> {
    fn deserialize(
        &self,
        topic: &Text,
        part: Part,
        record: &ConsumedRecord,
    ) -> impl Future<Output = Result<Option<T>, Error>> + Send {
        self.0.read(topic, part, record, move |resolved, payload| {
            T::decode(resolved.writer().message_body(payload, self.0.message())?).map_err(payload_error)
        })
    }
}
