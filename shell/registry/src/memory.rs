//! Divides the registry's pool of the memory budget among the catalog, the parsed schemas and the bodies in transfer.
//!
//! The catalog is always charged in full, so a topic of any size loads. Only additions are refused.
//!
//! Beyond the pool, the subjects that hold the most get status 503 for new versions. The shards of a broker share a
//! quarter of the pool for parsed schemas.
//!
//! While the pool is scarce, an application's subjects may grow up to their `fair_share::allowance`.

use crate::Catalog;
use crate::api::ApiError;
use crate::records::{Change, Key};
use crate::subject::Subject;
use std::collections::BTreeMap;
use types::fair_share;
use types::memory::{Budget, Pool, SETTING};

pub const POOL: Pool = Pool::Registry;
/// With the status 503, which clients retry.
pub const NO_MEMORY: u32 = 50301;

/// The limit of the parsed schemas of all shards, of request bodies, and of response bodies.
pub fn part_bytes(budget: &Budget) -> usize {
    budget.portion(POOL) / 8
}

/// Refuses changes that add to a family of subjects which holds more than its share of a scarce pool.
pub fn admit(budget: &Budget, catalog: &Catalog, changes: &[Change]) -> Result<(), ApiError> {
    if !fair_share::is_scarce(budget, POOL) {
        return Ok(());
    }
    let Some(subject) = changes.iter().find_map(|change| extended_subject(catalog, change)) else { return Ok(()) };
    let mut families: BTreeMap<String, usize> = BTreeMap::new();
    for (subject, bytes) in catalog.entry_sizes() {
        *families.entry(fair_share::pattern(subject.as_str())).or_default() += bytes;
    }
    let family = fair_share::pattern(subject.as_str());
    let wanted: usize = changes.iter().flat_map(|change| &change.value).map(|value| value.to_string().len()).sum();
    if families.get(&family).unwrap_or(&0) + wanted <= fair_share::allowance(budget, POOL, families.len()) {
        return Ok(());
    }
    budget.count_refusal(POOL);
    let largest = families.iter().max_by_key(|(_, bytes)| **bytes).map_or(&family, |(name, _)| name);
    let message = format!(
        "The schema registry has no memory for more under the subject '{subject}'. The subjects '{largest}' take the \
         most: permanently delete unused versions, or raise {SETTING}"
    );
    Err(ApiError::new(NO_MEMORY, message))
}

/// A soft deletion rewrites a version. Deleting may also need a change of the mode, and so adds none.
fn extended_subject<'a>(catalog: &Catalog, change: &'a Change) -> Option<&'a Subject> {
    change.value.as_ref()?;
    match &change.key {
        Key::Schema(subject, number) => catalog.version(&(subject.clone(), *number)).is_none().then_some(subject),
        Key::Config(subject) => (!subject.name().is_empty() && catalog.config(subject).is_none()).then_some(subject),
        Key::Mode(subject) => {
            let is_unknown = catalog.mode(subject).is_none() && catalog.versions(subject).next().is_none();
            (!subject.name().is_empty() && is_unknown).then_some(subject)
        }
        Key::DeleteSubject(_)
        | Key::ClearSubject(_)
        | Key::Context(_)
        | Key::Association(_)
        | Key::Checkpoint
        | Key::Other => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn version(subject: &str, id: i32, is_deleted: bool) -> Change {
        let schema = json!({"type": "fixed", "name": "f", "size": id}).to_string();
        let value = json!({"subject": subject, "version": 1, "id": id, "schema": schema, "deleted": is_deleted});
        Change { key: Key::Schema(Subject::new(subject), 1), value: Some(value) }
    }

    fn apply(catalog: &mut Catalog, change: &Change) {
        let value = change.value.as_ref().map(ToString::to_string);
        catalog.replay(&change.key.encode(), value.as_deref().map(str::as_bytes), 0).expect("it is valid");
    }

    #[test]
    fn a_flood_of_subjects_is_refused_and_can_be_deleted() {
        let (budget, mut catalog) = (Budget::with_limits(0, |_| 120_000), Catalog::default());
        let mut lease = budget.lease(POOL);
        let flood = |id: i32| version(&format!("test-{id}-value"), id, false);
        let refused = (1..1000).find_map(|id| {
            let refusal = admit(&budget, &catalog, &[flood(id)]).err();
            apply(&mut catalog, &flood(id));
            lease.resize(catalog.memory_bytes());
            refusal.map(|error| (id, error))
        });
        let (count, error) = refused.expect("the pool is small");
        assert!(error.response().status() == 503 && error.message.contains("'test-*-value'"), "{}", error.message);
        assert!(budget.is_nearly_full(POOL) && budget.free(POOL) > 0 && budget.refusals(POOL) == 1);
        for change in [version("orders-value", 5000, false), version("test-1-value", 1, true)] {
            admit(&budget, &catalog, std::slice::from_ref(&change)).expect("it is a neighbor, or a deletion");
            apply(&mut catalog, &change);
        }
        // The same schema under another subject shares its text.
        apply(&mut catalog, &version("copy", 5000, false));
        for change in (1..=count).map(flood).chain(["orders-value", "copy"].map(|name| version(name, 5000, false))) {
            apply(&mut catalog, &Change::tombstone(change.key));
        }
        assert_eq!(catalog.memory_bytes(), 0);
    }
}
