//! `vltava migrate`, and `takeover` and `serve` for one node of a running cluster.

use crate::world::World;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Node `id` serves clients on the port of that number, and controllers five ports later.
fn node(id: usize, roles: &str, voters: &[usize]) -> String {
    let listeners = [("broker", "PLAINTEXT", id), ("controller", "CONTROLLER", id + 5)];
    let listeners = listeners.iter().filter(|(role, ..)| roles.contains(role));
    let listeners: Vec<_> = listeners.map(|(_, name, port)| format!("{name}://127.0.0.1:PORT{port}")).collect();
    let voters: Vec<_> = voters.iter().map(|id| format!("{id}@127.0.0.1:PORT{}", id + 5)).collect();
    format!(
        "node.id={id}\nprocess.roles={roles}\nlisteners={}\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.voters={}\nlog.dirs=FOLDER\nvltava.http.listen=none\n\
         offsets.topic.num.partitions=1\nshare.coordinator.state.topic.num.partitions=1\n",
        listeners.join(","),
        voters.join(",")
    )
}

fn single_node() -> World {
    World::of_files(&[&node(0, "broker,controller", &[0])])
}

/// The JSON output of a command that exits with this code.
#[track_caller]
fn report(world: &World, command: &str, code: i32) -> Value {
    let output = world.feed(&format!("{command} --json"), b"");
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(code), "{command}: {text}{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_str(&text).expect("the output is JSON")
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().expect("it is a list").iter().map(|row| row[name].clone()).collect()
}

#[track_caller]
fn assert_output(world: &World, command: &str, wanted: &[&str]) {
    let output = world.run(command);
    assert!(wanted.iter().all(|part| output.contains(part)), "expected {wanted:?}: {output}");
}

#[test]
fn status_follows_the_restart_of_a_node() {
    let nodes = [0, 1, 2].map(|id| node(id, "broker,controller", &[0, 1, 2]));
    let mut world = World::of_files(&nodes.each_ref().map(String::as_str));
    report(&world, "migrate status --wait 60", 0);
    world.run("topic create rivers --replication-factor 3 --config min.insync.replicas=2");
    world.run("topic create lakes --replica-assignment 1");
    let status = report(&world, "migrate status --wait 60", 0);
    assert_eq!(column(&status["nodes"], "software"), json!(["vltava", "vltava", "vltava"]));
    assert_eq!(status["nodes"][1]["warnings"], json!(["partitions with one replica will be offline: lakes-0"]));
    assert_eq!(status["rollback"], json!({ "possible": true, "kafka_releases": ["4.3", "4.4"], "notes": [] }));
    let check = report(&world, "migrate check", 0);
    assert_eq!((&check["result"], column(&check["findings"], "code")), (&json!("ready"), json!(["single_replica"])));
    assert_output(&world, "migrate status --node 7", &["node 7 is not in the cluster", "exit 4"]);

    world.stop_node(2);
    let status = report(&world, "migrate status --node 0 --wait 1", 1);
    assert_eq!(column(&status["nodes"], "stop"), json!(["unsafe", "unsafe", "unknown"]));
    for reason in ["the quorum would lose its majority", "another replica is out of sync or does not respond: rivers-0"]
    {
        assert!(status["nodes"][0]["reasons"].to_string().contains(reason), "{status}");
    }
    assert_eq!(report(&world, "migrate status --node 2", 5)["nodes"][2]["software"], "unknown");
    assert_eq!(report(&world, "migrate check", 5)["findings"][0]["code"], "node_unknown");
    for command in ["takeover", "takeover --back"] {
        let command = format!("{command} {}", world.file("2.properties"));
        assert_output(&world, &command, &["The other nodes can keep running", "vltava migrate status --wait"]);
    }

    world.start_node(2);
    report(&world, "migrate status --node 0 --wait 60", 0);
    world.run("config alter --topic rivers min.insync.replicas=3");
    assert_output(&world, "migrate check", &["BLOCKER  these topics reject acks=all", "result: blocked", "exit 1"]);
    assert_output(&world, "migrate status", &["node 2: partitions would be unavailable", "possible to Kafka 4.3, 4.4"]);
}

#[test]
fn dedicated_controllers_are_inspected_and_serve_the_tools() {
    let nodes = [0, 1, 2, 3].map(|id| node(id, if id == 0 { "broker" } else { "controller" }, &[1, 2, 3]));
    let mut world = World::of_files(&nodes.each_ref().map(String::as_str));
    report(&world, "migrate status --node 0 --wait 60", 0);
    let status = report(&world, "migrate status --wait 60", 0);
    assert_eq!(column(&status["nodes"], "roles"), json!([["broker"], ["controller"], ["controller"], ["controller"]]));

    // The controllers have no TLS, so these properties apply to them alone and fail there.
    let tls = world.file("tls.properties");
    std::fs::write(&tls, "security.protocol=SSL\n").expect("the directory is writable");
    let status = report(&world, &format!("migrate status --node 0 --timeout 3 --controller-config {tls}"), 0);
    assert_eq!(column(&status["nodes"], "stop"), json!(["safe", "unknown", "unknown", "unknown"]));

    let standby = (1..=3).find(|id| status["active_controller"] != *id).expect("only one is active");
    let settings = std::fs::read_to_string(world.file(&format!("{standby}.properties"))).expect("the node has a file");
    let address = settings.lines().find_map(|line| line.strip_prefix("listeners=CONTROLLER://")).expect("it is set");
    world.stop_node(0);
    for (tool, action, wanted) in [
        ("kafka-metadata-quorum", "describe --status", "CurrentVoters:"),
        ("kafka-features", "describe", "metadata.version"),
        ("kafka-configs", "--describe --all --broker 2", "node.id=2 "),
        ("kafka-configs", "--alter --broker-defaults --add-config log.retention.ms=999999", "Completed"),
        ("kafka-reassign-partitions", "--list", "No partition reassignments found."),
    ] {
        // With a leading space, the fixture adds no --bootstrap-server.
        assert_output(&world, &format!(" {tool} --bootstrap-controller {address} {action}"), &[wanted]);
    }
    let endpoints = world.run(&format!(" kafka-cluster list-endpoints --bootstrap-controller {address}"));
    assert_eq!(endpoints.lines().filter(|line| line.ends_with(" controller")).count(), 3, "{endpoints}");
    assert_output(&world, "migrate status --wait 1", &["waiting: cannot connect to a broker", "exit 3"]);
}

#[test]
fn ignored_settings_are_named_before_a_migration() {
    let file = node(0, "broker,controller", &[0]) + "\nmetadata.max.retention.ms=1000\nnum.io.threads=64\n";
    let mut world = World::of_files(&[&file]);
    world.run("topic create rivers --config remote.copy.lag.ms=5000");
    world.run("config alter --broker default log.remote.copy.lag.bytes=100");
    assert_output(&world, "migrate check", &["topic rivers: remote.copy.lag.ms=5000 will have no effect: a segment"]);
    world.stop_node(0);
    let notes = report(&world, &format!("takeover {}", world.file("0.properties")), 0)["notes"].clone();
    let notes = notes.as_array().expect("it is a list").iter().filter_map(Value::as_str);
    let named: Vec<&str> = notes.filter_map(|note| Some(note.split_once(" has NO EFFECT, unlike")?.0)).collect();
    let expected = [
        "metadata.max.retention.ms=1000 of this node",
        "log.remote.copy.lag.bytes=100 of all brokers",
        "remote.copy.lag.ms=5000 of topic rivers",
    ];
    assert_eq!(named, expected);
}

#[test]
fn a_rollback_warns_of_archiving_records_and_vltavas_own_configs() {
    let mut world = single_node();
    world.run("topic create jobs --partitions 1");
    world.run("config alter --group workers share.auto.offset.reset=earliest vltava.share.retry.backoff.ms=1");
    // The topic does not exist, so the dead letters cannot be written.
    world.run("config alter --group workers errors.deadletterqueue.topic.name=dlq.jobs");
    world.run("produce jobs < a|b");
    assert_output(&world, "consume jobs --share-group workers -n 2 --reject", &["a\nb\n"]);
    world.stop_node(0);
    let back = format!("takeover --back {}", world.file("0.properties"));
    let notes =
        ["workers (2) are in the state \"archiving\"", "NO DEAD LETTERS", "vltava.share.retry.backoff.ms of workers"];
    assert_output(&world, &back, &notes);

    world.start_node(0);
    while !world.run("topic list").contains("jobs") {
        assert!(world.is_within_timeout(), "the node did not start");
    }
    world.run("config delete --group workers errors.deadletterqueue.topic.name");
    for value in ["c", "d"] {
        world.run(&format!("produce jobs < {value}"));
        assert_output(&world, "consume jobs --share-group workers -n 1", &[&format!("\n{value}\n")]);
    }
    world.stop_node(0);
    assert_eq!(report(&world, &back, 0)["archiving_records"], 0);
}

#[test]
fn the_journal_of_a_killed_node_blocks_the_rollback_until_it_is_replayed() {
    let mut world = single_node();
    world.run("topic create rivers --partitions 1");
    world.run("produce rivers < synced");
    world.run("produce rivers < journaled");
    world.kill_node(0);
    let back = format!("takeover --back {}", world.file("0.properties"));
    assert!(report(&world, &back, 1)["to_change"].to_string().contains(".vltava_journal.0 may have acknowledged"));
    assert_eq!(report(&world, &format!("{back} --apply"), 0)["to_change"], json!([]));
}

#[test]
fn dynamic_configs_that_kafka_would_discard_block_the_rollback() {
    let mut world = single_node();
    assert_output(&world, "config alter --broker default num.io.threads=32 log.retention.ms=-1", &["num.io.threads"]);
    let reason = "num.io.threads can be at most halved or doubled, not changed from 8 to 32";
    while !world.run("migrate check").contains(reason) {
        assert!(world.is_within_timeout(), "{}", world.run("migrate check"));
    }
    // The only voter is never safe to stop.
    let rollback = &report(&world, "migrate status", 1)["rollback"];
    assert!(rollback["possible"] == false && rollback["notes"].to_string().contains(reason), "{rollback}");
    world.stop_node(0);
    let file = world.file("0.properties");
    let back = format!("takeover --back {file}");
    assert!(report(&world, &back, 1)["to_change"].to_string().contains(reason));

    let settings = std::fs::read_to_string(&file).expect("it was written");
    std::fs::write(&file, settings + "num.io.threads=32\n").expect("the test owns it");
    assert_eq!(report(&world, &back, 0)["to_change"], json!([]));
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in
        std::fs::read_dir(directory).expect("it is a directory").map(|entry| entry.expect("it is listed").path())
    {
        match std::fs::read(&path) {
            // It holds the id of the last process that locked the directory.
            Ok(_) if path.ends_with(".lock") => {}
            Ok(bytes) => drop(found.insert(path, bytes)),
            Err(_) => found.extend(files(&path)),
        }
    }
    found
}

/// Replaces text in a file of record batches, and corrects their checksums.
fn patch_batches(mut bytes: &mut [u8], old: &[u8], new: &[u8]) {
    while let Some(at) = bytes.windows(old.len()).position(|window| window == old) {
        bytes[at..at + old.len()].copy_from_slice(new);
    }
    while let Some(length) = bytes
        .get(8..12)
        .map(|field| u32::from_be_bytes(field.try_into().expect("four bytes")))
        .filter(|length| *length > 0)
    {
        let (batch, rest) = bytes.split_at_mut(12 + length as usize);
        let step = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82F6_3B78);
        let crc = !batch[21..].iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), step));
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
        bytes = rest;
    }
}

#[test]
fn an_unknown_feature_is_refused_before_anything_is_written() {
    let mut world = single_node();
    assert_output(&world, "topic create rivers", &["created"]);
    world.stop_node(0);
    let directory = PathBuf::from(world.file("0"));
    for (path, mut bytes) in files(&directory.join("__cluster_metadata-0")) {
        if path.extension().is_some_and(|extension| extension == "log" || extension == "checkpoint") {
            patch_batches(&mut bytes, b"group.version", b"later.version");
            std::fs::write(path, bytes).expect("the file is writable");
        }
    }
    let before = files(&directory);
    // `takeover` comes first: without the check, `serve` would not exit.
    for command in ["takeover", "serve --config"] {
        let command = format!("{command} {}", world.file("0.properties"));
        assert_output(&world, &command, &["finalized later.version=1", "nothing was changed", "exit 1"]);
    }
    let after = files(&directory);
    let changed = before.keys().chain(after.keys()).find(|path| before.get(*path) != after.get(*path));
    assert_eq!(changed, None);
}
