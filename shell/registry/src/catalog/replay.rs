//! Applies the records of `_schemas` to the catalog.

use super::{Catalog, Config, Mode, Place, Version};
use crate::records::{Key, parse_version};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use schema::frame::SchemaId;
use serde::Deserialize;
use serde::de::DeserializeOwned;

#[derive(Deserialize)]
struct ModeFields {
    mode: Mode,
}

#[derive(Deserialize)]
struct DeleteSubjectFields {
    version: i32,
}

fn parse<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    serde_json::from_slice(value).map_err(|error| error.to_string())
}

impl Catalog {
    /// Returns why the record was skipped, if it was.
    pub(crate) fn replay(&mut self, key_bytes: &[u8], value: Option<&[u8]>, timestamp_ms: i64) -> Result<(), String> {
        let key = Key::parse(key_bytes).map_err(|why| format!("its key is not a registry's: {why}"))?;
        if key == Key::Other {
            return Ok(());
        }
        if key.encode() != key_bytes {
            let spelling = (key.clone(), key_bytes.to_vec());
            if value.is_some() {
                self.spellings.insert(spelling)
            } else {
                self.spellings.remove(&spelling)
            };
        }
        self.unreadable.remove(&key);
        self.rejected.remove(&key);
        self.bytes -= self.settings_bytes(&key);
        // Karapace deletes with an empty value.
        let applied = match value.filter(|value| !value.is_empty()) {
            Some(value) => self.put(&key, value, timestamp_ms),
            None => {
                self.remove(&key);
                Ok(None)
            }
        };
        self.bytes += self.settings_bytes(&key);
        match applied {
            Ok(conflict) => conflict.map_or(Ok(()), Err),
            Err(why) => {
                let why =
                    format!("the record with the key {} cannot be read: {why}", String::from_utf8_lossy(key_bytes));
                self.unreadable.insert(key, why.clone());
                Err(why)
            }
        }
    }

    /// Returns a conflict with earlier records, which leaves the state unchanged.
    fn put(&mut self, key: &Key, value: &[u8], timestamp_ms: i64) -> Result<Option<String>, String> {
        match key {
            Key::Schema(subject, number) => {
                return Ok(self.put_version((subject.clone(), *number), parse_version(subject, value, timestamp_ms)?));
            }
            Key::Config(subject) => drop(
                self.configs.insert(subject.clone(), super::Packed::new(parse::<Config>(value)?.without_subject())),
            ),
            Key::Mode(subject) => drop(self.modes.insert(subject.clone(), parse::<ModeFields>(value)?.mode)),
            Key::DeleteSubject(subject) => self.delete_up_to(subject, parse::<DeleteSubjectFields>(value)?.version),
            Key::ClearSubject(scope) => {
                let cleared = self.all_versions().filter(|(place, version)| version.is_deleted && place.0.is_in(scope));
                Vec::from_iter(cleared.map(|(place, _)| place.clone())).iter().for_each(|it| self.remove_version(it));
            }
            Key::Context(context) => drop(self.contexts.insert(context.clone())),
            Key::Association(text) => drop(self.associations.insert(text.clone(), parse(value)?)),
            Key::Checkpoint => self.put_checkpoint(parse(value)?),
            Key::Other => {}
        }
        Ok(None)
    }

    fn remove(&mut self, key: &Key) {
        match key {
            Key::Schema(subject, number) => self.remove_version(&(subject.clone(), *number)),
            Key::Config(subject) => drop(self.configs.remove(subject)),
            Key::Mode(subject) => drop(self.modes.remove(subject)),
            Key::Context(context) => drop(self.contexts.remove(context)),
            Key::Association(text) => drop(self.associations.remove(text)),
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::Checkpoint | Key::Other => {}
        }
    }

    fn put_version(&mut self, place: Place, mut version: Version) -> Option<String> {
        self.ids.last_id = self.ids.last_id.max(version.id);
        let earlier = self.uses(SchemaId::Id(version.id)).find(|(other, _)| other.0.context() == place.0.context());
        if let Some((other, earlier)) = earlier {
            // Karapace writes a schema that it has read in its own layout.
            if !schema::is_same_text(version.stored.format, &earlier.stored.text, &version.stored.text) {
                let conflict = format!("id {} already has another schema, in the subject '{}'", version.id, other.0);
                self.rejected.insert(Key::Schema(place.0, place.1), version.id);
                return Some(conflict);
            }
            if earlier.stored == version.stored {
                version.stored = earlier.stored.clone();
            }
        }
        self.remove_version(&place);
        if place.0.context() != DEFAULT_CONTEXT && !self.contexts.contains(place.0.context()) {
            self.contexts.insert(place.0.context().to_owned());
        }
        self.bytes += self.added_bytes(&place, &version);
        self.by_id.insert((version.id, place.clone()));
        self.by_guid.insert((version.guid, place.clone()));
        self.referrers.extend(version.stored.targets().map(|target| (target, place.clone())));
        self.versions.insert(place, version);
        None
    }

    fn remove_version(&mut self, place: &Place) {
        let Some(version) = self.versions.remove(place) else { return };
        self.by_id.remove(&(version.id, place.clone()));
        self.by_guid.remove(&(version.guid, place.clone()));
        self.bytes -= self.added_bytes(place, &version);
        for target in version.stored.targets() {
            self.referrers.remove(&(target, place.clone()));
        }
    }

    fn delete_up_to(&mut self, subject: &Subject, last: i32) {
        for number in Vec::from_iter(self.live_versions(subject).map(|(number, _)| number).filter(|it| *it <= last)) {
            self.versions[&(subject.clone(), number)].is_deleted = true;
        }
    }
}
