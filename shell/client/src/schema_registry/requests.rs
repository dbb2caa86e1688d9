//! The requests with which a serializer finds the schema to write with, and a deserializer that of a record.

use super::lookups::Cached;
use super::options::{Options, Selection, Strategy};
use super::rest::{Definition, Error, Found, Reference, RegistryClient, Version, in_context_of};
use super::text::{Referenced, SchemaText};
use crate::serial::Part;
use bytes::Bytes;
use schema::frame::{Payload, SchemaId, parse_uuid};
use schema::{Format, Resolved, Schema};
use std::sync::Arc;

/// What the application has said about its type.
pub struct Declaration {
    pub options: Arc<Options>,
    pub format: Format,
    pub schema: Option<(SchemaText, Arc<Schema>)>,
    /// The name of a Protobuf message type.
    pub message: Option<String>,
}

/// The schema that a serializer writes with. It is the registry's copy, by which readers count message indexes.
pub struct Target {
    pub schema: Schema,
    /// The prefix or the header, with any message indexes.
    pub id: Bytes,
}

impl Cached for Target {
    fn memory_bytes(&self) -> usize {
        self.schema.memory_bytes()
    }
}

impl Cached for Resolved {
    fn memory_bytes(&self) -> usize {
        Resolved::memory_bytes(self)
    }
}

impl Declaration {
    pub async fn target(&self, client: &RegistryClient, topic: &str, part: Part) -> Result<Target, Error> {
        let subject = self.subject(topic, part, self.schema.as_ref().map(|(_, schema)| &**schema))?;
        let target = self.target_in(client, &subject, part).await;
        target.map_err(|error| error.about(&format!("subject `{subject}`")))
    }

    async fn target_in(&self, client: &RegistryClient, subject: &str, part: Part) -> Result<Target, Error> {
        let (id, found) = self.select(client, subject).await?;
        if found.has_rules {
            return Err(Error::of_rules(id));
        }
        let schema = self.parse(client, &found, subject).await?;
        if let (Selection::Latest { is_strict: true, .. }, Some((_, own))) = (self.options.selection, &self.schema)
            && let Some(first) = schema.incompatibilities(own).first()
        {
            let remedy = "update the schema, or set latest.compatibility.strict=false";
            let why = &first.description;
            return Err(Error::Invalid(format!(
                "its latest version cannot read the serializer's schema ({why}): {remedy}"
            )));
        }
        let id = match self.options.of(part).has_id_in_header {
            true => found.guid.as_deref().and_then(parse_uuid).map(SchemaId::Guid).ok_or_else(|| {
                Error::Invalid(
                    "this registry has no GUIDs, which a header needs: use PrefixSchemaIdSerializer".to_owned(),
                )
            })?,
            false => id,
        };
        let indexes = self.message.as_ref().map(|message| schema.message_indexes(message)).transpose()?;
        Ok(Target { schema, id: id.followed_by(&indexes.unwrap_or_default()).into() })
    }

    async fn select(&self, client: &RegistryClient, subject: &str) -> Result<(SchemaId, Found), Error> {
        let normalizes = self.options.normalizes;
        let version = match (self.options.selection, &self.schema) {
            (Selection::Latest { .. }, _) => client.version(subject, Version::Latest, false).await?,
            (Selection::LookUp, Some((text, _))) => {
                client.lookup(subject, &self.definition(client, text).await?, normalizes).await?
            }
            (Selection::Register, Some((text, _))) => {
                let id =
                    SchemaId::Id(client.register(subject, &self.definition(client, text).await?, normalizes).await?);
                // The registry may have added the rules of an earlier version.
                return Ok((id, client.schema(id, Some(subject)).await?));
            }
            (Selection::LookUp | Selection::Register, None) => {
                return Err(Error::Invalid(
                    "the serializer has no schema: give it one, or set use.latest.version=true".to_owned(),
                ));
            }
        };
        Ok((SchemaId::Id(version.id), version.into()))
    }

    /// Finds the versions of its references, after registering them if the options say so.
    async fn definition(&self, client: &RegistryClient, text: &SchemaText) -> Result<Definition, Error> {
        let (mut references, normalizes) = (Vec::new(), self.options.normalizes);
        for Referenced { name, subject, schema } in &text.references {
            let version = async {
                let definition = Box::pin(self.definition(client, schema)).await?;
                if self.options.selection == Selection::Register {
                    client.register(subject, &definition, normalizes).await?;
                }
                client.lookup(subject, &definition, normalizes).await
            };
            let version = version.await.map_err(|error| error.about(&format!("reference `{name}`")))?.version;
            references.push(Reference { name: name.clone(), subject: subject.clone(), version });
        }
        Ok(Definition { format: self.format, text: text.text.clone(), references })
    }

    /// The writer's schema of a record, resolved to the reader's.
    pub async fn writer(
        &self,
        client: &RegistryClient,
        id: SchemaId,
        topic: &str,
        part: Part,
    ) -> Result<Resolved, Error> {
        // Under the other strategies, the subject depends on the schema.
        let subject = (self.options.of(part).strategy == Strategy::Topic).then(|| part.subject(topic));
        let found = match client.schema(id, subject.as_deref()).await {
            // Either the URL is wrong, or the registry has no GUIDs. In that case no serializer has written this record.
            Err(error) if error.code() == Some(404) && matches!(id, SchemaId::Guid(_)) => {
                client.schema(SchemaId::Id(0), None).await.and(Err(error))
            }
            found => found,
        }?;
        let writer = self.parse(client, &found, subject.as_deref().unwrap_or_default()).await?;
        let reader = match (&self.schema, self.options.selection) {
            (Some((_, own)), _) => Some(own.clone()),
            (None, Selection::Latest { .. }) if self.format == Format::Avro => {
                let latest = self.latest(client, &self.subject(topic, part, Some(&writer))?).await;
                // Without a reader's schema, nothing is known about the record.
                Some(Arc::new(latest.map_err(|error| Error::Unreachable(format!("use.latest.version: {error}")))?))
            }
            (None, _) => None,
        };
        Ok(Resolved::new(writer, reader)?)
    }

    async fn latest(&self, client: &RegistryClient, subject: &str) -> Result<Schema, Error> {
        self.parse(client, &client.version(subject, Version::Latest, false).await?.into(), subject).await
    }

    async fn parse(&self, client: &RegistryClient, found: &Found, subject: &str) -> Result<Schema, Error> {
        if found.definition.format != self.format {
            let (expected, found) = (self.format.name(), found.definition.format.name());
            return Err(Error::Invalid(format!("expected the format {expected}, found {found}")));
        }
        client.resolve(&found.definition, &in_context_of(subject, found.subject.as_deref().unwrap_or(subject))).await
    }

    fn subject(&self, topic: &str, part: Part, schema: Option<&Schema>) -> Result<String, Error> {
        let record_name = || {
            let name = self.message.clone().or_else(|| schema?.record_name(Payload::new(&[])));
            let why = "needs the schema of an Avro record, or a JSON Schema with a title";
            name.ok_or_else(|| Error::Invalid(format!("this {}.subject.name.strategy {why}", part.name())))
        };
        Ok(match self.options.of(part).strategy {
            Strategy::Topic => part.subject(topic),
            Strategy::Record => record_name()?,
            Strategy::TopicRecord => format!("{topic}-{}", record_name()?),
        })
    }
}
