//! Which members of a streams group may commit and fetch offsets.

use super::reconciliation::CurrentAssignment;
use super::state::Stored;
use super::tasks::{Role, Task};
use crate::group::command::{CommitTopic, OffsetCommit, OffsetFetch};
use types::{ErrorCode, Text};

/// The epoch of a transactional commit without group metadata.
const NO_EPOCH: i32 = -1;

impl Stored {
    pub(super) fn validate_commit(&self, commit: &OffsetCommit) -> Result<(), ErrorCode> {
        let (epoch, is_transactional) = (commit.generation.0, commit.transaction.is_some());
        let is_anonymous = epoch == NO_EPOCH && commit.member.is_empty() && commit.instance.is_none();
        if epoch < 0 && self.members.is_empty() || is_transactional && is_anonymous {
            return Ok(());
        }
        let current = self.current_of(&commit.member)?;
        if !is_transactional && !commit.knows_group_id_not_found {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        let has_held = |topic| self.has_held_since(current, topic, epoch);
        if epoch == current.epoch || epoch < current.epoch && commit.topics.iter().all(has_held) {
            Ok(())
        } else {
            Err(ErrorCode::STALE_MEMBER_EPOCH)
        }
    }

    pub(super) fn validate_fetch(&self, fetch: &OffsetFetch) -> Result<(), ErrorCode> {
        match &fetch.member {
            Some((member, epoch)) if self.current_of(member)?.epoch != *epoch => Err(ErrorCode::STALE_MEMBER_EPOCH),
            Some(_) | None => Ok(()),
        }
    }

    fn current_of(&self, member: &Text) -> Result<&CurrentAssignment, ErrorCode> {
        self.current.get(member).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)
    }

    /// A commit can cross the heartbeat that raises the member's epoch. It is safe if no other member has had its
    /// partitions since that older epoch.
    fn has_held_since(&self, current: &CurrentAssignment, topic: &CommitTopic, epoch: i32) -> bool {
        let subtopology = self.topology.as_ref().and_then(|topology| topology.reader_of(&topic.name));
        topic.partitions.iter().all(|partition| {
            let Some(subtopology) = subtopology else { return false };
            let task = Task::new(Role::Active, subtopology, partition.partition.0);
            let assigned_in = current.assigned.get(&task).or_else(|| current.pending_revocation.get(&task));
            assigned_in.is_some_and(|assigned_in| *assigned_in <= epoch)
        })
    }
}
