//! Brokers on in-memory disks in one thread. The network, jobs and messages between shards take no time.

use crate::callgrind;
use broker::{
    ConnId, Image, Inbox, Input, LinkId, Message, MetricsSnapshot, Outbox, Output, Settings, Shard, Start, Ticket,
    in_memory,
};
use bytes::Bytes;
use log::MemoryDisk;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use types::{Instant, Now, ShardId, Text, Timestamp};

const FIRST_PORT: u16 = 9001;

/// Each broker has a control shard besides its data shards.
#[derive(Clone, Copy)]
pub struct Shape {
    pub brokers: u16,
    pub data_shards: u16,
}

/// One shard of one broker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    broker: u16,
    shard: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub shard_messages: u64,
    /// How often an idle shard gets input. Each wakes a thread, unless the sender's has time to run the shard.
    pub wake_ups: u64,
    pub follower_fetches: u64,
}

pub struct Cluster {
    pub now: Now,
    pub counts: Counts,
    /// Responses to clients, without their length prefix.
    pub responses: VecDeque<(ConnId, Bytes)>,
    pub shape: Shape,
    shards: BTreeMap<Place, Running>,
    timers: BTreeSet<(Instant, Place)>,
    /// The shards with messages. As in the server, they run first, and then those that wait for `Message::WakeFetches`.
    receivers: VecDeque<Place>,
    waking: VecDeque<Place>,
    observations: Vec<MetricsSnapshot>,
    /// By broker.
    accepted: Vec<u16>,
    inputs: VecDeque<(Place, Input)>,
    /// The shard that serves each connection, and the link of the broker that opened it.
    connections: Vec<(Place, Option<(Place, LinkId)>)>,
    links: BTreeMap<(Place, LinkId), ConnId>,
}

struct Running {
    shard: Shard,
    inbox: Inbox,
    wake_at: Option<Instant>,
}

impl Cluster {
    pub fn start(shape: Shape, settings: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster {
            now: Now { at: Instant(1_000_000), wall: Timestamp(1_700_000_000_000) },
            counts: Counts::default(),
            responses: VecDeque::new(),
            shape,
            shards: BTreeMap::new(),
            timers: BTreeSet::new(),
            receivers: VecDeque::new(),
            waking: VecDeque::new(),
            observations: Vec::new(),
            accepted: vec![0; shape.brokers.into()],
            inputs: VecDeque::new(),
            connections: Vec::new(),
            links: BTreeMap::new(),
        };
        (0..shape.brokers).fold(None, |cluster_id, broker| Some(cluster.boot(broker, settings, cluster_id)));
        cluster.advance_us(3_000_000);
        cluster
    }

    /// Returns the cluster id.
    fn boot(&mut self, broker: u16, settings: &[(&str, &str)], join_cluster_id: Option<Text>) -> Text {
        let id = (broker + 1).to_string();
        let settings =
            Settings::read(settings.iter().copied().chain([("node.id", id.as_str())])).expect("valid settings");
        let disks = vec![Ok(MemoryDisk::new(broker.into()))];
        let listeners = vec![in_memory::listener("localhost", FIRST_PORT + broker)];
        let start = Start {
            shards: self.shape.data_shards,
            has_control_shard: true,
            seed: broker.into(),
            join: join_cluster_id.iter().map(|_| (Text::from("localhost"), FIRST_PORT)).collect(),
            join_cluster_id,
            ..in_memory::standalone(disks, settings, listeners, self.now)
        };
        let memory = broker::embedded_budget(&start.settings);
        let booted = broker::boot(start, None, memory).expect("an empty disk is valid");
        for (shard, state) in (0..).zip(booted.shards) {
            self.shards
                .insert(Place { broker, shard }, Running { shard: state, inbox: Inbox::default(), wake_at: None });
            self.inputs.push_back((Place { broker, shard }, Input::Started));
        }
        booted.cluster_id
    }

    pub fn image(&self) -> &Image {
        self.shards[&Place { broker: 0, shard: 0 }].shard.image()
    }

    /// The connections that data shards have opened to other brokers.
    pub fn data_links(&self) -> usize {
        self.links.keys().filter(|(place, _)| place.shard > 0).count()
    }

    /// The metrics of a broker's data shards.
    pub fn observe(&mut self, broker: u16) -> Vec<MetricsSnapshot> {
        let observe = |shard| (Place { broker, shard }, Input::Observe { ticket: Ticket(0) });
        self.inputs.extend((1..=self.shape.data_shards).map(observe));
        self.settle();
        std::mem::take(&mut self.observations)
    }

    /// Opens a client's connection to the broker with this index.
    pub fn connect(&mut self, broker: u16) -> ConnId {
        self.open(broker, None)
    }

    /// Connections go to the data shards in turn, as in the server.
    fn open(&mut self, broker: u16, link: Option<(Place, LinkId)>) -> ConnId {
        let shard = 1 + self.accepted[usize::from(broker)] % self.shape.data_shards;
        self.accepted[usize::from(broker)] += 1;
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
        let out = &mut Outbox::default();
        loop {
            if let Some(place) = self.receivers.pop_front() {
                self.counts.wake_ups += 1;
                while let Some((from, message)) = self.shards.get_mut(&place).and_then(|it| it.inbox.pop()) {
                    self.handle(place, Input::FromShard { from, message }, out);
                }
            } else if let Some(place) = self.waking.pop_front() {
                self.handle(place, Input::FromShard { from: ShardId(place.shard), message: Message::WakeFetches }, out);
            } else if let Some((place, input)) = self.inputs.pop_front() {
                self.counts.wake_ups += 1;
                self.handle(place, input, out);
            } else {
                return;
            }
        }
    }

    fn handle(&mut self, place: Place, input: Input, out: &mut Outbox) {
        let Running { shard, wake_at, .. } = self.shards.get_mut(&place).expect("it was booted");
        let mut input = Some(input);
        // Only the last broker's shards are counted apart.
        let label = if place.broker + 1 == self.shape.brokers { place.shard } else { 0 };
        callgrind::count_for(label, &mut || shard.handle(self.now, input.take().expect("one call"), out));
        let before = std::mem::replace(wake_at, shard.next_wake());
        if before != *wake_at {
            before.inspect(|at| _ = self.timers.remove(&(*at, place)));
            self.timers.extend(wake_at.map(|at| (at, place)));
        }
        out.outputs.drain(..).for_each(|output| self.execute(place, output));
    }

    /// Moves the clocks forward, with the timers that become due.
    pub fn advance_us(&mut self, us: u64) {
        let until = Instant(self.now.at.0 + us);
        loop {
            self.settle();
            let Some(&(at, place)) = self.timers.first().filter(|(at, _)| *at <= until) else {
                return self.set_time(until);
            };
            self.set_time(at.max(self.now.at));
            self.inputs.push_back((place, Input::Wake));
        }
    }

    fn set_time(&mut self, at: Instant) {
        let elapsed_ms = i64::try_from(at.0 / 1000 - self.now.at.0 / 1000).expect("a run is short");
        self.now = Now { at, wall: Timestamp(self.now.wall.0 + elapsed_ms) };
    }

    fn execute(&mut self, place: Place, output: Output) {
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
                self.inputs.push_back((place, Input::JobDone { ticket, done: job.run() }));
            }
            Output::ToShard { message: Message::WakeFetches, .. } => self.waking.push_back(place),
            Output::ToShard { to, message } => {
                self.counts.shard_messages += 1;
                let to = Place { shard: to.0, ..place };
                let inbox = &mut self.shards.get_mut(&to).expect("it was booted").inbox;
                self.receivers.extend(inbox.is_empty().then_some(to));
                inbox.push(ShardId(place.shard), message);
            }
            Output::Observed { observation, .. } => self.observations.push(*observation),
            Output::Close { reason, .. } => panic!("a broker closed a connection: {reason:?}"),
            Output::Fatal { reason } => panic!("fatal broker error: {reason}"),
            Output::ZooKeeperSession { .. } | Output::ZooKeeper { .. } => panic!("this cluster has no ZooKeeper"),
            Output::Pause { .. }
            | Output::Resume { .. }
            | Output::Log { .. }
            | Output::Audit(_)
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
