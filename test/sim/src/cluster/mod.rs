//! Multi-broker scenarios: their faults and invariants.
//!
//! Safety: under any fault, no acknowledged record is lost and brokers stay consistent. Liveness: within a time limit
//! after the last fault, every partition has a leader and a full ISR, all clients finish, and new ones are served.

mod backups;
mod balancing;
mod bucket;
mod clocks;
mod damage;
mod directories;
mod disks;
mod exactly_once;
mod failover;
mod flapping;
mod flips;
mod groups;
mod idle;
pub mod liveness;
#[cfg(test)]
mod metadata_rollback;
#[cfg(test)]
mod older_copy;
mod outage;
mod overlaps;
#[cfg(test)]
mod racks;
mod replica_dump;
mod restore;
mod restored_groups;
mod rolling;
mod shape;
pub mod tiered;
mod undelete;
mod unrepairable;
#[cfg(test)]
mod upgrade;

use crate::actors::{Inspector, MetadataMigrator, Reassigner, SecurityAdmin, Sender, options, poll_interval_ms};
use crate::broker::{BrokerProgram, NODE};
use crate::mix::{Mix, Overlaps, Part};
use crate::network::Place::{self, Client, Process};
use crate::node::Crash;
use crate::oracle::Nature;
use crate::replicas::{Stored, holdings};
use crate::scenario::{Kind, Outcome, Scenario, Sim};
use crate::world::{Pace, World};
use broker::Settings;
use broker::setting;
use client::{Acks, Options, ProducerOptions, TopicPartition};
use damage::Damage;
use directories::Directories;
use flips::Flips;
pub(crate) use flips::allows_flips;
use groups::Groups;
use log::{Disk, MemoryDisk};
use shape::Shape;
use std::collections::BTreeMap;
use types::{Instant, NodeId, Offset, Rng, Text};
use undelete::Undelete;

/// How long a cluster may take to become healthy after the last fault, in simulated time.
const RECOVERY_MS: u64 = 30_000;
/// How long a healthy cluster may take to acknowledge new records.
const PROOF_MS: u64 = 10_000;
/// How long all brokers may take to stop.
const STOP_MS: u64 = 10_000;
/// The time limit for verifying that the brokers apply the acknowledged ACLs, users and quotas.
const SECURITY_CHANGES_MS: u64 = 20_000;
/// The number of the sender that verifies recovery.
const PROOF: usize = 1000;
const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";

/// The faults that a scenario injects.
#[derive(Clone, Copy, Debug)]
struct Faults {
    kills: bool,
    stops: bool,
    /// Which machines lose power.
    power: Power,
    cuts: bool,
    clocks: bool,
    pauses: bool,
    /// The process whose disk fills up intermittently.
    full: Option<usize>,
    /// The process that loses its disk once. It restarts with an empty one, and must not vote before it has caught up.
    wipe: Option<usize>,
}

impl Faults {
    fn add_to(&self, mix: Mix) -> Mix {
        mix.with(Part::Kills, self.kills)
            .with(Part::Stops, self.stops)
            .with(Part::PowerLoss, self.power != Power::Stays)
            .with(Part::NetworkPartitions, self.cuts)
            .with(Part::ClockDrift, self.clocks)
            .with(Part::Pauses, self.pauses)
            .with(Part::FullDisk, self.full.is_some())
            .with(Part::LostDisk, self.wipe.is_some())
    }

    /// Restricts the faults so that other replicas keep the data of a process that will lose it (F1).
    fn save_what_is_at(&mut self, process: usize) {
        self.full = None;
        self.power = if self.power == Power::Stays { Power::Stays } else { Power::GoesAt(process) };
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Power {
    Stays,
    /// Any machine, or all at once. Acknowledged records are durable by default, or through `flush.messages=1`.
    GoesAnywhere,
    /// Only this machine; unsynced records survive in the others' page caches.
    GoesAt(usize),
}

struct Cluster {
    scenario: Scenario,
    faults: Faults,
    directories: Directories,
    damage: Option<Damage>,
    flips: Option<Flips>,
    flapping: flapping::Flapping,
    undelete: Undelete,
    overlaps: Overlaps,
    shape: Shape,
    /// A voter comes back with an empty disk.
    wipes: bool,
    /// The number of voters; the other nodes are observers.
    voters: usize,
    /// The survivor of a quorum recovery.
    only_voter: Option<usize>,
    /// By process: its exit count when a restart was last scheduled.
    booked: Vec<u64>,
    clients: usize,
}

pub fn run(scenario: Scenario, seed: u64, print: bool) -> Outcome {
    let mut scenario = scenario;
    scenario.mix = scenario.mix.with(Part::Balancing, balancing::is_drawn(&scenario, seed));
    let (rng, mix) = (&mut scenario.rng, scenario.mix);
    // The monitor of the groups reads their records from every broker's disks.
    let has_groups = mix.has(Part::Groups);
    let shape = Shape::draw(rng, scenario.kind);
    let (count, voters) = match rng.below(16) {
        _ if mix.has(Part::Balancing) => (5, 3),
        0..5 if scenario.kind == Kind::Groups => (1, 1),
        0 if !mix.has(Part::Reassignments) && !scenario.kind.flips_bits() => (1, 1),
        _ if has_groups => (3, 3),
        5..9 if mix.has(Part::Reassignments) => (4, 3),
        1 => (5, 5),
        2 | 3 => (4, 3),
        _ => (shape.brokers.unwrap_or(3), 3),
    };
    let mut faults = Faults {
        kills: rng.below(4) > 0,
        stops: rng.one_in(2),
        power: match rng.below(4) {
            0 => Power::GoesAnywhere,
            // A single broker has no replica to recover unsynced records from (F1).
            1 if count > 1 => Power::GoesAt(usize::try_from(rng.below(count as u64)).expect("few")),
            _ => Power::Stays,
        },
        cuts: rng.one_in(2),
        clocks: rng.one_in(3),
        pauses: rng.one_in(3),
        full: rng.one_in(6).then(|| usize::try_from(rng.below(count as u64)).expect("few")),
        wipe: (count >= 3 && rng.one_in(5) && !has_groups).then(|| usize::try_from(rng.below(3)).expect("few")),
    };
    if let Some(victim) = faults.wipe {
        faults.save_what_is_at(victim);
    }
    let directories = Directories::draw(seed, count, &mut faults, !has_groups);
    scenario.hosts = (0..count).map(Sim::host).collect();
    let flips = Flips::draw(&scenario, seed, &faults, directories.loser());
    let damage = Damage::draw(seed, count).filter(|_| flips.is_none());
    scenario.mix = directories
        .add_to(faults.add_to(mix))
        .with(Part::Damage, damage.is_some() || flips.is_some())
        .with(Part::Decommission, balancing::decommissions(&scenario, seed, voters))
        .with(Part::ObjectDamage, mix.has(Part::Tiering) && Rng::new(!seed).one_in(2));
    let undelete = Undelete::draw(&scenario, seed);
    scenario.mix = scenario.mix.with(Part::Undelete, matches!(undelete, Undelete::Planned(_)));
    let mut cluster = Cluster { damage, flips, undelete, voters, shape, ..Cluster::new(scenario, faults, directories) };
    cluster.run(seed, print)
}

impl Cluster {
    /// All nodes vote, and no file is damaged.
    fn new(scenario: Scenario, faults: Faults, directories: Directories) -> Cluster {
        let count = scenario.hosts.len();
        Cluster {
            scenario,
            faults,
            directories,
            damage: None,
            flips: None,
            flapping: flapping::Flapping::default(),
            undelete: Undelete::default(),
            overlaps: Overlaps::default(),
            shape: Shape::default(),
            wipes: faults.wipe.is_some(),
            voters: count,
            only_voter: None,
            booked: vec![u64::MAX; count],
            clients: 0,
        }
    }

    /// Runs the workloads of the scenario's mix under its faults, and then injects the faults that need a healthy cluster.
    fn run(&mut self, seed: u64, print: bool) -> Outcome {
        let ledger = self.has(Part::Transactions).then(|| self.plan_transactions());
        let groups = self.has(Part::Groups).then(|| Groups::draw(&mut self.scenario.rng));
        self.shape_topics();
        let world = &mut self.boot(groups.as_ref(), print);
        if !self.scenario.topics.is_empty() {
            self.scenario.administrate(world);
        }
        groups.iter().for_each(|groups| self.start_groups(world, groups));
        if self.has(Part::Records) {
            self.scenario.people(world);
        }
        ledger.iter().for_each(|ledger| self.start_transactions(world, ledger));
        self.inspect(world);
        self.restore_zookeeper(world, seed);
        self.move_replicas(world);
        self.reassign_replicas(world);
        self.decommission_broker(world);
        self.move_metadata(world);
        self.add_security_admin(world);
        self.faults_for(world, if groups.is_some() { 4_000 } else { 12_000 }, ledger.as_ref());
        groups.iter().for_each(|groups| groups.end_faults(&self.scenario.oracle.borrow()));
        self.heal(world);
        let healed_at = world.now().at;
        self.await_flip_repairs(world, ledger.as_ref());
        self.await_undelete(world);
        self.finalize_upgrade(world);
        let snapshot = self.take_snapshot(world);
        let settle = |cluster: &mut Cluster, world: &mut Sim| {
            ledger.iter().for_each(|ledger| cluster.finish_transactions(world, ledger));
            groups.iter().for_each(|groups| cluster.settle_groups(world, groups));
        };
        settle(self, world);
        self.await_security_changes(world);
        if self.has(Part::Records) {
            self.prove(world);
            self.fail_over(world);
            self.wake_during_fault(world);
            self.lose_disks(world);
        }
        self.set_one_clock_wrong(world);
        snapshot.into_iter().for_each(|snapshot| self.restore_snapshot(world, snapshot));
        self.damage_replicas(world, ledger.as_ref(), healed_at);
        self.check_balancer(world);
        if [Part::Records, Part::Damage, Part::ClockSteps, Part::Balancing].into_iter().any(|part| self.has(part)) {
            settle(self, world);
        }
        self.scenario.audit(world);
        self.wait_until_healthy(world);
        self.check_backup(world, ledger.as_ref());
        self.compare(world, ledger.as_ref().map_or(&[], |_| &exactly_once::TOPICS));
        let mut outcome = self.scenario.outcome(world);
        ledger.iter().for_each(|ledger| exactly_once::count(ledger, &mut outcome.counts));
        groups.iter().for_each(|groups| groups.count(world, &mut outcome.counts));
        self.lose_all_power(world);
        if self.has(Part::ZooKeeper) {
            self.leave_to_kafka(world);
        }
        Outcome { hash: outcome.hash ^ world.trace.hash().rotate_left(1), overlaps: self.overlaps, ..outcome }
    }

    fn boot(&mut self, groups: Option<&Groups>, print: bool) -> Sim {
        let mut settings = Vec::from_iter(self.damage.as_mut().map(Damage::settings));
        settings.extend(self.flips.as_ref().map(Flips::settings));
        let count = self.count();
        settings.extend(groups.into_iter().flat_map(|groups| groups.settings(&mut self.scenario.rng, count)));
        settings.extend(self.balancer_settings());
        settings.extend(self.bucket_settings().into_iter().chain(self.upgrade_settings()));
        let mut world = self.world_with(print, &settings);
        self.add_bucket(&mut world);
        let Cluster { scenario: Scenario { mix, .. }, voters, faults, directories, shape, .. } = &*self;
        world.trace.say(
            world.now().at,
            format_args!(
                "{count} brokers, {voters} vote: {shape:?}, {mix:?}, {faults:?}, {directories:?}, {settings:?}"
            ),
        );
        for process in 0..count {
            let later_us = self.scenario.rng.below(500_000);
            world.boot_later(process, later_us);
        }
        world
    }

    fn has(&self, part: Part) -> bool {
        self.scenario.mix.has(part)
    }

    fn count(&self) -> usize {
        self.scenario.hosts.len()
    }

    fn nodes(&self) -> Vec<NodeId> {
        (0..self.count()).map(node).collect()
    }

    fn replicas(&self) -> i16 {
        i16::try_from(self.count().min(3)).expect("few")
    }

    /// Gives every topic up to three replicas. Most topics keep `min.insync.replicas=2`.
    fn shape_topics(&mut self) {
        let replicas = self.replicas();
        let risks_page_cache = self.scenario.sets_flush_messages && matches!(self.faults.power, Power::GoesAt(_));
        for topic in &mut self.scenario.topics {
            let rng = &mut self.scenario.rng;
            topic.replicas = replicas;
            let alone = rng.one_in(4) && !self.wipes && !self.directories.is_lost && self.flips.is_none();
            if alone {
                topic.configs.push(("min.insync.replicas".to_owned(), "1".to_owned()));
            }
            // With `min.insync.replicas=1`, a power loss would lose records that are only in the leader's page cache (F1).
            if alone && risks_page_cache || rng.one_in(6) {
                topic.configs.push(("flush.messages".to_owned(), "1".to_owned()));
            }
        }
        self.tier_topics();
    }

    /// `overrides` replace the settings that are drawn here.
    fn world_with(&mut self, print: bool, overrides: &[(String, String)]) -> Sim {
        let (count, mix) = (self.count(), self.scenario.mix);
        let rng = &mut self.scenario.rng;
        let mut common: Vec<(&str, String)> = vec![
            ("auto.create.topics.enable", "false".to_owned()),
            ("offsets.topic.num.partitions", (1 + rng.below(3)).to_string()),
            ("offsets.topic.replication.factor", count.min(3).to_string()),
            ("min.insync.replicas", count.min(2).to_string()),
            ("group.min.session.timeout.ms", "50".to_owned()),
            ("group.initial.rebalance.delay.ms", rng.below(200).to_string()),
            ("log.initial.task.delay.ms", "0".to_owned()),
            ("log.retention.check.interval.ms", (100 + poll_interval_ms(rng, 1000)).to_string()),
            ("log.cleaner.backoff.ms", (50 + poll_interval_ms(rng, 500)).to_string()),
            ("log.segment.delete.delay.ms", rng.below(1000).to_string()),
        ];
        if mix.has(Part::Security) {
            // The security admin changes and deletes these users, and fails if a restart or failover restores one.
            let user = |subject| {
                format!("SCRAM-SHA-256=[name=subject-{subject},salt=,stored_key=,server_key=,iterations=8192]")
            };
            common.extend([
                ("vltava.initial.scram.users", [1, 4, 7, 10].map(user).join(";")),
                ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned()),
                ("super.users", format!("User:{NODE}")),
                ("allow.everyone.if.no.acl.found", "true".to_owned()),
            ]);
        }
        if rng.one_in(2) {
            common.push(("broker.session.timeout.ms", (1000 + rng.below(4000)).to_string()));
            common.push(("broker.heartbeat.interval.ms", (100 + rng.below(400)).to_string()));
        }
        if rng.one_in(2) {
            common.push(("controller.quorum.election.timeout.ms", (200 + rng.below(800)).to_string()));
            common.push(("controller.quorum.fetch.timeout.ms", (400 + rng.below(1600)).to_string()));
            common.push(("controller.quorum.election.backoff.max.ms", (50 + rng.below(500)).to_string()));
        }
        if rng.below(4) > 0 {
            common.push(("replica.lag.time.max.ms", (500 + rng.below(2900)).to_string()));
        }
        if rng.one_in(2) {
            common.push(("replica.fetch.wait.max.ms", (20 + poll_interval_ms(rng, 480)).to_string()));
        }
        if mix.has(Part::Transactions) {
            common.extend(exactly_once::settings(rng, count));
        }
        // By default only one copy may be durable, which must then not be the damaged one (F1).
        let loses_any_power = self.faults.power == Power::GoesAnywhere;
        if self.scenario.sets_flush_messages || loses_any_power && self.flips.is_some() {
            common.push(crate::scenario::flush_messages(loses_any_power));
        }
        common.extend(crate::scenario::fetch_session_slots(rng));
        common.extend(self.shape.setting());
        // Derived without a draw, so that the other settings of a seed stay the same.
        let mut side = Rng::new(!rng.clone().next_u64());
        if side.one_in(2) {
            common.push(("log.flush.offset.checkpoint.interval.ms", (200 + side.below(3000)).to_string()));
        }
        if !mix.has(Part::ZooKeeper) && side.one_in(2) {
            common.push(("metadata.log.max.record.bytes.between.snapshots", (500 + side.below(5000)).to_string()));
        }
        if !matches!(self.scenario.kind, Kind::Groups | Kind::Tiered) && side.one_in(3) {
            // Short enough for the transient faults to cause demotions and returns.
            common.push(("vltava.demotion.timeout.ms", (500 + side.below(700)).to_string()));
            common.push(("vltava.demotion.quiet.ms", (200 + side.below(1500)).to_string()));
        }
        // Before an upgrade is finalized, the defaults are Kafka's. A decommission can leave a new topic too few brokers.
        if count >= 3 && !mix.has(Part::Upgrade) && !mix.has(Part::Decommission) && side.one_in(2) {
            common.retain(|(name, _)| !["min.insync.replicas", "offsets.topic.replication.factor"].contains(name));
        } else {
            common.push(("default.replication.factor", count.min(3).to_string()));
        }
        let voter = |process| (node(process), Text::from(Sim::host(process)), crate::broker::PORT);
        let in_zookeeper =
            mix.has(Part::ZooKeeper).then(|| [200, 2_000, 400_000][usize::try_from(rng.below(3)).expect("few")]);
        if in_zookeeper.is_some() {
            let bytes = 500 + rng.below(5_000);
            common.push(("metadata.log.max.record.bytes.between.snapshots", bytes.to_string()));
        }
        common.retain(|(name, _)| overrides.iter().all(|(other, _)| other != name));
        common.extend(overrides.iter().map(|(name, value)| (name.as_str(), value.clone())));
        let voters: Vec<_> = (0..self.voters).filter(|_| in_zookeeper.is_none()).map(voter).collect();
        let mut programs = Vec::new();
        for process in 0..count {
            let own = ("node.id", node(process).to_string());
            let given = common.iter().chain([&own]).map(|(name, value)| (*name, value.as_str()));
            let settings = Settings::read(given);
            let first_disk = MemoryDisk::new(rng.next_u64());
            programs.push(BrokerProgram {
                kerberos: Default::default(),
                registry: Default::default(),
                memory: None,
                disks: self.directories.of(process, first_disk),
                unmounted: None,
                frozen: None,
                journal_faults: Default::default(),
                settings: settings.unwrap_or_else(|problems| panic!("the settings are refused: {problems:?}")),
                shards: self.shape.shards.unwrap_or(1 + u16::try_from(rng.below(3)).expect("small")),
                host: Sim::host(process),
                voters: voters.clone(),
                in_zookeeper,
                bucket: None,
            });
        }
        let mut world = World::new(rng.next_u64(), programs, print);
        world.may_fail = self.faults.full.is_some();
        world.has_backlogs = self.scenario.kind == Kind::Backlog;
        world.power_loss_is_silent = rng.one_in(2);
        if rng.one_in(4) {
            world.pace.network_us = (100, 10_000);
        }
        if rng.one_in(4) {
            world.pace.job_us = (100, 20_000);
        }
        world
    }

    fn inspect(&mut self, world: &mut Sim) {
        let nodes = self.nodes();
        let scenario = &mut self.scenario;
        let options = Options { version_caps: BTreeMap::new(), ..options(&mut scenario.rng, &scenario.hosts) };
        let inspector = Inspector::new(options, scenario.oracle.clone(), nodes, scenario.rng.next_u64());
        let inspector = inspector.losing_disks(self.wipes || self.directories.is_lost);
        self.clients = world.add_actor(Box::new(inspector)) + 1;
    }

    fn reassign_replicas(&mut self, world: &mut Sim) {
        if !self.has(Part::Reassignments) {
            return;
        }
        let (options, nodes, Scenario { oracle, topics, .. }) = (self.client_options(), self.nodes(), &self.scenario);
        let names = topics.iter().map(|topic| topic.name.clone()).chain([OFFSETS, TRANSACTIONS].map(Text::from_static));
        // The monitor of the groups expects every broker to have their topics.
        let names = names.filter(|name| !crate::groups::TOPICS.contains(&&**name) || !self.has(Part::Groups)).collect();
        world.add_actor(Box::new(Reassigner::new(options, oracle.clone(), nodes, names)));
        oracle.borrow_mut().subjects.push("assignments");
    }

    /// Sometimes migrates the metadata out of ZooKeeper, but not if a disk will be lost: that requires three voters.
    fn move_metadata(&mut self, world: &mut Sim) {
        let scenario = &mut self.scenario;
        if scenario.mix.has(Part::ZooKeeper) && scenario.rng.one_in(2) && self.faults.wipe.is_none() {
            let options = Options { version_caps: BTreeMap::new(), ..options(&mut scenario.rng, &scenario.hosts) };
            world.add_actor(Box::new(MetadataMigrator::new(options, scenario.oracle.clone(), scenario.rng.next_u64())));
        }
    }

    /// Adds the actor that changes ACLs, users and quotas.
    fn add_security_admin(&mut self, world: &mut Sim) {
        if !self.has(Part::Security) {
            return;
        }
        let nodes = self.nodes();
        let scenario = &mut self.scenario;
        let options = Options { version_caps: BTreeMap::new(), ..options(&mut scenario.rng, &scenario.hosts) };
        world.add_actor(Box::new(SecurityAdmin::new(options, scenario.oracle.clone(), nodes, scenario.rng.next_u64())));
    }

    /// Waits until the brokers were seen to apply the acknowledged ACLs, users and quotas.
    fn await_security_changes(&mut self, world: &mut Sim) {
        let since = world.now().at;
        while self.has(Part::Security) && self.scenario.oracle.borrow().security_changes_seen < 10 {
            world.run(world.now().at.plus_ms(200));
            let late = world.now().at >= since.plus_ms(SECURITY_CHANGES_MS);
            assert!(!late, "a healthy cluster did not apply security changes within {SECURITY_CHANGES_MS} ms");
        }
    }

    /// Injects faults for two seconds and up to `more_ms`.
    fn faults_for(&mut self, world: &mut Sim, more_ms: u64, ledger: Option<&crate::ledger::SharedLedger>) {
        // Let the cluster form first.
        let calm_ms = 300 + self.scenario.rng.below(1500);
        world.run(world.now().at.plus_ms(calm_ms));
        let until = world.now().at.plus_ms(2000 + self.scenario.rng.below(more_ms));
        let often = [60, 300, 1200][usize::try_from(self.scenario.rng.below(3)).expect("small")];
        while world.now().at < until {
            let step = world.now().at.plus_ms(1 + self.scenario.rng.below(often));
            self.run_until_flip(world, step);
            self.fault(world);
            if world.has_backlogs {
                self.overload_shards(world);
            }
            if self.has(Part::ZooKeeper) {
                self.zookeeper_fault(world);
            }
            self.directory_fault(world);
            self.congest_directory(world);
            self.damage_fault(world);
            self.flip_bit(world, ledger);
            self.undelete_topic(world);
            self.step_clock(world);
            self.bucket_fault(world);
            self.backup_fault(world, ledger);
            self.upgrade_one(world);
            self.note_overlaps(world);
            self.book_starts(world);
        }
    }

    fn fault(&mut self, world: &mut Sim) {
        let count = self.count();
        let rng = &mut self.scenario.rng;
        let victim = usize::try_from(rng.below(count as u64)).expect("few");
        let faults = self.faults;
        match rng.below(20) {
            0..3 => world.reset(),
            3..5 => world.hold_up(1000 * rng.below(1500)),
            5 | 6 => {
                let shard = usize::try_from(rng.below(3)).expect("small");
                world.stall(victim, shard, 1000 * rng.below(800));
            }
            7 | 8 if faults.kills => self.crash(world, victim, Crash::Kill),
            9 if faults.kills && rng.one_in(4) => {
                (0..count).for_each(|victim| self.crash_one(world, victim, Crash::Kill));
            }
            10 if faults.stops => self.stop(world, victim),
            11 | 12 => match faults.power {
                Power::Stays => {}
                Power::GoesAt(victim) => self.crash_one(world, victim, Crash::PowerLoss),
                Power::GoesAnywhere if rng.one_in(4) => {
                    (0..count).for_each(|victim| self.crash_one(world, victim, Crash::PowerLoss));
                }
                Power::GoesAnywhere => self.crash(world, victim, Crash::PowerLoss),
            },
            13 | 14 if faults.cuts => drop(self.cut(world, victim)),
            15 if faults.cuts => world.heal_all(),
            16 if faults.clocks => {
                world.set_clock_rate(victim, 900 + rng.below(200));
                world.set_wall_skew(victim, i64::try_from(rng.below(4000)).expect("small") - 2000);
            }
            17 if faults.pauses => world.pause(victim, 1000 * rng.below(4000)),
            18 | 19 if faults.full.is_some() => self.fill_disk(world),
            18 | 19 if faults.wipe.is_some() => self.wipe(world),
            _ => {}
        }
    }

    /// Overloads a third of all shards, each for no longer than a stall lasts.
    fn overload_shards(&mut self, world: &mut Sim) {
        let (count, rng) = (self.count(), &mut self.scenario.rng);
        for process in 0..count {
            for shard in 0..usize::from(world.processes[process].program.shards) {
                if rng.one_in(3) {
                    let gap_us_max = [2_000, 20_000, 100_000][usize::try_from(rng.below(3)).expect("small")];
                    world.overload(process, shard, 1000 * rng.below(800), gap_us_max);
                }
            }
        }
    }

    fn zookeeper_fault(&mut self, world: &mut Sim) {
        let rng = &mut self.scenario.rng;
        match rng.below(12) {
            0 => world.end_session(usize::try_from(rng.below(self.scenario.hosts.len() as u64)).expect("few")),
            1 => world.lose_zookeeper(1000 * rng.below(4000)),
            2 => world.leave_session(usize::try_from(rng.below(self.scenario.hosts.len() as u64)).expect("few")),
            _ => {}
        }
    }

    /// Crashes a process, unless too few would remain.
    fn crash(&mut self, world: &mut Sim, victim: usize, crash: Crash) {
        let down = world.processes.iter().filter(|process| !process.is_up()).count();
        if down < self.count().div_ceil(2) {
            self.crash_one(world, victim, crash);
        }
    }

    fn crash_one(&mut self, world: &mut Sim, victim: usize, crash: Crash) {
        if world.processes[victim].is_up() {
            world.crash(victim, crash);
        }
    }

    fn stop(&mut self, world: &mut Sim, victim: usize) {
        if world.processes.iter().all(|process| process.is_up()) {
            world.stop(victim);
        }
    }

    /// Partitions a broker from another, from all others or from a client, in one or both directions. Returns the
    /// brokers that have lost a link to another.
    fn cut(&mut self, world: &mut Sim, victim: usize) -> Vec<usize> {
        let rng = &mut self.scenario.rng;
        let others: Vec<Place> = match rng.below(4) {
            0 => vec![Client(usize::try_from(rng.below(self.clients as u64)).expect("few"))],
            1 | 2 => vec![Process(usize::try_from(rng.below(self.scenario.hosts.len() as u64)).expect("few"))],
            _ => (0..self.scenario.hosts.len()).map(Process).collect(),
        };
        let way = rng.below(4);
        let mut affected = Vec::new();
        for other in others {
            match way {
                0 => world.cut(Process(victim), other),
                1 => world.cut(other, Process(victim)),
                _ => world.part(Process(victim), other),
            }
            if let Process(other) = other
                && other != victim
            {
                affected.extend([victim, other]);
            }
        }
        affected
    }

    fn block_metadata(&self, brokers: impl IntoIterator<Item = usize>, until: Instant) {
        let blocked = brokers.into_iter().map(|broker| (node(broker), until));
        self.scenario.oracle.borrow_mut().metadata_blocked_until.extend(blocked);
    }

    /// Replaces a machine with one that has the same node id and an empty disk.
    fn wipe(&mut self, world: &mut Sim) {
        // If it is the only in-sync replica, its data exists nowhere else (F1).
        let recently = Instant(world.now().at.0.saturating_sub(1_000_000));
        if !self.scenario.oracle.borrow().problems(&self.nodes(), recently).is_empty() {
            return;
        }
        let Some(victim) = self.faults.wipe.take() else { return };
        let (laggard, third) = if self.scenario.rng.one_in(2) { (1, 2) } else { (2, 1) };
        let (laggard, third) = ((victim + laggard) % 3, (victim + third) % 3);
        let is_tempted = self.scenario.rng.below(4) > 0;
        if is_tempted {
            // A voter that lacks committed records would be elected if the wiped node could vote.
            (0..self.count()).for_each(|other| world.part(Process(laggard), Process(other)));
            let behind_ms = 200 + self.scenario.rng.below(2500);
            world.run(world.now().at.plus_ms(behind_ms));
        }
        self.replace_disk(world, victim);
        if is_tempted {
            self.crash_one(world, third, Crash::Kill);
            for process in [victim, third] {
                self.booked[process] = world.processes[process].ends();
            }
            world.boot_later(victim, 1000 * self.scenario.rng.below(200));
            world.boot_later(third, 1_000_000 + 1000 * self.scenario.rng.below(5000));
            world.heal_all();
            world.run(world.now().at.plus_ms(500));
        }
    }

    fn fill_disk(&mut self, world: &mut Sim) {
        let Some(victim) = self.faults.full else { return };
        let disk = &world.processes[victim].program.disks[self.directories.one_of(victim)];
        let used: u64 = disk.files().iter().map(|(_, bytes)| bytes.len() as u64).sum();
        let is_full = self.scenario.rng.one_in(2);
        disk.set_capacity_bytes(if is_full { used + self.scenario.rng.below(2000) } else { u64::MAX });
        let process = &world.processes[victim];
        let is_any_full = process.program.disks.iter().any(is_limited);
        self.scenario.oracle.borrow_mut().set_full_disk(world.now().at, is_any_full.then(|| (victim, process.ends())));
    }

    /// Schedules a restart for each process that is down.
    fn book_starts(&mut self, world: &mut Sim) {
        for process in 0..self.count() {
            let ends = world.processes[process].ends();
            if !world.processes[process].is_up() && self.booked[process] != ends && ends > 0 {
                self.booked[process] = ends;
                let down_ms = [50, 500, 4000][usize::try_from(self.scenario.rng.below(3)).expect("small")];
                let down_us = 1000 * self.scenario.rng.below(down_ms);
                world.boot_later(process, down_us);
            }
        }
    }

    /// Ends all faults and waits until the cluster is healthy.
    fn heal(&mut self, world: &mut Sim) {
        // A process that resumed later would report its stale state as current.
        world.run(world.awake_at());
        world.heal_all();
        for process in 0..self.count() {
            for disk in &world.processes[process].program.disks {
                disk.set_capacity_bytes(u64::MAX);
                disk.set_congested(false);
            }
            world.set_clock_rate(process, 1000);
        }
        bucket::heal(world);
        self.boot_all(world);
        self.scenario.oracle.borrow_mut().is_healing = true;
        self.block_metadata(0..self.count(), world.zookeeper_outage_end());
        let since = world.now().at;
        world.trace.say(since, format_args!("all faults end"));
        self.end_directory_faults(world);
        self.recover(world);
    }

    /// Ends the delay spikes, and returns the previous pace.
    fn calm(&self, world: &mut Sim) -> Pace {
        let calm = Pace { slow_one_in: u64::MAX, remote_us: world.pace.remote_us, ..Pace::default() };
        std::mem::replace(&mut world.pace, calm)
    }

    fn boot_all(&self, world: &mut Sim) {
        for process in 0..self.count() {
            if !world.processes[process].is_up() {
                world.boot_later(process, 0);
            }
        }
    }

    fn wait_until_healthy(&self, world: &mut Sim) {
        self.expect_health(world, RECOVERY_MS);
    }

    /// `left_ms` is what remains of `RECOVERY_MS`.
    fn expect_health(&self, world: &mut Sim, left_ms: u64) {
        let mut problems = self.await_health(world, left_ms);
        if let Some(remaining_ms) = self.flapping.remaining_ms(world, &problems) {
            problems = self.await_health(world, remaining_ms);
        }
        if let Some(remaining_ms) = self.flapping.decommission_remaining_ms(world, &problems) {
            problems = self.await_health(world, remaining_ms);
        }
        replica_dump::expect_none(world, &problems);
    }

    /// Returns the problems that remain after `limit_ms`.
    fn await_health(&self, world: &mut Sim, limit_ms: u64) -> Vec<String> {
        let since = world.now().at;
        loop {
            world.run(world.now().at.plus_ms(200));
            // A controlled shutdown may have just completed.
            self.boot_all(world);
            self.flapping.watch(world);
            let problems = self.problems(world);
            if problems.is_empty() || world.now().at >= since.plus_ms(limit_ms) {
                return problems;
            }
        }
    }

    fn problems(&self, world: &Sim) -> Vec<String> {
        let oracle = self.scenario.oracle.borrow();
        let recently = Instant(world.now().at.0.saturating_sub(1_500_000));
        let mut problems = oracle.problems(&self.nodes(), recently);
        let open: usize = oracle.open.values().sum();
        if open > 0 && !oracle.is_probing {
            problems.push(format!("{open} records have no result"));
        }
        types::mark!("healthy-but-stopping", problems.is_empty() && world.processes.iter().any(|it| it.is_stopping()));
        // A shutdown that a fault delayed is not an error: wait for it, and the process is restarted.
        let stopping = (0..self.count()).filter(|process| world.processes[*process].is_stopping());
        problems.extend(stopping.map(|process| format!("process {process} is stopping")));
        let missing = self.scenario.topics.iter().filter(|topic| !oracle.partitions.contains_key(&topic.name));
        problems.extend(missing.map(|topic| format!("{} has not been created", topic.name)));
        problems
    }

    /// Checks that a new producer can write to every topic without errors.
    fn prove(&mut self, world: &mut Sim) {
        let scenario = &mut self.scenario;
        let names = scenario.stable_topics();
        let options = ProducerOptions {
            cluster: Options { version_caps: BTreeMap::new(), ..options(&mut scenario.rng, &scenario.hosts) },
            acks: Acks::All,
            idempotent: true,
            delivery_timeout_ms: PROOF_MS,
            ..ProducerOptions::default()
        };
        let sender = Sender::proof(PROOF, options, scenario.oracle.clone(), names, scenario.rng.next_u64());
        world.add_actor(Box::new(sender));
        let since = world.now().at;
        while world.now().at < since.plus_ms(1000) || scenario.oracle.borrow().open.get(&PROOF) != Some(&0) {
            world.run(world.now().at.plus_ms(200));
            let late = world.now().at >= since.plus_ms(PROOF_MS);
            assert!(!late, "a healthy cluster did not accept new records within {PROOF_MS} ms");
        }
    }

    /// Stops all brokers in any order, and checks that Kafka would find the latest metadata in ZooKeeper.
    fn leave_to_kafka(&mut self, world: &mut Sim) {
        const RECONNECT_MS: u64 = 5000;
        // An outage can outlast the other faults, and a broker that stops without a session cannot update the mirror.
        let reconnected = world.zookeeper_outage_end().plus_ms(RECONNECT_MS);
        if world.now().at < reconnected {
            types::mark!("rollback-awaits-zookeeper");
            world.run(reconnected);
        }
        for process in 0..self.count() {
            world.stop(process);
            let pause_ms = [0, 100, 3000][usize::try_from(self.scenario.rng.below(3)).expect("few")];
            world.run(world.now().at.plus_ms(self.scenario.rng.below(pause_ms + 1)));
        }
        let since = world.now().at;
        while world.processes.iter().any(|process| process.is_up()) {
            assert!(world.now().at < since.plus_ms(STOP_MS), "{STOP_MS} ms are not enough for all brokers to stop");
            world.run(world.now().at.plus_ms(200));
            // A restart that was scheduled earlier may have brought a broker back.
            let here = |process: &usize| world.processes[*process].is_up() && !world.processes[*process].is_stopping();
            let here: Vec<usize> = (0..self.count()).filter(here).collect();
            here.into_iter().for_each(|process| world.stop(process));
        }
        let tree = world.zookeeper_tree();
        assert!(!broker::zookeeper_log::is_overtaken(&tree), "no Kafka broker took part");
        let late = broker::catch_up(&tree).expect("the log can be read");
        assert!(late.is_empty(), "Kafka's znodes are stale: {late:?}");
    }

    /// Checks that all replicas have the same committed records. The oracle does not track the topics in `others`.
    fn compare(&self, world: &Sim, others: &[&'static str]) {
        let mut oracle = self.scenario.oracle.borrow_mut();
        let mut natures = oracle.natures.clone();
        for internal in [OFFSETS, TRANSACTIONS] {
            natures.insert(Text::from_static(internal), Nature { compacted: true, ..Nature::default() });
        }
        others.iter().for_each(|topic| natures.entry(Text::from_static(topic)).or_default().fleeting = false);
        let mut known: BTreeMap<TopicPartition, BTreeMap<Offset, (NodeId, Stored)>> = BTreeMap::new();
        for (process, running) in world.processes.iter().enumerate().take(self.count()) {
            let nature = |topic: &Text| natures.get(topic).copied().filter(|nature| !nature.fleeting);
            for (topic_partition, stored) in holdings(&running.program.disks, nature) {
                let values = known.entry(topic_partition.clone()).or_default();
                for (offset, here) in &stored {
                    let (first, there) = *values.entry(*offset).or_insert((node(process), *here));
                    let (one, other) = (first, node(process));
                    let (topic, index) = (&topic_partition.0, topic_partition.1);
                    assert_eq!(there, *here, "{one} and {other} diverge at {offset} of {topic}-{index}");
                }
                if ![OFFSETS, TRANSACTIONS].iter().chain(others).any(|other| *topic_partition.0 == **other) {
                    let numbered = stored.iter().filter_map(|(offset, stored)| Some((*offset, stored.id?))).collect();
                    let log_start = checkpointed_start(&running.program.disks, &topic_partition);
                    oracle.holds(node(process), log_start, &topic_partition, &numbered);
                }
            }
        }
        oracle.check_end();
    }
}

/// Whether the disk is full, or nearly so.
fn is_limited(disk: &MemoryDisk) -> bool {
    disk.space().is_ok_and(|space| space.total_bytes < 1 << 40)
}

fn node(process: usize) -> NodeId {
    NodeId(i32::try_from(process).expect("few") + 1)
}

/// The longest that a broker stays unfenced after its last heartbeat.
fn session_ms(world: &Sim) -> u64 {
    world.processes[0].program.settings.get(setting!("broker.session.timeout.ms")).unsigned_abs()
}

fn checkpointed_start(disks: &[log::MemoryDisk], (topic, index): &TopicPartition) -> Offset {
    let read = |disk: &log::MemoryDisk| {
        let text =
            String::from_utf8(log::Disk::read_small(disk, "log-start-offset-checkpoint", usize::MAX).ok()?).ok()?;
        text.lines().find_map(|line| line.strip_prefix(&format!("{topic} {index} "))?.parse().ok())
    };
    Offset(disks.iter().filter_map(read).max().unwrap_or(0))
}
