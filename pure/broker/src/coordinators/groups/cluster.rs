//! The group coordinators' view of the metadata image and the broker's settings.

use coordinator::group::cluster::{Cluster, ClusterChange, Topic};
use coordinator::group::{consumer, share, streams};
use metadata::config::{GroupConfig, Settings};
use metadata::{Delta, Image, MetadataVersion, TopicChange};
use std::sync::Arc;
use types::{Instant, PartitionIndex, Text, TopicPartition, Uuid};

/// When this broker learned of each topic that was created while it had coordinators. It is cleared once all are old.
pub(super) type NewTopics = imbl::OrdMap<Uuid, Instant>;

pub(super) struct Snapshot {
    pub image: Arc<Image>,
    pub settings: Arc<Settings>,
    pub has_zookeeper: bool,
    pub new_topics: NewTopics,
}

impl Snapshot {
    fn group_config(&self, group: &str) -> GroupConfig {
        GroupConfig::of(&self.image, &self.settings, &group.into())
    }
}

impl Cluster for Snapshot {
    fn topic(&self, name: &str) -> Option<Topic> {
        self.image.topic_by_name(name).map(|found| topic(found))
    }

    fn topic_by_id(&self, id: Uuid) -> Option<Topic> {
        self.image.topic(id).map(|found| topic(found))
    }

    fn topic_names<'a>(&'a self, first: &'a str) -> Box<dyn Iterator<Item = &'a Text> + 'a> {
        // A pattern such as `.*jobs` must not also subscribe to the dead letters of its topics.
        let names = self.image.topics_from(first).map(|topic| &topic.name);
        Box::new(names.filter(|name| !metadata::dead_letters::is_default_topic(name)))
    }

    fn racks(&self, topic: Uuid, partition: PartitionIndex) -> Vec<Text> {
        let replicas = self.image.partition(TopicPartition { topic, partition }).into_iter().flat_map(|p| &p.replicas);
        replicas.filter_map(|replica| self.image.broker(*replica)?.rack.clone()).collect()
    }

    fn created_at(&self, topic: Uuid) -> Option<Instant> {
        self.new_topics.get(&topic).copied()
    }

    /// The consumers of a mirror run elsewhere, and may return only some time after its promotion.
    fn retains_offsets(&self, topic: &str) -> bool {
        self.image.mirrored_topic(topic).is_some()
    }

    fn has_kafka_brokers(&self) -> bool {
        self.image.kafka_brokers().next().is_some()
    }

    /// A cluster with ZooKeeper comes from Kafka 3 or earlier, whatever `metadata.version` its import was given.
    fn has_offsets_v4(&self) -> bool {
        !self.has_zookeeper && self.image.metadata_version() >= MetadataVersion::KAFKA_4_1
    }

    fn has_safe_queues(&self) -> bool {
        self.image.has_safe_queues()
    }

    fn consumer_config(&self, group: &str) -> consumer::Config {
        let (settings, group) = (&self.settings, self.group_config(group));
        let policy = settings.get(setting!("group.consumer.migration.policy"));
        let allows = |direction: &str| {
            policy
                .is_some_and(|policy| [direction, "bidirectional"].iter().any(|name| policy.eq_ignore_ascii_case(name)))
        };
        consumer::Config {
            session_timeout_ms: ms(group.consumer.session_timeout_ms),
            heartbeat_interval_ms: ms(group.consumer.heartbeat_interval_ms),
            assignment_interval_ms: ms(group.consumer.assignment_interval_ms),
            max_size: usize::try_from(settings.get(setting!("group.consumer.max.size"))).unwrap_or(usize::MAX),
            assignors: settings.consumer_assignors().into_iter().filter_map(consumer::Assignor::named).collect(),
            can_upgrade: allows("upgrade"),
            can_downgrade: allows("downgrade"),
            regex_refresh_interval_ms: settings.get(setting!("group.consumer.regex.refresh.interval.ms")),
        }
    }

    fn share_config(&self, group: &str) -> share::Config {
        let (settings, group) = (&self.settings, self.group_config(group));
        share::Config {
            session_timeout_ms: ms(group.share.session_timeout_ms),
            heartbeat_interval_ms: ms(group.share.heartbeat_interval_ms),
            assignment_interval_ms: ms(group.share.assignment_interval_ms),
            max_size: usize::try_from(settings.get(setting!("group.share.max.size"))).unwrap_or(usize::MAX),
            initialize_retry_interval_ms: ms(settings.get(setting!("group.share.initialize.retry.interval.ms"))),
        }
    }

    fn streams_config(&self, group: &str) -> streams::Config {
        let (settings, group) = (&self.settings, self.group_config(group));
        streams::Config {
            session_timeout_ms: ms(group.streams.session_timeout_ms),
            heartbeat_interval_ms: ms(group.streams.heartbeat_interval_ms),
            assignment_interval_ms: ms(group.streams.assignment_interval_ms),
            initial_rebalance_delay_ms: ms(group.initial_rebalance_delay_ms),
            standby_replicas: group.standby_replicas as usize,
            rack_aware_tags: group.rack_aware_tags.clone(),
            task_offset_interval_ms: ms(group.task_offset_interval_ms),
            acceptable_recovery_lag: group.acceptable_recovery_lag,
            max_size: usize::try_from(settings.get(setting!("group.streams.max.size"))).unwrap_or(usize::MAX),
        }
    }
}

fn ms(value: impl TryInto<i32>) -> i32 {
    value.try_into().unwrap_or(i32::MAX)
}

fn topic(topic: &metadata::Topic) -> Topic {
    Topic { name: topic.name.clone(), id: topic.id, partitions: topic.partition_count() }
}

/// What `delta` changes for groups. Leader and ISR changes do not matter to them.
pub(super) fn change(last: &Image, image: &Image, delta: &Delta) -> ClusterChange {
    let mut change = ClusterChange::default();
    for (id, topic_change) in &delta.topics {
        let is_relevant = match topic_change {
            TopicChange::Created | TopicChange::Deleted(_) => true,
            TopicChange::Changed(partitions) => partitions.iter().any(|partition| {
                let at = TopicPartition { topic: *id, partition: *partition };
                last.partition(at).map(|p| &p.replicas) != image.partition(at).map(|p| &p.replicas)
            }),
        };
        change.topics.extend(image.topic(*id).or(last.topic(*id)).filter(|_| is_relevant).map(|t| t.name.clone()));
        change.has_new_topics |= *topic_change == TopicChange::Created;
    }
    let rack = |image: &Image, broker| image.broker(broker).and_then(|broker| broker.rack.clone());
    change.racks = delta.brokers.iter().any(|broker| rack(last, *broker) != rack(image, *broker));
    change
}
