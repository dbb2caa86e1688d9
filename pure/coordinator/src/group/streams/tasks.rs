//! Tasks, and their representation in requests, responses and records.

use crate::generated::streams_group_target_assignment_member_value::TaskIds;
use std::collections::BTreeSet;
use types::Text;

/// One partition of all source topics of a subtopology.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TaskId {
    pub subtopology: Text,
    pub partition: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Active,
    Standby,
    /// Never assigned here, but Kafka 4.4's records may contain it.
    Warmup,
}

/// A task in the role in which a member runs it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Task {
    pub role: Role,
    pub id: TaskId,
}

impl Task {
    pub fn new(role: Role, subtopology: &Text, partition: i32) -> Task {
        Task { role, id: TaskId { subtopology: subtopology.clone(), partition } }
    }
}

pub(super) type Tasks = BTreeSet<Task>;

/// Tasks by role and subtopology.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Assignment {
    pub active: Vec<TaskIds>,
    pub standby: Vec<TaskIds>,
    pub warmup: Vec<TaskIds>,
}

impl Assignment {
    /// `tasks` must be in ascending order.
    pub(super) fn of<'a>(tasks: impl IntoIterator<Item = &'a Task>) -> Assignment {
        let mut assignment = Assignment::default();
        for Task { role, id } in tasks {
            let list = match role {
                Role::Active => &mut assignment.active,
                Role::Standby => &mut assignment.standby,
                Role::Warmup => &mut assignment.warmup,
            };
            match list.last_mut().filter(|last| last.subtopology_id == id.subtopology) {
                Some(last) => last.partitions.push(id.partition),
                None => list.push(TaskIds {
                    subtopology_id: id.subtopology.clone(),
                    partitions: vec![id.partition],
                    ..TaskIds::default()
                }),
            }
        }
        assignment
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (Role, &TaskIds)> {
        let lists = [(Role::Active, &self.active), (Role::Standby, &self.standby), (Role::Warmup, &self.warmup)];
        lists.into_iter().flat_map(|(role, list)| list.iter().map(move |ids| (role, ids)))
    }

    pub(super) fn tasks(&self) -> Tasks {
        self.entries()
            .flat_map(|(role, ids)| ids.partitions.iter().map(move |at| Task::new(role, &ids.subtopology_id, *at)))
            .collect()
    }
}
