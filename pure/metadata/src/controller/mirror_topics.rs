//! Creates a link's topics, follows their partitions and settings, and keeps everyone else from changing those.

use super::{NewPartitions, NewTopic, config_changes, partitions, topics};
use crate::api_error::refuse;
use crate::config::{self, Overrides, Resource, ResourceKind, Settings};
use crate::default_replication::{self, MINIMUM};
use crate::mirror::{DIVERGED, Link, MirroredTopic, Phase, SourceTopic, stop_record, topic_record};
use crate::{Image, Record, Refused, Topic, registry_topic, remote_storage};
use types::{PartitionIndex, Rng, Text, Timestamp, TopicPartition};

/// Bounds one decision. The link repeats its request for the other topics.
const RECORDS_MAX: usize = 10_000;

/// Creates and updates the local copies of a link's source topics.
pub(super) struct Sync<'a> {
    /// With the changes so far.
    image: Image,
    settings: &'a Settings,
    link: &'a Link,
    now: Timestamp,
    /// The phase of new topics.
    phase: Phase,
    /// The adopted topics start stopped.
    are_diverged: bool,
}

impl<'a> Sync<'a> {
    pub fn new(image: &Image, settings: &'a Settings, link: &'a Link, now: Timestamp, are_diverged: bool) -> Sync<'a> {
        let has = |phase| image.link_topics(&link.name).any(|(_, topic)| topic.phase == phase);
        // A promotion of all topics includes those that appear meanwhile.
        let phase = if has(Phase::Finishing) && !has(Phase::Mirroring) { Phase::Finishing } else { Phase::Mirroring };
        Sync { image: image.clone(), settings, link, now, phase, are_diverged }
    }

    pub fn run(mut self, sources: &[SourceTopic], rng: &mut Rng, failures: &mut Vec<(Text, String)>) -> Vec<Record> {
        let mut records = Vec::new();
        for source in sources {
            match self.topic(source, rng) {
                Ok(changes) => {
                    super::replay(&mut self.image, &changes);
                    records.extend(changes);
                }
                Err(refused) => failures.push((source.name.clone(), refused.message)),
            }
            if records.len() >= RECORDS_MAX {
                break;
            }
        }
        records
    }

    fn topic(&self, source: &SourceTopic, rng: &mut Rng) -> Result<Vec<Record>, Refused> {
        let (name, link) = (&source.name, self.link);
        if !link.spec.selects_topic(name) || registry_topic::is_named(self.settings, name) {
            return refuse!(INVALID_REQUEST, "it cannot be mirrored: exclude it from the link");
        }
        let (existing, entry) = (self.image.topic_by_name(name), self.image.mirrored_topic(name));
        let phase = match entry {
            None => self.phase,
            Some(entry) if entry.link == link.name && entry.phase.is_copying() => entry.phase,
            Some(entry) => {
                return refuse!(
                    INVALID_REQUEST,
                    "it belongs to link {}: remove that link, or exclude the topic",
                    entry.link
                );
            }
        };
        let (id, mut records) = match existing {
            Some(topic) if entry.is_some_and(|entry| entry.id == topic.id) => return self.follow(topic, source, rng),
            Some(topic) if source.adopts && link.spec.is_reverse => (topic.id, self.follow(topic, source, rng)?),
            Some(_) => {
                return refuse!(TOPIC_ALREADY_EXISTS, "it already exists here: delete it, or exclude it from the link");
            }
            None => {
                let unreserved = entry.map(|_| super::after(&self.image, &[topic_record(name, None)]));
                let image = unreserved.as_ref().unwrap_or(&self.image);
                let (records, mut created) = topics::create(image, self.settings, None, &[self.new_topic(source)], rng);
                (created.remove(0).1?.id, records)
            }
        };
        let entry = MirroredTopic { link: link.name.clone(), id, source_id: source.id, since: self.now, phase };
        // First, so that the topic is never writable.
        records.insert(0, topic_record(name, Some(&entry)));
        if let Some(topic) = existing.filter(|_| self.are_diverged) {
            let indexes = (0..topic.partition_count().max(source.partitions)).map(PartitionIndex);
            records.splice(
                ..0,
                indexes.map(|partition| stop_record(TopicPartition { topic: id, partition }, Some(DIVERGED))),
            );
        }
        Ok(records)
    }

    fn new_topic(&self, source: &SourceTopic) -> NewTopic {
        let brokers = i16::try_from(self.image.brokers().count()).unwrap_or(i16::MAX);
        let default = default_replication::factor(&self.image, self.settings);
        let replication_factor =
            self.link.spec.replication_factor.unwrap_or(source.replication_factor.min(brokers).max(default));
        let mut configs = self.controlled(source);
        // With fewer replicas than in the source, one must still be able to fail.
        let affordable = i64::from(replication_factor) - i64::from(replication_factor < source.replication_factor);
        let minimum = source.configs.get(MINIMUM).and_then(|it| it.parse().ok()).unwrap_or(1).min(affordable);
        if minimum > self.settings.get(setting!(MINIMUM)) {
            configs.entry(MINIMUM.into()).or_insert(minimum.to_string().into());
        }
        let configs = configs.into_iter().map(|(name, value)| (name, Some(value))).collect();
        let is_default = self.link.spec.replication_factor.is_none() && replication_factor == default;
        NewTopic {
            name: source.name.clone(),
            partitions: source.partitions,
            replication_factor: if is_default { -1 } else { replication_factor },
            configs,
            ..NewTopic::default()
        }
    }

    fn controlled(&self, source: &SourceTopic) -> Overrides {
        source.configs.clone().into_iter().filter(|(name, _)| self.link.spec.controls(name)).collect()
    }

    fn follow(&self, topic: &Topic, source: &SourceTopic, rng: &mut Rng) -> Result<Vec<Record>, Refused> {
        let resource = Resource::topic(topic.name.clone());
        let current = self.image.topic_overrides(&topic.name);
        let mut next = current.clone();
        next.retain(|name, _| !self.link.spec.controls(name));
        next.extend(self.controlled(source));
        config::validate(self.settings, &resource, &next)?;
        remote_storage::check_change(self.settings, None, &resource, current, &next)?;
        let mut records = config_changes(&resource, current, &next);
        if source.partitions > topic.partition_count() {
            let request = NewPartitions { topic: topic.name.clone(), count: source.partitions, assignments: None };
            records.extend(partitions::add(&self.image, &request, rng)?);
        }
        Ok(records)
    }
}

/// Refuses a client's change of a setting that the link would revert.
pub(super) fn check_configs(
    image: &Image,
    resource: &Resource,
    current: &Overrides,
    next: &Overrides,
) -> Result<(), Refused> {
    let topic = image.topic_by_name(&resource.name).filter(|_| resource.kind == ResourceKind::Topic);
    let Some(link) = topic.and_then(|topic| image.link(&image.read_only_mirror(topic.id)?.1.link)) else {
        return Ok(());
    };
    let mut changed = current.keys().chain(next.keys()).filter(|name| current.get(*name) != next.get(*name));
    let is_kept = |name: &str| link.spec.keeps_history() && name.starts_with("retention.");
    changed.find(|name| link.spec.controls(name) && !is_kept(name)).map_or(Ok(()), |name| {
        refuse!(
            POLICY_VIOLATION,
            "Topic {} is a mirror: change {name} in the source, or with `vltava mirror alter {} --topic-config`.",
            resource.name,
            link.name
        )
    })
}
