//! The `simple` assignor.
//!
//! It divides a pool of partitions among members. Every partition gets the same number of members, the smallest that
//! leaves no member without a partition; the members' counts differ by at most one; and a member keeps what it had
//! where possible. If all members subscribe to the same topics, these form one pool. Otherwise each topic is a pool.

use super::command::Partitions;
use std::collections::{BTreeMap, BTreeSet};
use types::{Text, TopicPartition};

pub(super) const NAME: &str = "simple";

pub(super) struct Input<'a> {
    pub topics: &'a BTreeSet<Text>,
    pub previous: &'a Partitions,
}

/// Returns each member's partitions, in the order of `members`.
pub(super) fn assign(members: &[Input], assignable: &BTreeMap<&Text, Vec<TopicPartition>>) -> Vec<Partitions> {
    let mut assigned = vec![Partitions::new(); members.len()];
    let mut assign_pool = |pool: &[TopicPartition], subscribers: &[usize]| {
        let previous: Vec<&Partitions> = subscribers.iter().map(|member| members[*member].previous).collect();
        for (member, indexes) in subscribers.iter().zip(divide(pool, &previous)) {
            assigned[*member].extend(indexes.into_iter().map(|index| pool[index]));
        }
    };
    if members.windows(2).all(|pair| pair[0].topics == pair[1].topics) {
        let mut pool: Vec<TopicPartition> = assignable.values().flatten().copied().collect();
        pool.sort_unstable();
        assign_pool(&pool, &(0..members.len()).collect::<Vec<_>>());
        return assigned;
    }
    let mut subscribers: BTreeMap<&Text, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        member.topics.iter().for_each(|topic| subscribers.entry(topic).or_default().push(index));
    }
    for (turn, (topic, mut subscribers)) in subscribers.into_iter().enumerate() {
        // The first members get the remainder, so they take turns.
        let first = turn % subscribers.len();
        subscribers.rotate_left(first);
        assign_pool(assignable.get(topic).map_or(&[], Vec::as_slice), &subscribers);
    }
    assigned
}

/// Returns, for each member, indexes into the sorted pool.
fn divide(pool: &[TopicPartition], previous: &[&Partitions]) -> Vec<Vec<usize>> {
    let mut held = vec![Vec::new(); previous.len()];
    let (Some(first), Some(last), false) = (pool.first(), pool.last(), previous.is_empty()) else { return held };
    let sharing = previous.len().div_ceil(pool.len());
    let (quota, mut extras) = (sharing * pool.len() / previous.len(), sharing * pool.len() % previous.len());
    let mut vacancies = vec![sharing; pool.len()];
    let mut candidates: Vec<_> =
        previous.iter().map(|had| had.range(first..=last).filter_map(|one| pool.binary_search(one).ok())).collect();
    let mut keep_one = |member: usize, held: &mut Vec<usize>| {
        let kept = candidates[member].find(|index| vacancies[*index] > 0);
        kept.inspect(|index| vacancies[*index] -= 1).map(|index| held.push(index)).is_some()
    };
    for (member, held) in held.iter_mut().enumerate() {
        while held.len() < quota && keep_one(member, held) {}
    }
    for (member, held) in held.iter_mut().enumerate() {
        if extras > 0 && keep_one(member, held) {
            extras -= 1;
        }
    }
    // Partitions are shared only if the quota is one, so a member below it cannot get a partition twice.
    let mut open = vacancies.iter().enumerate().flat_map(|(index, count)| std::iter::repeat_n(index, *count));
    for held in &mut held {
        let missing = quota.saturating_sub(held.len());
        held.extend(open.by_ref().take(missing));
    }
    for index in open {
        let member = held.iter_mut().find(|held| held.len() == quota && (sharing == 1 || !held.contains(&index)));
        member.expect("more members are at their quota than share one partition").push(index);
    }
    held
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{PartitionIndex, Rng, Uuid};

    fn pool(topic: u8, count: usize) -> Vec<TopicPartition> {
        (0..)
            .take(count)
            .map(|index| TopicPartition { topic: Uuid([topic; 16]), partition: PartitionIndex(index) })
            .collect()
    }

    fn assign_same(partitions: usize, previous: &[Partitions]) -> Vec<Partitions> {
        let (name, topics) = (Text::from("t"), BTreeSet::from([Text::from("t")]));
        let members: Vec<Input> = previous.iter().map(|previous| Input { topics: &topics, previous }).collect();
        assign(&members, &BTreeMap::from([(&name, pool(1, partitions))]))
    }

    #[test]
    fn random_changes_keep_the_assignment_balanced_and_stable() {
        let mut rng = Rng::new(3);
        let mut below = |bound| usize::try_from(rng.below(bound)).unwrap();
        let mut assigned = Vec::new();
        for _ in 0..3_000 {
            let (partitions, members) = (1 + below(14), 1 + below(20));
            let first = below(20).min(assigned.len());
            assigned.rotate_left(first);
            assigned.resize(members, Partitions::new());
            assigned = assign_same(partitions, &assigned);
            for partition in pool(1, partitions) {
                let sharing = assigned.iter().filter(|held| held.contains(&partition)).count();
                assert_eq!(sharing, members.div_ceil(partitions));
            }
            let counts = assigned.iter().map(Partitions::len);
            assert_eq!(counts.clone().sum::<usize>(), members.div_ceil(partitions) * partitions);
            let (least, most) = (counts.clone().min().unwrap(), counts.max().unwrap());
            assert!(least >= 1 && most - least <= 1, "{assigned:?}");
            let again = assign_same(partitions, &assigned);
            assert!(again == assigned || members > partitions, "{assigned:?} became {again:?}");
        }
    }

    #[test]
    fn a_new_member_takes_only_its_share() {
        let mut before = assign_same(10_000, &vec![Partitions::new(); 999]);
        before.push(Partitions::new());
        let after = assign_same(10_000, &before);
        let moved: usize = after.iter().zip(&before).map(|(after, before)| after.difference(before).count()).sum();
        assert_eq!(moved, 10);
    }

    #[test]
    fn different_subscriptions_are_balanced_by_topic() {
        let [a, b, c] = ["a", "b", "c"].map(Text::from);
        let topics = [BTreeSet::from([a.clone(), b.clone()]), BTreeSet::from([a.clone(), b.clone(), c.clone()])];
        let previous = Partitions::new();
        let members: Vec<Input> = topics.iter().map(|topics| Input { topics, previous: &previous }).collect();
        let assigned = assign(&members, &BTreeMap::from([(&a, pool(1, 3)), (&b, pool(2, 3)), (&c, pool(3, 1))]));
        let topics = |held: &Partitions| held.iter().map(|one| one.topic.0[0]).collect::<Vec<_>>();
        assert_eq!(assigned.iter().map(topics).collect::<Vec<_>>(), [vec![1, 1, 2], vec![1, 2, 2, 3]]);
    }
}
