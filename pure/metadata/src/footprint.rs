//! Estimates the memory that topics and partitions take on a node, and refuses new ones for which some node has no room.
//!
//! A node declares its memory budget when it registers, as the maximum of a feature that is never finalized. So every controller
//! knows it, and those of Kafka and of earlier releases store it without acting on it.
//!
//! A node needs about 2 KiB for each topic and 0.5 KiB for each partition of the cluster, and 3.5 KiB for each of its
//! replicas. New partitions are refused beyond 40 % of any node's budget.

use crate::api_error::refuse;
use crate::{Broker, Image, Partition, Refused};
use std::collections::BTreeMap;
use types::memory::SETTING;
use types::{NodeId, Text};

const FEATURE: &str = "vltava.memory";
/// The unit of that feature.
pub const UNIT_BYTES: usize = 16 << 20;
/// What each takes in the image, which every node has.
const TOPIC_BYTES: usize = 2048;
const PARTITION_BYTES: usize = 512;
/// A replica with a few segments, including its rows in a checkpoint.
pub const REPLICA_BYTES: usize = 3584;
/// No partitions are created beyond this part of a node's budget. Clients' state may have borrowed the rest.
const CREATED_PERCENT_MAX: usize = 40;

/// The entry for a node's registration.
#[must_use]
pub fn budget_feature(budget_bytes: usize) -> (Text, i16, i16) {
    (Text::from_static(FEATURE), 0, i16::try_from(budget_bytes / UNIT_BYTES).unwrap_or(i16::MAX))
}

impl Broker {
    /// False for Kafka, and for the releases up to 96c3b75c.
    #[must_use]
    pub fn declares_budget(&self) -> bool {
        self.feature_max(FEATURE).is_some()
    }
}

impl Image {
    /// The memory of all topics and partitions on a node that hosts so many replicas.
    #[must_use]
    pub fn footprint(&self, replicas: usize) -> usize {
        self.topic_count() * TOPIC_BYTES + self.partition_count() * PARTITION_BYTES + replicas * REPLICA_BYTES
    }
}

/// The bytes that each node with a known budget has left for new partitions.
pub(crate) struct Room(BTreeMap<NodeId, usize>);

impl Room {
    /// A fenced broker counts, because it must be able to start again.
    pub fn of(image: &Image) -> Room {
        let brokers = image.brokers().filter_map(|broker| Some((broker.id, broker.feature_max(FEATURE)?)));
        let controllers =
            image.controllers().filter_map(|it| Some((NodeId(it.controller_id), it.feature_range(FEATURE)?.1)));
        let left = |(node, units): (NodeId, i16)| {
            let budget = usize::try_from(units).ok().filter(|units| *units > 0)?.saturating_mul(UNIT_BYTES);
            Some((
                node,
                (budget / 100 * CREATED_PERCENT_MAX).saturating_sub(image.footprint(image.replica_count(node))),
            ))
        };
        Room(controllers.chain(brokers).filter_map(left).collect())
    }

    /// Takes the room for a topic with these new partitions.
    pub fn take(&mut self, partitions: &[Partition]) -> Result<(), Refused> {
        let mut replicas: BTreeMap<NodeId, usize> = BTreeMap::new();
        partitions.iter().flat_map(|it| &it.replicas).for_each(|node| *replicas.entry(*node).or_default() += 1);
        let metadata_bytes = TOPIC_BYTES + partitions.len() * PARTITION_BYTES;
        let needed = |node: &NodeId| metadata_bytes + replicas.get(node).unwrap_or(&0) * REPLICA_BYTES;
        if let Some((node, left)) = self.0.iter().find(|(node, left)| needed(node) > **left) {
            return refuse!(
                POLICY_VIOLATION,
                "Node {node} has no memory for {} more partition(s): they need {} KiB there, and {} KiB are left for partitions. \
                 Delete topics, add brokers, or raise its memory limit or {SETTING}.",
                partitions.len(),
                needed(node) >> 10,
                left >> 10
            );
        }
        self.0.iter_mut().for_each(|(node, left)| *left -= needed(node));
        Ok(())
    }
}
