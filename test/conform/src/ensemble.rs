//! Takes over a Kafka cluster with its ZooKeeper ensemble. Under load, kills the controller, the ZooKeeper leader and
//! the whole ensemble, then migrates the metadata to a quorum.

use crate::chaos::load::Load;
use crate::chaos::timing::{Timing, Window};
use crate::chaos::{DEFAULT_RATE, judge, now, report};
use crate::foreign;
use crate::kafka::java;
use crate::takeover::{START_MAX, run_java, run_vltava, same};
use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use vltava_process::{Cluster, Serve, free_port};

const COUNT: usize = 3;
const PATH: &str = "/kafka";
const SECURED: &str = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nsuper.users=User:ANONYMOUS\n";
/// How long the load runs between two faults, and how long the groups may take to catch up at the end.
const CALM: Duration = Duration::from_secs(10);
const REST: Duration = Duration::from_secs(5);

pub struct Options {
    pub records: u64,
    /// How long the whole ensemble is down.
    pub away: Duration,
    /// The jars of a Kafka release that supports ZooKeeper; 3.9 is the last.
    pub kafka: String,
}

/// Starts one node for each client port. `command` is given the node's subdirectory, which is named after its index.
fn spawn_nodes(directory: &Path, ports: &[u16], command: impl Fn(&Path) -> Command) -> Cluster {
    let mut nodes = Cluster::default();
    for (at, port) in ports.iter().enumerate() {
        let home = directory.join(at.to_string());
        nodes.spawn(at, format!("127.0.0.1:{port}"), command(&home), home.join("log")).expect("the node starts");
    }
    nodes
}

/// Kills a node, and starts it again after [`CALM`].
fn interrupt(nodes: &mut Cluster, at: usize) {
    nodes.kill(at);
    thread::sleep(CALM);
    nodes.respawn(at).expect("the node starts");
}

fn zookeeper(directory: &Path) -> Cluster {
    let directory = directory.join("zookeeper");
    let ports: Vec<u16> = (0..3 * COUNT).map(|_| free_port()).collect();
    let server = |at: usize| format!("server.{}=127.0.0.1:{}:{}\n", at + 1, ports[COUNT + at], ports[2 * COUNT + at]);
    let servers: String = (0..COUNT).map(server).collect();
    for (at, clients) in ports[..COUNT].iter().enumerate() {
        let home = directory.join(at.to_string());
        fs::create_dir_all(&home).expect("the directory is writable");
        fs::write(home.join("myid"), (at + 1).to_string()).expect("the directory is writable");
        let settings = format!(
            "tickTime=1000\ninitLimit=10\nsyncLimit=5\ndataDir={}\nclientPort={clients}\nclientPortAddress=127.0.0.1\n\
             admin.enableServer=false\n4lw.commands.whitelist=srvr\n{servers}",
            home.display()
        );
        fs::write(home.join("zoo.cfg"), settings).expect("the directory is writable");
    }
    spawn_nodes(&directory, &ports[..COUNT], |home| {
        let mut server = java(&foreign::classpath(), "org.apache.zookeeper.server.quorum.QuorumPeerMain");
        server.arg(home.join("zoo.cfg"));
        server
    })
}

/// Which server leads the ensemble, once one does.
fn leader(zookeeper: &Cluster) -> usize {
    let mode = |address: &str| {
        let mut printed = String::new();
        let mut stream = TcpStream::connect(address).ok()?;
        stream.write_all(b"srvr").ok()?;
        let _ = stream.shutdown(Shutdown::Write);
        stream.read_to_string(&mut printed).ok()?;
        Some(printed.contains("Mode: leader"))
    };
    until("ZooKeeper has no leader", || {
        zookeeper.bootstrap().split(',').position(|address| mode(address) == Some(true))
    })
}

fn until<T>(otherwise: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let give_up = Instant::now() + START_MAX;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < give_up, "{otherwise}");
        thread::sleep(Duration::from_millis(200));
    }
}

fn must(words: &[&str], wanted: &str) {
    let (is_well, printed) = run_vltava(words);
    assert!(is_well && printed.contains(wanted), "{words:?}: {printed}");
}

/// The index of the active controller.
fn controller(bootstrap: &str) -> usize {
    until("the cluster has no controller", || {
        let (_, description) = run_vltava(&["cluster", "describe", "--json", "--bootstrap", bootstrap]);
        let description: serde_json::Value = serde_json::from_str(&description).ok()?;
        usize::try_from(description["controller"].as_i64()?).ok()?.checked_sub(1)
    })
}

/// Waits until a topic can be created, and every replica is in sync.
fn is_whole(bootstrap: &str, topic: &str) {
    until(&format!("{topic} cannot be made"), || {
        let (_, printed) =
            run_vltava(&["topic", "create", topic, "--replication-factor", "3", "--bootstrap", bootstrap]);
        (printed.contains("created") || printed.contains("exists")).then_some(())
    });
    until("a replica is not in sync", || {
        run_vltava(&["cluster", "describe", "--bootstrap", bootstrap]).1.contains("all in sync").then_some(())
    });
}

/// Runs the whole test. Panics if data is lost.
pub fn run(options: &Options) -> Result<(), String> {
    foreign::install()?;
    let directory = std::env::temp_dir().join(format!("vltava-ensemble-{}", std::process::id()));
    fs::create_dir_all(&directory).map_err(|error| error.to_string())?;
    println!("in {}", directory.display());
    go(options, &directory)?;
    fs::remove_dir_all(&directory).map_err(|error| error.to_string())
}

/// Fills a Kafka cluster and stops it. Returns its client ports and a digest of its contents.
fn fill(options: &Options, directory: &Path, zookeeper: &Cluster) -> (Vec<u16>, String) {
    let ports: Vec<u16> = (0..COUNT).map(|_| free_port()).collect();
    let brokers = directory.join("brokers");
    for (at, port) in ports.iter().enumerate() {
        let home = brokers.join(at.to_string());
        fs::create_dir_all(&home).expect("the directory is writable");
        let settings = format!(
            "broker.id={}\nlisteners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={}\nzookeeper.connect={}{PATH}\n\
             zookeeper.session.timeout.ms=6000\ndefault.replication.factor=3\noffsets.topic.replication.factor=3\n\
             offsets.topic.num.partitions=5\ntransaction.state.log.replication.factor=3\n\
             transaction.state.log.min.isr=2\n{SECURED}",
            at + 1,
            home.join("data").display(),
            zookeeper.bootstrap(),
        );
        fs::write(home.join("server.properties"), settings).expect("the directory is writable");
    }
    let mut kafka = spawn_nodes(&brokers, &ports, |home| {
        let mut broker = java(&options.kafka, "kafka.Kafka");
        broker.arg(home.join("server.properties"));
        broker
    });
    let bootstrap = kafka.bootstrap();
    kafka.wait_listening(START_MAX).expect("the brokers start");
    run_java(&bootstrap, "java/Fill.java", &["old", &options.records.to_string(), "3", "security"]);
    let old = run_java(&bootstrap, "java/Digest.java", &[]);
    kafka.stop_all().expect("the nodes stop");
    (ports, old)
}

fn go(options: &Options, directory: &Path) -> Result<(), String> {
    let start = Instant::now();
    let step = |what: &str| println!("[{:4} s] {what}", start.elapsed().as_secs());
    let mut zookeeper = zookeeper(directory);
    leader(&zookeeper);
    let (ports, old) = fill(options, directory, &zookeeper);
    step(&format!("Kafka has {} records, its metadata is in ZooKeeper", options.records));

    for at in 0..COUNT {
        let file = directory.join("brokers").join(at.to_string()).join("server.properties").display().to_string();
        must(&["takeover", "--apply", "--in-zookeeper", &file], "To start Vltava");
    }
    let mut nodes = spawn_nodes(&directory.join("brokers"), &ports, |home| {
        Serve::new().config(home.join("server.properties")).set(["vltava.http.listen=none"]).into_command()
    });
    let bootstrap = nodes.bootstrap();
    nodes.wait_listening(START_MAX).expect("the brokers start");
    same(&old, &run_java(&bootstrap, "java/Digest.java", &[]), "the contents changed in the takeover");
    step("taken over with ZooKeeper: the contents are unchanged");

    let mut load = Load::start(bootstrap.clone(), COUNT, DEFAULT_RATE, directory, |program| Command::new(program))?;
    let mut windows = Vec::new();
    let mut strike = |name: &'static str, fault: &mut dyn FnMut()| {
        thread::sleep(CALM);
        let from = now();
        fault();
        windows.push(Window { name, from, healed: now(), is_owed: true });
        is_whole(&bootstrap, &format!("after-{}", windows.len()));
        step(&format!("{name}: the cluster has recovered"));
    };
    for _ in 0..2 {
        strike("controller", &mut || interrupt(&mut nodes, controller(&bootstrap)));
        strike("its leader", &mut || {
            let at = leader(&zookeeper);
            interrupt(&mut zookeeper, at);
        });
    }
    strike("all of it", &mut || {
        zookeeper.kill_all();
        thread::sleep(options.away);
        zookeeper.respawn_all().expect("ZooKeeper starts");
        leader(&zookeeper);
    });
    strike("both at once", &mut || {
        let (holder, at) = (controller(&bootstrap), leader(&zookeeper));
        nodes.kill(holder);
        zookeeper.kill(at);
        thread::sleep(CALM);
        nodes.respawn(holder).expect("the node starts");
        zookeeper.respawn(at).expect("ZooKeeper starts");
    });
    strike("the move", &mut || {
        must(&["cluster", "move-metadata", "--bootstrap", &bootstrap], "KRaft quorum; voters");
        thread::sleep(CALM);
        must(&["cluster", "move-metadata", "--final", "--bootstrap", &bootstrap], "they no longer need ZooKeeper");
    });
    zookeeper.stop_all().expect("the nodes stop");
    strike("afterwards", &mut || interrupt(&mut nodes, controller(&bootstrap)));

    let mut findings: Vec<String> = load.check().err().into_iter().collect();
    let healed = now();
    thread::sleep(CALM);
    findings.extend(load.finish(REST));
    let mut timing = Timing::new(healed);
    let counts = judge(&load, &mut timing, &mut findings)?;
    report(&windows, &mut timing, &mut findings);
    println!("{} records sent, {} acknowledged, {} polled", counts.sent, counts.acked, counts.polled);
    let digest = run_java(&bootstrap, "java/Digest.java", &[]);
    let kept: String = digest.split_inclusive('\n').filter(|line| old.contains(*line)).collect();
    same(&old, &kept, "the contents changed in the takeover");
    for at in 0..COUNT {
        let log = directory.join(format!("zookeeper/{at}/version-2")).display().to_string();
        println!("ZooKeeper {}: {}", at + 1, run_java(&bootstrap, "java/Writers.java", &[&log, PATH]).trim_end());
    }
    nodes.stop_all().expect("the nodes stop");
    if findings.is_empty() {
        step("no records lost, duplicated or reordered");
        return Ok(());
    }
    Err(format!("{}\nall is kept in {}", findings.join("\n"), directory.display()))
}
