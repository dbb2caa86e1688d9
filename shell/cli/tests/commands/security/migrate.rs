//! `vltava migrate` for a principal that may not see everything.

use super::node::{AS_ROOT, AUTHORIZER, Node, PLAIN};

#[test]
fn missing_acls_make_the_check_inconclusive() {
    let node = Node::started(&[PLAIN, AUTHORIZER]);
    let check = format!("vltava migrate check {} || echo exit $?", AS_ROOT.replace("root", "alice"));
    let expect = |wanted: &str, is_complete: bool| {
        let output = node.run(&check);
        assert!(output.contains(wanted) && output.contains("exit 5") != is_complete, "expected `{wanted}`: {output}");
    };
    let allow = |what: &str| {
        node.run(&format!("vltava kafka-acls --add --allow-principal User:alice {what} --command-config root"))
    };
    node.write("root", &AS_ROOT.replace("-X ", "").replace(' ', "\n"));
    node.run(&format!("vltava topic create payroll {AS_ROOT}"));
    node.run(&format!("echo 1 | vltava produce payroll {AS_ROOT}"));
    expect("UNKNOWN  node 1: cannot read the settings", false);
    allow("--operation Describe --operation DescribeConfigs --cluster");
    expect("UNKNOWN  cannot describe topics payroll", false);
    allow("--operation Describe --topic '*'");
    expect("UNKNOWN  cannot read the settings of topics payroll", false);
    allow("--operation DescribeConfigs --topic '*'");
    expect("result: ready", true);
}
