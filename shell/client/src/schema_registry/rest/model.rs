//! The objects of a registry's API.

use schema::Format;
use serde::de::{Error, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use std::fmt;

pub const COMPATIBILITY_LEVELS: [&str; 7] =
    ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];
pub const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

/// A schema as it is registered.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Definition {
    #[serde(rename = "schemaType", default = "avro", deserialize_with = "format")]
    pub format: Format,
    #[serde(rename = "schema")]
    pub text: String,
    #[serde(default, deserialize_with = "or_default")]
    pub references: Vec<Reference>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Reference {
    /// What the referring schema calls it: an Avro type, a Protobuf import or a JSON Schema `$ref`.
    pub name: String,
    pub subject: String,
    /// -1 is the latest.
    pub version: i32,
}

/// One version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct SubjectVersion {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    pub guid: Option<String>,
    #[serde(flatten)]
    pub definition: Definition,
    /// Whether it has rules that a serializer must execute, such as the encryption of fields.
    #[serde(rename = "ruleSet", default, deserialize_with = "has_rules")]
    pub has_rules: bool,
}

/// The schema with an id or a GUID.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Found {
    /// A subject that has it. Older registries name none.
    pub subject: Option<String>,
    pub guid: Option<String>,
    #[serde(flatten)]
    pub definition: Definition,
    #[serde(rename = "ruleSet", default, deserialize_with = "has_rules")]
    pub has_rules: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct VersionName {
    pub subject: String,
    pub version: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    Latest,
    Number(i32),
}

/// The result of a compatibility check.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Verdict {
    pub is_compatible: bool,
    #[serde(default, deserialize_with = "or_default")]
    pub messages: Vec<String>,
}

/// A compatibility level or a mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub value: String,
    /// The subject has none of its own.
    pub is_inherited: bool,
}

impl Definition {
    /// The body of a request. The oldest registries reject the optional fields, so they are sent only if needed.
    pub(super) fn body(&self) -> Value {
        let mut body = json!({ "schema": self.text });
        if self.format != Format::Avro {
            body["schemaType"] = self.format.name().into();
        }
        if !self.references.is_empty() {
            body["references"] = json!(self.references);
        }
        body
    }
}

impl From<SubjectVersion> for Found {
    fn from(SubjectVersion { subject, guid, definition, has_rules, .. }: SubjectVersion) -> Found {
        Found { subject: Some(subject), guid, definition, has_rules }
    }
}

impl Version {
    /// `latest`, or a number from 1.
    pub fn parse(text: &str) -> Option<Version> {
        match text {
            "latest" => Some(Version::Latest),
            _ => text.parse().ok().filter(|number| *number > 0).map(Version::Number),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Version::Latest => formatter.write_str("latest"),
            Version::Number(number) => number.fmt(formatter),
        }
    }
}

fn avro() -> Format {
    Format::Avro
}

fn format<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Format, D::Error> {
    let Some(name) = Option::<String>::deserialize(deserializer)? else { return Ok(avro()) };
    Format::from_name(&name).ok_or_else(|| D::Error::custom("schemaType is not AVRO, PROTOBUF or JSON"))
}

fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// Migration rules are left out: they apply only to readers that ask for another version.
fn has_rules<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct RuleSet {
        domain_rules: Option<Vec<IgnoredAny>>,
        encoding_rules: Option<Vec<IgnoredAny>>,
    }
    let RuleSet { domain_rules, encoding_rules } = or_default(deserializer)?;
    Ok([domain_rules, encoding_rules].iter().flatten().any(|rules| !rules.is_empty()))
}
