//! Consumer, share and streams groups under crashes, power loss, network partitions and leader changes.
//!
//! Timeouts are short and histories small, so that a seed is cheap.

use super::{Cluster, Power, RECOVERY_MS, node};
use crate::Kind;
use crate::actors::groups::{GroupOperator, IdleGroup, Member, MemberPlan};
use crate::actors::{NewTopic, Sender, Writer, create, options};
use crate::groups::{
    DEAD_LETTERS, Disks, GroupType, LogMonitor, ShareHistory, SharePlan, SharedHistory, SourceLogs, TOPICS,
    count_records,
};
use crate::ledger::SharedLedger;
use crate::mix::Part;
use crate::oracle::{Counts, Nature, Oracle};
use crate::scenario::{Scenario, Sim};
use client::{Acks, Options, ProducerOptions};
use std::collections::BTreeMap;
use types::{Instant, Rng, Text};
use wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::{IncrementalAlterConfigsRequest, Request};

const GROUP_RESOURCE: i8 = 32;
const STATE_PARTITIONS: u64 = 2;
/// The shortest lock duration that can be configured.
const LOCK_MS: u64 = 1000;
const DEFAULT_BACKOFF_MS: u64 = 1000;
/// Apart from the other workloads' senders.
const SENDER: usize = 100;

/// The groups of one seed.
pub(super) struct Groups {
    groups: Vec<(Text, GroupType)>,
    session_timeout_ms: u64,
    has_transactions: bool,
    history: SharedHistory,
    ledger: SharedLedger,
}

impl Groups {
    pub fn draw(rng: &mut Rng) -> Groups {
        use GroupType::{Consumer, Share, Streams};
        let types: &[GroupType] = match rng.below(10) {
            0..3 => &[Consumer],
            3 => &[Streams],
            4 => &[Consumer, Streams],
            5..8 => &[Share],
            8 => &[Share, Share],
            _ => &[Consumer, Share, Streams],
        };
        let name = |(number, group_type): (usize, &GroupType)| (Text::from(format!("n{number}")), *group_type);
        Groups {
            groups: types.iter().enumerate().map(name).collect(),
            session_timeout_ms: 600 + rng.below(900),
            has_transactions: rng.one_in(2),
            history: SharedHistory::default(),
            ledger: SharedLedger::default(),
        }
    }

    pub fn end_faults(&self, oracle: &Oracle) {
        self.history.borrow_mut().is_healing = true;
        self.ledger.borrow_mut().is_over = true;
        self.history.borrow().check_deliveries(oracle, Instant(u64::MAX));
    }

    pub fn count(&self, world: &Sim, counts: &mut Counts) {
        let history = self.history.borrow();
        counts.assigned += history.ownership.assigned;
        counts.committed += history.ownership.commits;
        counts.consumed += history.delivered();
        count_records(&disks(world)[0], counts);
    }

    pub fn settings(&self, rng: &mut Rng, count: usize) -> Vec<(String, String)> {
        let number = |name: &str, value: u64| (name.to_owned(), value.to_string());
        let mut all = vec![
            ("vltava.group.fast.rebalance.enable".to_owned(), rng.one_in(2).to_string()),
            ("log.cleaner.min.cleanable.ratio".to_owned(), "0.01".to_owned()),
            number("broker.session.timeout.ms", 1000 + rng.below(1000)),
            number("broker.heartbeat.interval.ms", 200 + rng.below(100)),
            number("replica.lag.time.max.ms", 1000 + rng.below(1000)),
            number("controller.quorum.election.timeout.ms", 200 + rng.below(400)),
            number("controller.quorum.fetch.timeout.ms", 600 + rng.below(600)),
            number("controller.quorum.election.backoff.max.ms", 50 + rng.below(300)),
            number("replica.fetch.wait.max.ms", 500),
            // The checks expect the default dead-letter topics on every broker.
            number("default.replication.factor", count as u64),
            // Rolls the segments of the internal topics, so that they are compacted and pruned.
            number("log.roll.ms", 300 + rng.below(2000)),
            number("log.cleaner.delete.retention.ms", rng.below(1000)),
            number("offsets.commit.timeout.ms", 500 + rng.below(2000)),
            number("group.streams.initial.rebalance.delay.ms", rng.below(300)),
            number("group.streams.num.standby.replicas", rng.below(3)),
            number("group.share.min.record.lock.duration.ms", LOCK_MS),
            number("group.share.record.lock.duration.ms", LOCK_MS),
            number("group.share.initialize.retry.interval.ms", 2500),
            number("share.coordinator.state.topic.num.partitions", 1 + rng.below(STATE_PARTITIONS)),
            number("share.coordinator.state.topic.replication.factor", count as u64),
            number("share.coordinator.state.topic.min.isr", count.min(2) as u64),
            number("share.coordinator.state.topic.prune.interval.ms", 200 + rng.below(1000)),
            number("share.coordinator.cold.partition.snapshot.interval.ms", 500 + rng.below(2000)),
            number("share.coordinator.snapshot.update.records.per.snapshot", rng.below(12)),
            number("share.coordinator.write.timeout.ms", 500 + rng.below(2000)),
        ];
        for protocol in ["consumer", "share", "streams"] {
            let (session_ms, heartbeat_ms) = (self.session_timeout_ms, self.session_timeout_ms / 4);
            for (name, value) in [("session.timeout.ms", session_ms), ("heartbeat.interval.ms", heartbeat_ms)] {
                all.extend(["", "min.", "max."].map(|bound| number(&format!("group.{protocol}.{bound}{name}"), value)));
            }
            let interval_ms = if rng.one_in(2) { 0 } else { rng.below(400) };
            all.push(number(&format!("group.{protocol}.assignment.interval.ms"), interval_ms));
        }
        if rng.one_in(4) {
            all.push(("group.consumer.migration.policy".to_owned(), "upgrade".to_owned()));
        }
        let transactions = super::exactly_once::settings(rng, count);
        all.extend(transactions.into_iter().map(|(name, value)| (name.to_owned(), value)));
        all
    }
}

impl Cluster {
    pub(super) fn client_options(&mut self) -> Options {
        Options { version_caps: BTreeMap::new(), ..options(&mut self.scenario.rng, &self.scenario.hosts) }
    }

    pub(super) fn start_groups(&mut self, world: &mut Sim, plan: &Groups) {
        self.set_up_groups(world, plan, &plan.history);
        self.add_members(world, plan, &plan.history);
        if !plan.history.borrow().shares.is_empty() {
            self.add_producers(world, plan, &plan.ledger);
        }
        if self.scenario.kind == Kind::Groups {
            let nodes = Vec::from_iter((0..self.count()).map(node));
            let topic = self.scenario.topics.iter().find(|topic| topic.name == TOPICS[0]).expect("it is set up");
            let partitions = topic.partitions;
            world.add_actor(Box::new(IdleGroup::new(self.client_options(), plan.history.clone(), nodes, partitions)));
        }
    }

    /// Group configs precede the topics in the metadata log, so no broker serves a topic without them.
    fn set_up_groups(&mut self, world: &mut Sim, plan: &Groups, history: &SharedHistory) {
        let replicas = self.replicas();
        let new_topic = |name, partitions, configs: &[(&str, &str)]| {
            let configs = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            NewTopic { name: Text::from_static(name), partitions, replicas, configs }
        };
        let is_finalized = !self.has(Part::Upgrade);
        let rng = &mut self.scenario.rng;
        let mut setup: Vec<Request> = Vec::new();
        for (group, _) in plan.groups.iter().filter(|(_, group_type)| *group_type == GroupType::Share) {
            let share = draw_share_plan(rng, is_finalized);
            world.trace.say(world.now().at, format_args!("{group}: {share:?}"));
            if share.has_dead_letters && !share.uses_defaults {
                let configs = [("errors.deadletterqueue.group.enable", "true"), ("segment.ms", "600000")];
                setup.push(create(&new_topic(DEAD_LETTERS, 1, &configs)).into());
            }
            setup.push(share_configs(group, &share).into());
            history.borrow_mut().shares.insert(group.clone(), ShareHistory::new(share));
        }
        for name in TOPICS {
            let rng = &mut self.scenario.rng;
            let compacted = name == TOPICS[0] && rng.one_in(4);
            let policy = [("cleanup.policy", if compacted { "compact,delete" } else { "delete" })];
            let mut topic = new_topic(name, 1 + i32::try_from(rng.below(2)).expect("small"), &policy);
            // The history checks the records, so the oracle does not.
            let nature = Nature { fleeting: true, compacted, ..Nature::default() };
            self.scenario.oracle.borrow_mut().natures.insert(topic.name.clone(), nature);
            self.tier(&mut topic);
            setup.push(create(&topic).into());
            self.scenario.topics.push(topic);
        }
        let (options, oracle) = (self.client_options(), self.scenario.oracle.clone());
        world.add_actor(Box::new(GroupOperator::new(options, oracle, history.clone(), setup, replicas)));
        let deadline = world.now().at.plus_ms(RECOVERY_MS);
        while !history.borrow().is_set_up {
            assert!(world.now().at < deadline, "the topics and group configs do not exist after {RECOVERY_MS} ms");
            world.run(world.now().at.plus_ms(50));
        }
        if !history.borrow().shares.is_empty() {
            // A machine that loses its page cache can lose its copy of a committed record before the monitor sees it.
            let copies_min = if matches!(self.faults.power, Power::GoesAt(_)) { 1 } else { self.count().min(2) };
            world.add_actor(Box::new(LogMonitor::new(disks(world), history.clone(), copies_min, STATE_PARTITIONS)));
        }
    }

    fn add_members(&mut self, world: &mut Sim, plan: &Groups, history: &SharedHistory) {
        for (number, (group, group_type)) in plan.groups.iter().enumerate() {
            let is_consumer = *group_type == GroupType::Consumer;
            let rng = &mut self.scenario.rng;
            let (is_mixed, is_cooperative) = (is_consumer && rng.one_in(2), rng.one_in(2));
            let pace_ms = 200 + rng.below(800);
            for index in 0..2 + usize::try_from(rng.below(if plan.groups.len() > 1 { 2 } else { 3 })).expect("few") {
                let options = self.client_options();
                let rng = &mut self.scenario.rng;
                let is_static = match group_type {
                    GroupType::Consumer => rng.one_in(3),
                    GroupType::Streams => options.seed.is_multiple_of(2),
                    GroupType::Share => false,
                };
                // A classic group does not rebalance when a static member returns. It would miss a new subscription, and
                // the second round of a cooperative rebalance.
                let may_be_classic = is_mixed && !(is_static && is_cooperative);
                let member = MemberPlan {
                    group: group.clone(),
                    group_type: *group_type,
                    slot: 10 * number + index,
                    instance_id: is_static.then(|| Text::from(format!("i{index}"))),
                    classic_percent: if may_be_classic { 60 } else { 0 },
                    is_cooperative,
                    has_fixed_subscription: is_mixed && is_static || *group_type == GroupType::Share && index == 0,
                    session_timeout_ms: plan.session_timeout_ms,
                    rebalance_timeout_ms: 400 + rng.below(600),
                    pace_ms,
                    replicas: i16::try_from(world.processes.len()).expect("few"),
                    options,
                };
                world.add_actor(Box::new(Member::new(member, history.clone(), rng.next_u64())));
            }
        }
    }

    fn add_producers(&mut self, world: &mut Sim, plan: &Groups, ledger: &SharedLedger) {
        let options = ProducerOptions {
            cluster: self.client_options(),
            acks: Acks::All,
            idempotent: true,
            delivery_timeout_ms: 8000,
            ..self.scenario.producer_options()
        };
        let transactional = ProducerOptions {
            cluster: self.client_options(),
            transactional_id: Some(Text::from_static("writer")),
            transaction_timeout_ms: 1500,
            ..options.clone()
        };
        let Scenario { rng, oracle, topics, .. } = &mut self.scenario;
        let sender = Sender::new(SENDER, options, oracle.clone(), TOPICS.map(Text::from_static).into(), rng.next_u64());
        world.add_actor(Box::new(sender.limited(40 + rng.below(100), 400)));
        if plan.has_transactions {
            let topic = topics.iter().find(|topic| topic.name == TOPICS[1]).expect("it is set up");
            let (name, partitions) = (topic.name.clone(), u64::from(topic.partitions.unsigned_abs()));
            let recipe = Box::new(move |_: &mut Rng| transactional.clone());
            let writer =
                Writer::new(0, Text::from_static("writer"), recipe, ledger.clone(), name, partitions, rng.next_u64());
            world.add_actor(Box::new(writer.paced(300)));
        }
    }

    /// Waits until every group is stable and every record is acknowledged or archived, then checks the history.
    pub(super) fn settle_groups(&mut self, world: &mut Sim, plan: &Groups) {
        let (disks, since, history) = (disks(world), world.now().at, &plan.history);
        // A broker that lost power looks healthy until its session expires, and recovers its logs only after that.
        world.run(since.plus_ms(2_000));
        loop {
            world.run(world.now().at.plus_ms(250));
            let (now, history) = (world.now().at, history.borrow());
            let mut problems = history.unconverged(Instant(now.0 - 1000 * plan.session_timeout_ms));
            problems.extend(self.problems(world));
            let is_late = now >= since.plus_ms(RECOVERY_MS);
            if !problems.is_empty() {
                assert!(!is_late, "the groups have not converged {RECOVERY_MS} ms after the last fault: {problems:?}");
                continue;
            }
            let logs = SourceLogs::read(&disks, &history);
            let incomplete = history.incomplete(&logs);
            if incomplete.is_empty() || is_late {
                history.check_deliveries(&self.scenario.oracle.borrow(), since);
                history.check_outcomes(&logs);
                assert!(
                    incomplete.is_empty(),
                    "neither acknowledged nor archived after {RECOVERY_MS} ms: {incomplete:?}"
                );
                return;
            }
        }
    }
}

fn disks(world: &Sim) -> Vec<Disks> {
    world.processes.iter().map(|process| Disks(process.program.disks.clone())).collect()
}

fn draw_share_plan(rng: &mut Rng, is_finalized: bool) -> SharePlan {
    // Derived without a draw, so that the other settings of a seed stay the same.
    let mut derived = Rng::new(rng.clone().next_u64());
    let drawn = SharePlan {
        delay_ms: if is_finalized && derived.one_in(4) { 50 + derived.below(600) } else { 0 },
        lock_ms: LOCK_MS + rng.below(500),
        delivery_limit: 2 + i16::try_from(rng.below(4)).expect("small"),
        read_committed: rng.one_in(2),
        backoff_ms: if rng.one_in(3) { (50 + rng.below(150), 200 + rng.below(400)) } else { (0, 0) },
        has_dead_letters: !rng.one_in(3),
        copies_records: rng.one_in(2),
        uses_defaults: false,
    };
    if !is_finalized || !derived.one_in(4) {
        return drawn;
    }
    SharePlan {
        read_committed: true,
        backoff_ms: (DEFAULT_BACKOFF_MS, DEFAULT_BACKOFF_MS + derived.below(500)),
        has_dead_letters: true,
        copies_records: true,
        uses_defaults: true,
        ..drawn
    }
}

fn share_configs(group: &Text, plan: &SharePlan) -> IncrementalAlterConfigsRequest {
    let isolation_level = if plan.read_committed { "read_committed" } else { "read_uncommitted" };
    let mut configs = vec![
        ("share.auto.offset.reset", "earliest".to_owned()),
        ("share.isolation.level", isolation_level.to_owned()),
        ("share.record.lock.duration.ms", plan.lock_ms.to_string()),
        ("share.delivery.count.limit", plan.delivery_limit.to_string()),
        ("share.partition.max.record.locks", "100".to_owned()),
        ("vltava.share.retry.backoff.ms", plan.backoff_ms.0.to_string()),
        ("vltava.share.retry.backoff.max.ms", plan.backoff_ms.1.to_string()),
    ];
    if plan.delay_ms > 0 {
        configs.push(("vltava.share.delivery.delay.ms", plan.delay_ms.to_string()));
    }
    if plan.uses_defaults {
        let defaults = ["share.auto.offset.reset", "share.isolation.level", "vltava.share.retry.backoff.ms"];
        configs.retain(|(name, _)| !defaults.contains(name));
    } else if !plan.has_dead_letters {
        configs.push(("errors.deadletterqueue.topic.name", String::new()));
    } else {
        configs.push(("errors.deadletterqueue.topic.name", DEAD_LETTERS.to_owned()));
        configs.push(("errors.deadletterqueue.copy.record.enable", plan.copies_records.to_string()));
    }
    let config = |(name, value): (&'static str, String)| AlterableConfig {
        name: Text::from_static(name),
        value: Some(Text::from(value)),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: GROUP_RESOURCE,
        resource_name: group.clone(),
        configs: configs.into_iter().map(config).collect(),
        ..Default::default()
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }
}
