//! Runs an Apache Kafka cluster from the jars that are installed with the third-party clients.

use crate::foreign;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use vltava_process::{Cluster, DEADLINE, free_port, is_listening, poll};

pub const HEAP_BYTES: u64 = 512 << 20;

pub struct Kafka {
    nodes: Cluster,
    classpath: String,
    pub directory: PathBuf,
    pub bootstrap: String,
}

impl Kafka {
    /// Starts `count` nodes in empty directories. `settings` are additional `key=value` pairs.
    #[must_use]
    pub fn start(count: usize, settings: &[&str]) -> Kafka {
        Kafka::start_of(None, count, settings)
    }

    /// As `start`, with the classpath of another version.
    #[must_use]
    pub fn start_of(jars: Option<&str>, count: usize, settings: &[&str]) -> Kafka {
        foreign::install_kafka().expect("Kafka can be installed");
        let classpath = jars.map_or_else(foreign::classpath, str::to_owned);
        let ports: Vec<(u16, u16)> = (0..count).map(|_| (free_port(), free_port())).collect();
        // The port distinguishes the clusters of tests that share a process.
        let directory = std::env::temp_dir().join(format!("vltava-kafka-{}-{}", std::process::id(), ports[0].0));
        let voters: Vec<String> =
            ports.iter().enumerate().map(|(at, (_, controller))| format!("{at}@127.0.0.1:{controller}")).collect();
        let bootstrap: Vec<String> = ports.iter().map(|(client, _)| format!("127.0.0.1:{client}")).collect();
        let mut kafka = Kafka { nodes: Cluster::default(), classpath, directory, bootstrap: bootstrap.join(",") };
        for (at, (client, controller)) in ports.into_iter().enumerate() {
            let home = kafka.directory.join(at.to_string());
            std::fs::create_dir_all(&home).expect("the node's directory can be created");
            let own = format!(
                "process.roles=broker,controller\nnode.id={at}\ncontroller.quorum.voters={}\n\
                 listeners=PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}\n\
                 advertised.listeners=PLAINTEXT://127.0.0.1:{client}\ncontroller.listener.names=CONTROLLER\n\
                 log.dirs={}\ndefault.replication.factor={count}\noffsets.topic.replication.factor={count}\n\
                 offsets.topic.num.partitions=5\ntransaction.state.log.replication.factor={count}\n\
                 share.coordinator.state.topic.replication.factor={count}\nshare.coordinator.state.topic.min.isr=1\n\
                 share.coordinator.state.topic.num.partitions=5\n\
                 transaction.state.log.min.isr=1\ngroup.initial.rebalance.delay.ms=0\n{}\n",
                voters.join(","),
                home.join("logs").display(),
                settings.join("\n")
            );
            let file = home.join("server.properties");
            std::fs::write(&file, own).expect("the settings are written");
            kafka.launch(&file, &[]);
        }
        kafka.wait();
        kafka
    }

    /// A cluster without running nodes.
    #[must_use]
    pub fn without_nodes(directory: PathBuf, bootstrap: String) -> Kafka {
        Kafka { nodes: Cluster::default(), classpath: foreign::classpath(), directory, bootstrap }
    }

    /// Starts the next node of `bootstrap` with these settings. `format` has extra arguments for `kafka-storage format`.
    pub fn launch(&mut self, settings: &Path, format: &[&str]) {
        format_storage(&self.classpath, settings, format);
        let mut kafka = java(&self.classpath, "kafka.Kafka");
        kafka.arg(settings);
        // The nodes are stopped together. One that is slower than the others loses its quorum, and would wait five
        // minutes for a controller to approve its shutdown. Vltava reads the same file, so this is not set there.
        if self.bootstrap.contains(',') {
            kafka.args(["--override", "controlled.shutdown.enable=false"]);
        }
        let id = self.nodes.ids().len();
        let address = self.bootstrap.split(',').nth(id).expect("each node has an address");
        self.nodes.spawn(id, address, kafka, settings.with_extension("log")).expect("Java is installed");
    }

    /// Stops the cluster and restarts it on its data.
    pub fn restart(&mut self) {
        self.stop();
        self.again();
    }

    /// Stops all nodes cleanly.
    pub fn stop(&mut self) {
        self.nodes.stop_all().expect("Kafka stops");
    }

    /// `kill -9` of the last node.
    pub fn kill_last(&mut self) {
        self.nodes.kill(self.nodes.running().pop().expect("a node runs"));
    }

    /// Starts all nodes on their data.
    pub fn again(&mut self) {
        self.nodes.respawn_all().expect("Java is installed");
        self.wait();
    }

    /// Waits until each node accepts connections, which it does once it is registered.
    pub fn wait(&mut self) {
        let is_up = poll(DEADLINE, || {
            self.nodes.check_running().expect("every node runs");
            self.bootstrap.split(',').all(is_listening).then_some(())
        });
        assert!(is_up.is_some(), "{}: no connection after {DEADLINE:?}", self.bootstrap);
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        self.nodes = Cluster::default();
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

/// Runs `kafka-storage format` with these extra arguments.
pub fn format_storage(classpath: &str, settings: &Path, arguments: &[&str]) {
    let mut tool = java(classpath, "kafka.tools.StorageTool");
    tool.args(["format", "--cluster-id", "4L6g3nShT-eMCtK--X86sw"]).args(arguments).arg("--config").arg(settings);
    assert!(tool.status().expect("Java is installed").success(), "the node's directory is not formatted");
}

/// The command for one of Kafka's Java classes, without logging.
pub fn java(classpath: &str, main: &str) -> Command {
    let mut java = Command::new("java");
    // These JVMs are short-lived and lightly loaded, so the optimizing compiler costs more than it saves.
    java.args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", &format!("-Xmx{HEAP_BYTES}"), "-cp", classpath, main])
        .stdout(Stdio::null());
    java
}
