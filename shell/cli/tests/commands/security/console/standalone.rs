//! `vltava console`.

use super::browser::Browser;
use crate::security::node::{AS_ROOT, AUTHORIZER, Node, PLAIN, free_address};
use serde_json::json;

/// The console's process and its URL.
pub fn console(broker: &Node, options: &str) -> (Node, String) {
    let mut node = Node::new();
    node.spawn(&format!("vltava console --listen 127.0.0.1:0 --bootstrap {} {options}", broker.address));
    let url = super::printed_url(&node);
    (node, url)
}

#[test]
fn users_sign_in_unless_the_command_has_credentials() {
    let broker = Node::started(&[PLAIN, AUTHORIZER]);
    let (_console, url) = console(&broker, "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN --session 90s");
    let browser = Browser::at(&url);
    browser.get("acls").is(401, "not signed in");
    assert!(browser.post("sign-in", json!({ "user": "root", "password": "root" })).head.contains("Max-Age=90;"));
    assert_eq!(
        [("root", "root"), ("alice", "alice")]
            .map(|(user, password)| browser.sign_in(user, password).get("acls").status),
        [200, 403]
    );

    let (_console, url) = console(&broker, &format!("{AS_ROOT} --read-only --allow-insecure --host console.example"));
    let browser = Browser::at(&url).with("host", "console.example");
    browser.get("acls").is(401, "not signed in");
    browser.post("sign-in", json!({ "password": "root" })).is(401, "wrong access key");
    let browser = browser.sign_in("", url.split_once("key=").expect("a key").1);
    browser.get("acls").is(200, "total");
    browser.post("topic/create", json!({ "topic": "rivers" })).is(403, "read-only");
    browser.with("host", "other.example").get("/").is(403, "--host");
}

#[test]
fn it_does_not_start_without_a_cluster_or_with_invalid_options() {
    let node = Node::new();
    let command = format!("timeout 20 vltava console --bootstrap {} --listen", free_address());
    node.refuse(&format!("{command} 127.0.0.1:0"), "cannot connect to a broker");
    node.refuse(&format!("{command} 127.0.0.1:0 --session 0s"), "--session");
    node.refuse(&format!("{command} 127.0.0.1:0 -X security.protocol=SASL_SSL -X sasl.mechanism=OTHER"), "OTHER");
}

#[test]
fn a_restricted_profile_makes_it_read_only() {
    let broker = Node::started(&["listeners=PLAINTEXT://ADDRESS\n"]);
    for (access, options, status) in [("read-only", "", 403), ("confirm", "", 403), ("confirm", "--confirm p", 200)] {
        let mut node = Node::new();
        node.run(&format!("vltava profile create p -b {} --access {access}", broker.address));
        node.spawn(&format!("vltava console --listen 127.0.0.1:0 --profile p {options}"));
        let response = Browser::at(&super::printed_url(&node)).post("topic/create", json!({ "topic": "rivers" }));
        assert_eq!(response.status, status, "{access} {options}");
    }
}
