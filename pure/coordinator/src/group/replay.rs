//! Applies the records of `__consumer_offsets` to the groups.
//!
//! Releases without modern groups ignored their records, so a log can hold a classic group after a modern one with the
//! same id that was never deleted. The later one wins, and the records of the other are deleted after loading, in an
//! order that Kafka can replay.

use super::modern::RecordType;
use super::records::{self, Key};
use super::state::Group;
use super::{Coordinator, Corrupt, Note, Record, cancel_timers, on, share};
use crate::generated::ShareGroupStatePartitionMetadataKey;
use bytes::Bytes;
use types::codec::Reader;
use types::{ProducerId, Text};

/// Records of modern groups that could not be decoded while loading, with the group and the cause of the first.
///
/// Kafka changed their layouts without a new version while the protocols were in early access. They hold no offsets, and
/// failing the load would take away every group of the partition.
pub(super) struct Unreadable {
    group: Text,
    cause: Corrupt,
    count: usize,
}

impl Unreadable {
    pub fn into_note(self) -> Note {
        let Unreadable { group, cause, count } = self;
        let what = format!(
            "skipped records that cannot be decoded ({cause}), {count} in this partition of __consumer_offsets; an \
             early-access version of the group protocol may have written them"
        );
        Note { of: group, what, is_news: true }
    }
}

impl Coordinator {
    /// Applies a record: while loading each one in the log, afterwards those that this coordinator produced.
    pub fn replay(&mut self, key: &Bytes, value: Option<&Bytes>) -> Result<(), Corrupt> {
        self.replay_of(None, key, value)
    }

    /// As `replay`. The offsets of an open transaction take effect when it commits.
    pub fn replay_of(
        &mut self,
        transaction: Option<ProducerId>,
        key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<(), Corrupt> {
        if self.is_loaded {
            self.unreplayed = self.unreplayed.checked_sub(1).expect("after loading only decided records are replayed");
        }
        let read = records::read_key(key)?;
        let id = match &read {
            Key::Offset { group, .. } | Key::Group(group) | Key::Baseline { group, .. } | Key::Modern { group, .. } => {
                group.clone()
            }
            Key::Other => return Ok(()),
        };
        let may_outdate = match &read {
            Key::Offset { .. } | Key::Group(_) => self.is_loaded,
            // A change of subscriptions raises the group epoch. The many records of a rebalance do not matter.
            Key::Modern { record_type, .. } => self.is_loaded && record_type.is_metadata,
            Key::Baseline { .. } | Key::Other => false,
        };
        if self.apply(transaction, read, key, value)? {
            self.account(&id);
            if may_outdate {
                self.baselines.outdate(&id);
            }
        }
        Ok(())
    }

    /// Returns whether the group's size or topics may have changed, which they do not with most commits.
    fn apply(
        &mut self,
        transaction: Option<ProducerId>,
        read: Key,
        key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<bool, Corrupt> {
        match (read, value) {
            (Key::Offset { group, topic, partition }, Some(value)) => {
                let committed = records::read_offset(value)?;
                if let Some(producer) = transaction {
                    self.transactions.entry(producer).or_default().insert(group.clone());
                }
                let group = self.groups.entry(group).or_insert_with_key(Group::new);
                match transaction {
                    Some(producer) => group.pending_offsets.hold(producer, (topic, partition), committed),
                    None => {
                        let before = group.offsets.get(&topic).and_then(|known| known.get(&partition));
                        let is_resized = before.is_none_or(|before| before.metadata.len() != committed.metadata.len());
                        let is_of_new_topic = before.is_some_and(|before| before.topic != committed.topic);
                        self.first_positions += u64::from(before.is_none());
                        group.set_offset(topic, partition, committed);
                        return Ok(is_resized || is_of_new_topic);
                    }
                }
            }
            (Key::Offset { group, topic, partition }, None) => {
                on(&mut self.groups, &group, |group| group.remove_offset(&topic, partition));
                if self.is_loaded {
                    self.baselines.offset_deleted(&group, &topic, partition);
                }
            }
            (Key::Baseline { group, topic }, value) => {
                self.baselines.replay(group, topic, value.map(records::read_baseline).transpose()?);
            }
            // A live classic group is ahead of its record.
            (Key::Group(id), Some(_))
                if self.is_loaded && self.groups.get(&id).is_some_and(Group::is_active_classic) => {}
            (Key::Group(id), Some(value)) => {
                let read = records::read_group(&id, value)?;
                self.supersede(&id);
                let group = self.groups.entry(id).or_insert_with_key(Group::new);
                group.replace_membership(read);
                if self.is_loaded {
                    group.start_sessions(&mut self.timers, self.decided_at);
                }
            }
            (Key::Group(id), None) => self.remove_classic(&id),
            (Key::Modern { group, record_type }, value) => match self.replay_modern(&group, record_type, key, value) {
                Err(cause) if !self.is_loaded => {
                    self.unreadable.get_or_insert(Unreadable { group, cause, count: 0 }).count += 1;
                }
                // Without this record, a share group would initialize its partitions again.
                Ok(()) if record_type.number == ShareGroupStatePartitionMetadataKey::KEY => self.first_positions += 1,
                result => result?,
            },
            (Key::Other, _) => {}
        }
        Ok(true)
    }

    fn replay_modern(
        &mut self,
        id: &Text,
        record_type: RecordType,
        key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<(), Corrupt> {
        if let Some(tombstones) = self.superseded.get_mut(id) {
            tombstones.retain(|tombstone| tombstone.key != key);
        }
        if self.groups.get(id).is_none_or(|group| group.group_type() != record_type.group_type) {
            if value.is_none() {
                return Ok(());
            }
            let mut modern = (record_type.new_group)(id);
            modern.replay(record_type.number, &mut Reader::new(key.slice(2..)), value)?;
            self.supersede(id);
            self.remove_classic(id);
            let group = self.groups.entry(id.clone()).or_insert_with_key(Group::new);
            group.modern = Some(modern);
            group.footprint.replace_record(key, value);
            return Ok(());
        }
        let group = self.groups.get_mut(id).expect("it was found above");
        if value.is_none() && record_type.is_metadata {
            let epoch = group.as_modern::<share::Group>().map_or(0, |group| group.epoch);
            self.share.deleted_epoch_max = self.share.deleted_epoch_max.max(epoch);
            group.modern = None;
            group.footprint.forget_records();
            self.remove_if_unused(id);
            return Ok(());
        }
        group.footprint.replace_record(key, value);
        let modern = group.modern.as_mut().expect("its type is that of the record");
        modern.replay(record_type.number, &mut Reader::new(key.slice(2..)), value)
    }

    /// Drops a modern group that a group of another type replaces, and remembers its tombstones.
    fn supersede(&mut self, id: &Text) {
        let Some(modern) = self.groups.get_mut(id).and_then(|group| group.modern.take()) else { return };
        on(&mut self.groups, id, |group| group.footprint.forget_records());
        modern.tombstones(self.superseded.entry(id.clone()).or_default());
    }

    /// Records that delete superseded groups, which would otherwise reappear once compaction removes the classic one.
    pub(super) fn delete_superseded(&mut self) -> Vec<Record> {
        let mut out = Vec::new();
        for (id, tombstones) in std::mem::take(&mut self.superseded) {
            let group = self.groups.get(&id);
            if tombstones.is_empty() || group.is_some_and(|group| group.modern.is_some()) {
                continue;
            }
            // Kafka fails to load a modern group's tombstone while a classic group has the id.
            out.push(records::group_tombstone(&id));
            out.extend(tombstones);
            out.extend(group.filter(|group| group.is_active_classic()).map(records::group_metadata));
        }
        out
    }

    /// Offsets without a tombstone of their own outlive the group.
    fn remove_classic(&mut self, id: &Text) {
        let Some(group) = self.groups.get_mut(id) else { return };
        cancel_timers(&mut self.timers, group);
        group.replace_membership(Group::new(id));
        self.remove_if_unused(id);
    }

    fn remove_if_unused(&mut self, id: &Text) {
        let is_used = |group: &Group| {
            let has_offsets = !group.offsets.is_empty() || group.pending_offsets.can_take_effect();
            has_offsets || group.modern.is_some() || group.is_active_classic()
        };
        if !self.groups.get(id).is_some_and(is_used) {
            self.groups.remove(id);
        }
    }
}
