//! The cluster of a drill: starts and stops its nodes, and runs commands against it.
//!
//! Commands and addresses are written as in the manual, where node N listens on `localhost:9092`, `9192`, `9292` and so on.

mod contents;
mod waiting;

pub use contents::Checkpoint;

use super::load::Load;
use super::site::Site;
use super::snapshot::Snapshot;
use super::{Outcome, ensure, manual};
use crate::mixed::{Implementation, check_log};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use vltava_client::{AdminConfig, Client};
use vltava_process::{Cluster, Process, tail};

pub const VOTERS: &str = "1@localhost:9092,2@localhost:9192,3@localhost:9292";

/// Enables ACLs, keeps the internal topics small and starts retention at once. Valid for Kafka too.
pub const SETTINGS: &str = "offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
log.initial.task.delay.ms=0
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
";

pub struct Node {
    /// Starts the node: `vltava serve`, or a command that `exec`s Kafka.
    pub command: String,
    pub binary: PathBuf,
    /// False for a dedicated controller.
    pub is_broker: bool,
    /// The client port, as the manual writes it.
    port: u16,
}

impl Node {
    #[must_use]
    pub fn runs(&self) -> Implementation {
        if self.command.contains("vltava serve") { Implementation::Vltava } else { Implementation::Kafka }
    }
}

/// A cluster as an operator runs it: its nodes, the load of its applications, and the contents that it must keep.
pub struct Deployment {
    /// How each node starts. Stop a node before removing it.
    pub nodes: BTreeMap<u16, Node>,
    pub processes: Cluster<u16>,
    /// Lines of `key=value`, passed in the environment to nodes that have no `--config`.
    pub settings: String,
    /// The properties file of all clients, once the cluster requires authentication.
    pub client_config: Option<PathBuf>,
    /// Whether the cluster supports transactions, ACLs, users and quotas. The oldest release does not.
    pub has_all_features: bool,
    /// Whether the final check restarts all nodes at once.
    pub ends_with_full_restart: bool,
    /// False if the drill runs all its nodes on a private network, which leaves nothing for the final check.
    pub has_nodes: bool,
    /// Other processes that must run until the drill ends, such as ZooKeeper.
    pub services: Vec<Process>,
    load: Load,
    expected: Snapshot,
    /// Further lines of the summary.
    results: Vec<String>,
    pub site: Rc<Site>,
}

impl Deployment {
    #[must_use]
    pub fn new(site: Rc<Site>) -> Deployment {
        Deployment {
            nodes: BTreeMap::new(),
            processes: Cluster::default(),
            settings: SETTINGS.to_owned(),
            client_config: None,
            has_all_features: true,
            ends_with_full_restart: true,
            has_nodes: true,
            services: Vec::new(),
            load: Load::default(),
            expected: Snapshot::new(),
            results: Vec::new(),
            site,
        }
    }

    /// The usual starting point: three voters in `data/N`, with a history and under load.
    pub fn start_three(&mut self) -> Outcome {
        (1..=3).for_each(|id| self.define(id, &voter_command(id)));
        self.start_all()?;
        self.populate()
    }

    /// Sets the command of a node for its next start, with the binary under test.
    pub fn define(&mut self, id: u16, command: &str) {
        let listen = command.split_once("--listen ").and_then(|(_, rest)| rest.split([':', ' ']).nth(1)?.parse().ok());
        let port = listen.unwrap_or(manual::port(id));
        let binary = self.site.binary.clone();
        self.nodes.insert(id, Node { command: command.to_owned(), binary, is_broker: true, port });
    }

    pub fn node(&mut self, id: u16) -> Outcome<&mut Node> {
        Ok(self.nodes.get_mut(&id).ok_or_else(|| format!("there is no node {id}"))?)
    }

    /// Starts a node with a new command. Does not wait for it.
    pub fn serve(&mut self, id: u16, command: &str) -> Outcome {
        self.define(id, command);
        self.start(id)
    }

    /// Starts a node with its usual command. Does not wait for it.
    pub fn start(&mut self, id: u16) -> Outcome {
        ensure(!self.running().contains(&id), format!("node {id} is already running"))?;
        let node = self.nodes.get(&id).ok_or_else(|| format!("there is no node {id}"))?;
        let shell = self.shell(&format!("exec {}", node.command), &node.binary, node.port)?;
        let log = self.site.directory.join(format!("node-{id}-{}.log", node.port));
        Ok(self.processes.spawn(id, self.site.localize(&format!("localhost:{}", node.port)), shell, log)?)
    }

    /// Starts the nodes that are down and waits until the cluster is healthy.
    pub fn start_all(&mut self) -> Outcome {
        let down: Vec<u16> = self.nodes.keys().copied().filter(|id| !self.running().contains(id)).collect();
        down.into_iter().try_for_each(|id| self.start(id))?;
        self.wait_healthy()
    }

    /// Sends SIGTERM to the nodes at once and waits for their clean exit.
    pub fn stop(&mut self, ids: &[u16]) -> Outcome {
        self.site.note(&format!("stop {ids:?}"));
        self.processes.check_running()?;
        for (id, status) in self.processes.stop(ids)? {
            // A JVM reports the signal even after a clean shutdown.
            ensure(matches!(status.code(), Some(0 | 143)), format!("node {id} stopped with {status}"))?;
            self.check_ended(id)?;
        }
        Ok(())
    }

    pub fn stop_all(&mut self) -> Outcome {
        self.stop(&self.running())
    }

    /// `kill -9` of a running node.
    pub fn kill(&mut self, id: u16) -> Outcome {
        self.process(id)?;
        self.processes.kill(id);
        self.check_ended(id)
    }

    /// Notes in the transcript that a node is down, and fails if its run logged a fault.
    fn check_ended(&self, id: u16) -> Outcome {
        self.site.note(&format!("node {id} is down"));
        Ok(check_log(id, &self.processes.output(id))?)
    }

    /// Fails if a running node has logged a fault.
    pub fn check_logs(&self) -> Outcome {
        self.running().into_iter().try_for_each(|id| Ok(check_log(id, &self.processes.output(id))?))
    }

    /// Adds a line to the summary of the drill.
    pub fn report(&mut self, result: String) {
        self.site.note(&result);
        self.results.push(result);
    }

    /// One step of a rolling restart.
    pub fn restart(&mut self, id: u16) -> Outcome {
        self.stop(&[id])?;
        self.start(id)?;
        self.wait_healthy()
    }

    pub fn process(&mut self, id: u16) -> Outcome<&mut Process> {
        Ok(self.processes.process(id)?)
    }

    #[must_use]
    pub fn running(&self) -> Vec<u16> {
        self.processes.running()
    }

    /// The command of the manual that contains `fragment`.
    pub fn documented(&self, fragment: &str) -> Outcome<String> {
        self.site.manual.find(fragment)
    }

    /// Runs the command of the manual that contains `fragment`.
    pub fn step(&self, fragment: &str) -> Outcome<String> {
        self.run(&self.documented(fragment)?)
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn run(&self, line: &str) -> Outcome<String> {
        let (succeeded, output) = self.attempt(line)?;
        ensure(succeeded, format!("`{line}` failed:\n{}", tail(&output)))?;
        Ok(output)
    }

    /// Runs a command that must fail with `reason` in its output.
    pub fn refuse(&self, line: &str, reason: &str) -> Outcome {
        let (succeeded, output) = self.attempt(line)?;
        ensure(!succeeded && output.contains(reason), format!("`{line}` should have failed with \"{reason}\""))
    }

    /// Runs a command, and returns whether it succeeded and its output.
    pub fn attempt(&self, line: &str) -> Outcome<(bool, String)> {
        let mut process = self.spawn(line)?;
        let status = process.wait().map_err(|error| format!("`{line}`: {error}"))?;
        let output = process.output();
        self.site.note(&output);
        Ok((status.success(), output))
    }

    /// Starts a command in the background. Dropping the result kills it.
    pub fn spawn(&self, line: &str) -> Outcome<Process> {
        self.site.spawn(&mut self.shell(line, &self.site.binary, manual::port(1))?)
    }

    /// Redirects the default addresses to this cluster through the environment, so that `line` stays as written.
    fn shell(&self, line: &str, binary: &Path, port: u16) -> Outcome<Command> {
        let mut shell = self.site.shell(line, binary)?;
        if !line.contains("vltava serve") {
            shell.env("VLTAVA_BOOTSTRAP", self.bootstrap());
        } else if !line.contains("--config") {
            for (key, value) in self.settings.lines().filter_map(|setting| setting.split_once('=')) {
                shell.env(format!("VLTAVA_{}", key.to_uppercase().replace('.', "_")), self.site.localize(value));
            }
            if !line.contains("--listen") {
                shell.env("VLTAVA_LISTENERS", self.site.localize(&format!("PLAINTEXT://localhost:{port}")));
            }
        }
        Ok(shell)
    }

    fn bootstrap(&self) -> String {
        let addresses: Vec<_> =
            self.nodes.values().filter(|node| node.is_broker).map(|node| format!("localhost:{}", node.port)).collect();
        self.site.localize(&if addresses.is_empty() { "localhost:9092".to_owned() } else { addresses.join(",") })
    }

    /// Sends requests through a new client.
    pub fn query<T>(&self, requests: impl AsyncFnOnce(&Client) -> Outcome<T>) -> Outcome<T> {
        self.site.block_on(async { requests(&Client::new(self.admin_config()?).await?).await })
    }

    fn admin_config(&self) -> Outcome<AdminConfig> {
        let mut options = self.client_config.as_ref().map_or(Ok(Vec::new()), vltava_client::read_properties)?;
        options.retain(|(key, _)| key != "bootstrap.servers");
        options.push(("bootstrap.servers".to_owned(), self.bootstrap()));
        Ok(AdminConfig::from_map(options)?)
    }
}

/// The command of one of three initial voters.
#[must_use]
pub fn voter_command(id: u16) -> String {
    format!("vltava serve --data-dir data/{id} --node-id {id} --listen :{} --voters {VOTERS}", manual::port(id))
}
