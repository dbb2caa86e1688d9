//! Fixture: a cluster on in-memory disks, with 1 ms of network latency each way. Jobs and messages between shards run
//! immediately.

use crate::remote_storage::bucket::TestBucket;
use broker::{
    Booted, ConnId, HealthIssue, Input, LinkId, Listener, Missing, Outbox, Output, Settings, Shard, Start, Ticket,
    boot_with_bucket,
};
use bytes::Bytes;
use log::MemoryDisk;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use types::codec::Reader;
use types::{Instant, NodeId, Now, ShardId, Text, Timestamp};
use wire::Call;

const LATENCY_US: u64 = 1000;
/// What the disks of a broker are called.
pub const ROOTS: [&str; 3] = ["/disk0", "/disk1", "/disk2"];

/// A shard of a broker.
type Place = (usize, usize);

enum Event {
    Input(Place, Input<MemoryDisk>),
    /// Bytes of a link arrive where it leads.
    Request(ConnId, Bytes),
    Response(ConnId, Bytes),
}

struct Connection {
    called: Place,
    /// None: the test itself.
    caller: Option<(Place, LinkId)>,
}

pub struct Brokers {
    shards: Vec<Vec<Shard<MemoryDisk>>>,
    /// Of each broker.
    pub disks: Vec<Vec<MemoryDisk>>,
    /// Used by the brokers that have `vltava.remote.storage.url`.
    pub bucket: Arc<TestBucket>,
    /// A broker, numbered from 1, that uses another bucket from its next start on.
    pub other_bucket: Option<(usize, Arc<TestBucket>)>,
    settings: Vec<(String, String)>,
    /// What single brokers, numbered from 1, are given besides; it counts from their next start on.
    pub own: Vec<(i32, String, String)>,
    shard_count: u16,
    /// Applies from each broker's next start on.
    pub has_control_shard: bool,
    /// A shard that handles no input, and the inputs that wait for it.
    stuck: Option<(Place, Vec<Input<MemoryDisk>>)>,
    /// While present, it collects the checkpoint jobs instead of running them.
    held_checkpoints: Option<Vec<(Place, Ticket, broker::Job<MemoryDisk>)>>,
    cluster_id: Option<Text>,
    schedule: BTreeMap<(Instant, u64), Event>,
    next: u64,
    pub now: Now,
    connections: BTreeMap<ConnId, Connection>,
    links: BTreeMap<(Place, LinkId), ConnId>,
    answers: BTreeMap<ConnId, VecDeque<Bytes>>,
    pub lines: Vec<String>,
    observed: Vec<HealthIssue>,
    isr_shrinks: u64,
    stopped: BTreeSet<Place>,
    /// A broker whose threads stand still, and until when.
    held: Option<(usize, Instant)>,
    /// A broker, numbered from 1, whose read jobs complete only through `finish_read`.
    pub slow_reader: Option<usize>,
    pending_reads: VecDeque<(Place, Input<MemoryDisk>)>,
    /// If set, collects the requests between brokers.
    pub requests: Option<Vec<Bytes>>,
    /// Requests of this API between brokers are never delivered.
    pub dropped: Option<wire::ApiKey>,
    /// Connection attempts to brokers that are down.
    pub refused_dials: i64,
    /// How far the wall clock has been set forward.
    pub clock_step_ms: i64,
}

impl Brokers {
    /// The first broker begins a cluster that the others join. Each has `disks` disks.
    pub fn start(count: usize, disks: usize, shards: u16, settings: &[(&str, &str)]) -> Brokers {
        Brokers::start_with(count, disks, shards, settings, &[])
    }

    /// The same with settings for single brokers, numbered from 1.
    pub fn start_with(
        count: usize,
        disks: usize,
        shards: u16,
        settings: &[(&str, &str)],
        own: &[(i32, &str, &str)],
    ) -> Brokers {
        let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let mut brokers = Brokers {
            shards: Vec::new(),
            disks: Vec::new(),
            bucket: Arc::default(),
            other_bucket: None,
            settings,
            own: own.iter().map(|(node, name, value)| (*node, (*name).to_owned(), (*value).to_owned())).collect(),
            shard_count: shards,
            has_control_shard: false,
            stuck: None,
            held_checkpoints: None,
            cluster_id: None,
            schedule: BTreeMap::new(),
            next: 0,
            now: Now { at: Instant(1_000_000), wall: Timestamp(1_700_000_000_000) },
            connections: BTreeMap::new(),
            links: BTreeMap::new(),
            answers: BTreeMap::new(),
            lines: Vec::new(),
            observed: Vec::new(),
            isr_shrinks: 0,
            stopped: BTreeSet::new(),
            held: None,
            slow_reader: None,
            pending_reads: VecDeque::new(),
            requests: None,
            dropped: None,
            refused_dials: 0,
            clock_step_ms: 0,
        };
        (0..count).for_each(|_| brokers.add(disks));
        brokers.sleep_ms(3000);
        brokers
    }

    /// One more broker joins, with so many disks.
    pub fn add(&mut self, disks: usize) {
        let at = self.disks.len();
        let disk = |number: usize| MemoryDisk::new((at * 8 + number) as u64 + 1).named(ROOTS[number]);
        self.disks.push((0..disks).map(disk).collect());
        self.shards.push(Vec::new());
        let all = self.disks[at].iter().cloned().map(Ok).collect();
        self.boot(at, all);
    }

    fn boot(&mut self, at: usize, disks: Vec<Result<MemoryDisk, Missing>>) {
        self.try_boot(at, disks).expect("the broker starts");
    }

    /// Why a stopped broker, numbered from 1, refuses to start.
    pub fn boot_error(&mut self, node: usize) -> String {
        let disks = self.disks[node - 1].iter().cloned().map(Ok).collect();
        self.try_boot(node - 1, disks).expect_err("the broker refuses to start").0
    }

    fn try_boot(&mut self, at: usize, disks: Vec<Result<MemoryDisk, Missing>>) -> Result<(), broker::BootError> {
        let settings = settings_of(at, &self.settings, &self.own);
        let listeners = listeners(at, &settings);
        let bucket = self.other_bucket.as_ref().filter(|(node, _)| *node == at + 1).map_or(&self.bucket, |(_, it)| it);
        let storage = metadata::remote_storage::is_configured(&settings).then(|| bucket.storage());
        let start = Start {
            disks,
            settings,
            shards: self.shard_count,
            has_control_shard: self.has_control_shard,
            seed: self.now.at.0 + at as u64,
            now: self.now,
            listeners,
            peer: None,
            voters: Vec::new(),
            join: if at == 0 { Vec::new() } else { vec![(listener(0).host, listener(0).port)] },
            join_cluster_id: self.cluster_id.clone(),
            loggers: Default::default(),
            metadata_apart: false,
            is_controller_alone: false,
            in_zookeeper: None,
            security: Default::default(),
        };
        let Booted { shards, cluster_id, .. } = boot_with_bucket(start, storage)?;
        self.cluster_id = Some(cluster_id);
        self.shards[at] = shards;
        for shard in 0..self.shards[at].len() {
            self.plan(0, Event::Input((at, shard), Input::Started));
        }
        Ok(())
    }

    /// What a broker says that is not well.
    pub fn ailments(&mut self, node: i32) -> Vec<HealthIssue> {
        self.observed.clear();
        let at = usize::try_from(node).expect("a node") - 1;
        (0..self.shards[at].len()).for_each(|shard| self.input((at, shard), Input::Observe { ticket: Ticket(0) }));
        std::mem::take(&mut self.observed)
    }

    /// Ends the collection of `requests`, and returns those of one type.
    pub fn take_requests<C: Call>(&mut self) -> Vec<C> {
        let decode = |frame| {
            let mut reader = Reader::new(frame);
            let (key, header) = wire::RequestHeader::read(&mut reader).expect("a header");
            (key == C::KEY).then(|| C::decode(&mut reader, header.request_api_version).expect("a request"))
        };
        self.requests.take().into_iter().flatten().filter_map(decode).collect()
    }

    /// How often the ISRs that a broker leads have shrunk.
    pub fn isr_shrinks(&mut self, node: i32) -> u64 {
        self.isr_shrinks = 0;
        self.ailments(node);
        self.isr_shrinks
    }

    /// Kills a broker, numbered from 1, and starts it again, without those of its disks that are not named.
    pub fn restart(&mut self, node: i32, with: &[usize]) {
        self.kill(node);
        let at = usize::try_from(node).expect("a node") - 1;
        let missing = |number: usize| Missing {
            path: Text::from(format!("{}/", ROOTS[number])),
            reason: "it is not there".to_owned(),
        };
        let disks = self.disks[at].clone().into_iter().enumerate();
        let disks = disks.map(|(number, disk)| if with.contains(&number) { Ok(disk) } else { Err(missing(number)) });
        let disks = disks.collect();
        self.boot(at, disks);
    }

    /// Stops a broker, numbered from 1, as by SIGTERM, and says how many milliseconds that took.
    pub fn stop(&mut self, node: i32) -> u64 {
        let (at, begun) = (usize::try_from(node).expect("a node") - 1, self.now.at);
        self.begin_stop(node);
        while !(0..self.shards[at].len()).all(|shard| self.stopped.contains(&(at, shard))) {
            self.sleep_ms(1);
        }
        self.now.at.ms_since(begun)
    }

    /// Gives a broker, numbered from 1, no processor for a while.
    pub fn hold(&mut self, node: i32, ms: u64) {
        self.held = Some((usize::try_from(node).expect("a node") - 1, self.now.at.plus_ms(ms)));
    }

    /// Blocks one shard of a broker, numbered from 1, until `unblock_shard`.
    pub fn block_shard(&mut self, node: i32, shard: usize) {
        self.stuck = Some(((usize::try_from(node).expect("a node") - 1, shard), Vec::new()));
    }

    pub fn unblock_shard(&mut self) {
        let (place, inputs) = self.stuck.take().expect("a shard is blocked");
        inputs.into_iter().for_each(|input| self.input(place, input));
    }

    pub fn hold_checkpoints(&mut self) {
        self.held_checkpoints = Some(Vec::new());
    }

    /// Runs the held checkpoint jobs, and returns their number.
    pub fn release_checkpoints(&mut self) -> usize {
        let jobs = self.held_checkpoints.take().unwrap_or_default();
        let count = jobs.len();
        jobs.into_iter().for_each(|(place, ticket, job)| self.input(place, Input::JobDone { ticket, done: job.run() }));
        count
    }

    /// Starts a clean shutdown of a broker, numbered from 1.
    pub fn begin_stop(&mut self, node: i32) {
        let at = usize::try_from(node).expect("a node") - 1;
        for shard in 0..self.shards[at].len() {
            self.plan(0, Event::Input((at, shard), Input::Stop));
        }
    }

    /// Completes the oldest read job of the `slow_reader`. Returns false if there is none.
    pub fn finish_read(&mut self) -> bool {
        let Some((place, done)) = self.pending_reads.pop_front() else { return false };
        self.input(place, done);
        true
    }

    /// Until when a broker stands still, if it does.
    fn held_until(&self, at: usize) -> Option<Instant> {
        self.held.filter(|(held, until)| *held == at && *until > self.now.at).map(|(_, until)| until)
    }

    /// Kills a broker, numbered from 1: whoever dials it is refused.
    pub fn kill(&mut self, node: i32) {
        let at = usize::try_from(node).expect("a node") - 1;
        self.shards[at].clear();
        let gone = |connection: &Connection| {
            connection.called.0 == at || connection.caller.is_some_and(|(place, _)| place.0 == at)
        };
        let ends: Vec<ConnId> =
            self.connections.iter().filter(|(_, known)| gone(known)).map(|(connection, _)| *connection).collect();
        self.schedule.retain(|_, event| match event {
            Event::Input(place, _) => place.0 != at,
            Event::Request(connection, _) | Event::Response(connection, _) => !ends.contains(connection),
        });
        for connection in ends {
            let known = self.connections.remove(&connection).expect("it was just listed");
            match known.caller {
                Some((place, link)) if place.0 != at => {
                    self.links.remove(&(place, link));
                    let reason = "it was killed".to_owned();
                    self.plan(LATENCY_US, Event::Input(place, Input::LinkClosed { link, reason }));
                }
                Some((place, link)) => {
                    self.links.remove(&(place, link));
                    self.plan(LATENCY_US, Event::Input(known.called, Input::Closed { connection }));
                }
                None => {}
            }
        }
    }

    fn plan(&mut self, in_us: u64, event: Event) {
        self.next += 1;
        self.schedule.insert((Instant(self.now.at.0 + in_us), self.next), event);
    }

    /// Lets time pass, with all that happens in it.
    pub fn sleep_ms(&mut self, ms: u64) {
        let end = self.now.at.plus_ms(ms);
        loop {
            let event = self.schedule.first_key_value().map(|((at, _), _)| *at);
            let wakes = self.shards.iter().enumerate().flat_map(|(node, shards)| {
                let held = self.held_until(node).unwrap_or(Instant(0));
                shards
                    .iter()
                    .enumerate()
                    .filter_map(move |(at, shard)| Some((shard.next_wake()?.max(held), (node, at))))
            });
            let wake = wakes.filter(|(_, place)| self.stuck.as_ref().is_none_or(|(stuck, _)| stuck != place)).min();
            match (event, wake) {
                (Some(at), _) if at <= end && wake.is_none_or(|(wake, _)| at <= wake) => {
                    self.pass_to(at);
                    let (_, event) = self.schedule.pop_first().expect("it was just seen");
                    self.happen(event);
                }
                (_, Some((wake, place))) if wake <= end => {
                    self.pass_to(wake.max(self.now.at));
                    self.input(place, Input::Wake);
                }
                _ => break,
            }
        }
        self.pass_to(end);
    }

    fn pass_to(&mut self, at: Instant) {
        let ms = i64::try_from(at.ms_since(Instant(1_000_000))).expect("short sleeps");
        self.now = Now { at, wall: Timestamp(1_700_000_000_000 + ms + self.clock_step_ms) };
    }

    fn happen(&mut self, event: Event) {
        let whose = match &event {
            Event::Input(place, _) => Some(place.0),
            Event::Request(connection, _) => self.connections.get(connection).map(|known| known.called.0),
            Event::Response(connection, _) => {
                self.connections.get(connection).and_then(|known| known.caller).map(|(place, _)| place.0)
            }
        };
        if let Some(until) = whose.and_then(|at| self.held_until(at)) {
            return self.plan(until.0 - self.now.at.0, event);
        }
        match event {
            Event::Input(place, input) => self.input(place, input),
            Event::Request(connection, frame) => {
                if let Some(called) = self.connections.get(&connection).map(|known| known.called) {
                    self.input(called, Input::Received { connection, frame });
                }
            }
            Event::Response(connection, frame) => {
                match self.connections.get(&connection).and_then(|known| known.caller) {
                    Some((place, link)) if self.links.contains_key(&(place, link)) => {
                        self.input(place, Input::LinkReceived { link, frame: frame.slice(4..) });
                    }
                    Some(_) => {}
                    None => self.answers.entry(connection).or_default().push_back(frame),
                }
            }
        }
    }

    fn input(&mut self, place: Place, input: Input<MemoryDisk>) {
        let mut queue = VecDeque::from([(place, input)]);
        while let Some((place, input)) = queue.pop_front() {
            if let Some((_, waiting)) = self.stuck.as_mut().filter(|(stuck, _)| *stuck == place) {
                waiting.push(input);
                continue;
            }
            let mut out = Outbox::default();
            self.shards[place.0][place.1].handle(self.now, input, &mut out);
            for output in out.outputs {
                match output {
                    Output::Job { ticket, job: job @ broker::Job::Read(_) }
                        if self.slow_reader == Some(place.0 + 1) =>
                    {
                        self.pending_reads.push_back((place, Input::JobDone { ticket, done: job.run() }));
                    }
                    Output::Job { ticket, job: job @ broker::Job::Checkpoint(_) }
                        if self.held_checkpoints.is_some() =>
                    {
                        self.held_checkpoints.get_or_insert_default().push((place, ticket, job));
                    }
                    Output::Job { ticket, job } => queue.push_back((place, Input::JobDone { ticket, done: job.run() })),
                    Output::ToShard { to, message } => {
                        let from = ShardId(u16::try_from(place.1).expect("few shards"));
                        queue.push_back(((place.0, usize::from(to.0)), Input::FromShard { from, message }));
                    }
                    other => self.carry_out(place, other),
                }
            }
        }
    }

    fn carry_out(&mut self, place: Place, output: Output<MemoryDisk>) {
        match output {
            Output::Send { connection, frame } => match frame.read_whole() {
                Ok(frame) => self.plan(LATENCY_US, Event::Response(connection, frame)),
                Err(_) => self.break_off(connection),
            },
            Output::Dial { link, port, .. } => {
                let node = usize::from(port) - 9001;
                if self.shards[node].is_empty() {
                    self.refused_dials += 1;
                    let reason = "refused".to_owned();
                    return self.plan(LATENCY_US, Event::Input(place, Input::LinkClosed { link, reason }));
                }
                // As in a server without a controller listener.
                let first = usize::from(self.has_control_shard);
                let shard = first + usize::try_from(link.0).expect("few links") % (self.shards[node].len() - first);
                let connection = self.open((node, shard), port);
                self.connections.get_mut(&connection).expect("just opened").caller = Some((place, link));
                self.links.insert((place, link), connection);
                self.plan(
                    LATENCY_US,
                    Event::Input(
                        place,
                        Input::LinkOpened {
                            link,
                            local: "127.0.0.1:1000".parse().expect("an address"),
                            is_open: false,
                        },
                    ),
                );
            }
            Output::SendLink { link, frame } => {
                self.requests.iter_mut().for_each(|requests| requests.push(frame.slice(4..)));
                let is_dropped = self.dropped.is_some_and(|key| frame[4..6] == key.number().to_be_bytes());
                if let Some(connection) = self.links.get(&(place, link)).filter(|_| !is_dropped) {
                    self.plan(2 * LATENCY_US, Event::Request(*connection, frame.slice(4..)));
                }
            }
            Output::Hangup { link } => {
                if let Some(connection) = self.links.remove(&(place, link))
                    && let Some(called) = self.connections.get(&connection).map(|known| known.called)
                {
                    self.plan(2 * LATENCY_US, Event::Input(called, Input::Closed { connection }));
                }
            }
            Output::Audit(event) => self.lines.push(format!("{event:?}")),
            Output::Log { text, .. } => self.lines.push(format!("broker {}: {text}", place.0 + 1)),
            Output::Fatal { reason } => panic!("{reason}"),
            Output::Job { .. } | Output::ToShard { .. } => unreachable!("carried out where they come from"),
            Output::Observed { observation, .. } => {
                self.isr_shrinks += observation.isr_shrinks;
                self.observed.extend(observation.ailments);
            }
            Output::Stopped => drop(self.stopped.insert(place)),
            Output::Close { .. }
            | Output::Pause { .. }
            | Output::Resume { .. }
            | Output::ZooKeeperSession { .. }
            | Output::ZooKeeper { .. }
            | Output::Configured { .. } => {}
        }
    }

    /// Ends a connection whose answer cannot be read from the disk.
    fn break_off(&mut self, connection: ConnId) {
        let Some(known) = self.connections.remove(&connection) else { return };
        self.plan(LATENCY_US, Event::Input(known.called, Input::Closed { connection }));
        if let Some((place, link)) = known.caller.filter(|caller| self.links.remove(caller).is_some()) {
            let reason = "the other end closed it".to_owned();
            self.plan(LATENCY_US, Event::Input(place, Input::LinkClosed { link, reason }));
        }
    }

    /// A connection to a port of a broker.
    fn open(&mut self, called: Place, port: u16) -> ConnId {
        self.next += 1;
        let connection = ConnId(self.next);
        self.connections.insert(connection, Connection { called, caller: None });
        let peer = "127.0.0.1:1000".parse().expect("an address");
        let local = std::net::SocketAddr::from(([127, 0, 0, 1], port));
        self.plan(0, Event::Input(called, Input::Opened { connection, peer, local, entrance: Default::default() }));
        connection
    }

    /// Opens a client connection to one shard of a broker, for requests that depend on their connection.
    pub fn connect_to_shard(&mut self, node: i32, shard: usize) -> ConnId {
        self.open((usize::try_from(node).expect("a node") - 1, shard), 9092)
    }

    pub fn disconnect(&mut self, connection: ConnId) {
        self.break_off(connection);
    }

    pub fn send_on<C: Call>(&mut self, connection: ConnId, version: i16, request: &C) {
        let frame = wire::encode_request(7, Some(&Text::from("test")), version, request).slice(4..);
        self.plan(LATENCY_US, Event::Request(connection, frame));
    }

    /// The next response, if it has arrived.
    pub fn response_on<C: Call>(&mut self, connection: ConnId, version: i16) -> Option<C::Response> {
        let mut reader = Reader::new(self.answers.get_mut(&connection)?.pop_front()?.slice(4..));
        wire::ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version)).expect("a header");
        Some(C::decode_response(&mut reader, version).expect("a response"))
    }

    /// Asks a broker, numbered from 1, and waits for its answer.
    pub fn ask<C: Call>(&mut self, node: i32, version: i16, request: &C) -> C::Response {
        self.ask_at(node, 9092, version, request)
    }

    /// Asks a broker through the listener at this port.
    pub fn ask_at<C: Call>(&mut self, node: i32, port: u16, version: i16, request: &C) -> C::Response {
        let connection = self.open((usize::try_from(node).expect("a node") - 1, 0), port);
        self.send_on(connection, version, request);
        for _ in 0..10_000 {
            if let Some(response) = self.response_on::<C>(connection, version) {
                return response;
            }
            self.sleep_ms(1);
        }
        panic!("no answer in ten seconds");
    }
}

fn settings_of(at: usize, settings: &[(String, String)], own: &[(i32, String, String)]) -> Settings {
    let id = NodeId(i32::try_from(at).expect("few nodes") + 1);
    let own = own.iter().filter(|(node, ..)| *node == id.0).map(|(_, name, value)| (name.as_str(), value.as_str()));
    let id = id.to_string();
    let given = [("node.id", id.as_str())];
    let more = settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    Settings::read(given.into_iter().chain(more).chain(own)).expect("valid settings")
}

/// Those of the setting, or the usual one.
fn listeners(at: usize, settings: &Settings) -> Vec<Listener> {
    if !settings.is_set("listeners") {
        return vec![listener(at)];
    }
    let read = |entry: &Text| {
        let (name, address) = entry.split_once("://").expect("NAME://HOST:PORT");
        let (host, port) = address.rsplit_once(':').expect("HOST:PORT");
        Listener {
            name: Text::from(name),
            host: Text::from(host),
            port: port.parse().expect("a port"),
            socket: None,
            protocol: Default::default(),
        }
    };
    settings.list("listeners").iter().map(read).collect()
}

fn listener(at: usize) -> Listener {
    let port = 9001 + u16::try_from(at).expect("few nodes");
    Listener {
        name: Text::from("PLAINTEXT"),
        host: Text::from("localhost"),
        port,
        socket: None,
        protocol: Default::default(),
    }
}
