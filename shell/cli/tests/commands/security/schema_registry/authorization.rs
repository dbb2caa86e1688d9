//! The registry follows the cluster's ACLs, and records changes and denials.

use super::client::Client;
use super::{AUDIT, PLAINTEXT, expect_event, start};
use crate::security::node::{AS_ROOT, AUTHORIZER, BASE, Node, PLAIN, free_address, wait};
use serde_json::json;
use std::net::{Ipv4Addr, TcpListener};
use vltava_process::is_listening;

const LEVEL: &str = r#"{"compatibility":"NONE"}"#;

#[test]
fn the_options_of_vltava_acl_grant_what_they_say() {
    let (node, client) = start(&[PLAIN, AUTHORIZER, AUDIT]);
    let [root, alice] = ["root", "alice"].map(|user| client.as_user(user, user));
    let subjects = ["hidden", "managed", "orders-value", "read.a", "rivers-key", "written"];
    subjects.iter().for_each(|subject| drop(root.register(subject, "int").ok()));
    node.run(&format!(
        "vltava acl allow alice --read-schemas 'read.*' --write-schemas written --manage-schemas managed --produce orders \
         --consume rivers {AS_ROOT}"
    ));
    assert_eq!(alice.get("/subjects").ok(), json!(subjects[1..]));
    let statuses = subjects.map(|subject| {
        let responses = [
            alice.get(&format!("/subjects/{subject}/versions")),
            alice.register(subject, "long"),
            alice.send(&format!("PUT /config/{subject}"), LEVEL),
            alice.send(&format!("DELETE /subjects/{subject}"), ""),
        ];
        responses.map(|response| response.status)
    });
    let (read, write) = ([200, 403, 403, 403], [200, 200, 403, 403]);
    assert_eq!(statuses, [[403; 4], [200; 4], write, read, read, write]);
    alice.get("/config").ok();
    alice.send("PUT /config", LEVEL).is_error(403, 40301);
    root.send("PUT /config", LEVEL).ok();

    node.run(&format!("vltava acl deny alice --write-schemas orders-value --host 127.0.0.2 {AS_ROOT}"));
    alice.register("orders-value", "long").ok();
    alice.connecting_from(Ipv4Addr::new(127, 0, 0, 2)).register("orders-value", "long").is_error(403, 40301);
    alice.connecting_from(Ipv4Addr::new(127, 0, 0, 2)).get("/subjects/orders-value/versions").ok();
    node.refuse(&format!("vltava acl deny alice --read-schemas :.:written {AS_ROOT}"), "without `:.:`");
    node.run(&format!("vltava acl remove alice --write-schemas written {AS_ROOT}"));
    alice.register("written", "long").is_error(403, 40301);
    for (host, status) in [("127.0.0.1", 200), ("127.0.0.2", 403)] {
        let event = json!({
            "event": "schema-registry", "principal": "User:alice", "host": host, "status": status, "operation": "WRITE",
            "request": "POST /subjects/orders-value/versions", "name": "orders-value",
        });
        expect_event(&node, &event);
    }
    // The storage is not open to the registry's users.
    node.refuse(&format!("echo a | vltava produce _schemas {}", AS_ROOT.replace("root", "alice")), "AUTHORIZATION");
}

#[test]
fn a_broker_without_metadata_refuses_instead_of_ignoring_acls() {
    let controller = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (mut node, address) = (Node::new(), free_address());
    let settings = format!(
        "process.roles=broker\nnode.id=2\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{}\n\
         allow.everyone.if.no.acl.found=true\nvltava.schema.registry.listen={address}\n",
        controller.local_addr().expect("it is bound")
    );
    node.write("server.properties", &[BASE, PLAINTEXT, AUTHORIZER, &settings].concat());
    node.run(
        "mkdir data; printf 'version=1\\nnode.id=2\\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\\n' > data/meta.properties",
    );
    node.spawn("vltava serve --config server.properties");
    wait("the registry's port", || is_listening(&address));
    let response = Client::at(&address).get("/subjects");
    response.is_error(503, 50301);
    assert!(response.body.to_string().contains("cannot check users and ACLs"), "{}", response.body);
}
