//! What the formats share: finding a record's schema, the schema id around a payload, and telling errors apart.

use super::lookups::{Lookup, Lookups, is_definite};
use super::options::{Options, Selection};
use super::requests::{Declaration, Target};
use super::{SchemaRegistry, SchemaText, rest};
use crate::error::Error;
use crate::serial::{Part, bad};
use crate::text::escape_controls;
use bytes::Bytes;
use client::{ConsumedRecord, ProducerRecord, Text};
use schema::frame::{self, Payload, SchemaId};
use schema::{Format, Resolved, Schema};
use std::cell::Cell;
use std::fmt::Display;
use std::sync::Arc;

/// A larger buffer is not kept for the next record.
const BUFFER_BYTES_MAX: usize = 1 << 20;

thread_local! {
    /// A payload is built here, so that it takes one allocation of its own size.
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

pub struct Binding {
    declaration: Arc<Declaration>,
    targets: Lookups<(Part, Text), Target>,
    /// An id is unique only within a context, which the registry finds from the topic's subject.
    writers: Lookups<(SchemaId, Part, Text), Resolved>,
}

impl Binding {
    pub fn without_schema(registry: &SchemaRegistry, format: Format, message: Option<&str>) -> Arc<Binding> {
        Binding::of(registry, format, None, message)
    }

    pub fn new(
        registry: &SchemaRegistry,
        format: Format,
        text: SchemaText,
        message: Option<&str>,
    ) -> Result<Arc<Binding>, Error> {
        let invalid = |error| Error::BadOption(format!("invalid {} schema: {error}", format.name()));
        let schema = text.parse(format).map_err(invalid)?;
        // Subjects have the full name, also if the package was left out.
        let indexes = message.map(|message| schema.message_indexes(message)).transpose().map_err(invalid)?;
        let message = indexes.and_then(|indexes| schema.record_name(Payload::new(&indexes)));
        Ok(Binding::of(registry, format, Some((text, Arc::new(schema))), message.as_deref()))
    }

    fn of(
        registry: &SchemaRegistry,
        format: Format,
        schema: Option<(SchemaText, Arc<Schema>)>,
        message: Option<&str>,
    ) -> Arc<Binding> {
        let SchemaRegistry { options, worker } = registry.clone();
        let lifetime = match options.selection {
            Selection::Latest { lifetime, .. } => lifetime,
            Selection::Register | Selection::LookUp => None,
        };
        Arc::new(Binding {
            declaration: Arc::new(Declaration { options, format, schema, message: message.map(str::to_owned) }),
            targets: Lookups::new(worker.clone(), lifetime),
            writers: Lookups::new(worker, None),
        })
    }

    pub fn options(&self) -> &Options {
        &self.declaration.options
    }

    pub fn message(&self) -> &str {
        self.declaration.message.as_deref().unwrap_or_default()
    }

    /// `encode` appends the payload.
    pub async fn write(
        &self,
        record: &mut ProducerRecord,
        part: Part,
        encode: impl FnOnce(&Schema, &mut Vec<u8>) -> Result<(), schema::Error>,
    ) -> Result<(), Error> {
        let target = self.target(&record.topic, part).outcome().await;
        let target = target.map_err(|error| registry_error(&record.topic, &error))?;
        let has_id_in_header = self.options().of(part).has_id_in_header;
        let mut buffer = BUFFER.take();
        buffer.clear();
        if !has_id_in_header {
            buffer.extend_from_slice(&target.id);
        }
        encode(&target.schema, &mut buffer).map_err(|error| invalid(&record.topic, part, &error))?;
        part.set(record, Bytes::copy_from_slice(&buffer));
        if has_id_in_header {
            record.headers.push((Text::from_static(part.header()), Some(target.id.clone())));
        }
        if buffer.capacity() <= BUFFER_BYTES_MAX {
            BUFFER.set(buffer);
        }
        Ok(())
    }

    pub async fn read<T>(
        &self,
        topic: &Text,
        part: Part,
        record: &ConsumedRecord,
        decode: impl FnOnce(&Resolved, Payload<'_>) -> Result<T, schema::Error>,
    ) -> Result<Option<T>, Error> {
        let Some(data) = part.select(&record.key, &record.value) else { return Ok(None) };
        let (id, payload) =
            frame::split(data, part.header_in(&record.headers)).map_err(|error| invalid(topic, part, &error))?;
        let about_schema = |error: &dyn Display| invalid(topic, part, &format_args!("schema {id}: {error}"));
        match self.writer(id, topic, part).outcome().await {
            Ok(writer) => decode(&writer, payload).map(Some).map_err(|error| about_schema(&error)),
            Err(error) if is_definite(&error) => Err(about_schema(&error)),
            Err(error) => Err(registry_error(topic, &error)),
        }
    }

    fn target(&self, topic: &Text, part: Part) -> Lookup<Target> {
        self.targets.get((part, topic.clone()), || {
            let (declaration, topic) = (self.declaration.clone(), topic.clone());
            async move |client| declaration.target(&client, &topic, part).await
        })
    }

    fn writer(&self, id: SchemaId, topic: &Text, part: Part) -> Lookup<Resolved> {
        self.writers.get((id, part, topic.clone()), || {
            let (declaration, topic) = (self.declaration.clone(), topic.clone());
            async move |client| declaration.writer(&client, id, &topic, part).await
        })
    }
}

/// For the errors of other libraries.
pub fn payload_error(error: impl Display) -> schema::Error {
    schema::Error(error.to_string())
}

fn invalid(topic: &str, part: Part, why: &dyn Display) -> Error {
    bad(topic, escape_controls(&format!("invalid {}: {why}", part.name()), &[]))
}

fn registry_error(topic: &str, error: &rest::Error) -> Error {
    Error::SchemaRegistry(escape_controls(&format!("topic `{topic}`: {error}"), &[]))
}
