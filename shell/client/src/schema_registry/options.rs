//! The options of the serializers, under Confluent's names.

use super::rest::{Properties, Settings, URL_PROPERTY, is_registry_property};
use crate::serial::Part;
use crate::sources::{is_setting_name, misspelling_of};
use std::time::Duration;

/// For connecting, and for each response. Vltava's registry takes 12 seconds to give up a change.
const TIMEOUT: Duration = Duration::from_secs(30);
const NAMES: [&str; 10] = [
    "auto.register.schemas",
    "use.latest.version",
    "latest.compatibility.strict",
    "latest.cache.ttl.sec",
    "normalize.schemas",
    "key.subject.name.strategy",
    "value.subject.name.strategy",
    "key.schema.id.serializer",
    "value.schema.id.serializer",
    "json.fail.invalid.schema",
];

pub struct Options {
    pub selection: Selection,
    pub normalizes: bool,
    pub validates_json_on_write: bool,
    pub validates_json_on_read: bool,
    key: PartOptions,
    value: PartOptions,
}

/// How a serializer finds the schema to write with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Selection {
    Register,
    LookUp,
    Latest { is_strict: bool, lifetime: Option<Duration> },
}

#[derive(Clone, Copy)]
pub struct PartOptions {
    pub strategy: Strategy,
    pub has_id_in_header: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Strategy {
    Topic,
    Record,
    TopicRecord,
}

impl Options {
    pub fn of(&self, part: Part) -> PartOptions {
        part.select(self.key, self.value)
    }
}

pub fn parse(pairs: &[(String, String)]) -> Result<(Options, Settings), String> {
    pairs.iter().try_for_each(|(name, _)| check_name(name))?;
    let properties = Properties(pairs);
    let validates_json = flag(properties, "json.fail.invalid.schema")?;
    let options = Options {
        selection: selection(properties)?,
        normalizes: flag(properties, "normalize.schemas")?.unwrap_or(false),
        validates_json_on_write: validates_json.unwrap_or(true),
        validates_json_on_read: validates_json.unwrap_or(false),
        key: part_options(properties, Part::Key)?,
        value: part_options(properties, Part::Value)?,
    };
    let settings = Settings::new(None, pairs, TIMEOUT)?.ok_or_else(|| format!("{URL_PROPERTY} is required: set it"))?;
    Ok((options, settings))
}

fn check_name(name: &str) -> Result<(), String> {
    if NAMES.contains(&name) || is_registry_property(name) || crate::definitions(u8::MAX).any(|it| it.name == name) {
        return Ok(());
    }
    Err(match misspelling_of(name, NAMES.into_iter().chain([URL_PROPERTY])) {
        Some(meant) => format!("unknown option {name}: did you mean {meant}?"),
        None if is_setting_name(name) => format!("unsupported serializer option {name}: remove it"),
        None => "an option's name is invalid, and is not shown because it may be part of a secret".to_owned(),
    })
}

fn selection(properties: Properties<'_>) -> Result<Selection, String> {
    let is_strict = flag(properties, "latest.compatibility.strict")?.unwrap_or(true);
    let lifetime = match properties.non_empty("latest.cache.ttl.sec") {
        None | Some("-1") => None,
        Some(text) => Some(text.parse::<u32>().map_err(|_| "latest.cache.ttl.sec: expected seconds or -1")?),
    };
    let lifetime = lifetime.map(|seconds| Duration::from_secs(seconds.into()));
    match (flag(properties, "auto.register.schemas")?, flag(properties, "use.latest.version")?) {
        (Some(true), Some(true)) => Err("use.latest.version=true requires auto.register.schemas=false".to_owned()),
        (_, Some(true)) => Ok(Selection::Latest { is_strict, lifetime }),
        (Some(false), _) => Ok(Selection::LookUp),
        (None | Some(true), _) => Ok(Selection::Register),
    }
}

fn part_options(properties: Properties<'_>, part: Part) -> Result<PartOptions, String> {
    let strategies = [
        ("TopicNameStrategy", Strategy::Topic),
        ("RecordNameStrategy", Strategy::Record),
        ("TopicRecordNameStrategy", Strategy::TopicRecord),
    ];
    let places = [("PrefixSchemaIdSerializer", false), ("HeaderSchemaIdSerializer", true)];
    let name = |option: &str| format!("{}.{option}", part.name());
    Ok(PartOptions {
        strategy: class(properties, &name("subject.name.strategy"), "subject", &strategies)?,
        has_id_in_header: class(properties, &name("schema.id.serializer"), "schema.id", &places)?,
    })
}

/// The first choice is the default. `package` is within that of Confluent's serializers.
fn class<T: Copy>(properties: Properties<'_>, name: &str, package: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let given = properties.non_empty(name).unwrap_or(choices[0].0);
    let given = given.strip_prefix(&format!("io.confluent.kafka.serializers.{package}.")).unwrap_or(given);
    let choice = choices.iter().find(|(class, _)| *class == given).map(|(_, choice)| *choice);
    choice.ok_or_else(|| format!("{name}: expected {}", Vec::from_iter(choices.iter().map(|it| it.0)).join(" or ")))
}

fn flag(properties: Properties<'_>, name: &str) -> Result<Option<bool>, String> {
    let parse = |text: &str| text.to_ascii_lowercase().parse().map_err(|_| format!("{name}: expected true or false"));
    properties.non_empty(name).map(parse).transpose()
}
