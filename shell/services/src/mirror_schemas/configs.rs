//! Reads compatibility settings. The API has no listing of them, so the subjects take turns.

use super::source::{Source, concurrently, encoded};
use registry::import::{SourceConfig, SourceVersion};
use std::collections::{BTreeMap, BTreeSet};

/// The settings that are stored together.
pub const BATCH: usize = 50;
/// The known settings that one call reads again.
const REREAD_MAX: usize = 10;

#[derive(Default)]
pub struct Schedule {
    /// The call in which each subject or context was last copied.
    copied_in: BTreeMap<String, u64>,
    call: u64,
    promotion: Option<i64>,
}

impl Schedule {
    /// The new scopes and those that have waited longest. A planned promotion makes all of them due once.
    pub fn due<'a>(
        &mut self,
        versions: impl Iterator<Item = &'a SourceVersion>,
        promotion: Option<i64>,
    ) -> Vec<String> {
        let scopes = BTreeSet::from_iter(versions.flat_map(|it| [it.context(), it.subject()]).chain([""]));
        let is_new_promotion = promotion.is_some() && promotion != self.promotion;
        (self.call, self.promotion) = (self.call + 1, promotion);
        self.copied_in.retain(|scope, _| !is_new_promotion && scopes.contains(scope.as_str()));
        let count = scopes.len() - self.copied_in.len() + REREAD_MAX;
        let mut scopes = Vec::from_iter(scopes);
        scopes.sort_by_cached_key(|scope| self.copied_in.get(*scope));
        scopes.into_iter().take(count).map(str::to_owned).collect()
    }

    pub fn mark_copied(&mut self, scopes: &[String]) {
        self.copied_in.extend(scopes.iter().map(|scope| (scope.clone(), self.call)));
    }
}

pub async fn read(source: &Source, scopes: &[String]) -> Result<Vec<SourceConfig>, String> {
    concurrently(scopes.iter().map(|scope| async move {
        let is_context =
            scope.strip_prefix(":.").and_then(|rest| rest.split_once(':')).is_some_and(|it| it.1.is_empty());
        let path = match scope.as_str() {
            "" => "/config".to_owned(),
            // Registries differ in what a context inherits from.
            scope => format!("/config/{}?defaultToGlobal={is_context}", encoded(scope)),
        };
        Ok(SourceConfig { scope: scope.clone(), fields: source.get(&path).await? })
    }))
    .await
}
