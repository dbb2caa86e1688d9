//! The server-side assignors. They work on indexes, so that their cost does not depend on names.
//!
//! A group uses the assignor that most of its members name.

mod range;
#[cfg(test)]
mod tests;
mod uniform;

use crate::group::cluster::Topic;
use types::{PartitionIndex, TopicPartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Balances the number of partitions and moves as few as possible.
    Uniform,
    /// Gives each member the same range of every topic, so that co-partitioned topics can be joined.
    Range,
}

#[derive(Debug, Default)]
pub(super) struct Input<'a> {
    /// Each has at least one subscriber.
    pub topics: Vec<Topic>,
    /// Sorted indexes into `topics`.
    pub subscriptions: Vec<Vec<usize>>,
    pub members: Vec<InputMember<'a>>,
}

#[derive(Debug)]
pub(super) struct InputMember<'a> {
    pub subscription: usize,
    /// Its last target assignment, which may name partitions that no longer exist.
    pub previous: &'a [TopicPartition],
}

/// The index of each partition's member, by topic.
type Owners = Vec<Vec<Option<usize>>>;

impl Assignor {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    #[must_use]
    pub fn named(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    /// The sorted partitions of each member.
    pub(super) fn assign(self, input: &Input) -> Vec<Vec<TopicPartition>> {
        let count = |topic: &Topic| usize::try_from(topic.partitions).unwrap_or(0);
        let mut owners: Owners = input.topics.iter().map(|topic| vec![None; count(topic)]).collect();
        match self {
            Assignor::Uniform => uniform::assign(input, &mut owners),
            Assignor::Range => range::assign(input, &mut owners),
        }
        let mut topics: Vec<_> = input.topics.iter().map(|topic| topic.id).zip(&owners).collect();
        topics.sort_unstable_by_key(|(id, _)| *id);
        let mut assignments = vec![Vec::new(); input.members.len()];
        for (topic, owners) in topics {
            for (index, owner) in (0..).zip(owners) {
                let member = owner.expect("every topic has a subscriber");
                assignments[member].push(TopicPartition { topic, partition: PartitionIndex(index) });
            }
        }
        assignments
    }
}

/// Finds the subscribers of a topic without a list for each topic, which would grow with members times topics.
struct Subscribers {
    subscriptions_by_topic: Vec<Vec<usize>>,
    members_by_subscription: Vec<Vec<usize>>,
}

impl Subscribers {
    fn new(input: &Input) -> Subscribers {
        let mut subscriptions_by_topic = vec![Vec::new(); input.topics.len()];
        for (subscription, topics) in input.subscriptions.iter().enumerate() {
            topics.iter().for_each(|topic| subscriptions_by_topic[*topic].push(subscription));
        }
        let mut members_by_subscription = vec![Vec::new(); input.subscriptions.len()];
        for (index, member) in input.members.iter().enumerate() {
            members_by_subscription[member.subscription].push(index);
        }
        Subscribers { subscriptions_by_topic, members_by_subscription }
    }

    /// One ascending list of members for each subscription that includes the topic.
    fn lists(&self, topic: usize) -> impl Iterator<Item = &Vec<usize>> {
        self.subscriptions_by_topic[topic].iter().map(|subscription| &self.members_by_subscription[*subscription])
    }

    fn of(&self, topic: usize) -> impl Iterator<Item = usize> {
        self.lists(topic).flatten().copied()
    }

    fn count(&self, topic: usize) -> usize {
        self.lists(topic).map(Vec::len).sum()
    }
}
