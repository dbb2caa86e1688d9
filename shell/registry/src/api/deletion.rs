//! Deletes versions, subjects and contexts. A soft deletion keeps the ids readable, and must precede a permanent one.

use super::error::*;
use super::route::Selector;
use super::{Call, Reply};
use crate::Action;
use crate::catalog::{Place, Version};
use crate::records::{Change, Key};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use serde_json::{Map, json};

impl Call<'_> {
    pub(super) fn delete_version(&mut self, subject: &Subject, selector: Selector) -> Reply {
        let is_permanent = self.request.flag("permanent");
        let (place, version) = self.select(subject, selector, is_permanent || selector != Selector::Latest)?;
        self.require_writable(subject)?;
        let described = format!("Subject '{subject}' Version {}", place.1);
        self.require_order(&described, version.is_deleted, [VERSION_SOFT_DELETED, VERSION_NOT_SOFT_DELETED])?;
        self.changes.push(match is_permanent {
            true => Change::tombstone(Key::Schema(subject.clone(), place.1)),
            false => Change::version(subject, place.1, &Version { is_deleted: true, ..version.clone() }),
        });
        self.require_unreferenced(&place, |_| true)?;
        if is_permanent && self.catalog.versions(subject).count() == 1 {
            self.remove_settings(subject);
        }
        Ok(json!(place.1))
    }

    pub(super) fn delete_subject(&mut self, subject: &Subject) -> Reply {
        let is_permanent = self.request.flag("permanent");
        let (last, _) = self.catalog.versions(subject).next_back().ok_or_else(|| ApiError::no_subject(subject))?;
        self.require_writable(subject)?;
        let live = Vec::from_iter(self.catalog.live_versions(subject).map(|(number, _)| number));
        let described = format!("Subject '{subject}'");
        self.require_order(&described, live.is_empty(), [SUBJECT_SOFT_DELETED, SUBJECT_NOT_SOFT_DELETED])?;
        let numbers =
            if is_permanent { self.catalog.versions(subject).map(|(number, _)| number).collect() } else { live };
        for number in &numbers {
            self.require_unreferenced(&(subject.clone(), *number), |referrer| referrer != subject)?;
        }
        if is_permanent {
            self.changes
                .extend(numbers.iter().rev().map(|number| Change::tombstone(Key::Schema(subject.clone(), *number))));
            self.remove_settings(subject);
        } else {
            // It covers the deleted versions too, because compaction removes the record that deleted them.
            let value = Map::from_iter([("version".to_owned(), json!(last))]);
            self.changes.push(Change::scoped(Key::DeleteSubject(subject.clone()), subject, value));
        }
        Ok(json!(numbers))
    }

    /// Rejects a second soft deletion with `codes[0]`, and a permanent deletion before a soft one with `codes[1]`.
    fn require_order(&self, described: &str, is_deleted: bool, codes: [u32; 2]) -> Result<(), ApiError> {
        let (code, why) = match (self.request.flag("permanent"), is_deleted) {
            (false, true) => (codes[0], "was soft deleted. Set permanent=true to delete permanently"),
            (true, false) => (codes[1], "was not deleted first before being permanently deleted"),
            (false, false) | (true, true) => return Ok(()),
        };
        Err(ApiError::new(code, format!("{described} {why}")))
    }

    /// A deleted schema can still be read by its id, so its references must not be deleted permanently.
    fn require_unreferenced(&self, target: &Place, counts: impl Fn(&Subject) -> bool) -> Result<(), ApiError> {
        let is_permanent = self.request.flag("permanent");
        let mut referrers = self.catalog.referrers(target);
        match referrers.find(|(place, version)| counts(&place.0) && (is_permanent || !version.is_deleted)) {
            Some((_, referrer)) => {
                let message =
                    format!("The schema with id {} refers to version {} of '{}'", referrer.id, target.1, target.0);
                Err(ApiError::new(REFERENCED, message))
            }
            None => Ok(()),
        }
    }

    fn remove_settings(&mut self, subject: &Subject) {
        let config = self.catalog.config(subject).map(|_| Key::Config(subject.clone()));
        let mode = self.catalog.mode(subject).map(|_| Key::Mode(subject.clone()));
        self.changes.extend(config.into_iter().chain(mode).map(Change::tombstone));
    }

    pub(super) fn delete_context(&mut self, context: &Subject) -> Reply {
        self.require(Action::Delete, context)?;
        self.require_writable(context)?;
        let name = context.context();
        if name == DEFAULT_CONTEXT || self.catalog.all_versions().any(|(place, _)| place.0.context() == name) {
            return Err(ApiError::new(
                CONTEXT_NOT_EMPTY,
                format!("The context '{name}' is the default one, or is not empty"),
            ));
        }
        if self.catalog.contexts().contains(name) {
            self.changes.push(Change::tombstone(Key::Context(name.to_owned())));
        }
        Ok(json!({}))
    }
}
