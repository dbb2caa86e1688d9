//! `/config` and `/mode`, of a subject or a context.

use super::checking::UNSUPPORTED_SWITCHES;
use super::error::*;
use super::{Call, Reply};
use crate::catalog::{Config, Metadata, Mode, RuleSet};
use crate::records::{Change, Key};
use crate::subject::{GLOBAL_CONTEXT, Subject};
use crate::{Action, Compatibility};
use serde::Deserialize;
use serde_json::{Map, Value, json};

#[derive(Deserialize)]
struct ModeBody {
    mode: Option<String>,
}

fn is_top_level(scope: &Subject) -> bool {
    ["", GLOBAL_CONTEXT].contains(&scope.as_str())
}

impl Call<'_> {
    pub(super) fn config(&self, scope: &Subject) -> Reply {
        self.require(Action::Read, scope)?;
        let effective = self.catalog.effective_config(scope);
        let mut config = match self.catalog.config(scope) {
            _ if is_top_level(scope) || self.request.flag("defaultToGlobal") => effective.clone(),
            Some(own) => own,
            None => return Err(no_config(scope)),
        };
        config.0.insert(Config::LEVEL.to_owned(), self.level(&effective)?.name().into());
        Ok(config.0.into())
    }

    /// Omitted fields keep their values, and null removes one.
    pub(super) fn set_config(&mut self, scope: &Subject) -> Reply {
        self.require_configurable(scope)?;
        self.require_writable(scope)?;
        let given: Map<String, Value> = self.request.body()?;
        if given.is_empty() {
            return Err(invalid_level());
        }
        let mut fields = self.catalog.config(scope).unwrap_or_default().0;
        for (name, value) in &given {
            let name = if name == "compatibility" { Config::LEVEL } else { name };
            match config_value(name, value)? {
                Some(value) => fields.insert(name.to_owned(), value),
                None => fields.remove(name),
            };
        }
        self.changes.push(Change::scoped(Key::Config(scope.clone()), scope, fields));
        Ok(given.into())
    }

    pub(super) fn delete_config(&mut self, scope: &Subject) -> Reply {
        self.require_configurable(scope)?;
        self.require_writable(scope)?;
        if self.catalog.config(scope).is_some() {
            self.changes.push(Change::tombstone(Key::Config(scope.clone())));
        } else if !is_top_level(scope) {
            return Err(ApiError::no_subject(scope));
        }
        let mut previous = self.catalog.config(scope).unwrap_or_default().0;
        previous.insert(Config::LEVEL.to_owned(), self.level(&self.catalog.effective_config(scope))?.name().into());
        Ok(previous.into())
    }

    pub(super) fn mode(&self, scope: &Subject) -> Reply {
        self.require(Action::Read, scope)?;
        let mode = match self.catalog.mode(scope) {
            _ if is_top_level(scope) || self.request.flag("defaultToGlobal") => self.catalog.effective_mode(scope),
            Some(mode) => mode,
            None => return Err(ApiError::new(MODE_NOT_FOUND, format!("Subject '{scope}' has no mode of its own"))),
        };
        Ok(json!({ "mode": if self.conditions.is_read_only { Mode::ReadOnly } else { mode } }))
    }

    pub(super) fn set_mode(&mut self, scope: &Subject) -> Reply {
        self.require_configurable(scope)?;
        let name = self.request.body::<ModeBody>()?.mode.unwrap_or_default().to_ascii_uppercase();
        let mode = Mode::deserialize(json!(name)).ok().filter(|mode| *mode != Mode::Forward).ok_or_else(|| {
            ApiError::new(INVALID_MODE, "Invalid mode: use READWRITE, READONLY, READONLY_OVERRIDE or IMPORT")
        })?;
        if mode == Mode::Import {
            // An import chooses ids, which all subjects share.
            self.require(Action::Configure, &Subject::default())?;
            let is_in_use = self.catalog.all_versions().any(|(place, it)| !it.is_deleted && place.0.is_in(scope));
            if is_in_use && self.catalog.effective_mode(scope) != Mode::Import && !self.request.flag("force") {
                return Err(ApiError::not_permitted("Cannot import since found existing subjects: set force=true"));
            }
        }
        let value = Map::from_iter([("mode".to_owned(), json!(mode))]);
        self.changes.push(Change::scoped(Key::Mode(scope.clone()), scope, value.clone()));
        Ok(value.into())
    }

    pub(super) fn delete_mode(&mut self, scope: &Subject) -> Reply {
        self.require_configurable(scope)?;
        if self.request.flag("recursive") {
            return Err(ApiError::unsupported("the parameter `recursive`"));
        }
        let mode = self.catalog.mode(scope).ok_or_else(|| ApiError::no_subject(scope))?;
        self.changes.push(Change::tombstone(Key::Mode(scope.clone())));
        Ok(json!({ "mode": mode }))
    }

    fn require_configurable(&self, scope: &Subject) -> Result<(), ApiError> {
        self.require(Action::Configure, scope)?;
        scope.check_scope().map_err(|why| ApiError::new(INVALID_SUBJECT, why))
    }
}

fn no_config(scope: &Subject) -> ApiError {
    ApiError::new(CONFIG_NOT_FOUND, format!("Subject '{scope}' does not have subject-level compatibility configured"))
}

fn invalid_level() -> ApiError {
    ApiError::new(INVALID_LEVEL, format!("Invalid compatibility level: use one of {}", Compatibility::NAMES.join(", ")))
}

/// The value to store.
pub fn config_value(name: &str, value: &Value) -> Result<Option<Value>, ApiError> {
    let is_valid = match name {
        _ if value.is_null() => return Ok(None),
        Config::LEVEL => {
            let level = value.as_str().and_then(Compatibility::from_name).ok_or_else(invalid_level)?;
            return Ok(Some(level.name().into()));
        }
        "normalize" => value.is_boolean(),
        "alias" | "compatibilityGroup" => value.is_string(),
        "defaultMetadata" | "overrideMetadata" => Metadata::deserialize(value).is_ok_and(|it| it.sensitive.is_empty()),
        "defaultRuleSet" | "overrideRuleSet" => RuleSet::deserialize(value).is_ok_and(|it| it.check().is_ok()),
        "compatibilityPolicy" if value == "STRICT" => true,
        _ if UNSUPPORTED_SWITCHES.contains(&name) && value == false => true,
        _ => return Err(ApiError::unsupported(format!("`{name}` with this value"))),
    };
    if is_valid {
        Ok(Some(value.clone()))
    } else {
        Err(ApiError::new(INVALID_REQUEST, format!("`{name}` has an invalid value")))
    }
}
