//! Upgrades and internal topics, on clusters of real processes.

use crate::world::World;
use std::time::Duration;

const OLD: &str = "vltava.version.max=6\n";

/// Node `id` listens on the port of that number.
pub(super) fn node(id: usize, roles: &str, voters: &str, more: &str) -> String {
    let listener = if roles == "controller" { "CONTROLLER" } else { "PLAINTEXT" };
    format!(
        "node.id={id}\nprocess.roles={roles}\nlisteners={listener}://127.0.0.1:PORT{id}\ncontroller.quorum.voters={voters}\n\
         log.dirs=FOLDER\nvltava.http.listen=127.0.0.1:0\n{more}"
    )
}

/// Repeats a command until its output has this text.
pub(super) fn await_output(world: &World, command: &str, wanted: &str) {
    loop {
        let output = world.run(command);
        if output.contains(wanted) {
            return;
        }
        assert!(world.is_within_timeout(), "expected `{wanted}`: {output}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

pub(super) fn assert_output(world: &World, command: &str, wanted: &str) {
    let output = world.run(command);
    assert!(output.contains(wanted), "expected `{wanted}`: {output}");
}

fn restart_without(world: &mut World, node: usize, line: &str) {
    let file = world.file(&format!("{node}.properties"));
    let settings = std::fs::read_to_string(&file).expect("the node has a configuration file");
    std::fs::write(&file, settings.replace(line, "")).expect("the directory is writable");
    world.restart(node, &file);
}

#[test]
fn finalizing_waits_for_brokers_and_controller_only_nodes() {
    let voters = "1@127.0.0.1:PORT1,2@127.0.0.1:PORT2,3@127.0.0.1:PORT3";
    let nodes = [0, 1, 2, 3].map(|id| node(id, if id == 0 { "broker" } else { "controller" }, voters, OLD));
    let mut world = World::of_files(&nodes.each_ref().map(String::as_str));
    await_output(&world, "cluster upgrade", "(vltava.version): 6");
    (0..3).for_each(|node| restart_without(&mut world, node, OLD));
    await_output(&world, "cluster upgrade", "supports only");
    // Another node becomes the active controller, and has to query this one.
    while !world.run("cluster upgrade --finalize").contains("controller 3 supports only vltava.version 6") {
        assert!(world.is_within_timeout(), "{}", world.run("cluster upgrade"));
        world.restart(3, &world.file("3.properties"));
        await_output(&world, "cluster upgrade", "supports only");
    }
    restart_without(&mut world, 3, OLD);
    await_output(&world, "cluster upgrade", "\nready: ");
    (0..2).for_each(|_| assert_output(&world, "cluster upgrade --finalize", "\nfinalized: "));
    assert_output(&world, "cluster upgrade", "(vltava.version): 7");
}

#[test]
fn the_requesting_broker_specifies_internal_topics() {
    let voters = "1@127.0.0.1:PORT1";
    let broker = node(0, "broker", voters, "offsets.topic.num.partitions=2\noffsets.topic.segment.bytes=7654321\n");
    let world = World::of_files(&[&broker, &node(1, "controller", voters, "")]);
    await_output(&world, "topic create rivers", "created");
    world.run("consume rivers --group readers --exit-at-end");
    for wanted in ["compact", "7654321"] {
        assert_output(&world, "topic describe __consumer_offsets", wanted);
    }
    assert_output(&world, "kafka-topics --describe --topic __consumer_offsets", "PartitionCount: 2\t");
}

#[test]
fn doctor_flags_damaged_internal_topics_and_the_repair_clears_them() {
    let nodes =
        [0, 1, 2].map(|id| node(id, if id == 0 { "broker,controller" } else { "broker" }, "0@127.0.0.1:PORT0", ""));
    let world = World::of_files(&nodes.each_ref().map(String::as_str));
    await_output(&world, "topic create rivers --replica-assignment 0,1,2", "created");
    world.run("topic create __consumer_offsets --partitions 1 --replication-factor 1");
    await_output(&world, "doctor", "PROBLEM  topic __consumer_offsets: it has cleanup.policy=delete");
    await_output(
        &world,
        "doctor",
        "PROBLEM  topic __consumer_offsets: it holds committed offsets with replication factor 1",
    );
    world.run("topic alter __consumer_offsets --config cleanup.policy=compact");
    assert_output(&world, "topic set-replication-factor __consumer_offsets 4", "only 3 running brokers");
    assert_output(&world, "topic set-replication-factor __consumer_offsets 3", "done: 1 partition moved");
    while world.run("doctor").contains("__consumer_offsets") {
        assert!(world.is_within_timeout(), "{}", world.run("doctor"));
    }
}

#[test]
fn a_resumed_command_removes_the_throttle_of_the_interrupted_one() {
    let world = World::start();
    let lists =
        "--config leader.replication.throttled.replicas=0:2 --config follower.replication.throttled.replicas=0:1";
    world.run(&format!("topic create rivers {lists}"));
    world.run("topic create lakes --config leader.replication.throttled.replicas=*");
    assert_output(&world, "topic set-replication-factor rivers 1 --throttle 1MB/s", "nothing to move");
    assert!(!world.run("topic describe rivers").contains("throttled"));
    assert_output(&world, "topic describe lakes", "throttled");
}

#[test]
fn the_version_names_the_build() {
    assert_output(&World::without_broker(), "--version", " (build ");
}
