//! The sticky assignors, which balance partitions while moving as few as possible.
//!
//! Cooperative members report their partitions in the subscription (KIP-429), and eager members in its user data.

use super::TopicPartition;
use super::assignor::{Assignment, Member, Members, empty_assignment, partitions};
use crate::admin::{indexes_by_topic, topic_partitions};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use types::Text;
use types::codec::{Reader, Writer};

pub fn assign(members: &Members, topics: &BTreeMap<Text, i32>, is_cooperative: bool) -> Assignment {
    let owners = owners(members, topics, is_cooperative);
    let mut target = empty_assignment(members);
    for (partition, owner) in &owners {
        target.entry(owner.clone()).or_default().push(partition.clone());
    }
    for partition in partitions(topics).filter(|partition| !owners.contains_key(partition)) {
        let subscribers = target.iter().filter(|(id, _)| members[*id].topics.contains(&partition.0));
        let least = subscribers.min_by_key(|(_, assigned)| assigned.len()).map(|(id, _)| id.clone());
        if let Some(id) = least {
            target.entry(id).or_default().push(partition);
        }
    }
    while move_one(members, &mut target) {}
    // A moving partition stays unassigned: its owner revokes it first, which triggers another rebalance.
    if is_cooperative {
        for (id, assigned) in &mut target {
            assigned.retain(|partition| owners.get(partition).is_none_or(|owner| owner == id));
        }
    }
    target
}

/// The current owner of each partition. The latest generation's claim wins; two claims from the same generation cancel
/// out.
fn owners(members: &Members, topics: &BTreeMap<Text, i32>, is_cooperative: bool) -> BTreeMap<TopicPartition, Text> {
    let mut claims: BTreeMap<TopicPartition, (i32, Option<Text>)> = BTreeMap::new();
    for (id, member) in members {
        let (owned, generation) = claim(member, is_cooperative);
        for partition in owned {
            let exists = topics.get(&partition.0).is_some_and(|count| partition.1.0 >= 0 && partition.1.0 < *count);
            if !exists || !member.topics.contains(&partition.0) {
                continue;
            }
            let claim = claims.entry(partition).or_insert((i32::MIN, None));
            if generation > claim.0 {
                *claim = (generation, Some(id.clone()));
            } else if generation == claim.0 && claim.1.as_ref() != Some(id) {
                claim.1 = None;
            }
        }
    }
    claims.into_iter().filter_map(|(partition, (_, owner))| Some((partition, owner?))).collect()
}

/// The partitions that a member reports as owned, and the generation in which it received them.
fn claim(member: &Member, is_cooperative: bool) -> (Vec<TopicPartition>, i32) {
    let encoded = member.user_data.as_ref();
    if !is_cooperative {
        return encoded.and_then(decode).unwrap_or_default();
    }
    // If the subscription version has no generation, it is in the user data. librdkafka puts it after the owned
    // partitions.
    let own = encoded.filter(|_| member.generation < 0);
    let short = own.and_then(|data| Some(i32::from_be_bytes(data.as_ref().try_into().ok()?)));
    let generation = short.or_else(|| Some(decode(own?)?.1)).unwrap_or(member.generation);
    (member.owned.clone(), generation)
}

/// The eager sticky assignor's user data: topics with their partitions, then the generation.
pub fn user_data(previous: &BTreeSet<TopicPartition>, generation: i32) -> Option<Bytes> {
    if previous.is_empty() {
        return None;
    }
    let topics: Vec<_> = indexes_by_topic(previous).collect();
    let mut writer = Writer::with_capacity(64);
    writer.length(false, Some(topics.len()));
    for (topic, partitions) in topics {
        writer.text(false, &topic);
        writer.length(false, Some(partitions.len()));
        partitions.into_iter().for_each(|index| writer.i32(index));
    }
    writer.i32(generation);
    Some(writer.buffer.freeze())
}

fn decode(data: &Bytes) -> Option<(Vec<TopicPartition>, i32)> {
    let mut reader = Reader::new(data.clone());
    let topics = reader.list(false, |reader| Ok((reader.text(false)?, reader.list(false, Reader::i32)?))).ok()?;
    let generation = if reader.remaining() == 0 { -1 } else { reader.i32().ok()? };
    Some((topic_partitions(topics.iter().map(|(topic, indexes)| (topic, indexes))).collect(), generation))
}

/// Moves one partition to a subscriber that has at least two fewer than its owner. Returns false if none can move.
fn move_one(members: &Members, target: &mut Assignment) -> bool {
    let mut by_load: Vec<(usize, &Text)> = target.iter().map(|(id, assigned)| (assigned.len(), id)).collect();
    by_load.sort_unstable();
    let found = by_load.iter().find_map(|(least, to)| {
        let overloaded = by_load.iter().rev().take_while(|(load, _)| *load >= least + 2);
        let is_subscribed = |partition: &TopicPartition| members[*to].topics.contains(&partition.0);
        overloaded
            .into_iter()
            .find_map(|(_, from)| Some(((*from).clone(), target[*from].iter().rposition(is_subscribed)?, *to)))
    });
    let Some((from, at, to)) = found.map(|(from, at, to)| (from, at, to.clone())) else { return false };
    let partition = target.get_mut(&from).expect("it is listed").remove(at);
    target.get_mut(&to).expect("it is listed").push(partition);
    true
}
