//! Encodes and replays the records of consumer groups, in Kafka's formats.
//!
//! Kafka refuses to load some orders of tombstones, so they are written in its order.

use super::member::{Assigned, Classic, Current, MemberState, Metadata, by_topic};
use super::state::{Group, Resolved};
use crate::generated::consumer_group_current_member_assignment_value::TopicPartitions as CurrentTopic;
use crate::generated::consumer_group_member_metadata_value::{ClassicMemberMetadata, ClassicProtocol};
use crate::generated::consumer_group_target_assignment_member_value::TopicPartition as TargetTopic;
use crate::generated::{
    ConsumerGroupCurrentMemberAssignmentKey as CurrentKey, ConsumerGroupCurrentMemberAssignmentValue as CurrentValue,
    ConsumerGroupMemberMetadataKey as MemberKey, ConsumerGroupMemberMetadataValue as MemberValue,
    ConsumerGroupMetadataKey as EpochKey, ConsumerGroupMetadataValue as EpochValue,
    ConsumerGroupPartitionMetadataKey as PartitionMetadataKey, ConsumerGroupRegularExpressionKey as PatternKey,
    ConsumerGroupRegularExpressionValue as PatternValue, ConsumerGroupTargetAssignmentMemberKey as TargetKey,
    ConsumerGroupTargetAssignmentMemberValue as TargetValue,
    ConsumerGroupTargetAssignmentMetadataKey as TargetEpochKey,
    ConsumerGroupTargetAssignmentMetadataValue as TargetEpochValue,
};
use crate::group::join::keep;
use crate::group::modern::LEAVE_EPOCH;
use crate::group::records::{modern, partitions};
use crate::machine::{Corrupt, Record, decode, encode};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::codec::Reader;
use types::{Text, Timestamp, TopicPartition};

pub(super) fn epoch(group: &Text, epoch: i32, metadata_hash: i64) -> Record {
    let value = EpochValue { epoch, metadata_hash, ..EpochValue::default() };
    modern(EpochKey::KEY, group, None, Some(encode!(0, value, 0)))
}

pub(super) fn member(group: &Text, id: &Text, metadata: &Metadata) -> Record {
    let protocol = |(name, metadata): &(Text, Bytes)| ClassicProtocol {
        name: name.clone(),
        metadata: metadata.clone(),
        ..ClassicProtocol::default()
    };
    let value = MemberValue {
        instance_id: metadata.instance.clone(),
        rack_id: metadata.rack.clone(),
        client_id: metadata.client_id.clone(),
        client_host: metadata.client_host.clone(),
        subscribed_topic_names: metadata.topics.iter().cloned().collect(),
        subscribed_topic_regex: Some(metadata.pattern.clone()),
        rebalance_timeout_ms: metadata.rebalance_timeout_ms,
        server_assignor: metadata.assignor.clone(),
        classic_member_metadata: metadata.classic.as_ref().map(|classic| ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: classic.protocols.iter().map(protocol).collect(),
            ..ClassicMemberMetadata::default()
        }),
        ..MemberValue::default()
    };
    modern(MemberKey::KEY, group, Some(id), Some(encode!(0, value, 0)))
}

pub(super) fn target(group: &Text, id: &Text, partitions: &[TopicPartition]) -> Record {
    let topics = by_topic(partitions).into_iter();
    let topics = topics.map(|it| TargetTopic { topic_id: it.topic, partitions: it.partitions, ..Default::default() });
    let value = TargetValue { topic_partitions: topics.collect(), ..TargetValue::default() };
    modern(TargetKey::KEY, group, Some(id), Some(encode!(0, value, 0)))
}

pub(super) fn target_epoch(group: &Text, assignment_epoch: i32, at: Timestamp) -> Record {
    let value = TargetEpochValue { assignment_epoch, assignment_timestamp: at.0, ..TargetEpochValue::default() };
    modern(TargetEpochKey::KEY, group, None, Some(encode!(0, value, 0)))
}

pub(super) fn current(group: &Text, id: &Text, current: &Current) -> Record {
    let value = CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: match current.state {
            MemberState::Stable => 0,
            MemberState::UnrevokedPartitions => 1,
            MemberState::UnreleasedPartitions => 2,
            MemberState::Unknown => 127,
        },
        assigned_partitions: write_assigned(&current.assigned),
        partitions_pending_revocation: write_assigned(&current.revoking),
        ..CurrentValue::default()
    };
    modern(CurrentKey::KEY, group, Some(id), Some(encode!(0, value, 0)))
}

fn write_assigned(assigned: &Assigned) -> Vec<CurrentTopic> {
    let mut epochs = assigned.values().copied();
    let topics = by_topic(assigned.keys()).into_iter().map(|topic| CurrentTopic {
        topic_id: topic.topic,
        assignment_epochs: Some(epochs.by_ref().take(topic.partitions.len()).collect()),
        partitions: topic.partitions,
        ..CurrentTopic::default()
    });
    topics.collect()
}

/// The metadata version in the record is 0, which makes Kafka resolve the pattern again after a rollback.
pub(super) fn pattern(group: &Text, pattern: &Text, resolved: &Resolved) -> Record {
    let topics = resolved.topics.iter().cloned().collect();
    let value = PatternValue { topics, timestamp: resolved.at.0, ..PatternValue::default() };
    modern(PatternKey::KEY, group, Some(pattern), Some(encode!(0, value, 0)))
}

pub(super) fn pattern_tombstone(group: &Text, pattern: &Text) -> Record {
    modern(PatternKey::KEY, group, Some(pattern), None)
}

pub(super) fn partition_metadata_tombstone(group: &Text) -> Record {
    modern(PartitionMetadataKey::KEY, group, None, None)
}

pub(super) fn member_tombstones(group: &Text, id: &Text) -> [Record; 3] {
    [CurrentKey::KEY, TargetKey::KEY, MemberKey::KEY].map(|record_type| modern(record_type, group, Some(id), None))
}

pub(super) fn group_tombstones(group: &Group, into: &mut Vec<Record>) {
    let ids: BTreeSet<&Text> = group.members.keys().chain(group.target.keys()).collect();
    let of_members = |record_type| ids.iter().map(move |id| modern(record_type, &group.id, Some(id), None));
    into.extend(of_members(CurrentKey::KEY).chain(of_members(TargetKey::KEY)));
    into.push(modern(TargetEpochKey::KEY, &group.id, None, None));
    into.extend(of_members(MemberKey::KEY));
    into.extend(group.resolved.keys().map(|pattern| pattern_tombstone(&group.id, pattern)));
    into.extend([partition_metadata_tombstone(&group.id), modern(EpochKey::KEY, &group.id, None, None)]);
}

pub(super) fn replay(group: &mut Group, kind: i16, key: &mut Reader, value: Option<&Bytes>) -> Result<(), Corrupt> {
    key.text(false)?;
    let has_name = matches!(kind, MemberKey::KEY | TargetKey::KEY | CurrentKey::KEY | PatternKey::KEY);
    let name = if has_name { key.text(false)?.detached() } else { Text::default() };
    let Some(value) = value else {
        replay_tombstone(group, kind, &name);
        return Ok(());
    };
    match kind {
        EpochKey::KEY => {
            let value = decode(value, EpochValue::decode)?;
            (group.epoch, group.metadata_hash) = (value.epoch, value.metadata_hash);
        }
        TargetEpochKey::KEY => {
            let value = decode(value, TargetEpochValue::decode)?;
            group.assignment_epoch = value.assignment_epoch;
            group.assigned_at = Timestamp(value.assignment_timestamp);
        }
        MemberKey::KEY => group.set_metadata(name, read_metadata(&decode(value, MemberValue::decode)?)),
        CurrentKey::KEY => group.set_current(&name, read_current(&decode(value, CurrentValue::decode)?)),
        TargetKey::KEY => {
            let topics = decode(value, TargetValue::decode)?.topic_partitions;
            let mut target: Vec<_> = topics.iter().flat_map(|it| partitions(it.topic_id, &it.partitions)).collect();
            target.sort_unstable();
            target.dedup();
            group.target.insert(name, target);
        }
        PatternKey::KEY => {
            let value = decode(value, PatternValue::decode)?;
            let topics = value.topics.iter().map(Text::detached).collect();
            group.resolved.insert(name, Resolved { topics, at: Timestamp(value.timestamp) });
        }
        _ => group.has_partition_metadata = true,
    }
    Ok(())
}

fn replay_tombstone(group: &mut Group, kind: i16, name: &Text) {
    match kind {
        TargetEpochKey::KEY => (group.assignment_epoch, group.assigned_at) = (-1, Timestamp(0)),
        MemberKey::KEY => group.remove_member(name),
        CurrentKey::KEY if group.members.contains_key(name) => {
            group.set_current(name, Current { epoch: LEAVE_EPOCH, previous_epoch: LEAVE_EPOCH, ..Current::default() });
        }
        TargetKey::KEY => drop(group.target.remove(name)),
        PatternKey::KEY => drop(group.resolved.remove(name)),
        PartitionMetadataKey::KEY => group.has_partition_metadata = false,
        _ => {}
    }
}

fn read_metadata(value: &MemberValue) -> Metadata {
    let protocol = |protocol: &ClassicProtocol| (protocol.name.clone(), protocol.metadata.clone());
    // An absent tag decodes as a value without protocols.
    let classic = value.classic_member_metadata.as_ref().filter(|classic| !classic.supported_protocols.is_empty());
    Metadata {
        instance: value.instance_id.as_ref().map(Text::detached),
        rack: value.rack_id.as_ref().map(Text::detached),
        client_id: value.client_id.detached(),
        client_host: value.client_host.detached(),
        topics: Arc::new(value.subscribed_topic_names.iter().map(Text::detached).collect()),
        pattern: value.subscribed_topic_regex.as_ref().map(Text::detached).unwrap_or_default(),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: value.server_assignor.as_ref().map(Text::detached),
        classic: classic.map(|classic| Classic {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: keep(&classic.supported_protocols.iter().map(protocol).collect::<Vec<_>>()),
        }),
    }
}

fn read_current(value: &CurrentValue) -> Current {
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: match value.state {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            _ => MemberState::Unknown,
        },
        assigned: read_assigned(&value.assigned_partitions, value.member_epoch),
        revoking: read_assigned(&value.partitions_pending_revocation, value.member_epoch),
    }
}

/// Records from before KIP-1251 have no assignment epochs, so the member's epoch stands in for them.
fn read_assigned(topics: &[CurrentTopic], member_epoch: i32) -> Assigned {
    let mut assigned = Assigned::new();
    for topic in topics {
        let epochs = topic.assignment_epochs.iter().filter(|epochs| epochs.len() == topic.partitions.len());
        let epochs = epochs.flatten().copied().chain(std::iter::repeat(member_epoch.max(0)));
        assigned.extend(partitions(topic.topic_id, &topic.partitions).zip(epochs));
    }
    assigned
}
