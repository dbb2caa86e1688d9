//! Requests that only the `kafka-*` tools need. They are not part of this crate's stable API.

use super::Client;
use crate::error::Error;
use client::admin::*;
use client::{LeaderEpoch, NodeId, Offset, PartitionIndex, Target, Text, TopicPartition};
use std::collections::BTreeMap;

#[doc(hidden)]
impl Client {
    /// What a broker supports, by API key.
    pub async fn api_versions(&self, node: NodeId) -> Result<BTreeMap<i16, ApiSupport>, Error> {
        self.call_once(self.deadline(), Target::Node(node), &DescribeApiVersions).await
    }

    /// Grows a topic to `total` partitions, placing the new ones on these brokers.
    pub async fn create_partitions_on(&self, topic: Text, total: i32, replicas: &[Vec<NodeId>]) -> Result<(), Error> {
        let request = CreatePartitions { topic, total, timeout_ms: self.timeout_ms(), validate_only: false };
        self.call(Target::Controller, request.assigned(replicas)).await
    }

    /// As `list_offsets`, with the protocol's timestamp and a result for each partition.
    pub async fn offsets_at_timestamp(
        &self,
        partitions: Vec<TopicPartition>,
        timestamp: i64,
    ) -> Result<PartitionResults<Option<Offset>>, Error> {
        let timeout_ms = self.timeout_ms();
        let request =
            |partitions| ListOffsets { partitions, at: OffsetSpec::Latest, read_committed: false, timeout_ms };
        self.call_leaders(partitions, |partitions| request(partitions).at_timestamp(timestamp)).await
    }

    /// As `eligible`, with at most `partitions_max` partitions in each response.
    pub async fn eligible_in_pages(
        &self,
        topic: Text,
        partitions_max: i32,
    ) -> Result<Vec<EligibleLeaderReplicas>, Error> {
        let (mut all, mut cursor) = (Vec::new(), Some(PartitionIndex(0)));
        while let Some(from) = cursor {
            let request = DescribeEligible { topic: topic.clone(), from }.limited(partitions_max);
            let (page, next) = self.call(Target::Any, request).await?;
            all.extend(page);
            cursor = next;
        }
        Ok(all)
    }

    /// The leader epochs that a group committed with its offsets.
    pub async fn committed_epochs(&self, group: Text) -> Result<BTreeMap<TopicPartition, LeaderEpoch>, Error> {
        let commits = self.commits_of(group, false).await?.into_iter();
        Ok(commits.filter_map(|(partition, commit)| Some((partition, commit.leader_epoch?))).collect())
    }

    /// As `producers`, from the replicas on one broker.
    pub async fn producers_on(
        &self,
        node: NodeId,
        partitions: Vec<TopicPartition>,
    ) -> Result<PartitionResults<Vec<ActiveProducer>>, Error> {
        self.call(Target::Node(node), DescribeProducers(partitions)).await
    }
}
