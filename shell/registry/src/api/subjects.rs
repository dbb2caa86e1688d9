//! Reads subjects, their versions, and contexts.

use super::error::*;
use super::route::Selector;
use super::{Call, Reply};
use crate::catalog::{Place, Version};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

impl<'a> Call<'a> {
    pub(super) fn subjects(&self) -> Reply {
        let mut are_live = BTreeMap::new();
        for (place, version) in self.listed(true) {
            *are_live.entry(place.0.as_str()).or_insert(false) |= !version.is_deleted;
        }
        let shown = are_live.into_iter().filter(|(_, is_live)| self.is_listed(!is_live));
        Ok(self.request.page(shown)?.map(|(subject, _)| subject).collect())
    }

    fn is_listed(&self, is_deleted: bool) -> bool {
        if self.request.flag("deletedOnly") { is_deleted } else { !is_deleted || self.request.flag("deleted") }
    }

    pub(super) fn version_numbers(&self, subject: &Subject) -> Reply {
        let are_negative = self.request.flag("deletedAsNegative");
        let shown = self.catalog.versions(subject).filter(|(_, it)| are_negative || self.is_listed(it.is_deleted));
        let numbers =
            Vec::from_iter(shown.map(|(number, it)| if are_negative && it.is_deleted { -number } else { number }));
        let exists = self.request.flag("deletedOnly") && self.catalog.versions(subject).next().is_some();
        if numbers.is_empty() && !exists {
            return Err(ApiError::no_subject(subject));
        }
        Ok(self.request.page(numbers.into_iter())?.collect())
    }

    pub(super) fn version(&self, subject: &Subject, selector: Selector) -> Reply {
        let (place, version) = self.select(subject, selector, self.request.flag("deleted"))?;
        self.describe(&place, version)
    }

    pub(super) fn select(
        &self,
        subject: &Subject,
        selector: Selector,
        with_deleted: bool,
    ) -> Result<(Place, &'a Version), ApiError> {
        let mut versions = self.catalog.versions(subject).filter(|(_, it)| with_deleted || !it.is_deleted).peekable();
        versions.peek().ok_or_else(|| ApiError::no_subject(subject))?;
        let (number, version) = match selector {
            Selector::Latest => versions.next_back().expect("there is one"),
            Selector::Number(number) => versions
                .find(|it| it.0 == number)
                .ok_or_else(|| ApiError::new(VERSION_NOT_FOUND, format!("Version {number} not found.")))?,
        };
        Ok(((subject.clone(), number), version))
    }

    /// The latest version whose metadata has each `key` with its `value`.
    pub(super) fn version_with_metadata(&self, subject: &Subject) -> Reply {
        self.select(subject, Selector::Latest, self.request.flag("deleted"))?;
        let wanted = Vec::from_iter(self.request.texts("key").zip(self.request.texts("value")));
        let matches = |version: &Version| {
            let properties = version.stored.metadata().map(|metadata| metadata.properties);
            properties.is_some_and(|all| wanted.iter().all(|(key, value)| all.get(*key).is_some_and(|it| it == value)))
        };
        let found = self.catalog.versions(subject).rfind(|(_, it)| self.is_listed(it.is_deleted) && matches(it));
        let (number, version) = found.ok_or_else(|| ApiError::new(SCHEMA_NOT_FOUND, "Schema not found"))?;
        self.describe(&(subject.clone(), number), version)
    }

    pub(super) fn referenced_by(&self, subject: &Subject, selector: Selector) -> Reply {
        let (target, _) = self.select(subject, selector, selector != Selector::Latest)?;
        let referrers = self.catalog.referrers(&target);
        let shown = referrers.filter(|(place, it)| self.is_listed(it.is_deleted) && self.may_read(&place.0));
        Ok(self.request.page(BTreeSet::from_iter(shown.map(|(_, version)| version.id)).into_iter())?.collect())
    }

    pub(super) fn contexts(&self) -> Reply {
        let prefix = self.request.text("contextPrefix").unwrap_or_default();
        let all = [DEFAULT_CONTEXT].into_iter().chain(self.catalog.contexts().iter().map(String::as_str));
        Ok(self.request.page(all.filter(|context| context.starts_with(prefix)))?.collect())
    }

    /// The subjects that another registry has tied to a topic. Without any, clients derive the subject from the topic's name.
    pub(super) fn associations(&self, topic: &str) -> Reply {
        let types = Vec::from_iter(self.request.texts("associationType"));
        let matches = |it: &&Value| {
            it["resourceName"] == topic
                && (types.is_empty() || types.iter().any(|kind| it["associationType"] == *kind))
                && it["subject"].as_str().is_some_and(|subject| self.may_read(&Subject::new(subject)))
        };
        match Vec::from_iter(self.catalog.associations().filter(matches)) {
            found if found.is_empty() => {
                Err(ApiError::new(ASSOCIATION_NOT_FOUND, format!("No association for '{topic}'")))
            }
            found => Ok(json!(found)),
        }
    }
}
