//! Partition assignors, which run on the group leader and interoperate with those of the same name in other clients.

use super::{TopicPartition, sticky};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{PartitionIndex, Text};

/// A custom partition assignor for classic groups. Every member must be configured with it.
pub trait PartitionAssignor: std::fmt::Debug + Send + Sync {
    /// Returns the name that identifies the assignor in the group protocol.
    fn name(&self) -> &str;
    /// Returns whether members keep their partitions during a rebalance (KIP-429). Defaults to `false`.
    fn is_cooperative(&self) -> bool {
        false
    }
    /// Returns data to send to the leader with this member's subscription.
    fn user_data(&self, _topics: &BTreeSet<Text>) -> Option<Bytes> {
        None
    }
    /// Assigns partitions to members. `topics` maps names to partition counts. A cooperative assignor must leave a
    /// moving partition unassigned until its owner has revoked it.
    fn assign(&self, members: &Members, topics: &BTreeMap<Text, i32>) -> Assignment;
}

/// A value of `partition.assignment.strategy`.
#[derive(Clone, Debug, Default)]
pub enum Assignor {
    /// Assigns a contiguous range of each topic's partitions to each member. Rebalances are eager.
    #[default]
    Range,
    /// Assigns the partitions of all topics in turn. Rebalances are eager.
    RoundRobin,
    /// Balances partitions while moving as few as possible. Rebalances are eager.
    Sticky,
    /// Like `Sticky`, but revokes only the partitions that move (KIP-429).
    CooperativeSticky,
    /// An application-defined assignor.
    Custom(Arc<dyn PartitionAssignor>),
}

impl Assignor {
    /// Parses a built-in assignor's protocol name or Java class name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Assignor> {
        Some(match name.strip_prefix("org.apache.kafka.clients.consumer.").unwrap_or(name) {
            "range" | "RangeAssignor" => Assignor::Range,
            "roundrobin" | "RoundRobinAssignor" => Assignor::RoundRobin,
            "sticky" | "StickyAssignor" => Assignor::Sticky,
            "cooperative-sticky" | "CooperativeStickyAssignor" => Assignor::CooperativeSticky,
            _ => return None,
        })
    }

    /// Returns the name in the group protocol.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Assignor::Range => "range",
            Assignor::RoundRobin => "roundrobin",
            Assignor::Sticky => "sticky",
            Assignor::CooperativeSticky => "cooperative-sticky",
            Assignor::Custom(custom) => custom.name(),
        }
    }

    /// Returns whether the assignor supports cooperative rebalancing.
    #[must_use]
    pub fn is_cooperative(&self) -> bool {
        match self {
            Assignor::Range | Assignor::RoundRobin | Assignor::Sticky => false,
            Assignor::CooperativeSticky => true,
            Assignor::Custom(custom) => custom.is_cooperative(),
        }
    }

    /// The subscription user data of a member that was assigned `previous` in `generation`.
    pub(super) fn user_data(
        &self,
        topics: &BTreeSet<Text>,
        previous: &BTreeSet<TopicPartition>,
        generation: i32,
    ) -> Option<Bytes> {
        match self {
            Assignor::Range | Assignor::RoundRobin => None,
            Assignor::Sticky => sticky::user_data(previous, generation),
            Assignor::CooperativeSticky => Some(Bytes::copy_from_slice(&generation.to_be_bytes())),
            Assignor::Custom(custom) => custom.user_data(topics),
        }
    }

    /// Assigns all partitions of the topics to members.
    pub(super) fn assign(&self, members: &Members, topics: &BTreeMap<Text, i32>) -> Assignment {
        match self {
            Assignor::Range => range(members, topics),
            Assignor::RoundRobin => round_robin(members, topics),
            Assignor::Sticky => sticky::assign(members, topics, false),
            Assignor::CooperativeSticky => sticky::assign(members, topics, true),
            Assignor::Custom(custom) => {
                let mut assignment = custom.assign(members, topics);
                assignment.retain(|id, _| members.contains_key(id));
                let mut whole = empty_assignment(members);
                whole.append(&mut assignment);
                whole
            }
        }
    }
}

/// A group member's subscription, as an assignor receives it.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// `group.instance.id`
    pub instance_id: Option<Text>,
    /// The subscribed topics.
    pub topics: BTreeSet<Text>,
    /// The partitions that it owns. Empty in an eager rebalance.
    pub owned: Vec<TopicPartition>,
    /// The generation in which they were assigned, or -1.
    pub generation: i32,
    /// `client.rack`
    pub rack: Option<Text>,
    /// The result of its [`PartitionAssignor::user_data`].
    pub user_data: Option<Bytes>,
}

/// Subscriptions by member id.
pub type Members = BTreeMap<Text, Member>;
/// Assigned partitions by member id.
pub type Assignment = BTreeMap<Text, Vec<TopicPartition>>;

pub(super) fn empty_assignment(members: &Members) -> Assignment {
    members.keys().map(|id| (id.clone(), Vec::new())).collect()
}

pub(super) fn partitions(topics: &BTreeMap<Text, i32>) -> impl Iterator<Item = TopicPartition> {
    topics.iter().flat_map(|(topic, count)| (0..*count).map(|index| (topic.clone(), PartitionIndex(index))))
}

/// Static members come first, by instance id, so that they keep their partitions when they rejoin with a new member id.
fn in_order(members: &Members) -> Vec<(&Text, &Member)> {
    let mut ordered: Vec<_> = members.iter().collect();
    ordered.sort_by_key(|(id, member)| (member.instance_id.is_none(), &member.instance_id, *id));
    ordered
}

fn range(members: &Members, topics: &BTreeMap<Text, i32>) -> Assignment {
    let mut assignment = empty_assignment(members);
    let ordered = in_order(members);
    for (topic, count) in topics {
        let subscribers = ordered.iter().filter(|(_, member)| member.topics.contains(topic)).map(|(id, _)| *id);
        let subscribers: Vec<&Text> = subscribers.collect();
        let Ok(total @ 1..) = i32::try_from(subscribers.len()) else { continue };
        let (each, more) = (count / total, count % total);
        let mut next = 0;
        for (position, subscriber) in (0..).zip(subscribers) {
            let end = next + each + i32::from(position < more);
            let partitions = (next..end).map(|index| (topic.clone(), PartitionIndex(index)));
            assignment.entry(subscriber.clone()).or_default().extend(partitions);
            next = end;
        }
    }
    assignment
}

fn round_robin(members: &Members, topics: &BTreeMap<Text, i32>) -> Assignment {
    let mut assignment = empty_assignment(members);
    let ordered = in_order(members);
    let mut turn = 0;
    for partition in partitions(topics) {
        let subscribers = (0..ordered.len()).map(|step| (turn + step) % ordered.len());
        let mut subscribers = subscribers.filter(|at| ordered[*at].1.topics.contains(&partition.0));
        if let Some(at) = subscribers.next() {
            assignment.entry(ordered[at].0.clone()).or_default().push(partition);
            turn = at + 1;
        }
    }
    assignment
}

#[cfg(test)]
mod tests;
