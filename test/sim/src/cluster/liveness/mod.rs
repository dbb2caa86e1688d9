//! The liveness check: clients must be served while one node's fault lasts, and health must be true.
//!
//! The other scenarios require progress only after all faults have ended, which a cluster that waits for its sick node
//! also achieves.

mod health;
mod history;
mod maintenance;
mod plan;
mod service;
mod sickness;
mod sound;

use super::directories::Directories;
use super::{Cluster, Faults, Power, node};
use crate::actors::liveness::{Monitor, Prober, Reply, SharedObservations, SingleRequest, Tail};
use crate::actors::{Sender, create};
use crate::mix::Part;
use crate::oracle::Nature;
use crate::scenario::{Outcome, Scenario, Sim};
use crate::world::World;
use client::admin::{AdminRequest, DescribeQuorum};
use client::{ProducerOptions, TopicPartition};
use health::Tolerance;
use plan::{Plan, Trial, pick};
use sickness::{SickNode, Sickness};
use std::collections::BTreeSet;
use types::{ErrorCode, Instant, PartitionIndex};
use wire::{Request, Response};

/// The interval between two checks.
const STEP_MS: u64 = 50;
/// The intervals of the monitors and probers.
const PACE_MS: u64 = 500;
const IDLE_PACE_MS: u64 = 1000;
const FAST_PACE_MS: u64 = 50;
const PLANNED_PACE_MS: u64 = 150;
/// How long a cluster without faults may take to be fully replicated and healthy. It covers the quiet period of a node
/// that has flapped.
const SETTLE_MS: u64 = 120_000;
/// How long a fault lasts at least. Its session and the default quiet period end before that.
const SICK_MS: u64 = 12_000;
/// How long a sound cluster may take to respond to an operator.
const RESPONSE_MS: u64 = 10_000;

struct Liveness {
    cluster: Cluster,
    world: Sim,
    plan: Plan,
    observations: SharedObservations,
    sick: Vec<SickNode>,
    /// The partitions that may stay offline without the sick node.
    excused: BTreeSet<TopicPartition>,
    /// Nothing but the sick node can pause writes.
    measures_pauses: bool,
    tolerance: Tolerance,
    /// Since when no reachable node has reported an issue.
    clean_since: Instant,
    visits: usize,
    /// For failure messages.
    phase: String,
}

pub fn run(mut scenario: Scenario, seed: u64, print: bool) -> Outcome {
    let plan = Plan::draw(&mut scenario.rng, scenario.mix.has(Part::ZooKeeper));
    let programs = (0..plan.nodes).map(|process| plan.program(process, &mut scenario.rng)).collect();
    let world = World::new(scenario.rng.next_u64(), programs, print);
    world.trace.say(world.now().at, format_args!("{plan:?}"));
    (scenario.hosts, scenario.topics) = ((0..plan.nodes).map(Sim::host).collect(), plan.topics());
    let liveness = Liveness {
        cluster: cluster(scenario, &plan, seed),
        world,
        plan,
        observations: SharedObservations::default(),
        sick: Vec::new(),
        excused: BTreeSet::new(),
        measures_pauses: false,
        tolerance: Tolerance::Anything,
        clean_since: Instant(0),
        visits: 0,
        phase: "at the start".to_owned(),
    };
    liveness.run()
}

/// Its faults are those of the prelude.
fn cluster(scenario: Scenario, plan: &Plan, seed: u64) -> Cluster {
    let (power, full, wipe) = (Power::Stays, None, None);
    let faults = Faults { kills: true, stops: false, power, cuts: true, clocks: false, pauses: true, full, wipe };
    let directories = Directories::sound(seed, vec![plan.directories; plan.nodes]);
    Cluster { voters: plan.voters, clients: 1, ..Cluster::new(scenario, faults, directories) }
}

impl Liveness {
    fn run(mut self) -> Outcome {
        self.form_cluster();
        self.start_clients();
        if self.plan.is_visited {
            self.require_service();
        }
        if self.plan.has_prelude {
            self.prelude();
        }
        self.require_calm();
        "during the trial".clone_into(&mut self.phase);
        self.trial();
        "after the trial".clone_into(&mut self.phase);
        self.tolerance = Tolerance::Anything;
        std::mem::take(&mut self.sick).into_iter().for_each(|sick| sick.cure(&mut self.world));
        self.excused.clear();
        self.require_calm();
        self.audit()
    }

    fn trial(&mut self) {
        match self.plan.trial {
            Trial::Sick(sickness) => self.serve_beside(sickness),
            Trial::Restarts(history) => self.restart_others(history),
            Trial::Outage(sickness) => {
                let (first, other) =
                    (self.choose_process(), *pick(&mut self.cluster.scenario.rng, &Sickness::STOPPING));
                self.fall_sick(first, sickness);
                self.fall_sick((first + 1) % self.plan.nodes, other);
                self.run_for(2 * SICK_MS);
            }
            Trial::EquallySlow => self.slow_down_all(),
            Trial::PlannedOperations => self.operate(),
        }
    }

    /// Requires service from the start of the fault, and again once the cluster has adapted to it.
    fn serve_beside(&mut self, sickness: Sickness) {
        let process = self.choose_process();
        // A pause counts from the fault, but brokers may notice that only once a write waits. So one follows at once.
        let since = Instant(self.observations.borrow().next_probe.0 - 1).max(self.world.now().at);
        self.world.run(since);
        self.measures_pauses = true;
        self.fall_sick(process, sickness);
        if !self.plan.demotes && sickness.needs_demotion() {
            return self.run_for(2 * SICK_MS);
        }
        if sickness == Sickness::Stutter {
            self.require_bypass(process, since);
        } else if self.cluster.scenario.rng.one_in(2) {
            // A new client makes the controller write, which can reveal a fault that would otherwise go unnoticed.
            self.require_service();
        }
        self.run_for(since.plus_ms(SICK_MS).ms_since(self.world.now().at));
        self.require_service();
        if sickness == Sickness::BlockedPorts {
            self.require_still_sick(process, since);
        }
    }

    fn form_cluster(&mut self) {
        for process in 0..self.plan.nodes {
            self.world.boot_later(process, self.cluster.scenario.rng.below(500_000));
            let (oracle, observations) = (self.cluster.scenario.oracle.clone(), self.observations.clone());
            self.world.add_actor(Box::new(Monitor::new(node(process), &Sim::host(process), oracle, observations)));
        }
        self.settle();
        for topic in self.cluster.scenario.topics.clone() {
            let response = self.call(create(&topic).into());
            let is_created =
                matches!(&response, Response::CreateTopics(it) if it.topics[0].error_code == ErrorCode::NONE);
            assert!(is_created, "{}: {response:?}", self.situation());
            let mut oracle = self.cluster.scenario.oracle.borrow_mut();
            oracle.natures.insert(topic.name.clone(), Nature::default());
            oracle.partitions.insert(topic.name, topic.partitions);
        }
    }

    /// Each topic has its own producers, because responses on a connection keep their order.
    fn start_clients(&mut self) {
        let (oracle, mut partitions) = (self.cluster.scenario.oracle.clone(), Vec::new());
        oracle.borrow_mut().is_probing = true;
        for (number, topic) in self.cluster.scenario.topics.clone().into_iter().enumerate() {
            partitions.extend((0..topic.partitions).map(|index| (topic.name.clone(), PartitionIndex(index))));
            let nodes = (0..self.plan.nodes).map(|process| (node(process), Sim::host(process)));
            let prober = Prober::new(2 * number, topic.name.clone(), nodes, oracle.clone(), self.observations.clone());
            self.world.add_actor(Box::new(prober));
            let options = ProducerOptions { cluster: self.cluster.client_options(), ..ProducerOptions::default() };
            let seed = self.cluster.scenario.rng.next_u64();
            let sender = Sender::new(2 * number + 1, options, oracle.clone(), vec![topic.name], seed);
            self.world.add_actor(Box::new(sender.probe(4 * PACE_MS)));
        }
        let tail = Tail::new(self.cluster.client_options(), partitions, oracle, self.observations.clone());
        self.cluster.clients = self.world.add_actor(Box::new(tail)) + 1;
        self.step();
    }

    fn prelude(&mut self) {
        "after transient faults".clone_into(&mut self.phase);
        self.cluster.faults_for(&mut self.world, 2000, None);
        self.world.run(self.world.awake_at().max(self.world.zookeeper_outage_end()));
        self.world.heal_all();
        self.cluster.boot_all(&mut self.world);
        // No report was checked meanwhile, and a connection may still be held up.
        self.world.run(self.world.now().at.plus_ms(2000));
        self.clean_since = self.world.now().at;
    }

    /// Waits until the cluster has settled, and checks that health then stays clean.
    fn require_calm(&mut self) {
        self.require_writes();
        self.settle();
        self.tolerance = Tolerance::Nothing;
        let calm_ms = 1000 + self.cluster.scenario.rng.below(2000);
        self.run_for(calm_ms);
        self.tolerance = Tolerance::Anything;
    }

    fn settle(&mut self) {
        let since = self.world.now().at;
        self.wait_for(SETTLE_MS, "the cluster is not healthy", |this| this.unsettled(since));
    }

    /// Checks that every replica has every acknowledged record.
    fn audit(mut self) -> Outcome {
        self.cluster.scenario.oracle.borrow_mut().is_probing = false;
        self.wait_for(SETTLE_MS, "records have no result", |this| {
            let open: usize = this.cluster.scenario.oracle.borrow().open.values().sum();
            Vec::from_iter((open > 0).then(|| open.to_string()))
        });
        self.cluster.scenario.audit(&mut self.world);
        self.settle();
        self.cluster.compare(&self.world, &[]);
        self.cluster.scenario.outcome(&self.world)
    }

    /// The active controller half of the time, or else any node.
    fn choose_process(&mut self) -> usize {
        let all: Vec<usize> = (0..self.plan.nodes).collect();
        let (any, rng) = (*pick(&mut self.cluster.scenario.rng, &all), &mut self.cluster.scenario.rng);
        let wants_controller = rng.one_in(2);
        let controller = match self.plan.in_zookeeper {
            true => self.observations.borrow().metadata.get(&node(any)).map(|(_, it)| types::NodeId(it.controller_id)),
            false => self.request(&DescribeQuorum).leader,
        };
        self.phase = format!("{} (controller {})", self.phase, controller.map_or(-1, |it| it.0));
        all.into_iter().find(|process| wants_controller && Some(node(*process)) == controller).unwrap_or(any)
    }

    fn fall_sick(&mut self, process: usize, sickness: Sickness) {
        self.sick.push(SickNode::new(&mut self.world, &mut self.cluster.scenario.rng, process, sickness));
    }

    /// Sends a request to a sound cluster, which must accept it.
    fn request<R: AdminRequest>(&mut self, request: &R) -> R::Answer {
        let response = self.call(request.request());
        request.read(response).unwrap_or_else(|refused| panic!("{}: {refused:?}", self.situation()))
    }

    fn call(&mut self, request: Request) -> Response {
        let reply = self.send(request);
        self.receive(&reply)
    }

    /// Sends a request to any node.
    fn send(&mut self, request: Request) -> Reply {
        let (Scenario { rng, hosts, .. }, reply) = (&mut self.cluster.scenario, Reply::default());
        let host = pick(rng, hosts).clone();
        self.world.add_actor(Box::new(SingleRequest::new(host, request, reply.clone())));
        reply
    }

    fn receive(&mut self, reply: &Reply) -> Response {
        self.wait_for(RESPONSE_MS, "a request is pending", |_| {
            Vec::from_iter(reply.borrow().is_none().then(|| "no response".to_owned()))
        });
        reply.take().expect("it has arrived")
    }

    /// Runs until `missing` is empty, and fails after `bound_ms`.
    fn wait_for(&mut self, bound_ms: u64, failure: &str, mut missing: impl FnMut(&Liveness) -> Vec<String>) {
        let since = self.world.now().at;
        loop {
            self.step();
            let (missing, waited_ms) = (missing(self), self.world.now().at.ms_since(since));
            if missing.is_empty() {
                return self
                    .world
                    .trace
                    .say(self.world.now().at, format_args!("after {waited_ms} ms, no longer true: {failure}"));
            }
            let (situation, hints) = (|| self.situation(), || self.metadata_hints());
            assert!(waited_ms < bound_ms, "{}: {failure} after {bound_ms} ms: {missing:?}{}", situation(), hints());
        }
    }

    fn run_for(&mut self, duration_ms: u64) {
        (0..duration_ms.div_ceil(STEP_MS)).for_each(|_| self.step());
    }

    fn step(&mut self) {
        self.observations.borrow_mut().pace_ms = match self.tolerance {
            Tolerance::Planned { .. } => PLANNED_PACE_MS,
            Tolerance::Anything if self.sick.is_empty() => IDLE_PACE_MS,
            Tolerance::Anything | Tolerance::Nothing | Tolerance::Slowness => PACE_MS,
        };
        self.check_pause();
        self.check_health();
        self.world.run(self.world.now().at.plus_ms(STEP_MS));
        self.sick.iter_mut().for_each(|sick| sick.sustain(&mut self.world));
    }

    /// The usual reasons why a client waits: a partition without a leader, or a node that serves outdated metadata.
    fn metadata_hints(&self) -> String {
        let (observations, oracle) = (self.observations.borrow(), self.cluster.scenario.oracle.borrow());
        let mut hints = String::new();
        for (node, (_, metadata)) in observations.metadata.iter().filter(|(_, (at, _))| self.is_fresh(*at)) {
            let listed = |(name, index): &TopicPartition| {
                let topic = metadata.topics.iter().find(|topic| topic.name.as_ref() == Some(name))?;
                topic.partitions.iter().find(|partition| partition.partition_index == index.0)
            };
            let hint = oracle.led_by.iter().find_map(|(partition, (epoch, _))| match listed(partition) {
                Some(it) if it.leader_id < 0 => {
                    Some(format!("; node {node} lists no leader of {}-{}", partition.0, partition.1))
                }
                Some(it) if it.leader_epoch >= epoch.0 => None,
                Some(_) | None => Some(format!("; node {node} serves outdated metadata")),
            });
            hints.extend(hint);
        }
        hints
    }

    fn situation(&self) -> String {
        let sick = String::from_iter(self.sick.iter().map(|sick| format!(" of node {}", node(sick.process))));
        let store = if self.plan.in_zookeeper { " with ZooKeeper" } else { "" };
        format!("{:?}{sick}{store}, {}", self.plan.trial, self.phase)
    }
}
