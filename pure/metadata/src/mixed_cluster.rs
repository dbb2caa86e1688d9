//! Identifies the nodes that run Apache Kafka from their registrations, and what is unsafe beside them.
//!
//! A live migration replaces the nodes of a running Kafka cluster one at a time, on their own disks, and any of them
//! may go back to Kafka. Both kinds of node use the same RPCs and records, and either may be the active controller. So
//! while a Kafka node is left, Vltava must write nothing that this node would fail on or drop, and must not count on it
//! for anything that only Vltava does.
//!
//! # The two modes
//!
//! A cluster is *beside Kafka* until the active controller sees that its last Kafka node has gone, and *native* from
//! then on. Only a native cluster compares and repairs replicas, heals, demotes, has restore points and has mirror links.
//! A cluster that Vltava created is native from the start, and so is one whose first Vltava broker registered with a
//! Vltava controller, as in an offline migration.
//!
//! A native cluster can still have Kafka nodes, as in a rollback. So the restrictions below follow from the
//! registrations in both modes: Vltava registers with the feature `vltava.version`, and any other node is Kafka's. A
//! stopped Kafka broker still counts, because it may return.
//!
//! - A partition with a replica on a Kafka broker elects by Kafka's rules, because that broker would never report its log.
//! - The balancer moves nothing, and no broker is demoted.
//! - A feature level must be supported by every broker and voter, because a node stops at one that it does not support.
//! - A Vltava controller does not raise `kraft.version` while a voter runs Kafka, whose upgrade of a static quorum
//!   differs.
//! - Configs that Kafka does not know cannot be set, because it drops them from snapshots or rejects later changes to
//!   the resource.
//! - A cluster-wide thread count can at most be halved or doubled, and only a Kafka broker can add to
//!   `metric.reporters`. A Kafka broker that fails to apply one cluster default ignores all later ones.
//! - Below `share.version` 2, a record whose dead letter is not committed when its leader changes is delivered again,
//!   because a Kafka leader would never complete it.
//! - Brokers advertise UpdateFeatures, AlterPartitionReassignments and AddRaftVoter only in the versions of the oldest
//!   Kafka node, because they forward those requests unchanged.

use crate::api_error::refuse;
use crate::config::{self, METADATA_HOME, Overrides, Resource, ResourceKind, is_extension};
use crate::generated::RegisterControllerRecord;
use crate::snapshot::METADATA_VERSION;
use crate::{Broker, Image, MetadataVersion, Partition, Refused, upgrade};
use std::collections::BTreeSet;
use types::NodeId;

/// The highest `vltava.version` that earlier releases stored during a live migration. This one stores none until its end.
pub(crate) const FORMAT_BESIDE_KAFKA: i16 = 3;

/// A feature that a broker adds to its registration if the active controller runs Kafka, which stores no format. It tells
/// such a cluster from one of the first two releases, which stored none either.
pub const KAFKA_CONTROLLER_MARKER: (&str, i16, i16) = ("vltava.kafka.controller", 0, 1);

/// Whether Kafka releases before 4.4 lack this dynamic config.
#[must_use]
pub fn is_config_since_kafka_4_4(name: &str) -> bool {
    ResourceKind::ALL.into_iter().find_map(|kind| config::find(kind, name)).is_some_and(|it| it.is_since_kafka_4_4)
}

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
            ResourceKind::Broker => {
                [METADATA_HOME, crate::deletion_protection::BROKER_SETTING, "vltava.log.retention.paused"]
                    .contains(&name)
            }
            ResourceKind::Group if self.is_before(MetadataVersion::KAFKA_4_0) => true,
            ResourceKind::Topic | ResourceKind::Group => {
                let is_newer = self.is_before(MetadataVersion::KAFKA_4_4) && is_config_since_kafka_4_4(name);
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
    /// Whether the cluster is native, and not beside Kafka in a live migration.
    #[must_use]
    pub fn is_native(&self) -> bool {
        upgrade::stored_format(self).is_some_and(|format| format > FORMAT_BESIDE_KAFKA)
    }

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
        self.can_compare(partition) && self.is_native()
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

    /// As `compares_logs`, in either mode.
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
    /// Registrations outlive their nodes, so pass only current voters. That of a combined node is outdated if its unfenced
    /// broker runs Vltava.
    #[must_use]
    pub fn is_kafka_controller(&self, id: NodeId) -> bool {
        let is_outdated = self.broker(id).is_some_and(|broker| !broker.fenced && broker.is_vltava());
        self.controller(id).is_some_and(|controller| !controller.is_vltava()) && !is_outdated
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
