//! A member of a consumer group: its metadata and its current assignment, each of which is one record.

use super::TopicPartitions;
use crate::group::records;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Text, TopicPartition};

/// Cheap to clone, so that a heartbeat can work on a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct Member {
    pub metadata: Arc<Metadata>,
    pub current: Arc<Current>,
}

types::with_defaults! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Metadata {
        pub instance: Option<Text> = None,
        pub rack: Option<Text> = None,
        pub client_id: Text = Text::default(),
        pub client_host: Text = Text::default(),
        /// Members with equal subscriptions share one set.
        pub topics: Arc<BTreeSet<Text>> = Arc::default(),
        /// Empty if there is none.
        pub pattern: Text = Text::default(),
        pub rebalance_timeout_ms: i32 = -1,
        pub assignor: Option<Text> = None,
        /// Set if the member uses the classic protocol.
        pub classic: Option<Classic> = None,
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Classic {
    pub session_timeout_ms: i32,
    /// In order of preference.
    pub protocols: Vec<(Text, Bytes)>,
}

/// Partitions, each with the epoch in which the member received it (KIP-1251).
pub type Assigned = BTreeMap<TopicPartition, i32>;

types::with_defaults! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Current {
        pub epoch: i32 = 0,
        pub previous_epoch: i32 = -1,
        pub state: MemberState = MemberState::Stable,
        pub assigned: Assigned = Assigned::new(),
        /// The member owns these until it acknowledges their revocation.
        pub revoking: Assigned = Assigned::new(),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    Stable,
    /// It must revoke partitions before it moves to the next epoch.
    UnrevokedPartitions,
    /// It has the target epoch, but other members still own some of its partitions.
    UnreleasedPartitions,
    /// Written by a later release.
    Unknown,
}

impl Metadata {
    /// An estimate of the memory that it takes.
    pub fn size_bytes(&self) -> usize {
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        let texts = [&self.client_id, &self.client_host, &self.pattern].into_iter().chain(&self.instance);
        let texts = texts.chain(&self.rack).chain(self.topics.iter());
        texts.map(|text| size_of::<Text>() + text.len()).sum::<usize>()
            + protocols.map(|(name, metadata)| 2 * size_of::<Text>() + name.len() + metadata.len()).sum::<usize>()
    }
}

impl Current {
    pub fn is_reconciled_to(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }

    pub fn owned(&self) -> impl Iterator<Item = &TopicPartition> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}

/// Groups sorted partitions by topic.
pub(in crate::group) fn by_topic<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> Vec<TopicPartitions> {
    let mut topics: Vec<TopicPartitions> = Vec::new();
    for TopicPartition { topic, partition } in partitions {
        match topics.last_mut().filter(|last| last.topic == *topic) {
            Some(last) => last.partitions.push(partition.0),
            None => topics.push(TopicPartitions { topic: *topic, partitions: vec![partition.0] }),
        }
    }
    topics
}

pub(super) fn flatten(topics: &[TopicPartitions]) -> impl Iterator<Item = TopicPartition> {
    topics.iter().flat_map(|it| records::partitions(it.topic, &it.partitions))
}
