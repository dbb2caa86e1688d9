//! Tests SASL authentication, rejection and re-authentication against a scripted broker.

use bytes::{Bytes, BytesMut};
use client::{
    Call, Cluster, Credentials, Event, Failure, Instant, LinkId, Options, SaslMechanism, Target, Text, Transmit,
};
use types::ErrorCode;
use types::codec::Reader;
use wire::api_versions_response::ApiVersion;
use wire::{
    ApiKey, ApiVersionsResponse, Body, ListGroupsRequest, ListGroupsResponse, Request, RequestHeader,
    SaslAuthenticateResponse, SaslHandshakeResponse,
};

struct World {
    cluster: Cluster,
    now: Instant,
    link: LinkId,
    sent: BytesMut,
    /// The correlation id and version of each request in flight.
    in_flight: Vec<(i32, i16)>,
}

impl World {
    fn new(sasl: SaslMechanism) -> World {
        let bootstrap = vec![("broker".to_owned(), 9092)];
        let cluster = Cluster::new(Options { bootstrap, sasl: Some(sasl), ..Options::default() });
        World { cluster, now: Instant(1_000_000), link: LinkId(0), sent: BytesMut::new(), in_flight: Vec::new() }
    }

    fn send(&mut self) -> Call {
        self.cluster.call(self.now, Target::Any, ListGroupsRequest::default())
    }

    /// Describes the client's next action.
    fn next(&mut self) -> String {
        let Some(transmit) = self.cluster.poll_transmit() else { return "nothing".to_owned() };
        match transmit {
            Transmit::Connect { link, host, .. } => {
                self.link = link;
                format!("connect to {host}")
            }
            Transmit::Identify { link } => {
                assert_eq!(link, self.link);
                "identify".to_owned()
            }
            Transmit::Close { why, is_denied, .. } => format!("close, denied {is_denied}: {}", why.unwrap_or_default()),
            Transmit::Send { bytes, .. } => {
                self.sent.extend_from_slice(&bytes);
                let frame = wire::split_message(&mut self.sent, 1 << 20).expect("it is a frame").expect("it is whole");
                self.read(frame)
            }
        }
    }

    fn read(&mut self, frame: Bytes) -> String {
        let mut reader = Reader::new(frame);
        let (key, header) = RequestHeader::read(&mut reader).expect("it is a header");
        self.in_flight.push((header.correlation_id, header.request_api_version));
        match Request::decode(key, &mut reader, header.request_api_version).expect("it is a request") {
            Request::SaslHandshake(handshake) => format!("handshake {}", handshake.mechanism),
            Request::SaslAuthenticate(request) => format!("say {}", request.auth_bytes.escape_ascii()),
            other => format!("{:?}", other.key()),
        }
    }

    fn event(&mut self, event: Event<'_>) {
        self.cluster.handle(self.now, event);
    }

    fn respond(&mut self, body: &dyn Body) {
        let (correlation, version) = self.in_flight.remove(0);
        let mut bytes = BytesMut::from(&wire::encode_response(correlation, version, body).buffer[..]);
        self.event(Event::Received(self.link, &mut bytes));
    }

    fn identify(&mut self, password: &str) {
        let (username, nonce) = ("alice".to_owned(), "abc".to_owned());
        let password = password.to_owned();
        let credentials = Credentials::Password { username, password, nonce, is_delegation_token: false };
        self.event(Event::Identified(self.link, credentials));
    }

    #[track_caller]
    fn expect(&mut self, expected: &[&str]) {
        for expected in expected {
            let next = self.next();
            assert!(next.contains(expected), "{next} and not {expected}");
        }
        assert_eq!(self.next(), "nothing");
    }

    fn versions(&mut self, keys: &[ApiKey]) {
        let range = |key: &ApiKey| ApiVersion {
            api_key: key.number(),
            min_version: *key.versions().start(),
            max_version: *key.versions().end(),
            ..Default::default()
        };
        self.respond(&ApiVersionsResponse { api_keys: keys.iter().map(range).collect(), ..Default::default() });
    }

    /// Connects and authenticates with PLAIN, for a session of this lifetime.
    fn begin(&mut self, session_lifetime_ms: i64) -> Call {
        let call = self.send();
        self.expect(&["connect to broker"]);
        self.event(Event::Connected(self.link));
        self.expect(&["ApiVersions"]);
        self.versions(&[ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::ListGroups]);
        self.authenticate(session_lifetime_ms);
        self.expect(&["ListGroups"]);
        call
    }

    fn authenticate(&mut self, session_lifetime_ms: i64) {
        self.expect(&["identify"]);
        self.identify("secret");
        self.expect(&["handshake PLAIN"]);
        self.respond(&SaslHandshakeResponse { mechanisms: vec![Text::from_static("PLAIN")], ..Default::default() });
        self.expect(&["say \\x00alice\\x00secret"]);
        self.respond(&SaslAuthenticateResponse { session_lifetime_ms, ..Default::default() });
    }

    #[track_caller]
    fn expect_results(&mut self, expected: &[(Call, Result<(), Failure>)]) {
        let results = self.cluster.take_results();
        let results: Vec<_> = results.into_iter().map(|(call, result)| (call, result.map(drop))).collect();
        assert_eq!(results, expected);
    }
}

#[test]
fn no_request_is_sent_before_authentication() {
    let mut world = World::new(SaslMechanism::Plain);
    let call = world.begin(0);
    world.respond(&ListGroupsResponse::default());
    world.expect_results(&[(call, Ok(()))]);
    world.now = world.now.plus_ms(86_400_000 / 1000);
    let again = world.send();
    world.expect(&["ListGroups"]);
    world.respond(&ListGroupsResponse::default());
    world.expect_results(&[(again, Ok(()))]);
}

#[test]
fn an_expiring_session_reauthenticates_before_the_next_request() {
    let mut world = World::new(SaslMechanism::Plain);
    let first = world.begin(10_000);
    world.now = world.now.plus_ms(8000);
    let second = world.send();
    world.expect(&["ListGroups"]);
    world.now = world.now.plus_ms(1500);
    let third = world.send();
    let fourth = world.send();
    world.expect(&["identify"]);
    // The requests in flight get their responses first.
    world.respond(&ListGroupsResponse::default());
    world.identify("secret");
    world.expect(&["handshake PLAIN"]);
    world.respond(&ListGroupsResponse::default());
    world.respond(&SaslHandshakeResponse::default());
    world.expect(&["say \\x00alice\\x00secret"]);
    world.expect_results(&[(first, Ok(())), (second, Ok(()))]);
    world.respond(&SaslAuthenticateResponse { session_lifetime_ms: 10_000, ..Default::default() });
    world.expect(&["ListGroups", "ListGroups"]);
    world.respond(&ListGroupsResponse::default());
    world.respond(&ListGroupsResponse::default());
    world.expect_results(&[(third, Ok(())), (fourth, Ok(()))]);
    // The new session's expiry replaces the old one's.
    world.now = world.now.plus_ms(8000);
    world.send();
    world.expect(&["ListGroups"]);
    world.now = world.now.plus_ms(1600);
    world.send();
    world.expect(&["identify"]);
}

#[test]
fn failed_reauthentication_fails_the_waiting_requests() {
    let mut world = World::new(SaslMechanism::Plain);
    let first = world.begin(10_000);
    world.now = world.now.plus_ms(9600);
    let second = world.send();
    world.expect(&["identify"]);
    world.identify("other");
    world.expect(&["handshake PLAIN"]);
    world.respond(&ListGroupsResponse::default());
    world.respond(&SaslHandshakeResponse::default());
    world.expect(&["say \\x00alice\\x00other"]);
    let error_message = Some(Text::from_static("Cannot change principals"));
    let error_code = ErrorCode::SASL_AUTHENTICATION_FAILED;
    world.respond(&SaslAuthenticateResponse { error_code, error_message, ..Default::default() });
    world
        .expect(&["close, denied true: the broker rejected this client's PLAIN credentials: Cannot change principals"]);
    world.expect_results(&[(first, Ok(())), (second, Err(Failure::Denied))]);
    assert!(!world.cluster.was_reauthentication_rejected());
}

#[test]
fn a_token_that_is_rejected_in_a_reauthentication_may_be_tried_on_a_new_connection() {
    let mut world = World::new(SaslMechanism::OAuthBearer);
    let authenticate = |world: &mut World, error_code| {
        world.expect(&["identify"]);
        world
            .event(Event::Identified(world.link, Credentials::Token { token: "a".to_owned(), extensions: Vec::new() }));
        world.expect(&["handshake OAUTHBEARER"]);
        world.respond(&SaslHandshakeResponse::default());
        world.expect(&["say"]);
        world.respond(&SaslAuthenticateResponse { error_code, session_lifetime_ms: 10_000, ..Default::default() });
    };
    let connect = |world: &mut World| {
        let call = world.send();
        world.expect(&["connect"]);
        world.event(Event::Connected(world.link));
        world.expect(&["ApiVersions"]);
        world.versions(&[ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::ListGroups]);
        call
    };
    let first = connect(&mut world);
    authenticate(&mut world, ErrorCode::NONE);
    world.expect(&["ListGroups"]);
    world.respond(&ListGroupsResponse::default());
    world.now = world.now.plus_ms(9600);
    let second = world.send();
    authenticate(&mut world, ErrorCode::SASL_AUTHENTICATION_FAILED);
    world.expect(&["close, denied false"]);
    world.expect_results(&[(first, Ok(())), (second, Err(Failure::NotSent))]);
    assert!(world.cluster.was_reauthentication_rejected());

    world.now = world.now.plus_ms(5000);
    connect(&mut world);
    authenticate(&mut world, ErrorCode::SASL_AUTHENTICATION_FAILED);
    world.expect(&["close, denied true"]);
    assert!(!world.cluster.was_reauthentication_rejected());
}

#[test]
fn failed_authentication_is_reported_immediately_and_backs_off() {
    let mut world = World::new(SaslMechanism::Plain);
    let call = world.send();
    world.expect(&["connect"]);
    world.event(Event::Connected(world.link));
    world.expect(&["ApiVersions"]);
    world.versions(&[ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::ListGroups]);
    world.expect(&["identify"]);
    world.identify("wrong");
    world.expect(&["handshake PLAIN"]);
    world.respond(&SaslHandshakeResponse::default());
    world.expect(&["say"]);
    let error_code = ErrorCode::SASL_AUTHENTICATION_FAILED;
    world.respond(&SaslAuthenticateResponse { error_code, ..Default::default() });
    world.expect(&["no reason given"]);
    world.expect_results(&[(call, Err(Failure::Denied))]);
    // During the reconnect backoff, other calls fail immediately.
    let late = world.send();
    world.expect(&[]);
    world.expect_results(&[(late, Err(Failure::Denied))]);
    world.now = world.now.plus_ms(5000);
    world.send();
    world.expect(&["connect"]);
}

#[test]
fn a_disabled_mechanism_is_reported_with_the_enabled_ones() {
    for (error_code, expected) in [
        (
            ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            "PLAIN is not enabled on the listener: set sasl.mechanism to one of SCRAM-SHA-512, OAUTHBEARER",
        ),
        (ErrorCode::ILLEGAL_SASL_STATE, "the listener does not use SASL: set security.protocol to PLAINTEXT or SSL"),
    ] {
        let mut world = World::new(SaslMechanism::Plain);
        let call = world.send();
        world.expect(&["connect"]);
        world.event(Event::Connected(world.link));
        world.expect(&["ApiVersions"]);
        world.versions(&[ApiKey::SaslHandshake, ApiKey::SaslAuthenticate]);
        world.expect(&["identify"]);
        world.identify("secret");
        world.expect(&["handshake"]);
        let mechanisms = ["SCRAM-SHA-512", "OAUTHBEARER"].map(Text::from_static).to_vec();
        world.respond(&SaslHandshakeResponse { error_code, mechanisms });
        world.expect(&[expected]);
        world.expect_results(&[(call, Err(Failure::Denied))]);
    }
}

#[test]
fn no_credentials_are_sent_to_a_broker_without_sasl() {
    let mut world = World::new(SaslMechanism::ScramSha256);
    world.send();
    world.expect(&["connect"]);
    world.event(Event::Connected(world.link));
    world.expect(&["ApiVersions"]);
    world.versions(&[ApiKey::ListGroups]);
    world.expect(&["the broker does not support SaslHandshake v1: set security.protocol to PLAINTEXT or SSL"]);
}

#[test]
fn scram_requires_the_broker_to_authenticate() {
    let mut world = World::new(SaslMechanism::ScramSha256);
    let call = world.send();
    world.expect(&["connect"]);
    world.event(Event::Connected(world.link));
    world.expect(&["ApiVersions"]);
    world.versions(&[ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::ListGroups]);
    world.expect(&["identify"]);
    world.identify("secret");
    world.expect(&["handshake SCRAM-SHA-256"]);
    world.respond(&SaslHandshakeResponse::default());
    world.expect(&["say n,,n=alice,r=abc"]);
    // The broker reports success without having proved its identity.
    world.respond(&SaslAuthenticateResponse::default());
    world.expect(&["close, denied true: the broker's SCRAM nonce does not begin with the client's"]);
    world.expect_results(&[(call, Err(Failure::Denied))]);
}

#[test]
fn a_driver_without_credentials_ends_the_call() {
    let mut world = World::new(SaslMechanism::OAuthBearer);
    let call = world.send();
    world.expect(&["connect"]);
    world.event(Event::Connected(world.link));
    world.expect(&["ApiVersions"]);
    world.versions(&[ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::ListGroups]);
    world.expect(&["identify"]);
    world.event(Event::Denied(world.link));
    world.expect_results(&[(call, Err(Failure::Denied))]);
    // Unrequested credentials are ignored.
    world.identify("secret");
    world.expect(&[]);
}

#[test]
fn a_tls_alert_is_recognized() {
    let mut world = World::new(SaslMechanism::Plain);
    world.send();
    world.expect(&["connect"]);
    world.event(Event::Connected(world.link));
    world.expect(&["ApiVersions"]);
    let mut alert = BytesMut::from(&[0x15, 3, 3, 0, 2, 2, 80][..]);
    world.event(Event::Received(world.link, &mut alert));
    world.expect(&["close, denied false: the listener requires TLS: set security.protocol to SSL or SASL_SSL"]);
}
