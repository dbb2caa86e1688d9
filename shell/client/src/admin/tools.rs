//! Requests that only the `kafka-*` tools need. They are not part of this crate's stable API.

use super::Client;
use crate::error::Error;
use client::admin::*;
use client::{LeaderEpoch, NodeId, Offset, PartitionIndex, Spot, Target, Text};
use std::collections::BTreeMap;

#[doc(hidden)]
impl Client {
    /// What a broker supports, by API key.
    pub async fn api_versions(&self, node: NodeId) -> Result<BTreeMap<i16, ApiSupport>, Error> {
        self.ask_once(self.give_up(), Target::Node(node), &DescribeApiVersions).await
    }

    /// Grows a topic to `total` partitions, placing the new ones on these brokers.
    pub async fn create_partitions_on(&self, topic: Text, total: i32, replicas: &[Vec<NodeId>]) -> Result<(), Error> {
        let request = CreatePartitions { topic, total, timeout_ms: self.timeout_ms(), validate_only: false };
        self.ask(Target::Controller, request.assigned(replicas)).await
    }

    /// As `list_offsets`, with the protocol's timestamp and a result for each partition.
    pub async fn offsets_at_timestamp(&self, spots: Vec<Spot>, timestamp: i64) -> Result<Each<Option<Offset>>, Error> {
        let timeout_ms = self.timeout_ms();
        let request = |spots| ListOffsets { spots, at: OffsetAt::Latest, read_committed: false, timeout_ms };
        self.ask_leaders(spots, |spots| request(spots).at_timestamp(timestamp)).await
    }

    /// As `eligible`, with at most so many partitions in each response.
    pub async fn eligible_in_pages(&self, topic: Text, partitions_max: i32) -> Result<Vec<Eligible>, Error> {
        let (mut all, mut cursor) = (Vec::new(), Some(PartitionIndex(0)));
        while let Some(from) = cursor {
            let request = DescribeEligible { topic: topic.clone(), from }.limited(partitions_max);
            let (page, next) = self.ask(Target::Any, request).await?;
            all.extend(page);
            cursor = next;
        }
        Ok(all)
    }

    /// The leader epochs that a group committed with its offsets.
    pub async fn committed_epochs(&self, group: Text) -> Result<BTreeMap<Spot, LeaderEpoch>, Error> {
        let topics = self.overview().await?.topics.into_iter().map(|topic| (topic.id, topic.name)).collect();
        let offsets = CommittedOffsets { group: group.clone(), is_stable: false, topics };
        self.ask_coordinator(&group, CommittedEpochs(offsets)).await
    }

    /// As `producers`, from the replicas on one broker.
    pub async fn producers_on(&self, node: NodeId, spots: Vec<Spot>) -> Result<Each<Vec<ActiveProducer>>, Error> {
        self.ask(Target::Node(node), DescribeProducers(spots)).await
    }
}
