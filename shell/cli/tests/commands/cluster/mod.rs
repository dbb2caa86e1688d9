//! Tests of `vltava cluster`, `broker` and `doctor`, on healthy and misconfigured clusters.

mod cordons;
mod diagnosis;
mod maintenance;
mod upgrade;

use crate::check;
use crate::world::World;
use expect_test::expect;
use serde_json::Value;
use std::net::TcpListener;
use std::thread;
use std::time::{Duration, Instant};

#[test]
fn one_broker_is_a_cluster() {
    let world = World::start();
    check(
        &world,
        "topic create rivers --partitions 2
        broker list
        broker list --json
        broker drain 1 --dry-run
        broker drain 7
        broker drain 1 --throttle fast
        broker unregister 1
        cluster balance --dry-run
        cluster balance --json",
        expect![[r#"
            $ topic create rivers --partitions 2
            created topic rivers, 2 partitions, 1 replica
            $ broker list
            BROKER  ADDRESS          RACK  STATE  CONDITION  REPLICAS  LEADERS  SIZE
                 1  BROKER  -     alive  sound             2        2   0 B
            $ broker list --json
            [{"broker":1,"condition":"sound","condition_detail":null,"cordoned":false,"host":"127.0.0.1","leaders":2,"port":PORT,"rack":null,"replicas":2,"size_bytes":SIZE,"state":"alive"}]
            $ broker drain 1 --dry-run
            vltava: cannot drain broker 1: there is no other live broker; start one first
            exit 1
            $ broker drain 7
            vltava: broker 7 does not exist (known broker ids: 1)
            exit 4
            $ broker drain 1 --throttle fast
            error: invalid value 'fast' for '--throttle <RATE>': expected a positive rate such as 50MB/s, 64MiB/s or a number of bytes per second

            For more information, try '--help'.
            exit 2
            $ broker unregister 1
            vltava: cannot unregister broker 1 while it is running: stop it first
            exit 1
            $ cluster balance --dry-run
            balance the cluster: nothing to move
            $ cluster balance --json
            {"bytes":0,"done":true,"elections":0,"estimated_seconds":0,"moves":[],"notes":[],"plan":"balance the cluster","throttle_bytes_per_second":null}
        "#]],
    );
    let described = json(&world, "cluster describe --json");
    assert_eq!(described["brokers"][0]["replicas"], 2);
    assert_eq!(described["brokers"][0]["state"], "alive");
    assert_eq!(described["controller"], 1);
    assert_eq!(described["health"]["partitions"], 2);
    assert_eq!(described["health"]["under_replicated"], Value::Array(vec![]));
    let text = world.run("cluster describe");
    assert!(text.contains("partitions  2, all in sync\n"), "{text}");
}

#[test]
fn doctor_reports_no_problem_on_a_healthy_broker() {
    let world = World::start();
    let report = json(&world, "doctor --json");
    assert_eq!(report["healthy"], true, "{report}");
    // The fixture's HTTP port is 0, and the disk may be slow while many tests run.
    let is_other = |finding: &&Value| !finding["what"].as_str().is_some_and(|what| what.contains(" is slow: "));
    assert_eq!(report["findings"].as_array().expect("a list").iter().filter(is_other).count(), 1, "{report}");
    assert_eq!(report["brokers"][0]["result"], "ok");
    assert_eq!(report["brokers"][0]["cluster"], report["cluster"]);
    let text = world.run("doctor");
    assert!(text.contains("note  broker 1: did not check for slow disks"), "{text}");
    assert!(!text.contains("no problems found") && !text.contains("PROBLEM"), "{text}");
}

/// The first finding of `doctor` for a broker that advertises this address.
fn diagnose(advertised: &str) -> [String; 3] {
    let world = World::with(&["--set", &format!("advertised.listeners=PLAINTEXT://{advertised}")]);
    first_finding(&world)
}

fn first_finding(world: &World) -> [String; 3] {
    let report = json(world, "doctor --json --timeout 2");
    assert_eq!(report["healthy"], false, "{report}");
    let finding = &report["findings"][0];
    let result = if report["brokers"][0].is_null() { &report["bootstrap"][0] } else { &report["brokers"][0] };
    [&result["result"], &finding["setting"], &finding["what"]]
        .map(|value| value.as_str().unwrap_or_default().to_owned())
}

#[test]
fn doctor_names_the_faulty_setting() {
    let [result, setting, what] = diagnose("no-such-host.invalid:9092");
    assert_eq!([result.as_str(), setting.as_str()], ["name not found", "advertised.listeners"]);
    assert!(what.contains("cannot resolve the advertised host `no-such-host.invalid`"), "{what}");

    let nobody = World::without_broker();
    let [result, setting, what] = diagnose(nobody.bootstrap());
    assert_eq!([result.as_str(), setting.as_str()], ["refused", "advertised.listeners, listeners"]);
    assert!(what.contains("nothing is listening at the advertised address"), "{what}");

    let mute = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let [result, setting, what] = diagnose(&mute.local_addr().expect("it is bound").to_string());
    assert_eq!(result, "not Kafka's protocol");
    assert_eq!(setting, "advertised.listeners, listener.security.protocol.map");
    assert!(what.contains("the ApiVersions request failed"), "{what}");
    assert!(what.starts_with("the node seems to hang"), "{what}");

    let [_, setting, what] = diagnose(&nobody.bootstrap().replace("127.0.0.1", "[::]"));
    assert_eq!(setting, "advertised.listeners");
    assert!(what.contains("advertises a wildcard address"), "{what}");
}

#[test]
fn doctor_identifies_the_responding_service() {
    let other = World::start();
    let [_, setting, what] = diagnose(other.bootstrap());
    assert_eq!(setting, "advertised.listeners");
    assert!(what.contains("belongs to another cluster"), "{what}");

    let other = World::with(&["--node-id", "2"]);
    let [result, setting, what] = diagnose(other.bootstrap());
    assert_eq!([result.as_str(), setting.as_str()], ["another node", "advertised.listeners"]);
    assert!(what.contains("a different node responds at this address"), "{what}");
}

#[test]
fn doctor_works_without_a_broker() {
    let [result, setting, what] = first_finding(&World::without_broker());
    assert_eq!([result.as_str(), setting.as_str()], ["refused", "listeners"]);
    assert!(what.contains("nothing is listening on this port"), "{what}");
}

/// With two of three nodes down, no change is possible, and every command fails promptly.
#[test]
fn a_lost_quorum_is_reported_within_ten_seconds() {
    let ports = [(); 3].map(|()| vltava_process::free_address());
    let voters: Vec<String> = (1..).zip(&ports).map(|(id, address)| format!("{id}@{address}")).collect();
    let voters = voters.join(",");
    let start = |id: usize| {
        let (node, peer) = (id.to_string(), ports[id - 1].as_str());
        World::with(&["--node-id", &node, "--peer-listen", peer, "--voters", &voters])
    };
    let [world, second, third] = thread::scope(|scope| {
        let nodes = [1, 2, 3].map(|id| scope.spawn(move || start(id)));
        nodes.map(|node| node.join().expect("it starts"))
    });
    while world.run("broker list").matches("  alive  ").count() < 3 {
        assert!(world.is_within_timeout(), "not all records arrived");
    }
    world.run("topic create rivers --partitions 3 --replication-factor 3");
    world.run("produce rivers < a|b|c");
    world.run("consume rivers --group readers --from-beginning --max-messages 3");
    drop((second, third));
    // The quorum's leader needs a moment to notice that it has no followers.
    while !world.run("cluster describe").contains("controller  none") {
        assert!(world.is_within_timeout(), "a controller without a majority stays");
    }
    let check = |(command, printed, code): (&str, &str, &str)| {
        let begun = Instant::now();
        let text = world.run(command);
        let taken = begun.elapsed();
        // The target is ten seconds; the limit allows for a busy machine.
        assert!(taken < Duration::from_secs(15), "{command} took {taken:?}: {text}");
        assert!(text.contains(printed) && text.trim_end().ends_with(code), "{text}");
    };
    let (no_controller, silent) = ("the cluster has no active controller", "cannot connect to broker");
    let commands = [
        ("cluster describe", "controller  none: a majority of the voters (or ZooKeeper, if used) must be running", ""),
        ("broker list", "silent", ""),
        ("topic describe rivers", "PARTITION  LEADER", ""),
        ("config describe --topic rivers", "rivers", ""),
        ("topic create lakes", no_controller, "exit 3"),
        ("topic offsets rivers", silent, "exit 3"),
        ("consume rivers --from-beginning --exit-at-end", silent, "exit 3"),
        ("group list", silent, "exit 3"),
        ("transaction list", silent, "exit 3"),
        ("doctor", "the controller", "exit 1"),
    ];
    thread::scope(|scope| {
        commands.map(|command| scope.spawn(move || check(command))).map(|thread| thread.join().expect("it is right"))
    });
}

fn json(world: &World, command: &str) -> Value {
    let output = world.feed(command, &[]);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| {
        panic!(
            "{command}: {error}: {}{}",
            world.plain(&String::from_utf8_lossy(&output.stdout)),
            String::from_utf8_lossy(&output.stderr)
        )
    })
}

/// A common Kafka deployment: one dedicated controller, and one broker whose metadata log is in a different
/// directory from its replicas.
#[test]
fn a_controller_can_be_a_dedicated_node() {
    let common = "controller.listener.names=CONTROLLER\ncontroller.quorum.voters=100@127.0.0.1:PORT1\n\
                  listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\nvltava.http.listen=none\n";
    let controller = format!(
        "process.roles=controller\nnode.id=100\nlisteners=CONTROLLER://127.0.0.1:PORT1\nlog.dirs=FOLDER\n{common}"
    );
    let broker = format!(
        "process.roles=broker\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:PORT0\nlog.dirs=FOLDER/a,FOLDER/b\n\
         metadata.log.dir=FOLDER/metadata\n{common}"
    );
    let world = World::of_files(&[&controller, &broker]);
    while !world.run("topic create rivers --partitions 4").contains("created topic") {
        assert!(world.is_within_timeout(), "the broker does not join: {}", world.run("cluster describe"));
    }
    let sent = world.run("produce rivers < one|two");
    assert!(sent.contains("sent 2 records"), "{sent}");
    let described = json(&world, "cluster describe --json");
    assert_eq!((&described["controller"], &described["brokers"][0]["broker"]), (&100.into(), &1.into()), "{described}");
    assert_eq!(described["brokers"].as_array().map(Vec::len), Some(1), "{described}");
    let report = world.run("doctor");
    assert!(["broker 1: did not check", "node 100: skipped"].iter().all(|note| report.contains(note)), "{report}");
    let archive = world.file("bundle.tar.gz");
    let bundle = json(&world, &format!("doctor --json --bundle {archive}"))["bundle"].take();
    assert_eq!(bundle, serde_json::json!({ "path": archive, "nodes": [1, 100], "missing": [] }));
    let files = std::process::Command::new("tar").args(["-xzOf", &archive, "vltava-bundle/node-100"]).output();
    let files = String::from_utf8(files.expect("tar is installed").stdout).expect("it is text");
    assert!(
        ["\nprocess.roles=controller\n", "\n# HELP vltava_", " INFO "].iter().all(|it| files.contains(it)),
        "{files}"
    );
    let directories = world.run("broker log-dirs --json");
    assert!(!directories.contains("/metadata"), "{directories}");
    let metadata = std::fs::read_dir(world.file("1/metadata")).expect("the metadata log exists");
    assert!(metadata.flatten().all(|entry| !entry.file_name().to_string_lossy().starts_with("rivers")));
}
