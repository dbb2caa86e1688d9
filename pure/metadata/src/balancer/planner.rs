//! Plans moves. A plan changes one replica of a partition at most, and the next plan continues.
//!
//! Under constant load the moves end: each one restores a replica, adds a rack or the leader rack, relieves a disk that no
//! move refills, lowers the sum of the brokers' squared deviations from the mean, or evens out a topic without giving cause
//! for another move.
//!
//! - Healing begins with the partitions that have the fewest copies, then the internal topics, then the smallest. It
//!   puts the replica count before racks, and restores the spread five minutes after a rack is back.
//! - A disk above `vltava.balancing.disk.percent.max` sheds replicas, in sync or not, until it is 5 points below that.
//!   That waits only during maintenance or a mass failure, and for two minutes after a restart or a move.
//! - Other balancing waits while a broker with replicas is down, while a node is degraded or in maintenance, for five
//!   minutes after a restart, and for two after a move.
//! - A replica moves for its topic's sake if its broker has at least two more of that topic than another.
//! - No move reduces a partition's racks. None goes to a node that is in maintenance, or degraded by more than a wrong
//!   clock.

use super::layout::{BYTES, Layout, Origin, Step, TRAFFIC, Transfer, Weight};
use super::{
    Absent, Leaders, Load, Mode, Move, Planned, Policy, Reason, Reorder, Successors, next_directory_move, started,
    topics,
};
use crate::config::{Resource, ResourceKind};
use crate::cordon::is_cordoned;
use crate::{Image, Partition, names};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{NodeId, TopicPartition};

/// More brokers than this, or a larger share of them, suggest an outage that copying would make worse.
const FAILED_MAX: usize = 10;
const FAILED_PERCENT_MAX: usize = 40;
/// Balancing begins at this deviation from the mean, and ends at half of it.
const DEVIATION_PERCENT_MAX: i128 = 10;
/// The tolerance for traffic is that for bytes, spread over this many seconds.
const TOLERANCE_SECONDS: i128 = 1024;
pub(super) const PLANNED_MAX: usize = 20_000;
const REORDERED_MAX: usize = 1_000;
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
    pub has_settled_sizes: bool,
    /// Also its rates, which take longer after a restart.
    pub is_settled: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The most urgent first.
    pub moves: Vec<Planned>,
    pub reorders: Vec<Reorder>,
    /// The partitions with two replicas in one rack, although a rack without any has room.
    pub crowded: Vec<TopicPartition>,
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
        let is_crowded = |at: &usize| {
            (!layout.items[*at].is_pinned || layout.has_lost_rack(*at)) && rack_move(&layout, *at).is_some()
        };
        plan.crowded = (0..origins.len()).filter(is_crowded).map(|at| origins[at].0).collect();
        self.evacuate(&mut layout, &origins, &mut plan);
        let Policy { healing, balancing, .. } = self.policy;
        // An advised move must not take the place of one that would start.
        let heals_racks = healing == Mode::On || healing == Mode::Advise && balancing != Mode::On;
        let may_copy = !plan.is_mass_failure && self.image.nodes_in_maintenance().next().is_none();
        if heals_racks && self.is_settled && may_copy {
            spread_racks(&mut layout, Reason::RackHealing);
        }
        let is_sound = self.image.alive_brokers().all(|it| self.image.replicates_well(it.id));
        let is_calm = may_copy && is_sound && plan.absent.is_empty() && layout.items.iter().all(|item| !item.is_moving);
        if balancing != Mode::Off && self.has_settled_sizes && may_copy {
            self.shed(&mut layout, &origins, &mut plan);
        }
        if balancing != Mode::Off && self.is_settled && is_calm {
            balance(&mut layout, self.policy.tolerance_bytes);
            if layout.moves.is_empty() {
                plan.reorders = reorders(&layout, &origins);
            }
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

    /// Moves the replicas of decommissioned brokers and of those that are gone. The partitions with the fewest copies come
    /// first, and among those the internal topics.
    fn evacuate(&self, layout: &mut Layout<'_>, origins: &[Origin<'_>], plan: &mut Plan) {
        let heals = self.policy.healing != Mode::Off && !plan.is_mass_failure;
        let reason = |state: &Partition, node: NodeId| match absence(&self.image, state, node) {
            _ if self.policy.decommissioned.contains(&node) => Some(Reason::Decommission),
            _ if self.image.maintenance(node).is_some() => None,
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
                    let urgency = (self.policy.mode(reason) != Mode::On, self.urgency(item.topic, state, reason));
                    leaving.push((urgency, Reverse(item.weight[BYTES]), at, *node, reason));
                } else if !own_moves.contains(&partition)
                    && let Some(obstacle) = self.holds_up_reassignment(item.topic, state)
                {
                    stuck.entry((*node, obstacle)).or_default().push(partition);
                }
            }
        }
        // The largest choose their brokers first, which packs the disks best.
        leaving.sort_unstable();
        for (_, _, at, from, reason) in leaving {
            if layout.items[at].is_moving || layout.moves.len() >= PLANNED_MAX {
                continue;
            }
            let (partition, state) = origins[at];
            let to = self.check_source(state, from, reason);
            match to.and_then(|()| replacement(layout, at, from, self.policy.tolerance_bytes)) {
                Ok(to) => layout.apply(at, Transfer { from, to }, reason),
                Err(obstacle) => stuck.entry((from, obstacle)).or_default().push(partition),
            }
        }
        // The smallest start first, which restores the most partitions in a given time.
        let Layout { items, moves, .. } = layout;
        moves.sort_by_cached_key(|it| {
            (self.urgency(items[it.at].topic, origins[it.at].1, it.reason), items[it.at].weight)
        });
        plan.obstacles
            .extend(stuck.into_iter().map(|((node, obstacle), partitions)| self.describe(node, obstacle, &partitions)));
    }

    /// A reassignment may well finish without a target that is down: while it still copies to a running broker, or if it only
    /// waits for its final scrub.
    fn holds_up_reassignment(&self, topic: &str, state: &Partition) -> Option<Obstacle> {
        // The metadata lacks a static `min.insync.replicas`, which is possible only without eligible leader replicas.
        let resources = [Resource::topic(topic), Resource::new(ResourceKind::Broker, "")];
        let stored = resources.iter().find_map(|it| self.image.overrides(it)?.get("min.insync.replicas")?.parse().ok());
        let mut awaited = state.target_replicas().filter(|node| !state.isr.contains(node)).peekable();
        let is_stuck = awaited.peek().is_some()
            && awaited.all(|node| absence(&self.image, state, node).is_some())
            && (!state.is_ready_to_complete() || state.needs_any_of(&state.removing_replicas, stored.unwrap_or(2)));
        state.leader.map_or(Some(Obstacle::Leaderless), |_| is_stuck.then_some(Obstacle::Reassigned))
    }

    /// Lower is more urgent. Moving a replica that is in sync adds no copy, so it comes last.
    fn urgency(&self, topic: &str, state: &Partition, reason: Reason) -> (usize, bool, Reason) {
        let copies = state.isr.iter().filter(|node| absence(&self.image, state, **node).is_none()).count();
        (if copies < state.replicas.len() { copies } else { usize::MAX }, !names::is_internal(topic), reason)
    }

    fn check_source(&self, state: &Partition, from: NodeId, reason: Reason) -> Result<(), Obstacle> {
        let is_maintained = self.image.broker(from).is_some_and(|it| is_cordoned(&self.image, it));
        if reason == Reason::Healing && is_maintained {
            return Err(Obstacle::Maintenance);
        }
        state.leader.map(drop).ok_or(Obstacle::Leaderless)
    }

    fn describe(&self, node: NodeId, obstacle: Obstacle, partitions: &[TopicPartition]) -> String {
        let names = titles(&self.image, partitions, NAMED_MAX);
        let why = match obstacle {
            Obstacle::Maintenance => {
                "the broker is cordoned, which counts as maintenance. Start and uncordon it, or decommission it"
            }
            Obstacle::Leaderless => {
                "there is no leader to copy from. Start a broker that has a replica, or see `vltava broker decommission --accept-loss`"
            }
            Obstacle::Reassigned => {
                "your reassignment is in progress. If it waits for an offline replica, replace it with `vltava topic set-replicas`, or run `vltava cluster moves --cancel`"
            }
            Obstacle::NoBroker => {
                "every other running broker has a replica, or is cordoned, degraded or in maintenance. Add a broker"
            }
            Obstacle::NoSpace => "no other broker has enough disk space. Add a broker or free some",
        };
        format!("cannot move {names} off broker {node}: {why}")
    }

    /// Relieves the disks above the limit, unless their broker moves a replica to another of its own. A full disk takes its
    /// replicas out of sync, so a partition only needs a leader to copy from.
    fn shed(&self, layout: &mut Layout<'_>, origins: &[Origin<'_>], plan: &mut Plan) {
        let policy = &self.policy;
        for (from, load) in &self.loads {
            let local_move = next_directory_move(&self.image, policy, load);
            let relieved = local_move.and_then(|(partition, _)| load.replicas.get(&partition)).map(|it| it.directory);
            for (index, directory) in load.directories.iter().enumerate() {
                let excess = -directory.room(policy.shed_percent());
                if directory.room(policy.disk_percent_max) >= 0 || relieved == Some(index) {
                    continue;
                }
                // A replica that could not be opened is not reported.
                let is_there = |at: &usize| match load.replicas.get(&origins[*at].0) {
                    Some(replica) => replica.directory == index,
                    None => load.directories.len() == 1 && origins[*at].1.replicas.contains(from),
                };
                let own: Vec<usize> = (0..origins.len()).filter(is_there).collect();
                let planned = layout.moves.iter().filter(|it| it.from == *from).map(|it| it.at).filter(is_there);
                let running = own.iter().copied().filter(|at| origins[*at].1.removing_replicas.contains(from));
                let mut shed: i128 = planned.chain(running).map(|at| layout.items[at].weight[BYTES]).sum();
                let mut left = by_weight(layout, own.into_iter().filter(|at| origins[*at].1.leader.is_some()), BYTES);
                while shed < excess && layout.moves.len() < PLANNED_MAX {
                    let Some((bytes, at)) = nearest(&left, excess - shed).next() else { break };
                    left.remove(&(bytes, at));
                    if let Some(to) = lightest(layout, at, *from, |_| true) {
                        layout.apply(at, Transfer { from: *from, to }, Reason::FullDisk);
                        shed += bytes;
                    }
                }
                if shed == 0 && policy.balancing == Mode::On {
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

/// The least loaded broker, in another rack if there is one, and in the leader rack if no other replica is there.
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
        let lacks_leader_rack = !layout.has_leader_rack_after(at, Transfer { from, to: **id });
        // Empty replicas count a little, so that they are spread too.
        (shares_rack, item.weight[BYTES] > it.room, lacks_leader_rack, it.weight[BYTES] + it.count * replica_bytes)
    });
    best.map(|(id, _)| *id).ok_or(Obstacle::NoSpace)
}

/// Each goal waits until the moves of those before it are done, because a partition moves only once in a plan.
pub(super) fn balance(layout: &mut Layout<'_>, tolerance_bytes: u64) {
    spread_racks(layout, Reason::Racks);
    if layout.moves.is_empty() {
        topics::spread(layout, tolerance_bytes);
    }
    if layout.moves.is_empty() {
        even_out(layout, tolerance_bytes);
    }
}

fn reorders(layout: &Layout<'_>, origins: &[Origin<'_>]) -> Vec<Reorder> {
    let mut leaders = Leaders::new(layout.members.keys().copied());
    for (at, item) in layout.items.iter().enumerate() {
        match layout.has_leader_rack(at) {
            true => leaders.skip(),
            false => leaders.add(item.topic, &item.replicas, item.is_in_sync && !item.is_pinned),
        }
    }
    let reorder = |at: usize, first, second| {
        let (partition, state) = origins[at];
        Reorder { partition, replicas: state.replicas.clone(), first, second }
    };
    let leaders = leaders.even_out(None, REORDERED_MAX);
    if !leaders.is_empty() {
        return leaders.into_iter().map(|(at, first)| reorder(at, first, None)).collect();
    }
    let mut successors = Successors::new(layout.members.keys().copied());
    for (at, item) in layout.items.iter().enumerate().filter(|(at, _)| !layout.has_leader_rack(*at)) {
        successors.add(at, item.topic, &item.replicas, item.is_in_sync && !item.is_pinned);
    }
    successors
        .even_out(REORDERED_MAX)
        .into_iter()
        .map(|(at, [first, second])| reorder(at, first, Some(second)))
        .collect()
}

fn even_out(layout: &mut Layout<'_>, tolerance_bytes: u64) {
    let Some((nodes, bytes)) = Goal::of_bytes(layout, tolerance_bytes) else { return };
    for goal in bytes.with_traffic() {
        if goal.is_missed(layout, &nodes) {
            goal.pursue(layout, nodes.clone());
        }
    }
}

/// The broker or log directory whose failure keeps a replica offline. One that is offline for damage is left to its repair, because
/// it may have records that the others lack.
#[must_use]
pub fn absence(image: &Image, state: &Partition, node: NodeId) -> Option<Absent> {
    let Some(broker) = image.broker(node).filter(|it| it.is_alive()) else { return Some(Absent::Broker(node)) };
    let failed = state.directory(node).filter(|id| !broker.is_online(*id) && !image.is_lost(*id));
    failed.map(|id| Absent::Directory(node, id))
}

/// Healing takes the partitions that have lost a rack, and balancing all that are not pinned. Both restore leader racks.
fn spread_racks(layout: &mut Layout<'_>, reason: Reason) {
    for at in 0..layout.items.len() {
        let item = &layout.items[at];
        let is_wanted = if reason == Reason::RackHealing { layout.has_lost_rack(at) } else { !item.is_pinned };
        if item.is_in_sync
            && layout.moves.len() < PLANNED_MAX
            && let Some(transfer) = leader_rack_move(layout, at).or_else(|| is_wanted.then(|| rack_move(layout, at))?)
        {
            layout.apply(at, transfer, reason);
        }
    }
}

/// Into the leader rack, if it has no replica: from a rack that has several, or else from the fullest broker.
fn leader_rack_move(layout: &Layout<'_>, at: usize) -> Option<Transfer> {
    let item = &layout.items[at];
    if item.leader_rack.is_none() || item.is_pinned || layout.has_leader_rack(at) {
        return None;
    }
    let count = |node: &NodeId| layout.members.get(node).map_or(i128::MAX, |member| member.count);
    let from = item.replicas.iter().copied().max_by_key(|node| (layout.other_racks(at, *node).len(), count(node)))?;
    Some(Transfer { from, to: lightest(layout, at, from, |to| layout.is_in_leader_rack(at, to))? })
}

/// From the fullest broker whose replica shares its rack with another, into a rack that has none.
fn rack_move(layout: &Layout<'_>, at: usize) -> Option<Transfer> {
    let replicas = &layout.items[at].replicas;
    let shares_rack = |node: &NodeId| {
        layout.rack(*node).is_some_and(|rack| replicas.iter().filter(|it| layout.rack(**it) == Some(rack)).count() > 1)
    };
    let count = |node: &NodeId| layout.members.get(node).map_or(i128::MAX, |member| member.count);
    let from = replicas.iter().copied().filter(shares_rack).max_by_key(count)?;
    let racks = layout.other_racks(at, from);
    Some(Transfer { from, to: lightest(layout, at, from, |to| layout.rack(to).is_some_and(|it| !racks.contains(it)))? })
}

/// The least loaded of the wanted brokers that can take the replica.
fn lightest(layout: &Layout<'_>, at: usize, from: NodeId, is_wanted: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let fitting =
        layout.members.iter().filter(|(to, _)| is_wanted(**to) && layout.fits(at, Transfer { from, to: **to }));
    fitting.min_by_key(|(_, it)| (it.weight[BYTES], it.count)).map(|(to, _)| *to)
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
    pub fn tolerates(&self, layout: &Layout<'_>, at: usize, Transfer { from, to }: Transfer) -> bool {
        let (moved, limit) = (layout.items[at].weight[self.dimension], self.band[self.dimension] / 2);
        moved == 0 || self.deviation(layout, from) - moved >= -limit && self.deviation(layout, to) + moved <= limit
    }

    /// The first dimension in which a broker is too far from the mean, if any.
    pub fn imbalance(&self, layout: &Layout<'_>, nodes: &[NodeId]) -> Option<Reason> {
        self.with_traffic().into_iter().find(|goal| goal.is_missed(layout, nodes)).map(|goal| goal.reason)
    }

    /// Whether in each dimension the move is tolerated, or leaves the two brokers no further apart.
    pub fn keeps_balance(&self, layout: &Layout<'_>, at: usize, transfer: Transfer) -> bool {
        self.with_traffic().iter().all(|goal| {
            let gap = goal.deviation(layout, transfer.from) - goal.deviation(layout, transfer.to);
            layout.items[at].weight[goal.dimension] <= gap || goal.tolerates(layout, at, transfer)
        })
    }

    fn with_traffic(self) -> [Goal; 2] {
        [self, Goal { dimension: TRAFFIC, reason: Reason::Traffic, ..self }]
    }

    fn is_missed(&self, layout: &Layout<'_>, nodes: &[NodeId]) -> bool {
        nodes.iter().any(|node| self.deviation(layout, *node).abs() > self.band[self.dimension])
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
                while let Some(next) = self.choose(layout, &left, Transfer { from, to: *to }) {
                    left.remove(&next);
                    layout.apply(next.1, Transfer { from, to: *to }, self.reason);
                }
            }
        }
    }

    fn choose(&self, layout: &Layout<'_>, left: &Candidates, transfer: Transfer) -> Option<(i128, usize)> {
        let (excess, lack) = (self.deviation(layout, transfer.from), -self.deviation(layout, transfer.to));
        if excess.min(lack) <= 0
            || excess.max(lack) <= self.band[self.dimension] / 2
            || layout.moves.len() >= PLANNED_MAX
        {
            return None;
        }
        nearest(left, excess.min(lack))
            .find(|(_, at)| self.improves(layout, *at, transfer) && layout.may_balance(*at, transfer))
    }

    /// Whether the move lowers the sum of the squared deviations in both dimensions, each measured in its band.
    pub fn improves(&self, layout: &Layout<'_>, at: usize, Transfer { from, to }: Transfer) -> bool {
        let gain = |it: usize| {
            let (moved, band) = (layout.items[at].weight[it] as f64, self.band[it] as f64);
            let gap = (layout.members[&from].weight[it] - layout.members[&to].weight[it]) as f64;
            // The margin keeps small changes of the load from moving a replica back.
            moved * (gap - 1.25 * moved) / (band * band)
        };
        gain(BYTES) + gain(TRAFFIC) > 0.0
    }
}
