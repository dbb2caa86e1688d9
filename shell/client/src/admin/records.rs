//! Admin requests to partition leaders: listing offsets, deleting records and describing producers.

use crate::admin::{Client, RETRY_WAIT};
use crate::error::Error;
use client::admin::*;
use client::{ErrorCode, NodeId, Offset, Target, Text, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// How long a leader waits for its followers to delete records before the request is repeated. Kafka misses a follower's report
/// that arrives just as it begins to wait, and then waits for the whole timeout.
const DELETE_WAIT_MS: i32 = 5000;

impl Client {
    /// Looks up an offset in each partition. The offset is `None` if no record matches.
    ///
    /// # Errors
    /// [`Error::Refused`] with `UNKNOWN_TOPIC_OR_PARTITION` if a partition does not exist, or with
    /// `LEADER_NOT_AVAILABLE` if it has no leader until the timeout.
    pub async fn list_offsets(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        at: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, Error> {
        self.list_offsets_for(partitions, at, false).await
    }

    /// With `read_committed`, the latest offset is the last stable offset.
    pub(crate) async fn list_offsets_for(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        at: OffsetSpec,
        read_committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, Error> {
        let timeout_ms = self.timeout_ms();
        let results = self
            .call_leaders(partitions, |partitions| ListOffsets { partitions, at, read_committed, timeout_ms })
            .await?;
        results.into_iter().map(|(partition, result)| Ok((partition, result?))).collect()
    }

    /// Deletes each partition's records before the given offset, or before the high watermark for `None`. Returns the
    /// new log start offsets.
    pub async fn delete_records(
        &self,
        before: BTreeMap<TopicPartition, Option<Offset>>,
    ) -> Result<PartitionResults<Offset>, Error> {
        // A repeated request for the high watermark would also delete the records that have arrived since.
        let may_repeat = before.values().all(Option::is_some);
        let timeout_ms = if may_repeat { self.timeout_ms().min(DELETE_WAIT_MS) } else { self.timeout_ms() };
        let request = |partitions: Vec<TopicPartition>| {
            let before = partitions
                .into_iter()
                .map(|partition| (partition.clone(), before.get(&partition).copied().flatten()))
                .collect();
            DeleteRecords { before, timeout_ms }
        };
        self.call_leaders_with(before.keys().cloned(), request, may_repeat).await
    }

    /// Describes the active idempotent and transactional producers of each partition.
    pub async fn producers(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<PartitionResults<Vec<ActiveProducer>>, Error> {
        self.call_leaders(partitions, DescribeProducers).await
    }

    /// Fetches unparsed batches from one broker, for Vltava's CLI. Not part of this crate's stable API.
    #[doc(hidden)]
    pub async fn fetch_batches(&self, node: NodeId, request: FetchBatches) -> Result<bytes::Bytes, Error> {
        self.call(Target::Node(node), request).await
    }

    /// The end offset and the transaction outcome of the next few batches, for Vltava's console. Not part of this crate's stable API.
    #[doc(hidden)]
    pub async fn fetch_visibility(
        &self,
        node: NodeId,
        fetch: FetchBatches,
    ) -> Result<Vec<(Offset, Visibility)>, Error> {
        let request = |read_committed| FetchVisibility { fetch: fetch.clone(), read_committed };
        let mut batches = self.call(Target::Node(node), request(false)).await?;
        if batches.iter().any(|(_, visibility)| visibility.is_none()) {
            batches = self.call(Target::Node(node), request(true)).await?;
        }
        Ok(batches.into_iter().filter_map(|(end, visibility)| Some((end, visibility?))).collect())
    }

    /// Sends a request to each partition's leader, with retries. Results are sorted by partition.
    pub(crate) async fn call_leaders<T, Q>(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        request: impl Fn(Vec<TopicPartition>) -> Q,
    ) -> Result<PartitionResults<T>, Error>
    where
        Q: AdminRequest<Answer = PartitionResults<T>>,
    {
        self.call_leaders_with(partitions, request, false).await
    }

    /// `repeats_timeouts` also retries the partitions for which a leader reports a timeout.
    async fn call_leaders_with<T, Q>(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        request: impl Fn(Vec<TopicPartition>) -> Q,
        repeats_timeouts: bool,
    ) -> Result<PartitionResults<T>, Error>
    where
        Q: AdminRequest<Answer = PartitionResults<T>>,
    {
        let mut left: BTreeSet<TopicPartition> = partitions.into_iter().collect();
        let mut done = BTreeMap::new();
        let deadline = self.deadline();
        while !left.is_empty() {
            // A broker may omit a partition from its response, or be down, in which case new metadata has the new
            // leader.
            let mut problem = Error::of_code(ErrorCode::LEADER_NOT_AVAILABLE);
            for (leader, partitions) in self.by_leader(&left, deadline).await? {
                let response = match leader {
                    Some(leader) => self.call_once(deadline, Target::Node(leader), &request(partitions)).await,
                    None => {
                        let refused = ApiError { code: ErrorCode::LEADER_NOT_AVAILABLE, message: None };
                        Ok(partitions.into_iter().map(|partition| (partition, Err(refused.clone()))).collect())
                    }
                };
                let results = match response {
                    Ok(results) => results,
                    Err(error) => {
                        self.may_retry(error.clone(), deadline)?;
                        problem = error;
                        continue;
                    }
                };
                for (partition, result) in results {
                    let may_retry = |refused: &ApiError| match refused.code {
                        ErrorCode::REQUEST_TIMED_OUT => repeats_timeouts && std::time::Instant::now() < deadline,
                        _ => self.may_retry(refused.clone().into(), deadline).is_ok(),
                    };
                    if !result.as_ref().is_err_and(may_retry) && left.remove(&partition) {
                        done.insert(partition, result);
                    }
                }
            }
            if !left.is_empty() {
                self.may_retry(problem, deadline)?;
                self.shared.sleep(RETRY_WAIT).await;
            }
        }
        Ok(done.into_iter().collect())
    }

    /// Groups partitions by leader. Those that currently have none are under `None`.
    async fn by_leader(
        &self,
        partitions: &BTreeSet<TopicPartition>,
        deadline: std::time::Instant,
    ) -> Result<BTreeMap<Option<NodeId>, Vec<TopicPartition>>, Error> {
        let names: BTreeSet<Text> = partitions.iter().map(|(name, _)| name.clone()).collect();
        let request = DescribeTopics { names: Some(names.into_iter().collect()) };
        let overview = self.call_until(deadline, Target::Any, &request).await?;
        let mut leaders: BTreeMap<Option<NodeId>, Vec<TopicPartition>> = BTreeMap::new();
        for topic_partition in partitions {
            let topic = overview.topics.iter().find(|topic| topic.name == topic_partition.0);
            let partition = topic.and_then(|topic| topic.partition(topic_partition.1));
            let known = partition.ok_or_else(|| Error::of_code(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))?;
            leaders.entry(known.leader).or_default().push(topic_partition.clone());
        }
        Ok(leaders)
    }
}
