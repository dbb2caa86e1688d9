//! Stores what a mirror link has read from its source's registry, with the same ids and version numbers.
//!
//! The source has accepted these schemas, so they are neither parsed nor checked for compatibility, and modes do not apply.

mod plan;

pub(crate) use plan::decide;

use crate::Catalog;
use crate::catalog::{Place, Version};
use crate::records::parse_version;
use crate::subject::Subject;
use schema::frame::{Uuid, parse_uuid};
use serde::Deserialize;
use serde_json::{Map, Value};
use std::cell::Cell;
use types::memory::SETTING;

pub struct Import {
    /// With all versions of each subject that it names.
    pub versions: Vec<SourceVersion>,
    pub configs: Vec<SourceConfig>,
    pub is_dry_run: bool,
    /// The source was copied from here. A version that it never got, and whose number it has used again, moves to a subject of its own.
    pub is_reverse: bool,
}

#[derive(Clone)]
pub struct SourceVersion {
    place: Place,
    version: Version,
    /// `None` if the source's response does not tell.
    pub is_deleted: Option<bool>,
}

pub struct SourceConfig {
    /// A subject, or a context as `SourceVersion::context` returns it.
    pub scope: String,
    /// The response to `GET /config`, unless the scope has no configuration.
    pub fields: Option<Map<String, Value>>,
}

/// The state of this registry before an import.
#[derive(Default)]
pub struct Destination {
    pub(crate) catalog: Catalog,
    /// The bytes of new schemas that may still be held in memory, if there is a limit.
    pub(crate) room_bytes: Option<Cell<usize>>,
    /// The link's epoch, while a planned promotion waits for the last copy.
    pub promotion: Option<i64>,
}

#[derive(Deserialize)]
struct Heading {
    subject: Subject,
    version: i32,
    guid: Option<String>,
    deleted: Option<bool>,
}

impl SourceVersion {
    /// Parses a version in the JSON of the REST API.
    pub fn parse(json: &str) -> Result<SourceVersion, String> {
        let Heading { subject, version: number, guid, deleted } =
            serde_json::from_str(json).map_err(|error| format!("the source returned an invalid version: {error}"))?;
        let mut version = parse_version(&subject, json.as_bytes(), 0)
            .map_err(|why| format!("cannot read version {number} of '{subject}': {why}"))?;
        version.guid = guid.as_deref().and_then(parse_uuid).unwrap_or(version.guid);
        Ok(SourceVersion { place: (subject, number), version, is_deleted: deleted })
    }

    #[must_use]
    pub fn subject(&self) -> &str {
        self.place.0.as_str()
    }

    /// The prefix of the subject, such as `:.staging:`. It is empty in the default context.
    #[must_use]
    pub fn context(&self) -> &str {
        self.subject().strip_suffix(self.place.0.name()).unwrap_or_default()
    }

    #[must_use]
    pub fn number(&self) -> i32 {
        self.place.1
    }

    #[must_use]
    pub fn id(&self) -> i32 {
        self.version.id
    }
}

impl Destination {
    /// The ids and GUIDs of the versions in a topic's key and value subjects.
    pub fn ids_of(&self, topic: &str) -> impl Iterator<Item = (i32, Uuid)> {
        let subjects = ["key", "value"].map(|part| Subject::new(&format!("{topic}-{part}")));
        subjects.into_iter().flat_map(|subject| self.catalog.versions(&subject)).map(|(_, it)| (it.id, it.guid))
    }

    /// Lets the version share its text with the catalog, or else counts it against the limit.
    pub fn share(&self, mut source: SourceVersion) -> Result<SourceVersion, String> {
        let stored = &mut source.version.stored;
        if let Some(known) = self.catalog.version(&source.place).filter(|known| known.stored == *stored) {
            *stored = known.stored.clone();
        } else if let Some(room) = &self.room_bytes {
            let left = room.get().checked_sub(stored.total_bytes());
            room.set(
                left.ok_or_else(|| format!("the source's schemas exceed the registry's memory: raise {SETTING}"))?,
            );
        }
        Ok(source)
    }
}
