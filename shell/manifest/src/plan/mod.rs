//! Compares a manifest with a snapshot, without I/O, and decides the changes and their risks.

mod acls;
mod clients;
pub mod guards;
mod report;
mod schemas;
mod topics;

use crate::model::{Entity, Manifest, SchemaVersion, Topic, User};
use crate::selection::{Allowance, Risk, Section, Selector};
use crate::snapshot::Snapshot;
use operations::error::OperationError;
use std::collections::BTreeMap;
use vltava_client::{Acl, ConfigChange, Text};

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// What is deleted unless the manifest declares it.
    pub prune: Vec<Selector>,
    pub allow: Vec<Allowance>,
    pub resets_passwords: bool,
}

impl Options {
    /// Refuses to prune by a manifest that may be incomplete.
    pub(crate) fn check(&self, manifest: &Manifest) -> Result<(), OperationError> {
        for selector in &self.prune {
            let section = if selector.kind == Section::Config { Section::Topics } else { selector.kind };
            if !manifest.sections.contains(&section) {
                return Err(OperationError::usage(format!(
                    "cannot prune: the manifest has no `{}` section",
                    section.name()
                )));
            }
            if let Some(file) = manifest.unterminated.first() {
                return Err(OperationError::usage(format!(
                    "cannot prune: {} may be truncated. If it is complete, end it with the line `...`",
                    file.display()
                )));
            }
        }
        Ok(())
    }

    pub(crate) fn prunes_any(&self, section: Section) -> bool {
        self.prune.iter().any(|it| it.kind == section)
    }

    pub(crate) fn prunes(&self, section: Section, name: &str) -> bool {
        self.prune.iter().any(|it| it.covers(section, name))
    }
}

#[derive(Debug, Default)]
pub struct Plan {
    pub(crate) changes: Vec<Change>,
    notes: Vec<String>,
}

#[derive(Debug)]
pub struct Change {
    pub section: Section,
    /// What `--allow RISK:NAME` matches. For an ACL it is the principal.
    pub name: Text,
    pub action: Action,
    details: Vec<String>,
    hazards: Vec<Hazard>,
}

#[derive(Debug)]
struct Hazard {
    risk: Risk,
    why: String,
    is_allowed: bool,
}

#[derive(Debug)]
pub enum Action {
    SetDefault(ConfigChange),
    CreateTopic(Topic),
    AlterTopic(Vec<(Text, ConfigChange)>),
    AddPartitions(i32),
    DeleteTopic,
    SetPassword {
        user: User,
        is_new: bool,
    },
    DeleteCredentials(Vec<Text>),
    AlterQuota(Entity, BTreeMap<Text, Option<f64>>),
    CreateAcl(Acl),
    DeleteAcl(Acl),
    /// Of the registry, if the name is empty.
    SetCompatibility(String),
    SetMode(Option<String>),
    /// `is_checkable` if no other change affects its compatibility.
    Register {
        version: SchemaVersion,
        is_checkable: bool,
    },
    DeleteSubject,
    /// A difference that no option resolves, and why.
    Conflict(String),
}

/// The inputs of a plan.
#[derive(Clone, Copy)]
struct Inputs<'a> {
    desired: &'a Manifest,
    actual: &'a Snapshot,
    options: &'a Options,
}

impl Plan {
    pub(crate) fn new(desired: &Manifest, actual: &Snapshot, options: &Options) -> Plan {
        let (mut plan, inputs) = (Plan::default(), Inputs { desired, actual, options });
        for add in [topics::defaults, topics::topics, schemas::subjects, clients::quotas, clients::users, acls::acls] {
            add(&mut plan, inputs);
        }
        for change in &mut plan.changes {
            if let Action::CreateAcl(acl) = &change.action
                && let Some(why) = acls::why_denial_is_void(acl)
            {
                change.action = Action::Conflict(format!("the denial would match nothing: {why}"));
            }
            for hazard in &mut change.hazards {
                hazard.is_allowed = options.allow.iter().any(|it| it.covers(hazard.risk, &change.name));
            }
        }
        plan
    }

    pub fn len(&self) -> usize {
        self.changes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Drops the refused changes and those that depend on them, and returns the refusals. ACLs stay, because part of them
    /// could expose data.
    pub fn skip_refused(&mut self) -> Vec<String> {
        let refusals = self.refusals();
        let is_skipped = |it: &Change| it.section != Section::Acls && it.refusals().next().is_some();
        let mut skipped = Vec::from_iter(self.changes.extract_if(.., |it| is_skipped(it)));
        // A new default may be safe only because of a topic's new override.
        let skips_defaults = skipped.iter().any(|it| matches!(it.action, Action::AlterTopic(_)));
        let skips_schemas = skipped.iter().any(|it| it.section == Section::Schemas);
        skipped.extend(self.changes.extract_if(.., |it| skips_defaults && it.section == Section::Defaults));
        skipped.iter().for_each(|change| topics::give_to_new_topics(self, change));
        self.changes.retain(|it| !(skips_schemas && it.section == Section::Schemas));
        refusals
    }

    fn add(&mut self, section: Section, name: &str, action: Action) -> &mut Change {
        self.changes.push_mut(Change { section, name: name.into(), action, details: Vec::new(), hazards: Vec::new() })
    }
}

impl Change {
    fn detail(&mut self, text: impl Into<String>) -> &mut Change {
        self.details.push(text.into());
        self
    }

    fn risk(&mut self, risk: Risk, why: impl Into<String>) {
        self.hazards.push(Hazard { risk, why: why.into(), is_allowed: false });
    }
}

/// As `retention.ms: 7d -> 1d`.
fn transition(name: &str, values: [Option<String>; 2]) -> String {
    let [before, after] = values.map(|value| value.unwrap_or_else(|| "(not set)".to_owned()));
    format!("{name}: {before} -> {after}")
}

#[cfg(test)]
mod tests;
