//! What reaches terminals and logs, and who can read the files.

use super::connection::{Connection, wait_for_groups};
use super::node::{AS_ROOT, AUTHORIZER, Node, PLAIN, wait};

const NAME: &str = "a\nFORGED\x1b[2J\r\u{9b}\u{202e}";

#[track_caller]
fn assert_escaped(source: &str, text: &str) {
    let is_raw = text.contains("\nFORGED") || text.contains(['\x1b', '\r', '\u{9b}', '\u{202e}']);
    assert!(text.contains("FORGED") && !is_raw, "{source}: {text:?}");
}

#[test]
fn control_characters_are_escaped_in_logs() {
    for format in ["vltava.log.format=text", "vltava.log.format=json"] {
        let node = Node::started(&[PLAIN, AUTHORIZER, "vltava.audit.log=audit.json\n", format]);
        Connection::open(&node).call(1, &wire::SaslHandshakeRequest { mechanism: NAME.into() });
        Connection::authenticated(&node, "alice")
            .call(0, &message!(DescribeGroupsRequest { groups: vec![NAME.into()] }));
        wait("the log", || {
            node.read("log").matches("FORGED").count() >= 2 && node.read("audit.json").contains("FORGED")
        });
        assert_escaped(format, &node.read("log"));
        assert_escaped("audit", &node.read("audit.json"));
    }
}

#[test]
fn control_characters_are_escaped_by_commands() {
    let node = Node::started(&[PLAIN, AUTHORIZER, "transaction.state.log.num.partitions=1\n"]);
    wait_for_groups(&node);
    let mut connection = Connection::authenticated(&node, "root");
    let protocols = vec![message!(join_group_request::JoinGroupRequestProtocol { name: NAME.into() })];
    let join = message!(JoinGroupRequest {
        group_id: NAME.into(),
        session_timeout_ms: 300_000,
        protocol_type: "consumer".into(),
        protocols
    });
    connection.exchange(&wire::encode_request(1, Some(&NAME.into()), 0, &join));
    wait("a producer id", || {
        connection.call(1, &message!(FindCoordinatorRequest { key: NAME.into(), key_type: 1 }));
        let request =
            message!(InitProducerIdRequest { transactional_id: Some(NAME.into()), transaction_timeout_ms: 1000 });
        connection.call(1, &request).error_code.is_ok()
    });
    node.write("root.properties", &AS_ROOT.replace(" -X ", "\n").replace("-X ", ""));
    let run = |command: &str| {
        let line = format!("vltava {command} --bootstrap-server ADDRESS --command-config root.properties");
        node.attempt(&line.replace("NAME", &format!("'{NAME}'"))).unwrap_or_else(|error| error)
    };
    run("acl allow NAME --group NAME");
    run("quota set --user NAME --produce 1000");
    for command in [
        "group list",
        "group list --json",
        "group describe NAME",
        "group describe NAME2",
        "transaction describe NAME",
        "acl list",
        "quota list",
        "kafka-consumer-groups --list",
        "kafka-consumer-groups --describe --all-groups --members",
        "kafka-consumer-groups --describe --all-groups --state",
        "kafka-transactions list",
        "kafka-acls --list",
        "kafka-configs --describe --entity-type users",
    ] {
        assert_escaped(command, &run(command));
    }
    let listed: serde_json::Value = serde_json::from_str(&run("group list --json")).expect("it is still JSON");
    assert_eq!(listed[0]["group"], NAME);
}

#[test]
fn files_with_secrets_are_private() {
    let settings = [PLAIN, "vltava.audit.log=audit.json\nmetadata.log.max.record.bytes.between.snapshots=1\n"];
    let mut node = Node::started(&settings);
    node.run(&format!("vltava topic create orders {AS_ROOT}"));
    let exposed = "find audit.json data/__cluster_metadata* -perm /077";
    wait("a snapshot", || node.attempt("ls data/__cluster_metadata-0/*.checkpoint").is_ok());
    node.kill();
    assert_eq!(node.run(exposed), "");
    let copies =
        ["data/.vltava_zookeeper_metadata.old", "data/bootstrap.checkpoint", "data/.vltava_bootstrap.properties"];
    node.run(&format!("touch {}; chmod -R go+rX audit.json data", copies.join(" ")));
    node.start(&settings);
    node.kill();
    assert_eq!((node.run(exposed).as_str(), copies.map(|name| node.mode(name))), ("", [0o600; 3]));
    // A log shipper's group keeps its access.
    node.run("chmod 640 audit.json");
    node.start(&settings);
    assert_eq!(node.mode("audit.json"), 0o640);
}
