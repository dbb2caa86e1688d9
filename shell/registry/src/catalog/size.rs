//! Estimates the memory of the catalog.

use super::{Catalog, Config, Packed, Place, Stored, Version};
use crate::records::Key;
use crate::subject::Subject;
use schema::frame::SchemaId;
use std::sync::Arc;

/// A version in all indexes, with their spare capacity.
const VERSION_BYTES: usize = 512;
const SCHEMA_BYTES: usize = 256;
const REFERENCE_BYTES: usize = 256;
/// A config or a mode.
const SETTING_BYTES: usize = 256;

impl Catalog {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// The size of each version, config and mode. A schema counts for every version that has it.
    pub(crate) fn entry_sizes(&self) -> impl Iterator<Item = (&Subject, usize)> {
        let versions = self.versions.iter().map(|(place, it)| (&place.0, VERSION_BYTES + schema_bytes(&it.stored)));
        let configs = self.configs.iter().map(|(subject, config)| (subject, setting_bytes(subject, Some(config))));
        versions.chain(configs).chain(self.modes.keys().map(|subject| (subject, setting_bytes(subject, None))))
    }

    /// What a version that is not in the catalog adds to it.
    pub(super) fn added_bytes(&self, place: &Place, version: &Version) -> usize {
        let is_shared = self.uses(SchemaId::Id(version.id)).any(|(_, it)| Arc::ptr_eq(&it.stored, &version.stored));
        VERSION_BYTES + place.0.as_str().len() + if is_shared { 0 } else { schema_bytes(&version.stored) }
    }

    /// The config and the mode of the subject, if the key is that of either.
    pub(super) fn settings_bytes(&self, key: &Key) -> usize {
        let (Key::Config(subject) | Key::Mode(subject)) = key else { return 0 };
        let config = self.configs.get(subject).map_or(0, |config| setting_bytes(subject, Some(config)));
        config + self.modes.get(subject).map_or(0, |_| setting_bytes(subject, None))
    }
}

fn schema_bytes(stored: &Stored) -> usize {
    let references = stored.references.iter().map(|it| REFERENCE_BYTES + it.name.len() + 2 * it.subject.len());
    SCHEMA_BYTES + stored.total_bytes() + references.sum::<usize>()
}

fn setting_bytes(subject: &Subject, config: Option<&Packed<Config>>) -> usize {
    SETTING_BYTES + subject.as_str().len() + config.map_or(0, Packed::bytes)
}
