//! Tests of `vltava secure`: securing a running cluster, and validating a supplied certificate.

use crate::world::World;
use std::fs;

/// The configuration of one of three combined broker and controller nodes.
fn node(number: usize) -> String {
    let voters: Vec<String> = (0..3).map(|node| format!("{node}@127.0.0.1:PORT{}", node + 3)).collect();
    format!(
        "process.roles=broker,controller\nnode.id={number}\nlog.dirs=FOLDER\n\
         listeners=PLAINTEXT://127.0.0.1:PORT{number},CONTROLLER://127.0.0.1:PORT{}\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters={}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         default.replication.factor=3\nmin.insync.replicas=2\noffsets.topic.replication.factor=3\nvltava.http.listen=none\n",
        number + 3,
        voters.join(","),
    )
}

fn client_address(world: &World, node: usize) -> String {
    let settings = fs::read_to_string(world.file(&format!("{node}.properties"))).expect("it was written");
    let (_, rest) = settings.split_once("listeners=PLAINTEXT://").expect("it has a listener for clients");
    rest.split(',').next().expect("there is another").to_owned()
}

/// Performs a rolling restart while producing to all partitions. Every write must succeed.
fn restart_all(world: &mut World, credentials: &str, files: &[String]) {
    // A producer that starts while a node is down needs the other bootstrap servers.
    let all: Vec<String> = (0..3).map(|node| client_address(world, node)).collect();
    let writes =
        format!("perf produce rivers --num-records 5000 --throughput 500 --bootstrap {} {credentials}", all.join(","));
    let mut writing = vec![world.spawn(&writes)];
    for (node, file) in files.iter().enumerate() {
        world.restart(node, file);
        let is_healthy = |output: &str| output.contains("all in sync") && !output.contains("fenced");
        let described = format!("cluster describe {credentials}");
        // A node that has just stopped may briefly still appear live.
        while !(fs::read_to_string(file).is_ok()
            && is_healthy(&world.run(&described))
            && is_healthy(&world.run(&described)))
        {
            assert!(world.is_within_timeout(), "node {node}: {}", world.run(&described));
        }
        writing.push(world.spawn(&writes));
    }
    for writing in writing {
        let output = writing.wait_with_output().expect("our own child can be waited for");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

#[test]
fn a_cluster_is_secured_while_it_runs() {
    let mut world = World::of_files(&[&node(0), &node(1), &node(2)]);
    while !world.run("topic create rivers --partitions 6").contains("created topic") {
        assert!(world.is_within_timeout(), "the nodes find no leader: {}", world.run("cluster describe"));
    }
    let first = world.file("secure-0");
    for node in 0..3 {
        let (config, to) = (world.file(&format!("{node}.properties")), world.file(&format!("secure-{node}")));
        let like = if node == 0 { String::new() } else { format!("--like {first}") };
        let output = world.run(&format!("secure --config {config} --host 127.0.0.1 --gradually --to {to} {like}"));
        assert!(output.contains("vltava.security.optional"), "{output}");
    }
    let files = [0, 1, 2].map(|node| world.file(&format!("secure-{node}/server.properties")));
    restart_all(&mut world, "", &files);

    let admin = format!("--command-config {first}/client.properties");
    let made = world.run(&format!("user add alice --password-file - {admin} < secret"));
    assert!(made.contains("credentials for user alice"), "{made}");
    for file in &files {
        let text = fs::read_to_string(file).expect("it was written");
        fs::write(file, text.replace("vltava.security.optional=true", "")).expect("it is ours");
    }
    restart_all(&mut world, &admin, &files);
    let offsets = world.run(&format!("kafka-get-offsets --topic rivers {admin}"));
    let written: usize = offsets
        .lines()
        .filter_map(|line| line.strip_prefix("rivers:")?.rsplit(':').next()?.parse::<usize>().ok())
        .sum();
    assert_eq!(written, 40_000, "{offsets}");
    let refused = world.run("topic list");
    assert!(refused.contains("exit"), "{refused}");
}

#[test]
fn a_supplied_certificate_is_validated() {
    let world = World::without_broker();
    let directory = format!("{}/secure-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    let [first, second] = ["first", "second"].map(|name| {
        let to = format!("{directory}/{name}");
        let made = world.run(&format!("secure --host kafka.example.com --to {to}"));
        assert!(made.contains("authority.key"), "{made}");
        to
    });
    let taken = |host: &str, ca: &str, to: &str| {
        world.run(&format!(
            "secure --host {host} --certificate {first}/broker.pem --authority {ca}/authority.pem --to {directory}/{to}"
        ))
    };
    let other = taken("kafka.example.org", &first, "a");
    assert!(other.contains("is for another host") && other.ends_with("exit 1\n"), "{other}");
    let strange = taken("kafka.example.com", &second, "a");
    assert!(strange.contains("not signed by a trusted CA"), "{strange}");
    let good = taken("kafka.example.com", &first, "b");
    assert!(good.contains("was written") && !good.contains("authority.key"), "{good}");
    let read = |path: String| fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    assert_eq!(read(format!("{directory}/b/broker.pem")), read(format!("{first}/broker.pem")));
    let next = world.run(&format!("secure --host kafka.example.com --like {directory}/b --to {directory}/c"));
    assert!(next.contains("authority.key") && next.contains("--certificate"), "{next}");
    fs::remove_dir_all(directory).expect("it is ours");
}
