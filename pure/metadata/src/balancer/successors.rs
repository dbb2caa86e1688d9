//! Spreads the leaderships of a failed broker over several others by reordering replica lists, which copies no data.
//!
//! A partition's second replica is its successor: it leads when the first fails. If too many partitions of a leader have the same
//! successor, one of them gets another. Where that takes another leader, the new one passes on a partition of its own, and so on
//! until the first broker gets one back. Such a cycle stays within one topic, or among small topics, so leaders remain as balanced
//! as they were.
//!
//! For example, if replicas lie on neighbours, broker 3 leads only `[3, 4, 5]`. Afterwards it also leads some of `[3, 2, 4]` and
//! `[3, 1, 2]`, and has four successors instead of two.
//!
//! With five or more brokers, the aim is that none inherits more than a quarter of a failed one's leaderships. New
//! partitions need no reordering, because placement spreads each leader's followers over seven brokers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::NodeId;

/// A successor may take one in so many of a broker's leaderships.
const SUCCESSORS_WANTED: usize = 4;

/// A preferred leader and its successor.
type Pair = [NodeId; 2];

/// The first two replicas of a cluster's partitions.
pub struct Successors<'a> {
    /// The leaderships of the brokers that take part.
    led: BTreeMap<NodeId, usize>,
    counts: BTreeMap<Pair, usize>,
    topics: BTreeMap<&'a str, Vec<Partition<'a>>>,
}

#[derive(Clone, Copy)]
struct Partition<'a> {
    number: usize,
    replicas: &'a [NodeId],
    may_change: bool,
}

/// Partitions among which a cycle may run, by leader and replicas. Each changes once in a plan.
#[derive(Default)]
struct Pool<'a> {
    partitions: BTreeMap<NodeId, BTreeMap<&'a [NodeId], Alike<'a>>>,
    /// Among small topics, a broker gets no second leader of one.
    taken: BTreeSet<(&'a str, NodeId)>,
    is_of_small_topics: bool,
    /// The pairs for which no cycle was found.
    stuck: BTreeSet<Pair>,
}

/// The topics and numbers of partitions with the same replicas.
type Alike<'a> = Vec<(&'a str, usize)>;

/// A partition with these replicas gets another pair.
type Change<'a> = (&'a [NodeId], Pair);

impl<'a> Successors<'a> {
    pub fn new(brokers: impl IntoIterator<Item = NodeId>) -> Successors<'a> {
        let led = brokers.into_iter().map(|node| (node, 0)).collect();
        Successors { led, counts: BTreeMap::new(), topics: BTreeMap::new() }
    }

    pub fn add(&mut self, number: usize, topic: &'a str, replicas: &'a [NodeId], may_change: bool) {
        if let Some(&pair) = replicas.first_chunk().filter(|_| replicas.iter().all(|it| self.led.contains_key(it))) {
            *self.counts.entry(pair).or_default() += 1;
            *self.led.entry(pair[0]).or_default() += 1;
            self.topics.entry(topic).or_default().push(Partition { number, replicas, may_change });
        }
    }

    /// The new pairs, by the partitions' numbers. It stops at about `changes_max`. A cluster that is too small for
    /// `SUCCESSORS_WANTED` stays as it is.
    #[must_use]
    pub fn even_out(mut self, changes_max: usize) -> BTreeMap<usize, Pair> {
        let mut changes = BTreeMap::new();
        if self.led.len() <= SUCCESSORS_WANTED || self.most_crowded(&BTreeSet::new()).is_none() {
            return changes;
        }
        // The pools take turns, so that each topic is spread.
        let mut pools = self.pools();
        while let Some(mut pool) = pools.pop_front().filter(|_| changes.len() < changes_max) {
            let Some(crowded) = self.most_crowded(&pool.stuck) else { continue };
            match self.cycle(&pool, crowded) {
                Some(cycle) => changes.extend(cycle.into_iter().map(|change| self.apply(&mut pool, change))),
                None => drop(pool.stuck.insert(crowded)),
            }
            pools.push_back(pool);
        }
        changes
    }

    fn pools(&self) -> VecDeque<Pool<'a>> {
        let mut pools = BTreeMap::<Option<&str>, Pool>::new();
        for (&topic, partitions) in &self.topics {
            let is_small = partitions.len() < self.led.len();
            let pool = pools.entry((!is_small).then_some(topic)).or_default();
            pool.is_of_small_topics = is_small;
            pool.taken.extend(partitions.iter().map(|it| (topic, it.replicas[0])));
            for it in partitions.iter().filter(|it| it.may_change) {
                let alike = pool.partitions.entry(it.replicas[0]).or_default().entry(it.replicas).or_default();
                alike.push((topic, it.number));
            }
        }
        pools.into_values().collect()
    }

    fn count(&self, pair: Pair) -> usize {
        self.counts.get(&pair).copied().unwrap_or(0)
    }

    fn most_crowded(&self, except: &BTreeSet<Pair>) -> Option<Pair> {
        let crowded =
            self.counts.iter().filter(|(pair, count)| **count > self.led[&pair[0]].div_ceil(SUCCESSORS_WANTED));
        crowded.filter(|(pair, _)| !except.contains(*pair)).max_by_key(|(_, count)| **count).map(|(pair, _)| *pair)
    }

    /// The shortest cycle that takes a partition from `crowded`. Every pair that gains one stays below what that had, so the
    /// changes end.
    fn cycle(&self, pool: &Pool<'a>, crowded: Pair) -> Option<Vec<Change<'a>>> {
        let (start, limit) = (crowded[0], self.count(crowded));
        let (mut gains, mut queue) = (BTreeMap::<NodeId, Change>::new(), VecDeque::from([start]));
        while !gains.contains_key(&start) {
            let leader = queue.pop_front()?;
            let offered = pool.changes(leader).filter(|(replicas, _)| leader != start || replicas[1] == crowded[1]);
            let mut offered = Vec::from_iter(offered.filter(|(_, pair)| self.count(*pair) + 1 < limit));
            offered.sort_by_key(|(replicas, pair)| {
                (self.count(*pair), std::cmp::Reverse(self.count([leader, replicas[1]])))
            });
            for (replicas, pair) in offered {
                gains.entry(pair[0]).or_insert_with(|| {
                    queue.push_back(pair[0]);
                    (replicas, pair)
                });
            }
        }
        let before = |(replicas, _): &Change| (replicas[0] != start).then(|| gains[&replicas[0]]);
        Some(std::iter::successors(Some(gains[&start]), before).collect())
    }

    fn apply(&mut self, pool: &mut Pool<'a>, (replicas, pair): Change<'a>) -> (usize, Pair) {
        let at = pool.candidate((replicas, pair)).expect("a cycle gives each broker one partition");
        let alike = pool.partitions.entry(replicas[0]).or_default().entry(replicas).or_default();
        let (topic, number) = alike.swap_remove(at);
        pool.taken.insert((topic, pair[0]));
        *self.counts.entry([replicas[0], replicas[1]]).or_default() -= 1;
        *self.counts.entry(pair).or_default() += 1;
        (number, pair)
    }
}

impl<'a> Pool<'a> {
    /// Every change that one of this leader's partitions allows.
    fn changes(&self, leader: NodeId) -> impl Iterator<Item = Change<'a>> {
        let pairs = |replicas: &'a [NodeId]| {
            replicas.iter().flat_map(move |first| replicas.iter().map(move |second| (replicas, [*first, *second])))
        };
        let all = self.partitions.get(&leader).into_iter().flat_map(BTreeMap::keys).copied().flat_map(pairs);
        all.filter(|change @ (_, [first, second])| first != second && self.candidate(*change).is_some())
    }

    fn candidate(&self, (replicas, [first, _]): Change<'a>) -> Option<usize> {
        let is_free = |topic| !self.is_of_small_topics || first == replicas[0] || !self.taken.contains(&(topic, first));
        self.partitions[&replicas[0]][replicas].iter().rposition(|(topic, _)| is_free(*topic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts with replicas on neighbours, and plans until nothing changes. Returns the most leaderships that one broker gets from
    /// a failed one.
    fn spread(brokers: i32, led: i32, topic_size: i32) -> usize {
        let partition = |at: i32| {
            let steps = if at / brokers % 2 == 0 { [0, 1, 2] } else { [0, 2, 1] };
            ((at / topic_size).to_string(), steps.map(|step| NodeId((at + step) % brokers)))
        };
        let mut all = Vec::from_iter((0..brokers * led).map(partition));
        let leaders = |all: &[(String, [NodeId; 3])]| {
            let mut leaders =
                Vec::from_iter(all.iter().map(|(topic, it)| ((topic_size >= brokers).then(|| topic.clone()), it[0])));
            leaders.sort();
            (leaders, BTreeSet::from_iter(all.iter().map(|(topic, it)| (topic, it[0]))).len())
        };
        let before = leaders(&all);
        for _ in 0..20 {
            let mut successors = Successors::new((0..brokers).map(NodeId));
            all.iter().enumerate().for_each(|(at, (topic, replicas))| successors.add(at, topic, replicas, true));
            let (most, changes) = (successors.counts.values().copied().max(), successors.even_out(1000));
            if changes.is_empty() {
                assert_eq!(leaders(&all), before);
                return most.unwrap();
            }
            for (at, pair) in changes {
                all[at].1.sort_by_key(|node| pair.map(|it| it != *node));
            }
        }
        panic!("the changes do not end");
    }

    #[test]
    fn neighbouring_replicas_get_four_successors_and_keep_their_balance() {
        assert_eq!([384, 24, 5, 1].map(|topic_size| spread(12, 32, topic_size)), [8; 4]);
        assert_eq!([spread(9, 30, 270), spread(30, 200, 60)], [8, 51]);
        assert_eq!(spread(3, 30, 90), 15);
    }
}
