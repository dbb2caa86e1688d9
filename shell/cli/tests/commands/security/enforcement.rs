//! Dynamic listener settings, and the APIs that are only for nodes.

use super::connection::{Connection, frame};
use super::node::{MTLS, Node, PLAIN, STORES, wait};

#[test]
fn a_withdrawn_ca_stays_withdrawn_after_a_restart() {
    let mut node = Node::new();
    let (first, second) = (node.certificates("first"), node.certificates("second"));
    let internal = "listeners=SSL://ADDRESS,PLAINTEXT://127.0.0.1:0\nsecurity.inter.broker.protocol=PLAINTEXT\n";
    node.start(&[MTLS, STORES, internal]);
    let setting = "listener.name.ssl.ssl.truststore.location=second/authority.pem";
    node.write("first.properties", &first.replace(" -X ", "\n").replace("-X ", ""));
    node.run(&format!(
        "vltava kafka-configs --bootstrap-server ADDRESS --command-config first.properties \
         --entity-type brokers --entity-name 1 --alter --add-config {setting}"
    ));
    node.start(&[MTLS, STORES, internal]);
    wait("the new CA", || node.attempt(&format!("vltava topic list {second}")).is_ok());
    node.refuse(&format!("vltava topic list --timeout 2 {first}"), "");
}

#[test]
fn only_nodes_read_the_metadata_log_and_act_as_nodes() {
    let node = Node::started(&[PLAIN]);
    let partitions = vec![message!(fetch_request::FetchPartition { partition_max_bytes: 1 << 20 })];
    let topics = vec![message!(fetch_request::FetchTopic { topic: "__cluster_metadata".into(), partitions })];
    let requests = [
        frame(12, &message!(FetchRequest { topics })),
        frame(0, &message!(BrokerHeartbeatRequest { broker_id: 7 })),
        frame(0, &wire::EnvelopeRequest::default()),
    ];
    let served =
        |user| requests.each_ref().map(|request| Connection::authenticated(&node, user).exchange(request).is_some());
    assert_eq!((served("root"), served("alice")), ([true; 3], [false; 3]));
}
