//! Checks of a heartbeat: by itself, and against the member and the topology that the group knows.

use super::assignor::TaskRange;
use super::limits::{MEMBER_BYTES_MAX, TASKS_MAX};
use super::messages::{Heartbeat, JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use super::reconciliation::{CurrentAssignment, MemberState};
use super::tasks::{Assignment, Tasks};
use super::topology;
use crate::generated::StreamsGroupMemberMetadataValue as MemberMetadata;
use crate::group::command::Failure;
use std::collections::BTreeMap;
use types::limits::GROUP_TEXT_BYTES_MAX;
use types::{ErrorCode, Text};

pub(super) fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, message)
}

pub(super) fn invalid_topology(message: String) -> Failure {
    Failure::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message)
}

fn require(condition: bool, message: &str) -> Result<(), Failure> {
    if condition { Ok(()) } else { Err(invalid(message)) }
}

impl Heartbeat {
    /// The checks that need no coordinator, in Kafka's order.
    pub fn validate(&self) -> Result<(), Failure> {
        let mut subtopologies = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        require(
            subtopologies.all(|subtopology| subtopology.source_topic_regex.is_empty()),
            "Source topics must be named: patterns are not supported.",
        )?;
        require(!self.member.trim().is_empty(), "MemberId can't be empty.")?;
        require(!self.group.trim().is_empty(), "GroupId can't be empty.")?;
        require(self.instance.as_ref().is_none_or(|id| !id.trim().is_empty()), "InstanceId can't be empty.")?;
        require(self.rack.as_ref().is_none_or(|rack| !rack.trim().is_empty()), "RackId can't be empty.")?;
        self.validate_sizes()?;
        match self.member_epoch {
            JOIN_EPOCH => self.validate_join(),
            STATIC_LEAVE_EPOCH if self.instance.is_none() => Err(invalid("InstanceId can't be null.")),
            epoch @ ..STATIC_LEAVE_EPOCH => Err(invalid(format!("MemberEpoch {epoch} is below the minimum of -2."))),
            _ => require(self.topology.is_none(), "Only a join may include a topology."),
        }
    }

    fn validate_join(&self) -> Result<(), Failure> {
        require(self.rebalance_timeout_ms.is_some(), "RebalanceTimeoutMs must be provided in first request.")?;
        let owned = self.owned.as_ref();
        require(owned.is_some_and(|it| it.active.is_empty()), "ActiveTasks must be empty when (re-)joining.")?;
        require(owned.is_some_and(|it| it.standby.is_empty()), "StandbyTasks must be empty when (re-)joining.")?;
        require(owned.is_some_and(|it| it.warmup.is_empty()), "WarmupTasks must be empty when (re-)joining.")?;
        let topology = self.topology.as_ref().ok_or_else(|| invalid("A join must include a topology."))?;
        topology::validate(topology).map_err(invalid_topology)
    }

    fn validate_sizes(&self) -> Result<(), Failure> {
        if self.group.len().max(self.member.len()) > GROUP_TEXT_BYTES_MAX {
            return Err(invalid(format!("GroupId and MemberId must not exceed {GROUP_TEXT_BYTES_MAX} bytes.")));
        }
        let owned: usize = self.owned.iter().flat_map(Assignment::entries).map(|(_, ids)| ids.partitions.len()).sum();
        if owned > TASKS_MAX {
            return Err(invalid(format!("The member reports {owned} tasks, but the limit is {TASKS_MAX}.")));
        }
        Ok(())
    }
}

pub(super) fn member_size(member: &MemberMetadata) -> Result<(), Failure> {
    let bytes = member.size(0);
    if bytes > MEMBER_BYTES_MAX {
        return Err(invalid(format!(
            "The member's ids, rack, endpoint and tags have {bytes} bytes, but the limit is \
             {MEMBER_BYTES_MAX}."
        )));
    }
    Ok(())
}

/// The previous epoch is accepted from a member that owns nothing it should not, because a response may have been lost.
pub(super) fn member_epoch(current: &CurrentAssignment, received: i32, owned: Option<&Tasks>) -> Result<(), Failure> {
    let fenced = |message| Err(Failure::new(ErrorCode::FENCED_MEMBER_EPOCH, message));
    let owns_subset = || owned.is_some_and(|owned| owned.iter().all(|task| current.assigned.contains_key(task)));
    let is_previous = received < current.epoch && received == current.previous_epoch;
    if received != JOIN_EPOCH && received != current.epoch && !(is_previous && owns_subset()) {
        let (relation, known) = (if received > current.epoch { "greater" } else { "smaller" }, current.epoch);
        return fenced(format!(
            "Member epoch {received} is {relation} than the current epoch {known}. Release all tasks and rejoin."
        ));
    }
    if current.state == MemberState::Unknown && owned.is_none_or(|owned| !owned.is_empty()) {
        return fenced("The member is in an unknown state. It must abandon all its tasks and rejoin.".to_owned());
    }
    Ok(())
}

pub(super) fn owned_tasks(owned: &Assignment, subtopologies: &BTreeMap<Text, TaskRange>) -> Result<(), Failure> {
    for (_, ids) in owned.entries() {
        let id = &ids.subtopology_id;
        let Some(TaskRange { count, .. }) = subtopologies.get(id) else {
            return Err(invalid(format!("Subtopology {:.200} does not exist in the topology.", id.as_str())));
        };
        if let Some(partition) = ids.partitions.iter().find(|partition| !(0..*count).contains(partition)) {
            return Err(invalid(format!("Subtopology {id} has {count} tasks, so task {partition} does not exist.")));
        }
    }
    Ok(())
}
