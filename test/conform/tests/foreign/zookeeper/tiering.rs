//! Tiered storage and restore in a cluster whose metadata is in a real ZooKeeper.

use super::mistakes::{expect, serve_until, serve_with, wait_for};
use super::{ZooKeeper, say_until, stop};
use vltava_process::{Process, binary};

/// A running broker with the tiered topic `rivers`, whose one record is uploaded. Returns its configuration file and address too.
fn tiered_broker(zookeeper: &ZooKeeper) -> (Process, String, String) {
    let (file, address) = zookeeper.new_broker("one");
    let settings = "vltava.remote.storage.url=file://$PWD/bucket vltava.remote.upload.interval.ms=1000";
    zookeeper.shell(&format!("printf '%s\\n' {settings} >> '{file}'"));
    // `ZooKeeper::change` writes below /kafka.
    zookeeper.shell(&format!("sed -i 's,/rivers$,/kafka/rivers,' '{file}'"));
    let node = serve_until(&file, "is ready");
    say_until(&["topic", "create", "rivers", "--config", "remote.storage.enable=true", "-b", &address], "created");
    zookeeper.shell(&format!("echo otava | '{}' produce rivers -b {address}", binary().display()));
    say_until(&["restore", "--config", &file, "--json"], r#""end":1,"#);
    wait_for("remote.storage.enable", || zookeeper.get("/kafka/rivers/config/topics/rivers"));
    (node, file, address)
}

fn wait_for_record(address: &str) {
    say_until(&["consume", "rivers", "--from-beginning", "--exit-at-end", "-b", address], "otava");
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_broker_with_tiered_topics_restarts_only_with_its_bucket() {
    let mut zookeeper = ZooKeeper::start("own-tiering");
    let (node, file, address) = tiered_broker(&zookeeper);
    stop(node);
    expect(&["serve", "--config", &file, "--set", "vltava.remote.storage.url="], "these topics are tiered: rivers.");
    let node = serve_until(&file, "is ready");
    wait_for_record(&address);
    stop(node);

    // Kafka elects a controller, and then refuses the tiered topic.
    zookeeper.change("/rivers/controller_epoch", Some("1000"));
    expect(&["serve", "--config", &file], "Apache Kafka has run on this cluster");
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn an_unclean_election_gets_the_records_of_lost_disks_from_the_bucket() {
    let zookeeper = ZooKeeper::start("lost-disks");
    let (mut node, file, address) = tiered_broker(&zookeeper);
    node.kill();
    zookeeper.shell("rm -r one");
    let _node = serve_until(&file, "is ready");
    expect(&["cluster", "elect-leaders", "--unclean", "rivers", "-b", &address], "elected");
    wait_for_record(&address);
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_broker_that_joins_a_restored_cluster_ignores_zookeeper() {
    let zookeeper = ZooKeeper::start("restored-tiering");
    let (mut node, file, address) = tiered_broker(&zookeeper);
    let (second, _) = zookeeper.new_broker("two");
    node.kill();
    zookeeper.shell("rm -r one");
    let restore = ["restore", "--config", &file, "--replace"];
    expect(&restore, "Remove zookeeper.connect from the configuration of every node");
    expect(
        &["restore", "--config", &file, "--read-only"],
        "Remove zookeeper.connect from the configuration of the copy",
    );
    zookeeper.shell(&format!("sed -i /^zookeeper.connect/d '{file}'"));
    expect(&restore, "Restored node 1");
    zookeeper.shell(&format!("grep ^vltava.remote '{file}' >> '{second}'"));
    let early = serve_with(&second, &["--node-id", "2", "--join", &address], "waiting for a bootstrap server");
    let _node = serve_until(&file, "is ready");
    wait_for("may name the original: zookeeper.connect", || early.output());
    wait_for("is ready", || early.output());
    wait_for_record(&address);
}
