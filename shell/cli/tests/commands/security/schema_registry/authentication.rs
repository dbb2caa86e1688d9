//! The registry has the TLS and the users of a listener.

use super::client::Client;
use super::{AUDIT, PLAINTEXT, expect_event, printed, refuse_start, start};
use crate::security::node::{AS_ROOT, AUTHORIZER, BASE, MTLS, Node, PLAIN, STORES, free_address, wait};
use crate::security::token::{key_set, token};
use serde_json::json;
use std::net::Ipv4Addr;

const AS_ADMIN: &str = "--command-config secure/client.properties";

#[test]
fn a_secured_cluster_uses_its_certificates_users_and_acls() {
    let (mut first, mut second) = (Node::new(), Node::new());
    let common = format!("{BASE}{PLAINTEXT}{AUDIT}controller.quorum.voters=1@{}\n", first.address);
    first.write("server.properties", &common);
    second.write("server.properties", &format!("{common}node.id=2\nprocess.roles=broker\n"));
    first.run("vltava secure --config server.properties");
    second.run(&format!("vltava secure --config server.properties --like '{}/secure'", first.directory.display()));
    first.serve("vltava serve --config secure/server.properties");
    second.serve("vltava serve --config secure/server.properties");
    assert!(printed(&first).starts_with("https://127.0.0.1:"));
    let set_password =
        |password: &str| first.run(&format!("echo {password} | vltava user add alice --password-file - {AS_ADMIN}"));
    set_password("one");
    first.run(&format!("vltava acl allow alice --produce orders {AS_ADMIN}"));

    let [one, two] = [&first, &second].map(|node| Client::of(node).with_tls(&first.read("secure/authority.pem"), None));
    let anonymous = one.get("/subjects");
    anonymous.is_error(401, 401);
    assert!(anonymous.head.contains("www-authenticate: Basic "), "{}", anonymous.head);
    assert!(Client::of(&first).connect().send("GET /subjects", "").is_err());
    let alice = one.as_user("alice", "one");
    let id = alice.register("orders-value", "int").ok()["id"].clone();
    alice.register("payroll-value", "int").is_error(403, 40301);
    wait("the second broker", || two.as_user("alice", "one").register("orders-key", "long").status == 200);
    assert_eq!(two.as_user("alice", "one").get("/subjects/orders-value/versions/1").ok()["id"], id);
    expect_event(
        &first,
        &json!({ "event": "login", "principal": "User:alice", "mechanism": "SCRAM-SHA-512", "allowed": true }),
    );

    one.as_user("alice", "two").get("/subjects").is_error(401, 401);
    set_password("two");
    wait("the change", || alice.get("/subjects").status == 401);
    one.as_user("alice", "two").get("/subjects").ok();
    first.run(&format!("vltava user remove alice {AS_ADMIN}"));
    wait("the removal", || one.as_user("alice", "two").get("/subjects").status == 401);
}

#[test]
fn a_cluster_that_is_being_secured_still_serves_clients_without_tls() {
    let mut node = Node::new();
    node.write("server.properties", &format!("{BASE}{PLAINTEXT}vltava.schema.registry.listener.name=PLAINTEXT\n"));
    node.run(
        "vltava secure --config server.properties --to final; vltava serve --config final/server.properties --dry-run",
    );
    node.run("vltava secure --config server.properties --gradually");
    node.serve("vltava serve --config secure/server.properties");
    let client = Client::of(&node);
    client.register("a", "int").ok();
    client.with_tls(&node.read("secure/authority.pem"), None).get("/subjects").is_error(401, 401);
}

#[test]
fn a_node_that_is_being_secured_reaches_the_topic_on_one_that_is_not() {
    let (mut first, mut second) = (Node::new(), Node::new());
    let common = format!("{BASE}{PLAINTEXT}controller.quorum.voters=1@{}\n", first.address);
    first.write("server.properties", &common);
    second.write("server.properties", &format!("{common}node.id=2\nprocess.roles=broker\n"));
    first.serve("vltava serve --config server.properties");
    Client::of(&first).register("a", "int").ok();
    second.serve("vltava serve --config server.properties");
    second.run("vltava secure --config server.properties --gradually");
    second.serve("vltava serve --config secure/server.properties");
    wait("the second broker", || Client::of(&second).register("b", "long").status == 200);
    assert_eq!(Client::of(&first).get("/subjects").ok(), json!(["a", "b"]));
}

#[test]
fn guesses_are_limited_and_audited_and_a_dynamic_password_takes_effect() {
    let (node, client) = start(&[PLAIN, AUDIT]);
    let guesser = client.connecting_from(Ipv4Addr::new(127, 0, 0, 2));
    for guess in (0..10).chain(0..10) {
        guesser.as_user("alice", &guess.to_string()).get("/subjects").is_error(401, 401);
    }
    guesser.as_user("alice", "alice").get("/subjects").is_error(429, 42901);
    expect_event(&node, &json!({ "event": "login", "principal": "User:alice", "host": "127.0.0.2", "allowed": false }));
    client.as_user("nobody", "alice").get("/subjects").is_error(401, 401);
    client.with("authorization", "Bearer alice").get("/subjects").is_error(401, 401);
    client.as_user("alice", "alice").register("a", "int").ok();

    let users = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="root" password="root" user_root="root" user_alice="new";"#;
    node.run(&format!(
        "vltava config alter --broker 1 'listener.name.sasl_plaintext.plain.sasl.jaas.config={users}' {AS_ROOT}"
    ));
    wait("the new password", || client.as_user("alice", "new").get("/subjects").status == 200);
    client.as_user("alice", "alice").get("/subjects").is_error(401, 401);
}

#[test]
fn an_open_listener_does_not_bypass_authentication_unless_it_is_chosen() {
    let listeners = format!(
        "listeners=PLAINTEXT://ADDRESS,SASL_PLAINTEXT://{}\nsecurity.inter.broker.protocol=PLAINTEXT\n",
        free_address()
    );
    let (mut node, client) = start(&[PLAIN, &listeners]);
    client.get("/subjects").is_error(401, 401);
    client.as_user("alice", "alice").register("a", "int").ok();
    node.start(&[PLAIN, &listeners, "vltava.schema.registry.listener.name=plaintext\n"]);
    assert_eq!(client.get("/subjects").ok(), json!(["a"]));
    refuse_start(&[PLAINTEXT, "vltava.schema.registry.listener.name=other\n"], "is not one of this broker's listeners");
}

#[test]
fn passwords_without_tls_beyond_loopback_need_the_opt_in() {
    let exposed = "vltava.schema.registry.listen=0.0.0.0:0\n";
    refuse_start(&[PLAIN, exposed], "would receive passwords without encryption");
    let node = Node::new();
    node.write("server.properties", &[BASE, PLAIN, exposed, "vltava.schema.registry.allow.insecure=true\n"].concat());
    node.run("vltava serve --config server.properties --dry-run");
}

#[test]
fn a_bearer_token_is_validated_as_on_the_listener() {
    let (provider, key) = (Node::new(), rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"));
    provider.write("keys.json", &key_set(&key));
    let oauth = format!(
        "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file://{}/keys.json\n\
         listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;\n\
         sasl.oauthbearer.expected.issuer=provider\nsasl.oauthbearer.expected.audience=kafka\n",
        provider.directory.display()
    );
    let (node, client) = start(&[PLAIN, AUTHORIZER, AUDIT, &oauth]);
    let register = |user: &str, audience: &str, expiry: u64| {
        let claims = json!({ "sub": user, "iss": "provider", "aud": audience, "iat": 0, "exp": expiry });
        client.with("authorization", &format!("Bearer {}", token(&key, &claims))).register("a", "int")
    };
    register("root", "kafka", 1 << 33).ok();
    register("bob", "kafka", 1 << 33).is_error(403, 40301);
    register("root", "other", 1 << 33).is_error(401, 401);
    register("root", "kafka", 1).is_error(401, 401);
    expect_event(
        &node,
        &json!({ "event": "login", "principal": "User:bob", "mechanism": "OAUTHBEARER", "allowed": true }),
    );
}

#[test]
fn a_client_certificate_is_mapped_to_its_principal() {
    let mut node = Node::new();
    let as_node = node.certificates("first");
    node.certificates("foreign");
    node.run("vltava secure --config plain.properties --like first --host alice --to alice");
    let mapping = "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/\nsuper.users=User:first\n";
    node.start(&[MTLS, STORES, AUTHORIZER, AUDIT, mapping]);
    node.run(&format!("vltava acl allow alice --write-schemas a {as_node}"));
    let with = |identity: Option<&str>| {
        let identity = identity.map(|name| node.read(&format!("{name}/broker.pem")));
        Client::of(&node).with_tls(&node.read("first/authority.pem"), identity.as_deref())
    };
    with(Some("alice")).register("a", "int").ok();
    with(Some("alice")).register("b", "int").is_error(403, 40301);
    for identity in [None, Some("foreign")] {
        assert!(with(identity).connect().send("GET /subjects", "").is_err(), "{identity:?}");
    }
    for (principal, allowed) in [("User:alice", true), ("", false)] {
        let login = json!({ "client": "vltava-schema-registry", "mechanism": "SSL", "principal": principal, "allowed": allowed });
        expect_event(&node, &login);
    }
}
