//! Clusters that store their metadata in a real ZooKeeper, or import it from one.

mod mistakes;
mod tiering;

use conform_suite::case::command;
use conform_suite::foreign;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Stdio};
use std::time::{Duration, Instant};
use vltava_process::{Process, Serve, free_address, free_port, stop_all, vltava};

const START_MAX: Duration = Duration::from_secs(60);

/// A ZooKeeper that has the tree of a Kafka cluster below `/kafka`.
struct ZooKeeper {
    process: Child,
    stdout: BufReader<ChildStdout>,
    port: u16,
    directory: PathBuf,
}

impl ZooKeeper {
    fn start(name: &str) -> ZooKeeper {
        foreign::install().expect("the clients can be installed");
        let directory = std::env::temp_dir().join(format!("vltava-{name}-{}", std::process::id()));
        std::fs::create_dir_all(directory.join("zookeeper")).expect("the directory is writable");
        let port = free_port();
        let (process, stdout) = ZooKeeper::serve(&directory, port);
        ZooKeeper { process, stdout, port, directory }
    }

    fn serve(directory: &std::path::Path, port: u16) -> (Child, BufReader<ChildStdout>) {
        let fixture = conform_suite::home().join("../../pure/metadata/src/zookeeper_tree.txt");
        let mut program = command("java/Tree.java");
        program.arg(directory.join("zookeeper")).arg(port.to_string()).arg(fixture);
        let mut process = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Java is installed");
        let mut ready = String::new();
        let mut stdout = BufReader::new(process.stdout.take().expect("it is a pipe"));
        stdout.read_line(&mut ready).expect("a pipe can be read");
        assert_eq!(ready, "ready\n", "ZooKeeper does not start");
        (process, stdout)
    }

    /// Writes or removes one of the cluster's znodes, as an external client.
    fn change(&mut self, path: &str, data: Option<&str>) {
        let line = data.map_or(format!("{path}\n"), |data| format!("{path}\t{data}\n"));
        let input = self.process.stdin.as_mut().expect("it is a pipe");
        input.write_all(line.as_bytes()).and_then(|()| input.flush()).expect("it reads");
        let mut printed = String::new();
        self.stdout.read_line(&mut printed).expect("a pipe can be read");
        assert_eq!(printed, "done\n", "{line}");
    }

    fn stop(&mut self) {
        drop(self.process.stdin.take());
        self.process.wait().expect("our own child can be waited for");
    }

    /// The configuration file of the cluster's only broker, which is stopped, and its client address.
    fn node_of_kafka(&self) -> (String, String) {
        let data = self.directory.join("data");
        std::fs::create_dir_all(&data).expect("the directory is writable");
        let identity = "version=0\nbroker.id=1\ncluster.id=dAY3GnjcQVGVt1m7Wc5I3g\n";
        std::fs::write(data.join("meta.properties"), identity).expect("the directory is writable");
        let file = self.directory.join("server.properties");
        let (clients, zookeeper) = (free_address(), self.port);
        let settings = format!(
            "broker.id=1\nlisteners=PLAINTEXT://{clients}\nlog.dirs={}\nzookeeper.connect=127.0.0.1:{zookeeper}/kafka\n\
             vltava.http.listen=none\n",
            data.display()
        );
        std::fs::write(&file, settings).expect("the directory is writable");
        (file.display().to_string(), clients)
    }
}

impl Drop for ZooKeeper {
    fn drop(&mut self) {
        self.stop();
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

/// A command's standard output and standard error.
fn run_vltava(words: &[&str]) -> String {
    let output = vltava().args(words).output().expect("the binary is built");
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// Repeats a command until it prints the expected text.
fn say_until(words: &[&str], wanted: &str) {
    let give_up = Instant::now() + START_MAX;
    loop {
        let printed = run_vltava(words);
        if printed.contains(wanted) {
            return;
        }
        assert!(Instant::now() < give_up, "{words:?}: {printed}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Starts a broker with a log next to `path`, which is its configuration file or its data directory.
fn launch(path: &str, flags: &[&str]) -> Process {
    Serve::new().args(flags).spawn(format!("{path}.log")).expect("the binary starts")
}

fn serve(file: &str, address: &str) -> Process {
    let mut node = launch(file, &["--config", file]);
    node.wait_listening(address, START_MAX).expect("the broker starts");
    node
}

fn stop(node: Process) {
    stop_all(vec![node]).expect("the broker stops");
}

/// The metadata of a pre-4.0 Kafka cluster is imported from ZooKeeper, with its directories as Kafka left them.
#[test]
#[ignore = "needs a ZooKeeper"]
fn metadata_is_imported_from_zookeeper() {
    let mut zookeeper = ZooKeeper::start("from-zookeeper");
    let (file, clients) = zookeeper.node_of_kafka();
    let refused = Serve::new().config(&file).refusal();
    assert!(refused.contains("holds an Apache Kafka cluster. Run `vltava takeover` to preview"), "{refused}");
    let looked = run_vltava(&["takeover", &file]);
    assert!(looked.contains("4 topics in the cluster") && looked.contains("the metadata is in ZooKeeper"), "{looked}");
    let brought = run_vltava(&["takeover", "--apply", &file]);
    assert!(brought.contains("To start Vltava"), "{brought}");
    zookeeper.stop();
    let node = serve(&file, &clients);
    say_until(&["topic", "list", "--bootstrap", &clients], "compact");
    let described = run_vltava(&["config", "describe", "--topic", "plain", "--bootstrap", &clients]);
    assert!(described.contains("86400000"), "{described}");
    stop(node);
}

/// Metadata may stay in ZooKeeper: Kafka's tools then see the changes, and another broker can load it.
#[test]
#[ignore = "needs a ZooKeeper"]
fn metadata_stays_in_zookeeper() {
    let zookeeper = ZooKeeper::start("in-zookeeper");
    let (file, clients) = zookeeper.node_of_kafka();
    let brought = run_vltava(&["takeover", "--apply", "--in-zookeeper", &file]);
    assert!(brought.contains("To start Vltava"), "{brought}");
    let node = serve(&file, &clients);
    say_until(&["topic", "list", "--bootstrap", &clients], "compact");
    // It has no configs, so some of its znodes are absent.
    run_vltava(&["topic", "create", "short", "--bootstrap", &clients]);
    let gone = run_vltava(&["topic", "delete", "short", "--bootstrap", &clients]);
    assert!(gone.contains("deleted"), "{gone}");
    for topic in ["rivers", "lakes"] {
        let made = run_vltava(&["topic", "create", topic, "--partitions", "2", "--bootstrap", &clients]);
        assert!(made.contains("created"), "{made}");
    }
    let deleted = run_vltava(&["topic", "delete", "compact", "--bootstrap", &clients]);
    assert!(deleted.contains("deleted"), "{deleted}");
    let described = run_vltava(&["cluster", "describe", "--bootstrap", &clients]);
    assert!(described.contains("dAY3GnjcQVGVt1m7Wc5I3g"), "{described}");
    std::thread::sleep(Duration::from_secs(1));
    stop(node);
    // Vltava reads the same layout as Kafka.
    let looked = run_vltava(&["takeover", "--json", &file]);
    assert!(looked.contains("\"topics\": 5") || looked.contains("\"topics\":5"), "{looked}");

    let node = serve(&file, &clients);
    say_until(&["topic", "list", "--bootstrap", &clients], "rivers");
    stop(node);
}

/// Kafka finds every committed change after a clean stop or a crash. Once it has run, Vltava's log there is stale.
#[test]
#[ignore = "needs a ZooKeeper"]
fn kafka_and_vltava_take_turns_in_zookeeper() {
    let mut zookeeper = ZooKeeper::start("turns");
    let (file, clients) = zookeeper.node_of_kafka();
    let take = ["takeover", "--apply", "--in-zookeeper", &file];
    let brought = run_vltava(&take);
    assert!(brought.contains("To start Vltava"), "{brought}");
    let node = serve(&file, &clients);
    let create = |name: &str, partitions: &str| {
        say_until(&["topic", "create", name, "--partitions", partitions, "--bootstrap", &clients], "created");
    };
    create("rivers", "500");
    stop(node);
    let back = ["takeover", "--back", &file];
    let looked = run_vltava(&back);
    assert!(looked.contains("ready for rollback. Start Kafka") && looked.contains("5 topics"), "{looked}");

    let mut node = serve(&file, &clients);
    create("lakes", "3");
    node.kill();
    let state = "/brokers/topics/rivers/partitions/7/state";
    zookeeper.change(state, Some(r#"{"version":1,"controller_epoch":2,"leader":3,"leader_epoch":0,"isr":[1,3]}"#));
    // Its session outlives it.
    say_until(&back, "older than Vltava's metadata");
    let mended = run_vltava(&["takeover", "--back", "--apply", &file]);
    assert!(mended.contains("ready for rollback. Start Kafka") && mended.contains("6 topics"), "{mended}");

    zookeeper.change("/controller_epoch", Some("99"));
    zookeeper.change("/brokers/topics/rivers", None);
    let seas = r#"{"version":3,"topic_id":"R4AYIRt4TJ-3Myh-uDwpCQ","partitions":{"0":[1]}}"#;
    zookeeper.change("/brokers/topics/seas", Some(seas));
    let refused = Serve::new().config(&file).refusal();
    assert!(refused.contains("Apache Kafka has run on this cluster since Vltava"), "{refused}");
    let looked = run_vltava(&back);
    assert!(looked.contains("ready for rollback. Start Kafka") && looked.contains("6 topics"), "{looked}");
    for _ in 0..2 {
        let brought = run_vltava(&take);
        assert!(brought.contains("To start Vltava"), "{brought}");
    }
    let node = serve(&file, &clients);
    say_until(&["topic", "list", "--bootstrap", &clients], "seas");
    let topics = run_vltava(&["topic", "list", "--bootstrap", &clients]);
    assert!(topics.contains("lakes") && !topics.contains("rivers"), "{topics}");
    stop(node);
}

/// Brokers with the same chroot form one cluster, which survives its controller and a ZooKeeper outage. Its metadata
/// can migrate to a quorum, back, and to a quorum again.
#[test]
#[ignore = "needs a ZooKeeper"]
fn brokers_with_one_chroot_form_a_cluster() {
    let mut zookeeper = ZooKeeper::start("path");
    let addresses: Vec<String> = (0..3).map(|_| free_address()).collect();
    let bootstrap = addresses.join(",");
    let (directory, port) = (zookeeper.directory.clone(), zookeeper.port);
    let start = |node: usize| {
        let (id, data) = ((node + 1).to_string(), directory.join(format!("node{node}")).display().to_string());
        let connect = format!("zookeeper.connect=127.0.0.1:{port}/rivers");
        let words = ["--node-id", &id, "--listen", &addresses[node], "--data-dir", &data, "--set", &connect];
        let mut process = launch(&data, &[&words[..], &["--set", "vltava.http.listen=none"]].concat());
        process.wait_listening(&addresses[node], START_MAX).expect("the broker starts");
        process
    };
    let mut nodes: Vec<Process> = (0..3).map(start).collect();
    let create =
        ["topic", "create", "rivers", "--partitions", "3", "--replication-factor", "3", "--bootstrap", &bootstrap];
    say_until(&create, "created");
    let produce = |text: &str| {
        let mut producer = vltava();
        // A new producer's id comes from the controller.
        producer
            .args(["produce", "rivers", "--bootstrap", &bootstrap, "-X", "enable.idempotence=false"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut producer = producer.spawn().expect("the binary is built");
        producer.stdin.take().expect("it is a pipe").write_all(text.as_bytes()).expect("it reads");
        assert!(producer.wait().expect("our own child can be waited for").success(), "{text}");
    };
    // A broker that registers while the topic is created is not in sync yet.
    say_until(&["cluster", "describe", "--bootstrap", &bootstrap], "all in sync");
    produce("before\n");
    let description = run_vltava(&["cluster", "describe", "--json", "--bootstrap", &bootstrap]);
    let controller: serde_json::Value =
        serde_json::from_str(&description).unwrap_or_else(|error| panic!("{error}: {description}"));
    let holder = usize::try_from(controller["controller"].as_i64().expect("there is one")).expect("a node") - 1;
    nodes[holder].kill();
    produce("without the controller\n");
    nodes[holder] = start(holder);
    say_until(&["cluster", "describe", "--bootstrap", &bootstrap], "all in sync");

    zookeeper.stop();
    produce("without ZooKeeper\n");
    (zookeeper.process, zookeeper.stdout) = ZooKeeper::serve(&zookeeper.directory, zookeeper.port);
    say_until(&["topic", "create", "later", "--bootstrap", &bootstrap], "created");

    let move_metadata = |way: &[&str]| {
        let printed = run_vltava(&[&["cluster", "move-metadata", "--bootstrap", &bootstrap], way].concat());
        run_vltava(&["topic", "create", &format!("after{}", way.concat()), "--bootstrap", &bootstrap]);
        produce("moved\n");
        printed
    };
    let moved = move_metadata(&[]);
    assert!(moved.contains("KRaft quorum; voters: 1, 2, 3"), "{moved}");
    nodes[0].kill();
    let returned = move_metadata(&["--back"]);
    assert!(returned.contains("in ZooKeeper again"), "{returned}");
    // It was down during the migration, and finds the metadata in its new store.
    nodes[0] = start(0);
    say_until(&["cluster", "describe", "--bootstrap", &bootstrap], "all in sync");
    move_metadata(&[]);
    let stays = move_metadata(&["--final"]);
    assert!(stays.contains("they no longer need ZooKeeper"), "{stays}");
    zookeeper.stop();
    nodes[1].kill();
    nodes[1] = start(1);
    say_until(&["cluster", "describe", "--bootstrap", &bootstrap], "all in sync");
    let topics = run_vltava(&["topic", "list", "--bootstrap", &bootstrap]);
    assert!(["after--back", "after--final", "later", "rivers"].iter().all(|name| topics.contains(name)), "{topics}");

    let read = run_vltava(&["consume", "rivers", "--from-beginning", "--exit-at-end", "--bootstrap", &bootstrap]);
    let mut lines: Vec<&str> = read.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["before", "moved", "moved", "moved", "moved", "without ZooKeeper", "without the controller"]);
    nodes.into_iter().for_each(stop);
    assert!(!directory.join("node0/.vltava_zookeeper_metadata").exists());
}
