//! Warns, and asks on a terminal, before a command removes the records of an internal topic or the schema registry's.

use operations::names::{CONSUMER_OFFSETS, SCHEMAS, SHARE_GROUP_STATE, TRANSACTION_STATE, is_internal};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::session::Session;
use vltava_client::{ConfigChange, ConfigEntry, ConfigResource, Text};

const REGISTRY_TOPIC: &str = "vltava.schema.registry.topic";
pub const PROTECTION: &str = "vltava.internal.topics.deletion.protection";

/// Call this before the first change, so that cancelling leaves every topic as it was. `doing` is as "deleting it".
pub async fn confirm_loss(
    session: &Session,
    topics: BTreeSet<&str>,
    doing: &str,
    is_dry_run: bool,
) -> Result<(), CliError> {
    let (configs, mut has_warned) = (broker_configs(session).await, false);
    let registry = ConfigEntry::value_of(&configs, REGISTRY_TOPIC);
    for name in topics {
        let (role, state) = if name == SCHEMAS || registry == Some(name) {
            ("belongs to the schema registry", "the schemas, without which records cannot be decoded")
        } else if is_internal(name) {
            ("is internal", state(name))
        } else {
            continue;
        };
        session.warn(&format!("topic `{name}` {role}: {doing} loses {state}"));
        has_warned = true;
    }
    if has_warned && !is_dry_run { session.confirm_warning() } else { Ok(()) }
}

/// These topics are compacted. With another cleanup policy, retention truncates them.
pub async fn confirm_settings(
    session: &Session,
    resource: &ConfigResource,
    changes: &[(Text, ConfigChange)],
    is_dry_run: bool,
) -> Result<(), CliError> {
    let only_compacts =
        |change: &ConfigChange| matches!(change, ConfigChange::Set(policy) if policy.trim() == "compact");
    if let ConfigResource::Topic(topic) = resource
        && changes.iter().any(|(name, change)| name.as_str() == "cleanup.policy" && !only_compacts(change))
    {
        return confirm_loss(session, [topic.as_str()].into(), "applying retention to it", is_dry_run).await;
    }
    Ok(())
}

/// A topic's default dead-letter topic is deleted with it. Only Vltava flags such a topic as internal.
pub async fn warn_of_dead_letters(session: &Session, topic: &str) {
    let Ok(source) = session.client.topic(topic).await else { return };
    if let Some(name) = operations::names::default_dead_letter_topic(topic, source.id)
        && session.client.topic(name.as_str()).await.is_ok_and(|letters| letters.is_internal)
    {
        session.warn(&format!(
            "deleting topic `{topic}` also deletes its dead letters in `{name}`, unless that is protected"
        ));
    }
}

/// What an internal topic stores.
pub fn state(topic: &str) -> &'static str {
    match topic {
        CONSUMER_OFFSETS => "the groups and their committed offsets",
        TRANSACTION_STATE => "the state of transactions",
        SHARE_GROUP_STATE => "the progress of share groups",
        _ => "the state that the brokers store in it",
    }
}

/// Whether a broker's settings protect this topic as an internal one.
pub async fn is_protected(session: &Session, topic: &str) -> bool {
    let configs = broker_configs(session).await;
    ConfigEntry::value_of(&configs, PROTECTION) == Some("true")
        && (is_internal(topic) || ConfigEntry::value_of(&configs, REGISTRY_TOPIC) == Some(topic))
}

/// Empty for a principal that may not describe the brokers.
async fn broker_configs(session: &Session) -> Vec<ConfigEntry> {
    let cluster = session.with_short_timeout(session.client.describe_cluster()).await.ok();
    let Some(node) = cluster.and_then(|it| Some(it.brokers.iter().find(|it| !it.is_fenced)?.broker.node)) else {
        return Vec::new();
    };
    session
        .with_short_timeout(session.client.configs_from(node, ConfigResource::broker(node)))
        .await
        .unwrap_or_default()
}
