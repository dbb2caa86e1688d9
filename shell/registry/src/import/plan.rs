//! Decides the next batch of an import, without I/O.

use super::{Import, SourceConfig, SourceVersion};
use crate::api::{ApiError, Conditions, Decision, IMPORTED_ID_MAX, config_value};
use crate::catalog::{Config, Place, Version};
use crate::records::{Change, Key};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use crate::{BODY_BYTES_MAX, Catalog, Stored};
use schema::frame::SchemaId;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// A batch ends with the record that exceeds this.
const BATCH_BYTES: usize = 256 << 10;

struct Plan {
    /// With the changes so far.
    catalog: Catalog,
    changes: Vec<Change>,
    room_bytes: usize,
    /// Why versions cannot be copied.
    problems: Vec<String>,
}

/// Returns no changes once the import is complete. A conflict is reported only after everything else has been stored, so that
/// one subject does not leave the records of all others without schemas.
pub fn decide(catalog: &Catalog, import: &Import, conditions: &Conditions) -> Decision {
    let refused = |why: String| Decision::failed(ApiError::not_permitted(why));
    if !import.is_dry_run && conditions.history.link.is_none() {
        return refused("no mirror link copies schemas into this cluster".to_owned());
    }
    let room_bytes = if import.is_dry_run { usize::MAX } else { BATCH_BYTES };
    let mut plan = Plan { catalog: catalog.clone(), changes: Vec::new(), room_bytes, problems: Vec::new() };
    if import.is_reverse {
        plan.set_aside(&import.versions);
    }
    let uncopied = plan.copy_versions(&import.versions);
    plan.delete_absent(&import.versions, &uncopied);
    import.configs.iter().for_each(|config| plan.copy_config(config, conditions));
    match plan.problems.split_first().filter(|_| import.is_dry_run || plan.changes.is_empty()) {
        Some((first, [])) => refused(first.clone()),
        Some((first, others)) => refused(format!("{first} (and {} more)", others.len())),
        None => Decision::storing(plan.changes, plan.catalog.checkpoint(&conditions.history)),
    }
}

impl Plan {
    /// Moves the versions whose numbers the source has given to other schemas. Their ids stay valid, for the records that use them.
    fn set_aside(&mut self, versions: &[SourceVersion]) {
        for source in versions {
            let (subject, number) = &source.place;
            let own = self.catalog.version(&source.place).filter(|own| own.id != source.id());
            // A reference would silently lead to the other schema.
            let is_movable =
                |_: &&Version| self.room_bytes > 0 && self.catalog.referrers(&source.place).next().is_none();
            let Some(own) = own.filter(is_movable).cloned() else { continue };
            self.push(Change::version(&Subject::new(&format!("{}.set-aside-{}", subject.as_str(), own.id)), 1, &own));
            self.push(Change::tombstone(Key::Schema(subject.clone(), *number)));
        }
    }

    /// Copies each version after those that it refers to, and returns the ones that remain.
    fn copy_versions<'a>(&mut self, versions: &'a [SourceVersion]) -> BTreeSet<&'a Place> {
        let mut pending = Vec::from_iter(versions.iter().filter(|source| !self.has(source)));
        pending.sort_by_key(|source| source.id());
        let mut uncopied = BTreeSet::from_iter(pending.iter().map(|source| &source.place));
        loop {
            let count = pending.len();
            pending.retain(|source| {
                if self.room_bytes == 0 || source.version.stored.targets().any(|target| uncopied.contains(&target)) {
                    return true;
                }
                match self.obstacle(source) {
                    Some(why) => self.refuse(source, &why),
                    None => {
                        self.copy_version(source);
                        uncopied.remove(&source.place);
                    }
                }
                false
            });
            if pending.len() == count {
                break;
            }
        }
        if self.room_bytes > 0 {
            pending.iter().for_each(|source| self.refuse(source, "it refers to a version that cannot be copied"));
        }
        uncopied
    }

    fn has(&self, source: &SourceVersion) -> bool {
        self.catalog.version(&source.place).is_some_and(|own| {
            own.id == source.id()
                && own.is_deleted == (source.is_deleted == Some(true))
                && is_same_schema(&own.stored, &source.version.stored)
        })
    }

    fn obstacle(&self, source: &SourceVersion) -> Option<String> {
        let (subject, id, stored) = (&source.place.0, source.id(), &source.version.stored);
        let remedy = "this may be the only copy of that schema, and records may use it. Save it with `vltava schema show` \
                      before you delete that version permanently in this cluster";
        let same_id = self.catalog.uses(SchemaId::Id(id)).find(|(place, _)| place.0.context() == subject.context());
        if let Some(((other, number), _)) = same_id.filter(|(_, own)| !is_same_schema(&own.stored, stored)) {
            return Some(format!("its id {id} has another schema here, in version {number} of '{other}': {remedy}"));
        }
        if let Some(own) = self.catalog.version(&source.place).filter(|own| own.id != id) {
            return Some(format!("it has id {id} in the source and id {} here: {remedy}", own.id));
        }
        // Confluent's registry allows the permanent deletion of what only deleted versions refer to.
        let missing = stored.targets().find(|target| target.1 != -1 && self.catalog.version(target).is_none());
        if let Some((target, number)) = missing.filter(|_| source.is_deleted != Some(true)) {
            return Some(format!("it refers to version {number} of '{target}', which the source does not list"));
        }
        if !(0..=IMPORTED_ID_MAX).contains(&id) || source.number() < 1 || subject.name().is_empty() {
            return Some(format!("it needs a subject, a positive version number and an id up to {IMPORTED_ID_MAX}"));
        }
        if stored.total_bytes() > BODY_BYTES_MAX {
            return Some(format!("it has more than {BODY_BYTES_MAX} bytes"));
        }
        if stored.metadata().is_some_and(|metadata| !metadata.sensitive.is_empty()) {
            return Some("it has `sensitive` metadata, which would be stored unencrypted".to_owned());
        }
        subject.check_scope().err()
    }

    fn refuse(&mut self, source: &SourceVersion, why: &str) {
        self.problems.push(format!("version {} of '{}': {why}", source.number(), source.subject().escape_debug()));
    }

    fn copy_version(&mut self, source: &SourceVersion) {
        let (subject, number) = &source.place;
        if subject.context() != DEFAULT_CONTEXT && !self.catalog.contexts().contains(subject.context()) {
            self.push(Change::context(subject.context()));
        }
        let version = self.catalog.version(&source.place).unwrap_or(&source.version).clone();
        self.push(Change::version(
            subject,
            *number,
            &Version { is_deleted: source.is_deleted == Some(true), ..version },
        ));
    }

    /// Soft-deletes what the source has removed from a subject, which would otherwise stay its latest version here.
    fn delete_absent(&mut self, versions: &[SourceVersion], uncopied: &BTreeSet<&Place>) {
        let listed = BTreeSet::from_iter(versions.iter().map(|source| &source.place));
        let [subjects, incomplete] = [&listed, uncopied].map(|all| BTreeSet::from_iter(all.iter().map(|it| &it.0)));
        for (place, version) in self.catalog.clone().all_versions() {
            let is_absent = !listed.contains(place) && subjects.contains(&place.0) && !incomplete.contains(&place.0);
            if is_absent && !version.is_deleted && self.room_bytes > 0 {
                self.push(Change::version(&place.0, place.1, &Version { is_deleted: true, ..version.clone() }));
            }
        }
    }

    /// Leaves out the fields that this registry does not support, which would block registrations after the promotion.
    fn copy_config(&mut self, source: &SourceConfig, conditions: &Conditions) {
        let scope = Subject::new(&source.scope);
        let fields = Map::from_iter(source.fields.iter().flatten().filter_map(|(name, value)| {
            let name = if name == "compatibility" { Config::LEVEL } else { name };
            Some((name.to_owned(), config_value(name, value).ok()??))
        }));
        let is_inherited = scope.name().is_empty() && {
            let mut effective = self.catalog.effective_config(&scope).0;
            effective.entry(Config::LEVEL).or_insert_with(|| conditions.default_compatibility.name().into());
            effective == fields
        };
        if self.room_bytes == 0 || is_inherited || self.catalog.config(&scope).unwrap_or_default().0 == fields {
            return;
        }
        let key = Key::Config(scope.clone());
        self.push(if fields.is_empty() { Change::tombstone(key) } else { Change::scoped(key, &scope, fields) });
    }

    fn push(&mut self, change: Change) {
        let (key, value) = (change.key.encode(), change.value.as_ref().map(Value::to_string));
        if let Err(why) = self.catalog.replay(&key, value.as_deref().map(str::as_bytes), 0) {
            return self.problems.push(why);
        }
        self.room_bytes = self.room_bytes.saturating_sub(key.len() + value.map_or(0, |value| value.len()));
        self.changes.push(change);
    }
}

fn is_same_schema(one: &Stored, other: &Stored) -> bool {
    std::ptr::eq(one, other)
        || one.format == other.format
            && one.targets().eq(other.targets())
            && schema::is_same_text(one.format, &one.text, &other.text)
}
