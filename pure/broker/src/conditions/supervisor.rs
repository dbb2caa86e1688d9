//! The active controller's decisions: when a broker is demoted and returns, and when maintenance is complete.
//!
//! Nothing here outlives a controller epoch. A new controller starts every quiet period again.

use super::WINDOW_MS;
use super::judgement::{Observation, Severity, Suspect, minority, suspects};
use crate::context::Pauses;
use crate::interface::condition::{ConditionReport, Delay};
use metadata::condition::{Cause, Demotion, Fitness, Maintenance, Policy};
use metadata::config::Settings;
use metadata::controller::Heartbeat;
use metadata::stop_check::{Risk, risks};
use metadata::{Broker, Image};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use types::{Instant, LeaderEpoch, NodeId, Offset, Uuid};

/// A broker repeats its report every second, and with every sample while it waits.
const REPORT_MS: u64 = 2_500;
const WAIT_REPORT_MS: u64 = 750;
/// A new controller has every broker's report by then.
const RECOVERED_MS: u64 = 1_500;
/// After a pause of all nodes or an election, the first to report would look slower than the others.
const CONFIRMATION_MS: u64 = 1_000;
/// A broker may lag this many timeouts behind the metadata log, whose fsyncs can queue behind those of busy partitions.
const METADATA_TIMEOUTS: u64 = 3;
/// A broker flaps if it is demoted again within this many of its quiet periods.
const FLAP_PERIODS: u64 = 10;
const QUIET_FACTOR_MAX: u64 = 64;

pub(crate) struct Supervisor {
    pub epoch: LeaderEpoch,
    started_at: Instant,
    judged_at: Instant,
    brokers: BTreeMap<NodeId, Watched>,
    /// Since when `pending_waits` has had a wait for each broker without a break.
    awaited_since: BTreeMap<NodeId, Instant>,
}

/// What is known about one run of a broker.
#[derive(Default)]
struct Watched {
    epoch: i64,
    report: Option<(Instant, ConditionReport)>,
    heartbeat_at: Instant,
    /// Its last heartbeat before it served, if this controller has seen one.
    fenced_at: Option<Instant>,
    /// A metadata offset that it is yet to reach, and when that was committed at the latest.
    metadata_target: Option<(Offset, Instant)>,
    slow_since: Option<Instant>,
    /// Since when its delays, if any, have been too short to demote it.
    mild_since: Option<Instant>,
    /// When the cause of its demotion was last observed.
    sick_at: Instant,
    /// When its last demotion ended, and the quiet period of that one.
    returned: Option<(Instant, u64)>,
}

/// A cause and its directories.
type Fault = (Cause, Vec<Uuid>);

impl Supervisor {
    pub fn new(epoch: LeaderEpoch, now: Instant) -> Supervisor {
        Supervisor { epoch, started_at: now, judged_at: now, brokers: BTreeMap::new(), awaited_since: BTreeMap::new() }
    }

    pub fn receive(&mut self, image: &Image, now: Instant, report: ConditionReport) {
        if let Some(watched) = self.watched(image, report.broker).filter(|it| it.epoch == report.epoch) {
            watched.report = Some((now, report));
        }
    }

    /// `image` is the committed one.
    pub fn note_heartbeat(&mut self, image: &Image, now: Instant, heartbeat: &Heartbeat) {
        if let Some(watched) = self.watched(image, heartbeat.broker).filter(|it| it.epoch == heartbeat.epoch) {
            let is_serving = image.broker(heartbeat.broker).is_some_and(Broker::is_alive);
            let missed = watched.metadata_target.filter(|(offset, _)| heartbeat.metadata_offset < *offset);
            watched.metadata_target = missed.or(Some((Offset(image.offset), now))).filter(|_| is_serving);
            watched.heartbeat_at = now;
            watched.fenced_at = if is_serving { watched.fenced_at } else { Some(now) };
        }
    }

    fn watched(&mut self, image: &Image, node: NodeId) -> Option<&mut Watched> {
        let fresh = Watched { epoch: image.broker(node)?.epoch, sick_at: self.started_at, ..Watched::default() };
        if self.brokers.get(&node).is_none_or(|known| known.epoch != fresh.epoch) {
            self.brokers.insert(node, fresh);
        }
        self.brokers.get_mut(&node)
    }

    /// Call it before `changes`. The controller's own pauses do not count towards a confirmation.
    pub fn skip_pauses(&mut self, now: Instant, pauses: &Pauses) {
        let paused_ms = pauses.total_ms_since(std::mem::replace(&mut self.judged_at, now));
        self.brokers.values_mut().flat_map(|it| &mut it.slow_since).for_each(|at| *at = at.plus_ms(paused_ms));
    }

    /// The demotions to store or remove. `image` includes the uncommitted decisions.
    pub fn changes(&mut self, image: &Image, now: Instant, policy: &Policy) -> Vec<(NodeId, Option<Demotion>)> {
        self.brokers.retain(|node, _| image.broker(*node).is_some());
        let is_obsolete = |node: &NodeId| !policy.is_enabled || image.demotion(*node).is_none();
        let mut changes = Vec::from_iter(image.demoted_nodes().filter(is_obsolete).map(|node| (node, None)));
        if !policy.is_enabled {
            return changes;
        }
        let running = image.alive_brokers().count();
        let mut observations = self.observations(image, now);
        // The others are reported only for `pending_waits`.
        observations.retain(|it| it.delay.delayed_ms > 0);
        let late = BTreeSet::from_iter(observations.iter().filter(|it| it.delay.is_recent).map(|it| it.delay.node));
        let suspects = suspects(observations, running, policy, &|node| image.lags(node));
        let unreached = self.unreached(image, now, &suspects);
        for broker in image.brokers() {
            let suspect = suspects.iter().find(|suspect| suspect.node == broker.id);
            let Some(watched) = self.watched(image, broker.id) else { continue };
            if unreached.contains(&broker.id) {
                watched.sick_at = now;
            }
            let current = image.demotion(broker.id);
            let next = watched.next_demotion(now, policy, broker, current, suspect);
            // A single broker has nobody to hand over to.
            if next.as_ref() != current && (running > 1 || current.is_some()) {
                changes.push((broker.id, next));
            }
        }
        let is_fast = |node: NodeId, _: &Watched| {
            !late.contains(&node) && !unreached.contains(&node) && suspects.iter().all(|suspect| suspect.node != node)
        };
        self.make_room(image, now, Fitness::Lags, is_fast, &mut changes);
        let has_space = |_: NodeId, watched: &Watched| now.ms_since(watched.sick_at) >= RECOVERED_MS;
        self.make_room(image, now, Fitness::RejectsWrites, has_space, &mut changes);
        changes
    }

    /// The brokers that are demoted for delays, and that some sound broker does not report as responding. A release that declares no
    /// budget sends no probes either.
    fn unreached(&self, image: &Image, now: Instant, suspects: &[Suspect]) -> BTreeSet<NodeId> {
        let is_sound = |node: NodeId| !image.lags(node) && suspects.iter().all(|suspect| suspect.node != node);
        let witnesses = || image.alive_brokers().filter(|broker| broker.declares_budget() && is_sound(broker.id));
        let reaches = |witness: &Broker, node: &NodeId| {
            let report = self.brokers.get(&witness.id).and_then(|watched| watched.current_report(now));
            report.is_some_and(|(_, report)| report.responding.contains(node))
        };
        image.demoted_nodes().filter(|node| image.lags(*node) && !witnesses().all(|it| reaches(it, node))).collect()
    }

    /// While more than a minority is demoted to one fitness, ends the quiet periods of those that have recovered, so that they
    /// replace the ones that are sick now.
    fn make_room(
        &mut self,
        image: &Image,
        now: Instant,
        fitness: Fitness,
        has_recovered: impl Fn(NodeId, &Watched) -> bool,
        changes: &mut Vec<(NodeId, Option<Demotion>)>,
    ) {
        let change = |node: NodeId| changes.iter().find(|(changed, _)| *changed == node);
        let next = |node: NodeId| change(node).map_or(image.demotion(node), |(_, next)| next.as_ref());
        let running = || image.alive_brokers().map(|broker| broker.id);
        let mut demoted =
            Vec::from_iter(running().filter(|it| next(*it).is_some_and(|it| it.cause.fitness() == fitness)));
        let excess = demoted.len().saturating_sub(minority(running().count()));
        demoted.retain(|node| {
            change(*node).is_none() && self.brokers.get(node).is_some_and(|it| has_recovered(*node, it))
        });
        demoted.sort_by_key(|node| self.brokers[node].sick_at);
        for node in demoted.into_iter().take(excess) {
            if let Some((watched, demotion)) = self.brokers.get_mut(&node).zip(image.demotion(node)) {
                // Its old delays are still in the window and can demote it again, which must not double the quiet period.
                types::mark!("demotion-ends-to-make-room");
                watched.returned = Some((now, demotion.quiet_ms / 2));
                changes.insert(0, (node, None));
            }
        }
    }

    /// The brokers that another has been waiting for longer than the timeout.
    pub fn stalled(&self, image: &Image, now: Instant, policy: &Policy) -> BTreeSet<NodeId> {
        let stalled = self.observations(image, now).into_iter().filter(|it| it.delay.wait_ms >= policy.timeout_ms);
        stalled.filter(|it| !image.lags(it.observer)).map(|it| it.delay.node).collect()
    }

    /// Each broker whose wait for another may yet get that one demoted, with the other. A series of such waits counts for no
    /// longer than a single one, because a leader that is always a little late is never demoted.
    pub fn pending_waits(&mut self, image: &Image, now: Instant, pending_ms: &Range<u64>) -> Vec<(NodeId, NodeId)> {
        let pending = self.observations(image, now).into_iter().filter(|it| pending_ms.contains(&it.delay.wait_ms));
        let mut all = Vec::from_iter(pending.map(|it| (it.observer, it.delay.node)));
        all.retain(|(observer, node)| observer != node && !image.lags(*observer) && !image.lags(*node));
        // If only one broker waits, the link between the two may be broken, and a shrink lets the writes continue.
        let mut pairs = all.clone();
        pairs.retain(|(observer, node)| all.iter().any(|(other, awaited)| awaited == node && other != observer));
        self.awaited_since.retain(|awaited, _| pairs.iter().any(|(_, node)| node == awaited));
        pairs.retain(|(_, node)| {
            pending_ms.start + now.ms_since(*self.awaited_since.entry(*node).or_insert(now)) < pending_ms.end
        });
        pairs
    }

    /// Only those among running brokers. A wait for one counts from its return, because it may have begun with its previous run.
    fn observations(&self, image: &Image, now: Instant) -> Vec<Observation> {
        let is_running = |node: NodeId| image.broker(node).is_some_and(Broker::is_alive);
        let all = self.brokers.iter().flat_map(|(node, watched)| watched.observations(*node, now));
        let since_return = |it: Observation| {
            let fenced_at = self.brokers.get(&it.delay.node).and_then(|watched| watched.fenced_at);
            let served_ms = fenced_at.map_or(u64::MAX, |at| now.ms_since(at));
            types::mark!("wait-from-previous-run", it.delay.wait_ms > served_ms);
            types::mark!("delay-from-before-fencing", it.delay.delayed_ms > served_ms);
            let (wait_ms, delayed_ms) = (it.delay.wait_ms.min(served_ms), it.delay.delayed_ms.min(served_ms));
            Observation { delay: Delay { wait_ms, delayed_ms, ..it.delay }, ..it }
        };
        all.filter(|it| is_running(it.observer) && is_running(it.delay.node)).map(since_return).collect()
    }
}

impl Watched {
    fn current_report(&self, now: Instant) -> Option<(u64, &ConditionReport)> {
        let (at, report) = self.report.as_ref()?;
        Some((now.ms_since(*at), report)).filter(|(age_ms, _)| *age_ms < REPORT_MS)
    }

    fn observations(&self, observer: NodeId, now: Instant) -> impl Iterator<Item = Observation> {
        let reported = self.current_report(now).into_iter().flat_map(move |(age_ms, report)| {
            report.delays.iter().map(move |delay| Observation {
                observer,
                delay: Delay { wait_ms: if age_ms < WAIT_REPORT_MS { delay.wait_ms } else { 0 }, ..*delay },
                cause: delay.is_disk.then_some(Cause::SlowDisk),
            })
        });
        let behind_ms = self.metadata_target.map_or(0, |(_, at)| self.heartbeat_at.ms_since(at) / METADATA_TIMEOUTS);
        let delayed_ms = behind_ms.min(WINDOW_MS);
        let delay = Delay { node: observer, wait_ms: behind_ms, delayed_ms, is_recent: true, is_disk: false };
        reported.chain((behind_ms > 0).then_some(Observation { observer, delay, cause: Some(Cause::StaleMetadata) }))
    }

    fn next_demotion(
        &mut self,
        now: Instant,
        policy: &Policy,
        broker: &Broker,
        current: Option<&Demotion>,
        suspect: Option<&Suspect>,
    ) -> Option<Demotion> {
        let lag = self.lag(now, current, suspect).map(|cause| (cause, Vec::new()));
        let fault = lag.or_else(|| self.own_fault(now, broker)).filter(|_| broker.is_alive());
        let demotion =
            |(cause, directories): Fault, quiet_ms| Demotion { epoch: broker.epoch, cause, directories, quiet_ms };
        let Some(current) = current else {
            self.sick_at = now;
            return fault.map(|fault| demotion(fault, self.quiet_ms(now, policy)));
        };
        let is_as_bad = fault.as_ref().is_some_and(|(cause, _)| cause.fitness() >= current.cause.fitness());
        if is_as_bad || !broker.is_alive() {
            self.sick_at = now;
        }
        // The heartbeat shows that it runs, even if no traffic does.
        if self.heartbeat_at > self.sick_at.plus_ms(current.quiet_ms) {
            (self.returned, self.sick_at) = (Some((now, current.quiet_ms)), now);
            return fault.map(|fault| demotion(fault, current.quiet_ms));
        }
        let differs = |(cause, directories): &Fault| {
            is_as_bad && (cause.fitness(), directories) != (current.cause.fitness(), &current.directories)
        };
        Some(fault.filter(differs).map_or_else(|| current.clone(), |fault| demotion(fault, current.quiet_ms)))
    }

    fn lag(&mut self, now: Instant, current: Option<&Demotion>, suspect: Option<&Suspect>) -> Option<Cause> {
        let is_slow = suspect.is_some_and(|suspect| suspect.severity == Severity::Slow);
        self.slow_since = self.slow_since.or(Some(now)).filter(|_| is_slow);
        let is_mild = current.is_some() && suspect.is_none_or(|suspect| suspect.severity == Severity::Noticeable);
        self.mild_since = self.mild_since.or(Some(now)).filter(|_| is_mild);
        let suspect = suspect?;
        // Mild delays restart the quiet period only during the first one. A network with spikes would keep it demoted for good.
        let is_over = |it: &Demotion| self.mild_since.is_some_and(|since| now.ms_since(since) >= it.quiet_ms);
        types::mark!("mild-delays-no-longer-prolong-demotion", current.is_some_and(is_over));
        let is_demoted = current.is_some_and(|it| it.cause.fitness() == suspect.cause.fitness() && !is_over(it));
        let is_confirmed = self.slow_since.is_some_and(|since| now.ms_since(since) >= CONFIRMATION_MS);
        (is_demoted || is_confirmed || suspect.severity == Severity::Stalled).then_some(suspect.cause)
    }

    /// What the broker reports about itself, other than delays.
    fn own_fault(&self, now: Instant, broker: &Broker) -> Option<Fault> {
        let (_, report) = self.current_report(now)?;
        if report.full_directories.is_empty() {
            return report.has_wrong_clock.then(|| (Cause::WrongClock, Vec::new()));
        }
        let full = broker.directories.iter().copied().filter(|id| report.full_directories.contains(id));
        let full: Vec<Uuid> = full.collect();
        // Below `metadata.version` 3.7-IV2 no directory is registered, so the whole broker counts.
        match full.len() == broker.directories.len() {
            true => Some((Cause::LowSpace, Vec::new())),
            false => (!full.is_empty()).then_some((Cause::LowSpace, full)),
        }
    }

    fn quiet_ms(&self, now: Instant, policy: &Policy) -> u64 {
        let flapped = self.returned.filter(|(at, quiet_ms)| now.ms_since(*at) < quiet_ms.saturating_mul(FLAP_PERIODS));
        let doubled = flapped.map_or(0, |(_, quiet_ms)| quiet_ms.saturating_mul(2));
        doubled.clamp(policy.quiet_ms, policy.quiet_ms.saturating_mul(QUIET_FACTOR_MAX))
    }
}

/// Whether the node has restarted since its maintenance began and is back in its ISRs, or is no longer registered.
pub(crate) fn has_completed_maintenance(image: &Image, settings: &Settings, node: NodeId, it: &Maintenance) -> bool {
    image.incarnation(node) != Some(it.incarnation)
        && image.broker(node).is_none_or(Broker::is_alive)
        && !risks(image, settings, node, &|_| true).contains_key(&Risk::CatchingUp)
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::RegisterBrokerRecord;

    /// When a slow broker is confirmed by a controller that runs for 250 ms at a time, and is then paused.
    fn confirmed_at_ms(pause_ms: u64) -> Option<u64> {
        let suspect = Suspect { node: NodeId(3), cause: Cause::Slow, severity: Severity::Slow };
        let (mut now, mut pauses) = (Instant(0), Pauses::default());
        let mut supervisor = Supervisor::new(LeaderEpoch(1), now);
        for _ in 0..100 {
            supervisor.skip_pauses(now, &pauses);
            if supervisor.brokers.entry(suspect.node).or_default().lag(now, None, Some(&suspect)).is_some() {
                return Some(now.ms_since(Instant(0)));
            }
            let (last, due_at) = (now, now.plus_ms(250));
            now = due_at.plus_ms(pause_ms);
            pauses.observe(last, now, || Some(due_at));
        }
        None
    }

    #[test]
    fn the_controllers_pauses_neither_confirm_slowness_nor_prevent_its_confirmation() {
        assert_eq!([0, 100, 5000].map(confirmed_at_ms), [Some(1000), Some(1400), Some(21_000)]);
    }

    #[test]
    fn a_series_of_waits_for_a_leader_counts_no_longer_than_a_single_one() {
        let register = |broker_id| RegisterBrokerRecord { broker_id, fenced: false, ..Default::default() }.into();
        let mut image = Image::default();
        image.apply_all(&[1, 2, 3].map(register)).expect("the brokers differ");
        let mut supervisor = Supervisor::new(LeaderEpoch(1), Instant(0));
        // Brokers 2 and 3 report a wait for broker 1. Returns how many of the two waits count.
        let report = |(second, wait_ms): (u64, u64)| {
            let now = Instant(0).plus_ms(second * 1000);
            for broker in [NodeId(2), NodeId(3)] {
                let delays = vec![Delay { node: NodeId(1), wait_ms, delayed_ms: 0, is_recent: true, is_disk: false }];
                let (full_directories, responding) = Default::default();
                let report =
                    ConditionReport { broker, epoch: 0, delays, full_directories, has_wrong_clock: false, responding };
                supervisor.receive(&image, now, report);
            }
            supervisor.pending_waits(&image, now, &(1000..4000)).len()
        };
        let waits_ms = [1000, 1500, 1000, 1500, 1000, 0, 1000];
        assert_eq!(Vec::from_iter((0..).zip(waits_ms).map(report)), [2, 2, 2, 0, 0, 0, 2]);
    }
}
