//! Cordons, drains and the removal of a dead broker, on clusters of real processes.

use super::upgrade::{assert_output, await_output, node};
use crate::world::{World, signal};
use serde_json::Value;

/// Broker 0 is the only voter. Broker 2 has the additional settings.
pub(super) fn three_brokers(more: &str) -> World {
    start(["", "", more])
}

fn start(settings: [&str; 3]) -> World {
    let roles = ["broker,controller", "broker", "broker"];
    let nodes = [0, 1, 2].map(|id| node(id, roles[id], "0@127.0.0.1:PORT0", settings[id]));
    let world = World::of_files(&nodes.each_ref().map(String::as_str));
    await_alive(&world, 3);
    world
}

pub(super) fn await_alive(world: &World, count: usize) {
    while brokers(world).iter().filter(|broker| broker["state"] == "alive").count() < count {
        assert!(world.is_within_timeout(), "{}", world.run("broker list"));
    }
}

pub(super) fn brokers(world: &World) -> Vec<Value> {
    serde_json::from_slice(&world.feed("broker list --json", b"").stdout).unwrap_or_default()
}

/// The number of replicas on each broker, once the first has all `total` in its metadata.
fn replicas(world: &World, total: u64) -> Vec<u64> {
    loop {
        let counts: Vec<u64> = brokers(world).iter().filter_map(|broker| broker["replicas"].as_u64()).collect();
        if counts.iter().sum::<u64>() == total {
            return counts;
        }
        assert!(world.is_within_timeout(), "{counts:?}");
    }
}

#[test]
fn a_drained_broker_gets_no_replicas_until_it_is_uncordoned() {
    let world = three_brokers("");
    assert_output(&world, "topic create a --partitions 6 --replication-factor 1", "created");
    assert_output(&world, "broker drain 2", "2 partitions moved");
    assert_output(&world, "broker list", "cordoned");
    assert_output(&world, "topic create b --partitions 6 --replication-factor 1", "created");
    assert_output(&world, "topic create c --replication-factor 3", "have all their log directories cordoned: 2");
    assert_output(&world, "topic set-replication-factor a 3", "only 2 running brokers without a cordon");
    assert_output(&world, "cluster balance", "`vltava broker uncordon 2`");
    assert_eq!(replicas(&world, 12), [6, 6, 0]);
    assert_output(&world, "broker uncordon 2", "uncordoned broker 2");
    assert_output(&world, "cluster balance --dry-run", "replica-count");
    assert_output(&world, "cluster balance", "moved");
    assert_eq!(replicas(&world, 12), [4, 4, 4]);
    assert_output(&world, "broker cordon 1", "cordoned broker 1");
    assert_output(&world, "broker drain 2", "moved");
    assert_eq!(replicas(&world, 12), [8, 4, 0]);
}

#[test]
fn a_broker_that_starts_cordoned_gets_no_replicas() {
    let world = three_brokers("cordoned.log.dirs=*\n");
    assert_output(&world, "topic create a --partitions 6 --replication-factor 1", "created");
    assert_eq!(replicas(&world, 6), [3, 3, 0]);
    assert_output(&world, "broker uncordon 2", "remove cordoned.log.dirs from its configuration file");
}

#[test]
fn a_cordoned_log_directory_gets_no_replicas() {
    let world = three_brokers("log.dirs=FOLDER-first,FOLDER-first/../second/\n");
    let directories = || -> Vec<Value> {
        serde_json::from_slice(&world.feed("broker log-dirs 2 --json", b"").stdout).expect("it is JSON")
    };
    let path = directories()[1]["log_dir"].as_str().expect("it is a string").to_owned();
    assert_output(&world, "config alter --broker 2 cordoned.log.dirs=/other", "which is not in log.dirs");
    let alter = format!("config alter --broker 2 cordoned.log.dirs={}-first/../second/", world.file("2"));
    assert!(world.feed(&alter, b"").status.success());
    assert_output(&world, "topic create a --partitions 6 --replication-factor 3", "created");
    while directories()[0]["replicas"].as_array().map(Vec::len) != Some(6) {
        assert!(world.is_within_timeout(), "{:?}", directories());
    }
    assert_output(&world, &format!("broker move-replicas 2 a --to {path}"), "INVALID_REPLICA_ASSIGNMENT");
}

#[test]
fn a_dead_broker_with_an_only_replica_is_removed_once_the_loss_is_accepted() {
    let mut world = three_brokers("");
    assert_output(&world, "topic create a --partitions 3 --replication-factor 1", "created");
    (0..3).for_each(|partition| {
        assert!(world.feed(&format!("produce a --partition {partition}"), b"old\n").status.success())
    });
    assert_output(&world, "broker cordon 2", "cordoned broker 2");
    assert_output(&world, "broker drain 2 --accept-loss --dry-run", "drain broker 2: 1 partition,");
    world.stop_node(2);
    await_output(&world, "broker list", "fenced");
    assert_output(&world, "broker unregister 2", "run `vltava broker drain 2` first");
    assert_output(&world, "broker drain 2", "`vltava broker drain 2 --accept-loss` gives up their records");
    assert_output(&world, "broker drain 2 --accept-loss --dry-run", "would give up the records of a-");
    assert_eq!(replicas(&world, 3), [1, 1, 1]);
    assert!(world.feed("broker drain 2 --accept-loss", b"").status.success());
    assert_output(&world, "broker unregister 2", "unregistered broker 2");
    (0..3).for_each(|partition| {
        assert!(world.feed(&format!("produce a --partition {partition}"), b"new\n").status.success())
    });
    let records = world.run("consume a --from-beginning --exit-at-end");
    assert_eq!([records.matches("old").count(), records.matches("new").count()], [2, 3], "{records}");
    // A broker that gets the id is not cordoned.
    world.start_node(2);
    while brokers(&world).get(2).is_none_or(|broker| broker["state"] != "alive") {
        assert!(world.is_within_timeout(), "{}", world.run("broker list"));
    }
    assert_eq!(brokers(&world)[2]["cordoned"], false);
}

#[test]
fn accepting_a_loss_keeps_a_replica_that_is_being_added() {
    let mut world = three_brokers("");
    assert_output(&world, "broker cordon 0", "cordoned broker 0");
    assert_output(&world, "broker cordon 1", "cordoned broker 1");
    assert_output(&world, "topic create a --partitions 1 --replication-factor 1", "created");
    assert_output(&world, "broker uncordon 0", "broker 0");
    assert_output(&world, "broker uncordon 1", "broker 1");
    world.stop_node(2);
    let plan = r#"{"version":1,"partitions":[{"topic":"a","partition":0,"replicas":[1]}]}"#;
    std::fs::write(world.file("plan.json"), plan).expect("the directory is writable");
    let reassign = format!("kafka-reassign-partitions --execute --reassignment-json-file {}", world.file("plan.json"));
    assert_output(&world, &reassign, "Successfully started");
    world.stop_node(1);
    while brokers(&world).iter().filter(|broker| broker["state"] == "fenced").count() < 2 {
        assert!(world.is_within_timeout(), "{}", world.run("broker list"));
    }
    assert_output(&world, "broker drain 2 --accept-loss", "the reassignment of a-0 cannot finish without a leader");
    world.start_node(1);
    await_output(&world, "broker drain 2 --accept-loss --dry-run", "it continues on broker 1");
    assert!(world.feed("broker drain 2 --accept-loss", b"").status.success());
    assert_eq!(replicas(&world, 1), [0, 1, 0]);
}

#[test]
fn nothing_moves_if_the_throttle_cannot_be_set() {
    let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
        allow.everyone.if.no.acl.found=true\n";
    let world = start([acls; 3]);
    assert_output(&world, "topic create a --partitions 3 --replication-factor 1", "created");
    assert!(world.feed("acl allow ANONYMOUS --consume a", b"").status.success());
    await_output(&world, "config alter --topic a retention.ms=1000 --dry-run", "AUTHORIZATION_FAILED");
    let plan = (0..3).map(|index| format!(r#"{{"topic":"a","partition":{index},"replicas":[1]}}"#));
    let plan = format!(r#"{{"version":1,"partitions":[{}]}}"#, plan.collect::<Vec<_>>().join(","));
    std::fs::write(world.file("plan.json"), plan).expect("the directory is writable");
    let reassign = format!("kafka-reassign-partitions --execute --reassignment-json-file {}", world.file("plan.json"));
    for command in ["broker drain 2", "topic set-replication-factor a 2", &reassign] {
        assert_output(
            &world,
            &format!("{command} --throttle 1MB/s"),
            "failed to set the throttle, so no move was started",
        );
    }
    assert_eq!(replicas(&world, 3), [1, 1, 1]);
    assert!(!world.run("config describe --broker 1").contains("throttled"));
}

/// The throttle settings of the topics `a`, `b` and `c`, and of the brokers.
fn throttles(world: &World) -> Vec<String> {
    let resources = ["--topic a", "--topic b", "--topic c", "--broker 0", "--broker 1", "--broker 2"];
    let described = resources.map(|resource| world.run(&format!("config describe {resource}"))).concat();
    let lines = described.lines().filter(|line| line.starts_with('$') || line.contains("throttled"));
    lines.map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect()
}

fn await_throttles(world: &World, is_expected: impl Fn(&[String]) -> bool) -> Vec<String> {
    loop {
        let found = throttles(world);
        if is_expected(&found) {
            return found;
        }
        assert!(world.is_within_timeout(), "{found:#?}");
    }
}

#[test]
fn a_throttled_command_leaves_standing_throttles_as_they_were() {
    let world = three_brokers("");
    for (topic, list) in [("a", "*"), ("b", "0:1")] {
        let lists = ["leader", "follower"].map(|it| format!("--config {it}.replication.throttled.replicas={list}"));
        assert_output(&world, &format!("topic create {topic} --partitions 3 -r 1 {}", lists.join(" ")), "created");
    }
    assert_output(&world, "topic create c --partitions 3 -r 1", "created");
    for broker in [1, 2] {
        let alter = format!("config alter --broker {broker} leader.replication.throttled.rate=7000000");
        assert!(world.feed(&alter, b"").status.success());
    }
    assert_eq!(replicas(&world, 9), [3, 3, 3]);
    let standing = await_throttles(&world, |found| found.len() == 6 + 4 + 2);
    assert_output(&world, "broker drain 2 --throttle 1MB/s", "broker 2 leader.replication.throttled.rate=7000000");
    await_throttles(&world, |found| found == standing);
    assert_output(&world, "broker uncordon 2", "uncordoned");
    assert_output(&world, "cluster balance --throttle 1MB/s", "done: ");
    await_throttles(&world, |found| found == standing);
}

#[test]
fn a_throttle_is_removed_when_its_killed_command_is_resumed() {
    let world = three_brokers("");
    assert_output(&world, "topic create a --replica-assignment 0", "created");
    assert!(world.feed("produce a", ("x".repeat(999) + "\n").repeat(3000).as_bytes()).status.success());
    let mut command = world.spawn("topic set-replicas a 1 --throttle 1kB/s");
    await_output(&world, "cluster moves --json", "\"a\"");
    command.kill().and_then(|()| command.wait()).expect("it is running");
    await_throttles(&world, |found| found.len() == 6 + 2 + 4);
    assert_output(&world, "topic set-replicas a 1 --throttle 1GB/s", "1 earlier reassignment completed");
    await_throttles(&world, |found| found.len() == 6);
}

#[test]
fn cancelling_removes_only_the_throttle_of_the_moves() {
    let world = three_brokers("");
    assert_output(&world, "topic create a --replica-assignment 0", "created");
    assert!(world.feed("produce a", ("x".repeat(999) + "\n").repeat(3000).as_bytes()).status.success());
    let interrupt_and_cancel = || {
        let mut command = world.spawn("topic set-replicas a 1 --throttle 1kB/s");
        await_output(&world, "cluster moves --json", "\"a\"");
        command.kill().and_then(|()| command.wait()).expect("it is running");
        assert_output(&world, "cluster moves --cancel", "cancelled 1 reassignment\n");
    };
    assert!(world.feed("config alter --broker 2 leader.replication.throttled.rate=7000000", b"").status.success());
    let standing = await_throttles(&world, |found| found.len() == 6 + 1);
    interrupt_and_cancel();
    await_throttles(&world, |found| found == standing);

    assert_output(&world, "topic create b --config leader.replication.throttled.replicas=*", "created");
    let standing = await_throttles(&world, |found| found.len() == 6 + 2);
    assert_output(&world, "cluster moves --cancel", "cancelled 0 reassignments");
    assert_eq!(throttles(&world), standing);
}

#[test]
fn an_interrupted_command_counts_each_reassignment_once() {
    let world = three_brokers("");
    assert_output(&world, "topic create a --replica-assignment 0", "created");
    assert!(world.feed("produce a", ("x".repeat(999) + "\n").repeat(3000).as_bytes()).status.success());
    // The reassignment is its own, an earlier one, and an earlier one that it redirects.
    for (broker, rate, planned) in [(1, 1001, "1 partition"), (1, 1002, "0 partitions"), (2, 1003, "1 partition")] {
        let command = world.spawn(&format!("topic set-replicas a {broker} --throttle {rate}"));
        // It handles signals before it sets the throttle.
        let describe = format!("config describe --broker {broker} follower.replication.throttled.rate");
        await_output(&world, &describe, &format!("={rate} "));
        signal(&command, "INT");
        let errors = String::from_utf8(command.wait_with_output().expect("it is running").stderr).expect("it is text");
        let expected = format!("interrupted: 0 of {planned} moved, and 1 reassignment continues in the background");
        assert!(errors.contains(&expected), "{errors}");
    }
}

#[test]
fn replicas_move_to_the_brokers_that_are_named() {
    let mut world = three_brokers("");
    assert_output(&world, "topic create a --replica-assignment 0,0,0", "created");
    assert_output(&world, "topic set-replicas a:0 1,1", "listed twice");
    assert_output(&world, "topic set-replicas a:0 7", "broker 7 does not exist");
    assert_output(&world, "topic set-replicas a:0-1 2,1 --dry-run", "move a-0, a-1 to brokers 2,1: 2 partitions");
    assert_eq!(replicas(&world, 3), [3, 0, 0]);
    assert_output(&world, "topic set-replicas a:0-1 2,1", "done: 2 partitions moved");
    assert_eq!(replicas(&world, 5), [1, 2, 2]);
    await_output(&world, "topic set-replicas a:0-1 2,1", "nothing to move");
    assert_output(&world, "topic set-replicas a:0 1", "a-0 has 2 replicas");
    world.stop_node(2);
    await_output(&world, "broker list", "fenced");
    assert_output(&world, "topic set-replicas a:2 2", "broker 2 is down");
}

#[test]
fn a_dry_run_says_that_a_voter_has_no_successor() {
    let first = node(0, "broker,controller", "0@127.0.0.1:PORT0", "").replace("controller.quorum.voters=", "#");
    let joining = |id, roles| node(id, roles, "0@127.0.0.1:PORT0", "").replace("voters=0@", "bootstrap.servers=");
    let mut world = World::of_files(&[&first, &joining(1, "broker"), &joining(2, "controller")]);
    await_output(&world, "broker decommission 0 --dry-run --json", r#""vote_obstacle":null"#);
    world.stop_node(2);
    await_output(&world, "broker decommission 0 --dry-run", "node 0 has no successor as a voter");
    assert_output(&world, "broker decommission 1 --dry-run --json", r#""vote_obstacle":null"#);
}

#[test]
fn a_running_and_a_dead_broker_are_decommissioned() {
    let mut world = three_brokers("");
    assert_output(&world, "topic create a --partitions 6 --replication-factor 1", "created");
    assert_output(&world, "broker can-stop 2 --wait", "use --allow-downtime");
    assert_output(&world, "broker can-stop 2 --wait --allow-downtime", "node 2 may be stopped");
    assert_output(&world, "broker can-stop 7", "neither a broker nor");
    assert_output(&world, "broker decommission 2 --dry-run", "would decommission node 2, moving 2 replicas");
    assert_output(&world, "broker decommission 2 --cancel", "is not being decommissioned");
    assert_output(&world, "broker decommission 2", "stop it for good");
    assert_output(&world, "cluster plan", "node 2 has no replicas and no vote");
    assert_output(&world, "topic create b --partitions 2 --replication-factor 1", "created");
    assert_eq!(replicas(&world, 8), [4, 4, 0]);
    assert_output(&world, "broker can-stop 2", "node 2 may be stopped");
    assert_output(&world, "broker decommission 2 --cancel", "cancelled");
    world.stop_node(1);
    await_output(&world, "broker list", "fenced");
    assert_output(&world, "broker can-stop", "it is down, or has not finished rejoining");
    assert_output(&world, "broker decommission 1", "give them up with --accept-loss");
    assert_output(&world, "broker decommission 1 --accept-loss", "decommissioned node 1");
    assert_eq!(replicas(&world, 8).len(), 2);
}

#[test]
fn doctor_reports_a_warning_without_the_http_port() {
    let world = three_brokers("vltava.http.listen=none\n");
    assert_output(&world, "topic create a --replication-factor 3", "created");
    await_output(&world, "broker decommission 2", "or run `vltava broker drain 2 --allow-fewer-replicas` to reduce");
    assert_output(
        &world,
        "config alter --broker default vltava.decommissioned.brokers=2",
        "vltava.decommissioned.brokers",
    );
    await_output(&world, "doctor", "cannot move a-0 off broker 2");
}

#[test]
fn doctor_reports_the_obstacles_of_a_dedicated_controller() {
    let roles = ["broker", "broker", "controller"];
    let nodes = [0, 1, 2].map(|id| node(id, roles[id], "2@127.0.0.1:PORT2", ""));
    let world = World::of_files(&nodes.each_ref().map(String::as_str));
    await_output(&world, "topic create a --replication-factor 2", "created");
    assert!(world.feed("config alter --broker default vltava.decommissioned.brokers=1", b"").status.success());
    await_output(&world, "doctor", "PROBLEM  controller 2: cannot move a-0 off broker 1");
}

#[test]
fn doctor_waits_for_a_hanging_broker_only_once() {
    let mut world = three_brokers("");
    assert_output(&world, "topic create a --partitions 3 --replication-factor 3", "created");
    let addresses = Vec::from_iter(brokers(&world).iter().rev().map(|it| format!("127.0.0.1:{}", it["port"])));
    world.signal_node(2, "STOP");
    let start = std::time::Instant::now();
    let report = world.run(&format!("doctor --bootstrap {}", addresses.join(",")));
    // One probe takes five seconds.
    assert!(start.elapsed().as_secs() < 10, "it took {:?}: {report}", start.elapsed());
    assert!(report.contains("broker 2") && report.contains("restart") && report.ends_with("exit 1\n"), "{report}");
}

/// Otherwise it would be the first choice for the next vote.
#[test]
fn a_decommissioned_controller_stays_listed_until_it_stops() {
    let roles = ["broker,controller", "broker", "controller"];
    let mut nodes = [0, 1, 2].map(|id| node(id, roles[id], "0@127.0.0.1:PORT0", ""));
    nodes[2] = nodes[2].replace("quorum.voters=0@", "quorum.bootstrap.servers=");
    let mut world = World::of_files(&nodes.each_ref().map(String::as_str));
    await_output(&world, "broker decommission 2", "stop it for good");
    // A new controller finishes no decommission in its first eight seconds.
    std::thread::sleep(std::time::Duration::from_secs(10));
    assert_output(&world, "cluster plan", "decommissioning: node 2");
    world.stop_node(2);
    await_output(&world, "cluster plan --json", r#""decommissioned":[]"#);
}
