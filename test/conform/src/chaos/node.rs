//! A Vltava or Apache Kafka process in its own network namespace.

use super::net::End;
use crate::mixed::{KAFKA_SETTINGS, Release, check_log};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use vltava_process::{DEADLINE, Process, Serve, without_settings};

pub const PORT: u16 = 9092;
pub const REGISTRY_PORT: u16 = 8081;
const PEER_PORT: u16 = 9093;
const STOP_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub enum Product {
    Vltava { binary: PathBuf },
    Kafka(Release),
}

pub struct Node {
    number: usize,
    product: Product,
    directory: PathBuf,
    voters: String,
    nodes: usize,
    process: Option<Process>,
}

impl Node {
    /// Starts a node on an empty directory.
    pub fn new(number: usize, nodes: usize, product: &Product, directory: &Path) -> Result<Node, String> {
        let directory = directory.join(format!("n{number}"));
        fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        let voter = |number| format!("{number}@{}:{PEER_PORT}", End::Node(number).address());
        let voters = (1..=nodes).map(voter).collect::<Vec<_>>().join(",");
        let mut node = Node { number, product: product.clone(), directory, voters, nodes, process: None };
        node.prepare()?;
        node.spawn()?;
        Ok(node)
    }

    /// The same for both products, where both have the setting.
    fn settings(&self) -> Vec<String> {
        let replicas = self.nodes.min(3);
        vec![
            format!("offsets.topic.replication.factor={replicas}"),
            "offsets.topic.num.partitions=6".to_owned(),
            "group.initial.rebalance.delay.ms=0".to_owned(),
        ]
    }

    fn address(&self) -> String {
        End::Node(self.number).address()
    }

    fn prepare(&self) -> Result<(), String> {
        let Product::Kafka(release) = &self.product else { return Ok(()) };
        let address = self.address();
        let mut lines = vec![
            "process.roles=broker,controller".to_owned(),
            format!("node.id={}", self.number),
            format!("listeners=PLAINTEXT://{address}:{PORT},CONTROLLER://{address}:{PEER_PORT}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
            format!("controller.quorum.voters={}", self.voters),
            format!("log.dirs={}", self.data().display()),
        ];
        lines.extend(self.settings());
        let file = self.config();
        let text = format!("{}\n{KAFKA_SETTINGS}", lines.join("\n"));
        fs::write(&file, text).map_err(|error| format!("{}: {error}", file.display()))?;
        release.format(&file, &[])
    }

    /// Exists if the node was created as a Kafka node.
    fn config(&self) -> PathBuf {
        self.directory.join("server.properties")
    }

    /// Stops the node, and starts another product on its configuration and data.
    pub fn replace(&mut self, product: &Product) -> Result<(), String> {
        self.signal("TERM")?;
        self.wait_stopped()?;
        self.product = product.clone();
        self.spawn()?;
        self.wait_until_open()
    }

    fn command(&self) -> Command {
        let end = End::Node(self.number);
        let serve = |binary: &std::path::Path| Serve::through(end.command(&binary.display().to_string()));
        let address = |port| format!("{}:{port}", self.address());
        match &self.product {
            Product::Vltava { binary } if self.config().exists() => serve(binary).config(self.config()).into_command(),
            Product::Vltava { binary } => {
                let mut serve = serve(binary).at(&address(PORT), self.data());
                if self.nodes > 1 {
                    serve = serve.voter(self.number, &address(PEER_PORT), &self.voters);
                }
                serve
                    .set([format!("vltava.schema.registry.listen={}", address(REGISTRY_PORT))])
                    .set(self.settings())
                    .into_command()
            }
            Product::Kafka(release) => {
                let mut command = end.command("java");
                command.args(release.arguments("kafka.Kafka")).arg(self.config());
                command
            }
        }
    }

    pub fn spawn(&mut self) -> Result<(), String> {
        self.process = Some(Process::spawn(without_settings(&mut self.command()), self.log())?);
        Ok(())
    }

    /// Waits until the node accepts connections.
    pub fn wait_until_open(&mut self) -> Result<(), String> {
        let address = format!("{}:{PORT}", self.address());
        let process = self.process.as_mut().ok_or_else(|| format!("n{} is not running", self.number))?;
        process.wait_listening(&address, DEADLINE).map_err(|error| format!("n{} does not start: {error}", self.number))
    }

    /// An unexpected exit is a finding.
    pub fn check(&mut self) -> Result<(), String> {
        let Some(Err(error)) = self.process.as_mut().map(Process::check_running) else { return Ok(()) };
        self.process = None;
        Err(format!("n{}: {error}", self.number))
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    pub fn signal(&mut self, name: &str) -> Result<(), String> {
        Ok(self.process.as_mut().map_or(Ok(()), |process| process.signal(name))?)
    }

    /// Waits for a stopping node. Its controlled shutdown may time out if no other node can take its leaderships.
    pub fn wait_stopped(&mut self) -> Result<(), String> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        process.wait_for(STOP_MAX).map(drop).map_err(|error| format!("n{} after SIGTERM: {error}", self.number))
    }

    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    /// Fails if the node has logged a panic or a fault.
    pub fn check_log(&self) -> Result<(), String> {
        let log = fs::read(self.log()).unwrap_or_default();
        check_log(self.number, &String::from_utf8_lossy(&log))
    }
}
