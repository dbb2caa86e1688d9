//! The metadata and rules of a data contract. The registry stores them for clients, and executes no rule.

use md5::{Digest, Md5};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The property in which a schema may carry its version.
pub const VERSION_PROPERTY: &str = "confluent:version";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    pub sensitive: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_at: Option<String>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

type Rule = Map<String, Value>;

fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// The later value takes precedence.
pub fn merge<T>(layers: [Option<T>; 3], add: fn(&mut T, T)) -> Option<T> {
    layers.into_iter().flatten().reduce(|mut merged, layer| {
        add(&mut merged, layer);
        merged
    })
}

impl Metadata {
    pub fn add(&mut self, other: Metadata) {
        self.tags.extend(other.tags);
        self.properties.extend(other.properties);
        self.sensitive.extend(other.sensitive);
    }

    pub(super) fn hash(&self, hash: &mut Md5) {
        let tags = self.tags.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let properties = self.properties.iter().flat_map(|(name, value)| [name, value]);
        tags.chain(properties).chain(&self.sensitive).for_each(|text| hash.update(text));
    }
}

impl RuleSet {
    /// Confluent's registry skips a record whose rules have other types or values, and loses its schema.
    pub fn check(&self) -> Result<(), String> {
        let is_one_of = |value: Option<&str>, names: &str| names.split(' ').any(|name| Some(name) == value);
        for (name, value) in self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules).flatten()
        {
            let is_valid = match name.as_str() {
                _ if value.is_null() => true,
                "kind" => is_one_of(value.as_str(), "TRANSFORM CONDITION"),
                "mode" => is_one_of(value.as_str(), "UPGRADE DOWNGRADE UPDOWN WRITE READ WRITEREAD"),
                "name" | "doc" | "type" | "expr" | "onSuccess" | "onFailure" => value.is_string(),
                "tags" => value.as_array().is_some_and(|tags| tags.iter().all(Value::is_string)),
                "params" => value.as_object().is_some_and(|params| params.values().all(Value::is_string)),
                "disabled" => value.is_boolean(),
                _ => true,
            };
            if !is_valid {
                return Err(format!("a rule's `{name}` cannot be {value}"));
            }
        }
        match self.enable_at.as_deref() {
            Some(at) if !is_one_of(Some(at), "ALL CLIENT GATEWAY SERVER NONE") => {
                Err(format!("`enableAt` cannot be {at}"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// A rule replaces one of the same name.
    pub fn add(&mut self, other: RuleSet) {
        for (rules, added) in [
            (&mut self.migration_rules, other.migration_rules),
            (&mut self.domain_rules, other.domain_rules),
            (&mut self.encoding_rules, other.encoding_rules),
        ] {
            let names = BTreeSet::from_iter(added.iter().filter_map(|rule| rule.get("name")?.as_str()));
            rules.retain(|rule| !rule.get("name").and_then(Value::as_str).is_some_and(|name| names.contains(name)));
            rules.extend(added);
        }
        self.enable_at = other.enable_at.or(self.enable_at.take());
        self.other.extend(other.other);
    }

    pub(super) fn hash(&self, hash: &mut Md5) {
        for rule in self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules) {
            for field in ["name", "doc", "kind", "mode", "type", "tags", "params", "expr", "onSuccess", "onFailure"] {
                match rule.get(field) {
                    Some(Value::String(text)) => hash.update(text),
                    Some(Value::Array(tags)) => {
                        BTreeSet::from_iter(tags.iter().filter_map(Value::as_str))
                            .iter()
                            .for_each(|tag| hash.update(tag));
                    }
                    Some(Value::Object(params)) => {
                        let texts = params.iter().flat_map(|(name, value)| [name, value.as_str().unwrap_or_default()]);
                        texts.for_each(|text| hash.update(text));
                    }
                    _ => {}
                }
            }
            if rule.get("disabled") == Some(&Value::Bool(true)) {
                hash.update([1]);
            }
        }
        self.enable_at.iter().for_each(|text| hash.update(text));
    }
}
