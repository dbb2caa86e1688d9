//! Fixture: brokers on in-memory disks, numbered from 1. Jobs and messages between shards take no time.
//!
//! A cluster (`start`) has 1 ms of network latency each way. A `single` broker has none, so tests can drive it input by
//! input, and it reaches no other node.

mod client;
mod network;

use crate::remote_storage::bucket::TestBucket;
use crate::schema_validation::FakeRegistry;
use broker::in_memory::{self, Driver, Hold};
use broker::setting;
use broker::{BootError, ConnId, HealthIssue, Input, Listener, MetricsSnapshot, Missing, Settings, Start, Ticket};
use bytes::Bytes;
use log::MemoryDisk;
use network::{Delivery, Network};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use types::{Instant, Now, Text, Timestamp};

/// The paths of a broker's disks.
pub const ROOTS: [&str; 3] = ["/disk0", "/disk1", "/disk2"];
const START: Now = Now { at: Instant(1_000_000), wall: Timestamp(1_700_000_000_000) };
/// The port of a single broker, and the default for client connections.
const PORT: u16 = 9092;
/// The port of a cluster's first broker. The others follow it, and their further listeners at multiples of 100.
const FIRST_PORT: u16 = 9001;

/// The indexes of a broker and of one of its shards.
type Place = (usize, usize);

#[derive(Default)]
pub struct Brokers {
    /// `None` while the broker is down.
    drivers: Vec<Option<Driver>>,
    is_single: bool,
    /// Of each broker.
    pub disks: Vec<Vec<MemoryDisk>>,
    /// Used by the brokers that have `vltava.remote.storage.url`.
    pub bucket: Arc<TestBucket>,
    /// A broker that uses another bucket from its next start on.
    pub other_bucket: Option<(usize, Arc<TestBucket>)>,
    settings: Vec<(String, String)>,
    /// Settings of individual brokers, which apply from their next start on.
    pub own: Vec<(i32, String, String)>,
    shards: u16,
    /// Applies from each broker's next start on.
    pub has_control_shard: bool,
    cluster_id: Option<Text>,
    pub now: Now,
    /// How far the wall clock has been set forward.
    pub clock_step_ms: i64,
    /// A broker whose wall clock is ahead of the others', and by how much.
    pub skew_ms: Option<(usize, i64)>,
    hides_clocks: bool,
    /// The broker at this port reports the features of release 0.5.
    pub old_release_port: Option<u16>,
    /// A broker that is paused, and until when.
    held: Option<(usize, Instant)>,
    holds_checkpoints: bool,
    pub holds_snapshot_loads: bool,
    /// A broker whose journal commits complete only through `release_jobs`.
    pub slow_committer: Option<usize>,
    /// Applies from each broker's next start on.
    pub schema_registry: Option<Arc<FakeRegistry>>,
    /// Its refreshes complete only through `finish_read`.
    pub holds_schema_refreshes: bool,
    /// A broker whose read jobs complete only through `finish_read`.
    pub slow_reader: Option<usize>,
    network: Network,
    /// If set, collects the requests between brokers.
    pub requests: Option<Vec<Bytes>>,
    /// Requests of this API between brokers are never delivered.
    pub dropped: Option<wire::ApiKey>,
    /// As `dropped`, for the requests that one broker sends.
    pub dropped_from: Option<(usize, wire::ApiKey)>,
    /// The next request of this API between brokers stalls its connection, which delivers nothing until `resume_stalled`.
    pub stalls: Option<wire::ApiKey>,
    /// Delays the responses to Fetch requests without a session, with which a new replica copies old records.
    pub copy_delay_ms: u64,
    /// Connection attempts to brokers that are down.
    pub refused_dials: i64,
    /// Brokers get no response at this port, as behind a firewall.
    pub blocked_port: Option<u16>,
    correlation_id: i32,
    /// Replaces the default client id of requests.
    pub client_id: Option<&'static str>,
    responses: BTreeMap<ConnId, VecDeque<Bytes>>,
    /// The reason for each connection that a broker has closed.
    pub closed: Vec<Option<String>>,
    /// Log lines and audit events.
    pub lines: Vec<String>,
    metrics: Vec<MetricsSnapshot>,
    stopped: Vec<Place>,
}

impl Brokers {
    /// Starts a cluster that the first broker creates and the others join. Each has `disks` disks.
    pub fn start(count: usize, disks: usize, shards: u16, settings: &[(&str, &str)]) -> Brokers {
        Brokers::start_with(count, disks, shards, settings, &[])
    }

    /// As `start`, with settings for individual brokers.
    pub fn start_with(
        count: usize,
        disks: usize,
        shards: u16,
        settings: &[(&str, &str)],
        own: &[(i32, &str, &str)],
    ) -> Brokers {
        let mut brokers = Brokers::new(shards, settings);
        brokers.own = own.iter().map(|(node, name, value)| (*node, (*name).to_owned(), (*value).to_owned())).collect();
        (0..count).for_each(|_| brokers.add(disks));
        brokers.sleep_ms(3000);
        brokers
    }

    /// Starts a single broker on this disk.
    pub fn single(disk: MemoryDisk, shards: u16, settings: &[(&str, &str)]) -> Brokers {
        let mut brokers = Brokers::begin_single(disk, shards, settings);
        brokers.settle();
        brokers
    }

    /// As `single`, but handles no input yet, so that the next inputs arrive during startup.
    pub fn begin_single(disk: MemoryDisk, shards: u16, settings: &[(&str, &str)]) -> Brokers {
        let settings = [&[("group.initial.rebalance.delay.ms", "0")], settings].concat();
        let mut brokers = Brokers { is_single: true, ..Brokers::new(shards, &settings) };
        brokers.add_with(vec![disk]);
        brokers
    }

    fn new(shards: u16, settings: &[(&str, &str)]) -> Brokers {
        let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Brokers { settings, shards, now: START, ..Brokers::default() }
    }

    /// Adds a broker with this many disks to the cluster.
    pub fn add(&mut self, disks: usize) {
        let at = self.disks.len();
        let disk = |number: usize| MemoryDisk::new((at * 8 + number) as u64 + 1).named(ROOTS[number]);
        self.add_with((0..disks).map(disk).collect());
    }

    fn add_with(&mut self, disks: Vec<MemoryDisk>) {
        self.disks.push(disks.clone());
        self.drivers.push(None);
        self.boot(self.disks.len() - 1, disks.into_iter().map(Ok).collect()).expect("the broker starts");
    }

    /// Kills a broker and starts it again with only the listed disks.
    pub fn restart(&mut self, node: i32, with: &[usize]) {
        self.kill(node);
        let missing = |number: usize| Missing {
            path: Text::from(format!("{}/", ROOTS[number])),
            reason: "it is not there".to_owned(),
        };
        let disks = self.disks[index(node)].clone().into_iter().enumerate();
        let disks = disks.map(|(number, disk)| if with.contains(&number) { Ok(disk) } else { Err(missing(number)) });
        self.boot(index(node), disks.collect()).expect("the broker starts");
    }

    /// Why a stopped broker refuses to start.
    pub fn boot_error(&mut self, node: usize) -> String {
        self.try_start(node).expect_err("the broker refuses to start")
    }

    pub fn try_start(&mut self, node: usize) -> Result<(), String> {
        let disks = self.disks[node - 1].iter().cloned().map(Ok).collect();
        self.boot(node - 1, disks).map_err(|error| error.0)
    }

    /// What a kill of all brokers would leave at this moment.
    pub fn killed_copy(&self) -> Brokers {
        Brokers {
            drivers: self.drivers.iter().map(|_| None).collect(),
            disks: self.disks.iter().map(|disks| disks.iter().map(|disk| disk.deep_copy(0)).collect()).collect(),
            settings: self.settings.clone(),
            shards: self.shards,
            cluster_id: self.cluster_id.clone(),
            now: self.now,
            ..Brokers::default()
        }
    }

    fn boot(&mut self, at: usize, disks: Vec<Result<MemoryDisk, Missing>>) -> Result<(), BootError> {
        let settings = self.settings_of(at);
        let listeners = self.listeners(at, &settings);
        let bucket = self.other_bucket.as_ref().filter(|(node, _)| *node == at + 1).map_or(&self.bucket, |(_, it)| it);
        let storage = metadata::remote_storage::is_configured(&settings).then(|| bucket.storage());
        let start = Start {
            shards: self.shards,
            has_control_shard: self.has_control_shard,
            seed: if self.is_single { 7 } else { self.now.at.0 + at as u64 },
            join: if at == 0 { Vec::new() } else { vec![(Text::from("localhost"), FIRST_PORT)] },
            join_cluster_id: self.cluster_id.clone(),
            ..in_memory::standalone(disks, settings, listeners, self.now)
        };
        let driver = self.drivers[at].insert(Driver::boot(start, storage)?);
        if let Some(registry) = &self.schema_registry {
            driver.set_schema_validators(|| registry.validator());
        }
        self.lines.extend(driver.notes.drain(..).map(|(_, text)| format!("broker {}: {text}", at + 1)));
        self.cluster_id = Some(driver.cluster_id.clone());
        self.stopped.retain(|place| place.0 != at);
        (0..self.shard_count(at)).for_each(|shard| self.transmit(0, Delivery::Input((at, shard), Input::Started)));
        Ok(())
    }

    fn settings_of(&self, at: usize) -> Settings {
        let id = (at + 1).to_string();
        let shared = self.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let own = self.own.iter().filter(|(node, ..)| index(*node) == at);
        let own = own.map(|(_, name, value)| (name.as_str(), value.as_str()));
        let base = [("node.id", id.as_str()), ("log.initial.task.delay.ms", "0")];
        Settings::read(base.into_iter().chain(shared).chain(own)).expect("valid settings")
    }

    /// Those in `listeners`, or the default one.
    fn listeners(&self, at: usize, settings: &Settings) -> Vec<Listener> {
        if !settings.has(setting!("listeners")) {
            let port = if self.is_single { PORT } else { FIRST_PORT + u16::try_from(at).expect("few nodes") };
            return vec![in_memory::listener("localhost", port)];
        }
        let read = |entry: &Text| {
            let (name, address) = entry.split_once("://").expect("NAME://HOST:PORT");
            let (host, port) = address.rsplit_once(':').expect("HOST:PORT");
            Listener { name: Text::from(name), ..in_memory::listener(host, port.parse().expect("a port")) }
        };
        settings.get(setting!("listeners")).iter().map(read).collect()
    }

    /// Starts a clean shutdown of a broker.
    pub fn begin_stop(&mut self, node: i32) {
        let at = index(node);
        (0..self.shard_count(at)).for_each(|shard| self.transmit(0, Delivery::Input((at, shard), Input::Stop)));
    }

    /// Stops a broker as by SIGTERM, and returns how many milliseconds that took.
    pub fn stop(&mut self, node: i32) -> u64 {
        let (at, begun) = (index(node), self.now.at);
        self.begin_stop(node);
        while !(0..self.shard_count(at)).all(|shard| self.stopped.contains(&(at, shard))) {
            self.sleep_ms(1);
        }
        self.now.at.ms_since(begun)
    }

    /// Stops a single broker, which must take no time, and returns its disk.
    pub fn shut_down(mut self) -> MemoryDisk {
        self.begin_stop(1);
        self.settle();
        assert_eq!(self.stopped.len(), self.shard_count(0));
        self.disks[0].remove(0)
    }

    /// Kills a broker. Its connections break, and new ones are refused.
    pub fn kill(&mut self, node: i32) {
        self.drivers[index(node)] = None;
        self.disconnect_broker(index(node));
    }

    pub fn is_running(&self, node: i32) -> bool {
        self.drivers[index(node)].is_some()
    }

    /// From now on no broker learns another's clock, as beside Kafka or an older release.
    pub fn hide_clocks(&mut self) {
        self.hides_clocks = true;
        // A step makes them compare their clocks.
        self.clock_step_ms += 2000;
        self.sleep_ms(3000);
    }

    /// Pauses a broker for a while.
    pub fn hold(&mut self, node: i32, ms: u64) {
        self.held = Some((index(node), self.now.at.plus_ms(ms)));
    }

    fn held_until(&self, at: usize) -> Option<Instant> {
        self.held.filter(|(held, until)| *held == at && *until > self.now.at).map(|(_, until)| until)
    }

    /// Blocks one shard of a broker until `unblock_shard`.
    pub fn block_shard(&mut self, node: i32, shard: usize) {
        self.driver(index(node)).block(shard);
    }

    pub fn unblock_shard(&mut self) {
        assert!(self.drivers.iter_mut().flatten().any(Driver::unblock), "no shard is blocked");
        self.settle();
    }

    pub fn hold_checkpoints(&mut self) {
        self.holds_checkpoints = true;
    }

    /// Runs the held checkpoints, snapshot loads and commits, and returns their number.
    pub fn release_jobs(&mut self) -> usize {
        (self.holds_checkpoints, self.holds_snapshot_loads, self.slow_committer) = (false, false, None);
        let count = self.drivers.iter_mut().flatten().map(Driver::release_jobs).sum();
        self.settle();
        count
    }

    /// Completes the oldest read job of the `slow_reader`. Returns false if there is none.
    pub fn finish_read(&mut self) -> bool {
        let is_released = self.drivers.iter_mut().flatten().any(Driver::release_read);
        self.settle();
        is_released
    }

    /// The health issues of all shards of a broker.
    pub fn health_issues(&mut self, node: i32) -> Vec<HealthIssue> {
        self.observe(node).into_iter().flat_map(|metrics| metrics.ailments).collect()
    }

    /// How often the ISRs that a broker leads have shrunk.
    pub fn isr_shrinks(&mut self, node: i32) -> u64 {
        self.observe(node).iter().map(|metrics| metrics.isr_shrinks).sum()
    }

    pub fn observe(&mut self, node: i32) -> Vec<MetricsSnapshot> {
        let at = index(node);
        self.metrics.clear();
        (0..self.shard_count(at)).for_each(|shard| self.driver(at).push(shard, Input::Observe { ticket: Ticket(0) }));
        self.settle();
        std::mem::take(&mut self.metrics)
    }

    /// Advances time, with all the deliveries and timers that fall due.
    pub fn sleep_ms(&mut self, ms: u64) {
        let end = self.now.at.plus_ms(ms);
        loop {
            let wakes = self.drivers.iter().enumerate().filter_map(|(at, driver)| {
                let (wake, shard) = driver.as_ref()?.next_wake()?;
                Some((wake.max(self.held_until(at).unwrap_or(Instant(0))), (at, shard)))
            });
            match (self.network.next_delivery(), wakes.min()) {
                (Some(due), wake) if due <= end && wake.is_none_or(|(wake, _)| due <= wake) => {
                    self.advance_to(due);
                    self.deliver_next();
                }
                (_, Some((wake, (at, shard)))) if wake <= end => {
                    self.advance_to(wake.max(self.now.at));
                    self.driver(at).push(shard, Input::Wake);
                }
                _ => break,
            }
            self.settle();
        }
        self.advance_to(end);
    }

    fn advance_to(&mut self, at: Instant) {
        let ms = i64::try_from(at.ms_since(START.at)).expect("short sleeps");
        self.now = Now { at, wall: Timestamp(START.wall.0 + ms + self.clock_step_ms) };
    }

    /// Handles all queued inputs and those that they cause, without advancing time.
    pub fn settle(&mut self) {
        for at in 0..self.drivers.len() {
            while self.step(at) {}
        }
    }

    /// Handles a broker's next input. Returns false if there is none.
    fn step(&mut self, at: usize) -> bool {
        let Some(driver) = &mut self.drivers[at] else { return false };
        let skew_ms = self.skew_ms.filter(|(node, _)| *node == at + 1).map_or(0, |(_, ms)| ms);
        let now = Now { wall: Timestamp(self.now.wall.0 + skew_ms), ..self.now };
        driver.hold = Hold {
            reads: self.slow_reader == Some(at + 1),
            checkpoints: self.holds_checkpoints,
            snapshot_loads: self.holds_snapshot_loads,
            commits: self.slow_committer == Some(at + 1),
            schema_refreshes: self.holds_schema_refreshes,
        };
        let Some((shard, events)) = driver.step(now) else { return false };
        events.into_iter().for_each(|event| self.on_event((at, shard), event));
        true
    }

    /// Fills a pool of the first broker's memory budget, as other clients would.
    pub fn fill_pool(&mut self, pool: types::memory::Pool) -> types::memory::Lease {
        let budget = self.driver(0).memory();
        budget.charge(pool, budget.free(pool))
    }

    /// Takes so much of the shared remainder that a pool's limit is about `bytes`.
    pub fn shrink_pools(&mut self, bytes: usize) -> types::memory::Lease {
        let mut lease = self.fill_pool(types::memory::Pool::Http);
        lease.resize(0);
        while lease.budget().max(types::memory::Pool::Sessions) > bytes {
            lease.resize(lease.bytes() + 100);
        }
        lease
    }

    fn driver(&mut self, at: usize) -> &mut Driver {
        self.drivers[at].as_mut().expect("the broker is running")
    }

    /// 0 while the broker is down.
    fn shard_count(&self, at: usize) -> usize {
        self.drivers[at].as_ref().map_or(0, Driver::shard_count)
    }
}

fn index(node: i32) -> usize {
    usize::try_from(node).expect("a node id") - 1
}
