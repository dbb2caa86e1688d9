//! Runs Vltava or Apache Kafka nodes, each in its own network namespace, and injects and heals faults.

use super::fault::{Fault, How};
use super::net::{End, Net};
use crate::mixed::{KAFKA_SETTINGS, Release, check_log};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use vltava_process::{Cluster, DEADLINE, Serve, voter_list, without_settings};

const PORT: u16 = 9092;
const PEER_PORT: u16 = 9093;
const REGISTRY_PORT: u16 = 8081;
const STOP_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub enum Product {
    Vltava { binary: PathBuf },
    Kafka(Release),
}

/// The nodes are numbered from 1.
pub struct NamespacedNodes {
    pub processes: Cluster,
    pub count: usize,
    net: Net,
    directory: PathBuf,
}

impl NamespacedNodes {
    /// Starts `count` nodes on empty directories, and waits until they accept connections.
    pub fn start(net: Net, count: usize, product: &Product, directory: &Path) -> Result<NamespacedNodes, String> {
        let mut nodes = NamespacedNodes { processes: Cluster::default(), count, net, directory: directory.to_owned() };
        for number in 1..=count {
            let home = nodes.home(number);
            fs::create_dir_all(&home).map_err(|error| format!("{}: {error}", home.display()))?;
            if let Product::Kafka(release) = product {
                nodes.format(number, release)?;
            }
            nodes.spawn(number, product)?;
        }
        nodes.processes.wait_listening(DEADLINE)?;
        Ok(nodes)
    }

    /// Writes the configuration of a Kafka node, and formats its log directory.
    fn format(&self, number: usize, release: &Release) -> Result<(), String> {
        let mut lines = vec![
            "process.roles=broker,controller".to_owned(),
            format!("node.id={number}"),
            format!("listeners=PLAINTEXT://{},CONTROLLER://{}", address(number, PORT), address(number, PEER_PORT)),
            "controller.listener.names=CONTROLLER".to_owned(),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
            format!("controller.quorum.voters={}", voter_list(&self.addresses(PEER_PORT))),
            format!("log.dirs={}", self.home(number).join("data").display()),
        ];
        lines.extend(self.settings());
        let file = self.config(number);
        let text = format!("{}\n{KAFKA_SETTINGS}", lines.join("\n"));
        fs::write(&file, text).map_err(|error| format!("{}: {error}", file.display()))?;
        release.format(&file, &[])
    }

    fn spawn(&mut self, number: usize, product: &Product) -> Result<(), String> {
        let (end, home, config) = (End::Node(number), self.home(number), self.config(number));
        let serve = |binary: &Path| Serve::through(end.command(&binary.display().to_string()));
        let command = match product {
            Product::Vltava { binary } if config.exists() => serve(binary).config(config).into_command(),
            Product::Vltava { binary } => {
                let mut serve = serve(binary).at(&address(number, PORT), home.join("data"));
                if self.count > 1 {
                    serve = serve.voter(number, &self.addresses(PEER_PORT));
                }
                let registry = format!("vltava.schema.registry.listen={}", address(number, REGISTRY_PORT));
                serve.set([registry]).set(self.settings()).into_command()
            }
            Product::Kafka(release) => {
                let mut java = end.command("java");
                without_settings(&mut java).args(release.arguments("kafka.Kafka")).arg(config);
                java
            }
        };
        Ok(self.processes.spawn(number, address(number, PORT), command, home.join("log"))?)
    }

    /// The settings that both products get.
    fn settings(&self) -> [String; 3] {
        [
            format!("offsets.topic.replication.factor={}", self.count.min(3)),
            "offsets.topic.num.partitions=6".to_owned(),
            "group.initial.rebalance.delay.ms=0".to_owned(),
        ]
    }

    fn home(&self, number: usize) -> PathBuf {
        self.directory.join(format!("n{number}"))
    }

    /// Exists if the node was created as a Kafka node.
    fn config(&self, number: usize) -> PathBuf {
        self.home(number).join("server.properties")
    }

    fn addresses(&self, port: u16) -> Vec<String> {
        (1..=self.count).map(|number| address(number, port)).collect()
    }

    /// Restarts the first `count` nodes, one at a time, with another product on their configuration and data.
    pub fn replace(&mut self, count: usize, product: &Product) -> Result<(), String> {
        for number in 1..=count.min(self.count) {
            self.processes.signal(number, "TERM")?;
            self.processes.wait_exit(number, STOP_MAX)?;
            self.spawn(number, product)?;
            self.processes.wait_listening(DEADLINE)?;
        }
        Ok(())
    }

    #[must_use]
    pub fn registries(&self) -> Vec<SocketAddr> {
        self.addresses(REGISTRY_PORT).iter().map(|address| address.parse().expect("it is an address")).collect()
    }

    /// Fails if a node has exited unexpectedly. Each exit is reported once.
    pub fn check(&mut self) -> Result<(), String> {
        for number in self.processes.running() {
            if let Err(error) = self.processes.process(number)?.check_running() {
                self.processes.kill(number);
                return Err(format!("node {number}: {error}"));
            }
        }
        Ok(())
    }

    pub fn strike(&mut self, fault: &Fault) -> Result<(), String> {
        for number in fault.nodes.iter().copied() {
            match fault.how {
                How::Kill => self.processes.kill(number),
                How::Stop => self.processes.signal(number, "TERM")?,
                How::Pause => self.processes.signal(number, "STOP")?,
                How::Slow { kbit, .. } => self.net.narrow(number, kbit)?,
                How::Cut | How::CutFromOne { .. } | How::Deaf | How::Mute | How::DeafToOne { .. } => {}
            }
            self.net.lose(&self.links(fault.how, number), loss(fault.how))?;
        }
        if fault.how == How::Stop {
            self.wait_stopped(fault)?;
        }
        Ok(())
    }

    /// Waits for nodes that received SIGTERM. When a majority stops, the last may hang with no broker to take over its
    /// leaderships, and is killed.
    fn wait_stopped(&mut self, fault: &Fault) -> Result<(), String> {
        let may_hang = fault.takes_majority(self.count);
        for number in fault.nodes.iter().copied() {
            if let Err(error) = self.processes.wait_exit(number, STOP_MAX)
                && !may_hang
            {
                return Err(format!("after SIGTERM, {error}"));
            }
        }
        Ok(())
    }

    /// Undoes a fault. When this returns, a node that was down accepts connections again.
    pub fn heal(&mut self, fault: &Fault) -> Result<(), String> {
        for number in fault.nodes.iter().copied() {
            self.net.lose(&self.links(fault.how, number), 0)?;
            match fault.how {
                How::Kill | How::Stop => self.processes.respawn(number)?,
                How::Pause => self.processes.signal(number, "CONT")?,
                How::Slow { .. } => self.net.widen(number)?,
                How::Cut | How::CutFromOne { .. } | How::Deaf | How::Mute | How::DeafToOne { .. } => {}
            }
        }
        Ok(self.processes.wait_listening(DEADLINE)?)
    }

    /// The directed links on which a fault drops packets.
    fn links(&self, how: How, number: usize) -> Vec<(End, End)> {
        let node = End::Node(number);
        let others = self.net.others(node).into_iter();
        match how {
            How::Kill | How::Stop | How::Pause => Vec::new(),
            How::Cut | How::Slow { .. } => others.flat_map(|other| [(node, other), (other, node)]).collect(),
            How::Deaf => others.map(|other| (other, node)).collect(),
            How::Mute => others.map(|other| (node, other)).collect(),
            How::CutFromOne { other } => vec![(node, End::Node(other)), (End::Node(other), node)],
            How::DeafToOne { other } => vec![(End::Node(other), node)],
        }
    }

    /// Stops all nodes. Fails if one has logged a panic or a fault in any of its runs.
    pub fn stop(&mut self) -> Result<(), String> {
        self.processes.signal_all("TERM")?;
        for number in 1..=self.count {
            // Without the others, the last nodes may hang.
            let _ = self.processes.wait_exit(number, STOP_MAX);
        }
        (1..=self.count).try_for_each(|number| {
            let log = fs::read(self.home(number).join("log")).unwrap_or_default();
            check_log(number, &String::from_utf8_lossy(&log))
        })
    }

    #[must_use]
    pub fn data(&self) -> Vec<PathBuf> {
        (1..=self.count).map(|number| self.home(number).join("data")).collect()
    }
}

fn address(number: usize, port: u16) -> String {
    format!("{}:{port}", End::Node(number).address())
}

/// The percentage of packets that a fault drops on its links.
fn loss(how: How) -> u64 {
    match how {
        How::Kill | How::Stop | How::Pause => 0,
        How::Slow { loss_percent, .. } => loss_percent,
        How::Cut | How::CutFromOne { .. } | How::Deaf | How::Mute | How::DeafToOne { .. } => 100,
    }
}
