//! Checks a schema against the versions of a subject.

use super::error::*;
use super::proposal::Proposal;
use super::route::Selector;
use super::{Call, Reply};
use crate::Compatibility;
use crate::catalog::{Config, Stored, Version};
use crate::subject::Subject;
use serde_json::json;

/// Switches of Confluent's registry that make it check or change more.
pub const UNSUPPORTED_SWITCHES: [&str; 3] = ["validateFields", "validateRules", "validateNewSchemas"];

impl Call<'_> {
    pub(super) fn check(&self, subject: &Subject, selector: Option<Selector>) -> Reply {
        let versions = match selector {
            None => Vec::from_iter(self.catalog.live_versions(subject)),
            // The first schema of a subject is compatible.
            Some(Selector::Latest) => Vec::from_iter(self.catalog.latest(subject)),
            Some(selector) => vec![self.select(subject, selector, false).map(|(place, version)| (place.1, version))?],
        };
        let messages = match self.proposal(subject).and_then(|it| self.require_valid(subject, &it).map(|()| it)) {
            Ok(proposal) => {
                self.incompatibilities(subject, &proposal, &self.completed(subject, &proposal)?, versions)?
            }
            Err(error) if error.code == INVALID_SCHEMA && self.request.flag("verbose") => vec![error.message],
            Err(error) => return Err(error),
        };
        Ok(match self.request.flag("verbose") {
            true => json!({ "is_compatible": messages.is_empty(), "messages": messages }),
            false => json!({ "is_compatible": messages.is_empty() }),
        })
    }

    pub(super) fn level(&self, config: &Config) -> Result<Compatibility, ApiError> {
        let Some(name) = config.text(Config::LEVEL) else { return Ok(self.conditions.default_compatibility) };
        Compatibility::from_name(name).ok_or_else(|| ApiError::unsupported(format!("the compatibility level {name}")))
    }

    /// Why the proposal may not follow these versions, which are in ascending order. It stops at the newest one that it breaks.
    pub(super) fn incompatibilities(
        &self,
        subject: &Subject,
        proposal: &Proposal,
        completed: &Stored,
        mut versions: Vec<(i32, &Version)>,
    ) -> Result<Vec<String>, ApiError> {
        let (config, level) = (&proposal.config, self.level(&proposal.config)?);
        let has_policy = config.text("compatibilityPolicy").is_some_and(|policy| policy != "STRICT");
        if let Some(name) =
            config.is_on("validateFields").then_some("validateFields").or(has_policy.then_some("compatibilityPolicy"))
        {
            return Err(ApiError::unsupported(format!("`{name}` in the configuration of '{subject}'")));
        }
        if let Some(name) = config.text("compatibilityGroup") {
            let group = |stored: &Stored| stored.metadata()?.properties.remove(name);
            let own = group(completed);
            versions.retain(|(_, version)| group(&version.stored) == own);
        }
        let count = if level.is_transitive { usize::MAX } else { usize::from(level.is_backward || level.is_forward) };
        for (number, version) in versions.into_iter().rev().take(count) {
            let (old, new) = (self.parse_stored(&(subject.clone(), number), version)?, proposal.schema()?);
            let directions =
                [(level.is_backward, new, &old, "new", "old"), (level.is_forward, &old, new, "old", "new")];
            let mut messages = Vec::new();
            for (_, reader, writer, reads, writes) in directions.into_iter().filter(|direction| direction.0) {
                messages.extend(reader.incompatibilities(writer).into_iter().map(|found| {
                    let roles = format!("the {reads} schema is the reader, and the {writes} one the writer");
                    format!(
                        "{{errorType:'{}', description:'{}', additionalInfo:'{roles}'}}",
                        found.kind, found.description
                    )
                }));
            }
            if !messages.is_empty() {
                messages.extend([
                    format!("{{oldSchemaVersion: {number}}}"),
                    format!("{{compatibility: '{}'}}", level.name()),
                ]);
                return Ok(messages);
            }
        }
        Ok(Vec::new())
    }
}
