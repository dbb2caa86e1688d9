//! Requests to one broker, for Vltava's console and schema registry. They are not part of this crate's stable API.

use super::Client;
use crate::error::Error;
use client::admin::*;
use client::{NodeId, Offset, Target, Text, TopicPartition};
use std::collections::BTreeMap;

/// The groups in one OffsetFetch request.
const PAGE_GROUPS: usize = 1000;

#[doc(hidden)]
impl Client {
    /// As `overview`, for these topics only.
    pub async fn overview_of(&self, topics: Vec<Text>) -> Result<Overview, Error> {
        self.call(Target::Any, DescribeTopics { names: Some(topics) }).await
    }

    /// Sends a request to one broker, without retries. A failure refreshes the addresses of the brokers.
    pub async fn request_once<Q: AdminRequest>(&self, node: NodeId, request: &Q) -> Result<Q::Answer, Error> {
        let result = self.call_once(self.deadline(), Target::Node(node), request).await;
        if result.is_err() {
            self.shared.with(|state, now| state.engine.cluster.learn(now.at))?;
        }
        result
    }

    /// The groups that a broker coordinates.
    pub async fn groups_on(&self, node: NodeId) -> Result<Vec<ListedGroup>, Error> {
        self.call(Target::Node(node), ListGroups).await
    }

    /// The transactions that a broker coordinates, in one of these states.
    pub async fn transactions_on(&self, node: NodeId, states: Vec<Text>) -> Result<Vec<ListedTransaction>, Error> {
        self.call(Target::Node(node), ListTransactions { states, ..ListTransactions::default() }).await
    }

    /// As `list_offsets`, from one leader, without retries, and with a result for each partition.
    pub async fn offsets_on(
        &self,
        node: NodeId,
        partitions: Vec<TopicPartition>,
        at: OffsetSpec,
    ) -> Result<PartitionResults<Option<Offset>>, Error> {
        let request = ListOffsets { partitions, at, read_committed: false, timeout_ms: self.timeout_ms() };
        self.call_once(self.deadline(), Target::Node(node), &request).await
    }

    /// The committed offsets of groups that a broker coordinates, in one topic or all. Groups without any, or with an
    /// error, are left out. Needs `Options::fetch_offsets_with_names`.
    pub async fn committed_offsets_on(
        &self,
        node: NodeId,
        mut groups: &[Text],
        topic: Option<&Text>,
    ) -> Result<BTreeMap<Text, BTreeMap<TopicPartition, Offset>>, Error> {
        let mut all = BTreeMap::new();
        while !groups.is_empty() {
            let page = &groups[..groups.len().min(PAGE_GROUPS)];
            let results = self.call(Target::Node(node), CommittedOffsetsOfGroups { groups: page, topic }).await?;
            groups = &groups[results.len().clamp(1, page.len())..];
            let found = results.into_iter().filter_map(|(group, offsets)| Some((group, offsets.ok()?)));
            all.extend(found.filter(|(_, offsets)| !offsets.is_empty()));
        }
        Ok(all)
    }
}
