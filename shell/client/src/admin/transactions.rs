//! Admin requests that list, describe and abort transactions.

use crate::admin::Client;
use crate::error::Error;
use client::admin::*;
use client::{NodeId, Target, Text, TopicPartition};

impl Client {
    /// Lists transactional ids, sorted. A non-empty `states` filters by state, such as `Ongoing`, and `longer_than_ms`
    /// by duration.
    pub async fn transactions(
        &self,
        states: Vec<Text>,
        longer_than_ms: Option<i64>,
    ) -> Result<Vec<ListedTransaction>, Error> {
        let request = ListTransactions { states, longer_than_ms, ..ListTransactions::default() };
        let mut listed = Vec::new();
        for broker in self.overview().await?.brokers {
            listed.extend(self.call(Target::Node(broker.node), request.clone()).await?);
        }
        listed.sort();
        // An id can be listed twice if its coordinator changed between the requests.
        listed.dedup_by(|one, other| one.id == other.id);
        Ok(listed)
    }

    /// Describes the producer and the current transaction of a transactional id.
    ///
    /// # Errors
    /// [`Error::Refused`] with `TRANSACTIONAL_ID_NOT_FOUND` if the id is unknown.
    pub async fn transaction(&self, id: impl Into<Text>) -> Result<TransactionState, Error> {
        let id = id.into();
        self.call_located(FindTransactionCoordinator(id.clone()), DescribeTransaction(id)).await
    }

    /// Returns the coordinator of a transactional id.
    pub async fn transaction_coordinator(&self, id: impl Into<Text>) -> Result<NodeId, Error> {
        self.call(Target::Any, FindTransactionCoordinator(id.into())).await
    }

    /// Fences the producer of a transactional id and aborts its open transaction.
    pub async fn fence_producer(&self, id: impl Into<Text>) -> Result<(), Error> {
        let id = id.into();
        self.call_located(FindTransactionCoordinator(id.clone()), FenceProducer(id)).await
    }

    /// The transactional ids with a prefix that a broker coordinates.
    #[doc(hidden)]
    pub async fn transactional_ids_on(&self, node: NodeId, prefix: &str) -> Result<FoundTransactionalIds, Error> {
        self.call(Target::Node(node), FindTransactionalIds(prefix.into())).await
    }

    /// Deletes idle transactional ids that have the same coordinator.
    #[doc(hidden)]
    pub async fn delete_transactional_ids(
        &self,
        request: DeleteTransactionalIds,
    ) -> Result<Vec<(Text, IdDeletion)>, Error> {
        let Some(first) = request.ids.first().cloned() else { return Ok(Vec::new()) };
        self.call_located(FindTransactionCoordinator(first), request).await
    }

    /// Aborts a hanging transaction in one partition, bypassing the coordinator. Its other partitions are not affected.
    pub async fn abort_transaction(&self, partition: TopicPartition, producer: &ActiveProducer) -> Result<(), Error> {
        let request = |partitions| AbortTransaction {
            partitions,
            producer_id: producer.id,
            producer_epoch: i16::try_from(producer.epoch).unwrap_or(i16::MAX),
            coordinator_epoch: producer.coordinator_epoch.max(0),
        };
        let results = self.call_leaders([partition], request).await?;
        results.into_iter().try_for_each(|(_, result)| Ok(result?))
    }
}
