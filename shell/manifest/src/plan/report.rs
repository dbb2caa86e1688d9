//! Presents a plan as text and as JSON. Neither contains a secret.

use super::{Action, Change, Plan};
use crate::selection::Section;
use operations::text::{printable, shell_words};
use serde_json::{Value, json};
use std::fmt;
use vltava_client::ConfigChange;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Create,
    Update,
    Delete,
    Conflict,
}

impl Verb {
    fn sign_and_name(self) -> (char, &'static str) {
        match self {
            Verb::Create => ('+', "create"),
            Verb::Update => ('~', "update"),
            Verb::Delete => ('-', "delete"),
            Verb::Conflict => ('!', "conflict"),
        }
    }
}

impl Plan {
    /// Why the plan may not be executed.
    pub fn refusals(&self) -> Vec<String> {
        let of = |change: &Change| {
            Vec::from_iter(change.refusals().map(|why| printable(&format!("{}: {why}", change.label()))))
        };
        self.changes.iter().flat_map(of).collect()
    }

    /// One line for each change.
    pub fn lines(&self) -> impl ExactSizeIterator<Item = String> {
        self.changes.iter().map(Change::line)
    }

    pub fn json(&self) -> Value {
        let change = |it: &Change| {
            let risks = it
                .hazards
                .iter()
                .map(|it| json!({ "risk": it.risk.name(), "reason": it.why, "allowed": it.is_allowed }));
            json!({
                "action": it.verb().sign_and_name().1, "section": it.section.name(), "name": it.name.as_str(),
                "details": it.details, "risks": Vec::from_iter(risks), "refusals": Vec::from_iter(it.refusals()),
            })
        };
        json!({ "changes": Vec::from_iter(self.changes.iter().map(change)), "notes": self.notes })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for change in &self.changes {
            writeln!(f, "{}", change.line())?;
            for hazard in change.hazards.iter().filter(|it| it.is_allowed) {
                writeln!(f, "    allowed: {}", printable(&hazard.why))?;
            }
            change.refusals().try_for_each(|why| writeln!(f, "    refused: {}", printable(&why)))?;
        }
        self.notes.iter().try_for_each(|note| writeln!(f, "note: {}", printable(note)))
    }
}

impl Change {
    pub fn label(&self) -> String {
        let kind = match self.section {
            Section::Defaults => "default",
            Section::Topics | Section::Config => "topic",
            Section::Users => "user",
            Section::Acls => "ACL of",
            Section::Quotas => "quota",
            Section::Schemas if self.name.is_empty() => return "registry".to_owned(),
            Section::Schemas => "subject",
        };
        format!("{kind} {}", self.name)
    }

    fn line(&self) -> String {
        let details = if self.details.is_empty() { String::new() } else { format!(" ({})", self.details.join(", ")) };
        printable(&format!("{} {}{details}", self.verb().sign_and_name().0, self.label()))
    }

    pub(super) fn refusals(&self) -> impl Iterator<Item = String> {
        let conflict = if let Action::Conflict(why) = &self.action { Some(why.clone()) } else { None };
        conflict.into_iter().chain(self.hazards.iter().filter(|it| !it.is_allowed).map(|it| {
            format!(
                "{}; needs {}",
                it.why,
                shell_words(&[], &["--allow", &format!("{}:{}", it.risk.name(), self.name)])
            )
        }))
    }

    pub(super) fn verb(&self) -> Verb {
        match &self.action {
            Action::CreateTopic(_)
            | Action::SetPassword { is_new: true, .. }
            | Action::CreateAcl(_)
            | Action::Register { .. } => Verb::Create,
            Action::AlterQuota(_, limits) if limits.values().all(Option::is_none) => Verb::Delete,
            Action::SetDefault(ConfigChange::Delete)
            | Action::DeleteTopic
            | Action::DeleteCredentials(_)
            | Action::DeleteAcl(_)
            | Action::DeleteSubject => Verb::Delete,
            Action::SetDefault(_)
            | Action::AlterTopic(_)
            | Action::AddPartitions(_)
            | Action::SetPassword { .. }
            | Action::AlterQuota(..)
            | Action::SetCompatibility(_)
            | Action::SetMode(_) => Verb::Update,
            Action::Conflict(_) => Verb::Conflict,
        }
    }
}
