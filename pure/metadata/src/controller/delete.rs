//! DeleteTopics.

use super::{TopicName, config_changes, repeated};
use crate::api_error::refuse;
use crate::config::{Overrides, Resource, Settings, TopicConfig};
use crate::generated::{Record, RemoveTopicRecord};
use crate::image::{Image, Topic};
use crate::{Refused, default_replication, deletion_protection, registry_topic};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{ErrorCode, TopicId};

type Deleted = Vec<(TopicName, Result<(), Refused>)>;

pub(super) fn delete(image: &Image, settings: &Settings, topics: &[TopicName]) -> (Vec<Record>, Deleted) {
    let named = topics.iter().filter_map(|topic| Some(find(image, topic).ok()?.id));
    let repeated = Repeated { found: repeated(named), requested: repeated(topics.iter()) };
    let mut records = Vec::new();
    let mut seen = BTreeSet::new();
    // Every entry that has both a name and an id, or neither, gets its own error.
    let distinct =
        topics.iter().filter(|requested| is_ambiguous(requested) || seen.insert((&requested.name, requested.id)));
    let results = distinct.map(|requested| {
        let result = decide(image, settings, &repeated, requested).map(|topic| {
            // Vltava removes the configs with the topic. Kafka may not, and would apply them to the next topic of this
            // name.
            let set = image.topic_overrides(&topic.name);
            records.extend(config_changes(&Resource::topic(topic.name.clone()), set, &Overrides::new()));
            records.extend(image.replication().get(topic.id).map(|_| default_replication::record(topic.id, None)));
            records.push(Record::RemoveTopic(RemoveTopicRecord { topic_id: topic.id, ..Default::default() }));
            // No registry writes to a topic that is not compacted, such as one that a client created by accident.
            if registry_topic::is_named(settings, &topic.name)
                && TopicConfig::effective(settings, set).cleanup_policy.compact
            {
                records.push(registry_topic::replacement_record(image));
            }
            TopicName { name: Some(topic.name.clone()), id: topic.id }
        });
        match result {
            Ok(deleted) => (deleted, Ok(())),
            Err(refused) => (requested.clone(), Err(refused)),
        }
    });
    let results = results.collect();
    (records, results)
}

/// Deletes the default dead-letter topics of the deleted topics, unless they are protected. Such a topic holds copies of its source's
/// records and is authorized by the source's name, so it would show them to whoever gets that name next.
pub(super) fn dead_letters(image: &Image, settings: &Settings, deleted: &Deleted) -> Vec<Record> {
    let gone =
        || deleted.iter().filter(|(_, result)| result.is_ok() && image.has_safe_queues()).map(|(topic, _)| topic);
    let ids = BTreeSet::from_iter(gone().map(|topic| topic.id));
    let names = gone().filter_map(|topic| crate::dead_letters::default_topic(topic.name.as_ref()?, topic.id));
    let left = names.filter_map(|name| Some(image.topic_by_name(&name)?.id)).filter(|id| !ids.contains(id));
    delete(image, settings, &Vec::from_iter(left.map(|id| TopicName { name: None, id }))).0
}

/// Duplicates in a request, by resolved topic and by entry, since an entry may match no topic.
struct Repeated<'a> {
    found: BTreeSet<TopicId>,
    requested: BTreeSet<&'a TopicName>,
}

fn decide<'a>(
    image: &'a Image,
    settings: &Settings,
    repeated: &Repeated,
    requested: &TopicName,
) -> Result<&'a Arc<Topic>, Refused> {
    if !settings.get(setting!("delete.topic.enable")) {
        return refuse!(TOPIC_DELETION_DISABLED, "Topic deletion is disabled: delete.topic.enable is false.");
    }
    let topic = match find(image, requested) {
        Err(refused) if is_ambiguous(requested) || !repeated.requested.contains(requested) => return Err(refused),
        found => found.ok(),
    };
    let Some(topic) = topic.filter(|topic| !repeated.found.contains(&topic.id)) else {
        return refuse!(INVALID_REQUEST, "The request contains the topic more than once.");
    };
    deletion_protection::check(image, settings, &topic.name)?;
    Ok(topic)
}

fn is_ambiguous(requested: &TopicName) -> bool {
    requested.name.is_some() != requested.id.is_zero()
}

fn find<'a>(image: &'a Image, requested: &TopicName) -> Result<&'a Arc<Topic>, Refused> {
    match &requested.name {
        Some(_) if !requested.id.is_zero() => {
            refuse!(INVALID_REQUEST, "Identify the topic by name or by id, not both.")
        }
        Some(name) => image.topic_by_name(name).ok_or_else(|| {
            let message = format!("The topic '{name}' does not exist.");
            Refused::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
        }),
        None if requested.id.is_zero() => refuse!(INVALID_REQUEST, "Neither topic name nor id were specified."),
        None => image.topic(requested.id).ok_or_else(|| {
            Refused::new(ErrorCode::UNKNOWN_TOPIC_ID, format!("There is no topic with the id {}.", requested.id))
        }),
    }
}
