//! Registers a schema under a subject, imports one with its id, and looks one up.

use super::error::*;
use super::proposal::Proposal;
use super::route::Selector;
use super::{Call, Reply};
use crate::catalog::{Mode, Packed, Place, Stored, VERSION_PROPERTY, Version};
use crate::records::{Change, Key};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use schema::frame::SchemaId;
use serde_json::json;
use std::sync::Arc;

/// New ids continue after the highest one, so this leaves room for them.
pub const IMPORTED_ID_MAX: i32 = 1_500_000_000;
const CONTRACT_FIELDS: [&str; 4] = ["defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet"];

impl<'a> Call<'a> {
    /// A subject without a context is also looked up in the other contexts.
    pub(super) fn look_up(&self, subject: &Subject) -> Reply {
        let (place, version) = self.look_up_in(subject).or_else(|error| {
            let is_open =
                subject.context() == DEFAULT_CONTEXT && [SUBJECT_NOT_FOUND, SCHEMA_NOT_FOUND].contains(&error.code);
            let others =
                self.catalog.contexts().iter().take_while(|_| is_open).map(|it| Subject::within(it, subject.name()));
            let mut found = others.filter(|it| self.may_read(it)).filter_map(|it| self.look_up_in(&it).ok());
            found.find(|(_, version)| self.is_unambiguous(subject, version)).ok_or(error)
        })?;
        self.describe(&place, version)
    }

    /// Whether a consumer of `subject` gets this schema for its id. Imports can give an id another one in each context.
    fn is_unambiguous(&self, subject: &Subject, version: &Version) -> bool {
        let uses = self.catalog.uses(SchemaId::Id(version.id));
        uses.filter(|((other, _), _)| other.context() == subject.context() || other.name() == subject.name())
            .all(|(_, other)| other.guid == version.guid && other.stored.targets().eq(version.stored.targets()))
    }

    fn look_up_in(&self, subject: &Subject) -> Result<(Place, &'a Version), ApiError> {
        let with_deleted = self.request.flag("deleted");
        self.select(subject, Selector::Latest, with_deleted)?;
        let proposal = self.proposal(subject)?;
        let forms = [&proposal.stored, &self.completed(subject, &proposal)?];
        let versions = self.catalog.versions(subject).filter(|(_, version)| with_deleted || !version.is_deleted);
        let Some((number, version)) = self.find(&proposal, &forms, versions)? else {
            proposal.schema()?;
            return Err(ApiError::new(SCHEMA_NOT_FOUND, "Schema not found"));
        };
        Ok(((subject.clone(), number), version))
    }

    pub(super) fn register(&mut self, subject: &Subject) -> Reply {
        subject.check_scope().map_err(|why| ApiError::new(INVALID_SUBJECT, why))?;
        if self.request.flag("force") {
            return Err(ApiError::unsupported("the parameter `force`"));
        }
        let proposal = self.proposal(subject)?;
        let is_import = self.catalog.effective_mode(subject) == Mode::Import;
        let stored = if is_import { proposal.stored.clone() } else { self.completed(subject, &proposal)? };
        if let Some((number, version)) = self.registered(subject, &proposal, &stored)? {
            return self.confirm(&(subject.clone(), number), version, &proposal);
        }
        proposal.schema()?;
        if let Some(link) = &self.conditions.history.link {
            let message = format!(
                "The mirror link {link} copies this registry's schemas from its source, which assigns all ids and \
                 versions: register the schema there, or promote the link"
            );
            return Err(ApiError::not_permitted(message));
        }
        let (number, version) = match (self.require_writable(subject)? == Mode::Import, proposal.id) {
            (true, Some(id)) => self.import(subject, &proposal, id)?,
            (false, None) => self.evolve(subject, &proposal, stored)?,
            (true, None) => {
                return Err(ApiError::not_permitted(format!("Subject {subject} is not in read-write mode")));
            }
            (false, Some(_)) => {
                return Err(ApiError::not_permitted(format!("Subject {subject} is not in import mode")));
            }
        };
        if version.stored.metadata().is_some_and(|metadata| !metadata.sensitive.is_empty()) {
            return Err(ApiError::unsupported("`sensitive` metadata, which would be stored unencrypted,"));
        }
        self.add(&(subject.clone(), number), &version);
        self.confirm(&(subject.clone(), number), &version, &proposal)
    }

    /// A client that sends descriptors caches this response for its deserializer, which cannot parse text.
    fn confirm(&self, place: &Place, version: &Version, proposal: &Proposal) -> Reply {
        // The version may have inherited metadata and rules.
        if !self.may_read(&place.0) {
            return Ok(json!({ "id": version.id, "guid": version.guid.to_string(), "version": place.1 }));
        }
        let mut fields = self.describe(place, version)?;
        if proposal.is_base64 && self.request.text("format").is_none() {
            fields["schema"] = proposal.schema()?.formatted("serialized").into();
        }
        Ok(fields)
    }

    /// The version that makes this registration a repetition.
    fn registered(
        &self,
        subject: &Subject,
        proposal: &Proposal,
        completed: &Stored,
    ) -> Result<Option<(i32, &'a Version)>, ApiError> {
        let latest = self.catalog.latest(subject).map(|(number, _)| number);
        let versions = self.catalog.live_versions(subject).filter(|(number, version)| {
            let wanted = proposal.version.map(|wanted| if wanted == -1 { latest } else { Some(wanted) });
            proposal.id.is_none_or(|id| id == version.id) && wanted.is_none_or(|wanted| wanted == Some(*number))
        });
        // A rule that the configuration adds, such as one that encrypts a field, must not be escaped through an older version.
        let has_defaults = CONTRACT_FIELDS.iter().any(|name| proposal.config.0.contains_key(*name));
        self.find(proposal, &[completed, if has_defaults { completed } else { &proposal.stored }], versions)
    }

    fn next_number(&self, subject: &Subject) -> Result<i32, ApiError> {
        let last = self.catalog.versions(subject).next_back().map_or(0, |(number, _)| number);
        last.checked_add(1)
            .ok_or_else(|| ApiError::not_permitted(format!("Subject {subject} has used all version numbers")))
    }

    fn evolve(
        &mut self,
        subject: &Subject,
        proposal: &Proposal,
        mut stored: Stored,
    ) -> Result<(i32, Version), ApiError> {
        self.require_valid(subject, proposal)?;
        let number = self.next_number(subject)?;
        if let Some(wanted) = proposal.version.filter(|wanted| ![-1, number].contains(wanted)) {
            return Err(ApiError::invalid_schema(format!("`version` is {wanted}, but the next version is {number}")));
        }
        if let Some((target, at)) = stored.targets().find(|it| self.catalog.version(it).is_some_and(|it| it.is_deleted))
        {
            return Err(ApiError::invalid_schema(format!("the referenced version {at} of '{target}' is deleted")));
        }
        let messages =
            self.incompatibilities(subject, proposal, &stored, self.catalog.live_versions(subject).collect())?;
        if !messages.is_empty() {
            let summary =
                format!("Schema being registered is incompatible with an earlier schema for subject \"{subject}\"");
            return Err(ApiError::new(INCOMPATIBLE, format!("{summary}, details: [{}]", messages.join(", "))));
        }
        let mut metadata = stored.metadata().unwrap_or_default();
        if proposal.version.is_some() || metadata.properties.contains_key(VERSION_PROPERTY) {
            metadata.properties.insert(VERSION_PROPERTY.to_owned(), number.to_string());
            stored.metadata = Some(Packed::new(metadata));
        }
        let version = match self.twin(proposal, &stored) {
            Some(twin) => self.new_version(twin.id, twin.stored.clone()),
            None => {
                let id = self.checkpoint.last_id.checked_add(1);
                let id = id.ok_or_else(|| ApiError::not_permitted("all schema ids are used"))?;
                self.new_version(id, Arc::new(stored))
            }
        };
        Ok((number, version))
    }

    /// The text is stored as it is given, because the source's clients and GUIDs depend on it.
    fn import(&mut self, subject: &Subject, proposal: &Proposal, id: i32) -> Result<(i32, Version), ApiError> {
        if id > IMPORTED_ID_MAX {
            return Err(ApiError::not_permitted(format!("an imported id is at most {IMPORTED_ID_MAX}")));
        }
        let number = match proposal.version {
            Some(number @ 1..) => number,
            Some(_) | None => self.next_number(subject)?,
        };
        if let Some(taken) = self.catalog.version(&(subject.clone(), number)).filter(|it| it.id != id) {
            let message =
                format!("Version {number} of '{subject}' has the id {}: delete it permanently first", taken.id);
            return Err(ApiError::not_permitted(message));
        }
        let same_id = self.catalog.uses(SchemaId::Id(id)).find(|(place, _)| place.0.context() == subject.context());
        let stored = match same_id {
            None => Arc::new(Stored { text: proposal.imported_text().to_owned(), ..proposal.stored.clone() }),
            Some((_, version)) => {
                let found = self.find(proposal, &[&proposal.stored], [(number, version)].into_iter())?;
                let message = format!("Overwrite new schema with id {id} is not permitted.");
                found.ok_or_else(|| ApiError::not_permitted(message))?.1.stored.clone()
            }
        };
        Ok((number, self.new_version(id, stored)))
    }

    fn new_version(&mut self, id: i32, stored: Arc<Stored>) -> Version {
        self.checkpoint.last_id = self.checkpoint.last_id.max(id);
        Version { id, guid: stored.guid(), stored, is_deleted: false, timestamp_ms: self.conditions.now_ms }
    }

    fn add(&mut self, (subject, number): &Place, version: &Version) {
        if subject.context() != DEFAULT_CONTEXT && !self.catalog.contexts().contains(subject.context()) {
            self.changes.push(Change::context(subject.context()));
        }
        self.changes.push(Change::version(subject, *number, version));
        // Confluent's registry keeps one version for each id in a subject.
        let replaced = self.catalog.uses_in(SchemaId::Id(version.id), subject).filter(|(place, earlier)| {
            earlier.is_deleted && place.1 < *number && self.catalog.referrers(place).next().is_none()
        });
        self.changes.extend(replaced.map(|(place, _)| Change::tombstone(Key::Schema(subject.clone(), place.1))));
    }
}
