//! The registry's state, as an immutable snapshot that is cheap to clone.

mod contract;
mod ids;
mod packed;
mod replay;
mod resolution;
mod scopes;
mod size;
mod stored;

pub use contract::{Metadata, RuleSet, VERSION_PROPERTY, merge};
pub use packed::Packed;
pub use scopes::{Config, Mode};
pub use stored::{Reference, Stored};

use crate::records::{Checkpoint, Key};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use imbl::{OrdMap, OrdSet};
use schema::frame::{SchemaId, Uuid};
use serde_json::Value;
use std::sync::Arc;

/// A subject and the number of one of its versions.
pub type Place = (Subject, i32);

#[derive(Clone, Debug)]
pub struct Version {
    pub id: i32,
    pub guid: Uuid,
    pub stored: Arc<Stored>,
    /// After a soft deletion, the id still has its schema.
    pub is_deleted: bool,
    pub timestamp_ms: i64,
}

#[derive(Clone, Default)]
pub struct Catalog {
    versions: OrdMap<Place, Version>,
    by_id: OrdSet<(i32, Place)>,
    by_guid: OrdSet<(Uuid, Place)>,
    /// Each referenced version, with a version that refers to it.
    referrers: OrdSet<(Place, Place)>,
    configs: OrdMap<Subject, Packed<Config>>,
    modes: OrdMap<Subject, Mode>,
    contexts: OrdSet<String>,
    /// What another registry has stored, by the text of its key.
    associations: OrdMap<String, Value>,
    /// The bytes in which other registries wrote a key, where they differ from this registry's.
    spellings: OrdSet<(Key, Vec<u8>)>,
    /// The keys whose latest value could not be read, with the reason.
    unreadable: OrdMap<Key, String>,
    /// The versions that were skipped because their id had another schema, with that id.
    rejected: OrdMap<Key, i32>,
    ids: Checkpoint,
    /// The highest id of the catalogs that this one has replaced.
    inherited_id: i32,
    /// The estimated memory of the versions, configs and modes.
    bytes: usize,
}

fn first_place() -> Place {
    (Subject::default(), i32::MIN)
}

impl Catalog {
    /// The schema, if a version of the subject that is not deleted has it.
    #[must_use]
    pub fn in_subject(&self, subject: &str, id: SchemaId) -> Option<Arc<Stored>> {
        let mut found = self.uses_in(id, &Subject::new(subject));
        found.find(|(_, version)| !version.is_deleted).map(|(_, version)| version.stored.clone())
    }

    /// The schema with this id in the default context, or with this GUID.
    #[must_use]
    pub fn by_id(&self, id: SchemaId) -> Option<Arc<Stored>> {
        let is_any_context = matches!(id, SchemaId::Guid(_));
        let found = self.uses(id).find(|(place, _)| is_any_context || place.0.context() == DEFAULT_CONTEXT);
        found.map(|(_, version)| version.stored.clone())
    }

    /// The versions with this id or GUID, in all contexts and including deleted ones.
    pub(crate) fn uses(&self, id: SchemaId) -> impl Iterator<Item = (&Place, &Version)> {
        self.uses_from(id, first_place())
    }

    pub(crate) fn uses_in(
        &self,
        id: SchemaId,
        subject: &Subject,
    ) -> impl Iterator<Item = (&Place, &Version)> + use<'_> {
        let subject = subject.clone();
        self.uses_from(id, (subject.clone(), i32::MIN)).take_while(move |(place, _)| place.0 == subject)
    }

    fn uses_from(&self, id: SchemaId, from: Place) -> impl Iterator<Item = (&Place, &Version)> {
        let places: Box<dyn Iterator<Item = &Place>> = match id {
            SchemaId::Id(id) => {
                Box::new(self.by_id.range((id, from)..).map_while(move |it| (it.0 == id).then_some(&it.1)))
            }
            SchemaId::Guid(guid) => {
                Box::new(self.by_guid.range((guid, from)..).map_while(move |it| (it.0 == guid).then_some(&it.1)))
            }
        };
        places.map(|place| (place, &self.versions[place]))
    }

    pub(crate) fn version(&self, place: &Place) -> Option<&Version> {
        self.versions.get(place)
    }

    /// In ascending order, including deleted ones.
    pub(crate) fn versions(&self, subject: &Subject) -> impl DoubleEndedIterator<Item = (i32, &Version)> + use<'_> {
        let all = (subject.clone(), i32::MIN)..=(subject.clone(), i32::MAX);
        self.versions.range(all).map(|(place, version)| (place.1, version))
    }

    /// In ascending order.
    pub(crate) fn live_versions(
        &self,
        subject: &Subject,
    ) -> impl DoubleEndedIterator<Item = (i32, &Version)> + use<'_> {
        self.versions(subject).filter(|(_, version)| !version.is_deleted)
    }

    /// The last version that is not deleted.
    pub(crate) fn latest(&self, subject: &Subject) -> Option<(i32, &Version)> {
        self.live_versions(subject).next_back()
    }

    /// By subject and version, including deleted ones.
    pub(crate) fn all_versions(&self) -> impl Iterator<Item = (&Place, &Version)> {
        self.versions.iter()
    }

    /// The versions that refer to this one, including deleted ones.
    pub(crate) fn referrers<'a>(&'a self, target: &'a Place) -> impl Iterator<Item = (&'a Place, &'a Version)> {
        let pairs = self.referrers.range((target.clone(), first_place())..).take_while(move |pair| pair.0 == *target);
        pairs.map(|(_, place)| (place, &self.versions[place]))
    }

    /// Without the default one.
    pub(crate) fn contexts(&self) -> &OrdSet<String> {
        &self.contexts
    }

    pub(crate) fn associations(&self) -> impl Iterator<Item = &Value> {
        self.associations.values()
    }

    /// The other bytes under which this key is in the topic. A tombstone must repeat each.
    pub(crate) fn spellings<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a [u8]> {
        self.spellings.range((key.clone(), Vec::new())..).map_while(move |it| (it.0 == *key).then_some(&it.1[..]))
    }

    /// The keys of the rejected records that claim the id of the version with this key.
    pub(crate) fn rivals(&self, key: &Key) -> impl Iterator<Item = &Key> + use<'_> {
        let id_of = |key: &Key| {
            let Key::Schema(subject, number) = key else { return None };
            self.version(&(subject.clone(), *number)).map(|version| version.id)
        };
        let id = id_of(key);
        self.rejected.iter().filter(move |(key, claimed)| id == Some(**claimed) && id_of(key).is_none()).map(|it| it.0)
    }

    /// Why the state may be incomplete, so that nothing may be decided on it.
    pub(crate) fn damage(&self) -> Option<&str> {
        self.unreadable.values().next().map(String::as_str)
    }
}
