//! Maintenance and degraded brokers, on clusters of real processes.

use super::cordons::{brokers, three_brokers};
use super::upgrade::{assert_output, await_output, node};
use crate::world::World;
use std::os::unix::fs::FileExt;

fn start() -> World {
    let world = three_brokers("");
    // Broker 0 is the only voter, so only the others may stop.
    assert_output(&world, "topic create a --partitions 3 --replication-factor 3", "created");
    await_output(&world, "broker can-stop 1", "may be stopped");
    world
}

fn await_conditions(world: &World, expected: [&str; 3]) {
    while !brokers(world).iter().map(|broker| broker["condition"].as_str()).eq(expected.map(Some)) {
        assert!(world.is_within_timeout(), "expected {expected:?}: {}", world.run("broker list"));
    }
}

#[test]
fn only_one_of_two_operators_may_stop_a_node() {
    let world = start();
    let commands = [1, 2].map(|node| world.spawn(&format!("broker maintenance start {node}")));
    let granted = commands.map(|command| command.wait_with_output().expect("it is running").status.success());
    assert!(granted[0] != granted[1], "{granted:?}");
    let (first, second) = if granted[0] { (1, 2) } else { (2, 1) };
    await_conditions(&world, [0, 1, 2].map(|node| if node == first { "maintenance" } else { "sound" }));
    assert_eq!(brokers(&world)[first]["leaders"], 0);
    assert_output(&world, &format!("broker can-stop {second} --json"), r#""kind":"maintenance""#);
    assert_output(&world, &format!("broker maintenance start {first}"), "exit 1");
    assert_output(&world, &format!("broker maintenance start {first} --extend --duration 2h"), "for up to 2h");
    assert_output(&world, &format!("broker maintenance end {first}"), "is not in maintenance");
    assert_output(
        &world,
        &format!("broker maintenance start {second} --wait --duration 2s --json"),
        r#""can_stop":true"#,
    );
    await_conditions(&world, ["sound"; 3]);
}

#[test]
fn a_node_that_is_down_for_maintenance_is_no_problem() {
    let mut world = start();
    assert_output(&world, "broker maintenance start 2 --wait", "may be stopped");
    world.stop_node(2);
    await_output(&world, "broker list", "fenced");
    let report = world.run("doctor");
    assert!(!report.contains("PROBLEM") && report.matches("note  node 2: ").count() == 1, "{report}");
    assert_output(&world, "broker maintenance start 2 --extend", "for up to 1h");
    assert_output(&world, "broker list", "maintenance (expires in ");
    let bundle = world.run(&format!("doctor --bundle {}", world.file("bundle.tar.gz")));
    assert!(
        bundle.contains("not in the bundle: node 2: ") && bundle.contains("with 2 nodes") && !bundle.contains("exit"),
        "{bundle}"
    );
    world.start_node(2);
    await_conditions(&world, ["sound"; 3]);
}

#[test]
fn maintenance_is_renewed_while_another_node_is_down() {
    let mut world = start();
    assert_output(&world, "broker maintenance start 2 --wait", "may be stopped");
    world.stop_node(1);
    let renewed = world.run("broker maintenance start 2 --extend --duration 5h");
    assert!(renewed.contains("for up to 5h, but do not stop it now") && renewed.ends_with("exit 1\n"), "{renewed}");
}

#[test]
fn maintenance_is_refused_with_its_cause() {
    let world = World::start();
    assert_output(&world, "broker maintenance start 7", "neither a broker nor");
    assert_output(&world, "broker maintenance end 7", "neither a broker nor");
    assert_output(&world, "broker maintenance start 1 --duration 0s", "at least 1s");
    assert_output(&world, "broker maintenance start 1", "use --allow-downtime");
    assert_output(&world, "broker maintenance start 1 --allow-downtime", "may be stopped");
}

#[test]
fn a_node_with_a_damaged_only_replica_may_stop_with_downtime() {
    let world = World::of_files(&[&node(0, "broker,controller", "0@127.0.0.1:PORT0", "")]);
    await_output(&world, "topic create a --config segment.bytes=1048576", "created");
    let records = ("x".repeat(999) + "\n").repeat(3000);
    assert!(world.feed("produce a -X batch.size=16384", records.as_bytes()).status.success());
    let segment = std::fs::File::options().write(true).open(world.file("0/a-0/00000000000000000000.log"));
    segment.and_then(|file| file.write_all_at(b"damage", 500)).expect("the segment exists");
    await_output(&world, "broker scrub a", "is damaged");
    await_output(&world, "broker can-stop 0", "has no other copy");
    assert_output(&world, "broker can-stop 0", "use --allow-downtime");
    await_output(&world, "broker can-stop 0 --allow-downtime", "node 0 may be stopped");
}
