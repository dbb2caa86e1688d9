//! CreateTopics and automatic topic creation.

use super::{
    CreatedTopic, NewTopic, adoption, config_changes, default_replication, internal_replication, min_isr, repeated,
};
use crate::api_error::refuse;
use crate::config::{Overrides, REMOTE_TOPIC_ID, Resource, Setting, Settings, replace, topic_entries};
use crate::default_replication::{MINIMUM, REPLICAS, factor};
use crate::footprint::Room;
use crate::generated::{Record, TopicRecord};
use crate::image::{Image, Partition};
use crate::names::{self, collision_key};
use crate::placement::{Placer, new_partition};
use crate::snapshot::partition_record;
use crate::{KafkaRelease, Refused, racks, registry_topic, remote_storage};
use std::collections::{BTreeMap, BTreeSet};
use types::limits::{PARTITIONS_PER_TOPIC_MAX, TOPICS_PER_REQUEST_MAX};
use types::{ErrorCode, NodeId, PartitionIndex, Rng, Text, TopicId};

type Created = Vec<(Text, Result<CreatedTopic, Refused>)>;

pub(super) fn create(
    image: &Image,
    settings: &Settings,
    kafka: Option<KafkaRelease>,
    topics: &[NewTopic],
    rng: &mut Rng,
) -> (Vec<Record>, Created) {
    let mut batch = Batch {
        image,
        settings,
        kafka,
        repeated: repeated(topics.iter().map(|topic| &topic.name)),
        taken: BTreeMap::new(),
        ids: BTreeSet::new(),
        budget: PartitionBudget::new(image),
        placer: Placer::new(image),
        records: Vec::new(),
    };
    let mut seen = BTreeSet::new();
    let mut created = Created::new();
    for topic in topics.iter().filter(|topic| seen.insert(&topic.name)) {
        let result = if topics.len() > TOPICS_PER_REQUEST_MAX {
            refuse!(POLICY_VIOLATION, "A request may contain at most {TOPICS_PER_REQUEST_MAX} topics.")
        } else {
            batch.add(topic, rng)
        };
        created.push((topic.name.clone(), result));
    }
    (batch.records, created)
}

/// An internal topic gets its configured replication factor, capped at the number of registered or expected brokers: a
/// single node must work without configuration, and three nodes that are still starting must not create it with one
/// replica. As in Kafka, fenced brokers get replicas too, or one dead node would keep groups and transactions from starting.
#[must_use]
pub fn auto(image: &Image, settings: &Settings, name: &Text, voters: usize) -> NewTopic {
    let defaults = NewTopic { name: name.clone(), partitions: -1, replication_factor: -1, ..NewTopic::default() };
    let Some(spec) = internal(settings, name) else {
        // As in Kafka, what is set on the requesting broker overrides the controller's defaults.
        let explicit = |setting: Setting<i64>| if settings.has(setting) { settings.get(setting) } else { -1 };
        return NewTopic {
            partitions: i32::try_from(explicit(setting!("num.partitions"))).expect("an INT configuration"),
            replication_factor: i16::try_from(explicit(setting!("default.replication.factor"))).unwrap_or(i16::MAX),
            ..defaults
        };
    };
    types::mark!("internal-topic-beside-fenced-broker", image.brokers().any(|broker| broker.fenced));
    let brokers = i64::try_from(image.brokers().count().max(voters)).unwrap_or(i64::MAX).max(1);
    let replicas = settings.get(spec.replication_factor).min(brokers);
    NewTopic {
        partitions: i32::try_from(settings.get(spec.partitions)).expect("an INT configuration"),
        replication_factor: i16::try_from(replicas).expect("a SHORT configuration"),
        configs: spec.configs.into_iter().map(|(name, value)| (Text::from_static(name), Some(value))).collect(),
        ..defaults
    }
}

/// The specification of an internal topic.
struct Internal {
    partitions: Setting<i64>,
    replication_factor: Setting<i64>,
    configs: Vec<(&'static str, Text)>,
}

fn internal(settings: &Settings, name: &Text) -> Option<Internal> {
    let number = |setting: Setting<i64>| Text::from(settings.get(setting).to_string());
    // Kafka allows smaller segments here than for other topics; our own must pass the same validation.
    let segment_bytes = |setting: Setting<i64>| Text::from(settings.get(setting).max(1 << 20).to_string());
    let codec = |setting: Setting<i64>| {
        Text::from_static(match settings.get(setting) {
            1 => "gzip",
            2 => "snappy",
            3 => "lz4",
            4 => "zstd",
            _ => "producer",
        })
    };
    if *name == names::CONSUMER_OFFSETS {
        return Some(Internal {
            partitions: setting!("offsets.topic.num.partitions"),
            replication_factor: setting!("offsets.topic.replication.factor"),
            configs: vec![
                ("cleanup.policy", Text::from_static("compact")),
                ("compression.type", codec(setting!("offsets.topic.compression.codec"))),
                ("segment.bytes", segment_bytes(setting!("offsets.topic.segment.bytes"))),
            ],
        });
    }
    if *name == names::TRANSACTION_STATE {
        return Some(Internal {
            partitions: setting!("transaction.state.log.num.partitions"),
            replication_factor: setting!("transaction.state.log.replication.factor"),
            configs: vec![
                ("cleanup.policy", Text::from_static("compact")),
                ("compression.type", Text::from_static("uncompressed")),
                ("segment.bytes", segment_bytes(setting!("transaction.state.log.segment.bytes"))),
                ("unclean.leader.election.enable", Text::from_static("false")),
                ("min.insync.replicas", number(setting!("transaction.state.log.min.isr"))),
            ],
        });
    }
    if *name == names::SHARE_GROUP_STATE {
        // Not compacted: the share coordinator deletes the records that its snapshots supersede.
        return Some(Internal {
            partitions: setting!("share.coordinator.state.topic.num.partitions"),
            replication_factor: setting!("share.coordinator.state.topic.replication.factor"),
            configs: vec![
                ("cleanup.policy", Text::from_static("delete")),
                ("compression.type", codec(setting!("share.coordinator.state.topic.compression.codec"))),
                ("segment.bytes", segment_bytes(setting!("share.coordinator.state.topic.segment.bytes"))),
                ("min.insync.replicas", number(setting!("share.coordinator.state.topic.min.isr"))),
                ("retention.ms", Text::from_static("-1")),
                // A broker-wide size limit would delete state that is in use.
                ("retention.bytes", Text::from_static("-1")),
            ],
        });
    }
    None
}

/// The configs of a new topic. The last value of a duplicate name wins.
fn given_configs(topic: &NewTopic) -> Result<Vec<(Text, Option<Text>)>, Refused> {
    let mut given = BTreeMap::new();
    for (name, value) in &topic.configs {
        if value.is_none() {
            return refuse!(INVALID_CONFIG, "Null value not supported for topic configs: {name}");
        }
        given.insert(name.clone(), value.clone());
    }
    Ok(given.into_iter().collect())
}

/// Creates the topics of one request, each taking the earlier ones into account.
struct Batch<'a> {
    image: &'a Image,
    settings: &'a Settings,
    kafka: Option<KafkaRelease>,
    repeated: BTreeSet<&'a Text>,
    /// The topics that this request creates, by their collision keys.
    taken: BTreeMap<Text, Text>,
    ids: BTreeSet<TopicId>,
    budget: PartitionBudget,
    placer: Placer<'a>,
    records: Vec<Record>,
}

impl Batch<'_> {
    fn add(&mut self, topic: &NewTopic, rng: &mut Rng) -> Result<CreatedTopic, Refused> {
        if self.repeated.contains(&topic.name) {
            return refuse!(INVALID_REQUEST, "Duplicate topic name.");
        }
        self.check_name(&topic.name)?;
        let resource = Resource::topic(topic.name.detached());
        let mut given = given_configs(topic)?;
        let adopted_id = given.extract_if(.., |(name, _)| *name == REMOTE_TOPIC_ID).find_map(|(_, id)| id);
        let adopted_id = adopted_id.map(|id| self.given_id(&id)).transpose()?;
        let set = replace(self.settings, &resource, &given)?;
        if adopted_id.is_some() {
            adoption::check_cluster(self.image, self.settings, self.kafka)?;
            adoption::check_topic(self.settings, &topic.name, &set)?;
        }
        let configs = config_changes(&resource, &Overrides::new(), &set);
        self.kafka.map_or(Ok(()), |kafka| kafka.check_configs(&resource, &Overrides::new(), &set))?;
        remote_storage::check_change(self.settings, self.kafka, &resource, &Overrides::new(), &set)?;
        let rack = racks::leader_rack(&set);
        let mut partitions =
            if topic.assignments.is_empty() { self.automatic(topic, rack, rng)? } else { self.manual(topic, rack)? };
        if !names::is_internal(&topic.name) && !registry_topic::is_named(self.settings, &topic.name) {
            self.budget.memory.take(&partitions)?;
        }
        if adopted_id.is_some() {
            partitions.iter_mut().for_each(adoption::begin_recovery);
        }
        let replicas = partitions.first().map_or(0, |partition| partition.replicas.len());
        let id = adopted_id.unwrap_or_else(|| self.new_id(rng));
        let is_chosen = topic.replication_factor != -1
            || !topic.assignments.is_empty()
            || self.settings.has(setting!("default.replication.factor"));
        let replication = default_replication::on_create(self.image, id, replicas, is_chosen);
        let implies_minimum = replication.is_some()
            && replicas >= REPLICAS
            && !set.contains_key(MINIMUM)
            && !min_isr::is_explicit(self.image, self.settings);
        let created = CreatedTopic {
            id,
            partitions: i32::try_from(partitions.len()).expect("at most PARTITIONS_PER_TOPIC_MAX"),
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            configs: topic_entries(self.settings, &set, implies_minimum),
        };
        let head = TopicRecord { name: resource.name.clone(), topic_id: created.id, ..Default::default() };
        if adopted_id.is_some() && registry_topic::is_named(self.settings, &topic.name) {
            self.records.push(registry_topic::replacement_record(self.image));
        }
        self.records.push(Record::Topic(head));
        self.records.extend(configs);
        let numbered = (0..).zip(&partitions);
        self.records.extend(numbered.map(|(index, partition)| partition_record(created.id, index, partition)));
        self.records.extend(replication);
        self.records.extend(internal_replication::on_create(
            self.image,
            self.settings,
            &topic.name,
            created.id,
            replicas,
        ));
        self.taken.extend(collision_key(&topic.name).map(|key| (key, topic.name.clone())));
        self.ids.insert(created.id);
        Ok(created)
    }

    fn check_name(&self, name: &Text) -> Result<(), Refused> {
        if *name == names::CLUSTER_METADATA {
            return refuse!(INVALID_REQUEST, "Creation of internal topic {name} is prohibited.");
        }
        names::validate_topic(name)?;
        if self.image.topic_by_name(name).is_some() {
            return refuse!(TOPIC_ALREADY_EXISTS, "Topic '{name}' already exists.");
        }
        if let Some(mirror) = self.image.mirrored_topic(name).filter(|mirror| mirror.phase.is_copying()) {
            return refuse!(
                TOPIC_ALREADY_EXISTS,
                "Topic '{name}' is reserved: link {} will copy it again.",
                mirror.link
            );
        }
        let taken = || self.taken.get(&collision_key(name)?);
        if let Some(existing) = self.image.colliding_topic(name).or_else(taken) {
            return refuse!(INVALID_TOPIC_EXCEPTION, "Topic '{name}' collides with existing topic: {existing}");
        }
        Ok(())
    }

    fn given_id(&self, text: &str) -> Result<TopicId, Refused> {
        match adoption::parse_id(text)? {
            id if self.is_unused(id) => Ok(id),
            id => refuse!(INVALID_CONFIG, "{REMOTE_TOPIC_ID}: another topic has the id {id}."),
        }
    }

    fn new_id(&self, rng: &mut Rng) -> TopicId {
        loop {
            let id = TopicId::random(rng);
            if self.is_unused(id) {
                return id;
            }
        }
    }

    fn is_unused(&self, id: TopicId) -> bool {
        self.image.topic(id).is_none() && !self.ids.contains(&id)
    }

    fn automatic(
        &mut self,
        topic: &NewTopic,
        leader_rack: Option<&str>,
        rng: &mut Rng,
    ) -> Result<Vec<Partition>, Refused> {
        let replication_factor = match topic.replication_factor {
            -1 => factor(self.image, self.settings),
            given if given > 0 => given,
            _ => {
                let message = "The replication factor must be positive, or -1 for the default.";
                return Err(Refused::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
            }
        };
        let count = match topic.partitions {
            -1 => i32::try_from(self.settings.get(setting!("num.partitions"))).expect("an INT configuration"),
            given if given > 0 => given,
            _ => return refuse!(INVALID_PARTITIONS, "The partition count must be positive, or -1 for the default."),
        };
        self.budget.take(count, count)?;
        let placed = self.placer.place(count, replication_factor, topic.living_only, leader_rack, rng)?;
        let partitions = placed.into_iter().map(|replicas| new_partition(self.image, replicas, leader_rack));
        Ok(partitions.map(|partition| partition.expect("each is assigned a live broker")).collect())
    }

    fn manual(&mut self, topic: &NewTopic, leader_rack: Option<&str>) -> Result<Vec<Partition>, Refused> {
        if topic.replication_factor != -1 {
            return refuse!(INVALID_REQUEST, "With a replica assignment, replication factor must be -1.");
        }
        if topic.partitions != -1 {
            return refuse!(INVALID_REQUEST, "With a replica assignment, numPartitions must be -1.");
        }
        let mut assigned: BTreeMap<PartitionIndex, Partition> = BTreeMap::new();
        let mut replicas_of_first = None;
        for (index, replicas) in &topic.assignments {
            let replicas_expected = *replicas_of_first.get_or_insert(replicas.len());
            let partition = assign(self.image, *index, replicas, replicas_expected, leader_rack)?;
            if assigned.insert(*index, partition).is_some() {
                return refuse!(INVALID_REPLICA_ASSIGNMENT, "The assignment repeats partition {index}");
            }
        }
        let count = i32::try_from(assigned.len()).unwrap_or(i32::MAX);
        self.budget.take(count, count)?;
        if !assigned.keys().map(|index| index.0).eq(0..count) {
            return refuse!(INVALID_REPLICA_ASSIGNMENT, "Partitions must be numbered from 0, without gaps.");
        }
        Ok(assigned.into_values().collect())
    }
}

/// How many more partitions a request may create. An excess is rejected before memory is allocated for it.
pub(super) struct PartitionBudget {
    left: i32,
    pub memory: Room,
}

impl PartitionBudget {
    pub(super) fn new(image: &Image) -> PartitionBudget {
        PartitionBudget { left: PARTITIONS_PER_TOPIC_MAX, memory: Room::of(image) }
    }

    /// Reserves `added` partitions for a topic that will have `total`.
    pub(super) fn take(&mut self, total: i32, added: i32) -> Result<(), Refused> {
        if total > PARTITIONS_PER_TOPIC_MAX {
            let message =
                format!("A topic may have at most {PARTITIONS_PER_TOPIC_MAX} partitions, but {total} were requested.");
            return Err(Refused::new(ErrorCode::INVALID_PARTITIONS, message));
        }
        if added > self.left {
            return refuse!(POLICY_VIOLATION, "A request may create at most {PARTITIONS_PER_TOPIC_MAX} partitions.");
        }
        self.left -= added;
        Ok(())
    }
}

/// Builds a partition from a manual assignment.
pub(super) fn assign(
    image: &Image,
    index: PartitionIndex,
    replicas: &[NodeId],
    replicas_expected: usize,
    leader_rack: Option<&str>,
) -> Result<Partition, Refused> {
    let wrong = |message: String| Err(Refused::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
    check_replicas(image, replicas)?;
    if replicas.len() != replicas_expected {
        let count = replicas.len();
        return wrong(format!(
            "The assignment gives a partition {count} replica(s), but the others have {replicas_expected}."
        ));
    }
    new_partition(image, replicas.to_vec(), leader_rack).ok_or_else(|| {
        let message = format!("Every broker assigned to partition {index} is fenced or shutting down.");
        Refused::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message)
    })
}

/// Validates the replica list of one partition.
pub(super) fn check_replicas(image: &Image, replicas: &[NodeId]) -> Result<(), Refused> {
    let wrong = |message: String| Err(Refused::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
    if replicas.is_empty() {
        return wrong("The assignment gives a partition no replicas.".to_owned());
    }
    let mut seen = BTreeSet::new();
    for replica in replicas {
        if !seen.insert(*replica) {
            return wrong(format!("The assignment lists broker {replica} twice for one partition."));
        }
        if image.broker(*replica).is_none() {
            return wrong(format!("The assignment names broker {replica}, which is not registered."));
        }
    }
    Ok(())
}
