//! Expires offsets after their retention time (KIP-211), and deletes groups without offsets or members.
//!
//! An offset does not expire while a member subscribes to its topic. In a classic group, the period starts when the
//! last member leaves. It starts at the last commit for manually assigned partitions, for topics that the group no
//! longer subscribes to, and in all groups that use the consumer protocol.
//!
//! If nobody has chosen the period, an offset of an existing topic is then only overdue: see `overdue.rs`.

use super::memory::OFFSET_BYTES;
use super::overdue::{Overdue, OverdueGroups};
use super::state::{Committed, Group, State};
use super::{GroupType, Groups, Step, Timer};
use crate::machine::Note;
use std::collections::VecDeque;
use std::ops::Bound;
use types::{Text, Timestamp};

/// The most records that one expiry scan writes, unless a single group has more.
const EXPIRED_RECORDS_MAX: usize = 1_000;
/// The most groups that one expiry scan visits before it yields to other work.
const EXPIRY_GROUPS_MAX: usize = 500;
/// How many recent groups with expired offsets are remembered for reporting.
const REMEMBERED_MAX: usize = 20;

/// A group whose offsets have expired. Returning consumers fall back to `auto.offset.reset`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expired {
    pub group: Text,
    pub at: Timestamp,
    pub offsets: usize,
}

/// The state of the scan for expired offsets.
#[derive(Default)]
pub(super) struct Expiry {
    /// The last group visited. The scan resumes after it.
    until: Option<Text>,
    pub remembered: VecDeque<Expired>,
    pub overdue: OverdueGroups,
}

/// Which of the offsets that are past their retention time are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiring {
    /// Those that are not kept as overdue.
    Due,
    /// All, because memory is short.
    Overdue,
}

/// Resumes the scan: deletes expired offsets, and groups that have neither offsets nor members.
pub(super) fn expire(groups: &Groups, step: &mut Step, expiry: &mut Expiry) {
    let from = expiry.until.take().map_or(Bound::Unbounded, Bound::Excluded);
    for (visited, (id, group)) in groups.range((from, Bound::Unbounded)).enumerate() {
        if visited >= EXPIRY_GROUPS_MAX || step.out.records.len() >= EXPIRED_RECORDS_MAX {
            return step.timers.set(Timer::Retention, step.now.at);
        }
        expire_group(group, step, expiry, Expiring::Due);
        // No record of the group shows that the last Kafka broker has left.
        step.baselines.outdate(id);
        expiry.until = Some(id.clone());
    }
    expiry.until = None;
    step.timers.set(Timer::Retention, step.now.at.plus_ms(step.config.offsets_retention_check_interval_ms));
}

pub(super) fn expire_group(group: &Group, step: &mut Step, expiry: &mut Expiry, expiring: Expiring) {
    let (id, before) = (&group.id, step.out.records.len());
    let (has_none_left, overdue) = group.expire_offsets(step, expiring);
    expiry.overdue.set(id, overdue);
    let offsets = step.out.records.len() - before;
    if offsets > 0 {
        let cause = match expiring {
            Expiring::Due => "(offsets.retention.minutes)",
            Expiring::Overdue => "to free memory; they were unused for longer than offsets.retention.minutes",
        };
        let what = format!("deleted the expired offsets of {offsets} partition(s) {cause}");
        step.out.notes.push(Note { of: id.clone(), what, is_news: true });
        if expiry.remembered.len() == REMEMBERED_MAX {
            expiry.remembered.pop_front();
        }
        expiry.remembered.push_back(Expired { group: id.clone(), at: step.now.wall, offsets });
    }
    if has_none_left && group.is_empty() && group.pending.is_empty() {
        step.note(id, "deleted, because it has no members and no offsets".to_owned());
        group.tombstones(&mut step.out.records);
    }
}

impl Group {
    /// Writes tombstones for the expired offsets. Returns whether no offsets remain, and those that remain as overdue.
    fn expire_offsets(&self, step: &mut Step, expiring: Expiring) -> (bool, Option<Overdue>) {
        let (config, now, cluster) = (step.config, step.now.wall, &step.metadata.cluster);
        if self.group_type() == GroupType::Share {
            return (false, None);
        }
        let now = Timestamp(now.0.saturating_sub_unsigned(config.clock_uncertainty_ms));
        // As for a modern group, retention then counts from each commit.
        let is_simple = self.protocol_type.is_none();
        let is_empty = self.state() == State::Empty;
        let is_known = self.state() == State::Stable && self.uses_consumer_protocol() && self.subscribed.is_some();
        if !is_simple && !is_empty && !is_known {
            return (self.offsets.is_empty() && self.pending_offsets.is_empty(), None);
        }
        // For a group that had members, retention counts from when it became empty.
        let emptied_at = self.since.filter(|_| !is_simple && is_empty);
        let may_stay = |topic: &Text, committed: &Committed| {
            config.keeps_overdue_offsets
                && expiring == Expiring::Due
                && committed.expires_at.is_none()
                && cluster.topic(topic).is_some_and(|topic| !committed.is_of_other_topic(topic.id))
        };
        let (mut kept, mut since, mut has_current) = (0, Timestamp::NONE, false);
        let has_none_left = self.delete_offsets_where(&mut step.out.records, |topic, partition, committed| {
            let from = emptied_at.unwrap_or(committed.committed_at);
            let until = committed.expires_at.unwrap_or(Timestamp(from.0.saturating_add(config.offsets_retention_ms)));
            let is_due = now >= until
                && !self.is_subscribed(topic)
                && !self.pending_offsets.has(topic, partition)
                && !cluster.retains_offsets(topic);
            has_current |= !is_due;
            if is_due && may_stay(topic, committed) {
                (kept, since) = (kept + OFFSET_BYTES + committed.metadata.len(), since.max(until));
                return false;
            }
            is_due
        });
        let overdue = (kept > 0).then(|| {
            let is_abandoned = self.is_empty() && !has_current;
            let bytes = if is_abandoned { self.memory_bytes() + step.baselines.memory_bytes(&self.id) } else { kept };
            Overdue { since, bytes }
        });
        (has_none_left && self.pending_offsets.is_empty(), overdue)
    }
}
