//! Converts an image into the records of a snapshot.

use crate::config::ResourceKind;
use crate::generated::register_broker_record::{BrokerEndpoint, BrokerFeature};
use crate::generated::{
    BeginTransactionRecord, ConfigRecord, FeatureLevelRecord, PartitionRecord, ProducerIdsRecord, Record,
    RegisterBrokerRecord, TopicRecord,
};
use crate::image::{Broker, Image, Partition, Topic};
use crate::wire_version;
use bytes::Bytes;
use types::{LeaderEpoch, NodeId, ProducerId};

impl Image {
    /// The records that rebuild this image when applied in order to an empty one.
    #[must_use]
    pub fn snapshot(&self) -> Vec<Record> {
        self.snapshot_records().collect()
    }

    /// The records of `snapshot`, encoded one at a time.
    pub fn encoded_snapshot(&self) -> impl Iterator<Item = Bytes> {
        self.snapshot_records().map(|record| record.encode(wire_version(&record)))
    }

    fn snapshot_records(&self) -> impl Iterator<Item = Record> {
        // `metadata.version` comes first, because it determines how to read the rest.
        let mut head: Vec<Record> = self.features().map(|(name, level)| feature_record(name, level)).collect();
        head.sort_by_key(|record| !matches!(record, Record::FeatureLevel(level) if level.name == METADATA_VERSION));
        head.extend(self.brokers().map(broker_record));
        let configs = self.configured().flat_map(|(resource, overrides)| {
            overrides.iter().map(|(name, value)| config_record(resource.kind, &resource.name, name, Some(value)))
        });
        let configs = configs.chain(self.replication().records());
        let mut tail = Vec::new();
        if self.next_producer_id() != ProducerId::default() {
            let next_producer_id = self.next_producer_id().0;
            let record = ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id, ..Default::default() };
            tail.push(Record::ProducerIds(record));
        }
        tail.extend(self.rules().iter().cloned().map(Record::AccessControlEntry));
        tail.extend(self.users().records());
        tail.extend(self.quotas().records());
        tail.extend(self.preserved());
        if let Some(open_transaction) = self.open_transaction() {
            tail.push(Record::BeginTransaction(BeginTransactionRecord::default()));
            tail.extend_from_slice(open_transaction);
        }
        head.into_iter().chain(self.topics().flat_map(|topic| topic_records(topic))).chain(configs).chain(tail)
    }
}

/// The feature that determines which records the metadata log may contain.
pub(crate) const METADATA_VERSION: &str = "metadata.version";

pub(crate) fn feature_record(name: &types::Text, level: i16) -> Record {
    Record::FeatureLevel(FeatureLevelRecord { name: name.clone(), feature_level: level, ..Default::default() })
}

/// Sets a config, or deletes it if `value` is `None`.
#[must_use]
pub fn config_record(
    kind: ResourceKind,
    resource: &types::Text,
    name: &types::Text,
    value: Option<&types::Text>,
) -> Record {
    Record::Config(ConfigRecord {
        resource_type: kind.code(),
        resource_name: resource.clone(),
        name: name.clone(),
        value: value.cloned(),
        ..Default::default()
    })
}

pub(crate) fn broker_record(broker: &Broker) -> Record {
    let endpoints = broker.endpoints.iter().map(|endpoint| BrokerEndpoint {
        name: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
        ..Default::default()
    });
    let features = broker.features.iter().map(|(name, low, high)| BrokerFeature {
        name: name.clone(),
        min_supported_version: *low,
        max_supported_version: *high,
        ..Default::default()
    });
    let cordoned = &broker.cordoned_directories;
    Record::RegisterBroker(RegisterBrokerRecord {
        broker_id: broker.id.0,
        incarnation_id: broker.incarnation,
        broker_epoch: broker.epoch,
        end_points: endpoints.collect(),
        features: features.collect(),
        rack: broker.rack.clone(),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        log_dirs: broker.directories.clone(),
        cordoned_log_dirs: (!cordoned.is_empty()).then(|| cordoned.clone()),
        ..Default::default()
    })
}

fn topic_records(topic: &Topic) -> impl Iterator<Item = Record> {
    let head = TopicRecord { name: topic.name.clone(), topic_id: topic.id, ..Default::default() };
    let partitions = (0..).zip(&topic.partitions).flat_map(|(index, partition)| {
        // The current state does not show a past unclean election, so an extra record preserves its epoch.
        let unclean =
            || Partition { recovering: true, leader_epoch: partition.unclean_epoch, ..Partition::clone(partition) };
        let was_unclean = !partition.recovering && partition.unclean_epoch != LeaderEpoch::NONE;
        let past = was_unclean.then(|| partition_record(topic.id, index, &unclean()));
        past.into_iter().chain([partition_record(topic.id, index, partition)])
    });
    std::iter::once(Record::Topic(head)).chain(partitions)
}

pub(crate) fn partition_record(topic: types::TopicId, index: i32, partition: &Partition) -> Record {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<i32>>();
    let present = |nodes: &[NodeId]| (!nodes.is_empty()).then(|| ids(nodes));
    Record::Partition(PartitionRecord {
        partition_id: index,
        topic_id: topic,
        replicas: ids(&partition.replicas),
        isr: ids(&partition.isr),
        removing_replicas: ids(&partition.removing_replicas),
        adding_replicas: ids(&partition.adding_replicas),
        leader: partition.leader.map_or(-1, |leader| leader.0),
        leader_recovery_state: i8::from(partition.recovering),
        leader_epoch: partition.leader_epoch.0,
        partition_epoch: partition.partition_epoch,
        directories: if partition.names_directories() { partition.directories.clone() } else { Vec::new() },
        eligible_leader_replicas: present(&partition.eligible_leader_replicas),
        last_known_elr: present(&partition.last_known_elr),
        ..Default::default()
    })
}
