//! Encodes and decodes `__transaction_state` records in Kafka 4.3's format.

use super::command::NamedPartition;
use super::state::{Metadata, State};
use crate::generated::transaction_log_value::PartitionsSchema;
use crate::generated::{TransactionLogKey, TransactionLogValue};
use crate::machine::{Corrupt, Producer, Record, decode, encode};
use bytes::Bytes;
use std::collections::BTreeMap;
use types::codec::Reader;
use types::{PartitionIndex, ProducerEpoch, ProducerId, Text, Timestamp};

/// The value version with the tagged fields that determine how a producer continues after its transaction.
const VERSION: i16 = 1;
/// Written while `transaction.version` is 0, because a rollback to a release that reads only this is still possible.
const OLD_VERSION: i16 = 0;

fn key(id: &Text) -> Bytes {
    let key = TransactionLogKey { transactional_id: id.clone() };
    encode!(TransactionLogKey::KEY, key, 0)
}

pub(super) fn tombstone(id: &Text) -> Record {
    Record { key: key(id), value: None }
}

pub(super) fn record(id: &Text, metadata: &Metadata, is_flexible: bool) -> Record {
    let mut topics: BTreeMap<&Text, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in &metadata.partitions {
        topics.entry(topic).or_default().push(partition.0);
    }
    let partitions = |(topic, partition_ids): (&Text, Vec<i32>)| PartitionsSchema {
        topic: topic.clone(),
        partition_ids,
        ..PartitionsSchema::default()
    };
    let value = TransactionLogValue {
        producer_id: metadata.producer.id.0,
        previous_producer_id: metadata.previous_id.0,
        next_producer_id: metadata.next_id.0,
        producer_epoch: metadata.producer.epoch.0,
        transaction_timeout_ms: metadata.timeout_ms,
        transaction_status: metadata.state.number(),
        // Kafka writes null in the Empty state.
        transaction_partitions: (metadata.state != State::Empty).then(|| topics.into_iter().map(partitions).collect()),
        transaction_last_update_timestamp_ms: metadata.updated_at.0,
        transaction_start_timestamp_ms: metadata.started_at.0,
        client_transaction_version: if metadata.bumps_epoch { 2 } else { 0 },
        ..TransactionLogValue::default()
    };
    let version = if is_flexible { VERSION } else { OLD_VERSION };
    Record { key: key(id), value: Some(encode!(version, value, version)) }
}

/// The transactional id of a record, or `None` for a record type that this release does not know.
pub(super) fn read_key(key: &Bytes) -> Result<Option<Text>, Corrupt> {
    let mut reader = Reader::new(key.clone());
    if reader.i16()? != TransactionLogKey::KEY {
        return Ok(None);
    }
    Ok(Some(TransactionLogKey::decode(&mut reader, 0)?.transactional_id.detached()))
}

pub(super) fn read_value(id: &Text, value: &Bytes) -> Result<Metadata, Corrupt> {
    let value = decode(value, TransactionLogValue::decode)?;
    let number = value.transaction_status;
    let state =
        State::of(number).ok_or_else(|| Corrupt(format!("transactional id {id} has the unknown state {number}")))?;
    let places = |topic: PartitionsSchema| -> Vec<NamedPartition> {
        let name = topic.topic.detached();
        topic.partition_ids.into_iter().map(|index| (name.clone(), PartitionIndex(index))).collect()
    };
    Ok(Metadata {
        producer: Producer { id: ProducerId(value.producer_id), epoch: ProducerEpoch(value.producer_epoch) },
        previous_id: ProducerId(value.previous_producer_id),
        next_id: ProducerId(value.next_producer_id),
        last_epoch: ProducerEpoch::NONE,
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions: value.transaction_partitions.unwrap_or_default().into_iter().flat_map(places).collect(),
        started_at: Timestamp(value.transaction_start_timestamp_ms),
        updated_at: Timestamp(value.transaction_last_update_timestamp_ms),
        bumps_epoch: value.client_transaction_version >= 2,
    })
}
