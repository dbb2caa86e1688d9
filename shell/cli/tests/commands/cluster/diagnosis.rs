//! What `doctor` and the listings conclude from a cluster that they see only in part.

use super::cordons::{await_alive, three_brokers};
use super::upgrade::{assert_output, await_output, node};
use crate::world::World;
use vltava_process::{HTTP_OFFSET, free_port};

const VOTERS: &str = "0@127.0.0.1:PORT0,1@127.0.0.1:PORT1,2@127.0.0.1:PORT2";

/// The report, once it has this text and no second problem.
fn only_problem(world: &World, wanted: &str) -> String {
    poll_doctor(world, "--timeout 2", wanted, |report| report.matches("PROBLEM").count() == 1)
}

fn await_report(world: &World, options: &str, wanted: &str) {
    poll_doctor(world, options, wanted, |_| true);
}

fn poll_doctor(world: &World, options: &str, wanted: &str, is_complete: fn(&str) -> bool) -> String {
    loop {
        let report = world.run(format!("doctor {options}").trim());
        assert!(!["remove-voter", "decommission"].iter().any(|step| report.contains(step)), "{report}");
        if report.contains(wanted) && is_complete(&report) {
            return report;
        }
        assert!(world.is_within_timeout(), "expected `{wanted}`: {report}");
        // Faster polling would be reported as connection churn.
        std::thread::sleep(std::time::Duration::from_secs(1));
    }
}

#[test]
fn a_stopped_node_is_one_problem_and_so_is_a_lost_quorum() {
    let nodes = [0, 1, 2].map(|id| node(id, "broker,controller", VOTERS, ""));
    let mut world = World::of_files(&nodes.each_ref().map(String::as_str));
    await_alive(&world, 3);
    await_output(&world, "topic create a --replication-factor 3", "created");
    world.signal_node(2, "KILL");
    only_problem(&world, "PROBLEM  broker 2: it is down");
    only_problem(&world, "- 1 partition under-replicated: a-0");
    only_problem(&world, "- the metadata quorum has 2 of 3 voters");
    assert_output(&world, "cluster remove-voter 2 --dry-run", "warning: this leaves 2 voters");
    world.signal_node(1, "KILL");
    only_problem(&world, "(1 of 3): they reach no majority of the metadata quorum");
}

#[test]
fn a_voter_that_has_just_stopped_is_not_counted() {
    let nodes = [0, 1, 2, 3].map(|id| {
        let voters = "1@127.0.0.1:PORT1,2@127.0.0.1:PORT2,3@127.0.0.1:PORT3";
        node(id, if id == 0 { "broker" } else { "controller" }, voters, "")
    });
    let mut world = World::of_files(&nodes.each_ref().map(String::as_str));
    await_alive(&world, 1);
    await_report(&world, "--json", r#""healthy":true"#);
    let described = world.feed("cluster describe --json", b"").stdout;
    let described: serde_json::Value = serde_json::from_slice(&described).expect("it prints JSON");
    let leader = described["quorum"]["leader"].as_u64().expect("the quorum has a leader");
    world.signal_node(if leader == 1 { 2 } else { 1 }, "KILL");
    assert_output(&world, "doctor", "the metadata quorum has 2 of 3 voters");
}

#[test]
fn the_health_page_is_found_through_any_listener_and_never_taken_from_another_node() {
    let listeners = |listeners: &str| {
        format!(
            "listeners={listeners}\nlog.dirs=FOLDER\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,OUTER:PLAINTEXT\n"
        )
    };
    let (outer, second_node) = (free_port(), free_port());
    let world = World::of_files(&[&listeners(&format!("PLAINTEXT://127.0.0.1:PORT0,OUTER://127.0.0.1:{outer}"))]);
    await_report(&world, &format!("--bootstrap 127.0.0.1:{outer}"), "no problems found");
    // The first node takes the default HTTP port of the second.
    let taken = format!("vltava.http.listen=127.0.0.1:{}\n", second_node + HTTP_OFFSET);
    let world = World::of_files(&[&node(0, "broker,controller", "0@127.0.0.1:PORT0", &taken)]);
    await_alive(&world, 1);
    let _joined = World::of_files(&[&format!(
        "node.id=1\nprocess.roles=broker\ncontroller.quorum.voters=0@{}\n{}",
        world.bootstrap(),
        listeners(&format!("PLAINTEXT://127.0.0.1:{second_node},OUTER://127.0.0.1:PORT0"))
    )]);
    await_report(&world, "", "/health is that of node 0");
}

#[test]
fn a_node_that_starts_alone_waits_for_the_quorum_and_does_not_hang() {
    let world = World::of_files(&[&node(0, "broker,controller", VOTERS, "vltava.cluster.id=given\n")]);
    let report = only_problem(&world, "reaches no majority of the metadata quorum");
    assert!(report.matches("- voter at ").count() == 2 && !report.contains("hang"), "{report}");
}

#[test]
fn a_node_that_starts_alone_does_not_seem_to_hang_for_a_scram_user() {
    let scram = "vltava.cluster.id=given\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
        listeners=SASL_PLAINTEXT://127.0.0.1:PORT0,PLAINTEXT://127.0.0.1:PORT3\n";
    let world = World::of_files(&[&node(0, "broker,controller", &VOTERS.replace("PORT0", "PORT3"), scram)]);
    let user =
        "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=a -X sasl.password=b";
    await_output(&world, &format!("doctor --timeout 1 {user}"), "reaches no majority of the metadata quorum");
}

#[test]
fn lists_are_not_empty_while_a_coordinator_is_offline() {
    let settings = "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=2\n\
        transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\ntransaction.state.log.num.partitions=2\n";
    let nodes =
        [(0, "broker,controller"), (1, "broker")].map(|(id, roles)| node(id, roles, "0@127.0.0.1:PORT0", settings));
    let mut world = World::of_files(&nodes.each_ref().map(String::as_str));
    await_alive(&world, 2);
    await_output(&world, "topic create t --replication-factor 2", "created");
    for group in ["a", "b"] {
        world.run(&format!("group reset-offsets {group} t --to-earliest --execute"));
    }
    world.run("transaction describe creates-the-topic");
    await_output(&world, "transaction list", "no open transactions found");
    world.signal_node(1, "KILL");
    await_output(
        &world,
        "group list --timeout 2",
        "warning: the list is incomplete, because __consumer_offsets has 1 offline",
    );
    for command in ["group list --type share", "transaction list --json"] {
        let output = world.run(command);
        assert!(output.contains("\nvltava: the list is incomplete") && output.ends_with("exit 3\n"), "{output}");
    }
}

#[test]
fn a_controller_that_only_clients_cannot_reach_is_named_and_enters_maintenance() {
    let node = |id: usize, roles: &str, advertised: usize| {
        let peers = format!("PEERS://127.0.0.1:PORT{}", id + 2);
        format!(
            "node.id={id}\nprocess.roles={roles}\nlisteners=PLAINTEXT://127.0.0.1:PORT{id},{peers}\n\
             advertised.listeners=PLAINTEXT://127.0.0.1:PORT{advertised},{peers}\ninter.broker.listener.name=PEERS\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PEERS:PLAINTEXT\nvltava.demotion.enable=false\n\
             controller.quorum.voters=1@127.0.0.1:PORT3\nlog.dirs=FOLDER\nvltava.http.listen=none\n"
        )
    };
    let world = World::of_files(&[&node(0, "broker", 0), &node(1, "broker,controller", 9)]);
    let report = only_problem(&world, "the cluster counts it as alive");
    assert!(report.contains("PROBLEM  broker 1 at ") && report.contains("maintenance start 1"), "{report}");
    await_output(&world, "broker maintenance start 1 --allow-downtime --timeout 600", "may be stopped");
    assert_output(&world, "broker maintenance end 1", "is not in maintenance");
}

#[test]
fn a_planned_move_is_not_under_replication() {
    let world = three_brokers("");
    await_output(&world, "topic create a --replication-factor 1", "created");
    assert!(
        world
            .feed("produce a -X compression.type=none", ("x".repeat(500_000) + "\n").repeat(8).as_bytes())
            .status
            .success()
    );
    let mut mover = world.spawn("topic set-replication-factor a 2 --throttle 1000");
    await_output(&world, "cluster describe", "1 being reassigned");
    mover.kill().and_then(|()| mover.wait()).expect("our own child can be stopped");
    assert_output(&world, "cluster describe", "all in sync");
    assert_output(&world, "topic describe a", "replicas  1\n");
    for (command, unwanted) in
        [("doctor", "under-replicated"), ("kafka-topics --describe --under-replicated-partitions", "Topic")]
    {
        let output = world.run(command);
        assert!(!output.contains(unwanted), "{output}");
    }
    assert_output(&world, "cluster describe", "1 being reassigned");
}

#[test]
fn a_missing_internal_topic_is_reported_only_if_something_needs_it() {
    let world = World::with(&["--set", "vltava.internal.topics.deletion.protection=false"]);
    world.run("topic create jobs");
    assert!(!world.run("doctor").contains("was deleted"));
    world.run("group reset-offsets workers jobs --type share --to-earliest --execute");
    world.run("kafka-topics --delete --topic __consumer_offsets");
    await_output(&world, "doctor", "PROBLEM  topic __consumer_offsets: it was deleted");
    world.run("topic alter jobs --config confluent.value.schema.validation=true");
    await_output(&world, "doctor", "note  topic _schemas: it was deleted, or no schema is registered yet");
}
