//! Serializers and deserializers for [`Avro`], [`Protobuf`] and [`JsonSchema`], with the wire format and the options of
//! Confluent's. They work with Vltava's schema registry, and with any other that has Confluent's API.
//!
//! ```no_run
//! use vltava_client::schema_registry::{Avro, SchemaRegistry};
//! use vltava_client::serial::{self, TypedProducer};
//! use vltava_client::{Error, Producer, ProducerRecord};
//!
//! #[derive(serde::Serialize)]
//! struct Gauge {
//!     cm: i32,
//! }
//!
//! const GAUGE: &str = r#"{"type": "record", "name": "Gauge", "fields": [{"name": "cm", "type": "int"}]}"#;
//!
//! # async fn example(producer: Producer) -> Result<(), Error> {
//! let registry = SchemaRegistry::from_map([("schema.registry.url", "http://127.0.0.1:18081")])?;
//! let gauges = TypedProducer::new(producer, serial::text::<&str>, Avro::new(&registry, GAUGE)?);
//! let record = ProducerRecord { topic: "gauges".into(), ..ProducerRecord::default() };
//! gauges.send(record, Some(&"Vltava"), Some(&Gauge { cm: 62 })).await?.await?;
//! # Ok(())
//! # }
//! ```
//!
//! Each of them writes a `T`, and reads an `Option<T>`, which is `None` for a null key or a tombstone. It asks the registry
//! once for each topic and schema, and caches up to 40 MiB of schemas for each direction. Clones share the caches.
//!
//! | Error | Meaning |
//! |---|---|
//! | [`Error::Serialization`] | The value does not fit the schema, or the record is invalid, has an id that the registry lacks, or does not fit the type |
//! | [`Error::SchemaRegistry`] | The registry is unreachable, denies access, or has no usable schema to write with. The record is not at fault |
//!
//! Rules are not executed. Writing with a schema that has any is refused, and an encrypted field is read as it is stored.

mod avro;
mod binding;
mod framing;
mod json;
mod lookups;
mod options;
mod protobuf;
mod requests;
#[doc(hidden)]
pub mod rest;
mod text;
mod worker;

pub use avro::Avro;
pub use json::JsonSchema;
pub use protobuf::Protobuf;
pub use text::SchemaText;

use crate::error::Error;
use options::Options;
use std::sync::Arc;
use worker::Worker;

/// The connection to a schema registry, and the options of the serializers that use it. Clones share its thread.
#[derive(Clone)]
pub struct SchemaRegistry {
    options: Arc<Options>,
    worker: Worker,
}

impl SchemaRegistry {
    /// Takes the options of Confluent's Java serializers, and sends no request yet. The map may also have those of a Kafka
    /// client, whose credentials `SASL_INHERIT` uses.
    ///
    /// | Option | Default | Meaning |
    /// |---|---|---|
    /// | `schema.registry.url` | Required | One or more URLs, separated by commas |
    /// | `basic.auth.user.info` | | `USER:PASSWORD` |
    /// | `basic.auth.credentials.source` | | `USER_INFO`, `URL` or `SASL_INHERIT` |
    /// | `bearer.auth.*` | | A static token, or an OAuth client |
    /// | `schema.registry.ssl.*` | The system's CAs | As a Kafka client's `ssl.*` |
    /// | `http.connect.timeout.ms`, `http.read.timeout.ms` | 30000 | |
    /// | `auto.register.schemas` | `true`, unless the next is set | Registers the schema and its references. Otherwise they are looked up |
    /// | `use.latest.version` | `false` | Writes with the subject's latest version. Avro without a schema also reads with it |
    /// | `latest.compatibility.strict` | `true` | That version must be able to read the serializer's own schema |
    /// | `latest.cache.ttl.sec` | -1, for never | When a serializer fetches that version again, in the background |
    /// | `normalize.schemas` | `false` | |
    /// | `key.subject.name.strategy`, `value.subject.name.strategy` | `TopicNameStrategy` | Or `RecordNameStrategy` or `TopicRecordNameStrategy` |
    /// | `key.schema.id.serializer`, `value.schema.id.serializer` | `PrefixSchemaIdSerializer` | `HeaderSchemaIdSerializer` writes the schema's GUID into a header. Deserializers read both |
    /// | `json.fail.invalid.schema` | Only when writing | Validates JSON against its schema |
    ///
    /// A class may be given with its Java package.
    ///
    /// # Errors
    /// [`Error::BadOption`] for an unknown or invalid option.
    pub fn from_map<K: AsRef<str>, V: AsRef<str>>(options: impl IntoIterator<Item = (K, V)>) -> Result<Self, Error> {
        let owned = |(name, value): (K, V)| (name.as_ref().to_owned(), value.as_ref().to_owned());
        let (options, settings) =
            options::parse(&Vec::from_iter(options.into_iter().map(owned))).map_err(Error::BadOption)?;
        Ok(SchemaRegistry { options: Arc::new(options), worker: Worker::start(settings)? })
    }
}
