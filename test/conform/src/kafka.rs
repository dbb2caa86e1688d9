//! Runs an Apache Kafka cluster from the jars that are installed with the third-party clients.

use crate::foreign;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long a JVM may take until it serves, on a machine that is busy with other tests.
const START_MAX: Duration = Duration::from_secs(180);

pub struct Kafka {
    pub nodes: Vec<Child>,
    classpath: String,
    pub folder: PathBuf,
    pub bootstrap: String,
}

impl Kafka {
    /// A cluster of `count` nodes in empty folders. `settings` are `key=value`, beside those that it needs.
    #[must_use]
    pub fn start(count: usize, settings: &[&str]) -> Kafka {
        Kafka::start_of(None, count, settings)
    }

    /// As `start`, from the jars of another version, as `java -cp` wants them.
    #[must_use]
    pub fn start_of(jars: Option<&str>, count: usize, settings: &[&str]) -> Kafka {
        foreign::install_kafka().expect("Kafka can be installed");
        let classpath = jars.map_or_else(foreign::classpath, str::to_owned);
        let bound: Vec<TcpListener> =
            (0..2 * count).map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port")).collect();
        let port = |at: usize| bound[at].local_addr().expect("it is bound").port();
        let ports: Vec<(u16, u16)> = (0..count).map(|node| (port(2 * node), port(2 * node + 1))).collect();
        drop(bound);
        // The port distinguishes the clusters of tests that share a process.
        let folder = std::env::temp_dir().join(format!("vltava-kafka-{}-{}", std::process::id(), ports[0].0));
        let voters: Vec<String> =
            ports.iter().enumerate().map(|(at, (_, controller))| format!("{at}@127.0.0.1:{controller}")).collect();
        let bootstrap: Vec<String> = ports.iter().map(|(client, _)| format!("127.0.0.1:{client}")).collect();
        let mut kafka = Kafka { nodes: Vec::new(), classpath, folder, bootstrap: bootstrap.join(",") };
        for (at, (client, controller)) in ports.into_iter().enumerate() {
            let home = kafka.folder.join(at.to_string());
            std::fs::create_dir_all(&home).expect("a folder for the node");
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

    /// A cluster of which no node runs yet.
    #[must_use]
    pub fn without_nodes(folder: PathBuf, bootstrap: String) -> Kafka {
        Kafka { nodes: Vec::new(), classpath: foreign::classpath(), folder, bootstrap }
    }

    /// Starts a node of these settings; `format` are further words for the tool that makes its folder.
    pub fn launch(&mut self, settings: &Path, format: &[&str]) {
        let mut tool = java(&self.classpath, "kafka.tools.StorageTool");
        tool.args(["format", "--cluster-id", "4L6g3nShT-eMCtK--X86sw"]).args(format).arg("--config").arg(settings);
        assert!(tool.status().expect("java is there").success(), "the node's folder is not formatted");
        self.nodes.push(java(&self.classpath, "kafka.Kafka").arg(settings).spawn().expect("java is there"));
    }

    /// Ends a cluster and starts it on its data once more.
    pub fn restart(&mut self) {
        self.stop();
        self.again();
    }

    /// Ends all nodes as an operator does.
    pub fn stop(&mut self) {
        stop(std::mem::take(&mut self.nodes));
    }

    /// Starts all nodes on their data.
    pub fn again(&mut self) {
        for node in 0..self.bootstrap.split(',').count() {
            let settings = self.folder.join(node.to_string()).join("server.properties");
            self.nodes.push(java(&self.classpath, "kafka.Kafka").arg(settings).spawn().expect("java is there"));
        }
        self.wait();
    }

    /// Waits until each node takes connections, which it does once the cluster knows it.
    pub fn wait(&mut self) {
        let give_up = Instant::now() + START_MAX;
        for address in self.bootstrap.clone().split(',') {
            while TcpStream::connect(address).is_err() {
                for node in &mut self.nodes {
                    assert_eq!(node.try_wait().expect("it is our child"), None, "a node has ended");
                }
                assert!(Instant::now() < give_up, "{address}: no connection after {START_MAX:?}");
                std::thread::sleep(Duration::from_millis(200));
            }
        }
    }
}

/// Ends processes together by SIGTERM, and waits for them.
pub fn stop(mut nodes: Vec<Child>) {
    for node in &nodes {
        let sent = Command::new("kill").args(["-TERM", &node.id().to_string()]).status();
        assert!(sent.is_ok_and(|status| status.success()), "cannot send SIGTERM");
    }
    for node in &mut nodes {
        node.wait().expect("our own child can be waited for");
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            let _ = node.kill();
            let _ = node.wait();
        }
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// A Java program of Kafka's, silent.
pub fn java(classpath: &str, main: &str) -> Command {
    let mut java = Command::new("java");
    // These JVMs are short-lived and lightly loaded, so the optimizing compiler costs more than it saves.
    java.args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx512m", "-cp", classpath, main])
        .stdout(Stdio::null());
    java
}
