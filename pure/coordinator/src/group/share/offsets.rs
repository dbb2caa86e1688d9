//! AlterShareGroupOffsets, DeleteShareGroupOffsets and DeleteGroups, which change the state of an empty group.
//!
//! They fail with `NON_EMPTY_GROUP` while it has members. Altering offsets needs `Read` on the group and the topics.
//! Deleting them needs `Delete` on the group and `Read` on the topics, and restarts a topic at
//! `share.auto.offset.reset`. Deleting the group needs `Delete` on it. Describing its offsets needs `Describe` on the
//! group and the topics.

use super::command::{Partitions, Reply};
use super::operations::{self, Kind, Results};
use super::state::{Group, partitions_of};
use crate::group::command::{DeleteGroups, Failure, Reply as GroupReply};
use crate::group::{Groups, Step, Token, admin, modern};
use crate::share_state::{Op, UNINITIALIZED_OFFSET};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Offset, Text, TopicId, TopicPartition};

pub(super) fn alter(
    groups: &mut Groups,
    step: &mut Step,
    token: Token,
    id: &Text,
    mut offsets: BTreeMap<TopicPartition, Offset>,
) -> Result<(), Failure> {
    modern::with_group(groups, step, id, true, |group: &mut Group, step| {
        group.require_idle(step)?;
        // A topic gets its first state as a whole. Its other partitions would pass for added ones otherwise.
        let topics = BTreeSet::from_iter(offsets.keys().map(|partition| partition.topic));
        let topics = topics.into_iter().filter_map(|topic| step.metadata.cluster.topic_by_id(topic));
        for topic in topics.filter(|topic| group.ledger.assignable(topic).next().is_none()) {
            for partition in partitions_of(&topic) {
                offsets.entry(partition).or_insert(UNINITIALIZED_OFFSET);
            }
        }
        // A new epoch fences the partition leaders, and any delayed request of an earlier reset.
        let state_epoch = group.next_epoch(step);
        if !offsets.is_empty() {
            let mut ledger = group.ledger.clone();
            ledger.begin_initializing(offsets.keys().copied());
            let intent = group.bounded_ledger_record(step, &ledger)?;
            step.out.records.extend([group.epoch_record(step, state_epoch, group.metadata_hash), intent]);
        }
        let has_safe_defaults = group.uses_safe_defaults(step);
        let op =
            |(partition, start_offset)| (partition, Op::Initialize { state_epoch, start_offset, has_safe_defaults });
        operations::start(step, &group.id, Kind::Alter(token), offsets.into_iter().map(op).collect());
        Ok(())
    })
}

pub(super) fn altered(group: Option<&Group>, step: &mut Step, results: Results) -> Reply {
    let reset: Partitions =
        results.iter().filter(|(_, result)| result.is_ok()).map(|(partition, _)| *partition).collect();
    group.inspect(|group| group.mark_initialized(step, &reset));
    Reply::OffsetsAltered(
        results.into_iter().filter_map(|(partition, result)| Some((partition, result.err()?))).collect(),
    )
}

pub(super) fn delete(
    groups: &Groups,
    step: &mut Step,
    token: Token,
    id: &Text,
    topics: &BTreeSet<TopicId>,
) -> Result<(), Failure> {
    let group = modern::find::<Group>(groups, id)?;
    group.require_idle(step)?;
    let known = group.ledger.topics();
    let kind = Kind::DeleteOffsets { token, unknown: topics - &known };
    group.start_deletion(step, kind, &(topics & &known));
    Ok(())
}

pub(super) fn deleted(group: Option<&Group>, step: &mut Step, unknown: BTreeSet<TopicId>, results: Results) -> Reply {
    let mut deleted: BTreeSet<TopicId> = results.iter().map(|(partition, _)| partition.topic).collect();
    let mut failures: BTreeMap<TopicId, Failure> = deletion_failures(results).collect();
    deleted.retain(|topic| !failures.contains_key(topic));
    if let Some(group) = group {
        let mut ledger = group.ledger.clone();
        ledger.deleting.retain(|topic| !deleted.contains(topic));
        group.store_ledger(step, &ledger);
    }
    let nothing = Failure::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "There is no offset information to delete.");
    failures.extend(unknown.into_iter().map(|topic| (topic, nothing.clone())));
    Reply::OffsetsDeleted(failures)
}

/// Deletes the state first and the group afterwards, so that a failure leaves no state behind.
pub(super) fn delete_group(groups: &Groups, step: &mut Step, token: Token, id: &Text) -> Result<(), Failure> {
    let group = modern::find::<Group>(groups, id)?;
    group.require_idle(step)?;
    group.start_deletion(step, Kind::DeleteGroup(token), &group.ledger.topics());
    Ok(())
}

pub(super) fn group_state_deleted(groups: &Groups, step: &mut Step, token: Token, id: Text, results: Results) {
    match deletion_failures(results).next() {
        Some((_, failure)) => step.respond(token, GroupReply::DeleteGroups(vec![(id, failure.code)])),
        None => admin::delete_groups(groups, step, token, DeleteGroups { groups: vec![id] }),
    }
}

/// The state of a topic that was deleted in the meantime goes with the topic.
fn deletion_failures(results: Results) -> impl Iterator<Item = (TopicId, Failure)> {
    let failures = results.into_iter().filter_map(|(partition, result)| Some((partition.topic, result.err()?)));
    failures.filter(|(_, failure)| failure.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
}

impl Group {
    fn require_idle(&self, step: &Step) -> Result<(), Failure> {
        if !self.members.is_empty() {
            return Err(Failure::new(ErrorCode::NON_EMPTY_GROUP, "The group is not empty."));
        }
        step.share.require_no_operation(&self.id)
    }

    fn start_deletion(&self, step: &mut Step, kind: Kind, topics: &BTreeSet<TopicId>) {
        let mut ledger = self.ledger.clone();
        ledger.begin_deleting(topics);
        self.store_ledger(step, &ledger);
        // The ledger does not say which partitions an interrupted deletion has left.
        let topics = topics.iter().filter_map(|topic| step.metadata.cluster.topic_by_id(*topic));
        let ops = topics.flat_map(|topic| partitions_of(&topic)).map(|one| (one, Op::Delete(Some(self.epoch))));
        operations::start(step, &self.id, kind, ops.collect());
    }
}
