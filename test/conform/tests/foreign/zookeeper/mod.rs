//! Clusters that store their metadata in a real ZooKeeper, or import it from one.

mod mistakes;
mod tiering;

use conform_suite::case::command;
use conform_suite::foreign;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Stdio};
use std::time::{Duration, Instant};
use vltava_process::{Process, free_address, free_port, stop_all, vltava};

const START_MAX: Duration = Duration::from_secs(60);

/// A ZooKeeper that has the tree of a Kafka cluster below `/kafka`.
struct ZooKeeper {
    process: Child,
    says: BufReader<ChildStdout>,
    port: u16,
    folder: PathBuf,
}

impl ZooKeeper {
    fn start(name: &str) -> ZooKeeper {
        foreign::install().expect("the clients can be installed");
        let folder = std::env::temp_dir().join(format!("vltava-{name}-{}", std::process::id()));
        std::fs::create_dir_all(folder.join("zookeeper")).expect("our own folder");
        let port = free_port();
        let (process, says) = ZooKeeper::serve(&folder, port);
        ZooKeeper { process, says, port, folder }
    }

    fn serve(folder: &std::path::Path, port: u16) -> (Child, BufReader<ChildStdout>) {
        let fixture = conform_suite::home().join("../../pure/metadata/src/zookeeper_tree.txt");
        let mut program = command("java/Tree.java");
        program.arg(folder.join("zookeeper")).arg(port.to_string()).arg(fixture);
        let mut process = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("java is there");
        let mut ready = String::new();
        let mut says = BufReader::new(process.stdout.take().expect("it is a pipe"));
        says.read_line(&mut ready).expect("a pipe can be read");
        assert_eq!(ready, "ready\n", "ZooKeeper does not start");
        (process, says)
    }

    /// A node of the cluster's as somebody else writes it, or removes it.
    fn change(&mut self, path: &str, data: Option<&str>) {
        let line = data.map_or(format!("{path}\n"), |data| format!("{path}\t{data}\n"));
        let input = self.process.stdin.as_mut().expect("it is a pipe");
        input.write_all(line.as_bytes()).and_then(|()| input.flush()).expect("it reads");
        let mut said = String::new();
        self.says.read_line(&mut said).expect("a pipe can be read");
        assert_eq!(said, "done\n", "{line}");
    }

    fn stop(&mut self) {
        drop(self.process.stdin.take());
        self.process.wait().expect("our own child can be waited for");
    }

    /// The file of settings of the cluster's only broker, which is stopped, and where clients find it.
    fn node_of_kafka(&self) -> (String, String) {
        let data = self.folder.join("data");
        std::fs::create_dir_all(&data).expect("our own folder");
        let identity = "version=0\nbroker.id=1\ncluster.id=dAY3GnjcQVGVt1m7Wc5I3g\n";
        std::fs::write(data.join("meta.properties"), identity).expect("our own folder");
        let file = self.folder.join("server.properties");
        let (clients, zookeeper) = (free_address(), self.port);
        let settings = format!(
            "broker.id=1\nlisteners=PLAINTEXT://{clients}\nlog.dirs={}\nzookeeper.connect=127.0.0.1:{zookeeper}/kafka\n\
             vltava.http.listen=none\n",
            data.display()
        );
        std::fs::write(&file, settings).expect("our own folder");
        (file.display().to_string(), clients)
    }
}

impl Drop for ZooKeeper {
    fn drop(&mut self) {
        self.stop();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// What a command says, on both ways.
fn say(words: &[&str]) -> String {
    let output = vltava().args(words).output().expect("the binary is built");
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// As `say`, until it says what is wanted.
fn say_until(words: &[&str], wanted: &str) {
    let give_up = Instant::now() + START_MAX;
    loop {
        let said = say(words);
        if said.contains(wanted) {
            return;
        }
        assert!(Instant::now() < give_up, "{words:?}: {said}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Starts a broker with a log next to `path`, which is its configuration file or its data directory.
fn launch(path: &str, flags: &[&str]) -> Process {
    Process::spawn(vltava().arg("serve").args(flags), format!("{path}.log")).expect("the binary starts")
}

fn serve(file: &str, address: &str) -> Process {
    let mut node = launch(file, &["--config", file]);
    node.wait_listening(address, START_MAX).expect("the broker starts");
    node
}

fn stop(node: Process) {
    stop_all(vec![node]).expect("the broker stops");
}

/// The metadata of a cluster of Kafka's before 4 comes from ZooKeeper; its folders are as that has left them.
#[test]
#[ignore = "needs a ZooKeeper"]
fn metadata_comes_from_zookeeper() {
    let mut zookeeper = ZooKeeper::start("from-zookeeper");
    let (file, clients) = zookeeper.node_of_kafka();
    let refused = say(&["serve", "--config", &file]);
    assert!(refused.contains("holds an Apache Kafka cluster. Run `vltava takeover` to preview"), "{refused}");
    let looked = say(&["takeover", &file]);
    assert!(looked.contains("4 topics in the cluster") && looked.contains("the metadata is in ZooKeeper"), "{looked}");
    let brought = say(&["takeover", "--apply", &file]);
    assert!(brought.contains("To start Vltava"), "{brought}");
    zookeeper.stop();
    let node = serve(&file, &clients);
    say_until(&["topic", "list", "--bootstrap", &clients], "compact");
    let described = say(&["config", "describe", "--topic", "plain", "--bootstrap", &clients]);
    assert!(described.contains("86400000"), "{described}");
    stop(node);
}

/// It may stay there: then Kafka's tools see what becomes of the cluster, and another broker finds it.
#[test]
#[ignore = "needs a ZooKeeper"]
fn metadata_stays_in_zookeeper() {
    let zookeeper = ZooKeeper::start("in-zookeeper");
    let (file, clients) = zookeeper.node_of_kafka();
    let brought = say(&["takeover", "--apply", "--in-zookeeper", &file]);
    assert!(brought.contains("To start Vltava"), "{brought}");
    let node = serve(&file, &clients);
    say_until(&["topic", "list", "--bootstrap", &clients], "compact");
    // It has no settings of its own, so that not all is there that goes with it.
    say(&["topic", "create", "short", "--bootstrap", &clients]);
    let gone = say(&["topic", "delete", "short", "--bootstrap", &clients]);
    assert!(gone.contains("deleted"), "{gone}");
    for topic in ["rivers", "lakes"] {
        let made = say(&["topic", "create", topic, "--partitions", "2", "--bootstrap", &clients]);
        assert!(made.contains("created"), "{made}");
    }
    let deleted = say(&["topic", "delete", "compact", "--bootstrap", &clients]);
    assert!(deleted.contains("deleted"), "{deleted}");
    let described = say(&["cluster", "describe", "--bootstrap", &clients]);
    assert!(described.contains("dAY3GnjcQVGVt1m7Wc5I3g"), "{described}");
    std::thread::sleep(Duration::from_secs(1));
    stop(node);
    // The layout that Kafka reads is what this reads, too.
    let looked = say(&["takeover", "--json", &file]);
    assert!(looked.contains("\"topics\": 5") || looked.contains("\"topics\":5"), "{looked}");

    let node = serve(&file, &clients);
    say_until(&["topic", "list", "--bootstrap", &clients], "rivers");
    stop(node);
}

/// Kafka finds all that was decided, whether the last broker stopped or died. Once it has gone on, what Vltava had there is old.
#[test]
#[ignore = "needs a ZooKeeper"]
fn kafka_and_vltava_take_turns_in_zookeeper() {
    let mut zookeeper = ZooKeeper::start("turns");
    let (file, clients) = zookeeper.node_of_kafka();
    let take = ["takeover", "--apply", "--in-zookeeper", &file];
    let brought = say(&take);
    assert!(brought.contains("To start Vltava"), "{brought}");
    let node = serve(&file, &clients);
    let create = |name: &str, partitions: &str| {
        say_until(&["topic", "create", name, "--partitions", partitions, "--bootstrap", &clients], "created");
    };
    create("rivers", "500");
    stop(node);
    let back = ["takeover", "--back", &file];
    let looked = say(&back);
    assert!(looked.contains("ready for rollback. Start Kafka") && looked.contains("5 topics"), "{looked}");

    let mut node = serve(&file, &clients);
    create("lakes", "3");
    node.kill();
    let state = "/brokers/topics/rivers/partitions/7/state";
    zookeeper.change(state, Some(r#"{"version":1,"controller_epoch":2,"leader":3,"leader_epoch":0,"isr":[1,3]}"#));
    // Its session outlives it.
    say_until(&back, "older than Vltava's metadata");
    let mended = say(&["takeover", "--back", "--apply", &file]);
    assert!(mended.contains("ready for rollback. Start Kafka") && mended.contains("6 topics"), "{mended}");

    zookeeper.change("/controller_epoch", Some("99"));
    zookeeper.change("/brokers/topics/rivers", None);
    let seas = r#"{"version":3,"topic_id":"R4AYIRt4TJ-3Myh-uDwpCQ","partitions":{"0":[1]}}"#;
    zookeeper.change("/brokers/topics/seas", Some(seas));
    let refused = say(&["serve", "--config", &file]);
    assert!(refused.contains("Apache Kafka has run on this cluster since Vltava"), "{refused}");
    let looked = say(&back);
    assert!(looked.contains("ready for rollback. Start Kafka") && looked.contains("6 topics"), "{looked}");
    for _ in 0..2 {
        let brought = say(&take);
        assert!(brought.contains("To start Vltava"), "{brought}");
    }
    let node = serve(&file, &clients);
    say_until(&["topic", "list", "--bootstrap", &clients], "seas");
    let topics = say(&["topic", "list", "--bootstrap", &clients]);
    assert!(topics.contains("lakes") && !topics.contains("rivers"), "{topics}");
    stop(node);
}

/// Brokers that name one path are one cluster, which outlives its controller and does not stop for a ZooKeeper that is away. Its
/// metadata can leave ZooKeeper, come back, and leave it for good.
#[test]
#[ignore = "needs a ZooKeeper"]
fn brokers_of_one_path_are_a_cluster() {
    let mut zookeeper = ZooKeeper::start("path");
    let addresses: Vec<String> = (0..3).map(|_| free_address()).collect();
    let bootstrap = addresses.join(",");
    let (folder, port) = (zookeeper.folder.clone(), zookeeper.port);
    let start = |node: usize| {
        let (id, data) = ((node + 1).to_string(), folder.join(format!("node{node}")).display().to_string());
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
    // Who registers while the topic is made is not in sync yet.
    say_until(&["cluster", "describe", "--bootstrap", &bootstrap], "all in sync");
    produce("before\n");
    let told = say(&["cluster", "describe", "--json", "--bootstrap", &bootstrap]);
    let controller: serde_json::Value = serde_json::from_str(&told).unwrap_or_else(|error| panic!("{error}: {told}"));
    let holder = usize::try_from(controller["controller"].as_i64().expect("there is one")).expect("a node") - 1;
    nodes[holder].kill();
    produce("without the controller\n");
    nodes[holder] = start(holder);
    say_until(&["cluster", "describe", "--bootstrap", &bootstrap], "all in sync");

    zookeeper.stop();
    produce("without ZooKeeper\n");
    (zookeeper.process, zookeeper.says) = ZooKeeper::serve(&zookeeper.folder, zookeeper.port);
    say_until(&["topic", "create", "later", "--bootstrap", &bootstrap], "created");

    let move_metadata = |way: &[&str]| {
        let said = say(&[&["cluster", "move-metadata", "--bootstrap", &bootstrap], way].concat());
        say(&["topic", "create", &format!("after{}", way.concat()), "--bootstrap", &bootstrap]);
        produce("moved\n");
        said
    };
    let moved = move_metadata(&[]);
    assert!(moved.contains("KRaft quorum; voters: 1, 2, 3"), "{moved}");
    nodes[0].kill();
    let returned = move_metadata(&["--back"]);
    assert!(returned.contains("in ZooKeeper again"), "{returned}");
    // It was away, and finds the metadata where it is by now.
    nodes[0] = start(0);
    say_until(&["cluster", "describe", "--bootstrap", &bootstrap], "all in sync");
    move_metadata(&[]);
    let stays = move_metadata(&["--final"]);
    assert!(stays.contains("they no longer need ZooKeeper"), "{stays}");
    zookeeper.stop();
    nodes[1].kill();
    nodes[1] = start(1);
    say_until(&["cluster", "describe", "--bootstrap", &bootstrap], "all in sync");
    let topics = say(&["topic", "list", "--bootstrap", &bootstrap]);
    assert!(["after--back", "after--final", "later", "rivers"].iter().all(|name| topics.contains(name)), "{topics}");

    let read = say(&["consume", "rivers", "--from-beginning", "--exit-at-end", "--bootstrap", &bootstrap]);
    let mut lines: Vec<&str> = read.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["before", "moved", "moved", "moved", "moved", "without ZooKeeper", "without the controller"]);
    nodes.into_iter().for_each(stop);
    assert!(!folder.join("node0/.vltava_zookeeper_metadata").exists());
}
