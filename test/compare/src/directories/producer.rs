//! Idempotent and transactional producers, whose state outlives the broker they started on.

use super::Result;
use super::admin::EARLIEST;
use super::client::{Client, Partition, REQUEST_TIMEOUT_MS, Target};
use super::layout::CLIENT_TIMEOUT_MS;
use bytes::Bytes;
use record::{Builder, Template};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text};
use wire::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::produce_response::PartitionProduceResponse;
use wire::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest, Records,
    TxnOffsetCommitRequest,
};

/// The default value is a producer without idempotence.
#[derive(Clone, Default)]
pub struct Producer {
    transactional_id: Option<Text>,
    /// Uses the KIP-890 protocol, which bumps the epoch with every transaction.
    bumps_epoch: bool,
    /// Producer id and epoch.
    identity: Option<(i64, i16)>,
    sent: BTreeMap<Partition, LastBatch>,
    /// Topics with records or offsets in the open transaction.
    open_topics: BTreeSet<Text>,
}

#[derive(Clone)]
struct LastBatch {
    bytes: Bytes,
    base_offset: i64,
    next_sequence: i32,
}

impl Producer {
    pub fn start(client: &mut Client, transactional_id: Option<Text>, bumps_epoch: bool) -> Result<Producer> {
        let request = message!(InitProducerIdRequest {
            transactional_id: transactional_id.clone(),
            transaction_timeout_ms: CLIENT_TIMEOUT_MS,
        });
        let response = client.call(transactional_id.as_ref().map_or(Target::Any, Target::Transaction), 4, &request)?;
        let identity = Some((response.producer_id, response.producer_epoch));
        Ok(Producer { transactional_id, bumps_epoch, identity, ..Producer::default() })
    }

    /// Replaces this instance, which aborts its open transaction.
    pub fn restart(&mut self, client: &mut Client) -> Result<()> {
        if self.identity.is_some() {
            *self = Producer::start(client, self.transactional_id.clone(), self.bumps_epoch)?;
        }
        Ok(())
    }

    fn transaction(&self) -> Option<(Text, (i64, i16))> {
        self.transactional_id.clone().zip(self.identity)
    }

    pub fn has_id(&self, producer_id: i64) -> bool {
        self.identity.is_some_and(|(id, _)| id == producer_id)
    }

    fn is_transactional(&self) -> bool {
        self.transactional_id.is_some()
    }

    /// Prepares for the deletion of a topic.
    pub fn leave_topic(&mut self, client: &mut Client, topic: &Text) -> Result<()> {
        if self.open_topics.contains(topic) {
            self.end_transaction(client, true)?;
        }
        self.sent.retain(|partition, _| partition.topic != *topic);
        Ok(())
    }

    pub fn template(&self) -> Template {
        Template { transactional: self.is_transactional(), ..Template::default() }
    }

    pub fn produce(&mut self, client: &mut Client, partition: &Partition, mut batch: Builder) -> Result<()> {
        self.add_partition(client, partition)?;
        let sequence = self.sent.get(partition).map_or(0, |last| last.next_sequence);
        if let Some((id, epoch)) = self.identity {
            batch.set_producer(ProducerId(id), ProducerEpoch(epoch), Sequence(sequence));
        }
        let (count, batch) = (batch.count(), batch.finish());
        let mut response = self.send(client, partition, batch.clone())?;
        // Kafka loses a transaction's verification if the log moves to another directory just before the append.
        let is_bare = response.error_code == ErrorCode::INVALID_TXN_STATE && response.error_message.is_none();
        if is_bare && client.layout.copies_replicas() {
            response = self.send(client, partition, batch.clone())?;
        }
        match response.error_code {
            ErrorCode::NONE => {
                let last =
                    LastBatch { bytes: batch, base_offset: response.base_offset, next_sequence: sequence + count };
                self.sent.insert(partition.clone(), last);
            }
            // A replica that was copied after compaction or deletion lacks the producer's last batch.
            ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER if client.layout.copies_replicas() => {
                self.restart(client)?;
            }
            _ => return Err(format!("producer {:?} cannot write to {partition}: {response:?}", self.identity)),
        }
        Ok(())
    }

    /// Sends an idempotent producer's last batch again, as after a lost response.
    pub fn retry(&self, client: &mut Client, partition: &Partition) -> Result<Option<PartitionProduceResponse>> {
        let last = self.sent.get(partition).filter(|_| self.identity.is_some() && !self.is_transactional());
        // Kafka may have forgotten a batch that is deleted.
        let start = client.list_offset(partition, EARLIEST)?.offset;
        let last = last.filter(|last| last.base_offset >= start);
        last.map(|last| self.send(client, partition, last.bytes.clone())).transpose()
    }

    fn send(&self, client: &mut Client, partition: &Partition, batch: Bytes) -> Result<PartitionProduceResponse> {
        let data = message!(PartitionProduceData { index: partition.index, records: Some(Records::Bytes(batch)) });
        let request = message!(ProduceRequest {
            transactional_id: self.transactional_id.clone(),
            acks: -1,
            timeout_ms: REQUEST_TIMEOUT_MS,
            topic_data: vec![message!(TopicProduceData { name: partition.topic.clone(), partition_data: vec![data] })],
        });
        let mut response =
            client.attempt(Target::Leader(partition), if self.bumps_epoch { 12 } else { 9 }, &request)?;
        Ok(response.responses.remove(0).partition_responses.remove(0))
    }

    fn add_partition(&mut self, client: &mut Client, partition: &Partition) -> Result<()> {
        let Some((id, (producer_id, epoch))) = self.transaction() else { return Ok(()) };
        self.open_topics.insert(partition.topic.clone());
        if self.bumps_epoch {
            return Ok(());
        }
        let topic =
            message!(AddPartitionsToTxnTopic { name: partition.topic.clone(), partitions: vec![partition.index] });
        let request = message!(AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id.clone(),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: epoch,
            v3_and_below_topics: vec![topic],
        });
        client.call(Target::Transaction(&id), 3, &request).map(drop)
    }

    /// Commits an offset of the group named like the transactional id, as part of the transaction.
    pub fn commit_offset(&mut self, client: &mut Client, partition: &Partition, committed_offset: i64) -> Result<()> {
        let Some((id, (producer_id, producer_epoch))) = self.transaction() else { return Ok(()) };
        self.open_topics.insert(partition.topic.clone());
        if !self.bumps_epoch {
            let (transactional_id, group_id) = (id.clone(), id.clone());
            let request = message!(AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id });
            client.call(Target::Transaction(&id), 3, &request)?;
        }
        let one = message!(TxnOffsetCommitRequestPartition { partition_index: partition.index, committed_offset });
        let topics =
            vec![message!(TxnOffsetCommitRequestTopic { name: partition.topic.clone(), partitions: vec![one] })];
        let (transactional_id, group_id) = (id.clone(), id.clone());
        let request =
            message!(TxnOffsetCommitRequest { transactional_id, group_id, producer_id, producer_epoch, topics });
        client.call(Target::Group(&id), if self.bumps_epoch { 5 } else { 3 }, &request).map(drop)
    }

    /// Ends the open transaction, if any, and waits for its markers.
    pub fn end_transaction(&mut self, client: &mut Client, committed: bool) -> Result<()> {
        let open = self.transaction().filter(|_| !self.open_topics.is_empty());
        let Some((id, (producer_id, producer_epoch))) = open else { return Ok(()) };
        let request = message!(EndTxnRequest { transactional_id: id.clone(), producer_id, producer_epoch, committed });
        let version = if self.bumps_epoch { 5 } else { 3 };
        let response = client.call(Target::Transaction(&id), version, &request)?;
        // A repeated EndTxn succeeds only once the transaction is complete.
        client.call(Target::Transaction(&id), version, &request)?;
        self.open_topics.clear();
        if self.bumps_epoch {
            self.identity = Some((response.producer_id, response.producer_epoch));
            self.sent.clear();
        }
        Ok(())
    }
}
