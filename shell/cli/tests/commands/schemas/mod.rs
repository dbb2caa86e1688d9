//! `vltava schema`, and `produce` and `consume` with schemas. Unless a test names a registry, the commands find the node's.

mod records;
mod registries;
mod subjects;

use crate::security::node::Node;
use expect_test::Expect;
use vltava_process::REGISTRY_OFFSET;

const LISTENER: &str = "listeners=PLAINTEXT://ADDRESS\n";
const GAUGE: &str =
    r#"{"type":"record","name":"Gauge","fields":[{"name":"river","type":"string"},{"name":"cm","type":"int"}]}"#;

/// A node with the topic `gauges`, whose subject has the schema in `gauge.avsc` with id 1.
fn with_gauges() -> Node {
    let node = Node::started(&[LISTENER]);
    node.write("gauge.avsc", GAUGE);
    node.run("vltava topic create gauges; vltava schema register gauges-value gauge.avsc --timeout 60");
    node
}

/// `HOST:PORT` of the node's registry.
pub fn registry_address(node: &Node) -> String {
    let (host, port) = node.address.split_once(':').expect("HOST:PORT");
    format!("{host}:{}", port.parse::<u16>().expect("a port") + REGISTRY_OFFSET)
}

/// Runs one shell command per line, and compares output and exit codes. `read TOPIC` consumes a whole topic.
fn check(node: &Node, script: &str, expected: Expect) {
    let prelude = r#"exec 2>&1; set -o pipefail; read() { vltava consume "$@" --from-beginning --exit-at-end; }"#;
    let mask = r#"sed -E 's/"timestamp":[0-9]+/"timestamp":0/; s/\(os error [0-9]+\)/(os error)/; s/to resume, run: .*/to resume, run: .../'"#;
    let run =
        |line| format!("$ {line}\n{}", node.run(&format!("{prelude}; {{ {line} || echo exit $?; }} 2>&1 | {mask}")));
    let output: String = script.lines().map(str::trim).map(run).collect();
    expected.assert_eq(&output.replace(&registry_address(node), "REGISTRY"));
}
