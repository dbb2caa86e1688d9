//! Converts keys and values to and from JSON, with the schemas of a registry.
//!
//! A command keeps up to 40 MiB of parsed schemas.

use super::{CACHE_BYTES_MAX, Cache, Definition, ENTRY_BYTES, Error, RegistryClient, Version, in_context_of};
use schema::frame::{self, SchemaId};
use schema::{Format, Schema};
use serde_json::Value;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;
use vltava_client::serial::Part;
use vltava_client::{ConsumedRecord, ProducerRecord};

/// How long a failed lookup is remembered. The schema may still be imported, or an ACL added.
const MISS_LIFETIME: Duration = Duration::from_secs(30);

/// A key or value as JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// One line.
    pub json: String,
    pub id: SchemaId,
    pub format: Format,
    /// The type of a Protobuf message.
    pub message: Option<String>,
}

/// The schema to encode with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaChoice<'a> {
    /// The latest version of a subject.
    Latest(&'a str),
    /// A schema by its id, for this part of a topic's records.
    Id { id: SchemaId, topic: &'a str, part: Part },
}

/// Its cache holds what the client's user may read, so a codec must not be shared between users.
pub struct Codec {
    client: RegistryClient,
    /// A subject prefix, such as `:.staging:`.
    context: String,
    cache: RefCell<Cache<(SchemaId, String), Entry>>,
}

enum Entry {
    Found(Encoder),
    Miss { error: Error, until: Instant },
}

/// A parsed schema with its id. Clones share it.
#[derive(Clone)]
pub struct Encoder {
    id: SchemaId,
    schema: Rc<Schema>,
    has_rules: bool,
}

impl Decoded {
    /// A number, or a GUID as a string.
    pub fn id_json(&self) -> Value {
        match self.id {
            SchemaId::Id(id) => id.into(),
            SchemaId::Guid(guid) => guid.to_string().into(),
        }
    }
}

impl Codec {
    pub fn new(client: RegistryClient) -> Codec {
        Codec::with_cache_bytes(client, CACHE_BYTES_MAX)
    }

    /// With another limit for the parsed schemas that it keeps.
    pub fn with_cache_bytes(client: RegistryClient, bytes_max: usize) -> Codec {
        Codec { client, context: String::new(), cache: RefCell::new(Cache::new(bytes_max)) }
    }

    /// Looks for ids and unqualified subjects in this context, such as `.staging`. Otherwise the registry chooses the
    /// context of an id by the topic's subject.
    #[must_use]
    pub fn in_context(self, context: &str) -> Codec {
        Codec { context: format!(":.{}:", context.trim_matches(':').trim_start_matches('.')), ..self }
    }

    pub fn client(&self) -> &RegistryClient {
        &self.client
    }

    /// `None` if the part is null or has no schema id. After an error, see [`Error::concerns_record`].
    pub async fn decode(&self, topic: &str, part: Part, record: &ConsumedRecord) -> Result<Option<Decoded>, Error> {
        let Some(data) = part.select(&record.key, &record.value) else { return Ok(None) };
        let header = part.header_in(&record.headers);
        let (id, payload) = match frame::split(data, header) {
            Ok(split) => split,
            Err(error) => return header.map_or(Ok(None), |_| Err(error.into())),
        };
        let schema = match self.by_id(id, topic, part).await {
            Ok(found) => found.schema,
            // A small 64-bit integer, which is a common key, starts like schema 0.
            Err(error) if error.is_missing() && header.is_none() && id == SchemaId::Id(0) => return Ok(None),
            Err(error) => return Err(error),
        };
        let json = schema.decode(payload).map_err(|error| Error::from(error).about(&format!("schema {id}")))?;
        let format = schema.format();
        let message = if format == Format::Protobuf { schema.record_name(payload) } else { None };
        Ok(Some(Decoded { json, id, format, message }))
    }

    /// The latest version is fetched by each call, so keep the result for a run of records.
    pub async fn encoder(&self, choice: SchemaChoice<'_>) -> Result<Encoder, Error> {
        let encoder = match choice {
            SchemaChoice::Id { id, topic, part } => self.by_id(id, topic, part).await?,
            SchemaChoice::Latest(subject) => {
                let subject = in_context_of(&self.context, subject);
                let latest = self.client.version(&subject, Version::Latest, false).await?;
                let subject = in_context_of(&subject, &latest.subject);
                self.parse(SchemaId::Id(latest.id), &latest.definition, &subject, latest.has_rules).await?
            }
        };
        if encoder.has_rules {
            return Err(Error::of_rules(encoder.id));
        }
        Ok(encoder)
    }

    async fn by_id(&self, id: SchemaId, topic: &str, part: Part) -> Result<Encoder, Error> {
        let key = (id, in_context_of(&self.context, &part.subject(topic)));
        match self.cache.borrow().get(&key) {
            Some(Entry::Found(found)) => return Ok(found.clone()),
            Some(Entry::Miss { error, until }) if Instant::now() < *until => return Err(error.clone()),
            Some(Entry::Miss { .. }) | None => {}
        }
        let fetched = self.fetch(id, &key.1).await.map_err(|error| error.about(&format!("schema {id}")));
        let (entry, bytes) = match &fetched {
            Ok(found) => (Entry::Found(found.clone()), found.schema.memory_bytes()),
            Err(error) if error.concerns_record() => {
                (Entry::Miss { error: error.clone(), until: Instant::now() + MISS_LIFETIME }, error.to_string().len())
            }
            Err(error) => return Err(error.clone()),
        };
        self.cache.borrow_mut().insert(key, entry, ENTRY_BYTES + bytes);
        fetched
    }

    async fn fetch(&self, id: SchemaId, subject: &str) -> Result<Encoder, Error> {
        let found = self.client.schema(id, Some(subject)).await.map_err(|error| match (id, error.code()) {
            (SchemaId::Guid(_), Some(404)) => Error::Invalid("this registry does not support GUIDs".to_owned()),
            _ => error,
        })?;
        let subject = in_context_of(subject, found.subject.as_deref().unwrap_or(subject));
        self.parse(id, &found.definition, &subject, found.has_rules).await
    }

    async fn parse(
        &self,
        id: SchemaId,
        definition: &Definition,
        subject: &str,
        has_rules: bool,
    ) -> Result<Encoder, Error> {
        Ok(Encoder { id, schema: Rc::new(self.client.resolve(definition, subject).await?), has_rules })
    }
}

impl Encoder {
    pub fn id(&self) -> SchemaId {
        self.id
    }

    pub fn format(&self) -> Format {
        self.schema.format()
    }

    /// The key or value with its prefix. `message` is a Protobuf message type, by default the schema's first.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Error> {
        if message.is_some() && self.format() != Format::Protobuf {
            let format = self.format().name();
            return Err(Error::Invalid(format!("schema {} is {format}, and only Protobuf has message types", self.id)));
        }
        Ok(self.id.followed_by(&self.schema.encode(json, message)?))
    }

    /// Sets a part of a record, and removes its schema id header, which readers would prefer to the prefix.
    pub fn encode_into(
        &self,
        record: &mut ProducerRecord,
        part: Part,
        json: &str,
        message: Option<&str>,
    ) -> Result<(), Error> {
        part.set(record, self.encode(json, message)?.into());
        Ok(())
    }
}
