//! Warns, and asks on a terminal, before a command removes the records of an internal topic or the schema registry's.

use operations::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE, is_internal};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::session::Session;
use vltava_client::{Config, ConfigChange, Resource, Text};

/// The default of Vltava's registry and of others.
const SCHEMAS: &str = "_schemas";

/// Call this before the first change, so that cancelling leaves every topic as it was. `doing` is as "deleting it".
pub async fn confirm_loss(
    session: &Session,
    topics: BTreeSet<&str>,
    doing: &str,
    is_dry_run: bool,
) -> Result<(), CliError> {
    let (registry, mut has_warned) = (registry_topic(session).await, false);
    for name in topics {
        let (role, state) = if name == SCHEMAS || registry.as_deref() == Some(name) {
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
    resource: &Resource,
    changes: &[(Text, ConfigChange)],
    is_dry_run: bool,
) -> Result<(), CliError> {
    let only_compacts =
        |change: &ConfigChange| matches!(change, ConfigChange::Set(policy) if policy.trim() == "compact");
    if let Resource::Topic(topic) = resource
        && changes.iter().any(|(name, change)| name.as_str() == "cleanup.policy" && !only_compacts(change))
    {
        return confirm_loss(session, [topic.as_str()].into(), "applying retention to it", is_dry_run).await;
    }
    Ok(())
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

/// `None` on Kafka, and for a principal that may not describe the brokers.
async fn registry_topic(session: &Session) -> Option<String> {
    let cluster = session.with_short_timeout(session.client.describe_cluster()).await.ok()?;
    let node = cluster.brokers.iter().find(|it| !it.is_fenced)?.broker.node;
    let configs = session.client.configs_from(node, Resource::broker(node));
    let configs = session.with_short_timeout(configs).await.ok()?;
    Config::value_of(&configs, "vltava.schema.registry.topic").map(str::to_owned)
}
