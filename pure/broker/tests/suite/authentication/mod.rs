//! SASL authentication: both handshake versions, re-authentication, SCRAM users and delegation tokens.

mod gssapi;

use crate::brokers::Brokers;
use broker::sasl::{Credentials, Exchange, SaslMechanism};
use broker::{ConnId, ConnectionSecurity, Input, ListenerPolicy, ListenerSecurity};
use bytes::Bytes;
use log::MemoryDisk;
use record::{Builder, Template};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{ErrorCode, Text};
use wire::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use wire::describe_user_scram_credentials_request::UserName;
use wire::*;

const SCRAM: SaslMechanism = SaslMechanism::ScramSha256;
const SETTINGS: &[(&str, &str)] = &[("delegation.token.secret.key", "only nodes have it")];

fn gate(session_ms: Option<u64>) -> Arc<ListenerSecurity> {
    Arc::new(ListenerSecurity {
        mechanisms: vec![(SCRAM, session_ms), (SaslMechanism::Plain, None)],
        passwords: BTreeMap::from([("alice".to_owned(), "pencil".to_owned())]),
        judge: None,
        acceptor: None,
        message_bytes_max: 1000,
        is_for_controllers: false,
    })
}

pub fn connect(world: &mut Brokers, number: u64, gate: Arc<ListenerSecurity>) -> ConnId {
    open(world, number, ConnectionSecurity { gate: Some(gate), ..ConnectionSecurity::default() })
}

fn open(world: &mut Brokers, number: u64, entrance: ConnectionSecurity) -> ConnId {
    let (connection, peer) = (ConnId(number), "127.0.0.1:1000".parse().expect("an address"));
    let local = "127.0.0.1:9092".parse().expect("an address");
    world.push(0, Input::Opened { connection, peer, local, entrance });
    world.settle();
    connection
}

fn handshake(world: &mut Brokers, connection: ConnId, mechanism: &str) -> SaslHandshakeResponse {
    world.exchange(connection, 1, &SaslHandshakeRequest { mechanism: Text::from(mechanism) })
}

pub fn credentials(user: &str, password: &str, is_delegation_token: bool) -> Credentials {
    let (username, password, nonce) = (user.to_owned(), password.to_owned(), "nonce".to_owned());
    Credentials::Password { username, password, nonce, is_delegation_token }
}

/// Authenticates, and returns the broker's last response.
pub fn log_in(
    world: &mut Brokers,
    connection: ConnId,
    mechanism: SaslMechanism,
    with: Credentials,
) -> SaslAuthenticateResponse {
    assert_eq!(handshake(world, connection, mechanism.name()).error_code, ErrorCode::NONE);
    let (mut exchange, mut message) = Exchange::begin(mechanism, with).expect("they go together");
    loop {
        world.send(connection, 2, &SaslAuthenticateRequest { auth_bytes: message.into(), ..Default::default() });
        // A failure is delayed.
        if world.is_waiting(connection) {
            world.sleep_ms(100);
        }
        let response = world.take::<SaslAuthenticateRequest>(connection, 2);
        match response
            .error_code
            .is_ok()
            .then(|| exchange.next(&response.auth_bytes).expect("the broker's signature is valid"))
        {
            Some(Some(next)) => message = next,
            Some(None) | None => return response,
        }
    }
}

/// A broker with the SCRAM user bob.
fn world() -> (Brokers, ConnId) {
    let mut world = Brokers::single(MemoryDisk::new(1), 1, SETTINGS);
    let admin = world.connect(1);
    let salted = broker::sasl::Digest::Sha256.salted("secret", b"salt", 4096);
    let bob = ScramCredentialUpsertion {
        name: Text::from("bob"),
        mechanism: 1,
        iterations: 4096,
        salt: Bytes::from_static(b"salt"),
        salted_password: salted.into(),
        ..Default::default()
    };
    let response =
        world.exchange(admin, 0, &AlterUserScramCredentialsRequest { upsertions: vec![bob], ..Default::default() });
    assert_eq!((response.results[0].error_code, &response.results[0].error_message), (ErrorCode::NONE, &None));
    (world, admin)
}

#[test]
fn no_request_is_served_before_authentication() {
    let (mut world, _) = world();
    let client = connect(&mut world, 2, gate(None));
    let versions: ApiVersionsResponse = world.exchange(client, 0, &ApiVersionsRequest::default());
    assert!(versions.api_keys.iter().any(|known| known.api_key == SaslAuthenticateRequest::KEY));
    let response = log_in(&mut world, client, SCRAM, credentials("bob", "secret", false));
    assert_eq!((response.error_code, response.session_lifetime_ms), (ErrorCode::NONE, 0));
    assert!(world.exchange(client, 1, &MetadataRequest::default()).topics.is_empty());
    // It is already authenticated.
    assert_eq!(handshake(&mut world, client, "PLAIN").error_code, ErrorCode::ILLEGAL_SASL_STATE);
    let again = world.exchange(client, 0, &SaslAuthenticateRequest::default());
    assert_eq!(again.error_code, ErrorCode::ILLEGAL_SASL_STATE);
    for early in [connect(&mut world, 3, gate(None)), connect(&mut world, 4, gate(None))] {
        if early == ConnId(4) {
            assert_eq!(handshake(&mut world, early, "PLAIN").error_code, ErrorCode::NONE);
        }
        world.send(early, 1, &MetadataRequest::default());
        assert!(world.is_waiting(early));
        let why = world.closed.pop().flatten().expect("a reason is logged");
        assert!(why.contains("Metadata request before SASL authentication"), "{why}");
    }
}

#[test]
fn a_failed_authentication_is_delayed_and_closes_the_connection() {
    let (mut world, _) = world();
    let mut refused = Vec::new();
    for (number, (user, password)) in (2..).zip([("bob", "wrong"), ("nobody", "secret")]) {
        let client = connect(&mut world, number, gate(None));
        let began = world.now.at;
        let response = log_in(&mut world, client, SCRAM, credentials(user, password, false));
        assert_eq!(response.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
        assert!(world.now.at.ms_since(began) >= 100);
        refused.push((response.error_message, world.closed.pop().flatten().expect("a reason is logged")));
    }
    assert_eq!(refused[0].0, refused[1].0, "the error does not reveal which users exist");
    assert!(refused[0].1.contains("\"bob\"") && refused[1].1.contains("unknown user \"nobody\""), "{refused:?}");
    let client = connect(&mut world, 5, gate(None));
    world.send(client, 1, &SaslHandshakeRequest { mechanism: Text::from("GSSAPI") });
    assert!(world.is_waiting(client));
    world.sleep_ms(100);
    let response = world.take::<SaslHandshakeRequest>(client, 1);
    assert_eq!(response.error_code, ErrorCode::UNSUPPORTED_SASL_MECHANISM);
    assert_eq!(response.mechanisms, [Text::from("SCRAM-SHA-256"), Text::from("PLAIN")]);
    assert_eq!(world.closed.len(), 1);
    let long = connect(&mut world, 6, gate(None));
    let long = log_in(&mut world, long, SaslMechanism::Plain, credentials("alice", &"x".repeat(1000), false));
    assert!(long.error_message.expect("a reason").contains("sasl.server.max.receive.size"));
}

#[test]
fn sasl_tokens_are_raw_after_handshake_version_0() {
    let (mut world, _) = world();
    for (number, password, is_right) in [(2, "pencil", true), (3, "wrong", false)] {
        let client = connect(&mut world, number, gate(None));
        let response = world.exchange(client, 0, &SaslHandshakeRequest { mechanism: Text::from("PLAIN") });
        assert_eq!(response.error_code, ErrorCode::NONE);
        world.send_raw(client, format!("\0alice\0{password}").as_bytes());
        if !is_right {
            // Neither a second guess nor garbage shortens the delay.
            world.send_raw(client, b"\0alice\0pencil");
            world.sleep_ms(99);
            assert!(world.closed.is_empty());
            world.sleep_ms(1);
        }
        assert_eq!((world.closed.len(), world.is_waiting(client)), (usize::from(!is_right), !is_right));
        if is_right {
            assert_eq!(world.take_raw(client).len(), 4, "the response reveals nothing");
            assert!(world.exchange(client, 1, &MetadataRequest::default()).topics.is_empty());
        }
    }
}

#[test]
fn a_principal_and_the_errors_that_quote_it_fit_a_response() {
    let (mut world, _) = world();
    // `User:` and the first name have 32,767 bytes.
    let [longest, too_long] = [32_762, 32_763].map(|bytes| "a".repeat(bytes));
    let gate = Arc::new(ListenerSecurity {
        mechanisms: vec![(SaslMechanism::Plain, Some(10_000))],
        passwords: [&*longest, &too_long, "alice"].map(|user| (user.to_owned(), "pencil".to_owned())).into(),
        message_bytes_max: 1 << 20,
        ..ListenerSecurity::default()
    });
    let [first, second] = [2, 3].map(|number| connect(&mut world, number, gate.clone()));
    let codes = [(first, &*longest), (first, "alice"), (second, &too_long)].map(|(client, user)| {
        world.sleep_ms(2_000);
        log_in(&mut world, client, SaslMechanism::Plain, credentials(user, "pencil", false)).error_code
    });
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::SASL_AUTHENTICATION_FAILED, ErrorCode::SASL_AUTHENTICATION_FAILED]);
}

#[test]
fn a_session_with_a_lifetime_must_reauthenticate() {
    let (mut world, _) = world();
    let client = connect(&mut world, 2, gate(Some(10_000)));
    let first = log_in(&mut world, client, SCRAM, credentials("bob", "secret", false));
    assert_eq!(first.session_lifetime_ms, 10_000);
    // Re-authentication is allowed at most once a second.
    assert_eq!(handshake(&mut world, client, "SCRAM-SHA-256").error_code, ErrorCode::ILLEGAL_SASL_STATE);
    world.sleep_ms(9_000);
    let again = log_in(&mut world, client, SCRAM, credentials("bob", "secret", false));
    assert_eq!(again.session_lifetime_ms, 10_000);
    world.sleep_ms(9_000);
    world.exchange(client, 1, &MetadataRequest::default());
    world.sleep_ms(1_001);
    world.send(client, 1, &MetadataRequest::default());
    let why = world.closed.pop().flatten().expect("a reason is logged");
    assert!(why.contains("the SASL session expired"), "{why}");
}

#[test]
fn a_delegation_token_authenticates_until_it_expires() {
    let (mut world, admin) = world();
    let not_allowed = world.exchange(admin, 3, &CreateDelegationTokenRequest::default());
    assert_eq!(not_allowed.error_code, ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    let owner = connect(&mut world, 2, gate(None));
    log_in(&mut world, owner, SCRAM, credentials("bob", "secret", false));
    let token =
        world.exchange(owner, 3, &CreateDelegationTokenRequest { max_lifetime_ms: 60_000, ..Default::default() });
    assert_eq!((token.error_code, token.principal_name.as_str()), (ErrorCode::NONE, "bob"));
    assert_eq!(token.max_timestamp_ms - token.issue_timestamp_ms, 60_000);
    let secret = <base64ct::Base64 as base64ct::Encoding>::encode_string(&token.hmac);
    let holder = connect(&mut world, 3, gate(None));
    let response = log_in(&mut world, holder, SCRAM, credentials(&token.token_id, &secret, true));
    assert_eq!((response.error_code, response.session_lifetime_ms), (ErrorCode::NONE, 60_000));
    let another = world.exchange(holder, 3, &CreateDelegationTokenRequest::default());
    assert_eq!(
        another.error_code,
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
        "a token cannot create another token"
    );
    let all = DescribeDelegationTokenRequest { owners: None, ..Default::default() };
    assert_eq!(world.exchange(owner, 3, &all).tokens[0].hmac, token.hmac);
    let strange = RenewDelegationTokenRequest { hmac: Bytes::from_static(b"x"), ..Default::default() };
    assert_eq!(world.exchange(owner, 2, &strange).error_code, ErrorCode::DELEGATION_TOKEN_NOT_FOUND);
    let alice = connect(&mut world, 4, gate(None));
    log_in(&mut world, alice, SaslMechanism::Plain, credentials("alice", "pencil", false));
    let mut renew =
        RenewDelegationTokenRequest { hmac: token.hmac.clone(), renew_period_ms: 5_000, ..Default::default() };
    assert_eq!(world.exchange(alice, 2, &renew).error_code, ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
    let renewed = world.exchange(owner, 2, &renew);
    assert_eq!(renewed.expiry_timestamp_ms, world.now.wall.0 + 5_000);
    renew.renew_period_ms = -1;
    assert_eq!(world.exchange(owner, 2, &renew).expiry_timestamp_ms, token.max_timestamp_ms, "never beyond its end");
    let expire = ExpireDelegationTokenRequest { hmac: token.hmac, expiry_time_period_ms: -1, ..Default::default() };
    assert_eq!(world.exchange(owner, 2, &expire).error_code, ErrorCode::NONE);
    assert!(world.exchange(owner, 3, &all).tokens.is_empty());
    let late = connect(&mut world, 5, gate(None));
    let late = log_in(&mut world, late, SCRAM, credentials(&token.token_id, &secret, true));
    assert_eq!(late.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
}

#[test]
fn scram_users_are_described_and_deleted() {
    let (mut world, admin) = world();
    let mut describe = |users: &[&str]| {
        let user = |name: &&str| UserName { name: Text::from(*name), ..Default::default() };
        let users = Some(users.iter().map(user).collect());
        let response = world.exchange(admin, 0, &DescribeUserScramCredentialsRequest { users, ..Default::default() });
        let told = response.results.into_iter().map(|of| {
            let infos = of.credential_infos.iter().map(|info| (info.mechanism, info.iterations)).collect::<Vec<_>>();
            format!("{} {} {infos:?}", of.user, of.error_code.0)
        });
        told.collect::<Vec<_>>()
    };
    assert_eq!(describe(&[]), ["bob 0 [(1, 4096)]"]);
    assert_eq!(describe(&["bob", "bob", "eve"]), ["bob 92 []", "eve 91 []"]);
    let deletions = vec![ScramCredentialDeletion { name: Text::from("bob"), mechanism: 1, ..Default::default() }];
    let gone = world.exchange(admin, 0, &AlterUserScramCredentialsRequest { deletions, ..Default::default() });
    assert_eq!(gone.results[0].error_code, ErrorCode::NONE);
    let client = connect(&mut world, 2, gate(None));
    let response = log_in(&mut world, client, SCRAM, credentials("bob", "secret", false));
    assert_eq!(response.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
}

#[test]
fn the_audit_log_records_principals_and_their_actions() {
    let settings =
        [SETTINGS, &[("vltava.audit.log", "log"), ("vltava.audit.events", "changes,logins,access")]].concat();
    let mut world = Brokers::single(MemoryDisk::new(1), 1, &settings);
    let (right, wrong) = (connect(&mut world, 2, gate(None)), connect(&mut world, 3, gate(None)));
    log_in(&mut world, right, SaslMechanism::Plain, credentials("alice", "pencil", false));
    log_in(&mut world, wrong, SaslMechanism::Plain, credentials("alice", "crayon", false));
    world.exchange(right, 7, &crate::requests::wanted("rivers", 1));
    // Repeated access produces only one event.
    for _ in 0..3 {
        let mut builder = Builder::new(Template::default());
        builder.append(world.now.wall, None, Some(b"v"), &[]);
        world.exchange(right, 9, &crate::requests::produce("rivers", 0, 1, builder.finish()));
    }
    let told: Vec<&String> = world.lines.iter().filter(|line| line.starts_with("AuditEvent")).collect();
    assert_eq!(told.len(), 5, "{told:#?}");
    for (line, expected) in told.iter().zip([
        &["\"User:alice\"", "PLAIN", "refused: None"][..],
        &["principal: \"\"", "PLAIN", "refused: Some"],
        &["\"User:alice\"", "client: Some(\"test\")", "CreateTopics", "Create", "rivers", "is_allowed: true"],
        &["\"User:alice\"", "Result", "CreateTopics", "rivers", "NONE"],
        &["\"User:alice\"", "Produce", "Write", "rivers"],
    ]) {
        assert!(expected.iter().all(|word| line.contains(word)), "{expected:?}: {line}");
        assert!(!line.contains("crayon") && !line.contains("pencil"), "{line}");
    }
}

#[test]
fn a_delegation_token_does_not_make_its_holder_a_node() {
    let (mut world, _) = world();
    let alice = connect(&mut world, 2, gate(None));
    log_in(&mut world, alice, SaslMechanism::Plain, credentials("alice", "pencil", false));
    let for_bob = CreateDelegationTokenRequest {
        owner_principal_type: Some("User".into()),
        owner_principal_name: Some("bob".into()),
        ..Default::default()
    };
    let token = world.exchange(alice, 3, &for_bob);
    let secret = <base64ct::Base64 as base64ct::Encoding>::encode_string(&token.hmac);
    let policy = Arc::new(ListenerPolicy { nodes: Some(vec!["User:bob".into()]), ..ListenerPolicy::default() });
    for (number, user, password, is_token) in [(3, "bob", "secret", false), (4, token.token_id.as_str(), &secret, true)]
    {
        let security =
            ConnectionSecurity { gate: Some(gate(None)), policy: Some(policy.clone()), ..Default::default() };
        let client = open(&mut world, number, security);
        assert_eq!(
            log_in(&mut world, client, SCRAM, credentials(user, password, is_token)).error_code,
            ErrorCode::NONE
        );
        world.send(client, 0, &BrokerHeartbeatRequest { broker_id: 7, ..Default::default() });
        assert_eq!((world.is_waiting(client), world.closed.len()), (is_token, usize::from(is_token)), "{user}");
    }
}
