//! How a broker hosts the schema registry: its port, users, ACLs and audit events.

mod authentication;
mod authorization;
mod client;
mod port;
mod storage;

use super::node::{Node, wait};
use client::Client;

const PLAINTEXT: &str = "listeners=PLAINTEXT://ADDRESS\n";
const AUDIT: &str = "vltava.audit.log=audit.json\n";

fn start(settings: &[&str]) -> (Node, Client) {
    let node = Node::started(settings);
    let client = Client::of(&node);
    (node, client)
}

/// What `vltava serve` prints after `schema registry: `.
fn printed(node: &Node) -> String {
    let line = || Some(node.read("out").split_once("schema registry: ")?.1.split_once('\n')?.0.to_owned());
    wait("the registry's line", || line().is_some());
    line().expect("it was printed")
}

#[track_caller]
fn refuse_start(settings: &[&str], reason: &str) {
    let node = Node::new();
    node.write("server.properties", &[super::node::BASE, &settings.concat()].concat());
    node.refuse("timeout 60 vltava serve --config server.properties", reason);
}

/// Waits for an audit event with these fields.
#[track_caller]
fn expect_event(node: &Node, fields: &serde_json::Value) {
    let is_match = |line: &str| {
        let event: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
        fields.as_object().expect("an object").iter().all(|(name, value)| event[name] == *value)
    };
    wait(&fields.to_string(), || node.read("audit.json").lines().any(is_match));
}
