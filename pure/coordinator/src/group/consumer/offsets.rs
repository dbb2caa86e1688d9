//! Checks that a commit or fetch of offsets comes from a current member.
//!
//! A commit with an older member epoch is accepted for the partitions that the member has owned since that epoch
//! (KIP-1251), so a rebalance does not fail commits for partitions that stay.

use super::Group;
use super::member::Member;
use crate::group::command::{Generation, OffsetCommit, OffsetFetch};
use types::{ErrorCode, TopicPartition};

pub(super) fn validate_commit(group: &Group, commit: &OffsetCommit) -> Result<(), ErrorCode> {
    let (epoch, in_transaction) = (commit.generation.0, commit.transaction.is_some());
    let is_anonymous = commit.generation == Generation::NONE && commit.member.is_empty() && commit.instance.is_none();
    if epoch < 0 && group.members.is_empty() || in_transaction && is_anonymous {
        return Ok(());
    }
    let member = group.members.get(&commit.member).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
    if !in_transaction && member.metadata.classic.is_none() && !commit.knows_group_id_not_found {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }
    // An older epoch is safe for a partition that the member has owned ever since (KIP-1251).
    let current = &member.current;
    let has_owned = |partition: TopicPartition| {
        current.assigned.get(&partition).or(current.revoking.get(&partition)).is_some_and(|since| *since <= epoch)
    };
    let mut partitions = commit.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| TopicPartition { topic: topic.id, partition: partition.partition })
    });
    if epoch == current.epoch || epoch < current.epoch && partitions.all(has_owned) {
        Ok(())
    } else {
        Err(stale(member))
    }
}

pub(super) fn validate_fetch(group: &Group, fetch: &OffsetFetch) -> Result<(), ErrorCode> {
    let Some((id, epoch)) = &fetch.member else { return Ok(()) };
    let member = group.members.get(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
    if *epoch == member.current.epoch { Ok(()) } else { Err(stale(member)) }
}

fn stale(member: &Member) -> ErrorCode {
    if member.metadata.classic.is_some() { ErrorCode::ILLEGAL_GENERATION } else { ErrorCode::STALE_MEMBER_EPOCH }
}
