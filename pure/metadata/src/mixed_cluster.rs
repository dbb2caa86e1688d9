//! Identifies the nodes that run Apache Kafka, from their broker and controller registrations.

use crate::generated::RegisterControllerRecord;
use crate::{Broker, Image, upgrade};
use std::collections::BTreeSet;
use types::NodeId;

impl Image {
    /// The registered brokers, fenced or not, and those of `voters` that run Kafka.
    #[must_use]
    pub fn kafka_nodes(&self, voters: impl IntoIterator<Item = NodeId>) -> BTreeSet<NodeId> {
        let controllers = voters.into_iter().filter(|id| self.is_kafka_controller(*id));
        self.kafka_brokers().map(|broker| broker.id).chain(controllers).collect()
    }

    /// The brokers whose latest registration is Kafka's. A stopped one counts until it is replaced or unregistered.
    pub fn kafka_brokers(&self) -> impl Iterator<Item = &Broker> {
        self.brokers().filter(|broker| !broker.is_vltava())
    }

    /// Whether the node's latest controller registration is Kafka's.
    ///
    /// Registrations outlive their nodes, so pass only current voters. Build 9a06232 never registers as a controller and
    /// cannot run beside Kafka, so where it runs, Kafka's registrations are left over from an offline migration.
    #[must_use]
    pub fn is_kafka_controller(&self, id: NodeId) -> bool {
        let supersedes = |broker: &Broker| broker.is_early_release() && (broker.id == id || !broker.fenced);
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
