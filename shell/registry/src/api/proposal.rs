//! The schema in a request's body, and its stored form.

use super::Call;
use super::error::*;
use crate::Action;
use crate::catalog::{Config, Metadata, Packed, Place, Reference, RuleSet, Stored, Version, merge};
use crate::subject::Subject;
use schema::limits::{REFERENCES_MAX, SCHEMA_BYTES_MAX};
use schema::{Format, Schema};
use serde::Deserialize;
use serde_json::Value;

/// The text that one request may parse. A subject's versions are parsed to find or check a schema.
const PARSED_BYTES_MAX: usize = 256 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Metadata>,
    rule_set: Option<RuleSet>,
    id: Option<i32>,
    version: Option<i32>,
    schema_tags_to_add: Option<Vec<Value>>,
    schema_tags_to_remove: Option<Vec<Value>>,
    propagate_schema_tags: Option<bool>,
}

pub struct Proposal {
    pub stored: Stored,
    pub given_text: String,
    /// Another registry may have stored even a text that cannot be parsed, and its producers still need the id.
    pub parsed: Result<Schema, schema::Error>,
    pub config: Config,
    pub is_normalized: bool,
    /// It was given as a Protobuf descriptor instead of text.
    pub is_base64: bool,
    pub id: Option<i32>,
    /// -1 registers the schema again unless it is the latest version.
    pub version: Option<i32>,
}

impl Proposal {
    pub fn schema(&self) -> Result<&Schema, ApiError> {
        self.parsed.as_ref().map_err(ApiError::invalid_schema)
    }

    /// The text as it was given, unless that was in base64 or is to be normalized.
    pub fn imported_text(&self) -> &str {
        if self.is_normalized || self.is_base64 { &self.stored.text } else { &self.given_text }
    }
}

impl Call<'_> {
    pub(super) fn proposal(&self, subject: &Subject) -> Result<Proposal, ApiError> {
        let body: Body = self.request.body()?;
        let has_tags =
            [&body.schema_tags_to_add, &body.schema_tags_to_remove].into_iter().flatten().any(|it| !it.is_empty());
        if has_tags || body.propagate_schema_tags == Some(true) {
            return Err(ApiError::unsupported("changing a schema's tags"));
        }
        let (id, version) = (body.id.filter(|id| *id >= 0), body.version.filter(|version| *version != 0));
        let config = self.catalog.effective_config(subject);
        let is_normalized = self.request.flag("normalize") || config.is_on("normalize");
        let mut stored = self.given(subject, body)?;
        self.pin_references(&mut stored)?;
        let (parsed, given_text) = (self.parse(&stored)?, stored.text.clone());
        if let Ok(schema) = &parsed {
            stored.text = if is_normalized { schema.normalized() } else { schema.canonical() };
        }
        let is_base64 = stored.format == Format::Protobuf && !given_text.contains([';', '{']);
        if stored.size() > SCHEMA_BYTES_MAX {
            return Err(too_large(&stored));
        }
        if is_normalized {
            stored.references.sort();
            stored.references.dedup();
        }
        Ok(Proposal { stored, given_text, parsed, config, is_normalized, is_base64, id, version })
    }

    /// Metadata or rules without a schema are for the latest version's.
    fn given(&self, subject: &Subject, body: Body) -> Result<Stored, ApiError> {
        body.rule_set.iter().try_for_each(RuleSet::check).map_err(|why| ApiError::new(INVALID_RULE_SET, why))?;
        let (metadata, rule_set) = (body.metadata.map(Packed::new), body.rule_set.map(Packed::new));
        let Some(text) = body.schema.filter(|text| !text.trim().is_empty()) else {
            self.require(Action::Read, subject)?;
            let latest = self.catalog.latest(subject).filter(|_| metadata.is_some() || rule_set.is_some());
            let latest = latest.ok_or_else(|| ApiError::invalid_schema("the schema is empty"))?.1;
            return Ok(Stored { metadata, rule_set, ..(*latest.stored).clone() });
        };
        let name = body.schema_type.as_deref().filter(|name| !name.is_empty()).unwrap_or(Format::Avro.name());
        let format = Format::from_name(name).ok_or_else(|| {
            ApiError::invalid_schema(format!("`schemaType` is {name}, but must be AVRO, PROTOBUF or JSON"))
        })?;
        let references = body.references.unwrap_or_default();
        let stored = Stored { context: subject.context().into(), format, text, references, metadata, rule_set };
        if stored.size() > SCHEMA_BYTES_MAX { Err(too_large(&stored)) } else { Ok(stored) }
    }

    /// Replaces version -1 with the latest, so that the schema keeps its meaning.
    fn pin_references(&self, stored: &mut Stored) -> Result<(), ApiError> {
        if stored.references.len() > REFERENCES_MAX {
            return Err(ApiError::invalid_schema(format!("it has more than {REFERENCES_MAX} references")));
        }
        for reference in &mut stored.references {
            let subject = Subject::within(&stored.context, &reference.subject);
            self.require(Action::Read, &subject)?;
            if let Some((latest, _)) = self.catalog.latest(&subject).filter(|_| reference.version == -1) {
                reference.version = latest;
            }
        }
        // `imports` does not visit a reference whose name it has seen.
        match stored.targets().find(|target| self.catalog.version(target).is_none()) {
            Some((subject, number)) => {
                Err(ApiError::invalid_schema(format!("the referenced version {number} of '{subject}' does not exist")))
            }
            None => Ok(()),
        }
    }

    /// The outer error is the request's, the inner one the schema's.
    pub(super) fn parse(&self, stored: &Stored) -> Result<Result<Schema, schema::Error>, ApiError> {
        let (imports, subjects) = match self.catalog.imports(stored) {
            Ok(found) => found,
            Err(error) => return Ok(Err(error)),
        };
        // A resolved form has their text, and an incompatibility names their fields.
        let mut denied = subjects.iter().filter(|subject| self.caller.is_forbidden(subject.as_str()));
        denied.try_for_each(|subject| self.require(Action::Read, subject))?;
        self.count_parsed(stored.size() + imports.iter().map(|it| it.text.len()).sum::<usize>())?;
        Ok(Schema::parse_lenient(stored.format, &stored.text, &imports))
    }

    pub(super) fn count_parsed(&self, bytes: usize) -> Result<(), ApiError> {
        self.parsed_bytes.update(|before| before + bytes);
        if self.parsed_bytes.get() > PARSED_BYTES_MAX {
            let message =
                format!("the subject's versions have more than {PARSED_BYTES_MAX} bytes to compare: delete old ones");
            return Err(ApiError::new(TOO_LARGE, message));
        }
        Ok(())
    }

    pub(super) fn parse_stored(&self, (subject, number): &Place, version: &Version) -> Result<Schema, ApiError> {
        let unreadable =
            |error| ApiError::invalid_schema(format!("version {number} of '{subject}' cannot be parsed: {error}"));
        self.parse(&version.stored)?.map_err(unreadable)
    }

    /// A new version may keep the flaws of the latest one, because renaming a field would break its applications.
    /// They may also take a stored schema to another subject.
    pub(super) fn require_valid(&self, subject: &Subject, proposal: &Proposal) -> Result<(), ApiError> {
        let schema = proposal.schema()?;
        if schema.new_flaw(None).is_none() {
            return Ok(());
        }
        let latest = self.catalog.latest(subject);
        let latest = latest.map(|(_, version)| self.parse(&version.stored)).transpose()?.and_then(Result::ok);
        match schema.new_flaw(latest.as_ref()) {
            Some(flaw) if !self.is_stored(proposal)? => Err(ApiError::invalid_schema(flaw)),
            Some(_) | None => Ok(()),
        }
    }

    /// The proposal with the metadata and rules that it inherits from the latest version and from the configuration.
    pub(super) fn completed(&self, subject: &Subject, proposal: &Proposal) -> Result<Stored, ApiError> {
        let (given, config) = (&proposal.stored, &proposal.config);
        let latest = self.catalog.latest(subject).map(|(_, version)| &version.stored);
        let invalid = |why| ApiError::not_permitted(format!("in the configuration of '{subject}', {why}"));
        let metadata = given.metadata().or_else(|| latest?.metadata());
        let metadata = [
            config.get("defaultMetadata").map_err(invalid)?,
            metadata,
            config.get("overrideMetadata").map_err(invalid)?,
        ];
        let rule_set = given.rule_set().or_else(|| latest?.rule_set());
        let rule_set =
            [config.get("defaultRuleSet").map_err(invalid)?, rule_set, config.get("overrideRuleSet").map_err(invalid)?];
        Ok(Stored {
            metadata: merge(metadata, Metadata::add).map(Packed::new),
            rule_set: merge(rule_set, RuleSet::add).map(Packed::new),
            ..given.clone()
        })
    }
}

fn too_large(stored: &Stored) -> ApiError {
    ApiError::new(TOO_LARGE, format!("The schema has {} bytes, and the limit is {SCHEMA_BYTES_MAX}", stored.size()))
}
