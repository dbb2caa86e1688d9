//! Computes a group's target assignment and writes the parts that changed.

use super::assignor::{Assignor, Input, InputMember};
use super::member::Metadata;
use super::update::Update;
use super::{Config, Group, records};
use crate::group::Step;
use crate::group::cluster::{Cluster, Topic};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{HashMap, Text, TopicPartition};

/// A member as the update leaves it.
struct Entry<'a> {
    id: &'a Text,
    metadata: &'a Metadata,
    target: Option<&'a Vec<TopicPartition>>,
}

/// Returns the updated member's part.
pub(super) fn compute(group: &Group, step: &mut Step, config: &Config, update: &Update) -> Vec<TopicPartition> {
    let others = group.members.iter().filter(|(id, _)| **id != update.old_id);
    let mut entries: Vec<Entry> =
        others.map(|(id, member)| Entry { id, metadata: &member.metadata, target: group.target.get(id) }).collect();
    entries.push(Entry { id: &update.id, metadata: &update.member.metadata, target: group.target.get(&update.old_id) });
    // Static members come first, so that the range assignor keeps their partitions across restarts.
    entries.sort_by_key(|entry| (entry.metadata.instance.is_none(), entry.metadata.instance.as_ref(), entry.id));

    let assignor = preferred_assignor(config, entries.iter().map(|entry| entry.metadata));
    let assignments = assignor.assign(&input(group, &*step.metadata.cluster, &entries));
    let mut own = Vec::new();
    for (entry, assignment) in entries.iter().zip(assignments) {
        if entry.target != Some(&assignment) {
            step.out.records.push(records::target(&group.id, entry.id, &assignment));
        }
        if *entry.id == update.id {
            own = assignment;
        }
    }
    let epoch = update.group_epoch;
    step.out.records.push(records::target_epoch(&group.id, epoch, step.now.wall));
    step.note(&group.id, format!("{} assignment for epoch {epoch} with {} members", assignor.name(), entries.len()));
    own
}

/// The enabled assignor that most members name. The configured order breaks ties.
pub(super) fn preferred_assignor<'a>(config: &Config, members: impl Iterator<Item = &'a Metadata>) -> Assignor {
    let named: Vec<&str> = members.filter_map(|member| member.assignor.as_deref()).collect();
    let votes = |assignor: &Assignor| named.iter().filter(|name| **name == assignor.name()).count();
    config.assignors.iter().rev().copied().max_by_key(votes).unwrap_or(Assignor::Uniform)
}

/// Looks up each distinct subscription and each topic only once.
fn input<'a>(group: &Group, cluster: &dyn Cluster, entries: &[Entry<'a>]) -> Input<'a> {
    let mut input = Input::default();
    let mut topics: HashMap<&Text, Option<usize>> = HashMap::default();
    let mut subscriptions = BTreeMap::new();
    for entry in entries {
        let Metadata { topics: names, pattern, .. } = entry.metadata;
        let subscription = *subscriptions.entry((Arc::as_ptr(names), pattern)).or_insert_with(|| {
            let matched = group.resolved.get(pattern).into_iter().flat_map(|resolved| &resolved.topics);
            let mut indexes: Vec<usize> = (names.iter().chain(matched))
                .filter_map(|name| *topics.entry(name).or_insert_with(|| add(&mut input.topics, cluster.topic(name))))
                .collect();
            indexes.sort_unstable();
            indexes.dedup();
            input.subscriptions.push(indexes);
            input.subscriptions.len() - 1
        });
        input.members.push(InputMember { subscription, previous: entry.target.map_or(&[], Vec::as_slice) });
    }
    input
}

fn add(topics: &mut Vec<Topic>, topic: Option<Topic>) -> Option<usize> {
    topics.push(topic?);
    Some(topics.len() - 1)
}
