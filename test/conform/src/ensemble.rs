//! Takes over a Kafka cluster with its ZooKeeper ensemble. Under load, kills the controller, the ZooKeeper leader and
//! the whole ensemble, then migrates the metadata to a quorum.

use crate::chaos::load::Load;
use crate::chaos::timing::{Timing, Window};
use crate::chaos::{DEFAULT_RATE, judge, now, report};
use crate::foreign;
use crate::kafka::java;
use crate::takeover::{START_MAX, run_java, same};
use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use vltava_process::{Process, Serve, free_port, stop_all, vltava};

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

/// Builds the command that starts one process, from its index and directory.
type Start = dyn Fn(usize, &Path) -> Command;

/// Processes of one binary, each with a directory, that can be killed and restarted.
struct Group {
    directory: PathBuf,
    /// The client address of each.
    ports: Vec<u16>,
    start: Box<Start>,
    processes: Vec<Option<Process>>,
}

impl Group {
    fn start(directory: PathBuf, ports: Vec<u16>, start: impl Fn(usize, &Path) -> Command + 'static) -> Group {
        let mut group =
            Group { directory, ports, start: Box::new(start), processes: (0..COUNT).map(|_| None).collect() };
        (0..COUNT).for_each(|at| group.launch(at));
        group
    }

    fn launch(&mut self, at: usize) {
        let home = self.directory.join(at.to_string());
        let process = Process::spawn(&mut (self.start)(at, &home), home.join("log"));
        self.processes[at] = Some(process.expect("the program starts"));
    }

    fn wait_listening(&mut self) {
        for (process, port) in self.processes.iter_mut().flatten().zip(&self.ports) {
            process.wait_listening(&format!("127.0.0.1:{port}"), START_MAX).expect("the node starts");
        }
    }

    fn addresses(&self) -> String {
        self.ports.iter().map(|port| format!("127.0.0.1:{port}")).collect::<Vec<_>>().join(",")
    }

    fn kill(&mut self, at: usize) {
        self.processes[at] = None;
    }

    fn stop(&mut self) {
        stop_all(self.processes.iter_mut().filter_map(Option::take).collect()).expect("the processes stop");
    }
}

fn zookeeper(directory: &Path) -> Group {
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
    Group::start(directory, ports[..COUNT].to_vec(), |_, home| {
        let mut server = java(&foreign::classpath(), "org.apache.zookeeper.server.quorum.QuorumPeerMain");
        server.arg(home.join("zoo.cfg"));
        server
    })
}

/// Which server leads the ensemble, once one does.
fn leader(zookeeper: &Group) -> usize {
    let mode = |port: &u16| {
        let mut printed = String::new();
        let mut stream = TcpStream::connect(("127.0.0.1", *port)).ok()?;
        stream.write_all(b"srvr").ok()?;
        let _ = stream.shutdown(Shutdown::Write);
        stream.read_to_string(&mut printed).ok()?;
        Some(printed.contains("Mode: leader"))
    };
    until("ZooKeeper has no leader", || zookeeper.ports.iter().position(|port| mode(port) == Some(true)))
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

fn run_vltava(words: &[&str]) -> (bool, String) {
    let output = vltava().args(words).output().expect("the binary is built");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    (output.status.success(), printed)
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

/// Fills a Kafka cluster and stops it. Returns its contents and the location of its configuration.
fn fill(options: &Options, directory: &Path, zookeeper: &Group) -> (Vec<u16>, String) {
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
            zookeeper.addresses(),
        );
        fs::write(home.join("server.properties"), settings).expect("the directory is writable");
    }
    let classpath = options.kafka.clone();
    let mut kafka = Group::start(brokers, ports.clone(), move |_, home| {
        let mut broker = java(&classpath, "kafka.Kafka");
        broker.arg(home.join("server.properties"));
        broker
    });
    let bootstrap = kafka.addresses();
    kafka.wait_listening();
    run_java(&bootstrap, "java/Fill.java", &["old", &options.records.to_string(), "3", "security"]);
    let old = run_java(&bootstrap, "java/Digest.java", &[]);
    kafka.stop();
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
    let mut nodes = Group::start(directory.join("brokers"), ports, |_, home| {
        Serve::new().config(home.join("server.properties")).set(["vltava.http.listen=none"]).into_command()
    });
    let bootstrap = nodes.addresses();
    nodes.wait_listening();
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
        strike("controller", &mut || {
            let holder = controller(&bootstrap);
            nodes.kill(holder);
            thread::sleep(CALM);
            nodes.launch(holder);
        });
        strike("its leader", &mut || {
            let at = leader(&zookeeper);
            zookeeper.kill(at);
            thread::sleep(CALM);
            zookeeper.launch(at);
        });
    }
    strike("all of it", &mut || {
        (0..COUNT).for_each(|at| zookeeper.kill(at));
        thread::sleep(options.away);
        (0..COUNT).for_each(|at| zookeeper.launch(at));
        leader(&zookeeper);
    });
    strike("both at once", &mut || {
        let (holder, at) = (controller(&bootstrap), leader(&zookeeper));
        nodes.kill(holder);
        zookeeper.kill(at);
        thread::sleep(CALM);
        nodes.launch(holder);
        zookeeper.launch(at);
    });
    strike("the move", &mut || {
        must(&["cluster", "move-metadata", "--bootstrap", &bootstrap], "KRaft quorum; voters");
        thread::sleep(CALM);
        must(&["cluster", "move-metadata", "--final", "--bootstrap", &bootstrap], "they no longer need ZooKeeper");
    });
    zookeeper.stop();
    strike("afterwards", &mut || {
        let holder = controller(&bootstrap);
        nodes.kill(holder);
        thread::sleep(CALM);
        nodes.launch(holder);
    });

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
        let log = zookeeper.directory.join(at.to_string()).join("version-2").display().to_string();
        println!("ZooKeeper {}: {}", at + 1, run_java(&bootstrap, "java/Writers.java", &[&log, PATH]).trim_end());
    }
    nodes.stop();
    if findings.is_empty() {
        step("no records lost, duplicated or reordered");
        return Ok(());
    }
    Err(format!("{}\nall is kept in {}", findings.join("\n"), directory.display()))
}
