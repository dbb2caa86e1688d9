//! Derives a simulation from a seed: its kind, workload, faults and final checks.

mod kafka_logs;
mod memory;
mod only_replica;
mod sasl;
mod schemas;

use crate::actor::Actor;
use crate::actors::{Administrator, Auditor, GroupMember, NewTopic, Sender, SharedOracle, options, poll_interval_ms};
use crate::broker::BrokerProgram;
use crate::cluster;
use crate::mix::{Mix, Overlaps, Part};
use crate::node::Crash;
use crate::oracle::{Counts, Nature, Oracle, Promise, Reading};
use crate::world::World;
use broker::Settings;
use client::{Acks, Assignor, AutoOffsetReset, ConsumerOptions, GroupOptions, Options, ProducerOptions};
use log::{ErrorKind, Fault, MemoryDisk, Operation};
use record::Codec;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{Rng, Text};
use wire::ApiKey;

/// The time limit for recovery after the last fault, in simulated time.
const HEAL_MS: u64 = 60_000;

/// Of the topics that are deleted and created again.
pub(crate) const FLEETING_PREFIX: char = 'f';

/// How long a clean stop may take.
const STOP_MS: u64 = 2000;

/// The scenario's topology and faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Connections break and threads stall, but the broker keeps running.
    Calm,
    /// The process is killed; acknowledged records survive in the page cache.
    Kills,
    /// The machine loses power; acknowledgements wait for a sync (group commit).
    PowerLosses,
    /// The disk fills up intermittently.
    FullDisk,
    /// Disk operations fail, and the process is killed in the middle of writes.
    BadDisk,
    /// Several brokers, with all process and network faults.
    Cluster,
    /// As `Cluster`, with transactions: no record is lost or duplicated, and no transaction is partly visible.
    Exact,
    /// As `Cluster`, with the metadata in a ZooKeeper.
    ZooKeeper,
    /// As `Cluster`, with changing ACLs, users and quotas.
    Rights,
    /// As `PowerLosses`, on compacted topics, and Kafka runs on the directory in between.
    Kafka,
    /// As `Kills`, with Kerberos clients, some of which fail to authenticate or exceed a request limit.
    Sasl,
    /// As `Kills`, with a topic that is validated against a schema registry that lags and fails.
    Schemas,
    /// As `Kills`, with a small memory budget whose pools others fill and free.
    Memory,
    /// The files of an only replica are damaged, and the damage must stay local.
    Local,
    /// Consumer, share and streams groups on one or three brokers.
    Groups,
    /// Tiered storage and restores on one or three brokers, with a bucket that fails.
    Tiered,
    /// As `Cluster`, with a random subset of all workloads.
    Combined,
    /// As `Combined`, and bits flip during the other faults.
    Damage,
    /// As `Damage`, also in the fields that no checksum covers.
    Headers,
    /// As `Cluster`, on five brokers that heal and balance themselves.
    Balancer,
    /// One node of a cluster has a permanent fault, during which clients must be served and health must be true.
    Liveness,
    /// Two clusters with a mirror link, which is promoted, failed over, reversed or stopped.
    Mirror,
    /// A cluster whose shards are often overloaded, so that their inboxes reorder and merge messages.
    Backlog,
}

impl Kind {
    /// Every kind, with its name on the command line.
    pub const ALL: [(Kind, &str); 23] = [
        (Kind::Calm, "calm"),
        (Kind::Kills, "kill"),
        (Kind::PowerLosses, "power"),
        (Kind::FullDisk, "full"),
        (Kind::BadDisk, "bad"),
        (Kind::Cluster, "cluster"),
        (Kind::Exact, "exact"),
        (Kind::ZooKeeper, "zookeeper"),
        (Kind::Rights, "rights"),
        (Kind::Kafka, "kafka"),
        (Kind::Sasl, "sasl"),
        (Kind::Schemas, "schemas"),
        (Kind::Memory, "memory"),
        (Kind::Local, "local"),
        (Kind::Groups, "groups"),
        (Kind::Tiered, "tiered"),
        (Kind::Combined, "combined"),
        (Kind::Damage, "damage"),
        (Kind::Headers, "headers"),
        (Kind::Balancer, "balancer"),
        (Kind::Liveness, "liveness"),
        (Kind::Mirror, "mirror"),
        (Kind::Backlog, "backlog"),
    ];

    #[must_use]
    pub fn parse(text: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|(_, name)| *name == text).map(|(kind, _)| kind)
    }

    /// The workloads of a cluster. A single broker has none.
    pub(crate) fn mix(self, rng: &mut Rng) -> Mix {
        match self {
            Kind::Calm
            | Kind::Kills
            | Kind::PowerLosses
            | Kind::FullDisk
            | Kind::BadDisk
            | Kind::Kafka
            | Kind::Sasl
            | Kind::Schemas
            | Kind::Memory
            | Kind::Local
            | Kind::Mirror => Mix::default(),
            Kind::Cluster => Mix::of(&[Part::Records]),
            Kind::Exact => Mix::of(&[Part::Transactions]),
            Kind::ZooKeeper => Mix::of(&[Part::Records, Part::ZooKeeper]),
            Kind::Rights => Mix::of(&[Part::Records, Part::Security]),
            Kind::Groups => Mix::of(&[Part::Groups]),
            Kind::Tiered => Mix::of(&[Part::Tiering]),
            Kind::Combined => Mix::draw(rng),
            Kind::Damage | Kind::Headers => std::iter::repeat_with(|| Mix::draw(rng))
                .find(|mix| cluster::allows_flips(*mix))
                .expect("it is endless"),
            Kind::Balancer => Mix::of(&[Part::Records, Part::Balancing]).with(Part::Transactions, rng.one_in(3)),
            Kind::Backlog => match rng.below(4) {
                0 => Kind::Cluster.mix(rng),
                1 => Kind::Exact.mix(rng),
                2 => Kind::Groups.mix(rng),
                _ => Kind::Combined.mix(rng),
            },
            Kind::Liveness => Mix::of(&[Part::Records]).with(Part::ZooKeeper, rng.one_in(7)),
        }
    }

    /// Whether its seeds draw their workloads.
    #[must_use]
    pub fn is_combined(self) -> bool {
        self == Kind::Combined || self.flips_bits()
    }

    pub(crate) fn flips_bits(self) -> bool {
        matches!(self, Kind::Damage | Kind::Headers)
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        Kind::ALL.into_iter().find(|(kind, _)| *kind == self).expect("every kind is listed").1
    }

    /// The command-line flag that selects this kind.
    #[must_use]
    pub fn flag(self) -> String {
        format!(" --kind {}", self.name())
    }
}

/// The result of a simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub kind: Kind,
    pub mix: Mix,
    pub overlaps: Overlaps,
    pub counts: Counts,
    pub hash: u64,
}

pub(crate) type Sim = World<BrokerProgram, Box<dyn Actor>>;

pub(crate) struct Scenario {
    pub kind: Kind,
    pub mix: Mix,
    pub rng: Rng,
    pub oracle: SharedOracle,
    pub topics: Vec<NewTopic>,
    pub fleeting: Vec<Text>,
    /// The bootstrap servers.
    pub hosts: Vec<String>,
    /// The brokers have `log.flush.interval.messages`, so no commit waits for the disk unless that is 1.
    pub sets_flush_messages: bool,
}

/// Added to a seed, it gives the same scenario with `sets_flush_messages`.
const KAFKAS_FSYNC_RULE: u64 = 1 << 62;

/// Whether a run has Kafka's rule for fsyncs instead of the default. It takes no draw.
pub(crate) fn sets_flush_messages(rng: &Rng) -> bool {
    Rng::new(rng.clone().next_u64().rotate_left(29)).one_in(3)
}

pub(crate) fn flush_messages(syncs_each: bool) -> (&'static str, String) {
    ("log.flush.interval.messages", if syncs_each { 1 } else { i64::MAX }.to_string())
}

/// In some runs no fetch gets an incremental session, so consumers and followers depend on implicit ones. It takes no draw.
pub(crate) fn fetch_session_slots(rng: &Rng) -> Option<(&'static str, String)> {
    let has_none = Rng::new(rng.clone().next_u64().rotate_left(17)).one_in(5);
    has_none.then(|| ("max.incremental.fetch.session.cache.slots", "0".to_owned()))
}

/// Runs the simulation of a seed, and panics if an invariant is violated.
#[must_use]
pub fn run(seed: u64, kind: Option<Kind>, print: bool) -> Outcome {
    let (seed, has_kafkas_rule) = (seed & !KAFKAS_FSYNC_RULE, seed & KAFKAS_FSYNC_RULE != 0);
    let mut rng = Rng::new(seed);
    let drawn = match rng.below(8) {
        0 => Kind::Calm,
        1 | 2 => Kind::Kills,
        3 => Kind::FullDisk,
        4 => Kind::BadDisk,
        _ => Kind::PowerLosses,
    };
    let kind = kind.unwrap_or(drawn);
    if kind == Kind::Mirror {
        return crate::mirroring::run(rng, print);
    }
    let mix = kind.mix(&mut rng);
    let alone = mix == Mix::default();
    let leader_acks_last = alone && !matches!(kind, Kind::PowerLosses | Kind::Kafka);
    let oracle = Rc::new(RefCell::new(Oracle::new(Promise {
        leader_acks_last,
        high_watermark_lasts: alone,
        log_start_lasts: alone,
        producers_last: alone,
    })));
    let hosts = vec![Sim::host(0)];
    // Kafka does not replay the journal.
    let sets_flush_messages = has_kafkas_rule || kind == Kind::Kafka || sets_flush_messages(&rng);
    let (topics, fleeting) = Default::default();
    let mut scenario = Scenario { kind, mix, rng, oracle, topics, fleeting, hosts, sets_flush_messages };
    if kind == Kind::Tiered {
        return cluster::tiered::run(scenario, seed, print);
    }
    if kind == Kind::Local {
        return only_replica::run(scenario, print);
    }
    if kind == Kind::Liveness {
        return cluster::liveness::run(scenario, seed, print);
    }
    if alone || mix.has(Part::Records) {
        scenario.plan_topics();
    }
    if !alone {
        return cluster::run(scenario, seed, print);
    }
    let mut world = scenario.world(print);
    world.boot(0);
    scenario.administrate(&mut world);
    scenario.people(&mut world);
    let sasl_clients = (kind == Kind::Sasl).then(|| sasl::Clients::start(&mut world));
    let writers = (kind == Kind::Schemas).then(|| schemas::Writers::start(&mut scenario, &mut world));
    scenario.faults(&mut world);
    scenario.heal(&mut world);
    scenario.audit(&mut world);
    if let Some(clients) = sasl_clients {
        clients.finish(&mut world);
    }
    if let Some(writers) = writers {
        writers.finish(&mut world);
    }
    let outcome = scenario.outcome(&world);
    memory::check_released(world);
    outcome
}

impl Scenario {
    pub fn outcome(&self, world: &Sim) -> Outcome {
        let oracle = self.oracle.borrow();
        let (hash, overlaps) = (oracle.hash() ^ world.trace.hash(), Overlaps::default());
        Outcome { kind: self.kind, mix: self.mix, overlaps, counts: oracle.counts, hash }
    }

    fn plan_topics(&mut self) {
        let rng = &mut self.rng;
        for number in 0..1 + rng.below(3) {
            let mut configs: Vec<(&str, String)> = Vec::new();
            let mut nature = Nature::default();
            let for_kafka = self.kind == Kind::Kafka && number == 0;
            if rng.one_in(2) || for_kafka {
                configs.push(("internal.segment.bytes", (3000 + rng.below(8000)).to_string()));
            }
            if rng.one_in(4) {
                configs.push(("segment.ms", (200 + rng.below(3000)).to_string()));
            }
            if rng.one_in(4) {
                configs.push(("message.timestamp.type", "LogAppendTime".to_owned()));
            }
            if rng.one_in(3) {
                let codec = ["gzip", "snappy", "lz4", "zstd", "uncompressed"];
                configs.push(("compression.type", codec[usize::try_from(rng.below(5)).expect("small")].to_owned()));
            }
            match if for_kafka { 0 } else { rng.below(5) } {
                0 => {
                    nature.compacted = true;
                    configs.push(("cleanup.policy", "compact".to_owned()));
                    configs.push(("min.cleanable.dirty.ratio", "0.01".to_owned()));
                    configs.push(("delete.retention.ms", rng.below(1000).to_string()));
                }
                1 => {
                    (nature.trimmed, nature.has_retention) = (true, true);
                    configs.push(("retention.bytes", (2000 + rng.below(10_000)).to_string()));
                }
                2 => nature.trimmed = true,
                _ => {}
            }
            configs.push(("file.delete.delay.ms", rng.below(2000).to_string()));
            // A separate random stream keeps existing seeds reproducible. The limit fits one record, but not a few.
            let mut aside = Rng::new(!rng.clone().next_u64());
            if aside.one_in(3) {
                configs.push(("max.message.bytes", (600 + aside.below(2000)).to_string()));
            }
            let name = Text::from(format!("{}{number}", if self.mix.has(Part::Groups) { 'r' } else { 't' }));
            let partitions = 1 + i32::try_from(rng.below(4)).expect("small");
            self.oracle.borrow_mut().natures.insert(name.clone(), nature);
            let configs = configs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
            self.topics.push(NewTopic { name, partitions, replicas: 1, configs });
        }
        for number in 0..rng.below(3) {
            let name = Text::from(format!("{FLEETING_PREFIX}{number}"));
            self.oracle.borrow_mut().natures.insert(name.clone(), Nature { fleeting: true, ..Nature::default() });
            self.fleeting.push(name);
        }
    }

    fn world(&mut self, print: bool) -> Sim {
        let rng = &mut self.rng;
        let mut given: Vec<(&str, String)> = vec![
            ("node.id", "1".to_owned()),
            ("auto.create.topics.enable", "false".to_owned()),
            ("offsets.topic.num.partitions", (1 + rng.below(3)).to_string()),
            ("offsets.topic.replication.factor", "1".to_owned()),
            ("group.min.session.timeout.ms", "50".to_owned()),
            ("group.initial.rebalance.delay.ms", rng.below(200).to_string()),
            ("log.initial.task.delay.ms", "0".to_owned()),
            ("log.retention.check.interval.ms", (100 + rng.below(1000)).to_string()),
            ("log.cleaner.backoff.ms", (50 + rng.below(500)).to_string()),
            ("log.segment.delete.delay.ms", rng.below(1000).to_string()),
        ];
        if self.sets_flush_messages {
            given.push(flush_messages(matches!(self.kind, Kind::PowerLosses | Kind::Kafka)));
        }
        given.extend(fetch_session_slots(rng));
        let settings = Settings::read(given.iter().map(|(name, value)| (*name, value.as_str())));
        let settings = settings.unwrap_or_else(|problems| panic!("the settings are refused: {problems:?}"));
        let program = BrokerProgram {
            disks: vec![MemoryDisk::new(rng.next_u64())],
            unmounted: None,
            frozen: None,
            journal_faults: Default::default(),
            settings,
            shards: 1 + u16::try_from(rng.below(4)).expect("small"),
            host: Sim::host(0),
            voters: Vec::new(),
            in_zookeeper: None,
            bucket: None,
            kerberos: Default::default(),
            registry: Default::default(),
            memory: (self.kind == Kind::Memory).then(memory::budget),
        };
        let mut world = World::new(rng.next_u64(), vec![program], print);
        world.may_fail = matches!(self.kind, Kind::BadDisk | Kind::FullDisk);
        if rng.one_in(4) {
            world.pace.network_us = (100, 20_000);
        }
        if rng.one_in(4) {
            world.pace.job_us = (100, 50_000);
        }
        world
    }

    /// The topics whose records the oracle checks.
    pub fn stable_topics(&self) -> Vec<Text> {
        let (oracle, names) = (self.oracle.borrow(), self.topics.iter().map(|topic| topic.name.clone()));
        names.filter(|name| !oracle.natures[name].fleeting).collect()
    }

    /// Adds producers and consumer groups.
    pub fn people(&mut self, world: &mut Sim) {
        let names = self.stable_topics();
        for number in 0..1 + usize::try_from(self.rng.below(4)).expect("small") {
            let mut topics = names.clone();
            if self.rng.one_in(4) {
                topics.extend(self.fleeting.iter().cloned());
            }
            let options = self.producer_options();
            let sender = Sender::new(number, options, self.oracle.clone(), topics, self.rng.next_u64());
            world.add_actor(Box::new(
                if self.kind.is_combined() || matches!(self.kind, Kind::Cluster | Kind::Balancer | Kind::Backlog) {
                    sender.lasting()
                } else {
                    sender
                },
            ));
        }
        for group in 0..self.rng.below(3) {
            let id = Text::from(format!("g{group}"));
            let assignors = match self.rng.below(6) {
                0 | 1 => vec![Assignor::Range],
                2 | 3 => vec![Assignor::CooperativeSticky],
                4 => vec![if self.rng.one_in(2) { Assignor::Sticky } else { Assignor::RoundRobin }],
                _ => vec![Assignor::CooperativeSticky, Assignor::Range],
            };
            let has_statics = self.rng.one_in(4);
            self.oracle.borrow_mut().group_topics.insert(id.clone(), Reading { has_statics });
            for number in 0..1 + usize::try_from(self.rng.below(4)).expect("small") {
                let instance = has_statics.then(|| Text::from(format!("i{number}")));
                let id = id.clone();
                let hosts = self.hosts.clone();
                let assignors = assignors.clone();
                let recipe = move |rng: &mut Rng| consumer_options(rng, &hosts, &id, instance.as_ref(), &assignors);
                let seed = self.rng.next_u64();
                let member = GroupMember::new(number, Box::new(recipe), self.oracle.clone(), names.clone(), seed);
                world.add_actor(Box::new(member));
            }
        }
    }

    pub fn administrate(&mut self, world: &mut Sim) {
        let admin = Administrator::new(
            options(&mut self.rng, &self.hosts),
            self.oracle.clone(),
            self.topics.clone(),
            self.fleeting.clone(),
            self.rng.next_u64(),
        );
        world.add_actor(Box::new(admin));
    }

    pub fn producer_options(&mut self) -> ProducerOptions {
        let rng = &mut self.rng;
        let acks = match rng.below(6) {
            0 => Acks::None,
            1 => Acks::Leader,
            _ => Acks::All,
        };
        let codec = Codec::ALL[usize::try_from(rng.below(9)).expect("small").saturating_sub(4)];
        let mut cluster = options(rng, &self.hosts);
        // zstd requires Produce version 7 (KIP-110).
        if codec == Codec::Zstd {
            cluster.version_caps.remove(&ApiKey::Produce);
        }
        let idempotent = rng.below(4) > 0;
        ProducerOptions {
            cluster,
            acks,
            // A record acknowledged only by the leader may be lost with it, which leaves a gap in the sequence numbers.
            idempotent: idempotent
                && (!(self.kind.is_combined() || matches!(self.kind, Kind::Cluster | Kind::Balancer | Kind::Backlog))
                    || acks == Acks::All),
            linger_ms: rng.below(20),
            batch_bytes: usize::try_from(200 + rng.below(2000)).expect("small"),
            delivery_timeout_ms: 15_000 + rng.below(10_000),
            in_flight_max: 1 + usize::try_from(rng.below(5)).expect("small"),
            codec: (codec, codec.default_level()),
            ..ProducerOptions::default()
        }
    }

    /// Runs the world while injecting faults.
    fn faults(&mut self, world: &mut Sim) {
        let until = world.now().at.plus_ms(1000 + self.rng.below(4000));
        let often = [20, 100, 400][usize::try_from(self.rng.below(3)).expect("small")];
        let mut pressure = world.processes[0].program.memory.clone().map(memory::Pressure::new);
        while world.now().at < until {
            pressure.iter_mut().for_each(|pressure| pressure.change(&mut self.rng));
            let step = world.now().at.plus_ms(1 + self.rng.below(often));
            world.run(step);
            self.fault(world);
        }
    }

    fn fault(&mut self, world: &mut Sim) {
        let is_up = world.processes[0].is_up();
        let down_us = 1000 * self.rng.below(400);
        match self.rng.below(12) {
            0 | 1 if is_up && self.kind == Kind::Kafka => self.run_kafka(world),
            0..4 => world.reset(),
            4 | 5 => world.hold_up(1000 * self.rng.below(800)),
            6 | 7 => {
                let shard = usize::try_from(self.rng.below(4)).expect("small");
                world.stall(0, shard, 1000 * self.rng.below(600));
            }
            8 => world.wall_skew_ms += i64::try_from(self.rng.below(2000)).expect("small") - 500,
            9 if is_up && matches!(self.kind, Kind::Kills | Kind::Sasl | Kind::Schemas | Kind::Memory) => {
                world.crash(0, Crash::Kill);
                world.boot_later(0, down_us);
            }
            9 | 10 if is_up && matches!(self.kind, Kind::PowerLosses | Kind::Kafka) => {
                world.crash(0, Crash::PowerLoss);
                world.boot_later(0, down_us);
            }
            9 | 10 if self.kind == Kind::FullDisk => self.fill_disk(world),
            9 | 10 if self.kind == Kind::BadDisk => self.break_disk(world),
            11 if is_up && self.kind != Kind::Calm && self.rng.one_in(3) => self.restart(world),
            _ => {}
        }
        if !world.processes[0].is_up() {
            world.boot_later(0, down_us);
        }
    }

    /// Stops the broker cleanly, which must take less than `STOP_MS`.
    fn restart(&mut self, world: &mut Sim) {
        world.stop(0);
        let bound = world.now().at.plus_ms(STOP_MS);
        let ends = world.processes[0].ends();
        while world.processes[0].ends() == ends {
            world.run(world.now().at.plus_ms(5));
            assert!(world.now().at < bound, "the broker did not stop within {STOP_MS} ms");
        }
    }

    /// Stops the broker and lets Kafka use its directory.
    fn run_kafka(&mut self, world: &mut Sim) {
        self.restart(world);
        let oracle = self.oracle.borrow();
        let is_compacted = |topic: &str| {
            topic == "__consumer_offsets" || oracle.natures.get(topic).is_some_and(|nature| nature.compacted)
        };
        kafka_logs::run_kafka(&world.processes[0].program.disks[0], &mut self.rng, is_compacted);
    }

    /// Simulates another process that takes almost all disk space, or frees it.
    fn fill_disk(&mut self, world: &mut Sim) {
        let disk = &world.processes[0].program.disks[0];
        let used: u64 = disk.files().iter().map(|(_, bytes)| bytes.len() as u64).sum();
        let is_full = self.rng.one_in(2);
        disk.set_capacity_bytes(if is_full { used + self.rng.below(2000) } else { u64::MAX });
        self.oracle.borrow_mut().set_full_disk(world.now().at, is_full.then(|| (0, world.processes[0].ends())));
    }

    /// Fails one disk operation, or all modifying operations and then kills the process.
    fn break_disk(&mut self, world: &mut Sim) {
        use Operation::{Change, Open, Read, Remove, Rename, Sync, Write};
        let disk = world.processes[0].program.disks[0].clone();
        let mut fault = |operation, after: u64, times| {
            let torn_bytes = usize::try_from(self.rng.below(400)).expect("small");
            let after = u32::try_from(self.rng.below(after)).expect("small");
            disk.inject(Fault { operation, path: String::new(), kind: ErrorKind::Failed, after, times, torn_bytes });
        };
        if world.rng.one_in(2) {
            let all = [Open, Read, Write, Write, Sync, Sync, Rename, Remove, Change];
            fault(all[usize::try_from(world.rng.below(9)).expect("small")], 20, 1);
            return;
        }
        // The disk stops accepting changes shortly before the process dies.
        for operation in [Write, Sync, Rename, Remove, Change] {
            fault(operation, 4, u32::MAX);
        }
        world.run(world.now().at.plus_ms(1 + self.rng.below(20)));
        if world.processes[0].is_up() {
            world.crash(0, Crash::Kill);
        }
        disk.clear_faults();
    }

    /// Ends the faults. All pending records must get a result in time.
    fn heal(&mut self, world: &mut Sim) {
        self.oracle.borrow_mut().is_healing = true;
        world.processes[0].program.disks[0].set_capacity_bytes(u64::MAX);
        world.processes[0].program.disks[0].clear_faults();
        // Partitions that a disk failure took offline return only after a restart.
        if self.kind == Kind::BadDisk && world.processes[0].is_up() {
            world.crash(0, Crash::Kill);
        }
        let bound = world.now().at.plus_ms(HEAL_MS);
        loop {
            world.run(world.now().at.plus_ms(200));
            if !world.processes[0].is_up() {
                world.boot_later(0, 0);
            }
            let open: usize = self.oracle.borrow().open.values().sum();
            if open == 0 && world.processes[0].is_up() {
                break;
            }
            assert!(world.now().at < bound, "{open} records have no result {HEAL_MS} ms after the last fault");
        }
        if self.kind == Kind::Kafka {
            self.run_kafka(world);
            world.boot_later(0, 0);
            world.run(world.now().at.plus_ms(1 + self.rng.below(100)));
        }
        // One more crash, which the data must survive.
        let last = match self.kind {
            Kind::Calm | Kind::FullDisk | Kind::Local => None,
            Kind::Kills | Kind::Sasl | Kind::Schemas | Kind::Memory | Kind::BadDisk => Some(Crash::Kill),
            Kind::PowerLosses | Kind::Kafka => Some(Crash::PowerLoss),
            Kind::Cluster
            | Kind::Exact
            | Kind::ZooKeeper
            | Kind::Rights
            | Kind::Groups
            | Kind::Tiered
            | Kind::Combined
            | Kind::Damage
            | Kind::Headers
            | Kind::Balancer
            | Kind::Liveness
            | Kind::Mirror
            | Kind::Backlog => None,
        };
        if let Some(crash) = last.filter(|_| self.rng.one_in(2)) {
            world.crash(0, crash);
            world.boot(0);
        }
    }

    pub fn audit(&mut self, world: &mut Sim) {
        let names = self.stable_topics();
        // The auditor needs the log start offset, which old versions of Fetch lack.
        let options = Options { version_caps: BTreeMap::new(), ..options(&mut self.rng, &self.hosts) };
        world.add_actor(Box::new(Auditor::new(&options, self.oracle.clone(), names)));
        let (halfway, bound) = (world.now().at.plus_ms(HEAL_MS / 2), world.now().at.plus_ms(HEAL_MS));
        loop {
            world.run(world.now().at.plus_ms(100));
            if world.now().at >= halfway {
                // Delay spikes above a member's session timeout can keep its group rebalancing.
                world.pace.slow_one_in = u64::MAX;
            }
            for process in 0..world.processes.len() {
                if !world.processes[process].is_up() {
                    world.boot(process);
                }
            }
            let (is_audited, unread) = (self.oracle.borrow().is_audited(), self.oracle.borrow().unread());
            if is_audited && unread.is_empty() {
                break;
            }
            if world.now().at >= bound {
                for (number, process) in world.processes.iter().enumerate() {
                    for (path, bytes) in process.program.disks[0].files() {
                        world
                            .trace
                            .say(world.now().at, format_args!("disk {number}: {path} has {} bytes", bytes.len()));
                    }
                }
            }
            assert!(
                world.now().at < bound,
                "unread records {HEAL_MS} ms after the last fault: audited {is_audited}, unread by groups {unread:?}"
            );
        }
        let mut oracle = self.oracle.borrow_mut();
        oracle.has_full_disk_restarted =
            oracle.first_full.is_some_and(|(process, ends)| world.processes[process].ends() > ends);
        oracle.check_end();
    }
}

fn consumer_options(
    rng: &mut Rng,
    hosts: &[String],
    group: &Text,
    instance: Option<&Text>,
    assignors: &[Assignor],
) -> ConsumerOptions {
    let mut cluster = options(rng, hosts);
    if hosts.len() > 1 {
        // A client that cannot receive or commit leader epochs would trust a deposed leader.
        let first = [(ApiKey::Metadata, 7), (ApiKey::Fetch, 9), (ApiKey::OffsetCommit, 6), (ApiKey::OffsetFetch, 5)];
        for (key, version) in first {
            cluster.version_caps.entry(key).and_modify(|cap| *cap = version.max(*cap));
        }
    }
    // A static member must send its instance id in all of these requests or in none (KIP-345).
    if instance.is_some() {
        use ApiKey::{Heartbeat, JoinGroup, LeaveGroup, OffsetCommit, SyncGroup};
        let keys = [JoinGroup, SyncGroup, Heartbeat, LeaveGroup, OffsetCommit];
        cluster.version_caps.retain(|key, cap| !keys.contains(key) || *cap == 9 && *key == OffsetCommit);
    }
    let session_timeout_ms = 200 + rng.below(1500);
    let group = GroupOptions {
        id: group.clone(),
        instance_id: instance.cloned(),
        session_timeout_ms,
        poll_interval_max_ms: session_timeout_ms + rng.below(1000),
        heartbeat_ms: session_timeout_ms / 4,
        assignors: assignors.to_vec(),
        auto_commit_ms: (rng.below(4) > 0).then(|| 20 + poll_interval_ms(rng, 500)),
        ..GroupOptions::default()
    };
    ConsumerOptions {
        cluster,
        group: Some(group),
        read_committed: rng.one_in(2),
        reset: AutoOffsetReset::Earliest,
        fetch_min_bytes: if rng.one_in(3) { 200 } else { 1 },
        fetch_wait_ms: i32::try_from(poll_interval_ms(rng, 300)).expect("small"),
        fetch_bytes_max: if rng.one_in(3) { 2000 } else { 1 << 20 },
        partition_bytes_max: if rng.one_in(3) { 500 } else { 1 << 20 },
        poll_records_max: if rng.one_in(3) { 3 } else { 500 },
        sessions: rng.below(4) > 0,
        ..ConsumerOptions::default()
    }
}
