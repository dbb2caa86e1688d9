//! Keeps the log short: deletes the state of deleted topics, rewrites old snapshots, and finds the offset before which
//! all records are redundant.
//!
//! This runs every five minutes, so the topic needs no retention.

use super::entry::Entry;
use super::records::{self, Snapshot};
use super::{Config, Coordinator, Decision, Key, Prune};
use crate::machine::Record;
use std::collections::BTreeSet;
use types::{Instant, Now, TopicId};

/// The delay after maintenance records could not be appended.
const RETRY_MS: u64 = 5_000;
/// Most records that one `tick` writes.
const RECORDS_PER_TICK_MAX: usize = 1_000;

pub(super) struct Maintenance {
    prune_at: Instant,
    cold_snapshots_at: Instant,
    /// Share partitions of deleted topics.
    obsolete: BTreeSet<Key>,
    /// Share partitions whose snapshots are to be rewritten.
    cold: BTreeSet<Key>,
    /// When to write records for the two sets.
    write_at: Instant,
}

impl Maintenance {
    pub fn new(now: Instant, config: &Config) -> Maintenance {
        Maintenance {
            prune_at: now.plus_ms(config.prune_interval_ms),
            cold_snapshots_at: now.plus_ms(config.cold_snapshot_interval_ms),
            obsolete: BTreeSet::new(),
            cold: BTreeSet::new(),
            write_at: now,
        }
    }

    pub fn next_wake(&self) -> Instant {
        let periodic = self.prune_at.min(self.cold_snapshots_at);
        if self.obsolete.is_empty() && self.cold.is_empty() { periodic } else { periodic.min(self.write_at) }
    }

    pub fn snapshot_written(&mut self, key: &Key) {
        self.cold.remove(key);
    }

    pub fn tombstone_written(&mut self, key: &Key) {
        self.cold.remove(key);
        self.obsolete.remove(key);
    }

    pub fn back_off(&mut self, now: Instant) {
        self.write_at = now.plus_ms(RETRY_MS);
    }
}

impl Coordinator {
    /// Schedules the deletion of the state of topics that no longer exist. Call it after loading too: a topic may have
    /// been deleted while the partition had no coordinator.
    pub fn remove_deleted_topics(&mut self, exists: impl Fn(TopicId) -> bool) {
        if let Some(maintenance) = &mut self.maintenance {
            maintenance.obsolete.extend(self.entries.keys().filter(|key| !exists(key.partition.topic)).cloned());
        }
    }

    pub(super) fn maintain(&mut self, now: Now) -> Decision {
        let mut decision = Decision::default();
        let Some(maintenance) = &mut self.maintenance else { return decision };
        let first_needed = || self.entries.values().map(|entry| entry.log_offset).min().unwrap_or(self.batch_offset);
        if maintenance.prune_at <= now.at {
            maintenance.prune_at = now.at.plus_ms(self.config.prune_interval_ms);
            decision.next.push(Prune { before: first_needed() });
            // A failed append would discard the continuation, so records wait for the next tick.
            return decision;
        }
        if maintenance.cold_snapshots_at <= now.at {
            let interval_ms = self.config.cold_snapshot_interval_ms;
            maintenance.cold_snapshots_at = now.at.plus_ms(interval_ms);
            // An idle log that has one record for each share partition cannot get any shorter.
            let records = usize::try_from(self.batch_offset.minus(first_needed())).unwrap_or(0) + 1;
            if self.config.has_retention || records > self.entries.len() {
                let is_old = |entry: &Entry| now.wall.0.abs_diff(entry.current.written_at.0) >= interval_ms;
                maintenance
                    .cold
                    .extend(self.entries.iter().filter(|(_, entry)| is_old(entry)).map(|(key, _)| key.clone()));
            }
        }
        if maintenance.write_at > now.at {
            return decision;
        }
        let rewrite = |key: &Key| {
            let current = &self.entries[key].current;
            let snapshot = Snapshot { epoch: current.epoch.wrapping_add(1), written_at: now.wall, ..current.clone() };
            records::snapshot(key, &snapshot)
        };
        let bytes_max = self.config.message_bytes_max / 2;
        decision.records = match maintenance.obsolete.is_empty() {
            true => one_batch(maintenance.cold.iter().map(rewrite), bytes_max),
            false => one_batch(maintenance.obsolete.iter().map(records::tombstone), bytes_max),
        };
        // Other work runs between two batches.
        maintenance.write_at = now.at.plus_ms(1);
        decision
    }
}

/// The first record, and as many more as fit.
fn one_batch(records: impl Iterator<Item = Record>, bytes_max: usize) -> Vec<Record> {
    let mut bytes = 0;
    let fits = |record: &Record| {
        let is_first = bytes == 0;
        bytes += record.size_bytes();
        is_first || bytes <= bytes_max
    };
    records.take(RECORDS_PER_TICK_MAX).take_while(fits).collect()
}
