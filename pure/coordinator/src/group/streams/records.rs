//! Encodes and decodes the `__consumer_offsets` records of streams groups, in Kafka's formats.

use super::reconciliation::{CurrentAssignment, MemberState, TaskEpochs};
use super::state::{Change, GroupMetadata, Stored, TargetMetadata};
use super::tasks::{Assignment, Role, Task, Tasks};
use super::topology::Topology;
use crate::generated::streams_group_current_member_assignment_value::TaskIds;
use crate::generated::streams_group_metadata_value::LastAssignmentConfig;
use crate::generated::{
    StreamsGroupCurrentMemberAssignmentKey as CurrentKey, StreamsGroupCurrentMemberAssignmentValue as CurrentValue,
    StreamsGroupMemberMetadataKey as MemberKey, StreamsGroupMemberMetadataValue as MemberValue,
    StreamsGroupMetadataKey as MetadataKey, StreamsGroupMetadataValue as MetadataValue,
    StreamsGroupTargetAssignmentMemberKey as TargetKey, StreamsGroupTargetAssignmentMemberValue as TargetValue,
    StreamsGroupTargetAssignmentMetadataKey as TargetMetadataKey,
    StreamsGroupTargetAssignmentMetadataValue as TargetMetadataValue, StreamsGroupTopologyKey as TopologyKey,
    StreamsGroupTopologyValue as TopologyValue,
};
use crate::group::records::{decode_copy, modern};
use crate::machine::{Corrupt, Record, encode};
use bytes::Bytes;
use types::codec::Reader;
use types::{Text, Timestamp};

/// The only version of all keys and values.
const VERSION: i16 = 0;

pub(super) fn metadata(group: &Text, metadata: &GroupMetadata) -> Record {
    let config = |(key, value): (&Text, &Text)| LastAssignmentConfig {
        key: key.clone(),
        value: value.clone(),
        ..LastAssignmentConfig::default()
    };
    let value = MetadataValue {
        epoch: metadata.epoch,
        metadata_hash: metadata.metadata_hash,
        validated_topology_epoch: metadata.validated_topology_epoch,
        last_assignment_configs: Some(metadata.assignment_configs.iter().map(config).collect()),
        ..MetadataValue::default()
    };
    modern(MetadataKey::KEY, group, None, Some(encode!(VERSION, value, VERSION)))
}

pub(super) fn topology(group: &Text, value: &TopologyValue) -> Record {
    modern(TopologyKey::KEY, group, None, Some(encode!(VERSION, value, VERSION)))
}

pub(super) fn target_metadata(group: &Text, metadata: TargetMetadata) -> Record {
    let value = TargetMetadataValue {
        assignment_epoch: metadata.epoch,
        assignment_timestamp: metadata.computed_at.0,
        ..TargetMetadataValue::default()
    };
    modern(TargetMetadataKey::KEY, group, None, Some(encode!(VERSION, value, VERSION)))
}

pub(super) fn member(group: &Text, member: &Text, value: &MemberValue) -> Record {
    modern(MemberKey::KEY, group, Some(member), Some(encode!(VERSION, value, VERSION)))
}

pub(super) fn target(group: &Text, member: &Text, tasks: &Tasks) -> Record {
    let Assignment { active, standby, warmup } = Assignment::of(tasks);
    let value =
        TargetValue { active_tasks: active, standby_tasks: standby, warmup_tasks: warmup, ..TargetValue::default() };
    modern(TargetKey::KEY, group, Some(member), Some(encode!(VERSION, value, VERSION)))
}

pub(super) fn current(group: &Text, member: &Text, current: &CurrentAssignment) -> Record {
    let value = CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: match current.state {
            MemberState::Stable => 1,
            MemberState::UnrevokedTasks => 2,
            MemberState::UnreleasedTasks => 3,
            MemberState::Unknown => 127,
        },
        active_tasks: task_ids(&current.assigned, Role::Active),
        standby_tasks: task_ids(&current.assigned, Role::Standby),
        warmup_tasks: task_ids(&current.assigned, Role::Warmup),
        active_tasks_pending_revocation: task_ids(&current.pending_revocation, Role::Active),
        standby_tasks_pending_revocation: task_ids(&current.pending_revocation, Role::Standby),
        warmup_tasks_pending_revocation: task_ids(&current.pending_revocation, Role::Warmup),
        ..CurrentValue::default()
    };
    modern(CurrentKey::KEY, group, Some(member), Some(encode!(VERSION, value, VERSION)))
}

fn task_ids(tasks: &TaskEpochs, role: Role) -> Vec<TaskIds> {
    let tasks: Vec<(&Task, &i32)> = tasks.iter().filter(|(task, _)| task.role == role).collect();
    let ids = |tasks: &[(&Task, &i32)]| TaskIds {
        subtopology_id: tasks[0].0.id.subtopology.clone(),
        partitions: tasks.iter().map(|(task, _)| task.id.partition).collect(),
        assignment_epochs: Some(tasks.iter().filter(|_| role == Role::Active).map(|(_, epoch)| **epoch).collect()),
        ..TaskIds::default()
    };
    tasks.chunk_by(|(one, _), (next, _)| one.id.subtopology == next.id.subtopology).map(ids).collect()
}

/// Kafka's replay requires this order.
pub(super) fn member_tombstones(group: &Text, member: &Text) -> [Record; 3] {
    [CurrentKey::KEY, TargetKey::KEY, MemberKey::KEY].map(|record_type| modern(record_type, group, Some(member), None))
}

/// Kafka's replay requires this order.
pub(super) fn group_tombstones(group: &Text, stored: &Stored, into: &mut Vec<Record>) {
    into.extend(stored.member_ids().into_iter().flat_map(|member| member_tombstones(group, member)));
    let record_types = [TargetMetadataKey::KEY, TopologyKey::KEY, MetadataKey::KEY];
    into.extend(record_types.map(|record_type| modern(record_type, group, None, None)));
}

/// `key` is positioned after the record type.
pub(super) fn read(record_type: i16, key: &mut Reader, value: Option<&Bytes>) -> Result<Change, Corrupt> {
    // The keys of a member's records have the same layout.
    let mut member = || MemberKey::decode(key, VERSION).map(|key| key.member_id.detached());
    Ok(match record_type {
        MetadataKey::KEY => Change::Metadata(decode_copy(value, MetadataValue::decode)?.map(read_metadata)),
        TopologyKey::KEY => Change::Topology(decode_copy(value, TopologyValue::decode)?.map(Topology::new)),
        TargetMetadataKey::KEY => {
            Change::TargetMetadata(decode_copy(value, TargetMetadataValue::decode)?.map(|value| TargetMetadata {
                epoch: value.assignment_epoch,
                computed_at: Timestamp(value.assignment_timestamp),
            }))
        }
        MemberKey::KEY => Change::Member(member()?, decode_copy(value, MemberValue::decode)?),
        TargetKey::KEY => Change::Target(member()?, decode_copy(value, TargetValue::decode)?.map(read_target)),
        CurrentKey::KEY => {
            Change::Current(member()?, decode_copy(value, CurrentValue::decode)?.as_ref().map(read_current))
        }
        other => return Err(Corrupt(format!("record type {other} does not belong to a streams group"))),
    })
}

fn read_metadata(value: MetadataValue) -> GroupMetadata {
    let configs = value.last_assignment_configs.into_iter().flatten();
    GroupMetadata {
        epoch: value.epoch,
        metadata_hash: value.metadata_hash,
        validated_topology_epoch: value.validated_topology_epoch,
        assignment_configs: configs.map(|config| (config.key, config.value)).collect(),
    }
}

fn read_target(value: TargetValue) -> Tasks {
    Assignment { active: value.active_tasks, standby: value.standby_tasks, warmup: value.warmup_tasks }.tasks()
}

fn read_current(value: &CurrentValue) -> CurrentAssignment {
    let assigned = [&value.active_tasks, &value.standby_tasks, &value.warmup_tasks];
    let pending_revocation = [
        &value.active_tasks_pending_revocation,
        &value.standby_tasks_pending_revocation,
        &value.warmup_tasks_pending_revocation,
    ];
    CurrentAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: match value.state {
            1 => MemberState::Stable,
            2 => MemberState::UnrevokedTasks,
            3 => MemberState::UnreleasedTasks,
            _ => MemberState::Unknown,
        },
        assigned: read_tasks(assigned, value.member_epoch),
        pending_revocation: read_tasks(pending_revocation, value.member_epoch),
    }
}

/// Active tasks that were stored without assignment epochs get the member's epoch.
fn read_tasks(by_role: [&Vec<TaskIds>; 3], member_epoch: i32) -> TaskEpochs {
    let mut tasks = TaskEpochs::new();
    for (role, list) in [Role::Active, Role::Standby, Role::Warmup].into_iter().zip(by_role) {
        for ids in list {
            let epochs = ids.assignment_epochs.as_ref().filter(|epochs| epochs.len() == ids.partitions.len());
            for (index, partition) in ids.partitions.iter().enumerate() {
                let epoch = if role == Role::Active { epochs.map_or(member_epoch, |epochs| epochs[index]) } else { 0 };
                tasks.insert(Task::new(role, &ids.subtopology_id, *partition), epoch);
            }
        }
    }
    tasks
}
