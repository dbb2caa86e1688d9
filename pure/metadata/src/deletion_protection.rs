//! Decides which topics must not be deleted, and which must get neither more partitions nor a retention.
//!
//! The controller checks every deletion. A broker also checks internal topics before it forwards a request, because the
//! controller may lack the broker's static settings, or run a release without them.

use crate::api_error::refuse;
use crate::config::{Overrides, Settings, Source, TopicConfig};
use crate::remote_storage::is_true;
use crate::{Image, Refused, names, registry_topic};
use types::Text;

pub const TOPIC_SETTING: &str = "vltava.deletion.protection";
/// Covers the topics of the coordinators and of the schema registry.
pub const BROKER_SETTING: &str = "vltava.internal.topics.deletion.protection";

/// Whether the topic is that of a coordinator or of the schema registry.
#[must_use]
pub fn is_internal(settings: &Settings, topic: &str) -> bool {
    names::is_internal(topic) || registry_topic::is_named(settings, topic)
}

/// Fails if either setting protects the topic.
pub fn check(image: &Image, settings: &Settings, topic: &Text) -> Result<(), Refused> {
    check_internal(settings, topic)?;
    if image.topic_overrides(topic).get(TOPIC_SETTING).is_some_and(|value| is_true(value)) {
        return refuse!(
            TOPIC_DELETION_DISABLED,
            "Topic '{topic}' is protected by {TOPIC_SETTING}. To delete it, first run `vltava topic alter {topic} --config \
             {TOPIC_SETTING}=false`."
        );
    }
    Ok(())
}

/// Fails if this node's settings protect the topic.
pub fn check_internal(settings: &Settings, topic: &str) -> Result<(), Refused> {
    let Some((origin, remedy)) = protection(settings, topic) else { return Ok(()) };
    refuse!(TOPIC_DELETION_DISABLED, "Topic '{topic}' is protected by {origin}. To delete it, first {remedy}.")
}

/// Groups and transactional ids are mapped to partitions by their hash, and the registry reads only one partition.
pub(crate) fn check_added_partitions(settings: &Settings, topic: &str) -> Result<(), Refused> {
    let Some((origin, remedy)) = protection(settings, topic) else { return Ok(()) };
    refuse!(
        POLICY_VIOLATION,
        "Topic '{topic}' is protected by {origin}: with more partitions, the state in it would be lost. To add them anyway, first \
         {remedy}."
    )
}

/// Fails if a change of its configs would let retention delete the records of a protected internal topic.
pub(crate) fn check_retention(
    settings: &Settings,
    topic: &str,
    current: &Overrides,
    next: &Overrides,
) -> Result<(), Refused> {
    let expires = |set| {
        let config = TopicConfig::effective(settings, set);
        config.cleanup_policy.delete && (config.retention_ms >= 0 || config.retention_bytes >= 0)
    };
    let Some((origin, remedy)) = protection(settings, topic).filter(|_| expires(next) && !expires(current)) else {
        return Ok(());
    };
    refuse!(
        POLICY_VIOLATION,
        "Topic '{topic}' is protected by {origin}: retention would delete the state in it. To allow that, first {remedy}."
    )
}

/// The setting that protects an internal topic, and how to lift it.
fn protection(settings: &Settings, topic: &str) -> Option<(String, String)> {
    if !is_internal(settings, topic) || !settings.protects_internal_topics() {
        return None;
    }
    let (node, source) = (settings.node_id(), settings.source(BROKER_SETTING));
    let broker = if source == Source::DynamicBroker { node.to_string() } else { "default".to_owned() };
    let origin =
        if source == Source::StaticBroker { format!(" in the configuration of node {node}") } else { String::new() };
    Some((
        format!("{BROKER_SETTING}{origin}"),
        format!("run `vltava config alter --broker {broker} {BROKER_SETTING}=false`"),
    ))
}

impl Settings {
    #[must_use]
    pub fn protects_internal_topics(&self) -> bool {
        self.get(setting!(BROKER_SETTING))
    }
}

/// AlterConfigs removes the configs that it does not list, so a tool that changes another one would lift the protection.
pub(crate) fn keep_unless_listed(current: &Overrides, next: &mut Overrides) {
    for name in [TOPIC_SETTING, BROKER_SETTING] {
        if let Some(value) = current.get(name).filter(|value| is_true(value)) {
            next.entry(Text::from_static(name)).or_insert_with(|| value.clone());
        }
    }
}
