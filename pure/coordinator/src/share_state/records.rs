//! Encodes and decodes `__share_group_state` records in Kafka's format.

use super::{Extension, Key, State, StateBatch};
use crate::generated::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, share_snapshot_value, share_update_value,
};
use crate::machine::{self, Corrupt, Record, encode};
use bytes::Bytes;
use types::codec::Reader;
use types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicPartition};

const VERSION: i16 = 0;

/// The complete state of a share partition, which makes its earlier records redundant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Snapshot {
    /// Counts the snapshots of a share partition.
    pub epoch: i32,
    pub created_at: Timestamp,
    /// Differs from `created_at` if the snapshot was rewritten so that the log can be pruned.
    pub written_at: Timestamp,
    pub state: State,
}

pub(super) enum Change {
    Snapshot(Snapshot),
    /// An update has no state epoch.
    Update {
        snapshot_epoch: i32,
        delta: State,
    },
    Tombstone,
}

/// Snapshots and updates have separate generated types for the same batch.
macro_rules! encode_batches {
    ($batches:expr, $module:ident) => {
        $batches
            .iter()
            .map(|batch| $module::StateBatch {
                first_offset: batch.first_offset.0,
                last_offset: batch.last_offset.0,
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
                ..Default::default()
            })
            .collect()
    };
}

macro_rules! decode_state {
    ($value:expr, $state_epoch:expr) => {{
        let batches = $value.state_batches.iter().map(|batch| StateBatch {
            first_offset: Offset(batch.first_offset),
            last_offset: Offset(batch.last_offset),
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        });
        State {
            state_epoch: $state_epoch,
            leader_epoch: LeaderEpoch($value.leader_epoch),
            start_offset: Offset($value.start_offset),
            delivery_complete_count: $value.delivery_complete_count,
            batches: batches.collect(),
            extension: Extension::decode(&$value.unknown_tagged_fields),
        }
    }};
}

/// Both record types have the same key fields.
fn encode_key(record_type: i16, key: &Key) -> Bytes {
    let TopicPartition { topic, partition } = key.partition;
    let key = ShareSnapshotKey { group_id: key.group.clone(), topic_id: topic, partition: partition.0 };
    encode!(record_type, key, VERSION)
}

pub(super) fn snapshot(key: &Key, snapshot: &Snapshot) -> Record {
    let state = &snapshot.state;
    let value = ShareSnapshotValue {
        snapshot_epoch: snapshot.epoch,
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch.0,
        start_offset: state.start_offset.0,
        delivery_complete_count: state.delivery_complete_count,
        create_timestamp: snapshot.created_at.0,
        write_timestamp: snapshot.written_at.0,
        state_batches: encode_batches!(state.batches, share_snapshot_value),
        unknown_tagged_fields: state.extension.encode(),
    };
    Record { key: encode_key(ShareSnapshotKey::KEY, key), value: Some(encode!(VERSION, value, VERSION)) }
}

pub(super) fn update(key: &Key, snapshot_epoch: i32, delta: &State) -> Record {
    let value = ShareUpdateValue {
        snapshot_epoch,
        leader_epoch: delta.leader_epoch.0,
        start_offset: delta.start_offset.0,
        delivery_complete_count: delta.delivery_complete_count,
        state_batches: encode_batches!(delta.batches, share_update_value),
        unknown_tagged_fields: delta.extension.encode(),
    };
    Record { key: encode_key(ShareUpdateKey::KEY, key), value: Some(encode!(VERSION, value, VERSION)) }
}

pub(super) fn tombstone(key: &Key) -> Record {
    Record { key: encode_key(ShareSnapshotKey::KEY, key), value: None }
}

/// Returns `None` for a record that changes nothing, such as one of an unknown type. The key borrows from `key`.
pub(super) fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<(Key, Change)>, Corrupt> {
    let mut reader = Reader::new(key.clone());
    let record_type = reader.i16()?;
    if record_type != ShareSnapshotKey::KEY && record_type != ShareUpdateKey::KEY {
        return Ok(None);
    }
    let ShareSnapshotKey { group_id, topic_id, partition } = ShareSnapshotKey::decode(&mut reader, VERSION)?;
    let partition = TopicPartition { topic: topic_id, partition: PartitionIndex(partition) };
    let key = Key { group: group_id, partition };
    let Some(value) = value else {
        return Ok((record_type == ShareSnapshotKey::KEY).then_some((key, Change::Tombstone)));
    };
    let change = if record_type == ShareSnapshotKey::KEY {
        let value = machine::decode(value, ShareSnapshotValue::decode)?;
        Change::Snapshot(Snapshot {
            epoch: value.snapshot_epoch,
            created_at: Timestamp(value.create_timestamp),
            written_at: Timestamp(value.write_timestamp),
            state: decode_state!(value, value.state_epoch),
        })
    } else {
        let value = machine::decode(value, ShareUpdateValue::decode)?;
        Change::Update { snapshot_epoch: value.snapshot_epoch, delta: decode_state!(value, 0) }
    };
    Ok(Some((key, change)))
}
