//! What docs/security.md tells an operator to do, and the checks that keep a change from cutting off other brokers.

use super::cases::{INTER_BROKER, MUTUAL, TLS};
use super::node::{Node, SET};
use super::probes::{broker_trusted_by, eventually, third_connection, trusted_clients};
use crate::tls::enforcement::exchange;
use vltava_client::{AdminConfig, Client};

const MANUAL: &str = include_str!("../../../../../../docs/security.md");

#[test]
fn the_ca_of_the_inter_broker_listener_changes_only_in_the_manuals_order() {
    let node = Node::start(&[TLS, MUTUAL, INTER_BROKER].join("\n")).expect("it is valid");
    let steps = MANUAL.lines().filter_map(|line| line.strip_prefix("vltava config alter --broker 1 "));
    let steps: Vec<String> =
        steps.map(|step| step.replace(".internal.", ".test.").replace("/etc/kafka/", "@/")).collect();
    let [trust_both, new_key, trust_new] = &steps[..] else { panic!("{steps:?}") };
    let expired = new_key.replace("next.pem", "expired.pem");
    for early in [new_key, trust_new, &expired, &format!("{new_key}\n{trust_new}"), &format!("{new_key}\n{trust_both}")]
    {
        let why = node.alter("1", early, SET).expect_err(early);
        assert!(why.contains("could not connect to one with the"), "{why}");
    }
    for (step, clients) in
        [(trust_both, "alice.pem next.pem"), (new_key, "alice.pem next.pem"), (trust_new, "next.pem")]
    {
        node.alter("1", step, SET).expect(step);
        eventually(&node, trusted_clients, clients);
    }
}

#[test]
fn an_expired_inter_broker_certificate_can_be_replaced() {
    let node =
        Node::start(&[TLS, INTER_BROKER, "ssl.keystore.location=@/expired.pem"].join("\n")).expect("it is valid");
    node.alter("1", "listener.name.test.ssl.keystore.location=@/broker.pem", SET).expect("it repairs the listener");
    eventually(&node, broker_trusted_by, "ca.pem");
}

#[test]
fn a_full_client_listener_does_not_block_other_brokers() {
    for limit in ["max.connections=1", "listener.name.test.max.connections=1"] {
        let node = Node::start(limit).expect("it is valid");
        let mut client = node.connect();
        assert!(exchange(&mut client, (18, 0), &[]).is_some());
        assert_eq!(third_connection(&node), "waits");
        for wrong in ["listener.name.tset.max.connections=5", "listener.name.test.max.connections=0"] {
            node.alter("1", wrong, SET).expect_err(wrong);
        }
    }
}

#[test]
fn the_manuals_broker_and_client_connect() {
    let examples = MANUAL.split("```properties\n").skip(1).filter_map(|rest| rest.split("```").next());
    let examples = examples.filter(|example| example.contains(".keystore.jks"));
    let with_fixture = |line: &str| match line.split_once("=/etc/kafka/") {
        Some((name, _)) => format!("{name}={}/tests/suite/tls/stores/localhost.jks\n", env!("CARGO_MANIFEST_DIR")),
        None => format!("{}\n", line.replace("kafka.example.com:9093", "127.0.0.1:0")),
    };
    let examples: Vec<String> = examples.map(|example| example.lines().map(with_fixture).collect()).collect();
    let [broker, client] = &examples[..] else { panic!("{examples:?}") };
    let node = Node::start(&format!("listener.security.protocol.map=SSL:SSL\n{broker}")).expect("it is valid");
    let client = format!("{client}bootstrap.servers={}", node.broker.address());
    crate::tls::run(async { Client::new(AdminConfig::from_text(&client)?).await?.overview().await })
        .expect("it connects");
}
