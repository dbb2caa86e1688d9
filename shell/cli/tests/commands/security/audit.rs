//! The content of the audit log.

use super::connection::Connection;
use super::node::{AS_ROOT, AUTHORIZER, MTLS, Node, PLAIN, STORES, free_address, wait};
use serde_json::{Value, json};

const AUDIT: &str = "vltava.audit.log=audit.json\n";

fn matches(actual: &Value, pattern: &Value) -> bool {
    match (actual, pattern) {
        (_, Value::Object(fields)) => fields.iter().all(|(name, field)| matches(&actual[name], field)),
        (Value::Array(items), Value::Array(wanted)) => {
            wanted.iter().all(|one| items.iter().any(|item| matches(item, one)))
        }
        _ => actual == pattern,
    }
}

#[track_caller]
fn expect(node: &Node, pattern: &Value) {
    let is_match = |line: &str| serde_json::from_str(line).is_ok_and(|event| matches(&event, pattern));
    wait(&pattern.to_string(), || node.read("audit.json").lines().any(is_match));
}

#[test]
fn changes_are_recorded_with_content_and_result_also_when_forwarded() {
    let mut controller = Node::new();
    let quorum = format!(
        "controller.listener.names=C\nlistener.security.protocol.map=C:SASL_PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT\n\
         sasl.mechanism.controller.protocol=PLAIN\ncontroller.quorum.voters=1@{}\n",
        controller.address
    );
    let listeners = format!("listeners=SASL_PLAINTEXT://{},C://ADDRESS\n", free_address());
    controller.start(&[PLAIN, AUTHORIZER, AUDIT, &quorum, &listeners]);
    let broker = Node::started(&[PLAIN, AUTHORIZER, AUDIT, &quorum, "node.id=2\nprocess.roles=broker\n"]);
    let acl = json!({ "principal": "User:bob", "resource": "TOPIC", "name": "orders", "operation": "WRITE", "permission": "ALLOW" });
    for (command, change, result) in [
        (
            "vltava acl allow bob --produce orders",
            acl.clone(),
            json!({ "request": "CreateAcls", "results": [{ "error": "NONE" }] }),
        ),
        ("vltava acl remove bob --produce orders", acl.clone(), json!({ "request": "DeleteAcls", "results": [acl] })),
        (
            "echo hunter2 | vltava user add bob --password-file -",
            json!({ "action": "SET", "user": "bob", "mechanism": "SCRAM-SHA-512" }),
            json!({ "results": [{ "name": "bob", "error": "NONE" }] }),
        ),
        (
            "! vltava user remove carol",
            json!({ "action": "DELETE", "user": "carol" }),
            json!({ "results": [{ "name": "carol", "error": "RESOURCE_NOT_FOUND" }] }),
        ),
        (
            "vltava quota set --user bob --produce 1000",
            json!({ "entity": "user=bob", "quotas": "producer_byte_rate=1000" }),
            json!({ "results": [{ "name": "user=bob", "error": "NONE" }] }),
        ),
    ] {
        broker.run(&format!("{command} {AS_ROOT}"));
        expect(
            &controller,
            &json!({ "principal": "User:root", "allowed": true, "dry_run": false, "changes": [change] }),
        );
        expect(&controller, &result);
    }
    let configs = [
        "ssl.key.password",
        "listener.name.c.ssl.key.password",
        "ssl.key.passwd",
        "listener.name.c.plain.sasl.jaas.config",
    ]
    .map(|name| message!(alter_configs_request::AlterableConfig { name: name.into(), value: Some("hunter2".into()) }));
    // The broker rejects the invalid defaults itself, and forwards the configs of another node.
    let parts = [(&broker, ""), (&controller, "1")];
    let resources = parts.map(|(_, name)| {
        message!(alter_configs_request::AlterConfigsResource {
            resource_type: 4,
            resource_name: name.into(),
            configs: configs.to_vec()
        })
    });
    Connection::authenticated(&broker, "root").call(2, &message!(AlterConfigsRequest { resources: resources.into() }));
    for (node, name) in parts {
        expect(node, &json!({ "client": "test", "changes": [{ "config": "ssl.key.password", "value": "[hidden]" }] }));
        expect(node, &json!({ "principal": "User:root", "request": "AlterConfigs", "results": [{ "name": name }] }));
        assert!(!node.read("audit.json").contains("hunter2"));
    }
}

#[test]
fn dry_runs_and_each_denied_change_are_recorded() {
    let node = Node::started(&[PLAIN, AUTHORIZER, AUDIT]);
    for user in ["alice", "root"] {
        let mut connection = Connection::authenticated(&node, user);
        for validate_only in [true, false] {
            let topic = message!(create_topics_request::CreatableTopic {
                name: "orders".into(),
                num_partitions: 2,
                replication_factor: 1
            });
            connection.call(7, &message!(CreateTopicsRequest { topics: vec![topic], validate_only }));
            expect(&node, &json!({ "name": "orders", "allowed": user == "root", "dry_run": validate_only }));
        }
    }
    let topics = Some(vec![message!(metadata_request::MetadataRequestTopic { name: Some("automatic".into()) })]);
    Connection::authenticated(&node, "root").call(1, &message!(MetadataRequest { topics }));
    expect(&node, &json!({ "name": "automatic", "operation": "CREATE" }));
}

#[test]
fn deleting_transactional_ids_is_authorized_and_recorded_for_each() {
    let node = Node::started(&[PLAIN, AUTHORIZER, AUDIT, "transaction.state.log.num.partitions=1\n"]);
    let mut root = Connection::authenticated(&node, "root");
    root.call(3, &message!(FindCoordinatorRequest { key: "job".into(), key_type: 1 }));
    for id in ["job-own", "job-seen", "job-hidden"] {
        let init = message!(InitProducerIdRequest { transactional_id: Some(id.into()), transaction_timeout_ms: 1000 });
        wait(id, || root.call(4, &init).error_code.is_ok());
    }
    let describe = message!(create_acls_request::AclCreation {
        resource_type: 5,
        resource_name: "job-seen".into(),
        resource_pattern_type: 3,
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 8,
        permission_type: 3
    });
    root.call(2, &message!(CreateAclsRequest { creations: vec![describe] }));
    node.run(&format!("vltava acl allow alice --transaction job-own {AS_ROOT}"));
    let delete = format!("vltava transaction delete --prefix job- --idle 0s {}", AS_ROOT.replace("root", "alice"));
    node.refuse(&format!("{delete} > output"), "not authorized for some ids");
    assert_eq!(
        node.read("output"),
        "deleted 1 transactional id: job-own\nskipped 1 transactional id (no Write permission): job-seen\n"
    );
    for (name, allowed) in [("job-own", true), ("job-seen", false)] {
        let changes = [json!({ "action": "DELETE", "idle_ms": 0 })];
        expect(&node, &json!({ "principal": "User:alice", "name": name, "allowed": allowed, "changes": changes }));
    }
    expect(&node, &json!({ "request": "DeleteTransactionalIds", "results": [{ "name": "job-own", "error": "NONE" }] }));
    node.run(&format!("vltava transaction describe job-seen job-hidden {AS_ROOT}"));
}

#[test]
fn a_listing_does_not_hide_a_denial() {
    let node = Node::started(&[PLAIN, AUTHORIZER, AUDIT]);
    node.run(&format!("vltava topic create orders {AS_ROOT}"));
    let mut connection = Connection::authenticated(&node, "alice");
    for topics in [None, Some(vec![message!(metadata_request::MetadataRequestTopic { name: Some("orders".into()) })])] {
        connection.call(1, &message!(MetadataRequest { topics }));
    }
    expect(&node, &json!({ "principal": "User:alice", "name": "orders", "allowed": false }));
}

#[test]
fn client_certificates_are_recorded() {
    let mut node = Node::new();
    let (trusted, untrusted) = (node.certificates("first"), node.certificates("second"));
    node.start(&[MTLS, STORES, AUDIT]);
    node.run(&format!("vltava topic list {trusted}"));
    expect(&node, &json!({ "event": "login", "mechanism": "SSL", "principal": "User:CN=first", "allowed": true }));
    node.refuse(&format!("vltava topic list --timeout 2 {untrusted}"), "");
    expect(&node, &json!({ "event": "login", "mechanism": "SSL", "host": "127.0.0.1", "allowed": false }));
}
