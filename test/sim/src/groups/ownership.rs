//! Checks that a partition or active task never has two owners, and that groups converge.
//!
//! Two members may both believe that they own a partition if one has been removed and does not know yet. Heartbeats
//! cannot rule this out, because a deposed coordinator still accepts them. An offset commit can, because it must be
//! written. An overlap is therefore a violation once both members have committed since it began, without rejoining.

use super::{Assignment, GroupType, History, label};
use client::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, Text};

/// An uninterrupted membership. For a classic member it is one generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tenure(u64);

/// What a member believes.
#[derive(Debug)]
struct View {
    group: Text,
    group_type: GroupType,
    id: Text,
    tenure: Tenure,
    epoch: i32,
    previous_epoch: i32,
    owned: Assignment,
    /// Topics or subtopologies.
    subscribed: BTreeSet<Text>,
    /// The epoch and owned partitions of each request that got no response, and may still reach the coordinator.
    abandoned: Vec<(i32, Assignment)>,
    changed_at: Instant,
    heartbeat_at: Instant,
}

#[derive(Debug)]
struct Overlap {
    since: Instant,
    description: String,
    unconfirmed: Vec<Tenure>,
}

/// Members are identified by their slot, which their successors inherit.
#[derive(Debug, Default)]
pub struct Ownership {
    views: BTreeMap<usize, View>,
    overlaps: Vec<Overlap>,
    tenures: u64,
    pub assigned: u64,
    pub commits: u64,
}

impl Ownership {
    /// A new process takes the slot.
    pub fn start(&mut self, now: Instant, slot: usize, group: Text, group_type: GroupType, id: Text) {
        let view = View {
            group,
            group_type,
            id,
            tenure: Tenure::default(),
            epoch: 0,
            previous_epoch: 0,
            owned: Assignment::new(),
            subscribed: BTreeSet::new(),
            abandoned: Vec::new(),
            changed_at: now,
            heartbeat_at: Instant(0),
        };
        self.views.insert(slot, view);
        self.begin_tenure(now, slot);
    }

    /// The member gives up everything that it owns.
    pub fn begin_tenure(&mut self, now: Instant, slot: usize) -> Tenure {
        self.tenures += 1;
        let tenure = Tenure(self.tenures);
        let view = self.view(slot);
        let ended = std::mem::replace(&mut view.tenure, tenure);
        (view.epoch, view.previous_epoch, view.changed_at) = (0, 0, now);
        view.owned.clear();
        self.overlaps.retain(|overlap| !overlap.unconfirmed.contains(&ended));
        tenure
    }

    pub fn tenure(&self, slot: usize) -> Tenure {
        self.views[&slot].tenure
    }

    pub fn subscribe(&mut self, now: Instant, slot: usize, subscribed: BTreeSet<Text>) {
        let view = self.view(slot);
        (view.subscribed, view.changed_at) = (subscribed, now);
    }

    pub fn heartbeat_accepted(&mut self, now: Instant, slot: usize, epoch: i32) {
        let view = self.view(slot);
        view.heartbeat_at = now;
        if epoch != view.epoch {
            (view.previous_epoch, view.epoch, view.changed_at) = (view.epoch, epoch, now);
        }
    }

    pub fn abandon_request(&mut self, slot: usize, epoch: i32, owned: Assignment) {
        self.view(slot).abandoned.push((epoch, owned));
    }

    pub fn set_owned(&mut self, now: Instant, slot: usize, owned: &Assignment) {
        let view = self.view(slot);
        if view.owned == *owned {
            return;
        }
        let added: Vec<TopicPartition> = owned.difference(&view.owned).cloned().collect();
        (view.owned, view.changed_at) = (owned.clone(), now);
        self.assigned += added.len() as u64;
        let view = &self.views[&slot];
        let is_rival = |other: &&View| other.group == view.group && other.tenure != view.tenure;
        for other in self.views.values().filter(is_rival).filter(|_| view.group_type != GroupType::Share) {
            let is_disputed = |topic_partition: &&TopicPartition| {
                view.surely_claims(topic_partition) && other.surely_claims(topic_partition)
            };
            let Some(topic_partition) = added.iter().find(is_disputed) else { continue };
            let description = format!(
                "{} of {} has two owners at {} us: {} in epoch {} and {} in epoch {}",
                label(topic_partition),
                view.group,
                now.0,
                other.id,
                other.epoch,
                view.id,
                view.epoch
            );
            self.overlaps.push(Overlap { since: now, description, unconfirmed: vec![other.tenure, view.tenure] });
        }
    }

    /// Whether a commit by this member would help to decide an overlap.
    pub fn needs_commit(&self, slot: usize) -> bool {
        self.overlaps.iter().any(|overlap| overlap.unconfirmed.contains(&self.tenure(slot)))
    }

    pub fn commit_accepted(&mut self, tenure: Tenure, sent_at: Instant) {
        self.commits += 1;
        for overlap in self.overlaps.iter_mut().filter(|overlap| overlap.since <= sent_at) {
            overlap.unconfirmed.retain(|other| *other != tenure);
            assert!(!overlap.unconfirmed.is_empty(), "{}", overlap.description);
        }
    }

    fn view(&mut self, slot: usize) -> &mut View {
        self.views.get_mut(&slot).expect("the member has started")
    }
}

impl View {
    /// The protocol cannot tell a late request from a new one, so one that omits a partition may have revoked it.
    fn surely_claims(&self, topic_partition: &TopicPartition) -> bool {
        let revokes = |(epoch, owned): &(i32, Assignment)| {
            (*epoch == 0 || *epoch >= self.previous_epoch) && !owned.contains(topic_partition)
        };
        self.owned.contains(topic_partition) && !self.abandoned.iter().any(revokes)
    }
}

impl History {
    /// Why the groups have not been stable since `since`, with every subscribed partition assigned.
    pub fn unconverged(&self, since: Instant) -> Vec<String> {
        let mut problems = Vec::new();
        let mut owners: BTreeMap<(&Text, TopicPartition), Vec<&View>> = BTreeMap::new();
        for view in self.ownership.views.values() {
            let View { group, id, epoch, .. } = view;
            if view.changed_at >= since || view.heartbeat_at < since {
                problems.push(format!("{id} of {group} is not stable in epoch {epoch}"));
            }
            for topic_partition in view.subscribed.iter().flat_map(|name| self.partitions(name)) {
                owners.entry((group, topic_partition)).or_default();
            }
            for topic_partition in &view.owned {
                owners.entry((group, topic_partition.clone())).or_default().push(view);
                if !view.subscribed.contains(&topic_partition.0) {
                    problems.push(format!("{id} of {group} owns {} without subscribing to it", label(topic_partition)));
                }
            }
        }
        for ((group, topic_partition), views) in owners {
            if views.is_empty() || views.len() > 1 && views[0].group_type != GroupType::Share {
                problems.push(format!("{} of {group} has {} owners", label(&topic_partition), views.len()));
            }
        }
        problems
    }
}
