//! Runs the Rust client's tests against Apache Kafka: one node, three nodes, and a node with TLS and SASL. Also runs the
//! console and manifests against it.

mod manifests;

use crate::security_setup::{certificates, clients, free, settings, suite, write};
use conform_suite::client_suite;
use conform_suite::foreign;
use conform_suite::kafka::Kafka;

fn check(nodes: usize) {
    let kafka = Kafka::start(nodes, &[]);
    let status = client_suite().env("VLTAVA_CLIENT_BOOTSTRAP", &kafka.bootstrap).status();
    assert!(status.expect("the test starts").success(), "the client's suite fails against Apache Kafka");
}

#[test]
#[ignore = "needs third-party clients"]
fn the_clients_suite_passes_against_one_node() {
    check(1);
}

#[test]
#[ignore = "needs third-party clients"]
fn the_clients_suite_passes_against_three_nodes() {
    check(3);
}

#[test]
#[ignore = "needs Kafka, Node.js and Chromium"]
fn the_web_console_works_against_one_node() {
    let kafka = Kafka::start(1, &[]);
    let mut smoke_test = std::process::Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../console/run"));
    let status = smoke_test.arg(vltava_process::binary()).arg(&kafka.bootstrap).status();
    assert!(status.expect("the test starts").success(), "the console's smoke test fails against Apache Kafka");
}

#[test]
#[ignore = "needs third-party clients"]
fn the_clients_security_tests_pass() {
    foreign::install().expect("the clients can be installed");
    let directory = std::env::temp_dir().join(format!("vltava-kafka-{}-secured", std::process::id()));
    std::fs::create_dir_all(&directory).expect("the temporary directory is writable");
    let (plain, ports) = free();
    certificates(&directory);
    write(&directory, "server.settings", &settings(&directory, plain, &ports));
    clients(&directory, &ports);
    let bootstrap = format!("127.0.0.1:{}", plain[0]);
    let mut kafka = Kafka::without_nodes(directory.clone(), bootstrap);
    let users = ["256", "512"].map(|digest| format!("SCRAM-SHA-{digest}=[name=alice,password=alice-secret]"));
    kafka.launch(&directory.join("server.settings"), &["--add-scram", &users[0], "--add-scram", &users[1]]);
    kafka.wait();
    suite(&directory);
}
