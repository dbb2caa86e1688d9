//! Encodes the keys and values of `vltava produce` from JSON, with the schemas of a registry.

use super::line::{Json, LineParser};
use clap::{ArgGroup, Args};
use operations::schemas::{Codec, During, Encoder, Error, Format, Part, SchemaChoice, SchemaId};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use terminal::error::CliError;
use terminal::schema_registry::{self, URL_HELP, schema_id};
use terminal::session::Session;
use terminal::table::printable;
use vltava_client::{Bytes, ProducerRecord};

#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
#[command(group(ArgGroup::new("value_schema").args(["value_subject", "value_schema_id"])))]
#[command(group(ArgGroup::new("key_schema").args(["key_subject", "key_schema_id"])))]
#[command(group(ArgGroup::new("encoding").multiple(true)
    .args(["value_subject", "value_schema_id", "key_subject", "key_schema_id", "encode"])))]
pub struct EncodeOptions {
    /// Encode JSON values with the latest schema of this subject
    ///
    /// That is the latest when the command starts. The input is the JSON that `consume --decode` prints, so a string
    /// key has quotes. It may always name the branch of an Avro union, and may give a decimal, date, time or timestamp
    /// as its number. With --from-json, a null value without a schema id is a tombstone, and a string that holds a JSON
    /// document is also accepted.
    ///
    /// The schema id is written as a prefix. The command stops at the first line that does not fit, names the line and
    /// the field, and prints how to resume. It never registers a schema, and refuses one that has rules, such as field
    /// encryption.
    #[arg(long, value_name = "SUBJECT")]
    value_subject: Option<String>,
    /// Encode JSON values with this schema
    #[arg(long, value_name = "ID", value_parser = schema_id)]
    value_schema_id: Option<SchemaId>,
    /// The Protobuf message type of values [default: the schema's first]
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    value_message: Option<String>,
    /// Encode JSON keys with the latest schema of this subject
    #[arg(long, value_name = "SUBJECT")]
    key_subject: Option<String>,
    /// Encode JSON keys with this schema
    #[arg(long, value_name = "ID", value_parser = schema_id)]
    key_schema_id: Option<SchemaId>,
    /// The Protobuf message type of keys [default: the schema's first]
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
    /// With --from-json, encode with the schema ids that `consume --decode --json` printed
    ///
    /// Keys and values without one are sent unchanged. The registry must have the same ids.
    #[arg(long, requires = "from_json")]
    encode: bool,
    #[arg(long, value_name = "URL", requires = "encoding", help = URL_HELP)]
    schema_registry: Option<String>,
    /// The registry's context that has the schemas
    #[arg(long, value_name = "NAME", requires = "encoding")]
    schema_context: Option<String>,
}

pub struct RecordEncoder {
    codec: Codec,
    key: Option<Chosen>,
    value: Option<Chosen>,
    uses_line_ids: bool,
}

/// The schema that the options choose for a part.
struct Chosen {
    encoder: Encoder,
    message: Option<String>,
}

/// What a line of `--from-json` has for a part.
#[derive(Default)]
struct Given {
    /// Only if the part is to be encoded.
    json: Option<String>,
    id: Option<SchemaId>,
    message: Option<String>,
}

type Fields<'a> = BTreeMap<String, &'a RawValue>;

impl EncodeOptions {
    pub fn encodes_keys(&self) -> bool {
        self.key_subject.is_some() || self.key_schema_id.is_some()
    }

    /// `None` if nothing is to be encoded.
    pub async fn encoder(
        &self,
        session: &Session,
        topic: &str,
        json: Option<Json>,
    ) -> Result<Option<RecordEncoder>, CliError> {
        if self.encode && json != Some(Json::Record) {
            return Err(CliError::usage("--encode needs lines with schema ids: use --from-json, or --value-subject"));
        }
        if !(self.encode || self.encodes_keys() || self.value_subject.is_some() || self.value_schema_id.is_some()) {
            return Ok(None);
        }
        let codec = schema_registry::codec(session, self.schema_registry.as_deref(), self.schema_context.as_deref());
        let codec = codec.await?;
        let (key, value) =
            (self.choose(&codec, topic, Part::Key).await?, self.choose(&codec, topic, Part::Value).await?);
        Ok(Some(RecordEncoder { codec, key, value, uses_line_ids: self.encode }))
    }

    async fn choose(&self, codec: &Codec, topic: &str, part: Part) -> Result<Option<Chosen>, CliError> {
        let (subject, id, message) = part.select(
            (&self.key_subject, self.key_schema_id, &self.key_message),
            (&self.value_subject, self.value_schema_id, &self.value_message),
        );
        let (choice, flag) = match (subject, id) {
            (Some(subject), _) => (SchemaChoice::Latest(subject), format!("subject {subject}")),
            (None, Some(id)) => (SchemaChoice::Id { id, topic, part }, "schema-id".to_owned()),
            (None, None) => return Ok(None),
        };
        let encoder =
            codec.encoder(choice).await.map_err(|error| error.during(&format!("--{}-{flag}", part.name())))?;
        Ok(Some(Chosen { encoder, message: message.clone() }))
    }
}

impl RecordEncoder {
    pub fn encodes_values(&self) -> bool {
        self.value.is_some()
    }

    pub async fn record(&self, parser: &LineParser, line: Bytes) -> Result<ProducerRecord, CliError> {
        let (mut key, mut value, mut rest) = (Given::default(), Given::default(), line.clone());
        // The parser explains what is wrong with a line that is not an object.
        if parser.json == Some(Json::Record)
            && let Ok(mut fields) = serde_json::from_slice::<Fields<'_>>(&line)
        {
            key = self.take(&mut fields, Part::Key).map_err(CliError::usage)?;
            value = self.take(&mut fields, Part::Value).map_err(CliError::usage)?;
            rest = serde_json::to_vec(&fields).expect("the keys are strings").into();
        }
        let mut record = parser.record(rest).map_err(CliError::usage)?;
        for (part, given) in [(Part::Key, key), (Part::Value, value)] {
            self.encode(&mut record, part, given).await.map_err(|error| match error {
                Error::Invalid(why) => CliError::usage(printable(&format!("{}: {why}", part.name()))),
                Error::Refused { .. } | Error::Unreachable(_) | Error::TooLarge(_) => error.during(part.name()),
            })?;
        }
        Ok(record)
    }

    /// Removes the fields that `consume --decode` adds for a part, and the part itself if it is to be encoded.
    fn take(&self, fields: &mut Fields<'_>, part: Part) -> Result<Given, String> {
        let name = part.name();
        let mut remove = |suffix: &str| {
            let raw = fields.remove(&format!("{name}_{suffix}"))?;
            serde_json::from_str(raw.get()).ok().filter(|value: &Value| !value.is_null())
        };
        let text = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let (id, message, _) = (remove("schema_id").map(text), remove("message").map(text), remove("error"));
        let id = id.map(|id| schema_id(&id)).transpose().map_err(|why| format!("field `{name}_schema_id`: {why}"))?;
        match (part.select(&self.key, &self.value), id) {
            (None, None) => return Ok(Given::default()),
            (None, Some(_)) if !self.uses_line_ids => {
                return Err(format!("the {name} was decoded: add --{name}-subject, or --encode to use its schema id"));
            }
            _ if fields.contains_key(&format!("{name}_base64")) => {
                return Err(format!("field `{name}_base64` is not JSON, and cannot be encoded"));
            }
            _ => {}
        }
        let json = fields.get_mut(name).map(|raw| std::mem::replace(raw, RawValue::NULL).get().to_owned());
        // Without a schema id, null is a tombstone and not a value of the schema.
        Ok(Given { json: json.filter(|json| id.is_some() || json != "null"), id, message })
    }

    async fn encode(&self, record: &mut ProducerRecord, part: Part, given: Given) -> Result<(), Error> {
        let (encoder, message) = match (part.select(&self.key, &self.value), given.id) {
            (Some(chosen), _) => (chosen.encoder.clone(), chosen.message.as_deref()),
            (None, Some(id)) => (self.codec.encoder(SchemaChoice::Id { id, topic: &record.topic, part }).await?, None),
            (None, None) => return Ok(()),
        };
        let message = message.or(given.message.as_deref().filter(|_| encoder.format() == Format::Protobuf));
        let Some(json) = &given.json else {
            let Some(bytes) = part.select(&record.key, &record.value).clone() else { return Ok(()) };
            let json = std::str::from_utf8(&bytes).map_err(|_| Error::Invalid("JSON must be UTF-8".to_owned()))?;
            return encoder.encode_into(record, part, json.trim_start_matches('\u{feff}'), message);
        };
        encoder.encode_into(record, part, json, message).or_else(|error| {
            // `consume --json` prints JSON that has no schema as a string.
            let text = serde_json::from_str::<String>(json).ok().filter(|_| given.id.is_none());
            let document = text.filter(|text| text.trim_start().starts_with(['{', '['])).ok_or(error)?;
            encoder.encode_into(record, part, &document, message)
        })
    }
}
