//! OffsetCommit, OffsetFetch and OffsetDelete, and the removal of a deleted topic's offsets. Retention is in
//! `expiry.rs`.

use super::command::{
    CommitTopic, FetchTopic, FetchedPartition, FetchedTopic, Generation, OffsetCommit, OffsetCommitReply, OffsetDelete,
    OffsetDeleteReply, OffsetFetch, OffsetFetchReply, TopicErrors,
};
use super::modern::Protocol;
use super::records::OffsetVersion;
use super::state::{Committed, Group, State};
use super::{GroupType, Record, Step, records};
use types::limits::{GROUP_TEXT_BYTES_MAX, TOPIC_NAME_BYTES_MAX};
use types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Text, Timestamp};

/// Handles OffsetCommit. If `group` does not exist, a commit without a generation creates a simple group with only
/// offsets, for consumers with manual assignment and for administrators.
pub(super) fn commit(step: &mut Step, group: Option<&mut Group>, commit: OffsetCommit) -> OffsetCommitReply {
    if let Err(error) = validate_commit(group.as_deref(), &commit) {
        return fail_all(&commit.topics, error);
    }
    if let Some(group) = group {
        let is_alive = matches!(group.state(), State::Stable | State::PreparingRebalance);
        if is_alive && group.member(&commit.member).is_some() {
            group.confirm_generation(step, &commit.member);
        }
    }
    let expires_at = commit.retention_ms.map(|ms| Timestamp(step.now.wall.0.saturating_add(ms)));
    let mut committed = Vec::new();
    let topics = commit.topics.iter().map(|topic| commit_topic(step, &commit.group, topic, expires_at, &mut committed));
    let reply = OffsetCommitReply { topics: topics.collect() };
    if !records::fit_one_batch(&committed, step.config.message_bytes_max) {
        return fail_all(&commit.topics, ErrorCode::INVALID_COMMIT_OFFSET_SIZE);
    }
    step.out.producer = commit.transaction;
    step.out.records.append(&mut committed);
    reply
}

pub(super) fn validate_commit(group: Option<&Group>, commit: &OffsetCommit) -> Result<(), ErrorCode> {
    match group {
        Some(Group { modern: Some(modern), .. }) => validate_modern_commit(&**modern, commit),
        Some(group) => group.validate_commit(commit),
        None if commit.generation < Generation(0) => Ok(()),
        None if commit.knows_group_id_not_found => Err(ErrorCode::GROUP_ID_NOT_FOUND),
        None => Err(ErrorCode::ILLEGAL_GENERATION),
    }
}

/// A commit can cross the heartbeat that raises the member's epoch. An older epoch is therefore accepted for the
/// partitions that the member has owned ever since (KIP-1251), so a rebalance does not fail commits for those that stay.
fn validate_modern_commit(group: &dyn Protocol, commit: &OffsetCommit) -> Result<(), ErrorCode> {
    if group.group_type() == GroupType::Share {
        return Err(ErrorCode::GROUP_ID_NOT_FOUND);
    }
    let (epoch, in_transaction) = (commit.generation.0, commit.transaction.is_some());
    let is_anonymous = commit.generation == Generation::NONE && commit.member.is_empty() && commit.instance.is_none();
    if epoch < 0 && group.member_count() == 0 || in_transaction && is_anonymous {
        return Ok(());
    }
    let member = group.committer(&commit.member).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
    let knows_member_epochs = !member.is_classic && commit.knows_group_id_not_found;
    if !in_transaction && !member.is_classic && !knows_member_epochs {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }
    let has_owned = |topic: &CommitTopic| {
        let mut assigned = topic.partitions.iter().map(|it| group.assigned_in(&commit.member, topic, it.partition));
        assigned.all(|since| since.is_some_and(|since| since <= epoch))
    };
    if epoch == member.epoch || epoch < member.epoch && commit.topics.iter().all(has_owned) {
        return Ok(());
    }
    Err(stale_epoch(knows_member_epochs))
}

fn validate_modern_fetch(group: &dyn Protocol, fetch: &OffsetFetch) -> Result<(), ErrorCode> {
    // Kafka treats a group that cannot have offsets like an unknown one.
    let Some((id, epoch)) = fetch.member.as_ref().filter(|_| group.group_type() != GroupType::Share) else {
        return Ok(());
    };
    let member = group.committer(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
    if *epoch == member.epoch { Ok(()) } else { Err(stale_epoch(!member.is_classic)) }
}

fn stale_epoch(knows_member_epochs: bool) -> ErrorCode {
    if knows_member_epochs { ErrorCode::STALE_MEMBER_EPOCH } else { ErrorCode::ILLEGAL_GENERATION }
}

fn commit_topic(
    step: &Step,
    group: &Text,
    topic: &CommitTopic,
    expires_at: Option<Timestamp>,
    committed: &mut Vec<Record>,
) -> TopicErrors {
    let version = if step.metadata.cluster.has_offsets_v4() { OffsetVersion::V4 } else { OffsetVersion::V3 };
    let mut partitions = Vec::with_capacity(topic.partitions.len());
    for partition in &topic.partitions {
        let error = if topic.name.is_empty() || topic.name.len() > TOPIC_NAME_BYTES_MAX {
            ErrorCode::INVALID_TOPIC_EXCEPTION
        } else if is_too_long(&partition.metadata, step.config.offset_metadata_bytes_max) {
            ErrorCode::OFFSET_METADATA_TOO_LARGE
        } else {
            let value = Committed {
                offset: partition.offset,
                leader_epoch: partition.leader_epoch,
                metadata: partition.metadata.clone(),
                committed_at: partition.committed_at.unwrap_or(step.now.wall),
                expires_at,
                topic: topic.id,
            };
            committed.push(records::offset(group, (&topic.name, partition.partition), &value, version));
            ErrorCode::NONE
        };
        partitions.push((partition.partition, error));
    }
    TopicErrors { name: topic.name.clone(), id: topic.id, partitions }
}

pub(super) fn fail_all(topics: &[CommitTopic], error: ErrorCode) -> OffsetCommitReply {
    let errors = |topic: &CommitTopic| TopicErrors {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic.partitions.iter().map(|partition| (partition.partition, error)).collect(),
    };
    OffsetCommitReply { topics: topics.iter().map(errors).collect() }
}

/// Returns the committed offsets, or -1 for a partition without one, even if the group is unknown. An added partition
/// without one starts at its beginning.
pub(super) fn fetch(step: &mut Step, group: Option<&Group>, fetch: OffsetFetch) -> OffsetFetchReply {
    if let Some(Group { modern: Some(modern), .. }) = group
        && let Err(error) = validate_modern_fetch(&**modern, &fetch)
    {
        return OffsetFetchReply { error, topics: Vec::new() };
    }
    let mut topics = match fetch.topics {
        Some(topics) => topics.into_iter().map(|topic| fetch_topic(step, group, topic)).collect(),
        None => group.map(|group| fetch_all(step, group)).unwrap_or_default(),
    };
    // The group may have subscribed to a topic before this broker knew of it.
    if let Some(group) = group
        && topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.offset == Offset::NONE)
    {
        step.baselines.outdate(&group.id);
    }
    if let Some(group) = group.filter(|_| fetch.requires_stable) {
        for topic in &mut topics {
            for part in
                topic.partitions.iter_mut().filter(|part| group.pending_offsets.has(&topic.name, part.partition))
            {
                *part = FetchedPartition { error: ErrorCode::UNSTABLE_OFFSET_COMMIT, ..fetched(part.partition, None) };
            }
        }
    }
    OffsetFetchReply { error: ErrorCode::NONE, topics }
}

fn fetch_topic(step: &Step, group: Option<&Group>, topic: FetchTopic) -> FetchedTopic {
    let offsets = group.and_then(|group| group.offsets.get(&topic.name));
    let baseline =
        group.and_then(|group| step.baselines.get(&*step.metadata.cluster, &group.id, &topic.name, topic.id));
    let find = |partition: PartitionIndex| {
        let found = offsets.and_then(|offsets| offsets.get(&partition));
        match found.filter(|committed| !committed.is_of_other_topic(topic.id)) {
            None if baseline.is_some_and(|baseline| baseline.is_added(partition)) => added(partition),
            found => fetched(partition, found),
        }
    };
    let partitions = topic.partitions.into_iter().map(find).collect();
    FetchedTopic { name: topic.name, id: topic.id, partitions }
}

fn fetch_all(step: &Step, group: &Group) -> Vec<FetchedTopic> {
    let topics = group.offsets.iter().map(|(name, offsets)| FetchedTopic {
        name: name.clone(),
        id: offsets.values().next_back().map(|committed| committed.topic).unwrap_or_default(),
        partitions: offsets.iter().map(|(partition, committed)| fetched(*partition, Some(committed))).collect(),
    });
    let mut topics = Vec::from_iter(topics);
    for (name, id, unread) in step.baselines.unread(&*step.metadata.cluster, group) {
        let at = topics.binary_search_by(|topic| topic.name.cmp(name)).unwrap_or_else(|at| {
            topics.insert(at, FetchedTopic { name: name.clone(), id, partitions: Vec::new() });
            at
        });
        // The offsets of a deleted topic of the same name must not get this one's id.
        if topics[at].id.is_zero() || topics[at].id == id {
            topics[at].id = id;
            topics[at].partitions.extend(unread.into_iter().map(added));
            topics[at].partitions.sort_by_key(|it| it.partition);
        }
    }
    topics
}

fn added(partition: PartitionIndex) -> FetchedPartition {
    FetchedPartition { offset: Offset::ZERO, is_added: true, ..fetched(partition, None) }
}

fn fetched(partition: PartitionIndex, committed: Option<&Committed>) -> FetchedPartition {
    FetchedPartition {
        partition,
        offset: committed.map_or(Offset::NONE, |committed| committed.offset),
        leader_epoch: committed.map_or(LeaderEpoch(-1), |committed| committed.leader_epoch),
        metadata: committed.map(|committed| committed.metadata.clone()).unwrap_or_default(),
        error: ErrorCode::NONE,
        is_added: false,
    }
}

/// Handles OffsetDelete. Subscribed topics keep their offsets. A non-empty group of another protocol type is rejected,
/// because its subscriptions are unknown.
pub(super) fn delete(step: &mut Step, group: Option<&Group>, delete: OffsetDelete) -> OffsetDeleteReply {
    let refused = |error| OffsetDeleteReply { error, topics: Vec::new() };
    let group = group.filter(|group| group.group_type() != GroupType::Share);
    let Some(group) = group else { return refused(ErrorCode::GROUP_ID_NOT_FOUND) };
    if group.state() != State::Empty && !group.uses_consumer_protocol() {
        return refused(ErrorCode::NON_EMPTY_GROUP);
    }
    let mut topics = Vec::with_capacity(delete.topics.len());
    for (name, partitions) in delete.topics {
        let is_subscribed = group.is_subscribed(&name);
        let error = if is_subscribed { ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC } else { ErrorCode::NONE };
        let (cluster, offsets) = (&*step.metadata.cluster, group.offsets.get(&name));
        let baseline = cluster.topic(&name).and_then(|topic| step.baselines.get(cluster, &group.id, &name, topic.id));
        // The start of an added partition looks like a committed offset, and is deleted like one.
        let exists = |at: PartitionIndex| {
            offsets.is_some_and(|offsets| offsets.contains_key(&at)) || baseline.is_some_and(|it| it.is_added(at))
        };
        let existing = partitions.iter().filter(|at| !is_subscribed && exists(**at));
        step.out.records.extend(existing.map(|at| records::offset_tombstone(&group.id, &name, *at)));
        topics.push((name, partitions.into_iter().map(|partition| (partition, error)).collect()));
    }
    OffsetDeleteReply { error: ErrorCode::NONE, topics }
}

impl Group {
    /// Writes tombstones for all offsets, including those of open transactions.
    pub fn delete_offsets(&self, into: &mut Vec<Record>) {
        self.delete_offsets_where(into, |_, _, _| true);
        for (topic, partition) in self.pending_offsets.partitions() {
            if !self.offsets.get(topic).is_some_and(|offsets| offsets.contains_key(partition)) {
                into.push(records::offset_tombstone(&self.id, topic, *partition));
            }
        }
    }

    pub fn delete_offsets_where(
        &self,
        into: &mut Vec<Record>,
        mut should_delete: impl FnMut(&Text, PartitionIndex, &Committed) -> bool,
    ) -> bool {
        let mut all = true;
        for (topic, partitions) in &self.offsets {
            for (partition, committed) in partitions {
                if should_delete(topic, *partition, committed) {
                    into.push(records::offset_tombstone(&self.id, topic, *partition));
                } else {
                    all = false;
                }
            }
        }
        all
    }

    /// Writes tombstones for the offsets of a deleted topic.
    pub fn delete_topic(&self, topic: &super::DeletedTopic, into: &mut Vec<Record>) {
        let offsets = self.offsets.get(&topic.name).into_iter().flatten();
        let deleted = offsets.filter(|(_, committed)| !committed.is_of_other_topic(topic.id));
        into.extend(deleted.map(|(partition, _)| records::offset_tombstone(&self.id, &topic.name, *partition)));
    }
}

/// Kafka counts UTF-16 units here, whatever the setting's name says.
fn is_too_long(metadata: &str, max: usize) -> bool {
    metadata.len() > GROUP_TEXT_BYTES_MAX || metadata.len() > max && metadata.encode_utf16().count() > max
}
