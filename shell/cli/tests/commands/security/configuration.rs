//! Warnings about settings that do not take effect, and about files that expose secrets.

use super::node::{BASE, Node, free_address, wait};

const LISTENER: &str = "listeners=PLAINTEXT://ADDRESS\n";

fn doctor(node: &Node) -> String {
    node.attempt("vltava doctor").unwrap_or_else(|output| output)
}

#[track_caller]
fn check(node: &Node, reported: &[&str], absent: &[&str]) {
    for output in [node.read("log"), doctor(node)] {
        assert!(reported.iter().all(|text| output.contains(text)), "{output}");
        assert!(!absent.iter().any(|text| output.contains(text)), "{output}");
    }
}

#[test]
fn settings_without_effect_are_logged_and_reach_doctor() {
    let mut node = Node::started(&[LISTENER]);
    node.run("vltava config alter --broker default log.retention.ms=60000 log.cleaner.min.cleanable.ratio=0.5");
    node.run("vltava config alter --broker 1 listener.name.plaintext.max.connections=90");
    node.start(&[
        LISTENER,
        "min.insync.replicas=2\nlog.retention.hours=9\nlog.roll.hours=1\nlog.roll.ms=9000\nnum.io.threads=3\n",
        "num.partitions=2\nnum.partitions=3\nlog.cleaner.min.cleanable.ratio=0.50\nlistener.name.plaintext.max.connections=80\n",
    ]);
    let fix = "vltava config alter --broker default min.insync.replicas=2";
    let reported = [
        fix,
        "ignoring log.retention.hours=9",
        "ignoring log.roll.hours=1",
        "no effect: num.io.threads",
        "line 11: ignoring num.partitions",
        "delete --broker 1 listener.name.plaintext.max.connections",
    ];
    check(&node, &reported, &["ignoring log.cleaner", "ignoring log.roll.ms"]);
    node.run(fix);
    assert!(!doctor(&node).contains("ignoring min.insync.replicas"));
}

#[test]
fn voters_that_are_listed_after_a_start_alone_are_reported() {
    let mut node = Node::started(&[LISTENER]);
    node.start(&[LISTENER, &format!("node.id=1\ncontroller.quorum.voters=1@ADDRESS,2@{}\n", free_address())]);
    wait("the warning", || node.read("log").contains("lists 2 nodes"));
    check(&node, &["lists 2 nodes"], &[]);
}

#[test]
fn secrets_that_everyone_can_read_are_reported() {
    let mut node = Node::new();
    // The node's own directory may be below a private one.
    node.run("ln -s $(mktemp -d) etc; chmod 755 etc; mkdir -m 700 etc/private");
    node.run("echo key=hunter2 | tee etc/open etc/closed etc/private/inside; chmod 640 etc/closed");
    let secrets = "config.providers=file\nvltava.http.password=hunter2\nssl.key.password=${file:etc/open:key}\n\
                   ssl.keystore.password=${file:etc/closed:key}${file:etc/private/inside:key}\n";
    node.write("etc/node.properties", &[BASE, LISTENER, secrets].concat());
    node.serve("vltava serve --config etc/node.properties");
    node.run("rm -r $(readlink etc)");
    check(
        &node,
        &["etc/node.properties holds a password", "etc/open holds"],
        &["etc/closed", "etc/private", "hunter2"],
    );
}
