//! The console refuses remote users to whom a host-specific ACL applies.

use super::browser::Browser;
use super::standalone::console;
use super::{PLAINTEXT, start};
use crate::security::node::{AS_ROOT, AUTHORIZER, BASE, Node, PLAIN, free_address, wait};
use crate::security::token::{key_set, token};
use rcgen::KeyPair;
use serde_json::{Value, json};
use std::io::Read;
use std::net::{TcpListener, TcpStream};

const INSECURE: &str = "vltava.console.allow.insecure=true\n";
const REFUSED: &str = "because a host-specific ACL applies to you";

fn remote(browser: &Browser) -> Browser {
    browser.with("x-forwarded-for", "192.0.2.7")
}

/// A broker on which alice may read `orders`, and a local browser.
fn start_with_orders(settings: &str) -> (Node, Browser) {
    let (node, browser) = start(&[PLAIN, AUTHORIZER, INSECURE, settings]);
    node.run(&format!(
        "vltava topic create orders --partitions 1 {AS_ROOT}; vltava acl allow alice --consume orders {AS_ROOT}"
    ));
    (node, browser)
}

fn acl(principal: &str, permission: &str, host: &str) -> Value {
    json!({
        "principal": principal, "permission": permission, "host": host,
        "operation": "READ", "resource_type": "TOPIC", "resource_name": "payroll",
    })
}

/// Returns once the broker has applied it.
fn create(root: &Browser, acl: &Value) {
    root.post("acl/create", acl.clone()).json();
    wait("the ACL", || root.get("acls?search=payroll").json()["total"] == 1);
}

fn delete(root: &Browser, acl: &Value) {
    let mut acl = acl.clone();
    acl["confirm"] = acl["principal"].clone();
    root.post("acl/delete", acl).json();
    wait("the ACL's deletion", || root.get("acls?search=payroll").json()["total"] == 0);
}

#[test]
fn an_acl_counts_if_it_has_a_host_and_names_the_user_or_everybody() {
    let (_node, local) = start_with_orders("");
    let (root, alice) = (remote(&local).sign_in("root", "root"), remote(&local).sign_in("alice", "alice"));
    alice.get("acls").is(403, "listing ACLs");
    for (principal, permission, host, is_refused) in [
        ("User:alice", "ALLOW", "127.0.0.1", true),
        ("User:alice", "DENY", "192.0.2.7", true),
        ("User:alice", "DENY", "2001:db8:0:0:0:0:0:7", true),
        ("User:*", "ALLOW", "127.0.0.1", true),
        ("User:*", "DENY", "192.0.2.7", true),
        ("User:alice", "DENY", "*", false),
        ("User:bob", "DENY", "192.0.2.7", false),
        ("User:root", "DENY", "192.0.2.7", false),
    ] {
        let acl = acl(principal, permission, host);
        create(&root, &acl);
        let response = alice.get("topics");
        assert_eq!(
            (response.status, response.body.contains(REFUSED)),
            (if is_refused { 403 } else { 200 }, is_refused),
            "{acl}"
        );
        assert!(!response.body.contains("payroll") && !response.body.contains(host), "{}", response.body);
        alice.with("x-forwarded-for", "").get("topics").is(200, "orders");
        delete(&root, &acl);
        alice.get("topics").is(200, "orders");
    }
}

#[test]
fn sign_in_and_every_call_are_refused_from_any_remote_location() {
    let (node, local) = start_with_orders("vltava.console.hosts=console.example\n");
    create(&local.sign_in("root", "root"), &acl("User:alice", "ALLOW", "127.0.0.1"));
    let alice = local.sign_in("alice", "alice");
    let port = local.address.rsplit_once(':').expect("a port").1;
    let mut locations = vec![
        remote(&alice),
        alice.with("x-forwarded-for", "127.0.0.1"),
        alice.with("forwarded", "for=192.0.2.7"),
        alice.with("host", &format!("console.example:{port}")),
    ];
    // Only Linux has this loopback address by default.
    locations.extend(cfg!(target_os = "linux").then(|| alice.connecting_from([127, 0, 0, 2].into())));
    for browser in &locations {
        browser.get("topics").is(403, REFUSED);
        let response = browser.post("sign-in", json!({ "user": "alice", "password": "alice" }));
        response.is(403, REFUSED);
        assert!(!response.head.contains("set-cookie"), "{}", response.head);
    }
    assert!(node.read("log").contains(REFUSED));

    let alice = remote(&alice);
    let rows = include_str!("../../../../../console/API.md").lines();
    let calls = rows.filter_map(|line| line.strip_prefix("| `")?.split('`').next()?.split_once(' '));
    let calls = Vec::from_iter(calls.filter(|(_, path)| *path != "session" && !path.starts_with("sign-")));
    assert!(calls.len() > 35, "{calls:?}");
    calls.iter().for_each(|(method, path)| alice.send(method, path, "{}").is(403, REFUSED));
    // Only an authenticated user learns that there is such an ACL.
    assert_eq!(alice.post("sign-in", json!({ "user": "alice", "password": "wrong" })).status, 401);
    alice.post("sign-out", json!({})).is(200, r#""signed_in":false"#);
}

#[test]
fn a_new_acl_ends_a_tail_and_stops_a_job() {
    let (node, local) = start_with_orders("");
    let source = [("group", "workers"), ("topic", "orders"), ("partition", "0"), ("offset", "0")];
    let headers = source.map(|(name, value)| json!({ "name": format!("__dlq.errors.{name}"), "value": value }));
    node.write("letters.jsonl", &format!("{}\n", json!({ "value": "x".repeat(200), "headers": headers })).repeat(2000));
    node.run(&format!(
        "vltava topic create dlq.jobs --partitions 1 --config errors.deadletterqueue.group.enable=true {AS_ROOT}
         vltava config alter --group workers errors.deadletterqueue.topic.name=dlq.jobs {AS_ROOT}
         vltava produce dlq.jobs --from-json {AS_ROOT} < letters.jsonl
         vltava acl allow alice --everything {AS_ROOT}"
    ));
    let (root, alice) = (local.sign_in("root", "root"), local.sign_in("alice", "alice"));
    // The quota makes the job last for minutes.
    root.post("quota/set", json!({ "entity": { "user": "alice" }, "limits": { "producer_byte_rate": 2000 } })).json();
    remote(&alice).post("group/redrive", json!({ "group": "workers", "confirm": "workers" })).is(200, "running");
    let (response, mut tail) = remote(&alice).open("GET", "records/tail?topic=orders", "");
    assert_eq!(response.status, 200);

    create(&root, &acl("User:alice", "DENY", "192.0.2.7"));
    let mut events = String::new();
    tail.read_to_string(&mut events).expect("the stream ends");
    let last = events.lines().last().unwrap_or_default();
    assert!(last.contains(r#""status":403"#) && last.contains(REFUSED), "{last}");
    wait("the job's end", || alice.get("jobs").json()["jobs"][0]["state"] != "running");
    let job = &alice.get("jobs").json()["jobs"][0];
    assert!(job["state"] == "stopped" && job["warnings"].to_string().contains(REFUSED), "{job}");
}

#[test]
fn without_sign_in_the_principal_is_anonymous() {
    let listeners = format!("listeners=SASL_PLAINTEXT://ADDRESS,PLAINTEXT://{}\n", free_address());
    let (node, local) = start_with_orders(&(listeners + "vltava.console.listener.name=PLAINTEXT\n"));
    node.run(&format!("vltava acl deny alice --consume orders --host 192.0.2.7 {AS_ROOT}"));
    remote(&local).get("topics").is(200, "total");
    node.run(&format!("vltava acl allow ANONYMOUS --consume orders --host 127.0.0.1 {AS_ROOT}"));
    wait("the ACL", || local.get("topics").body.contains("orders"));
    remote(&local).get("topics").is(403, REFUSED);
}

#[test]
fn the_principal_of_a_token_is_its_configured_claim() {
    let (provider, key) = (Node::new(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"));
    provider.write("keys.json", &key_set(&key));
    let (_node, local) = start_with_orders(&format!(
        "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file://{}/keys.json\n\
         listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;\n\
         sasl.oauthbearer.expected.issuer=provider\nsasl.oauthbearer.expected.audience=kafka\n\
         sasl.oauthbearer.sub.claim.name=login\n",
        provider.directory.display()
    ));
    create(&local.sign_in("root", "root"), &acl("User:alice", "DENY", "192.0.2.7"));
    let sign_in = |login: &str, subject: &str| {
        let claims =
            json!({ "login": login, "sub": subject, "iss": "provider", "aud": "kafka", "iat": 0, "exp": 1_u64 << 33 });
        remote(&local).post("sign-in", json!({ "mechanism": "OAUTHBEARER", "password": token(&key, &claims) }))
    };
    sign_in("alice", "root").is(403, REFUSED);
    sign_in("bob", "alice").is(200, "token");
}

#[test]
fn a_broker_without_metadata_refuses_remote_users() {
    let controller = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (mut node, http) = (Node::new(), free_address());
    let quorum = format!(
        "process.roles=broker\nnode.id=2\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{}\n\
         vltava.http.listen={http}\n",
        controller.local_addr().expect("it is bound")
    );
    node.write("server.properties", &[BASE, PLAINTEXT, AUTHORIZER, INSECURE, &quorum].concat());
    node.run(
        "mkdir data; printf 'version=1\\nnode.id=2\\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\\n' > data/meta.properties",
    );
    node.spawn("vltava serve --config server.properties");
    wait("the HTTP port", || TcpStream::connect(&http).is_ok());
    remote(&Browser::at(&format!("http://{http}/"))).get("topics").is(503, "cannot check for host-specific ACLs");
}

#[test]
fn the_standalone_console_serves_remote_users_only_if_it_sees_no_host_specific_acl() {
    let broker = Node::started(&[PLAIN, AUTHORIZER]);
    let options = "--allow-insecure -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN";
    let (_console, url) = console(&broker, options);
    let local = Browser::at(&url);
    remote(&local.sign_in("alice", "alice")).get("topics").is(403, "without DESCRIBE on the cluster");
    let root = local.sign_in("root", "root");
    remote(&root).get("topics").is(200, "total");
    create(&root, &acl("User:bob", "DENY", "192.0.2.7"));
    wait("the refusal", || remote(&root).get("topics").body.contains("the cluster has a host-specific ACL"));

    let broker = Node::started(&[PLAIN]);
    let (_console, url) = console(&broker, options);
    remote(&Browser::at(&url)).sign_in("alice", "alice").get("topics").is(200, "total");
}

#[test]
fn a_trusted_proxy_gives_the_address_for_acls_and_the_audit_log() {
    let (node, proxy) = start_with_orders("vltava.console.proxies=127.0.0.1\nvltava.audit.log=audit.json\n");
    let (root, alice) = (proxy.sign_in("root", "root"), proxy.sign_in("alice", "alice"));
    let statuses = || {
        ["192.0.2.7", "192.0.2.7, 192.0.2.8", ""].map(|from| alice.with("x-forwarded-for", from).get("topics").status)
    };
    for (permission, expected) in [("DENY", [403, 200, 403]), ("ALLOW", [200, 403, 403])] {
        let acl = acl("User:alice", permission, "192.0.2.7");
        create(&root, &acl);
        assert_eq!(statuses(), expected);
        delete(&root, &acl);
    }
    assert_eq!(remote(&alice).post("topic/empty", json!({ "topic": "orders", "confirm": "orders" })).status, 403);
    let event = r#""host":"192.0.2.7","name":"orders","principal":"User:alice","request":"topic/empty","status":403"#;
    wait("the event", || node.read("audit.json").contains(event));
    remote(&alice).get("acls").is(403, "listing ACLs");
    wait("the denial", || node.read("audit.json").contains(r#""request":"acls","status":403"#));
    node.run(&format!("vltava topic create payroll {AS_ROOT}; echo a | vltava produce payroll {AS_ROOT}"));
    let mut describe = acl("User:alice", "ALLOW", "*");
    describe["operation"] = "DESCRIBE".into();
    create(&root, &describe);
    assert!(remote(&alice).get("records?topic=payroll").body.contains(r#""status":403"#));
    wait("the stream's denial", || node.read("audit.json").contains(r#""request":"records","status":403"#));
}

#[test]
fn a_proxy_that_does_not_give_the_address_is_not_believed() {
    let (_node, local) = start_with_orders("");
    let (root, alice) = (local.sign_in("root", "root"), local.sign_in("alice", "alice"));
    create(&root, &acl("User:alice", "DENY", "192.0.2.7"));
    assert_eq!(alice.get("topics").status, 200);
    alice.using_http_1_0().get("topics").is(403, REFUSED);

    let (_node, proxy) = start_with_orders("vltava.console.proxies=127.0.0.1\n");
    let (root, alice) = (proxy.sign_in("root", "root"), proxy.sign_in("alice", "alice"));
    create(&root, &acl("User:alice", "DENY", "192.0.2.7"));
    let alice = alice.with("x-forwarded-for", "192.0.2.8");
    assert_eq!(["192.0.2.8", "192.0.2.7"].map(|real| alice.with("x-real-ip", real).get("topics").status), [200, 403]);
}
