//! Rack-aware replica placement for new partitions.

use crate::Refused;
use crate::api_error::refuse;
use crate::cordon::is_cordoned;
use crate::image::{Broker, Image, Partition};
use std::collections::{BTreeMap, BTreeSet};
use types::{LeaderEpoch, NodeId, Rng, Text, Uuid};

/// Places the new partitions of one request, so that each topic accounts for those before it.
pub(crate) struct Placer<'a> {
    image: &'a Image,
    /// The brokers that can take replicas, each list with alternating racks.
    unfenced: Vec<NodeId>,
    fenced: Vec<NodeId>,
    /// The number of racks among `unfenced`.
    racks: usize,
    /// How many partitions each of `unfenced` leads.
    leaderships: Vec<usize>,
}

impl<'a> Placer<'a> {
    pub fn new(image: &'a Image) -> Placer<'a> {
        let unfenced = alternate_racks(image.brokers().filter(|broker| is_usable(image, broker) && !broker.fenced));
        let fenced = alternate_racks(image.brokers().filter(|broker| is_usable(image, broker) && broker.fenced));
        let racks = unfenced.iter().map(|node| rack(image, *node)).collect::<BTreeSet<_>>().len();
        let leaderships = unfenced.iter().map(|node| image.leaderships(*node)).collect();
        Placer { image, unfenced, fenced, racks, leaderships }
    }

    /// Assigns the replicas of `count` partitions. Leaders are assigned round-robin over the unfenced brokers, starting
    /// at one with the fewest leaderships, and a partition's replicas span as many racks as possible. If there are too
    /// few unfenced brokers, fenced ones are used, unless `living_only` is set.
    pub fn place(
        &mut self,
        count: i32,
        replication_factor: i16,
        living_only: bool,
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
        let (wanted, unfenced) = (usize::try_from(replication_factor).unwrap_or(0), self.unfenced.len());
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
        let start = start(&self.leaderships, rng);
        let leaders = start..start + usize::try_from(count).unwrap_or(0);
        leaders.clone().for_each(|leader| self.leaderships[leader % unfenced] += 1);
        Ok(leaders.map(|leader| replicas(self, leader, wanted)).collect())
    }
}

/// Whether a broker may be given replicas, regardless of fencing.
pub(crate) fn is_usable(image: &Image, broker: &Broker) -> bool {
    !broker.in_controlled_shutdown && !is_cordoned(image, broker)
}

/// The index of a random broker among those with the fewest leaderships.
fn start(leaderships: &[usize], rng: &mut Rng) -> usize {
    let least = leaderships.iter().copied().min().unwrap_or(0);
    let candidates: Vec<usize> = (0..leaderships.len()).filter(|position| leaderships[*position] == least).collect();
    let chosen = usize::try_from(rng.below(candidates.len() as u64)).expect("below a length");
    candidates.get(chosen).copied().unwrap_or(0)
}

/// The replicas of one partition: its leader, then the brokers after it, least used racks first. Each round of leaders
/// rotates the followers by one, so that a failed broker's leaderships spread over all others.
fn replicas(placer: &Placer<'_>, leader: usize, wanted: usize) -> Vec<NodeId> {
    let Placer { image, unfenced, fenced, racks, .. } = placer;
    let first = leader % unfenced.len();
    let mut chosen = vec![unfenced[first]];
    let mut used: BTreeMap<Option<&Text>, usize> = BTreeMap::from([(rack(image, unfenced[first]), 1)]);
    while chosen.len() < wanted {
        let is_free = |node: &NodeId| !chosen.contains(node);
        let load = |node: &NodeId| used.get(&rack(image, *node)).copied().unwrap_or(0);
        let others = unfenced[first..].iter().chain(&unfenced[..first]).copied().filter(is_free);
        // Stopping at the first broker in a least used rack keeps the cost independent of the cluster's size.
        let least = if used.len() < *racks { 0 } else { used.values().copied().min().unwrap_or(0) };
        let best = others.clone().find(|node| load(node) == least).or_else(|| others.min_by_key(load));
        let Some(best) = best.or_else(|| fenced.iter().copied().filter(is_free).min_by_key(load)) else { break };
        *used.entry(rack(image, best)).or_insert(0) += 1;
        chosen.push(best);
    }
    if let Some(followers) = chosen.get_mut(1..).filter(|followers| !followers.is_empty()) {
        let turn = (leader / unfenced.len()) % followers.len();
        followers.rotate_left(turn);
    }
    chosen
}

fn rack(image: &Image, node: NodeId) -> Option<&Text> {
    image.broker(node)?.rack.as_ref()
}

fn alternate_racks<'a>(brokers: impl Iterator<Item = &'a Broker>) -> Vec<NodeId> {
    let mut racks: BTreeMap<Option<&Text>, Vec<NodeId>> = BTreeMap::new();
    for broker in brokers {
        racks.entry(broker.rack.as_ref()).or_default().push(broker.id);
    }
    let rounds = racks.values().map(Vec::len).max().unwrap_or(0);
    (0..rounds).flat_map(|round| racks.values().filter_map(move |rack| rack.get(round).copied())).collect()
}

/// A new partition whose ISR is its active replicas, led by the first of them. `None` if none is active.
pub(crate) fn new_partition(image: &Image, replicas: Vec<NodeId>) -> Option<Partition> {
    let is_alive = |id: &NodeId| image.broker(*id).is_some_and(Broker::is_alive);
    let isr: Vec<NodeId> = replicas.iter().copied().filter(is_alive).collect();
    let leader = Some(*isr.first()?);
    Some(Partition {
        directories: replicas.iter().map(|id| only_directory(image.broker(*id))).collect(),
        replicas,
        isr,
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        eligible_leader_replicas: Vec::new(),
        last_known_elr: Vec::new(),
        leader,
        recovering: false,
        unclean_epoch: LeaderEpoch::NONE,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: 0,
    })
}

/// The directory of a new replica, which is known in advance only if its broker has a single one.
pub(crate) fn only_directory(broker: Option<&Broker>) -> Uuid {
    match broker.map(|broker| broker.directories.as_slice()) {
        Some([only]) => *only,
        _ => Uuid::ZERO,
    }
}
