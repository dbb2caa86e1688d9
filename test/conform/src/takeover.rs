//! Migrates a Kafka cluster in place, runs a workload, and rolls back to Kafka, comparing the contents after each
//! switch.

use crate::case::{command, java};
use crate::foreign;
use crate::kafka::Kafka;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::{Duration, Instant};
use vltava_process::{Cluster, Process, Serve, vltava};

const SECURED: &[&str] =
    &["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"];
/// Small internal topics for one node, and short heartbeat intervals so that Kafka rebalances quickly.
const FAST_GROUPS: &[&str] = &[
    "transaction.state.log.num.partitions=2",
    "share.coordinator.state.topic.num.partitions=2",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "group.consumer.min.heartbeat.interval.ms=500",
    "group.consumer.heartbeat.interval.ms=500",
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.heartbeat.interval.ms=500",
    "group.streams.min.heartbeat.interval.ms=500",
    "group.streams.heartbeat.interval.ms=500",
    "group.streams.initial.rebalance.delay.ms=0",
];
pub(crate) const START_MAX: Duration = Duration::from_secs(60);

pub struct Options {
    pub nodes: usize,
    /// The number of records in Kafka before the migration.
    pub records: u64,
    /// How long the workload runs after the migration.
    pub seconds: u64,
    /// The jars of the Kafka release to migrate from and roll back to, unless it is the default one.
    pub kafka: Option<String>,
}

/// Runs a program of `cases/java`, and returns its output.
pub fn run_java(bootstrap: &str, case: &str, arguments: &[&str]) -> String {
    let output = command(case).args(arguments).env("BOOTSTRAP", bootstrap).output().expect("Java is installed");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{case} {arguments:?}: {errors}");
    String::from_utf8(output.stdout).expect("it prints text")
}

fn settings(kafka: &Kafka, node: usize) -> String {
    kafka.directory.join(node.to_string()).join("server.properties").display().to_string()
}

/// Starts Vltava in place of each node.
fn serve(kafka: &Kafka) -> Cluster {
    let mut nodes = Cluster::default();
    for (node, address) in kafka.bootstrap.split(',').enumerate() {
        let serve = Serve::new().config(settings(kafka, node)).into_command();
        nodes.spawn(node, address, serve, kafka.directory.join(format!("{node}.log"))).expect("the binary starts");
    }
    nodes.wait_listening(START_MAX).expect("the nodes start");
    nodes
}

/// Runs `vltava takeover` on a node.
fn takeover(kafka: &Kafka, node: usize, words: &[&str]) -> (bool, String) {
    run_vltava(&[&["takeover"], words, &[&settings(kafka, node)]].concat())
}

/// Whether a command succeeded, and its standard output followed by its standard error.
pub(crate) fn run_vltava(words: &[&str]) -> (bool, String) {
    let output = vltava().args(words).output().expect("the binary is built");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    (output.status.success(), printed)
}

/// The lines of a text, shortened: a compacted partition is one line.
fn differences(before: &str, after: &str) -> String {
    let short = |line: &str| line.chars().take(300).collect::<String>();
    let lines = before.lines().zip(after.lines()).filter(|(one, other)| one != other);
    lines.map(|(one, other)| format!("was {}\nis  {}\n", short(one), short(other))).collect()
}

#[track_caller]
pub(crate) fn same(before: &str, after: &str, what: &str) {
    assert!(before == after, "{what}:\n{}", differences(before, after));
}

/// Panics if the contents differ after the migration or the rollback.
pub fn migrate_and_roll_back(options: &Options) {
    let start = Instant::now();
    let step = |what: &str| println!("[{:4} s] {what}", start.elapsed().as_secs());
    let count = options.nodes;
    let (replicas, records) = (count.to_string(), options.records.to_string());
    foreign::install().expect("the clients can be installed");
    let mut kafka = Kafka::start_of(options.kafka.as_deref(), count, SECURED);
    let bootstrap = kafka.bootstrap.clone();
    run_java(&bootstrap, "java/Fill.java", &["old", &records, &replicas, "security"]);
    let (old, secured) =
        (run_java(&bootstrap, "java/Digest.java", &[]), run_java(&bootstrap, "java/Digest.java", &["security"]));
    step(&format!("Kafka has {records} records in {count} nodes"));
    let (is_well, printed) = takeover(&kafka, 0, &[]);
    assert!(!is_well && printed.contains("Apache Kafka uses the data directory"), "{printed}");
    kafka.stop();
    for node in 0..count {
        let (is_well, printed) = takeover(&kafka, node, &[]);
        assert!(is_well, "{printed}");
        for part in ["SCRAM credentials (1)", "vltava serve --config"] {
            assert!(printed.contains(part), "{printed}");
        }
    }

    let mut nodes = serve(&kafka);
    same(&old, &run_java(&bootstrap, "java/Digest.java", &[]), "the contents changed in the takeover");
    step("taken over: the contents are unchanged");
    run_java(&bootstrap, "java/Fill.java", &["new", &records, &replicas]);
    let worked = run_java(&bootstrap, "java/Work.java", &[&options.seconds.to_string(), &replicas]);
    step(&format!("{} s of work: {}", options.seconds, worked.trim_end()));
    let new = run_java(&bootstrap, "java/Digest.java", &[]);
    nodes.stop_all().expect("the nodes stop");
    for node in 0..count {
        let (is_well, printed) = takeover(&kafka, node, &["--back"]);
        assert!(is_well && printed.contains("ready for rollback. Start Kafka"), "{printed}");
    }

    kafka.again();
    let back = run_java(&bootstrap, "java/Digest.java", &["security"]);
    let (data, security) = back.split_at_checked(new.len()).unwrap_or((&back, ""));
    same(&new, data, "the contents changed in the rollback");
    assert_eq!(security, &secured[old.len()..], "ACLs, quotas or users changed");
    run_java(&bootstrap, "java/Fill.java", &["newest", "100", &replicas]);
    step("rolled back to Kafka: the contents are unchanged");
}

/// Migrates one node and rolls it back under running consumer, share and streams groups. `version` is the release line
/// of Kafka and its clients, and `jars` is its classpath unless it is the default one. Panics if a group loses state.
pub fn migrate_live_groups(version: &str, jars: Option<&str>) {
    foreign::install().expect("the clients can be installed");
    let mut kafka = Kafka::start_of(jars, 1, FAST_GROUPS);
    let mut program = java(&jars.map_or_else(foreign::classpath, foreign::classpath_with), "LiveGroups");
    program.arg(version).env("BOOTSTRAP", &kafka.bootstrap).current_dir(&kafka.directory);
    let mut clients = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("java starts");
    let mut input = clients.stdin.take().expect("it is piped");
    let mut output = BufReader::new(clients.stdout.take().expect("it is piped")).lines();
    let _clients = Process::adopt(clients);
    // Every wait in the program has a deadline, so it responds or exits.
    let mut round = || writeln!(input).is_ok() && output.next().is_some_and(|line| line.is_ok_and(|it| it == "done"));
    assert!(round(), "the groups failed on Kafka, before the takeover");

    kafka.stop();
    let (is_ready, report) = takeover(&kafka, 0, &["--json"]);
    assert!(is_ready && report.contains(r#""newer_groups":["consumers","abandoned","queue","counter"]"#), "{report}");
    let mut nodes = serve(&kafka);
    assert!(round(), "the groups failed after the takeover; the broker logged:\n{}", nodes.output(0));

    nodes.stop_all().expect("the nodes stop");
    let (is_ready, report) = takeover(&kafka, 0, &["--back"]);
    assert!(is_ready && report.contains(&format!("Apache Kafka {version} or newer")), "{report}");
    kafka.again();
    assert!(round(), "the groups failed after the rollback");
}
