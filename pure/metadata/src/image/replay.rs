//! Applies metadata records to the image and collects the changes in a `Delta`.

use super::Image;
use super::broker::{Broker, Endpoint};
use super::topic::{Partition, Topic};
use crate::config::{Resource, ResourceKind};
use crate::delta::Delta;
use crate::generated::{
    BrokerRegistrationChangeRecord, ConfigRecord, PartitionChangeRecord, PartitionRecord, Record, RegisterBrokerRecord,
    TopicRecord,
};
use crate::names::collision_key;
use std::fmt;
use std::sync::Arc;
use types::{NodeId, PartitionIndex, ProducerId, Text, TopicId};

/// A record that cannot be applied: the log is corrupt or was written by a newer release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inconsistent(pub String);

impl fmt::Display for Inconsistent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the metadata log is inconsistent: {}", self.0)
    }
}

impl std::error::Error for Inconsistent {}

fn inconsistent<T>(what: impl Into<String>) -> Result<T, Inconsistent> {
    Err(Inconsistent(what.into()))
}

impl Image {
    /// Applies a batch atomically: on an error, the image is unchanged.
    pub fn apply_all<'a>(&mut self, records: impl IntoIterator<Item = &'a Record>) -> Result<Delta, Inconsistent> {
        let mut next = self.clone();
        let mut delta = Delta::default();
        for record in records {
            next.apply(record, &mut delta)?;
        }
        *self = next;
        Ok(delta)
    }

    /// Applies a committed record, and notes in `delta` what it changed.
    pub fn apply(&mut self, record: &Record, delta: &mut Delta) -> Result<(), Inconsistent> {
        match (record, &mut self.open_transaction) {
            (Record::BeginTransaction(_), None) => self.open_transaction = Some(Arc::default()),
            (Record::EndTransaction(_), Some(records)) => {
                let records = std::mem::take(records);
                self.open_transaction = None;
                records.iter().try_for_each(|record| self.apply(record, delta))?;
            }
            (Record::AbortTransaction(_), Some(_)) => self.open_transaction = None,
            (Record::BeginTransaction(_), Some(_)) => {
                return inconsistent("a metadata transaction begins inside another");
            }
            (Record::EndTransaction(_) | Record::AbortTransaction(_), None) => {
                return inconsistent("a metadata transaction ends, but none is open");
            }
            (record, Some(records)) => Arc::make_mut(records).push(record.clone()),
            (record, None) => self.apply_decided(record, delta)?,
        }
        Ok(())
    }

    fn apply_decided(&mut self, record: &Record, delta: &mut Delta) -> Result<(), Inconsistent> {
        if self.users.take(record, delta) || self.quotas.take(record, delta) {
            return Ok(());
        }
        match record {
            Record::Topic(record) => self.add_topic(record, delta)?,
            Record::Partition(record) => self.set_partition(record, delta)?,
            Record::PartitionChange(record) => self.change_partition(record, delta)?,
            Record::RemoveTopic(record) => self.remove_topic(record.topic_id, delta)?,
            Record::Config(record) => self.set_config(record, delta)?,
            Record::RegisterBroker(record) => self.register(record, delta),
            Record::BrokerRegistrationChange(record) => self.change_registration(record, delta)?,
            Record::FenceBroker(record) => self.broker_mut(record.id, delta)?.fenced = true,
            Record::UnfenceBroker(record) => self.broker_mut(record.id, delta)?.fenced = false,
            Record::UnregisterBroker(record) => {
                self.brokers.remove(&NodeId(record.broker_id));
                delta.brokers.insert(NodeId(record.broker_id));
            }
            Record::FeatureLevel(record) => {
                if record.feature_level == 0 {
                    self.features.remove(&record.name);
                } else {
                    self.features.insert(record.name.detached(), record.feature_level);
                }
                delta.features = true;
            }
            Record::ProducerIds(record) => self.next_producer_id = ProducerId(record.next_producer_id),
            Record::ClearElr(record) => self.forget_eligible(&record.topic_name, delta)?,
            Record::AccessControlEntry(record) => {
                self.rules.add(record);
                delta.acls.insert((record.resource_type, record.pattern_type, record.resource_name.detached()));
            }
            Record::RemoveAccessControlEntry(record) => {
                if let Some(removed) = self.rules.remove(record.id) {
                    delta.acls.insert((removed.resource_type, removed.pattern_type, removed.resource_name.clone()));
                }
            }
            Record::RegisterController(record) => {
                self.controllers.insert(NodeId(record.controller_id), Arc::new(record.clone()));
                delta.controllers = true;
            }
            Record::UnregisterController(record) => {
                self.controllers.remove(&NodeId(record.controller_id));
                delta.controllers = true;
            }
            Record::ZkMigrationState(record) => self.zookeeper_migration = Some(record.clone()),
            Record::NoOp(_) => {}
            // Handled above, or by `apply` for transaction markers.
            Record::DelegationToken(_)
            | Record::UserScramCredential(_)
            | Record::ClientQuota(_)
            | Record::RemoveUserScramCredential(_)
            | Record::RemoveDelegationToken(_)
            | Record::BeginTransaction(_)
            | Record::EndTransaction(_)
            | Record::AbortTransaction(_) => {}
        }
        Ok(())
    }

    /// Clears the ELRs of a topic, or of all topics if `name` is empty.
    fn forget_eligible(&mut self, name: &Text, delta: &mut Delta) -> Result<(), Inconsistent> {
        let named: Vec<TopicId> = match name.is_empty() {
            true => self.topics.keys().copied().collect(),
            false => self.names.get(name).copied().into_iter().collect(),
        };
        for id in named {
            let has_some = |partition: &Arc<Partition>| {
                !partition.eligible_leader_replicas.is_empty() || !partition.last_known_elr.is_empty()
            };
            if self.topics.get(&id).is_none_or(|topic| !topic.partitions.iter().any(has_some)) {
                continue;
            }
            let topic = self.topic_mut(id)?;
            for (index, partition) in (0..).zip(&mut topic.partitions).filter(|(_, partition)| has_some(partition)) {
                Arc::make_mut(partition).merge(&PartitionChangeRecord {
                    partition_id: index,
                    topic_id: id,
                    eligible_leader_replicas: Some(Vec::new()),
                    last_known_elr: Some(Vec::new()),
                    ..Default::default()
                });
                delta.changed(id, PartitionIndex(index));
            }
        }
        Ok(())
    }

    fn add_topic(&mut self, record: &TopicRecord, delta: &mut Delta) -> Result<(), Inconsistent> {
        let (id, name) = (record.topic_id, record.name.detached());
        if self.names.contains_key(&name) || self.topics.contains_key(&id) {
            return inconsistent(format!("topic {name} ({id}) is created twice"));
        }
        self.names.insert(name.clone(), id);
        if let Some(key) = collision_key(&name) {
            self.collisions.insert(key, name.clone());
        }
        self.topics.insert(id, Arc::new(Topic { id, name, partitions: Vec::new() }));
        delta.created(id);
        Ok(())
    }

    fn topic_mut(&mut self, id: TopicId) -> Result<&mut Topic, Inconsistent> {
        match self.topics.get_mut(&id) {
            Some(topic) => Ok(Arc::make_mut(topic)),
            None => inconsistent(format!("unknown topic id {id}")),
        }
    }

    fn set_partition(&mut self, record: &PartitionRecord, delta: &mut Delta) -> Result<(), Inconsistent> {
        let mut partition = Partition::from(record);
        self.by_broker.add(record.topic_id, &partition);
        let known = self.topic(record.topic_id).and_then(|topic| topic.partition(PartitionIndex(record.partition_id)));
        let replicas = known.map(|known| known.replicas.clone()).unwrap_or_default();
        self.by_broker.count(&replicas, &partition.replicas);
        let topic = self.topic_mut(record.topic_id)?;
        let (after, count) = (partition.leader, topic.partitions.len());
        let index = usize::try_from(record.partition_id).unwrap_or(usize::MAX);
        let before = match topic.partitions.get_mut(index) {
            Some(known) => {
                partition.unclean_epoch = partition.unclean_epoch.max(known.unclean_epoch);
                std::mem::replace(known, Arc::new(partition)).leader
            }
            None if index == count => {
                topic.partitions.push(Arc::new(partition));
                None
            }
            None => {
                let name = &topic.name;
                return inconsistent(format!(
                    "partition {} of topic {name} is out of sequence; expected {count}",
                    record.partition_id
                ));
            }
        };
        self.partition_count += usize::from(index == count);
        self.count_leader(before, after);
        delta.changed(record.topic_id, PartitionIndex(record.partition_id));
        Ok(())
    }

    fn change_partition(&mut self, record: &PartitionChangeRecord, delta: &mut Delta) -> Result<(), Inconsistent> {
        let topic = self.topic_mut(record.topic_id)?;
        let index = usize::try_from(record.partition_id).unwrap_or(usize::MAX);
        let Some(partition) = topic.partitions.get_mut(index) else {
            return inconsistent(format!("topic {} has no partition {}", topic.name, record.partition_id));
        };
        let (before, replicas) = (partition.leader, record.replicas.is_some().then(|| partition.replicas.clone()));
        let partition = Arc::make_mut(partition);
        partition.merge(record);
        let after = partition.leader;
        if let Some(replicas) = replicas {
            let moved = partition.clone();
            self.by_broker.add(record.topic_id, &moved);
            self.by_broker.count(&replicas, &moved.replicas);
        }
        self.count_leader(before, after);
        delta.changed(record.topic_id, PartitionIndex(record.partition_id));
        Ok(())
    }

    /// Updates the leadership counts for a leader change.
    fn count_leader(&mut self, before: Option<NodeId>, after: Option<NodeId>) {
        if before == after {
            return;
        }
        if let Some(node) = before {
            match self.leaderships(node) {
                0 | 1 => self.leaderships.remove(&node),
                count => self.leaderships.insert(node, count - 1),
            };
        }
        if let Some(node) = after {
            self.leaderships.insert(node, self.leaderships(node).saturating_add(1));
        }
    }

    fn remove_topic(&mut self, id: TopicId, delta: &mut Delta) -> Result<(), Inconsistent> {
        let Some(topic) = self.topics.remove(&id) else {
            return inconsistent(format!("cannot remove unknown topic id {id}"));
        };
        for partition in &topic.partitions {
            self.partition_count -= 1;
            self.count_leader(partition.leader, None);
            self.by_broker.count(&partition.replicas, &[]);
        }
        self.by_broker.remove(id);
        self.names.remove(&topic.name);
        if let Some(key) = collision_key(&topic.name) {
            self.collisions.remove(&key);
        }
        // A topic's configs are removed with it, without records of their own.
        self.configs.remove(&Resource::topic(topic.name.clone()));
        self.replication.remove(id);
        delta.deleted(topic);
        Ok(())
    }

    fn set_config(&mut self, record: &ConfigRecord, delta: &mut Delta) -> Result<(), Inconsistent> {
        // Kafka 3.9 has no group configs. Its snapshots hold them under this type, without their meaning.
        const UNKNOWN_TO_KAFKA: i8 = 0;
        if record.resource_type == UNKNOWN_TO_KAFKA {
            return Ok(());
        }
        let Some(kind) = ResourceKind::from_code(record.resource_type) else {
            return inconsistent(format!("unknown config resource type {}", record.resource_type));
        };
        if crate::default_replication::is_stored_in(kind, &record.resource_name) {
            let topic = self.replication.apply(&record.name, record.value.as_deref()).and_then(|id| self.topic(id));
            delta.configs.extend(topic.map(|topic| Resource::topic(topic.name.clone())));
            return Ok(());
        }
        let resource = Resource { kind, name: record.resource_name.detached() };
        let overrides = Arc::make_mut(self.configs.entry(resource.clone()).or_default());
        match &record.value {
            Some(value) => drop(overrides.insert(record.name.detached(), value.detached())),
            None => drop(overrides.remove(&record.name)),
        }
        if overrides.is_empty() {
            self.configs.remove(&resource);
        }
        if crate::condition::is_stored_in(kind, &resource.name) {
            let node = self.conditions.apply(&record.name, record.value.as_deref());
            delta.brokers.extend(node.filter(|node| self.brokers.contains_key(node)));
        }
        if crate::mirror::is_stored_in(kind, &resource.name) {
            self.mirrors.apply(&record.name, record.value.as_deref());
        }
        delta.configs.insert(resource);
        Ok(())
    }

    fn register(&mut self, record: &RegisterBrokerRecord, delta: &mut Delta) {
        let endpoints = record.end_points.iter().map(|endpoint| Endpoint {
            name: endpoint.name.detached(),
            host: endpoint.host.detached(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        });
        let features = record.features.iter();
        let broker = Broker {
            id: NodeId(record.broker_id),
            epoch: record.broker_epoch,
            incarnation: record.incarnation_id,
            endpoints: endpoints.collect(),
            features: features
                .map(|feature| (feature.name.detached(), feature.min_supported_version, feature.max_supported_version))
                .collect(),
            rack: record.rack.as_ref().map(Text::detached),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            directories: record.log_dirs.clone(),
            cordoned_directories: record.cordoned_log_dirs.clone().unwrap_or_default(),
        };
        delta.brokers.insert(broker.id);
        self.brokers.insert(broker.id, Arc::new(broker));
    }

    fn change_registration(
        &mut self,
        record: &BrokerRegistrationChangeRecord,
        delta: &mut Delta,
    ) -> Result<(), Inconsistent> {
        let broker = self.broker_mut(record.broker_id, delta)?;
        if record.fenced != 0 {
            broker.fenced = record.fenced > 0;
        }
        if record.in_controlled_shutdown != 0 {
            broker.in_controlled_shutdown = record.in_controlled_shutdown > 0;
        }
        if !record.log_dirs.is_empty() {
            broker.directories.clone_from(&record.log_dirs);
        }
        if let Some(cordoned) = &record.cordoned_log_dirs {
            broker.cordoned_directories.clone_from(cordoned);
        }
        Ok(())
    }

    fn broker_mut(&mut self, id: i32, delta: &mut Delta) -> Result<&mut Broker, Inconsistent> {
        delta.brokers.insert(NodeId(id));
        match self.brokers.get_mut(&NodeId(id)) {
            Some(broker) => Ok(Arc::make_mut(broker)),
            None => inconsistent(format!("broker {id} is not registered")),
        }
    }
}
