//! Estimates the memory of groups, and tells which commands would add a group or a member.

use super::command::{Command, CommitPartition, CommitTopic, OffsetCommit};
use super::state::{Committed, Group, Member};
use super::{Coordinator, consumer, offsets, share, streams};
use crate::holdings::Growth;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::hash::Hasher;
use types::Text;

/// A group with its slot in the coordinator's map and its timers.
const GROUP_BYTES: usize = 2 * size_of::<Group>() + 128;
/// The first nodes of the maps of a group that has members.
const MEMBERSHIP_BYTES: usize = 4096;
/// A classic member with its id and its timer.
const MEMBER_BYTES: usize = 2 * size_of::<Member>() + 768;
const PENDING_MEMBER_BYTES: usize = 640;
/// The first nodes of the maps of a topic's offsets.
const TOPIC_BYTES: usize = 1536;
pub(super) const OFFSET_BYTES: usize = 2 * size_of::<Committed>();
/// The metadata of an offset may vary up to this length without counting as growth.
const USUAL_METADATA_BYTES: usize = 256;
/// Each is the first in a map of its own.
const PENDING_OFFSET_BYTES: usize = 1280;
/// The state of a modern group that comes from one record: this much, and a multiple of the record's size.
const RECORD_BYTES: usize = 512;
const RECORD_EXPANSION: usize = 6;
/// The size of a classic group is extrapolated from this many members, so that a join does not visit them all.
const SAMPLED_MEMBERS_MAX: usize = 32;

/// The running totals of a group.
#[derive(Debug, Default)]
pub(super) struct Footprint {
    offset_bytes: usize,
    /// The records of a modern group, by the hash of their keys.
    records: BTreeMap<u64, usize>,
    record_bytes: usize,
    /// The most members since the coordinator was loaded.
    members_peak: usize,
}

impl Footprint {
    pub fn replace_offset(&mut self, before: Option<&Committed>, now: Option<&Committed>) {
        let bytes = |committed: Option<&Committed>| committed.map_or(0, |it| OFFSET_BYTES + it.metadata.len());
        self.offset_bytes = self.offset_bytes + bytes(now) - bytes(before);
    }

    pub fn replace_record(&mut self, key: &Bytes, value: Option<&Bytes>) {
        let mut hasher = types::FixedHasher::default();
        hasher.write(key);
        let now = value.map(|value| RECORD_BYTES + key.len() + value.len() * RECORD_EXPANSION);
        let before = match now {
            Some(now) => self.records.insert(hasher.finish(), now),
            None => self.records.remove(&hasher.finish()),
        };
        self.record_bytes = self.record_bytes + now.unwrap_or(0) - before.unwrap_or(0);
    }

    pub fn forget_records(&mut self) {
        (self.records, self.record_bytes) = (BTreeMap::new(), 0);
    }
}

impl Group {
    pub(super) fn memory_bytes(&self) -> usize {
        let offsets = self.offsets.len() * TOPIC_BYTES + self.footprint.offset_bytes;
        let pending_offsets = self.pending_offsets.partition_count() * PENDING_OFFSET_BYTES;
        GROUP_BYTES + self.id.len() + offsets + pending_offsets + self.membership_bytes()
    }

    fn membership_bytes(&self) -> usize {
        let bytes = |member: &Member| {
            let protocols = member.protocols.iter().map(|(name, metadata)| 128 + name.len() + metadata.len());
            MEMBER_BYTES + 2 * member.client_id.len() + member.assignment.len() + protocols.sum::<usize>()
        };
        let count = self.members().len();
        let sampled: usize = self.members().values().take(SAMPLED_MEMBERS_MAX).map(bytes).sum();
        let classic = sampled / count.clamp(1, SAMPLED_MEMBERS_MAX) * count + self.pending.len() * PENDING_MEMBER_BYTES;
        classic + self.footprint.record_bytes + if self.attendance() > 0 { MEMBERSHIP_BYTES } else { 0 }
    }

    /// The members, and those that have only received their id.
    fn attendance(&self) -> usize {
        self.member_count() + self.pending.len()
    }
}

impl Coordinator {
    /// Updates the holdings, and what follows from a group's members, after it has changed or was removed.
    pub(super) fn account(&mut self, id: &Text) {
        let bytes = self.groups.get_mut(id).map(|group| {
            group.footprint.members_peak = group.footprint.members_peak.max(group.attendance());
            group.note_members(self.decided_at);
            group.memory_bytes() + self.baselines.memory_bytes(id)
        });
        if bytes.is_none() {
            self.expiry.overdue.set(id, None);
        }
        self.holdings.set(id, bytes);
    }

    /// Commits that replace offsets, rebalances and members that replace others are no growth.
    pub(super) fn growth_of<'a>(&self, command: &'a Command) -> Option<Growth<'a>> {
        if let Command::OffsetCommit(commit) = command {
            let group = self.groups.get(&commit.group);
            let (name, bytes, is_new) = (commit.group.as_str(), added_bytes(group, commit), group.is_none());
            // A fenced member must learn that, and not retry.
            let grows = (is_new || bytes > 0) && offsets::validate_commit(group, commit).is_ok();
            return grows.then_some(Growth::Offsets { name, bytes, is_new });
        }
        let (id, may_add_member) = creator(command)?;
        let Some(group) = self.groups.get(id) else { return Some(Growth::Name(id.as_str())) };
        let is_beyond_peak = group.attendance() >= group.footprint.members_peak.max(1);
        let is_returning = matches!(command, Command::Join(join)
            if join.instance.as_ref().is_some_and(|instance| group.static_member(instance).is_some()));
        (may_add_member && is_beyond_peak && !is_returning)
            .then(|| Growth::Member { group_bytes: group.membership_bytes() })
    }
}

fn added_bytes(group: Option<&Group>, commit: &OffsetCommit) -> usize {
    let of_topic = |topic: &CommitTopic| {
        let offsets = group.and_then(|group| group.offsets.get(&topic.name));
        let of_partition = |new: &CommitPartition| match offsets.and_then(|offsets| offsets.get(&new.partition)) {
            Some(before) => new.metadata.len().saturating_sub(before.metadata.len().max(USUAL_METADATA_BYTES)),
            None => OFFSET_BYTES + new.metadata.len(),
        };
        topic.partitions.iter().map(of_partition).sum::<usize>() + offsets.map_or(TOPIC_BYTES, |_| 0)
    };
    commit.topics.iter().map(of_topic).sum()
}

/// The group that a command other than a commit creates if it is missing, and whether the command may add a member.
fn creator(command: &Command) -> Option<(&Text, bool)> {
    match command {
        Command::Join(join) if join.member.is_empty() => Some((&join.group, true)),
        Command::Consumer(consumer::Command::Heartbeat(it)) if it.epoch == 0 => Some((&it.group, true)),
        Command::Share(share::Command::Heartbeat(it)) if it.member_epoch == 0 => Some((&it.group, true)),
        Command::Share(share::Command::AlterOffsets { group, .. }) => Some((group, false)),
        Command::Streams(streams::Command::Heartbeat(it)) if it.member_epoch == 0 => Some((&it.group, true)),
        Command::Join(_)
        | Command::Sync(_)
        | Command::Heartbeat(_)
        | Command::Leave(_)
        | Command::OffsetCommit(_)
        | Command::OffsetFetch(_)
        | Command::OffsetDelete(_)
        | Command::ListGroups(_)
        | Command::DescribeGroups(_)
        | Command::DeleteGroups(_)
        | Command::Consumer(_)
        | Command::Share(_)
        | Command::Streams(_) => None,
    }
}

/// The classic group whose members a command changes. Everything else changes on replay.
pub(super) fn changed_by(command: &Command) -> Option<Text> {
    if let Command::Join(super::command::Join { group, .. })
    | Command::Sync(super::command::Sync { group, .. })
    | Command::Leave(super::command::Leave { group, .. }) = command
    {
        return Some(group.clone());
    }
    None
}
