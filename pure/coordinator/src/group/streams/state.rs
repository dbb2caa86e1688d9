//! The state of one streams group.
//!
//! Each record key has its own field or map entry, and a record touches only that. The state therefore depends on the
//! last record of each key alone, whatever compaction has removed.

use super::reconciliation::CurrentAssignment;
use super::task_offsets::ReportedOffsets;
use super::tasks::{Role, Task, TaskId, Tasks};
use super::topology::{Configured, Topology};
use crate::generated::StreamsGroupMemberMetadataValue as MemberMetadata;
use crate::group::modern::INITIAL_EPOCH;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Text, Timestamp};

/// The validated topology epoch of a group whose topics are not ready.
pub(super) const NOT_VALIDATED: i32 = -1;

/// The group epoch, and the inputs of the assignment whose change raises it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupMetadata {
    pub epoch: i32,
    pub metadata_hash: i64,
    pub validated_topology_epoch: i32,
    pub assignment_configs: BTreeMap<Text, Text>,
}

static NO_METADATA: GroupMetadata = GroupMetadata {
    epoch: INITIAL_EPOCH,
    metadata_hash: 0,
    validated_topology_epoch: NOT_VALIDATED,
    assignment_configs: BTreeMap::new(),
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TargetMetadata {
    pub epoch: i32,
    /// 0 if unknown.
    pub computed_at: Timestamp,
}

/// One replayed record. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Change {
    Metadata(Option<GroupMetadata>),
    Topology(Option<Topology>),
    TargetMetadata(Option<TargetMetadata>),
    Member(Text, Option<MemberMetadata>),
    Target(Text, Option<Tasks>),
    Current(Text, Option<CurrentAssignment>),
}

/// What the records say.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Stored {
    metadata: Option<GroupMetadata>,
    pub topology: Option<Topology>,
    target_metadata: Option<TargetMetadata>,
    pub members: BTreeMap<Text, MemberMetadata>,
    pub targets: BTreeMap<Text, Tasks>,
    pub current: BTreeMap<Text, CurrentAssignment>,
    /// The members whose current assignment holds each task. While a compacted log is loaded, an active task may have
    /// several.
    holders: BTreeMap<Task, Vec<Text>>,
}

/// The configured topology, and the state of the cluster that it was derived from.
#[derive(Clone, Debug)]
pub(super) struct Resolved {
    pub cluster_version: u64,
    pub metadata_hash: i64,
    pub configured: Arc<Configured>,
}

#[derive(Debug, Default)]
pub(in crate::group) struct Group {
    pub(super) id: Text,
    pub(super) stored: Stored,
    pub(super) resolved: Option<Resolved>,
    /// The first member that requested the application's shutdown. Cleared when all members have left.
    pub(super) shutdown_requester: Option<Text>,
    /// Changes whenever the partitions behind the members' endpoints may have changed.
    pub(super) endpoints_epoch: i32,
    /// Members that this coordinator has sent the endpoints to. The others may have another coordinator's epoch.
    pub(super) knowing_endpoints: BTreeSet<Text>,
    pub(super) task_offsets: BTreeMap<Text, ReportedOffsets>,
}

impl Group {
    pub(super) fn apply(&mut self, change: Change) {
        if self.stored.affects_endpoints(&change) {
            self.bump_endpoints_epoch();
        }
        if let Change::Topology(_) = change {
            self.resolved = None;
        }
        if let Change::Member(id, None) = &change {
            self.knowing_endpoints.remove(id);
            self.task_offsets.remove(id);
        }
        self.stored.apply(change);
        // Otherwise static members would be told to shut down again each time that they return.
        if self.shutdown_requester.is_some() && self.stored.members.keys().all(|id| self.stored.is_away(id)) {
            self.shutdown_requester = None;
        }
    }

    pub(super) fn bump_endpoints_epoch(&mut self) {
        self.endpoints_epoch = self.endpoints_epoch.checked_add(1).unwrap_or(1);
    }
}

impl Stored {
    fn apply(&mut self, change: Change) {
        match change {
            Change::Metadata(metadata) => self.metadata = metadata,
            Change::Topology(topology) => self.topology = topology,
            Change::TargetMetadata(metadata) => self.target_metadata = metadata,
            Change::Member(id, member) => set(&mut self.members, id, member),
            Change::Target(id, tasks) => set(&mut self.targets, id, tasks),
            Change::Current(id, current) => self.set_current(id, current),
        }
    }

    fn set_current(&mut self, id: Text, current: Option<CurrentAssignment>) {
        for task in self.current.get(&id).into_iter().flat_map(CurrentAssignment::held) {
            let Some(holders) = self.holders.get_mut(task) else { continue };
            holders.retain(|holder| *holder != id);
            if holders.is_empty() {
                self.holders.remove(task);
            }
        }
        for task in current.iter().flat_map(CurrentAssignment::held) {
            let holders = self.holders.entry(task.clone()).or_default();
            holders.insert(holders.partition_point(|holder| *holder < id), id.clone());
        }
        set(&mut self.current, id, current);
    }

    fn affects_endpoints(&self, change: &Change) -> bool {
        let endpoint = |id| self.members.get(id).and_then(|member: &MemberMetadata| member.user_endpoint.as_ref());
        match change {
            Change::Member(id, new) => endpoint(id) != new.as_ref().and_then(|new| new.user_endpoint.as_ref()),
            Change::Current(id, new) => {
                endpoint(id).is_some()
                    && self.current.get(id).map(|old| &old.assigned) != new.as_ref().map(|new| &new.assigned)
            }
            Change::Metadata(_) | Change::Topology(_) | Change::TargetMetadata(_) | Change::Target(..) => false,
        }
    }

    pub fn metadata(&self) -> &GroupMetadata {
        self.metadata.as_ref().unwrap_or(&NO_METADATA)
    }

    pub fn target_metadata(&self) -> TargetMetadata {
        self.target_metadata.unwrap_or(TargetMetadata { epoch: INITIAL_EPOCH, computed_at: Timestamp(0) })
    }

    /// Every member id that has a record, even if its metadata is missing.
    pub fn member_ids(&self) -> BTreeSet<&Text> {
        self.members.keys().chain(self.targets.keys()).chain(self.current.keys()).collect()
    }

    /// `Assigning` means that a new assignment is due, after the initial rebalance delay or the assignment interval. In
    /// `Reconciling`, members are revoking tasks, or waiting for tasks that others revoke. In `Stable`, every member
    /// has its target assignment.
    pub fn state(&self) -> &'static str {
        let (metadata, target_epoch) = (self.metadata(), self.target_metadata().epoch);
        if self.members.is_empty() {
            "Empty"
        } else if self.topology.as_ref().is_none_or(|it| it.epoch() != metadata.validated_topology_epoch) {
            "NotReady"
        } else if metadata.epoch > target_epoch {
            "Assigning"
        } else if self.current.values().all(|current| current.is_reconciled_to(target_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Whether a member of this process may start the task. An active task needs its previous owner to have stopped.
    /// Besides, a process has one state directory per task, so none of its members may hold the task in any role.
    pub fn is_released(&self, task: &Task, process: &Text) -> bool {
        let is_owned = task.role == Role::Active && self.holders.contains_key(task);
        !is_owned && self.holders_in(process, &task.id).next().is_none()
    }

    /// The members of a process that hold a task in any role.
    pub fn holders_in(&self, process: &Text, id: &TaskId) -> impl Iterator<Item = &Text> {
        let holders =
            [Role::Active, Role::Standby, Role::Warmup].into_iter().flat_map(|role| self.holders_of(role, id));
        holders.filter(move |holder| self.members.get(*holder).is_some_and(|it| it.process_id == *process))
    }

    fn holders_of(&self, role: Role, id: &TaskId) -> &[Text] {
        self.holders.get(&Task { role, id: id.clone() }).map_or(&[], Vec::as_slice)
    }
}

fn set<T>(map: &mut BTreeMap<Text, T>, id: Text, value: Option<T>) {
    match value {
        Some(value) => map.insert(id, value),
        None => map.remove(&id),
    };
}
