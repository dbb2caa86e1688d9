//! Rack-aware replica placement for new partitions.

use crate::Refused;
use crate::api_error::refuse;
use crate::condition::Condition;
use crate::controller::confirms_sole_leader;
use crate::cordon::is_cordoned;
use crate::image::{Broker, Image, Partition};
use std::collections::{BTreeMap, BTreeSet};
use types::{LeaderEpoch, NodeId, Rng, Text, Uuid, group_by};

/// The number of brokers that follow one leader, and so share its leaderships when it fails. With seven, none gains more than a
/// quarter once each leads four partitions. More would need more fetches, and make it likelier that three failures hit one partition.
const PEERS: usize = 7;

/// Places the new partitions of one request, so that each topic accounts for those before it.
pub(crate) struct Placer<'a> {
    image: &'a Image,
    /// The sound brokers, or without any, the other running ones. Each list alternates racks.
    preferred: Vec<NodeId>,
    /// Used only if those are too few: first the brokers that are degraded or in maintenance, then the fenced ones.
    unsound: Vec<NodeId>,
    fenced: Vec<NodeId>,
    /// The number of racks among `preferred`.
    racks: usize,
    /// Of how many partitions each of `preferred` is the preferred leader. A broker that has just restarted leads none.
    leaderships: Vec<usize>,
}

impl<'a> Placer<'a> {
    pub fn new(image: &'a Image) -> Placer<'a> {
        let usable = || image.brokers().filter(|broker| is_usable(image, broker));
        let mut preferred = alternate_racks(usable().filter(|broker| takes_replicas(image, broker)));
        let mut unsound = alternate_racks(usable().filter(|broker| !broker.fenced && !takes_replicas(image, broker)));
        if preferred.is_empty() {
            std::mem::swap(&mut preferred, &mut unsound);
        }
        // A broker that has stopped stays in controlled shutdown until it registers again.
        let fenced = alternate_racks(image.brokers().filter(|broker| broker.fenced && !is_cordoned(image, broker)));
        let racks = preferred.iter().map(|node| rack(image, *node)).collect::<BTreeSet<_>>().len();
        let leaderships = preferred.iter().map(|node| image.preferred_leaderships(*node)).collect();
        Placer { image, preferred, unsound, fenced, racks, leaderships }
    }

    /// Assigns the replicas of `count` partitions. Leaders are assigned round-robin over the sound brokers, starting
    /// at one with the fewest preferred leaderships, and a partition's replicas span as many racks as possible. If there
    /// are too few sound brokers, others are used, but no fenced ones if `living_only` is set. If `leader_rack` has
    /// sound brokers, only those get leaders.
    pub fn place(
        &mut self,
        count: i32,
        replication_factor: i16,
        living_only: bool,
        leader_rack: Option<&str>,
        rng: &mut Rng,
    ) -> Result<Vec<Vec<NodeId>>, Refused> {
        let refuse = |mut reason: String| {
            let cordoned = self.image.brokers().filter(|broker| is_cordoned(self.image, broker));
            let cordoned: Vec<String> = cordoned.map(|broker| broker.id.to_string()).collect();
            if !cordoned.is_empty() {
                reason += &format!(" These brokers have all their log directories cordoned: {}.", cordoned.join(", "));
            }
            refuse!(
                INVALID_REPLICATION_FACTOR,
                "Unable to replicate the partition {replication_factor} time(s): {reason}"
            )
        };
        let (wanted, unfenced) =
            (usize::try_from(replication_factor).unwrap_or(0), self.preferred.len() + self.unsound.len());
        if unfenced == 0 {
            return refuse("All brokers are currently fenced.".to_owned());
        }
        if living_only && wanted > unfenced {
            return refuse(format!("Only {unfenced} broker(s) are alive."));
        }
        if wanted > unfenced + self.fenced.len() {
            let registered = self.image.brokers().count();
            return refuse(format!("The replication factor exceeds the {registered} registered broker(s)."));
        }
        types::mark!(
            "replica-on-stopped-broker",
            wanted > unfenced && self.image.brokers().any(|it| it.fenced && it.in_controlled_shutdown)
        );
        let (mut leaders, mut others): (Vec<usize>, Vec<usize>) =
            (0..self.preferred.len()).partition(|at| self.image.is_in_rack(self.preferred[*at], leader_rack));
        if leaders.is_empty() {
            std::mem::swap(&mut leaders, &mut others);
        }
        let start = start(&Vec::from_iter(leaders.iter().map(|at| self.leaderships[*at])), rng);
        // The rounds continue from topic to topic.
        let first_round = self.leaderships[leaders[start]];
        let place = |number: usize| {
            let leader = leaders[(start + number) % leaders.len()];
            let followers = match others.len() {
                0 => self.followers(leader, first_round + number / leaders.len()),
                // The brokers that come after those of one rack would get all followers.
                count => self.ring(others[(leader + self.leaderships[leader]) % count]).collect(),
            };
            self.leaderships[leader] += 1;
            replicas(self, self.preferred[leader], &followers, wanted)
        };
        Ok((0..usize::try_from(count).unwrap_or(0)).map(place).collect())
    }

    /// All of `preferred`, from this index on.
    fn ring(&self, first: usize) -> impl Iterator<Item = NodeId> {
        self.preferred[first..].iter().chain(&self.preferred[..first]).copied()
    }

    /// The other brokers, in the order in which they become a leader's followers. In each round, that begins with another of the
    /// next `PEERS` brokers in other racks. All leaders of a round take the same steps, so replicas are spread as evenly as leaders.
    fn followers(&self, leader: usize, round: usize) -> Vec<NodeId> {
        let mut followers = Vec::from_iter(self.ring(leader).skip(1));
        let own_rack = rack(self.image, self.preferred[leader]);
        let is_peer = |at: &usize| self.racks == 1 || rack(self.image, followers[*at]) != own_rack;
        let peers = Vec::from_iter((0..followers.len()).filter(is_peer).take(PEERS));
        if let Some(last) = peers.last() {
            let end = if peers.len() < PEERS { followers.len() } else { last + 1 };
            followers[..end].rotate_left(peers[round % peers.len()]);
        }
        followers
    }
}

/// The highest replication factor that `Placer` can place.
pub(crate) fn capacity(image: &Image) -> usize {
    let has_place = |broker: &&Broker| is_usable(image, broker) || broker.fenced && !is_cordoned(image, broker);
    image.brokers().filter(has_place).count()
}

/// Whether a broker may be given replicas, regardless of fencing.
pub(crate) fn is_usable(image: &Image, broker: &Broker) -> bool {
    !broker.in_controlled_shutdown && !is_cordoned(image, broker)
}

/// Whether a broker may be the target of a move now.
pub(crate) fn takes_replicas(image: &Image, broker: &Broker) -> bool {
    image.replicates_well(broker.id) && is_usable(image, broker)
}

/// The index of a random broker among those with the fewest leaderships.
fn start(leaderships: &[usize], rng: &mut Rng) -> usize {
    let least = leaderships.iter().copied().min().unwrap_or(0);
    let candidates: Vec<usize> = (0..leaderships.len()).filter(|position| leaderships[*position] == least).collect();
    let chosen = usize::try_from(rng.below(candidates.len() as u64)).expect("below a length");
    candidates.get(chosen).copied().unwrap_or(0)
}

/// The replicas of one partition: its leader, then `followers` in order, least used racks first.
fn replicas(placer: &Placer<'_>, leader: NodeId, followers: &[NodeId], wanted: usize) -> Vec<NodeId> {
    let Placer { image, unsound, fenced, racks, .. } = placer;
    let mut chosen = vec![leader];
    let mut used: BTreeMap<Option<&Text>, usize> = BTreeMap::from([(rack(image, chosen[0]), 1)]);
    while chosen.len() < wanted {
        let is_free = |node: &NodeId| !chosen.contains(node);
        let load = |node: &NodeId| used.get(&rack(image, *node)).copied().unwrap_or(0);
        let others = followers.iter().copied().filter(is_free);
        // Stopping at the first broker in a least used rack saves looking up the racks of a large cluster.
        let least = if used.len() < *racks { 0 } else { used.values().copied().min().unwrap_or(0) };
        let best = others.clone().find(|node| load(node) == least).or_else(|| others.min_by_key(load));
        let spare = |among: &[NodeId]| among.iter().copied().filter(is_free).min_by_key(load);
        let Some(best) = best.or_else(|| spare(unsound)).or_else(|| spare(fenced)) else { break };
        *used.entry(rack(image, best)).or_insert(0) += 1;
        chosen.push(best);
    }
    chosen
}

fn rack(image: &Image, node: NodeId) -> Option<&Text> {
    image.broker(node)?.rack.as_ref()
}

fn alternate_racks<'a>(brokers: impl Iterator<Item = &'a Broker>) -> Vec<NodeId> {
    let racks = group_by(brokers.map(|broker| (broker.rack.as_ref(), broker.id)));
    let rounds = racks.values().map(Vec::len).max().unwrap_or(0);
    (0..rounds).flat_map(|round| racks.values().filter_map(move |rack| rack.get(round).copied())).collect()
}

/// A new partition whose ISR is its active replicas, except those that lag if it can spare them. The first of the fittest
/// leads, in `leader_rack` if possible. `None` if none is active.
pub(crate) fn new_partition(image: &Image, replicas: Vec<NodeId>, leader_rack: Option<&str>) -> Option<Partition> {
    let is_alive = |id: &NodeId| image.broker(*id).is_some_and(Broker::is_alive);
    let isr: Vec<NodeId> = replicas.iter().copied().filter(is_alive).collect();
    let mut partition = Partition {
        directories: replicas.iter().map(|id| only_directory(image.broker(*id))).collect(),
        replicas,
        isr,
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        eligible_leader_replicas: Vec::new(),
        last_known_elr: Vec::new(),
        leader: None,
        recovering: false,
        unclean_epoch: LeaderEpoch::NONE,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: 0,
    };
    if !image.needs_lagging_replicas(&partition, 0) {
        partition.isr.retain(|node| !image.lags(*node));
    }
    if partition.isr.len() == 1 && confirms_sole_leader(image, &partition) {
        // All replicas are empty, so any may lead if the sole leader turns out to be dead.
        let others = partition.replicas.iter().copied().filter(|node| !partition.isr.contains(node));
        partition.eligible_leader_replicas = others.collect();
    }
    let rank = |node: &NodeId| {
        (
            image.fitness(&partition, *node),
            image.condition(*node) != Condition::Sound,
            !image.is_in_rack(*node, leader_rack),
        )
    };
    let leader = partition.isr.iter().copied().min_by_key(rank)?;
    Some(Partition { leader: Some(leader), ..partition })
}

/// The directory of a new replica, which is known in advance only if its broker has a single one.
pub(crate) fn only_directory(broker: Option<&Broker>) -> Uuid {
    match broker.map(|broker| broker.directories.as_slice()) {
        Some([only]) => *only,
        _ => Uuid::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balancer::tests::Cluster;

    /// How often the most frequent key occurs, and the number of keys.
    fn most_and_distinct<K: Ord>(keys: impl Iterator<Item = K>) -> (usize, usize) {
        let mut counts = BTreeMap::new();
        keys.for_each(|key| *counts.entry(key).or_insert(0) += 1);
        (counts.values().copied().max().unwrap(), counts.len())
    }

    #[test]
    fn no_broker_gains_more_than_a_quarter_when_one_of_twelve_fails() {
        for racks in [[""].repeat(12), ["a", "b", "c"].repeat(4), ["a", "b", "c", "d"].repeat(3)] {
            let (cluster, rng) = (Cluster::new(&racks), &mut Rng::new(0));
            for (led, size) in (4..17).flat_map(|led| [1, 12, 12 * led].map(|size| (led, size))) {
                let (mut placer, count) = (Placer::new(&cluster.image), i32::try_from(size).unwrap());
                let all =
                    Vec::from_iter((0..12 * led / size).flat_map(|_| placer.place(count, 3, true, None, rng).unwrap()));
                assert!(most_and_distinct(all.iter().map(|it| &it[..2])).0 * 4 <= led, "{racks:?} {led} {size}");
                assert_eq!(most_and_distinct(all.iter().flatten()), (3 * led, 12));
                let (_, pairs) = most_and_distinct(all.iter().flat_map(|it| [(it[0], it[1]), (it[0], it[2])]));
                assert!(pairs <= 12 * PEERS);
                let spanned = |it: &Vec<NodeId>| most_and_distinct(it.iter().map(|node| rack(&cluster.image, *node))).1;
                assert!(all.iter().all(|it| spanned(it) == placer.racks.min(3)));
            }
        }
    }

    #[test]
    fn unsound_brokers_get_new_replicas_only_if_others_are_too_few() {
        let mut cluster = Cluster::new(&[""; 4]);
        cluster.degrade(1);
        cluster.maintain(2);
        let (image, rng) = (&cluster.image, &mut Rng::new(0));
        let mut place = |factor| Placer::new(image).place(8, factor, true, None, rng).expect("all four run");
        assert!(place(2).iter().flatten().all(|node| node.0 > 2));
        assert!(place(4).iter().all(|replicas| replicas.len() == 4 && replicas[0].0 > 2));
        let created = |ids: &[i32]| {
            let partition = new_partition(image, ids.iter().copied().map(NodeId).collect(), None).expect("they run");
            (partition.leader.map(|node| node.0), Vec::from_iter(partition.isr.iter().map(|node| node.0)))
        };
        assert_eq!(created(&[1, 2, 3]), (Some(3), vec![2, 3]));
        assert_eq!(created(&[1, 2]), (Some(2), vec![1, 2]));
    }
}
