//! The metadata image: topics, partitions, brokers, configs and features as of one offset of the metadata log.
//!
//! A persistent structure: clones share their data, so each shard keeps its image while the next one is built. It
//! changes only by replaying records.

mod broker;
mod broker_index;
mod directories;
mod replay;
#[cfg(test)]
mod tests;
mod topic;

pub use broker::{Broker, Endpoint};
pub use replay::Inconsistent;
pub(crate) use topic::LEADER_STAYS;
pub use topic::{GIVEN_UP, LOST, MISSING, Partition, Topic};

use crate::acl::AclIndex;
use crate::condition::Conditions;
use crate::config::{Overrides, Resource, ResourceKind};
use crate::default_replication;
use crate::generated::{Record, RegisterControllerRecord, ZkMigrationStateRecord};
use crate::mirror::Mirrors;
use crate::names::collision_key;
use crate::quotas::Quotas;
use crate::users::Users;
use broker_index::BrokerIndex;
use imbl::OrdMap;
use std::ops::Bound;
use std::sync::Arc;
use types::{NodeId, PartitionIndex, ProducerId, Text, TopicId, TopicPartition};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Image {
    /// The offset of the last applied record, set when the image is published to the shards.
    pub offset: i64,
    topics: OrdMap<TopicId, Arc<Topic>>,
    names: OrdMap<Text, TopicId>,
    /// Topic names by collision key.
    collisions: OrdMap<Text, Text>,
    configs: OrdMap<Resource, Arc<Overrides>>,
    brokers: OrdMap<NodeId, Arc<Broker>>,
    features: OrdMap<Text, i16>,
    next_producer_id: ProducerId,
    rules: AclIndex,
    users: Users,
    quotas: Quotas,
    controllers: OrdMap<NodeId, Arc<RegisterControllerRecord>>,
    /// Kept only for Kafka.
    zookeeper_migration: Option<ZkMigrationStateRecord>,
    /// The records of an open metadata transaction (KIP-868), which are invisible until it ends.
    open_transaction: Option<Arc<Vec<Record>>>,
    /// The number of partitions that each node leads, derived from the topics. Zero counts are omitted.
    leaderships: OrdMap<NodeId, usize>,
    partition_count: usize,
    by_broker: BrokerIndex,
    /// Derived from the configs.
    conditions: Conditions,
    /// Derived from the configs.
    mirrors: Mirrors,
    /// Stored as configs, but not kept in `configs`.
    replication: default_replication::States,
}

impl Image {
    #[must_use]
    pub fn topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    #[must_use]
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(self.names.get(name)?)
    }

    /// All topics, by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.names.values().filter_map(|id| self.topics.get(id))
    }

    /// By id, every topic with a replica on this broker, and possibly others.
    pub(crate) fn topics_of(&self, broker: NodeId) -> impl Iterator<Item = &Arc<Topic>> {
        self.by_broker.topics_of(broker).filter_map(|id| self.topics.get(&id))
    }

    /// Topics whose names come at or after `name`.
    pub fn topics_from(&self, name: &str) -> impl Iterator<Item = &Arc<Topic>> {
        self.names.range::<_, str>((Bound::Included(name), Bound::Unbounded)).filter_map(|(_, id)| self.topics.get(id))
    }

    #[must_use]
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    #[must_use]
    pub fn leaderless_count(&self) -> usize {
        self.partition_count - self.leaderships.values().sum::<usize>()
    }

    /// How many partitions a node leads.
    #[must_use]
    pub fn leaderships(&self, node: NodeId) -> usize {
        self.leaderships.get(&node).copied().unwrap_or(0)
    }

    /// Partitions with a reassignment in progress.
    pub fn reassigning(&self) -> impl Iterator<Item = (&Arc<Topic>, PartitionIndex, &Partition)> {
        self.topics().flat_map(|topic| {
            let numbered = (0..).map(PartitionIndex).zip(topic.partitions.iter().map(AsRef::as_ref));
            numbered
                .filter(|(_, partition): &(_, &Partition)| partition.is_reassigning())
                .map(move |(index, partition)| (topic, index, partition))
        })
    }

    #[must_use]
    pub fn partition(&self, of: TopicPartition) -> Option<&Partition> {
        self.topic(of.topic)?.partition(of.partition)
    }

    /// The topic whose metric name collides with that of `name`, if any.
    #[must_use]
    pub fn colliding_topic(&self, name: &str) -> Option<&Text> {
        self.collisions.get(&collision_key(name)?)
    }

    /// The dynamic configs of a resource.
    #[must_use]
    pub fn overrides(&self, resource: &Resource) -> Option<&Overrides> {
        self.configs.get(resource).map(AsRef::as_ref)
    }

    /// The dynamic configs of a topic. Empty if it has none, or does not exist.
    #[must_use]
    pub fn topic_overrides(&self, name: &Text) -> &Overrides {
        static NONE: Overrides = Overrides::new();
        self.overrides(&Resource::topic(name.clone())).unwrap_or(&NONE)
    }

    /// All resources that have dynamic configs, with those configs.
    pub fn configured(&self) -> impl Iterator<Item = (&Resource, &Overrides)> {
        self.configs.iter().map(|(resource, overrides)| (resource, overrides.as_ref()))
    }

    /// What ListConfigResources shows: all topics and brokers, and those groups and subscriptions that are configured.
    #[must_use]
    pub fn config_resources(&self, kind: ResourceKind) -> Vec<Resource> {
        let named = |name: Text| Resource { kind, name };
        match kind {
            ResourceKind::Topic => self.names.keys().cloned().map(named).collect(),
            ResourceKind::Broker | ResourceKind::BrokerLogger => {
                self.brokers.keys().map(|id| named(Text::from(id.0.to_string()))).collect()
            }
            ResourceKind::ClientMetrics | ResourceKind::Group => {
                self.configs.keys().filter(|resource| resource.kind == kind).cloned().collect()
            }
        }
    }

    #[must_use]
    pub fn broker(&self, id: NodeId) -> Option<&Broker> {
        self.brokers.get(&id).map(AsRef::as_ref)
    }

    pub fn brokers(&self) -> impl Iterator<Item = &Broker> {
        self.brokers.values().map(AsRef::as_ref)
    }

    /// Controller registrations by id, including those of nodes that have left the quorum.
    pub fn controllers(&self) -> impl Iterator<Item = &RegisterControllerRecord> {
        self.controllers.values().map(AsRef::as_ref)
    }

    #[must_use]
    pub fn controller(&self, id: NodeId) -> Option<&RegisterControllerRecord> {
        self.controllers.get(&id).map(AsRef::as_ref)
    }

    pub fn alive_brokers(&self) -> impl Iterator<Item = &Broker> {
        self.brokers().filter(|broker| broker.is_alive())
    }

    /// The replicas whose broker is fenced or unregistered, or whose log directory is offline.
    #[must_use]
    pub fn offline_replicas(&self, partition: &Partition) -> Vec<NodeId> {
        let is_online = |broker: &Broker| !broker.fenced && self.has_directory(broker, partition);
        let replicas = partition.replicas.iter().copied();
        replicas.filter(|replica| !self.broker(*replica).is_some_and(is_online)).collect()
    }

    /// Finalised features and their levels.
    pub fn features(&self) -> impl Iterator<Item = (&Text, i16)> {
        self.features.iter().map(|(name, level)| (name, *level))
    }

    #[must_use]
    pub fn feature(&self, name: &str) -> Option<i16> {
        self.features.get(name).copied()
    }

    /// The first producer id that was never handed out.
    #[must_use]
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }

    /// The records of the open metadata transaction, if any.
    pub(crate) fn open_transaction(&self) -> Option<&[Record]> {
        self.open_transaction.as_ref().map(|records| records.as_slice())
    }

    /// Kafka cannot load a snapshot that was taken inside a metadata transaction.
    #[must_use]
    pub fn has_open_transaction(&self) -> bool {
        self.open_transaction.is_some()
    }

    /// The image without its open transaction.
    pub(crate) fn decided(self) -> Image {
        Image { open_transaction: None, ..self }
    }

    /// The ACLs.
    #[must_use]
    pub fn rules(&self) -> &AclIndex {
        &self.rules
    }

    /// SCRAM credentials and delegation tokens.
    #[must_use]
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// Client quotas.
    #[must_use]
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    pub(crate) fn conditions(&self) -> &Conditions {
        &self.conditions
    }

    pub(crate) fn mirrors(&self) -> &Mirrors {
        &self.mirrors
    }

    pub(crate) fn replication(&self) -> &default_replication::States {
        &self.replication
    }

    /// The records that are copied verbatim into every snapshot, so that Kafka loses nothing. The removal of a controller is not
    /// among them: Kafka fails on that of one which is not registered.
    pub(crate) fn preserved(&self) -> impl Iterator<Item = Record> {
        let controllers = self.controllers().cloned().map(Record::RegisterController);
        controllers.chain(self.zookeeper_migration.clone().map(Record::ZkMigrationState))
    }
}
