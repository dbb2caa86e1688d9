//! The state of one share group.

use super::command::{Member, Partitions, Subscription};
use crate::group::{Step, cluster::Topic, modern::INITIAL_EPOCH};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use types::{Instant, PartitionIndex, Text, Timestamp, TopicId, TopicPartition};

#[derive(Debug, Default, PartialEq)]
pub(in crate::group) struct Group {
    pub(super) id: Text,
    pub epoch: i32,
    pub(super) metadata_hash: i64,
    /// The group was created with Vltava's defaults. Partition leaders learn that from its share state.
    pub(super) has_safe_defaults: bool,
    pub(super) members: BTreeMap<Text, Member>,
    /// The number of members that subscribe to each topic.
    pub(super) subscribers: BTreeMap<Text, usize>,
    pub(super) target: BTreeMap<Text, Partitions>,
    pub(super) assignment_epoch: i32,
    pub(super) assigned_at: Timestamp,
    pub(super) ledger: Ledger,
    pub(super) volatile: Volatile,
}

/// Which of the group's partitions have state in the share coordinator (`ShareGroupStatePartitionMetadata`).
///
/// An intent is committed before the share coordinator is called, so every partition that may have state is listed.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Ledger {
    pub initializing: Partitions,
    /// Only these are assigned.
    pub initialized: Partitions,
    pub deleting: BTreeSet<TopicId>,
}

/// What is not in the log.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Volatile {
    /// The metadata version at which the group had nothing to initialize or assign, if it has not changed since.
    pub settled_version: Option<u64>,
    /// The initialized partitions have not been compared with the share coordinator since the group was loaded.
    pub needs_verification: bool,
    /// No initialization or verification starts before this, after one has failed.
    pub retry_at: Option<Instant>,
    /// The subscribed topics that did not exist at some time during the subscription, until they have their state.
    /// `None` until the first heartbeat after the group was created or loaded.
    pub awaited: Option<BTreeSet<Text>>,
}

impl Group {
    /// A new group skips the epochs that a deleted one with its id may have used as state epochs.
    pub(super) fn next_epoch(&self, step: &Step) -> i32 {
        let skipped = if self.epoch == INITIAL_EPOCH { step.share.deleted_epoch_max } else { 0 };
        self.epoch.max(skipped).saturating_add(1)
    }

    /// As `has_safe_defaults`, also for a group that this step creates.
    pub(super) fn uses_safe_defaults(&self, step: &Step) -> bool {
        let is_new = || self.epoch == INITIAL_EPOCH && self.members.is_empty() && self.ledger == Ledger::default();
        self.has_safe_defaults || is_new() && step.metadata.cluster.has_safe_queues()
    }

    /// Adds or changes a member, or removes it.
    pub(super) fn set_subscription(&mut self, id: Text, subscription: Option<Subscription>) {
        let member = self.members.remove(&id).unwrap_or_default();
        for topic in &member.subscription.topics {
            let count = self.subscribers.get_mut(topic).expect("every subscription is counted");
            *count -= 1;
            if *count == 0 {
                self.subscribers.remove(topic);
            }
        }
        let Some(subscription) = subscription else { return };
        subscription.topics.iter().for_each(|topic| *self.subscribers.entry(topic.clone()).or_default() += 1);
        self.members.insert(id, Member { subscription, ..member });
    }

    /// The group's topics once the member subscribes to `topics` instead.
    pub(super) fn topics_with<'a>(&'a self, member: &Text, topics: &'a BTreeSet<Text>) -> BTreeSet<&'a Text> {
        let own = self.members.get(member).map(|member| &member.subscription.topics);
        let has_others =
            |(topic, count): &(&Text, &usize)| **count > usize::from(own.is_some_and(|own| own.contains(*topic)));
        self.subscribers.iter().filter(has_others).map(|(topic, _)| topic).chain(topics).collect()
    }
}

impl Ledger {
    /// Every topic that may have state.
    pub fn topics(&self) -> BTreeSet<TopicId> {
        let listed = self.initializing.iter().chain(&self.initialized).map(|partition| partition.topic);
        listed.chain(self.deleting.iter().copied()).collect()
    }

    pub fn assignable<'a>(&'a self, topic: &Topic) -> impl Iterator<Item = TopicPartition> + use<'a> {
        let count = topic.partitions;
        self.initialized.range(of_topic(topic.id)).copied().filter(move |one| (0..count).contains(&one.partition.0))
    }

    pub fn begin_initializing(&mut self, partitions: impl IntoIterator<Item = TopicPartition>) {
        for partition in partitions.into_iter().filter(|partition| !self.initialized.contains(partition)) {
            self.deleting.remove(&partition.topic);
            self.initializing.insert(partition);
        }
    }

    pub fn begin_deleting(&mut self, topics: &BTreeSet<TopicId>) {
        self.remove(topics);
        self.deleting.extend(topics);
    }

    pub fn remove(&mut self, topics: &BTreeSet<TopicId>) {
        self.initializing.retain(|partition| !topics.contains(&partition.topic));
        self.initialized.retain(|partition| !topics.contains(&partition.topic));
        self.deleting.retain(|topic| !topics.contains(topic));
    }
}

pub(super) fn of_topic(topic: TopicId) -> RangeInclusive<TopicPartition> {
    let at = |index| TopicPartition { topic, partition: PartitionIndex(index) };
    at(i32::MIN)..=at(i32::MAX)
}

pub(super) fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicPartition> + use<> {
    let id = topic.id;
    (0..topic.partitions).map(move |index| TopicPartition { topic: id, partition: PartitionIndex(index) })
}
