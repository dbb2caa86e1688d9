//! One node with two log directories. A refused start, a fatal error and a panic are outcomes that a test can examine.

use super::client::Subject;
use broker::in_memory::{self, Driver, Event};
use broker::{ConnId, HealthIssue, Input, Level, Settings, Start, Ticket};
use bytes::Bytes;
use log::MemoryDisk;
use std::panic::{AssertUnwindSafe, catch_unwind};
use types::codec::Reader;
use types::{Instant, Now, Timestamp};
use wire::Call;

pub type Disks = [MemoryDisk; 2];

/// Within this time, an idle node has applied retention, compacted its logs and removed deleted files.
pub const BACKGROUND_MS: u64 = 3000;
/// A record that is this much newer than the first of its segment starts a new one.
pub const SEGMENT_MS: u64 = 5000;
pub const CHECKPOINT_MS: u64 = 4000;

pub const SETTINGS: &[(&str, &str)] = &[
    ("log.flush.interval.messages", "1"),
    ("log.roll.ms", "4999"),
    ("log.index.interval.bytes", "100"),
    ("log.flush.offset.checkpoint.interval.ms", "4000"),
    ("log.initial.task.delay.ms", "500"),
    ("log.retention.check.interval.ms", "500"),
    ("log.cleaner.backoff.ms", "500"),
    ("log.segment.delete.delay.ms", "500"),
    ("log.cleaner.min.compaction.lag.ms", "3600000"),
    ("metadata.log.max.record.bytes.between.snapshots", "2000"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];
/// Shard 0 is the control shard.
const CLIENT_SHARD: usize = 1;
const TIMEOUT_MS: u64 = 30_000;
/// Turns a livelock into a failed case.
const STEPS_MAX: u32 = 200_000;

/// Why a node is not running.
#[derive(Clone, Debug)]
pub enum Exit {
    /// By the test.
    Stopped,
    /// A refused start or a fatal error.
    Error(String),
    /// A panic or a livelock.
    Bug(String),
}

pub struct Node {
    pub disks: Disks,
    pub now: Now,
    /// Of all runs, including the errors that ended them.
    pub log: Vec<(Level, String)>,
    process: Result<Process, Exit>,
}

struct Process {
    driver: Driver,
    steps: u32,
    connection: ConnId,
    response: Option<Result<Bytes, String>>,
    health: Vec<HealthIssue>,
    stopped_shards: usize,
}

impl Node {
    /// A stopped node with empty disks.
    pub fn empty() -> Node {
        let disks = [MemoryDisk::new(1).named("/disk0"), MemoryDisk::new(2).named("/disk1")];
        Node::new(disks, Now { at: Instant(1_000_000), wall: Timestamp(1_700_000_000_000) })
    }

    /// A stopped node.
    pub fn new(disks: Disks, now: Now) -> Node {
        Node { disks, now, log: Vec::new(), process: Err(Exit::Stopped) }
    }

    pub fn exit(&self) -> Option<&Exit> {
        self.process.as_ref().err()
    }

    pub fn start(&mut self) {
        self.start_with(&[]);
    }

    /// Empty if the node is not running.
    pub fn health_issues(&mut self) -> Vec<HealthIssue> {
        self.process.iter_mut().for_each(|process| process.broadcast(|| Input::Observe { ticket: Ticket(0) }));
        self.sleep_ms(0);
        self.process.as_mut().map(|process| std::mem::take(&mut process.health)).unwrap_or_default()
    }

    /// Runs for `ms`, or returns true as soon as `is_done` does.
    fn run(&mut self, ms: u64, is_done: impl Fn(&Process) -> bool) -> bool {
        let end = self.now.at.plus_ms(ms);
        while let Ok(process) = &mut self.process {
            if is_done(process) {
                return true;
            }
            match catch(|| process.step(self.now, &mut self.log)) {
                Ok(true) => {}
                Ok(false) => {
                    let Some((wake, shard)) = process.driver.next_wake().filter(|(at, _)| *at <= end) else { break };
                    process.driver.push(shard, Input::Wake);
                    self.advance_to(wake.max(self.now.at));
                }
                Err(exit) => self.end(exit),
            }
        }
        self.advance_to(end);
        false
    }

    fn advance_to(&mut self, at: Instant) {
        let ms = |at: Instant| i64::try_from(at.ms_since(Instant(0))).expect("short runs");
        self.now = Now { at, wall: Timestamp(self.now.wall.0 + ms(at) - ms(self.now.at)) };
    }

    fn end(&mut self, exit: Exit) {
        if let Exit::Error(text) | Exit::Bug(text) = &exit {
            self.log.push((Level::Error, text.clone()));
        }
        self.process = Err(exit);
    }
}

impl Subject for Node {
    fn copy(&self) -> Node {
        Node::new(self.disks.each_ref().map(|disk| disk.deep_copy(0)), self.now)
    }

    fn start_with(&mut self, settings: &[(&str, &str)]) {
        self.process = Err(Exit::Stopped);
        self.advance_to(self.now.at.plus_ms(1));
        self.log.push((Level::Info, "--- the test starts the node".to_owned()));
        let settings = Settings::read(SETTINGS.iter().chain(&[("node.id", "1")]).chain(settings).copied())
            .expect("valid settings");
        let disks = self.disks.iter().cloned().map(Ok).collect();
        let standalone = in_memory::standalone(disks, settings, vec![in_memory::listener("localhost", 9092)], self.now);
        // Ids are generated from the seed, so no two starts may share it.
        let start = Start { shards: 2, has_control_shard: true, seed: self.now.at.0, ..standalone };
        match catch(|| Driver::boot(start, None)).and_then(|booted| booted.map_err(|error| Exit::Error(error.0))) {
            Ok(mut driver) => {
                self.log.append(&mut driver.notes);
                self.process = Ok(Process::new(driver));
                self.sleep_ms(0);
            }
            Err(exit) => self.end(exit),
        }
    }

    fn stop(&mut self) {
        let Ok(process) = &mut self.process else { return };
        process.broadcast(|| Input::Stop);
        if self.run(TIMEOUT_MS, |process| process.stopped_shards == process.driver.shard_count()) {
            self.process = Err(Exit::Stopped);
        } else if self.process.is_ok() {
            self.end(Exit::Bug("the shutdown does not finish".to_owned()));
        }
    }

    fn sleep_ms(&mut self, ms: u64) {
        self.run(ms, |_| false);
    }

    /// Returns as soon as the response is sent, before any job that it did not wait for.
    fn request<C: Call>(&mut self, version: i16, request: &C) -> Result<C::Response, String> {
        if let Ok(Process { driver, connection, .. }) = &mut self.process {
            let frame = wire::encode_request(1, None, version, request).slice(4..);
            driver.push(CLIENT_SHARD, Input::Received { connection: *connection, frame });
        }
        self.run(TIMEOUT_MS, |process| process.response.is_some());
        let process = self.process.as_mut().map_err(|exit| format!("{exit:?}"))?;
        let frame = process.response.take().unwrap_or_else(|| Err("no response".to_owned()));
        let mut reader = Reader::new(frame.inspect_err(|_| process.reconnect())?.slice(4..));
        wire::ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version)).expect("a header");
        Ok(C::decode_response(&mut reader, version).expect("a response"))
    }

    fn wall(&self) -> Timestamp {
        self.now.wall
    }

    fn disks(&self) -> Disks {
        self.disks.clone()
    }
}

impl Process {
    fn new(mut driver: Driver) -> Process {
        driver.defer_jobs();
        let mut process =
            Process { driver, steps: 0, connection: ConnId(0), response: None, health: Vec::new(), stopped_shards: 0 };
        process.broadcast(|| Input::Started);
        process.reconnect();
        process
    }

    fn broadcast(&mut self, input: impl Fn() -> Input) {
        (0..self.driver.shard_count()).for_each(|shard| self.driver.push(shard, input()));
    }

    fn reconnect(&mut self) {
        self.connection.0 += 1;
        let (connection, local) = (self.connection, ([127, 0, 0, 1], 9092).into());
        self.driver.push(CLIENT_SHARD, Input::Opened { connection, peer: local, local, entrance: Default::default() });
    }

    /// Handles one input, or runs one job if there is none. Returns false if the node is idle.
    fn step(&mut self, now: Now, log: &mut Vec<(Level, String)>) -> bool {
        self.steps += 1;
        assert!(self.steps < STEPS_MAX, "the node never becomes idle");
        let Some((_, events)) = self.driver.step(now) else { return self.driver.run_deferred_job() };
        for event in events {
            match event {
                Event::Response { connection, frame } if connection == self.connection => self.response = Some(frame),
                Event::Close { connection, reason } if connection == self.connection => {
                    self.response.get_or_insert(Err(format!("connection closed: {reason:?}")));
                }
                Event::Log { level, text } => log.push((level, text)),
                Event::Metrics(metrics) => self.health.extend(metrics.ailments),
                Event::Stopped => self.stopped_shards += 1,
                Event::Response { .. }
                | Event::Close { .. }
                | Event::SetPaused { .. }
                | Event::Dial { .. }
                | Event::Request { .. }
                | Event::Hangup { .. }
                | Event::Audit(_) => {}
            }
        }
        true
    }
}

/// The driver reports a fatal error as a panic too.
fn catch<T>(run: impl FnOnce() -> T) -> Result<T, Exit> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        let text = text.unwrap_or("a panic without a message");
        match text.strip_prefix("fatal broker error: ") {
            Some(reason) => Exit::Error(reason.to_owned()),
            None => Exit::Bug(text.to_owned()),
        }
    })
}
