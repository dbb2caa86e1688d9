//! The active controller's part in healing, balancing and decommissioning: it times absences, has `metadata::balancer`
//! plan in a job, and starts and logs the moves a few at a time.
//!
//! Nothing here outlives a controller epoch. A new controller times every absence from its own start, and plans again.
//! The healing delay also starts again when a broker returns during a mass failure.
//!
//! At most 50 moves run at a time, and 5 for each broker as their source, target or leader. Small moves, by default of
//! up to 5 MiB, have their own limit: each broker takes part in as many as it can copy in one second, and in at most
//! 100.
//!
//! Each move gets an equal part of `vltava.balancing.bytes.per.second`, plus twice the rate at which its partition is
//! written, so that it catches up. The operator's replication throttles apply as well. A move is planned again if its
//! target is lost or that disk is over 95 % full. The operator's own reassignments are left alone.

mod progress;
mod reporter;
mod voters;

pub(crate) use reporter::Reporter;
pub(crate) use voters::Voters;

use crate::context::Context;
use crate::interface::Level;
use crate::interface::balancer::{LoadReport, PlanView, Remaining};
use crate::interface::job::{Job, JobFor};
use crate::interface::metrics::HealthIssue;
use metadata::Image;
use metadata::balancer::{
    Absent, Load, Mode, Move, Orders, Plan, Policy, Reason, ReplicaLoad, Situation, absence, started,
};
use metadata::condition::Condition;
use metadata::cordon::is_cordoned;
use progress::{Pace, Progress};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Instant, LeaderEpoch, NodeId, Uuid};

pub(crate) const TICK_MS: u64 = 1_000;
/// Within this time, every running node finds a new controller and reports to it.
const WARM_UP_MS: u64 = 8_000;
/// The pause after a change of the voters, in which one tick may plan and the next starts moves, even if that change keeps failing.
const VOTERS_PAUSE_MS: u64 = 2_500;
/// A move that has copied nothing for this long, beyond the time between two reports, needs an operator.
const STALLED_MS: u64 = 300_000;
const SHOWN_MOVES_MAX: usize = 1_000;

/// What the controller is to do next. `Balancer::acted` must follow.
pub(crate) enum Action {
    Move(Orders),
    ChangeVoters(quorum::Call),
}

#[derive(Default)]
pub(crate) struct Balancer {
    pub epoch: LeaderEpoch,
    warm_at: Instant,
    reports: BTreeMap<NodeId, Received>,
    absent_since: BTreeMap<Absent, Instant>,
    /// When a broker last started or stopped.
    restarted_at: Instant,
    /// When a move last ran.
    moved_at: Instant,
    preconditions: Option<Preconditions>,
    planning: Planning,
    /// Without the moves that have started.
    plan: Plan,
    progress: Progress,
    move_obstacle: Option<String>,
    voter_obstacle: Option<String>,
    /// What `started::leaving_voter` is to become.
    leaving_voter: Option<NodeId>,
    /// `None` during a change.
    voters_due_at: Option<Instant>,
    is_acting: bool,
}

/// The latest report of a running broker.
struct Received {
    epoch: i64,
    at: Instant,
    voter_endpoint: Option<quorum::Endpoint>,
    load: Arc<Load>,
}

/// A plan is stale once any of this changes.
#[derive(PartialEq, Eq)]
struct Preconditions {
    policy: Policy,
    /// The running brokers, with their epochs and whether they are cordoned.
    brokers: Vec<(NodeId, i64, bool)>,
    /// Their online log directories.
    directories: Vec<Uuid>,
    /// The running brokers that are not sound, and the nodes in maintenance.
    unsound: BTreeSet<NodeId>,
    gone: BTreeSet<Absent>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Planning {
    /// The plan is stale.
    #[default]
    Needed,
    Running {
        is_stale: bool,
    },
    Done {
        next_at: Instant,
    },
}

/// Why nothing may move, if so.
pub(crate) fn pause(image: &Image, voters: impl IntoIterator<Item = NodeId>) -> Option<&'static str> {
    if !image.kafka_nodes(voters).is_empty() {
        return Some("nothing moves while the cluster has Kafka nodes");
    }
    let format = image.format();
    let is_upgrading = !image.is_native() || image.brokers().any(|it| it.supported_format() > format);
    is_upgrading.then_some("nothing moves until the upgrade is finalized; see `vltava cluster upgrade`")
}

/// The degraded brokers that take no replicas, and the nodes in maintenance.
fn unsound(image: &Image) -> impl Iterator<Item = NodeId> {
    let degraded = image.demoted_nodes().filter(|node| matches!(image.condition(*node), Condition::Degraded(_)));
    degraded.filter(|node| !image.replicates_well(*node)).chain(image.nodes_in_maintenance().map(|(node, _)| node))
}

/// How long sizes and free space take to show a change.
pub(crate) fn settle_ms(context: &Context, policy: &Policy) -> u64 {
    policy.interval_ms.saturating_add(context.settings.unsigned(setting!("log.segment.delete.delay.ms")))
}

/// How long rates take too, once a broker has started.
pub(crate) fn restart_settle_ms(context: &Context, policy: &Policy) -> u64 {
    settle_ms(context, policy).max(policy.interval_ms.saturating_mul(reporter::RATE_INTERVALS))
}

impl Balancer {
    pub fn new(epoch: LeaderEpoch, now: Instant) -> Balancer {
        Balancer {
            epoch,
            warm_at: now.plus_ms(WARM_UP_MS),
            restarted_at: now,
            moved_at: now,
            voters_due_at: Some(now),
            ..Balancer::default()
        }
    }

    pub fn receive(&mut self, context: &Context, LoadReport { broker, epoch, voter_endpoint, load }: LoadReport) {
        if context.image.broker(broker).is_some_and(|registered| registered.epoch == epoch) {
            if let Some(Preconditions { policy, .. }) = &self.preconditions {
                // Its disks may have filled since the plan.
                self.plan.moves.retain(|it| it.step.to != broker || load.has_room_for(&it.step, policy));
            }
            self.reports.insert(broker, Received { epoch, at: context.now.at, voter_endpoint, load: Arc::new(load) });
        }
    }

    /// `voters` is `None` with ZooKeeper. Not to be called during a `pause`.
    pub fn tick(&mut self, context: &mut Context, policy: &Policy, voters: Option<&Voters>) -> Option<Action> {
        let (image, now) = (context.image.clone(), context.now.at);
        self.time_absences(&image, now, voters);
        self.check_preconditions(&image, now, policy);
        let running = started::running(&image);
        if !running.is_empty() || started::has_ended(&image) {
            self.moved_at = now;
        }
        self.check_progress(context, policy, &running);
        if self.is_acting || now < self.warm_at && !image.alive_brokers().all(|it| self.reports.contains_key(&it.id)) {
            return None;
        }
        // While moves run, a new plan has no balancing moves. It has all others again.
        let has_queue = self.queue(policy).any(|step| step.reason.is_balancing());
        match self.planning {
            Planning::Running { .. } => return None,
            Planning::Done { next_at } if now < next_at || has_queue => {}
            Planning::Needed | Planning::Done { .. } => {
                self.start_planning(context, policy);
                return None;
            }
        }
        let action =
            self.change_voters(context, policy, voters).or_else(|| self.next_moves(context, policy, voters, running));
        self.is_acting = action.is_some();
        action
    }

    pub fn acted(&mut self, now: Instant) {
        self.is_acting = false;
        if self.voters_due_at.is_none() {
            self.voters_due_at = Some(now.plus_ms(VOTERS_PAUSE_MS));
        }
    }

    /// The planned moves that are to start.
    fn queue(&self, policy: &Policy) -> impl Iterator<Item = &Move> {
        self.plan.moves.iter().map(|it| &it.step).filter(|step| policy.mode(step.reason) == Mode::On)
    }

    fn check_progress(&mut self, context: &Context, policy: &Policy, running: &[Move]) {
        let size = |step: &Move| Some(self.reports.get(&step.to)?.load.replicas.get(&step.partition)?.bytes);
        self.progress.update(&context.image, context.now.at, running, size);
        let stalled = self.progress.stalled(context.now.at, policy.interval_ms.saturating_add(STALLED_MS));
        self.move_obstacle = (!stalled.is_empty()).then(|| {
            format!(
                "moves have copied nothing for {} minutes: {}. Check their brokers, disks and replication throttles",
                STALLED_MS / 60_000,
                context.titles(&stalled)
            )
        });
    }

    fn time_absences(&mut self, image: &Image, now: Instant, voters: Option<&Voters>) {
        let is_alive = |node| image.broker(node).is_some_and(|broker| broker.is_alive());
        let brokers = image.brokers().map(|broker| Absent::Broker(broker.id));
        let silent = voters.into_iter().flat_map(|it| &it.silent).map(|node| Absent::Voter(*node));
        let absent = brokers.chain(silent).chain(self.plan.absent.iter().copied()).filter(|absent| match *absent {
            Absent::Broker(node) => !is_alive(node),
            Absent::Directory(node, id) => image.broker(node).is_some_and(|it| !it.directories.contains(&id)),
            Absent::Voter(_) => true,
        });
        let absent: BTreeSet<Absent> = absent.collect();
        // The brokers of an outage return one by one, and the last ones get as long as the first had.
        if self.plan.is_mass_failure && self.absent_since.keys().any(|it| !absent.contains(it)) {
            self.absent_since.clear();
        }
        self.absent_since =
            absent.into_iter().map(|it| (it, self.absent_since.get(&it).copied().unwrap_or(now))).collect();
        self.reports
            .retain(|node, report| image.broker(*node).is_some_and(|it| it.is_alive() && it.epoch == report.epoch));
    }

    fn check_preconditions(&mut self, image: &Image, now: Instant, policy: &Policy) {
        let gone = self.absent_since.iter().filter(|(_, since)| now.ms_since(**since) >= policy.healing_delay_ms);
        let gone = gone.map(|(absent, _)| *absent).filter(|absent| {
            let (Absent::Broker(node) | Absent::Directory(node, _) | Absent::Voter(node)) = absent;
            image.maintenance(*node).is_none()
        });
        let preconditions = Preconditions {
            policy: policy.clone(),
            brokers: image.alive_brokers().map(|it| (it.id, it.epoch, is_cordoned(image, it))).collect(),
            directories: image.alive_brokers().flat_map(|it| it.directories.iter().copied()).collect(),
            unsound: unsound(image).collect(),
            gone: gone.collect(),
        };
        if self.preconditions.as_ref() == Some(&preconditions) {
            return;
        }
        if self.preconditions.as_ref().is_none_or(|last| last.brokers != preconditions.brokers) {
            self.restarted_at = now;
        }
        self.preconditions = Some(preconditions);
        let Plan { absent, crowded, .. } = std::mem::take(&mut self.plan);
        self.plan = Plan { absent, crowded, ..Plan::default() };
        self.planning = match self.planning {
            Planning::Running { .. } => Planning::Running { is_stale: true },
            Planning::Needed | Planning::Done { .. } => Planning::Needed,
        };
    }

    fn is_gone(&self, absent: Absent) -> bool {
        self.preconditions.as_ref().is_some_and(|preconditions| preconditions.gone.contains(&absent))
    }

    /// Whether every broker has sent a recent report, and sent it when its sizes and rates had settled.
    fn is_settled(&self, context: &Context, policy: &Policy) -> bool {
        self.has_settled(context, policy, restart_settle_ms(context, policy))
    }

    fn has_settled(&self, context: &Context, policy: &Policy, after_restart_ms: u64) -> bool {
        let sizes_at = self.moved_at.plus_ms(settle_ms(context, policy));
        let (settled_at, now) = (sizes_at.max(self.restarted_at.plus_ms(after_restart_ms)), context.now.at);
        let is_usable = |at: Instant| at >= settled_at && now.ms_since(at) <= policy.interval_ms.saturating_mul(3);
        context.image.alive_brokers().all(|it| self.reports.get(&it.id).is_some_and(|report| is_usable(report.at)))
    }

    fn start_planning(&mut self, context: &mut Context, policy: &Policy) {
        let situation = Situation {
            image: context.image.clone(),
            policy: policy.clone(),
            loads: self.reports.iter().map(|(node, report)| (*node, report.load.clone())).collect(),
            gone: self.preconditions.as_ref().map(|preconditions| preconditions.gone.clone()).unwrap_or_default(),
            has_settled_sizes: self.has_settled(context, policy, settle_ms(context, policy)),
            is_settled: self.is_settled(context, policy),
        };
        self.planning = Planning::Running { is_stale: false };
        context.start_job(JobFor::Plan(self.epoch), Job::Plan(Box::new(situation)));
    }

    pub fn planned(&mut self, now: Instant, plan: Plan) {
        match (self.planning, &self.preconditions) {
            (Planning::Running { is_stale: false }, Some(Preconditions { policy, .. })) => {
                // An operator waits for a blocked decommission, and must soon see that a remedy has worked.
                let is_blocked = plan.moves.is_empty()
                    && !plan.obstacles.is_empty()
                    && !policy.decommissioned.is_subset(&plan.drained);
                // Two ticks come in between: one may change the voters, and the other starts moves.
                let next_at = now.plus_ms(if is_blocked { 0 } else { policy.interval_ms }.max(3 * TICK_MS));
                (self.plan, self.planning) = (plan, Planning::Done { next_at });
            }
            _ => self.planning = Planning::Needed,
        }
    }

    fn change_voters(&mut self, context: &mut Context, policy: &Policy, voters: Option<&Voters>) -> Option<Action> {
        let (image, voters, now) = (&context.image, voters?, context.now.at);
        let heals = policy.healing == Mode::On && !self.plan.is_mass_failure;
        let is_maintained = |node| image.broker(node).is_some_and(|broker| is_cordoned(image, broker));
        let endpoint = |node| self.reports.get(&node)?.voter_endpoint.clone();
        let must_leave = |node: NodeId| {
            policy.decommissioned.contains(&node) || heals && self.is_gone(Absent::Voter(node)) && !is_maintained(node)
        };
        let ids = || voters.description.voters.iter().map(|voter| voter.id);
        // Once its successor votes, a voter leaves even if it has returned.
        let stored = started::leaving_voter(image);
        let succeeded = stored.filter(|node| voters.contains(*node) && ids().count().is_multiple_of(2));
        let is_calm = now >= self.restarted_at.plus_ms(restart_settle_ms(context, policy))
            && !ids().any(must_leave)
            && unsound(image).next().is_none();
        let crowded = (heals && is_calm).then(|| voters.crowded(image, endpoint)).flatten();
        let change =
            voters.next_change(image, |node| must_leave(node) || succeeded.or(crowded) == Some(node), endpoint);
        (self.voter_obstacle, self.leaving_voter) = (change.clone().err(), succeeded);
        let (change, leaving) = change.ok()??;
        let is_addition = matches!(change, quorum::Call::AddVoter(_));
        if is_addition {
            self.leaving_voter = Some(leaving);
        }
        if is_addition && stored != Some(leaving) || self.voters_due_at.is_none_or(|at| now < at) {
            return None;
        }
        self.voters_due_at = None;
        let text = match &change {
            quorum::Call::AddVoter(add) => format!("adding node {} as a voter, to replace another", add.voter.id),
            quorum::Call::RemoveVoter(remove) => format!("removing node {} from the voters", remove.voter.id),
            _ => return None,
        };
        context.log(Level::Info, text);
        Some(Action::ChangeVoters(change))
    }

    fn next_moves(
        &mut self,
        context: &mut Context,
        policy: &Policy,
        voters: Option<&Voters>,
        mut running: Vec<Move>,
    ) -> Option<Action> {
        let image = context.image.clone();
        let is_obsolete = |step: &&Move| {
            let is_cancelled = step.reason == Reason::Decommission && !policy.decommissioned.contains(&step.from);
            let is_target_lost = policy.decommissioned.contains(&step.to) || self.is_gone(Absent::Broker(step.to));
            // An unfinished copy is not worth waiting for its directory.
            let absence = image.partition(step.partition).and_then(|state| absence(&image, state, step.to));
            let has_target_failed = matches!(absence, Some(Absent::Directory(..)));
            let is_target_full = self.reports.get(&step.to).is_some_and(|it| it.load.is_full_for(step.partition));
            is_cancelled || is_target_lost || is_target_full || has_target_failed
        };
        // Without a leader, a move copies nothing, and must not keep others from starting.
        running.retain(|step| image.partition(step.partition).is_some_and(|state| state.leader.is_some()));
        let cancel = running
            .iter()
            .filter(is_obsolete)
            .filter(|step| started::may_cancel(&image, step))
            .map(|step| step.partition)
            .collect();
        // While it is listed, it gets no vote again.
        let has_stopped = |node: &NodeId| {
            context.now.at >= self.warm_at
                && image.broker(*node).is_none_or(|broker| broker.fenced)
                && !voters.is_some_and(|it| it.is_present(*node))
        };
        let rates = running.iter().filter_map(|step| Some((step.partition, self.risen_rate(&image, step)?))).collect();
        let unregister = self.plan.drained.iter().copied().filter(has_stopped).collect();
        let start = started::admit(&image, policy, &running, &mut self.plan.moves);
        let reorder = if policy.balancing == Mode::On { std::mem::take(&mut self.plan.reorders) } else { Vec::new() };
        if !reorder.is_empty() {
            let titles = context.titles(&Vec::from_iter(reorder.iter().map(|it| it.partition)));
            context.log(
                Level::Info,
                format!("reordering the replicas of {titles}, to even out preferred leaders and their successors"),
            );
        }
        let orders = Orders { start, reorder, cancel, rates, unregister, leaving_voter: self.leaving_voter };
        for Move { partition, from, to, reason, bytes, .. } in orders.start.iter().map(|planned| planned.step) {
            let (title, reason) = (context.title(partition), reason.name());
            let text = format!("moving {title} ({bytes} bytes) from broker {from} to {to}; reason: {reason}");
            context.log_about(context.about(partition), Level::Info, text);
        }
        let has_ended = started::has_ended(&image);
        let is_idle = self.queue(policy).next().is_none();
        if has_ended
            && is_idle
            && let Planning::Done { next_at } = &mut self.planning
        {
            *next_at = context.now.at;
        }
        (has_ended || orders != Orders { leaving_voter: started::leaving_voter(&image), ..Orders::default() })
            .then_some(Action::Move(orders))
    }

    /// The partition's rate of appends, if it has outgrown the one that the move's throttle allows for.
    fn risen_rate(&self, image: &Image, step: &Move) -> Option<u64> {
        let rate = self.at_leader(image, step)?.bytes_per_second;
        (rate / 5 > step.bytes_per_second / 4).then_some(rate)
    }

    fn at_leader(&self, image: &Image, step: &Move) -> Option<&ReplicaLoad> {
        self.reports.get(&image.partition(step.partition)?.leader?)?.load.replicas.get(&step.partition)
    }

    pub fn view(&self, context: &Context, policy: Policy, voters: Option<&Voters>) -> PlanView {
        let planned = |&step: &Move| {
            let state = if policy.mode(step.reason) == Mode::On { "queued" } else { "advised" };
            (step, state, Remaining { bytes: step.bytes, seconds: None })
        };
        let sized = |step: Move| (step, self.at_leader(&context.image, &step).map_or(step.bytes, |it| it.bytes));
        let running: Vec<(Move, u64)> = started::running(&context.image).into_iter().map(sized).collect();
        let pace =
            Pace { now: context.now.at, interval_ms: policy.interval_ms, bytes_per_second: policy.bytes_per_second };
        let (each, remaining) = self.progress.estimate(&pace, &running, self.queue(&policy));
        let count = running.len() + self.plan.moves.len();
        let moves = running.into_iter().zip(each).map(|((step, _), remaining)| (step, "running", remaining));
        let moves = moves.chain(self.plan.moves.iter().map(|it| planned(&it.step))).take(SHOWN_MOVES_MAX).collect();
        let is_done =
            |node: &NodeId| policy.decommissioned.contains(node) && !voters.is_some_and(|it| it.contains(*node));
        let drained = self.plan.drained.iter().copied().filter(is_done).collect();
        PlanView {
            drained,
            notes: self.notes(context, &policy),
            obstacles: self.obstacles(),
            count,
            moves,
            remaining,
            policy,
        }
    }

    fn notes(&self, context: &Context, policy: &Policy) -> Vec<String> {
        let mut notes = Vec::new();
        for (absent, since) in self.absent_since.iter().filter(|(it, _)| self.plan.absent.contains(it)) {
            let left_ms = policy.healing_delay_ms.saturating_sub(context.now.at.ms_since(*since));
            let what = match absent {
                Absent::Broker(node) | Absent::Voter(node) if policy.decommissioned.contains(node) => continue,
                Absent::Broker(node) if context.image.maintenance(*node).is_some() => {
                    notes.push(format!("broker {node} is down for maintenance, and is not healed until that ends"));
                    continue;
                }
                Absent::Broker(node) | Absent::Voter(node) => format!("broker {node} is down"),
                Absent::Directory(node, _) => format!("a log directory of broker {node} has failed"),
            };
            let is_timed = left_ms > 0 && policy.healing != Mode::Off;
            notes.push(if is_timed { format!("{what}; healing is due in {} s", left_ms.div_ceil(1000)) } else { what });
        }
        if policy.balancing != Mode::Off && self.plan.moves.is_empty() && !self.is_settled(context, policy) {
            notes.push("balancing waits for load reports from after the last restart or move".to_owned());
        }
        if let Some(node) = unsound(&context.image).next().filter(|_| policy.balancing != Mode::Off) {
            notes.push(format!("balancing waits until node {node} is sound again"));
        }
        notes.extend(self.crowding(context));
        if policy.balancing == Mode::Advise && !self.plan.reorders.is_empty() {
            notes.push(format!(
                "balancing would change {} preferred leaders or their successors",
                self.plan.reorders.len()
            ));
        }
        let is_open = |node| context.image.broker(node).is_some_and(|it| !is_cordoned(&context.image, it));
        let full = self.reports.iter().filter(|(node, it)| is_open(**node) && it.load.room(policy.fill_percent()) <= 0);
        let full: Vec<String> = full.map(|(node, _)| node.to_string()).collect();
        if policy.balancing != Mode::Off && !full.is_empty() {
            let (percent, full) = (policy.fill_percent(), full.join(", "));
            notes.push(format!(
                "balancing gives no replicas to brokers with a disk that is over {percent} % full: {full}"
            ));
        }
        notes
    }

    fn obstacles(&self) -> Vec<String> {
        self.plan.obstacles.iter().chain(&self.move_obstacle).chain(&self.voter_obstacle).cloned().collect()
    }

    fn crowding(&self, context: &Context) -> Option<String> {
        let crowded = Some(&self.plan.crowded).filter(|it| !it.is_empty())?;
        Some(format!("replicas share a rack although another has room: {}", context.titles(crowded)))
    }

    pub fn health_issues(&self, context: &Context) -> Vec<HealthIssue> {
        let obstacles = self.obstacles();
        let stalled = obstacles.first().map(|first| format!("{first}; see `vltava cluster plan`"));
        let is_advised = self.preconditions.as_ref().is_some_and(|it| it.policy.healing == Mode::Advise)
            && self.plan.moves.iter().any(|it| it.step.reason == Reason::Healing);
        let advice = "replicas have been offline for vltava.healing.delay.ms, and could be restored elsewhere. See `vltava \
                      cluster plan`, and set vltava.healing.mode=on to do so";
        let remedy =
            "Healing restores a rack that was down, see `vltava cluster plan`; `vltava cluster balance` spreads all";
        let issues = [
            self.crowding(context).map(|text| HealthIssue::note("shared_racks", format!("{text}. {remedy}"))),
            stalled.map(|text| HealthIssue::note("moves_blocked", text)),
            is_advised.then(|| HealthIssue::note("healing_advised", advice)),
        ];
        issues.into_iter().flatten().collect()
    }
}
