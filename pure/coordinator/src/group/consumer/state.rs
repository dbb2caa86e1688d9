//! The state of one consumer group, and the indexes that keep heartbeats independent of the group's size.

use super::member::{Current, Member, MemberState, Metadata};
use super::{Timeout, Timer, records};
use crate::group::command::{CommitTopic, Failure};
use crate::group::modern::{Committer, GroupType, INITIAL_EPOCH, Protocol, STATIC_LEAVE_EPOCH, unknown_member};
use crate::group::{self, Corrupt, Record, Step};
use bytes::Bytes;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::codec::Reader;
use types::{ErrorCode, PartitionIndex, Text, Timestamp, TopicPartition};

#[derive(Debug, Default)]
pub(in crate::group) struct Group {
    pub id: Text,
    pub epoch: i32,
    pub metadata_hash: i64,
    pub assignment_epoch: i32,
    /// Zero if unknown.
    pub assigned_at: Timestamp,
    pub members: BTreeMap<Text, Member>,
    /// Sorted partitions by member id.
    pub target: BTreeMap<Text, Vec<TopicPartition>>,
    pub resolved: BTreeMap<Text, Resolved>,
    /// Kafka 4.0 stored the subscribed topics' metadata instead of a hash.
    pub has_partition_metadata: bool,
    pub index: Index,
    /// The metadata version in which `metadata_hash` was found to be current. Not stored.
    pub hash_version: u64,
    /// The metadata version and the start time of the latest pattern resolution. Not stored.
    pub last_resolution: (u64, Timestamp),
    /// Members that have reported exactly their assigned partitions since those last changed. Not stored.
    pub acknowledged: BTreeSet<Text>,
}

/// The topics that matched a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct Resolved {
    pub topics: BTreeSet<Text>,
    pub at: Timestamp,
}

/// Derived from the members.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct Index {
    /// Member ids by instance id.
    pub instances: BTreeMap<Text, Text>,
    /// A count, because a compacted log can show a partition with two owners until it is fully replayed.
    pub owners: Counts<TopicPartition>,
    pub subscriptions: Counts<Arc<BTreeSet<Text>>>,
    /// The number of members that subscribe to a topic by name.
    pub topics: Counts<Text>,
    pub patterns: Counts<Text>,
    pub metadata_bytes: usize,
}

pub(in crate::group) type Counts<K> = BTreeMap<K, usize>;

impl Group {
    pub fn member(&self, id: &Text) -> Result<&Member, Failure> {
        self.members.get(id).ok_or_else(|| unknown_member(&self.id, id))
    }

    /// The member with this instance id, provided that its member id is `id`.
    pub fn static_member(&self, id: &Text, instance: &Text) -> Result<&Member, Failure> {
        let Some(owner) = self.index.instances.get(instance) else {
            return Err(Failure::new(ErrorCode::UNKNOWN_MEMBER_ID, format!("Instance id {instance} is unknown.")));
        };
        if owner != id {
            let message = format!("Member {owner} has replaced member {id} as instance {instance}.");
            return Err(Failure::new(ErrorCode::FENCED_INSTANCE_ID, message));
        }
        self.member(id)
    }

    pub fn identify(&self, id: &Text, instance: Option<&Text>) -> Result<&Member, Failure> {
        instance.map_or_else(|| self.member(id), |instance| self.static_member(id, instance))
    }

    pub fn target_of(&self, member: &Text) -> &[TopicPartition] {
        self.target.get(member).map_or(&[], Vec::as_slice)
    }

    pub fn subscribes(&self, member: &Metadata, topic: &Text) -> bool {
        member.topics.contains(topic)
            || self.resolved.get(&member.pattern).is_some_and(|resolved| resolved.topics.contains(topic))
    }

    pub fn timer(&self, member: &Text, timeout: Timeout) -> group::Timer {
        group::Timer::Consumer { group: self.id.clone(), timer: Timer::Member(member.clone(), timeout) }
    }

    pub fn cancel_timers(&self, step: &mut Step, member: &Text) {
        for timeout in [Timeout::Session, Timeout::Revocation, Timeout::Join, Timeout::Sync] {
            step.timers.cancel(&self.timer(member, timeout));
        }
    }

    pub fn set_metadata(&mut self, id: Text, mut metadata: Metadata) {
        let current = self.remove_metadata(&id).map(|member| member.current).unwrap_or_default();
        let index = &mut self.index;
        if let Some((shared, _)) = index.subscriptions.get_key_value(&metadata.topics) {
            metadata.topics = shared.clone();
        }
        increment(&mut index.subscriptions, [&metadata.topics]);
        increment(&mut index.topics, metadata.topics.iter());
        increment(&mut index.patterns, Some(&metadata.pattern).filter(|pattern| !pattern.is_empty()));
        index.instances.extend(metadata.instance.clone().map(|instance| (instance, id.clone())));
        index.metadata_bytes += metadata.size_bytes();
        self.members.insert(id, Member { metadata: Arc::new(metadata), current });
    }

    /// After compaction this can precede the member's metadata.
    pub fn set_current(&mut self, id: &Text, current: Current) {
        if !self.members.contains_key(id) {
            self.set_metadata(id.detached(), Metadata::default());
        }
        let member = self.members.get_mut(id).expect("it was added if missing");
        if !member.current.assigned.keys().eq(current.assigned.keys()) {
            self.acknowledged.remove(id);
        }
        decrement(&mut self.index.owners, member.current.owned());
        increment(&mut self.index.owners, current.owned());
        member.current = Arc::new(current);
    }

    pub fn remove_member(&mut self, id: &Text) {
        self.acknowledged.remove(id);
        if let Some(member) = self.remove_metadata(id) {
            decrement(&mut self.index.owners, member.current.owned());
        }
    }

    fn remove_metadata(&mut self, id: &Text) -> Option<Member> {
        let member = self.members.remove(id)?;
        let (index, metadata) = (&mut self.index, &member.metadata);
        decrement(&mut index.subscriptions, [&metadata.topics]);
        decrement(&mut index.topics, metadata.topics.iter());
        decrement(&mut index.patterns, [&metadata.pattern]);
        if let Some(instance) = metadata.instance.as_ref().filter(|instance| index.instances.get(*instance) == Some(id))
        {
            index.instances.remove(instance);
        }
        index.metadata_bytes -= metadata.size_bytes();
        Some(member)
    }
}

impl Protocol for Group {
    fn new(id: &Text) -> Group {
        Group { id: id.clone(), epoch: INITIAL_EPOCH, assignment_epoch: INITIAL_EPOCH, ..Group::default() }
    }

    fn group_type(&self) -> GroupType {
        GroupType::Consumer
    }

    fn state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.values().all(|member| member.current.is_reconciled_to(self.assignment_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn is_subscribed(&self, topic: &Text) -> bool {
        self.index.topics.contains_key(topic) || self.resolved.values().any(|resolved| resolved.topics.contains(topic))
    }

    fn subscribed_topics(&self) -> Vec<&Text> {
        self.index.topics.keys().chain(self.resolved.values().flat_map(|resolved| &resolved.topics)).collect()
    }

    fn replay(&mut self, record_type: i16, key: &mut Reader, value: Option<&Bytes>) -> Result<(), Corrupt> {
        records::replay(self, record_type, key, value)
    }

    fn tombstones(&self, into: &mut Vec<Record>) {
        records::group_tombstones(self, into);
    }

    fn start_timers(&self, step: &mut Step) {
        let session_timeout_ms = step.metadata.cluster.consumer_config(&self.id).session_timeout_ms;
        for (id, Member { metadata, current }) in &self.members {
            let timeout_ms = metadata.classic.as_ref().map_or(session_timeout_ms, |classic| classic.session_timeout_ms);
            step.start_timer_if_absent(self.timer(id, Timeout::Session), timeout_ms);
            let is_revoking = current.state == MemberState::UnrevokedPartitions && current.epoch != STATIC_LEAVE_EPOCH;
            if is_revoking && metadata.classic.is_none() {
                step.start_timer_if_absent(self.timer(id, Timeout::Revocation), metadata.rebalance_timeout_ms);
            }
        }
    }

    fn committer(&self, member: &Text) -> Option<Committer> {
        let Member { metadata, current } = self.members.get(member)?;
        Some(Committer { epoch: current.epoch, is_classic: metadata.classic.is_some() })
    }

    fn assigned_in(&self, member: &Text, topic: &CommitTopic, partition: PartitionIndex) -> Option<i32> {
        let (current, partition) = (&self.members.get(member)?.current, TopicPartition { topic: topic.id, partition });
        current.assigned.get(&partition).or(current.revoking.get(&partition)).copied()
    }
}

pub(super) fn increment<'a, K: Ord + Clone + 'a>(counts: &mut Counts<K>, keys: impl IntoIterator<Item = &'a K>) {
    for key in keys {
        *counts.entry(key.clone()).or_default() += 1;
    }
}

fn decrement<'a, K: Ord + Clone + 'a>(counts: &mut Counts<K>, keys: impl IntoIterator<Item = &'a K>) {
    for key in keys {
        match counts.entry(key.clone()) {
            Entry::Occupied(mut count) if *count.get() > 1 => *count.get_mut() -= 1,
            Entry::Occupied(count) => drop(count.remove()),
            Entry::Vacant(_) => {}
        }
    }
}
