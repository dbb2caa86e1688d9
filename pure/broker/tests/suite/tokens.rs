//! Authorization of the delegation token APIs, compared with Apache Kafka 4.3.1. `tokens.txt` records Kafka's responses
//! to bob, without ACLs and then under one at a time.
//!
//! The ignored test `kafka_says_of_tokens` regenerates it. It authenticates to `$KAFKA` with PLAIN as alice, a super
//! user, and as bob; both passwords are `secret`.

use crate::authentication::{connect, credentials, log_in};
use crate::authorization::recorder::{self, Kafka};
use crate::authorization::{Ours, Peer};
use crate::brokers::Brokers;
use broker::ListenerSecurity;
use broker::sasl::SaslMechanism;
use bytes::Bytes;
use log::MemoryDisk;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;
use types::{ErrorCode, Text};
use wire::create_delegation_token_request::CreatableRenewers;
use wire::describe_delegation_token_request::DescribeDelegationTokenOwner;
use wire::*;

const KAFKA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suite/tokens.txt");
const SETTINGS: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:alice"),
    ("delegation.token.secret.key", "only nodes have it"),
];
const HOUR_MS: i64 = 3_600_000;

fn create(
    peer: &mut impl Peer,
    is_bob: bool,
    owner: Option<&str>,
    renewer: (&str, &str),
) -> CreateDelegationTokenResponse {
    let renewers = match renewer.1 {
        "" => Vec::new(),
        name => vec![CreatableRenewers {
            principal_type: renewer.0.into(),
            principal_name: name.into(),
            ..Default::default()
        }],
    };
    let request = CreateDelegationTokenRequest {
        owner_principal_type: owner.map(|_| Text::from("User")),
        owner_principal_name: owner.map(Text::from),
        renewers,
        max_lifetime_ms: -1,
        ..Default::default()
    };
    peer.exchange(is_bob, 3, &request)
}

fn describe(peer: &mut impl Peer, is_bob: bool, owners: Option<&[&str]>) -> DescribeDelegationTokenResponse {
    let owner = |name: &&str| DescribeDelegationTokenOwner {
        principal_type: "User".into(),
        principal_name: (*name).into(),
        ..Default::default()
    };
    let owners = owners.map(|owners| owners.iter().map(owner).collect());
    peer.exchange(is_bob, 3, &DescribeDelegationTokenRequest { owners, ..Default::default() })
}

fn expire(peer: &mut impl Peer, is_bob: bool, hmac: &Bytes, period_ms: i64) -> ErrorCode {
    let request =
        ExpireDelegationTokenRequest { hmac: hmac.clone(), expiry_time_period_ms: period_ms, ..Default::default() };
    peer.exchange(is_bob, 2, &request).error_code
}

/// The principals of the described tokens, and whether their HMACs are shown.
fn summary(response: &DescribeDelegationTokenResponse) -> String {
    let tokens = response.tokens.iter().map(|token| {
        let renewers: Vec<&str> = token.renewers.iter().map(|renewer| renewer.principal_name.as_str()).collect();
        let (owner, requester) = (&token.principal_name, &token.token_requester_principal_name);
        format!(
            "{owner} by {requester} for [{}] {}",
            renewers.join(","),
            if token.hmac.is_empty() { "closed" } else { "open" }
        )
    });
    let tokens: BTreeSet<String> = tokens.collect();
    format!("{:?} {}", response.error_code, tokens.into_iter().collect::<Vec<_>>().join("; "))
}

/// Sends every request as bob, and records the responses.
fn send_all(peer: &mut impl Peer, [closed, open]: [&Bytes; 2]) -> String {
    let mut transcript = String::new();
    let mut say = |what: &str, response: String| {
        writeln!(transcript, "  {what}: {response}").expect("writing to a string does not fail")
    };
    let made = |response: &CreateDelegationTokenResponse| {
        let (owner, requester) = (&response.principal_name, &response.token_requester_principal_name);
        format!("{:?} {owner} by {requester}", response.error_code)
    };
    say("create", made(&create(peer, true, None, ("User", ""))));
    let alices = create(peer, true, Some("alice"), ("User", ""));
    say("create for alice", made(&alices));
    say("create for carol", made(&create(peer, true, Some("carol"), ("User", ""))));
    say("create for a group", made(&create(peer, true, None, ("Group", "all"))));
    peer.settle();
    say("describe all", summary(&describe(peer, true, None)));
    say("describe alice's", summary(&describe(peer, true, Some(&["alice"]))));
    say("describe his", summary(&describe(peer, true, Some(&["bob"]))));
    say("describe nobody's", summary(&describe(peer, true, Some(&[]))));
    let unknown = Bytes::from_static(b"x");
    let made = if alices.hmac.is_empty() { &unknown } else { &alices.hmac };
    for (what, hmac) in
        [("another's", closed), ("one that names him", open), ("one that he made", made), ("none", &unknown)]
    {
        let request =
            RenewDelegationTokenRequest { hmac: hmac.clone(), renew_period_ms: HOUR_MS, ..Default::default() };
        say(&format!("renew {what}"), format!("{:?}", peer.exchange(true, 2, &request).error_code));
        say(&format!("expire {what}"), format!("{:?}", expire(peer, true, hmac, HOUR_MS)));
    }
    transcript
}

fn record_responses(peer: &mut impl Peer) -> String {
    let [closed, open] = ["", "bob"].map(|renewer| create(peer, false, None, ("User", renewer)));
    peer.settle();
    let mut transcript = String::new();
    // Each ACL's resource type, resource name and operation.
    let rules = [
        None,
        Some((7, "User:alice", 13, "CREATE_TOKENS USER alice")),
        Some((7, "User:alice", 14, "DESCRIBE_TOKENS USER alice")),
        Some((7, "*", 14, "DESCRIBE_TOKENS USER *")),
        Some((6, closed.token_id.as_str(), 8, "DESCRIBE DELEGATION_TOKEN")),
        Some((6, "*", 2, "ALL DELEGATION_TOKEN *")),
    ];
    for rule in rules {
        if let Some((resource_type, name, operation, _)) = rule {
            let creation = create_acls_request::AclCreation {
                resource_type,
                resource_name: name.into(),
                resource_pattern_type: 3,
                principal: "User:bob".into(),
                host: "*".into(),
                operation,
                permission_type: 3,
                ..Default::default()
            };
            let made = peer.exchange(false, 3, &CreateAclsRequest { creations: vec![creation], ..Default::default() });
            assert_eq!(made.results[0].error_code, ErrorCode::NONE);
            peer.settle();
        }
        transcript += rule.map_or("nothing", |rule| rule.3);
        transcript += "\n";
        transcript += &send_all(peer, [&closed.hmac, &open.hmac]);
        for token in describe(peer, false, None).tokens {
            if ![&closed.hmac, &open.hmac].contains(&&token.hmac) {
                // Not even a super user may expire another user's token.
                assert_eq!(expire(peer, token.principal_name == *"bob", &token.hmac, -1), ErrorCode::NONE);
            }
        }
        let filter = delete_acls_request::DeleteAclsFilter {
            resource_type_filter: 1,
            resource_name_filter: None,
            principal_filter: None,
            host_filter: None,
            pattern_type_filter: 1,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        };
        peer.exchange(false, 3, &DeleteAclsRequest { filters: vec![filter], ..Default::default() });
        peer.settle();
    }
    transcript
}

/// A broker with connections of alice and bob.
fn logged_in() -> Ours {
    let mut world = Brokers::single(MemoryDisk::new(1), 1, SETTINGS);
    let gate = Arc::new(ListenerSecurity {
        mechanisms: vec![(SaslMechanism::Plain, None)],
        passwords: ["alice", "bob"].map(|user| (user.to_owned(), "secret".to_owned())).into(),
        message_bytes_max: 1000,
        ..ListenerSecurity::default()
    });
    let connections = [(1, "alice"), (2, "bob")].map(|(number, user)| {
        let connection = connect(&mut world, number, gate.clone());
        let response = log_in(&mut world, connection, SaslMechanism::Plain, credentials(user, "secret", false));
        assert_eq!(response.error_code, ErrorCode::NONE);
        connection
    });
    Ours(world, connections)
}

#[test]
fn token_authorization_matches_kafkas() {
    let kafka = std::fs::read_to_string(KAFKA).expect("it is beside this file");
    pretty(&record_responses(&mut logged_in()), &kafka);
}

#[test]
fn a_renewer_whose_principal_does_not_fit_a_metadata_record_is_refused() {
    let mut ours = logged_in();
    // The record has the name behind `User:`.
    let codes = [32_763, 32_762].map(|bytes| create(&mut ours, true, None, ("User", &"a".repeat(bytes))).error_code);
    assert_eq!(codes, [ErrorCode::INVALID_REQUEST, ErrorCode::NONE]);
    assert_eq!(describe(&mut ours, true, None).tokens.len(), 1);
    Brokers::single(ours.0.shut_down(), 1, SETTINGS);
}

fn pretty(ours: &str, kafka: &str) {
    let first = ours.lines().zip(kafka.lines()).find(|(ours, kafka)| ours != kafka);
    assert!(ours == kafka, "Vltava and Kafka differ:\n{first:#?}\nVltava's responses:\n{ours}");
}

#[test]
#[ignore = "records the responses of Apache Kafka"]
fn kafka_says_of_tokens() {
    let mut kafka = Kafka([recorder::connect("KAFKA"), recorder::connect("KAFKA")], 0);
    for (is_bob, message) in [(false, "\0alice\0secret"), (true, "\0bob\0secret")] {
        let begun = kafka.exchange(is_bob, 1, &SaslHandshakeRequest { mechanism: "PLAIN".into() });
        assert_eq!(begun.error_code, ErrorCode::NONE);
        let request =
            SaslAuthenticateRequest { auth_bytes: Bytes::from_static(message.as_bytes()), ..Default::default() };
        assert_eq!(kafka.exchange(is_bob, 2, &request).error_code, ErrorCode::NONE);
    }
    std::fs::write(KAFKA, record_responses(&mut kafka)).expect("the sources can be written");
}
