//! Reads schemas by id or GUID, and lists them.

use super::error::*;
use super::{Call, Reply};
use crate::Action;
use crate::catalog::{Place, Version};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use schema::Format;
use schema::frame::{SchemaId, Uuid};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The schemas of a listing that has no `limit`.
const LISTED_DEFAULT: usize = 1000;
const LISTED_BYTES_MAX: usize = 32 << 20;

type Use<'a> = (&'a Place, &'a Version);

impl<'a> Call<'a> {
    pub(super) fn schema(&self, id: SchemaId) -> Reply {
        let (place, version) = self.first_use(id)?;
        let mut fields = self.describe(place, version)?;
        if self.request.flag("fetchMaxId") {
            fields["maxId"] = self.checkpoint.last_id.into();
        }
        Ok(fields)
    }

    /// A version with this id that the caller may read, preferably in the subject that the request names.
    fn first_use(&self, id: SchemaId) -> Result<Use<'a>, ApiError> {
        let hint = Subject::within(&self.request.context, self.request.text("subject").unwrap_or_default());
        let context = self.context_of(id, &hint);
        let others = self.catalog.uses(id).filter(|it| matches!(id, SchemaId::Guid(_)) || it.0.0.context() == context);
        let mut candidates = self.catalog.uses_in(id, &Subject::within(context, hint.name())).chain(others).peekable();
        let first =
            *candidates.peek().ok_or_else(|| ApiError::new(SCHEMA_NOT_FOUND, format!("Schema {id} not found")))?;
        candidates.find(|it| self.may_read(&it.0.0)).ok_or_else(|| {
            self.permission.replace(Some((Action::Read, first.0.0.clone())));
            ApiError::new(FORBIDDEN, format!("User is denied operation Read on every subject with the schema {id}"))
        })
    }

    /// A request that names no context also finds an id in another: in the one with its subject, or the only one.
    fn context_of<'b>(&'b self, id: SchemaId, hint: &'b Subject) -> &'b str {
        if hint.context() != DEFAULT_CONTEXT || self.catalog.uses_in(id, hint).next().is_some() {
            return hint.context();
        }
        let subjects = || self.catalog.uses(id).map(|(place, _)| &place.0);
        let named = subjects().find(|subject| subject.name() == hint.name());
        let only = || subjects().next().filter(|first| subjects().all(|other| other.context() == first.context()));
        named.or_else(only).map_or(DEFAULT_CONTEXT, Subject::context)
    }

    fn visible_uses(&self, id: i32) -> Result<impl Iterator<Item = Use<'a>> + use<'a, '_>, ApiError> {
        let context = self.first_use(SchemaId::Id(id))?.0.0.context();
        let with_deleted = self.request.flag("deleted");
        Ok(self.catalog.uses(SchemaId::Id(id)).filter(move |(place, version)| {
            place.0.context() == context && (with_deleted || !version.is_deleted) && self.may_read(&place.0)
        }))
    }

    pub(super) fn subjects_of_id(&self, id: i32) -> Reply {
        let subjects = BTreeSet::from_iter(self.visible_uses(id)?.map(|(place, _)| place.0.as_str()));
        Ok(self.request.page(subjects.into_iter())?.collect())
    }

    pub(super) fn versions_of_id(&self, id: i32) -> Reply {
        let places = self.request.page(self.visible_uses(id)?)?;
        Ok(places.map(|(place, _)| json!({ "subject": place.0.as_str(), "version": place.1 })).collect())
    }

    pub(super) fn ids_of_guid(&self, guid: Uuid) -> Reply {
        let uses = self.catalog.uses(SchemaId::Guid(guid)).filter(|(place, _)| self.may_read(&place.0));
        let ids = BTreeSet::from_iter(uses.map(|(place, version)| (place.0.context(), version.id)));
        Ok(ids.into_iter().map(|(context, id)| json!({ "context": context, "id": id })).collect())
    }

    /// Returns the JSON as text, so that only one schema at a time is held as a value.
    pub(super) fn schemas(&self) -> Result<String, ApiError> {
        if let Some(name) = ["resourceType", "associationType"].into_iter().find(|it| self.request.text(it).is_some()) {
            return Err(ApiError::unsupported(format!("the parameter `{name}`")));
        }
        let (with_deleted, latest_only) = (self.request.flag("deleted"), self.request.flag("latestOnly"));
        let is_shown = |version: &Version| with_deleted || !version.is_deleted;
        let is_latest = |place: &Place| {
            self.catalog.versions(&place.0).rfind(|it| is_shown(it.1)).is_some_and(|it| it.0 == place.1)
        };
        let listed =
            self.listed(false).filter(|(place, version)| is_shown(version) && (!latest_only || is_latest(place)));
        let count_max = if self.request.text("limit").is_some() { usize::MAX } else { LISTED_DEFAULT };
        let mut list = "[".to_owned();
        for (place, version) in self.request.page(listed)?.take(count_max) {
            list += if list.len() > 1 { "," } else { "" };
            list += &self.describe(place, version)?.to_string();
            if list.len() > LISTED_BYTES_MAX {
                let message = format!("the list would exceed {LISTED_BYTES_MAX} bytes: set a lower `limit`");
                return Err(ApiError::new(INVALID_REQUEST, message));
            }
        }
        Ok(list + "]")
    }

    /// The versions that match `subjectPrefix` and that the caller may read. Without that parameter, they are those of
    /// the request's context, or of all.
    pub(super) fn listed(&self, has_all_contexts: bool) -> impl Iterator<Item = Use<'a>> + use<'a, '_> {
        let context = &self.request.context;
        let default = if has_all_contexts && context == DEFAULT_CONTEXT { ":*:" } else { "" };
        let prefix = self.request.texts("subjectPrefix").next().unwrap_or(default);
        let (any_context, prefix) = (prefix.strip_prefix(":*:"), Subject::within(context, prefix));
        self.catalog.all_versions().filter(move |((subject, _), _)| {
            let is_match = match any_context {
                Some(name) => subject.name().starts_with(name),
                None => subject.context() == prefix.context() && subject.name().starts_with(prefix.name()),
            };
            is_match && self.may_read(subject)
        })
    }

    /// A version in a response, in the request's `format`.
    pub(super) fn describe(&self, (subject, number): &Place, version: &Version) -> Reply {
        let mut fields = Value::from(version.stored.fields());
        fields["subject"] = json!(subject.as_str());
        fields["version"] = json!(number);
        fields["id"] = json!(version.id);
        fields["guid"] = json!(version.guid.to_string());
        fields["ts"] = json!(version.timestamp_ms);
        fields["deleted"] = json!(version.is_deleted);
        // Clients name the form that they need for one format, whatever the format of the schema is.
        let form = self.request.text("format").filter(|form| match version.stored.format {
            Format::Avro => *form == "resolved",
            Format::Protobuf => *form != "default",
            Format::Json => false,
        });
        if let Some(form) = form {
            let formatted = self.parse_stored(&(subject.clone(), *number), version)?.formatted(form);
            fields["schema"] = formatted.ok_or_else(|| ApiError::unsupported(format!("`format={form}`")))?.into();
        }
        Ok(fields)
    }
}
