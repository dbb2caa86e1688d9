//! Fits the state of share partitions to logs that a restore has shortened.

use super::entry::Entry;
use super::records::{self, Change};
use super::{Key, UNKNOWN_COUNT};
use crate::machine::{Corrupt, Record};
use std::collections::BTreeMap;
use types::{Offset, TopicPartition};

/// The snapshots that remove all state from each partition's `end` on. New records would otherwise count as delivered.
pub fn lower_offsets(log: &[Record], end: &dyn Fn(TopicPartition) -> Option<Offset>) -> Result<Vec<Record>, Corrupt> {
    let mut entries: BTreeMap<Key, Entry> = BTreeMap::new();
    for record in log {
        match records::decode(&record.key, record.value.as_ref())? {
            Some((key, Change::Snapshot(snapshot))) => drop(entries.insert(key, Entry::new(snapshot, Offset::ZERO))),
            Some((key, Change::Update { delta, .. })) => {
                entries.get_mut(&key).into_iter().for_each(|entry| entry.update(&delta))
            }
            Some((key, Change::Tombstone)) => drop(entries.remove(&key)),
            None => {}
        }
    }
    let lower = |(key, Entry { current: mut snapshot, .. }): (Key, Entry)| {
        let (end, state) = (end(key.partition)?, &mut snapshot.state);
        if state.start_offset <= end && state.batches.iter().all(|batch| batch.last_offset < end) {
            return None;
        }
        state.batches.retain(|batch| batch.first_offset < end);
        state.batches.iter_mut().for_each(|batch| batch.last_offset = batch.last_offset.min(end.plus(-1)));
        state.start_offset = state.start_offset.min(end);
        state.delivery_complete_count = if state.batches.is_empty() { 0 } else { UNKNOWN_COUNT };
        snapshot.epoch = snapshot.epoch.saturating_add(1);
        Some(records::snapshot(&key, &snapshot))
    };
    Ok(entries.into_iter().filter_map(lower).collect())
}
