//! Simulated TCP: ordered byte streams with delays, stalls, partitions and resets. Interprets only the length prefix of
//! frames.

use crate::actor::LinkId;
use crate::node::ConnId;
use bytes::{Buf, Bytes, BytesMut};
use std::collections::{BTreeMap, VecDeque};
use types::{Instant, ShardId};

/// A connection endpoint: one shard of one run of a process. It does not survive a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    pub process: usize,
    pub run: u64,
    pub shard: ShardId,
}

/// The initiator of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Caller {
    Client(usize),
    Shard(Endpoint),
}

/// A network location that can be partitioned from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    Process(usize),
    Client(usize),
}

impl Caller {
    #[must_use]
    pub fn place(self) -> Place {
        match self {
            Caller::Client(actor) => Place::Client(actor),
            Caller::Shard(endpoint) => Place::Process(endpoint.process),
        }
    }
}

/// An end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Caller,
    Called,
}

/// What the network delivers to an endpoint.
#[derive(Debug)]
pub enum Arrival {
    /// To the caller only: the connection is established.
    Connected,
    Bytes(Bytes),
    /// The connection is closed, with the reason.
    Gone(&'static str),
}

#[derive(Debug)]
pub struct Connection {
    pub caller: Caller,
    /// The caller's id for the connection.
    pub link: LinkId,
    pub endpoint: Endpoint,
    /// Whether each end is still open.
    pub caller_open: bool,
    pub called_open: bool,
    /// The caller has seen the connection established.
    pub stands: bool,
    /// When the server accepted it.
    pub opened: Instant,
    /// When the last data in flight arrives, at the server and at the caller.
    pub up: Instant,
    pub down: Instant,
    /// What a network partition holds back, towards the server and towards the caller.
    pub held_up: VecDeque<Arrival>,
    pub held_down: VecDeque<Arrival>,
    /// When the last queued response is written to the socket.
    pub write: Instant,
    /// The number of queued responses.
    pub writes: usize,
    /// The server has paused reading.
    pub paused: bool,
    pub requests: Inbox,
    pub responses: Inbox,
    pub orphan: Option<Orphan>,
}

/// A half-open connection: one end lost power, and the other has not noticed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Orphan {
    /// The surviving end has sent data that will never be acknowledged.
    pub has_sent: bool,
    /// A reset is on its way.
    pub is_notified: bool,
}

impl Connection {
    #[must_use]
    pub fn is_open(&self, end: End) -> bool {
        match end {
            End::Caller => self.caller_open,
            End::Called => self.called_open,
        }
    }

    pub fn close(&mut self, end: End) {
        match end {
            End::Caller => self.caller_open = false,
            End::Called => self.called_open = false,
        }
    }

    /// The source and destination of traffic to an end.
    #[must_use]
    pub fn way(&self, to: End) -> (Place, Place) {
        let (caller, called) = (self.caller.place(), Place::Process(self.endpoint.process));
        match to {
            End::Caller => (called, caller),
            End::Called => (caller, called),
        }
    }

    /// What a network partition holds back from an end.
    pub fn held(&mut self, to: End) -> &mut VecDeque<Arrival> {
        match to {
            End::Caller => &mut self.held_down,
            End::Called => &mut self.held_up,
        }
    }

    /// The next complete request, unless the server has paused or closed.
    pub fn next_request(&mut self) -> Option<Bytes> {
        if self.paused || !self.called_open { None } else { self.requests.frames.pop_front() }
    }

    pub fn next_response(&mut self) -> Option<Bytes> {
        if self.caller_open { self.responses.frames.pop_front() } else { None }
    }
}

/// Reassembles frames from a byte stream.
#[derive(Debug, Default)]
pub struct Inbox {
    bytes: BytesMut,
    frames: VecDeque<Bytes>,
}

impl Inbox {
    /// Appends received bytes. Returns false if a length prefix is invalid.
    pub fn arrived(&mut self, bytes: &[u8]) -> bool {
        self.bytes.extend_from_slice(bytes);
        while let Some(prefix) = self.bytes.first_chunk::<4>() {
            let Ok(length) = usize::try_from(i32::from_be_bytes(*prefix)) else { return false };
            if self.bytes.len() - 4 < length {
                break;
            }
            self.bytes.advance(4);
            self.frames.push_back(self.bytes.split_to(length).freeze());
        }
        true
    }
}

/// A connection attempt without a response yet.
#[derive(Debug)]
pub struct Dial {
    pub process: usize,
    pub since: Instant,
    pub is_refused: bool,
    /// Data to send once the connection is established.
    pub unsent: Vec<Bytes>,
}

#[derive(Debug, Default)]
pub struct Network {
    pub connections: BTreeMap<ConnId, Connection>,
    /// Pending connection attempts.
    pub dials: BTreeMap<(Caller, LinkId), Dial>,
    /// The start time of each one-way network partition.
    pub cuts: BTreeMap<(Place, Place), Instant>,
    /// The process behind a firewall that drops what arrives at its ports. The connections that it opens still work.
    pub firewalled: Option<usize>,
    links: BTreeMap<(Caller, LinkId), ConnId>,
    opened: u64,
}

impl Network {
    pub fn open(&mut self, caller: Caller, link: LinkId, endpoint: Endpoint, now: Instant) -> ConnId {
        let id = ConnId(self.opened);
        self.opened += 1;
        let connection = Connection {
            caller,
            link,
            endpoint,
            caller_open: true,
            called_open: true,
            stands: false,
            opened: now,
            up: now,
            down: now,
            held_up: VecDeque::new(),
            held_down: VecDeque::new(),
            write: now,
            writes: 0,
            paused: false,
            requests: Inbox::default(),
            responses: Inbox::default(),
            orphan: None,
        };
        self.connections.insert(id, connection);
        self.links.insert((caller, link), id);
        id
    }

    #[must_use]
    pub fn by_link(&self, caller: Caller, link: LinkId) -> Option<ConnId> {
        self.links.get(&(caller, link)).copied()
    }

    pub fn get(&mut self, id: ConnId) -> Option<&mut Connection> {
        self.connections.get_mut(&id)
    }

    /// Removes a connection that both ends have closed.
    pub fn forget_closed(&mut self, id: ConnId) {
        if let Some(connection) = self.connections.get(&id)
            && !connection.caller_open
            && !connection.called_open
        {
            self.links.remove(&(connection.caller, connection.link));
            self.connections.remove(&id);
        }
    }

    /// The connections to a process.
    #[must_use]
    pub fn to_process(&self, process: usize) -> Vec<ConnId> {
        self.ids(|connection| connection.endpoint.process == process)
    }

    /// The open connections that a process's shards initiated.
    #[must_use]
    pub fn from_process(&self, process: usize) -> Vec<ConnId> {
        self.ids(|connection| connection.caller_open && connection.caller.place() == Place::Process(process))
    }

    pub fn ids(&self, wanted: impl Fn(&Connection) -> bool) -> Vec<ConnId> {
        self.connections.iter().filter(|(_, connection)| wanted(connection)).map(|(id, _)| *id).collect()
    }

    /// Whether traffic to an end of a connection is held back.
    #[must_use]
    pub fn is_blocked(&self, id: ConnId, to: End) -> bool {
        self.connections.get(&id).is_some_and(|known| {
            self.cuts.contains_key(&known.way(to))
                || to == End::Called && self.firewalled == Some(known.endpoint.process)
        })
    }

    /// Whether two places are partitioned in either direction, which prevents new connections.
    #[must_use]
    pub fn is_parted(&self, one: Place, other: Place) -> bool {
        self.cuts.contains_key(&(one, other)) || self.cuts.contains_key(&(other, one))
    }
}
