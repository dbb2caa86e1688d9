//! `vltava consume --decode`: converts keys and values that have a schema id to JSON, and filters records by field.

use clap::{Args, ValueEnum};
use operations::json_field::JsonField;
use operations::record_json;
use operations::schemas::{Codec, Decoded, During, Error, Part};
use serde_json::Value;
use std::io::Write;
use terminal::error::CliError;
use terminal::output::{grouped, name};
use terminal::schema_registry::{self, URL_HELP};
use terminal::session::Session;
use terminal::table::printable;
use vltava_client::{ConsumedRecord, Offset, TopicPartition};

/// Further undecodable records are only counted.
const WARNINGS_MAX: u64 = 10;

#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
pub struct DecodeOptions {
    /// Print keys and values that have a schema id as JSON
    ///
    /// The id may be in their prefix or in a header, and others are printed unchanged. --decode=value leaves keys
    /// alone, which helps when binary keys, such as large integers, start like a schema id. %K, %S and %R are the size
    /// of the JSON. With --json, it is nested in the line, key_schema_id and value_schema_id have the id or GUID, and
    /// key_message and value_message the Protobuf message type.
    ///
    /// An Avro union is the value of its branch. If that would be read as another branch, the branch is named, as in
    /// {"long":1}. Avro bytes and fixed are a string with one code point for each byte. Decimals, UUIDs, dates, times
    /// and timestamps are text, such as "1.50" or "2024-01-01".
    ///
    /// Protobuf has the proto3 JSON mapping, with the schema's field names. Fields that the schema lacks are in
    /// "@unknown", in base64. A google.protobuf.Value that is NaN or infinite cannot be decoded, and an empty one is
    /// null.
    ///
    /// The command stops with exit code 1 at a record whose schema is missing or may not be read, or whose payload is
    /// damaged, and with exit code 3 if the registry is unreachable. A group commits or acknowledges only the records
    /// before it.
    #[arg(long, value_name = "WHAT", num_args = 0..=1, require_equals = true, default_missing_value = "both")]
    decode: Option<Parts>,
    /// Print only records whose value has this field, as in customer.id=42; may be repeated
    ///
    /// Arrays are indexed as in items.0.sku=a-1. A path alone tests that the field exists, and several options must all
    /// match. It also tests JSON values that have no schema. It cannot be used in a group, which would commit the
    /// records that are left out.
    // A group would commit or acknowledge the records that are left out.
    #[arg(long, value_name = "PATH[=VALUE]", value_parser = field, requires = "decode")]
    #[arg(conflicts_with_all = ["group", "share_group"])]
    field: Vec<JsonField>,
    /// Print what cannot be decoded unchanged, with a warning, instead of stopping
    ///
    /// With --json, key_error or value_error has the reason. --field lets such a value through.
    #[arg(long, requires = "decode")]
    keep_undecodable: bool,
    #[arg(long, value_name = "URL", requires = "decode", help = URL_HELP)]
    schema_registry: Option<String>,
    /// The registry's context that has the schemas
    ///
    /// By default, the registry chooses the one that has the subject TOPIC-key or TOPIC-value.
    #[arg(long, value_name = "NAME", requires = "decode")]
    schema_context: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Parts {
    Both,
    Key,
    Value,
}

fn field(text: &str) -> Result<JsonField, String> {
    JsonField::parse(text).ok_or_else(|| "expected PATH or PATH=VALUE, such as customer.id=42".to_owned())
}

pub struct Decoder<'a> {
    options: &'a DecodeOptions,
    parts: &'static [Part],
    codec: Codec,
    undecodable: u64,
}

/// A record whose key and value are JSON where they could be decoded.
pub struct Readable {
    pub record: ConsumedRecord,
    /// For the parts with a schema id. Their JSON has moved to `record`.
    outcomes: Vec<(Part, Result<Decoded, Error>)>,
}

impl DecodeOptions {
    /// `None` without `--decode`.
    pub async fn decoder(&self, session: &Session) -> Result<Option<Decoder<'_>>, CliError> {
        let parts: &[Part] = match self.decode {
            None => return Ok(None),
            Some(Parts::Key) if !self.field.is_empty() => {
                return Err(CliError::usage("--field tests values, which --decode=key leaves encoded: use --decode"));
            }
            Some(Parts::Key) => &[Part::Key],
            Some(Parts::Value) => &[Part::Value],
            Some(Parts::Both) => &Part::ALL,
        };
        let codec = schema_registry::codec(session, self.schema_registry.as_deref(), self.schema_context.as_deref());
        Ok(Some(Decoder { options: self, parts, codec: codec.await?, undecodable: 0 }))
    }
}

impl Decoder<'_> {
    /// `None` if the filter leaves the record out.
    pub async fn decode(
        &mut self,
        partition: &TopicPartition,
        record: &ConsumedRecord,
    ) -> Result<Option<Readable>, CliError> {
        let mut readable = Readable { record: record.clone(), outcomes: Vec::new() };
        for &part in self.parts {
            let Some(mut outcome) = self.codec.decode(&partition.0, part, record).await.transpose() else { continue };
            match &mut outcome {
                Ok(decoded) => {
                    let json = std::mem::take(&mut decoded.json);
                    *part.select(&mut readable.record.key, &mut readable.record.value) = Some(json.into());
                }
                Err(error) => self.tolerate(part, error, partition, record.offset)?,
            }
            readable.outcomes.push((part, outcome));
        }
        let matches = |field: &JsonField| readable.record.value.as_ref().is_some_and(|value| field.matches(value));
        // Whether an undecodable value matches is unknown.
        let is_unknown = readable.outcomes.iter().any(|(part, outcome)| *part == Part::Value && outcome.is_err());
        Ok((is_unknown || self.options.field.iter().all(matches)).then_some(readable))
    }

    /// The key alone, if it has a schema and keys are to be decoded.
    pub async fn key(
        &mut self,
        partition: &TopicPartition,
        record: &ConsumedRecord,
    ) -> Result<Option<Value>, CliError> {
        if !self.parts.contains(&Part::Key) {
            return Ok(None);
        }
        match self.codec.decode(&partition.0, Part::Key, record).await {
            Ok(decoded) => Ok(decoded.and_then(|decoded| serde_json::from_slice(decoded.json.as_ref()).ok())),
            Err(error) => self.tolerate(Part::Key, &error, partition, record.offset).map(|()| None),
        }
    }

    fn tolerate(
        &mut self,
        part: Part,
        error: &Error,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), CliError> {
        let doing = format!("cannot decode the {} at offset {offset} of {}", part.name(), name(partition));
        if !error.concerns_record() {
            return Err(error.during(&doing));
        }
        if !self.options.keep_undecodable {
            let other = part.select(", and --decode=value leaves keys alone", "");
            let message = format!("{doing}: {error}; --keep-undecodable prints such records unchanged{other}");
            return Err(CliError::failed(printable(&message)));
        }
        self.undecodable += 1;
        if self.undecodable <= WARNINGS_MAX {
            eprintln!("warning: {}", printable(&format!("{doing}: {error}")));
        }
        Ok(())
    }

    pub fn print_summary(&self) {
        if self.undecodable > WARNINGS_MAX {
            eprintln!("warning: {} keys and values in all could not be decoded", grouped(self.undecodable));
        }
    }
}

impl Readable {
    /// Appends one line of JSON. Decoded parts are copied into it, which keeps the order of fields and the digits of numbers.
    pub fn json_line(&self, partition: &TopicPartition, delivery_count: Option<u16>, out: &mut Vec<u8>) {
        let mut line = record_json::json(partition, &self.record);
        if let Some(count) = delivery_count {
            line["delivery_count"] = count.into();
        }
        for (part, outcome) in &self.outcomes {
            let mut put = |suffix: &str, value: Value| line[format!("{}_{suffix}", part.name())] = value;
            match outcome {
                Ok(decoded) => {
                    put("schema_id", decoded.id_json());
                    decoded.message.iter().for_each(|message| put("message", message.as_str().into()));
                }
                Err(error) => put("error", error.to_string().into()),
            }
        }
        let is_decoded =
            |name: &str| self.outcomes.iter().any(|(part, outcome)| part.name() == name && outcome.is_ok());
        for (index, (name, value)) in line.as_object().into_iter().flatten().enumerate() {
            let start = if index == 0 { '{' } else { ',' };
            // Writing to a vector cannot fail.
            let _ = match value.as_str().filter(|_| is_decoded(name)) {
                Some(json) => write!(out, "{start}\"{name}\":{json}"),
                None => write!(out, "{start}\"{name}\":{value}"),
            };
        }
        out.extend(b"}\n");
    }
}
