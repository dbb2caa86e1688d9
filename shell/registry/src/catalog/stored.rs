//! A schema as it is stored: its text, references, metadata and rules.

use super::Packed;
use super::contract::{Metadata, RuleSet};
use crate::subject::Subject;
use md5::{Digest, Md5};
use schema::Format;
use schema::frame::Uuid;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// What an id stands for.
#[derive(Clone, Debug, PartialEq)]
pub struct Stored {
    /// The context of its id, and of references that name none.
    pub(crate) context: Box<str>,
    pub(crate) format: Format,
    pub(crate) text: String,
    pub(crate) references: Vec<Reference>,
    pub(crate) metadata: Option<Packed<Metadata>>,
    pub(crate) rule_set: Option<Packed<RuleSet>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

impl Stored {
    /// The bytes of its text.
    #[must_use]
    pub fn size(&self) -> usize {
        self.text.len()
    }

    pub(crate) fn metadata(&self) -> Option<Metadata> {
        self.metadata.as_ref().map(Packed::get)
    }

    pub(crate) fn rule_set(&self) -> Option<RuleSet> {
        self.rule_set.as_ref().map(Packed::get)
    }

    /// The bytes of its text, metadata and rules.
    pub(crate) fn total_bytes(&self) -> usize {
        self.size() + self.metadata.as_ref().map_or(0, Packed::bytes) + self.rule_set.as_ref().map_or(0, Packed::bytes)
    }

    /// The subject and version of each reference.
    pub(crate) fn targets(&self) -> impl Iterator<Item = (Subject, i32)> {
        self.references.iter().map(|reference| (Subject::within(&self.context, &reference.subject), reference.version))
    }

    /// Confluent's hash, so that records with a GUID stay readable after a migration.
    pub(crate) fn guid(&self) -> Uuid {
        let mut hash = Md5::new();
        hash.update(&self.text);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        self.metadata().iter().for_each(|metadata| metadata.hash(&mut hash));
        self.rule_set().iter().for_each(|rule_set| rule_set.hash(&mut hash));
        Uuid::from_bytes(hash.finalize().into())
    }

    /// Its fields in responses and in `_schemas`.
    pub(crate) fn fields(&self) -> Map<String, Value> {
        let fields = [
            ("schemaType", Some(json!(self.format.name()))),
            ("schema", Some(json!(self.text))),
            ("references", (!self.references.is_empty()).then(|| json!(self.references))),
            ("metadata", self.metadata().map(|metadata| json!(metadata))),
            ("ruleSet", self.rule_set().map(|rule_set| json!(rule_set))),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }
}
