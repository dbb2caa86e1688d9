//! Fixture: one broker on an in-memory disk, driven input by input. Jobs and messages between shards run immediately.

use broker::{
    Booted, ConnId, Frame, HealthIssue, Input, Listener, Outbox, Output, Settings, Shard, Start, Ticket, boot,
};
use bytes::Bytes;
use log::{Disk, MemoryDisk};
use std::collections::{BTreeMap, VecDeque};
use types::codec::Reader;
use types::{Instant, Now, ShardId, Text, Timestamp};
use wire::Call;

pub struct World {
    pub disk: MemoryDisk,
    shards: Vec<Shard<MemoryDisk>>,
    queue: VecDeque<(usize, Input<MemoryDisk>)>,
    pub now: Now,
    correlation_id: i32,
    answers: BTreeMap<ConnId, VecDeque<Bytes>>,
    pub closed: Vec<Option<String>>,
    pub lines: Vec<String>,
    pub stopped: usize,
    observed: Vec<HealthIssue>,
}

impl World {
    pub fn start(disk: MemoryDisk, shards: u16, settings: &[(&str, &str)]) -> World {
        let mut world = World::begin(disk, shards, settings);
        world.settle();
        world
    }

    /// As `start`, but nothing has happened yet: what is pushed now comes while the broker starts.
    pub fn begin(disk: MemoryDisk, shards: u16, settings: &[(&str, &str)]) -> World {
        let now = Now { at: Instant(1_000_000), wall: Timestamp(1_700_000_000_000) };
        let listener = Listener {
            name: Text::from("PLAINTEXT"),
            host: Text::from("localhost"),
            port: 9092,
            socket: None,
            protocol: Default::default(),
        };
        let given = [("node.id", "1"), ("group.initial.rebalance.delay.ms", "0")];
        let settings = Settings::read(given.into_iter().chain(settings.iter().copied())).expect("valid settings");
        let Booted { shards, .. } = boot(Start {
            disks: vec![Ok(disk.clone())],
            settings,
            shards,
            has_control_shard: false,
            seed: 7,
            now,
            listeners: vec![listener],
            peer: None,
            voters: Vec::new(),
            join: Vec::new(),
            join_cluster_id: None,
            loggers: Default::default(),
            metadata_apart: false,
            is_controller_alone: false,
            in_zookeeper: None,
            security: Default::default(),
        })
        .expect("the broker starts");
        let mut world = World {
            disk,
            shards,
            queue: VecDeque::new(),
            now,
            correlation_id: 0,
            answers: BTreeMap::new(),
            closed: Vec::new(),
            lines: Vec::new(),
            stopped: 0,
            observed: Vec::new(),
        };
        for at in 0..world.shards.len() {
            world.push(at, Input::Started);
        }
        world
    }

    pub fn push(&mut self, shard: usize, input: Input<MemoryDisk>) {
        self.queue.push_back((shard, input));
    }

    pub fn settle(&mut self) {
        while self.step() {}
    }

    /// Handles the next input; false where there is none.
    fn step(&mut self) -> bool {
        let Some((at, input)) = self.queue.pop_front() else {
            return false;
        };
        let mut out = Outbox::default();
        self.shards[at].handle(self.now, input, &mut out);
        for output in out.outputs {
            self.carry_out(at, output);
        }
        true
    }

    /// Lets happen what must before a request is answered, and nothing else.
    pub fn settle_until_answered(&mut self, connection: ConnId) {
        while self.is_waiting(connection) {
            assert!(self.step(), "it is never answered");
        }
    }

    /// Asks what is answered at once, before anything that is under way arrives.
    pub fn ask_ahead<C: Call>(&mut self, connection: ConnId, version: i16, request: &C) -> C::Response {
        self.hand_in(connection, version, request);
        self.queue.rotate_right(1);
        self.step();
        self.take::<C>(connection, version)
    }

    fn carry_out(&mut self, at: usize, output: Output<MemoryDisk>) {
        match output {
            Output::Send { connection, frame } => self.answers.entry(connection).or_default().push_back(read(&frame)),
            Output::Close { reason, .. } => self.closed.push(reason),
            Output::Job { ticket, job } => self.push(at, Input::JobDone { ticket, done: job.run() }),
            Output::ToShard { to, message } => {
                let from = ShardId(u16::try_from(at).expect("few shards"));
                self.push(usize::from(to.0), Input::FromShard { from, message });
            }
            Output::Audit(event) => self.lines.push(format!("{event:?}")),
            Output::Log { text, .. } => self.lines.push(text),
            Output::Fatal { reason } => panic!("{reason}"),
            Output::Stopped => self.stopped += 1,
            Output::Observed { observation, .. } => self.observed.extend(observation.ailments),
            Output::Pause { .. } | Output::Resume { .. } | Output::Configured { .. } => {}
            Output::ZooKeeperSession { .. } | Output::ZooKeeper { .. } => {}
            Output::Dial { link, .. } => {
                self.push(at, Input::LinkClosed { link, reason: "there is nobody else here".to_owned() });
            }
            Output::SendLink { .. } | Output::Hangup { .. } => {}
        }
    }

    /// Lets time pass, waking shards when they ask for it.
    pub fn sleep_ms(&mut self, ms: u64) {
        let end = self.now.at.plus_ms(ms);
        loop {
            let next = (0..self.shards.len()).filter_map(|at| Some((self.shards[at].next_wake()?, at))).min();
            match next {
                Some((wake, at)) if wake <= end => {
                    self.pass_to(wake.max(self.now.at));
                    self.push(at, Input::Wake);
                    self.settle();
                }
                _ => break,
            }
        }
        self.pass_to(end);
    }

    fn pass_to(&mut self, at: Instant) {
        let ms = i64::try_from(at.ms_since(self.now.at)).expect("short sleeps");
        self.now = Now { at, wall: Timestamp(self.now.wall.0 + ms) };
    }

    /// What all shards say that is not well.
    pub fn ailments(&mut self) -> Vec<HealthIssue> {
        self.observed.clear();
        (0..self.shards.len()).for_each(|at| self.push(at, Input::Observe { ticket: Ticket(0) }));
        self.settle();
        std::mem::take(&mut self.observed)
    }

    pub fn connect(&mut self, number: u64) -> ConnId {
        let connection = self.dial(number);
        self.settle();
        connection
    }

    /// As `connect`, from another address.
    pub fn connect_from(&mut self, number: u64, address: &str) -> ConnId {
        let connection = self.dial_from(number, address);
        self.settle();
        connection
    }

    /// As `connect`, without letting anything happen.
    pub fn dial(&mut self, number: u64) -> ConnId {
        self.dial_from(number, "127.0.0.1:1000")
    }

    fn dial_from(&mut self, number: u64, address: &str) -> ConnId {
        let connection = ConnId(number);
        let address = address.parse().expect("an address");
        let at = self.shard_of(connection);
        self.push(
            at,
            Input::Opened {
                connection,
                peer: address,
                local: "127.0.0.1:9092".parse().expect("an address"),
                entrance: Default::default(),
            },
        );
        connection
    }

    fn shard_of(&self, connection: ConnId) -> usize {
        usize::try_from(connection.0).expect("few connections") % self.shards.len()
    }

    /// Sends a request without waiting for its answer.
    pub fn send(&mut self, connection: ConnId, version: i16, request: &impl Call) {
        self.hand_in(connection, version, request);
        self.settle();
    }

    /// As `send`, without letting anything happen.
    pub fn hand_in(&mut self, connection: ConnId, version: i16, request: &impl Call) {
        self.correlation_id += 1;
        let client = Text::from("test");
        let frame = wire::encode_request(self.correlation_id, Some(&client), version, request).slice(4..);
        let at = self.shard_of(connection);
        self.push(at, Input::Received { connection, frame });
    }

    pub fn is_waiting(&self, connection: ConnId) -> bool {
        self.answers.get(&connection).is_none_or(VecDeque::is_empty)
    }

    /// Sends raw bytes as one request.
    pub fn send_raw(&mut self, connection: ConnId, bytes: &[u8]) {
        let at = self.shard_of(connection);
        self.push(at, Input::Received { connection, frame: Bytes::copy_from_slice(bytes) });
        self.settle();
    }

    /// Takes the next answer as it came.
    pub fn take_raw(&mut self, connection: ConnId) -> Bytes {
        self.answers.get_mut(&connection).and_then(VecDeque::pop_front).expect("an answer is there")
    }

    /// Takes the next answer, which must be there.
    pub fn take<C: Call>(&mut self, connection: ConnId, version: i16) -> C::Response {
        let bytes = self.answers.get_mut(&connection).and_then(VecDeque::pop_front).expect("an answer is there");
        let mut reader = Reader::new(bytes.slice(4..));
        wire::ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version)).expect("a header");
        let response = C::decode_response(&mut reader, version).expect("a response");
        reader.finish().expect("nothing is left over");
        response
    }

    pub fn ask<C: Call>(&mut self, connection: ConnId, version: i16, request: &C) -> C::Response {
        self.send(connection, version, request);
        self.take::<C>(connection, version)
    }

    pub fn stop(mut self) -> MemoryDisk {
        for at in 0..self.shards.len() {
            self.push(at, Input::Stop);
        }
        self.settle();
        assert_eq!(self.stopped, self.shards.len());
        self.disk
    }
}

fn read(frame: &Frame<<MemoryDisk as Disk>::File>) -> Bytes {
    let whole = frame.read_whole().expect("its files can be read");
    assert_eq!(whole.len() as u64, frame.length());
    let announced = i32::from_be_bytes(whole[..4].try_into().expect("four bytes"));
    assert_eq!(whole.len() - 4, usize::try_from(announced).expect("a length"));
    whole
}
