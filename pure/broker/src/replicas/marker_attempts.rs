//! Recognizes a transaction marker that reaches its partition after its retry; see `coordinators::txn_markers`.

use crate::interface::operation::Marker;
use crate::interface::rpc::Attempt;
use crate::replicas::table::Table;
use std::collections::BTreeMap;
use types::{LeaderEpoch, ProducerId, TopicPartition};

/// Fewer entries are not worth a scan for obsolete ones.
const PRUNED_ENTRIES_MIN: usize = 64;

/// The latest attempt with which each sender has ended a producer's transaction in a partition.
///
/// No entry displaces another. One is dropped only when the log has forgotten its producer, or itself refuses its
/// coordinator epoch. The limit on the producers of the logs therefore bounds the entries too.
#[derive(Default)]
pub(super) struct MarkerAttempts {
    latest: BTreeMap<Key, Latest>,
    /// The number of entries after the last scan. The next is due when it has doubled.
    pruned_count: usize,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    partition: TopicPartition,
    producer: ProducerId,
    sender: u64,
}

struct Latest {
    attempt: Attempt,
    coordinator_epoch: LeaderEpoch,
}

impl MarkerAttempts {
    /// Records the marker's attempt. False if a later attempt of its sender has already reached the partition.
    pub fn admit(&mut self, table: &Table, partition: TopicPartition, marker: &Marker) -> bool {
        let Some(attempt) = marker.attempt else { return true };
        let key = Key { partition, producer: marker.producer.id, sender: attempt.request_id() };
        if self.latest.get(&key).is_some_and(|latest| latest.attempt > attempt) {
            return false;
        }
        if attempt.is_retry() {
            self.prune(table);
            let coordinator_epoch = marker.coordinator_epoch;
            let latest = self.latest.entry(key).or_insert(Latest { attempt, coordinator_epoch });
            *latest = Latest { attempt, coordinator_epoch: coordinator_epoch.max(latest.coordinator_epoch) };
        }
        true
    }

    fn prune(&mut self, table: &Table) {
        if self.latest.len() < PRUNED_ENTRIES_MIN.max(2 * self.pruned_count) {
            return;
        }
        self.latest.retain(|key, latest| match table.log(key.partition) {
            Some(log) => {
                log.producer(key.producer).is_some_and(|it| it.coordinator_epoch <= latest.coordinator_epoch.0)
            }
            // A replica that is loading or offline may get its producers back.
            None => table.hosted(key.partition).is_some(),
        });
        self.pruned_count = self.latest.len();
    }
}
