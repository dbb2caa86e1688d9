//! The changelog offsets that members report for their tasks. They are only described, and never stored in a record.

use super::limits::{GROUP_TASK_OFFSETS_MAX, SUBTOPOLOGY_ID_BYTES_MAX, TASKS_MAX};
use super::messages::Heartbeat;
use super::state::Group;
use super::validation::invalid;
use crate::group::command::Failure;
use std::collections::BTreeMap;
use types::Text;

/// The sum of each task's changelog offsets, by subtopology and partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskOffsets(BTreeMap<Text, BTreeMap<i32, i64>>);

/// What one member has reported last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportedOffsets {
    pub offsets: TaskOffsets,
    pub end_offsets: TaskOffsets,
}

impl TaskOffsets {
    /// Collects subtopology ids, partitions and offsets.
    pub fn new(entries: impl ExactSizeIterator<Item = (Text, i32, i64)>) -> Result<TaskOffsets, Failure> {
        if entries.len() > TASKS_MAX {
            return Err(invalid(format!(
                "The member reports {} task offsets, but the limit is {TASKS_MAX}.",
                entries.len()
            )));
        }
        let mut offsets: BTreeMap<Text, BTreeMap<i32, i64>> = BTreeMap::new();
        for (subtopology, partition, offset) in entries {
            if subtopology.len() > SUBTOPOLOGY_ID_BYTES_MAX {
                return Err(invalid(format!("A subtopology id must not exceed {SUBTOPOLOGY_ID_BYTES_MAX} bytes.")));
            }
            if offsets.entry(subtopology.detached()).or_default().insert(partition, offset).is_some() {
                return Err(invalid(format!("Task {subtopology}_{partition} has more than one offset.")));
            }
        }
        Ok(TaskOffsets(offsets))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Text, i32, i64)> {
        self.0.iter().flat_map(|(id, tasks)| tasks.iter().map(move |(partition, offset)| (id, *partition, *offset)))
    }

    fn count(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }
}

impl ReportedOffsets {
    fn count(&self) -> usize {
        self.offsets.count() + self.end_offsets.count()
    }
}

impl Group {
    /// Beyond the group's limit, the member is described without offsets.
    pub(super) fn update_task_offsets(&mut self, request: &Heartbeat) {
        if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
            return;
        }
        let last = self.task_offsets.remove(&request.member).unwrap_or_default();
        let reported = ReportedOffsets {
            offsets: request.task_offsets.clone().unwrap_or(last.offsets),
            end_offsets: request.task_end_offsets.clone().unwrap_or(last.end_offsets),
        };
        // A join whose records were not appended leaves an entry without a member.
        self.task_offsets.retain(|member, _| self.stored.members.contains_key(member));
        let others: usize = self.task_offsets.values().map(ReportedOffsets::count).sum();
        if others + reported.count() <= GROUP_TASK_OFFSETS_MAX {
            self.task_offsets.insert(request.member.clone(), reported);
        }
    }
}
