//! `vltava top`, and the clients that `vltava doctor` names.

use super::connection::Connection;
use super::node::{AS_ROOT, AUTHORIZER, Node, PLAIN, wait};
use serde_json::Value;
use wire::Body;

fn send(connection: &mut Connection, client_id: &str, version: i16, request: &dyn Body) {
    connection.exchange(&wire::encode_request(1, Some(&client_id.into()), version, request));
}

fn json(node: &Node, command: &str) -> Value {
    // `doctor` fails if it finds a problem.
    let output = node.run(&format!("vltava {command} --json 2>/dev/null || true"));
    serde_json::from_str(&output).unwrap_or_else(|error| panic!("{command}: {error}: {output}"))
}

#[test]
fn top_shows_a_client_whose_first_request_is_still_arriving() {
    let node = Node::started(&["listeners=PLAINTEXT://ADDRESS\n"]);
    let request = message!(InitProducerIdRequest { transactional_id: Some("x".repeat(30_000).into()) });
    let frame = wire::encode_request(1, Some(&"uplink".into()), 3, &request);
    let mut stream = std::net::TcpStream::connect(&node.address).expect("the broker is running");
    std::io::Write::write_all(&mut stream, &frame[..5_004]).expect("it is open");
    wait("the client's bytes", || {
        let top = json(&node, "top --long --by client");
        top["by_client"].as_array().into_iter().flatten().any(|row| row["name"] == "uplink" && row["bytes_in"] == 5_000)
    });
}

#[test]
fn a_denial_without_a_broker_message_shows_only_its_code() {
    let (node, as_alice) = (Node::started(&[PLAIN, AUTHORIZER]), AS_ROOT.replace("root", "alice"));
    node.refuse(&format!("vltava acl list {as_alice}"), "listing ACLs: CLUSTER_AUTHORIZATION_FAILED; check");
}

#[test]
fn top_names_clients_and_only_the_topics_that_the_caller_may_describe() {
    let node = Node::started(&[PLAIN, AUTHORIZER]);
    let as_alice = AS_ROOT.replace("root", "alice");
    node.refuse(&format!("vltava top {as_alice}"), "CLUSTER_AUTHORIZATION_FAILED");
    for (topic, bytes) in [("open", 1000), ("hidden", 90_000)] {
        node.run(&format!("vltava topic create {topic} {AS_ROOT}"));
        node.run(&format!(
            "printf %0{bytes}d 0 | vltava produce {topic} -X client.id=to-{topic} -X compression.type=none {AS_ROOT}"
        ));
    }
    let top = json(&node, &format!("top --long --limit 1 --broker 1 {AS_ROOT}"));
    let first = &top["by_client"][0];
    assert_eq!([&first["name"], &first["user"], &first["address"]], ["to-hidden", "root", "127.0.0.1"], "{top}");
    assert!(first["bytes_in"].as_u64() > Some(90_000) && first["producer_ids"] == 1, "{top}");
    assert_eq!([&top["by_client"][1]["kind"], &top["by_topic"][0]["name"]], ["other", "hidden"], "{top}");
    assert_eq!(top["by_topic"][0]["producer_ids"], 1, "{top}");
    node.refuse(&format!("vltava top --broker 7 {AS_ROOT}"), "broker 7 does not exist");

    node.write("root.properties", &AS_ROOT.replace(" -X ", "\n").replace("-X ", ""));
    node.run(
        "vltava kafka-acls --bootstrap-server ADDRESS --command-config root.properties --add --cluster --topic open \
         --allow-principal User:alice --operation Describe",
    );
    let topics = node.run(&format!("vltava top --long --by topic {as_alice}"));
    assert!(topics.contains("\nopen ") && topics.contains("\n(other) ") && !topics.contains("hidden"), "{topics}");

    // Only a principal with ClusterAction counts as a node.
    let mut alice = Connection::authenticated(&node, "alice");
    for client_id in ["a\nFORGED\x1b[2J", "(nodes)", "vltava-node-1"] {
        send(&mut alice, client_id, 0, &wire::ApiVersionsRequest::default());
    }
    let clients = node.run(&format!("vltava top --long --by client {AS_ROOT}"));
    let rows = [r"a\nFORGED\u001b[2J ", "\"(nodes)\" ", "vltava-node-1 "];
    assert!(rows.iter().all(|row| clients.contains(&format!("\n{row}"))), "{clients}");

    // A node sends its client id before it has authenticated.
    let produce = "printf %090000d 0 | vltava produce open -X compression.type=none -X client.id=vltava-node-9";
    node.run(&format!("{produce} {AS_ROOT}"));
    let clients = node.run(&format!("vltava top --long --by client {AS_ROOT}"));
    assert!(clients.contains("\n(nodes) "), "{clients}");
}

/// Repeats a client's behavior until `doctor` reports it, and runs the command that it prints.
fn contain(node: &Node, what: &str, mut misbehave: impl FnMut()) -> Value {
    let mut finding = Value::Null;
    wait(what, || {
        misbehave();
        let findings = json(node, "doctor")["findings"].as_array().cloned().expect("a list");
        finding = findings.into_iter().find(|it| it["what"].to_string().contains(what)).unwrap_or_default();
        !finding.is_null()
    });
    node.run(finding["fix"].as_str().and_then(|fix| fix.rsplit('`').nth(1)).expect("a command"));
    finding
}

#[test]
fn doctor_names_a_failing_client_and_its_command_throttles_it() {
    let (node, id) = (Node::started(&["listeners=PLAINTEXT://ADDRESS\nquota.window.num=1\n"]), "-it's $(one) client");
    let (mut connection, invalid) = (Connection::open(&node), message!(InitProducerIdRequest { producer_id: 1 }));
    let finding = contain(&node, "of its requests", || (0..400).for_each(|_| send(&mut connection, id, 3, &invalid)));
    assert_eq!(finding["about"], format!("client \"{id}\" at 127.0.0.1"));
    wait("throttling", || {
        (0..20).for_each(|_| send(&mut connection, id, 3, &invalid));
        let top = json(&node, "top --by client --sort throttled");
        top["by_client"][0]["name"] == id && top["by_client"][0]["throttle_ms"] != 0
    });
}

#[test]
fn doctor_finds_a_client_that_makes_up_its_ids_by_its_address() {
    let (node, mut number) = (Node::started(&["listeners=PLAINTEXT://ADDRESS\n"]), 0);
    let mut invoke = || {
        number += 1;
        send(
            &mut Connection::open(&node),
            &format!("function-{number}"),
            1,
            &message!(InitProducerIdRequest { transactional_id: None }),
        );
    };
    wait("producer id churn", || {
        (0..350).for_each(|_| invoke());
        json(&node, "doctor").to_string().contains("producer ids per second")
    });
    let finding = contain(&node, "connections per second", invoke);
    assert_eq!(finding["about"], "clients at 127.0.0.1");
    wait("a refused connection", || {
        Connection::open(&node).exchange(&super::connection::frame(0, &wire::ApiVersionsRequest::default())).is_none()
    });
}
