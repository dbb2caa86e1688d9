//! Runs every example in `--help` and every `vltava` command in the manual.

use crate::help::{pages, section};
use crate::world::World;
use std::io::{BufRead, BufReader};
use std::process::{Command, Output, Stdio};

/// These need other hosts, other disks or more brokers, so only their arguments are checked.
const ELSEWHERE: [&str; 16] = [
    "broker maintenance start 3",
    "broker can-stop 3",
    "broker decommission 3",
    "/mnt/first",
    "/opt/kafka",
    "broker drain 3",
    "broker move-replicas",
    "broker scrub rivers:3",
    "cluster add-voter",
    "cluster move-metadata",
    "elect-leaders rivers:3",
    "migrate status",
    "set-replicas rivers:0",
    "set-replication-factor rivers 3",
    "example.com",
    "10.0.0.",
];
/// These run until they are stopped.
const ENDLESS: [&str; 2] = ["--group readers --from-beginning --json", "--matching"];

/// The examples of all commands, with their line continuations.
fn examples() -> Vec<String> {
    let mut found: Vec<String> = Vec::new();
    for (_, help) in pages("--help") {
        for line in section(&help, "Examples:") {
            match found.last_mut().filter(|example| example.ends_with('\\')) {
                Some(example) => *example += &format!("\n{line}"),
                None => found.push(line.trim().to_owned()),
            }
        }
    }
    found
}

fn shell(world: &World, line: &str) -> Command {
    let binary = std::path::Path::new(env!("CARGO_BIN_EXE_vltava"));
    let directory = binary.parent().expect("it has a parent directory").display().to_string();
    let path = format!("{directory}:{}", std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("bash");
    vltava_process::without_settings(&mut shell);
    shell.args(["-c", line]).current_dir(world.file("")).env("PATH", path).env("VLTAVA_BOOTSTRAP", world.bootstrap());
    // The broker has port 0, so its registry is not at the default distance.
    shell.env("VLTAVA_SCHEMA_REGISTRY", world.registry()).env("XDG_CONFIG_HOME", world.file("config"));
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    shell
}

fn run(world: &World, line: &str) -> Output {
    shell(world, line).output().unwrap_or_else(|error| panic!("{line}: {error}"))
}

#[test]
fn every_example_works() {
    let world = World::with_rules();
    for (name, text) in [
        ("rivers.tsv", "a\t1\nb\t2\n"),
        ("rivers.csv", "name,km\nVltava,430\n"),
        ("events.jsonl", "{\"id\":1}\n"),
        ("moldau.png", "\0"),
        ("secret.txt", "of alice\n"),
        ("server.properties", ""),
        ("gauge.avsc", r#"{"type":"record","name":"Gauge","fields":[]}"#),
        ("place.proto", r#"syntax = "proto3"; message Place {}"#),
        ("dam.proto", r#"syntax = "proto3"; import "common/place.proto"; message Dam { Place place = 1; }"#),
    ] {
        std::fs::write(world.file(name), text).expect("the directory exists");
    }
    for topic in ["lakes", "maps", "copy --partitions 24", "orders.new"] {
        world.run(&format!("topic create {topic}"));
    }
    world.run("produce orders.new < first");
    world.run("config alter --group workers errors.deadletterqueue.topic.name=dlq.jobs");
    let all = examples();
    assert!(all.len() > 50, "{all:?}");
    for example in all {
        // An earlier example may have deleted everything.
        for (part, partition) in [("--before 1000", 0), ("--partition 3 --offset 1000", 3)] {
            if example.contains(part) {
                let lines: Vec<String> = (0..1100).map(|number| number.to_string()).collect();
                world.run(&format!("produce rivers -p {partition} < {}", lines.join("|")));
            }
        }
        // The same command with a shorter duration.
        let line = example.replace("--num-records 60000", "--num-records 600").replace("1000000", "10000");
        if ENDLESS.iter().any(|part| line.contains(part)) {
            let mut child = shell(&world, &format!("exec {line}")).spawn().expect("there is a shell");
            let first = BufReader::new(child.stdout.take().expect("it is a pipe")).lines().next();
            assert!(first.is_some_and(|line| line.is_ok()), "{line} prints nothing");
            world.stop(child);
            continue;
        }
        if line.contains("example.com") || line.contains("10.0.0.") {
            continue;
        }
        // These would work on this machine's default data directory or on a real bucket, so only their options are checked.
        let is_offline = ["cluster recover", "cluster repair-zookeeper", "vltava restore", "vltava bucket"]
            .iter()
            .any(|it| line.contains(it));
        let line = if is_offline { format!("{line} --help") } else { line };
        let output = run(&world, &line);
        let printed = format!(
            "{line}: {}\n{}{}",
            output.status,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        if line.ends_with("user add alice") {
            assert!(printed.contains("cannot prompt for a password"), "{printed}");
            continue;
        }
        match ELSEWHERE.iter().any(|part| line.contains(part)) {
            true => assert_ne!(output.status.code(), Some(2), "{printed}"),
            false => assert!(output.status.success(), "{printed}"),
        }
    }
}

/// The commands in a page's fenced blocks, and whether each is marked as runnable in sequence.
fn commands(page: &str) -> Vec<(bool, String)> {
    let (mut found, mut fence) = (Vec::new(), None);
    for line in page.lines() {
        match (line.strip_prefix("```"), fence) {
            (Some(_), Some(_)) => fence = None,
            (Some(language), None) => fence = Some(language == "sh"),
            (None, Some(runs)) if line.contains("vltava ") && !line.contains("vltava is ready") => {
                found.push((runs, line.trim_start_matches("$ ").to_owned()));
            }
            // It prepares a file for the next command.
            (None, Some(true)) if line.starts_with("echo ") || line.starts_with("sed ") => {
                found.push((true, line.to_owned()));
            }
            (None, _) => {}
        }
    }
    found
}

#[test]
fn every_command_of_the_manual_works() {
    let docs = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let pages = std::fs::read_dir(docs).expect("the manual exists").filter_map(Result::ok);
    let mut count = 0;
    for page in pages.map(|page| page.path()).filter(|path| path.extension().is_some_and(|end| end == "md")) {
        let text = std::fs::read_to_string(&page).expect("it is text");
        let found = commands(&text);
        let world = World::with_rules();
        // A page may assume that the first steps were done.
        for topic in
            ["copy", "payments", "rivers"].iter().filter(|name| !text.contains(&format!("topic create {name}")))
        {
            world.run(&format!("topic create {topic}"));
            world.run(&format!("produce {topic} < first"));
        }
        for (runs, line) in found {
            count += 1;
            let names_cloud = ["s3://", "gs://", "az://"].iter().any(|scheme| line.contains(scheme));
            let output = match runs && !names_cloud {
                // The world has a single broker.
                true => run(&world, &line.replace("--replication-factor 3", "--replication-factor 1")),
                // It starts a broker, or needs a real bucket or more brokers, so only its arguments are checked.
                false if line.starts_with("vltava ") => run(&world, &format!("{line} --help")),
                false => continue,
            };
            let printed = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{}: {line}: {printed}", page.display());
        }
    }
    assert!(count > 15, "{count} commands");
}
