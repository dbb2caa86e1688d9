//! The metadata quorum with real processes: replaced disks, a lost majority, restored copies and Kafka's voters.
//!
//! `VLTAVA_BIN` names another binary to test.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod first_node;
mod founding;
mod packaged_defaults;
mod racks;
mod restored;
mod settings;
mod vanished_directories;

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};
use vltava_process::{Cluster, DEADLINE, Scratch, Serve, free_port, vltava};

const RECORDS: usize = 500;

/// Up to three nodes on loopback, and the commands and HTTP requests that the tests send them.
struct Quorum {
    /// The client ports of nodes 1 to 3, then their HTTP ports.
    ports: Vec<u16>,
    processes: Cluster,
    root: Scratch,
}

impl Quorum {
    fn new() -> Quorum {
        let ports: Vec<u16> = (0..6).map(|_| free_port()).collect();
        let root = Scratch::new(env!("CARGO_TARGET_TMPDIR"), "quorum");
        Quorum { root, ports, processes: Cluster::default() }
    }

    /// Three voters with a replicated topic, which one survivor can serve alone.
    fn filled() -> Quorum {
        let mut cluster = Quorum::new();
        cluster.start_all();
        cluster.ok(1, "topic create rivers --partitions 3 --replication-factor 3 --config min.insync.replicas=1");
        cluster.produce();
        cluster.await_health();
        cluster
    }

    fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[node - 1])
    }

    fn voters(&self) -> String {
        format!("--voters 1@{},2@{},3@{}", self.address(1), self.address(2), self.address(3))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = vltava();
        command.env_clear().current_dir(&*self.root).args(line.split_whitespace());
        command
    }

    fn start(&mut self, node: usize, flags: &str) {
        let (address, http) = (self.address(node), self.ports[node + 2]);
        let line = format!(
            "--data-dir {node} --node-id {node} --listen {address} --set vltava.http.listen=127.0.0.1:{http} {flags}"
        );
        self.spawn(node, &line);
    }

    fn spawn(&mut self, node: usize, flags: &str) {
        let serve = Serve::through(self.command("")).args(flags.split_whitespace()).into_command();
        self.processes.spawn(node, self.address(node), serve, self.root.join(format!("{node}.log"))).unwrap();
    }

    fn start_all(&mut self) {
        (1..=3).for_each(|node| self.start(node, &self.voters()));
        self.await_health();
    }

    fn kill(&mut self, node: usize) {
        self.processes.kill(node);
    }

    fn wipe(&mut self, node: usize) {
        self.kill(node);
        fs::remove_dir_all(self.root.join(node.to_string())).unwrap();
    }

    fn log(&self, node: usize) -> String {
        self.processes.output(node)
    }

    fn run(&self, node: usize, line: &str) -> Result<String, String> {
        let output = self.command(line).env("VLTAVA_BOOTSTRAP", self.address(node)).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    #[track_caller]
    fn ok(&self, node: usize, line: &str) -> String {
        self.run(node, &format!("{line} --timeout 30")).unwrap()
    }

    fn produce(&self) {
        fs::write(self.root.join("input"), "record\n".repeat(RECORDS)).unwrap();
        self.ok(1, "produce rivers --file input");
    }

    #[track_caller]
    fn await_records(&self, node: usize, count: usize) {
        let read = || self.run(node, "consume rivers --from-beginning --exit-at-end");
        self.until(|| read().is_ok_and(|records| records.lines().count() == count));
    }

    fn health(&self, node: usize) -> String {
        self.get(node, "/health")
    }

    fn get(&self, node: usize, path: &str) -> String {
        let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n");
        let mut page = String::new();
        if let Ok(mut stream) = TcpStream::connect(("127.0.0.1", self.ports[node + 2])) {
            drop(stream.write_all(request.as_bytes()).and_then(|()| stream.read_to_string(&mut page)));
        }
        page
    }

    /// Checks each node twice, because the first ones may be checked before they have noticed a change.
    #[track_caller]
    fn await_health(&self) {
        self.until(|| (1..=3).chain(1..=3).all(|node| self.health(node).ends_with("healthy\n")));
    }

    /// Waits until the node has exited with this error.
    #[track_caller]
    fn await_refusal(&mut self, node: usize, error: &str) {
        self.until(|| self.log(node).contains(error));
        assert!(!self.processes.wait_exit(node, DEADLINE).unwrap().success());
        assert!(!self.log(node).contains("is ready"));
    }

    #[track_caller]
    fn until(&self, is_met: impl Fn() -> bool) {
        let end = Instant::now() + Duration::from_secs(60);
        while !is_met() {
            let state = || (1..=3).map(|node| self.log(node) + &self.health(node)).collect::<Vec<_>>().join("\n---\n");
            assert!(Instant::now() < end, "timed out:\n{}", state());
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

#[test]
fn every_disk_is_replaced_in_turn() {
    let mut cluster = Quorum::filled();
    let join = format!("--join {}", cluster.address(1));
    for (node, flags) in [(3, join.clone()), (2, format!("{join} {}", cluster.voters())), (1, cluster.voters())] {
        cluster.wipe(node);
        cluster.start(node, &flags);
        cluster.await_health();
    }
    cluster.kill(2);
    cluster.ok(1, "topic create lakes");
    cluster.await_records(1, RECORDS);
}

#[test]
fn a_replaced_voter_without_its_vote_is_reported() {
    let mut cluster = Quorum::filled();
    cluster.wipe(3);
    cluster.start(3, &format!("--join {} --set controller.quorum.auto.join.enable=false", cluster.address(1)));
    cluster.until(|| cluster.health(3).contains("remove-voter 3") && cluster.log(3).contains("is ready"));
    cluster.until(|| (1..=2).any(|node| cluster.health(node).contains("quorum_degraded")));
    cluster.ok(1, "cluster remove-voter 3");
    cluster.ok(1, "cluster add-voter 3");
    cluster.await_health();
}

#[test]
fn a_single_node_recovers_from_a_flipped_bit() {
    let mut cluster = Quorum::new();
    cluster.start(1, "");
    cluster.until(|| cluster.run(1, "topic create rivers --config retention.ms=987654321").is_ok());
    cluster.produce();
    cluster.kill(1);
    let path = cluster.root.join("1/__cluster_metadata-0/00000000000000000000.log");
    let mut bytes = fs::read(&path).unwrap();
    let retention_at = bytes.windows(9).position(|it| it == b"987654321").unwrap();
    bytes[retention_at] ^= 8;
    fs::write(&path, &bytes).unwrap();
    cluster.start(1, "");
    cluster.until(|| cluster.log(1).contains("00000000000000000000.log"));
    cluster.kill(1);
    assert!(cluster.log(1).contains("`vltava cluster recover`"), "{}", cluster.log(1));
    let dry_run = cluster.ok(1, "cluster recover --data-dir 1");
    assert!(dry_run.contains("a flipped bit") && dry_run.contains("No metadata is lost"), "{dry_run}");
    assert_eq!(fs::read(&path).unwrap(), bytes);
    assert!(cluster.ok(1, "cluster recover --data-dir 1 --apply --json").contains("/before-repair-"));
    assert!(cluster.ok(1, "cluster recover --data-dir 1 --apply").contains("nothing was changed"));
    cluster.start(1, "");
    cluster.await_records(1, RECORDS);
    assert!(cluster.ok(1, "config describe --topic rivers").contains("987654321"));
}

#[test]
fn a_lost_majority_is_recovered_from_the_survivor() {
    let mut cluster = Quorum::filled();
    cluster.ok(1, "topic create single --partitions 3 --replication-factor 1");
    cluster.until(|| cluster.run(1, "topic describe single").is_ok());
    cluster.kill(1);
    assert!(cluster.run(1, "cluster recover --data-dir 1 --apply").unwrap_err().contains("still running"));
    (2..=3).for_each(|node| cluster.wipe(node));
    let dry_run = cluster.ok(1, "cluster recover --data-dir 1");
    assert!(dry_run.contains("in-sync replica: 4\n") && dry_run.contains("no surviving replica: single-"), "{dry_run}");
    cluster.ok(1, "cluster recover --data-dir 1 --apply");
    assert!(cluster.ok(1, "cluster recover --data-dir 1 --apply").contains("already the only voter"));
    cluster.start(1, &cluster.voters());
    cluster.await_records(1, RECORDS);
    cluster.start(2, &cluster.voters());
    cluster.start(3, &format!("--join {}", cluster.address(1)));
    cluster.until(|| (2..=3).all(|node| cluster.log(node).contains("votes in the metadata quorum")));
    cluster.ok(1, "cluster elect-leaders single --unclean");
    cluster.await_health();
    cluster.produce();
    cluster.kill(1);
    cluster.await_records(2, 2 * RECORDS);
}

#[test]
fn a_node_without_a_quorum_is_not_ready() {
    let mut cluster = Quorum::new();
    cluster.start_all();
    (1..=3).for_each(|node| cluster.kill(node));
    cluster.start(1, &cluster.voters());
    cluster.until(|| cluster.log(1).contains("no active controller: ") && cluster.log(1).contains("a majority"));
    assert!(!cluster.log(1).contains("is ready"));
    cluster.start(2, &cluster.voters());
    cluster.until(|| cluster.log(1).contains("vltava is ready"));
}

#[test]
fn a_backup_runs_at_new_addresses_beside_the_original() {
    let mut original = Quorum::filled();
    let mut copy = Quorum::new();
    (1..=3).for_each(|node| original.kill(node));
    let copied = Command::new("cp").args(["-a", "1", "2", "3"]).arg(&*copy.root).current_dir(&*original.root).status();
    assert!(copied.unwrap().success());
    original.start_all();
    original.produce();
    copy.start(1, "");
    copy.await_refusal(1, "is a copy of node 1");
    (1..=2).for_each(|node| copy.start(node, &copy.voters()));
    copy.until(|| copy.log(1).contains("is ready"));
    copy.await_records(1, RECORDS);
    copy.start(3, &copy.voters());
    copy.await_health();
    copy.await_records(3, RECORDS);
    original.await_records(1, 2 * RECORDS);
    for (one, other) in [(&original, &copy), (&copy, &original)] {
        let described = one.ok(1, "cluster describe");
        assert!((1..=3).all(|node| !described.contains(&other.address(node))), "{described}");
    }
}

#[test]
fn one_node_from_a_backup_catches_up_with_the_running_cluster() {
    let mut cluster = Quorum::filled();
    (1..=3).for_each(|node| cluster.kill(node));
    assert!(Command::new("cp").args(["-a", "3", "backup"]).current_dir(&*cluster.root).status().unwrap().success());
    cluster.start_all();
    cluster.ok(1, "topic create lakes --replication-factor 3");
    cluster.produce();
    cluster.wipe(3);
    fs::rename(cluster.root.join("backup"), cluster.root.join("3")).unwrap();
    cluster.start(3, &cluster.voters());
    cluster.until(|| cluster.log(3).contains("this node runs on an older copy"));
    cluster.await_health();
    cluster.until(|| cluster.run(3, "cluster describe").is_ok_and(|text| text.contains("all in sync")));
    cluster.kill(1);
    cluster.await_records(3, 2 * RECORDS);
    cluster.ok(3, "topic describe lakes");
}

#[test]
fn the_only_replicas_of_a_node_from_a_backup_wait_for_an_operator() {
    let mut cluster = Quorum::filled();
    cluster.ok(1, "topic create older --replica-assignment 3");
    (1..=3).for_each(|node| cluster.kill(node));
    assert!(Command::new("cp").args(["-a", "3", "backup"]).current_dir(&*cluster.root).status().unwrap().success());
    cluster.start_all();
    cluster.ok(1, "topic create newer --replica-assignment 3");
    cluster.ok(1, "produce older --file input");
    cluster.ok(1, "group reset-offsets readers older --to-latest --execute");
    cluster.wipe(3);
    fs::rename(cluster.root.join("backup"), cluster.root.join("3")).unwrap();
    cluster.start(3, &cluster.voters());
    let doctor = || {
        let output = cluster.command("doctor").env("VLTAVA_BOOTSTRAP", cluster.address(1)).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    cluster.until(|| doctor().contains("only replica may lack acknowledged records"));
    assert!(doctor().contains("older-0"), "{}", doctor());
    cluster.until(|| cluster.run(1, "cluster elect-leaders older newer --unclean").is_ok());
    cluster.until(|| doctor().contains("group readers: its offset is beyond the end of older-0"));
    cluster.ok(1, "group reset-offsets readers older --to-latest --execute");
    assert!(!doctor().contains("beyond the end"));
    cluster.until(|| cluster.run(3, "cluster describe").is_ok_and(|text| text.contains("all in sync")));
}

/// Responds to the first request of each connection as a Kafka 3.8 controller does to ApiVersions 0: it has Vote 0 and Fetch 16.
fn imitate_kafka(address: &str) {
    let listener = TcpListener::bind(address).unwrap();
    std::thread::spawn(move || {
        let mut open = Vec::new();
        for mut stream in listener.incoming().take(100).flatten() {
            let mut request = [0; 12];
            if stream.read_exact(&mut request).is_ok() {
                let body = [0, 0, 0, 0, 0, 2, 0, 52, 0, 0, 0, 0, 0, 1, 0, 0, 0, 16];
                drop(stream.write_all(&[&[0, 0, 0, 22], &request[8..], &body].concat()));
            }
            open.push(stream);
        }
    });
}

/// Responds to ApiVersions as release 0.4 does.
fn imitate_old_release(address: &str) {
    use wire::api_versions_response::{ApiVersion, SupportedFeatureKey};
    let response = wire::ApiVersionsResponse {
        api_keys: vec![ApiVersion { api_key: 18, max_version: 4, ..Default::default() }],
        supported_features: vec![SupportedFeatureKey {
            name: "vltava.version".into(),
            max_version: 4,
            ..Default::default()
        }],
        ..Default::default()
    };
    let serve = move |mut stream: TcpStream| -> std::io::Result<()> {
        loop {
            let mut length = [0; 4];
            stream.read_exact(&mut length)?;
            let mut request = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut request)?;
            let (version, id) = (request[3].into(), i32::from_be_bytes(request[4..8].try_into().unwrap()));
            stream.write_all(&wire::encode_response(id, version, &response).buffer)?;
        }
    };
    let listener = TcpListener::bind(address).unwrap();
    std::thread::spawn(move || listener.incoming().take(100).flatten().for_each(|stream| drop(serve(stream))));
}

#[test]
fn a_node_refuses_to_start_beside_an_old_release() {
    let mut cluster = Quorum::new();
    imitate_old_release(&cluster.address(3));
    cluster.start(1, &cluster.voters());
    cluster.await_refusal(1, &format!("{} runs Vltava 0.5 or older", cluster.address(3)));
    assert!(!cluster.root.join("1").exists(), "nothing was written");
}

#[test]
fn a_voter_refuses_to_run_beside_an_outdated_kafka() {
    let mut cluster = Quorum::new();
    cluster.start(1, &format!("{} --set vltava.cluster.id=given", cluster.voters()));
    cluster.until(|| cluster.health(1).contains("no_controller"));
    imitate_kafka(&cluster.address(3));
    cluster.await_refusal(1, "runs Apache Kafka 3.8 or older");
    cluster.start(2, &cluster.voters());
    cluster.await_refusal(2, "runs Apache Kafka 3.8 or older");
    assert!(!cluster.root.join("2").exists(), "nothing was written");
}

#[test]
fn join_never_serves_a_cluster_of_its_own() {
    let mut cluster = Quorum::new();
    let join = format!("--join {}", cluster.address(1));
    cluster.start(3, &format!("{join} {}", cluster.voters()));
    cluster.until(|| cluster.log(3).contains("waiting for a bootstrap server to respond"));
    cluster.kill(3);
    (1..=2).for_each(|node| cluster.start(node, ""));
    cluster.until(|| (1..=2).all(|node| cluster.log(node).contains("is ready")));
    cluster.kill(2);
    cluster.start(2, &join);
    cluster.await_refusal(2, "but --join names cluster");
}

#[test]
fn replicas_without_their_metadata_stop_the_start() {
    let mut cluster = Quorum::new();
    cluster.start(1, "--set metadata.log.dir=metadata");
    cluster.until(|| cluster.log(1).contains("is ready"));
    cluster.ok(1, "topic create rivers");
    cluster.produce();
    cluster.kill(1);
    cluster.start(1, "");
    cluster.await_refusal(1, "has no metadata log");
    cluster.start(1, "--set metadata.log.dir=metadata");
    cluster.await_records(1, RECORDS);
}

#[test]
fn the_rollback_check_repairs_a_wrong_listener_name() {
    let mut cluster = Quorum::new();
    cluster.start(1, "");
    cluster.until(|| cluster.log(1).contains("is ready"));
    cluster.ok(1, "topic create rivers");
    cluster.produce();
    cluster.kill(1);
    let roles = "process.roles=broker,controller\ncontroller.listener.names=CONTROLPLANE\nlog.dirs=1";
    fs::write(cluster.root.join("kafka"), format!("{roles}\ncontroller.quorum.voters=1@{}", cluster.address(1)))
        .unwrap();
    assert!(cluster.run(1, "takeover --back kafka").is_err());
    cluster.run(1, "takeover --back --apply kafka").unwrap();
    cluster.run(1, "takeover --back kafka").unwrap();
    cluster.start(1, "");
    cluster.await_records(1, RECORDS);
}

#[test]
fn takeover_suggests_no_file_for_a_node_configured_by_the_environment() {
    let mut cluster = Quorum::new();
    cluster.start(1, "");
    cluster.until(|| cluster.log(1).contains("is ready"));
    cluster.kill(1);
    let properties = std::fs::read_to_string(cluster.root.join("1/meta.properties")).unwrap();
    let cluster_id = properties.lines().find_map(|line| line.strip_prefix("cluster.id=")).unwrap();
    let environment = [
        ("CLUSTER_ID", cluster_id),
        ("VLTAVA_KAFKA_ENV", "apache"),
        ("KAFKA_NODE_ID", "1"),
        ("KAFKA_LOG_DIRS", "1"),
        ("KAFKA_PROCESS_ROLES", "broker,controller"),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS", &format!("1@{}", cluster.address(1))),
    ];
    for (line, hint) in [
        ("takeover", "\n  vltava serve\n"),
        ("takeover --apply", "`vltava takeover --back`"),
        ("takeover --back", "with the same environment"),
    ] {
        let output = cluster.command(line).envs(environment).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains(hint) && !text.contains("/dev/null"), "{output:?}");
    }
}
