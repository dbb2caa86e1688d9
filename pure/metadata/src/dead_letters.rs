//! Default dead-letter topics, which receive the given-up records of share groups that name no topic of their own.
//!
//! Each source topic has one, which all its groups share: `__dlq.TOPIC`, or `__dlq-TOPIC_ID` if that name would be too long.
//! A letter is a copy of its record, so the topic is authorized as its source is (see `Authorizer::decide`). That follows
//! from the name alone, so it holds for a topic that somebody else has created, and after ACLs have changed. Clients see
//! the topic as internal, which keeps it out of pattern subscriptions, mirrors and manifests. Those that ignore that flag
//! find it only by its name.

use crate::config::{Settings, TopicConfig};
use crate::controller::NewTopic;
use crate::{Image, Topic, names};
use types::limits::TOPIC_NAME_BYTES_MAX;
use types::{Text, TopicId};

const BY_NAME: &str = "__dlq.";
const BY_ID: &str = "__dlq-";
/// The topic config that allows dead letters.
pub const OPT_IN: &str = "errors.deadletterqueue.group.enable";
/// More than the headers that a letter adds to its record, with the longest group id.
const HEADER_BYTES_MAX: i32 = 64 << 10;

/// What the name of a default dead-letter topic says about its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// `None` unless this is the name of a default dead-letter topic.
#[must_use]
pub fn source(topic: &str) -> Option<Source<'_>> {
    let by_id = || topic.strip_prefix(BY_ID).and_then(TopicId::parse).map(Source::Id);
    topic.strip_prefix(BY_NAME).map(Source::Name).or_else(by_id)
}

#[must_use]
pub fn is_default_topic(topic: &str) -> bool {
    source(topic).is_some()
}

/// The default dead-letter topic of a source. Internal topics have none. Nor do these topics themselves, whose records are
/// set aside already.
#[must_use]
pub fn default_topic(source: &str, id: TopicId) -> Option<Text> {
    if names::is_internal(source) || is_default_topic(source) {
        return None;
    }
    let fits = BY_NAME.len() + source.len() <= TOPIC_NAME_BYTES_MAX;
    Some(Text::from(if fits { format!("{BY_NAME}{source}") } else { format!("{BY_ID}{id}") }))
}

/// A topic that accepts every record of its source, and keeps it at least as long.
#[must_use]
pub fn new_topic(image: &Image, settings: &Settings, name: &Text, source: &Topic) -> NewTopic {
    let of_source = TopicConfig::effective(settings, image.topic_overrides(&source.name));
    let default_ms = TopicConfig::effective(settings, image.topic_overrides(name)).retention_ms;
    let mut configs = vec![
        (OPT_IN, "true".to_owned()),
        ("cleanup.policy", "delete".to_owned()),
        ("message.timestamp.type", "CreateTime".to_owned()),
        ("max.message.bytes", of_source.max_message_bytes.saturating_add(HEADER_BYTES_MAX).to_string()),
    ];
    if default_ms >= 0 && !(0..=default_ms).contains(&of_source.retention_ms) {
        configs.push(("retention.ms", of_source.retention_ms.to_string()));
    }
    let configs = configs.into_iter().map(|(name, value)| (Text::from_static(name), Some(Text::from(value))));
    NewTopic {
        name: name.clone(),
        partitions: 1,
        replication_factor: -1,
        configs: configs.collect(),
        ..NewTopic::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_is_valid_and_leads_back_to_its_source() {
        let id = types::Uuid([7; 16]);
        for length in [1, 243, 244, TOPIC_NAME_BYTES_MAX] {
            let name = "j".repeat(length);
            let topic = default_topic(&name, id).unwrap();
            assert!(names::validate_topic(&topic).is_ok(), "{topic}");
            assert_eq!(source(&topic), Some(if length <= 243 { Source::Name(&name) } else { Source::Id(id) }));
            assert_eq!(default_topic(&topic, id), None);
        }
        assert_eq!(default_topic(names::CONSUMER_OFFSETS, id), None);
        assert_eq!(["dlq.jobs", "__dlq", "__dlq-jobs"].map(source), [None; 3]);
    }
}
