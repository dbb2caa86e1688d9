//! Requests that list, describe and abort transactions and fence producers.

use super::groups::coordinator;
use super::request::{
    AdminRequest, ApiError, PartitionResults, each, indexes_by_topic, to_topic_partition, topic_partitions,
};
use crate::TopicPartition;
use types::{NodeId, Text, Timestamp};
use wire::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::{
    DescribeTransactionsRequest, FindCoordinatorRequest, InitProducerIdRequest, ListTransactionsRequest, Request,
    Response, WriteTxnMarkersRequest,
};

/// The tagged field in which Vltava brokers report a transaction's client. Other brokers do not send it.
pub const CLIENT_TAG: u32 = 10_000;

/// Finds the coordinator of a transactional id.
#[derive(Clone, Debug)]
pub struct FindTransactionCoordinator(pub Text);

impl AdminRequest for FindTransactionCoordinator {
    type Answer = NodeId;

    fn request(&self) -> Request {
        let (key, coordinator_keys) = (self.0.clone(), vec![self.0.clone()]);
        FindCoordinatorRequest { key, key_type: 1, coordinator_keys, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<NodeId, ApiError> {
        let Response::FindCoordinator(response) = response else { return Err(ApiError::foreign()) };
        coordinator(&response)
    }
}

/// Lists the transactional ids that the receiving broker coordinates.
#[derive(Clone, Debug, Default)]
pub struct ListTransactions {
    /// Filters by Kafka's state names. Empty matches any state.
    pub states: Vec<Text>,
    /// Filters by producer id.
    pub producers: Vec<i64>,
    /// Selects only transactions that have been running for longer than this.
    pub longer_than_ms: Option<i64>,
    /// A regular expression that the whole id must match, if the broker supports this filter.
    pub pattern: Option<Text>,
}

/// A transactional id in a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedTransaction {
    /// The transactional id.
    pub id: String,
    /// Its producer id.
    pub producer_id: i64,
    /// The state, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
}

impl AdminRequest for ListTransactions {
    type Answer = Vec<ListedTransaction>;

    fn request(&self) -> Request {
        ListTransactionsRequest {
            state_filters: self.states.clone(),
            producer_id_filters: self.producers.clone(),
            duration_filter: self.longer_than_ms.unwrap_or(-1),
            transactional_id_pattern: self.pattern.clone(),
            ..Default::default()
        }
        .into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::ListTransactions(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let one = |known: &wire::list_transactions_response::TransactionState| ListedTransaction {
            id: known.transactional_id.to_string(),
            producer_id: known.producer_id,
            state: known.transaction_state.to_string(),
        };
        Ok(response.transaction_states.iter().map(one).collect())
    }
}

/// Describes a transactional id. Sent to its coordinator.
#[derive(Clone, Debug)]
pub struct DescribeTransaction(pub Text);

/// The coordinator's state for a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionState {
    /// The transactional id.
    pub id: String,
    /// The state, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
    /// The producer's `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// The start time of the transaction, if any.
    pub started_at: Option<Timestamp>,
    /// The current producer id.
    pub producer_id: i64,
    /// The current producer epoch.
    pub producer_epoch: i16,
    /// The partitions in the transaction.
    pub partitions: Vec<TopicPartition>,
    /// The producer's client id and address. Only Vltava reports this.
    pub client: Option<String>,
}

impl AdminRequest for DescribeTransaction {
    type Answer = TransactionState;

    fn request(&self) -> Request {
        DescribeTransactionsRequest { transactional_ids: vec![self.0.clone()], ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<TransactionState, ApiError> {
        let Response::DescribeTransactions(response) = response else { return Err(ApiError::foreign()) };
        let known = response.transaction_states.first().ok_or_else(ApiError::foreign)?;
        ApiError::check(known.error_code, None)?;
        let client = known.unknown_tagged_fields.get(CLIENT_TAG);
        Ok(TransactionState {
            id: known.transactional_id.to_string(),
            state: known.transaction_state.to_string(),
            timeout_ms: known.transaction_timeout_ms,
            started_at: Some(Timestamp(known.transaction_start_time_ms)).filter(|at| at.0 >= 0),
            producer_id: known.producer_id,
            producer_epoch: known.producer_epoch,
            partitions: topic_partitions(known.topics.iter().map(|it| (&it.topic, &it.partitions))).collect(),
            client: client.map(|name| String::from_utf8_lossy(name).into_owned()),
        })
    }
}

/// Aborts the open transaction of a transactional id, and fences its producer.
#[derive(Clone, Debug)]
pub struct FenceProducer(pub Text);

impl AdminRequest for FenceProducer {
    type Answer = ();

    fn request(&self) -> Request {
        InitProducerIdRequest {
            transactional_id: Some(self.0.clone()),
            // No transaction is started with this timeout.
            transaction_timeout_ms: 1000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        }
        .into()
    }

    fn read(&self, response: Response) -> Result<(), ApiError> {
        let Response::InitProducerId(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)
    }
}

/// Aborts a hanging transaction, which no coordinator will complete. Sent to the leader of these partitions.
#[derive(Clone, Debug)]
pub struct AbortTransaction {
    /// The topic partitions.
    pub partitions: Vec<TopicPartition>,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The coordinator epoch of this producer's last marker in the partitions.
    pub coordinator_epoch: i32,
}

impl AdminRequest for AbortTransaction {
    type Answer = PartitionResults<()>;

    fn request(&self) -> Request {
        let topic =
            |(name, partition_indexes)| WritableTxnMarkerTopic { name, partition_indexes, ..Default::default() };
        let marker = WritableTxnMarker {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            transaction_result: false,
            topics: indexes_by_topic(&self.partitions).map(topic).collect(),
            coordinator_epoch: self.coordinator_epoch,
            ..Default::default()
        };
        WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::WriteTxnMarkers(response) = response else { return Err(ApiError::foreign()) };
        let marker = response.markers.first().ok_or_else(ApiError::foreign)?;
        Ok(each!(marker.topics, name, partitions, partition_index, |known| ApiError::check(known.error_code, None)))
    }
}
