//! Handles the brokers' events, and carries frames between brokers and to and from the test.

use super::{Brokers, FIRST_PORT, Place};
use broker::in_memory::Event;
use broker::{ConnId, Input, LinkId};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use types::Instant;

#[derive(Default)]
pub struct Network {
    schedule: BTreeMap<(Instant, u64), Delivery>,
    /// Numbers deliveries and connections.
    sequence: u64,
    connections: BTreeMap<ConnId, Connection>,
    links: BTreeMap<(Place, LinkId), ConnId>,
    /// The port that each link has dialed.
    ports: BTreeMap<ConnId, u16>,
    /// The connections that `copy_delay_ms` applies to.
    copying: BTreeSet<ConnId>,
    /// A stalled connection, and what its client has sent since.
    stalled: Option<(ConnId, Vec<Delivery>)>,
}

pub enum Delivery {
    Input(Place, Input),
    /// Without its length prefix.
    Request(ConnId, Bytes),
    Response(ConnId, Bytes),
}

#[derive(Clone, Copy)]
struct Connection {
    server: Place,
    /// `None` if the test is the client.
    client: Option<(Place, LinkId)>,
}

impl Network {
    pub fn next_delivery(&self) -> Option<Instant> {
        self.schedule.first_key_value().map(|((due, _), _)| *due)
    }

    /// Records the shard that serves a connection of the test.
    pub fn register(&mut self, connection: ConnId, server: Place) {
        self.connections.insert(connection, Connection { server, client: None });
    }

    pub fn server(&self, connection: ConnId) -> Option<Place> {
        self.connections.get(&connection).map(|known| known.server)
    }

    fn client(&self, connection: ConnId) -> Option<(Place, LinkId)> {
        self.connections.get(&connection)?.client
    }

    fn schedule(&mut self, due: Instant, delivery: Delivery) {
        self.sequence += 1;
        self.schedule.insert((due, self.sequence), delivery);
    }
}

impl Brokers {
    pub(super) fn on_event(&mut self, place: Place, event: Event) {
        match event {
            Event::Response { connection, frame: Ok(frame) } => {
                let announced = i32::from_be_bytes(frame[..4].try_into().expect("four bytes"));
                assert_eq!(frame.len() - 4, usize::try_from(announced).expect("a length"));
                let delay_ms = if self.network.copying.contains(&connection) { self.copy_delay_ms } else { 0 };
                self.transmit(1 + delay_ms, Delivery::Response(connection, frame));
            }
            Event::Response { connection, frame: Err(error) } => {
                assert!(!self.is_single, "failed to read a response: {error}");
                self.disconnect(connection);
            }
            Event::Close { reason, .. } => self.closed.push(reason),
            Event::SetPaused { .. } => {}
            Event::Dial { link, port, .. } => self.open_link(place, link, port),
            Event::Request { link, frame } => {
                let port = self.network.links.get(&(place, link)).and_then(|it| self.network.ports.get(it)).copied();
                if let Some(connection) = self.network.links.get(&(place, link)).copied()
                    && port.is_some_and(|port| Some(port) == self.old_release_port)
                    && let Some(response) = features_of_old_release(&frame)
                {
                    return self.send_on(connection, Delivery::Response(connection, response));
                }
                let frame = if self.hides_clocks { without_tagged_fields(frame) } else { frame };
                self.requests.iter_mut().for_each(|requests| requests.push(frame.slice(4..)));
                let own = self.dropped_from.filter(|(node, _)| *node == place.0 + 1).map(|(_, key)| key);
                let is_dropped = own.or(self.dropped).is_some_and(|key| frame[4..6] == key.number().to_be_bytes());
                if let Some(connection) = self.network.links.get(&(place, link)).filter(|_| !is_dropped)
                    && self.network.ports.get(connection).copied() != self.blocked_port
                {
                    if self.copy_delay_ms > 0 && is_copy(&frame) {
                        self.network.copying.insert(*connection);
                    }
                    if self.stalls.take_if(|key| frame[4..6] == key.number().to_be_bytes()).is_some() {
                        self.network.stalled = Some((*connection, Vec::new()));
                    }
                    self.send_on(*connection, Delivery::Request(*connection, frame.slice(4..)));
                }
            }
            Event::Hangup { link } => {
                if let Some(connection) = self.network.links.remove(&(place, link))
                    && let Some(server) = self.network.server(connection)
                {
                    self.send_on(connection, Delivery::Input(server, Input::Closed { connection }));
                }
            }
            Event::Log { text, .. } => self.lines.push(format!("broker {}: {text}", place.0 + 1)),
            Event::Audit(event) => self.lines.push(format!("{event:?}")),
            Event::Metrics(metrics) => self.metrics.push(*metrics),
            Event::Stopped => self.stopped.push(place),
        }
    }

    fn send_on(&mut self, connection: ConnId, delivery: Delivery) {
        match &mut self.network.stalled {
            Some((stalled, waiting)) if *stalled == connection => waiting.push(delivery),
            _ => self.transmit(2, delivery),
        }
    }

    /// Delivers what has waited in the stalled connection, even if its client has closed it since.
    pub fn resume_stalled(&mut self) {
        let (_, waiting) = self.network.stalled.take().expect("a connection has stalled");
        waiting.into_iter().for_each(|delivery| self.transmit(2, delivery));
        self.sleep_ms(100);
    }

    /// Delivers after a delay, or immediately for a single broker.
    pub(super) fn transmit(&mut self, delay_ms: u64, delivery: Delivery) {
        if self.is_single {
            self.deliver(delivery);
        } else {
            self.network.schedule(self.now.at.plus_ms(delay_ms), delivery);
        }
    }

    pub(super) fn deliver_next(&mut self) {
        let (_, delivery) = self.network.schedule.pop_first().expect("a delivery is due");
        self.deliver(delivery);
    }

    /// Queues the input at its broker, unless that is paused.
    fn deliver(&mut self, delivery: Delivery) {
        let receiver = match &delivery {
            Delivery::Input(place, _) => Some(*place),
            Delivery::Request(connection, _) => self.network.server(*connection),
            Delivery::Response(connection, _) => self.network.client(*connection).map(|(place, _)| place),
        };
        if let Some(until) = receiver.and_then(|(at, _)| self.held_until(at)) {
            return self.network.schedule(until, delivery);
        }
        let input = match delivery {
            Delivery::Input(_, input) => input,
            Delivery::Request(connection, frame) => Input::Received { connection, frame },
            Delivery::Response(connection, frame) => match self.network.client(connection) {
                Some((place, link)) if self.network.links.contains_key(&(place, link)) => {
                    Input::LinkReceived { link, frame: frame.slice(4..) }
                }
                Some(_) => return,
                None => return self.responses.entry(connection).or_default().push_back(frame),
            },
        };
        match receiver {
            Some((at, shard)) => self.driver(at).push(shard, input),
            None => assert!(!self.is_single, "the test sent a request on a connection that it never opened"),
        }
    }

    /// Opens a connection to a port of a broker.
    pub(super) fn open(&mut self, server: Place, port: u16) -> ConnId {
        self.network.sequence += 1;
        let connection = ConnId(self.network.sequence);
        self.network.register(connection, server);
        let opened =
            Input::Opened { connection, peer: loopback(1000), local: loopback(port), entrance: Default::default() };
        self.transmit(0, Delivery::Input(server, opened));
        connection
    }

    fn open_link(&mut self, place: Place, link: LinkId, port: u16) {
        if self.blocked_port == Some(port) {
            return;
        }
        let target = (!self.is_single).then(|| usize::from(port.wrapping_sub(FIRST_PORT) % 100));
        let Some(at) = target.filter(|at| self.drivers.get(*at).is_some_and(Option::is_some)) else {
            self.refused_dials += 1;
            return self.close_link(place, link, "refused");
        };
        // As in a server without a controller listener.
        let first = usize::from(self.has_control_shard);
        let server = (at, first + usize::try_from(link.0).expect("few links") % (self.shard_count(at) - first));
        let connection = self.open(server, port);
        self.network.connections.insert(connection, Connection { server, client: Some((place, link)) });
        self.network.links.insert((place, link), connection);
        self.network.ports.insert(connection, port);
        self.transmit(1, Delivery::Input(place, Input::LinkOpened { link, local: loopback(1000), is_open: false }));
    }

    fn close_link(&mut self, place: Place, link: LinkId, reason: &str) {
        self.transmit(1, Delivery::Input(place, Input::LinkClosed { link, reason: reason.to_owned() }));
    }

    /// Closes a connection, and notifies the brokers at its ends.
    pub fn disconnect(&mut self, connection: ConnId) {
        let Some(known) = self.network.connections.remove(&connection) else { return };
        self.transmit(1, Delivery::Input(known.server, Input::Closed { connection }));
        if let Some((place, link)) = known.client.filter(|client| self.network.links.remove(client).is_some()) {
            self.close_link(place, link, "the other end closed it");
        }
    }

    /// Breaks the connections of a killed broker, and drops what is in flight on them.
    pub(super) fn disconnect_broker(&mut self, at: usize) {
        let is_broken = |_: &ConnId, known: &mut Connection| {
            known.server.0 == at || known.client.is_some_and(|(place, _)| place.0 == at)
        };
        let broken: BTreeMap<_, _> = self.network.connections.extract_if(.., is_broken).collect();
        self.network.schedule.retain(|_, delivery| match delivery {
            Delivery::Input(place, _) => place.0 != at,
            Delivery::Request(connection, _) | Delivery::Response(connection, _) => !broken.contains_key(connection),
        });
        for (connection, known) in broken {
            let Some((place, link)) = known.client else { continue };
            self.network.links.remove(&(place, link));
            if place.0 == at {
                self.transmit(1, Delivery::Input(known.server, Input::Closed { connection }));
            } else {
                self.close_link(place, link, "it was killed");
            }
        }
    }
}

pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

fn is_copy(frame: &Bytes) -> bool {
    let mut reader = types::codec::Reader::new(frame.slice(4..));
    let (key, header) = wire::RequestHeader::read(&mut reader).expect("a header");
    let mut fetch =
        || <wire::FetchRequest as wire::Call>::decode(&mut reader, header.request_api_version).expect("a request");
    let is_copy = |it: wire::FetchRequest| it.session_epoch == -1 && it.replica_state.replica_epoch >= 0;
    key == wire::ApiKey::Fetch && is_copy(fetch())
}

fn without_tagged_fields(frame: Bytes) -> Bytes {
    let mut reader = types::codec::Reader::new(frame.slice(4..));
    let (key, header) = wire::RequestHeader::read(&mut reader).expect("a header");
    if key != wire::ApiKey::ApiVersions {
        return frame;
    }
    let version = header.request_api_version;
    let mut request = <wire::ApiVersionsRequest as wire::Call>::decode(&mut reader, version).expect("a request");
    request.unknown_tagged_fields = Default::default();
    wire::encode_request(header.correlation_id, header.client_id.as_ref(), version, &request)
}

/// The response of release 0.5, if the request is ApiVersions.
fn features_of_old_release(frame: &Bytes) -> Option<Bytes> {
    let (key, header) = wire::RequestHeader::read(&mut types::codec::Reader::new(frame.slice(4..))).expect("a header");
    let format = wire::api_versions_response::SupportedFeatureKey {
        name: "vltava.version".into(),
        max_version: 5,
        ..Default::default()
    };
    let response = wire::ApiVersionsResponse { supported_features: vec![format], ..Default::default() };
    (key == wire::ApiKey::ApiVersions)
        .then(|| wire::encode_response(header.correlation_id, header.request_api_version, &response).buffer.freeze())
}
