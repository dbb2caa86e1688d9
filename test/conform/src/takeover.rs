//! Migrates a Kafka cluster in place, runs a workload, and rolls back to Kafka, comparing the contents after each
//! switch.

use crate::broker::vltava;
use crate::case::{command, java};
use crate::foreign;
use crate::kafka::{self, Kafka};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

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
    /// How many records Kafka has before.
    pub records: u64,
    /// How long clients work on the cluster once it is taken over.
    pub seconds: u64,
    /// The jars of the Kafka that is taken over and goes on afterwards, where it is not the newest.
    pub kafka: Option<String>,
}

/// Processes that do not outlive a failed run.
struct Nodes(Vec<Child>);

impl Nodes {
    fn stop(mut self) {
        kafka::stop(std::mem::take(&mut self.0));
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for node in &mut self.0 {
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

/// What a program of `cases/java` prints.
pub fn ask(bootstrap: &str, case: &str, arguments: &[&str]) -> String {
    let output = command(case).args(arguments).env("BOOTSTRAP", bootstrap).output().expect("java is there");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{case} {arguments:?}: {errors}");
    String::from_utf8(output.stdout).expect("it prints text")
}

fn settings(kafka: &Kafka, node: usize) -> String {
    kafka.folder.join(node.to_string()).join("server.properties").display().to_string()
}

/// Runs this broker in the place of each node.
fn serve(kafka: &Kafka, count: usize) -> Nodes {
    let start = |node| {
        let log = std::fs::File::create(kafka.folder.join(format!("{node}.log"))).expect("our folder takes a file");
        let mut serve = vltava();
        serve.args(["serve", "--config", &settings(kafka, node)]).stdout(Stdio::null()).stderr(log);
        serve.spawn().expect("the binary is built")
    };
    let nodes = Nodes((0..count).map(start).collect());
    open(&kafka.bootstrap);
    nodes
}

/// Waits until every broker takes connections.
pub(crate) fn open(bootstrap: &str) {
    let give_up = Instant::now() + START_MAX;
    for address in bootstrap.split(',') {
        while TcpStream::connect(address).is_err() {
            assert!(Instant::now() < give_up, "{address}: no connection");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// What is said of each node, and whether all is well with it.
fn takeover(kafka: &Kafka, node: usize, words: &[&str]) -> (bool, String) {
    let output = vltava().arg("takeover").args(words).arg(settings(kafka, node)).output();
    let output = output.expect("the binary is built");
    let said = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    (output.status.success(), said)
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
    ask(&bootstrap, "java/Fill.java", &["old", &records, &replicas, "security"]);
    let (old, secured) = (ask(&bootstrap, "java/Digest.java", &[]), ask(&bootstrap, "java/Digest.java", &["security"]));
    step(&format!("Kafka has {records} records in {count} nodes"));
    let (is_well, said) = takeover(&kafka, 0, &[]);
    assert!(!is_well && said.contains("Apache Kafka uses the data directory"), "{said}");
    kafka.stop();
    for node in 0..count {
        let (is_well, said) = takeover(&kafka, node, &[]);
        assert!(is_well, "{said}");
        for part in ["SCRAM credentials (1)", "vltava serve --config"] {
            assert!(said.contains(part), "{said}");
        }
    }

    let nodes = serve(&kafka, count);
    same(&old, &ask(&bootstrap, "java/Digest.java", &[]), "the contents changed in the takeover");
    step("taken over: the contents are unchanged");
    ask(&bootstrap, "java/Fill.java", &["new", &records, &replicas]);
    let worked = ask(&bootstrap, "java/Work.java", &[&options.seconds.to_string(), &replicas]);
    step(&format!("{} s of work: {}", options.seconds, worked.trim_end()));
    let new = ask(&bootstrap, "java/Digest.java", &[]);
    nodes.stop();
    for node in 0..count {
        let (is_well, said) = takeover(&kafka, node, &["--back"]);
        assert!(is_well && said.contains("ready for rollback. Start Kafka"), "{said}");
    }

    kafka.again();
    let back = ask(&bootstrap, "java/Digest.java", &["security"]);
    let (data, security) = back.split_at_checked(new.len()).unwrap_or((&back, ""));
    same(&new, data, "the contents changed in the rollback");
    assert_eq!(security, &secured[old.len()..], "ACLs, quotas or users changed");
    ask(&bootstrap, "java/Fill.java", &["newest", "100", &replicas]);
    step("rolled back to Kafka: the contents are unchanged");
}

/// Migrates one node and rolls it back under running consumer, share and streams groups. `version` is the release line
/// of Kafka and its clients, and `jars` is its classpath unless it is the default one. Panics if a group loses state.
pub fn migrate_live_groups(version: &str, jars: Option<&str>) {
    foreign::install().expect("the clients can be installed");
    let mut kafka = Kafka::start_of(jars, 1, FAST_GROUPS);
    let mut program = java(&jars.map_or_else(foreign::classpath, foreign::classpath_with), "LiveGroups");
    program.arg(version).env("BOOTSTRAP", &kafka.bootstrap).current_dir(&kafka.folder);
    let mut clients = Nodes(vec![program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("java starts")]);
    let mut input = clients.0[0].stdin.take().expect("it is piped");
    let mut output = BufReader::new(clients.0[0].stdout.take().expect("it is piped")).lines();
    // Every wait in the program has a deadline, so it responds or exits.
    let mut round = || writeln!(input).is_ok() && output.next().is_some_and(|line| line.is_ok_and(|it| it == "done"));
    assert!(round(), "the groups failed on Kafka, before the takeover");

    kafka.stop();
    let (is_ready, report) = takeover(&kafka, 0, &["--json"]);
    assert!(is_ready && report.contains(r#""newer_groups":["consumers","abandoned","queue","counter"]"#), "{report}");
    let nodes = serve(&kafka, 1);
    let log = || std::fs::read_to_string(kafka.folder.join("0.log")).unwrap_or_default();
    assert!(round(), "the groups failed after the takeover; the broker logged:\n{}", log());

    nodes.stop();
    let (is_ready, report) = takeover(&kafka, 0, &["--back"]);
    assert!(is_ready && report.contains(&format!("Apache Kafka {version} or newer")), "{report}");
    kafka.again();
    assert!(round(), "the groups failed after the rollback");
}
