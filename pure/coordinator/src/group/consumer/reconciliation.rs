//! Moves one member towards its target assignment.
//!
//! When a group changes, the coordinator computes a new target for all members at once. But it reaches each member only
//! through that member's heartbeats, and a partition must never have two owners. So a member first revokes what it must
//! give up, and only then enters the target's epoch. It receives a partition once no other member owns it or is still
//! revoking it. Partitions that do not move are consumed throughout. Streams groups hand over their tasks in the same
//! way.
//!
//! # Example
//!
//! Member A owns partitions 0 and 1 in epoch 5. B joins, and the target of epoch 6 gives it partition 1.
//!
//! | Heartbeat | Epoch | State | Assignment in the response |
//! |---|---|---|---|
//! | B joins | 6 | `UnreleasedPartitions` | None, because A owns 1 |
//! | A reports 0 and 1 | 5 | `UnrevokedPartitions` | 0 |
//! | A reports only 0 | 6 | `Stable` | 0 |
//! | B again | 6 | `Stable` | 1 |
//!
//! If A does not give up partition 1 within its rebalance timeout, it is removed from the group, which also frees the
//! partition.

use super::member::{Assigned, Current, Member, MemberState, flatten};
use super::{Group, TopicPartitions};
use crate::group::cluster::Cluster;
use crate::group::command::Failure;
use std::collections::BTreeSet;
use types::{ErrorCode, TopicPartition, Uuid};

pub(super) struct Reconciliation<'a> {
    pub group: &'a Group,
    pub cluster: &'a dyn Cluster,
    pub member: &'a Member,
    pub target_epoch: i32,
    /// Sorted.
    pub target: &'a [TopicPartition],
    /// What the member reports to own. Without a report it is assumed to own everything that it was given.
    pub owned: Option<&'a [TopicPartitions]>,
}

impl Reconciliation<'_> {
    /// The member's next assignment, or `None` if it cannot advance.
    pub fn next(&self, has_new_subscription: bool) -> Result<Option<Current>, Failure> {
        let current = &self.member.current;
        let is_blocked = match current.state {
            MemberState::Stable => current.epoch == self.target_epoch,
            MemberState::UnrevokedPartitions => self.owns_any(&current.revoking),
            MemberState::UnreleasedPartitions => false,
            MemberState::Unknown if self.owned.is_some_and(<[_]>::is_empty) => false,
            MemberState::Unknown => {
                let message = "The member's stored state is not recognized. Release all partitions and rejoin.";
                return Err(Failure::new(ErrorCode::FENCED_MEMBER_EPOCH, message));
            }
        };
        Ok(match is_blocked {
            true if has_new_subscription => self.revoke_unsubscribed(),
            true => None,
            false => Some(self.advance()),
        })
    }

    fn advance(&self) -> Current {
        let current = &self.member.current;
        let subscribed = self.subscribed(self.target.iter());
        let is_kept = |it: &TopicPartition| subscribed.contains(&it.topic) && self.target.binary_search(it).is_ok();
        let (mut assigned, revoking) = split(&current.assigned, is_kept);
        if !revoking.is_empty() && self.owns_any(&revoking) {
            let state = MemberState::UnrevokedPartitions;
            return Current { epoch: current.epoch, previous_epoch: current.epoch, state, assigned, revoking };
        }
        let mut state = MemberState::Stable;
        for partition in self.target.iter().filter(|partition| subscribed.contains(&partition.topic)) {
            let is_own = current.assigned.contains_key(partition) || current.revoking.contains_key(partition);
            if is_own || !self.group.index.owners.contains_key(partition) {
                assigned.entry(*partition).or_insert(self.target_epoch);
            } else {
                state = MemberState::UnreleasedPartitions;
            }
        }
        Current { epoch: self.target_epoch, previous_epoch: current.epoch, state, assigned, revoking: Assigned::new() }
    }

    /// Takes away the topics that the member no longer subscribes to, without waiting for a new target assignment.
    fn revoke_unsubscribed(&self) -> Option<Current> {
        let current = &self.member.current;
        let subscribed = self.subscribed(current.assigned.keys());
        let (assigned, mut revoking) = split(&current.assigned, |partition| subscribed.contains(&partition.topic));
        if revoking.is_empty() {
            return None;
        }
        revoking.extend(&current.revoking);
        let (state, revoking) = match self.owns_any(&revoking) {
            true => (MemberState::UnrevokedPartitions, revoking),
            false => (current.state, current.revoking.clone()),
        };
        Some(Current { epoch: current.epoch, previous_epoch: current.epoch, state, assigned, revoking })
    }

    fn owns_any(&self, partitions: &Assigned) -> bool {
        self.owned.is_none_or(|owned| flatten(owned).any(|partition| partitions.contains_key(&partition)))
    }

    /// The topics of these partitions that exist and that the member subscribes to.
    fn subscribed<'a>(&self, partitions: impl Iterator<Item = &'a TopicPartition>) -> BTreeSet<Uuid> {
        let mut topics: BTreeSet<Uuid> = partitions.map(|partition| partition.topic).collect();
        topics.retain(|id| {
            self.cluster.topic_by_id(*id).is_some_and(|topic| self.group.subscribes(&self.member.metadata, &topic.name))
        });
        topics
    }
}

fn split(assigned: &Assigned, is_kept: impl Fn(&TopicPartition) -> bool) -> (Assigned, Assigned) {
    assigned.iter().map(|(partition, epoch)| (*partition, *epoch)).partition(|(partition, _)| is_kept(partition))
}
