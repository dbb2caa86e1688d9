//! The test as a client: connections, requests and responses.

use super::network::{Delivery, loopback};
use super::{Brokers, PORT, index};
use broker::{ConnId, Input};
use bytes::Bytes;
use std::collections::VecDeque;
use types::Text;
use types::codec::Reader;
use wire::Call;

const CLIENT_ADDRESS: &str = "127.0.0.1:1000";

/// Where `exchange` sends its request.
pub trait Target {
    fn exchange<C: Call>(self, brokers: &mut Brokers, version: i16, request: &C) -> C::Response;
}

/// A node id. The request gets a new connection, and time advances until the response arrives.
impl Target for i32 {
    fn exchange<C: Call>(self, brokers: &mut Brokers, version: i16, request: &C) -> C::Response {
        brokers.exchange_at(self, PORT, version, request)
    }
}

/// A connection to a single broker, which must respond without time advancing.
impl Target for ConnId {
    fn exchange<C: Call>(self, brokers: &mut Brokers, version: i16, request: &C) -> C::Response {
        brokers.send(self, version, request);
        brokers.take::<C>(self, version)
    }
}

impl Brokers {
    pub fn exchange<C: Call>(&mut self, target: impl Target, version: i16, request: &C) -> C::Response {
        target.exchange(self, version, request)
    }

    /// Sends a request to the listener at this port, and waits for the response.
    pub fn exchange_at<C: Call>(&mut self, node: i32, port: u16, version: i16, request: &C) -> C::Response {
        let connection = self.open((index(node), 0), port);
        self.send(connection, version, request);
        for _ in 0..10_000 {
            if let Some(response) = self.response_on::<C>(connection, version) {
                return response;
            }
            self.sleep_ms(1);
        }
        panic!("no response in ten seconds");
    }

    /// Opens a connection to one shard of a broker, for requests that depend on their connection.
    pub fn connect_to_shard(&mut self, node: i32, shard: usize) -> ConnId {
        self.open((index(node), shard), PORT)
    }

    /// Sends a request without handling any input.
    pub fn enqueue(&mut self, connection: ConnId, version: i16, request: &impl Call) {
        let frame = self.encode(version, request);
        self.transmit(1, Delivery::Request(connection, frame));
    }

    fn encode(&mut self, version: i16, request: &impl Call) -> Bytes {
        self.correlation_id += 1;
        wire::encode_request(self.correlation_id, Some(&Text::from(self.client_id.unwrap_or("test"))), version, request)
            .slice(4..)
    }

    /// Lets shard 1 of a broker accept a request, and withholds its message to shard 0, as if its thread had stalled before
    /// sending that. Returns the request's connection and the message for `deliver_withheld`.
    pub fn send_and_withhold(&mut self, node: i32, version: i16, request: &impl Call) -> (ConnId, Input) {
        let connection = self.connect_to_shard(node, 1);
        self.block_shard(node, 0);
        self.send(connection, version, request);
        self.sleep_ms(1);
        let mut messages = self.driver(index(node)).take_blocked_messages();
        self.unblock_shard();
        assert_eq!(messages.len(), 1, "the request needs shard 0");
        (connection, messages.remove(0))
    }

    pub fn deliver_withheld(&mut self, node: i32, message: Input) {
        self.driver(index(node)).push(0, message);
        self.settle();
    }

    /// Sends a request and settles, without waiting for the response.
    pub fn send(&mut self, connection: ConnId, version: i16, request: &impl Call) {
        self.enqueue(connection, version, request);
        self.settle();
    }

    /// As `send`, for a request that is already encoded.
    pub fn send_raw(&mut self, connection: ConnId, bytes: &[u8]) {
        self.transmit(1, Delivery::Request(connection, Bytes::copy_from_slice(bytes)));
        self.settle();
    }

    pub fn is_waiting(&self, connection: ConnId) -> bool {
        self.responses.get(&connection).is_none_or(VecDeque::is_empty)
    }

    /// The next response, if it has arrived.
    pub fn response_on<C: Call>(&mut self, connection: ConnId, version: i16) -> Option<C::Response> {
        (!self.is_waiting(connection)).then(|| self.take::<C>(connection, version))
    }

    /// The next response, which must have arrived.
    pub fn take<C: Call>(&mut self, connection: ConnId, version: i16) -> C::Response {
        let mut reader = Reader::new(self.take_raw(connection).slice(4..));
        wire::ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version)).expect("a header");
        let response = C::decode_response(&mut reader, version).expect("a response");
        reader.finish().expect("nothing is left over");
        response
    }

    /// As `take`, without decoding.
    pub fn take_raw(&mut self, connection: ConnId) -> Bytes {
        self.responses.get_mut(&connection).and_then(VecDeque::pop_front).expect("a response has arrived")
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
}

/// For a single broker.
impl Brokers {
    /// Opens a connection. Its number, modulo the number of shards, selects the shard.
    pub fn connect(&mut self, number: u64) -> ConnId {
        self.connect_from(number, CLIENT_ADDRESS)
    }

    /// As `connect`, from another address.
    pub fn connect_from(&mut self, number: u64, address: &str) -> ConnId {
        let connection = self.dial_from(number, address);
        self.settle();
        connection
    }

    /// As `connect`, without handling any input.
    pub fn dial(&mut self, number: u64) -> ConnId {
        self.dial_from(number, CLIENT_ADDRESS)
    }

    /// As `connect` to the first shard, with a client certificate.
    pub fn connect_as(&mut self, number: u64, user: &str) -> ConnId {
        let entrance = broker::ConnectionSecurity { certified: Some(user.into()), ..Default::default() };
        self.push(
            0,
            Input::Opened { connection: ConnId(number), peer: loopback(1000), local: loopback(PORT), entrance },
        );
        ConnId(number)
    }

    fn dial_from(&mut self, number: u64, address: &str) -> ConnId {
        let (connection, peer) = (ConnId(number), address.parse().expect("an address"));
        let shard = usize::try_from(number).expect("few connections") % self.shard_count(0);
        self.push(shard, Input::Opened { connection, peer, local: loopback(PORT), entrance: Default::default() });
        connection
    }

    /// Queues an input for a shard.
    pub fn push(&mut self, shard: usize, input: Input) {
        if let Input::Opened { connection, .. } = &input {
            self.network.register(*connection, (0, shard));
        }
        self.driver(0).push(shard, input);
    }

    /// Handles inputs until a response arrives, and leaves the others queued.
    pub fn settle_until_response(&mut self, connection: ConnId) {
        while self.is_waiting(connection) {
            assert!(self.step(0), "the response never arrives");
        }
    }

    /// Sends a request that overtakes all queued inputs, and must get its response in one step.
    pub fn exchange_ahead<C: Call>(&mut self, connection: ConnId, version: i16, request: &C) -> C::Response {
        let (_, shard) = self.network.server(connection).expect("the connection is open");
        let frame = self.encode(version, request);
        self.driver(0).push_front(shard, Input::Received { connection, frame });
        self.step(0);
        self.take::<C>(connection, version)
    }
}
