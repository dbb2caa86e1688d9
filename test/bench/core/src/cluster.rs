//! Three brokers on in-memory disks in one thread. The network, jobs and messages between shards take no time.

use broker::{ConnId, Input, LinkId, Outbox, Output, Settings, Shard, Start, in_memory};
use bytes::Bytes;
use log::MemoryDisk;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use types::{Instant, Now, ShardId, Text, Timestamp};

pub const BROKERS: u16 = 3;
const FIRST_PORT: u16 = 9001;

/// One shard of one broker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    broker: u16,
    shard: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub shard_messages: u64,
    pub follower_fetches: u64,
}

pub struct Cluster {
    pub now: Now,
    pub counts: Counts,
    /// Responses to clients, without their length prefix.
    pub responses: VecDeque<(ConnId, Bytes)>,
    data_shards: u16,
    shards: BTreeMap<Place, Shard<MemoryDisk>>,
    inputs: VecDeque<(Place, Input<MemoryDisk>)>,
    /// The shard that serves each connection, and the link of the broker that opened it.
    connections: Vec<(Place, Option<(Place, LinkId)>)>,
    links: BTreeMap<(Place, LinkId), ConnId>,
}

impl Cluster {
    /// Each broker has a control shard and `data_shards` others.
    pub fn start(data_shards: u16) -> Cluster {
        let mut cluster = Cluster {
            now: Now { at: Instant(1_000_000), wall: Timestamp(1_700_000_000_000) },
            counts: Counts::default(),
            responses: VecDeque::new(),
            data_shards,
            shards: BTreeMap::new(),
            inputs: VecDeque::new(),
            connections: Vec::new(),
            links: BTreeMap::new(),
        };
        (0..BROKERS).fold(None, |cluster_id, broker| Some(cluster.boot(broker, cluster_id)));
        cluster.advance_us(3_000_000);
        cluster
    }

    /// Returns the cluster id.
    fn boot(&mut self, broker: u16, join_cluster_id: Option<Text>) -> Text {
        let settings = Settings::read([("node.id", (broker + 1).to_string().as_str())]).expect("valid settings");
        let disks = vec![Ok(MemoryDisk::new(broker.into()))];
        let listeners = vec![in_memory::listener("localhost", FIRST_PORT + broker)];
        let start = Start {
            shards: self.data_shards,
            has_control_shard: true,
            seed: broker.into(),
            join: join_cluster_id.iter().map(|_| (Text::from("localhost"), FIRST_PORT)).collect(),
            join_cluster_id,
            ..in_memory::standalone(disks, settings, listeners, self.now)
        };
        let booted = in_memory::boot(start).expect("an empty disk is valid");
        for (shard, state) in (0..).zip(booted.shards) {
            self.shards.insert(Place { broker, shard }, state);
            self.inputs.push_back((Place { broker, shard }, Input::Started));
        }
        booted.cluster_id
    }

    /// Opens a client's connection to the broker with this index.
    pub fn connect(&mut self, broker: u16) -> ConnId {
        self.open(broker, None)
    }

    /// Connections go to the data shards in turn, as in the server.
    fn open(&mut self, broker: u16, link: Option<(Place, LinkId)>) -> ConnId {
        let earlier = self.connections.iter().filter(|(server, _)| server.broker == broker).count();
        let shard = 1 + u16::try_from(earlier % usize::from(self.data_shards)).expect("a remainder of a u16");
        let (server, connection) = (Place { broker, shard }, ConnId(self.connections.len() as u64));
        self.connections.push((server, link));
        let (peer, local) = (loopback(1000), loopback(FIRST_PORT + broker));
        self.inputs.push_back((server, Input::Opened { connection, peer, local, entrance: Default::default() }));
        connection
    }

    fn ends(&self, connection: ConnId) -> (Place, Option<(Place, LinkId)>) {
        self.connections[usize::try_from(connection.0).expect("an index")]
    }

    /// Queues a request, which includes its length prefix.
    pub fn send(&mut self, connection: ConnId, frame: &Bytes) {
        self.inputs.push_back((self.ends(connection).0, Input::Received { connection, frame: frame.slice(4..) }));
    }

    /// Handles inputs until there are none.
    pub fn settle(&mut self) {
        let mut out = Outbox::default();
        while let Some((place, input)) = self.inputs.pop_front() {
            in_memory::handle(self.shards.get_mut(&place).expect("it was booted"), self.now, input, &mut out);
            out.outputs.drain(..).for_each(|output| self.execute(place, output));
        }
    }

    /// Moves the clocks forward, with the timers that become due.
    pub fn advance_us(&mut self, us: u64) {
        let until = Instant(self.now.at.0 + us);
        loop {
            self.settle();
            let wakes = self.shards.iter().filter_map(|(place, shard)| Some((in_memory::next_wake(shard)?, *place)));
            let Some((at, place)) = wakes.min().filter(|(at, _)| *at <= until) else { return self.set_time(until) };
            self.set_time(at.max(self.now.at));
            self.inputs.push_back((place, Input::Wake));
        }
    }

    fn set_time(&mut self, at: Instant) {
        let elapsed_ms = i64::try_from(at.0 / 1000 - self.now.at.0 / 1000).expect("a run is short");
        self.now = Now { at, wall: Timestamp(self.now.wall.0 + elapsed_ms) };
    }

    fn execute(&mut self, place: Place, output: Output<MemoryDisk>) {
        match output {
            Output::Send { connection, frame } => {
                let frame = in_memory::read_frame(&frame).expect("the disks have no faults").slice(4..);
                match self.ends(connection).1 {
                    Some((client, link)) => self.inputs.push_back((client, Input::LinkReceived { link, frame })),
                    None => self.responses.push_back((connection, frame)),
                }
            }
            Output::Dial { link, port, .. } => {
                let connection = self.open(port - FIRST_PORT, Some((place, link)));
                self.links.insert((place, link), connection);
                self.inputs.push_back((place, Input::LinkOpened { link, local: loopback(1000), is_open: false }));
            }
            Output::SendLink { link, frame } => {
                let is_fetch = frame[4..6] == wire::ApiKey::Fetch.number().to_be_bytes();
                self.counts.follower_fetches += u64::from(is_fetch && place.shard > 0);
                self.send(self.links[&(place, link)], &frame);
            }
            Output::Hangup { link } => {
                let connection = self.links.remove(&(place, link)).expect("it was dialed");
                self.inputs.push_back((self.ends(connection).0, Input::Closed { connection }));
            }
            Output::Job { ticket, job } => {
                self.inputs.push_back((place, Input::JobDone { ticket, done: in_memory::run(job) }));
            }
            Output::ToShard { to, message } => {
                self.counts.shard_messages += 1;
                let input = Input::FromShard { from: ShardId(place.shard), message };
                self.inputs.push_back((Place { shard: to.0, ..place }, input));
            }
            Output::Close { reason, .. } => panic!("a broker closed a connection: {reason:?}"),
            Output::Fatal { reason } => panic!("fatal broker error: {reason}"),
            Output::ZooKeeperSession { .. } | Output::ZooKeeper { .. } => panic!("this cluster has no ZooKeeper"),
            Output::Pause { .. }
            | Output::Resume { .. }
            | Output::Log { .. }
            | Output::Audit(_)
            | Output::Observed { .. }
            | Output::Diagnose { .. }
            | Output::QueryMirror { .. }
            | Output::Configured { .. }
            | Output::Stopped => {}
        }
    }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}
