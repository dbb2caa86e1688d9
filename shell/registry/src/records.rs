//! The keys and values of `_schemas`, in the JSON of Confluent's registry.

use crate::catalog::{Metadata, Packed, Reference, RuleSet, Stored, Version};
use crate::subject::Subject;
use base64ct::{Base64, Encoding};
use schema::Format;
use schema::frame::Uuid;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Other registries skip a NOOP whatever its value.
pub const NOOP_KEY: &[u8] = br#"{"keytype":"NOOP","magic":0}"#;
/// A NOOP too, but in other bytes, so that compaction does not replace it with one.
pub const CHECKPOINT_KEY: &[u8] = br#"{"magic":0,"keytype":"NOOP"}"#;

/// In `Config`, `Mode` and `ClearSubject`, the subject may be a context.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Schema(Subject, i32),
    Config(Subject),
    Mode(Subject),
    DeleteSubject(Subject),
    ClearSubject(Subject),
    Context(String),
    /// With the key's text.
    Association(String),
    Checkpoint,
    /// A NOOP, or a type that this registry does not know.
    Other,
}

/// A record to append. Without a value, it is a tombstone.
#[derive(Clone, Debug)]
pub struct Change {
    pub key: Key,
    pub value: Option<Value>,
}

/// The last record of each batch that this registry writes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Checkpoint {
    /// The highest id ever used, which would otherwise be forgotten when its schema is deleted and compacted.
    pub last_id: i32,
    /// The restore for which ids were last skipped.
    pub restored_at: Option<i64>,
    /// The deletions and undeletions of the topic for which ids were skipped. Older releases write neither this nor `topic_id`.
    pub replacements: Option<i64>,
    pub topic_id: Option<String>,
    /// Tells a writer that the batch is its own.
    pub nonce: u64,
}

#[derive(Deserialize)]
struct KeyFields {
    keytype: String,
    subject: Option<Subject>,
    version: Option<i32>,
    context: Option<String>,
}

impl Key {
    pub fn parse(bytes: &[u8]) -> Result<Key, String> {
        if bytes == CHECKPOINT_KEY {
            return Ok(Key::Checkpoint);
        }
        let fields: KeyFields = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let subject = fields.subject.unwrap_or_default();
        Ok(match fields.keytype.as_str() {
            "SCHEMA" => Key::Schema(subject, fields.version.ok_or("the key has no version")?),
            "CONFIG" => Key::Config(subject),
            "MODE" => Key::Mode(subject),
            "DELETE_SUBJECT" => Key::DeleteSubject(subject),
            "CLEAR_SUBJECT" => Key::ClearSubject(subject),
            "CONTEXT" => Key::Context(fields.context.ok_or("the key has no context")?),
            "ASSOC" => Key::Association(String::from_utf8_lossy(bytes).into_owned()),
            _ => Key::Other,
        })
    }

    /// Compaction compares bytes, so the fields are in Confluent's order.
    pub fn encode(&self) -> Vec<u8> {
        let scoped = |kind: &str, subject: &Subject| match subject.as_str() {
            "" => format!(r#"{{"keytype":"{kind}","magic":0}}"#),
            subject => format!(r#"{{"keytype":"{kind}","subject":{},"magic":0}}"#, json!(subject)),
        };
        let text = match self {
            Key::Schema(subject, version) => {
                format!(r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#, json!(subject.as_str()))
            }
            Key::Config(subject) => scoped("CONFIG", subject),
            Key::Mode(subject) => scoped("MODE", subject),
            Key::DeleteSubject(subject) => scoped("DELETE_SUBJECT", subject),
            Key::ClearSubject(subject) => scoped("CLEAR_SUBJECT", subject),
            Key::Context(context) => {
                format!(r#"{{"keytype":"CONTEXT","tenant":"default","context":{},"magic":0}}"#, json!(context))
            }
            Key::Association(text) => text.clone(),
            Key::Checkpoint => return CHECKPOINT_KEY.to_vec(),
            Key::Other => return NOOP_KEY.to_vec(),
        };
        text.into_bytes()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaFields {
    id: i32,
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Metadata>,
    rule_set: Option<RuleSet>,
    md5: Option<String>,
    deleted: Option<bool>,
}

pub fn parse_version(subject: &Subject, value: &[u8], timestamp_ms: i64) -> Result<Version, String> {
    let fields: SchemaFields = serde_json::from_slice(value).map_err(|error| error.to_string())?;
    let name = fields.schema_type.as_deref().unwrap_or(Format::Avro.name());
    let stored = Stored {
        context: subject.context().into(),
        format: Format::from_name(name).ok_or_else(|| format!("the schema type {name} is not supported"))?,
        text: fields.schema,
        references: fields.references.unwrap_or_default(),
        metadata: fields.metadata.map(Packed::new),
        rule_set: fields.rule_set.map(Packed::new),
    };
    let given = fields.md5.and_then(|text| Base64::decode_vec(&text).ok()?.try_into().ok());
    let guid = given.map_or_else(|| stored.guid(), Uuid::from_bytes);
    Ok(Version {
        id: fields.id,
        guid,
        stored: Arc::new(stored),
        is_deleted: fields.deleted == Some(true),
        timestamp_ms,
    })
}

impl Change {
    pub fn tombstone(key: Key) -> Change {
        Change { key, value: None }
    }

    pub fn version(subject: &Subject, number: i32, version: &Version) -> Change {
        let mut value = version.stored.fields();
        if version.stored.format == Format::Avro {
            value.remove("schemaType");
        }
        if version.guid != version.stored.guid() {
            value.insert("md5".to_owned(), Base64::encode_string(version.guid.as_bytes()).into());
        }
        let place = [("version", json!(number)), ("id", json!(version.id)), ("deleted", json!(version.is_deleted))];
        value.extend(place.map(|(name, field)| (name.to_owned(), field)));
        Change::scoped(Key::Schema(subject.clone(), number), subject, value)
    }

    /// A record whose value repeats the subject of its key.
    pub fn scoped(key: Key, subject: &Subject, mut value: Map<String, Value>) -> Change {
        if !subject.as_str().is_empty() {
            value.insert("subject".to_owned(), subject.as_str().into());
        }
        Change { key, value: Some(value.into()) }
    }

    pub fn context(context: &str) -> Change {
        Change {
            key: Key::Context(context.to_owned()),
            value: Some(json!({ "tenant": "default", "context": context })),
        }
    }
}
