//! Supervises the processes of a cluster. The suite decides what each node runs: Vltava, Kafka or ZooKeeper.

use crate::{DEADLINE, Error, Process};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::Duration;

/// Nodes by their id. Dropping it kills them.
///
/// A node counts as running until it is killed or its exit is awaited. Any other exit fails [`Cluster::check_running`].
#[derive(Default)]
pub struct Cluster<Id = usize> {
    nodes: BTreeMap<Id, Node>,
}

struct Node {
    address: String,
    command: Command,
    log: PathBuf,
    /// The latest run. It is kept after its end, for its output and exit status.
    process: Process,
    is_running: bool,
}

impl<Id: Copy + Ord + Display> Cluster<Id> {
    /// Starts a node whose clients connect to `address`, in place of any earlier one with this id.
    /// Does not wait, because a voter is not ready before a majority runs.
    pub fn spawn(&mut self, id: Id, address: impl ToString, mut command: Command, log: PathBuf) -> Result<(), Error> {
        self.kill(id);
        let process = Process::spawn(&mut command, &log)?;
        self.nodes.insert(id, Node { address: address.to_string(), command, log, process, is_running: true });
        Ok(())
    }

    /// Kills a node if it is running, and starts it with the same command. Does not wait.
    pub fn respawn(&mut self, id: Id) -> Result<(), Error> {
        self.kill(id);
        let node = self.node(id)?;
        node.process = Process::spawn(&mut node.command, &node.log)?;
        node.is_running = true;
        Ok(())
    }

    /// Starts all nodes again, after all have ended. Does not wait.
    pub fn respawn_all(&mut self) -> Result<(), Error> {
        self.kill_all();
        self.ids().into_iter().try_for_each(|id| self.respawn(id))
    }

    /// Waits until every Vltava node is ready, for at most `limit` each.
    pub fn wait_ready(&mut self, limit: Duration) -> Result<(), Error> {
        self.nodes.iter_mut().try_for_each(|(id, node)| node.process.wait_ready(limit).map(drop).map_err(of_node(id)))
    }

    /// Waits until every node accepts connections, for at most `limit` each.
    pub fn wait_listening(&mut self, limit: Duration) -> Result<(), Error> {
        let mut nodes = self.nodes.iter_mut();
        nodes.try_for_each(|(id, node)| node.process.wait_listening(&node.address, limit).map_err(of_node(id)))
    }

    /// Fails if a node has exited unexpectedly.
    pub fn check_running(&mut self) -> Result<(), Error> {
        self.running().into_iter().try_for_each(|id| self.process(id)?.check_running().map_err(of_node(id)))
    }

    /// Sends a node a signal such as `STOP`, unless it has exited.
    pub fn signal(&mut self, id: Id, name: &str) -> Result<(), Error> {
        self.node(id)?.process.signal(name)
    }

    pub fn signal_all(&mut self, name: &str) -> Result<(), Error> {
        self.nodes.values_mut().try_for_each(|node| node.process.signal(name))
    }

    /// Waits for a node to exit. Kills it and fails if that takes longer than `limit`.
    pub fn wait_exit(&mut self, id: Id, limit: Duration) -> Result<ExitStatus, Error> {
        let status = self.node(id)?.process.wait_for(limit);
        self.kill(id);
        status.map_err(of_node(id))
    }

    /// Sends SIGTERM to these running nodes at once, and waits for them. The caller judges the exit statuses, because
    /// a JVM reports the signal even after a clean shutdown.
    pub fn stop(&mut self, ids: &[Id]) -> Result<Vec<(Id, ExitStatus)>, Error> {
        ids.iter().try_for_each(|id| self.process(*id)?.signal("TERM"))?;
        ids.iter().map(|id| Ok((*id, self.wait_exit(*id, DEADLINE)?))).collect()
    }

    pub fn stop_all(&mut self) -> Result<Vec<(Id, ExitStatus)>, Error> {
        self.stop(&self.running())
    }

    /// `kill -9`, if the node is running.
    pub fn kill(&mut self, id: Id) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.process.kill();
            node.is_running = false;
        }
    }

    pub fn kill_all(&mut self) {
        self.running().into_iter().for_each(|id| self.kill(id));
    }

    /// The process of a running node.
    pub fn process(&mut self, id: Id) -> Result<&mut Process, Error> {
        let node = self.nodes.get_mut(&id).filter(|node| node.is_running);
        node.map(|node| &mut node.process).ok_or_else(|| Error(format!("node {id} is not running")))
    }

    /// What a node has logged in its latest run. Empty if it was never started.
    #[must_use]
    pub fn output(&self, id: Id) -> String {
        self.nodes.get(&id).map(|node| node.process.output()).unwrap_or_default()
    }

    /// All nodes that were ever started, in ascending order.
    #[must_use]
    pub fn ids(&self) -> Vec<Id> {
        self.nodes.keys().copied().collect()
    }

    #[must_use]
    pub fn running(&self) -> Vec<Id> {
        self.nodes.iter().filter(|(_, node)| node.is_running).map(|(id, _)| *id).collect()
    }

    /// The addresses of all nodes, separated by commas.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        Vec::from_iter(self.nodes.values().map(|node| node.address.as_str())).join(",")
    }

    fn node(&mut self, id: Id) -> Result<&mut Node, Error> {
        self.nodes.get_mut(&id).ok_or_else(|| Error(format!("node {id} was never started")))
    }
}

fn of_node(id: impl Display) -> impl FnOnce(Error) -> Error {
    move |error| Error(format!("node {id}: {error}"))
}
