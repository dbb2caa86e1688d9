//! Signing in to the console of a secured cluster.

use super::browser::Browser;
use super::{HTTP, printed_url, start};
use crate::security::node::{AS_ROOT, AUTHORIZER, MTLS, Node, PLAIN, STORES, free_address, wait};
use serde_json::json;

#[test]
fn a_request_needs_the_cookie_and_the_token_of_one_session() {
    let (node, browser) = start(&[PLAIN, AUTHORIZER]);
    browser.get("session").is(200, r#""signed_in":false"#);
    for path in ["overview", "charts", "topics", "records?topic=t", "jobs"] {
        browser.get(path).is(401, "not signed in");
    }
    assert_eq!(browser.post("sign-in", json!({ "user": "root", "password": "wrong" })).status, 401);
    let head = browser.post("sign-in", json!({ "user": "root", "password": "root" })).head;
    assert!(head.contains("; HttpOnly; SameSite=Strict"), "{head}");
    let (root, alice) = (browser.sign_in("root", "root"), browser.sign_in("alice", "alice"));
    root.get("topics").is(200, "total");
    let (_, other_token) = alice.headers.last().expect("the token");
    for partial in
        [root.with("cookie", ""), root.with("x-console-token", ""), root.with("x-console-token", other_token)]
    {
        partial.get("topics").is(401, "not signed in");
    }
    root.post("sign-out", json!({})).is(200, r#""signed_in":false"#);
    root.get("topics").is(401, "not signed in");
    alice.get("topics").is(200, "total");
    assert!(node.read("log").contains("console sign-in of alice from 127.0.0.1"));
}

#[test]
fn acls_and_the_audit_log_apply_to_the_signed_in_user() {
    let (node, browser) = start(&[PLAIN, AUTHORIZER, "vltava.audit.log=audit.jsonl\n"]);
    node.run(&format!("vltava topic create secret {AS_ROOT}; echo classified | vltava produce secret {AS_ROOT}"));
    let alice = browser.sign_in("alice", "alice");
    assert_eq!(alice.get("topics").json()["total"], 0);
    for path in
        ["records?topic=secret", "records/tail?topic=secret", "record?topic=secret&partition=0&offset=0", "acls"]
    {
        assert_eq!(alice.get(path).status, 403, "{path}");
    }
    assert_eq!(alice.post("topic/delete", json!({ "topic": "secret", "confirm": "secret" })).status, 403);
    assert_eq!(alice.post("topic/create", json!({ "topic": "own" })).status, 403);
    let overview = alice.get("overview").json();
    assert_eq!((&overview["quorum"], &overview["brokers"][0]["disks"]), (&json!(null), &json!([])));
    assert_eq!(alice.get("charts").json()["local"], json!(null));
    wait("the audit log", || {
        node.read("audit.jsonl").lines().any(|line| line.contains("User:alice") && line.contains("CreateTopics"))
    });
    node.run(&format!("vltava acl allow alice --consume secret {AS_ROOT}"));
    wait("the ACL", || alice.get("records?topic=secret").body.contains("classified"));
}

#[test]
fn a_password_is_taken_literally_and_guesses_are_limited() {
    let (node, browser) = start(&[PLAIN]);
    node.write("password.properties", "root=root\n");
    let placeholder = format!("${{file:{}/password.properties:root}}", node.directory.display());
    let attempt = |password: &str| browser.post("sign-in", json!({ "user": "root", "password": password })).status;
    assert_eq!([attempt(&placeholder), attempt(" root "), attempt("root\0")], [401, 401, 400]);
    assert_eq!(Vec::from_iter((0..8).map(|_| attempt("guess"))), [401, 401, 401, 401, 401, 401, 401, 429]);
    assert_eq!(attempt("root"), 429);
}

#[test]
fn expiry_ends_the_session_and_its_tail() {
    let (node, browser) = start(&[PLAIN, "vltava.console.session.ms=4000\n"]);
    node.run(&format!("vltava topic create rivers {AS_ROOT}"));
    let root = browser.sign_in("root", "root");
    let events = root.get("records/tail?topic=rivers").events();
    assert_eq!(events.last().map(|event| &event["status"]), Some(&json!(401)), "{events:?}");
    root.get("topics").is(401, "expired");
}

#[test]
fn an_open_listener_does_not_bypass_sign_in_unless_it_is_chosen() {
    let listeners = || {
        format!(
            "listeners=SASL_PLAINTEXT://ADDRESS,PLAINTEXT://{}\nsecurity.inter.broker.protocol=PLAINTEXT\n",
            free_address()
        )
    };
    let (_node, browser) = start(&[PLAIN, &listeners()]);
    browser.get("topics").is(401, "not signed in");
    browser.with("x-forwarded-for", "192.0.2.7").get("/").is(403, "does not use HTTPS");
    let (_node, browser) = start(&[PLAIN, &listeners(), "vltava.console.listener.name=plaintext\n"]);
    browser.get("topics").is(200, "total");
}

#[test]
fn the_console_of_vltava_secure_connects_with_tls_and_scram() {
    let mut node = Node::new();
    node.write("plain.properties", &format!("listeners=PLAINTEXT://ADDRESS\nlog.dirs=data\n{HTTP}"));
    node.run("vltava secure --config plain.properties --to secured");
    node.serve("vltava serve --config secured/server.properties");
    let client =
        vltava_client::read_properties(node.directory.join("secured/client.properties")).expect("it was written");
    let jaas = &client.iter().find(|(name, _)| name == "sasl.jaas.config").expect("credentials").1;
    let [user, password] = [1, 3].map(|index| jaas.split('"').nth(index).expect("a quoted value"));
    let browser = Browser::at(&printed_url(&node));
    browser.get("overview").is(401, "not signed in");
    assert_eq!(browser.sign_in(user, password).get("overview").json()["brokers"][0]["state"], "alive");
}

#[test]
fn the_console_never_uses_the_brokers_certificate() {
    let (mut node, address) = (Node::new(), free_address());
    node.certificates("first");
    node.start(&[MTLS, STORES, &format!("vltava.http.listen={address}\n")]);
    Browser::at(&format!("http://{address}/")).get("topics").is(503, "client certificates");
    wait("the explanation", || {
        node.read("out").contains("no web console: listener SSL authenticates with client certificates")
    });
}
