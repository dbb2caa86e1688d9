//! Finds the settings of this node's configuration that the cluster's metadata, or another setting, overrides.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use metadata::config::{
    ConfigEntry, RETENTION_PAUSED, Resource, ResourceKind, Settings, Source, Synonym, definitions, describe, find,
    split_listener,
};
use std::collections::BTreeMap;
use types::{NodeId, Text};

const KIND: &str = "overridden_setting";
const VOTERS: &str = "controller.quorum.voters";

#[derive(Default)]
pub(crate) struct Configuration {
    /// What the shell has found in the node's files.
    pub of_files: Vec<HealthIssue>,
    /// The message for each setting.
    overridden: BTreeMap<Text, String>,
}

impl Configuration {
    /// Call it when the effective settings have changed. Logs each new finding.
    pub fn compare(&mut self, context: &mut Context) {
        let found = overridden(context);
        for (_, text) in found.iter().filter(|(name, text)| self.overridden.get(*name) != Some(*text)) {
            context.log(Level::Warn, text.clone());
        }
        self.overridden = found;
    }

    pub fn health_issues(&self) -> impl Iterator<Item = HealthIssue> {
        self.overridden.values().map(|text| HealthIssue::note(KIND, text.clone())).chain(self.of_files.iter().cloned())
    }
}

/// The configured voters apply only to a new cluster, so nodes that have each run alone never find each other.
pub(super) fn ignored_voters(context: &Context, voters: &[NodeId]) -> Option<HealthIssue> {
    let (me, listed) = (context.node.id, context.given.get(setting!(VOTERS)).len());
    (listed > 1 && voters == [me] && context.is_only_broker()).then(|| {
        let text = format!(
            "{VOTERS} lists {listed} nodes, but this node's data belongs to a cluster in which it is the only one. The \
             others can join it only with empty data directories"
        );
        HealthIssue::note("ignored_voters", text)
    })
}

fn overridden(context: &Context) -> BTreeMap<Text, String> {
    let settings: &Settings = &context.settings.values;
    let own = Resource::new(ResourceKind::Broker, settings.node_id().0.to_string());
    let general = definitions(ResourceKind::Broker).map(|it| it.name).filter(|name| settings.is_set(name));
    let mut names: Vec<Text> = general.map(Text::from_static).collect();
    // For those with a listener prefix.
    for resource in [&own, &Resource::new(ResourceKind::Broker, "")] {
        names.extend(context.image.overrides(resource).into_iter().flat_map(|set| set.keys().cloned()));
    }
    let mut found = BTreeMap::new();
    for entry in describe(&own, &context.image, settings, Some(&names)).unwrap_or_default() {
        let Some(winner) = entry.synonyms.iter().find(|it| it.name == entry.name) else { continue };
        for given in entry.synonyms.iter().filter(|it| is_overridden(settings, &entry, it, winner)) {
            found.insert(given.name.clone(), message(given, winner, &own.name));
        }
    }
    found
}

fn is_overridden(settings: &Settings, entry: &ConfigEntry, given: &Synonym, winner: &Synonym) -> bool {
    // No dynamic config resumes retention that the node's own configuration pauses.
    if given.source != Source::StaticBroker || given.name == RETENTION_PAUSED {
        return false;
    }
    if given.name != winner.name {
        // The same setting in another unit. The other synonyms keep a purpose of their own.
        return given.name.ends_with(".hours") || given.name.ends_with(".minutes");
    }
    if entry.sensitive {
        return settings.overruled(&given.name).is_some();
    }
    let name: &str = &given.name;
    let definition = find(ResourceKind::Broker, split_listener(name).map_or(name, |(_, rest)| rest));
    let parsed = |synonym: &Synonym| definition?.parse(synonym.value.as_deref()?).ok();
    given.value != winner.value && (definition.is_none() || parsed(given) != parsed(winner))
}

fn message(given: &Synonym, winner: &Synonym, node: &str) -> String {
    let shown = |it: &Synonym| match &it.value {
        Some(value) => format!("{}={}", it.name, value.escape_debug()),
        None => it.name.to_string(),
    };
    let (ignored, effective) = (shown(given), shown(winner));
    let start = format!("ignoring {ignored} in this node's configuration");
    if winner.source == Source::StaticBroker {
        return format!("{start}: {effective} takes precedence. Remove one of them");
    }
    let (scope, broker) =
        if winner.source == Source::DynamicBroker { ("this broker's", node) } else { ("the cluster-wide", "default") };
    // This one must have a cluster-wide value.
    let command = match winner.name == "min.insync.replicas" {
        true => format!("alter --broker {broker} {ignored}"),
        false => format!("delete --broker {broker} {}", winner.name),
    };
    format!(
        "{start}: {scope} dynamic config {effective} takes precedence. Remove the setting, or run `vltava config {command}`"
    )
}
