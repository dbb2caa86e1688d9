//! Evens out preferred leaders by reordering replica lists, which copies no data. The new preferred leaders take over
//! at the next preferred leader election.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::NodeId;

/// The preferred leaders of a cluster's partitions, which are numbered in the order of `add`.
pub struct Leaders<'a> {
    /// Of the brokers that take part.
    counts: BTreeMap<NodeId, usize>,
    of_topics: BTreeMap<(&'a str, NodeId), i64>,
    partitions: Vec<(&'a str, &'a [NodeId])>,
    /// By preferred leader and by another replica, the partitions that may change between them.
    transfers: BTreeMap<NodeId, BTreeMap<NodeId, ByTopic<'a>>>,
}

type ByTopic<'a> = BTreeMap<&'a str, BTreeSet<usize>>;

/// How many topics are compared for one transfer.
const TOPICS_MAX: usize = 256;

impl<'a> Leaders<'a> {
    pub fn new(brokers: impl IntoIterator<Item = NodeId>) -> Leaders<'a> {
        let counts = brokers.into_iter().map(|node| (node, 0)).collect();
        Leaders { counts, of_topics: BTreeMap::new(), partitions: Vec::new(), transfers: BTreeMap::new() }
    }

    pub fn add(&mut self, topic: &'a str, replicas: &'a [NodeId], may_change: bool) {
        self.partitions.push((topic, if may_change { replicas } else { &[] }));
        if let Some(first) = replicas.first() {
            self.assign(self.partitions.len() - 1, *first);
        }
    }

    /// Only numbers a partition that its leader rack leads. Counting it would drive the leaders of other topics out of that rack.
    pub fn skip(&mut self) {
        self.partitions.push(("", &[]));
    }

    /// The new preferred leaders that bring the brokers within one of each other, as far as the replicas allow. It stops at
    /// about `changes_max`, and gives none to `leaving`.
    #[must_use]
    pub fn even_out(mut self, leaving: Option<NodeId>, changes_max: usize) -> BTreeMap<usize, NodeId> {
        let mut changes = BTreeMap::new();
        while changes.len() < changes_max
            && let Some(path) = self.path(leaving)
        {
            for (at, from, to) in path {
                self.release(at, from);
                self.assign(at, to);
                changes.insert(at, to);
            }
        }
        changes.retain(|at, first| self.partitions[*at].1.first() != Some(first));
        changes
    }

    fn assign(&mut self, at: usize, leader: NodeId) {
        let (topic, replicas) = self.partitions[at];
        self.counts.entry(leader).and_modify(|count| *count += 1);
        *self.of_topics.entry((topic, leader)).or_default() += 1;
        for other in replicas.iter().filter(|node| **node != leader && self.counts.contains_key(node)) {
            self.transfers.entry(leader).or_default().entry(*other).or_default().entry(topic).or_default().insert(at);
        }
    }

    fn release(&mut self, at: usize, leader: NodeId) {
        let (topic, _) = self.partitions[at];
        self.counts.entry(leader).and_modify(|count| *count -= 1);
        *self.of_topics.entry((topic, leader)).or_default() -= 1;
        self.transfers.entry(leader).or_default().retain(|_, topics| {
            if topics.get_mut(topic).is_some_and(|own| own.remove(&at) && own.is_empty()) {
                topics.remove(topic);
            }
            !topics.is_empty()
        });
    }

    /// A chain of transfers from a broker to one that has at least two fewer. The brokers in between keep their counts.
    fn path(&self, leaving: Option<NodeId>) -> Option<Vec<(usize, NodeId, NodeId)>> {
        let mut order: Vec<(usize, NodeId)> = self.counts.iter().map(|(node, count)| (*count, *node)).collect();
        order.sort_by_key(|(count, node)| (Reverse(*count), *node));
        let least = order.last()?.0;
        order.into_iter().take_while(|(most, _)| least + 2 <= *most).find_map(|(most, from)| {
            let came_from = self.reach(from, leaving);
            let lighter = came_from.keys().copied().filter(|node| self.counts[node] + 2 <= most);
            let (mut to, mut path) = (lighter.min_by_key(|node| (self.counts[node], *node))?, Vec::new());
            while let Some(previous) = came_from.get(&to).copied() {
                path.push((self.choose(previous, to)?, previous, to));
                to = previous;
            }
            Some(path)
        })
    }

    /// The brokers that transfers can reach, each with the one before it.
    fn reach(&self, from: NodeId, leaving: Option<NodeId>) -> BTreeMap<NodeId, NodeId> {
        let (mut came_from, mut queue) = (BTreeMap::new(), VecDeque::from([from]));
        while let Some(leader) = queue.pop_front() {
            let others = self.transfers.get(&leader).into_iter().flat_map(BTreeMap::keys).copied();
            for node in others.filter(|node| *node != from && Some(*node) != leaving) {
                came_from.entry(node).or_insert_with(|| {
                    queue.push_back(node);
                    leader
                });
            }
        }
        came_from
    }

    /// Prefers the topic that is the most uneven between the two.
    fn choose(&self, from: NodeId, to: NodeId) -> Option<usize> {
        let count = |topic, node| self.of_topics.get(&(topic, node)).copied().unwrap_or(0);
        let topics = self.transfers.get(&from)?.get(&to)?.iter().take(TOPICS_MAX);
        topics.min_by_key(|(topic, _)| count(**topic, to) - count(**topic, from))?.1.first().copied()
    }
}
