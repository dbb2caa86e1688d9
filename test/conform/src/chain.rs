//! Tests exactly-once processing while brokers and clients are killed.
//!
//! Transactional producers write transfers, which librdkafka and then Kafka's `TransactionalMessageCopier` copy. The
//! amounts must balance, and each copy must contain every record exactly once.

use crate::nodes::{Nodes, ctl};
use crate::{case, foreign};
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use types::Rng;

const SETTINGS: &[&str] = &[
    "group.min.session.timeout.ms=6000",
    "min.insync.replicas=2",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
];
const TOPICS: [&str; 3] = ["transfers", "copies", "copies-of-copies"];
const FEEDERS: usize = 3;
const COPIERS: usize = 2;
/// Each instance of Kafka's copier handles one partition.
const PARTITIONS: usize = 4;
const COPIER: &str = "org.apache.kafka.tools.TransactionalMessageCopier";

/// A client that is restarted whenever it exits.
struct Client {
    name: String,
    make: Box<dyn Fn() -> Command>,
    child: Option<Child>,
    /// How often it was started.
    starts: u64,
}

impl Client {
    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Starts the client unless it is running. Kafka's copier exits when it reaches the end of its input.
    fn keep(&mut self, directory: &Path) -> Result<(), String> {
        if let Some(child) = &mut self.child
            && child.try_wait().map_err(|error| error.to_string())?.is_none()
        {
            return Ok(());
        }
        let log = File::options().create(true).append(true).open(directory.join(format!("{}.log", self.name)));
        let log = log.map_err(|error| error.to_string())?;
        let mut command = (self.make)();
        command.stdin(Stdio::null()).stdout(log.try_clone().map_err(|error| error.to_string())?).stderr(log);
        self.child = Some(command.spawn().map_err(|error| format!("cannot start {}: {error}", self.name))?);
        self.starts += 1;
        Ok(())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.kill();
    }
}

fn script(bootstrap: &str, arguments: &[&str]) -> Command {
    let mut command = case::command("librdkafka/chain.py");
    command.args(arguments).env("BOOTSTRAP", bootstrap).env("PYTHONUNBUFFERED", "1");
    command
}

fn clients(bootstrap: &str, notes: &Path) -> Vec<Client> {
    let mut clients = Vec::new();
    let mut add = |name: String, make: Box<dyn Fn() -> Command>| {
        clients.push(Client { name, make, child: None, starts: 0 });
    };
    for number in 0..FEEDERS {
        let name = format!("feeder-{number}");
        let (bootstrap, file) = (bootstrap.to_owned(), notes.join(&name).display().to_string());
        let own = name.clone();
        add(name, Box::new(move || script(&bootstrap, &["feed", &own, &file])));
    }
    for number in 0..COPIERS {
        let (bootstrap, own) = (bootstrap.to_owned(), format!("copier-{number}"));
        let name = own.clone();
        add(name, Box::new(move || script(&bootstrap, &["copy", &own, TOPICS[0], TOPICS[1]])));
    }
    for partition in 0..PARTITIONS {
        let bootstrap = bootstrap.to_owned();
        let make = move || {
            let mut java = Command::new("java");
            java.args([
                "-XX:+UseSerialGC",
                "-XX:TieredStopAtLevel=1",
                "-Xmx128m",
                "-cp",
                &foreign::classpath(),
                COPIER,
            ]);
            java.args(["--broker-list", &bootstrap, "--input-topic", TOPICS[1], "--output-topic", TOPICS[2]]);
            java.args(["--input-partition", &partition.to_string(), "--transaction-size", "50"]);
            java.args(["--transactional-id", &format!("kafkas-copier-{partition}"), "--enable-random-aborts"]);
            java.args(["--consumer-group", &format!("kafkas-copier-{partition}"), "--transaction-timeout", "15000"]);
            java
        };
        add(format!("kafkas-copier-{partition}"), Box::new(make));
    }
    clients
}

pub fn run(seconds: u64, seed: u64) -> Result<(), String> {
    foreign::install()?;
    let mut nodes = Nodes::start(SETTINGS)?;
    let (directory, bootstrap) = (nodes.directory().to_path_buf(), nodes.bootstrap());
    let notes = directory.join("notes");
    fs::create_dir_all(&notes).map_err(|error| error.to_string())?;
    println!("seed {seed}, {seconds} s of faults, in {}", directory.display());
    let done = run_with_faults(&directory, &bootstrap, &notes, seconds, seed);
    if done.is_err() {
        nodes.keep();
    }
    done.map_err(|why| format!("seed {seed}: {why}\nlogs and notes are kept in {}", directory.display()))
}

fn run_with_faults(directory: &Path, bootstrap: &str, notes: &Path, seconds: u64, seed: u64) -> Result<(), String> {
    case::prepare("librdkafka/chain.py", &[&["prepare"], &TOPICS[..]].concat(), bootstrap)?;
    let mut clients = clients(bootstrap, notes);
    let mut rng = Rng::new(seed);
    let end = Instant::now() + Duration::from_secs(seconds);
    let (mut kills, mut pauses) = (0, 0);
    while Instant::now() < end {
        clients.iter_mut().try_for_each(|client| client.keep(directory))?;
        thread::sleep(Duration::from_millis(500 + rng.below(3500)));
        let node = u16::try_from(1 + rng.below(3)).expect("three");
        match rng.below(5) {
            0 | 1 => {
                ctl(directory, "kill", node)?;
                thread::sleep(Duration::from_millis(rng.below(3000)));
                ctl(directory, "start", node)?;
                kills += 1;
            }
            2 => {
                ctl(directory, "pause", node)?;
                thread::sleep(Duration::from_millis(rng.below(12_000)));
                ctl(directory, "resume", node)?;
                pauses += 1;
            }
            _ => {
                let victim = usize::try_from(rng.below(clients.len() as u64)).expect("few");
                clients[victim].kill();
            }
        }
    }
    // Stop the producers, so that the copiers can catch up.
    clients.iter_mut().take(FEEDERS).for_each(Client::kill);
    let judged = judge(directory, bootstrap, notes, &mut clients[FEEDERS..])?;
    let starts: u64 = clients.iter().map(|client| client.starts).sum();
    println!("{judged}, under {kills} kills and {pauses} pauses of brokers, with {starts} client starts");
    Ok(())
}

fn judge(directory: &Path, bootstrap: &str, notes: &Path, copiers: &mut [Client]) -> Result<String, String> {
    let notes = notes.display().to_string();
    let arguments = [&["judge", &notes], &TOPICS[..]].concat();
    let mut judge = script(bootstrap, &arguments);
    judge.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut judge = judge.spawn().map_err(|error| error.to_string())?;
    while judge.try_wait().map_err(|error| error.to_string())?.is_none() {
        copiers.iter_mut().try_for_each(|client| client.keep(directory))?;
        thread::sleep(Duration::from_millis(100));
    }
    let output = judge.wait_with_output().map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
