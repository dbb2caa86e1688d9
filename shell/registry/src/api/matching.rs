//! Finds the version that already has a proposed schema, by the rules of Confluent's registry and of Karapace.

use super::Call;
use super::error::ApiError;
use super::proposal::Proposal;
use crate::catalog::{Metadata, Place, RuleSet, Stored, VERSION_PROPERTY, Version};
use schema::Matcher;
use schema::frame::SchemaId;
use std::collections::BTreeSet;

type Numbered<'a> = (i32, &'a Version);

impl<'a> Call<'a> {
    /// The latest of these versions with the proposed schema, and with the metadata and rules of one of `forms`. One with the
    /// same text and references takes precedence.
    pub(super) fn find(
        &self,
        proposal: &Proposal,
        forms: &[&Stored],
        versions: impl DoubleEndedIterator<Item = Numbered<'a>>,
    ) -> Result<Option<Numbered<'a>>, ApiError> {
        let (wanted, contracts) = (&proposal.stored, Vec::from_iter(forms.iter().map(|form| Contract::of(form))));
        let references = self.references(wanted);
        let candidates = versions.rev().filter(|(number, Version { stored, .. })| {
            let contract = Contract::of(stored);
            stored.format == wanted.format && contracts.iter().any(|it| it.finds(&contract, *number))
        });
        let (same, mut others): (Vec<_>, Vec<_>) =
            candidates.partition(|it| self.references(&it.1.stored) == references);
        if let Some(found) = same.iter().find(|(_, version)| version.stored.text == wanted.text) {
            return Ok(Some(*found));
        }
        let Ok(schema) = &proposal.parsed else { return self.find_text(wanted, same) };
        // Generated classes send their schema with the referenced types in place.
        others.retain(|(_, version)| references.is_empty() && self.may_resolve(&version.stored));
        let matcher = Matcher::new(schema, &proposal.given_text, proposal.is_normalized);
        for (number, version) in same.into_iter().chain(others) {
            if self.parse(&version.stored)?.is_ok_and(|stored| matcher.matches(&stored, &version.stored.text)) {
                return Ok(Some((number, version)));
            }
        }
        Ok(None)
    }

    fn find_text(&self, wanted: &Stored, versions: Vec<Numbered<'a>>) -> Result<Option<Numbered<'a>>, ApiError> {
        for (number, version) in versions {
            self.count_parsed(wanted.size() + version.stored.size())?;
            if schema::is_same_text(wanted.format, &wanted.text, &version.stored.text) {
                return Ok(Some((number, version)));
            }
        }
        Ok(None)
    }

    /// A version of any subject that has `stored`, in the text of this registry, of an import or of Karapace.
    pub(super) fn twin(&self, proposal: &Proposal, stored: &Stored) -> Option<&'a Version> {
        let given = proposal.imported_text();
        let mut texts = [stored.text.clone(), given.to_owned()].into_iter().chain(schema::sorted_text(given));
        texts.find_map(|text| {
            let form = Stored { text, ..stored.clone() };
            self.catalog.uses(SchemaId::Guid(form.guid())).map(|(_, version)| version).find(|twin| *twin.stored == form)
        })
    }

    /// Whether a subject that the caller may read has the proposed text and references, in any layout.
    pub(super) fn is_stored(&self, proposal: &Proposal) -> Result<bool, ApiError> {
        let (wanted, references) = (&proposal.stored, self.references(&proposal.stored));
        let all = self.catalog.all_versions().filter(|(_, it)| it.stored.format == wanted.format);
        let all = all.filter(|(place, it)| self.references(&it.stored) == references && self.may_read(&place.0));
        let versions: Vec<(i32, &Version)> = all.map(|(place, version)| (place.1, version)).collect();
        if self.twin(proposal, wanted).is_some_and(|twin| versions.iter().any(|(_, it)| it.stored == twin.stored)) {
            return Ok(true);
        }
        for text in [&proposal.given_text, &wanted.text] {
            if self.find_text(&Stored { text: text.clone(), ..wanted.clone() }, versions.clone())?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Their order has no meaning.
    fn references<'b>(&self, stored: &'b Stored) -> BTreeSet<(&'b str, Place)> {
        stored.references.iter().map(|reference| reference.name.as_str()).zip(self.catalog.targets(stored)).collect()
    }

    fn may_resolve(&self, stored: &Stored) -> bool {
        let imports = self.catalog.imports(stored);
        imports.is_ok_and(|(_, subjects)| !subjects.iter().any(|subject| self.caller.is_forbidden(subject.as_str())))
    }
}

struct Contract {
    /// Without the version property.
    metadata: Metadata,
    version: Option<String>,
    rule_set: RuleSet,
}

impl Contract {
    fn of(stored: &Stored) -> Contract {
        let mut metadata = stored.metadata().unwrap_or_default();
        let version = metadata.properties.remove(VERSION_PROPERTY);
        Contract { metadata, version, rule_set: stored.rule_set().unwrap_or_default() }
    }

    /// The version property counts only if the request has it. A version without one has its number.
    fn finds(&self, stored: &Contract, number: i32) -> bool {
        let has_version = |wanted: &String| *wanted == stored.version.clone().unwrap_or_else(|| number.to_string());
        self.metadata == stored.metadata
            && self.rule_set == stored.rule_set
            && self.version.as_ref().is_none_or(has_version)
    }
}
