//! One GSSAPI connection that sends its requests without waiting for responses.
//!
//! Checks that nothing is served before its ticket is validated, that it gets its own principal, and that a request without
//! authentication or above a limit gets no response.

use crate::actor::{Actor, ActorInput, ActorOutput, LinkId};
use crate::kerberos::{self, FakeKerberos};
use crate::scenario::Sim;
use bytes::{Buf, Bytes, BytesMut};
use std::cell::Cell;
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::rc::Rc;
use types::codec::Reader;
use types::limits::{JOIN_GROUP_BYTES_MAX, REPEATED_RESOURCES_MAX};
use types::{ErrorCode, Instant, Now, Rng};
use wire::join_group_request::JoinGroupRequestProtocol;
use wire::*;

const LINK: LinkId = LinkId(1);

// The correlation id says how a response is checked.
const SASL: i32 = 0;
const ALLOWED: i32 = 1;
const PRINCIPAL: i32 = 2;
const FORBIDDEN: i32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Script {
    Valid,
    InvalidTicket,
    OversizedTicket,
    /// Omits the last SASL message.
    Incomplete,
    OversizedRequest,
    DuplicateEntries,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    New,
    Open,
    /// The broker has reported the right principal.
    Served,
    Closed,
}

pub struct SaslClient {
    pub state: Rc<Cell<State>>,
    user: String,
    script: Script,
    kerberos: FakeKerberos,
    rng: Rng,
    unsent: VecDeque<Bytes>,
    received: BytesMut,
    wake: Option<Instant>,
}

impl SaslClient {
    pub fn new(user: String, script: Script, kerberos: FakeKerberos, start: Instant, seed: u64) -> SaslClient {
        let mut rng = Rng::new(seed);
        let unsent = requests(&user, script, u8::try_from(rng.below(30)).expect("small")).into();
        let state = Rc::new(Cell::new(State::New));
        SaslClient { state, user, script, kerberos, rng, unsent, received: BytesMut::new(), wake: Some(start) }
    }

    /// Returns the final state after the last response.
    fn check(&self, mut frame: Bytes) -> Option<State> {
        let (id, user, script) = (frame.get_i32(), &self.user, self.script);
        assert_ne!(id, FORBIDDEN, "{user} ({script:?}) got a response to a request that must be refused");
        assert!(id == SASL || self.kerberos.has_validated(user), "{user} was served before its ticket was validated");
        if id != PRINCIPAL {
            return None;
        }
        // The header ends with an empty list of tagged fields.
        let response = Response::decode(ApiKey::CreateDelegationToken, &mut Reader::new(frame.slice(1..)), 3);
        let Ok(Response::CreateDelegationToken(response)) = response else { panic!("malformed: {response:?}") };
        // This refusal names the requester. Any other means that the controller was unavailable.
        if response.error_code != ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED {
            return Some(State::Closed);
        }
        assert_eq!(response.token_requester_principal_name.as_str(), user, "a connection has another's principal");
        Some(State::Served)
    }

    fn finish(&mut self, state: State) {
        self.state.set(state);
        self.wake = None;
    }
}

impl Actor for SaslClient {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        match (self.state.get(), input) {
            (State::Served | State::Closed, _) => {}
            (_, ActorInput::Wake) if self.wake.is_none_or(|at| now.at < at) => {}
            (State::New, _) => {
                self.state.set(State::Open);
                self.wake = None;
                out.push(ActorOutput::Connect { link: LINK, host: Sim::host(0) });
            }
            (State::Open, ActorInput::Wake | ActorInput::Connected(_)) => {
                out.extend(self.unsent.pop_front().map(|bytes| ActorOutput::Send { link: LINK, bytes }));
                let pause_ms = if self.rng.one_in(2) { 0 } else { self.rng.below(30) };
                self.wake = self.unsent.front().map(|_| now.at.plus_ms(pause_ms));
            }
            (State::Open, ActorInput::Received(_, bytes)) => {
                self.received.extend_from_slice(&bytes);
                while let Some(frame) = split_message(&mut self.received, 1 << 20).expect("responses are small") {
                    if let Some(state) = self.check(frame) {
                        self.finish(state);
                        out.push(ActorOutput::Close { link: LINK });
                    }
                }
            }
            (State::Open, ActorInput::Closed(_)) => self.finish(State::Closed),
        }
    }

    fn next_wake(&self) -> Option<Instant> {
        self.wake
    }

    fn address(&self) -> Ipv4Addr {
        kerberos::CLIENT_ADDRESS
    }
}

fn requests(user: &str, script: Script, polls: u8) -> Vec<Bytes> {
    let sasl = |message: Vec<u8>| {
        encode_request(SASL, None, 1, &SaslAuthenticateRequest { auth_bytes: message.into(), ..Default::default() })
    };
    let metadata = |id| encode_request(id, None, 1, &MetadataRequest::default());
    let mut ticket = kerberos::ticket(user, polls, script != Script::InvalidTicket);
    if script == Script::OversizedTicket {
        ticket.resize(kerberos::MESSAGE_BYTES_MAX + 1, b' ');
    }
    let no_security_layer = sasl(vec![1, 0, 0, 0]);
    let rest = match script {
        Script::Valid => {
            let token = CreateDelegationTokenRequest::default();
            vec![no_security_layer, metadata(ALLOWED), encode_request(PRINCIPAL, None, 3, &token)]
        }
        Script::InvalidTicket | Script::OversizedTicket => vec![no_security_layer, metadata(FORBIDDEN)],
        Script::Incomplete => vec![metadata(FORBIDDEN)],
        Script::OversizedRequest => {
            let protocol =
                JoinGroupRequestProtocol { metadata: vec![0; JOIN_GROUP_BYTES_MAX].into(), ..Default::default() };
            let join = JoinGroupRequest { protocols: vec![protocol], ..Default::default() };
            vec![no_security_layer, encode_request(FORBIDDEN, None, 5, &join)]
        }
        Script::DuplicateEntries => {
            let describe =
                DescribeGroupsRequest { groups: vec!["g0".into(); REPEATED_RESOURCES_MAX + 2], ..Default::default() };
            vec![no_security_layer, encode_request(FORBIDDEN, None, 3, &describe)]
        }
    };
    let handshake = encode_request(SASL, None, 1, &SaslHandshakeRequest { mechanism: "GSSAPI".into() });
    [vec![handshake, sasl(ticket)], rest].concat()
}
