//! Plans moves. A plan changes one replica of a partition at most, and the next plan continues.
//!
//! Under constant load the moves end: each one restores a replica, adds a rack, relieves a disk that no move refills, or lowers
//! the sum of the brokers' squared deviations from the mean.

use super::layout::{BYTES, Layout, Origin, Step, TRAFFIC, Weight};
use super::{Absent, Load, Mode, Move, Planned, Policy, Reason, next_directory_move, started};
use crate::cordon::is_cordoned;
use crate::{Image, Partition};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{NodeId, Text, TopicPartition};

/// More brokers than this, or a larger share of them, suggest an outage that copying would make worse.
const FAILED_MAX: usize = 10;
const FAILED_PERCENT_MAX: usize = 40;
/// Balancing begins at this deviation from the mean, and ends at half of it.
const DEVIATION_PERCENT_MAX: i128 = 10;
/// The tolerance for traffic is that for bytes, spread over this many seconds.
const TOLERANCE_SECONDS: i128 = 1024;
const PLANNED_MAX: usize = 20_000;
/// How many replicas are tried on each side of the ideal size.
const TRIED_MAX: usize = 64;
const NAMED_MAX: usize = 3;

/// The input of a plan.
#[derive(Clone, Debug)]
pub struct Situation {
    pub image: Arc<Image>,
    pub policy: Policy,
    pub loads: BTreeMap<NodeId, Arc<Load>>,
    /// What has been absent for `Policy::healing_delay_ms`.
    pub gone: BTreeSet<Absent>,
    /// Every running broker has reported its load, well after the last restart and the last move.
    pub is_settled: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Plan {
    pub moves: Vec<Planned>,
    /// The brokers and directories that have replicas and are down.
    pub absent: BTreeSet<Absent>,
    /// The decommissioned brokers that have no replicas.
    pub drained: BTreeSet<NodeId>,
    pub is_mass_failure: bool,
    /// Why replicas that need a new broker do not get one.
    pub obstacles: Vec<String>,
}

/// Why a replica stays where it is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    Maintenance,
    Leaderless,
    Reassigned,
    NoBroker,
    NoSpace,
}

impl Situation {
    /// Its time grows with the number of partitions, so run it in a job.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let (mut layout, origins) = Layout::new(self);
        let mut plan = self.survey(&origins);
        self.evacuate(&mut layout, &origins, &mut plan);
        let is_calm = plan.absent.is_empty() && layout.items.iter().all(|item| !item.is_moving);
        if is_calm && self.is_settled && self.policy.balancing != Mode::Off {
            self.shed(&mut layout, &origins, &mut plan);
            spread_racks(&mut layout);
            even_out(&mut layout, self.policy.tolerance_bytes);
        }
        let planned = |&Step { at, from, to, reason }: &Step| {
            let (partition, state) = origins[at];
            let [bytes, bytes_per_second] = layout.items[at].weight.map(|it| u64::try_from(it).unwrap_or(u64::MAX));
            let step = Move { partition, from, to, reason, bytes, bytes_per_second };
            Planned { step, replicas: state.replicas.clone() }
        };
        Plan { moves: layout.moves.iter().map(planned).collect(), ..plan }
    }

    fn survey(&self, origins: &[Origin<'_>]) -> Plan {
        let mut plan = Plan { drained: self.policy.decommissioned.clone(), ..Plan::default() };
        for (_, state) in origins {
            for node in &state.replicas {
                plan.drained.remove(node);
                plan.absent.extend(absence(&self.image, state, *node));
            }
        }
        let is_failure = |it: &&Absent| matches!(it, Absent::Broker(id) if !self.policy.decommissioned.contains(id));
        let failed = plan.absent.iter().filter(is_failure).count();
        let all = failed + self.image.alive_brokers().count();
        plan.is_mass_failure = failed > FAILED_MAX || failed * 100 > all * FAILED_PERCENT_MAX;
        if plan.is_mass_failure
            && self.policy.healing != Mode::Off
            && plan.absent.iter().any(|it| self.gone.contains(it))
        {
            plan.obstacles.push(format!("healing is suspended, because {failed} of {all} brokers are down"));
        }
        plan
    }

    /// Moves the replicas of decommissioned brokers and of those that are gone, the largest first.
    fn evacuate(&self, layout: &mut Layout<'_>, origins: &[Origin<'_>], plan: &mut Plan) {
        let heals = self.policy.healing != Mode::Off && !plan.is_mass_failure;
        let reason = |state: &Partition, node: NodeId| match absence(&self.image, state, node) {
            _ if self.policy.decommissioned.contains(&node) => Some(Reason::Decommission),
            absent => absent.filter(|it| heals && self.gone.contains(it)).map(|_| Reason::Healing),
        };
        let own_moves: BTreeSet<_> = started::running(&self.image).iter().map(|step| step.partition).collect();
        let mut stuck: BTreeMap<(NodeId, Obstacle), Vec<TopicPartition>> = BTreeMap::new();
        let mut leaving = Vec::new();
        for (at, (item, &(partition, state))) in layout.items.iter().zip(origins).enumerate() {
            for node in item.replicas.iter() {
                let Some(reason) = reason(state, *node) else { continue };
                if !item.is_moving {
                    // An advised move must not take the place of one that would start.
                    leaving.push((
                        self.policy.mode(reason) != Mode::On,
                        reason,
                        Reverse(item.weight[BYTES]),
                        at,
                        *node,
                    ));
                } else if !own_moves.contains(&partition)
                    && !state.removing_replicas.contains(node)
                    && absence(&self.image, state, *node).is_some()
                {
                    stuck.entry((*node, Obstacle::Reassigned)).or_default().push(partition);
                }
            }
        }
        leaving.sort_unstable();
        for (_, reason, _, at, from) in leaving {
            if layout.items[at].is_moving || layout.moves.len() >= PLANNED_MAX {
                continue;
            }
            let (partition, state) = origins[at];
            let to = self.check_source(state, from, reason);
            match to.and_then(|()| replacement(layout, at, from, self.policy.tolerance_bytes)) {
                Ok(to) => layout.apply(at, (from, to), reason),
                Err(obstacle) => stuck.entry((from, obstacle)).or_default().push(partition),
            }
        }
        plan.obstacles.extend(stuck.into_iter().map(|(why, partitions)| self.describe(why, &partitions)));
    }

    fn check_source(&self, state: &Partition, from: NodeId, reason: Reason) -> Result<(), Obstacle> {
        let is_maintained = self.image.broker(from).is_some_and(|it| is_cordoned(&self.image, it));
        if reason == Reason::Healing && is_maintained {
            return Err(Obstacle::Maintenance);
        }
        state.leader.map(drop).ok_or(Obstacle::Leaderless)
    }

    fn describe(&self, (node, obstacle): (NodeId, Obstacle), partitions: &[TopicPartition]) -> String {
        let names = titles(&self.image, partitions, NAMED_MAX);
        let why = match obstacle {
            Obstacle::Maintenance => {
                "the broker is cordoned, which counts as maintenance. Start and uncordon it, or decommission it"
            }
            Obstacle::Leaderless => {
                "there is no leader to copy from. Start a broker that has a replica, or see `vltava broker decommission --accept-loss`"
            }
            Obstacle::Reassigned => {
                "your reassignment is in progress. If it waits for that broker, replace it, or run `vltava cluster moves --cancel`"
            }
            Obstacle::NoBroker => "every other running broker has a replica or is cordoned. Add a broker",
            Obstacle::NoSpace => "no other broker has enough disk space. Add a broker or free some",
        };
        format!("cannot move {names} off broker {node}: {why}")
    }

    /// Relieves the disks above the limit, unless their broker moves a replica to another of its own.
    fn shed(&self, layout: &mut Layout<'_>, origins: &[Origin<'_>], plan: &mut Plan) {
        let policy = &self.policy;
        for (from, load) in &self.loads {
            let Some(own) = layout.members.get(from).map(|member| member.items.clone()) else { continue };
            let local_move = next_directory_move(&self.image, policy, load);
            let relieved = local_move.and_then(|(partition, _)| load.replicas.get(&partition)).map(|it| it.directory);
            for (index, directory) in load.directories.iter().enumerate() {
                let mut excess = -directory.room(policy.shed_percent());
                if directory.room(policy.disk_percent_max) >= 0 || relieved == Some(index) {
                    continue;
                }
                let planned = layout.moves.len();
                let is_there = |at: &usize| load.replicas.get(&origins[*at].0).is_some_and(|it| it.directory == index);
                let mut left = by_weight(layout, own.iter().copied().filter(is_there), BYTES);
                while excess > 0 {
                    let Some(next) = nearest(&left, excess).next() else { break };
                    left.remove(&next);
                    if move_to_lightest(layout, next.1, *from, Reason::FullDisk, |_| true) {
                        excess -= next.0;
                    }
                }
                if layout.moves.len() == planned && policy.balancing == Mode::On {
                    plan.obstacles.push(format!(
                        "a disk of broker {from} is over {} % full, and none of its replicas can move. Add a broker or free some space",
                        policy.disk_percent_max
                    ));
                }
            }
        }
    }
}

/// The first `named_max` of these partitions by name, and how many more there are.
#[must_use]
pub fn titles(image: &Image, partitions: &[TopicPartition], named_max: usize) -> String {
    let title = |it: &TopicPartition| {
        let topic = image.topic(it.topic).map_or_else(|| it.topic.to_string(), |topic| topic.name.to_string());
        format!("{topic}-{}", it.partition)
    };
    let names = partitions.iter().take(named_max).map(title).collect::<Vec<_>>().join(", ");
    match partitions.len().saturating_sub(named_max) {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

/// The size that counts as much as having a replica at all.
pub(super) fn replica_bytes(tolerance_bytes: u64) -> i128 {
    i128::from(tolerance_bytes / 1024) + 1
}

/// The least loaded broker, in another rack if there is one.
pub(super) fn replacement(
    layout: &Layout<'_>,
    at: usize,
    from: NodeId,
    tolerance_bytes: u64,
) -> Result<NodeId, Obstacle> {
    let item = &layout.items[at];
    let mut others = layout.members.iter().filter(|(id, _)| !item.replicas.contains(id)).peekable();
    others.peek().ok_or(Obstacle::NoBroker)?;
    let (racks, replica_bytes) = (layout.other_racks(at, from), replica_bytes(tolerance_bytes));
    let best = others.filter(|(_, it)| item.weight[BYTES] <= it.healing_room).min_by_key(|(id, it)| {
        let shares_rack = layout.rack(**id).is_some_and(|rack| racks.contains(rack));
        // Empty replicas count a little, so that they are spread too.
        (shares_rack, item.weight[BYTES] > it.room, it.weight[BYTES] + it.count * replica_bytes)
    });
    best.map(|(id, _)| *id).ok_or(Obstacle::NoSpace)
}

pub(super) fn even_out(layout: &mut Layout<'_>, tolerance_bytes: u64) {
    let Some((nodes, bytes)) = Goal::of_bytes(layout, tolerance_bytes) else { return };
    for goal in [bytes, Goal { dimension: TRAFFIC, reason: Reason::Traffic, ..bytes }] {
        if nodes.iter().any(|node| goal.deviation(layout, *node).abs() > goal.band[goal.dimension]) {
            goal.pursue(layout, nodes.clone());
        }
    }
}

/// A replica that is offline for damage is left to its repair, because it may have records that the others lack.
fn absence(image: &Image, state: &Partition, node: NodeId) -> Option<Absent> {
    let Some(broker) = image.broker(node).filter(|it| it.is_alive()) else { return Some(Absent::Broker(node)) };
    let failed = state.directory(node).filter(|id| !broker.is_online(*id) && !image.is_lost(*id));
    failed.map(|id| Absent::Directory(node, id))
}

/// Moves a replica that shares its rack with another into a rack that has none.
pub(super) fn spread_racks(layout: &mut Layout<'_>) {
    for at in 0..layout.items.len() {
        let replicas = &layout.items[at].replicas;
        let shares_rack = |node: &&NodeId| {
            layout
                .rack(**node)
                .is_some_and(|rack| replicas.iter().filter(|it| layout.rack(**it) == Some(rack)).count() > 1)
        };
        let Some(&from) = replicas.iter().rev().find(shares_rack) else { continue };
        let racks = layout.other_racks(at, from);
        let is_elsewhere = |rack: Option<&Text>| rack.is_some_and(|it| !racks.contains(it));
        move_to_lightest(layout, at, from, Reason::Racks, is_elsewhere);
    }
}

/// Returns false if no broker in a wanted rack can take it.
fn move_to_lightest(
    layout: &mut Layout<'_>,
    at: usize,
    from: NodeId,
    reason: Reason,
    is_wanted: impl Fn(Option<&Text>) -> bool,
) -> bool {
    if layout.moves.len() >= PLANNED_MAX {
        return false;
    }
    let fitting =
        layout.members.iter().filter(|(to, _)| is_wanted(layout.rack(**to)) && layout.may_balance(at, (from, **to)));
    let to = fitting.min_by_key(|(_, it)| (it.weight[BYTES], it.count)).map(|(to, _)| *to);
    to.into_iter().for_each(|to| layout.apply(at, (from, to), reason));
    to.is_some()
}

fn mean<'a>(layout: &Layout<'_>, nodes: impl Iterator<Item = &'a NodeId> + Clone) -> Option<Weight> {
    let count = i128::try_from(nodes.clone().count()).ok().filter(|count| *count > 0)?;
    Some([BYTES, TRAFFIC].map(|it| nodes.clone().map(|node| layout.members[node].weight[it]).sum::<i128>() / count))
}

/// Items with their weights in one dimension.
type Candidates = BTreeSet<(i128, usize)>;

fn by_weight(layout: &Layout<'_>, items: impl Iterator<Item = usize>, dimension: usize) -> Candidates {
    let movable = items.filter(|at| !layout.items[*at].is_moving && !layout.items[*at].is_pinned);
    movable.map(|at| (layout.items[at].weight[dimension], at)).filter(|(weight, _)| *weight > 0).collect()
}

/// The heaviest that do not exceed `ideal`, and then the lightest that do.
fn nearest(candidates: &Candidates, ideal: i128) -> impl Iterator<Item = (i128, usize)> {
    let (lighter, heavier) = (candidates.range(..(ideal + 1, 0)).rev(), candidates.range((ideal + 1, 0)..));
    lighter.take(TRIED_MAX).chain(heavier.take(TRIED_MAX)).copied()
}

/// Evens out one dimension.
#[derive(Clone, Copy)]
pub(super) struct Goal {
    mean: Weight,
    /// The deviation that counts as an imbalance.
    band: Weight,
    dimension: usize,
    reason: Reason,
}

impl Goal {
    /// Also returns the brokers that take part.
    pub fn of_bytes(layout: &Layout<'_>, tolerance_bytes: u64) -> Option<(Vec<NodeId>, Goal)> {
        let all = mean(layout, layout.members.keys())?;
        // A light broker without room would keep all others above the mean.
        let takes_part = layout.members.iter().filter(|(_, it)| it.room > 0 || it.weight[BYTES] >= all[BYTES]);
        let nodes: Vec<NodeId> = takes_part.map(|(id, _)| *id).collect();
        let (mean, tolerance) = (mean(layout, nodes.iter())?, i128::from(tolerance_bytes));
        let tolerance = [tolerance, tolerance / TOLERANCE_SECONDS];
        let band = [BYTES, TRAFFIC].map(|it| (mean[it] * DEVIATION_PERCENT_MAX / 100).max(tolerance[it]).max(1));
        Some((nodes, Goal { mean, band, dimension: BYTES, reason: Reason::Bytes }))
    }

    /// Whether a move for another purpose takes neither broker further from the mean than balancing leaves it.
    pub fn tolerates(&self, layout: &Layout<'_>, at: usize, (from, to): (NodeId, NodeId)) -> bool {
        let (moved, limit) = (layout.items[at].weight[self.dimension], self.band[self.dimension] / 2);
        moved == 0 || self.deviation(layout, from) - moved >= -limit && self.deviation(layout, to) + moved <= limit
    }

    fn deviation(&self, layout: &Layout<'_>, node: NodeId) -> i128 {
        layout.members[&node].weight[self.dimension] - self.mean[self.dimension]
    }

    /// Moves replicas only from brokers above the mean to brokers below it, so that none is copied in vain.
    fn pursue(&self, layout: &mut Layout<'_>, mut nodes: Vec<NodeId>) {
        nodes.sort_by_key(|node| Reverse(self.deviation(layout, *node)));
        for from in nodes.clone() {
            if self.deviation(layout, from) <= 0 {
                continue;
            }
            let mut left = by_weight(layout, layout.members[&from].items.iter().copied(), self.dimension);
            nodes.sort_by_key(|node| self.deviation(layout, *node));
            for to in &nodes {
                while let Some(next) = self.choose(layout, &left, (from, *to)) {
                    left.remove(&next);
                    layout.apply(next.1, (from, *to), self.reason);
                }
            }
        }
    }

    fn choose(&self, layout: &Layout<'_>, left: &Candidates, pair: (NodeId, NodeId)) -> Option<(i128, usize)> {
        let (excess, lack) = (self.deviation(layout, pair.0), -self.deviation(layout, pair.1));
        if excess.min(lack) <= 0
            || excess.max(lack) <= self.band[self.dimension] / 2
            || layout.moves.len() >= PLANNED_MAX
        {
            return None;
        }
        nearest(left, excess.min(lack))
            .find(|(_, at)| self.improves(layout, *at, pair) && layout.may_balance(*at, pair))
    }

    /// Whether the move lowers the sum of the squared deviations in both dimensions, each measured in its band.
    fn improves(&self, layout: &Layout<'_>, at: usize, (from, to): (NodeId, NodeId)) -> bool {
        let gain = |it: usize| {
            let (moved, band) = (layout.items[at].weight[it] as f64, self.band[it] as f64);
            let gap = (layout.members[&from].weight[it] - layout.members[&to].weight[it]) as f64;
            // The margin keeps small changes of the load from moving a replica back.
            moved * (gap - 1.25 * moved) / (band * band)
        };
        gain(BYTES) + gain(TRAFFIC) > 0.0
    }
}
