//! Payloads as values of an application's own types.

use crate::frame::Payload;
use crate::{Error, Parsed, Schema, avro};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

impl Schema {
    /// Appends the Avro encoding of `value`.
    pub fn write_avro<T: Serialize + ?Sized>(&self, value: &T, out: &mut Vec<u8>) -> Result<(), Error> {
        Ok(avro::serialize(self.avro()?, value, out)?)
    }

    /// The indexes that precede a Protobuf message of this type.
    pub fn message_indexes(&self, message: &str) -> Result<Vec<u8>, Error> {
        self.protobuf()?.message_indexes(message)
    }

    /// A Protobuf payload without its indexes, which must be those of this message type.
    pub fn message_body<'a>(&self, payload: Payload<'a>, message: &str) -> Result<&'a [u8], Error> {
        self.protobuf()?.message_body(payload, message)
    }

    fn avro(&self) -> Result<&avro::Schema, Error> {
        match &self.0 {
            Parsed::Avro(schema) => Ok(schema),
            Parsed::Protobuf(_) | Parsed::Json(_) => Err(Error("the schema is not Avro".to_owned())),
        }
    }

    fn protobuf(&self) -> Result<&crate::protobuf::Schema, Error> {
        match &self.0 {
            Parsed::Protobuf(schema) => Ok(schema),
            Parsed::Avro(_) | Parsed::Json(_) => Err(Error("the schema is not Protobuf".to_owned())),
        }
    }
}

/// A writer's schema, prepared for a reader.
pub struct Resolved {
    writer: Schema,
    /// `None` if the payloads are read as they are.
    conversion: Option<(Arc<Schema>, avro::Plan)>,
}

impl Resolved {
    /// Only Avro needs the reader's schema. Without it, the fields of the writer's are passed to the Rust type.
    pub fn new(writer: Schema, reader: Option<Arc<Schema>>) -> Result<Resolved, Error> {
        let plan = match (&writer.0, reader.as_ref().map(|reader| &reader.0)) {
            (Parsed::Avro(writer), Some(Parsed::Avro(reader))) => {
                let is_same = writer.identity().is_some_and(|identity| Some(identity) == reader.identity());
                (!is_same).then(|| avro::Plan::new(reader, writer)).transpose()?
            }
            _ => None,
        };
        Ok(Resolved { writer, conversion: reader.zip(plan) })
    }

    #[must_use]
    pub fn writer(&self) -> &Schema {
        &self.writer
    }

    /// An upper estimate of its heap memory, for caches.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let conversion = self.conversion.as_ref().map_or(0, |(reader, plan)| reader.memory_bytes() + plan.memory_bytes);
        self.writer.memory_bytes() + conversion
    }

    pub fn read_avro<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, Error> {
        let writer = self.writer.avro()?;
        let body = writer.standard_encoding(body);
        Ok(match &self.conversion {
            Some((reader, plan)) => avro::deserialize(reader.avro()?, &plan.resolve(writer, &body)?),
            None => avro::deserialize(writer, &body),
        }?)
    }
}
