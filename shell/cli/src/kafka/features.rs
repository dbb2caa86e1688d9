//! `kafka-features`: describes and updates feature levels.
//!
//! Unlike in Kafka's tool, `--release-version` skips, with a warning, the features that the cluster does not support.
//! It also knows the levels of Kafka 4.4.

use super::releases::{self, METADATA_VERSION, default_levels, feature_level, metadata_version, release_level};
use std::collections::BTreeMap;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::admin;
use terminal::kafka::output::say;
use terminal::notice;
use terminal::session::Session;
use vltava_client::{FeatureChange, NodeId, Text};

pub const TOOL: Tool = Tool {
    name: "kafka-features",
    about: "Describe and change feature levels",
    syntax: Syntax::Argparse,
    actions: "describe upgrade downgrade disable version-mapping feature-dependencies",
    options: "feature+ metadata= release-version= node-id= unsafe dry-run",
    rules: &[
        Needs("node-id", "describe"),
        Needs("upgrade downgrade", "feature metadata release-version"),
        Needs("disable feature-dependencies", "feature"),
        Needs("metadata", "upgrade downgrade"),
        Needs("unsafe", "downgrade disable"),
        Needs("dry-run", "upgrade downgrade disable"),
        Excludes("release-version", "feature metadata describe"),
        Excludes("feature", "describe version-mapping"),
    ],
    run: |given| match given.action() {
        "version-mapping" => releases::version_mapping(given),
        "feature-dependencies" => releases::feature_dependencies(given),
        "describe" => admin(given, describe),
        _ => admin(given, update),
    },
};

async fn describe(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let known = match given.number("node-id")? {
        Some(..0) => return Err(given.usage("--node-id must not be negative")),
        Some(id) => session.client.broker_features(NodeId(id)).await,
        None => session.client.features().await,
    };
    let known = known.map_err(session.context("describing features"))?;
    let epoch = known.epoch.map_or("-".to_owned(), |epoch| epoch.to_string());
    for (name, feature) in &known.features {
        let named = |level: i16| if name == METADATA_VERSION { metadata_version(level) } else { level.to_string() };
        let [low, high, level] = [feature.supported.0, feature.supported.1, feature.level].map(named);
        say(format!(
            "Feature: {name:<42}SupportedMinVersion: {low:<17}SupportedMaxVersion: {high:<17}\
             FinalizedVersionLevel: {level:<17}Epoch: {epoch}"
        ))?;
    }
    Ok(())
}

/// All features change in one request, so that either all of them do or none.
async fn update(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let (action, is_dry_run) = (given.action(), given.has("dry-run"));
    let change = match action {
        "upgrade" => FeatureChange::Upgrade,
        _ if given.has("unsafe") => FeatureChange::UnsafeDowngrade,
        _ => FeatureChange::SafeDowngrade,
    };
    let levels = match given.one("release-version") {
        Some(release) => release_levels(session, release_level(release)?, change).await?,
        None => named_levels(given)?,
    };
    let updates = levels.iter().map(|(name, level)| (Text::from(*name), *level)).collect();
    let result = session.client.update_features(updates, change, is_dry_run).await;
    for (name, level) in &levels {
        let target = if action == "disable" { String::new() } else { format!(" to {level}") };
        say(match &result {
            Ok(()) => format!("{name} {} {action}d{target}.", if is_dry_run { "can be" } else { "was" }),
            Err(error) => format!("{} not {action} {name}{target}. {error}", if is_dry_run { "Can" } else { "Could" }),
        })?;
    }
    result.map_err(|_| CliError::failed(format!("{0} out of {0} operation(s) failed.", levels.len())))
}

async fn release_levels(
    session: &Session,
    release: i16,
    change: FeatureChange,
) -> Result<BTreeMap<&str, i16>, CliError> {
    let known = session.request("describing features", session.client.features()).await?.features;
    let mut levels = BTreeMap::from([(METADATA_VERSION, release)]);
    for (name, level) in default_levels(release).filter(|(_, level)| *level > 0 || change != FeatureChange::Upgrade) {
        if known.get(name).is_some_and(|feature| feature.supported.1 > 0) {
            levels.insert(name, level);
        } else {
            notice!("warning: skipping {name}, which this cluster does not support");
        }
    }
    Ok(levels)
}

fn named_levels(given: &Arguments) -> Result<BTreeMap<&str, i16>, CliError> {
    let mut levels = BTreeMap::new();
    if let Some(release) = given.one("metadata") {
        levels.insert(METADATA_VERSION, release_level(release)?);
    }
    for feature in given.all("feature") {
        let (name, level) = if given.has("disable") { (feature, 0) } else { feature_level(feature)? };
        if levels.insert(name, level).is_some() {
            return Err(given.usage(format!("the feature {name} is given more than once")));
        }
    }
    Ok(levels)
}
