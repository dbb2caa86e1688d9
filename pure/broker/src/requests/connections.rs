//! Client connections: request ordering, backpressure, muting and client information.
//!
//! Responses leave in request order. A request starts when the earlier ones have completed, except that Produce
//! and WriteShareGroupState requests are pipelined, so that they share one round of replication.

use crate::context::Context;
use crate::interface::metrics::ListenerMetrics;
use crate::interface::node::Node;
use crate::interface::operation::CallId;
use crate::interface::rack_traffic::Locality;
use crate::interface::usage::{Counter, ShardUsage, Window};
use crate::interface::{ConnId, Frame, Level, LogFields, Output};
use crate::requests::authorizer::Requester;
use crate::requests::client_networks::ClientNetworks;
use crate::requests::usage::{Ledger, Meter};
use crate::requests::{Request, SlotId};
use bytes::Bytes;
use core::net::SocketAddr;
use metadata::acl::ANONYMOUS;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use types::{HashMap, Instant, NodeId, Text, limits};
use wire::ApiKey;

/// Clients choose their software name and version. Further or longer ones are reported together.
const SOFTWARE_PER_LISTENER_MAX: usize = 100;
const SOFTWARE_BYTES_MAX: usize = 200;

/// A client's addresses, software and principal.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: SocketAddr,
    /// The local address that the client connected to.
    pub local: SocketAddr,
    pub software_name: Text,
    pub software_version: Text,
    /// The identity that ACLs are matched against.
    pub requester: Arc<Requester>,
}

/// The connections of one shard.
pub(crate) struct Connections {
    sessions: HashMap<ConnId, Session>,
    /// Connections whose next request may start.
    ready: Vec<ConnId>,
    /// Connections whose next request waits for the cluster's metadata.
    early: Vec<ConnId>,
    /// Connections that are muted because their clients exceeded a quota.
    muted: BTreeSet<(Instant, ConnId)>,
    /// How many connections each listener has had.
    created: BTreeMap<Text, u64>,
    networks: ClientNetworks,
    pub usage: Ledger,
}

struct Session {
    peer: Peer,
    /// The brokers whose heartbeats arrive on this connection, with their epochs. There are several if a node forwards
    /// them.
    heartbeats: BTreeMap<NodeId, i64>,
    /// Requests that have not started, with their arrival times.
    queue: VecDeque<(Instant, Bytes)>,
    /// Requests that have started, oldest first.
    slots: VecDeque<Slot>,
    next_number: u64,
    paused: bool,
    muted: Option<Mute>,
    /// When it first got outdated metadata.
    misled_at: Option<Instant>,
    /// One of its EndTxn requests was refused as possibly late; see `api::end_txn`.
    has_refused_end_txn: bool,
    meter: Meter,
}

/// A period in which no requests are read from a connection.
#[derive(Clone, Copy)]
struct Mute {
    until: Instant,
    /// The connection is closed at the end.
    then_close: bool,
}

struct Slot {
    number: u64,
    key: ApiKey,
    is_follower_fetch: bool,
    received: Instant,
    started: Instant,
    /// The client id and API version, if request logging is enabled.
    client: Option<(Text, i16)>,
    waits_for: Option<CallId>,
    /// A controller request, retained in case the active controller changes before it completes.
    frame: Option<Bytes>,
    /// When the request completed, and its response if it has one.
    done: Option<(Instant, Option<Frame>)>,
}

/// A request that may start.
pub(crate) struct Next {
    pub slot: SlotId,
    pub received: Instant,
    pub frame: Bytes,
}

/// When a request was received and started, and the size of its frame.
#[derive(Clone, Copy)]
pub(crate) struct Arrival {
    pub received: Instant,
    pub started: Instant,
    pub bytes: usize,
}

/// The frame and start time of a pending controller request.
pub(crate) struct RetainedRequest {
    pub key: ApiKey,
    pub frame: Bytes,
    pub started: Instant,
}

/// The state to clean up after a connection closes.
pub(crate) struct ClosedConnection {
    pub calls: Vec<CallId>,
    pub heartbeats: BTreeMap<NodeId, i64>,
}

impl Session {
    fn outstanding(&self) -> usize {
        self.queue.len() + self.slots.len()
    }

    fn may_start(&self, key: i16) -> bool {
        let pipelined = [ApiKey::Produce, ApiKey::WriteShareGroupState].into_iter().find(|known| *known as i16 == key);
        self.slots.is_empty()
            || pipelined.is_some_and(|key| self.slots.iter().all(|slot| slot.key == key || slot.done.is_some()))
    }
}

impl Connections {
    pub fn new(context: &Context) -> Connections {
        Connections {
            sessions: HashMap::default(),
            ready: Vec::new(),
            early: Vec::new(),
            muted: BTreeSet::new(),
            created: BTreeMap::new(),
            networks: ClientNetworks::default(),
            usage: Ledger::new(context.now.at, context.node.shards),
        }
    }

    /// `certified` is the principal name of the client certificate.
    pub fn open(
        &mut self,
        now: Instant,
        connection: ConnId,
        address: SocketAddr,
        local: SocketAddr,
        certified: Option<Text>,
    ) {
        let peer = Peer {
            address,
            local,
            software_name: Text::default(),
            software_version: Text::default(),
            requester: Arc::default(),
        };
        let session = Session {
            peer,
            heartbeats: BTreeMap::new(),
            queue: VecDeque::new(),
            slots: VecDeque::new(),
            next_number: 0,
            paused: false,
            muted: None,
            misled_at: None,
            has_refused_end_txn: false,
            meter: Meter::new(now),
        };
        self.sessions.insert(connection, session);
        let principal = certified.map(|name| Text::from(format!("User:{name}")));
        self.name_principal(connection, principal.unwrap_or(Text::from_static(ANONYMOUS)), false);
    }

    /// Sets the connection's principal, such as `User:alice`.
    pub fn name_principal(&mut self, connection: ConnId, principal: Text, by_token: bool) {
        if let Some(session) = self.sessions.get_mut(&connection) {
            session.peer.requester =
                Arc::new(Requester { by_token, ..Requester::new(principal, session.peer.address.ip()) });
            session.meter.forget_client_id();
        }
    }

    pub fn close(&mut self, connection: ConnId) -> Option<ClosedConnection> {
        let mut session = self.sessions.remove(&connection)?;
        self.usage.collect(&mut session.meter, &session.peer.requester);
        if let Some(Mute { until, .. }) = session.muted {
            self.muted.remove(&(until, connection));
        }
        let calls = session.slots.iter().filter_map(|slot| slot.waits_for).collect();
        Some(ClosedConnection { calls, heartbeats: session.heartbeats })
    }

    pub fn count(&self) -> usize {
        self.sessions.len()
    }

    pub fn note_created(&mut self, node: &Node, local: SocketAddr) {
        *self.created.entry(node.listener_name(local)).or_default() += 1;
    }

    pub fn listener_metrics(&self, node: &Node) -> BTreeMap<Text, ListenerMetrics> {
        let mut listeners: BTreeMap<Text, ListenerMetrics> =
            node.listeners.iter().map(|listener| (listener.name.clone(), ListenerMetrics::default())).collect();
        for (name, created) in &self.created {
            listeners.entry(name.clone()).or_default().created = *created;
        }
        for Session { peer, .. } in self.sessions.values() {
            let listener = listeners.entry(node.listener_name(peer.local)).or_default();
            let known = |text: &Text| if text.is_empty() { Text::from_static("unknown") } else { text.clone() };
            let mut software = (known(&peer.software_name), known(&peer.software_version));
            let fits = listener.software.len() < SOFTWARE_PER_LISTENER_MAX || listener.software.contains_key(&software);
            if !fits || software.0.len() + software.1.len() > SOFTWARE_BYTES_MAX {
                software = (Text::from_static("(other)"), Text::from_static("(other)"));
            }
            listener.open += 1;
            *listener.software.entry(software).or_default() += 1;
        }
        listeners
    }

    /// Requests that have not started.
    pub fn queued_requests(&self) -> usize {
        self.sessions.values().map(|session| session.queue.len()).sum()
    }

    /// Responses that wait for earlier ones.
    pub fn queued_responses(&self) -> usize {
        self.sessions.values().flat_map(|session| &session.slots).filter(|slot| slot.done.is_some()).count()
    }

    pub fn is_open(&self, connection: ConnId) -> bool {
        self.sessions.contains_key(&connection)
    }

    pub fn peer(&self, connection: ConnId) -> Option<&Peer> {
        self.sessions.get(&connection).map(|session| &session.peer)
    }

    /// `None` unless the client's address is in `vltava.rack.networks`.
    pub fn locality(&mut self, context: &Context, connection: ConnId) -> Option<Locality> {
        let address = self.peer(connection)?.address.ip();
        self.networks.locate(context, address)
    }

    /// Records the client's software name and version.
    pub fn name_software(&mut self, connection: ConnId, name: Text, version: Text) {
        if let Some(session) = self.sessions.get_mut(&connection) {
            (session.peer.software_name, session.peer.software_version) = (name, version);
        }
    }

    /// This connection carries the heartbeats of a broker.
    pub fn note_heartbeat(&mut self, connection: ConnId, broker: NodeId, epoch: i64) {
        if let Some(session) = self.sessions.get_mut(&connection) {
            types::mark!("heartbeats-of-two-brokers", session.heartbeats.keys().any(|other| *other != broker));
            session.heartbeats.insert(broker, epoch);
        }
    }

    /// The connection gets outdated metadata. Returns how long ago it first did.
    pub fn note_misled(&mut self, now: Instant, connection: ConnId) -> u64 {
        self.sessions.get_mut(&connection).map_or(0, |session| now.ms_since(*session.misled_at.get_or_insert(now)))
    }

    /// An EndTxn from the connection is refused, because its client may have abandoned it.
    pub fn note_refused_end_txn(&mut self, connection: ConnId) {
        self.sessions.entry(connection).and_modify(|session| session.has_refused_end_txn = true);
    }

    pub fn has_refused_end_txn(&self, connection: ConnId) -> bool {
        self.sessions.get(&connection).is_some_and(|session| session.has_refused_end_txn)
    }

    /// Whether the connection's usage is already charged to the client id of this request.
    #[inline]
    pub fn knows_client_of(&self, request: &Request) -> bool {
        let session = self.sessions.get(&request.slot.connection);
        session.is_none_or(|session| session.meter.is_of(request.client_id.as_deref().unwrap_or_default()))
    }

    pub fn identify_client(&mut self, connection: ConnId, client_id: &str, is_node: bool) {
        let Some(Session { meter, peer, .. }) = self.sessions.get_mut(&connection) else { return };
        if meter.client_id().is_some() {
            self.usage.collect(meter, &peer.requester);
        }
        meter.set_client_id(client_id);
        meter.is_node = is_node;
    }

    /// The start of the client id in the connection's latest request.
    pub fn client_id(&self, connection: ConnId) -> Option<&str> {
        self.sessions.get(&connection)?.meter.client_id()
    }

    pub fn count_usage(&mut self, connection: ConnId, counter: Counter) {
        if let Some(session) = self.sessions.get_mut(&connection) {
            session.meter.counts[counter] += 1;
        }
    }

    pub fn count_part(&mut self, connection: ConnId, bytes: usize) {
        if let Some(session) = self.sessions.get_mut(&connection) {
            session.meter.count_part(bytes as u64);
        }
    }

    pub fn end_usage_period(&mut self, now: Instant) {
        for Session { meter, peer, .. } in self.sessions.values_mut().filter(|session| !session.meter.is_new(now)) {
            self.usage.collect(meter, &peer.requester);
        }
        self.usage.advance(now);
    }

    pub fn report_usage(&self, now: Instant, window: Window) -> ShardUsage {
        let mut ledger = self.usage.clone();
        self.sessions.values().for_each(|session| ledger.add_open(&session.meter, &session.peer.requester));
        ledger.report(now, window)
    }

    /// Queues a request.
    pub fn receive(&mut self, context: &mut Context, connection: ConnId, frame: Bytes) {
        let Some(session) = self.sessions.get_mut(&connection) else {
            return;
        };
        session.queue.push_back((context.now.at, frame));
        if !session.paused && session.outstanding() >= limits::REQUESTS_PER_CONNECTION_MAX {
            session.paused = true;
            context.out.push(Output::Pause { connection });
        }
    }

    /// The connection's next request, if it may start now. `is_served` returns whether an API key need not wait for the
    /// cluster's metadata.
    pub fn next(&mut self, connection: ConnId, is_served: impl Fn(i16) -> bool) -> Option<Next> {
        let session = self.sessions.get_mut(&connection).filter(|session| session.muted.is_none())?;
        let (_, frame) = session.queue.front()?;
        let key = frame.get(..2).map_or(-1, |key| i16::from_be_bytes([key[0], key[1]]));
        if !session.may_start(key) {
            return None;
        }
        if !is_served(key) {
            self.early.push(connection);
            return None;
        }
        let slot = SlotId { connection, number: session.next_number };
        session.next_number += 1;
        let (received, frame) = session.queue.pop_front()?;
        Some(Next { slot, received, frame })
    }

    /// Starts a request. `frame` is retained if the request may have to be forwarded.
    pub fn start(
        &mut self,
        slot: SlotId,
        key: ApiKey,
        Arrival { received, started, bytes }: Arrival,
        frame: Option<Bytes>,
    ) {
        if let Some(session) = self.sessions.get_mut(&slot.connection) {
            session.meter.count_request(bytes as u64);
            let number = slot.number;
            let (client, waits_for, done) = (None, None, None);
            session.slots.push_back(Slot {
                number,
                key,
                is_follower_fetch: false,
                received,
                started,
                client,
                waits_for,
                frame,
                done,
            });
        }
    }

    /// Marks a request to be logged with its client and latency when it completes.
    pub fn log_request(&mut self, request: &Request) {
        let session = self.sessions.get_mut(&request.slot.connection);
        if let Some(slot) = session.and_then(|session| session.slots.back_mut()) {
            let client = request.client_id.as_ref().map(Text::detached).unwrap_or_default();
            slot.client = Some((client, request.version));
        }
    }

    /// Counts the Fetch request that has just started as a follower's.
    pub fn note_follower_fetch(&mut self, context: &mut Context, request: &Request) {
        let session = self.sessions.get_mut(&request.slot.connection);
        if let Some(slot) = session.and_then(|session| session.slots.back_mut())
            && slot.key == ApiKey::Fetch
        {
            slot.is_follower_fetch = true;
            context.metrics.follower_fetches.note_request(request.version, request.bytes);
        }
    }

    /// Notes the call that a request waits for, so that it ends with the connection.
    pub fn wait_for(&mut self, slot: SlotId, call: CallId) {
        if let Some(session) = self.sessions.get_mut(&slot.connection)
            && let Some(entry) = session.slots.iter_mut().find(|entry| entry.number == slot.number)
        {
            entry.waits_for = Some(call);
        }
    }

    /// The retained frame of a pending controller request.
    pub fn kept(&self, slot: SlotId) -> Option<RetainedRequest> {
        let session = self.sessions.get(&slot.connection)?;
        let entry = session.slots.iter().find(|entry| entry.number == slot.number)?;
        Some(RetainedRequest { key: entry.key, frame: entry.frame.clone()?, started: entry.started })
    }

    /// Completes a request. Its response is sent as soon as all earlier ones have been.
    pub fn respond(&mut self, context: &mut Context, slot: SlotId, frame: Option<Frame>) {
        let (connection, marks) = (slot.connection, std::mem::take(&mut context.metrics.response));
        let Some(session) = self.sessions.get_mut(&connection) else {
            return;
        };
        let Some(entry) = session.slots.iter_mut().find(|entry| entry.number == slot.number) else {
            return;
        };
        entry.done = Some((context.now.at, frame));
        session.meter.counts[Counter::Errors] += u64::from(marks.has_error);
        session.meter.counts[Counter::EmptyRequests] += u64::from(!marks.has_records && entry.key != ApiKey::Produce);
        let mut log_lines = Vec::new();
        while let Some(first) = session.slots.pop_front_if(|first| first.done.is_some()) {
            let (done, frame) = first.done.expect("it was just checked");
            let bytes = frame.as_ref().map_or(0, Frame::length);
            let times = [first.received, first.started, done, context.now.at];
            context.metrics.responded(first.key, times, bytes);
            session.meter.counts[Counter::BytesOut] += bytes;
            if first.is_follower_fetch {
                context.metrics.follower_fetches.note_response(times, bytes);
            }
            if let Some((client, version)) = first.client {
                let took_ms = context.now.at.0.saturating_sub(first.received.0) as f64 / 1000.0;
                log_lines.push((
                    client,
                    format!("{:?} v{version} completed in {took_ms:.3} ms, response of {bytes} bytes", first.key),
                ));
            }
            if let Some(frame) = frame {
                context.out.push(Output::Send { connection, frame });
            }
        }
        if !session.queue.is_empty() || session.paused {
            self.ready.push(connection);
        }
        for (client, what) in log_lines {
            let text = format!("client {client:?} at {}: {what}", self.client_host(connection));
            context.log_about(LogFields { client: Some(client), ..LogFields::default() }, Level::Info, text);
        }
    }

    /// A connection that became ready while another request was being handled.
    pub fn next_ready(&mut self) -> Option<ConnId> {
        self.ready.pop()
    }

    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Resumes the connections that waited for the cluster's metadata.
    pub fn resume_early_requests(&mut self) {
        self.ready.append(&mut self.early);
    }

    /// Resumes reading once enough requests have completed.
    pub fn resume_reading(&mut self, context: &mut Context, connection: ConnId) {
        if let Some(session) = self.sessions.get_mut(&connection)
            && session.paused
            && session.muted.is_none()
            && session.outstanding() <= limits::REQUESTS_PER_CONNECTION_MAX / 2
        {
            session.paused = false;
            context.out.push(Output::Resume { connection });
        }
    }

    /// Mutes a connection for `us` microseconds, after which it resumes or is closed. Requests that have started still
    /// complete.
    pub fn mute(&mut self, context: &mut Context, connection: ConnId, us: u64, then_close: bool) {
        let until = Instant(context.now.at.0.saturating_add(us));
        let Some(session) = self.sessions.get_mut(&connection) else { return };
        if us == 0 || session.muted.is_some_and(|muted| muted.until >= until) {
            return;
        }
        let from = session.muted.map_or(context.now.at, |muted| muted.until.max(context.now.at));
        let throttled_us = &mut session.meter.counts[Counter::ThrottleUs];
        *throttled_us = throttled_us.saturating_add(until.0.saturating_sub(from.0));
        if let Some(before) = session.muted.replace(Mute { until, then_close }) {
            self.muted.remove(&(before.until, connection));
        }
        self.muted.insert((until, connection));
        if !session.paused {
            session.paused = true;
            context.out.push(Output::Pause { connection });
        }
    }

    /// The remaining mute time, for the response's `throttle_time_ms`.
    pub fn muted_ms(&self, now: Instant, connection: ConnId) -> i32 {
        let muted = self.sessions.get(&connection).and_then(|session| session.muted);
        muted.map_or(0, |muted| i32::try_from((muted.until.0.saturating_sub(now.0)).div_ceil(1000)).unwrap_or(i32::MAX))
    }

    /// When the next mute ends.
    pub fn next_unmuted(&self) -> Option<Instant> {
        self.muted.first().map(|(until, _)| *until)
    }

    /// Resumes the connections whose mute has ended. Returns one that must be closed instead; call it until there is
    /// none.
    pub fn end_mutes(&mut self, now: Instant) -> Option<ConnId> {
        while self.next_unmuted().is_some_and(|until| until <= now) {
            let (_, connection) = self.muted.pop_first()?;
            let muted = self.sessions.get_mut(&connection).and_then(|session| session.muted.take());
            if muted.is_some_and(|muted| muted.then_close) {
                return Some(connection);
            }
            self.ready.push(connection);
        }
        None
    }

    /// The peer's address as an Envelope carries it.
    pub fn client_address(&self, connection: ConnId) -> Bytes {
        match self.peer(connection).map(|peer| peer.address.ip()) {
            Some(IpAddr::V4(ip)) => Bytes::copy_from_slice(&ip.octets()),
            Some(IpAddr::V6(ip)) => Bytes::copy_from_slice(&ip.octets()),
            None => Bytes::new(),
        }
    }

    /// The peer's principal as an Envelope carries it.
    pub fn client_principal(&self, connection: ConnId) -> Option<Bytes> {
        self.peer(connection).map(|peer| peer.requester.encode_principal())
    }

    /// The peer's address as Kafka displays it.
    pub fn client_host(&self, connection: ConnId) -> Text {
        let peer = self.peer(connection).map(|peer| peer.address.ip().to_canonical());
        peer.map_or_else(Text::default, |ip| Text::from(format!("/{ip}")))
    }
}
