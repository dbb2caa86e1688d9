//! Removes members that left or timed out.

use super::state::{Counts, increment};
use super::{Group, conversion, records};
use crate::group::{Groups, Step, Undo};
use std::collections::BTreeSet;
use types::Text;

/// `members` must be members of the consumer group `id`.
pub(super) fn remove_members(groups: &mut Groups, step: &mut Step, id: &Text, members: &BTreeSet<Text>, reason: &str) {
    let outer = groups.get_mut(id).expect("the caller found its members");
    let group: &Group = outer.as_modern().expect("the caller found its members");
    for member in members {
        group.cancel_timers(step, member);
        step.note(id, format!("removed member {member}: {reason}"));
    }
    step.out.undo.push(Undo::Timers(id.clone()));
    if conversion::can_downgrade(group, step, members, 0) {
        return conversion::downgrade_without(outer, step, members);
    }
    let removed: Vec<_> = members.iter().map(|member| &*group.members[member].metadata).collect();
    step.out.records.extend(members.iter().flat_map(|member| records::member_tombstones(id, member)));
    let mut patterns = Counts::new();
    increment(&mut patterns, removed.iter().map(|metadata| &metadata.pattern));
    let unused = patterns.iter().filter(|(pattern, count)| group.index.patterns.get(*pattern) == Some(count));
    step.out.records.extend(unused.map(|(pattern, _)| records::pattern_tombstone(id, pattern)));
    let hash = group.hash_after(step, &removed, None);
    group.push_next_epoch(step, hash);
}
