//! What clients may expect while one node is sick, and how soon.

use super::plan::TRIPLE;
use super::sickness::Sickness;
use super::{FAST_PACE_MS, Liveness};
use crate::actors::liveness::{Service, Visit, Visitor};
use crate::cluster::{OFFSETS, node, session_ms};
use broker::setting;
use client::{GroupProtocol, TopicPartition};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{Instant, Offset, Text};

/// The time for elections and the clients' own timeouts, on top of the cluster's timeouts.
const MARGIN_MS: u64 = 20_000;
/// The target for the pause of a partition with three replicas, after a node or its disk has stopped.
const PAUSE_MS_MAX: u64 = 3000;
/// The target for naming and bypassing a slow node.
const BYPASS_MS: u64 = 30_000;
/// A slow node counts as bypassed once no write has taken `NORMAL_MS` for `BYPASSED_MS`, which spans two of its pauses.
const NORMAL_MS: u64 = 1000;
const BYPASSED_MS: u64 = 10_000;

impl Liveness {
    /// Requires writes and reads of every partition by the running clients, and the service of new clients.
    pub(super) fn require_service(&mut self) {
        // A new group may belong to any partition of the offsets topic.
        let has_coordinators = self.excused.iter().all(|(topic, _)| **topic != *OFFSETS);
        let visit = has_coordinators.then(|| self.visit());
        let (since, mut offsets) = (self.world.now().at, BTreeMap::new());
        self.wait_for(self.bound_ms(), "clients are not served", |this| {
            let mut missing = this.unwritten(since);
            if missing.is_empty() {
                missing = this.unserved_clients(since, &mut offsets);
                let waiting = visit.iter().filter(|visit| !visit.borrow().is_done());
                missing.extend(waiting.map(|visit| format!("a new client waits: {:?}", visit.borrow())));
            }
            missing
        });
    }

    pub(super) fn require_writes(&mut self) {
        let since = self.world.now().at;
        self.wait_for(self.bound_ms(), "clients are not served", |this| this.unwritten(since));
    }

    /// The controller that takes over begins a new session. A follower's lag is checked every half of its limit.
    fn bound_ms(&self) -> u64 {
        let lag_ms = self.world.processes[0].program.settings.get(setting!("replica.lag.time.max.ms")).unsigned_abs();
        let may_lag = self.sick.iter().any(|sick| sick.sickness.may_heartbeat());
        MARGIN_MS + 2 * session_ms(&self.world) + if may_lag { lag_ms * 3 / 2 } else { 0 }
    }

    fn visit(&mut self) -> Rc<RefCell<Visit>> {
        self.visits += 1;
        let (name, visit) = (Text::from(format!("visit{}", self.visits)), Rc::<RefCell<Visit>>::default());
        let is_classic = self.cluster.scenario.rng.one_in(2);
        let protocol = if is_classic { GroupProtocol::Classic } else { GroupProtocol::Consumer };
        self.world.add_actor(Box::new(Visitor::new(name, self.cluster.client_options(), protocol, visit.clone())));
        visit
    }

    /// Describes each partition that is not excused and for which `problem` finds one.
    fn find(&self, mut problem: impl FnMut(&TopicPartition, &Service) -> Option<String>) -> Vec<String> {
        let observations = self.observations.borrow();
        let required = observations.partitions.iter().filter(|(partition, _)| !self.excused.contains(partition));
        required.filter_map(|(it, service)| Some(format!("{}-{} {}", it.0, it.1, problem(it, service)?))).collect()
    }

    fn unwritten(&self, since: Instant) -> Vec<String> {
        self.find(|_, service| {
            let is_written = service.written.is_some_and(|(sent_at, _)| sent_at >= since);
            (!is_written).then(|| format!("accepts no write ({})", service.attempt))
        })
    }

    /// `offsets` keeps the record of each partition that the consumer must reach.
    fn unserved_clients(&self, since: Instant, offsets: &mut BTreeMap<TopicPartition, Offset>) -> Vec<String> {
        let oracle = self.cluster.scenario.oracle.borrow();
        self.find(|partition, service| {
            let offset = *offsets.entry(partition.clone()).or_insert(service.written?.1);
            if service.read_up_to <= offset {
                return Some(format!("is read only up to {}, not {offset}", service.read_up_to));
            }
            // An offline partition fills the producer's requests in flight with retries.
            let is_taken = oracle.taken.get(partition).is_some_and(|sent_at| *sent_at >= since);
            (!is_taken && self.excused.is_empty()).then(|| "takes nothing from the running producer".to_owned())
        })
    }

    /// The partitions with three replicas whose writes have waited for longer than `limit_ms` since a fault began.
    fn paused(&self, fault: Instant, limit_ms: u64) -> Vec<String> {
        self.find(|(topic, _), service| {
            let is_written = service.written.is_some_and(|(sent_at, _)| sent_at >= fault);
            let since = if is_written { service.waiting_since? } else { fault };
            (*topic == TRIPLE && self.world.now().at > since.plus_ms(limit_ms))
                .then(|| format!("({})", service.attempt))
        })
    }

    /// Checks the target for a node that has stopped, and shortens the probes' interval when a pause nears it.
    pub(super) fn check_pause(&mut self) {
        let [sick] = &self.sick[..] else { return };
        if !self.measures_pauses || !self.plan.has_targets() || !Sickness::STOPPING.contains(&sick.sickness) {
            return;
        }
        let late = self.paused(sick.since, PAUSE_MS_MAX);
        assert!(late.is_empty(), "{}: writes pause for over {PAUSE_MS_MAX} ms: {late:?}", self.situation());
        if !self.paused(sick.since, PAUSE_MS_MAX / 2).is_empty() {
            self.observations.borrow_mut().pace_ms = FAST_PACE_MS;
        }
    }

    /// Requires that health names the slow node and, where the target applies, that it stops delaying writes.
    pub(super) fn require_bypass(&mut self, slow: usize, since: Instant) {
        let left_ms = since.plus_ms(BYPASS_MS).ms_since(self.world.now().at);
        if !self.plan.has_targets() {
            return self.wait_for(left_ms, "health does not report the slow node", |this| {
                Vec::from_iter(this.issues().is_empty().then(|| "it is clean".to_owned()))
            });
        }
        let mut bypassed_at = self.world.now().at;
        while self.world.now().at < bypassed_at.plus_ms(BYPASSED_MS) {
            self.step();
            let problems = [self.paused(since, NORMAL_MS), self.unaware_of(node(slow))].concat();
            if !problems.is_empty() {
                bypassed_at = self.world.now().at;
                let is_late = bypassed_at > since.plus_ms(BYPASS_MS);
                assert!(!is_late, "{}: not bypassed after {BYPASS_MS} ms: {problems:?}", self.situation());
            }
        }
    }
}
