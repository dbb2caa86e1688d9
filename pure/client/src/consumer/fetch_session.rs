//! An incremental fetch session (KIP-227) with one broker: tracks which partitions have changed since the last request.

use super::TopicPartition;
use std::collections::BTreeMap;
use types::{ErrorCode, LeaderEpoch, Offset, TopicId};

/// The fetch parameters of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchTarget {
    pub topic: TopicId,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

#[derive(Debug, Default)]
pub struct FetchSession {
    pub id: i32,
    /// 0 requests a new session, and -1 none.
    pub epoch: i32,
    known: BTreeMap<TopicPartition, FetchTarget>,
    /// The session identifies topics by name, because one of them has no id.
    pub is_named: bool,
}

impl FetchSession {
    pub fn new(enabled: bool) -> FetchSession {
        FetchSession { epoch: if enabled { 0 } else { -1 }, ..FetchSession::default() }
    }

    /// The partitions of `wanted` that the next request must list, and those that the broker must forget.
    pub fn difference(
        &mut self,
        wanted: BTreeMap<TopicPartition, FetchTarget>,
    ) -> (BTreeMap<TopicPartition, FetchTarget>, Vec<(TopicPartition, FetchTarget)>) {
        let is_named = wanted.values().any(|target| target.topic.is_zero());
        if is_named != self.is_named {
            // A session cannot switch between topic names and topic ids.
            self.restart();
            self.is_named = is_named;
        }
        if self.epoch <= 0 {
            self.known.clone_from(&wanted);
            return (wanted, Vec::new());
        }
        let changed = wanted.iter().filter(|(partition, target)| self.known.get(*partition) != Some(*target));
        let changed = changed.map(|(partition, target)| (partition.clone(), *target)).collect();
        // A recreated topic has a new id, and the broker must forget the old one.
        let is_removed = |partition: &TopicPartition, target: &FetchTarget| {
            wanted.get(partition).is_none_or(|now| now.topic != target.topic)
        };
        let forgotten = self.known.iter().filter(|(partition, target)| is_removed(partition, target));
        let forgotten = forgotten.map(|(partition, target)| (partition.clone(), *target)).collect();
        self.known = wanted;
        (changed, forgotten)
    }

    /// Makes the next request list a partition even if its target is unchanged.
    pub(crate) fn relist(&mut self, partition: &TopicPartition) {
        if let Some(target) = self.known.get_mut(partition) {
            target.offset = Offset::NONE;
        }
    }

    /// Handles a response. Returns false if the session has ended, so that the next request must be a full one.
    pub fn on_response(&mut self, code: ErrorCode, id: i32) -> bool {
        if !code.is_ok() {
            self.restart();
            return false;
        }
        if self.epoch == 0 {
            // A broker that cannot create a session responds with id 0.
            self.id = id;
            self.epoch = i32::from(id != 0);
        } else if self.epoch > 0 {
            self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        }
        true
    }

    /// Starts a new session, for example after a lost response.
    pub fn restart(&mut self) {
        if self.epoch >= 0 {
            *self = FetchSession::new(true);
        }
    }
}
