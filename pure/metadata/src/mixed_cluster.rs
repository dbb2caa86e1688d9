//! Identifies the nodes that run Apache Kafka from their registrations, and what is unsafe beside them.
//!
//! A live migration replaces the nodes of a running Kafka cluster one at a time, on their own disks, and any of them
//! may go back to Kafka. Both kinds of node use the same RPCs and records, and either may be the active controller. So
//! while a Kafka node is left, Vltava must write nothing that this node would fail on or drop, and must not count on it
//! for anything that only Vltava does.
//!
//! There is no migration mode to switch on or off. Vltava registers its brokers and controllers with the feature
//! `vltava.version`, any other registration is Kafka's, and each restriction follows from the registrations in the
//! image. A stopped Kafka broker still counts, because it may return.
//!
//! # Example
//!
//! Of the Kafka brokers 1 to 4, the first three now run Vltava, as does the active controller, and `vltava.version` is
//! at least 4. A partition on brokers 1 and 2 compares its logs in an election. One on 3 and 4 elects by Kafka's rules,
//! because broker 4 would never report its log. Topic settings that only Vltava has are refused, and the balancer moves
//! nothing. These restrictions end when node 4 registers as Vltava, and apply again if any node goes back.

use crate::api_error::refuse;
use crate::config::{METADATA_HOME, Overrides, Resource, ResourceKind, is_extension};
use crate::generated::RegisterControllerRecord;
use crate::snapshot::METADATA_VERSION;
use crate::{Broker, Image, MetadataVersion, Partition, Refused, upgrade};
use std::collections::BTreeSet;
use types::NodeId;

/// A release of Kafka, identified by the highest `metadata.version` that it supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KafkaRelease(MetadataVersion);

impl KafkaRelease {
    #[must_use]
    pub fn is_before(self, release: MetadataVersion) -> bool {
        self.0 < release
    }

    /// The oldest release that can run a cluster at this `metadata.version`.
    #[must_use]
    pub fn oldest_for(metadata_version: MetadataVersion) -> KafkaRelease {
        KafkaRelease(metadata_version)
    }

    /// Whether this release would drop the config from its snapshots, or its controller could no longer change the resource.
    /// Kafka keeps and ignores unknown broker configs, so only those count that every node must obey.
    #[must_use]
    pub fn lacks_config(self, kind: ResourceKind, name: &str) -> bool {
        match kind {
            ResourceKind::Broker => name == METADATA_HOME || name == crate::deletion_protection::BROKER_SETTING,
            ResourceKind::Group if self.is_before(MetadataVersion::KAFKA_4_0) => true,
            ResourceKind::Topic | ResourceKind::Group => {
                let is_newer = self.is_before(MetadataVersion::KAFKA_4_4) && upgrade::is_config_since_kafka_4_4(name);
                is_newer || is_extension(name)
            }
            ResourceKind::BrokerLogger | ResourceKind::ClientMetrics => false,
        }
    }

    /// Rejects new values of the configs that this release lacks.
    pub fn check_configs(self, resource: &Resource, current: &Overrides, next: &Overrides) -> Result<(), Refused> {
        let is_unsafe = |name: &str| self.lacks_config(resource.kind, name);
        match next.iter().find(|(name, value)| current.get(*name) != Some(value) && is_unsafe(name)) {
            Some((name, _)) => refuse!(
                INVALID_CONFIG,
                "Cannot set {name}: a node of this cluster runs an Apache Kafka release that does not support it. Finish the \
                 migration first; `vltava migrate status` lists the remaining nodes."
            ),
            None => Ok(()),
        }
    }
}

impl Image {
    /// The registered brokers, fenced or not, and those of `voters` that run Kafka.
    #[must_use]
    pub fn kafka_nodes(&self, voters: impl IntoIterator<Item = NodeId>) -> BTreeSet<NodeId> {
        let controllers = voters.into_iter().filter(|id| self.is_kafka_controller(*id));
        self.kafka_brokers().map(|broker| broker.id).chain(controllers).collect()
    }

    /// The oldest release among `kafka_nodes`, if there are any.
    #[must_use]
    pub fn oldest_kafka(&self, voters: impl IntoIterator<Item = NodeId>) -> Option<KafkaRelease> {
        let controllers = voters.into_iter().filter(|id| self.is_kafka_controller(*id));
        let controllers = controllers.map(|id| Some(self.controller(id)?.feature_range(METADATA_VERSION)?.1));
        let levels = self.kafka_brokers().map(|broker| broker.feature_max(METADATA_VERSION)).chain(controllers);
        levels.min().map(|level| KafkaRelease(MetadataVersion(level.unwrap_or(0))))
    }

    /// Whether the partition's replicas report their logs for an election, and repair each other.
    #[must_use]
    pub fn compares_logs(&self, partition: &Partition) -> bool {
        self.can_compare(partition) && self.require(upgrade::REPLICA_REPAIR).is_ok()
    }

    /// The replica that must pass a scrub before a reassignment may remove the others, which could have the only intact copy.
    /// An added replica is preferred. The scrub is the last step, so that its result is recent.
    #[must_use]
    pub fn awaited_scrub(&self, partition: &Partition) -> Option<NodeId> {
        let Partition { replicas, adding_replicas, removing_replicas, .. } = partition;
        let is_due = !removing_replicas.is_empty() && partition.is_ready_to_complete();
        let remaining = adding_replicas.iter().chain(replicas).copied().find(|node| !removing_replicas.contains(node));
        remaining.filter(|_| is_due && self.compares_logs(partition))
    }

    /// As `compares_logs`, regardless of the finalized level.
    pub(crate) fn can_compare(&self, partition: &Partition) -> bool {
        partition.replicas.len() > 1 && !partition.replicas.iter().any(|node| self.is_kafka_broker(*node))
    }

    /// The brokers whose latest registration is Kafka's. A stopped one counts until it is replaced or unregistered.
    pub fn kafka_brokers(&self) -> impl Iterator<Item = &Broker> {
        self.brokers().filter(|broker| !broker.is_vltava())
    }

    #[must_use]
    pub fn is_kafka_broker(&self, id: NodeId) -> bool {
        self.broker(id).is_some_and(|broker| !broker.is_vltava())
    }

    /// Whether the node's latest controller registration is Kafka's.
    ///
    /// Registrations outlive their nodes, so pass only current voters. Build 9a06232 never registers as a controller and
    /// cannot run beside Kafka, so where it runs, Kafka's registrations are left over from an offline migration. So is that
    /// of a combined node whose unfenced broker runs Vltava.
    #[must_use]
    pub fn is_kafka_controller(&self, id: NodeId) -> bool {
        let supersedes = |broker: &Broker| match (broker.id == id, broker.fenced) {
            (true, false) => broker.is_vltava(),
            (true, true) | (false, false) => broker.is_early_release(),
            (false, true) => false,
        };
        self.controller(id).is_some_and(|controller| !controller.is_vltava()) && !self.brokers().any(supersedes)
    }
}

impl RegisterControllerRecord {
    #[must_use]
    pub fn is_vltava(&self) -> bool {
        self.feature_range(upgrade::FEATURE).is_some()
    }

    /// The lowest and highest level that the controller supports.
    #[must_use]
    pub fn feature_range(&self, name: &str) -> Option<(i16, i16)> {
        let feature = self.features.iter().find(|feature| feature.name == name)?;
        Some((feature.min_supported_version, feature.max_supported_version))
    }
}
