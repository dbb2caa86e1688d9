//! Configurations and modes, which a subject inherits from its context and from the global context.

use super::{Catalog, Packed};
use crate::subject::{GLOBAL_CONTEXT, Subject};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The fields of a CONFIG record, including those that only other registries know.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Config(pub Map<String, Value>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Mode {
    ReadWrite,
    ReadOnly,
    /// Read-only whatever the modes of subjects are.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    Import,
    /// Only other registries set it: their writes go to an exporter's source.
    Forward,
}

impl Config {
    pub const LEVEL: &str = "compatibilityLevel";

    pub(super) fn without_subject(mut self) -> Config {
        self.0.retain(|name, value| !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str()));
        self
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str().filter(|text| !text.is_empty())
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.0.get(name) == Some(&Value::Bool(true))
    }

    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, String> {
        self.0.get(name).map(T::deserialize).transpose().map_err(|error| format!("`{name}` is invalid: {error}"))
    }
}

/// From the narrowest to the widest. `/config` and `/mode` without a subject are those of the default context.
fn scopes(subject: &Subject) -> [Subject; 3] {
    [subject.clone(), Subject::within(subject.context(), ""), Subject::new(GLOBAL_CONTEXT)]
}

impl Catalog {
    pub(crate) fn config(&self, scope: &Subject) -> Option<Config> {
        self.configs.get(scope).map(Packed::get)
    }

    /// Each field from the narrowest scope that has it. An alias is not inherited.
    pub(crate) fn effective_config(&self, subject: &Subject) -> Config {
        let mut merged = Map::new();
        for scope in scopes(subject).iter().rev() {
            let fields = self.config(scope).into_iter().flat_map(|config| config.0);
            merged.extend(fields.filter(|(name, _)| name != "alias" || scope == subject));
        }
        Config(merged)
    }

    pub(crate) fn mode(&self, scope: &Subject) -> Option<Mode> {
        self.modes.get(scope).copied()
    }

    pub(crate) fn effective_mode(&self, subject: &Subject) -> Mode {
        let modes = Vec::from_iter(scopes(subject).iter().filter_map(|scope| self.mode(scope)));
        let overriding = modes.iter().find(|mode| **mode == Mode::ReadOnlyOverride);
        overriding.or(modes.first()).copied().unwrap_or(Mode::ReadWrite)
    }
}
